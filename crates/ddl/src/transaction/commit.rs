//! Adds the schema changes of a transaction to its commit.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::{InfoSchema, Job, JobState, TableInfo};
use tidewater_codec::{Key, TableId, meta_key};
use tidewater_txn::internal::writes;
use tidewater_txn::{Locking, Transaction};
use tidewater_types::ErrorCode;

use super::{Progress, Run, SchemaTransaction, changed_tables, locate};
use crate::error::{DdlError, reject};
use crate::meta::{Meta, SchemaDiff, pending};
use crate::signals::Topic;
use crate::worker::begin;

impl SchemaTransaction {
    /// Writes the changes into `rows`. The caller then commits that and calls [`Self::finish`], or rolls it back after
    /// an error.
    pub fn prepare_commit<'a>(
        &'a mut self,
        rows: &'a mut Transaction,
    ) -> BoxFuture<'a, Result<(), DdlError>> {
        Box::pin(async move {
            if self.jobs.is_empty() {
                return Ok(());
            }
            self.lock_records(rows).await?;
            self.ddl.catch_up().await?;
            let published = self.ddl.schema();
            let mut scratch = begin(&self.ddl.client).await?;
            let mut meta = Meta::new(&mut scratch);
            if meta.schema_version().await? != published.version() {
                return Err(conflict());
            }
            self.locks.release_with(&mut meta).await?;
            let forgotten = self.write_changes(&mut meta, &published).await?;
            for write in writes(scratch.buffer(), &(Key::default()..Key::default())) {
                // Any writer of these keys must hold one of the locks that this transaction holds.
                let (key, write) = write?;
                match write.value {
                    Some(value) => rows.put_with(Key::new(&key[..]), value, Locking::Guarded)?,
                    None => rows.delete_with(Key::new(&key[..]), Locking::Guarded)?,
                }
            }
            rows.refresh_for_update_ts().await?;
            // All nodes read the schema version to renew their leases, and readers pass only two-phase locks.
            rows.commit_in_two_phases();
            self.locks.keep_until_loaded(forgotten);
            Ok(())
        })
    }

    /// Waits until all nodes have loaded the committed changes, and releases the locks.
    pub fn finish(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            if self.jobs.is_empty() {
                return;
            }
            self.ddl.signals.broadcast(Topic::News.bit());
            self.locks.release_after_loading().await;
            // It fails only if the node is stopping, and the commit is durable.
            drop(self.ddl.wait_until_visible(self.ddl.schema().version()).await);
        })
    }

    /// Excludes other schema changes, and the cleanup of the locks and copies of a node whose lease has expired.
    async fn lock_records(&self, rows: &mut Transaction) -> Result<(), DdlError> {
        rows.get_for_update(&meta_key::schema_version()).await?;
        if self.ddl.is_one_of_several() {
            rows.get_for_update(&pending::lock_requests_key()).await?;
        }
        for applied in self.jobs.iter().filter(|applied| applied.copy.is_some()) {
            let id = TableId(applied.job.id);
            rows.get_for_update(&pending::staged_table_key(id)).await?.ok_or(DdlError::OutOfDate)?;
            self.ddl.staging.confirm(id);
        }
        Ok(())
    }

    /// Runs all jobs on the published schema. Returns the tables whose cached counter ranges become invalid.
    async fn write_changes(
        &mut self,
        meta: &mut Meta<'_>,
        published: &Arc<InfoSchema>,
    ) -> Result<Vec<TableId>, DdlError> {
        let (version, now) = (published.version() + 1, meta.now());
        let mut run = Run::new(meta, Arc::clone(published));
        for applied in &self.jobs {
            let mut job = applied.job.clone();
            run.begin(applied);
            while let Progress::Continues { .. } = run.step(&mut job).await? {}
            if applied.copy.is_some() {
                run.meta.put_staged_table(TableId(job.id), None)?;
            }
            let (state, row_count) = (JobState::Synced, applied.rows_copied);
            run.meta.finish_job(&Job { state, row_count, finish_ts: now, schema_version: version, ..job })?;
        }
        let Run { schema, journal, forgotten, .. } = run;

        // The transaction has written its rows for the definitions that it saw.
        let seen = self.schema.tables();
        if !changed_tables(&journal).iter().eq(seen.keys()) {
            return Err(conflict());
        }
        let (mut removed, mut written) = (Vec::new(), Vec::new());
        for (id, seen) in seen {
            let (old, new) = (locate(published, id).map(|(database, _)| database), locate(&schema, id));
            removed.extend(old.filter(|old| new.is_none_or(|new| new.0 != *old)).map(|old| (old, id)));
            match (seen, new) {
                (None, None) => {}
                (Some(seen), Some((database, table)))
                    if seen.database == database
                        && TableInfo { update_ts: table.update_ts, ..TableInfo::clone(&seen.info) }
                            == **table
                        && table.placement_policies().all(|name| schema.policy(name).is_some()) =>
                {
                    written.push((database, id));
                }
                _ => return Err(conflict()),
            }
        }
        self.counters.write(meta)?;
        meta.put_journal(&journal)?;
        removed.append(&mut written);
        meta.bump(SchemaDiff { tables: removed, ..SchemaDiff::default() }).await?;
        Ok(forgotten.into_iter().collect())
    }
}

fn conflict() -> DdlError {
    let message = "Another session has changed the schema in a way that conflicts with this transaction";
    reject(ErrorCode::InfoSchemaChanged, message)
}
