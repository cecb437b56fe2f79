//! Inserts that are prewritten before the commit, so that their number is not limited by memory.
//!
//! The primary key is prewritten with the first of them, and the commit decides about all in the usual way. The client
//! remembers only the key ranges, and resolves the locks region by region afterwards. If it fails before that, readers
//! resolve them.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{Key, Pairs, StartTs};
use tidewater_proto::internal::command::Mutation;
use tidewater_proto::kvrpcpb;

use super::{LockOptions, Transaction};
use crate::TxnError;
use crate::buffer::{Locking, Presumption, Write};
use crate::cluster::{Cluster, Sent};
use crate::grouping::Keyed;
use crate::key_error::{KeyFailure, rolled_back};
use crate::resolver::Outcome;

/// Where a transaction has locks that are not in its buffer.
pub(super) struct EarlyLocks {
    cluster: Arc<Cluster>,
    start: StartTs,
    primary: Bytes,
    ranges: Vec<RangeInclusive<Bytes>>,
    /// Until the caller sets this, a commit would publish a part of its work.
    is_complete: bool,
}

impl Transaction {
    pub(crate) async fn prewrite_early(
        &mut self,
        pairs: &Pairs,
        presumption: Presumption,
    ) -> Result<(), TxnError> {
        assert!(self.is_pessimistic(), "only a pessimistic primary lock has a heartbeat before the commit");
        self.check_active()?;
        let locking =
            if presumption == Presumption::None { Locking::Guarded } else { Locking::WithStatement };
        let (limit, mut writes) = (self.cluster.config.entry_bytes_max, Vec::new());
        for (key, value) in pairs.iter() {
            if key.len() + value.len() > limit {
                return Err(TxnError::EntryTooLarge {
                    key: Key::new(key),
                    bytes: key.len() + value.len(),
                    limit,
                });
            }
            // A store does not check a key that we have locked.
            if self.held.get(key)?.is_some_and(|held| held.exists != Some(false)) {
                return Err(TxnError::KeyExists { key: Key::new(key) });
            }
            let write = Write { value: Some(Bytes::copy_from_slice(value)), presumption, locking };
            writes.push((Bytes::copy_from_slice(key), write));
        }
        let Some(((first, write), (last, _))) = writes.first().zip(writes.last()) else { return Ok(()) };
        let is_first_call = self.early_locks.is_none();
        if is_first_call {
            // The buffer keeps one write, so that the transaction has a primary key and does not count as read-only.
            let key = Key::new(&first[..]);
            self.insert(key.clone(), write.value.clone().unwrap_or_default())?;
            self.lock_latest(&[key], &LockOptions::default()).await?;
            self.commit_in_two_phases();
        }
        let mut two_phase = self.two_phase();
        // Readers must be able to push the commit timestamp, or they would wait until the commit.
        (two_phase.claims, two_phase.range_claims) = (Vec::new(), Vec::new());
        two_phase.mutations.retain(|mutation| is_first_call && mutation.key == two_phase.primary);
        let others = writes.iter().filter(|(key, _)| *key != two_phase.primary);
        let others: Vec<Mutation> = others.map(|(key, write)| self.mutation(key, write)).collect();
        two_phase.mutations.extend(others);
        two_phase.mutations.sort_by(|one, other| one.key.cmp(&other.key));
        two_phase.bytes = two_phase.mutations.iter().map(Keyed::bytes).sum();
        let locks = self.early_locks.get_or_insert_with(|| {
            Box::new(EarlyLocks {
                cluster: Arc::clone(&two_phase.cluster),
                start: two_phase.start,
                primary: two_phase.primary.clone(),
                ranges: Vec::new(),
                is_complete: false,
            })
        });
        locks.ranges.push(first.clone()..=last.clone());
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.prewrite);
        backoff.interrupt.clone_from(&self.interrupt);
        let batches = self.cluster.batches(two_phase.mutations.clone(), &mut backoff).await?;
        two_phase.prewrite(batches, &mut backoff).await
    }

    pub(crate) fn complete_early_prewrites(&mut self) {
        if let Some(locks) = &mut self.early_locks {
            locks.is_complete = true;
        }
    }

    pub(super) fn check_early_prewrites(&self) -> Result<(), TxnError> {
        match &self.early_locks {
            Some(locks) if !locks.is_complete => Err(rolled_back(self.start_ts, "its writes are incomplete")),
            _ => Ok(()),
        }
    }
}

impl EarlyLocks {
    /// Commits the locks if the primary is committed. Otherwise it rolls back the primary, and then the locks.
    pub(super) async fn resolve(mut self) {
        if let Err(error) = self.try_resolve().await {
            tracing::warn!(start = %self.start, %error, "failed to resolve the locks of a large transaction");
        }
    }

    async fn try_resolve(&mut self) -> Result<(), TxnError> {
        let cluster = &self.cluster;
        let backoff = || cluster.backoff(cluster.config.patience.commit);
        let request = kvrpcpb::ResolveLockRequest {
            start_version: self.start.into_inner(),
            commit_version: match cluster.end_of(&self.primary, self.start, &mut backoff()).await? {
                Outcome::Committed(commit) => commit.into_inner(),
                Outcome::RolledBack => 0,
            },
            ..Default::default()
        };
        self.ranges.sort_unstable_by(|one, other| one.start().cmp(other.start()));
        let mut resolved_to = Bytes::new();
        for range in &self.ranges {
            let mut patience = backoff();
            while resolved_to <= *range.end() {
                let region = cluster.locate(range.start().max(&resolved_to), &mut patience).await?;
                let Sent::Answer(response) = cluster.send(&region, &mut patience, || request.clone()).await?
                else {
                    continue;
                };
                match response.error.map(|error| KeyFailure::new(error, self.start)) {
                    None | Some(KeyFailure::LockNotFound) => {}
                    Some(failure) => return Err(failure.into_error(self.start)),
                }
                if region.end().is_empty() {
                    return Ok(());
                }
                (resolved_to, patience) = (region.end().clone(), backoff());
            }
        }
        Ok(())
    }
}
