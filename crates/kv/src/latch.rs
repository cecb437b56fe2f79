//! Latches: one command at a time per key, from its snapshot until its writes are visible.
//!
//! A latch stands for the 64-bit hash of a key and exists while it is held, so a command with many keys keeps only the
//! commands for the same keys waiting. A command takes its latches in ascending order, so two commands never wait for
//! each other in a circle; latches are fair. The guard travels with the writes (see `replication`), so a caller that
//! hangs up does not open the latch before the writes are visible.
//!
//! A *span* latch covers a range of keys with one entry. Hashes do not tell which commands have keys in it. So it keeps
//! new commands out of the range, and then waits until all that came earlier have finished.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::{hash::BuildHasher, ops::Range, sync::Arc};

use foldhash::quality::FixedState;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::oneshot;

/// A table that has grown beyond this for a large command gives its memory back when it is empty.
const CAPACITY_KEPT: usize = 64 * 1024;

/// The holder of a span has a sorted run in memory, so this bounds the memory of all large commits in a store.
const SPANS_MAX: usize = 4;

pub(crate) struct Latches(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    /// The latches that are held, each with the commands that wait for it.
    keys: HashMap<u64, VecDeque<oneshot::Sender<LatchGuard>>, foldhash::fast::FixedState>,
    /// The number of commands that hold latches of keys, or wait for them.
    commands: usize,
    /// In the order of their numbers.
    spans: Vec<Span>,
    last_span: u64,
}

struct Span {
    number: u64,
    keys: Range<Vec<u8>>,
    /// The commands that came before the span and have not finished.
    earlier: usize,
    /// Dropping a sender wakes its receiver: this one when there are no earlier commands, the others with the span.
    drained: Option<oneshot::Sender<()>>,
    waiters: Vec<oneshot::Sender<()>>,
}

/// How a guard is counted in the table.
#[derive(Default, Clone, Copy)]
enum Role {
    #[default]
    None,
    /// A command that came after the span with this number.
    Command(u64),
    Span(u64),
}

/// Holds the latches of one command.
#[derive(Default)]
pub(crate) struct LatchGuard {
    table: Option<Arc<Mutex<Table>>>,
    held: SmallVec<[u64; 4]>,
    role: Role,
}

impl Latches {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    /// Takes the latches of engine keys.
    pub(crate) async fn acquire<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) -> LatchGuard {
        let keys: SmallVec<[&[u8]; 8]> = keys.collect();
        let mut wanted: SmallVec<[u64; 4]> =
            keys.iter().map(|key| FixedState::default().hash_one(key)).collect();
        wanted.sort_unstable();
        wanted.dedup();
        let held = SmallVec::with_capacity(wanted.len());
        let mut guard = LatchGuard { table: Some(self.0.clone()), held, role: Role::None };
        while let Some(turn) = self.take_free(&keys, &wanted[guard.held.len()..], &mut guard) {
            let (_span, started) =
                (tidewater_meter::Span::start("store.latch_wait"), tokio::time::Instant::now());
            match turn {
                // A holder drops no sender whose receiver waits.
                Turn::Key(turn) => guard.held.append(&mut turn.await.expect("a latch is passed on").held),
                Turn::Span(released) => drop(released.await),
            }
            metrics::histogram!("tidewater_kv_latch_wait_duration_seconds").record(started.elapsed());
        }
        guard
    }

    /// Takes the latches of all engine keys in a range.
    pub(crate) async fn acquire_span(&self, keys: Range<Vec<u8>>) -> LatchGuard {
        let (number, drained) = loop {
            let released = match self.0.lock().add_span(&keys) {
                Ok(added) => break added,
                Err(released) => released,
            };
            let _ = released.await;
        };
        let guard =
            LatchGuard { table: Some(self.0.clone()), held: SmallVec::new(), role: Role::Span(number) };
        let _ = drained.await;
        guard
    }

    /// Takes latches up to the first that is held, and queues for that one.
    fn take_free(&self, keys: &[&[u8]], wanted: &[u64], guard: &mut LatchGuard) -> Option<Turn> {
        let mut table = self.0.lock();
        if let Role::None = guard.role {
            if let Some(span) = table.spans.iter_mut().find(|span| keys.iter().any(|key| span.contains(key)))
            {
                return Some(Turn::Span(span.wait()));
            }
            table.commands += 1;
            guard.role = Role::Command(table.last_span);
        }
        for latch in wanted {
            match table.keys.entry(*latch) {
                Entry::Vacant(free) => {
                    free.insert(VecDeque::new());
                }
                Entry::Occupied(mut held) => {
                    let (pass, turn) = oneshot::channel();
                    held.get_mut().push_back(pass);
                    return Some(Turn::Key(turn));
                }
            }
            guard.held.push(*latch);
        }
        None
    }
}

