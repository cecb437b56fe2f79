//! Locks in the way.
//!
//! A lock names its transaction's *primary* key, and the primary alone decides: if its lock became a write record, the
//! transaction is committed; if that lock lapsed or is gone without a record, whoever asks rolls it back. So a lock of
//! a dead transaction is resolved by asking the primary's region (`CheckTxnStatus`) and then settling the lock we met
//! (`ResolveLock`). Only a live transaction is waited for. (Percolator, Peng and Dabek 2010, §2.2, with TiKV's
//! time-to-live in place of a lock service.)
//!
//! A reader need not wait for a live transaction whose commit timestamp was pushed above the reader's snapshot: it
//! reads around the lock. Nor does it wait until the locks of a finished *large* transaction are resolved: it reads
//! through those that committed before its snapshot, and around all others.
//!
//! With async commit no single key decides. The lock of the primary lists the others, and the transaction is committed
//! when all are locked. So if that lock has lapsed, all others are asked side by side (`CheckSecondaryLocks`). One that
//! is not locked is rolled back for good by the question: the transaction is dead. If all are locked it is committed,
//! at the largest `min_commit_ts` of its locks, which no longer change. Everybody who asks comes to the same end, the
//! transaction's own client included. If a key has a plain lock, a store had declined async commit, its client knows
//! it, and the primary decides as ever (`force_sync_commit`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{CommitTs, StartTs, TimeStamp};
use tidewater_meter::{Span, Timer};
use tidewater_proto::internal::command::LARGE_TXN_KEYS;
use tidewater_proto::kvrpcpb::{self, Action, LockInfo, Op};

use crate::TxnError;
use crate::backoff::{Backoff, Pause};
use crate::cluster::{Cluster, Sent};
use crate::error::start;
use crate::key_error::{KeyFailure, key, of_each_holder};
use crate::transaction::is_permanent;

mod async_commit;

/// Transactions with more keys than this have all their locks of a region settled at once.
const LIGHT_TXN_KEYS: u64 = 16;
/// An operation settles this many locks of a large transaction one by one, before it waits for their whole region.
const SINGLE_LOCKS_MAX: usize = 16;
/// Locks settled in one request.
const LOCKS_PER_REQUEST_MAX: usize = 1_024;
/// The longest pause before a scan for locks is repeated.
const PREWRITE_WAIT: Duration = Duration::from_secs(1);

/// The end of another transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed(CommitTs),
    RolledBack,
}

impl Outcome {
    /// The form in a request to resolve locks.
    pub(crate) fn commit_version(self) -> u64 {
        match self {
            Self::Committed(commit) => commit.into_inner(),
            Self::RolledBack => 0,
        }
    }
}

/// Ends of transactions, remembered: they never change.
#[derive(Debug)]
pub(crate) struct Outcomes {
    limit: usize,
    known: BTreeMap<StartTs, Outcome>,
    order: VecDeque<StartTs>,
    /// The large transactions whose locks a task of this client is resolving.
    cleaning: BTreeSet<u64>,
}

impl Outcomes {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit: limit.max(1),
            known: BTreeMap::new(),
            order: VecDeque::new(),
            cleaning: BTreeSet::new(),
        }
    }

    fn get(&self, start: StartTs) -> Option<Outcome> {
        self.known.get(&start).copied()
    }

    fn insert(&mut self, start: StartTs, outcome: Outcome) {
        if self.known.insert(start, outcome).is_none() {
            self.order.push_back(start);
        }
        if self.order.len() > self.limit
            && let Some(oldest) = self.order.pop_front()
        {
            self.known.remove(&oldest);
        }
    }
}

/// Who met the locks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Met {
    /// A read at this snapshot.
    ByRead(StartTs),
    /// A write, or a lock.
    ByWrite,
}

/// What is left of the locks after resolving.
#[derive(Debug, Default)]
pub(crate) struct Left {
    /// Live locks a reader may read around: starts of their transactions.
    pub(crate) ignorable: Vec<StartTs>,
    /// Locks of finished large transactions that a reader passes without resolving them.
    pub(crate) passed: Vec<(LockInfo, Outcome)>,
    /// A live lock that must be waited for, and how long it may live if nothing is heard of its transaction.
    pub(crate) wait: Option<(Box<LockInfo>, Duration)>,
}

