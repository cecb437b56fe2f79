//! The rows that a task has produced and its receivers have not yet pulled.
//!
//! Each receiver has a window, and the task waits while one is full. That alone could deadlock: a join on one store may
//! read its left input while the same join on another store reads its right one, and each input then waits for the
//! store that is not reading it. So the rows of a receiver that has stalled overflow into memory or a file for as long
//! as another receiver is waiting. If no receiver pulls, the task stops.

mod queue;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_executor::{ChunkSink, ExecContext, ExecError, KeyFilter};
use tidewater_types::FieldType;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use self::queue::Queue;
use crate::error::MppError;
use crate::wire;

const BATCH_BYTES_MIN: u64 = 4 << 10;
const BATCH_BYTES_MAX: u64 = 1 << 20;
/// One batch of every stream of an exchange takes this fraction of the quota.
const QUOTA_DIVISOR: u64 = 128;
/// How long a pull waits for a full batch.
const LINGER: Duration = Duration::from_millis(50);
/// A pull returns after this time even without rows, which shows that the store is alive.
const PULL_WAIT_MAX: Duration = Duration::from_millis(500);
/// A receiver that has not pulled for this long has stalled.
const STALL: Duration = Duration::from_millis(100);
/// How long a task waits for the runtime filters of its other receivers.
const FILTER_WAIT_MAX: Duration = Duration::from_secs(1);

/// The size of a batch for one of `streams` streams.
pub(crate) fn batch_bytes(ctx: &ExecContext, streams: usize) -> u64 {
    (ctx.memory.room() / QUOTA_DIVISOR / streams.max(1) as u64).clamp(BATCH_BYTES_MIN, BATCH_BYTES_MAX)
}

pub(crate) struct Outbox {
    ctx: ExecContext,
    types: Vec<FieldType>,
    /// A window is two batches.
    batch_bytes: usize,
    state: Mutex<State>,
    /// Wakes the task.
    demand: Notify,
    /// Wakes the pull of each receiver.
    supply: Vec<Notify>,
}

struct State {
    /// `None` for a receiver that needs no more rows.
    streams: Vec<Option<Stream>>,
    outcome: Option<Result<(), MppError>>,
    rows: u64,
}

struct Stream {
    queue: Queue,
    filters: Arc<[(usize, KeyFilter)]>,
    rows: u64,
    pulls: u64,
    /// The bytes that a pull is waiting for.
    wanted: Option<usize>,
    served_at: Instant,
}

/// The response to a pull.
pub(crate) struct Batch {
    pub(crate) chunks: Vec<Chunk>,
    /// Present at the end of the stream.
    pub(crate) total_rows: Option<u64>,
}

impl Outbox {
    pub(crate) fn new(ctx: &ExecContext, types: Vec<FieldType>, receivers: usize) -> Arc<Self> {
        let stream = |_| {
            Some(Stream {
                queue: Queue::new(ctx),
                filters: Arc::default(),
                rows: 0,
                pulls: 0,
                wanted: None,
                served_at: Instant::now(),
            })
        };
        Arc::new(Self {
            ctx: ctx.clone(),
            types,
            batch_bytes: batch_bytes(ctx, receivers) as usize,
            state: Mutex::new(State {
                streams: (0..receivers).map(stream).collect(),
                outcome: None,
                rows: 0,
            }),
            demand: Notify::new(),
            supply: (0..receivers).map(|_| Notify::new()).collect(),
        })
    }

    pub(crate) fn types(&self) -> &[FieldType] {
        &self.types
    }

    /// The rows queued for all receivers so far.
    pub(crate) fn rows(&self) -> u64 {
        self.state.lock().rows
    }

    /// Whether the task has succeeded and its receivers have what they need.
    pub(crate) fn is_delivered(&self) -> bool {
        let state = self.state.lock();
        matches!(state.outcome, Some(Ok(()))) && state.open().all(|stream| stream.queue.is_empty())
    }

    pub(crate) fn sinks(self: &Arc<Self>) -> Vec<Box<dyn ChunkSink>> {
        (0..self.supply.len())
            .map(|receiver| Box::new(Sink { outbox: Arc::clone(self), receiver }) as _)
            .collect()
    }

    /// Waits until rows are pulled, and returns the filters that hold for all receivers. Returns `None` if all
    /// receivers close instead.
    pub(crate) async fn first_demand(&self) -> Option<Vec<(usize, KeyFilter)>> {
        let have_all_pulled = |state: &State| state.open().all(|stream| stream.pulls > 0);
        self.until(|state| have_all_pulled(state) || state.open().any(|stream| stream.pulls > 0)).await;
        let needs_all_rows = |stream: &Stream| stream.pulls > 0 && stream.filters.is_empty();
        let _ = timeout(
            FILTER_WAIT_MAX,
            self.until(|state| have_all_pulled(state) || state.open().any(needs_all_rows)),
        )
        .await;
        let filters: Vec<_> = self.state.lock().open().map(|stream| Arc::clone(&stream.filters)).collect();
        let common = filters.first()?.iter().enumerate().filter_map(|(position, (column, _))| {
            let parts =
                filters.iter().map(|own| own.get(position).filter(|own| own.0 == *column).map(|own| &own.1));
            Some((*column, KeyFilter::union(&parts.collect::<Option<Vec<_>>>()?)?))
        });
        Some(common.collect())
    }

