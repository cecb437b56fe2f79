//! The records of `SHOW IMPORT JOBS`, which are kept in the store so that every SQL node sees them after any failure.
//!
//! A job rewrites its record when its phase changes. If its node fails, the record still says "running", and the next
//! reader settles it. An append commits its final record with its rows, so one that is still running has failed. Any
//! other import has succeeded exactly if its table was published.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_catalog::{JobKind, JobState};
use tidewater_codec::{Key, StartTs, TableId, meta_key};
use tidewater_parser::ast::{Ident, Import};
use tidewater_session::extensions::ImportHost;
use tidewater_statement::error::{from_ddl, from_txn};
use tidewater_statement::{Services, StatementContext};
use tidewater_txn::{Remedy, Transaction, TxnError, TxnKind, TxnOptions};
use tidewater_types::{ErrorCode, SqlError};

use crate::failure;
use crate::files::Input;

const HASH: &[u8] = b"ImportJobs";
/// The format of a record. A newer one is neither shown nor rewritten.
const VERSION: u32 = 1;
const JOBS_KEPT: u64 = 1000;
const ATTEMPTS_MAX: usize = 100;
const MESSAGE_CHARACTERS_MAX: usize = 1024;
/// The number of recent schema changes that are searched for the one that published a table.
const SCHEMA_JOBS_SEARCHED: usize = 1000;
const SETTLE_INTERVAL: Duration = Duration::from_secs(1);
const LOST: &str =
    "The import was interrupted by the end of its SQL node or connection; no rows were imported";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    version: u32,
    pub(crate) id: u64,
    node: i64,
    /// Identifies the job on its node, also across restarts.
    token: u64,
    pub(crate) source: String,
    pub(crate) source_bytes: u64,
    pub(crate) table: String,
    pub(crate) table_id: Option<i64>,
    pub(crate) account: String,
    pub(crate) phase: Phase,
    pub(crate) status: Status,
    pub(crate) rows: u64,
    /// While the job runs, what it will report if it succeeds.
    pub(crate) message: String,
    pub(crate) start_micros: i64,
    /// Remains absent if the job was lost.
    pub(crate) end_micros: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    Preparing,
    Reading,
    Writing,
    Publishing,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Status {
    Running,
    Finished,
    Failed,
    Cancelled,
}

/// The jobs that run on this node, by token, with the number of rows that each has read.
#[derive(Default)]
pub(crate) struct RunningJobs(Mutex<BTreeMap<u64, Arc<AtomicU64>>>);

/// The record of a job that runs on this node.
pub(crate) struct Entry {
    services: Arc<Services>,
    running: Arc<RunningJobs>,
    record: Record,
    progress: Arc<AtomicU64>,
    /// The stored record has the outcome.
    has_ended: bool,
    error: Option<SqlError>,
}

impl Entry {
    pub(crate) async fn begin(
        cx: &StatementContext,
        host: &dyn ImportHost,
        command: &Import,
        inputs: &[Input],
    ) -> Result<Self, SqlError> {
        let services = Arc::clone(&cx.services);
        let database = cx.database_name(command.table.schema.as_deref())?;
        let record = Record {
            version: VERSION,
            id: 0,
            node: services.ddl.node(),
            token: services.current_ts().await?.into_inner(),
            source: command.path.clone(),
            source_bytes: inputs.iter().map(Input::size).sum(),
            table: format!("{}.{}", Ident::new(&*database), command.table.name),
            table_id: None,
            account: cx.eval.session.current_user.clone(),
            phase: Phase::Preparing,
            status: Status::Running,
            rows: 0,
            message: String::new(),
            start_micros: services.clock.now_micros(),
            end_micros: None,
        };
        let running: Arc<RunningJobs> = host.database().and_then(|db| db.extension()).unwrap_or_default();
        let progress = Arc::<AtomicU64>::default();
        running.0.lock().insert(record.token, Arc::clone(&progress));
        let mut entry = Self { services, running, record, progress, has_ended: false, error: None };
        entry.store().await?;
        Ok(entry)
    }

