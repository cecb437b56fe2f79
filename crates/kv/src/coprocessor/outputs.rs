//! The columns that a scan gives, and how they are decoded.

use std::sync::OnceLock;

use arrow::array::{Array, ArrayRef};
use prost::Message;
use tidewater_chunk::{ColumnBuilder, IndexDecoder, RowDecoder};
use tidewater_codec::{ColumnId, HandleRef, physical_key};
use tidewater_columnar::ColumnName;
use tidewater_proto::tipb;
use tidewater_types::internal::marks_passes;
use tidewater_types::{Datum, FieldType, TimeZone, TypeCode, TypeFlags};

use super::CoprocessorError;
use super::columns::{HANDLE_COLUMN, ScanColumn, TABLE_COLUMN};
use super::scan::ScanError;
use crate::mvcc::large_values::DecodesColumns;

/// What a request scans.
pub(super) enum Leaf {
    Table(tipb::TableScan),
    Index(tipb::IndexScan),
}

/// The outputs of a scan.
pub(crate) struct Outputs {
    leaf: Leaf,
    columns: Vec<ScanColumn>,
    /// Which of the columns each output is.
    picked: Vec<usize>,
    time_zone: TimeZone,
    /// Short reads from the engine never need them.
    names: OnceLock<Vec<ColumnName>>,
}

/// Decodes entries into arrays that are kept.
pub(crate) struct BlockDecoder {
    decoder: EntryDecoder,
    needs_keys: bool,
    builders: Vec<ColumnBuilder>,
}

/// How entries become columns.
pub(super) enum EntryDecoder {
    Row(RowDecoder),
    Index(IndexDecoder),
}

impl Leaf {
    fn columns(&self) -> &[tipb::ColumnInfo] {
        match self {
            Leaf::Table(scan) => &scan.columns,
            Leaf::Index(scan) => &scan.columns,
        }
    }
}

impl Outputs {
    /// All columns of the leaf.
    pub(super) fn new(leaf: Leaf, time_zone: TimeZone) -> Result<Self, CoprocessorError> {
        let columns = ScanColumn::parse_all(leaf.columns())?;
        Ok(Self { leaf, picked: (0..columns.len()).collect(), columns, time_zone, names: OnceLock::new() })
    }

    /// The columns of a table's files: those of `scan` and the pseudo columns, in UTC.
    pub(crate) fn of_files(mut scan: tipb::TableScan) -> Result<Self, CoprocessorError> {
        let has_row_id = scan.primary_column_ids.is_empty() && !scan.columns.iter().any(|own| own.pk_handle);
        for id in has_row_id.then_some(HANDLE_COLUMN).into_iter().chain([TABLE_COLUMN]) {
            if scan.columns.iter().all(|own| own.column_id != id.0) {
                let tp = i32::from(u8::from(TypeCode::LongLong));
                scan.columns.push(tipb::ColumnInfo { column_id: id.0, tp, ..Default::default() });
            }
        }
        Self::new(Leaf::Table(scan), TimeZone::utc())
    }

    /// Gives these columns only, if there are such.
    pub(super) fn pick(&mut self, picked: Vec<usize>) -> bool {
        let are_there = picked.iter().all(|column| *column < self.columns.len());
        if are_there {
            self.picked = picked;
        }
        are_there
    }

    /// Whether a column reports the physical table of each row.
    pub(super) fn has_table_id(&self) -> bool {
        self.columns.iter().any(|column| column.is_table)
    }

    pub(super) fn count(&self) -> usize {
        self.picked.len()
    }

    /// Which of the leaf's columns each output is, if keys have it in the order of its values. A BIGINT UNSIGNED handle
    /// is written as a signed number.
    pub(super) fn ordered_positions(&self) -> Vec<Option<usize>> {
        let wraps = |ScanColumn { is_int_handle, field_type, .. }: &ScanColumn| {
            *is_int_handle && field_type.code == TypeCode::LongLong && field_type.is_unsigned()
        };
        self.picked.iter().map(|at| (!wraps(&self.columns[*at])).then_some(*at)).collect()
    }

    pub(super) fn field_type(&self, output: usize) -> &FieldType {
        &self.columns[self.picked[output]].field_type
    }

    /// A decoder of some outputs.
    pub(super) fn decoder(&self, outputs: impl Iterator<Item = usize>) -> EntryDecoder {
        let (picked, time_zone) = (outputs.map(|output| self.picked[output]), self.time_zone.clone());
        match &self.leaf {
            Leaf::Table(scan) => {
                let columns = picked.map(|column| self.columns[column].to_decode(&scan.primary_column_ids));
                EntryDecoder::Row(RowDecoder::new(columns.collect(), time_zone))
            }
            Leaf::Index(scan) => {
                let mut wanted = vec![Vec::new(); self.columns.len()];
                picked.enumerate().for_each(|(output, column)| wanted[column].push(output));
                let columns = self.columns.iter().map(|column| column.to_decode(&[])).collect();
                let decoder = IndexDecoder::new(columns, &scan.primary_column_ids, &wanted, time_zone);
                EntryDecoder::Index(decoder.counting_spaces(scan.counts_spaces))
            }
        }
    }

    pub(super) fn builders(&self, outputs: impl Iterator<Item = usize>, rows: usize) -> Vec<ColumnBuilder> {
        outputs.map(|output| ColumnBuilder::new(self.field_type(output), rows)).collect()
    }

