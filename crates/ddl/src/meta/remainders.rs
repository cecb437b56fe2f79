//! What is left of a statement behind its current job.
//!
//! A job continues after the loss of its node, but the later jobs of its statement would never be submitted. Their list
//! is therefore stored with the job, in a record of its own that earlier releases do not read.

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tidewater_catalog::{Job, JobKind};
use tidewater_codec::TableId;

use super::{Meta, job_key};
use crate::error::DdlError;
use crate::worker::Ddl;

/// By the id of the table.
const REMAINDERS: &[u8] = b"TidewaterDDLRemainders";

#[derive(Serialize, Deserialize)]
struct Remainder {
    /// The last job that the statement has queued.
    job: i64,
    later_jobs: Vec<JobKind>,
}

impl Meta<'_> {
    pub(crate) fn put_remainder(&mut self, job: &Job, later_jobs: Vec<JobKind>) -> Result<(), DdlError> {
        self.put_json(job_key(REMAINDERS, job.table_id.0), &Remainder { job: job.id, later_jobs })
    }

    async fn remainder(&mut self, table: TableId) -> Result<Option<Remainder>, DdlError> {
        self.get_json(&job_key(REMAINDERS, table.0)).await
    }
}

/// Returns the tables whose statements have recorded their later jobs.
pub fn tables_with_remainders(ddl: &Ddl) -> BoxFuture<'_, Result<Vec<TableId>, DdlError>> {
    Box::pin(async move {
        let records = ddl.with_meta(|meta| Box::pin(meta.by_id::<Remainder>(REMAINDERS))).await?;
        Ok(records.into_iter().map(|(id, _)| TableId(id)).collect())
    })
}

/// The last job of a statement, and those that were to follow it.
type LaterJobs = (Job, Vec<JobKind>);

/// Returns what a statement has recorded for a table, if its last job has succeeded.
pub fn due_remainder(ddl: &Ddl, table: TableId) -> BoxFuture<'_, Result<Option<LaterJobs>, DdlError>> {
    Box::pin(async move {
        ddl.with_meta(move |meta| {
            Box::pin(async move {
                let Some(remainder) = meta.remainder(table).await? else { return Ok(None) };
                let last = meta.finished_job(remainder.job).await?.filter(|job| job.error.is_none());
                Ok(last.map(|job| (job, remainder.later_jobs)))
            })
        })
        .await
    })
}

/// Deletes the record of a statement that has ended, unless its node is stopping or its last job continues.
pub fn forget_remainder(ddl: &Ddl, table: TableId) -> BoxFuture<'_, Result<(), DdlError>> {
    Box::pin(async move {
        if ddl.is_stopped() {
            return Ok(());
        }
        ddl.with_meta(move |meta| {
            Box::pin(async move {
                if let Some(remainder) = meta.remainder(table).await?
                    && meta.job(remainder.job).await?.is_none()
                {
                    meta.txn.delete(job_key(REMAINDERS, table.0))?;
                }
                Ok(())
            })
        })
        .await
    })
}
