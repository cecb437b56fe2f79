//! Rows that are there already: for INSERT IGNORE, REPLACE and ON DUPLICATE KEY UPDATE, which must look.

use std::collections::BTreeMap;

use bytes::Bytes;
use tidewater_catalog::IndexInfo;
use tidewater_codec::{ColumnId, Key, RowPlace, index_value, physical_key};
use tidewater_table::{NewPlace, TableError, TableLayout, mutation};
use tidewater_txn::LockOptions;
use tidewater_txn::internal::{release_vacant, uses_range_locks};
use tidewater_types::Datum;

use crate::error::DmlError;
use crate::transaction::WriteTransaction;

/// What is stored under keys, as the transaction sees (and in a pessimistic one: has locked) it.
#[derive(Default)]
pub(crate) struct Existing {
    known: BTreeMap<Key, Option<Bytes>>,
    /// The statement leaves existing rows as they are, so shared locks on them suffice.
    pub(crate) only_reads: bool,
    /// The columns whose large values are not read.
    pub(crate) omitted: Vec<ColumnId>,
    /// The keys that were locked in case a row takes them.
    reserved: Vec<Key>,
}

/// A row that stands in the way of another.
pub(crate) struct Conflict {
    pub(crate) place: RowPlace,
    pub(crate) row: Vec<Datum>,
    /// The name of the key, for messages: `None` is the primary key.
    pub(crate) index: Option<IndexInfo>,
}

impl Existing {
    /// Looks many keys up at once.
    pub(crate) async fn fetch(
        &mut self,
        open: &mut WriteTransaction,
        keys: Vec<Key>,
    ) -> Result<(), DmlError> {
        let mut keys: Vec<Key> = keys.into_iter().filter(|key| !self.known.contains_key(key)).collect();
        // Rows of one statement may have the same key.
        keys.sort_unstable();
        keys.dedup();
        if keys.is_empty() {
            return Ok(());
        }
        if open.is_pessimistic() {
            if self.only_reads {
                let found =
                    open.writer_snapshot().omitting_large_values(&self.omitted).batch_get(&keys).await?;
                let shared: Vec<_> = keys.extract_if(.., |key| found.contains_key(key)).collect();
                open.lock_keys_shared(shared, LockOptions::default()).await?;
                self.known.extend(found.into_iter().map(|(key, value)| (key, Some(value))));
            }
            if uses_range_locks(&open.txn) {
                self.reserved.extend(keys.iter().filter(|key| !open.txn.holds_lock(key)).cloned());
            }
            // A lock returns whole rows.
            if self.omitted.is_empty() || self.only_reads {
                let options = LockOptions { return_values: true, ..LockOptions::default() };
                let locked = open.lock_unique_keys(keys, options).await?;
                self.known.extend(locked.values);
                return Ok(());
            }
            open.lock_unique_keys(keys.clone(), LockOptions::default()).await?;
        }
        let mut found = open.writer_snapshot().omitting_large_values(&self.omitted).batch_get(&keys).await?;
        for key in keys {
            let value = found.remove(&key);
            self.known.insert(key, value);
        }
        Ok(())
    }

    /// Unlocks the missing keys that no row has taken. Scans would wait for them, which they do not in InnoDB.
    pub(crate) async fn release_unused(self, open: &mut WriteTransaction) {
        if !self.reserved.is_empty() {
            release_vacant(&mut open.txn, self.reserved).await;
        }
    }

    /// The row of a unique entry. The entry's lock keeps a duplicate in place, so a row that is only read needs none.
    async fn row_of_entry(
        &mut self,
        open: &mut WriteTransaction,
        key: &Key,
    ) -> Result<Option<Bytes>, DmlError> {
        if self.only_reads && open.own_write(key)?.is_none() && !self.known.contains_key(key) {
            return Ok(open.writer_snapshot().omitting_large_values(&self.omitted).get(key).await?);
        }
        self.get(open, key).await
    }

    /// The value of a key: what the transaction wrote, or else what is stored.
    async fn get(&mut self, open: &mut WriteTransaction, key: &Key) -> Result<Option<Bytes>, DmlError> {
        if let Some(write) = open.own_write(key)? {
            return Ok(write.value);
        }
        if !self.known.contains_key(key) {
            self.fetch(open, vec![key.clone()]).await?;
        }
        Ok(self.known.get(key).cloned().flatten())
    }

    /// The first row whose key equals one of the new row's keys.
    pub(crate) async fn conflict(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        row: &[Datum],
        place: &NewPlace,
    ) -> Result<Option<Conflict>, DmlError> {
        for (key, index) in mutation::unique_keys(layout, row, place)? {
            if let Some(owner) = self.owner(open, layout, &key, index).await? {
                return Ok(Some(owner));
            }
        }
        Ok(None)
    }

    /// The first row that has a key which an updated row takes anew.
    pub(crate) async fn other_owner(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        old: (&[Datum], &RowPlace),
        new: (&[Datum], &RowPlace),
    ) -> Result<Option<Conflict>, DmlError> {
        let old_keys = mutation::unique_keys(layout, old.0, &old.1.into())?;
        let mut fresh = mutation::unique_keys(layout, new.0, &new.1.into())?;
        fresh.retain(|(key, _)| !old_keys.iter().any(|(old, _)| old == key));
        self.fetch(open, fresh.iter().map(|(key, _)| key.clone()).collect()).await?;
        for (key, index) in fresh {
            if let Some(owner) = self.owner(open, layout, &key, index).await? {
                return Ok(Some(owner));
            }
        }
        Ok(None)
    }

    /// The row that has a unique key.
    async fn owner(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        key: &Key,
        index: Option<&IndexInfo>,
    ) -> Result<Option<Conflict>, DmlError> {
        let Some(value) = self.get(open, key).await? else { return Ok(None) };
        let index = index.cloned();
        let (place, stored) = match &index {
            None => {
                let (table, handle) = decode(layout, physical_key::decode_row_key(key.as_bytes()))?;
                (RowPlace { table, handle }, value)
            }
            Some(_) => {
                let (table, ..) = decode(layout, physical_key::decode_index_key(key.as_bytes()))?;
                let value = decode(layout, index_value::decode(&value))?;
                let (table, Some(handle)) = (value.row_table(table), value.handle) else { return Ok(None) };
                let place = RowPlace { table, handle };
                let Some(stored) = self.row_of_entry(open, &layout.key_at(&place)).await? else {
                    return Ok(None);
                };
                (place, stored)
            }
        };
        let row = layout.decode_row(&place.handle, &stored)?;
        Ok(Some(Conflict { place, row, index }))
    }
}

pub(crate) fn decode<T>(
    layout: &TableLayout,
    result: Result<T, tidewater_codec::DecodeError>,
) -> Result<T, DmlError> {
    result.map_err(|source| TableError::Corrupt { table: layout.info.name.to_string(), source }.into())
}
