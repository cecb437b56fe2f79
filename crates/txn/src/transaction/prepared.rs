//! Prepared transactions, which wait for an external coordinator and can be finished by any client.
//!
//! ```text
//! prepare:  lock all keys, without values ─► store the writes in a record ─► make the primary lock permanent
//! commit:   record the decision ─► put the values into the locks ─► commit the primary, the rest ─► delete the record
//! ```
//!
//! A lock without a value excludes writers, but readers, resolved timestamps and garbage collection ignore it. So a
//! transaction can stay prepared for any time. Its commit timestamp is taken after the values are in place, and is
//! therefore above every read that ignored the locks. Garbage collection pushes it above the safe point, so the commit
//! record of the primary outlives the other locks even if the client stalls with its timestamp.
//!
//! Every step reads the writes in chunks, so the transaction and its record may be larger than memory.
//!
//! A transaction is prepared if its record exists and its primary lock is permanent. Each step can be repeated, also
//! by several clients at once; [`TxnClient::recover_prepared`] continues where a client has crashed.

mod record;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{CommitTs, Key, StartTs};
use tidewater_proto::internal::command::{Commit, CommitPath, Mutation, Refusal};
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_proto::kvrpcpb::{self, Op};
use tidewater_types::on_heap;

use self::record::StoredWrites;
use super::commit::TwoPhase;
use super::large::{ChunkSize, LargeLocks, Totals};
use super::{State, Transaction, TxnOptions};
use crate::backoff::Backoff;
use crate::bounded_reads::keys_exist;
use crate::cluster::Sent;
use crate::grouping::{Batch, Done};
use crate::key_error::{KeyFailure, key, rolled_back};
use crate::resolver::Outcome;
use crate::{Isolation, TxnClient, TxnError};

pub use record::{Decision, PreparedTransaction};

/// Twice the range of timestamps, so that the lock outlives even the maximal timestamp, which forces other locks out.
const PERMANENT_TTL_MS: u64 = 1 << 47;

/// Whether a lock with this remaining life belongs to a prepared transaction.
pub(crate) fn is_permanent(remaining: Duration) -> bool {
    remaining >= Duration::from_millis(PERMANENT_TTL_MS / 2)
}

impl Transaction {
    /// Makes a pessimistic transaction durable without committing it. `note` is stored with it. Drop this handle
    /// afterwards, whatever the result; that releases its range locks.
    /// Shared locks become exclusive, which waits for their other holders. The commit gate applies to this step.
    ///
    /// Returns `false`, and rolls back, if the name is in use. After a loss of contact with the stores the transaction
    /// may be prepared in spite of the error.
    pub fn prepare(&mut self, name: Bytes, note: Bytes) -> BoxFuture<'_, Result<bool, TxnError>> {
        Box::pin(async move {
            self.check_active()?;
            if !self.is_pessimistic() || !self.kept_columns.is_empty() || !self.coverage().is_empty() {
                let reason =
                    "only a pessimistic transaction with key locks and without placeholders can be prepared";
                return Err(rolled_back(self.start_ts, reason));
            }
            on_heap(|| self.upgrade_shared_locks()).await?;
            self.lock_inserts_taken_back().await?;
            if let Some((conflict_ts, _)) = self.conflict {
                self.advance_for_update_ts(conflict_ts);
            }
            let _turn = self.wait_for_turn().await?;
            let (primary, small) = match self.is_large() {
                true => (on_heap(|| self.lock_large_durably()).await?, None),
                false => {
                    let locks = on_heap(|| self.lock_durably()).await?;
                    (locks.primary.clone(), Some(locks))
                }
            };
            self.cluster.check_commit_records(self.start_ts, self.begun.elapsed()).await?;
            // The transaction now has all its locks, so it is serialized before any later writer to its ranges.
            on_heap(|| self.confirm_ranges_now()).await?;
            if self.ranges.is_empty() {
                self.ranges.release().await;
            }
            // Any earlier, this would also release the exclusive locks on the same keys.
            self.shared.release().await;

            // Once the record exists, another client may commit, so dropping this handle must not roll back.
            self.state = State::Over;
            let large = self.large.take();
            let client = TxnClient { cluster: self.cluster.clone() };
            let prepared = PreparedTransaction::new(name, note, self.start_ts, primary);
            let (writes, gate) = (self.mutations(), self.commit_gate.clone());
            let created = on_heap(|| prepared.create(&client, writes, gate)).await;
            match (&created, small, large) {
                (Ok(true), ..) => match on_heap(|| client.make_permanent(&prepared)).await {
                    Err(TxnError::Unavailable { gave_up }) => {
                        return Err(TxnError::Undetermined { start: self.start_ts, gave_up });
                    }
                    result => result?,
                },
                (Err(TxnError::Undetermined { .. }), ..) | (_, None, None) => {}
                (_, Some(locks), _) => on_heap(|| locks.rollback_quietly()).await,
                (_, None, Some(locks)) => locks.resolve(None).await,
            }
            created
        })
    }

    async fn lock_durably(&mut self) -> Result<Arc<TwoPhase>, TxnError> {
        let mut locks = self.two_phase();
        (locks.claims, locks.range_claims) = (Vec::new(), Vec::new());
        let writes = std::mem::take(&mut locks.mutations);
        locks.mutations = writes.iter().cloned().map(without_value).collect();
        let locks = Arc::new(locks);
        self.state = State::Prewriting(locks.clone());
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.prewrite);
        backoff.interrupt.clone_from(&self.interrupt);
        let batches = self.cluster.batches(locks.mutations.clone(), &mut backoff).await?;
        locks.prewrite(batches, &mut backoff).await?;
        self.check_locked(locks.primary.clone(), writes).await?;
        Ok(locks)
    }

    /// Returns the primary, which is empty if there are no locks.
    async fn lock_large_durably(&mut self) -> Result<Bytes, TxnError> {
        let primary = self.prewrite_large(without_value, &mut Totals::default()).await?;
        let primary = primary.map(|primary| primary.key).unwrap_or_default();
        let (mut writes, mut size) = (self.mutations(), ChunkSize::new(&self.cluster));
        while let Some(chunk) = size.take(&mut writes)? {
            self.check_locked(primary.clone(), chunk).await?;
        }
        Ok(primary)
    }

    /// Makes the checks that locks without values have left out.
    async fn check_locked(&self, primary: Bytes, writes: Vec<Mutation>) -> Result<(), TxnError> {
        let is_unchecked = |write: &&Mutation| {
            write.op == Op::Insert && write.check != PessimisticAction::DoPessimisticCheck
        };
        let inserts: Vec<Key> = writes.iter().filter(is_unchecked).map(|write| key(&write.key)).collect();
        // This changes nothing, but fails on a store that could not take the values later.
        self.two_phase_of(primary, writes.into_iter().map(without_value).collect(), 0).amend(0).await?;
        if inserts.is_empty() {
            return Ok(());
        }
        let now = self.snapshot_at(StartTs(self.cluster.timestamp().await?), Isolation::ReadCommitted);
        match keys_exist(&now, &inserts).await?.into_iter().zip(inserts).find(|(exists, _)| *exists) {
            Some((_, key)) => Err(TxnError::KeyExists { key }),
            None => Ok(()),
        }
    }
}

