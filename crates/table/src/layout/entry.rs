//! Index entries: a key in the index's order, and a value with what the key cannot give back.
//!
//! An index tells in [`EntryText`] what its entries hold. One that an earlier version made goes on as it was begun, so
//! that all its entries are alike.

use std::borrow::Cow;

use smallvec::SmallVec;
use tidewater_catalog::{EntryText, FULL_LENGTH, IndexColumn, IndexInfo};
use tidewater_codec::{
    ColumnId, Handle, Key, PhysicalTableId, RowPlace, datum, index_value, physical_key, row,
};
use tidewater_types::internal::is_identical;
use tidewater_types::{Datum, FieldType};

use super::{HandleColumns, TableLayout, is_lossy};
use crate::error::TableError;

/// An index entry of a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexEntry {
    /// Its key.
    pub key: Key,
    /// Its value.
    pub value: Vec<u8>,
    /// Whether no other row may have this key.
    pub distinct: bool,
}

type RestoredColumn<'r> = (ColumnId, Cow<'r, Datum>, Cow<'r, FieldType>);

/// Columns of an entry's value.
#[derive(Default)]
struct Restored<'r>(SmallVec<[RestoredColumn<'r>; 4]>);

impl TableLayout {
    /// The entry of a row in an index. The clustered primary key has none: see [`TableLayout::has_entries`].
    pub fn entry_at(
        &self,
        index: &IndexInfo,
        row: &[Datum],
        place: &RowPlace,
    ) -> Result<IndexEntry, TableError> {
        let RowPlace { table, handle } = place;
        let mut key = Vec::with_capacity(32 + 16 * index.columns.len());
        physical_key::write_index_prefix(self.info.place_of_entries(index, *table), index.id, &mut key);
        let mut has_null = false;
        let mut written: SmallVec<[Cow<'_, Datum>; 4]> = SmallVec::new();
        for part in &index.columns {
            let value = &row[part.offset];
            has_null |= value.is_null();
            written.push(self.write_index_part(part, value, &mut key)?);
        }
        let distinct = index.unique && !has_null;
        if !distinct {
            physical_key::write_index_handle(handle, &mut key);
        }
        let layout = match handle {
            Handle::Int(_) => index_value::IndexLayout::IntHandle,
            Handle::Common(_) => index_value::IndexLayout::CommonHandle,
        };
        let restored = match (index.entry_text(), layout) {
            (EntryText::IndexOnly, _) => self.restored_of_version_0_1(index, written),
            (EntryText::WithHandle, index_value::IndexLayout::IntHandle) => {
                self.restored_whole(index, written)
            }
            (EntryText::WithHandle, index_value::IndexLayout::CommonHandle) => {
                self.restored_with_handle(index, written, row)
            }
        };
        let restored = restored.encode().map_err(|source| self.corrupt(source))?;
        let mut value = Vec::with_capacity(16);
        index_value::encode(
            &index_value::IndexValue {
                handle: distinct.then(|| handle.clone()),
                partition: index.global.then_some(tidewater_codec::TableId(table.0)),
                restored: restored.as_deref(),
            },
            layout,
            &mut value,
        );
        Ok(IndexEntry { key: Key::new(key), value, distinct })
    }

    /// The row that an entry points to.
    pub fn row_of_entry(
        &self,
        index: &IndexInfo,
        key: &Key,
        value: &[u8],
    ) -> Result<RowPlace, tidewater_codec::DecodeError> {
        let (table, _, mut rest) = physical_key::decode_index_key(key.as_bytes())?;
        let value = index_value::decode(value)?;
        for _ in 0..if index.fulltext.is_some() { 1 } else { index.columns.len() } {
            datum::skip_key_datum(&mut rest)?;
        }
        let table = value.row_table(table);
        let handle = match value.handle {
            Some(handle) => handle,
            None if self.info.is_common_handle => Handle::Common(rest.into()),
            None => physical_key::decode_index_handle(rest)?,
        };
        Ok(RowPlace { table, handle })
    }

    /// Whether an update changes the row's entry in an index, of a row that keeps its handle.
    pub(crate) fn changes_entry(&self, index: &IndexInfo, old: &[Datum], new: &[Datum]) -> bool {
        let changes = |offset: usize| !is_identical(&old[offset], &new[offset]);
        if index.multi_valued || index.columns.iter().any(|part| changes(part.offset)) {
            return true;
        }
        // 'abc' and 'ABC' may be one key with two texts.
        let HandleColumns::Common(offsets) = &self.handle else { return false };
        index.entry_text() == EntryText::WithHandle && offsets.iter().any(|offset| changes(*offset))
    }

    /// All columns of the index, as soon as one of them needs it.
    fn restored_whole<'r>(
        &'r self,
        index: &IndexInfo,
        written: SmallVec<[Cow<'r, Datum>; 4]>,
    ) -> Restored<'r> {
        let mut restored = Restored::default();
        let needs =
            |part: &IndexColumn| index_value::needs_restoring(&self.info.columns[part.offset].field_type);
        if index.columns.iter().any(needs) {
            for (part, value) in index.columns.iter().zip(written) {
                let column = &self.info.columns[part.offset];
                restored.0.push((column.id, value, Cow::Borrowed(&column.field_type)));
            }
        }
        restored
    }

