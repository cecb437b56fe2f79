//! Compares a stored index entry with the one that its row would get now.
//!
//! A change between CHAR, VARCHAR and TEXT under a `_bin` collation rewrites no entries, although it changes which
//! columns their values repeat. Readers take a missing column from the key.

use tidewater_catalog::{ColumnInfo, EntryText, IndexInfo, TableInfo};
use tidewater_codec::DecodeError;
use tidewater_codec::index_value::{self, IndexLayout, needs_restoring};
use tidewater_codec::row::RowView;

/// Whether readers get the same row and columns from a stored value of an entry as from the expected one.
pub fn is_same_entry_value(table: &TableInfo, index: &IndexInfo, stored: &[u8], expected: &[u8]) -> bool {
    stored == expected
        || (index.entry_text() == EntryText::WithHandle
            && is_equivalent(table, stored, expected).unwrap_or(false))
}

fn is_equivalent(table: &TableInfo, stored: &[u8], expected: &[u8]) -> Result<bool, DecodeError> {
    let counts_spaces = index_value::layout_of(expected) == IndexLayout::CommonHandle;
    let (stored, expected) = (index_value::decode(stored)?, index_value::decode(expected)?);
    let [stored_row, expected_row] = [stored.restored, expected.restored].map(|row| row.map(RowView::parse));
    let (stored_row, expected_row) = (stored_row.transpose()?, expected_row.transpose()?);
    let has_no_spaces = |value: &[u8]| if counts_spaces { value == [0] } else { !value.ends_with(b" ") };
    let agrees = |column: &ColumnInfo| {
        let [stored, expected] = [&stored_row, &expected_row].map(|row| row.as_ref()?.find(column.id));
        match (stored, expected) {
            (Some(stored), Some(expected)) => stored == expected,
            (None, None | Some(None)) => true,
            _ if !needs_restoring(&column.field_type) => true,
            (None, Some(Some(value))) => column.field_type.collation.is_bin() && has_no_spaces(value),
            (Some(_), None) => false,
        }
    };
    Ok((&stored.handle, stored.partition) == (&expected.handle, expected.partition)
        && table.columns.iter().all(agrees))
}
