//! What a transaction has written, as the readers of a statement search it.
//!
//! The index entries in the write buffer do not lead to all written rows: an UPDATE writes none for an index whose
//! columns it leaves alone. So the entries of an index are made from the rows, when that index is first searched.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{Key, RowPlace, physical_key};
use tidewater_ddl::table_layout;
use tidewater_distsql::{DirtyCopy, DirtyRows, IndexSearch, ReadError};
use tidewater_executor::{ExecContext, ExecError, SortOrder};
use tidewater_statement::error::from_table;
use tidewater_txn::BufferView;

/// A transaction's uncommitted rows, searchable by key and by index.
pub struct WrittenRows {
    by_key: DirtyCopy,
    view: BufferView,
}

impl WrittenRows {
    /// Wraps a view of the write buffer.
    pub fn new(view: BufferView) -> Self {
        Self { by_key: DirtyCopy::of(Arc::clone(view.values())), view }
    }
}

impl DirtyRows for WrittenRows {
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.by_key.get(key)
    }

    fn range(&self, range: &Range<Key>) -> Vec<(Bytes, Option<Bytes>)> {
        self.by_key.range(range)
    }

    fn has_any(&self, range: &Range<Key>) -> bool {
        self.by_key.has_any(range)
    }

    fn page(&self, range: &Range<Key>, order: SortOrder, count: usize) -> Vec<(Bytes, Bytes)> {
        self.by_key.page(range, order, count)
    }

    fn by_index(
        &self,
        ctx: &ExecContext,
        search: &IndexSearch<'_>,
    ) -> Result<Option<BTreeSet<Bytes>>, ExecError> {
        let IndexSearch { table, stored_in, index, ranges } = *search;
        let layout = LazyCell::new(|| table_layout(table, &ctx.eval.time_zone));
        let entry_keys = |key: &[u8], value: &[u8]| -> Result<Vec<Key>, ExecError> {
            ctx.kill.check()?;
            let (table, handle) = physical_key::decode_row_key(key).map_err(ReadError::from)?;
            let row = layout.decode_row(&handle, value);
            let entries =
                row.and_then(|row| layout.stored_entries_at(index, &row, &RowPlace { table, handle }));
            let entries = entries.map_err(|error| ExecError::Sql(from_table(error)))?;
            Ok(entries.into_iter().map(|entry| entry.key).collect())
        };
        let mut name = physical_key::index_prefix(stored_in, index.id).into_bytes();
        name.extend(table.update_ts.to_be_bytes());
        self.view.search(name, physical_key::row_range(stored_in), ranges, entry_keys).map(Some)
    }
}
