//! Spares point reads the large values of columns that they do not return.

use std::borrow::Cow;

use tidewater_catalog::{ColumnInfo, TableInfo};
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
    let is_unread = |column: &&ColumnInfo| {
        may_be_omitted(&column.field_type)
            && !columns
                .iter()
                .any(|read| matches!(read, ScanColumn::Column(offset) if *offset == column.offset))
    };
    let unread: Vec<_> = table.columns.iter().filter(is_unread).map(|column| column.id).collect();
    // The rows of a cached table serve other statements too.
    if unread.is_empty() || ctx.cached.is_some() {
        return Cow::Borrowed(&ctx.snapshot);
    }
    Cow::Owned(ctx.snapshot.clone().omitting_large_values(&unread))
}
