//! Runs the inner plan for the next outer rows concurrently, while its runs are short and wait for a store.
//!
//! These runs are only attempts. If one fails, warns or returns much, all are discarded and no more are made, so errors
//! and warnings still occur in the order of the rows.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tidewater_chunk::Chunk;
use tidewater_plan::PhysicalPlan;
use tidewater_types::{Warnings, deeper};
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::cache::RunCache;
use crate::memory::MemoryTracker;
use crate::operator::BoxedOperator;

/// The runs of one apply at a time, and of all applies within it.
const RUNS_MAX: usize = 16;
const NESTED_RUNS_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 256 << 10;
/// A longer run waits for work rather than for the network.
const RUN_DURATION_MAX: Duration = Duration::from_millis(50);
/// The estimate above which an operator may need too much memory to run several times at once.
const OPERATOR_ROWS_MAX: f64 = 1000.0;

/// The runs that an apply and those within it may have in progress.
#[derive(Clone)]
pub(crate) struct RunSlots(Arc<Semaphore>);

impl Default for RunSlots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(NESTED_RUNS_MAX)))
    }
}

/// Whether a plan is small, and has no effect but its rows and warnings.
pub(crate) fn can_run_ahead(plan: &PhysicalPlan) -> bool {
    use PhysicalPlan as P;
    let is_plain = match plan {
        P::Apply(node) => node.is_cacheable,
        P::PointGet(_) | P::BatchPointGet(_) | P::TableReader(_) | P::IndexReader(_) | P::IndexLookUp(_) => {
            true
        }
        P::UnionScan(_) | P::Selection(_) | P::Projection(_) | P::HashAgg(_) | P::StreamAgg(_) => true,
        P::Sort(_) | P::TopN(_) | P::Limit(_) | P::Window(_) | P::MaxOneRow(_) | P::TableDual(_) => true,
        P::HashJoin(_) | P::MergeJoin(_) | P::IndexJoin(_) | P::UnionAll(_) => true,
        _ => false,
    };
    is_plain
        && plan.base().rows <= OPERATOR_ROWS_MAX
        && plan.children().into_iter().all(|child| deeper(|| can_run_ahead(child)))
}

/// The inner operators for one outer row.
pub(super) struct Attempt<'k> {
    pub(super) key: &'k [u8],
    pub(super) inner: BoxedOperator,
    /// Receives the warnings of this run alone.
    pub(super) warnings: Warnings,
}

pub(super) struct RunsAhead {
    slots: RunSlots,
    ready: RunCache,
    /// The last run was short, and waited.
    is_worthwhile: bool,
    has_failed: bool,
}

impl RunsAhead {
    pub(super) fn new(slots: RunSlots, tracker: MemoryTracker) -> Self {
        Self { slots, ready: RunCache::new(tracker), is_worthwhile: false, has_failed: false }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Arc<[Chunk]>> {
        self.ready.get(key)
    }

    /// The number of attempts that [`Self::run`] should get now.
    pub(super) fn wanted(&self) -> usize {
        if self.is_worthwhile && !self.has_failed {
            self.slots.0.available_permits().min(RUNS_MAX)
        } else {
            0
        }
    }

    /// Awaits one or several runs, and learns from them whether concurrent runs would save time.
    pub(super) async fn watch<T>(&mut self, runs: impl Future<Output = T>) -> T {
        let (mut runs, started, mut has_waited) = (pin!(runs), Instant::now(), false);
        let result = poll_fn(|cx| {
            let poll = runs.as_mut().poll(cx);
            has_waited |= poll.is_pending();
            poll
        });
        let result = result.await;
        self.is_worthwhile = has_waited && started.elapsed() <= RUN_DURATION_MAX;
        result
    }

    /// Replaces the finished runs by these. `None` stands for operators that could not be built.
    pub(super) async fn run(&mut self, attempts: Option<Vec<Attempt<'_>>>, first_is_enough: bool) {
        self.ready.clear();
        self.has_failed = match attempts {
            Some(attempts) => self.try_run(attempts, first_is_enough).await.is_none(),
            None => true,
        };
        if self.has_failed {
            self.ready.clear();
        }
    }

    pub(super) fn clear(&mut self) {
        self.ready.clear();
    }

    async fn try_run(&mut self, mut attempts: Vec<Attempt<'_>>, first_is_enough: bool) -> Option<()> {
        let _slots = Arc::clone(&self.slots.0).try_acquire_many_owned(attempts.len() as u32).ok()?;
        let runs = attempts.iter_mut().map(|attempt| read(&mut attempt.inner, first_is_enough));
        let runs = self.watch(join_all(Vec::from_iter(runs))).await;
        for (attempt, chunks) in attempts.iter().zip(runs) {
            let chunks = chunks.filter(|_| attempt.warnings.is_empty())?;
            let held = chunks.iter().map(|chunk| self.ready.hold(chunk).ok()).collect::<Option<_>>()?;
            self.ready.insert(attempt.key, held).ok()?;
        }
        Some(())
    }
}

async fn read(inner: &mut BoxedOperator, first_is_enough: bool) -> Option<Vec<Chunk>> {
    let (mut chunks, mut bytes) = (Vec::new(), 0);
    inner.open().await.ok()?;
    while bytes <= RUN_BYTES_MAX
        && (chunks.is_empty() || !first_is_enough)
        && let Some(chunk) = inner.next().await.ok()?
    {
        bytes += chunk.memory_size();
        chunks.push(chunk);
    }
    inner.close().await;
    (bytes <= RUN_BYTES_MAX).then_some(chunks)
}