    /// Returns the counter of the rows that have been read.
    pub(crate) fn progress(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.progress)
    }

    pub(crate) fn set_result(&mut self, rows: u64, message: String) {
        (self.record.rows, self.record.message) = (rows, message);
    }

    pub(crate) async fn enter(&mut self, phase: Phase, table: TableId) -> Result<(), SqlError> {
        (self.record.phase, self.record.table_id) = (phase, Some(table.0));
        self.store().await
    }

    /// Makes the job finished if this pessimistic transaction commits.
    pub(crate) async fn finish_in(&self, txn: &mut Transaction) -> Result<(), SqlError> {
        let stored = txn.get_for_update(&key(self.record.id)).await.map_err(|error| from_txn(&error))?;
        require_running(stored.as_deref())?;
        let end_micros = Some(self.services.clock.now_micros());
        let record = Record { status: Status::Finished, end_micros, ..self.record.clone() };
        record.put(txn).map_err(|error| from_txn(&error))
    }

    /// Records the outcome. If that fails, or the outcome is not known yet, a background task does.
    pub(crate) async fn end(mut self, error: Option<&SqlError>) {
        (self.record.status, self.record.end_micros) =
            (Status::Finished, Some(self.services.clock.now_micros()));
        self.error = error.cloned();
        self.has_ended = match error {
            None => self.store().await.is_ok(),
            Some(_) => try_settle(&self.services, self.record.id, error).await,
        };
    }

    /// Writes the record. The first time, it takes the next id and removes the oldest records.
    async fn store(&mut self) -> Result<(), SqlError> {
        let (mut attempts, is_new) = (0, self.record.id == 0);
        loop {
            let attempt = async {
                let mut txn = begin(&self.services).await?;
                let mut record = self.record.clone();
                if is_new {
                    let newest = txn.scan_reverse(key(0)..key(u64::MAX)).collect(1).await?;
                    record.id = newest.first().map_or(0, |(key, _)| id_of(key)) + 1;
                    let outdated = key(0)..key((record.id + 1).saturating_sub(JOBS_KEPT).max(1));
                    let outdated = txn.scan(outdated).collect(JOBS_KEPT as usize).await?;
                    outdated.into_iter().try_for_each(|(key, _)| txn.delete(key))?;
                } else if record.status == Status::Running
                    && let Err(lost) = require_running(txn.get(&key(record.id)).await?.as_deref())
                {
                    return Ok(Err(lost));
                }
                record.put(&mut txn)?;
                txn.commit().await?;
                Ok::<_, TxnError>(Ok(record.id))
            };
            attempts += 1;
            match attempt.await {
                Ok(id) => {
                    self.record.id = id?;
                    return Ok(());
                }
                Err(error) if error.remedy() == Remedy::RestartTransaction && attempts < ATTEMPTS_MAX => {}
                Err(error) => return Err(from_txn(&error)),
            }
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.running.0.lock().remove(&self.record.token);
        // Other nodes see only that this one is alive.
        if let (false, 1.., Ok(runtime)) =
            (self.has_ended, self.record.id, tokio::runtime::Handle::try_current())
        {
            let (services, id) = (Arc::clone(&self.services), self.record.id);
            let error = self.error.take();
            runtime.spawn(async move {
                while !try_settle(&services, id, error.as_ref()).await && !services.ddl.is_stopped() {
                    tokio::time::sleep(SETTLE_INTERVAL).await;
                }
            });
        }
    }
}

impl RunningJobs {
    /// Returns the record with this id, or all records, as they are now.
    pub(crate) async fn read(&self, services: &Services, id: Option<u64>) -> Result<Vec<Record>, SqlError> {
        let range = id.map_or(key(0)..key(u64::MAX), |id| key(id)..key(id).prefix_next());
        let snapshot = services.client.snapshot(StartTs(services.current_ts().await?));
        let pairs = snapshot.scan(range).collect(usize::MAX).await.map_err(|error| from_txn(&error))?;
        let nodes = services.ddl.nodes().await.map_err(from_ddl)?;
        let mut records = Vec::new();
        for (_, value) in pairs {
            let mut record = Record::parse(&value)?;
            let progress = self.0.lock().get(&record.token).map(|rows| rows.load(Ordering::Relaxed));
            let is_elsewhere =
                record.node != services.ddl.node() && nodes.iter().any(|node| node.0 == record.node);
            match (record.status, progress) {
                (Status::Running, Some(rows)) => record.rows = rows,
                (Status::Running, None) if !is_elsewhere => {
                    record = settle(services, record.id, None).await?.unwrap_or(record);
                }
                _ => {}
            }
            records.push(record);
        }
        Ok(records)
    }
}

/// Fails if another node has reported the job as lost, because this one had no lease.
fn require_running(stored: Option<&[u8]>) -> Result<(), SqlError> {
    match stored.map(Record::parse).transpose()? {
        Some(record) if record.status != Status::Running => Err(failure(LOST.to_owned())),
        _ => Ok(()),
    }
}

