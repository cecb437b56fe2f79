//! How a DDL job obtains the metadata locks for its next step, on all nodes.
//!
//! ```text
//!  online step      barrier ──> step ──> barrier ──> step or backfill ...
//!  exclusive step   barrier ──> exclusive ──> step
//!                      ^────────────┘ not granted in time
//! ```
//!
//! A *barrier* waits for the transactions that use the table at that moment and blocks nobody. That is enough for a
//! step whose result can coexist with the previous version ([`can_coexist`]). The first barrier precedes any change, so
//! a job that times out behind an open transaction has nothing to undo.
//!
//! Other steps, such as DROP, RENAME or the switch to rewritten rows, need a moment in which no transaction uses the
//! table. New transactions wait for that, but only for a limited time; then the job reopens the table and goes back to
//! a barrier. This also resolves deadlocks between metadata locks and row locks without aborting a transaction.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tidewater_catalog::{InfoSchema, Job, JobKind, JobState};
use tidewater_codec::TableId;
use tokio::time::{Instant, timeout};

use crate::error::DdlError;
use crate::job_record;
use crate::meta::Meta;
use crate::metadata_locks::{Request, RequestKind};
use crate::prepared::PreparedBlockers;
use crate::runner::{Changes, Outcome};
use crate::signals::Topic;
use crate::steps;
use crate::table_versions::can_coexist;
use crate::worker::Ddl;

/// Before an exclusive step, a barrier that took longer is repeated: further long transactions may have started.
const SLOW_BARRIER: Duration = Duration::from_millis(50);
/// Limits these repetitions, so that overlapping transactions cannot starve a job.
const BARRIERS_MAX: usize = 3;
/// How long a job keeps a table closed while it waits. Doubles with each attempt.
const CLOSED_TIME_MIN: Duration = Duration::from_millis(250);
const CLOSED_TIME_MAX: Duration = Duration::from_secs(32);

/// Both limits are extended by the time an unopposed grant may take, as a multiple of the time to publish a request.
const GRANT_LATENCY_FACTOR: u32 = 4;

/// The end of a prepared XA transaction is not signaled.
const PREPARED_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The locks that a step requires.
#[derive(Default)]
pub(crate) struct Requirement {
    tables: BTreeSet<TableId>,
    is_exclusive: bool,
    /// Whether the job's table is closed to writes after the step.
    leaves_closed: bool,
}

impl Requirement {
    /// Derives the requirement from the uncommitted effects of a step: `schema` is the state before it, and `meta`
    /// the state after it.
    pub(crate) async fn of(
        meta: &mut Meta<'_>,
        schema: &InfoSchema,
        job: &Job,
        changes: &Changes,
    ) -> Result<Self, DdlError> {
        let old = schema.table_by_id(job.table_id);
        let new = if old.is_some() { meta.table(job.schema_id, job.table_id).await? } else { None };
        let leaves_closed = new.as_ref().is_some_and(|table| table.writes_wait);
        if old.is_some_and(|table| table.writes_wait) {
            return Ok(Self { leaves_closed, ..Self::default() });
        }
        let mut tables: BTreeSet<_> = changes.diff.tables.iter().map(|(_, table)| *table).collect();
        if matches!(changes.outcome, Some(Outcome::Work(_))) {
            // A job that resumes after a restart does not know whether its last barrier was granted.
            tables.insert(job.table_id);
        }
        if matches!(job.kind, JobKind::DropDatabase) && !changes.diff.databases.is_empty() {
            tables.extend(schema.tables(&job.schema_name).map(|table| table.id));
        }
        let creates_database =
            matches!(job.kind, JobKind::CreateDatabase { .. }) && !changes.diff.databases.is_empty();
        if !tables.is_empty() || creates_database {
            tables.extend(meta.plan(job.id).await?.later_tables);
        }
        if leaves_closed {
            tables.extend(changed_while_closed(schema, job));
        }
        tables.retain(|table| schema.table_by_id(*table).is_some());
        let is_online = tables.iter().all(|table| *table == job.table_id)
            && old.zip(new.as_ref()).is_some_and(|(old, new)| can_coexist(old, new));
        Ok(Self { tables, is_exclusive: !is_online, leaves_closed })
    }
}

