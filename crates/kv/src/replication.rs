//! How a batch becomes durable: the local way, one copy, group-committed.
//!
//! On a device all batches go through one writer thread. It takes whatever is queued, writes it as one engine batch
//! with one fsync, and answers everyone: a hundred small transactions cost one device round trip. A client that has
//! been alone for a while writes on its own thread (see [`lone`]). In memory a write is a few microseconds and happens
//! inline, without threads, so that simulations are single-threaded.
//!
//! A write that fails leaves the engine in an unknown state. The callers are told so, and from then on nothing is
//! written: what was acknowledged stays true, and reads go on.

mod lone;

use std::{
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
};

use bytes::Bytes;
use crossbeam_channel::{Receiver, RecvTimeoutError, SendError, Sender};
use tidewater_meter::{Span, blocking};
use tidewater_proto::errorpb;
use tidewater_raft::GroupError;
use tokio::{
    sync::oneshot,
    time::{Duration, Instant, sleep},
};

use self::lone::{Traffic, Watch};
use crate::{
    Durability, Engine, EngineError, WriteBatch, WriteCost,
    engine::Simulated,
    region::{Region, RegionError, not_leader},
    replica::{Lead, answer_error, encode_write},
};

/// Batches joined into one engine write, at most.
const GROUP_BATCHES_MAX: usize = 1024;
/// Bytes joined into one engine write, at most (one batch may be larger).
const GROUP_BYTES_MAX: usize = 4 << 20;

/// How long a leader may be without a lease before those who wait for its writes are told that nobody knows. Leases are
/// lost for moments, when a machine is busy.
const LEASE_PATIENCE: Duration = Duration::from_secs(1);
const LEASE_LOOK: Duration = Duration::from_millis(250);

/// Runs when it is known what became of the batch, or that this will not be known: releases latches and in-memory
/// locks.
pub(crate) type Release = Box<dyn FnOnce(Outcome) + Send>;

/// What became of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It can be read.
    Visible,
    /// It never will.
    Refused,
    /// It may be, now or later.
    Unknown,
}

impl Outcome {
    /// The outcome of a call to the engine.
    pub(crate) fn of_attempt<T, E>(result: &Result<T, E>) -> Self {
        if result.is_ok() { Self::Visible } else { Self::Unknown }
    }

    fn of(result: &Result<(), WriteError>) -> Self {
        match result {
            Ok(()) => Self::Visible,
            Err(WriteError::Refused(_) | WriteError::Region(_)) => Self::Refused,
            Err(WriteError::Unknown(_) | WriteError::LeaderLost(_)) => Self::Unknown,
        }
    }
}

pub(crate) struct LocalReplication {
    engine: Arc<dyn Engine>,
    failure: Arc<Failure>,
    /// Present when writes wait for a device.
    writer: Option<Writer>,
    traffic: Arc<Traffic>,
}

/// How the caller of a write may wait for the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Waiting {
    /// Its task has other things to do, or its thread cannot be spared.
    Asleep,
    /// Its task only waits, on a runtime that can go on with another thread.
    MayBlock,
}

/// The first failure, which closes the store for writing.
#[derive(Default)]
struct Failure {
    happened: AtomicBool,
    reason: OnceLock<String>,
}

impl Failure {
    fn check(&self) -> Result<(), EngineError> {
        if !self.happened.load(Ordering::Acquire) {
            return Ok(());
        }
        Err(EngineError::ReadOnly { reason: self.reason.get().cloned().unwrap_or_default() })
    }

    fn note(&self, error: &EngineError) {
        tracing::error!(%error, "write failed: the store is read-only until it is restarted");
        let _ = self.reason.set(error.to_string());
        self.happened.store(true, Ordering::Release);
    }
}

struct Writer {
    queue: Option<Sender<Message>>,
    thread: Option<JoinHandle<()>>,
}

enum Message {
    Write(Job),
    /// Lone writes block threads of a runtime from now on.
    Watch,
}

struct Job {
    batch: WriteBatch,
    durability: Durability,
    release: Release,
    done: oneshot::Sender<Result<(), WriteError>>,
}

/// How a write can fail.
#[derive(Debug, Clone)]
pub(crate) enum WriteError {
    /// It was not attempted.
    Refused(EngineError),
    /// It was attempted and may have happened.
    Unknown(EngineError),
    /// It did not happen: the region is not what it was, or this node does not lead it any more.
    Region(RegionError),
    /// It may have happened or may still happen: the region got another leader meanwhile.
    LeaderLost(RegionError),
}

