//! Builds a new standalone data directory from the readable records of a store.
//!
//! Until the last step, the target has a directory `INCOMPLETE`, for which the commands refuse it. The placement
//! driver's log is kept in there, because the library ignores that name but opens no store without the log. The repairs
//! open `INCOMPLETE` as their data directory, with a link to the store.

use std::fs::{self, File, ReadDir};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;

use tidewater_codec::TimeStamp;
use tidewater_disk::create_private_directory;
use tidewater_disk::internal::encryption::{INCOMPLETE, KEYRING};
use tidewater_embedded::OpenError;
use tidewater_kv::internal::{forced, stored_metadata};
use tidewater_kv::{
    Cf, Durability, Engine, IteratorOptions, Loss, MemoryEngine, Node, NodeConfig, OfflineStore, RocksEngine,
    VerifiedEngine, WriteBatch,
};
use tidewater_pd::{Batch, FileStorage, MemoryStorage, PdConfig, PlacementDriver, Storage};
use tidewater_raft::internal::ReadOnlyLog;
use tidewater_raft::{LogDevice, RocksDevice};
use tidewater_types::clock::SystemClock;

use crate::check::{
    UNFINISHED_RESTORE, check_logs, has_engine, is_cluster_store, report_store, survey_backup,
};
use crate::schema::{KEY_PREFIX, Schema, may_be_lost, metadata_range};
use crate::{RecoveryError, Report, repair};

/// Copies what is readable into `target`, a new or empty directory, and reports what is not.
///
/// A backup becomes a backup. The data directory of a stopped server, or of one store of a cluster, becomes that of a
/// standalone server with a new cluster id; the placement driver's log is not required.
///
/// # Panics
/// If called from asynchronous code: it runs its own runtime.
pub fn salvage(source: &Path, target: &Path) -> Result<Report, RecoveryError> {
    let is_backup = tidewater_backup::is_backup(source);
    if !is_backup && !has_engine(source) {
        return Err(RecoveryError::NoData(source.to_owned()));
    }
    check_target(source, target)?;
    if is_backup {
        return survey_backup(source, Some(target));
    }
    let store = OfflineStore::open(source.join("kv"))?;
    let staging = target.join(INCOMPLETE);
    create_private_directory(&staging)?;
    let engine = RocksEngine::open(target.join("kv"))?;
    let mut pd_records = run(bootstrap(&engine))?;
    let mut survey = store.survey(KEY_PREFIX, Some(&engine))?;
    let logged = copy_logged_writes(source, &engine);
    engine.flush()?;
    drop(engine);
    if let Ok((1.., newest_ts)) = logged {
        // The entries may have changed the schema.
        survey.values = OfflineStore::open(target.join("kv"))?.survey(KEY_PREFIX, None)?.values;
        survey.newest_ts = survey.newest_ts.max(TimeStamp::new(newest_ts));
    }

    let (mut report, mut schema) = (Report::default(), Schema::of_store(&survey));
    report_store(&survey, &schema, &mut report);
    check_logs(source, &mut report)?;
    match logged {
        Ok((0, _)) => {}
        Ok((count, _)) => report.repairs.push(format!("applied {count} entries of the Raft log")),
        Err(error) => {
            report.add(format!("cannot apply the Raft log: {error}"), schema.describe_loss(&Loss::Unknown))
        }
    }
    let is_partial = is_cluster_store(source);
    if is_partial {
        report.add(
            "this is one store of a cluster, and may lag behind the others",
            schema.describe_loss(&Loss::Unknown),
        );
        if !survey.foreign_spans.is_empty() {
            let affected =
                schema.describe(|range| survey.foreign_spans.iter().any(|span| span.overlaps(range)));
            report.add("some regions have no replica on this store", affected);
        }
    }
    pd_records
        .extend(FileStorage::salvage(source.join("pd")).portable_records(survey.newest_ts.physical_ms()));
    FileStorage::open(staging.join("pd"))?.write(pd_records)?;

    let is_lost = |range: &_| is_partial || may_be_lost(&survey, range);
    let has_sql_data = !schema.tables.is_empty() || !schema.databases.is_empty();
    if has_sql_data && is_lost(&Default::default()) {
        symlink("../kv", staging.join("kv"))?;
        // Repairs would make half a database look complete, and the resumed restore writes every key again.
        if run(repair::has_restore_mark(&staging))? {
            report.add(UNFINISHED_RESTORE, Vec::new());
        } else {
            let is_schema_lost = is_lost(&metadata_range());
            if is_schema_lost || schema.accounts().is_none_or(|rows| is_lost(&rows)) {
                run(repair::metadata(&staging, &mut schema, &mut report))?;
            }
            // A lost definition can leave any table with an outdated list of indexes.
            run(repair::tables(&staging, &schema, |range| is_schema_lost || is_lost(range), &mut report))?;
        }
    }
    fs::rename(staging.join("pd"), target.join("pd"))?;
    File::open(target)?.sync_all()?;
    // This does not follow the link.
    fs::remove_dir_all(&staging)?;
    File::open(target)?.sync_all()?;
    Ok(report)
}

