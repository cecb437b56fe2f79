//! Continuous log backup.
//!
//! The task is a record in the cluster. Any node can extend the log: it writes a segment and then advances the record's
//! checkpoint. A crash between the two, or a second writer, only produces segments that overlap.
//!
//! While nothing is committed, the periodic flush only notes that in the record. The next segment covers the idle time.

mod check;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidewater_backup::BackupError;
use tidewater_cdc::KeyFeed;
use tidewater_codec::meta_key;
use tidewater_txn::{Remedy, TxnClient};

use self::check::Check;
pub(crate) use self::check::Gap;
use crate::archive::{Archive, Origin};
use crate::capture::{Capture, whole_cluster};
use crate::chain::{Kind, Segment};
use crate::error::{ArchiveError, Result, invalid};
use crate::location::Location;
use crate::plan::begin;
use crate::scope::Scope;
use crate::seal::random_id;
use crate::storage::Patience;
use crate::time::micros;
use crate::transfer::Transfer;

const FORMAT: u32 = 1;
/// Garbage collection waits this long for a log that makes no progress.
const GC_HOLD: Duration = Duration::from_secs(24 * 3600);
/// An idle log writes a segment this often, so that the archive alone shows how recent it is.
const IDLE_MICROS_MAX: i64 = 300_000_000;
/// The hash in which SQL nodes renew their leases every few seconds.
const NODE_LEASES: &[u8] = b"SqlNodes";
const ATTEMPTS_MAX: usize = 10;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LogTask {
    format: u32,
    id: String,
    pub location: Location,
    pub interval_secs: u64,
    /// The earliest time from which every moment is restorable.
    pub start: Option<u64>,
    /// The end of the log, restorable unless there is a gap; `None` until the first backup is complete.
    pub checkpoint: Option<u64>,
    pub error: Option<String>,
    /// No data was committed between the checkpoint and this time.
    #[serde(default)]
    idle_until: Option<u64>,
    #[serde(default)]
    last_check: Option<Check>,
}

impl LogTask {
    /// Returns the task, and a timestamp at which it existed.
    pub(crate) async fn load(client: &TxnClient) -> Result<Option<(Self, u64)>> {
        let now = client.current_timestamp().await?;
        let stored = client.snapshot(tidewater_codec::StartTs(now)).get(&TxnClient::log_backup_key()).await?;
        Ok(stored.as_deref().map(Self::decode).transpose()?.map(|task| (task, now.into_inner())))
    }

    fn decode(stored: &[u8]) -> Result<Self> {
        let task: Self = serde_json::from_slice(stored)?;
        if task.format > FORMAT {
            return Err(BackupError::NewerFormat { found: task.format, supported: FORMAT }.into());
        }
        Ok(task)
    }

    /// Records a new task. It replaces one that has not completed its first backup.
    pub(crate) async fn register(
        client: &TxnClient,
        location: &Location,
        interval_secs: u64,
    ) -> Result<Self> {
        let (id, location) = (random_id(), location.clone());
        let task = Self {
            format: FORMAT,
            id,
            location,
            interval_secs,
            start: None,
            checkpoint: None,
            error: None,
            idle_until: None,
            last_check: None,
        };
        let replace = |stored: Option<Self>| match stored.filter(|other| other.checkpoint.is_some()) {
            Some(other) => {
                Err(invalid(format!("log backup to {} is running; use STOP BACKUP LOGS", other.location)))
            }
            None => Ok(Some(task.clone())),
        };
        edit(client, &replace).await?;
        Ok(task)
    }

    /// Brings the archive up to the present, from where the log continues. Returns that time.
    pub(crate) async fn start(&self, client: &TxnClient, transfer: &Transfer<'_>) -> Result<u64> {
        let archive = &Archive::open_or_create(client, &self.location, &origin(client).await?).await?;
        let latest = archive.chain().await?.restorable().pop();
        self.feed(client, 0).subscribe().await?;
        let until = client.current_timestamp().await?.into_inner();
        self.feed(client, until).hold_gc(GC_HOLD).await?;
        let full = Segment::full(until);
        let segment = latest.map_or(full, |(_, after)| Segment { after, until, kind: Kind::Incremental });
        let capture = Capture { client, archive, transfer, segment };
        match capture.backup().await {
            Err(ArchiveError::Backup(BackupError::Collected { .. })) => {
                Capture { segment: full, ..capture }.backup().await?
            }
            result => result?,
        }
        let begin = |task: &mut Self| {
            (task.start, task.checkpoint) = (Some(until), Some(until));
            task.location.archive_key = archive.key;
        };
        self.update(client, &begin).await?;
        Ok(until)
    }

    /// Returns the time up to which the archive has all commits.
    pub(crate) fn complete_until(&self) -> Option<u64> {
        self.checkpoint.map(|checkpoint| checkpoint.max(self.idle_until.unwrap_or(0)))
    }

