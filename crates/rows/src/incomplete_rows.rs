//! The buffered rows of a transaction that have placeholders instead of large values.
//!
//! An UPDATE or upsert skips the large columns that it does not use (see `large_values`), so it writes incomplete rows.
//! The commit tells the stores to keep the stored values. A statement that could observe a placeholder, or copy one
//! without knowing it, first has the values loaded into the buffer. They cannot have changed, because the row is locked
//! or its commit will fail.
//!
//! A row is recognized by the address of its buffered value, not by its key or its bytes. A user may store the bytes of
//! a placeholder, and a rollback to a savepoint can restore an incomplete row that was loaded since.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_catalog::TableInfo;
use tidewater_codec::large_value::{PLACEHOLDER, may_be_omitted};
use tidewater_codec::row::RowView;
use tidewater_codec::{ColumnId, Key, physical_key};
use tidewater_table::TableLayout;
use tidewater_txn::{Snapshot, Transaction};
use tidewater_types::TimeZone;

use crate::error::DmlError;
use crate::existing::decode;

#[derive(Default)]
pub(crate) struct IncompleteRows {
    /// For each key, the incomplete values that the buffer or its undo log holds.
    rows: BTreeMap<Key, Vec<IncompleteRow>>,
    /// The keys that may be incomplete in the buffer. A statement tests each group, not each row.
    groups: Vec<(Arc<Omission>, Vec<Key>)>,
    /// The buffer's count when the groups were formed. A rollback can make loaded rows incomplete again.
    writes_undone: u64,
}

/// The columns of a table that have placeholders.
pub(crate) struct Omission {
    pub(crate) table: Arc<TableInfo>,
    pub(crate) columns: Vec<ColumnId>,
}

struct IncompleteRow {
    omission: Arc<Omission>,
    value: Bytes,
}

impl IncompleteRows {
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The columns of a row that may be placeholders if it is read without `unused`.
    pub(crate) fn omitted_columns(&self, txn: &Transaction, key: &Key, unused: &[ColumnId]) -> Vec<ColumnId> {
        match txn.buffer().get(key.as_bytes()) {
            None => unused.to_vec(),
            Some(_) => self.current(txn, key).map(|row| row.omission.columns.clone()).unwrap_or_default(),
        }
    }

    /// Records the row that was just written, if any of `columns` is a placeholder.
    pub(crate) fn note(
        &mut self,
        txn: &Transaction,
        key: Key,
        table: &Arc<TableInfo>,
        mut columns: Vec<ColumnId>,
    ) {
        let Some(value) = buffered(txn, &key) else { return };
        // Another table of the statement may have a small column with the same ID, in which any bytes are a value.
        let is_large =
            |id: ColumnId| table.columns.iter().any(|own| own.id == id && may_be_omitted(&own.field_type));
        columns.retain(|column| has_placeholder(value, *column) && is_large(*column));
        if columns.is_empty() {
            return;
        }
        let is_same = |own: &Omission| Arc::ptr_eq(&own.table, table) && own.columns == columns;
        let known = self.groups.iter().position(|(own, _)| is_same(own));
        let group = known.unwrap_or_else(|| {
            self.groups.push((Arc::new(Omission { table: Arc::clone(table), columns }), Vec::new()));
            self.groups.len() - 1
        });
        let (omission, keys) = &mut self.groups[group];
        keys.push(key.clone());
        let versions = self.rows.entry(key).or_default();
        versions.retain(|row| !row.value.is_unique());
        versions.push(IncompleteRow { omission: Arc::clone(omission), value: value.clone() });
    }

    /// Completes one row for which `is_needed` holds, with the values in `snapshot`. Returns false if there is none.
    pub(crate) async fn load_next(
        &mut self,
        txn: &mut Transaction,
        snapshot: &Snapshot,
        is_needed: impl Fn(&Omission) -> bool,
    ) -> Result<bool, DmlError> {
        if self.writes_undone != txn.buffer().writes_undone() {
            self.regroup(txn);
        }
        let Some(group) = self.groups.iter().position(|(own, keys)| !keys.is_empty() && is_needed(own))
        else {
            return Ok(false);
        };
        let (omission, keys) = &self.groups[group];
        let key = keys[keys.len() - 1].clone();
        // If the row is gone, its lock was lost and the commit will fail.
        if let Some(row) = self.current(txn, &key).filter(|row| Arc::ptr_eq(&row.omission, omission))
            && let Some(stored) = snapshot.get(&key).await?
        {
            txn.put(key.clone(), row.completed(&key, &stored)?)?;
        }
        // Only now, because the read can fail or be canceled.
        self.groups[group].1.pop();
        if self.rows.get(&key).is_some_and(|versions| versions.iter().all(|row| row.value.is_unique())) {
            self.rows.remove(&key);
        }
        Ok(true)
    }

    fn regroup(&mut self, txn: &Transaction) {
        self.writes_undone = txn.buffer().writes_undone();
        let mut groups = std::mem::take(&mut self.groups);
        for (omission, keys) in &mut groups {
            let is_member =
                |key: &&Key| self.current(txn, key).is_some_and(|row| Arc::ptr_eq(&row.omission, omission));
            *keys = self.rows.keys().filter(is_member).cloned().collect();
        }
        self.groups = groups;
    }

    /// The columns whose stored values the commit must keep. A commit names them for all its rows at once, so this
    /// returns `None` if a user has stored the bytes of a placeholder in a column with the same ID.
    pub(crate) fn kept_columns(&self, txn: &Transaction) -> Option<Vec<ColumnId>> {
        let rows = self.rows.keys().filter_map(|key| self.current(txn, key));
        let mut kept: Vec<_> = rows.flat_map(|row| row.omission.columns.iter().copied()).collect();
        kept.sort_unstable_by_key(|column| column.0);
        kept.dedup();
        let is_ambiguous = |key: &Bytes, value: &Bytes| {
            kept.iter().filter(|column| has_placeholder(value, **column)).any(|column| {
                self.current(txn, &Key::new(&key[..]))
                    .is_none_or(|row| !row.omission.columns.contains(column))
            })
        };
        let mut values = txn.buffer().iter().filter_map(|(key, write)| Some((key, write.value.as_ref()?)));
        (!values.any(|(key, value)| is_ambiguous(key, value))).then_some(kept)
    }

    fn current(&self, txn: &Transaction, key: &Key) -> Option<&IncompleteRow> {
        let address = buffered(txn, key)?.as_ptr();
        self.rows.get(key)?.iter().find(|row| row.value.as_ptr() == address)
    }
}

impl IncompleteRow {
    fn completed(&self, key: &Key, stored: &[u8]) -> Result<Vec<u8>, DmlError> {
        let Omission { table, columns } = &*self.omission;
        let mut layout = TableLayout::new(Arc::clone(table), TimeZone::utc());
        let (_, handle) = decode(&layout, physical_key::decode_row_key(key.as_bytes()))?;
        let (mut row, stored) =
            (layout.decode_row(&handle, &self.value)?, layout.decode_row(&handle, stored)?);
        for (column, value) in table.columns.iter().zip(stored) {
            if columns.contains(&column.id) {
                row[column.offset] = value;
            }
        }
        Ok(layout.row_value(&row)?)
    }
}

fn buffered<'t>(txn: &'t Transaction, key: &Key) -> Option<&'t Bytes> {
    txn.buffer().get(key.as_bytes())?.value.as_ref()
}

fn has_placeholder(row: &[u8], column: ColumnId) -> bool {
    RowView::parse(row).is_ok_and(|row| row.find(column) == Some(Some(PLACEHOLDER)))
}