    async fn until(&self, condition: impl Fn(&State) -> bool) {
        loop {
            let changed = self.demand.notified();
            if condition(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }

    /// Ends all streams. Only the first outcome counts.
    pub(crate) fn finish(&self, outcome: Result<(), MppError>) {
        self.state.lock().outcome.get_or_insert(outcome);
        self.supply.iter().for_each(Notify::notify_waiters);
    }

    pub(crate) fn close(&self, receiver: u32) {
        if let Some(stream) = self.state.lock().streams.get_mut(receiver as usize) {
            *stream = None;
        }
        self.demand.notify_waiters();
    }

    pub(crate) async fn pull(&self, pull: wire::Pull) -> Result<Batch, MppError> {
        let (receiver, credit) =
            (pull.stream.receiver as usize, pull.credit_bytes.clamp(1, self.batch_bytes as u64) as usize);
        self.accept(pull, credit)?;
        let started = Instant::now();
        for (wanted, wait) in [(credit, LINGER), (1, PULL_WAIT_MAX)] {
            let supplied = self.supply[receiver].notified();
            if !self.state.lock().must_wait(receiver, wanted)? {
                break;
            }
            let _ = timeout_at(started + wait, supplied).await;
        }
        let mut state = self.state.lock();
        let is_finished = state.outcome.clone().transpose()?.is_some();
        let stream = state.stream(receiver)?;
        let chunks = stream.queue.take(&self.ctx, credit)?;
        (stream.wanted, stream.served_at) = (None, Instant::now());
        self.demand.notify_waiters();
        Ok(Batch { chunks, total_rows: (is_finished && stream.queue.is_empty()).then_some(stream.rows) })
    }

    fn accept(&self, pull: wire::Pull, credit: usize) -> Result<(), MppError> {
        let mut state = self.state.lock();
        let stream = state.stream(pull.stream.receiver as usize)?;
        if pull.sequence != stream.pulls {
            return Err(MppError::lost_here("a request was lost or repeated"));
        }
        if stream.pulls == 0 {
            let filters =
                pull.filters.into_iter().filter(|filter| (filter.column as usize) < self.types.len());
            stream.filters = filters
                .filter_map(|filter| Some((filter.column as usize, KeyFilter::decode(filter.encoded)?)))
                .collect();
        }
        (stream.pulls, stream.wanted) = (stream.pulls + 1, Some(credit));
        self.demand.notify_waiters();
        Ok(())
    }

    /// Queues a chunk, or returns it if the task has to wait.
    fn offer(&self, receiver: usize, chunk: Chunk) -> Result<Option<Chunk>, ExecError> {
        let (mut state, rows) = (self.state.lock(), chunk.num_rows() as u64);
        let is_awaited = state.open().any(|stream| stream.wanted.is_some());
        let Some(stream) = &mut state.streams[receiver] else { return Ok(None) };
        if !stream.queue.holds(2 * self.batch_bytes) {
            stream.queue.push(chunk)?;
        } else if is_awaited && stream.wanted.is_none() && stream.served_at.elapsed() >= STALL {
            stream.queue.push_overflow(&self.ctx, &self.types, chunk)?;
        } else {
            return Ok(Some(chunk));
        }
        if stream.wanted.is_some_and(|bytes| stream.queue.holds(bytes)) {
            self.supply[receiver].notify_waiters();
        }
        stream.rows += rows;
        state.rows += rows;
        Ok(None)
    }
}

impl State {
    fn open(&self) -> impl Iterator<Item = &Stream> {
        self.streams.iter().flatten()
    }

    fn stream(&mut self, receiver: usize) -> Result<&mut Stream, MppError> {
        self.streams
            .get_mut(receiver)
            .and_then(Option::as_mut)
            .ok_or_else(|| MppError::lost_here("the stream is closed"))
    }

    fn must_wait(&mut self, receiver: usize, wanted: usize) -> Result<bool, MppError> {
        let stream = self.stream(receiver)?;
        stream.wanted = Some(wanted);
        Ok(!stream.queue.holds(wanted) && self.outcome.is_none())
    }
}

struct Sink {
    outbox: Arc<Outbox>,
    receiver: usize,
}

#[async_trait]
impl ChunkSink for Sink {
    async fn send(&self, mut chunk: Chunk) -> Result<(), ExecError> {
        let filters = self.outbox.state.lock().streams[self.receiver]
            .as_ref()
            .map(|stream| Arc::clone(&stream.filters));
        for (column, filter) in filters.as_deref().unwrap_or_default() {
            chunk = chunk.filter(&filter.mask(chunk.column(*column)).into());
        }
        while !chunk.is_empty() {
            let changed = self.outbox.demand.notified();
            let Some(returned) = self.outbox.offer(self.receiver, chunk)? else { break };
            chunk = returned;
            let _ = timeout(STALL, changed).await;
        }
        Ok(())
    }

    fn is_closed(&self) -> bool {
        self.outbox.state.lock().streams[self.receiver].is_none()
    }
}
