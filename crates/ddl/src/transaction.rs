//! Schema changes that commit or roll back with a client's transaction.
//!
//! ```text
//!  statement   lock its tables ──> run its jobs on a scratch transaction ──> keep the definitions, in memory
//!  COMMIT      lock the schema version ──> run all jobs again ──> add their writes to the client's transaction
//! ```
//!
//! The jobs and steps are those of online DDL, but no step is published or waited for. Running them again at the commit
//! checks them against whatever other sessions have done to other tables, such as taking a name.
//!
//! # Invariants
//! * **Nothing that others can read changes before the commit.** A change that needs the rows copies the table into
//!   staged storage, so going back to a [`Checkpoint`] only restores definitions.
//! * **A published table is changed only under an exclusive lock** on all nodes, which lasts until the transaction
//!   ends. A node reopens the table only after it has loaded the result.
//! * **One commit** writes the rows, the definitions, the counters, one schema version and its journal.

mod commit;
mod counters;
pub(crate) mod locks;
mod private_schema;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_catalog::{InfoSchema, Job, JobKind, JobState, TableInfo};
use tidewater_codec::{DbId, TableId, meta_key, physical_key};
use tidewater_table::{AutoId, AutoIdKind};
use tidewater_txn::Transaction;
use tidewater_txn::internal::{Feature, has_writes};
use tidewater_types::{ErrorCode, SqlError};

use self::counters::{Counters, SavedCounters};
use self::locks::ExclusiveLocks;
pub use self::private_schema::PrivateSchema;
use self::private_schema::{PrivateTable, PrivateTables};
use crate::error::{DdlError, outdated, reject};
use crate::job_kinds::JobTraits;
use crate::meta::Meta;
use crate::meta::journal::JournalStep;
use crate::runner::{Outcome, Work};
use crate::staged_tables::StagedTable;
use crate::worker::{Ddl, begin};
use crate::{backfill, steps};

/// The commit holds the definition after each step three times: decoded, and in the buffers of two transactions.
const DEFINITION_COPIES: usize = 3;

/// The uncommitted schema changes of one transaction. Dropping it discards them and releases its locks.
pub struct SchemaTransaction {
    ddl: Arc<Ddl>,
    locks: ExclusiveLocks,
    /// The tables that the current statement needs and the transaction has not locked.
    wanted: Mutex<BTreeSet<TableId>>,
    schema: Arc<PrivateSchema>,
    counters: Counters,
    jobs: Vec<AppliedJob>,
    /// Counts the jobs that were begun, including one that has failed.
    jobs_begun: usize,
}

/// A state to return to after a failed statement or `ROLLBACK TO SAVEPOINT`. The default precedes all changes.
#[derive(Clone, Default)]
pub struct Checkpoint {
    jobs: usize,
    jobs_begun: usize,
    tables: PrivateTables,
    counters: SavedCounters,
}

struct AppliedJob {
    /// Before its first step.
    job: Job,
    /// The IDs for its steps, so that they choose the same ones at the commit.
    ids: Range<i64>,
    /// Whether it has examined rows that the transaction had changed.
    saw_writes: bool,
    rows_copied: u64,
    /// Registered under the ID of the job.
    copy: Option<StagedTable>,
    /// An estimate of the memory that it needs, which is highest during the commit.
    memory_bytes: usize,
}

/// Returns the error for something that cannot be part of a transaction with schema changes.
pub fn not_transactional(what: &str, advice: &str) -> SqlError {
    let message =
        format!("{what} is not supported in a transaction with tidewater_transactional_ddl; {advice}");
    SqlError::new(ErrorCode::NotSupportedYet, message)
}

fn unsupported(what: &str) -> DdlError {
    DdlError::Rejected(not_transactional(what, "run the statement outside the transaction"))
}

impl SchemaTransaction {
    /// Begins the schema changes of the pessimistic transaction `rows`, which belongs to `connection`.
    pub fn new(ddl: &Arc<Ddl>, connection: u64, rows: &Transaction) -> Self {
        assert!(rows.is_pessimistic(), "only a pessimistic transaction can read rows newer than its start");
        Self {
            ddl: Arc::clone(ddl),
            locks: ExclusiveLocks::new(ddl, connection, rows.start_ts()),
            wanted: Mutex::default(),
            schema: Arc::new(PrivateSchema::new(&ddl.locks)),
            counters: Counters::default(),
            jobs: Vec::new(),
            jobs_begun: 0,
        }
    }

    /// Returns the definitions that only this transaction sees.
    pub fn schema(&self) -> &Arc<PrivateSchema> {
        &self.schema
    }

    /// Whether there is no change to commit.
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Returns an estimate of the memory that the changes need until their commit has ended.
    pub fn memory_bytes(&self) -> usize {
        self.jobs.iter().map(|applied| applied.memory_bytes).sum()
    }

    /// Returns the current state.
    pub fn checkpoint(&mut self) -> Checkpoint {
        Checkpoint {
            jobs: self.jobs.len(),
            jobs_begun: self.jobs_begun,
            tables: self.schema.tables(),
            counters: self.counters.save(),
        }
    }

