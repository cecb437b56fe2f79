//! The worker: takes jobs out of the queue and carries them out, step by step.
//!
//! Jobs that have nothing to do with each other run side by side, so that an index of a large table holds nobody else
//! up. Their steps do not: each makes a version of the schema, and waits until every node works with the version
//! before. Two jobs that change the same table, or a database and something in it, run in the order of their ids.
//!
//! No job ends the worker. One that cannot be carried out is taken back, also if it panics; one that cannot even be
//! taken back is left where it is and reported as failed.

use std::collections::{BTreeMap, HashMap};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::FutureExt;
use tidewater_catalog::{Job, JobError, JobKind, JobState};
use tidewater_codec::{DbId, TableId};
use tidewater_types::ErrorCode;
use tokio::task::JoinSet;

use crate::error::{DdlError, mark_not_rolled_back, reject};
use crate::job_locks::{JobLocks, Requirement};
use crate::job_metrics::RunningJob;
use crate::job_record;
use crate::meta::{Meta, SchemaDiff};
use crate::queue::give_way;
use crate::signals::{Listener, Topic};
use crate::steps;
use crate::worker::{Ddl, begin, may_retry};

/// Tries of a step that met another transaction.
const TRIES_MAX: u32 = 64;
/// Failures of one job before it is given up.
const FAILURES_MAX: u32 = 32;
/// A pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// A pause after the queue could not be read.
const QUEUE_PAUSE: Duration = Duration::from_secs(1);

/// What a step left to do.
pub(crate) enum Outcome {
    /// Make the next step.
    Next,
    /// Do work outside of any step, then make the next step.
    Work(Work),
    /// The job is over.
    Finished,
}

/// The result of attempting a step.
enum Step {
    Committed(Outcome),
    /// Nothing was changed: the job needs these locks first.
    Requires(Requirement),
}

/// Long work of a job.
pub(crate) enum Work {
    /// Give every row its entry in the index with this id.
    BackfillIndex(tidewater_codec::IndexId),
    /// Write every row anew, with the column with this id.
    RewriteRows,
    /// Copy all rows into the table's next form, while clients write.
    Rebuild,
    /// Copy the rows that they have changed last.
    CompleteRebuild,
    /// Copy the rows that are being moved to other partitions.
    CopyRows,
    /// Look whether the rows of a table belong into the partition whose place they are to take.
    CheckRows,
}

/// What a step changed.
#[derive(Default)]
pub(crate) struct Changes {
    pub(crate) diff: SchemaDiff,
    pub(crate) outcome: Option<Outcome>,
    /// Counters to be forgotten.
    pub(crate) forget_counters: Vec<TableId>,
    /// A table that keeps its counters through a rebuild, and the last number that the copy has used.
    pub(crate) release_counters: Option<(TableId, u64)>,
    /// That table had an AUTO_INCREMENT column, whose explicit values on other nodes can lie in this node's range.
    pub(crate) had_auto_increment: bool,
}

impl Ddl {
    /// Carries out jobs until the node stops.
    pub(crate) async fn work(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        let mut under_way = HashMap::new();
        let mut stopped = self.stopped.subscribe();
        let mut queue = self.signals.listen(Topic::Jobs);
        while !*stopped.borrow() {
            if self.is_owner() {
                match self.free_jobs(under_way.values()).await {
                    Ok(jobs) => {
                        for job in jobs {
                            let (ddl, reach) = (Arc::clone(&self), Reach::of(&job));
                            let id = job.id;
                            let task = tasks.spawn(async move { ddl.carry_out(job).await });
                            under_way.insert(task.id(), (id, reach));
                        }
                    }
                    Err(error) => {
                        tracing::warn!(%error, "failed to read the DDL job queue");
                        tokio::time::sleep(QUEUE_PAUSE).await;
                        continue;
                    }
                }
            }
            tokio::select! {
                Some(ended) = tasks.join_next_with_id() => {
                    let task = match ended {
                        Ok((task, ())) => task,
                        Err(error) => error.id(),
                    };
                    under_way.remove(&task);
                }
                () = self.wait_for_jobs(&mut queue) => {}
                _ = stopped.wait_for(|stopped| *stopped) => {}
            }
        }
        // Each ends after its current step.
        while tasks.join_next().await.is_some() {}
    }

    async fn wait_for_jobs(&self, queue: &mut Listener<'_>) {
        match self.members {
            None => queue.signaled().await,
            Some(_) => queue.next().await,
        }
    }

    /// Whether a job was cancelled before its first step. It then ends without waiting for its turn.
    fn is_withdrawn(&self, job: &Job) -> bool {
        job.state == JobState::Queueing
            && self.cancellations.lock().get(&job.id).is_some_and(|flag| flag.load(Ordering::Relaxed))
    }