/// The transactions, by their starts, whose locks are not in the way of a snapshot.
#[derive(Debug, Default)]
pub(crate) struct Passable {
    /// Their writes never become visible to it.
    pub(crate) ignored: Vec<u64>,
    /// Their locks are read as versions.
    pub(crate) committed: Vec<u64>,
}

impl Passable {
    pub(crate) fn extend(&mut self, other: Self) {
        for (known, new) in [(&mut self.ignored, other.ignored), (&mut self.committed, other.committed)] {
            known.extend(new);
            known.sort_unstable();
            known.dedup();
        }
    }
}

#[derive(Debug)]
enum Status {
    Ended(Outcome),
    /// Only this pessimistic lock lapsed: nothing was decided about the transaction.
    LockLapsed,
    Live {
        remaining: Duration,
        ignorable: bool,
    },
    /// The primary's lock lapsed, but only all keys together can tell the end of an async commit.
    AskAll(Box<LockInfo>),
}

/// How the primary is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ask {
    /// An async commit is left as it is.
    First,
    /// A key of the async commit has a plain lock: the primary decides.
    AsTwoPhase,
}

impl Cluster {
    /// Settles what can be settled.
    pub(crate) fn resolve_locks<'a>(
        &'a self,
        locks: Vec<LockInfo>,
        met: Met,
        backoff: &'a mut Backoff,
    ) -> BoxFuture<'a, Result<Left, TxnError>> {
        Box::pin(async move {
            metrics::counter!("tidewater_txn_locks_met_total").increment(locks.len() as u64);
            let _resolving =
                (Span::start("txn.resolve_locks"), Timer::start(|usage| &mut usage.lock_wait_ns));
            let (mut left, mut heavy) = (Left::default(), BTreeSet::new());
            for lock in locks {
                // One request settles all such locks of a region, and each would scan the region again. The caller
                // meets those of other regions in its next attempt.
                if !is_pessimistic(&lock)
                    && lock.txn_size > LIGHT_TXN_KEYS
                    && !heavy.insert(lock.lock_version)
                {
                    continue;
                }
                match self.status(&lock, met, backoff).await? {
                    Status::Ended(outcome) if is_large(&lock) => {
                        let holder = start(lock.lock_version);
                        let times = backoff.large_met.iter().filter(|other| **other == holder).count();
                        backoff.large_met.push(holder);
                        match met {
                            // A read that comes back is of a kind that cannot pass locks.
                            Met::ByRead(_) if times == 0 => left.passed.push((lock, outcome)),
                            Met::ByWrite if times < SINGLE_LOCKS_MAX => {
                                self.settle(&LockInfo { txn_size: 1, ..lock }, outcome, backoff).await?;
                            }
                            _ => self.settle(&lock, outcome, backoff).await?,
                        }
                    }
                    Status::Ended(outcome) => self.settle(&lock, outcome, backoff).await?,
                    Status::AskAll(_) => {
                        return Err(TxnError::Protocol {
                            reason: "an expired lock was not resolved".to_owned(),
                        });
                    }
                    Status::LockLapsed => self.settle_pessimistic(&lock, backoff).await?,
                    Status::Live { ignorable: true, .. } => left.ignorable.push(start(lock.lock_version)),
                    Status::Live { remaining, .. } => {
                        if left.wait.as_ref().is_none_or(|(_, longest)| remaining > *longest) {
                            left.wait = Some((Box::new(lock), remaining));
                        }
                    }
                }
            }
            Ok(left)
        })
    }

    /// Settles what can be settled, waits once for the rest, and names the locks a reader may pass.
    pub(crate) fn clear_for_read<'a>(
        self: &'a Arc<Self>,
        locks: Vec<LockInfo>,
        snapshot: StartTs,
        backoff: &'a mut Backoff,
    ) -> BoxFuture<'a, Result<Passable, TxnError>> {
        Box::pin(async move {
            let left = self.resolve_locks(locks, Met::ByRead(snapshot), backoff).await?;
            if let Some((lock, remaining)) = left.wait {
                self.wait_for_lock(&lock, remaining, Pause::LockOfRead, backoff).await?;
            }
            let ignored = left.ignorable.iter().map(|start| start.into_inner()).collect();
            let mut passable = Passable { ignored, committed: Vec::new() };
            for (lock, outcome) in left.passed {
                match outcome {
                    Outcome::Committed(commit) if commit.0 <= snapshot.0 => {
                        passable.committed.push(lock.lock_version)
                    }
                    _ => passable.ignored.push(lock.lock_version),
                }
                if self.outcomes.lock().cleaning.insert(lock.lock_version) {
                    tokio::spawn(Arc::clone(self).clean_up(lock, outcome));
                }
            }
            Ok(passable)
        })
    }

    /// Resolves the region of a lock that readers pass, in case its client has died. After a recent commit, that
    /// client is probably still at work.
    async fn clean_up(self: Arc<Self>, lock: LockInfo, outcome: Outcome) {
        let age = |commit: CommitTs, now: TimeStamp| now.physical_ms().saturating_sub(commit.0.physical_ms());
        let is_recent = match (outcome, self.timestamp().await) {
            (Outcome::Committed(commit), Ok(now)) => {
                Duration::from_millis(age(commit, now)) < self.config.lock_ttl
            }
            _ => false,
        };
        let mut backoff = self.backoff(self.config.patience.commit);
        if !is_recent && let Err(error) = self.settle(&lock, outcome, &mut backoff).await {
            tracing::debug!(start = lock.lock_version, %error, "failed to resolve the locks of a large transaction");
        }
        self.outcomes.lock().cleaning.remove(&lock.lock_version);
    }

    async fn wait_for_lock(
        &self,
        lock: &LockInfo,
        remaining: Duration,
        kind: Pause,
        backoff: &mut Backoff,
    ) -> Result<(), TxnError> {
        let longest = remaining.max(Duration::from_millis(1));
        match backoff.pause_within(kind, longest, "the lock's transaction is still running").await {
            Err(TxnError::Unavailable { gave_up }) => Err(TxnError::LockNotResolved {
                key: key(&lock.key),
                holder: start(lock.lock_version),
                gave_up,
            }),
            other => other,
        }
    }

    async fn status(&self, lock: &LockInfo, met: Met, backoff: &mut Backoff) -> Result<Status, TxnError> {
        let known = self.outcomes.lock().get(start(lock.lock_version));
        // A shared lock outlives the commit of its transaction until it is released or expires.
        if let Some(outcome) = known.filter(|_| lock.lock_type != Op::SharedPessimisticLock as i32) {
            return Ok(Status::Ended(outcome));
        }
        match self.ask_primary(lock, met, Ask::First, backoff).await? {
            Status::AskAll(primary) => self.status_by_all(lock, &primary, met, backoff).await,
            status => Ok(status),
        }
    }

    async fn ask_primary(
        &self,
        lock: &LockInfo,
        met: Met,
        ask: Ask,
        backoff: &mut Backoff,
    ) -> Result<Status, TxnError> {
        let holder = start(lock.lock_version);
        // A lock without a time to live asks to be settled whatever the clock says.
        let now = match lock.lock_ttl {
            0 => TimeStamp::MAX,
            // Its owner is this client, so it is alive even if its heartbeats are late. At this time no lock expires.
            _ if self.heart_beats.is_committing_large(holder) => holder.0,
            _ => self.timestamp().await?,
        };
        let expires = holder.0.physical_ms().saturating_add(lock.lock_ttl);
        let lapsed = now.is_max() || now.physical_ms() >= expires;
        // Our shared locks have no primary, and name their own key. Once one has expired, the request below shows the
        // store the current time, and the store drops it.
        if lock.lock_type == Op::SharedPessimisticLock as i32 && lock.primary_lock == lock.key && !lapsed {
            return Ok(Status::Live {
                remaining: Duration::from_millis(expires - now.physical_ms()),
                ignorable: false,
            });
        }
        let request = kvrpcpb::CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            caller_start_ts: match met {
                Met::ByRead(snapshot) => snapshot.into_inner(),
                Met::ByWrite => 0,
            },
            current_ts: now.into_inner(),
            // The primary's lock may be on its way still; only when ours has lapsed may its absence end the
            // transaction.
            rollback_if_not_exist: lapsed,
            resolving_pessimistic_lock: is_pessimistic(lock),
            verify_is_primary: true,
            force_sync_commit: ask == Ask::AsTwoPhase,
            ..Default::default()
        };
        let response = self.send_to_key(&lock.primary_lock, backoff, || request.clone()).await?;
        if let Some(error) = response.error {
            return match KeyFailure::new(error, holder) {
                KeyFailure::TxnNotFound => {
                    let remaining = expires.saturating_sub(now.physical_ms());
                    Ok(Status::Live { remaining: Duration::from_millis(remaining), ignorable: false })
                }
                // The owner moved its primary and forgot this lock.
                KeyFailure::PrimaryMismatch if is_pessimistic(lock) => Ok(Status::LockLapsed),
                failure => Err(failure.into_error(holder)),
            };
        }
        self.read_status(lock, now, met, ask, response)
    }

    fn read_status(
        &self,
        lock: &LockInfo,
        now: TimeStamp,
        met: Met,
        ask: Ask,
        response: kvrpcpb::CheckTxnStatusResponse,
    ) -> Result<Status, TxnError> {
        let holder = start(lock.lock_version);
        if response.commit_version != 0 {
            let outcome = Outcome::Committed(CommitTs::new(response.commit_version));
            self.outcomes.lock().insert(holder, outcome);
            return Ok(Status::Ended(outcome));
        }
        // Of no action at all, and no lock, we would think that the transaction is rolled back.
        let action = Action::try_from(response.action).map_err(|_| TxnError::Protocol {
            reason: format!("unknown transaction status action from the store: {}", response.action),
        })?;
        if response.lock_ttl != 0 {
            let expires = holder.0.physical_ms().saturating_add(response.lock_ttl);
            let lapsed = now.is_max() || now.physical_ms() >= expires;
            if let Some(primary) = response.lock_info
                && primary.use_async_commit
                && lapsed
                && ask == Ask::First
            {
                return Ok(Status::AskAll(Box::new(primary)));
            }
            // A read of the latest version takes place now, and now the transaction is not committed.
            let reads_latest =
                matches!(met, Met::ByRead(snapshot) if snapshot.0.is_max()) && !lock.use_async_commit;
            return Ok(Status::Live {
                remaining: Duration::from_millis(expires.saturating_sub(now.physical_ms())),
                ignorable: reads_latest
                    || (action == Action::MinCommitTsPushed && matches!(met, Met::ByRead(_))),
            });
        }
        if matches!(action, Action::TtlExpirePessimisticRollback | Action::LockNotExistDoNothing) {
            return Ok(Status::LockLapsed);
        }
        self.outcomes.lock().insert(holder, Outcome::RolledBack);
        Ok(Status::Ended(Outcome::RolledBack))
    }

    /// Writes the outcome where the lock is.
    async fn settle(&self, lock: &LockInfo, outcome: Outcome, backoff: &mut Backoff) -> Result<(), TxnError> {
        if is_pessimistic(lock) {
            return self.settle_pessimistic(lock, backoff).await;
        }
        let heavy = lock.txn_size > LIGHT_TXN_KEYS;
        let request = kvrpcpb::ResolveLockRequest {
            start_version: lock.lock_version,
            commit_version: outcome.commit_version(),
            keys: if heavy { Vec::new() } else { vec![lock.key.clone()] },
            ..Default::default()
        };
        let response = self.send_to_key(&lock.key, backoff, || request.clone()).await?;
        refuse(response.error, lock)
    }

    /// Removes a pessimistic lock, which says nothing about the data.
    async fn settle_pessimistic(&self, lock: &LockInfo, backoff: &mut Backoff) -> Result<(), TxnError> {
        let request = kvrpcpb::PessimisticRollbackRequest {
            start_version: lock.lock_version,
            for_update_ts: if lock.lock_for_update_ts == 0 { u64::MAX } else { lock.lock_for_update_ts },
            keys: vec![lock.key.clone()],
            ..Default::default()
        };
        let response = self.send_to_key(&lock.key, backoff, || request.clone()).await?;
        refuse(response.errors.into_iter().next(), lock)
    }

    /// Settles all locks of transactions that started at or before `safe_point` in a range of raw keys, live or not;
    /// for GC. Those of prepared transactions stay, and their commits are pushed above the safe point.
    pub(crate) async fn settle_old_locks(
        &self,
        mut from: Bytes,
        end: &[u8],
        safe_point: StartTs,
    ) -> Result<usize, TxnError> {
        let (mut settled, mut prepared) = (0, BTreeSet::new());
        let mut waiting = self.backoff(self.config.patience.commit);
        loop {
            let mut backoff = self.backoff(self.config.patience.commit);
            let region = self.locate(&from, &mut backoff).await?;
            let request = kvrpcpb::ScanLockRequest {
                max_version: safe_point.into_inner(),
                start_key: from.clone(),
                end_key: Bytes::copy_from_slice(earlier_end(region.end(), end)),
                limit: u32::try_from(LOCKS_PER_REQUEST_MAX).unwrap_or(u32::MAX),
                ..Default::default()
            };
            let Sent::Answer(response) = self.send(&region, &mut backoff, || request.clone()).await? else {
                continue;
            };
            if let Some(error) = response.error {
                // TiKV refuses the scan while an old transaction is in the middle of a prewrite.
                match KeyFailure::new(error, safe_point) {
                    KeyFailure::Locked(lock) => {
                        self.wait_for_lock(&lock, PREWRITE_WAIT, Pause::LockOfWrite, &mut waiting).await?;
                        continue;
                    }
                    failure => return Err(failure.into_error(safe_point)),
                }
            }
            let locks = response.locks;
            let last = locks
                .iter()
                .map(|lock| &lock.key)
                .max()
                .filter(|_| locks.len() >= LOCKS_PER_REQUEST_MAX)
                .cloned();
            settled += locks.len();
            // Below the safe point nobody may be waited for: a time to live of zero makes the question final.
            for lock in locks.into_iter().flat_map(of_each_holder) {
                let lock = LockInfo { lock_ttl: 0, ..lock };
                while !prepared.contains(&lock.lock_version)
                    && let Some((_, remaining)) =
                        self.resolve_locks(vec![lock.clone()], Met::ByWrite, &mut backoff).await?.wait
                {
                    if is_permanent(remaining) && self.push_commit(&lock, safe_point, &mut backoff).await? {
                        prepared.insert(lock.lock_version);
                    } else {
                        self.wait_for_lock(&lock, remaining, Pause::LockOfWrite, &mut backoff).await?;
                    }
                }
            }
            if let Some(last) = last {
                // The key is scanned again, because the page can end among its holders.
                from = last;
                continue;
            }
            if region.end().is_empty() || (!end.is_empty() && region.end()[..] >= *end) {
                return Ok(settled);
            }
            from = region.end().clone();
        }
    }

    /// Makes the primary of a lock refuse commit timestamps up to `safe_point`. Returns false if it has ended.
    ///
    /// A stalled client may hold such a timestamp. The record of that commit could be collected at once, and the
    /// remaining locks would then be rolled back.
    async fn push_commit(
        &self,
        lock: &LockInfo,
        safe_point: StartTs,
        backoff: &mut Backoff,
    ) -> Result<bool, TxnError> {
        let request = || kvrpcpb::CheckTxnStatusRequest {
            primary_key: lock.primary_lock.clone(),
            lock_ts: lock.lock_version,
            caller_start_ts: safe_point.into_inner(),
            current_ts: safe_point.into_inner(),
            ..Default::default()
        };
        let response = self.send_to_key(&lock.primary_lock, backoff, request).await?;
        Ok(response.action == Action::MinCommitTsPushed as i32)
    }
}