    /// Discards the changes after a checkpoint. Locks are kept.
    pub fn restore(&mut self, checkpoint: Checkpoint) {
        // A trigger can return to a savepoint while its statement is using a counter.
        if std::mem::replace(&mut self.jobs_begun, checkpoint.jobs_begun) == checkpoint.jobs_begun {
            return;
        }
        self.jobs.truncate(checkpoint.jobs);
        self.schema.replace(checkpoint.tables);
        self.counters = checkpoint.counters.into();
    }

    /// Fails unless the transaction has locked or created each of the tables. The caller must then undo the statement,
    /// [lock](Self::lock) the [wanted](Self::take_wanted) tables, and run it again.
    pub fn require(&self, tables: impl IntoIterator<Item = TableId>) -> Result<(), DdlError> {
        let published = self.ddl.schema();
        let mut wanted = self.wanted.lock();
        wanted.extend(
            tables.into_iter().filter(|id| !self.locks.covers(*id) && published.table_by_id(*id).is_some()),
        );
        match wanted.is_empty() {
            true => Ok(()),
            false => Err(reject(ErrorCode::UnknownError, "the statement must lock its tables first")),
        }
    }

    /// Returns the tables for which [`Self::require`] has failed since the last call.
    pub fn take_wanted(&mut self) -> BTreeSet<TableId> {
        std::mem::take(self.wanted.get_mut())
    }

    /// Waits until no other transaction or job uses the tables, and loads their newest definitions. The wait has no
    /// time limit and can be dropped. After error 1213 the caller must roll back.
    pub fn lock<'a>(&'a mut self, tables: &'a BTreeSet<TableId>) -> BoxFuture<'a, Result<(), DdlError>> {
        Box::pin(self.locks.acquire(tables))
    }

    /// Returns the counter of a table, unless the table still uses the one that all nodes share.
    pub fn counter(&self, table: TableId, kind: AutoIdKind) -> Option<Arc<AutoId>> {
        self.counters.get(&self.ddl.auto_ids, table, kind)
    }

    /// Makes AUTO_INCREMENT continue after `last`, even if that goes back. A job must have rebased the table.
    pub fn restart_counter(&mut self, table: &TableInfo, last: u64) {
        self.counters.restart(table, last);
    }

    /// Applies a job to the private schema, and returns it with its warnings. A copy of the table takes the newest
    /// committed rows together with the writes of `rows`. After an error the caller must restore a checkpoint.
    pub fn run<'a>(
        &'a mut self,
        mut job: Job,
        rows: &'a Transaction,
    ) -> BoxFuture<'a, Result<Job, DdlError>> {
        Box::pin(async move {
            let (ddl, schema) = (Arc::clone(&self.ddl), self.schema.over(self.ddl.schema()));
            let old = schema.table_by_id(job.table_id).cloned();
            let traits = JobTraits::of(&job.kind);
            traits.not_transactional.map_or(Ok(()), |what| Err(unsupported(what)))?;
            old.as_ref().map_or(Ok(()), |table| check_table(&schema, table))?;
            if traits.adds_vector_index {
                Feature::VectorIndexes
                    .require(&ddl.client)
                    .map_err(|error| DdlError::Rejected(error.into()))?;
            }
            self.require([job.table_id])?;
            self.jobs_begun += 1;
            let count = ids_needed(old.as_deref(), &job.kind);
            job.id = ddl.take_ids(1 + count).await?;
            let ids = job.id + 1..job.id + 1 + count as i64;
            let is_written = |physical| has_writes(rows.buffer(), &physical_key::row_range(physical));
            let saw_writes =
                traits.examines_rows && old.as_ref().is_some_and(|old| old.physical_tables().any(is_written));

            let mut scratch = begin(&ddl.client).await?;
            let mut tables = self.schema.tables();
            for (id, table) in &tables {
                if let Some(table) = table {
                    scratch.put(meta_key::table(table.database, *id), table.encoded.clone())?;
                }
            }
            let mut meta = Meta::new(&mut scratch);
            job.start_ts = meta.now();
            if let (JobKind::RebuildTable { .. }, Some(old)) = (&job.kind, &old) {
                if ddl.is_one_of_several() {
                    // Another node may have written explicit values within this node's range.
                    ddl.auto_ids.forget(old.id);
                }
                self.counters.take_over(&ddl.auto_ids, &mut meta, job.schema_id, old).await?;
            }
            self.counters.write(&mut meta)?;

            let mut applied =
                AppliedJob { job: job.clone(), ids, saw_writes, rows_copied: 0, copy: None, memory_bytes: 0 };
            let mut run = Run::new(&mut meta, Arc::clone(&schema));
            run.begin(&applied);
            while let Progress::Continues { needs_copy } = run.step(&mut job).await? {
                if needs_copy {
                    let old = old.as_ref().ok_or_else(outdated)?;
                    applied.copy = Some(backfill::copy_locked(&ddl, run.meta, &mut job, old, rows).await?);
                    applied.rows_copied = job.row_count;
                }
            }

            let Run { schema: after, journal, forgotten, .. } = run;
            let changed = changed_tables(&journal);
            for table in changed.iter().filter_map(|id| after.table_by_id(*id).or(schema.table_by_id(*id))) {
                check_table(&schema, table)?;
            }
            self.require(changed.iter().copied())?;
            applied.memory_bytes = size_of::<AppliedJob>() + DEFINITION_COPIES * job.query.len();
            for id in changed {
                let Some((database, info)) = locate(&after, id) else {
                    self.counters.remove(id);
                    tables.insert(id, None);
                    continue;
                };
                if schema.table_by_id(id).is_none() || forgotten.contains(&id) {
                    self.counters.read(&mut meta, database, id).await?;
                }
                let encoded = meta.txn().get(&meta_key::table(database, id)).await?.ok_or_else(outdated)?;
                // The job and the private schema have the definition too.
                let versions = 1 + journal.iter().filter(|step| step.tables().contains(&id)).count();
                applied.memory_bytes += DEFINITION_COPIES * versions * encoded.len();
                tables.insert(id, Some(PrivateTable { database, info: Arc::clone(info), encoded }));
            }
            self.schema.replace(tables);
            self.jobs.push(applied);
            Ok(job)
        })
    }
}

