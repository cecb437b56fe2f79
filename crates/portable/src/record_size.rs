//! The largest record that a table can have in InnoDB, with 16 KiB pages and the DYNAMIC row format.

use tidewater_catalog::{ColumnInfo, IndexInfo, TableInfo};
use tidewater_ddl::internal::row_bytes;
use tidewater_types::TypeCode;

/// A record must be smaller than this, so that two fit in a page.
pub(crate) const RECORD_BYTES_LIMIT: usize = 8126;

const HEADER_BYTES: usize = 5;
/// The transaction ID and the undo log pointer.
const SYSTEM_COLUMN_BYTES: usize = 6 + 7;
const ROW_ID_BYTES: usize = 6;
const FULLTEXT_ID_BYTES: usize = 8;
/// InnoDB assumes that it can move any longer value of variable length to another page.
const INLINE_BYTES_MAX: usize = 40;
/// Longer CHAR values are stored with a variable length.
const FIXED_BYTES_MAX: usize = 768;

pub(crate) fn record_bytes_max(table: &TableInfo) -> usize {
    let stored = || table.public_columns().filter(|column| !column.is_virtual_generated());
    let nullable = stored().filter(|column| !column.field_type.is_not_null()).count();
    // Without a primary key, InnoDB clusters by the first unique index on whole NOT NULL columns.
    let can_cluster = |index: &IndexInfo| {
        let is_usable =
            |name: &str| stored().any(|own| own.name.matches(name) && own.field_type.is_not_null());
        index.primary
            || (index.unique
                && !index.has_prefix_column()
                && index.columns.iter().all(|part| is_usable(part.name.as_str())))
    };
    let has_key = table.handle_column().is_some() || table.public_indices().any(can_cluster);
    let has_fulltext_id = table.public_indices().any(|index| index.fulltext.is_some())
        && table.public_column("fts_doc_id").is_none();
    HEADER_BYTES
        + nullable.div_ceil(8)
        + SYSTEM_COLUMN_BYTES
        + if has_key { 0 } else { ROW_ID_BYTES }
        + if has_fulltext_id { FULLTEXT_ID_BYTES } else { 0 }
        + stored().map(field_bytes_max).sum::<usize>()
        + key_prefix_bytes(table)
}

/// A prefix in the primary key is stored in addition to the whole column.
fn key_prefix_bytes(table: &TableInfo) -> usize {
    let parts = table.primary_index().into_iter().flat_map(|index| &index.columns);
    let prefixes = parts.filter_map(|part| {
        let column = table.columns.get(part.offset)?;
        let bytes =
            usize::try_from(part.declared_prefix(table)?).ok()? * column.field_type.charset().max_bytes();
        Some(bytes + if column.field_type.is_blob() || row_bytes(column) > 256 { 2 } else { 1 })
    });
    prefixes.sum()
}

fn field_bytes_max(column: &ColumnInfo) -> usize {
    let field_type = &column.field_type;
    if field_type.is_blob() || field_type.code == TypeCode::Json {
        return INLINE_BYTES_MAX + 1;
    }
    if !field_type.is_string() {
        return row_bytes(column);
    }
    let charset = field_type.charset();
    let bytes = usize::try_from(field_type.length).unwrap_or(0) * charset.max_bytes();
    let has_fixed_width = charset.max_bytes() == 1 || matches!(charset.name(), "ucs2" | "utf32");
    if field_type.code == TypeCode::String && has_fixed_width && (1..=FIXED_BYTES_MAX).contains(&bytes) {
        bytes
    } else {
        bytes.min(INLINE_BYTES_MAX) + 1
    }
}
