//! The buffered rows of a transaction that have placeholders instead of large values.
//!
//! An UPDATE does not read the large columns that it does not use (see `large_values`), so it writes incomplete rows.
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
use tidewater_codec::large_value::PLACEHOLDER;
use tidewater_codec::row::RowView;
use tidewater_codec::{ColumnId, Key, physical_key};
use tidewater_table::TableLayout;
use tidewater_txn::{Snapshot, Transaction};
use tidewater_types::TimeZone;

use crate::error::DmlError;
use crate::existing::decode;

/// For each key, the incomplete values that the buffer or its undo log holds.
#[derive(Default)]
pub(crate) struct IncompleteRows(BTreeMap<Key, Vec<IncompleteRow>>);

pub(crate) struct IncompleteRow {
    pub(crate) table: Arc<TableInfo>,
    /// Those with placeholders.
    pub(crate) columns: Vec<ColumnId>,
    value: Bytes,
}

impl IncompleteRows {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The columns of a row that may be placeholders if it is read without `unused`.
    pub(crate) fn omitted_columns(&self, txn: &Transaction, key: &Key, unused: &[ColumnId]) -> Vec<ColumnId> {
        match txn.buffer().get(key.as_bytes()) {
            None => unused.to_vec(),
            Some(_) => self.current(txn, key).map(|row| row.columns.clone()).unwrap_or_default(),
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
        columns.retain(|column| has_placeholder(value, *column));
        if !columns.is_empty() {
            let versions = self.0.entry(key).or_default();
            versions.retain(|row| !row.value.is_unique());
            versions.push(IncompleteRow { table: Arc::clone(table), columns, value: value.clone() });
        }
    }

    /// Completes the rows for which `is_needed` holds, with the values in `snapshot`.
    pub(crate) async fn load(
        &mut self,
        txn: &mut Transaction,
        snapshot: &Snapshot,
        is_needed: impl Fn(&IncompleteRow) -> bool,
    ) -> Result<(), DmlError> {
        for key in self.0.keys() {
            let Some(row) = self.current(txn, key).filter(|row| is_needed(row)) else { continue };
            // If the row is gone, its lock was lost and the commit will fail.
            if let Some(stored) = snapshot.get(key).await? {
                txn.put(key.clone(), row.completed(key, &stored)?)?;
            }
        }
        self.0.retain(|_, versions| versions.iter().any(|row| !row.value.is_unique()));
        Ok(())
    }

    /// The columns whose stored values the commit must keep. A commit names them for all its rows at once, so this
    /// returns `None` if a user has stored the bytes of a placeholder in a column with the same ID.
    pub(crate) fn kept_columns(&self, txn: &Transaction) -> Option<Vec<ColumnId>> {
        let rows = self.0.keys().filter_map(|key| self.current(txn, key));
        let mut kept: Vec<_> = rows.flat_map(|row| row.columns.iter().copied()).collect();
        kept.sort_unstable_by_key(|column| column.0);
        kept.dedup();
        let is_ambiguous = |key: &Bytes, value: &Bytes| {
            kept.iter().filter(|column| has_placeholder(value, **column)).any(|column| {
                self.current(txn, &Key::new(&key[..])).is_none_or(|row| !row.columns.contains(column))
            })
        };
        let mut values = txn.buffer().iter().filter_map(|(key, write)| Some((key, write.value.as_ref()?)));
        (!values.any(|(key, value)| is_ambiguous(key, value))).then_some(kept)
    }

    fn current(&self, txn: &Transaction, key: &Key) -> Option<&IncompleteRow> {
        let address = buffered(txn, key)?.as_ptr();
        self.0.get(key)?.iter().find(|row| row.value.as_ptr() == address)
    }
}

impl IncompleteRow {
    fn completed(&self, key: &Key, stored: &[u8]) -> Result<Vec<u8>, DmlError> {
        let mut layout = TableLayout::new(Arc::clone(&self.table), TimeZone::utc());
        let (_, handle) = decode(&layout, physical_key::decode_row_key(key.as_bytes()))?;
        let (mut row, stored) =
            (layout.decode_row(&handle, &self.value)?, layout.decode_row(&handle, stored)?);
        for (column, value) in self.table.columns.iter().zip(stored) {
            if self.columns.contains(&column.id) {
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
