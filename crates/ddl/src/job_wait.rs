//! A client's wait for its DDL job: the lock wait timeout, cancellation, and jobs that finish in the background.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tidewater_catalog::{Job, JobError, JobKind, JobState};
use tidewater_codec::{Key, StartTs, TableId};
use tidewater_types::{ErrorCode, SqlError};
use tokio::time::{Instant, sleep};

use crate::branches::DatabaseClone;
use crate::error::{DdlError, is_not_rolled_back, mark_not_rolled_back};
use crate::metadata_locks::Request;
use crate::prepared::on_tables;
use crate::runner::Reach;
use crate::worker::Ddl;

/// How often the client checks whether a job that has not finished waits for locks.
const STATUS_INTERVAL: Duration = Duration::from_millis(100);
/// How long a cancelled job may wait for one lock request before its client stops waiting for it.
const DETACH_DELAY: Duration = Duration::from_millis(500);

/// Receives the tables whose metadata locks a job waits for; an empty slice when it is not waiting.
type WaitObserver<'a> = &'a (dyn Fn(&[TableId]) + Sync);

/// Options of [`Ddl::run_with`].
#[derive(Default)]
#[non_exhaustive]
pub struct JobOptions<'a> {
    /// The `update_ts` that the table had when the job was planned; see [`Ddl::run_as_planned`].
    pub planned: Option<u64>,
    /// The job is cancelled with error 1205 when it has waited this long for the metadata locks of one step.
    pub lock_wait_timeout: Option<Duration>,
    /// The job undoes part of a failed statement. It is never cancelled; it goes on in the background instead.
    pub is_undo: bool,
    /// Earlier changes of the statement cannot be undone, so the client's cancellation applies only once the job is
    /// blocked. It is for jobs that do not scan rows.
    #[doc(hidden)]
    pub continues_statement: bool,
    /// Tables that later jobs of the statement change. This job waits for their locks, too, before its first step.
    pub later_tables: &'a [TableId],
    /// The jobs that the statement submits after this one. They are stored with it, in case the node fails.
    #[doc(hidden)]
    pub later_jobs: Option<&'a [JobKind]>,
    /// The job publishes a [`StagedTable`](crate::StagedTable).
    pub is_staged: bool,
    /// A job that creates a database fills it with this clone. One that drops a database replaces it with the clone.
    #[doc(hidden)]
    pub database_clone: Option<Arc<DatabaseClone>>,
    /// The job is queued only if this key has this value, and otherwise fails with [`DdlError::NotOwner`].
    #[doc(hidden)]
    pub precondition: Option<(Key, Bytes)>,
    /// Called periodically with the tables whose locks the job waits for, or with none.
    pub on_lock_wait: Option<WaitObserver<'a>>,
}

pub(crate) struct JobWait<'a> {
    pub(crate) ddl: &'a Ddl,
    pub(crate) id: i64,
    pub(crate) options: &'a JobOptions<'a>,
}

/// A job that waits for locks: for its own request or, without one, for an earlier job on its table.
struct Blocked {
    job: Job,
    request: Option<Request>,
}

