//! One lock request to one region, repeated until it is granted or the wait is over.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_proto::LockHint;
use tidewater_proto::kvrpcpb::{self, LockInfo, Op};
use tokio::time::Instant;

use super::lock::{LockOptions, LockWait, millis};
use crate::TxnError;
use crate::backoff::{Backoff, Pause};
use crate::cluster::{Cluster, Sent};
use crate::error::start;
use crate::grouping::{Batch, Done};
use crate::key_error::{KeyFailure, key, of_each_holder};
use crate::resolver::Met;

/// After so many abandoned locks in a row the next one is probably abandoned too, and is not waited for in the store.
pub(super) const ABANDONED_LOCKS_MIN: usize = 2;

/// A store that took this long to refuse a lock kept us in its waiting room: we go back to it without a pause, for we
/// lose our turn.
const STORE_WAITED_MIN: Duration = Duration::from_millis(100);

/// A key to lock, and what to check with it.
#[derive(Debug, Clone)]
pub(super) struct Wanted {
    pub(super) key: Bytes,
    pub(super) must_not_exist: bool,
}

impl crate::grouping::Keyed for Wanted {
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
    /// Present if the request is fair.
    pub(super) hint: Option<LockHint>,
}

impl Request {
    pub(super) async fn lock(
        &self,
        batch: Batch<Wanted>,
        mut backoff: Backoff,
    ) -> (Result<Done<Vec<Got>, Wanted>, TxnError>, Backoff) {
        let result = self.try_lock(batch, &mut backoff).await;
        (result, backoff)
    }

    /// Where a store tells only afterwards which keys it has locked, the first is asked for alone while there is no
    /// primary.
    pub(super) fn cut_first(&self, batch: Batch<Wanted>) -> (Batch<Wanted>, Option<Batch<Wanted>>) {
        match batch.items.split_first() {
            Some((first, others)) if self.options.only_if_exists && !others.is_empty() => {
                let cut = |items: &[Wanted]| Batch { region: batch.region.clone(), items: items.into() };
                (cut(std::slice::from_ref(first)), Some(cut(others)))
            }
            _ => (batch, None),
        }
    }

    pub(super) async fn try_lock(
        &self,
        batch: Batch<Wanted>,
        backoff: &mut Backoff,
    ) -> Result<Done<Vec<Got>, Wanted>, TxnError> {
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
            let command = || {
                let mut command = self.command(&wanted);
                if is_probe {
                    command.wait_timeout = command.wait_timeout.min(1);
                }
                command
            };
            let Sent::Answer(response) = self.cluster.send(&batch.region, backoff, command).await? else {
                return Ok(Done::Again(batch.items));
            };
            let mut locks = Vec::new();
            for error in response.errors {
                match KeyFailure::new(error, self.start) {
                    KeyFailure::Locked(lock) => locks.extend(of_each_holder(*lock)),
                    failure => return Err(failure.into_error(self.start)),
                }
            }
            if locks.is_empty() {
                let mut got = match response.results.is_empty() {
                    true => self.read(&wanted, response.values, response.not_founds)?,
                    false => self.read_results(&wanted, response.results)?,
                };
                tidewater_meter::record(|usage| usage.keys_locked += got.len() as u64);
                got.extend(skipped.into_iter().map(Got::Skipped));
                return Ok(Done::Answer(got));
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

    /// Stores lock by existence only when they read the value anyway.
    fn returns_values(&self) -> bool {
        self.options.return_values || self.options.only_if_exists
    }

    fn command(&self, wanted: &[&Wanted]) -> kvrpcpb::PessimisticLockRequest {
        let mutation = |wanted: &&Wanted| kvrpcpb::Mutation {
            op: Op::PessimisticLock as i32,
            key: wanted.key.clone(),
            assertion: if wanted.must_not_exist { kvrpcpb::Assertion::NotExist as i32 } else { 0 },
            ..Default::default()
        };
        let now = Instant::now();
        let mut mutations: Vec<_> = wanted.iter().map(mutation).collect();
        mutations[0].value = self.hint.map(LockHint::encode).unwrap_or_default();
        kvrpcpb::PessimisticLockRequest {
            mutations,
            primary_lock: self.primary.as_ref().unwrap_or(&wanted[0].key).clone(),
            start_version: self.start.into_inner(),
            lock_ttl: millis(now - self.begun + self.cluster.config.lock_ttl),
            for_update_ts: self.for_update_ts.into_inner(),
            is_first_lock: self.primary.is_none(),
            wait_timeout: match self.deadline {
                None => -1,
                // Zero would mean the store's default.
                Some(deadline) => {
                    i64::try_from(millis(deadline.saturating_duration_since(now))).unwrap_or(i64::MAX).max(1)
                }
            },
            return_values: self.returns_values(),
            check_existence: true,
            lock_only_if_exists: self.options.only_if_exists,
            min_commit_ts: self.for_update_ts.next().into_inner(),
            ..Default::default()
        }
    }

    /// Reads the response of a store that has followed the hint.
    fn read_results(
        &self,
        wanted: &[&Wanted],
        results: Vec<kvrpcpb::PessimisticLockKeyResult>,
    ) -> Result<Vec<Got>, TxnError> {
        if results.len() != wanted.len() {
            return Err(TxnError::Protocol {
                reason: format!("{} results for {} locks", results.len(), wanted.len()),
            });
        }
        let is_shared = matches!(self.hint, Some(LockHint::Shared { .. }));
        let got = wanted.iter().zip(results).map(|(wanted, result)| Got::Locked {
            key: wanted.key.clone(),
            exists: (!is_shared || self.returns_values()).then_some(result.existence),
            value: result.existence.then_some(result.value),
            is_shared,
            conflict_ts: TimeStamp::new(result.locked_with_conflict_ts),
        });
        Ok(got.collect())
    }

    fn read(
        &self,
        wanted: &[&Wanted],
        values: Vec<Bytes>,
        not_founds: Vec<bool>,
    ) -> Result<Vec<Got>, TxnError> {
        let misfit = |what: &str, count: usize| TxnError::Protocol {
            reason: format!("{count} {what} for {} locks", wanted.len()),
        };
        if self.returns_values() && values.len() != wanted.len() {
            return Err(misfit("values", values.len()));
        }
        if !not_founds.is_empty() && not_founds.len() != wanted.len() {
            return Err(misfit("existence flags", not_founds.len()));
        }
        let got = wanted.iter().enumerate().map(|(index, wanted)| {
            let exists = match not_founds.get(index) {
                Some(&not_found) => Some(!not_found),
                // A store that does not say: a value shows that the key exists, no value shows nothing.
                None => values.get(index).filter(|value| !value.is_empty()).map(|_| true),
            };
            let value = if exists == Some(false) { None } else { values.get(index).cloned() };
            Got::Locked {
                key: wanted.key.clone(),
                exists,
                value,
                is_shared: false,
                conflict_ts: TimeStamp::ZERO,
            }
        });
        Ok(got.collect())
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
