//! Run-time statistics for EXPLAIN ANALYZE: a wrapper around any operator.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_types::FieldType;
use tokio::time::Instant;

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::memory::MemoryTracker;
use crate::operator::{BoxedOperator, Operator};
use crate::runtime_filter::RuntimeFilter;

/// What one operator did. Times include the children, as in TiDB.
#[derive(Debug, Default)]
pub struct RuntimeStats {
    rows: AtomicU64,
    loops: AtomicU64,
    open_nanos: AtomicU64,
    next_nanos: AtomicU64,
    cores: AtomicUsize,
    /// The workers whose times were added up.
    timed: AtomicUsize,
    memory: OnceLock<MemoryTracker>,
    disk: OnceLock<MemoryTracker>,
    remote_memory: AtomicU64,
    remote_disk: AtomicU64,
}

impl RuntimeStats {
    /// The context to build the operator with, so that its memory and its files are counted here.
    pub fn context(&self, statement: &ExecContext) -> ExecContext {
        let mut ctx = statement.clone();
        ctx.memory = self.memory.get_or_init(|| statement.memory.child("operator")).clone();
        if let Some(store) = &mut ctx.spill {
            store.disk = self.disk.get_or_init(|| store.disk.child("operator")).clone();
        }
        ctx
    }

    /// The most bytes that it held in memory at one time.
    pub fn memory_max(&self) -> u64 {
        self.memory
            .get()
            .map_or(0, MemoryTracker::consumed_max)
            .max(self.remote_memory.load(Ordering::Relaxed))
    }

    /// The most bytes that it held in files at one time.
    pub fn disk_max(&self) -> u64 {
        self.disk.get().map_or(0, MemoryTracker::consumed_max).max(self.remote_disk.load(Ordering::Relaxed))
    }

    /// Rows produced.
    pub fn rows(&self) -> u64 {
        self.rows.load(Ordering::Relaxed)
    }

    /// Calls of `next`.
    pub fn loops(&self) -> u64 {
        self.loops.load(Ordering::Relaxed)
    }

    /// Time in construction, `open` and `next`; of several workers the mean.
    pub fn time(&self) -> Duration {
        let all = self.open_nanos.load(Ordering::Relaxed) + self.next_nanos.load(Ordering::Relaxed);
        Duration::from_nanos(all / self.timed.load(Ordering::Relaxed).max(1) as u64)
    }

    /// The workers that shared it; 1 where none were started.
    pub fn cores(&self) -> usize {
        self.cores.load(Ordering::Relaxed).max(1)
    }

    pub(crate) fn note_workers(&self, cores: usize, timed: usize) {
        self.cores.store(cores, Ordering::Relaxed);
        self.timed.store(timed, Ordering::Relaxed);
    }

    /// Raises the peaks of memory and disk to those that a remote part reported.
    pub fn note_peaks(&self, memory_bytes: u64, disk_bytes: u64) {
        self.remote_memory.fetch_max(memory_bytes, Ordering::Relaxed);
        self.remote_disk.fetch_max(disk_bytes, Ordering::Relaxed);
    }

    /// Adds what a remote part reported.
    pub fn add(&self, rows: u64, loops: u64, time: Duration) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
        self.loops.fetch_add(loops, Ordering::Relaxed);
        self.next_nanos.fetch_add(nanos(time), Ordering::Relaxed);
    }
}

impl std::fmt::Display for RuntimeStats {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "time:{:?}, loops:{}", self.time(), self.loops())?;
        if self.cores() > 1 { write!(f, ", cores:{}", self.cores()) } else { Ok(()) }
    }
}

/// Counts what goes through an operator.
pub struct Instrumented {
    inner: BoxedOperator,
    stats: Arc<RuntimeStats>,
}

/// Wraps an operator so that `stats` is filled while it runs.
pub fn instrument(inner: BoxedOperator, stats: Arc<RuntimeStats>) -> BoxedOperator {
    Box::new(Instrumented { inner, stats })
}

#[async_trait]
impl Operator for Instrumented {
    fn schema(&self) -> &[FieldType] {
        self.inner.schema()
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.inner.push_filter(column, filter);
    }

    fn expect_rows(&mut self, rows: u64) {
        self.inner.expect_rows(rows);
    }

    fn allow_dictionaries(&mut self, columns: &[usize]) {
        self.inner.allow_dictionaries(columns);
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        let start = Instant::now();
        let result = self.inner.open().await;
        self.stats.open_nanos.fetch_add(nanos(start.elapsed()), Ordering::Relaxed);
        result
    }

    async fn share(&mut self, workers: usize) -> Result<Vec<BoxedOperator>, ExecError> {
        let start = Instant::now();
        let parts = self.inner.share(workers).await?;
        // Times are averaged over the parts, and each of them has waited this long.
        let count = parts.len().max(1);
        self.stats.note_workers(count, count);
        self.stats.open_nanos.fetch_add(nanos(start.elapsed() * count as u32), Ordering::Relaxed);
        Ok(parts.into_iter().map(|part| instrument(part, Arc::clone(&self.stats))).collect())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        let start = Instant::now();
        let result = self.inner.next().await;
        let rows = match &result {
            Ok(Some(chunk)) => chunk.num_rows() as u64,
            Ok(None) | Err(_) => 0,
        };
        self.stats.add(rows, 1, start.elapsed());
        result
    }

    async fn close(&mut self) {
        self.inner.close().await;
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
