//! Tables that are filled before they are published, so that `CREATE TABLE .. SELECT` is atomic.
//!
//! A record in the store names the table from before its first row until the step that publishes it. If the statement
//! fails or its node dies, the record leads garbage collection to the rows. Queuing the job rewrites the record and
//! discarding the table deletes it, so only one of the two can succeed.
//!
//! Dropping a [`StagedTable`] discards the table, because other nodes cannot tell that a live one has abandoned it.
//! The record alone is not enough for that: while this node had no lease, another may have discarded the table, and
//! nothing leads to the rows that were written afterward. A table is therefore discarded even without its record,
//! unless it is *confirmed*: the record was found after the last write, which every publication requires.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_catalog::{InfoSchema, Job, JobKind, TableInfo};
use tidewater_codec::physical_key::{index_range, table_of, table_prefix};
use tidewater_codec::{DbId, Key, TableId};

use crate::error::DdlError;
use crate::members::is_gone;
use crate::meta::{DeleteRange, Meta};
use crate::worker::Ddl;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Keeps the rows of an unpublished table. Dropping it hands them to garbage collection, in the background.
pub struct StagedTable {
    ddl: Arc<Ddl>,
    record: Arc<StagedRecord>,
}

/// The unpublished tables that the sessions of one node are filling.
#[derive(Default)]
pub(crate) struct Staging {
    /// Whether each is confirmed.
    tables: Mutex<BTreeMap<TableId, bool>>,
    /// A restore can abandon thousands of tables at once, and their transactions would all conflict.
    discarding: tokio::sync::Mutex<()>,
}

