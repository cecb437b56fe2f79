//! Spares point reads the large values of columns that they do not return.

use std::borrow::Cow;

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_codec::ColumnId;
use tidewater_codec::large_value::may_be_omitted;
use tidewater_plan::ScanColumn;
use tidewater_txn::Snapshot;

use crate::context::ReadContext;

/// The snapshot from which to read rows of which only `columns` are decoded.
pub(crate) fn snapshot_for<'a>(
    ctx: &'a ReadContext,
    table: &TableInfo,
    columns: &[ScanColumn],
) -> Cow<'a, Snapshot> {
    let unread = unread_large_columns(table, columns);
    // The rows of a cached table serve other statements too.
    if unread.is_empty() || ctx.cached.is_some() {
        return Cow::Borrowed(&ctx.snapshot);
    }
    Cow::Owned(ctx.snapshot.clone().omitting_large_values(&unread))
}

/// The columns of a table that may have large values and are not among `columns`.
pub fn unread_large_columns(table: &TableInfo, columns: &[ScanColumn]) -> Vec<ColumnId> {
    let is_unread = |column: &&ColumnInfo| {
        may_be_omitted(&column.field_type) && !columns.contains(&ScanColumn::Column(column.offset))
    };
    table.columns.iter().filter(is_unread).map(|column| column.id).collect()
}
