//! The wait queues of pessimistic locks.
//!
//! A request joins the queue of a key before it releases its latches, so it misses no release. It is blocked by the
//! holders whose mode conflicts with its own or, if there are none, by the first conflicting waiter ahead of it. These
//! are its edges in the wait-for graph. A waiter without blockers is woken, and keeps its place until it has the lock.
//! Consecutive shared requests therefore proceed together, and a stream of them cannot starve an exclusive request.
//!
//! A request that [ranges](crate::range_locks) or intentions block waits for their transactions, until one of them
//! releases something, and then checks again. A request for a range waits at the first key that blocks it.
//!
//! Fair requests queue in order of arrival, except that upgrades go first. Other requests rejoin after every conflict,
//! so among them the oldest transaction goes first, as in TiKV.
//!
//! A request returns after a short time, so that its client can check whether the holder is alive. Meanwhile its place
//! is *parked*. When an edge would close a cycle, the lightest waiter of the cycle fails.

mod history;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use parking_lot::Mutex;
use smallvec::SmallVec;
use tidewater_codec::StartTs;
use tidewater_meter::{RequestTag, current_tag};
use tidewater_proto::diagnosticspb::{LockOwner, LockWait};
use tidewater_types::clock::WallClock;
use tokio::{
    sync::{Notify, mpsc},
    time::{Duration, Instant},
};

use crate::{
    deadlock::{WaitEdge, WaitGraph},
    detector::WaitEvent,
    error::CommandError,
    mvcc::DataKey,
    pessimistic::PessimisticLocks,
    range_locks::{self, Span},
    shared_locks::SharedLocks,
};
use history::History;

/// How long a place is kept for a client that is expected to repeat its request. It first checks on the holder,
/// which can mean waiting for the latches of a large commit.
const PARKING_TIME: Duration = Duration::from_secs(3);

pub(crate) struct LockWaits {
    /// The number of tickets. Commands that change locks look at the queues only when there are any.
    tickets: AtomicUsize,
    shared: Arc<SharedLocks>,
    state: Mutex<State>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LockMode {
    Shared,
    Exclusive,
}

/// A transaction that asks for a lock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Requester {
    pub start_ts: StartTs,
    pub mode: LockMode,
    /// Its weight in deadlocks if the request is fair.
    pub fair_weight: Option<u64>,
    /// The key does not exist, so requests for ranges do not queue behind this one.
    pub is_insert: bool,
    /// It holds a range that contains the key, so the other waiters wait for it anyway.
    pub goes_first: bool,
}

/// A place in a queue, which is given up when the ticket is dropped.
pub(crate) struct Ticket {
    waits: Arc<LockWaits>,
    key: DataKey,
    /// Also identifies the waiter.
    signal: Arc<Notify>,
}

/// Why a wait ended.
#[derive(Debug, Clone)]
pub(crate) enum Wake {
    TryAgain,
    Deadlock(Box<CommandError>),
    /// The transaction has rolled the key back.
    Cancelled,
}

struct State {
    locks: Arc<PessimisticLocks>,
    edges: Edges,
    queues: BTreeMap<DataKey, Queue>,
}

#[derive(Default)]
struct Queue {
    /// The holder of the exclusive lock.
    exclusive: Option<StartTs>,
    waiters: Vec<Waiter>,
}

struct Waiter {
    requester: Requester,
    /// Its edges in the graph.
    blockers: Blockers,
    /// The transactions whose ranges or intentions blocked its last attempt.
    range_holders: Blockers,
    since: Instant,
    since_unix_us: i64,
    tag: RequestTag,
    first_blocker: Option<LockOwner>,
    signal: Arc<Notify>,
    is_parked: bool,
    /// Once set, the waiter neither blocks nor is blocked.
    failure: Option<Wake>,
}

type Blockers = SmallVec<[StartTs; 2]>;

