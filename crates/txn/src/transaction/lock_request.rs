//! One lock request to one region, repeated until it is granted or the wait is over.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_proto::internal::command::{KeyToLock, Lock, LockMode, LockedKey};
use tidewater_proto::kvrpcpb::{LockInfo, Op};
use tokio::time::Instant;

use super::attempt::WaitWatch;
use super::lock::{LockOptions, LockWait, millis};
use crate::backoff::{Backoff, Pause};
use crate::cluster::{Cluster, Sent};
use crate::error::start;
use crate::grouping::{Batch, Done};
use crate::key_error::{key, locks_of};
use crate::resolver::Met;
use crate::{TxnError, branch};

/// After so many abandoned locks in a row the next one is probably abandoned too, and is not waited for in the store.
pub(super) const ABANDONED_LOCKS_MIN: usize = 2;

/// A store that took this long to refuse a lock kept us in its waiting room: we go back to it without a pause, for we
/// lose our turn.
const STORE_WAITED_MIN: Duration = Duration::from_millis(100);

impl crate::grouping::Keyed for KeyToLock {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn bytes(&self) -> usize {
        self.key.len()
    }
}

/// A key that was locked, or found not to exist, or skipped.
pub(super) enum Got {
    Locked {
        key: Bytes,
        exists: Option<bool>,
        value: Option<Bytes>,
        /// A store without shared locks grants an exclusive one.
        is_shared: bool,
        /// A newer commit in spite of which the key was locked; zero if there is none.
        conflict_ts: TimeStamp,
    },
    Skipped(Bytes),
}

impl Got {
    fn of(key: &Bytes, LockedKey { exists, value, is_shared, conflict_ts }: LockedKey) -> Self {
        Self::Locked { key: key.clone(), exists, value, is_shared, conflict_ts: TimeStamp::new(conflict_ts) }
    }

    /// The key, if it is locked exclusively.
    pub(super) fn locked(&self, options: &LockOptions) -> Option<&Bytes> {
        match self {
            Self::Locked { key, exists, is_shared: false, .. } if !options.leaves_out(*exists) => Some(key),
            Self::Locked { .. } | Self::Skipped(_) => None,
        }
    }
}

/// What all lock requests of one call have in common.
pub(super) struct Request {
    pub(super) cluster: Arc<Cluster>,
    pub(super) start: StartTs,
    pub(super) for_update_ts: TimeStamp,
    /// `None` until something is locked.
    pub(super) primary: Option<Bytes>,
    pub(super) begun: Instant,
    pub(super) deadline: Option<Instant>,
    pub(super) called: Instant,
    pub(super) options: LockOptions,
    pub(super) mode: LockMode,
    pub(super) waits: WaitWatch,
}

impl Request {
    pub(super) async fn lock(
        &self,
        batch: Batch<KeyToLock>,
        mut backoff: Backoff,
    ) -> (Result<Done<Vec<Got>, KeyToLock>, TxnError>, Backoff) {
        let result = self.lock_batch(batch, &mut backoff).await;
        (result, backoff)
    }

    /// Where a store tells only afterwards which keys it has locked, the first is asked for alone while there is no
    /// primary.
    pub(super) fn cut_first(&self, batch: Batch<KeyToLock>) -> (Batch<KeyToLock>, Option<Batch<KeyToLock>>) {
        match batch.items.split_first() {
            Some((first, others)) if self.options.only_if_exists && !others.is_empty() => {
                let cut = |items: &[KeyToLock]| Batch { region: batch.region.clone(), items: items.into() };
                (cut(std::slice::from_ref(first)), Some(cut(others)))
            }
            _ => (batch, None),
        }
    }

