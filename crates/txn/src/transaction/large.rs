//! The commit of a large transaction, whose memory does not depend on its size.
//!
//! ```text
//!  Prewrite(primary) ─► Prewrite(chunk), Prewrite(chunk), ... ─► Commit(primary) ══ committed ══► ResolveLock(regions)
//! ```
//!
//! This is an ordinary two-phase commit. The mutations are streamed in key order, and the client remembers only the
//! key ranges that they cover. The stores then commit or roll back the locks region by region, and the call returns
//! when they are done. If the client dies, whoever meets a lock asks the primary and sends the same requests.
//!
//! Readers are not blocked. They push the primary's `min_commit_ts` until it is committed, and read through the locks
//! afterwards. They wait only while the claims of the transaction are confirmed.
//!
//! A caller may also prewrite new keys *early*, without putting them into the write buffer.

mod chunks;
mod locks;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tidewater_codec::{CommitTs, Key, Pairs};
use tidewater_meter::{Span, Timer};
use tidewater_proto::internal::command::{LARGE_TXN_KEYS, Mutation};
use tidewater_proto::kvrpcpb::Op;
use tidewater_types::on_heap;
use tokio::time::Instant;

pub(super) use self::chunks::ChunkSize;
pub(super) use self::locks::LargeLocks;
use super::commit::{LONE_STORE_REQUESTS, TwoPhase, is_lockable};
use super::heart_beat::HeartBeat;
use super::{LockOptions, State, Transaction};
use crate::TxnError;
use crate::buffer::{Locking, Presumption, Write};
use crate::config::OnePhaseCommit;
use crate::grouping::Keyed;
use crate::key_error::rolled_back;
use crate::metering::{CommitMode, record_failed_commit};
use crate::resolver::Outcome;

/// The chunks that the stores work on while the next one is read.
const CHUNKS_IN_FLIGHT_MAX: usize = 2;
/// However small requests are, a transaction with fewer bytes is not large.
const LARGE_TXN_BYTES_MIN: usize = 16 << 20;

/// The puts and deletes of a commit.
#[derive(Default)]
pub(super) struct Totals {
    keys: u64,
    bytes: u64,
}

impl Transaction {
    /// Whether the transaction has spilled, or is too large for one phase.
    pub(super) fn is_large(&self) -> bool {
        let config = &self.cluster.config;
        let requests = match config.one_phase_commit == OnePhaseCommit::AcrossRegions {
            true if self.allows_one_phase && !self.two_phases => LONE_STORE_REQUESTS,
            _ => 1,
        };
        let keys_max = config.request_keys_max.saturating_mul(requests).max(LARGE_TXN_KEYS as usize);
        let bytes_max = config.request_bytes_max.saturating_mul(LONE_STORE_REQUESTS).max(LARGE_TXN_BYTES_MIN);
        self.large.is_some()
            || self.buffer.has_spilled()
            || self.held.has_spilled()
            || self.shared.has_spilled()
            || self.held.len() > keys_max
            || self.buffer.bytes().saturating_sub(self.own.as_ref().map_or(0, |own| own.bytes)) > bytes_max
            || (self.buffer.len() > keys_max && self.writes_for_all().nth(keys_max).is_some())
    }

    /// Returns when no lock of the transaction is left, unless the stores cannot be reached.
    pub(super) async fn commit_large(&mut self) -> Result<CommitTs, TxnError> {
        let (called, mut span, mut totals) =
            (Instant::now(), Span::start("txn.commit_protocol"), Totals::default());
        span.set("mode", CommitMode::TwoPhase.name());
        self.commit_mode = Some(CommitMode::TwoPhase);
        let result = span.around(on_heap(|| self.decide_large(&mut totals))).await;
        self.release_unsure_locks();
        match result.inspect_err(record_failed_commit) {
            Ok(commit) => {
                (self.state, self.heart_beat) = (State::Over, None);
                self.keep_own_rows();
                // It starts first, so that it goes on if this future is dropped.
                let outcome = (commit.0 > self.start_ts.0).then_some(Outcome::Committed(commit));
                let resolving = self.large.take().map(|locks| locks.resolve(outcome));
                let _timer = Timer::start(|usage| &mut usage.commit_ns);
                self.shared.release().await;
                self.ranges.release_committed().await;
                if let Some(resolving) = resolving {
                    span.around(std::pin::pin!(resolving)).await;
                }
                self.cluster.metrics.record_commit(
                    CommitMode::TwoPhase,
                    called.elapsed(),
                    totals.keys,
                    totals.bytes,
                );
                Ok(commit)
            }
            Err(error @ (TxnError::Undetermined { .. } | TxnError::Unavailable { .. })) => {
                self.heart_beat = None;
                self.abandon();
                drop((std::mem::take(&mut self.shared), std::mem::take(&mut self.ranges)));
                Err(error)
            }
            Err(error) => {
                if let Err(kept) = self.rollback().await {
                    tracing::warn!(start = %self.start_ts, error = %kept, "failed to roll back a failed commit");
                }
                Err(error)
            }
        }
    }