/// Runs the steps of jobs without publishing them.
struct Run<'m, 't> {
    meta: &'m mut Meta<'t>,
    /// The schema after the last step.
    schema: Arc<InfoSchema>,
    journal: Vec<JournalStep>,
    /// The tables whose cached counter ranges must not be used any more.
    forgotten: BTreeSet<TableId>,
}

enum Progress {
    Continues { needs_copy: bool },
    Finished,
}

impl<'m, 't> Run<'m, 't> {
    fn new(meta: &'m mut Meta<'t>, schema: Arc<InfoSchema>) -> Self {
        Self { meta, schema, journal: Vec::new(), forgotten: BTreeSet::new() }
    }

    fn begin(&mut self, applied: &AppliedJob) {
        self.meta.reserved_ids = Some(applied.ids.clone());
        if applied.saw_writes {
            self.journal.push(JournalStep::Reload(applied.job.table_id));
        }
    }

    async fn step(&mut self, job: &mut Job) -> Result<Progress, DdlError> {
        job.state = JobState::Running;
        let changes = Box::pin(steps::apply(self.meta, &self.schema, job)).await?;
        let mut tables = Vec::new();
        for (database, id) in changes.diff.tables {
            tables.push((database, id, self.meta.table(database, id).await?.map(Arc::new)));
        }
        let was_rebuilding =
            self.schema.table_by_id(job.table_id).is_some_and(|old| old.change_log.is_some());
        let step = JournalStep::Change { tables, rebuild: was_rebuilding.then(|| Box::new(job.clone())) };
        self.schema = Arc::new(step.apply(&self.schema));
        self.journal.push(step);
        self.forgotten.extend(changes.forget_counters);
        match changes.outcome {
            Some(Outcome::Finished) => Ok(Progress::Finished),
            Some(Outcome::Next) | None => Ok(Progress::Continues { needs_copy: false }),
            Some(Outcome::Work(work @ (Work::Rebuild | Work::CompleteRebuild))) => {
                job.backfill_done = true;
                Ok(Progress::Continues { needs_copy: matches!(work, Work::CompleteRebuild) })
            }
            Some(Outcome::Work(_)) => Err(unsupported("This combination of changes")),
        }
    }
}

fn changed_tables(journal: &[JournalStep]) -> BTreeSet<TableId> {
    journal.iter().flat_map(JournalStep::tables).collect()
}

fn locate(schema: &InfoSchema, id: TableId) -> Option<(DbId, &Arc<TableInfo>)> {
    let (database, table) = schema.located_table(id)?;
    Some((schema.database(database.lower())?.id, table))
}

/// An upper bound: a job needs IDs for new storage, and for each range of dropped rows or index entries.
fn ids_needed(old: Option<&TableInfo>, kind: &JobKind) -> usize {
    let places = old.map_or(0, |table| table.partitions().len() + 3);
    match kind {
        JobKind::RebuildTable { table, .. } => places + table.partitions().len() + 3,
        JobKind::MultiSchemaChange { changes } => places * changes.len(),
        _ => 2 * places,
    }
}

/// Refuses tables that have state outside their definitions and rows.
fn check_table(schema: &InfoSchema, table: &TableInfo) -> Result<(), DdlError> {
    let what = if table.id.is_temporary() {
        "temporary table"
    } else if table.sequence.is_some() {
        "sequence"
    } else if !table.caching.is_off() {
        "cached table"
    } else if schema.materialized_view(table.id).is_some() {
        "materialized view"
    } else {
        return Ok(());
    };
    Err(unsupported(&format!("A change of the {what} '{}'", table.name)))
}
