//! A compact form of row events for temporary files. It is not a stored format.

use std::sync::Arc;

use super::{Kind, RowsEvent};
use crate::error::Result;
use crate::event::table_map::{EncodedMap, TableMap};
use crate::input::Input;

const KINDS: [Kind; 4] = [Kind::Insert, Kind::Update, Kind::Delete, Kind::PartialUpdate];

/// Appends events. A table map is written once, with the first event that uses it.
pub fn pack_rows(events: &mut dyn Iterator<Item = &RowsEvent>, out: &mut Vec<u8>) {
    let mut tables: Vec<&Arc<TableMap>> = Vec::new();
    for event in events {
        let known = tables.iter().rposition(|table| Arc::ptr_eq(table, &event.table));
        out.extend((known.unwrap_or(tables.len()) as u64).to_le_bytes());
        if known.is_none() {
            tables.push(&event.table);
            out.push(event.table.encoded.is_mariadb.into());
            write_counted(&event.table.encoded.bytes, out);
        }
        out.push(event.kind as u8);
        out.extend(event.flags.to_le_bytes());
        write_counted(&event.data, out);
    }
}

/// Reads what one call of [`pack_rows`] has written.
pub fn unpack_rows(bytes: &[u8]) -> Result<Vec<RowsEvent>> {
    let (mut input, mut tables, mut events) = (Input::new(bytes, "packed row event"), Vec::new(), Vec::new());
    while !input.rest.is_empty() {
        let number = input.little(8)? as usize;
        if number == tables.len() {
            let is_mariadb = input.byte()? != 0;
            tables.push(Arc::new(TableMap::try_from(EncodedMap {
                bytes: read_counted(&mut input)?,
                is_mariadb,
            })?));
        }
        let code = input.byte()?;
        let kind = KINDS.into_iter().find(|kind| *kind as u8 == code);
        let (table, kind) = tables.get(number).cloned().zip(kind).ok_or_else(|| input.malformed())?;
        events.push(RowsEvent { table, kind, flags: input.little(8)?, data: read_counted(&mut input)? });
    }
    Ok(events)
}

fn write_counted(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend((bytes.len() as u64).to_le_bytes());
    out.extend_from_slice(bytes);
}

fn read_counted(input: &mut Input<'_>) -> Result<Vec<u8>> {
    let len = input.little(8)? as usize;
    Ok(input.take(len)?.to_vec())
}
