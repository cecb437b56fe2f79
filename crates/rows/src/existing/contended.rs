//! The locks on the unique keys of new rows, if another transaction holds one of them.
//!
//! InnoDB locks row by row, and stops at the first duplicate of each. One request for all keys is cheaper, but could
//! deadlock while it waits for a key that InnoDB does not need, or holds one that InnoDB has not reached. So that
//! request does not wait, and a statement that it fails asks again as InnoDB would.
//!
//! InnoDB also checks a foreign key before it writes the index on its columns. So a statement releases the keys of its
//! new rows while it waits for their parent, whose holder may be about to change the children.
//!
//! This affects only waits. A key that is left out here and needed after all is locked when it is read.

use tidewater_catalog::IndexInfo;
use tidewater_codec::Key;
use tidewater_table::{NewPlace, TableLayout, mutation};
use tidewater_txn::internal::{release_unwritten, uses_range_locks};
use tidewater_txn::{LockOptions, LockWait, TxnError};
use tidewater_types::{Datum, on_heap};

use super::Existing;
use super::stored_values::StoredValues;
use crate::error::DmlError;
use crate::transaction::WriteTransaction;
use crate::writer::RowWriter;

/// A batch of rows that are about to be inserted.
#[derive(Clone, Copy)]
pub(crate) struct NewRows<'r> {
    pub(crate) rows: &'r [Vec<Datum>],
    /// `None` for a row that is left out.
    pub(crate) places: &'r [Option<NewPlace>],
    /// Only REPLACE continues after the first duplicate of a row.
    pub(crate) replaces: bool,
}

/// The result of [`mutation::unique_keys`] for one row.
type UniqueKeys<'t> = Vec<(Key, Option<&'t IndexInfo>)>;

impl Existing {
    /// Like [`Self::fetch`], for the unique keys of all rows of a batch.
    pub(crate) async fn fetch_new(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        writer: &mut RowWriter,
        keys: Vec<Key>,
        batch: NewRows<'_>,
    ) -> Result<(), DmlError> {
        self.fetch_batch(open, layout, keys, batch).await?;
        // With such a trigger, each row is a batch, and would take requests of its own for its parents.
        let is_row_by_row = layout.info.triggers.iter().any(|trigger| trigger.firing == "BEFORE INSERT");
        if self.reserved.is_empty() || layout.info.foreign_keys.is_empty() || is_row_by_row {
            return Ok(());
        }
        on_heap(|| self.lock_parents(open, layout, writer, batch)).await
    }

    async fn fetch_batch(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        keys: Vec<Key>,
        batch: NewRows<'_>,
    ) -> Result<(), DmlError> {
        // With one key for each row, none is needless, and sorted rows are in key order.
        let tries_first =
            keys.len() > batch.rows.len() && open.is_pessimistic() && uses_range_locks(&open.txn);
        let wait = if tries_first { LockWait::NoWait } else { LockWait::Default };
        match self.fetch_with(open, layout, keys, wait).await {
            Err(DmlError::Txn(TxnError::LockNotAvailable { .. })) if tries_first => {}
            result => return result,
        }
        on_heap(|| self.fetch_contended(open, layout, batch)).await
    }

    /// Locks the parents of the rows that have no duplicate, as their checks would.
    async fn lock_parents(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        writer: &mut RowWriter,
        batch: NewRows<'_>,
    ) -> Result<(), DmlError> {
        let added = self.without_duplicates(open, layout, batch)?;
        if added.is_empty() {
            return Ok(());
        }
        let parents = writer.parents_of(open, &layout.info, batch.rows, &added).await?;
        let at_once = LockOptions { wait: LockWait::NoWait, ..LockOptions::default() };
        match open.lock_keys_shared(parents.clone(), at_once).await {
            Err(DmlError::Txn(TxnError::LockNotAvailable { .. })) => {}
            result => return result.map(drop),
        }
        release_unwritten(&mut open.txn, std::mem::take(&mut self.reserved)).await;
        open.lock_keys_shared(parents, LockOptions::default()).await?;
        on_heap(|| self.fetch_contended(open, layout, batch)).await
    }