/// The earlier of two ends; empty is unbounded.
pub(crate) fn earlier_end<'a>(a: &'a [u8], b: &'a [u8]) -> &'a [u8] {
    if a.is_empty() || (!b.is_empty() && b < a) { b } else { a }
}

fn refuse(error: Option<kvrpcpb::KeyError>, lock: &LockInfo) -> Result<(), TxnError> {
    let holder = start(lock.lock_version);
    match error.map(|error| KeyFailure::new(error, holder)) {
        // Someone else was faster.
        None | Some(KeyFailure::LockNotFound) => Ok(()),
        Some(failure) => Err(failure.into_error(holder)),
    }
}

fn is_large(lock: &LockInfo) -> bool {
    lock.txn_size >= LARGE_TXN_KEYS && !is_pessimistic(lock) && !lock.use_async_commit
}

pub(crate) fn is_pessimistic(lock: &LockInfo) -> bool {
    [Op::PessimisticLock as i32, Op::SharedPessimisticLock as i32].contains(&lock.lock_type)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outcomes_are_forgotten_oldest_first() {
        let mut outcomes = Outcomes::new(2);
        for ts in [1, 2, 2, 3] {
            outcomes.insert(start(ts), Outcome::RolledBack);
        }
        assert_eq!([1, 2, 3].map(|ts| outcomes.get(start(ts)).is_some()), [false, true, true]);
    }

    #[test]
    fn an_empty_end_is_the_latest() {
        assert_eq!(earlier_end(b"", b""), b"");
        assert_eq!(earlier_end(b"a", b""), b"a");
        assert_eq!(earlier_end(b"", b"a"), b"a");
        assert_eq!(earlier_end(b"a", b"b"), b"a");
    }
}