/// Copies the changes that the store has logged but not applied. Returns their number and the newest timestamp.
fn copy_logged_writes(source: &Path, copy: &dyn Engine) -> Result<(u64, u64), RecoveryError> {
    if !RocksDevice::exists(source.join("raft")) {
        return Ok((0, 0));
    }
    let engine = VerifiedEngine::new(source.join("kv"))?;
    let log: Arc<dyn LogDevice> = Arc::new(ReadOnlyLog::open(&source.join("raft"))?);
    Ok(forced::copy_logged_writes(stored_metadata(&engine)?, &log, copy)?)
}

/// Each step has its own runtime, whose shutdown ends the background tasks that keep files open.
pub(crate) fn run<T>(step: impl Future<Output = Result<T, RecoveryError>>) -> Result<T, RecoveryError> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(Box::pin(step))
}

/// Checks that `target` can receive a copy of `source`.
pub fn check_target(source: &Path, target: &Path) -> Result<(), RecoveryError> {
    let source = source.canonicalize()?;
    let existing = std::path::absolute(target)?.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    // An encrypted copy gets its keys first.
    let is_empty =
        |mut entries: ReadDir| entries.all(|entry| entry.is_ok_and(|entry| entry.file_name() == KEYRING));
    let is_usable = !target.exists() || target.read_dir().is_ok_and(is_empty);
    match is_usable && !existing.is_some_and(|existing| existing.starts_with(source)) {
        true => Ok(()),
        false => Err(RecoveryError::BadTarget(target.to_owned())),
    }
}

/// Bootstraps a cluster of one store in memory. Writes the store's records to `engine`, and returns the driver's.
async fn bootstrap(engine: &dyn Engine) -> Result<Batch, RecoveryError> {
    let (store, storage) = (Arc::new(MemoryEngine::new()), Arc::new(MemoryStorage::new()));
    let pd = PlacementDriver::open(PdConfig::default(), storage.clone(), Arc::new(SystemClock))
        .map_err(OpenError::from)?;
    let config = NodeConfig { address: String::new(), ..NodeConfig::default() };
    Node::open(config, store.clone(), pd).await.map_err(OpenError::from)?;
    let (mut cursor, mut batch) =
        (store.snapshot().iterator(Cf::Default, IteratorOptions::default()), WriteBatch::new());
    cursor.seek(&[])?;
    while cursor.valid() {
        batch.put(Cf::Default, cursor.key().to_vec(), cursor.value().to_vec());
        cursor.next()?;
    }
    engine.write(batch, Durability::Sync)?;
    Ok(storage.load()?.into_iter().map(|(name, value)| (name, Some(value))).collect())
}