/// Returns whether the job has an outcome.
async fn try_settle(services: &Services, id: u64, error: Option<&SqlError>) -> bool {
    let settled = settle(services, id, error).await;
    settled.is_ok_and(|record| record.is_none_or(|record| record.status != Status::Running))
}

/// Determines the outcome of a job that has ended with this error, or was lost, and tries to store it.
async fn settle(services: &Services, id: u64, error: Option<&SqlError>) -> Result<Option<Record>, SqlError> {
    let mut txn = begin(services).await.map_err(|error| from_txn(&error))?;
    let stored = txn.get(&key(id)).await.map_err(|error| from_txn(&error))?;
    let Some(mut record) = stored.map(|value| Record::parse(&value)).transpose()? else { return Ok(None) };
    if record.status != Status::Running {
        return Ok(Some(record));
    }
    let mut is_published = false;
    if let (Phase::Publishing, Some(table)) = (record.phase, record.table_id.map(TableId)) {
        let jobs = services.ddl.jobs(SCHEMA_JOBS_SEARCHED).await.map_err(from_ddl)?;
        let publication = jobs.iter().find(|job| match &job.kind {
            JobKind::TruncateTable { new_id } => *new_id == table,
            JobKind::CreateTable { table: created } => created.id == table,
            _ => false,
        });
        // A queued job continues even if its statement has failed.
        if publication.is_some_and(|job| !job.state.is_final()) {
            return Ok(Some(record));
        }
        // The table may have been dropped since. After an error, the import itself has emptied it again.
        is_published = (error.is_none() && publication.is_some_and(|job| job.state == JobState::Synced))
            || services.ddl.load_latest().await.map_err(from_ddl)?.table_by_id(table).is_some();
    }
    record.end_micros = error.map(|_| services.clock.now_micros());
    record.status = match error {
        _ if is_published => Status::Finished,
        Some(error) if error.code == ErrorCode::QueryInterrupted.number() => Status::Cancelled,
        _ => Status::Failed,
    };
    if !is_published {
        let message = error.map_or(LOST, |error| &error.message);
        (record.rows, record.message) = (0, message.chars().take(MESSAGE_CHARACTERS_MAX).collect());
    }
    record.put(&mut txn).map_err(|error| from_txn(&error))?;
    match txn.commit().await {
        Ok(_) => Ok(Some(record)),
        // Another reader has stored the outcome, or the job's node has returned and continued it.
        Err(failure) if failure.remedy() == Remedy::RestartTransaction && error.is_none() => {
            let snapshot = services.client.snapshot(StartTs(services.current_ts().await?));
            let stored = snapshot.get(&key(id)).await.map_err(|error| from_txn(&error))?;
            stored.map(|value| Record::parse(&value)).transpose()
        }
        Err(failure) => Err(from_txn(&failure)),
    }
}

impl Record {
    fn parse(value: &[u8]) -> Result<Self, SqlError> {
        #[derive(Deserialize)]
        struct Header {
            version: u32,
        }
        let damaged = |error| failure(format!("The record of an import is damaged: {error}"));
        match serde_json::from_slice::<Header>(value).map_err(damaged)?.version {
            VERSION => serde_json::from_slice(value).map_err(damaged),
            version => Err(failure(format!(
                "The record of an import has format {version}, which needs a later release"
            ))),
        }
    }

    fn put(&self, txn: &mut Transaction) -> Result<(), TxnError> {
        txn.put(key(self.id), serde_json::to_vec(self).expect("a record has only numbers and strings"))
    }
}

async fn begin(services: &Services) -> Result<Transaction, TxnError> {
    let mut txn =
        services.client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
    txn.commit_on_full_disk();
    Ok(txn)
}

fn key(id: u64) -> Key {
    meta_key::hash_key(HASH, &id.to_be_bytes())
}

fn id_of(key: &Key) -> u64 {
    let field = meta_key::decode_hash_field(key.as_bytes()).ok().and_then(|field| field.try_into().ok());
    field.map_or(0, u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_read_only_in_a_known_format() {
        let stored = r#"{"version":1,"id":7,"node":1,"token":2,"source":"a.csv","source_bytes":3,"table":"t",
            "table_id":null,"account":"root@%","phase":"Reading","status":"Running","rows":0,"message":"",
            "start_micros":4,"end_micros":null}"#;
        assert_eq!(Record::parse(stored.as_bytes()).unwrap().id, 7);
        let error = Record::parse(br#"{"version":2,"phase":"Other"}"#).err().unwrap();
        assert!(error.message.contains("format 2"), "{error}");
    }
}
