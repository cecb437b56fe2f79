//! The binary log as one SQL node sees it: whether it exists, and how far it has come.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_cdc::KeyFeed;
use tidewater_codec::feed::binlog_range;
use tidewater_statement::Services;
use tidewater_statement::internal::after_commit;
use tidewater_txn::Snapshot;
use tidewater_txn::internal::Feature;
use tidewater_types::SqlError;
use tokio::runtime::Handle;
use tokio::sync::OnceCell;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::dump::Consumer;
use crate::format::{Encoder, gtids_before};
use crate::sequencer::{self, CONSUMER, GC_HOLD, POLL_INTERVAL, Progress, open_stream, setting};
use crate::store::{File, Head, Requests, Store, VERSION, delete_log, disabled, failure, sql, try_commit};
use crate::writer::start_file;

/// How long a statement waits for a log that does not advance.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// The same, while the sequencer of this node reports an error.
const ERROR_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's handle on the binary log. The log belongs to the cluster: once enabled, it is written until it is disabled,
/// whatever options the nodes are started with.
pub struct Binlog {
    pub(crate) services: Arc<Services>,
    pub(crate) store: Store,
    pub(crate) progress: Arc<Progress>,
    /// By connection ID.
    pub(crate) consumers: Mutex<BTreeMap<u64, Consumer>>,
    is_enabled: AtomicBool,
    cluster_id: OnceCell<u64>,
    sequencer: Mutex<Option<JoinHandle<()>>>,
    /// Held from reading the head until the variables show it, so that they never go back.
    refreshing: tokio::sync::Mutex<()>,
}

impl Binlog {
    /// Creates an idle handle. Call [`Self::reload`] next.
    pub fn new(services: Arc<Services>) -> Arc<Self> {
        let (progress, consumers, is_enabled, cluster_id, sequencer, refreshing) = Default::default();
        let store = Store(Arc::clone(&services.client));
        Arc::new(Self { services, store, progress, consumers, is_enabled, cluster_id, sequencer, refreshing })
    }

    /// Whether the log existed at the last reload.
    #[inline]
    pub fn is_enabled(&self) -> bool {
        self.is_enabled.load(Ordering::Relaxed)
    }