    pub(super) async fn lock_batch(
        &self,
        batch: Batch<KeyToLock>,
        backoff: &mut Backoff,
    ) -> Result<Done<Vec<Got>, KeyToLock>, TxnError> {
        let mut waiting = None;
        let mut skipped: Vec<Bytes> = Vec::new();
        let mut abandoned = 0;
        loop {
            let wanted: Vec<_> = batch.items.iter().filter(|wanted| !skipped.contains(&wanted.key)).collect();
            if wanted.is_empty() {
                return Ok(Done::Answer(skipped.into_iter().map(Got::Skipped).collect()));
            }
            let asked = Instant::now();
            let is_probe = abandoned >= ABANDONED_LOCKS_MIN;
            let is_watched = self.deadline.is_some() && self.waits.is_armed();
            let command = || {
                let command = self.command(&wanted, is_probe);
                Lock { wait: command.wait.filter(|_| !is_watched), ..command }
            };
            let Sent::Answer(outcome) = self.cluster.send(&batch.region, backoff, command).await? else {
                return Ok(Done::Again(batch.items));
            };
            let locks = match *outcome {
                Ok(mut locked) => {
                    // Only keys that no base has are locked on condition that they exist.
                    if !self.options.only_if_exists
                        && wanted.iter().any(|own| branch::table_of(&own.key).is_some())
                    {
                        let (ts, returns_values) = (self.for_update_ts, self.options.return_values);
                        branch::complete_locks(&self.cluster, ts, returns_values, &wanted, &mut locked)
                            .await?;
                    }
                    tidewater_meter::record(|usage| usage.keys_locked += locked.len() as u64);
                    let got = wanted.iter().zip(locked).map(|(wanted, locked)| Got::of(&wanted.key, locked));
                    return Ok(Done::Answer(got.chain(skipped.into_iter().map(Got::Skipped)).collect()));
                }
                Err(refusal) => locks_of(refusal, self.start)?,
            };
            if is_watched {
                self.waits.note_wait();
                continue;
            }
            if let [lock] = &locks[..]
                && self.skips_at_once(lock)
                && wanted.iter().any(|wanted| wanted.key == lock.key)
            {
                metrics::counter!("tidewater_txn_locks_met_total").increment(1);
                skipped.push(lock.key.clone());
                continue;
            }
            let left = self.cluster.resolve_locks(locks, Met::ByWrite, backoff).await?;
            abandoned = if left.wait.is_none() { abandoned + 1 } else { 0 };
            if let Some((lock, remaining)) = left.wait {
                match self.options.wait {
                    LockWait::SkipLocked if wanted.iter().any(|wanted| wanted.key == lock.key) => {
                        skipped.push(lock.key.clone())
                    }
                    // A pause would delay everyone behind this request in the queue.
                    _ if is_probe && self.deadline.is_some() => {}
                    _ => {
                        let new =
                            || Box::new(Waiting::new(&self.cluster, self.called, self.deadline, backoff));
                        Box::pin(waiting.get_or_insert_with(new).wait(&lock, remaining, asked)).await?;
                    }
                }
            }
        }
    }

    /// A pessimistic lock that has not expired counts as held, so its transaction need not be asked.
    fn skips_at_once(&self, lock: &LockInfo) -> bool {
        let now_ms = self.start.0.physical_ms().saturating_add(millis(self.begun.elapsed()));
        self.options.wait == LockWait::SkipLocked
            && lock.lock_type() == Op::PessimisticLock
            && now_ms < start(lock.lock_version).0.physical_ms().saturating_add(lock.lock_ttl)
    }

    /// A probe hardly waits in the store.
    fn command(&self, wanted: &[&KeyToLock], is_probe: bool) -> Lock {
        let now = Instant::now();
        // Zero would mean the store's default.
        let wait_ms = |deadline: Instant| {
            if is_probe { 1 } else { millis(deadline.saturating_duration_since(now)).max(1) }
        };
        Lock {
            context: Default::default(),
            keys: wanted.iter().copied().cloned().collect(),
            primary: self.primary.as_ref().unwrap_or(&wanted[0].key).clone(),
            is_first: self.primary.is_none(),
            start_ts: self.start.into_inner(),
            for_update_ts: self.for_update_ts.into_inner(),
            min_commit_ts: self.for_update_ts.next().into_inner(),
            ttl_ms: millis(now - self.begun + self.cluster.config.lock_ttl),
            mode: self.mode,
            wait: self.deadline.map(wait_ms).map(Duration::from_millis),
            // Stores lock by existence only when they read the value anyway.
            returns_values: self.options.return_values || self.options.only_if_exists,
            checks_existence: true,
            only_if_exists: self.options.only_if_exists,
        }
    }
}

/// The patience with locks of others, which has a limit of its own.
pub(super) struct Waiting {
    called: Instant,
    /// `None`: nothing is waited for.
    deadline: Option<Instant>,
    backoff: Backoff,
}

impl Waiting {
    /// For an operation that was called at this time, and is interrupted as `beside` is.
    pub(super) fn new(
        cluster: &Cluster,
        called: Instant,
        deadline: Option<Instant>,
        beside: &Backoff,
    ) -> Self {
        let mut backoff = cluster.backoff(Duration::MAX);
        backoff.interrupt.clone_from(&beside.interrupt);
        backoff.given_up.clone_from(&beside.given_up);
        Self { called, deadline, backoff }
    }

    /// Pauses once, unless the store has kept us waiting since it was asked.
    pub(super) async fn wait(
        &mut self,
        lock: &LockInfo,
        remaining: Duration,
        asked: Instant,
    ) -> Result<(), TxnError> {
        let (locked, holder) = (key(&lock.key), start(lock.lock_version));
        let Some(deadline) = self.deadline else {
            return Err(TxnError::LockNotAvailable { key: locked, holder });
        };
        let now = Instant::now();
        if now >= deadline {
            return Err(TxnError::LockWaitTimeout { key: locked, holder, waited: now - self.called });
        }
        if self.backoff.is_unwanted(Pause::LockOfWrite) {
            return Err(TxnError::Interrupted);
        }
        if now - asked >= STORE_WAITED_MIN {
            // A slow request to a store in this process may never have yielded to the task that commits the holder.
            tokio::task::yield_now().await;
            return Ok(());
        }
        let longest = remaining.min(deadline - now).max(Duration::from_millis(1));
        self.backoff
            .pause_within(Pause::LockOfWrite, longest, "the lock's transaction is still running")
            .await
    }
}