/// What a command waits for.
enum Turn {
    Key(oneshot::Receiver<LatchGuard>),
    Span(oneshot::Receiver<()>),
}

impl Table {
    /// Returns the new span's number and its signal that earlier commands have finished, or else what to wait for.
    fn add_span(
        &mut self,
        keys: &Range<Vec<u8>>,
    ) -> Result<(u64, oneshot::Receiver<()>), oneshot::Receiver<()>> {
        let is_full = self.spans.len() >= SPANS_MAX;
        let overlaps = |span: &Span| span.keys.start < keys.end && keys.start < span.keys.end;
        if let Some(span) = self.spans.iter_mut().find(|span| is_full || overlaps(span)) {
            return Err(span.wait());
        }
        self.last_span += 1;
        let ((sender, receiver), earlier) = (oneshot::channel(), self.commands);
        let drained = (earlier > 0).then_some(sender);
        self.spans.push(Span {
            number: self.last_span,
            keys: keys.clone(),
            earlier,
            drained,
            waiters: Vec::new(),
        });
        Ok((self.last_span, receiver))
    }

    fn leave(&mut self, role: Role) {
        match role {
            Role::None => {}
            Role::Span(number) => self.spans.retain(|span| span.number != number),
            Role::Command(last_span) => {
                self.commands -= 1;
                for span in self.spans.iter_mut().filter(|span| span.number > last_span) {
                    span.earlier -= 1;
                    span.drained.take_if(|_| span.earlier == 0);
                }
            }
        }
    }
}

impl Span {
    fn contains(&self, key: &[u8]) -> bool {
        (&self.keys.start[..]..&self.keys.end[..]).contains(&key)
    }

    fn wait(&mut self) -> oneshot::Receiver<()> {
        let (sender, released) = oneshot::channel();
        self.waiters.push(sender);
        released
    }
}

impl Drop for LatchGuard {
    fn drop(&mut self) {
        let is_in_table = !self.held.is_empty() || !matches!(self.role, Role::None);
        let Some(shared) = self.table.as_ref().filter(|_| is_in_table) else { return };
        let mut successors = Vec::new();
        let mut table = shared.lock();
        table.leave(self.role);
        for latch in &self.held {
            let Entry::Occupied(mut held) = table.keys.entry(*latch) else {
                unreachable!("a held latch is in the table")
            };
            match std::iter::from_fn(|| held.get_mut().pop_front()).find(|waiter| !waiter.is_closed()) {
                Some(waiter) => successors.push((waiter, *latch)),
                None => drop(held.remove()),
            }
        }
        if table.keys.is_empty() {
            table.keys.shrink_to(CAPACITY_KEPT);
        }
        drop(table);
        for (waiter, latch) in successors {
            // If the waiter has left just now, the guard is dropped and passes the latch on.
            let held = [latch].into_iter().collect();
            let _ = waiter.send(LatchGuard { table: Some(shared.clone()), held, role: Role::None });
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
        assert!(latches.0.lock().keys.is_empty());
    }

    #[tokio::test]
    async fn a_span_waits_for_earlier_commands_and_keeps_later_ones_out() {
        let latches = Latches::new();
        let key = |key: &'static [u8]| Box::pin(latches.acquire([key].into_iter()));
        let span = |start: &[u8], end: &[u8]| Box::pin(latches.acquire_span(start.to_vec()..end.to_vec()));
        let earlier = key(b"c").await;
        let mut wanted = span(b"b", b"d");
        assert!((&mut wanted).now_or_never().is_none());
        let (mut inside, mut overlapping, outside) = (key(b"b"), span(b"a", b"c"), key(b"d").await);
        drop(earlier);
        let held = wanted.now_or_never().unwrap();
        drop(outside);
        assert!((&mut inside).now_or_never().is_none() && (&mut overlapping).now_or_never().is_none());
        drop(held);
        drop(inside.now_or_never().unwrap());
        drop(overlapping.now_or_never().unwrap());
        let table = latches.0.lock();
        assert!(table.spans.is_empty() && table.commands == 0);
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
