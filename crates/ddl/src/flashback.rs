//! Finds dropped tables and takes their rows back from garbage collection.
//!
//! A table returns as a [`StagedTable`] with its old ids, which an ordinary job publishes. If that fails, its rows are
//! dropped again like those of any staged table.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::{ColumnarReplica, DbInfo, Job, JobKind, ProgramInfo, TableInfo};
use tidewater_codec::{DbId, StartTs, TableId, meta_key, physical_key};
use tidewater_table::Sequences;
use tidewater_txn::{Snapshot, TxnKind, TxnOptions};
use tidewater_types::ErrorCode;

use crate::error::{DdlError, outdated, reject};
use crate::meta::Meta;
use crate::meta::materialized_views::definition_key;
use crate::staged_tables::StagedTable;
use crate::worker::{Ddl, begin};

/// The objects that a DROP TABLE, TRUNCATE TABLE or DROP DATABASE removed, as they were just before.
#[non_exhaustive]
pub struct Dropped {
    /// Their database.
    pub database: DbInfo,
    /// Tables, views and sequences.
    pub tables: Vec<(TableInfo, Option<ColumnarReplica>)>,
    /// Routines and events.
    pub programs: Vec<ProgramInfo>,
    snapshot: Snapshot,
}

impl Dropped {
    /// Reads what a finished job removed. Fails if garbage collection has passed it.
    pub fn by<'a>(ddl: &'a Ddl, job: &'a Job) -> BoxFuture<'a, Result<Self, DdlError>> {
        Box::pin(async move {
            let version = job.schema_version;
            if ddl.with_meta(move |meta| Box::pin(meta.has_journal(version))).await? {
                // Earlier statements of the transaction may have changed the rows without leaving their definition.
                let message = format!(
                    "Table '{}' was removed by transactional DDL and cannot be recovered",
                    job.table_name
                );
                return Err(reject(ErrorCode::NotSupportedYet, message));
            }
            // The job's last transaction started at this time.
            let start_ts = Some(StartTs::new(job.finish_ts));
            let options = TxnOptions { kind: TxnKind::Optimistic, start_ts, ..TxnOptions::default() };
            let mut txn = ddl.client.begin(options).await?;
            let snapshot = txn.snapshot().clone();
            let mut meta = Meta::new(&mut txn);
            let database = meta.database(job.schema_id).await?.ok_or_else(outdated)?;
            let (found, programs) = match job.kind {
                JobKind::DropDatabase => (meta.tables(database.id).await?, meta.programs(database.id).await?),
                _ => (Vec::from_iter(meta.table(database.id, job.table_id).await?), Vec::new()),
            };
            let mut tables = Vec::new();
            for table in found {
                let replica = meta.columnar_replica(table.id).await?;
                tables.push((table, replica));
            }
            Ok(Self { database, tables, programs, snapshot })
        })
    }

    /// Cancels the deletion of a table's rows, and restores its counters in the database `target`.
    pub fn stage<'a>(
        &'a self,
        ddl: &'a Arc<Ddl>,
        target: DbId,
        table: &'a TableInfo,
    ) -> BoxFuture<'a, Result<StagedTable, DdlError>> {
        Box::pin(async move {
            // An earlier attempt may have left the table staged.
            StagedTable::discard_abandoned(ddl).await?;
            let mut txn = begin(&ddl.client).await?;
            let mut meta = Meta::new(&mut txn);
            ddl.catch_up().await?;
            if ddl.schema().table_by_id(table.id).is_some() || !keep_rows(&mut meta, table).await? {
                return Err(unavailable(table));
            }
            let staged =
                StagedTable::adopt(ddl, &mut meta, target, table).await?.ok_or_else(|| unavailable(table))?;
            for key in [meta_key::auto_increment, meta_key::row_id, |_: DbId, id: TableId| Sequences::key(id)]
            {
                if let Some(value) = self.snapshot.get(&key(self.database.id, table.id)).await? {
                    txn.put(key(target, table.id), value)?;
                }
            }
            if let Some(definition) = self.snapshot.get(&definition_key(table.id)).await? {
                txn.put(definition_key(table.id), definition)?;
            }
            txn.commit().await?;
            // A collector raises the safe point before it reads the ranges. If it has not, it will not find ours.
            self.snapshot.check_kept().await?;
            Ok(staged)
        })
    }
}

/// Returns whether all ranges of the table were still waiting for their deletion.
async fn keep_rows(meta: &mut Meta<'_>, table: &TableInfo) -> Result<bool, DdlError> {
    if table.is_view() || table.sequence.is_some() {
        return Ok(true);
    }
    let ranges = table.all_physical_tables().into_iter().map(physical_key::table_range);
    let wanted: BTreeSet<_> =
        ranges.map(|range| (range.start.into_bytes(), range.end.into_bytes())).collect();
    let mut found = BTreeSet::new();
    for (key, range) in meta.delete_ranges().await? {
        if let Some(range) = wanted.get(&(range.start, range.end)) {
            meta.forget_delete_range(key)?;
            found.insert(range);
        }
    }
    Ok(found.len() == wanted.len())
}

fn unavailable(table: &TableInfo) -> DdlError {
    let message = format!(
        "Table '{}' is being recovered by another session, or its rows have been deleted",
        table.name
    );
    reject(ErrorCode::UnknownError, message)
}