    pub(crate) fn block_decoder(&self, outputs: &[usize], rows: usize) -> BlockDecoder {
        let decoder = self.decoder(outputs.iter().copied());
        BlockDecoder {
            needs_keys: decoder.needs_keys(),
            decoder,
            builders: self.builders(outputs.iter().copied(), rows),
        }
    }

    /// The time zone of a TIMESTAMP output, unless that equals UTC.
    pub(super) fn local_zone(&self, output: usize) -> Option<&TimeZone> {
        let is_utc = || self.time_zone.offset_seconds(0) == 0 && self.time_zone.has_one_offset();
        (self.field_type(output).code == TypeCode::Timestamp && !is_utc()).then_some(&self.time_zone)
    }

    /// The name of each output in column files; `None` for an index. These names are stored. They omit the session's
    /// time zone, and properties that do not affect decoding, so that a new index does not make the files unusable.
    pub(crate) fn names_in_files(&self) -> Option<Vec<ColumnName>> {
        let Leaf::Table(scan) = &self.leaf else { return None };
        let name = |at: &usize| {
            let (column, mut info) = (&self.columns[*at], scan.columns[*at].clone());
            info.flag &= (TypeFlags::UNSIGNED | TypeFlags::BINARY).bits() as i32;
            if column.is_int_handle || column.is_table {
                let id = if column.is_table { TABLE_COLUMN } else { HANDLE_COLUMN };
                let flag = info.flag & TypeFlags::UNSIGNED.bits() as i32;
                info = tipb::ColumnInfo { column_id: id.0, tp: info.tp, flag, ..Default::default() };
            } else if let (TypeCode::Timestamp, Datum::Time(local)) =
                (column.field_type.code, &column.default)
            {
                let stored = self.time_zone.local_to_timestamp(*local).ok()?;
                info.default_val = Some(stored.packed().to_be_bytes().to_vec().into());
            }
            Some(ColumnName::new(&describe_row_column(scan, &info)))
        };
        self.picked.iter().map(name).collect()
    }

    /// The name of each output in memory. A column of a row stands for itself; one of an index is found by way of the
    /// others.
    pub(crate) fn names(&self) -> &[ColumnName] {
        let name = |column: &usize| {
            let mut name = match &self.leaf {
                Leaf::Table(scan) => describe_row_column(scan, &scan.columns[*column]),
                Leaf::Index(scan) => {
                    let mut name = (*column as u32).to_le_bytes().to_vec();
                    name.extend(scan.encode_length_delimited_to_vec());
                    name.push(b'i');
                    name
                }
            };
            if self.columns[*column].field_type.code == TypeCode::Timestamp {
                name.extend(self.time_zone.to_string().bytes());
                name.push(marks_passes(&self.time_zone).into());
            }
            ColumnName::new(&name)
        };
        self.names.get_or_init(|| self.picked.iter().map(name).collect())
    }
}

impl DecodesColumns for Outputs {
    fn decodes(&self, column: ColumnId) -> bool {
        self.columns.iter().any(|own| own.id == column)
    }
}

fn describe_row_column(scan: &tipb::TableScan, info: &tipb::ColumnInfo) -> Vec<u8> {
    let part = scan.primary_column_ids.iter().position(|id| *id == info.column_id);
    let mut name = info.encode_length_delimited_to_vec();
    name.extend(part.map_or(u32::MAX, |part| part as u32).to_le_bytes());
    name.push(b'r');
    name
}

impl BlockDecoder {
    pub(super) fn needs_keys(&self) -> bool {
        self.needs_keys
    }

    #[inline]
    pub(crate) fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), ScanError> {
        self.decoder.decode(if self.needs_keys { key } else { &[] }, value, &mut self.builders)
    }

    pub(crate) fn finish(mut self) -> Result<Vec<ArrayRef>, ScanError> {
        self.decoder.finish(&mut self.builders)?;
        let mut arrays: Vec<_> = self.builders.into_iter().map(ColumnBuilder::finish).collect();
        arrays.iter_mut().for_each(|array| array.shrink_to_fit());
        Ok(arrays)
    }
}

impl EntryDecoder {
    /// Whether values come out of the entries' keys.
    pub(super) fn needs_keys(&self) -> bool {
        match self {
            EntryDecoder::Row(decoder) => decoder.needs_handle(),
            EntryDecoder::Index(_) => true,
        }
    }

    /// Takes an entry apart; `key` may be empty if it is not needed. The builders are complete after [`Self::finish`].
    #[inline]
    pub(super) fn decode(
        &mut self,
        key: &[u8],
        value: &[u8],
        builders: &mut [ColumnBuilder],
    ) -> Result<(), ScanError> {
        // In API V2, the mode and the ID of a keyspace precede the table's key.
        let key = if let [b'x', _, _, _, key @ ..] = key { key } else { key };
        match self {
            EntryDecoder::Row(decoder) => {
                let handle = match key {
                    [] => HandleRef::Int(0),
                    key => {
                        let (table, handle) = physical_key::decode_row_key_ref(key)?;
                        decoder.set_table(table.0);
                        handle
                    }
                };
                Ok(decoder.stage_row(handle, value, builders)?)
            }
            EntryDecoder::Index(decoder) => Ok(decoder.decode(key, value, builders)?),
        }
    }

    /// Appends what is still missing of the entries.
    pub(super) fn finish(&mut self, builders: &mut [ColumnBuilder]) -> Result<(), ScanError> {
        match self {
            EntryDecoder::Row(decoder) => Ok(decoder.decode_staged(builders)?),
            EntryDecoder::Index(_) => Ok(()),
        }
    }
}
