//! The task that writes the log. It runs on the node that owns schema changes; the head protects against overlap.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_cdc::internal::{ScalarFunction, set_extension_functions};
use tidewater_cdc::{ChangeStream, Event};
use tidewater_codec::TimeStamp;
use tidewater_statement::Services;
use tidewater_types::SqlError;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::store::{Store, disabled, failure};
use crate::writer::Writer;

pub(crate) const CONSUMER: &str = "tidewater-binlog";
/// A round that logs anything costs a commit, for which other writers wait. This trades that cost against lag.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// How often readers look for events that another node has written.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(40);
/// A log that makes no progress holds back garbage collection for this long.
pub(crate) const GC_HOLD: Duration = Duration::from_secs(24 * 3600);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// How often an idle log stores its resolved timestamp.
const CHECKPOINT_INTERVAL_MS: u64 = 5000;
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(60);
const WRITE_BYTES: usize = 768 << 10;

/// What the sequencer shares with the sessions of its node.
#[derive(Default)]
pub(crate) struct Progress {
    /// Ends the pause between rounds.
    pub wake: Notify,
    pub published: watch::Sender<()>,
    pub resolved: Mutex<TimeStamp>,
    pub error: Mutex<Option<String>>,
    /// The functions of the node's extensions.
    pub functions: Mutex<Vec<Arc<ScalarFunction>>>,
}

struct Sequencer<'a> {
    services: &'a Services,
    progress: &'a Progress,
    stream: ChangeStream,
    writer: Writer,
}

pub(crate) async fn run(services: Arc<Services>, progress: Arc<Progress>) {
    let (mut pause, mut held) = (POLL_INTERVAL, 0);
    while !services.ddl.is_stopped() {
        if !services.ddl.is_owner() {
            progress.error.lock().take();
            metrics::gauge!("tidewater_binlog_lag_seconds").set(0);
            sleep(5 * POLL_INTERVAL).await;
        } else if let Err(error) = lead(&services, &progress, &mut held).await {
            if error != disabled() {
                tracing::warn!(%error, "failed to write the binary log; retrying");
                metrics::counter!("tidewater_binlog_errors_total").increment(1);
            }
            let is_repeated = progress.error.lock().replace(error.message).is_some();
            pause = if is_repeated { RETRY_PAUSE_MAX.min(2 * pause) } else { POLL_INTERVAL };
            report_lag(&services, &progress);
            let _ = timeout(pause, progress.wake.notified()).await;
        }
    }
}

/// `held` is the checkpoint at which this process last renewed the hold on garbage collection.
async fn lead(services: &Services, progress: &Progress, held: &mut u64) -> Result<(), SqlError> {
    let store = Store(Arc::clone(&services.client));
    let writer = Writer::take_over(store.clone()).await?;
    *progress.resolved.lock() = writer.head.resolved.into();
    let mut stream = open_stream(services, Some(writer.head.resolved.into())).await?;
    set_extension_functions(&mut stream, progress.functions.lock().clone());
    let mut sequencer = Sequencer { services, progress, stream, writer };
    let (mut maintained, mut maintained_file) = (Instant::now(), 0);
    while services.ddl.is_owner() && !services.ddl.is_stopped() {
        let head = sequencer.writer.head;
        sequencer.stream.feed().acknowledge(head.resolved.into());
        if maintained_file != head.file.number || maintained.elapsed() >= MAINTENANCE_INTERVAL {
            if *held != head.resolved {
                sequencer.stream.feed().hold_gc(GC_HOLD).await.map_err(failure)?;
                *held = head.resolved;
            }
            // Purging waits for every store, also for one that is down.
            tokio::spawn(Retention::of(services).apply(store.clone()));
            (maintained, maintained_file) = (Instant::now(), head.file.number);
        }
        let started = Instant::now();
        sequencer.round(&store).await?;
        progress.error.lock().take();
        report_lag(services, progress);
        let _ = timeout(
            ROUND_INTERVAL.saturating_sub(started.elapsed()).max(ROUND_INTERVAL / 10),
            progress.wake.notified(),
        )
        .await;
    }
    Ok(())
}

