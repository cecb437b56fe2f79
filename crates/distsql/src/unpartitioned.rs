//! Ranges and rows of tables without partitions, by the table's id and by handles.
#![expect(missing_docs, reason = "documented where they lead")]

use std::ops::Range;

use bytes::Bytes;
use tidewater_catalog::{IndexInfo, TableInfo};
use tidewater_chunk::Chunk;
use tidewater_codec::{Handle, IndexId, Key, PhysicalTableId, RowPlace, TableId};
use tidewater_plan::KeyRange;
use tidewater_types::{FieldType, TimeZone};

use crate::{HandleReader, KeyRanges, ReadError, RowReader};

#[deprecated(note = "use `physical_row_ranges`")]
pub fn row_ranges(
    table: &TableInfo,
    ranges: &[KeyRange],
    time_zone: &TimeZone,
) -> Result<KeyRanges, ReadError> {
    crate::physical_row_ranges(table, &[table.whole()], ranges, time_zone)
}

#[deprecated(note = "use `physical_index_ranges`")]
pub fn index_ranges(
    table: &TableInfo,
    index: &IndexInfo,
    ranges: &[KeyRange],
    time_zone: &TimeZone,
) -> Result<KeyRanges, ReadError> {
    crate::physical_index_ranges(table, index, &[table.whole()], ranges, time_zone)
}

#[deprecated(note = "use `place_ranges`")]
pub fn handle_ranges(table: TableId, handles: &[Handle]) -> KeyRanges {
    let place = |handle: &Handle| RowPlace { table: table.unpartitioned(), handle: handle.clone() };
    crate::place_ranges(&handles.iter().map(place).collect::<Vec<_>>())
}

#[deprecated(note = "use `physical_index_prefix_range`")]
pub fn index_prefix_range(table: TableId, index: IndexId, values: &[u8]) -> Range<Key> {
    crate::physical_index_prefix_range(table.unpartitioned(), index, values)
}

impl HandleReader {
    #[deprecated(note = "use `places`")]
    pub fn handles(&self, chunk: &Chunk, schema: &[FieldType]) -> Result<Vec<Handle>, ReadError> {
        Ok(self.places(chunk, schema)?.into_iter().map(|place| place.handle).collect())
    }
}

impl RowReader {
    #[deprecated(note = "use `read_placed`")]
    pub fn read(&mut self, rows: &[(Handle, Bytes)]) -> Result<Chunk, ReadError> {
        // Only scans of partitioned tables have a column that shows the id.
        let rows = rows
            .iter()
            .cloned()
            .map(|(handle, value)| (RowPlace { table: PhysicalTableId(0), handle }, value));
        self.read_placed(&rows.collect::<Vec<_>>())
    }
}
