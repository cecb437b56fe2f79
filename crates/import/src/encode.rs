//! Turns numbered rows into keys and values: generated columns, CHECK, partitions and index entries.

use std::collections::BTreeMap;

use tidewater_codec::{Handle, PhysicalTableId, RowPlace};
use tidewater_rows::DmlError;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::convert::{Converter, Row};
use crate::files::Input;
use crate::sorter::Entries;

pub(crate) struct Encoded {
    /// The rows, then each index of the table.
    pub(crate) streams: Vec<Entries>,
    pub(crate) rows: BTreeMap<PhysicalTableId, u64>,
}

/// The origin of an entry is its line plus `first_origin`.
pub(crate) fn encode(
    converter: &Converter,
    input: &Input,
    first_origin: u64,
    first_row_id: u64,
    rows: impl ExactSizeIterator<Item = Result<Row, SqlError>>,
) -> Result<Encoded, SqlError> {
    let ((mut maker, mut layout), info) = (converter.row_maker(), &converter.table.source.info);
    let mut encoded = Encoded {
        streams: vec![Entries::expecting(rows.len()); 1 + info.indices.len()],
        rows: BTreeMap::new(),
    };
    let shard = info.row_id_sharding().map_or(0, |bits| bits.shard_of(first_row_id));
    let (numbered, unsigned) = (info.auto_increment_column().map(|column| column.offset), FieldType::uint());
    let mut add = |row_id: u64, line: u64, mut row: Vec<Datum>| -> Result<(), DmlError> {
        maker.set_row(line);
        if let Some(offset) = numbered
            && let Datum::UInt(value) = row[offset]
        {
            maker.assign(&mut row, offset, &Datum::UInt(value), &unsigned)?;
        }
        maker.generate(&mut row)?;
        // Without IGNORE, a violation is an error.
        maker.keeps_checks(&row)?;
        let place = layout.place_for(&row)?;
        let place = RowPlace {
            table: place.table,
            handle: place.handle.unwrap_or(Handle::Int((shard + row_id) as i64)),
        };
        *encoded.rows.entry(place.table).or_default() += 1;
        encoded.streams[0].push(
            layout.key_at(&place).as_bytes(),
            &layout.row_value(&row)?,
            first_origin + line,
        );
        for (index, stream) in info.indices.iter().zip(&mut encoded.streams[1..]) {
            if layout.has_entries(index) {
                for entry in layout.entries_at(index, &row, &place)? {
                    stream.push(entry.key.as_bytes(), &entry.value, first_origin + line);
                }
            }
        }
        Ok(())
    };
    for (row_id, row) in (first_row_id..).zip(rows) {
        let (line, row) = row?;
        add(row_id, line, row).map_err(|error| input.at_line(line, error.into()))?;
    }
    Ok(encoded)
}