    /// Runs the protocol up to the commit of the primary.
    async fn decide_large(&mut self, totals: &mut Totals) -> Result<CommitTs, TxnError> {
        let primary = self.prewrite_large(std::convert::identity, totals).await?;
        let Some(primary) = primary.filter(is_lockable) else { return Ok(CommitTs(self.start_ts.0)) };
        let mut decision = self.large_part(primary.key.clone(), vec![primary]);
        (decision.claims, decision.range_claims) = (self.shared.claims(), self.range_claims());
        let decision = Arc::new(decision);
        let spilled = Some(&self.shared).filter(|shared| shared.has_spilled());
        if decision.has_claims() || spilled.is_some() {
            // Each push would need another confirmation, during which the next reader would push.
            decision.refuse_pushes().await?;
        }
        let commit = decision.confirm_all_claims(spilled).await?;
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        self.state = State::Undecided(Arc::clone(&decision));
        let _timer = Timer::start(|usage| &mut usage.commit_ns);
        match decision.commit_primary(commit, spilled, &mut backoff).await {
            Ok((commit, _)) => Ok(commit),
            Err(error) => decision.after_failure(error, &backoff).await,
        }
    }

    /// Prewrites every mutation in the form that `shape` gives it. Returns that of the primary, if there is any.
    pub(super) fn prewrite_large<'t>(
        &'t mut self,
        shape: fn(Mutation) -> Mutation,
        totals: &'t mut Totals,
    ) -> BoxFuture<'t, Result<Option<Mutation>, TxnError>> {
        Box::pin(async move {
            let _timer = Timer::start(|usage| &mut usage.prewrite_ns);
            let Some(primary) = self.primary_mutation()?.map(shape) else { return Ok(None) };
            self.prewrite_primary(primary.clone()).await?;
            totals.add(std::slice::from_ref(&primary));
            let (mut mutations, mut size) = (self.mutations(), ChunkSize::new(&self.cluster));
            let mut running = FuturesUnordered::new();
            let mut result = loop {
                let chunk = self.check_wanted().and_then(|()| size.take(&mut mutations));
                let mut chunk: Vec<Mutation> = match chunk {
                    Ok(Some(chunk)) => chunk.into_iter().map(shape).collect(),
                    end => break end.map(drop),
                };
                if let Ok(position) = chunk.binary_search_by(|each| each.key.cmp(&primary.key)) {
                    chunk.remove(position);
                }
                totals.add(&chunk);
                if running.len() >= CHUNKS_IN_FLIGHT_MAX
                    && let Some(Err(error)) = running.next().await
                {
                    break Err(error);
                }
                running.push(self.prewrite_chunk(primary.key.clone(), chunk));
                // This sends the request, and lets a store in this process start on it.
                if let Some(Some(Err(error))) = running.next().now_or_never() {
                    break Err(error);
                }
                tokio::task::yield_now().await;
            };
            // A request that outlived the commit could leave locks behind the rollback.
            while let Some(finished) = running.next().await {
                result = result.and(finished);
            }
            result.map(|()| Some(primary))
        })
    }

    fn check_wanted(&self) -> Result<(), TxnError> {
        match &self.interrupt {
            Some(interrupt) if interrupt.load(Ordering::Relaxed) => Err(TxnError::Interrupted),
            _ => self.check_active(),
        }
    }

    /// Any key can be the primary, because stores check every key of a large transaction for its own records.
    fn primary_mutation(&self) -> Result<Option<Mutation>, TxnError> {
        let Some(key) = self.primary.clone() else {
            let mut mutations = self.mutations();
            let first = mutations.next().transpose()?;
            return match first {
                Some(first) if !is_lockable(&first) => {
                    let lockable = mutations.find(|each| each.as_ref().map_or(true, is_lockable));
                    lockable.unwrap_or(Ok(first)).map(Some)
                }
                first => Ok(first),
            };
        };
        let (checks, held) = (self.checks(), self.held.get(&key)?);
        Ok(Some(match self.buffer.lookup(&key)? {
            Some(write) => checks.of_write(key, write, held),
            None => checks.of_lock(key, held.unwrap_or_default()),
        }))
    }

    /// The primary goes first: whoever meets another lock must find it, or would wait and then roll it back.
    async fn prewrite_primary(&mut self, primary: Mutation) -> Result<(), TxnError> {
        let (key, has_lock) = (primary.key.clone(), is_lockable(&primary));
        let locks =
            self.large.get_or_insert_with(|| LargeLocks::new(&self.cluster, self.start_ts, key.clone()));
        locks.is_complete = false;
        self.prewrite_chunk(key.clone(), vec![primary]).await?;
        if has_lock {
            self.heart_beat = Some(HeartBeat::start(self.cluster.clone(), self.start_ts, key, self.begun));
        }
        Ok(())
    }

    /// Notes where the locks will be, and returns the requests for them. Each chunk has its own timeouts.
    fn prewrite_chunk(
        &mut self,
        primary: Bytes,
        chunk: Vec<Mutation>,
    ) -> BoxFuture<'static, Result<(), TxnError>> {
        self.large.as_mut().expect("the primary is prewritten first").note(&chunk);
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.prewrite);
        backoff.interrupt.clone_from(&self.interrupt);
        let part = self.large_part(primary, chunk);
        Box::pin(async move {
            let batches = match part.cluster.config.one_phase_commit {
                OnePhaseCommit::AcrossRegions => {
                    part.cluster.region_batches(&part.mutations, &mut backoff).await?
                }
                _ => part.cluster.batches(part.mutations.clone(), &mut backoff).await?,
            };
            part.prewrite(batches, &mut backoff).await
        })
    }

    fn large_part(&self, primary: Bytes, mutations: Vec<Mutation>) -> TwoPhase {
        let key_count = (self.buffer.len().max(self.held.len()) as u64).max(LARGE_TXN_KEYS);
        self.two_phase_of(primary, mutations, key_count)
    }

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
        let Some((first, write)) = writes.first() else { return Ok(()) };
        if self.large.is_none() {
            // The buffer keeps one write, so that the transaction has a primary key and does not count as read-only.
            let key = Key::new(&first[..]);
            self.insert(key.clone(), write.value.clone().unwrap_or_default())?;
            self.lock_latest(&[key], &LockOptions::default()).await?;
            if let Some(primary) = self.primary_mutation()? {
                self.prewrite_primary(primary).await?;
            }
        }
        let (checks, primary) = (self.checks(), self.primary.clone().unwrap_or_default());
        let mut chunk = Vec::with_capacity(writes.len());
        for (key, write) in writes.into_iter().filter(|(key, _)| *key != primary) {
            let held = self.held.get(&key)?;
            chunk.push(checks.of_write(key, write, held));
        }
        self.prewrite_chunk(primary, chunk).await
    }

    pub(crate) fn complete_early_prewrites(&mut self) {
        if let Some(locks) = &mut self.large {
            locks.is_complete = true;
        }
    }

    /// Fails if a commit would publish only a part of the work, as after a dropped future.
    pub(super) fn check_complete(&self) -> Result<(), TxnError> {
        match &self.large {
            Some(locks) if !locks.is_complete => Err(rolled_back(self.start_ts, "its writes are incomplete")),
            _ => Ok(()),
        }
    }
}

impl Totals {
    fn add(&mut self, mutations: &[Mutation]) {
        for written in mutations.iter().filter(|each| matches!(each.op, Op::Put | Op::Insert | Op::Del)) {
            self.keys += 1;
            self.bytes += written.bytes() as u64;
        }
    }
}
