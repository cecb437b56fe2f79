//! The queue and the history of DDL jobs, and the marks on queued jobs.

use serde::Serialize;
use tidewater_catalog::Job;
use tidewater_codec::meta_key;

use super::{Meta, Plan, job_key, parse};
use crate::error::DdlError;
use crate::signals::Topic;

/// Jobs that wait or run, by id.
pub(super) const QUEUE: &[u8] = b"DDLJobQueue";
/// Jobs that are over, by id.
const HISTORY: &[u8] = b"DDLJobHistory";
/// Jobs whose long work is to end, by id.
const CANCELLATIONS: &[u8] = b"DDLCancellations";
/// Jobs whose long work waits.
const PAUSES: &[u8] = b"TidewaterDDLPauses";
/// Jobs that undo or complete a statement, and therefore cannot be cancelled.
const PROTECTED_JOBS: &[u8] = b"TidewaterDDLProtectedJobs";

/// A job as it is queued.
#[derive(Serialize)]
struct Queued<'j> {
    #[serde(flatten)]
    job: &'j Job,
    #[serde(flatten)]
    plan: Plan,
}

impl Meta<'_> {
    /// Writes a waiting or running job.
    pub fn put_job(&mut self, job: &Job) -> Result<(), DdlError> {
        self.put_json(job_key(QUEUE, job.id), job)
    }

    /// Writes a new job.
    pub(crate) fn queue_job(&mut self, job: &Job, plan: Plan) -> Result<(), DdlError> {
        self.signal(Topic::Jobs);
        self.put_json(job_key(QUEUE, job.id), &Queued { job, plan })
    }

    /// What was queued with a job; empty after its first step.
    pub(crate) async fn plan(&mut self, job: i64) -> Result<Plan, DdlError> {
        Ok(self.get_json(&job_key(QUEUE, job)).await?.unwrap_or_default())
    }

    /// Moves a job to the history.
    pub fn finish_job(&mut self, job: &Job) -> Result<(), DdlError> {
        self.txn.delete(job_key(QUEUE, job.id))?;
        self.txn.delete(job_key(CANCELLATIONS, job.id))?;
        self.txn.delete(job_key(PAUSES, job.id))?;
        self.txn.delete(job_key(PROTECTED_JOBS, job.id))?;
        self.signal(Topic::News);
        self.signal(Topic::Finished);
        self.put_json(job_key(HISTORY, job.id), job)
    }

    /// A waiting or running job.
    pub async fn job(&mut self, id: i64) -> Result<Option<Job>, DdlError> {
        self.txn.get(&job_key(QUEUE, id)).await?.as_deref().map(parse_job).transpose()
    }

    /// A job that is over.
    pub async fn finished_job(&mut self, id: i64) -> Result<Option<Job>, DdlError> {
        self.txn.get(&job_key(HISTORY, id)).await?.as_deref().map(parse_job).transpose()
    }

    /// Asks whoever carries out a job to end its long work.
    pub fn put_cancellation(&mut self, id: i64) -> Result<(), DdlError> {
        self.signal(Topic::Jobs);
        self.txn.put(job_key(CANCELLATIONS, id), b"1".to_vec())?;
        Ok(())
    }

    /// Whether the end of a job's long work was asked for.
    pub async fn is_cancelled(&mut self, id: i64) -> Result<bool, DdlError> {
        Ok(self.txn.get(&job_key(CANCELLATIONS, id)).await?.is_some())
    }

    /// Marks a new job as one that cannot be cancelled.
    pub(crate) fn protect_job(&mut self, id: i64) -> Result<(), DdlError> {
        Ok(self.txn.put(job_key(PROTECTED_JOBS, id), b"1".to_vec())?)
    }

    pub(crate) async fn is_protected(&mut self, id: i64) -> Result<bool, DdlError> {
        Ok(self.txn.get(&job_key(PROTECTED_JOBS, id)).await?.is_some())
    }

    /// Lets a job's long work wait, or go on.
    pub fn set_paused(&mut self, id: i64, paused: bool) -> Result<(), DdlError> {
        let key = job_key(PAUSES, id);
        Ok(if paused { self.txn.put(key, b"1".to_vec()) } else { self.txn.delete(key) }?)
    }

    /// Whether a job's long work has to wait.
    pub async fn is_paused(&mut self, id: i64) -> Result<bool, DdlError> {
        Ok(self.txn.get(&job_key(PAUSES, id)).await?.is_some())
    }

    /// The waiting and running jobs in order.
    pub async fn jobs(&mut self) -> Result<Vec<Job>, DdlError> {
        self.scan_with(meta_key::hash_prefix(QUEUE), |_| true, parse_job).await
    }

    /// The same from an id on.
    pub(crate) async fn jobs_from(&mut self, first: i64) -> Result<Vec<Job>, DdlError> {
        let range = job_key(QUEUE, first)..meta_key::hash_prefix(QUEUE).prefix_next();
        self.txn.scan(range).collect(usize::MAX).await?.iter().map(|(_, value)| parse_job(value)).collect()
    }

    /// The last jobs of the history, the newest first.
    pub async fn history(&mut self, count: usize) -> Result<Vec<Job>, DdlError> {
        self.history_before(i64::MAX, count).await
    }

    /// The same below an id.
    pub(crate) async fn history_before(&mut self, id: i64, count: usize) -> Result<Vec<Job>, DdlError> {
        let range = meta_key::hash_prefix(HISTORY)..job_key(HISTORY, id);
        let pairs = self.txn.scan_reverse(range).collect(count).await?;
        pairs.iter().map(|(_, value)| parse_job(value)).collect()
    }
}

fn parse_job(value: &[u8]) -> Result<Job, DdlError> {
    parse(value)
}