    /// The jobs that nothing holds up.
    async fn free_jobs(&self, under_way: impl Iterator<Item = &(i64, Reach)>) -> Result<Vec<Job>, DdlError> {
        let mut before: BTreeMap<i64, Reach> = under_way.cloned().collect();
        let mut jobs = self.queued_jobs().await?;
        // What another owner has begun comes first: ids are not in the order in which jobs were queued.
        jobs.sort_by_key(|job| (job.state == JobState::Queueing, job.id));
        let mut free = Vec::new();
        for job in jobs {
            let id = job.id;
            if self.members.is_some() && self.with_meta(move |meta| Box::pin(meta.is_cancelled(id))).await? {
                self.flag_cancelled(id);
            }
            if before.contains_key(&job.id) {
                continue;
            }
            let reach = Reach::of(&job);
            let is_free = self.is_withdrawn(&job) || !before.values().any(|other| other.meets(&reach));
            before.insert(job.id, reach);
            if is_free {
                free.push(job);
            }
        }
        Ok(free)
    }

    async fn carry_out(&self, mut job: Job) {
        let running = RunningJob::start();
        let mut locks = JobLocks::new(self, job.id);
        while !job.state.is_final() {
            if *self.stopped.borrow() {
                return;
            }
            match self.advance(&mut job, &mut locks).await {
                Ok(Outcome::Finished) => break,
                Ok(Outcome::Next | Outcome::Work(_)) => {}
                Err(DdlError::Stopped) => return,
                Err(DdlError::NotOwner) => {
                    locks.forget();
                    if !self.is_owner() || !self.reload(&mut job).await {
                        return;
                    }
                }
                Err(DdlError::Cancelled) if self.is_withdrawn(&job) => {}
                Err(error) => {
                    locks.forget();
                    self.note_failure(&mut job, error).await;
                }
            }
        }
        drop(locks);
        running.finish(&job);
        self.forget_job(job.id);
        self.cancellations.lock().remove(&job.id);
        if let Some(sender) = self.waiting.lock().remove(&job.id) {
            // Nobody may be waiting any more.
            let _ = sender.send(job);
        }
    }

