//! The threads of a log on disk: one writes rounds, and one writes checkpoints.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crossbeam_channel::{Receiver, Sender};
use tokio::time::Instant;

use super::{Log, Memory};
use crate::device::{DeviceError, LogOp, Urgency, Written, encoding};

/// Writes joined into one, at most.
const JOBS_MAX: usize = 4096;
/// Bytes joined into one write, at most (one job may be larger).
const BYTES_MAX: usize = 8 << 20;
/// The longest wait of a write that is not urgent.
const LAZY_WRITE_DELAY: Duration = Duration::from_millis(10);

/// Dropping it writes what was submitted and closes the log.
pub(super) struct Writer {
    queue: Option<Sender<Job>>,
    signals: Arc<Signals>,
    rounds: Option<JoinHandle<()>>,
    checkpoints: Option<JoinHandle<()>>,
}

struct Job {
    ops: Vec<LogOp>,
    urgency: Urgency,
    written: Written,
}

#[derive(Default)]
struct Signals {
    /// The urgent jobs that are queued, or about to be.
    urgent_jobs: AtomicUsize,
    should_start_journal: AtomicBool,
}

impl Writer {
    /// It has its own threads, because a sync in an async runtime would stop other tasks.
    pub(super) fn start(log: &Arc<Log>, memory: &Arc<Memory>) -> Result<Self, DeviceError> {
        let (queue, jobs) = crossbeam_channel::unbounded();
        let (checkpoint, requests) = crossbeam_channel::bounded(1);
        let mut writer =
            Self { queue: Some(queue), signals: Arc::default(), rounds: None, checkpoints: None };
        let rounds = Rounds {
            log: log.clone(),
            memory: memory.clone(),
            signals: writer.signals.clone(),
            jobs,
            checkpoint,
        };
        writer.rounds = Some(spawn("raft-log", move || rounds.run())?);
        let (log, memory) = (log.clone(), memory.clone());
        writer.checkpoints = Some(spawn("raft-checkpoint", move || {
            for () in requests {
                log.checkpoint();
                memory.set_pending(log.pending_bytes());
            }
        })?);
        Ok(writer)
    }

    pub(super) fn submit(&self, ops: Vec<LogOp>, urgency: Urgency, written: Written) {
        let (Some(queue), Some(rounds)) = (&self.queue, &self.rounds) else { return };
        if urgency == Urgency::Now {
            self.signals.urgent_jobs.fetch_add(1, Ordering::Relaxed);
        }
        if let Err(refused) = queue.send(Job { ops, urgency, written }) {
            let reason = "its thread has ended".to_owned();
            (refused.into_inner().written)(Err(DeviceError::Failed { operation: "write", reason }));
        } else if urgency == Urgency::Now {
            rounds.thread().unpark();
        }
    }

    /// Takes effect before the next round.
    pub(super) fn start_journal(&self) {
        self.signals.should_start_journal.store(true, Ordering::Relaxed);
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        drop(self.queue.take());
        // What was submitted is written before the directory may be opened again.
        for thread in [self.rounds.take(), self.checkpoints.take()].into_iter().flatten() {
            let _ = thread.join();
        }
    }
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, DeviceError> {
    std::thread::Builder::new().name(name.into()).spawn(run).map_err(DeviceError::from_io("start its thread"))
}

struct Rounds {
    log: Arc<Log>,
    memory: Arc<Memory>,
    signals: Arc<Signals>,
    jobs: Receiver<Job>,
    checkpoint: Sender<()>,
}

impl Rounds {
    fn run(self) {
        let mut waiting = Vec::new();
        while let Some(first) = self.next_job() {
            if self.signals.should_start_journal.swap(false, Ordering::Relaxed)
                && let Err(error) = self.log.start_journal()
            {
                tracing::warn!(%error, "failed to start the journal of the Raft log; commits will be slower");
            }
            let (ops, urgency) = self.collect(first, &mut waiting);
            let started = Instant::now();
            let result = self.log.write(ops, urgency);
            let (elapsed, jobs) = (started.elapsed(), waiting.len());
            waiting.drain(..).for_each(|written| written(result.clone()));
            // After the callbacks, so that no commit waits for it.
            if result.is_ok() {
                self.finish_round(urgency, elapsed, jobs);
            }
        }
        if let Err(error) = self.log.close() {
            tracing::warn!(%error, "the Raft log was not closed cleanly; its journal will be replayed");
        }
    }

    /// Only urgent writes interrupt the first wait. The others, which follow every commit, then join the next urgent
    /// one.
    fn next_job(&self) -> Option<Job> {
        let deadline = Instant::now() + LAZY_WRITE_DELAY;
        while self.signals.urgent_jobs.load(Ordering::Relaxed) == 0
            && self.jobs.len() < JOBS_MAX
            && let Some(remaining) = deadline.checked_duration_since(Instant::now())
        {
            std::thread::park_timeout(remaining);
        }
        self.jobs.recv().ok()
    }

    /// Joins the queued jobs into one round.
    fn collect(&self, first: Job, waiting: &mut Vec<Written>) -> (Vec<LogOp>, Urgency) {
        let (mut ops, mut urgency, mut bytes) = (Vec::new(), Urgency::Later, 0);
        for job in std::iter::once(first).chain(self.jobs.try_iter()) {
            if job.urgency == Urgency::Now {
                self.signals.urgent_jobs.fetch_sub(1, Ordering::Relaxed);
                urgency = Urgency::Now;
            }
            bytes += job.ops.iter().map(encoding::length).sum::<usize>();
            ops.extend(job.ops);
            waiting.push(job.written);
            if waiting.len() >= JOBS_MAX || bytes >= BYTES_MAX {
                break;
            }
        }
        (ops, urgency)
    }

    fn finish_round(&self, urgency: Urgency, elapsed: Duration, jobs: usize) {
        if urgency == Urgency::Now {
            metrics::histogram!("tidewater_raft_log_sync_duration_seconds").record(elapsed);
        }
        metrics::histogram!("tidewater_raft_log_jobs_per_write").record(jobs as f64);
        self.log.storage.publish_watermark();
        self.memory.set_pending(self.log.pending_bytes());
        if self.log.is_checkpoint_due() {
            // A full channel already has the request.
            let _ = self.checkpoint.try_send(());
        }
    }
}
