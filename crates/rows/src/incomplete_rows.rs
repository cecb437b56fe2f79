//! The buffered rows of a transaction that have placeholders instead of large values.
//!
//! An UPDATE or upsert skips the large columns that it does not use (see `large_values`), so it writes incomplete rows.
//! The commit tells the stores to keep the stored values. A statement that could observe a placeholder, or copy one
//! without knowing it, first has the values loaded into the buffer. They cannot have changed, because the row is locked
//! or its commit will fail.
//!
//! A user may store the bytes of a placeholder, so they do not identify an incomplete row. Its value instead ends in a
//! *mark*, the number of its [`Omission`], behind the last column. The mark follows the value into temporary files and
//! through rollbacks. Readers ignore it, and a store drops it when it puts the kept values in.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::large_value::{PLACEHOLDER, may_be_omitted};
use tidewater_codec::row::RowView;
use tidewater_codec::{ColumnId, Key, physical_key};
use tidewater_table::TableLayout;
use tidewater_txn::internal::{lookup, writes};
use tidewater_txn::{Snapshot, Transaction, TxnError};
use tidewater_types::TimeZone;

use crate::error::DmlError;
use crate::existing::decode;
use crate::key_set::{KEY_BYTES, collection_bytes_max};

#[derive(Default)]
pub(crate) struct IncompleteRows {
    /// By their marks. A statement tests each group, not each row.
    groups: Vec<Group>,
    /// The buffer's count when the groups were last loaded. A rollback can make loaded rows incomplete again.
    writes_undone: u64,
}

/// The columns of a table that have placeholders.
pub(crate) struct Omission {
    pub(crate) table: Arc<TableInfo>,
    pub(crate) columns: Vec<ColumnId>,
}

/// The rows that have one omission.
struct Group {
    omission: Omission,
    /// The keys of all rows of the table.
    rows: Range<Key>,
    /// Keys that may be incomplete in the buffer.
    keys: Vec<Key>,
    /// Where the buffer may have further ones.
    unlisted_from: Option<Key>,
}

impl IncompleteRows {
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The columns of a row that may be placeholders if it is read without `unused`.
    pub(crate) fn omitted_columns(
        &self,
        txn: &Transaction,
        key: &Key,
        unused: &[ColumnId],
    ) -> Result<Vec<ColumnId>, TxnError> {
        let Some(write) = lookup(txn.buffer(), key.as_bytes())? else { return Ok(unused.to_vec()) };
        let group = write.value.and_then(|value| self.group_of(key.as_bytes(), &value));
        Ok(group.map(|group| self.groups[group].omission.columns.clone()).unwrap_or_default())
    }

    /// Marks the row that was just written, if any of `columns` is a placeholder.
    pub(crate) fn note(
        &mut self,
        txn: &mut Transaction,
        key: Key,
        table: &Arc<TableInfo>,
        mut columns: Vec<ColumnId>,
    ) -> Result<(), TxnError> {
        let Some(value) = lookup(txn.buffer(), key.as_bytes())?.and_then(|write| write.value) else {
            return Ok(());
        };
        // Another table of the statement may have a small column with the same ID, in which any bytes are a value.
        let is_large =
            |id: ColumnId| table.columns.iter().any(|own| own.id == id && may_be_omitted(&own.field_type));
        columns.retain(|column| has_placeholder(&value, *column) && is_large(*column));
        if columns.is_empty() {
            return Ok(());
        }
        let is_same =
            |own: &Group| Arc::ptr_eq(&own.omission.table, table) && own.omission.columns == columns;
        let number = self.groups.iter().position(is_same).unwrap_or_else(|| {
            let omission = Omission { table: Arc::clone(table), columns };
            let rows = physical_key::row_range(table.whole());
            self.groups.push(Group { omission, rows, keys: Vec::new(), unlisted_from: None });
            self.groups.len() - 1
        });
        let group = &mut self.groups[number];
        if group.keys.len() < keys_max(txn) {
            group.keys.push(key.clone());
        } else {
            group.unlisted_from = Some(group.rows.start.clone());
        }
        txn.put(key, [&value[..], &(number as u32).to_le_bytes()].concat())
    }