impl WriteError {
    /// For those who write to the store and not to a region.
    pub(crate) fn into_engine_error(self) -> EngineError {
        match self {
            Self::Refused(error) | Self::Unknown(error) => error,
            Self::Region(error) | Self::LeaderLost(error) => {
                EngineError::Failed { operation: "write to the region", reason: error.message }
            }
        }
    }
}

/// Makes a batch visible on a majority of a region's replicas, and here, where `release` runs before anything later is
/// visible.
pub(crate) async fn replicate(
    lead: &Lead,
    region: &Region,
    batch: WriteBatch,
    release: Release,
) -> Result<(), WriteError> {
    if batch.is_empty() {
        // What is changed in memory counts as long as this node leads.
        let result = region.check_service().map_err(WriteError::Region);
        release(Outcome::of(&result));
        return result;
    }
    let version = region.meta.region_epoch.map_or(0, |epoch| epoch.version);
    propose(lead, region.id(), encode_write(version, batch), release).await
}

/// Another member leads, or nobody does: an entry of this one's may yet be committed.
fn leader_lost(region_id: u64) -> WriteError {
    let mut error = not_leader(region_id, None);
    let message = format!(
        "this store lost the leadership of region {region_id} during a write; the outcome is unknown"
    );
    error.undetermined_result = Some(errorpb::UndeterminedResult { message });
    WriteError::LeaderLost(error)
}

/// Waits until this member has been without a lease for a while in the term it serves in.
async fn lease_lost(lead: &Lead) {
    let mut held = Instant::now();
    while held.elapsed() < LEASE_PATIENCE {
        sleep(LEASE_LOOK).await;
        if lead.group.leased_term() == Some(lead.term) {
            held = Instant::now();
        }
    }
}

/// Appends a command to the log of a region. Whoever is cut off from the other members hears before it is known what
/// became of the entry; `release` runs when it is.
pub(crate) async fn propose(
    lead: &Lead,
    region_id: u64,
    command: Bytes,
    release: Release,
) -> Result<(), WriteError> {
    let mut span = Span::start("raft.replicate");
    span.set("term", lead.term);
    span.set("bytes", command.len());
    let (done, result) = oneshot::channel();
    let answer = move |answer: Result<Bytes, GroupError>| {
        let result = match answer.map(answer_error) {
            Ok(None) => Ok(()),
            Ok(Some(refusal)) => Err(WriteError::Region(refusal)),
            Err(GroupError::Unknown) => Err(leader_lost(region_id)),
            Err(_) => Err(WriteError::Region(not_leader(region_id, None))),
        };
        release(Outcome::of(&result));
        let _ = done.send(result);
    };
    lead.group.propose_with(Some(lead.term), command, answer).await;
    tokio::select! {
        biased;
        // Whoever holds the other end calls it in any case.
        result = result => result.unwrap_or_else(|_| Err(leader_lost(region_id))),
        () = lease_lost(lead) => Err(leader_lost(region_id)),
    }
}

