//! A session's meter, and the functions that record into the current one.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::scope::{Scope, publish_at, with_scope};
use crate::span::Collector;
use crate::{CpuByStore, Governor, Metered, Span, SpanRecord, TableRead, Trace, Usage, nanos};

/// Further tables and indexes of a statement count only in its totals.
const TABLE_READS_MAX: usize = 256;

/// Measures one statement at a time. Clones share the counters.
#[derive(Debug, Clone, Default)]
pub struct Meter(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Lets untraced statements skip the mutex.
    is_traced: AtomicBool,
    /// The same for statements without a governor.
    is_governed: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    /// The number of statements begun.
    pub statement: u64,
    pub usage: Usage,
    pub collector: Option<Box<Collector>>,
    pub governor: Option<Arc<dyn Governor>>,
    tag: RequestTag,
    reads: Vec<TableRead>,
    stores: CpuByStore,
}

impl Drop for State {
    fn drop(&mut self) {
        if let Some(governor) = &self.governor {
            governor.finish(&self.usage);
        }
    }
}

impl Meter {
    /// Makes this meter current while `future` is polled.
    pub fn run<F: Future>(&self, future: F) -> Metered<F> {
        self.clone().into_run(future)
    }

    /// Like [`Self::run`], for a caller that already has a clone.
    pub fn into_run<F: Future>(self, future: F) -> Metered<F> {
        Metered::new(future, Some(Scope::new(self)))
    }

    /// Resets the counters for a new statement. Tasks of earlier statements no longer count.
    pub fn begin(&self, tag: RequestTag) {
        self.release_governor();
        let mut state = self.state();
        state.statement += 1;
        state.usage = Usage::default();
        state.reads.clear();
        state.stores.clear();
        state.tag = tag;
    }

    /// Sets the tag of further requests and returns the previous one.
    pub fn set_tag(&self, tag: RequestTag) -> RequestTag {
        std::mem::replace(&mut self.state().tag, tag)
    }

    /// Subjects the work to a governor until that is released, the next statement begins or the meter is dropped.
    pub fn govern(&self, governor: Arc<dyn Governor>) {
        self.release_governor();
        self.state().governor = Some(governor);
        self.0.is_governed.store(true, Ordering::Relaxed);
    }

    /// Whether the work has a governor.
    #[inline]
    pub fn is_governed(&self) -> bool {
        self.0.is_governed.load(Ordering::Relaxed)
    }

    /// Reports the final usage to the governor, if any, and removes it.
    #[inline]
    pub fn release_governor(&self) {
        if !self.is_governed() {
            return;
        }
        self.0.is_governed.store(false, Ordering::Relaxed);
        let mut state = self.state();
        let (governor, usage) = (state.governor.take(), state.usage);
        drop(state);
        if let Some(governor) = governor {
            governor.finish(&usage);
        }
    }

    /// The counters so far.
    pub fn usage(&self) -> Usage {
        self.read(|usage, _| *usage)
    }

    /// Passes the counters and the table reads to `reader`, which must not use this meter.
    pub fn read<T>(&self, reader: impl FnOnce(&Usage, &[TableRead]) -> T) -> T {
        self.read_at(Instant::now(), |usage, reads, _| reader(usage, reads))
    }

    /// Like [`Self::read`], with the CPU time by store, for a caller that has just read the clock.
    pub fn read_at<T>(&self, now: Instant, reader: impl FnOnce(&Usage, &[TableRead], &CpuByStore) -> T) -> T {
        publish_at(now);
        let state = self.state();
        reader(&state.usage, &state.reads, &state.stores)
    }

    /// Collects spans until [`Self::finish_trace`]. An unfinished trace is discarded.
    pub fn start_trace(&self, trace: Trace) {
        self.state().collector = Some(Box::new(Collector::new(trace)));
        self.0.is_traced.store(true, Ordering::Relaxed);
    }

    /// Whether spans are being collected.
    #[inline]
    pub fn is_traced(&self) -> bool {
        self.0.is_traced.load(Ordering::Relaxed)
    }

    /// Starts a span even if the meter is not current. The first span of a trace is the default parent of the others.
    pub fn span(&self, name: &'static str) -> Span {
        if self.is_traced() { Span::open(&Scope::new(self.clone()), name) } else { Span::default() }
    }

    /// Ends the trace. Returns its finished spans, unless their destination is the sink.
    pub fn finish_trace(&self) -> Vec<SpanRecord> {
        if !self.is_traced() {
            return Vec::new();
        }
        self.0.is_traced.store(false, Ordering::Relaxed);
        let collector = self.state().collector.take();
        collector.map(|collector| collector.finish()).unwrap_or_default()
    }

    #[inline]
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

/// Identifies a statement to the stores without revealing its text. Zero means unknown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RequestTag {
    /// A hash of the normalized statement.
    pub fingerprint: u64,
    /// The connection that runs it.
    pub connection_id: u64,
}

impl RequestTag {
    /// Creates a tag from its fields.
    pub fn new(fingerprint: u64, connection_id: u64) -> Self {
        Self { fingerprint, connection_id }
    }
}

/// The tag of the current statement, if there is one.
pub fn current_tag() -> Option<RequestTag> {
    with_state(|state| state.tag)
}

/// Updates the counters of the current statement. `update` must not call into this crate's meters.
#[inline]
pub fn record(update: impl FnOnce(&mut Usage)) {
    with_state(|state| update(&mut state.usage));
}

/// Adds the CPU time that a store has reported to the current statement.
pub fn record_store_cpu(store_id: u64, nanos: u64) {
    with_state(|state| {
        state.usage.store_cpu_ns += nanos;
        state.usage.reported_cpu_ns += nanos;
        state.stores.add(store_id, nanos);
    });
}

/// Adds a read to the current statement, including its `rows_examined`.
pub fn record_read(read: TableRead) {
    let identity = |read: &TableRead| (read.table_id, read.index_id, read.kind);
    with_state(|state| {
        state.usage.rows_examined += read.rows;
        if let Some(known) = state.reads.iter_mut().find(|known| identity(known) == identity(&read)) {
            known.seeks += read.seeks;
            known.rows += read.rows;
        } else if state.reads.len() < TABLE_READS_MAX {
            state.reads.push(read);
        }
    });
}

#[inline]
fn with_state<T>(work: impl FnOnce(&mut State) -> T) -> Option<T> {
    with_scope(|scope| scope.with_state(work)).flatten()
}

/// Adds its lifetime to a counter of the current statement, also if the timed operation is cancelled.
#[must_use = "a timer measures until it is dropped"]
pub struct Timer {
    started: Instant,
    counter: fn(&mut Usage) -> &mut u64,
}

impl Timer {
    /// Starts a timer for the selected counter.
    pub fn start(counter: fn(&mut Usage) -> &mut u64) -> Self {
        Self { started: Instant::now(), counter }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        record(|usage| *(self.counter)(usage) += nanos(self.started.elapsed()));
    }
}