impl JobWait<'_> {
    /// Returns the job when `ended` does, or earlier if its outcome is certain and the client wants to stop waiting.
    pub(crate) async fn run(
        &self,
        ended: impl Future<Output = Result<Job, DdlError>>,
        cancelled: impl Future<Output = ()>,
    ) -> Result<Job, DdlError> {
        let mut ended = std::pin::pin!(ended);
        let cancelled = async {
            cancelled.await;
            if self.options.continues_statement {
                self.blocked_for(DETACH_DELAY, |blocked| blocked.request.clone()).await;
            }
        };
        let reason = tokio::select! {
            biased;
            job = &mut ended => return job,
            () = cancelled => ErrorCode::QueryInterrupted,
            () = self.timed_out() => ErrorCode::LockWaitTimeout,
        };
        let ended = async {
            tokio::select! {
                biased;
                job = ended => job,
                job = self.detached() => Ok(job),
            }
        };
        // Side by side: what one of them has begun the other may wait for.
        let (job, ()) = tokio::join!(ended, self.cancel());
        let mut job = job?;
        if let Some(error) =
            job.error.as_mut().filter(|error| error.code == ErrorCode::QueryInterrupted.number())
        {
            let changes_remain = is_not_rolled_back(error);
            *error = JobError { code: reason.number(), message: SqlError::with(reason, &[]).message };
            if changes_remain {
                mark_not_rolled_back(&mut error.message);
            }
        }
        Ok(job)
    }

    async fn cancel(&self) {
        if self.options.is_undo {
            return;
        }
        while let Err(DdlError::Txn(error)) = self.ddl.cancel(self.id).await {
            tracing::warn!(%error, job = self.id, "failed to cancel a DDL job; retrying");
            sleep(STATUS_INTERVAL).await;
        }
    }

    async fn timed_out(&self) {
        let limit = self.options.lock_wait_timeout.unwrap_or(Duration::MAX);
        self.blocked_for(limit, |blocked| blocked.job.schema_version).await;
    }

    async fn detached(&self) -> Job {
        loop {
            let mut job = self.blocked_for(DETACH_DELAY, |blocked| blocked.request.clone()).await;
            let is_dropped = job.state == JobState::Running
                && matches!(job.kind, JobKind::DropColumn { .. } | JobKind::DropIndex { .. });
            if is_dropped || self.options.is_undo || job.state == JobState::Rollingback {
                let message =
                    format!("DDL job {} will finish in the background when open transactions end", job.id);
                job.warnings.push(JobError { code: ErrorCode::LockWaitTimeout.number(), message });
                return job;
            }
        }
    }

    /// Returns when the job has been blocked for `limit` at the same `position`.
    async fn blocked_for<P: PartialEq>(&self, limit: Duration, position: fn(&Blocked) -> P) -> Job {
        let (mut last, mut waited, mut prepared) = (None, Duration::ZERO, BTreeSet::new());
        loop {
            let started = Instant::now();
            sleep(STATUS_INTERVAL).await;
            // The worker reports storage failures; here they only delay the timeout.
            let blocked = self.status(&mut prepared).await.unwrap_or_default();
            if let Some(observer) = self.options.on_lock_wait {
                observer(&match &blocked {
                    Some(Blocked { request: Some(request), .. }) => request.tables.iter().copied().collect(),
                    Some(Blocked { job, .. }) => vec![job.table_id],
                    None => Vec::new(),
                });
            }
            let Some(blocked) = blocked else { continue };
            let current = Some(position(&blocked));
            waited = if current == last { waited + started.elapsed() } else { STATUS_INTERVAL };
            last = current;
            if waited >= limit {
                return blocked.job;
            }
        }
    }

    /// `prepared` holds the XA transactions that the last call saw.
    async fn status(&self, prepared: &mut BTreeSet<StartTs>) -> Result<Option<Blocked>, DdlError> {
        let request = self.ddl.locks.request_of(self.id);
        if let Some(request) = &request
            && self.ddl.is_granted(request.id).await?
        {
            // Only the owner knows which of them the job waits for. One that lingers blocks this step or the next.
            let earlier = std::mem::replace(prepared, on_tables(&self.ddl.client, &request.tables).await?);
            if earlier.is_disjoint(prepared) {
                return Ok(None);
            }
        }
        let Some(job) = self.ddl.stored_job(self.id).await? else { return Ok(None) };
        let is_ahead = |other: &Job| other.id != job.id && Reach::of(other).meets(&Reach::of(&job));
        let is_blocked = request.is_some()
            || (job.state == JobState::Queueing && self.ddl.queued_jobs().await?.iter().any(is_ahead));
        Ok(is_blocked.then_some(Blocked { job, request }))
    }
}
