//! The current meter of a thread, and the futures that set it.
//!
//! HOT: a poll reads the monotonic clock twice and takes the meter's mutex once.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use crate::cpu::{CpuClock, Precision};
use crate::events::Events;
use crate::meter::State;
use crate::{Meter, nanos};

/// How often a long computation publishes its CPU time.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(10);

thread_local! {
    static THREAD: RefCell<Thread> =
        RefCell::new(Thread { scope: None, clock: CpuClock::new(), store_ns: 0, in_store_since: None });
}

pin_project_lite::pin_project! {
    /// A future that sets the current meter while it is polled.
    #[must_use = "futures do nothing unless polled"]
    pub struct Metered<F> {
        #[pin]
        future: F,
        // Holds the outer scope during a poll.
        scope: Option<Scope>,
        is_scoped: bool,
    }
}

impl<F> Metered<F> {
    /// Without a scope, the future runs in that of its caller.
    pub(crate) fn new(future: F, scope: Option<Scope>) -> Self {
        Self { future, is_scoped: scope.is_some(), scope }
    }
}

impl<F: Future> Future for Metered<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let _entered = this.is_scoped.then(|| Entered::new(this.scope));
        this.future.poll(cx)
    }
}

/// Counts a future for the current statement, on whichever task it runs, until the meter's next statement begins.
pub fn inherit<F>(future: F) -> Metered<F> {
    Metered::new(future, with_scope(Scope::for_task))
}

/// Counts synchronous work, and the tasks that [`inherit`] from it, as store time. Returns its result and its end.
///
/// `now` is the current time. A store times its requests anyway, so this adds no clock reads.
#[inline]
pub fn as_store<T>(now: Instant, work: impl FnOnce() -> T) -> (T, Instant) {
    let has_entered = THREAD.with_borrow_mut(|thread| thread.enter_store(now));
    let (result, ended) = (work(), Instant::now());
    if has_entered {
        THREAD.with_borrow_mut(|thread| thread.leave_store(ended));
    }
    (result, ended)
}

/// The current time for code at the very start of a metered poll, which has just read the clock.
#[inline]
pub fn poll_start() -> Instant {
    THREAD.with_borrow(|thread| if thread.scope.is_some() { thread.clock.started() } else { Instant::now() })
}

/// Runs a future without a current meter.
pub fn unmetered<F>(future: F) -> Metered<F> {
    Metered { future, scope: None, is_scoped: true }
}

/// Like [`as_store`], for work that has just ended and has started no tasks.
#[inline]
pub fn attribute_to_store(elapsed: Duration) {
    THREAD.with_borrow_mut(|thread| {
        if thread.scope.is_some() {
            thread.store_ns += nanos(elapsed);
        }
    });
}

/// Runs work that is known to block the thread, so that even a short wait is not taken for CPU time.
pub fn blocking<T>(work: impl FnOnce() -> T) -> T {
    publish(Duration::ZERO, Precision::Bounded);
    let result = work();
    publish(Duration::ZERO, Precision::Exact);
    result
}

/// Makes the CPU time of a long poll visible to other threads.
pub fn checkpoint() {
    publish(PUBLISH_INTERVAL, Precision::Bounded);
}

/// Charges the current interval if it has lasted for `elapsed_min`.
fn publish(elapsed_min: Duration, precision: Precision) {
    THREAD.with_borrow_mut(|thread| {
        if thread.scope.is_some()
            && let now = Instant::now()
            && now - thread.clock.started() >= elapsed_min
        {
            thread.charge(now, precision);
            thread.clock.start(now);
        }
    });
}

/// Charges the current interval up to `now`.
pub(crate) fn publish_at(now: Instant) {
    THREAD.with_borrow_mut(|thread| {
        if thread.scope.is_some() {
            thread.charge(now, Precision::Bounded);
            thread.clock.start(now);
        }
    });
}

#[inline]
pub(crate) fn with_scope<T>(work: impl FnOnce(&Scope) -> T) -> Option<T> {
    // A timer may be dropped while the thread's locals are being destroyed.
    THREAD.try_with(|thread| thread.borrow().scope.as_ref().map(work)).ok().flatten()
}

#[derive(Clone)]
pub(crate) struct Scope {
    pub meter: Meter,
    /// Zero for the root of the trace.
    pub parent_span: u64,
    /// The only statement to count for. An aborted worker may outlive its statement by a poll.
    statement: Option<u64>,
    is_store: bool,
}

impl Scope {
    pub(crate) fn new(meter: Meter) -> Self {
        Self { meter, parent_span: 0, statement: None, is_store: false }
    }

    fn for_task(&self) -> Self {
        Self { statement: self.statement.or_else(|| Some(self.meter.state().statement)), ..self.clone() }
    }

    /// Returns `None` if the statement is over.
    #[inline]
    pub(crate) fn with_state<T>(&self, work: impl FnOnce(&mut State) -> T) -> Option<T> {
        let mut state = self.meter.state();
        self.statement.is_none_or(|statement| statement == state.statement).then(|| work(&mut state))
    }
}

struct Thread {
    scope: Option<Scope>,
    clock: CpuClock,
    /// Elapsed time of the current interval that was attributed to the store.
    store_ns: u64,
    /// The start of the store time that `store_ns` lacks. Present while the scope is that of a store.
    in_store_since: Option<Instant>,
}

impl Thread {
    fn swap(&mut self, scope: &mut Option<Scope>) {
        let now = Instant::now();
        self.charge(now, Precision::Bounded);
        std::mem::swap(&mut self.scope, scope);
        self.in_store_since = self.scope.as_ref().is_some_and(|scope| scope.is_store).then_some(now);
        if self.scope.is_some() {
            self.clock.start(now);
        }
    }

    /// Returns false if there is no scope, or it already is that of a store.
    #[inline]
    fn enter_store(&mut self, now: Instant) -> bool {
        let Some(scope) = self.scope.as_mut().filter(|scope| !scope.is_store) else { return false };
        (scope.is_store, self.in_store_since) = (true, Some(now));
        true
    }

    fn leave_store(&mut self, now: Instant) {
        if let (Some(scope), Some(since)) = (&mut self.scope, self.in_store_since.take()) {
            scope.is_store = false;
            self.store_ns += nanos(now - since);
        }
    }

    fn charge(&mut self, now: Instant, precision: Precision) {
        let events = Events::take();
        let Some(scope) = &self.scope else { return };
        if let Some(since) = &mut self.in_store_since {
            self.store_ns += nanos(now - std::mem::replace(since, now));
        }
        let elapsed = now - self.clock.started();
        let cpu_ns = self.clock.stop(elapsed, precision);
        // The store reads from disk, so time off the CPU is deducted from its part first.
        let outside_ns = nanos(elapsed).saturating_sub(std::mem::take(&mut self.store_ns));
        let sql_ns = cpu_ns.min(outside_ns);
        scope.with_state(|state| {
            state.usage.sql_cpu_ns += sql_ns;
            state.usage.store_cpu_ns += cpu_ns - sql_ns;
            events.add_to(&mut state.usage);
        });
    }
}

/// Restores the outer scope, also after a panic.
struct Entered<'a>(&'a mut Option<Scope>);

impl<'a> Entered<'a> {
    fn new(scope: &'a mut Option<Scope>) -> Self {
        THREAD.with_borrow_mut(|thread| thread.swap(scope));
        Self(scope)
    }
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        THREAD.with_borrow_mut(|thread| thread.swap(self.0));
    }
}