impl LockWaits {
    pub(crate) fn new(locks: Arc<PessimisticLocks>, clock: Arc<dyn WallClock>) -> Self {
        let shared = locks.shared.clone();
        let edges = Edges { history: History::new(clock), graph: WaitGraph::default(), listener: None };
        Self {
            tickets: AtomicUsize::new(0),
            shared,
            state: Mutex::new(State { locks, edges, queues: BTreeMap::new() }),
        }
    }

    /// Reports every wait to `listener` from now on.
    pub(crate) fn listen(&self, listener: mpsc::UnboundedSender<WaitEvent>) {
        self.state.lock().edges.listener = Some(listener);
    }

    /// Fails a waiter whose edge closes a cycle across stores. `waits` describes the edges of `chain`.
    pub(crate) fn break_circle(&self, edge: WaitEdge, mut chain: Vec<WaitEdge>, mut waits: Vec<LockWait>) {
        chain.push(edge.clone());
        let mut state = self.state.lock();
        waits.push(state.describe(&edge));
        state.fail(&edge, chain, waits, |waiter| waiter.blockers.contains(&edge.holder));
    }

    /// The first waiter that a request must not overtake.
    pub(crate) fn waiter_ahead(&self, key: &DataKey, requester: Requester) -> Option<StartTs> {
        if self.is_idle() {
            return None;
        }
        self.state.lock().queues.get(key)?.waiter_ahead(requester)
    }

    /// The first key of a span that has a waiter which a request for the span must not overtake.
    pub(crate) fn first_queued(&self, span: &Span, requester: Requester) -> Option<DataKey> {
        if self.is_idle() {
            return None;
        }
        let (state, start_ts) = (self.state.lock(), requester.start_ts);
        let must_queue = |(key, queue): &(&DataKey, &Queue)| {
            queue.conflicts_ahead(requester).any(|other| !other.is_insert)
                && queue.exclusive != Some(start_ts)
                && !self.sharers(key).contains(&start_ts)
                && state.locks.ranges.hold_on(key, start_ts).is_none()
        };
        state.queues.range(span.clone()).find(must_queue).map(|(key, _)| key.clone())
    }

    /// Queues a request, at the place of its previous ticket or its parked place if it has one.
    pub(crate) fn enter(
        self: &Arc<Self>,
        key: DataKey,
        requester: Requester,
        exclusive: Option<StartTs>,
        previous: Option<Ticket>,
        range_holders: &dyn Fn() -> range_locks::Blockers,
    ) -> Ticket {
        let previous = previous.filter(|ticket| ticket.key == key);
        // Counted before the holders are read, because shared locks and ranges are released without latches.
        self.tickets.fetch_add(1, Ordering::SeqCst);
        let ticket = Ticket { waits: self.clone(), key, signal: Arc::default() };
        let mut state = self.state.lock();
        let range_holders: Blockers = range_holders().iter().map(|holder| holder.start_ts).collect();
        let State { edges, queues, .. } = &mut *state;
        let queue = queues.entry(ticket.key.clone()).or_default();
        queue.exclusive = exclusive;
        let is_resumed = |waiter: &&mut Waiter| match &previous {
            Some(previous) => previous.is_for(waiter),
            None => waiter.is_parked && waiter.requester.start_ts == requester.start_ts,
        };
        if let Some(waiter) = queue.waiters.iter_mut().find(is_resumed) {
            // The edges are added again below, which repeats their report to the cluster's detector.
            waiter.retain_blockers(edges, &ticket.key, &[]);
            (waiter.requester, waiter.signal, waiter.is_parked) = (requester, ticket.signal.clone(), false);
            waiter.range_holders = range_holders;
        } else {
            let is_upgrade = requester.goes_first || self.sharers(&ticket.key).contains(&requester.start_ts);
            let place = if is_upgrade { 0 } else { queue.place_for(requester) };
            let waiter = Waiter {
                requester,
                blockers: Blockers::new(),
                range_holders,
                since: Instant::now(),
                since_unix_us: edges.history.now_unix_us(),
                tag: current_tag().unwrap_or_default(),
                first_blocker: None,
                signal: ticket.signal.clone(),
                is_parked: false,
                failure: None,
            };
            queue.waiters.insert(place, waiter);
        }
        state.note_range_conflicts(&ticket.key, requester.start_ts);
        state.refresh(&ticket.key, &self.sharers(&ticket.key));
        state.note_first_blocker(&ticket.key, requester.start_ts);
        // Dropping the previous ticket takes the mutex.
        drop(state);
        ticket
    }