/// A rebuild that renames columns updates the foreign keys that refer to them at a point where it can no longer wait.
fn changed_while_closed(schema: &InfoSchema, job: &Job) -> Vec<TableId> {
    let (JobKind::RebuildTable { table: new, .. }, Some((database, old))) =
        (&job.kind, schema.located_table(job.table_id))
    else {
        return Vec::new();
    };
    let references = schema.references_to(database, &old.name).into_iter();
    references
        .filter(|(.., key)| key.ref_columns.iter().any(|name| new.column(name.lower()).is_none()))
        .map(|(_, child, _)| child.id)
        .collect()
}

/// The lock state of one running job.
pub(crate) struct JobLocks<'d> {
    ddl: &'d Ddl,
    job: i64,
    request: Option<Request>,
    is_granted: bool,
}

impl<'d> JobLocks<'d> {
    pub(crate) fn new(ddl: &'d Ddl, job: i64) -> Self {
        Self { ddl, job, request: None, is_granted: false }
    }

    pub(crate) fn satisfy(&self, required: &Requirement) -> bool {
        required.tables.is_empty()
            || self.request.as_ref().is_some_and(|request| {
                self.is_granted
                    && request.tables.is_superset(&required.tables)
                    && !(required.is_exclusive && request.kind == RequestKind::Barrier)
            })
    }

    /// Fails if another owner has replaced the request, which ends its grants.
    pub(crate) async fn confirm(&self, meta: &mut Meta<'_>) -> Result<(), DdlError> {
        let Some(request) = self.request.as_ref().filter(|_| self.ddl.is_one_of_several()) else {
            return Ok(());
        };
        let is_stored =
            meta.lock_requests().await?.get(&self.job).is_some_and(|stored| stored.id == request.id);
        if is_stored { Ok(()) } else { Err(DdlError::NotOwner) }
    }

    /// Waits until [`satisfy`](Self::satisfy) holds.
    pub(crate) async fn acquire(&mut self, job: &Job, required: &Requirement) -> Result<(), DdlError> {
        let (mut latency, mut shortest) = (Duration::ZERO, Duration::MAX);
        for _ in 0..BARRIERS_MAX {
            let started = Instant::now();
            self.publish(job, RequestKind::Barrier, required).await?;
            latency = started.elapsed() * GRANT_LATENCY_FACTOR;
            self.wait(job).await?;
            shortest = shortest.min(started.elapsed());
            if !required.is_exclusive || shortest < SLOW_BARRIER + latency {
                break;
            }
        }
        // If every barrier was slow, much shorter attempts would fail, each at the cost of a pause and another barrier.
        let mut limit = (CLOSED_TIME_MIN + latency).max(shortest / 2).min(CLOSED_TIME_MAX);
        let mut kind = RequestKind::Exclusive;
        while !self.satisfy(required) {
            self.publish(job, kind, required).await?;
            if let Ok(result) = timeout(limit, self.wait(job)).await {
                return result;
            }
            self.publish(job, RequestKind::Barrier, required).await?;
            self.wait(job).await?;
            kind = if kind == RequestKind::Exclusive { RequestKind::Drain } else { RequestKind::Exclusive };
            limit = (limit * 2).min(CLOSED_TIME_MAX);
        }
        Ok(())
    }

    /// Adds the request that follows a step to the step's transaction. Call [`committed`](Self::committed) with it.
    pub(crate) async fn request_after(
        &self,
        meta: &mut Meta<'_>,
        job: &Job,
        required: &Requirement,
    ) -> Result<Option<Request>, DdlError> {
        let request = if job.state.is_final() {
            None
        } else if required.leaves_closed {
            return Ok(self.request.clone());
        } else {
            Some(Request {
                id: meta.now(),
                kind: RequestKind::Barrier,
                tables: [job.table_id].into(),
                owner: None,
            })
        };
        if self.ddl.is_one_of_several() {
            meta.put_lock_request(self.job, request.as_ref()).await?;
        }
        Ok(request)
    }

