//! What only a session can do for a schema change.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_catalog::{DbInfo, Definer, InfoSchema, Job, ProgramInfo, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_ddl::JobOptions;
use tidewater_ddl::internal::SchemaTransaction;
use tidewater_parser::ast::{self, Statement};
use tidewater_statement::Planned;
use tidewater_types::{Datum, FieldType, SqlError, SqlMode};

use crate::define::Outcome;

/// The session that runs a statement: its locks, its transaction, its temporary tables and its planner.
#[async_trait]
pub trait SchemaHost: Send + Sync {
    /// Returns the newest schema, including the session's temporary tables.
    fn schema(&self) -> Arc<InfoSchema>;

    /// Returns the session's temporary table with this name.
    fn temporary_table(&self, database: &str, table: &str) -> Option<Arc<TableInfo>>;

    /// Changes the session's temporary tables.
    fn change_temporary(&mut self, change: TemporaryChange<'_>);

    /// Commits if the session holds metadata locks, waits for other sessions' LOCK TABLES on the job's table, and runs
    /// the job subject to KILL and `lock_wait_timeout`. A job with [`JobOptions::is_undo`] does not wait for LOCK
    /// TABLES, and is never cancelled.
    async fn run_job(&mut self, job: Job, options: JobOptions<'_>) -> Result<Job, SqlError>;

    /// Returns the schema changes of the session's transaction, if [`Self::run_job`] adds to them instead.
    #[doc(hidden)]
    fn schema_changes(&mut self) -> Option<&mut SchemaTransaction> {
        None
    }

    /// If a job has left a column or index of the table half built, waits for it and returns a retryable error.
    async fn wait_for_background_job(&self, table: &TableInfo) -> Result<(), SqlError>;

    /// Returns the last `AUTO_INCREMENT` value that a temporary table has used.
    #[doc(hidden)]
    fn last_temporary_id(&self, _database: DbId, _table: &TableInfo) -> u64 {
        0
    }

    /// Until the statement ends, keeps other statements from changing the definitions of the `changed` tables and of
    /// the `related` ones against which it is checked. Returns a retryable error if one of them has already changed.
    #[doc(hidden)]
    async fn lock_definitions(
        &mut self,
        _changed: &[Arc<TableInfo>],
        _related: &[Arc<TableInfo>],
    ) -> Result<(), SqlError> {
        Ok(())
    }

    /// If another session has a table lock on one of the tables, queues behind it and locks them all until the
    /// statement ends. The statement then runs before the reads and writes that wait for the same lock.
    #[doc(hidden)]
    async fn follow_table_locks(&mut self, _tables: &[Arc<TableInfo>]) -> Result<(), SqlError> {
        Ok(())
    }

    /// Locks a table for writing as LOCK TABLES does, so that the session's own jobs do not yield to waiting sessions.
    async fn lock_table(&mut self, database: &str, table: &str) -> Result<TableLock, SqlError>;

    /// Releases the lock after [`TableLock::Acquired`].
    fn unlock_table(&mut self);

    /// Whether the lock of [`Self::lock_table`] has held throughout. A node that misses its lease can lose it.
    #[doc(hidden)]
    async fn has_kept_table_lock(&self) -> bool {
        true
    }

    /// Plans a query with the statement's parameters, and checks its privileges.
    fn plan(&mut self, query: &Statement, mode: SqlMode) -> Result<Planned, SqlError>;

    /// Runs the INSERT that fills a new table, with the statement's parameters.
    async fn fill(&mut self, insert: &Statement, target: Fill) -> Result<Outcome, SqlError>;

    /// Evaluates an expression as `SELECT expr` does.
    async fn evaluate(&mut self, expr: &ast::Expr) -> Result<(Datum, FieldType), SqlError>;

    /// Returns the first value of a query, or NULL, from a new snapshot and without privilege checks or locks.
    async fn first_value(&mut self, schema: &Arc<InfoSchema>, query: &Statement) -> Result<Datum, SqlError>;

    /// Like [`Self::first_value`], for a short query that completes a committed change. KILL does not stop it.
    #[doc(hidden)]
    async fn first_value_despite_kill(
        &mut self,
        schema: &Arc<InfoSchema>,
        query: &Statement,
    ) -> Result<Datum, SqlError> {
        self.first_value(schema, query).await
    }

    /// Fails unless a program compiles and, for a trigger, `table` has its OLD and NEW columns.
    fn check_program(&mut self, program: &ProgramInfo, table: Option<&TableInfo>) -> Result<(), SqlError>;

    /// Fails with error 1449 unless an account matches the definer.
    fn check_definer(&self, definer: &Definer) -> Result<(), SqlError>;

    /// Revokes the grants on the routines of `[database]`, or on `[database, name, kind]`. These have been dropped, so
    /// KILL must not stop it.
    async fn forget_routine_grants(&self, path: &[&str]) -> Result<(), SqlError>;

    /// Returns how new tables are split.
    fn table_regions(&self) -> TableRegions;
}

/// A change to the temporary tables of a session.
#[derive(Debug, Clone, Copy)]
pub enum TemporaryChange<'a> {
    /// Adds a table. The session assigns its id.
    Add(&'a DbInfo, &'a TableInfo),
    /// Replaces the definition of the table with the same id, and keeps its rows.
    Replace(&'a DbInfo, &'a TableInfo),
    /// Removes the rows and resets the counters.
    Truncate(TableId),
    /// Removes the table.
    Drop(TableId),
}

/// The kind of table that [`SchemaHost::fill`] writes to.
#[derive(Debug, Clone)]
pub enum Fill {
    /// A new temporary table. The rows belong to the session's current transaction.
    Temporary,
    /// An unpublished table that only this INSERT may see. The transaction is then committed or rolled back,
    /// unless it has created the table itself.
    Staged(DbId, Arc<TableInfo>),
    /// The new form of a temporary table. The transaction is then committed or rolled back.
    Copy {
        /// Whether NO_AUTO_VALUE_ON_ZERO is added to the SQL mode.
        keeps_zeros: bool,
    },
}

/// The result of [`SchemaHost::lock_table`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableLock {
    /// The caller must release the lock.
    Acquired,
    /// The session's LOCK TABLES includes the lock.
    AlreadyHeld,
    /// The session holds other table locks, so waiting could deadlock.
    Unavailable,
}

/// The regions in which a new table begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableRegions {
    /// The region that already contains its keys.
    Shared,
    /// One region per table or partition.
    Separate,
    /// Many regions of a few rows each, for tests.
    Tiny,
}
