//! Which keys a statement that writes locks, and in which order.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_types::internal::Shortcut;
use tidewater_types::on_heap;

use super::lock::{LockOptions, LockWait, Locked, Mode};
use super::{Transaction, TxnKind};
use crate::buffer::{Locking, Presumption, Stage, Write};
use crate::cluster::Cluster;
use crate::{OnePhaseCommit, Remedy, TxnError};

/// What keeps other transactions from a written key.
pub(super) enum Need {
    Nothing,
    Lock,
    Intention,
}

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
        let written = (!self.buffer.has_spilled()).then(|| self.buffer.written_since(stage));
        let Some(written) = written.filter(|written| written.len() <= self.batch_keys()) else {
            return on_heap(|| self.lock_in_batches(self.buffer.writes_since(stage), options, goes_first))
                .await;
        };
        let skips_held = self.conflict.is_none() && !options.return_values && self.check_active().is_ok();
        let (mut keys, mut intended, wait) = (Vec::new(), Vec::new(), options.wait);
        for key in written {
            let Some(write) = self.buffer.get(&key) else { continue };
            match self.need(&key, write, skips_held)? {
                Need::Nothing => {}
                Need::Lock => keys.push(key),
                Need::Intention => intended.push((key, write.value.is_none())),
            }
        }
        // A row with a generated ID needs no lock, but still precedes its index entries. It is announced only with
        // them, since a duplicate would leave its intention behind.
        let first: Vec<_> = intended.iter().filter(|(key, _)| goes_first(key)).cloned().collect();
        if !first.is_empty() && (first.len() < intended.len() || keys.iter().any(|key| !goes_first(key))) {
            self.await_admission(first, wait).await?;
        }
        let locked = if keys.is_empty() {
            Locked::default()
        } else {
            self.lock_in_order(keys, options, goes_first).await?
        };
        if !intended.is_empty() {
            self.intend(intended, wait).await?;
        }
        Ok(locked)
    }

    /// Most written rows were locked when they were read. With `skips_held` they need nothing.
    pub(super) fn need(&self, key: &[u8], write: &Write, skips_held: bool) -> Result<Need, TxnError> {
        if write.locking != Locking::WithStatement {
            let is_covered = write.value.is_none() && self.is_covered(key, Mode::Exclusive);
            let is_announced = self.announces_writes() && !self.is_own(key) && !is_covered;
            return Ok(if is_announced { Need::Intention } else { Need::Nothing });
        }
        let is_held = skips_held
            && write.presumption == Presumption::None
            && (self.is_covered(key, Mode::Exclusive) || self.held.is_sure(key)?);
        Ok(if is_held { Need::Nothing } else { Need::Lock })
    }

    /// Whether writes without a lock are announced when the locks of the others are taken.
    pub(super) fn announces_writes(&self) -> bool {
        self.ranges.is_enabled && !self.ranges.defers_intentions
    }

    pub(crate) fn prefers_values_with_locks(&self) -> bool {
        let Cluster { shortcuts, config, .. } = &*self.cluster;
        let is_local =
            config.one_phase_commit == OnePhaseCommit::AcrossRegions && shortcuts.has(Shortcut::DirectReads);
        !is_local && self.is_pessimistic() && shortcuts.has(Shortcut::ValuesWithLocks)
    }

    pub(crate) fn is_read_directly(&self, key: &Key) -> bool {
        self.cluster.local_leader(Shortcut::DirectReads, &mut Default::default(), key.as_bytes()).is_some()
    }

    pub(crate) fn needs_lock(&self, key: &Key) -> bool {
        !self.holds_lock(key) && !self.is_own(key.as_bytes())
    }

    pub(crate) fn locked_value(&self, key: &Key) -> Option<Bytes> {
        self.held.value(key.as_bytes()).cloned()
    }

    pub(crate) fn try_refresh_for_update_ts(&mut self) -> bool {
        self.cluster.local_timestamp().inspect(|ts| self.for_update_ts = *ts).is_some()
    }

    /// False after a read error.
    pub(crate) fn is_untouched(&self, key: &Key) -> bool {
        let bytes = key.as_bytes();
        matches!((self.held.is_sure(bytes), self.shared.holds(bytes)), (Ok(false), Ok(false)))
            && self.is_unwritten(bytes)
    }

    /// Releases the exclusive locks on those of the keys that have not been written.
    pub(crate) async fn release_unwritten(&mut self, keys: Vec<Key>) {
        let unwritten =
            keys.into_iter().filter(|key| self.holds_lock(key) && self.is_unwritten(key.as_bytes()));
        let unwritten: BTreeSet<_> = unwritten.map(|key| key.into_bytes().into()).collect();
        self.release_keys(unwritten).await;
    }

    /// False after a read error.
    pub(super) fn is_unwritten(&self, key: &[u8]) -> bool {
        matches!(self.buffer.lookup(key), Ok(None))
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
            let fresh =
                first.iter().filter(|key| matches!(self.held.is_sure(key), Ok(false))).cloned().collect();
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
            self.is_unwritten(key)
                && matches!(self.held.get(key), Ok(Some(held)) if held.exists == Some(false))
        };
        let vacant: BTreeSet<_> =
            keys.into_iter().map(|key| key.into_bytes().into()).filter(is_vacant).collect();
        self.release_keys(vacant).await;
    }
}