    /// Exclusive locks were taken.
    pub(crate) fn acquired(&self, locks: &[(DataKey, StartTs)]) {
        for (key, holder) in locks {
            self.update(key, |queue, _| queue.exclusive = Some(*holder));
        }
    }

    /// Exclusive locks were released.
    pub(crate) fn released(&self, keys: &[DataKey]) {
        for key in keys {
            self.update(key, |queue, _| queue.exclusive = None);
        }
    }

    /// Shared locks were taken or released.
    pub(crate) fn reshared(&self, keys: &[DataKey]) {
        for key in keys {
            self.update(key, |_, _| ());
        }
    }

    /// Removes the requests of a transaction that no longer wants these keys.
    pub(crate) fn cancel(&self, keys: &[DataKey], start_ts: StartTs) {
        for key in keys {
            self.update(key, |queue, edges| {
                queue.remove(edges, key, |waiter| waiter.requester.start_ts == start_ts)
            });
        }
    }

    /// Removes the places that a transaction has parked, because it will not repeat those requests.
    pub(crate) fn cancel_parked(&self, start_ts: StartTs) {
        let is_own = |waiter: &Waiter| waiter.is_parked && waiter.requester.start_ts == start_ts;
        for key in self.keys_with(&is_own) {
            self.update(&key, |queue, edges| queue.remove(edges, &key, is_own));
        }
    }

    /// A transaction has released ranges or intentions.
    pub(crate) fn unblock(&self, holder: StartTs) {
        for key in self.keys_with(&|waiter| waiter.range_holders.contains(&holder)) {
            self.update(&key, |queue, _| {
                queue
                    .waiters
                    .iter_mut()
                    .for_each(|waiter| waiter.range_holders.retain(|other| *other != holder));
            });
        }
    }

    /// Wakes all waiters of a range, so that they notice that their region has changed.
    pub(crate) fn wake_range(&self, lower: &DataKey, upper: &DataKey) {
        let state = self.state.lock();
        let queues = state.queues.iter().filter(|(key, _)| (lower..upper).contains(key));
        queues.flat_map(|(_, queue)| &queue.waiters).for_each(|waiter| waiter.signal.notify_one());
    }

    /// Who waits for whom, and for how long, in key order.
    pub(crate) fn waiting(&self) -> Vec<(WaitEdge, Duration)> {
        let state = self.state.lock();
        let waiters = state
            .queues
            .iter()
            .flat_map(|(key, queue)| queue.waiters.iter().map(move |waiter| (key, waiter)));
        waiters
            .flat_map(|(key, waiter)| {
                waiter.blockers.iter().map(move |holder| (waiter.edge(key, *holder), waiter.since.elapsed()))
            })
            .collect()
    }

    /// The number of blocked requests.
    pub(crate) fn count(&self) -> usize {
        let state = self.state.lock();
        state
            .queues
            .values()
            .flat_map(|queue| &queue.waiters)
            .filter(|waiter| !waiter.blockers.is_empty())
            .count()
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.tickets.load(Ordering::SeqCst) == 0
    }

    fn keys_with(&self, is_wanted: &dyn Fn(&Waiter) -> bool) -> Vec<DataKey> {
        if self.is_idle() {
            return Vec::new();
        }
        let state = self.state.lock();
        let queues = state.queues.iter().filter(|(_, queue)| queue.waiters.iter().any(is_wanted));
        queues.map(|(key, _)| key.clone()).collect()
    }

    fn sharers(&self, key: &DataKey) -> Vec<StartTs> {
        self.shared.holders(key).iter().map(|holder| holder.start_ts).collect()
    }

