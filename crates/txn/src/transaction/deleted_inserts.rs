//! Keys that a transaction has inserted and deleted again.
//!
//! Nothing is written there, but the insert was right only if the key did not exist. The key must also be locked until
//! the commit: the deletions of its row's index entries are not checked, and would remove those of a concurrent insert.

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_types::on_heap;

use super::lock::{LockOptions, ROUND_KEYS_MAX};
use super::{Transaction, TxnKind};
use crate::TxnError;
use crate::bounded_reads::keys_exist;
use crate::buffer::{Presumption, Write};

impl Transaction {
    /// Verifies and locks such keys. An optimistic transaction leaves the locks to its prewrite.
    pub(super) async fn lock_inserts_taken_back(&mut self) -> Result<(), TxnError> {
        if self.has_inserted && self.has_deleted {
            on_heap(|| self.lock_deleted_inserts()).await?;
        }
        if self.kind == TxnKind::Pessimistic && self.ranges.is_covering() {
            // A range is granted over newer commits that only locked a key. A prewrite must not take them for writes.
            on_heap(|| self.refresh_for_update_ts()).await?;
        }
        Ok(())
    }

    async fn lock_deleted_inserts(&mut self) -> Result<(), TxnError> {
        let is_taken_back =
            |write: &Write| write.value.is_none() && write.presumption == Presumption::NotExists;
        if self.buffer.has_spilled() {
            let mut keys = self.writes_to_commit().filter_map(|write| {
                write.map(|(key, write)| is_taken_back(&write).then(|| Key::new(&key[..]))).transpose()
            });
            loop {
                let batch = keys.by_ref().take(ROUND_KEYS_MAX).collect::<Result<Vec<_>, _>>()?;
                if batch.is_empty() {
                    break;
                }
                self.lock_absent(batch).await?;
            }
        } else {
            let writes = self.writes_for_all().filter(|(_, write)| is_taken_back(write));
            let keys = writes.map(|(key, _)| Key::new(&key[..])).collect();
            self.lock_absent(keys).await?;
        }
        Ok(())
    }

    async fn lock_absent(&mut self, mut keys: Vec<Key>) -> Result<(), TxnError> {
        // Only a pessimistic lock has verified the presumption.
        keys.retain(|key| self.kind == TxnKind::Optimistic || !self.holds_lock(key));
        if keys.is_empty() {
            return Ok(());
        }
        if self.kind == TxnKind::Pessimistic {
            return Box::pin(self.lock_latest(&keys, &LockOptions::default())).await.map(drop);
        }
        // The prewrite fails if a key was written after this snapshot.
        if let Some(existing) = keys_exist(&self.snapshot, &keys).await?.into_iter().position(|exists| exists)
        {
            return Err(TxnError::KeyExists { key: keys.swap_remove(existing) });
        }
        let keys = keys.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
        self.held.add(keys, self.spill.as_ref())
    }
}
