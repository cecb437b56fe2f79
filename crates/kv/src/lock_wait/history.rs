//! Descriptions of current waits, and bounded histories of finished waits and deadlocks.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidewater_codec::StartTs;
use tidewater_proto::diagnosticspb::{Deadlock, HeldLock, LockOwner, LockWait, WaitOutcome};
use tidewater_proto::internal::rangelockpb::Mode;
use tidewater_types::clock::WallClock;

use super::{LockMode, LockWaits, Queue, State, Waiter, Wake};
use crate::deadlock::WaitEdge;
use crate::mvcc::DataKey;
use crate::pessimistic::{PessimisticLocks, lock_owner};

const WAITS_MAX: usize = 1_024;
/// Shorter waits on a hot row would displace the interesting ones.
const WAIT_MIN: Duration = Duration::from_millis(10);
const DEADLOCKS_MAX: usize = 100;
/// Of a longer cycle, the waits that lead to the victim are kept.
const CYCLE_WAITS_MAX: usize = 64;
/// Longer keys are truncated in the histories.
const KEY_BYTES_MAX: usize = 256;

pub(super) struct History {
    clock: Arc<dyn WallClock>,
    waits: VecDeque<LockWait>,
    deadlocks: VecDeque<Deadlock>,
    /// The keys at which a range, and not a lock of the key, has blocked a request.
    range_conflicts: VecDeque<HeldLock>,
    durations: metrics::Histogram,
    deadlock_count: metrics::Counter,
}

impl History {
    pub(super) fn new(clock: Arc<dyn WallClock>) -> Self {
        Self {
            clock,
            waits: VecDeque::new(),
            deadlocks: VecDeque::new(),
            range_conflicts: VecDeque::new(),
            durations: metrics::histogram!("tidewater_kv_lock_wait_duration_seconds"),
            deadlock_count: metrics::counter!("tidewater_kv_deadlocks_total"),
        }
    }

    pub(super) fn now_unix_us(&self) -> i64 {
        self.clock.now_micros()
    }

    pub(super) fn record_wait(&mut self, key: &DataKey, waiter: &Waiter) {
        let elapsed = waiter.since.elapsed();
        self.durations.record(elapsed);
        let Some(holder) = waiter.first_blocker.filter(|_| elapsed >= WAIT_MIN) else { return };
        let mut wait = truncated(waiter.describe(key, holder));
        wait.set_outcome(match waiter.failure {
            Some(Wake::Deadlock(_)) => WaitOutcome::Deadlock,
            None if waiter.blockers.is_empty() => WaitOutcome::Granted,
            _ => WaitOutcome::Abandoned,
        });
        if self.waits.len() == WAITS_MAX {
            self.waits.pop_front();
        }
        self.waits.push_back(wait);
    }

    fn record_range_conflict(&mut self, key: &DataKey, holder: StartTs) {
        let key = key.raw().into_bytes();
        let key = Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]);
        let conflict = HeldLock { key, owner: Some(unknown_owner(holder)) };
        // A long wait repeats its request, which must not displace the conflicts of others.
        if self.range_conflicts.iter().any(|known| known.owner == conflict.owner && known.key == conflict.key)
        {
            return;
        }
        if self.range_conflicts.len() == WAITS_MAX {
            self.range_conflicts.pop_front();
        }
        self.range_conflicts.push_back(conflict);
    }

    pub(super) fn record_deadlock(&mut self, cycle: Vec<LockWait>) {
        self.deadlock_count.increment(1);
        let id = self.deadlocks.back().map_or(1, |last| last.id + 1);
        if self.deadlocks.len() == DEADLOCKS_MAX {
            self.deadlocks.pop_front();
        }
        let cycle =
            cycle[cycle.len().saturating_sub(CYCLE_WAITS_MAX)..].iter().cloned().map(truncated).collect();
        self.deadlocks.push_back(Deadlock { id, unix_us: self.now_unix_us(), cycle });
    }
}

fn truncated(wait: LockWait) -> LockWait {
    LockWait { key: Bytes::copy_from_slice(&wait.key[..wait.key.len().min(KEY_BYTES_MAX)]), ..wait }
}

impl LockWaits {
    /// One entry for each waiter and blocker, in key order.
    pub(crate) fn current(&self, limit: usize) -> Vec<LockWait> {
        let state = &*self.state.lock();
        let waits = state.queues.iter().flat_map(|(key, queue)| {
            queue.waiters.iter().flat_map(move |waiter| {
                let holders =
                    waiter.blockers.iter().map(move |holder| queue.blocker(&state.locks, key, *holder));
                holders.map(move |holder| waiter.describe(key, holder))
            })
        });
        waits.take(limit).collect()
    }

