//! The first phase: every key is checked and locked, region by region.

use std::borrow::Cow;
use std::time::Duration;

use tidewater_codec::{CommitTs, TimeStamp, large_value, row::RowView};
use tidewater_proto::internal::command::{
    Commit, CommitPath, LARGE_TXN_KEYS, LargeValues, Mutation, Refusal,
};
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_proto::kvrpcpb::{self, LockInfo};
use tokio::time::Instant;

use super::TxnKind;
use super::commit::{TwoPhase, is_lockable};
use super::gate::{CommitAt, CommitPass};
use super::lock::millis;
use super::lock_request::Waiting;
use super::ranges::await_admission;
use crate::backoff::Backoff;
use crate::cluster::Sent;
use crate::error::start;
use crate::grouping::{Batch, Done, Keyed};
use crate::key_error::{key, locks_of, rolled_back};
use crate::resolver::{Met, is_pessimistic};
use crate::{ConflictReason, TxnError, branch};

/// A lock of an optimistic commit lives at least this long, and longer the more there is to write.
const OPTIMISTIC_TTL_MIN: Duration = Duration::from_secs(3);
const OPTIMISTIC_TTL_MAX: Duration = Duration::from_secs(120);
const OPTIMISTIC_TTL_PER_ROOT_MIB: Duration = Duration::from_secs(6);

/// So long a pessimistic transaction that commits waits for an optimistic one, and so much longer for each of its keys.
const OPTIMIST_WAITED_FOR: Duration = Duration::from_millis(500);
const OPTIMIST_WAITED_FOR_PER_KEY: Duration = Duration::from_millis(1);

/// How long a commit waits for a shared lock or a range lock while readers may be waiting for its other keys.
const READERS_BLOCKED_MAX: Duration = Duration::from_secs(1);

/// Where a commit may lie whose timestamp the stores choose.
#[derive(Debug, Clone, Copy)]
pub(super) struct Floor {
    /// A timestamp fetched before the first request: the commit comes after all that was committed until then.
    pub(super) at_least: CommitTs,
    fetched: Instant,
}

impl Floor {
    /// Estimates the timestamp that PD issues after this much more time.
    pub(super) fn in_future(&self, ahead: Duration) -> TimeStamp {
        let since_floor = millis(self.fetched.elapsed() + ahead);
        TimeStamp::compose(self.at_least.0.physical_ms().saturating_add(since_floor), 0)
    }
}

/// Mutations as a store receives them. No deletion from a branch table can be sent without becoming a marker.
pub(super) struct Stored<'m>(Cow<'m, [Mutation]>);

impl TwoPhase {
    /// Fetches a lower bound.
    pub(super) async fn floor(&self) -> Result<Floor, TxnError> {
        Ok(Floor { at_least: self.next_commit_ts().await?, fetched: Instant::now() })
    }

    /// What the gate let through now may commit a little later, but not long after: a request that got lost in the
    /// network and arrives when the gate's word is stale asks in vain.
    pub(super) fn max_commit_ts(&self, floor: &Floor, pass: &CommitPass) -> TimeStamp {
        floor.in_future(self.cluster.config.commit_window).min(pass.latest.0)
    }

    /// Locks everything for a commit in two phases.
    pub(super) async fn prewrite(
        &self,
        batches: Vec<Batch<Mutation>>,
        backoff: &mut Backoff,
    ) -> Result<(), TxnError> {
        let work = |batch, mut patience| async move {
            let result = self.prewrite_batch(batch, None, &mut patience).await;
            (result, patience)
        };
        self.cluster.for_each_batch(batches, backoff, work).await.map(drop)
    }

    /// Locks one batch. With a floor this may be what commits the transaction, so it goes through the gate; the answer
    /// is the batch's `min_commit_ts`, zero if the store wants two phases, and `None` if nothing was to be locked.
    pub(super) async fn prewrite_batch(
        &self,
        batch: Batch<Mutation>,
        floor: Option<&Floor>,
        backoff: &mut Backoff,
    ) -> Result<Done<Option<u64>, Mutation>, TxnError> {
        let mut waiting = self.waiting(backoff);
        let stored = self.stored(&batch.items).await?;
        let mut gives_way_at = None;
        loop {
            let asked = Instant::now();
            let command = || self.prewrite_command(&stored);
            let sent = match floor {
                Some(floor) => {
                    let command = |latest| self.made_async(command(), floor, latest);
                    self.send_to_commit(&batch.region, backoff, CommitAt::Above(floor), command).await?
                }
                None => self.cluster.send(&batch.region, backoff, command).await?,
            };
            let Sent::Answer(outcome) = sent else { return Ok(Done::Again(batch.items.clone())) };
            let locks = match *outcome {
                Ok(prewritten) => {
                    return Ok(Done::Answer(
                        batch.items.iter().any(is_lockable).then_some(prewritten.min_commit_ts),
                    ));
                }
                Err(refusal) => locks_of(refusal, self.start)
                    .map_err(|error| backoff.locate_refusal(error, batch.items.first().map(Keyed::key)))?,
            };
            if batch.items.len() < self.mutations.len() && (floor.is_some() || self.blocks_readers()) {
                gives_way_at.get_or_insert(asked + READERS_BLOCKED_MAX);
            }
            self.clear_way(locks, &mut waiting, asked, gives_way_at, backoff).await?;
        }
    }