    fn update(&self, key: &DataKey, change: impl FnOnce(&mut Queue, &mut Edges)) {
        if self.is_idle() {
            return;
        }
        let state = &mut *self.state.lock();
        if let Some(queue) = state.queues.get_mut(key) {
            change(queue, &mut state.edges);
            state.refresh(key, &self.sharers(key));
        }
    }
}

impl Ticket {
    pub(crate) async fn wait(&self) -> Wake {
        self.signal.notified().await;
        self.with_waiter(|waiter| waiter.failure.clone().unwrap_or(Wake::TryAgain)).unwrap_or(Wake::Cancelled)
    }

    /// Keeps the place for the transaction's next request.
    pub(crate) fn park(self) {
        self.with_waiter(|waiter| waiter.is_parked = true);
        tokio::spawn(async move {
            tokio::time::sleep(PARKING_TIME).await;
            drop(self);
        });
    }

    fn with_waiter<T>(&self, work: impl FnOnce(&mut Waiter) -> T) -> Option<T> {
        let mut state = self.waits.state.lock();
        state.queues.get_mut(&self.key)?.waiters.iter_mut().find(|waiter| self.is_for(waiter)).map(work)
    }

    fn is_for(&self, waiter: &Waiter) -> bool {
        Arc::ptr_eq(&self.signal, &waiter.signal)
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.waits
            .update(&self.key, |queue, edges| queue.remove(edges, &self.key, |waiter| self.is_for(waiter)));
        self.waits.tickets.fetch_sub(1, Ordering::SeqCst);
    }
}

impl State {
    /// Brings the edges of a queue up to date and wakes the waiters that have none.
    fn refresh(&mut self, key: &DataKey, sharers: &[StartTs]) {
        while let Some(queue) = self.queues.get_mut(key) {
            let Err(mut cycle) = queue.refresh(&mut self.edges, key, sharers) else {
                if queue.waiters.is_empty() {
                    self.queues.remove(key);
                }
                return;
            };
            // Among equals the victim is the waiter that closed the cycle, which is the last.
            let victim = (0..cycle.len()).rev().min_by_key(|at| self.weight(&cycle[*at])).unwrap_or(0);
            cycle.rotate_left(victim + 1);
            let edge = cycle[cycle.len() - 1].clone();
            let waits = cycle.iter().map(|edge| self.describe(edge)).collect();
            self.fail(&edge, cycle, waits, |_| true);
        }
    }

    fn weight(&self, edge: &WaitEdge) -> Option<u64> {
        let queue = self.queues.get(&DataKey::from_raw(edge.key.as_bytes()))?;
        queue.waiters.iter().find(|waiter| waiter.requester.start_ts == edge.waiter)?.requester.fair_weight
    }

    /// Fails the waiter of `edge`, which is the last edge of the cycle.
    fn fail(
        &mut self,
        edge: &WaitEdge,
        cycle: Vec<WaitEdge>,
        waits: Vec<LockWait>,
        applies: impl Fn(&Waiter) -> bool,
    ) {
        let key = DataKey::from_raw(edge.key.as_bytes());
        // The key by which the cycle reaches the victim.
        let deadlock_key = cycle.iter().nth_back(1).unwrap_or(edge).key.clone();
        let error = CommandError::Deadlock {
            key: edge.key.clone(),
            lock_ts: edge.holder,
            deadlock_key,
            wait_chain: cycle,
        };
        let mut has_victim = false;
        for waiter in self.queues.get_mut(&key).into_iter().flat_map(|queue| &mut queue.waiters) {
            if waiter.requester.start_ts == edge.waiter && applies(waiter) {
                waiter.retain_blockers(&mut self.edges, &key, &[]);
                waiter.failure = Some(Wake::Deadlock(Box::new(error.clone())));
                waiter.signal.notify_one();
                has_victim = true;
            }
        }
        if has_victim {
            self.edges.history.record_deadlock(waits);
        }
    }
}