    /// Reads whether the log exists, updates the system variables, and starts or stops the sequencer.
    pub fn reload(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            let _refreshing = self.refreshing.lock().await;
            let stored = Head::read(&self.services.client.snapshot(Snapshot::LATEST)).await?;
            let (head, files) = match stored {
                Some(_) => self.store.files().await?,
                None => {
                    (Head { cluster_id: self.cluster_id().await?, ..Head::default() }, vec![File::default()])
                }
            };
            let (switch, metadata) = if stored.is_some() { ("ON", "FULL") } else { ("OFF", "MINIMAL") };
            for (name, value) in [
                ("log_bin", switch),
                ("log_replica_updates", switch),
                ("log_slave_updates", switch),
                ("gtid_mode", switch),
                ("enforce_gtid_consistency", switch),
                ("binlog_row_metadata", metadata),
                ("server_uuid", &uuid::Uuid::from_bytes(head.uuid()).to_string()),
                ("gtid_executed", &gtids_before(head.uuid(), head.file.next_gtid)),
                ("gtid_purged", &gtids_before(head.uuid(), files[0].first_gtid)),
            ] {
                let variables = &self.services.variables;
                if let Some(id) = tidewater_sysvars::find(name).filter(|id| *variables.get(*id) != *value) {
                    variables.set_default(id, value);
                }
            }
            match (self.is_enabled.swap(stored.is_some(), Ordering::Relaxed), stored) {
                (false, Some(_)) => {
                    let runtime = self.services.compute.clone().unwrap_or_else(Handle::current);
                    let task: BoxFuture<'static, ()> =
                        Box::pin(sequencer::run(self.services.clone(), self.progress.clone()));
                    *self.sequencer.lock() = Some(runtime.spawn(task));
                }
                (true, None) => self.stop().await,
                _ => {}
            }
            Ok(())
        })
    }

    /// Stops this node's sequencer. Whichever runs next continues at the stored head.
    pub async fn stop(&self) {
        let Some(task) = self.sequencer.lock().take() else { return };
        task.abort();
        let _ = task.await;
    }

    /// Starts a log with the commits from now on, unless one exists.
    pub fn enable(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            Feature::BinaryLog.require(&self.services.client)?;
            self.reload().await?;
            // An earlier attempt may have failed between its commit and its notice.
            if self.is_enabled() { self.announce().await } else { self.create(None).await }
        })
    }

    /// Deletes the log and stops logging, on all nodes.
    pub fn disable(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            let head = loop {
                let mut txn = self.store.begin().await?;
                let Some(head) = Head::read(txn.snapshot()).await? else { return self.announce().await };
                delete_log(&mut txn).await?;
                if try_commit(txn).await? {
                    break head;
                }
            };
            self.announce().await?;
            KeyFeed::new((*self.services.client).clone(), CONSUMER, Vec::new())
                .hold_gc(Duration::ZERO)
                .await
                .map_err(failure)?;
            self.store.purge(head.log, u64::MAX).await
        })
    }

    /// Waits until the log has all commits so far, and updates `gtid_executed` and `gtid_purged`.
    pub fn synchronize(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            self.catch_up(0).await?;
            self.reload().await
        })
    }

    /// Closes the current file and starts the next.
    pub fn rotate(&self) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async move {
            if !self.is_enabled() {
                return Err(disabled());
            }
            let flush = self.services.current_ts().await?.into_inner();
            self.store.request(Requests { flush, ..Requests::default() }).await?;
            self.catch_up(self.catch_up(0).await?.file.number).await.map(drop)
        })
    }

    /// Creates an empty log in place of the one named `replaced`.
    pub(crate) async fn create(&self, replaced: Option<u64>) -> Result<(), SqlError> {
        // Appends would otherwise invalidate the caches of the first region.
        self.services.client.split_regions([binlog_range().end]).await.map_err(sql)?;
        let mut stream = open_stream(&self.services, None).await?;
        let (log, cluster_id) = (stream.position().into_inner(), self.cluster_id().await?);
        loop {
            let mut txn = self.store.begin().await?;
            if Head::read(txn.snapshot()).await?.map(|head| head.log) != replaced {
                return self.reload().await;
            }
            delete_log(&mut txn).await?;
            let mut head = Head { version: VERSION, cluster_id, log, resolved: log, ..Head::default() };
            head.file.next_gtid = 1;
            let mut encoder = Encoder::new(head.uuid(), setting(&self.services, "server_id") as u32);
            start_file(&mut txn, &mut head, &mut encoder)?;
            head.write(&mut txn)?;
            if try_commit(txn).await? {
                break;
            }
        }
        let held = stream.feed().hold_gc(GC_HOLD).await;
        self.announce().await?;
        held.map_err(failure)?;
        if replaced.is_some() { self.store.purge(log, 1).await.map_err(after_commit) } else { Ok(()) }
    }

    /// Returns a head that includes all commits so far and lies after the file `close_file`.
    pub(crate) async fn catch_up(&self, close_file: u64) -> Result<Head, SqlError> {
        if !self.is_enabled() {
            return Err(disabled());
        }
        let (now, mut published) = (self.services.current_ts().await?, self.progress.published.subscribe());
        self.store.request(Requests { resolve: now.into_inner(), close_file, flush: 0 }).await?;
        self.progress.wake.notify_one();
        let (mut resolved, mut advanced) = (0, Instant::now());
        loop {
            let head = self.store.head().await?;
            if head.resolved >= now.into_inner() && head.file.number != close_file {
                return Ok(head);
            }
            if head.resolved != resolved {
                (resolved, advanced) = (head.resolved, Instant::now());
            }
            let error = self.progress.error.lock().clone();
            if advanced.elapsed() > if error.is_some() { ERROR_TIMEOUT } else { STALL_TIMEOUT } {
                let cause =
                    error.unwrap_or_else(|| "see information_schema.cluster_binlog_status".to_owned());
                return Err(failure(format!("the log is not advancing ({cause})")));
            }
            let _ = timeout(POLL_INTERVAL / 2, published.changed()).await;
        }
    }

    /// Lists the files after catching up. What has been logged stays readable while the sequencer is failing.
    pub(crate) async fn current_files(&self) -> Result<(Head, Vec<File>), SqlError> {
        if let Err(error) = self.catch_up(0).await {
            tracing::debug!(%error, "listing a binary log that is behind");
        }
        self.store.files().await
    }

    async fn announce(&self) -> Result<(), SqlError> {
        self.services.notify(|notices| notices.variables += 1).await?;
        self.reload().await.map_err(after_commit)
    }

    async fn cluster_id(&self) -> Result<u64, SqlError> {
        let fetch = || async { self.services.client.cluster_id().await.map_err(sql) };
        self.cluster_id.get_or_try_init(fetch).await.copied()
    }
}

impl Drop for Binlog {
    fn drop(&mut self) {
        self.sequencer.get_mut().iter().for_each(JoinHandle::abort);
    }
}
