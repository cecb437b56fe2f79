//! The columns that a scan gives, and how they are decoded.

use prost::Message;
use tidewater_chunk::{ColumnBuilder, RowDecoder};
use tidewater_codec::{HandleRef, physical_key};
use tidewater_proto::tipb;
use tidewater_types::{FieldType, TimeZone, TypeCode};

use super::CoprocessorError;
use super::columns::ScanColumn;
use super::index_entry::IndexDecoder;
use super::scan::ScanError;
use crate::column_cache::ColumnName;

/// What a request scans.
pub(super) enum Leaf {
    Table(tipb::TableScan),
    Index(tipb::IndexScan),
}

/// The outputs of a scan.
pub(super) struct Outputs {
    leaf: Leaf,
    columns: Vec<ScanColumn>,
    /// Which of the columns each output is.
    picked: Vec<usize>,
    time_zone: TimeZone,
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
        Ok(Self { leaf, picked: (0..columns.len()).collect(), columns, time_zone })
    }

    /// Gives these columns only, if there are such.
    pub(super) fn pick(&mut self, picked: Vec<usize>) -> bool {
        let are_there = picked.iter().all(|column| *column < self.columns.len());
        if are_there {
            self.picked = picked;
        }
        are_there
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
                let decoder =
                    IndexDecoder::new(self.columns.clone(), &scan.primary_column_ids, &wanted, time_zone);
                EntryDecoder::Index(decoder.counting_spaces(scan.counts_spaces))
            }
        }
    }

    /// What the column cache knows each output by. A column of a row stands for itself; one of an index is found by
    /// way of the others.
    pub(super) fn names(&self) -> Vec<ColumnName> {
        let name = |column: &usize| {
            let mut name = match &self.leaf {
                Leaf::Table(scan) => {
                    let info = &scan.columns[*column];
                    let part = scan.primary_column_ids.iter().position(|id| *id == info.column_id);
                    let mut name = info.encode_length_delimited_to_vec();
                    name.extend(part.map_or(u32::MAX, |part| part as u32).to_le_bytes());
                    name.push(b'r');
                    name
                }
                Leaf::Index(scan) => {
                    let mut name = (*column as u32).to_le_bytes().to_vec();
                    name.extend(scan.encode_length_delimited_to_vec());
                    name.push(b'i');
                    name
                }
            };
            if self.columns[*column].field_type.code == TypeCode::Timestamp {
                name.extend(self.time_zone.to_string().bytes());
            }
            ColumnName::new(&name)
        };
        self.picked.iter().map(name).collect()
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
            EntryDecoder::Index(decoder) => decoder.decode(key, value, builders),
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