impl Queue {
    /// Stops at an edge that would close a cycle, and returns the cycle with that edge last.
    fn refresh(
        &mut self,
        edges: &mut Edges,
        key: &DataKey,
        sharers: &[StartTs],
    ) -> Result<(), Vec<WaitEdge>> {
        // A repeated request that got its lock at once has not resumed its place.
        let exclusive = self.exclusive;
        self.remove(edges, key, |waiter| waiter.is_parked && waiter.requester.is_granted(exclusive, sharers));
        let blockers: Vec<_> = self.waiters.iter().map(|waiter| self.blockers(waiter, sharers)).collect();
        // Outdated edges go first, or they could form a cycle with new ones.
        for (waiter, blockers) in self.waiters.iter_mut().zip(&blockers) {
            waiter.retain_blockers(edges, key, blockers);
        }
        for (waiter, blockers) in self.waiters.iter_mut().zip(blockers) {
            if blockers.is_empty() {
                waiter.signal.notify_one();
            }
            if waiter.blockers.len() == blockers.len() {
                continue;
            }
            for holder in blockers {
                if !waiter.blockers.contains(&holder) {
                    let edge = waiter.edge(key, holder);
                    edges.begin(&edge).map_err(|chain| [chain, vec![edge]].concat())?;
                    waiter.blockers.push(holder);
                }
            }
        }
        Ok(())
    }

    fn blockers(&self, waiter: &Waiter, sharers: &[StartTs]) -> Blockers {
        let requester = waiter.requester;
        if waiter.failure.is_some() {
            return Blockers::new();
        }
        if requester.is_granted(self.exclusive, sharers) {
            return waiter.range_holders.clone();
        }
        let mut blockers: Blockers = self.exclusive.into_iter().collect();
        if blockers.is_empty() && requester.mode == LockMode::Exclusive {
            blockers.extend(sharers.iter().copied().filter(|holder| *holder != requester.start_ts));
        }
        for holder in &waiter.range_holders {
            if !blockers.contains(holder) {
                blockers.push(*holder);
            }
        }
        if blockers.is_empty() && !requester.goes_first && !sharers.contains(&requester.start_ts) {
            blockers.extend(self.waiter_ahead(requester));
        }
        blockers
    }

    fn waiter_ahead(&self, requester: Requester) -> Option<StartTs> {
        self.conflicts_ahead(requester).next().map(|other| other.start_ts)
    }

    fn conflicts_ahead(&self, requester: Requester) -> impl Iterator<Item = Requester> {
        let waiting =
            self.waiters.iter().filter(|waiter| waiter.failure.is_none()).map(|waiter| waiter.requester);
        let ahead = waiting.take_while(move |other| other.start_ts != requester.start_ts);
        ahead.filter(move |other| [other.mode, requester.mode].contains(&LockMode::Exclusive))
    }

    fn place_for(&self, requester: Requester) -> usize {
        let yields = |other: Requester| {
            requester.fair_weight.or(other.fair_weight).is_none() && other.start_ts > requester.start_ts
        };
        self.waiters.iter().position(|waiter| yields(waiter.requester)).unwrap_or(self.waiters.len())
    }

    fn remove(&mut self, edges: &mut Edges, key: &DataKey, leaves: impl Fn(&Waiter) -> bool) {
        for mut waiter in self.waiters.extract_if(.., |waiter| leaves(waiter)) {
            edges.history.record_wait(key, &waiter);
            waiter.retain_blockers(edges, key, &[]);
            waiter.signal.notify_one();
        }
    }
}

impl Requester {
    pub(crate) fn new(start_ts: StartTs, mode: LockMode, fair_weight: Option<u64>) -> Self {
        Self { start_ts, mode, fair_weight, is_insert: false, goes_first: false }
    }

    fn is_granted(self, exclusive: Option<StartTs>, sharers: &[StartTs]) -> bool {
        match exclusive {
            Some(holder) => holder == self.start_ts,
            None => self.mode == LockMode::Shared && sharers.contains(&self.start_ts),
        }
    }
}

