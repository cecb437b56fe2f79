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
use tidewater_distsql::internal::{DIRTY_PAGE_BYTES, DirtyPage};
use tidewater_distsql::{DirtyCopy, DirtyRows, IndexSearch, ReadError};
use tidewater_executor::{ExecContext, ExecError, SortOrder};
use tidewater_statement::error::from_table;
use tidewater_txn::internal::{
    SecondaryIndex, view_has_writes, view_lookup, view_values, view_values_reverse,
};
use tidewater_txn::{BufferView, TxnError};

/// A transaction's uncommitted rows, searchable by key and by index.
pub struct WrittenRows {
    view: BufferView,
}

impl WrittenRows {
    /// Wraps a view of the write buffer.
    pub fn new(view: BufferView) -> Self {
        Self { view }
    }

    /// For the methods that cannot report an error. It panics if the transaction has spilled.
    fn in_memory(&self) -> DirtyCopy {
        DirtyCopy::of(Arc::clone(self.view.values()))
    }
}

impl DirtyRows for WrittenRows {
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.in_memory().get(key)
    }

    fn range(&self, range: &Range<Key>) -> Vec<(Bytes, Option<Bytes>)> {
        self.in_memory().range(range)
    }

    fn page(&self, range: &Range<Key>, order: SortOrder, count: usize) -> Vec<(Bytes, Bytes)> {
        self.in_memory().page(range, order, count)
    }

    fn has_any(&self, range: &Range<Key>) -> bool {
        view_has_writes(&self.view, range)
    }

    fn try_get(&self, key: &[u8]) -> Result<Option<Option<Bytes>>, TxnError> {
        view_lookup(&self.view, key)
    }

    fn try_page(&self, range: &Range<Key>, order: SortOrder, count: usize) -> Result<DirtyPage, TxnError> {
        let pairs = match order {
            SortOrder::Ascending => view_values(&self.view, range),
            SortOrder::Descending => view_values_reverse(&self.view, range),
        };
        let (mut page, mut bytes) = (Vec::new(), 0);
        for pair in pairs {
            let (key, value) = pair?;
            bytes += value.len();
            page.push((key, value));
            if page.len() >= count || bytes >= DIRTY_PAGE_BYTES {
                return Ok(DirtyPage::Full(page));
            }
        }
        Ok(DirtyPage::Last(page))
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
        let index = SecondaryIndex {
            name,
            indexed: physical_key::row_range(stored_in),
            secondary_keys: &entry_keys,
            file_error: |error| ReadError::from(error).into(),
        };
        index.search(&self.view, ranges)
    }
}
