//! The queue of records and the thread that writes them in batches.
//!
//! Hot path: a statement copies its line under one short lock and wakes no thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tidewater_resource::internal::memory::budget;
use tidewater_types::clock::WallClock;
use tokio::sync::watch;

use crate::file::{LogFile, Rotation};
use crate::record;

const WRITE_INTERVAL: Duration = Duration::from_millis(100);
/// New statements wait while the queue is longer.
const BACKLOG_BYTES: usize = 8 << 20;
/// Records are dropped while the queue is longer.
const QUEUE_BYTES_MAX: u64 = 64 << 20;

/// How soon a record must reach the disk.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    #[default]
    Batched,
    /// At once, with an fsync.
    Synced,
}

/// Dropping it ends the thread after a last batch.
pub(crate) struct Writer {
    shared: Arc<Shared>,
    /// The number of the last batch, and why it failed.
    written: watch::Receiver<(u64, Result<(), String>)>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    wake: Condvar,
    is_behind: AtomicBool,
    is_failing: AtomicBool,
}

#[derive(Default)]
struct Queue {
    lines: Vec<u8>,
    urgency: Urgency,
    lost: u64,
    batches_taken: u64,
    is_closed: bool,
}

impl Writer {
    pub(crate) fn start(
        mut file: LogFile,
        clock: Arc<dyn WallClock>,
        rotation: impl Fn() -> Rotation + Send + 'static,
    ) -> io::Result<Self> {
        let (shared, (progress, written)) = (Arc::<Shared>::default(), watch::channel((0, Ok(()))));
        let writer = Self { shared: Arc::clone(&shared), written };
        std::thread::Builder::new().name("audit-writer".to_owned()).spawn(move || {
            let mut batch = Batch::default();
            while !batch.is_last {
                shared.refill(&mut batch, &*clock);
                let result = batch.write(&mut file, &*clock, rotation()).map_err(|error| error.to_string());
                match (shared.is_failing.swap(result.is_err(), Relaxed), &result) {
                    (false, Err(error)) => tracing::error!(error, "failed to write the audit log; retrying"),
                    (true, Ok(())) => tracing::info!("resumed writing the audit log"),
                    _ => {}
                }
                progress.send_modify(|last| *last = (batch.number, result));
            }
            // The file must be unlocked when `close` sees the channel end.
            drop(file);
        })?;
        Ok(writer)
    }

    pub(crate) fn push(&self, line: &[u8], urgency: Urgency) {
        let mut queue = self.shared.queue.lock();
        if queue.lines.len() as u64 > budget().share(32, 2 * BACKLOG_BYTES as u64, QUEUE_BYTES_MAX) {
            queue.lost += 1;
            metrics::counter!("tidewater_server_audit_records_lost_total").increment(1);
            return;
        }
        queue.lines.extend_from_slice(line);
        let falls_behind = queue.lines.len() > BACKLOG_BYTES && !self.shared.is_behind.swap(true, Relaxed);
        if urgency > queue.urgency || falls_behind {
            queue.urgency = queue.urgency.max(urgency);
            self.shared.wake.notify_one();
        }
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.shared.is_behind.load(Relaxed)
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.shared.is_failing.load(Relaxed)
    }

    /// Waits for an attempt to write the records that are queued now.
    pub(crate) fn drain(&self, urgency: Urgency) -> impl Future<Output = Result<(), String>> + use<> {
        let (mut queue, mut written) = (self.shared.queue.lock(), self.written.clone());
        let taken = queue.batches_taken;
        queue.urgency = queue.urgency.max(urgency);
        self.shared.wake.notify_one();
        async move {
            let last = written.wait_for(|(number, _)| *number > taken).await;
            last.map_or_else(|_| Err("the log is closed".to_owned()), |last| last.1.clone())
        }
    }

    pub(crate) async fn close(&self) {
        self.request_close();
        let _ = self.written.clone().wait_for(|_| false).await;
    }

    fn request_close(&self) {
        let mut queue = self.shared.queue.lock();
        (queue.is_closed, queue.urgency) = (true, Urgency::Synced);
        self.shared.wake.notify_one();
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.request_close();
    }
}

impl Shared {
    /// Waits for the next batch. Lines of a failed batch stay in front, and take the room of new ones.
    fn refill(&self, batch: &mut Batch, clock: &dyn WallClock) {
        let mut queue = self.queue.lock();
        let has_work = queue.lines.len() > BACKLOG_BYTES && batch.lines.is_empty();
        if queue.urgency == Urgency::Batched && !has_work {
            self.wake.wait_for(&mut queue, WRITE_INTERVAL);
        }
        if batch.lines.len() < BACKLOG_BYTES || queue.is_closed {
            if batch.lines.is_empty() {
                batch.lines.shrink_to(BACKLOG_BYTES);
                std::mem::swap(&mut batch.lines, &mut queue.lines);
            }
            batch.lines.append(&mut queue.lines);
            if queue.lost > 0 {
                batch.lines.extend(record::lost(clock.now_micros(), std::mem::take(&mut queue.lost)));
            }
            self.is_behind.store(false, Relaxed);
        }
        queue.batches_taken += 1;
        (batch.number, batch.is_last) = (queue.batches_taken, queue.is_closed);
        batch.urgency = batch.urgency.max(std::mem::take(&mut queue.urgency));
    }
}

#[derive(Default)]
struct Batch {
    number: u64,
    lines: Vec<u8>,
    urgency: Urgency,
    is_last: bool,
}

impl Batch {
    fn write(&mut self, file: &mut LogFile, clock: &dyn WallClock, rotation: Rotation) -> io::Result<()> {
        file.report_lost(clock, rotation)?;
        if !self.lines.is_empty() || self.urgency == Urgency::Synced {
            file.append(&mut self.lines, rotation)?;
        }
        if self.urgency == Urgency::Synced {
            file.sync()?;
        }
        self.urgency = Urgency::Batched;
        Ok(())
    }
}