    /// The columns of the index and of the primary key that need it, each once.
    fn restored_with_handle<'r>(
        &'r self,
        index: &IndexInfo,
        written: SmallVec<[Cow<'r, Datum>; 4]>,
        row: &'r [Datum],
    ) -> Restored<'r> {
        let HandleColumns::Common(handle) = &self.handle else { return Restored::default() };
        let of_index = index.columns.iter().zip(written).map(|(part, value)| (part.offset, value));
        let of_index = of_index.filter(|(offset, _)| !handle.contains(offset));
        // The columns of a clustered key are in it whole.
        let of_handle = handle.iter().map(|offset| (*offset, Cow::Borrowed(&row[*offset])));
        let mut restored = Restored::default();
        for (offset, value) in of_index.chain(of_handle) {
            let column = &self.info.columns[offset];
            if !index_value::needs_restoring(&column.field_type) {
                continue;
            }
            if column.field_type.collation.is_bin() && !value.is_null() {
                restored.push_spaces(column.id, trailing_spaces(&value));
            } else {
                restored.0.push((column.id, value, Cow::Borrowed(&column.field_type)));
            }
        }
        restored
    }

    /// The columns of the index, for `_bin` collations as a number of spaces that is left out when it is 0.
    fn restored_of_version_0_1<'r>(
        &'r self,
        index: &IndexInfo,
        written: SmallVec<[Cow<'r, Datum>; 4]>,
    ) -> Restored<'r> {
        let mut restored = Restored::default();
        for (part, value) in index.columns.iter().zip(written) {
            let column = &self.info.columns[part.offset];
            if value.is_null() || !is_lossy(&column.field_type) {
                continue;
            }
            if column.field_type.collation.is_bin() {
                match trailing_spaces(&value) {
                    0 => {}
                    count => restored.push_spaces(column.id, count),
                }
            } else {
                restored.0.push((column.id, value, Cow::Borrowed(&column.field_type)));
            }
        }
        restored
    }

    /// Appends one value of an entry to its key; gives what was written, which may be cut or of another time zone.
    fn write_index_part<'v>(
        &self,
        part: &IndexColumn,
        value: &'v Datum,
        key: &mut Vec<u8>,
    ) -> Result<Cow<'v, Datum>, TableError> {
        let field_type = &self.info.columns[part.offset].field_type;
        let prefix = (part.length != FULL_LENGTH).then(|| cut(value, field_type, part.length)).flatten();
        let written = match prefix {
            Some(prefix) => Some(prefix),
            None => self.to_utc(part.offset, value)?,
        };
        let value = written.map_or(Cow::Borrowed(value), Cow::Owned);
        datum::encode_key_datum(&value, field_type, key).map_err(|source| self.corrupt(source))?;
        Ok(value)
    }

    /// The key below all entries of an index, in the table or one of its partitions, whose first values are these, or
    /// greater.
    pub fn bound_in(
        &self,
        table: PhysicalTableId,
        index: &IndexInfo,
        values: &[Datum],
    ) -> Result<Key, TableError> {
        let mut key = Vec::with_capacity(32 + 16 * values.len());
        physical_key::write_index_prefix(self.info.place_of_entries(index, table), index.id, &mut key);
        for (part, value) in index.columns.iter().zip(values) {
            self.write_index_part(part, value, &mut key)?;
        }
        Ok(Key::new(key))
    }
}

impl Restored<'_> {
    fn push_spaces(&mut self, column: ColumnId, count: u64) {
        self.0.push((column, Cow::Owned(Datum::UInt(count)), Cow::Owned(FieldType::uint())));
    }

    fn encode(&self) -> Result<Option<Vec<u8>>, tidewater_codec::DecodeError> {
        if self.0.is_empty() {
            return Ok(None);
        }
        let columns: SmallVec<[(ColumnId, &Datum, &FieldType); 4]> =
            self.0.iter().map(|(id, value, field_type)| (*id, value.as_ref(), field_type.as_ref())).collect();
        let mut bytes = Vec::new();
        row::RowEncoder::new().encode(&columns, &mut bytes)?;
        Ok(Some(bytes))
    }
}

fn trailing_spaces(value: &Datum) -> u64 {
    let Datum::Bytes(text) = value else { return 0 };
    text.iter().rev().take_while(|byte| **byte == b' ').count() as u64
}

/// The first `length` characters (bytes of binary strings) of a value; `None` when it is not longer.
pub(super) fn cut(value: &Datum, field_type: &FieldType, length: i32) -> Option<Datum> {
    let Datum::Bytes(bytes) = value else { return None };
    let length = usize::try_from(length).ok()?;
    if field_type.is_binary_string() {
        return (bytes.len() > length).then(|| Datum::Bytes(bytes[..length].to_vec()));
    }
    let text = std::str::from_utf8(bytes).ok()?;
    let (end, _) = text.char_indices().nth(length)?;
    Some(Datum::Bytes(bytes[..end].to_vec()))
}