    /// Whether readers may be unable to pass the locks of a two-phase commit. They pass by pushing its primary, which
    /// a small optimistic commit may not have locked yet.
    fn blocks_readers(&self) -> bool {
        self.refuses_pushes()
            || (self.kind == TxnKind::Optimistic && self.mutations.len() as u64 == self.key_count)
    }

    /// Every push by a reader would need another confirmation, during which the next reader pushes. So readers wait for
    /// a small commit with shared locks, as they do for an async commit.
    fn refuses_pushes(&self) -> bool {
        self.has_claims() && self.key_count <= self.cluster.config.async_commit_keys_max as u64
    }

    /// Makes readers wait for the primary instead of pushing it. No commit timestamp may have been taken yet: a late
    /// request with an older one would no longer be refused.
    pub(super) async fn refuse_pushes(&self) -> Result<(), TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        let keys_only =
            |each: &Mutation| Mutation { op: kvrpcpb::Op::Lock, value: Default::default(), ..each.clone() };
        let primary: Vec<_> =
            self.mutations.iter().filter(|each| each.key == self.primary).map(keys_only).collect();
        let primary = self.stored(&primary).await?;
        let command =
            || Commit { path: CommitPath::Amend, min_commit_ts: 0, ..self.prewrite_command(&primary) };
        match self.cluster.send_to_key(&self.primary, &mut backoff, command).await? {
            // On an older store, each push costs another attempt.
            Ok(_) | Err(Refusal::Unsupported) => Ok(()),
            Err(refusal) => {
                locks_of(refusal, self.start)?;
                Err(rolled_back(self.start, "primary lock not found"))
            }
        }
    }

    /// The patience with locks of others.
    pub(super) fn waiting(&self, backoff: &Backoff) -> Waiting {
        Waiting::new(&self.cluster, self.called, Some(self.called + self.lock_wait_timeout), backoff)
    }

    /// Settles the locks that can be settled, and waits once for the rest.
    ///
    /// Commits hold some locks while they wait for others, and no store sees all of a circle of such waits. So nobody
    /// waits for long who may be in one: an optimistic commit waits for older transactions only, and a pessimistic one,
    /// which never gives way, soon rolls the optimistic one back.
    ///
    /// The waits of readers are not tracked either. A commit that may be blocking the reads of a transaction whose
    /// shared lock or range lock it waits for therefore fails at `gives_way_at`.
    pub(super) async fn clear_way(
        &self,
        mut locks: Vec<LockInfo>,
        waiting: &mut Waiting,
        asked: Instant,
        gives_way_at: Option<Instant>,
        backoff: &mut Backoff,
    ) -> Result<(), TxnError> {
        // TiKV hides the time to live from a pessimistic prewrite, which would roll back every holder at once.
        if self.cluster.is_tikv() {
            let ttl_ms = millis(self.cluster.config.lock_ttl);
            locks.iter_mut().filter(|lock| lock.lock_ttl == 0).for_each(|lock| lock.lock_ttl = ttl_ms);
        }
        // A lock without a time to live is settled as if it had lapsed.
        locks.iter_mut().filter(|lock| self.has_waited_enough_for(lock)).for_each(|lock| lock.lock_ttl = 0);
        let cleared = match self.cluster.resolve_locks(locks, Met::ByWrite, backoff).await?.wait {
            Some((lock, _)) if self.is_bound_to_conflict_with(&lock) => Err(self.giving_way_to(&lock)),
            Some((lock, remaining)) if lock.lock_type == kvrpcpb::Op::SharedPessimisticLock as i32 => {
                if gives_way_at.is_some_and(|limit| asked >= limit) {
                    Err(self.giving_way_to(&lock))
                } else {
                    match Box::pin(await_admission(self, &lock.key, backoff)).await {
                        Ok(()) => waiting.wait(&lock, remaining, asked).await,
                        Err(error) => Err(error),
                    }
                }
            }
            Some((lock, remaining)) => waiting.wait(&lock, remaining, asked).await,
            None => return Ok(()),
        };
        if matches!(
            cleared,
            Err(TxnError::WriteConflict { .. }
                | TxnError::RolledBack { .. }
                | TxnError::LockWaitTimeout { .. }
                | TxnError::Deadlock { .. })
        ) {
            // The request was refused for a lock that may go: should a network deliver it twice, the second copy may
            // still commit.
            backoff.lost_answers += 1;
        }
        cleared
    }

    fn giving_way_to(&self, lock: &LockInfo) -> TxnError {
        match self.kind {
            TxnKind::Optimistic => TxnError::WriteConflict {
                key: key(&lock.key),
                start: self.start,
                conflict_start: start(lock.lock_version),
                conflict_commit: CommitTs::new(0),
                reason: ConflictReason::Optimistic,
            },
            // It had announced the write, but the store has lost that.
            TxnKind::Pessimistic => {
                rolled_back(self.start, "another transaction has locked a key that it writes")
            }
        }
    }

    fn has_waited_enough_for(&self, lock: &LockInfo) -> bool {
        let keys = u32::try_from(lock.txn_size).unwrap_or(u32::MAX);
        let enough = OPTIMIST_WAITED_FOR + OPTIMIST_WAITED_FOR_PER_KEY.saturating_mul(keys);
        self.kind == TxnKind::Pessimistic && lock.lock_for_update_ts == 0 && self.called.elapsed() >= enough
    }

    /// A living transaction that began after us commits above our snapshot, if at all.
    fn is_bound_to_conflict_with(&self, lock: &LockInfo) -> bool {
        let yields = self.policy.yields && is_pessimistic(lock);
        self.kind == TxnKind::Optimistic && (yields || lock.lock_version > self.start.into_inner())
    }

    /// Prepares mutations for [`Self::prewrite_command`].
    pub(super) async fn stored<'m>(&self, mutations: &'m [Mutation]) -> Result<Stored<'m>, TxnError> {
        Ok(Stored(match mutations.iter().any(|mutation| branch::table_of(&mutation.key).is_some()) {
            true => Cow::Owned(branch::stored_mutations(&self.cluster, mutations).await?),
            false => Cow::Borrowed(mutations),
        }))
    }

    pub(super) fn prewrite_command(&self, Stored(mutations): &Stored<'_>) -> Commit {
        let disk_full_opt = match self.on_full_disk {
            true => kvrpcpb::DiskFullOpt::AllowedOnAlmostFull,
            false => kvrpcpb::DiskFullOpt::NotAllowedOnFull,
        };
        let is_ours = !self.cluster.is_tikv();
        let large_values = (is_ours && (self.bytes >= large_value::LEN_MIN || !self.kept_columns.is_empty()))
            .then(|| LargeValues {
                kept: self.kept_columns.iter().map(|column| column.0).collect(),
                has_placeholders: self.has_placeholders(mutations),
            });
        Commit {
            context: kvrpcpb::Context { disk_full_opt: disk_full_opt.into(), ..Default::default() },
            mutations: match is_ours {
                true => mutations.to_vec(),
                false => mutations.iter().map(|mutation| self.for_tikv(mutation.clone())).collect(),
            },
            primary: self.primary.clone(),
            start_ts: self.start.into_inner(),
            for_update_ts: match self.kind {
                TxnKind::Optimistic => 0,
                TxnKind::Pessimistic => self.for_update_ts.into_inner(),
            },
            min_commit_ts: self.start.0.max(self.for_update_ts).next().into_inner(),
            ttl_ms: millis(self.begun.elapsed() + self.ttl()),
            txn_size: self.key_count,
            path: CommitPath::TwoPhase { refuses_pushes: self.refuses_pushes() },
            large_values,
            is_guarded: is_ours,
            is_strict: is_ours && self.policy.is_strict,
            ..Commit::default()
        }
    }

    /// TiKV does not look at a key whose check is skipped. It would overwrite an existing key with an insert, and lock
    /// the primary again after a rollback.
    fn for_tikv(&self, mut mutation: Mutation) -> Mutation {
        let needs_check = mutation.op == kvrpcpb::Op::Insert || mutation.key == self.primary;
        if needs_check && mutation.check == PessimisticAction::SkipPessimisticCheck {
            mutation.check = PessimisticAction::DoConstraintCheck;
        }
        mutation
    }

    /// Whether TiKV would write some key without looking at its versions. That rules out a timestamp of its choice:
    /// the write could fall below a version that an index backfill has just committed. It could also follow a
    /// rollback, which the resolver of an async commit takes as final.
    pub(super) fn needs_two_phases(&self) -> bool {
        let is_unchecked = |mutation: &Mutation| {
            self.for_tikv(mutation.clone()).check == PessimisticAction::SkipPessimisticCheck
        };
        self.cluster.is_tikv() && self.kind == TxnKind::Pessimistic && self.mutations.iter().any(is_unchecked)
    }

    fn has_placeholders(&self, mutations: &[Mutation]) -> bool {
        self.kept_columns.iter().any(|column| {
            let mut rows = mutations.iter().filter_map(|mutation| RowView::parse(&mutation.value).ok());
            rows.any(|row| row.find(*column) == Some(Some(large_value::PLACEHOLDER)))
        })
    }

    fn ttl(&self) -> Duration {
        match self.kind {
            TxnKind::Pessimistic => self.cluster.config.lock_ttl,
            // It has to last until the first heartbeat.
            TxnKind::Optimistic if self.key_count >= LARGE_TXN_KEYS => self.cluster.config.lock_ttl,
            TxnKind::Optimistic => {
                let mib = self.bytes as f64 / f64::from(1 << 20);
                OPTIMISTIC_TTL_MIN
                    .max(OPTIMISTIC_TTL_PER_ROOT_MIB.mul_f64(mib.sqrt()))
                    .min(OPTIMISTIC_TTL_MAX)
            }
        }
    }
}