    /// The rows all of whose keys are known to be free.
    fn without_duplicates<'r>(
        &self,
        open: &WriteTransaction,
        layout: &TableLayout,
        batch: NewRows<'r>,
    ) -> Result<Vec<&'r [Datum]>, DmlError> {
        let is_free = |key: &Key| {
            self.known.contains(key)
                && self.known.get(key).is_none()
                && matches!(open.own_write(key), Ok(None))
        };
        let mut rows = Vec::new();
        for (row, place) in batch.rows.iter().zip(batch.places) {
            let Some(place) = place else { continue };
            if mutation::unique_keys(layout, row, place)?.iter().all(|(key, _)| is_free(key)) {
                rows.push(row.as_slice());
            }
        }
        Ok(rows)
    }

    async fn fetch_contended(
        &mut self,
        open: &mut WriteTransaction,
        layout: &TableLayout,
        batch: NewRows<'_>,
    ) -> Result<(), DmlError> {
        // The values that have been read may have no locks.
        self.known = StoredValues::default();
        let mut rows = Vec::with_capacity(batch.rows.len());
        for (row, place) in batch.rows.iter().zip(batch.places) {
            let Some(place) = place else { continue };
            rows.push(mutation::unique_keys(layout, row, place)?);
        }
        let mut keys: Vec<Key> = rows.iter().flatten().map(|(key, _)| key.clone()).collect();
        if !batch.replaces {
            let are_stored = open.are_stored(&keys).await?;
            keys = up_to_duplicates(open, &rows, are_stored)?;
        }
        if !self.only_reads && needs_row_order(&rows) {
            lock_in_sequence(open, &keys).await?;
        }
        self.fetch(open, layout, keys).await
    }
}

/// The keys of each row, up to the first that exists. `are_stored` has an item for each key of each row.
fn up_to_duplicates(
    open: &WriteTransaction,
    rows: &[UniqueKeys<'_>],
    are_stored: Vec<bool>,
) -> Result<Vec<Key>, DmlError> {
    let (mut needed, mut are_stored) = (Vec::new(), are_stored.into_iter());
    for keys in rows {
        let mut has_duplicate = false;
        for ((key, _), is_stored) in keys.iter().zip(&mut are_stored) {
            if !has_duplicate {
                has_duplicate = open.own_write(key)?.map_or(is_stored, |write| write.value.is_some());
                needed.push(key.clone());
            }
        }
    }
    Ok(needed)
}

/// Whether the rows are sorted by a unique index, as applications sort them to avoid deadlocks, and another key has
/// another order. Unsorted batches stay in key order, which spares them the deadlocks that they have in InnoDB.
fn needs_row_order(rows: &[UniqueKeys<'_>]) -> bool {
    let Some(first) = rows.first() else { return false };
    first.iter().any(|(_, index)| index.is_some() && is_sorted_by(rows, *index))
        && !first.iter().all(|(_, index)| is_sorted_by(rows, *index))
}

/// Whether every row has a key in an index, and these keys ascend. `None` is the primary key that is the handle.
fn is_sorted_by(rows: &[UniqueKeys<'_>], index: Option<&IndexInfo>) -> bool {
    let id = index.map(|index| index.id);
    let keys: Option<Vec<&Key>> = rows
        .iter()
        .map(|keys| keys.iter().find(|(_, own)| own.map(|own| own.id) == id).map(|(key, _)| key))
        .collect();
    keys.is_some_and(|keys| keys.is_sorted())
}

/// Locks keys exclusively, and takes none before it has waited for the earlier ones. It finds a blocked key by
/// bisection. A write conflict is left for the next lock to report, so that the statement restarts only once.
async fn lock_in_sequence(open: &mut WriteTransaction, keys: &[Key]) -> Result<(), DmlError> {
    let (mut done, mut step) = (0, keys.len());
    while done < keys.len() {
        let end = keys.len().min(done + step);
        if end == done + 1 {
            // Before it waits, a repeated attempt would release the changed keys that the call does not name.
            open.lock_page(keys[..end].to_vec(), false, LockWait::Default).await?;
            (done, step) = (end, keys.len());
            continue;
        }
        match open.lock_page(keys[done..end].to_vec(), false, LockWait::NoWait).await {
            Ok(()) => done = end,
            Err(DmlError::Txn(TxnError::LockNotAvailable { .. })) => step = (end - done) / 2,
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
