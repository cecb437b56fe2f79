//! The way of a schema change into the queue, and of its end back to the session that wants it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::{Job, JobKind, JobState};
use tidewater_txn::TxnError;
use tidewater_txn::internal::Feature;
use tidewater_types::ErrorCode;
use tokio::sync::oneshot;

use crate::error::{DdlError, job_failure, reject};
use crate::job_kinds::JobTraits;
use crate::job_wait::{JobOptions, JobWait};
use crate::meta::{Meta, Plan};
use crate::signals::Topic;
use crate::worker::{Ddl, begin, may_retry};

/// Tries of a transaction of ours that met another.
const TRIES_MAX: u32 = 64;
/// Tries after which a transaction gives way to others.
const TRIES_AT_ONCE: u32 = 4;
/// Ids that a node takes at a time. All transactions that take ids conflict with each other, so that clients which
/// change the schema at the same time would otherwise wait for each other, again and again.
const IDS_AT_ONCE: i64 = 32;
const JOB_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The ids of the jobs that a node has queued or found, and not finished. The queue is read from the first of them on:
/// in front of it lie the deleted entries of all jobs since the last garbage collection.
#[derive(Default)]
pub(crate) struct Unfinished {
    ids: BTreeSet<i64>,
    /// Whether no other job can be in the queue.
    is_complete: bool,
}

impl Ddl {
    /// The waiting and running jobs in order. The first call comes before the worker has begun any.
    pub(crate) async fn queued_jobs(&self) -> Result<Vec<Job>, DdlError> {
        let (is_complete, first) = {
            let unfinished = self.unfinished.lock();
            (unfinished.is_complete, unfinished.ids.first().copied())
        };
        if is_complete {
            let Some(first) = first else { return Ok(Vec::new()) };
            return self.with_meta(move |meta| Box::pin(meta.jobs_from(first))).await;
        }
        let jobs = self.with_meta(|meta| Box::pin(meta.jobs())).await?;
        if self.members.is_none() {
            let mut unfinished = self.unfinished.lock();
            unfinished.ids.extend(jobs.iter().map(|job| job.id));
            unfinished.is_complete = true;
        }
        Ok(jobs)
    }

    /// Notes that a job is not in the queue, and will never be.
    pub(crate) fn forget_job(&self, id: i64) {
        self.unfinished.lock().ids.remove(&id);
    }

    /// Cancels a job of any node when it next waits for a lock or starts a batch of rows, and rolls it back. A job that
    /// can no longer be rolled back finishes; the client that waits for it learns which it was. Fails for a job that
    /// was submitted with [`JobOptions::is_undo`].
    pub async fn cancel(&self, id: i64) -> Result<(), DdlError> {
        let is_queued =
            || self.with_meta(move |meta| Box::pin(async move { Ok(meta.job(id).await?.is_some()) }));
        if !is_queued().await? {
            return Err(job_not_found(id));
        }
        if self.with_meta(move |meta| Box::pin(meta.is_protected(id))).await? {
            let message = format!("DDL job {id} undoes or completes a statement and cannot be cancelled");
            return Err(reject(ErrorCode::CannotCancelDdlJob, message));
        }
        if self.is_owner() {
            self.flag_cancelled(id);
        }
        self.cancel_elsewhere(id).await?;
        // The worker removes the flag when the job ends, unless that was a moment ago.
        if !is_queued().await? {
            self.cancellations.lock().remove(&id);
        }
        Ok(())
    }

    pub(crate) fn flag_cancelled(&self, id: i64) {
        if !self.cancellation(id).swap(true, Ordering::Relaxed) {
            self.signals.wake(Topic::Jobs);
            self.signals.wake(Topic::Progress);
        }
    }

    /// Halts a job before its next batch of rows, across restarts, or lets it go on.
    pub async fn set_paused(&self, id: i64, paused: bool) -> Result<(), DdlError> {
        self.with_meta(move |meta| {
            Box::pin(async move {
                meta.job(id).await?.ok_or_else(|| job_not_found(id))?;
                meta.set_paused(id, paused)
            })
        })
        .await
    }

    /// Queues a job and waits for its end.
    pub async fn run(&self, job: Job) -> Result<Job, DdlError> {
        self.run_unless(job, std::future::pending()).await
    }

    /// Queues a job and waits for its end. Once `cancelled` is ready, the job is [cancelled](Self::cancel).
    pub async fn run_unless(&self, job: Job, cancelled: impl Future<Output = ()>) -> Result<Job, DdlError> {
        self.run_as_planned(job, None, cancelled).await
    }