    /// Flushes, unless the segment would be empty and the last one is recent.
    pub(crate) async fn advance(&self, client: &TxnClient, until: u64) -> Result<()> {
        // If the feed fails, the flush records why.
        if self.error.is_none() && self.is_idle(client, until).await.unwrap_or(false) {
            return self.update(client, &|task| task.idle_until = task.idle_until.max(Some(until))).await;
        }
        self.flush(client, until, Patience::Short).await
    }

    async fn is_idle(&self, client: &TxnClient, until: u64) -> Result<bool> {
        let (Some(checkpoint), Some(after)) = (self.checkpoint, self.complete_until()) else {
            return Ok(false);
        };
        if micros(until) - micros(checkpoint) >= IDLE_MICROS_MAX {
            return Ok(false);
        }
        let (feed, leases) = (self.feed(client, checkpoint), meta_key::hash_prefix(NODE_LEASES));
        let mut interval = feed.read(after.into(), until.into()).await?;
        while let Some(page) = interval.next_page().await? {
            if page.changes()?.iter().any(|change| !change.key.starts_with(leases.as_bytes())) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Writes the idle time at the end of the log, if the log lacks `time` and may be at this location.
    pub(crate) async fn cover(client: &TxnClient, location: &Location, time: u64) -> Result<()> {
        match Self::load(client).await? {
            Some((task, now)) if task.checkpoint < Some(time) && task.complete_until() >= Some(time) => {
                if task.location.to_string() == location.to_string() {
                    return task.flush(client, now, Patience::Long).await;
                }
                // Another URL can name the same archive. If it does not, the failure concerns only the task.
                let _ = task.flush(client, now, Patience::Short).await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Extends the log to the timestamp that [`Self::load`] returned, or records why that failed.
    pub(crate) async fn flush(&self, client: &TxnClient, until: u64, patience: Patience) -> Result<()> {
        let after =
            self.checkpoint.ok_or_else(|| invalid("log backup has not completed its first backup"))?;
        if let Err(error) = self.write(client, Segment { after, until, kind: Kind::Log }, patience).await {
            metrics::counter!("tidewater_backup_log_errors_total").increment(1);
            let message = error.to_string();
            self.update(client, &|task| task.error = Some(message.clone())).await?;
            return Err(error);
        }
        // The hold comes first, so that the update releases it after a concurrent STOP.
        self.feed(client, after).hold_gc(GC_HOLD).await?;
        self.update(client, &|task| (task.checkpoint, task.error) = (task.checkpoint.max(Some(until)), None))
            .await
    }

    async fn write(&self, client: &TxnClient, segment: Segment, patience: Patience) -> Result<()> {
        let archive = Archive::open_with(&self.location, patience).await?;
        let (archive, transfer) =
            (&archive.for_writing(client, &origin(client).await?).await?, &Transfer::silent());
        Capture { client, archive, transfer, segment }.log(&self.feed(client, segment.after)).await?;
        metrics::counter!("tidewater_backup_log_bytes_total").increment(transfer.progress().bytes);
        Ok(())
    }

    pub(crate) async fn remove(&self, client: &TxnClient) -> Result<()> {
        edit(client, &|stored| Ok(stored.filter(|other| other.id != self.id))).await?;
        self.release_gc(client).await
    }

    /// Fails if the task has been stopped.
    pub(crate) async fn update(&self, client: &TxnClient, change: &(dyn Fn(&mut Self) + Sync)) -> Result<()> {
        let apply = |mut stored: Option<Self>| {
            stored.iter_mut().filter(|task| task.id == self.id).for_each(change);
            Ok(stored)
        };
        if edit(client, &apply).await?.is_none_or(|task| task.id != self.id) {
            self.release_gc(client).await?;
            return Err(invalid("log backup was stopped"));
        }
        Ok(())
    }

    async fn release_gc(&self, client: &TxnClient) -> Result<()> {
        Ok(self.feed(client, 0).hold_gc(Duration::ZERO).await?)
    }

    fn feed(&self, client: &TxnClient, checkpoint: u64) -> KeyFeed {
        let mut feed = KeyFeed::new(client.clone(), &format!("log-backup-{}", self.id), whole_cluster());
        feed.acknowledge(checkpoint.into());
        feed
    }
}

async fn origin(client: &TxnClient) -> Result<Origin> {
    Origin::of(client, Scope::default()).await
}

type Edit<'a> = &'a (dyn Fn(Option<LogTask>) -> Result<Option<LogTask>> + Sync);

/// Replaces the record and returns the new one.
async fn edit(client: &TxnClient, change: Edit<'_>) -> Result<Option<LogTask>> {
    let mut attempts = 1;
    loop {
        let (mut txn, key) = (begin(client).await?, TxnClient::log_backup_key());
        let task = change(txn.get(&key).await?.as_deref().map(LogTask::decode).transpose()?)?;
        match &task {
            Some(task) => txn.put(key, serde_json::to_vec(task)?)?,
            None => txn.delete(key)?,
        }
        match txn.commit().await {
            Ok(_) => return Ok(task),
            Err(error) if error.remedy() == Remedy::RestartTransaction && attempts < ATTEMPTS_MAX => {
                attempts += 1
            }
            Err(error) => return Err(error.into()),
        }
    }
}
