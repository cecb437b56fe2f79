//! Latches: one command at a time per key, from its snapshot until its writes are visible.
//!
//! A latch stands for the 64-bit hash of a key and exists while it is held, so a command with many keys keeps only the
//! commands for the same keys waiting. A command takes its latches in ascending order, so two commands never wait for
//! each other in a circle; latches are fair. The guard travels with the writes (see `replication`), so a caller that
//! hangs up does not open the latch before the writes are visible.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::{hash::BuildHasher, sync::Arc};

use foldhash::quality::FixedState;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::oneshot;

/// A table that has grown beyond this for a large command gives its memory back when it is empty.
const CAPACITY_KEPT: usize = 64 * 1024;

/// The latches that are held, each with the commands that wait for it.
type Table = HashMap<u64, VecDeque<oneshot::Sender<LatchGuard>>, foldhash::fast::FixedState>;

pub(crate) struct Latches(Arc<Mutex<Table>>);

/// Holds the latches of one command.
#[derive(Default)]
pub(crate) struct LatchGuard {
    table: Option<Arc<Mutex<Table>>>,
    held: SmallVec<[u64; 4]>,
}

impl Latches {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    /// Takes the latches of engine keys.
    pub(crate) async fn acquire<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> LatchGuard {
        let mut wanted: SmallVec<[u64; 4]> = keys.map(|key| FixedState::default().hash_one(key)).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let mut guard =
            LatchGuard { table: Some(self.0.clone()), held: SmallVec::with_capacity(wanted.len()) };
        while let Some(turn) = self.take_free(&wanted[guard.held.len()..], &mut guard) {
            let (_span, started) =
                (tidewater_meter::Span::start("store.latch_wait"), tokio::time::Instant::now());
            // A holder drops no sender whose receiver waits.
            let mut passed = turn.await.expect("a latch is passed on");
            guard.held.append(&mut passed.held);
            metrics::histogram!("tidewater_kv_latch_wait_duration_seconds").record(started.elapsed());
        }
        guard
    }

    /// Takes latches up to the first that is held, and queues for that one.
    fn take_free(&self, wanted: &[u64], guard: &mut LatchGuard) -> Option<oneshot::Receiver<LatchGuard>> {
        let mut table = self.0.lock();
        for latch in wanted {
            match table.entry(*latch) {
                Entry::Vacant(free) => {
                    free.insert(VecDeque::new());
                }
                Entry::Occupied(mut held) => {
                    let (pass, turn) = oneshot::channel();
                    held.get_mut().push_back(pass);
                    return Some(turn);
                }
            }
            guard.held.push(*latch);
        }
        None
    }
}

impl Drop for LatchGuard {
    fn drop(&mut self) {
        let Some(shared) = self.table.as_ref().filter(|_| !self.held.is_empty()) else { return };
        let mut successors = Vec::new();
        let mut table = shared.lock();
        for latch in &self.held {
            let Entry::Occupied(mut held) = table.entry(*latch) else {
                unreachable!("a held latch is in the table")
            };
            match std::iter::from_fn(|| held.get_mut().pop_front()).find(|waiter| !waiter.is_closed()) {
                Some(waiter) => successors.push((waiter, *latch)),
                None => drop(held.remove()),
            }
        }
        if table.is_empty() {
            table.shrink_to(CAPACITY_KEPT);
        }
        drop(table);
        for (waiter, latch) in successors {
            // If the waiter has left just now, the guard is dropped and passes the latch on.
            let _ =
                waiter.send(LatchGuard { table: Some(shared.clone()), held: [latch].into_iter().collect() });
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_key_is_held_by_one_command_at_a_time() {
        let latches = Latches::new();
        let (a, b) = (&b"a"[..], &b"b"[..]);
        let first = latches.acquire([a, a].into_iter()).await;
        assert!(latches.acquire([a, b].into_iter()).now_or_never().is_none());
        // The one that gave up holds nothing.
        let other = latches.acquire([b].into_iter()).now_or_never().unwrap();
        drop((first, other));
        assert!(latches.acquire([a, b].into_iter()).now_or_never().is_some());
    }

    #[tokio::test]
    async fn a_latch_goes_to_the_first_waiter_that_stays() {
        let latches = Latches::new();
        let acquire = || Box::pin(latches.acquire([&b"a"[..]].into_iter()));
        let holder = acquire().await;
        let mut waiters = [acquire(), acquire(), acquire()];
        assert!(waiters.iter_mut().all(|waiter| waiter.now_or_never().is_none()));
        let [first, second, mut third] = waiters;
        drop(holder);
        // It leaves with the latch on its way to it.
        drop(first);
        assert!((&mut third).now_or_never().is_none());
        drop(second.now_or_never().unwrap());
        drop(third.now_or_never().unwrap());
        assert!(latches.0.lock().is_empty());
    }

    #[tokio::test]
    async fn many_keys_leave_other_keys_free() {
        let latches = Latches::new();
        let keys: Vec<_> = (0..20_000_u32).map(u32::to_be_bytes).collect();
        let (large, others) = keys.split_at(10_000);
        let _held = latches.acquire(large.iter().map(|key| &key[..])).await;
        assert!(latches.acquire(others.iter().map(|key| &key[..])).now_or_never().is_some());
    }
}
