//! Where rows are stored, out of columns.

use std::sync::Arc;

use tidewater_catalog::{HandleKind, IndexColumn, IndexInfo, TableInfo};
use tidewater_chunk::Chunk;
use tidewater_codec::{Handle, PhysicalTableId, RowPlace, datum};
use tidewater_plan::HandlePositions;
use tidewater_types::{Collation, Datum, FieldType, TimeZone};

use crate::error::ReadError;
use crate::key_ranges::{index_types, stored};

/// Reads the place of each row of a chunk.
#[derive(Clone)]
pub struct HandleReader {
    /// Where the table is stored, unless that stands in each row: `partition` is the column.
    table: PhysicalTableId,
    partition: Option<usize>,
    positions: HandlePositions,
    /// The types of a clustered key's columns, as stored.
    types: Vec<FieldType>,
    time_zone: TimeZone,
}

impl HandleReader {
    /// For chunks in which the table's handle stands at `positions`.
    pub fn new(table: &Arc<TableInfo>, positions: HandlePositions, time_zone: &TimeZone) -> HandleReader {
        let types = match table.handle() {
            HandleKind::Common(index) => index_types(table, index),
            HandleKind::RowId | HandleKind::IntColumn(_) => Vec::new(),
        };
        let (partition, positions) = match positions {
            HandlePositions::InPartition { partition, handle } => (Some(partition), *handle),
            positions => (None, positions),
        };
        HandleReader { table: table.whole(), partition, positions, types, time_zone: time_zone.clone() }
    }

    /// For entries of an index, as [`DagBuilder::handle_scan`](crate::DagBuilder::handle_scan) asks for them: strings
    /// come as their sort keys, unless they are among the index's own columns.
    pub fn of_entries(
        table: &Arc<TableInfo>,
        index: &IndexInfo,
        positions: HandlePositions,
        time_zone: &TimeZone,
    ) -> HandleReader {
        let mut reader = HandleReader::new(table, positions, time_zone);
        if let HandleKind::Common(primary) = table.handle() {
            for (part, field_type) in primary.columns.iter().zip(&mut reader.types) {
                let is_whole = |own: &IndexColumn| own.offset == part.offset && !own.is_prefix();
                if field_type.is_string() && !index.columns.iter().any(is_whole) {
                    field_type.collation = Collation::Binary;
                }
            }
        }
        reader
    }

    /// The place of one row; `schema` are the chunk's types. `None` if it is NULL (a padded row of an outer join).
    pub fn place(
        &self,
        chunk: &Chunk,
        row: usize,
        schema: &[FieldType],
    ) -> Result<Option<RowPlace>, ReadError> {
        let Some(handle) = self.handle(chunk, row, schema)? else { return Ok(None) };
        let table = match self.partition.map(|position| chunk.datum(row, position, &schema[position])) {
            None => self.table,
            Some(Datum::Int(id)) => PhysicalTableId(id),
            Some(_) => return Ok(None),
        };
        Ok(Some(RowPlace { table, handle }))
    }

    /// The handle of one row, which tells its place only within its partition.
    pub fn handle(
        &self,
        chunk: &Chunk,
        row: usize,
        schema: &[FieldType],
    ) -> Result<Option<Handle>, ReadError> {
        match &self.positions {
            HandlePositions::Int(position) => Ok(match chunk.datum(row, *position, &schema[*position]) {
                Datum::Int(value) => Some(Handle::Int(value)),
                Datum::UInt(value) => Some(Handle::Int(value as i64)),
                _ => None,
            }),
            HandlePositions::Common(positions) => {
                let mut bytes = Vec::with_capacity(9 * positions.len());
                for (position, field_type) in positions.iter().zip(&self.types) {
                    let value = chunk.datum(row, *position, &schema[*position]);
                    if value.is_null() {
                        return Ok(None);
                    }
                    let value = stored(&value, field_type, &self.time_zone);
                    datum::encode_key_datum(&value, field_type, &mut bytes)?;
                }
                Ok(Some(Handle::Common(bytes.into())))
            }
            HandlePositions::InPartition { .. } => unreachable!("taken apart when the reader was made"),
        }
    }

    /// The places of all rows, NULL ones left out.
    pub fn places(&self, chunk: &Chunk, schema: &[FieldType]) -> Result<Vec<RowPlace>, ReadError> {
        let mut places = Vec::with_capacity(chunk.num_rows());
        for row in 0..chunk.num_rows() {
            places.extend(self.place(chunk, row, schema)?);
        }
        Ok(places)
    }
}
