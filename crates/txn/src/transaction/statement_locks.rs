//! Which keys a statement that writes locks, and in which order.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_types::internal::Shortcut;
use tidewater_types::on_heap;

use super::lock::{LockOptions, LockWait, Locked, Mode};
use super::{Transaction, TxnKind};
use crate::buffer::{Locking, Presumption, Stage};
use crate::cluster::Cluster;
use crate::{OnePhaseCommit, Remedy, TxnError};

impl Transaction {
    /// Locks what was written since a stage was opened and needs a lock: the end of a statement that writes.
    pub async fn lock_written_since(
        &mut self,
        stage: Stage,
        options: LockOptions,
    ) -> Result<Locked, TxnError> {
        self.lock_written_in_order(stage, options, |_| true).await
    }

    /// See [`Self::lock_in_order`].
    pub(crate) async fn lock_written_in_order(
        &mut self,
        stage: Stage,
        options: LockOptions,
        goes_first: fn(&[u8]) -> bool,
    ) -> Result<Locked, TxnError> {
        if self.kind == TxnKind::Optimistic {
            return Ok(Locked::default());
        }
        let written = self.buffer.written_since(stage);
        // Most written rows were locked when they were read.
        let may_skip_held = self.conflict.is_none() && !options.return_values && self.check_active().is_ok();
        let needs_lock = |key: &Bytes| {
            self.buffer.get(key).is_some_and(|write| {
                write.locking == Locking::WithStatement
                    && !(may_skip_held
                        && write.presumption == Presumption::None
                        && self.holds(key, Mode::Exclusive))
            })
        };
        let needs_intention = |key: &&Bytes| {
            self.ranges.is_enabled
                && self.buffer.get(key).is_some_and(|write| write.locking != Locking::WithStatement)
                && !self.is_own(key)
        };
        let (intended, wait): (Vec<_>, _) =
            (written.iter().filter(needs_intention).cloned().collect(), options.wait);
        let keys: Vec<_> = written.into_iter().filter(needs_lock).collect();
        let locked = if keys.is_empty() {
            Locked::default()
        } else {
            self.lock_in_order(keys, options, goes_first).await?
        };
        if !intended.is_empty() {
            on_heap(|| self.intend(intended, wait)).await?;
        }
        Ok(locked)
    }

    pub(crate) fn prefers_values_with_locks(&self) -> bool {
        let Cluster { shortcuts, config, .. } = &*self.cluster;
        let is_local =
            config.one_phase_commit == OnePhaseCommit::AcrossRegions && shortcuts.has(Shortcut::DirectReads);
        !is_local && self.is_pessimistic() && shortcuts.has(Shortcut::ValuesWithLocks)
    }

    pub(crate) fn is_unseen(&self, key: &Key) -> bool {
        !self.holds_lock(key) && !self.is_own(key.as_bytes()) && self.buffer.get(key.as_bytes()).is_none()
    }

    /// Locks keys exclusively. With range locks, it holds none of the others while it waits for one that `goes_first`.
    pub(crate) async fn lock_in_order(
        &mut self,
        keys: Vec<Bytes>,
        options: LockOptions,
        goes_first: fn(&[u8]) -> bool,
    ) -> Result<Locked, TxnError> {
        let is_mixed = keys.iter().any(|key| goes_first(key) != goes_first(&keys[0]));
        if !(is_mixed && self.ranges.is_enabled && options.wait == LockWait::Default) {
            return self.lock(keys, options, Mode::Exclusive).await;
        }
        on_heap(|| async move {
            // The order matters only if there is a wait, and it costs another request.
            let at_once = LockOptions { wait: LockWait::NoWait, ..options.clone() };
            match self.lock(keys.clone(), at_once, Mode::Exclusive).await {
                Err(TxnError::LockNotAvailable { .. }) => {}
                result => return result,
            }
            let (first, others): (Vec<_>, Vec<_>) = keys.into_iter().partition(|key| goes_first(key));
            let fresh = first.iter().filter(|key| !self.holds(key, Mode::Exclusive)).cloned().collect();
            let mut locked = self.lock(first, options.clone(), Mode::Exclusive).await?;
            match self.lock(others, options, Mode::Exclusive).await {
                Ok(mut rest) => locked.values.append(&mut rest.values),
                Err(error) => {
                    if error.remedy() != Remedy::RetryStatement {
                        self.release_keys(fresh).await;
                    }
                    return Err(error);
                }
            }
            Ok(locked)
        })
        .await
    }

    /// Releases the locks on those of the keys that neither exist nor have been written.
    pub(crate) async fn release_vacant(&mut self, keys: Vec<Key>) {
        let is_vacant = |key: &Bytes| {
            self.buffer.get(key).is_none()
                && self.held.get(key).is_some_and(|held| held.exists == Some(false))
        };
        let vacant: BTreeSet<_> =
            keys.into_iter().map(|key| key.into_bytes().into()).filter(is_vacant).collect();
        self.release_keys(vacant).await;
    }
}
