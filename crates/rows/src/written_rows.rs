//! What a transaction has written, as the readers of a statement search it.
//!
//! The index entries in the write buffer do not lead to all written rows: an UPDATE writes none for an index whose
//! columns it leaves alone. So the entries of an index are made from the rows, when that index is first searched.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_catalog::{IndexInfo, TableInfo};
use tidewater_codec::{Key, RowPlace, physical_key};
use tidewater_ddl::table_layout;
use tidewater_distsql::internal::{DIRTY_PAGE_BYTES, DirtyPage};
use tidewater_distsql::{DirtyCopy, DirtyRows, IndexSearch, ReadError};
use tidewater_executor::{ExecContext, ExecError, SortOrder};
use tidewater_expr::EvalContext;
use tidewater_statement::error::from_table;
use tidewater_table::TableLayout;
use tidewater_txn::internal::{
    IndexPage, ScanOrder, SecondaryIndex, view_has_writes, view_lookup, view_values, view_values_reverse,
};
use tidewater_txn::{BufferView, TxnError};
use tidewater_types::TimeZone;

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

    /// [`DirtyRows::by_index`], with a function that makes the entries of a row.
    fn search(
        &self,
        search: &IndexSearch<'_>,
        entries_of: impl Fn(&[u8], &[u8]) -> Result<Vec<Key>, ExecError>,
    ) -> Result<Option<BTreeSet<Bytes>>, ExecError> {
        secondary_index(search, &entries_of).search(&self.view, search.ranges)
    }
}

type EntriesOf<'a> = dyn Fn(&[u8], &[u8]) -> Result<Vec<Key>, ExecError> + 'a;

fn secondary_index<'a>(
    search: &IndexSearch<'_>,
    entries_of: &'a EntriesOf<'a>,
) -> SecondaryIndex<'a, ExecError> {
    let mut name = physical_key::index_prefix(search.stored_in, search.index.id).into_bytes();
    name.extend(search.table.update_ts.to_be_bytes());
    SecondaryIndex {
        name,
        indexed: physical_key::row_range(search.stored_in),
        secondary_keys: entries_of,
        file_error: |error| ReadError::from(error).into(),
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
        let layout = LazyCell::new(|| table_layout(search.table, &TimeZone::utc()));
        // A plan describes a full-text index as one on a single column, but the words of all its columns have entries.
        let whole = search.table.index_by_id(search.index.id).filter(|index| index.fulltext.is_some());
        self.search(search, |key, value| {
            ctx.kill.check()?;
            entry_keys(&layout, whole.unwrap_or(search.index), key, value)
        })
    }

    fn has_index_pages(&self) -> bool {
        true
    }

    fn index_page(
        &self,
        ctx: &ExecContext,
        search: &IndexSearch<'_>,
        order: SortOrder,
        count: usize,
    ) -> Result<IndexPage, ExecError> {
        let layout = LazyCell::new(|| table_layout(search.table, &TimeZone::utc()));
        let entries_of = |key: &[u8], value: &[u8]| {
            ctx.kill.check()?;
            entry_keys(&layout, search.index, key, value)
        };
        let order = if order == SortOrder::Ascending { ScanOrder::Ascending } else { ScanOrder::Descending };
        secondary_index(search, &entries_of).page(&self.view, &search.ranges[0], order, count)
    }

    fn by_unique_keys(
        &self,
        eval: &EvalContext,
        table: &Arc<TableInfo>,
        index: &IndexInfo,
        keys: &[Key],
    ) -> Result<Option<BTreeMap<Key, RowPlace>>, ExecError> {
        let mut partitions = BTreeSet::new();
        if index.global {
            partitions.extend(table.physical_tables());
        } else {
            for key in keys {
                partitions.insert(physical_key::decode_index_key(key.as_bytes()).map_err(ReadError::from)?.0);
            }
        }
        partitions.retain(|partition| self.has_any(&physical_key::row_range(*partition)));
        // Nobody else writes a temporary table.
        if partitions.is_empty() || table.id.is_temporary() {
            return Ok(None);
        }
        let layout = LazyCell::new(|| table_layout(table, &TimeZone::utc()));
        let entries_of = |key: &[u8], value: &[u8]| -> Result<Vec<Key>, ExecError> {
            eval.check_killed()?;
            entry_keys(&layout, index, key, value)
        };
        let wanted: BTreeSet<&Key> = keys.iter().collect();
        let ranges: Vec<_> = wanted.iter().map(|key| range_of_key(key.as_bytes())).collect();
        let mut found = BTreeMap::new();
        for stored_in in partitions {
            let search = IndexSearch { table, stored_in, index, ranges: &ranges };
            let candidates: Vec<_> = match self.search(&search, entries_of)? {
                Some(rows) => rows.iter().map(|key| range_of_key(key)).collect(),
                None => vec![physical_key::row_range(stored_in)],
            };
            for row in candidates.iter().flat_map(|range| view_values(&self.view, range)) {
                let (key, value) = row.map_err(ReadError::from)?;
                for entry in entries_of(&key[..], &value[..])? {
                    if wanted.contains(&entry) {
                        found.insert(entry, place_of(&key)?);
                    }
                }
            }
        }
        Ok(Some(found))
    }
}

/// The keys of a stored row's entries in an index.
fn entry_keys(
    layout: &TableLayout,
    index: &IndexInfo,
    key: &[u8],
    value: &[u8],
) -> Result<Vec<Key>, ExecError> {
    let place = place_of(key)?;
    let row = layout.decode_row(&place.handle, value);
    let entries = row.and_then(|row| layout.stored_entries_at(index, &row, &place));
    let entries = entries.map_err(|error| ExecError::Sql(from_table(error)))?;
    Ok(entries.into_iter().map(|entry| entry.key).collect())
}

fn place_of(key: &[u8]) -> Result<RowPlace, ReadError> {
    let (table, handle) = physical_key::decode_row_key(key)?;
    Ok(RowPlace { table, handle })
}

fn range_of_key(key: &[u8]) -> Range<Key> {
    Key::new(key)..Key::new([key, &[0]].concat())
}