    /// As [`run_unless`](Self::run_unless), for a job that was planned by looking at its table: if the table is not as
    /// it was at
    /// `planned` (its `update_ts`) when the job's turn comes, the job is refused with
    /// [`is_outdated`](crate::is_outdated), and can be planned anew.
    pub async fn run_as_planned(
        &self,
        job: Job,
        planned: Option<u64>,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Job, DdlError> {
        self.run_with(job, JobOptions { planned, ..JobOptions::default() }, cancelled).await
    }

    /// As [`run_unless`](Self::run_unless), with options. A cancelled job whose remaining steps wait for metadata locks
    /// finishes them in the background.
    pub async fn run_with(
        &self,
        mut job: Job,
        options: JobOptions<'_>,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Job, DdlError> {
        if JobTraits::of(&job.kind).adds_vector_index {
            Feature::VectorIndexes.require(&self.client).map_err(|error| DdlError::Rejected(error.into()))?;
        }
        // Before anything is written: what waits for the end is found by the id, which no other job may ever have.
        job.id = self.take_ids(1).await?;
        let id = job.id;
        // Before the job is queued, so that the worker cannot finish it unheard.
        let (_listening, receiver) = self.listen(id);
        self.enqueue(&job, &options).await?;
        let mut stopped = self.stopped.subscribe();
        let wait = JobWait { ddl: self, id, options: &options };
        let ended = Box::pin(wait.run(self.end_of(id, receiver), cancelled));
        let mut job = tokio::select! {
            biased;
            job = ended => job?,
            _ = stopped.wait_for(|stopped| *stopped) => return Err(DdlError::Stopped),
        };
        self.wait_until_visible(job.schema_version).await?;
        let Some(error) = &mut job.error else { return Ok(job) };
        if options.is_undo {
            crate::error::mark_not_rolled_back(&mut error.message);
        }
        Err(job_failure(error))
    }

    /// The job, once it is over; the worker of this node or, where there are others, the history tells.
    async fn end_of(&self, id: i64, receiver: oneshot::Receiver<Job>) -> Result<Job, DdlError> {
        let told = async { receiver.await.map_err(|_| DdlError::Stopped) };
        if self.members.is_none() {
            return told.await;
        }
        tokio::select! {
            biased;
            job = told => job,
            job = self.wait_for_end(id) => Ok(job),
        }
    }

    fn listen(&self, id: i64) -> (Listening<'_>, oneshot::Receiver<Job>) {
        let (sender, receiver) = oneshot::channel();
        self.waiting.lock().insert(id, sender);
        (Listening { ddl: self, id }, receiver)
    }

    fn enqueue<'a>(&'a self, job: &'a Job, options: &JobOptions<'a>) -> BoxFuture<'a, Result<(), DdlError>> {
        let JobOptions { planned, is_undo, is_staged, later_tables, later_jobs, .. } = *options;
        let (database_clone, precondition) = (options.database_clone.clone(), options.precondition.clone());
        Box::pin(async move {
            let id = job.id;
            if self.members.is_none() {
                self.unfinished.lock().ids.insert(id);
            }
            let queued = self.with_meta(|meta| {
                let (mut job, plan) =
                    (job.clone(), Plan { planned_ts: planned, later_tables: later_tables.to_vec() });
                let (database_clone, precondition) = (database_clone.clone(), precondition.clone());
                let later_jobs = later_jobs.map(<[JobKind]>::to_vec);
                let staging = Arc::clone(&self.staging);
                Box::pin(async move {
                    job.start_ts = meta.now();
                    if let Some((key, value)) = precondition {
                        meta.require_value(key, value).await?;
                    }
                    if let Some(clone) = database_clone {
                        meta.queue_clone(job.id, &clone)?;
                    }
                    if is_staged {
                        let table = crate::staged_tables::published_by(&job);
                        meta.confirm_staged_table(table).await?;
                        staging.confirm(table);
                    }
                    if is_undo {
                        meta.protect_job(job.id)?;
                    }
                    if let Some(later_jobs) = later_jobs {
                        meta.put_remainder(&job, later_jobs)?;
                    }
                    meta.queue_job(&job, plan)
                })
            });
            match queued.await {
                // The store alone knows whether the job is there. If it is, it will be carried out: this is no failure
                // to report.
                Err(DdlError::Txn(error @ TxnError::Undetermined { .. })) => {
                    let is_stored = matches!(self.stored_job(id).await, Ok(Some(_)));
                    self.signals.broadcast(Topic::Jobs.bit());
                    if is_stored { Ok(()) } else { Err(error.into()) }
                }
                queued => queued.inspect_err(|_| self.forget_job(id)),
            }
        })
    }

    /// A job as it is stored, whether it is over or not.
    pub(crate) fn stored_job(&self, id: i64) -> BoxFuture<'_, Result<Option<Job>, DdlError>> {
        Box::pin(async move {
            self.with_meta(move |meta| {
                Box::pin(async move {
                    match meta.job(id).await? {
                        Some(job) => Ok(Some(job)),
                        None => meta.finished_job(id).await,
                    }
                })
            })
            .await
        })
    }

    /// Takes ids for new objects, of which no two are ever the same.
    pub async fn take_ids(&self, count: usize) -> Result<i64, DdlError> {
        let count = i64::try_from(count).unwrap_or(i64::MAX);
        let mut ids = self.ids.lock().await;
        if ids.end - ids.start < count {
            let taken = count.max(IDS_AT_ONCE);
            let first = self.with_meta(move |meta| Box::pin(meta.take_ids(taken))).await?;
            *ids = first..first + taken;
        }
        let first = ids.start;
        ids.start += count;
        Ok(first)
    }

    /// Runs a piece of metadata work in a transaction of its own, again if it meets another.
    pub async fn with_meta<T>(
        &self,
        work: impl for<'a, 'b> Fn(&'a mut Meta<'b>) -> BoxFuture<'a, Result<T, DdlError>> + Send + Sync,
    ) -> Result<T, DdlError> {
        let mut tries = 0;
        loop {
            let mut txn = begin(&self.client).await?;
            let mut meta = Meta::new(&mut txn);
            let result = work(&mut meta).await?;
            let topics = meta.topics;
            if txn.is_readonly() {
                txn.rollback().await?;
                return Ok(result);
            }
            match txn.commit().await {
                Ok(_) => {
                    self.signals.broadcast(topics);
                    return Ok(result);
                }
                Err(error) if may_retry(&error) && tries < TRIES_MAX => {
                    tries += 1;
                    give_way(tries).await;
                }
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Whether a client of this node waits for a job.
    pub fn has_awaited_jobs(&self) -> bool {
        !self.waiting.lock().is_empty()
    }

    /// The waiting and running jobs, and the last of the history, the newest first.
    pub async fn jobs(&self, history: usize) -> Result<Vec<Job>, DdlError> {
        self.with_meta(move |meta| {
            Box::pin(async move {
                let mut jobs = meta.jobs().await?;
                jobs.reverse();
                for job in &mut jobs {
                    if meta.is_paused(job.id).await? {
                        job.state = JobState::Paused;
                    }
                }
                jobs.extend(meta.history(history).await?);
                Ok(jobs)
            })
        })
        .await
    }
}

/// Returns up to `count` finished jobs below an id, the newest first.
pub fn history_before(ddl: &Ddl, id: i64, count: usize) -> BoxFuture<'_, Result<Vec<Job>, DdlError>> {
    Box::pin(async move {
        ddl.with_meta(move |meta| Box::pin(async move { meta.history_before(id, count).await })).await
    })
}

/// Returns the ids of the chosen jobs that are waiting or running. A job outlives the session that has submitted it,
/// and with it that session's locks, if its node is stopped or disconnected.
///
/// Jobs that only remove what no statement can see are omitted: KILL leaves them waiting for old transactions.
pub async fn unfinished_jobs(ddl: &Ddl, is_chosen: impl Fn(&Job) -> bool) -> Result<Vec<i64>, DdlError> {
    let is_cleaning_up = |job: &Job| {
        let drops = matches!(job.kind, JobKind::DropColumn { .. } | JobKind::DropIndex { .. });
        job.state == JobState::Rollingback || (drops && job.schema_version != 0)
    };
    let jobs = ddl.queued_jobs().await?;
    Ok(jobs.iter().filter(|job| is_chosen(job) && !is_cleaning_up(job)).map(|job| job.id).collect())
}

/// Waits until these jobs have ended, and every node has loaded their changes.
pub async fn until_jobs_end(ddl: &Ddl, ids: &[i64]) -> Result<(), DdlError> {
    if ids.is_empty() {
        return Ok(());
    }
    while !unfinished_jobs(ddl, |job| ids.contains(&job.id)).await?.is_empty() {
        tokio::time::sleep(JOB_POLL_INTERVAL).await;
    }
    ddl.catch_up().await?;
    ddl.wait_for_peers().await
}

/// A session that waits for the end of a job. It may go away before.
struct Listening<'d> {
    ddl: &'d Ddl,
    id: i64,
}

impl Drop for Listening<'_> {
    fn drop(&mut self) {
        self.ddl.waiting.lock().remove(&self.id);
    }
}

/// A pause after a try that met another transaction. Each conflict means that the other one got through; many in a row,
/// that there are many.
pub(crate) async fn give_way(tries: u32) {
    if tries > TRIES_AT_ONCE {
        tokio::time::sleep(Duration::from_millis(u64::from(tries.min(20)))).await;
    }
}

fn job_not_found(id: i64) -> DdlError {
    reject(ErrorCode::DdlJobNotFound, format!("DDL Job:{id} not found"))
}