impl Sequencer<'_> {
    /// Logs everything up to a fresh timestamp.
    async fn round(&mut self, store: &Store) -> Result<(), SqlError> {
        let (requests, file_bytes_max) = (store.requests().await?, setting(self.services, "max_binlog_size"));
        self.writer.encoder.server_id = setting(self.services, "server_id") as u32;
        self.writer.is_flushing =
            requests.flush > self.writer.head.resolved || requests.close_file == self.writer.head.file.number;
        let quota = self.services.variables.spilling().map_or(u64::MAX, |(_, quota)| quota);
        tidewater_cdc::internal::limit_spill(&self.stream, quota);
        let resolved = loop {
            let event = self.stream.next_now().await.map_err(failure)?;
            let (encoder, unpublished) = (&self.writer.encoder, self.writer.unpublished_bytes());
            let commit_ts = match &event {
                Event::Resolved(resolved) => break *resolved,
                Event::Begin(commit_ts) => commit_ts.0,
                Event::Schema(change) => change.commit_ts.0,
                _ => encoder.time,
            };
            // The head cannot lie between two transactions with the same timestamp.
            if commit_ts > encoder.time
                && (unpublished >= WRITE_BYTES as u64 / 2 || encoder.position >= file_bytes_max)
            {
                self.publish(commit_ts.prev(), file_bytes_max).await?;
            } else if encoder.out.len() >= WRITE_BYTES {
                self.writer.stage().await?;
            }
            self.writer.encoder.push(&event)?;
        };
        let head = self.writer.head;
        let is_due =
            resolved.physical_ms() >= TimeStamp::new(head.resolved).physical_ms() + CHECKPOINT_INTERVAL_MS;
        if requests.close_file == head.file.number {
            self.publish(resolved, 0).await?;
        } else if is_due || self.writer.unpublished_bytes() > 0 || requests.resolve > head.resolved {
            self.publish(resolved, file_bytes_max).await?;
        }
        *self.progress.resolved.lock() = resolved;
        Ok(())
    }

    async fn publish(&mut self, resolved: TimeStamp, file_bytes_max: u64) -> Result<(), SqlError> {
        self.writer.publish(resolved, file_bytes_max).await?;
        *self.progress.resolved.lock() = resolved;
        self.progress.published.send_replace(());
        report_lag(self.services, self.progress);
        Ok(())
    }
}

struct Retention {
    expired_before_ms: u64,
    bytes_max: u64,
}

impl Retention {
    fn of(services: &Services) -> Self {
        let limit = |name| Some(setting(services, name)).filter(|limit| *limit > 0);
        let age = limit("binlog_expire_logs_seconds")
            .filter(|_| services.variables.is_on("binlog_expire_logs_auto_purge"));
        let now_ms = services.clock.now_micros().unsigned_abs() / 1000;
        Self {
            expired_before_ms: age.map_or(0, |seconds| now_ms.saturating_sub(seconds * 1000)),
            bytes_max: limit("binlog_space_limit").unwrap_or(u64::MAX),
        }
    }

    async fn apply(self, store: Store) {
        let purged = async {
            let (head, files) = store.files().await?;
            let (mut bytes, mut first) = (files.iter().map(|file| file.size).sum::<u64>(), 0);
            while first + 1 < files.len()
                && (bytes > self.bytes_max || files[first].modified_ms < self.expired_before_ms)
            {
                bytes -= files[first].size;
                first += 1;
            }
            metrics::gauge!("tidewater_binlog_stored_bytes").set(bytes as f64);
            if first > 0 { store.purge(head.log, files[first].number).await } else { Ok(()) }
        };
        if let Err(error) = purged.await {
            tracing::warn!(%error, "failed to purge the binary log");
        }
    }
}

pub(crate) async fn open_stream(
    services: &Services,
    after: Option<TimeStamp>,
) -> Result<ChangeStream, SqlError> {
    let directory =
        services.variables.spilling().map_or_else(|| std::env::temp_dir().into(), |(directory, _)| directory);
    ChangeStream::open((*services.client).clone(), CONSUMER, after, directory).await.map_err(failure)
}

pub(crate) fn lag_seconds(services: &Services, resolved: TimeStamp) -> f64 {
    (services.clock.now_micros().unsigned_abs() / 1000).saturating_sub(resolved.physical_ms()) as f64 / 1e3
}

fn report_lag(services: &Services, progress: &Progress) {
    let resolved = *progress.resolved.lock();
    if !resolved.is_zero() {
        metrics::gauge!("tidewater_binlog_lag_seconds").set(lag_seconds(services, resolved));
    }
}

pub(crate) fn setting(services: &Services, name: &str) -> u64 {
    services.global_variable(name).and_then(|value| value.parse().ok()).unwrap_or(0)
}