impl Waiter {
    fn edge(&self, key: &DataKey, holder: StartTs) -> WaitEdge {
        WaitEdge { waiter: self.requester.start_ts, holder, key: key.raw() }
    }

    fn retain_blockers(&mut self, edges: &mut Edges, key: &DataKey, kept: &[StartTs]) {
        if self.blockers[..] == *kept {
            return;
        }
        for holder in std::mem::take(&mut self.blockers) {
            if kept.contains(&holder) {
                self.blockers.push(holder)
            } else {
                edges.end(&self.edge(key, holder))
            }
        }
    }
}

/// Who waits for whom.
struct Edges {
    history: History,
    graph: WaitGraph,
    /// Whom to tell of waits; nobody where one store sees them all.
    listener: Option<mpsc::UnboundedSender<WaitEvent>>,
}

impl Edges {
    fn begin(&mut self, edge: &WaitEdge) -> Result<(), Vec<WaitEdge>> {
        self.graph.add(edge)?;
        self.tell(|| WaitEvent::Begun(edge.clone()));
        Ok(())
    }

    fn end(&mut self, edge: &WaitEdge) {
        self.graph.remove(edge);
        self.tell(|| WaitEvent::Ended(edge.clone()));
    }

    fn tell(&self, event: impl FnOnce() -> WaitEvent) {
        if let Some(listener) = &self.listener {
            // The listener ends with the node.
            let _ = listener.send(event());
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn waits() -> Arc<LockWaits> {
        let locks = PessimisticLocks::open(Arc::default(), None, Default::default());
        Arc::new(LockWaits::new(locks, Arc::new(tidewater_types::clock::SystemClock)))
    }

    fn enter(
        waits: &Arc<LockWaits>,
        key: &[u8],
        waiter: u64,
        holder: u64,
        fair_weight: Option<u64>,
    ) -> Ticket {
        let requester = Requester::new(StartTs::new(waiter), LockMode::Exclusive, fair_weight);
        waits.enter(DataKey::from_raw(key), requester, Some(StartTs::new(holder)), None, &Default::default)
    }

    fn is_woken(ticket: &Ticket) -> bool {
        ticket.wait().now_or_never().is_some()
    }

    #[test]
    fn fair_requests_go_by_arrival_and_others_by_age() {
        for weight in [None, Some(0)] {
            let waits = waits();
            let [young, old] = [30, 20].map(|ts| enter(&waits, b"k", ts, 1, weight));
            let (first, second) = if weight.is_some() { (young, old) } else { (old, young) };
            assert!(!is_woken(&first));
            waits.released(&[DataKey::from_raw(b"k")]);
            assert!(is_woken(&first) && !is_woken(&second));
            drop(first);
            assert!(is_woken(&second));
            drop(second);
            let state = waits.state.lock();
            assert!(waits.is_idle() && state.queues.is_empty() && state.edges.graph.is_empty());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_parked_place_is_resumed_or_expires() {
        let waits = waits();
        let [first, second] = [20, 30].map(|ts| enter(&waits, b"k", ts, 1, Some(0)));
        first.park();
        let first = enter(&waits, b"k", 20, 1, Some(0));
        tokio::time::sleep(PARKING_TIME * 2).await;
        waits.released(&[DataKey::from_raw(b"k")]);
        assert!(is_woken(&first) && !is_woken(&second));
        first.park();
        assert!(matches!(second.wait().await, Wake::TryAgain));
    }

    #[tokio::test]
    async fn a_cycle_closed_by_a_new_holder_fails_the_lightest_waiter() {
        for (weights, victim) in [([1, 1], 0), ([1, 2], 0), ([2, 1], 1)] {
            let waits = waits();
            let tickets =
                [enter(&waits, b"a", 20, 1, Some(weights[0])), enter(&waits, b"b", 30, 20, Some(weights[1]))];
            waits.acquired(&[(DataKey::from_raw(b"a"), StartTs::new(30))]);
            assert!(matches!(tickets[victim].wait().await, Wake::Deadlock(_)));
            assert!(!is_woken(&tickets[1 - victim]));
        }
    }
}