    /// Completes one row for which `is_needed` holds, with the values in `snapshot`. Returns false if there is none.
    pub(crate) async fn load_next(
        &mut self,
        txn: &mut Transaction,
        snapshot: &Snapshot,
        is_needed: impl Fn(&Omission) -> bool,
    ) -> Result<bool, DmlError> {
        if self.writes_undone != txn.buffer().writes_undone() {
            self.writes_undone = txn.buffer().writes_undone();
            self.groups.iter_mut().for_each(|group| group.unlisted_from = Some(group.rows.start.clone()));
        }
        let has_rows = |group: &Group| !group.keys.is_empty() || group.unlisted_from.is_some();
        let Some(number) = self.groups.iter().position(|group| has_rows(group) && is_needed(&group.omission))
        else {
            return Ok(false);
        };
        let group = &mut self.groups[number];
        let Some(key) = group.keys.last().cloned() else {
            group.list_keys(txn, number)?;
            return Ok(true);
        };
        // If the row is gone, its lock was lost and the commit will fail.
        if let Some(value) = lookup(txn.buffer(), key.as_bytes())?.and_then(|write| write.value)
            && mark(&value) == Some(number)
            && let Some(stored) = snapshot.get(&key).await?
        {
            txn.put(key.clone(), group.omission.completed(&key, &value, &stored)?)?;
        }
        // Only now, because the read can fail or be canceled.
        group.keys.pop();
        Ok(true)
    }

    /// The columns whose stored values the commit must keep. A commit names them for all its rows at once, so this
    /// returns `None` if a user has stored the bytes of a placeholder in a column with the same ID.
    pub(crate) fn kept_columns(&self, txn: &Transaction) -> Result<Option<Vec<ColumnId>>, TxnError> {
        let all: BTreeSet<ColumnId> =
            self.groups.iter().flat_map(|group| &group.omission.columns).copied().collect();
        let (mut kept, mut literal) = (BTreeSet::new(), BTreeSet::new());
        for pair in writes(txn.buffer(), &(Key::default()..Key::default())) {
            let (key, write) = pair?;
            let Some(value) = write.value else { continue };
            let omitted = self.group_of(&key, &value).map_or(&[][..], |at| &self.groups[at].omission.columns);
            kept.extend(omitted.iter().copied());
            let is_literal =
                |column: &ColumnId| !omitted.contains(column) && has_placeholder(&value, *column);
            literal.extend(all.iter().copied().filter(is_literal));
        }
        Ok(kept.is_disjoint(&literal).then(|| kept.into_iter().collect()))
    }

    /// The group of a buffered value, if that is an incomplete row.
    fn group_of(&self, key: &[u8], value: &[u8]) -> Option<usize> {
        let number = mark(value)?;
        let rows = &self.groups.get(number)?.rows;
        (rows.start.as_bytes()..rows.end.as_bytes()).contains(&key).then_some(number)
    }
}

impl Group {
    /// Lists the next keys whose rows have the mark `number`.
    fn list_keys(&mut self, txn: &Transaction, number: usize) -> Result<(), TxnError> {
        let Some(start) = self.unlisted_from.clone() else { return Ok(()) };
        for pair in writes(txn.buffer(), &(start..self.rows.end.clone())) {
            let (key, write) = pair?;
            if self.keys.len() >= keys_max(txn) {
                self.unlisted_from = Some(Key::new(&key[..]));
                return Ok(());
            }
            if write.value.is_some_and(|value| mark(&value) == Some(number)) {
                self.keys.push(Key::new(&key[..]));
            }
        }
        self.unlisted_from = None;
        Ok(())
    }
}

impl Omission {
    fn completed(&self, key: &Key, incomplete: &[u8], stored: &[u8]) -> Result<Vec<u8>, DmlError> {
        let Self { table, columns } = self;
        let mut layout = TableLayout::new(Arc::clone(table), TimeZone::utc());
        let (_, handle) = decode(&layout, physical_key::decode_row_key(key.as_bytes()))?;
        let (mut row, stored) =
            (layout.decode_row(&handle, incomplete)?, layout.decode_row(&handle, stored)?);
        for (column, value) in table.columns.iter().zip(stored) {
            if columns.contains(&column.id) {
                row[column.offset] = value;
            }
        }
        Ok(layout.row_value(&row)?)
    }
}

fn keys_max(txn: &Transaction) -> usize {
    (collection_bytes_max(txn) / KEY_BYTES).max(1)
}

/// The number behind the last column of a row.
fn mark(row: &[u8]) -> Option<usize> {
    let last = RowView::parse(row).ok()?.columns().filter_map(|(_, value)| value).last()?;
    let end = last.as_ptr_range().end.addr().checked_sub(row.as_ptr().addr())?;
    Some(u32::from_le_bytes(row.get(end..)?.try_into().ok()?) as usize)
}

fn has_placeholder(row: &[u8], column: ColumnId) -> bool {
    RowView::parse(row).is_ok_and(|row| row.find(column) == Some(Some(PLACEHOLDER)))
}