impl Staging {
    /// Notes that the record of a table was found after the last write to it.
    pub(crate) fn confirm(&self, id: TableId) {
        self.tables.lock().entry(id).and_modify(|is_confirmed| *is_confirmed = true);
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct StagedRecord {
    node: i64,
    database: DbId,
    pub(crate) table: TableInfo,
}

/// Returns the id of the staged table that a job would publish. TRUNCATE puts it in the place of an empty table.
pub(crate) fn published_by(job: &Job) -> TableId {
    if let JobKind::TruncateTable { new_id } = job.kind { new_id } else { job.table_id }
}

impl StagedTable {
    /// Registers a table that has its ids. Publish it with [`JobOptions::is_staged`](crate::JobOptions::is_staged).
    pub async fn create(ddl: &Arc<Ddl>, database: DbId, table: &TableInfo) -> Result<Self, DdlError> {
        ddl.staging.tables.lock().insert(table.id, false);
        let staged = Self::new(ddl, database, table);
        ddl.with_meta(|meta| {
            let record = Arc::clone(&staged.record);
            Box::pin(async move {
                if let first @ 2.. = record.table.auto_inc_id.cast_unsigned() {
                    meta.raise_auto_increment(database, &record.table, first - 1).await?;
                }
                meta.put_staged_table(record.table.id, Some(&*record))
            })
        })
        .await?;
        Ok(staged)
    }

    /// Registers a dropped table in the caller's transaction. Returns `None` if it is already staged.
    pub(crate) async fn adopt(
        ddl: &Arc<Ddl>,
        meta: &mut Meta<'_>,
        database: DbId,
        table: &TableInfo,
    ) -> Result<Option<Self>, DdlError> {
        // It receives no rows, so it is confirmed from the start.
        if meta.staged_table(table.id).await?.is_some()
            || ddl.staging.tables.lock().insert(table.id, true).is_some()
        {
            return Ok(None);
        }
        let staged = Self::new(ddl, database, table);
        meta.put_staged_table(table.id, Some(&*staged.record))?;
        Ok(Some(staged))
    }

    fn new(ddl: &Arc<Ddl>, database: DbId, table: &TableInfo) -> Self {
        let record = StagedRecord { node: ddl.node(), database, table: table.clone() };
        Self { ddl: Arc::clone(ddl), record: Arc::new(record) }
    }

    /// Fails unless a table is empty, so that a staged one can replace it.
    pub async fn check_replaceable(ddl: &Ddl, table: &Arc<TableInfo>) -> Result<(), DdlError> {
        ddl.with_meta(|meta| {
            let table = Arc::clone(table);
            Box::pin(async move { meta.check_empty(&table).await })
        })
        .await
    }

    /// Hands the rows of tables that will never be published to garbage collection.
    pub async fn discard_abandoned(ddl: &Arc<Ddl>) -> Result<(), DdlError> {
        ddl.with_meta(|meta| {
            let ddl = Arc::clone(ddl);
            Box::pin(async move {
                for record in meta.staged_tables().await? {
                    if is_abandoned(&ddl, meta, &record).await? {
                        discard(&ddl, meta, &record).await?;
                    }
                }
                Ok(())
            })
        })
        .await
    }
}

impl Drop for StagedTable {
    fn drop(&mut self) {
        let id = self.record.table.id;
        let is_confirmed = self.ddl.staging.tables.lock().remove(&id).unwrap_or(true);
        if self.ddl.schema().table_by_id(id).is_none()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(release(Arc::clone(&self.ddl), Arc::clone(&self.record), is_confirmed));
        }
    }
}

/// Discards a table unless it is published. If this node stops first, that is left to garbage collection.
async fn release(ddl: Arc<Ddl>, record: Arc<StagedRecord>, is_confirmed: bool) {
    loop {
        let turn = ddl.staging.discarding.lock().await;
        if ddl.is_stopped() {
            return;
        }
        let released = ddl.with_meta(|meta| {
            let (ddl, own) = (Arc::clone(&ddl), Arc::clone(&record));
            Box::pin(async move {
                let stored = meta.staged_table(own.table.id).await?;
                match stored {
                    // FLASHBACK may have staged the same table again.
                    Some(stored) if is_abandoned(&ddl, meta, &stored).await? => {
                        discard(&ddl, meta, &stored).await
                    }
                    None if !is_confirmed => discard(&ddl, meta, &own).await,
                    _ => Ok(true),
                }
            })
        });
        match released.await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "failed to discard an unpublished table; retrying"),
        }
        drop(turn);
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn is_abandoned(ddl: &Ddl, meta: &mut Meta<'_>, record: &StagedRecord) -> Result<bool, DdlError> {
    if record.node != ddl.node() {
        return is_gone(meta, Some(record.node)).await;
    }
    Ok(!ddl.staging.tables.lock().contains_key(&record.table.id))
}

/// Returns false, and changes nothing, while a job that would publish the table is queued.
async fn discard(ddl: &Ddl, meta: &mut Meta<'_>, record: &StagedRecord) -> Result<bool, DdlError> {
    let table = &record.table;
    if meta.jobs().await?.iter().any(|job| published_by(job) == table.id) {
        return Ok(false);
    }
    meta.put_staged_table(table.id, None)?;
    // An owner of an earlier release publishes the table without removing the record.
    let schema = ddl.load_latest().await?;
    if schema.table_by_id(table.id).is_none() {
        if !shares_storage(&schema, table) {
            meta.drop_rows(table).await?;
        }
        meta.drop_table(record.database, table.id)?;
        meta.drop_materialized_view(table.id).await?;
        ddl.auto_ids.forget(table.id);
    }
    Ok(true)
}

/// Whether a published table is stored where a staged one is. An import of release 0.1.1 could leave such a record.
fn shares_storage(schema: &InfoSchema, staged: &TableInfo) -> bool {
    let mut published = schema.databases().flat_map(|database| schema.tables(database.name.lower()));
    staged
        .stored_as
        .is_some_and(|storage| published.any(|table| table.all_physical_tables().contains(&storage)))
}

/// Withdraws the ranges that hold the rows or an index of a published table. Release 0.1.1 could note one when it
/// discarded a record that [`shares_storage`], or dropped an index of a table whose storage was exchanged.
pub(crate) async fn spare_published(ddl: &Ddl, ranges: &mut Vec<(Key, DeleteRange)>) -> Result<(), DdlError> {
    let schema = ddl.load_latest().await?;
    let affected: BTreeSet<_> = ranges.iter().filter_map(|(_, range)| table_of(&range.start)).collect();
    let mut published = BTreeSet::new();
    for table in schema.databases().flat_map(|database| schema.tables(database.name.lower())) {
        for place in table.all_physical_tables().into_iter().filter(|place| affected.contains(place)) {
            published.insert(table_prefix(place));
            published.extend(table.indices.iter().map(|index| index_range(place, index.id).start));
        }
    }
    let spared: Vec<_> =
        ranges.extract_if(.., |(_, range)| published.contains(&Key::new(&range.start[..]))).collect();
    for (key, _) in spared {
        tracing::warn!(%key, "canceled the removal of a table or index that exists");
        ddl.with_meta(|meta| {
            let key = key.clone();
            Box::pin(async move { meta.forget_delete_range(key) })
        })
        .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tidewater_catalog::{DbInfo, InfoSchemaBuilder};
    use tidewater_codec::PhysicalTableId;

    use super::*;

    #[test]
    fn the_storage_of_a_published_table_is_never_discarded() {
        let table = |id, storage: Option<i64>| TableInfo {
            stored_as: storage.map(PhysicalTableId),
            ..TableInfo::new(TableId(id), "t")
        };
        let mut builder = InfoSchemaBuilder::new();
        builder.put_database(DbInfo::new(DbId(1), "d"));
        builder.put_table(DbId(1), Arc::new(table(2, Some(3))));
        let schema = builder.build(1);
        assert!(shares_storage(&schema, &table(4, Some(3))));
        assert!(!shares_storage(&schema, &table(4, Some(5))) && !shares_storage(&schema, &table(4, None)));
    }
}
