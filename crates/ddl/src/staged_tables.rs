//! Tables that are filled before they are published, so that `CREATE TABLE .. SELECT` is atomic.
//!
//! A record in the store names the table from before its first row until the step that publishes it. If the statement
//! fails or its node dies, the record leads garbage collection to the rows. Queuing the job rewrites the record and
//! discarding the table deletes it, so only one of the two can succeed.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidewater_catalog::{InfoSchema, Job, JobKind, TableInfo};
use tidewater_codec::physical_key::{index_range, table_of, table_prefix};
use tidewater_codec::{DbId, Key, TableId};

use crate::error::DdlError;
use crate::members::is_gone;
use crate::meta::{DeleteRange, Meta};
use crate::worker::Ddl;

/// Keeps the rows of an unpublished table from being discarded, until it is dropped.
pub struct StagedTable {
    ddl: Arc<Ddl>,
    id: TableId,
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
        ddl.staged.lock().insert(table.id);
        let staged = Self { ddl: Arc::clone(ddl), id: table.id };
        ddl.with_meta(|meta| {
            let record = StagedRecord { node: ddl.node(), database, table: table.clone() };
            Box::pin(async move {
                if let first @ 2.. = record.table.auto_inc_id.cast_unsigned() {
                    meta.raise_auto_increment(database, &record.table, first - 1).await?;
                }
                meta.put_staged_table(record.table.id, Some(&record))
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
        let is_staged = meta.staged_tables().await?.iter().any(|other| other.table.id == table.id);
        if is_staged || !ddl.staged.lock().insert(table.id) {
            return Ok(None);
        }
        let staged = Self { ddl: Arc::clone(ddl), id: table.id };
        meta.put_staged_table(
            table.id,
            Some(&StagedRecord { node: ddl.node(), database, table: table.clone() }),
        )?;
        Ok(Some(staged))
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
                for StagedRecord { node, database, table } in meta.staged_tables().await? {
                    let is_abandoned = match node == ddl.node() {
                        true => !ddl.staged.lock().contains(&table.id),
                        false => is_gone(meta, Some(node)).await?,
                    };
                    if !is_abandoned || meta.jobs().await?.iter().any(|job| published_by(job) == table.id) {
                        continue;
                    }
                    meta.put_staged_table(table.id, None)?;
                    // An owner of an earlier release publishes the table without removing the record.
                    ddl.catch_up().await?;
                    let schema = ddl.schema();
                    if schema.table_by_id(table.id).is_none() {
                        if !shares_storage(&schema, &table) {
                            meta.drop_rows(&table).await?;
                        }
                        meta.drop_table(database, table.id)?;
                        meta.drop_materialized_view(table.id).await?;
                        ddl.auto_ids.forget(table.id);
                    }
                }
                Ok(())
            })
        })
        .await
    }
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

impl Drop for StagedTable {
    fn drop(&mut self) {
        self.ddl.staged.lock().remove(&self.id);
    }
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