    pub(crate) fn contended_keys(&self) -> Vec<DataKey> {
        self.state.lock().queues.keys().cloned().collect()
    }

    pub(crate) fn finished(&self) -> Vec<LockWait> {
        self.state.lock().edges.history.waits.clone().into()
    }

    pub(crate) fn range_conflicts(&self) -> Vec<HeldLock> {
        self.state.lock().edges.history.range_conflicts.clone().into()
    }

    pub(crate) fn deadlocks(&self) -> Vec<Deadlock> {
        self.state.lock().edges.history.deadlocks.clone().into()
    }

    pub(crate) fn describe(&self, edge: &WaitEdge) -> LockWait {
        self.state.lock().describe(edge)
    }
}

impl State {
    /// The statements are unknown unless the wait is on this store.
    pub(super) fn describe(&self, edge: &WaitEdge) -> LockWait {
        let key = DataKey::from_raw(edge.key.as_bytes());
        if let Some(queue) = self.queues.get(&key)
            && let Some(waiter) = queue.waiter(edge.waiter)
        {
            return waiter.describe(&key, queue.blocker(&self.locks, &key, edge.holder));
        }
        let [waiter, holder] = [edge.waiter, edge.holder].map(|start_ts| Some(unknown_owner(start_ts)));
        LockWait { key: key.raw().into_bytes().into(), waiter, holder, ..Default::default() }
    }

    /// Remembers which blockers of a request hold the key only as a part of a range.
    pub(super) fn note_range_conflicts(&mut self, key: &DataKey, start_ts: StartTs) {
        let Some(waiter) = self.queues.get(key).and_then(|queue| queue.waiter(start_ts)) else { return };
        for &holder in &waiter.range_holders {
            let is_holder = |owner: &LockOwner| owner.start_ts == holder.into_inner();
            if self.locks.ranges.covers(key, holder) && !self.locks.owners(key).iter().any(is_holder) {
                self.edges.history.record_range_conflict(key, holder);
            }
        }
    }

    /// Remembers who blocks a new waiter, because that lock is gone when the wait ends.
    pub(super) fn note_first_blocker(&mut self, key: &DataKey, start_ts: StartTs) {
        let Some(queue) = self.queues.get_mut(key) else { return };
        let is_new =
            |waiter: &Waiter| waiter.requester.start_ts == start_ts && waiter.first_blocker.is_none();
        let Some(at) = queue.waiters.iter().position(is_new) else { return };
        let holder = queue.waiters[at].blockers.first();
        queue.waiters[at].first_blocker = holder.map(|holder| queue.blocker(&self.locks, key, *holder));
    }
}

impl Queue {
    fn waiter(&self, start_ts: StartTs) -> Option<&Waiter> {
        self.waiters.iter().find(|waiter| waiter.requester.start_ts == start_ts)
    }

    /// A blocker holds an in-memory lock or a range, waits further ahead, or has prewritten the key.
    fn blocker(&self, locks: &PessimisticLocks, key: &DataKey, start_ts: StartTs) -> LockOwner {
        let holder = locks.owners(key).into_iter().rfind(|owner| owner.start_ts == start_ts.into_inner());
        let holder = holder.or_else(|| {
            let (mode, tag) = locks.ranges.hold_on(key, start_ts)?;
            Some(lock_owner(
                start_ts,
                tag,
                if mode == Mode::Shared { LockMode::Shared } else { LockMode::Exclusive },
            ))
        });
        holder.or_else(|| self.waiter(start_ts).map(Waiter::owner)).unwrap_or(unknown_owner(start_ts))
    }
}

impl Waiter {
    fn owner(&self) -> LockOwner {
        lock_owner(self.requester.start_ts, self.tag, self.requester.mode)
    }

    fn describe(&self, key: &DataKey, holder: LockOwner) -> LockWait {
        LockWait {
            key: key.raw().into_bytes().into(),
            waiter: Some(self.owner()),
            holder: Some(holder),
            start_unix_us: self.since_unix_us,
            duration_us: self.since.elapsed().as_micros() as u64,
            outcome: WaitOutcome::Waiting.into(),
        }
    }
}

fn unknown_owner(start_ts: StartTs) -> LockOwner {
    lock_owner(start_ts, Default::default(), LockMode::Exclusive)
}
