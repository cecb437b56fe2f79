//! Builds a new standalone data directory from the readable records of a store.

use std::path::Path;
use std::sync::Arc;

use tidewater_disk::create_private_directory;
use tidewater_embedded::OpenError;
use tidewater_kv::{
    Cf, Durability, Engine, IteratorOptions, Loss, MemoryEngine, Node, NodeConfig, OfflineStore, RocksEngine,
    WriteBatch,
};
use tidewater_pd::{Batch, FileStorage, MemoryStorage, PdConfig, PlacementDriver, Storage};
use tidewater_types::clock::SystemClock;

use crate::check::{check_logs, has_engine, is_cluster_store, report_store, survey_backup};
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
    create_private_directory(target)?;
    let engine = RocksEngine::open(target.join("kv"))?;
    let mut pd_records = run(bootstrap(&engine))?;
    let survey = store.survey(KEY_PREFIX, Some(&engine))?;
    engine.flush()?;
    drop(engine);

    let (mut report, mut schema) = (Report::default(), Schema::of_store(&survey));
    report_store(&survey, &schema, &mut report);
    check_logs(source, &mut report)?;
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
    FileStorage::open(target.join("pd"))?.write(pd_records)?;

    let is_lost = |range: &_| is_partial || may_be_lost(&survey, range);
    let has_sql_data = !schema.tables.is_empty() || !schema.databases.is_empty();
    if has_sql_data && is_lost(&Default::default()) {
        let is_schema_lost = is_lost(&metadata_range());
        if is_schema_lost || schema.accounts().is_none_or(|rows| is_lost(&rows)) {
            run(repair::metadata(target, &mut schema, &mut report))?;
        }
        // A lost definition can leave any table with an outdated list of indexes.
        run(repair::tables(target, &schema, |range| is_schema_lost || is_lost(range), &mut report))?;
    }
    Ok(report)
}

/// Each step has its own runtime, whose shutdown ends the background tasks that keep files open.
fn run<T>(step: impl Future<Output = Result<T, RecoveryError>>) -> Result<T, RecoveryError> {
    tokio::runtime::Builder::new_multi_thread().enable_all().build()?.block_on(Box::pin(step))
}

fn check_target(source: &Path, target: &Path) -> Result<(), RecoveryError> {
    let source = source.canonicalize()?;
    let existing = std::path::absolute(target)?.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    let is_usable = !target.exists() || target.read_dir().is_ok_and(|mut entries| entries.next().is_none());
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