    /// Makes a step, and does what it has left to do.
    async fn advance(&self, job: &mut Job, locks: &mut JobLocks<'_>) -> Result<Outcome, DdlError> {
        let advanced = AssertUnwindSafe(async {
            if self.is_withdrawn(job) {
                let ended = Job {
                    state: JobState::Cancelled,
                    error: DdlError::Cancelled.final_error(),
                    ..job.clone()
                };
                self.note_end(job, ended).await?;
                return Ok(Outcome::Finished);
            }
            let outcome = match Box::pin(self.step(job, locks)).await? {
                Step::Committed(outcome) => outcome,
                Step::Requires(required) => {
                    return Box::pin(locks.acquire(job, &required)).await.map(|()| Outcome::Next);
                }
            };
            locks.wait(job).await?;
            if let Outcome::Work(work) = &outcome {
                self.long_work(job, work).await?;
            }
            Ok(outcome)
        });
        advanced.catch_unwind().await.unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
            Err(reject(ErrorCode::UnknownError, format!("internal error in the DDL job: {text}")))
        })
    }

    /// Decides how a job goes on that has failed: again, back, or not at all.
    async fn note_failure(&self, job: &mut Job, error: DdlError) {
        match error.final_error() {
            Some(failure) if job.state != JobState::Rollingback => {
                job.error = Some(failure);
                begin_rollback(job);
                return;
            }
            final_error => {
                job.error_count += 1;
                tracing::warn!(%error, job = job.id, "DDL job failed; retrying");
                let given_up = job.error_count > FAILURES_MAX;
                if given_up && final_error.is_some() {
                    if let Some(error) = &mut job.error {
                        mark_not_rolled_back(&mut error.message);
                    }
                    if steps::give_up_undo(job) {
                        tracing::error!(job = job.id, "DDL rollback failed; the partial change remains");
                    } else {
                        self.abandon(job).await;
                    }
                } else if given_up && steps::may_give_up(job) && !self.is_withdrawn(job) {
                    let code = ErrorCode::UnknownError.number();
                    job.error.get_or_insert(JobError { code, message: error.to_string() });
                    begin_rollback(job);
                }
            }
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }

    /// Ends a job that can be neither carried out nor taken back.
    async fn abandon(&self, job: &mut Job) {
        let ended = Job { state: JobState::RollbackDone, ..job.clone() };
        match self.note_end(job, ended).await {
            Ok(()) => tracing::error!(job = job.id, "DDL rollback failed; the partial change remains"),
            Err(error) => tracing::warn!(%error, job = job.id, "failed to record the result of a DDL job"),
        }
    }

    async fn note_end(&self, job: &mut Job, ended: Job) -> Result<(), DdlError> {
        let mut txn = begin(&self.client).await?;
        let mut meta = Meta::new(&mut txn);
        self.fence(&mut meta).await?;
        job_record::confirm(&mut meta, job).await?;
        meta.finish_job(&Job { finish_ts: meta.now(), ..ended.clone() })?;
        let topics = meta.topics;
        txn.commit().await?;
        *job = ended;
        self.signals.broadcast(topics);
        Ok(())
    }

    /// Replaces an outdated copy of a job with the stored record. Returns false if there is none.
    async fn reload(&self, job: &mut Job) -> bool {
        match self.stored_job(job.id).await {
            Ok(None) => return false,
            Ok(Some(stored)) if job_record::is_behind(job, &stored) => {
                // The step that this node missed may have moved the counters.
                for table in Reach::of(job).tables {
                    self.auto_ids.forget(table);
                }
                *job = Job { error_count: job.error_count, ..stored };
            }
            Ok(Some(_)) => {}
            Err(error) => tracing::warn!(%error, job = job.id, "failed to read a DDL job"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
        true
    }

    async fn long_work(&self, job: &mut Job, work: &Work) -> Result<(), DdlError> {
        self.settle().await?;
        // Clients are waiting for work on a closed table, so it does not queue behind other jobs.
        let permit = match work {
            Work::CompleteRebuild | Work::CheckRows => None,
            _ => self.backfills.acquire().await.ok(),
        };
        let backfill = Box::pin(self.run_backfill(job, work));
        match self.backfill_meters.get().filter(|_| permit.is_some()).and_then(|source| source()) {
            Some(meter) => meter.into_run(backfill).await,
            None => backfill.await,
        }
    }

    async fn run_backfill(&self, job: &mut Job, work: &Work) -> Result<(), DdlError> {
        match work {
            Work::BackfillIndex(index) => crate::backfill::index(self, job, *index).await,
            Work::RewriteRows => crate::backfill::rows(self, job).await,
            Work::Rebuild => crate::backfill::copy_beside_writers(self, job).await,
            Work::CompleteRebuild => crate::backfill::complete_copy(self, job).await,
            Work::CopyRows => crate::backfill::copies(self, job).await,
            Work::CheckRows => crate::backfill::places(self, job).await,
        }
    }

    /// One step: the change, the new version and the job's state; then this node goes by them.
    async fn step(&self, job: &mut Job, locks: &mut JobLocks<'_>) -> Result<Step, DdlError> {
        let _stepping = self.stepping.lock().await;
        self.settle().await?;
        let mut tries = 0;
        let (changes, request) = loop {
            let mut txn = begin(&self.client).await?;
            let mut changed = job.clone();
            let mut meta = Meta::new(&mut txn);
            let (changes, required) = match self.apply(&mut meta, &mut changed, locks).await {
                Ok((changes, required)) if locks.satisfy(&required) => (changes, required),
                refused => {
                    txn.rollback().await?;
                    return refused.map(|(_, required)| Step::Requires(required));
                }
            };
            let request = locks.request_after(&mut meta, &changed, &required).await?;
            let topics = meta.topics;
            match txn.commit().await {
                Ok(_) => {
                    *job = changed;
                    self.signals.broadcast(topics);
                    break (changes, request);
                }
                Err(error) if may_retry(&error) && tries < TRIES_MAX => {
                    tries += 1;
                    give_way(tries).await;
                }
                Err(error) => return Err(error.into()),
            }
        };
        if let Some((table, used)) = changes.release_counters
            && !(changes.had_auto_increment && self.is_one_of_several())
        {
            self.auto_ids.release(table, used).await;
        }
        for table in changes.forget_counters {
            self.auto_ids.forget(table);
        }
        locks.committed(request).await?;
        Ok(Step::Committed(changes.outcome.unwrap_or(Outcome::Next)))
    }

    /// Whether a batch of long work should go on; to be asked in its transaction.
    pub(crate) async fn check_work(&self, meta: &mut Meta<'_>, job: &Job) -> Result<(), DdlError> {
        self.check_owner(meta).await?;
        job_record::confirm(meta, job).await?;
        if self.members.is_some() && job.state != JobState::Rollingback && meta.is_cancelled(job.id).await? {
            return Err(DdlError::Cancelled);
        }
        Ok(())
    }

    async fn apply(
        &self,
        meta: &mut Meta<'_>,
        job: &mut Job,
        locks: &JobLocks<'_>,
    ) -> Result<(Changes, Requirement), DdlError> {
        self.fence(meta).await?;
        job_record::confirm(meta, job).await?;
        locks.confirm(meta).await?;
        let schema = self.schema.get();
        let mut changes = if job.state == JobState::Rollingback {
            steps::roll_back(meta, &schema, job).await?
        } else {
            if job.state == JobState::Queueing {
                steps::check_planned(meta, job).await?;
            }
            job.state = JobState::Running;
            steps::apply(meta, &schema, job).await?
        };
        let required = Requirement::of(meta, &schema, job, &changes).await?;
        if changes.diff != SchemaDiff::default() {
            job.schema_version = meta.bump(std::mem::take(&mut changes.diff)).await?;
        }
        match &changes.outcome {
            Some(Outcome::Finished) => {
                job.finish_ts = meta.now();
                job.state = if job.error.is_some() { JobState::RollbackDone } else { JobState::Synced };
                meta.finish_job(job)?;
            }
            Some(Outcome::Next | Outcome::Work(_)) | None => meta.put_job(job)?,
        }
        Ok((changes, required))
    }

    /// The flag that ends a job's long work. Nothing sets that of a rollback, which may have to restore an index.
    pub(crate) fn work_cancellation(&self, job: &Job) -> Arc<AtomicBool> {
        if job.state == JobState::Rollingback { Arc::default() } else { self.cancellation(job.id) }
    }

    /// The flag that is set when a job is cancelled.
    pub(crate) fn cancellation(&self, job: i64) -> Arc<AtomicBool> {
        self.cancellations.lock().entry(job).or_default().clone()
    }
}

/// Starts the rollback of a failed job, and notes in its error if some changes will remain.
fn begin_rollback(job: &mut Job) {
    if steps::has_destroyed_values(job)
        && let Some(error) = &mut job.error
    {
        mark_not_rolled_back(&mut error.message);
    }
    job.state = JobState::Rollingback;
}

/// What a job changes. Jobs that meet run one after the other.
#[derive(Debug, Clone)]
pub(crate) struct Reach {
    tables: Vec<TableId>,
    databases: Vec<DbId>,
    /// Whether the job changes everything in its databases.
    whole: bool,
}

impl Reach {
    pub(crate) fn of(job: &Job) -> Self {
        match &job.kind {
            JobKind::RenameTables { renames } => Self {
                tables: renames.iter().map(|rename| rename.table_id).collect(),
                databases: renames.iter().flat_map(|one| [one.old_schema_id, one.new_schema_id]).collect(),
                whole: false,
            },
            JobKind::ExchangePartition { schema_id, table_id, .. } => Self {
                tables: vec![job.table_id, *table_id],
                databases: vec![job.schema_id, *schema_id],
                whole: false,
            },
            kind => Self {
                tables: vec![job.table_id],
                databases: vec![job.schema_id],
                whole: matches!(kind, JobKind::CreateDatabase { .. } | JobKind::DropDatabase),
            },
        }
    }

    pub(crate) fn has_any(&self, tables: &std::collections::BTreeSet<TableId>) -> bool {
        self.tables.iter().any(|table| tables.contains(table))
    }

    pub(crate) fn meets(&self, other: &Self) -> bool {
        // Jobs on databases have no table; their table's id is 0.
        let same_table = |id: &TableId| id.0 != 0 && other.tables.contains(id);
        self.tables.iter().any(same_table)
            || ((self.whole || other.whole) && self.databases.iter().any(|id| other.databases.contains(id)))
    }
}

#[cfg(test)]
mod tests {
    use tidewater_catalog::{DbInfo, TableInfo};

    use super::*;

    fn job(kind: JobKind, database: i64, table: i64) -> Job {
        let table = TableInfo::new(TableId(table), "t");
        Job::new(kind, &DbInfo::new(DbId(database), "d"), Some(&table), "")
    }

    #[test]
    fn jobs_meet_on_a_table_and_on_a_database_that_goes() {
        let reach = |kind, database, table| Reach::of(&job(kind, database, table));
        let drop_column = || JobKind::DropColumn { name: "c".into() };
        let change = reach(drop_column(), 1, 10);
        assert!(change.meets(&reach(JobKind::DropTable, 1, 10)));
        assert!(!change.meets(&reach(JobKind::DropTable, 1, 11)));
        assert!(change.meets(&reach(JobKind::DropDatabase, 1, 0)));
        assert!(!change.meets(&reach(JobKind::DropDatabase, 2, 0)));
        assert!(!reach(JobKind::DropDatabase, 1, 0).meets(&reach(JobKind::DropDatabase, 2, 0)));
    }
}