impl LocalReplication {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let (failure, traffic) = (Arc::new(Failure::default()), Arc::new(Traffic::default()));
        let writer = match engine.write_cost() {
            WriteCost::Memory => None,
            WriteCost::Device => Some(Writer::start(engine.clone(), failure.clone(), traffic.clone())?),
        };
        Ok(Self { engine, failure, writer, traffic })
    }

    /// Whether writes are still accepted.
    pub(crate) fn check_writable(&self) -> Result<(), EngineError> {
        self.failure.check()
    }

    /// Refuses all further writes, after the engine has failed in the background.
    pub(crate) fn stop_writes(&self, error: &EngineError) {
        if self.failure.check().is_ok() {
            self.failure.note(error);
        }
    }

    /// Makes a batch visible (and durable, as asked). `release` runs in any case, also when the caller goes away.
    pub(crate) async fn write(
        &self,
        batch: WriteBatch,
        durability: Durability,
        release: Release,
    ) -> Result<(), WriteError> {
        self.write_waiting(batch, durability, release, Waiting::Asleep).await
    }

    /// [`Self::write`] for a caller that says how it may wait.
    pub(crate) async fn write_waiting(
        &self,
        batch: WriteBatch,
        durability: Durability,
        release: Release,
        waiting: Waiting,
    ) -> Result<(), WriteError> {
        if let Err(error) = self.failure.check() {
            release(Outcome::Refused);
            return Err(WriteError::Refused(error));
        }
        if batch.is_empty() {
            release(Outcome::Visible);
            return Ok(());
        }
        let _span = Span::start("engine.write");
        let Some(queue) = self.writer.as_ref().and_then(|writer| writer.queue.as_ref()) else {
            return match self.engine.simulated().map(Simulated::write_latency) {
                Some(latency) => Box::pin(self.write_later(latency, batch, durability, release)).await,
                None => self.write_here(batch, durability, release),
            };
        };
        let (_passage, is_lone) = self.traffic.enter();
        if is_lone && waiting == Waiting::MayBlock {
            let watch = || drop(queue.send(Message::Watch));
            return blocking(|| self.traffic.block(watch, || self.write_here(batch, durability, release)));
        }
        let (done, result) = oneshot::channel();
        let sent = queue.send(Message::Write(Job { batch, durability, release, done }));
        if let Err(SendError(Message::Write(job))) = sent {
            (job.release)(Outcome::Refused);
            return Err(WriteError::Refused(stopped()));
        }
        result.await.unwrap_or_else(|_| Err(WriteError::Unknown(stopped())))
    }

    /// Stands for the writer thread in a simulation. Like that thread, the task outlives a caller that goes away.
    async fn write_later(
        &self,
        latency: Duration,
        batch: WriteBatch,
        durability: Durability,
        release: Release,
    ) -> Result<(), WriteError> {
        let (engine, failure, traffic) = (self.engine.clone(), self.failure.clone(), self.traffic.clone());
        let task = tokio::spawn(async move {
            sleep(latency).await;
            Self { engine, failure, writer: None, traffic }.write_here(batch, durability, release)
        });
        task.await.unwrap_or_else(|_| Err(WriteError::Unknown(stopped())))
    }

    fn write_here(
        &self,
        batch: WriteBatch,
        durability: Durability,
        release: Release,
    ) -> Result<(), WriteError> {
        // A write that has waited must not follow a failed one.
        if let Err(error) = self.failure.check() {
            release(Outcome::Refused);
            return Err(WriteError::Refused(error));
        }
        let result = self.engine.write(batch, durability).map_err(|error| {
            self.failure.note(&error);
            WriteError::Unknown(error)
        });
        release(Outcome::of(&result));
        result
    }
}

fn stopped() -> EngineError {
    EngineError::ReadOnly { reason: "the store is shutting down".into() }
}

impl Writer {
    fn start(
        engine: Arc<dyn Engine>,
        failure: Arc<Failure>,
        traffic: Arc<Traffic>,
    ) -> Result<Self, EngineError> {
        let (queue, jobs) = crossbeam_channel::unbounded();
        // The one thread this crate starts by itself: a blocking fsync in the middle of an async runtime would stop its
        // other tasks. Memory engines, and with them simulations, never come here.
        let thread = std::thread::Builder::new()
            .name("kv-writer".into())
            .spawn(move || write_groups(&*engine, &failure, &traffic, &jobs))
            .map_err(|error| EngineError::Failed {
                operation: "start the writer thread",
                reason: error.to_string(),
            })?;
        Ok(Self { queue: Some(queue), thread: Some(thread) })
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.queue.take());
        if let Some(thread) = self.thread.take()
            // A job's `release` may hold the last handle to the node: then this runs on the writer thread itself.
            && thread.thread().id() != std::thread::current().id()
        {
            let _ = thread.join();
        }
    }
}

