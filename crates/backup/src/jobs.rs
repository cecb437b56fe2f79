//! The progress of backups and restores, published in PD's key store.
//!
//! A cluster's backup runs in a process of its own, so SQL nodes can only see it there. Each job is one JSON value.
//! Times come from PD's clock.

use std::convert::Infallible;
use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidewater_proto::{KeyValueError, PdService, etcdserverpb as etcd};
use tidewater_txn::{Keyspace, TxnClient};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::Progress;

/// The prefix includes the version of the format.
const PREFIX: &str = "/tidewater/backup-jobs/v1/";
const PREFIX_END: &str = "/tidewater/backup-jobs/v10";
const JOBS_MAX: usize = 32;
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);
/// A running job without an update for this long has lost its process.
const ABANDONED_MICROS: i64 = 30_000_000;

/// A running or recent backup or restore.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupJob {
    /// Unique within the cluster.
    pub id: u64,
    /// `backup` or `restore`.
    pub kind: String,
    /// The backup directory, on the machine that runs the job.
    pub directory: String,
    /// `running`, `finished` or `failed`.
    pub state: String,
    /// Why it failed.
    pub error: Option<String>,
    /// Microseconds since the Unix epoch.
    pub started_micros: i64,
    /// The time of the last update, which is the end unless the job is running.
    pub updated_micros: i64,
    /// Key-value pairs copied.
    pub pairs: u64,
    /// Their size.
    pub bytes: u64,
    /// Completed parts.
    pub done: usize,
    /// All parts; 0 until they are known.
    pub total: usize,
    /// The connection that runs the statement; `None` for a command-line program.
    pub connection: Option<u64>,
    /// All keyspaces of a cluster share one list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    keyspace_id: Option<u32>,
}

/// Like [`jobs`], for the keyspace of a client.
pub async fn jobs_of(client: &TxnClient) -> Result<Vec<BackupJob>, KeyValueError> {
    let mut jobs = jobs(&**client.pd()).await?;
    jobs.retain(|job| job.keyspace_id == client.config().keyspace.map(Keyspace::id));
    Ok(jobs)
}

/// Returns the running jobs and the most recent others, newest first.
pub async fn jobs(pd: &dyn PdService) -> Result<Vec<BackupJob>, KeyValueError> {
    let Some(keys) = pd.key_values() else { return Ok(Vec::new()) };
    let request =
        etcd::RangeRequest { key: PREFIX.into(), range_end: PREFIX_END.into(), ..Default::default() };
    let (stored, now) = (keys.range(request).await?.kvs, now_micros(pd).await?);
    let mut jobs: Vec<BackupJob> =
        stored.iter().rev().filter_map(|pair| serde_json::from_slice(&pair.value).ok()).collect();
    for job in
        jobs.iter_mut().filter(|job| job.state == "running" && now - job.updated_micros > ABANDONED_MICROS)
    {
        job.end(Some("the process stopped reporting progress".to_owned()));
    }
    Ok(jobs)
}

/// Publishes the state of one job for [`jobs`]. A failure to publish does not affect the job.
pub struct JobReporter(watch::Sender<BackupJob>);

impl JobReporter {
    /// For a backup into this directory.
    pub fn backup(directory: &Path) -> Self {
        Self::new("backup", directory)
    }

    /// For a restore from this directory.
    pub fn restore(directory: &Path) -> Self {
        Self::new("restore", directory)
    }

    fn new(kind: &str, directory: &Path) -> Self {
        let directory = std::path::absolute(directory).as_deref().unwrap_or(directory).display().to_string();
        Self::at(kind, directory, None)
    }

    /// For a `backup` or `restore` at any location, which must contain no credentials.
    pub fn at(kind: &str, location: String, connection: Option<u64>) -> Self {
        let job = BackupJob {
            kind: kind.to_owned(),
            directory: location,
            connection,
            state: "running".to_owned(),
            ..BackupJob::default()
        };
        Self(watch::Sender::new(job))
    }

    /// Lists the job only in the keyspace of a client.
    #[doc(hidden)]
    pub fn set_keyspace_of(&self, client: &TxnClient) {
        self.0.send_modify(|job| job.keyspace_id = client.config().keyspace.map(Keyspace::id));
    }

    /// Sets the progress for the next update.
    pub fn update(&self, Progress { pairs, bytes, done, total }: Progress) {
        self.0.send_modify(|job| (job.pairs, job.bytes, job.done, job.total) = (pairs, bytes, done, total));
    }

    /// Runs the work, publishing its progress and then its outcome.
    pub async fn run<T, E: Display>(
        &self,
        pd: &dyn PdService,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let outcome = tokio::select! {
            biased;
            never = self.publish_periodically(pd) => match never {},
            outcome = work => outcome,
        };
        self.0.send_modify(|job| job.end(outcome.as_ref().err().map(E::to_string)));
        self.publish(pd).await;
        outcome
    }

    async fn publish_periodically(&self, pd: &dyn PdService) -> Infallible {
        loop {
            self.publish(pd).await;
            sleep(UPDATE_INTERVAL).await;
        }
    }

    async fn publish(&self, pd: &dyn PdService) {
        match timeout(UPDATE_INTERVAL, self.store(pd)).await {
            Ok(Ok(())) => {}
            failure => tracing::debug!(?failure, "failed to publish the progress of a backup job"),
        }
    }

    async fn store(&self, pd: &dyn PdService) -> Result<(), KeyValueError> {
        let Some(keys) = pd.key_values() else { return Ok(()) };
        let now = now_micros(pd).await?;
        if self.0.borrow().id == 0 {
            for old in jobs(pd).await?.into_iter().skip(JOBS_MAX - 1) {
                keys.delete_range(etcd::DeleteRangeRequest { key: old.key(), ..Default::default() }).await?;
            }
            let id = pd.alloc_id(1).await?;
            self.0.send_modify(|job| (job.id, job.started_micros) = (id, now));
        }
        let job = BackupJob { updated_micros: now, ..self.0.borrow().clone() };
        let value = serde_json::to_vec(&job).expect("strings and numbers serialize").into();
        keys.put(etcd::PutRequest { key: job.key(), value, ..Default::default() }).await.map(drop)
    }
}

impl BackupJob {
    fn key(&self) -> Bytes {
        format!("{PREFIX}{:020}", self.id).into()
    }

    fn end(&mut self, error: Option<String>) {
        self.state = if error.is_some() { "failed" } else { "finished" }.to_owned();
        self.error = error;
    }
}

async fn now_micros(pd: &dyn PdService) -> Result<i64, KeyValueError> {
    Ok(pd.timestamps(1).await?.physical * 1000)
}
