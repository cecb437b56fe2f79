//! Turns numbered rows into keys and values: generated columns, CHECK, partitions and index entries.

use std::collections::BTreeMap;

use tidewater_codec::{Handle, PhysicalTableId, RowPlace};
use tidewater_rows::DmlError;
use tidewater_tabular::Batch;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::convert::{Converter, Row};
use crate::failure;
use crate::files::Input;
use crate::rejects::Reject;
use crate::sorter::Entries;

pub(crate) struct Encoded {
    /// The rows, then each index of the table, then each foreign key that an append checks.
    pub(crate) streams: Vec<Entries>,
    pub(crate) rows: BTreeMap<PhysicalTableId, u64>,
    /// In the order of the file.
    pub(crate) rejects: Vec<Reject>,
}

/// Takes all rows of the batch. The origin of an entry is its line plus `first_origin`.
pub(crate) fn encode(
    converter: &Converter,
    (input, batch): (&Input, &Batch),
    first_origin: u64,
    first_row_id: u64,
    rows: impl ExactSizeIterator<Item = Row>,
) -> Result<Encoded, SqlError> {
    let ((mut maker, mut layout), info) = (converter.row_maker(), &converter.table.source.info);
    let (mut streams, mut counts) =
        (vec![Entries::expecting(rows.len()); converter.streams()], BTreeMap::new());
    let shard = info.row_id_sharding().map_or(0, |bits| bits.shard_of(first_row_id));
    let (numbered, unsigned) = (info.auto_increment_column().map(|column| column.offset), FieldType::uint());
    let mut add =
        |streams: &mut [Entries], row_id: u64, line: u64, mut row: Vec<Datum>| -> Result<(), DmlError> {
            maker.set_row(line);
            if let Some(offset) = numbered
                && let Datum::UInt(value) = row[offset]
            {
                maker.assign(&mut row, offset, &Datum::UInt(value), &unsigned)?;
            }
            maker.generate(&mut row)?;
            // Without IGNORE, a violation is an error.
            maker.keeps_checks(&row)?;
            let (place, origin) = (layout.place_for(&row)?, first_origin + line);
            let place = RowPlace {
                table: place.table,
                handle: place.handle.unwrap_or(Handle::Int((shard + row_id) as i64)),
            };
            streams[0].push(layout.key_at(&place).as_bytes(), &layout.row_value(&row)?, origin);
            let (indexes, references) = streams[1..].split_at_mut(info.indices.len());
            for (index, stream) in info.indices.iter().zip(indexes) {
                if layout.has_entries(index) {
                    for entry in layout.entries_at(index, &row, &place)? {
                        stream.push(entry.key.as_bytes(), &entry.value, origin);
                    }
                }
            }
            for (reference, stream) in converter.references.iter().zip(references) {
                reference.add(info, &row, origin, stream)?;
            }
            *counts.entry(place.table).or_default() += 1;
            Ok(())
        };
    let mut rejects = Vec::from_iter(batch.rejected().iter().map(|record| Reject {
        line: record.line,
        error: failure(&record.reason),
        record: String::from_utf8_lossy(&record.text).into_owned(),
    }));
    let mut sizes = Vec::new();
    for (index, Row { line, values }) in rows.enumerate() {
        if converter.keeps_rejected {
            sizes.clear();
            sizes.extend(streams.iter().map(Entries::size));
        }
        match values.and_then(|values| Ok(add(&mut streams, first_row_id + index as u64, line, values)?)) {
            Ok(()) => {}
            Err(error) if converter.keeps_rejected => {
                streams.iter_mut().zip(&sizes).for_each(|(stream, size)| stream.truncate(*size));
                rejects.push(Reject::of_row(batch, index, line, error));
            }
            Err(error) => return Err(input.at_line(line, error)),
        }
    }
    rejects.sort_by_key(|reject| reject.line);
    Ok(Encoded { streams, rows: counts, rejects })
}