fn without_value(write: Mutation) -> Mutation {
    Mutation { op: Op::Lock, value: Bytes::new(), ..write }
}

impl TxnClient {
    /// Commits or rolls back a prepared transaction. Returns what happened to it, which differs from `decision` if
    /// another client decided first or its preparation had failed; `None` if it no longer exists, or if garbage
    /// collection has removed the record of its outcome.
    pub fn finish_prepared<'a>(
        &'a self,
        prepared: &'a PreparedTransaction,
        decision: Decision,
    ) -> BoxFuture<'a, Result<Option<Decision>, TxnError>> {
        Box::pin(async move {
            let Some((decision, writes)) = on_heap(|| prepared.decide(self, decision)).await? else {
                return Ok(None);
            };
            let outcome = on_heap(|| self.carry_out(prepared, decision, writes)).await?;
            on_heap(|| prepared.delete(self)).await?;
            Ok(outcome)
        })
    }

    /// Commits or rolls back all locks. Returns which it was, unless the record of that has been collected.
    async fn carry_out(
        &self,
        prepared: &PreparedTransaction,
        decision: Decision,
        mut writes: StoredWrites,
    ) -> Result<Option<Decision>, TxnError> {
        let mut locks = LargeLocks::new(&self.cluster, prepared.start, prepared.primary.clone());
        let (mut size, mut last, mut chunks) = (ChunkSize::new(&self.cluster), None, 0);
        let mut is_filled = decision == Decision::Commit;
        while let Some(chunk) = writes.next_chunk(&mut size).await? {
            locks.note(&chunk);
            let part = self.resume(prepared, chunk);
            if is_filled {
                match part.amend(0).await {
                    Err(TxnError::RolledBack { .. }) => is_filled = false,
                    amended => amended?,
                }
            }
            (last, chunks) = (Some(part), chunks + 1);
        }
        let Some(last) = last else { return Ok(Some(decision)) };
        let commit = match decision {
            Decision::Commit => match on_heap(|| self.commit_prepared_primary(prepared, is_filled)).await {
                // The same round of garbage collection has resolved all locks.
                Err(TxnError::Collected { .. }) => return Ok(None),
                result => result?,
            },
            Decision::Rollback => None,
        };
        match commit {
            Some(commit) if chunks == 1 => on_heap(|| last.commit_remaining(commit)).await?,
            Some(commit) => on_heap(|| locks.try_resolve(Some(Outcome::Committed(commit)))).await?,
            None if chunks == 1 => on_heap(|| last.rollback()).await?,
            None => {
                let primary = self.resume(prepared, prepared.primary_lock());
                on_heap(|| primary.rollback()).await?;
                on_heap(|| locks.try_resolve(Some(Outcome::RolledBack))).await?;
            }
        }
        Ok(Some(if commit.is_some() { Decision::Commit } else { Decision::Rollback }))
    }

    /// Completes interrupted preparations, commits and rollbacks. Returns the transactions that are not finished.
    pub fn recover_prepared(&self) -> BoxFuture<'_, Result<Vec<PreparedTransaction>, TxnError>> {
        Box::pin(async move {
            let mut waiting = Vec::new();
            for prepared in self.prepared_transactions().await? {
                let recovered = self.recover_one(&prepared).await.inspect_err(|error| {
                    tracing::warn!(start = %prepared.start, %error, "failed to recover a prepared transaction");
                });
                if !matches!(recovered, Ok(true)) {
                    waiting.push(prepared);
                }
            }
            Ok(waiting)
        })
    }

    /// Returns whether the transaction is finished.
    async fn recover_one(&self, prepared: &PreparedTransaction) -> Result<bool, TxnError> {
        let decision = match prepared.decision {
            Some(decision) => decision,
            None => match on_heap(|| self.make_permanent(prepared)).await {
                Err(TxnError::RolledBack { .. }) => Decision::Rollback,
                other => return other.map(|()| false),
            },
        };
        self.finish_prepared(prepared, decision).await.map(|_| true)
    }

    async fn make_permanent(&self, prepared: &PreparedTransaction) -> Result<(), TxnError> {
        self.resume(prepared, prepared.primary_lock()).amend(PERMANENT_TTL_MS).await
    }

    /// Commits the primary if all locks have their values. Returns the commit timestamp, or `None` if there is none.
    /// Fails with [`TxnError::Collected`] if the record of an earlier commit may be gone.
    async fn commit_prepared_primary(
        &self,
        prepared: &PreparedTransaction,
        is_filled: bool,
    ) -> Result<Option<CommitTs>, TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        let primary = self.resume(prepared, prepared.primary_lock());
        let mut own_commit = None;
        if is_filled {
            match primary.commit_primary(primary.next_commit_ts().await?, None, &mut backoff).await {
                Ok((commit, _)) => own_commit = Some(commit),
                Err(TxnError::RolledBack { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        // Another client may have committed first, at another timestamp.
        let request = || kvrpcpb::CheckTxnStatusRequest {
            primary_key: prepared.primary.clone(),
            lock_ts: prepared.start.into_inner(),
            rollback_if_not_exist: true,
            ..Default::default()
        };
        let status = self.cluster.send_to_key(&prepared.primary, &mut backoff, request).await?;
        refuse(status.error, prepared.start)?;
        let commit =
            (status.commit_version != 0).then(|| CommitTs::new(status.commit_version)).or(own_commit);
        // If the primary is still locked, a secondary lock is missing, and no client can commit.
        if commit.is_none() && status.lock_ttl == 0 {
            self.cluster.check_above_safe_point(prepared.start).await?;
        }
        Ok(commit)
    }

    fn resume(&self, prepared: &PreparedTransaction, mutations: Vec<Mutation>) -> TwoPhase {
        let mut resumed = Transaction::new(self.cluster.clone(), prepared.start, &TxnOptions::default());
        resumed.commit_on_full_disk();
        let mut locks = resumed.two_phase_of(prepared.primary.clone(), mutations, 0);
        locks.is_prepared = true;
        locks
    }
}

impl TwoPhase {
    /// Puts the writes into their locks, and raises their time to live. Fails as rolled back if a lock is gone.
    fn amend(&self, lock_ttl: u64) -> BoxFuture<'_, Result<(), TxnError>> {
        let amend = move |batch: Batch<Mutation>, mut backoff: Backoff| async move {
            let stored = match self.stored(&batch.items).await {
                Ok(stored) => stored,
                Err(error) => return (Err(error), backoff),
            };
            let command =
                || Commit { path: CommitPath::Amend, ttl_ms: lock_ttl, ..self.prewrite_command(&stored) };
            let result = match self.cluster.send(&batch.region, &mut backoff, command).await {
                Ok(Sent::RegionChanged) => Ok(Done::Again(batch.items.clone())),
                Ok(Sent::Answer(outcome)) => match *outcome {
                    Ok(_) => Ok(Done::Answer(())),
                    Err(Refusal::Keys(mut errors)) => refuse(errors.pop(), self.start).map(Done::Answer),
                    Err(_) => {
                        let reason = "prepared transactions need Tidewater stores of this release or later";
                        Err(backoff.refused(None, reason.to_owned()))
                    }
                },
                Err(error) => Err(error),
            };
            (result, backoff)
        };
        Box::pin(async move {
            let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
            let batches = self.cluster.batches(self.mutations.clone(), &mut backoff).await?;
            self.cluster.for_each_batch(batches, &mut backoff, amend).await.map(drop)
        })
    }

    async fn commit_remaining(&self, commit: CommitTs) -> Result<(), TxnError> {
        match self.commit_keys(self.lockable_keys(), commit).await {
            // Garbage collection has resolved the locks, and has removed some of their commit records since.
            Err(TxnError::RolledBack { .. }) => Ok(()),
            result => result,
        }
    }
}

fn refuse(error: Option<kvrpcpb::KeyError>, start: StartTs) -> Result<(), TxnError> {
    error.map_or(Ok(()), |error| Err(KeyFailure::new(error, start).into_error(start)))
}