fn write_groups(engine: &dyn Engine, failure: &Failure, traffic: &Traffic, messages: &Receiver<Message>) {
    let (mut group, mut callers, mut watch) = (Vec::new(), Vec::new(), Watch::default());
    let mut group_sizes = None;
    let job_of = |message| if let Message::Write(job) = message { Some(job) } else { None };
    loop {
        let message = match Watch::pause(traffic) {
            Some(pause) => messages.recv_timeout(pause),
            None => messages.recv().map_err(RecvTimeoutError::from),
        };
        let first = match message {
            Ok(Message::Write(job)) => job,
            Ok(Message::Watch) => continue,
            Err(RecvTimeoutError::Timeout) => {
                watch.look(traffic);
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let mut batch = WriteBatch::new();
        let mut durability = Durability::Buffered;
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(mut job) = next {
            bytes += job.batch.size();
            durability = durability.max(job.durability);
            batch.append(std::mem::take(&mut job.batch));
            group.push(job);
            next = if group.len() < GROUP_BATCHES_MAX && bytes < GROUP_BYTES_MAX {
                messages.try_iter().find_map(job_of)
            } else {
                None
            };
        }
        group_sizes
            .get_or_insert_with(|| metrics::histogram!("tidewater_kv_write_group_batches"))
            .record(group.len() as f64);
        let result = match failure.check() {
            Err(error) => Err(WriteError::Refused(error)),
            Ok(()) => engine.write(batch, durability).map_err(|error| {
                failure.note(&error);
                WriteError::Unknown(error)
            }),
        };
        // A thread that is woken often displaces this one, so all locks are released first.
        for job in group.drain(..) {
            (job.release)(Outcome::of(&result));
            callers.push(job.done);
        }
        callers.drain(..).for_each(|done| drop(done.send(result.clone())));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use bytes::Bytes;
    use futures::FutureExt;
    use parking_lot::Mutex;

    use super::*;
    use crate::{Cf, MemoryEngine, Snapshot};

    /// An engine "on a device" whose writes wait for a gate.
    #[derive(Default)]
    struct Gated {
        inner: MemoryEngine,
        gate: Mutex<()>,
        begun: AtomicUsize,
        synced: AtomicUsize,
    }

    impl Engine for Gated {
        fn snapshot(&self) -> Arc<dyn Snapshot> {
            self.inner.snapshot()
        }
        fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
            self.inner.get(cf, key)
        }
        fn write(&self, batch: WriteBatch, durability: Durability) -> Result<(), EngineError> {
            self.begun.fetch_add(1, Ordering::SeqCst);
            self.synced.fetch_add(usize::from(durability == Durability::Sync), Ordering::SeqCst);
            drop(self.gate.lock());
            self.inner.write(batch, durability)
        }
        fn delete_range(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<(), EngineError> {
            self.inner.delete_range(cf, start, end)
        }
        fn flush(&self) -> Result<(), EngineError> {
            self.inner.flush()
        }
        fn approximate_size(&self, cf: Cf, start: &[u8], end: &[u8]) -> u64 {
            self.inner.approximate_size(cf, start, end)
        }
        fn write_cost(&self) -> WriteCost {
            WriteCost::Device
        }
    }

    fn batch(number: usize) -> WriteBatch {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, number.to_be_bytes().to_vec(), Vec::new());
        batch
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_runtime_goes_on_while_a_lone_write_hangs() {
        let engine = Arc::new(Gated::default());
        let replication = Arc::new(LocalReplication::new(engine.clone()).unwrap());
        let write = move |number| {
            let replication = replication.clone();
            tokio::spawn(async move {
                // Woken by a timer, it runs on the thread that has driven the timers, while the other one sleeps.
                sleep(Duration::from_millis(1)).await;
                replication
                    .write_waiting(batch(number), Durability::Sync, Box::new(drop), Waiting::MayBlock)
                    .await
            })
        };
        for number in 0..20 {
            write(number).await.unwrap().unwrap();
        }
        let (held, release) = (oneshot::channel(), oneshot::channel::<()>());
        let gated = engine.clone();
        let holder = tokio::task::spawn_blocking(move || {
            let _gate = gated.gate.lock();
            held.0.send(()).unwrap();
            release.1.blocking_recv().unwrap();
        });
        held.1.await.unwrap();
        let hanging = write(20);
        while engine.begun.load(Ordering::SeqCst) <= 20 {
            std::thread::yield_now();
        }
        sleep(Duration::from_millis(1)).await;
        assert!(!hanging.is_finished());
        release.0.send(()).unwrap();
        holder.await.unwrap();
        hanging.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn what_is_queued_shares_one_write() {
        let engine = Arc::new(Gated::default());
        let replication = LocalReplication::new(engine.clone()).unwrap();
        let released = Arc::new(AtomicUsize::new(0));
        let write = |number: usize, durability| {
            let released = released.clone();
            let release = Box::new(move |outcome| {
                released.fetch_add(usize::from(outcome == Outcome::Visible), Ordering::SeqCst);
            });
            Box::pin(replication.write(batch(number), durability, release))
        };
        let gate = engine.gate.lock();
        let mut first = write(0, Durability::Buffered);
        assert!(first.as_mut().now_or_never().is_none());
        while engine.begun.load(Ordering::SeqCst) == 0 {
            std::thread::yield_now();
        }
        let mut rest = Vec::new();
        for number in 1..=50 {
            let mut queued =
                write(number, if number == 25 { Durability::Sync } else { Durability::Buffered });
            assert!(queued.as_mut().now_or_never().is_none());
            rest.push(queued);
        }
        // One caller hangs up: its batch is written all the same.
        drop(rest.pop());
        drop(gate);
        first.await.unwrap();
        for queued in rest {
            queued.await.unwrap();
        }
        // Nobody waits for the batch of the caller who left: only the writer's end tells that it is through.
        drop(replication);
        assert_eq!((engine.begun.load(Ordering::SeqCst), engine.synced.load(Ordering::SeqCst)), (2, 1));
        assert_eq!(released.load(Ordering::SeqCst), 51);
        assert!(engine.get(Cf::Default, &50usize.to_be_bytes()).unwrap().is_some());
    }
}