    /// Makes this node load the newest schema and then install `request`.
    pub(crate) async fn committed(&mut self, request: Option<Request>) -> Result<(), DdlError> {
        self.ddl.catch_up().await?;
        if !self.ddl.is_one_of_several() {
            self.ddl.locks.install(self.job, request.as_ref());
        }
        self.is_granted &= self.request == request;
        self.request = request;
        Ok(())
    }

    /// After a failure it is unknown whether a step was committed, so no earlier grant counts.
    pub(crate) fn forget(&mut self) {
        self.request = None;
    }

    async fn publish(
        &mut self,
        job: &Job,
        kind: RequestKind,
        required: &Requirement,
    ) -> Result<(), DdlError> {
        let ddl = self.ddl;
        let id = ddl.client.current_timestamp().await?.into_inner();
        let request = Request { id, kind, tables: required.tables.clone(), owner: None };
        let node = ddl.is_one_of_several().then(|| ddl.node());
        ddl.with_meta(|meta| {
            let (job, request) = (job.clone(), request.clone());
            Box::pin(async move {
                let has_failed = job.state == JobState::Rollingback;
                if node.is_some() || has_failed {
                    job_record::confirm(meta, &job).await?;
                }
                if node.is_some() {
                    if meta.owner().await? != node {
                        return Err(DdlError::NotOwner);
                    }
                    meta.put_owner(node)?;
                    meta.put_lock_request(job.id, Some(&request)).await?;
                }
                // The client may be told of the failure while the rollback waits, so it has to survive a restart.
                if has_failed { meta.put_job(&job) } else { Ok(()) }
            })
        })
        .await?;
        self.committed(Some(request)).await
    }

    /// Waits until every live node has granted the current request, if there is one.
    pub(crate) async fn wait(&mut self, job: &Job) -> Result<(), DdlError> {
        let Some(request) = self.request.as_ref().filter(|_| !self.is_granted) else { return Ok(()) };
        let ddl = self.ddl;
        let (mut releases, mut progress) = (ddl.locks.releases(), ddl.signals.listen(Topic::Progress));
        let cancelled = ddl.cancellation(job.id);
        let mut prepared = PreparedBlockers::default();
        loop {
            if ddl.is_stopped() {
                return Err(DdlError::Stopped);
            }
            // This node may have regained the ownership after another one continued the job. A request that has been
            // replaced is never granted, so the job must be read from the queue again.
            let is_current =
                || ddl.locks.request_of(self.job).is_some_and(|current| current.id == request.id);
            if !ddl.is_owner() || (ddl.is_one_of_several() && !is_current()) {
                return Err(DdlError::NotOwner);
            }
            if cancelled.load(Ordering::Relaxed) && steps::is_reversible(job) {
                return Err(DdlError::Cancelled);
            }
            let mut outcome = ddl.is_granted(request.id).await;
            let has_grants = matches!(outcome, Ok(true));
            if has_grants {
                outcome = prepared.have_ended(&ddl.client, &request.tables).await;
            }
            match outcome {
                Ok(true) => break,
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, job = job.id, "failed to read metadata lock grants"),
            }
            tokio::select! {
                biased;
                _ = releases.changed() => {}
                () = progress.next() => {}
                () = tokio::time::sleep(PREPARED_POLL_INTERVAL), if has_grants => {}
            }
        }
        self.is_granted = true;
        Ok(())
    }
}

impl Drop for JobLocks<'_> {
    /// In a cluster the request is stored, and lasts as long as its job.
    fn drop(&mut self) {
        if !self.ddl.is_one_of_several() {
            self.ddl.locks.install(self.job, None);
        }
    }
}
