//! Transactional DDL: the schema changes of the open transaction, and the refusal of implicit commits.
//!
//! [`SchemaTransaction`] owns the changes and their locks. This module keeps the transaction's other state in line with
//! them: the definitions under which it has written rows, and the timestamps at which it reads.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::{InfoSchema, Job, JobKind};
use tidewater_codec::TableId;
use tidewater_ddl::internal::{Checkpoint, PrivateSchema, SchemaTransaction, not_transactional};
use tidewater_executor::MemoryReservation;
use tidewater_locks::{Mode, TableUse, Tables};
use tidewater_parser::ast::Statement;
use tidewater_schema::internal::{check_transactional, commits_implicitly};
use tidewater_types::{ErrorCode, SqlError, on_heap};

use super::{NextTransaction, OpenTransaction, TransactionState};
use crate::database::Database;
use crate::environment::Environment;
use crate::error::{SCHEMA_CHANGED, from_ddl, from_exec, from_txn, tidb_error};
use crate::table_locks::{add_tables, lock_waiter};

pub(crate) struct SchemaChanges {
    pub(crate) ddl: Box<SchemaTransaction>,
    /// The DDL statements that have begun and not ended. One that was dropped may be half applied.
    unfinished: u32,
    memory: MemoryReservation,
}

impl OpenTransaction {
    pub(crate) fn private_schema(&self) -> Option<&Arc<PrivateSchema>> {
        self.schema_changes.as_ref().map(|changes| changes.ddl.schema())
    }

    /// Returns `schema` with the transaction's own changes.
    pub(crate) fn with_changes(&self, schema: Arc<InfoSchema>) -> Arc<InfoSchema> {
        match self.private_schema() {
            Some(private) => private.over(schema),
            None => schema,
        }
    }

    /// Whether a commit would have any effect.
    pub(crate) fn has_changes(&self) -> bool {
        !self.txn.is_readonly() || self.schema_changes.as_ref().is_some_and(|changes| !changes.ddl.is_empty())
    }

    /// Whether other sessions would see that effect.
    pub(crate) fn has_shared_changes(&self) -> bool {
        self.txn.has_writes_for_all()
            || self.schema_changes.as_ref().is_some_and(|changes| !changes.ddl.is_empty())
    }

    pub(super) fn schema_checkpoint(&mut self) -> Checkpoint {
        self.schema_changes.as_mut().map(|changes| changes.ddl.checkpoint()).unwrap_or_default()
    }

    pub(super) fn restore_schema(&mut self, db: &Database, checkpoint: Checkpoint) {
        let Some(changes) = &mut self.schema_changes else { return };
        let changed = changes.ddl.schema().ids();
        changes.ddl.restore(checkpoint);
        // Only growth can fail.
        drop(changes.memory.resize(changes.ddl.memory_bytes()));
        self.use_definitions(db, changed);
    }

    /// Makes the buffered rows of these tables count as written under their current definitions.
    fn use_definitions(&mut self, db: &Database, tables: Vec<TableId>) {
        let schema = self.with_changes(self.locks.schema(db.schema()));
        for id in tables {
            match schema.table_by_id(id).filter(|table| !table.is_view()) {
                Some(table) => self.touched.insert(id, Arc::clone(table)),
                None => self.touched.remove(&id),
            };
        }
    }

    /// Makes later statements see the rows that a schema change has examined or copied.
    async fn read_newest(&mut self, db: &Database) -> Result<(), SqlError> {
        let schema = db.schema();
        self.txn.refresh_for_update_ts().await.map_err(|error| from_txn(&error))?;
        (self.view, self.writer_schema) = (None, schema);
        Ok(())
    }

    /// Commits the rows together with the schema changes.
    pub(super) async fn commit_with_schema(&mut self, env: &Environment) -> Result<(), SqlError> {
        let changes = self.schema_changes.as_mut().expect("the caller has checked");
        let prepared = match changes.unfinished {
            0 => env.process.interrupt.interruptible(changes.ddl.prepare_commit(&mut self.rows.txn)).await,
            _ => Ok(Err(tidewater_ddl::DdlError::Cancelled)),
        };
        if let Err(error) = prepared.map_err(from_exec).and_then(|prepared| prepared.map_err(from_ddl)) {
            self.rollback().await;
            return Err(error);
        }
        let committed = self.commit(&env.db, &env.process).await;
        committed.map_err(|error| self.reported(error.into(), &env.vars.hot.time_zone))?;
        if let Some(changes) = self.schema_changes.take() {
            changes.ddl.finish().await;
        }
        Ok(())
    }
}

impl TransactionState {
    /// Whether DDL is part of the transaction, so that no statement may commit it implicitly.
    #[inline]
    pub(crate) fn keeps_ddl(&self, env: &Environment) -> bool {
        (env.vars.hot.transactional_ddl && (self.explicit || !env.vars.hot.autocommit))
            || self.schema_changes().is_some()
    }

    #[inline]
    pub(crate) fn schema_changes(&self) -> Option<&SchemaTransaction> {
        Some(&self.current.as_deref()?.schema_changes.as_ref()?.ddl)
    }

    pub(crate) fn schema_changes_mut(&mut self) -> Option<&mut SchemaTransaction> {
        Some(&mut self.current.as_deref_mut()?.schema_changes.as_mut()?.ddl)
    }

    /// Returns `schema` with the changes of the open transaction.
    #[inline]
    pub(crate) fn with_changes(&self, schema: Arc<InfoSchema>) -> Arc<InfoSchema> {
        match &self.current {
            Some(open) => open.with_changes(schema),
            None => schema,
        }
    }

    /// Leaves out the table versions that only this transaction has. They need no further lock.
    #[inline]
    pub(crate) fn shared_tables<'s>(&self, mut tables: Vec<TableUse<'s>>) -> Vec<TableUse<'s>> {
        if let Some(changes) = self.schema_changes() {
            tables.retain(|(table, _)| !changes.schema().contains(table.id));
        }
        tables
    }

    /// The implicit commit of a statement that cannot be part of a transaction.
    pub(crate) async fn commit(&mut self, env: &Environment) -> Result<(), SqlError> {
        if self.keeps_ddl(env) {
            self.require_no_branch()?;
            return Err(commits_implicitly());
        }
        self.commit_explicitly(env).await
    }

    /// The implicit commit of BEGIN and its like, which have no lasting effect themselves.
    pub(crate) async fn commit_for(&mut self, env: &Environment, statement: &str) -> Result<(), SqlError> {
        self.check_may_end(env, statement)?;
        self.commit_explicitly(env).await
    }

    pub(crate) fn check_may_end(&self, env: &Environment, statement: &str) -> Result<(), SqlError> {
        if self.keeps_ddl(env) && self.current.as_ref().is_some_and(|open| open.has_changes()) {
            self.require_no_branch()?;
            let what = format!("The implicit commit of {statement}");
            return Err(not_transactional(&what, "run COMMIT or ROLLBACK first"));
        }
        Ok(())
    }

    /// Commits before a statement that does so in MySQL, unless the statement becomes part of the transaction.
    pub(crate) async fn commit_before(
        &mut self,
        env: &Environment,
        statement: &Statement,
    ) -> Result<(), SqlError> {
        if matches!(statement, Statement::Begin(_)) {
            return self.commit_for(env, "BEGIN").await;
        }
        if !self.keeps_ddl(env) {
            self.commit_explicitly(env).await?;
            self.next = NextTransaction::default();
            return Ok(());
        }
        self.require_no_branch()?;
        check_transactional(&env.names(), statement, &|database, table| {
            self.temporary.find(database, table).is_some()
        })
    }

    /// Begins a DDL statement. [`Self::end_ddl`] must follow.
    pub(crate) async fn begin_ddl(&mut self, env: &Environment) -> Result<Checkpoint, SqlError> {
        self.refuse_writes_in_stale_read()?;
        // Even a standalone server can return to release 0.1.1, which does not know the journal.
        if self.schema_changes().is_none() || env.db.may_have_older_nodes() {
            on_heap(|| crate::upgrade::require_finalized(&env.db, "Transactions with DDL")).await?;
        }
        if !env.db.services.variables.metadata_locks() {
            return Err(not_transactional("DDL without metadata locks", "turn tidb_enable_metadata_lock on"));
        }
        if self.table_locks.locked_tables().is_some() {
            return Err(not_transactional("DDL under LOCK TABLES", "run UNLOCK TABLES first"));
        }
        let open = self.open(env).await?;
        if open.read_only {
            return Err(SqlError::with(ErrorCode::CantExecuteInReadOnlyTransaction, &[]));
        }
        if !open.is_pessimistic() {
            return Err(not_transactional("DDL with optimistic locking", "use BEGIN PESSIMISTIC"));
        }
        // `use_definitions` would conceal that rows were written under a lock that has been lost.
        if !open.has_unchanged_tables(&open.with_changes(open.locks.schema(env.db.schema()))) {
            return Err(tidb_error(8028, SCHEMA_CHANGED));
        }
        let changes = open.schema_changes.get_or_insert_with(|| SchemaChanges {
            ddl: Box::new(SchemaTransaction::new(env.db.ddl(), env.process.id, &open.rows.txn)),
            unfinished: 0,
            memory: env.process.memory.reservation(),
        });
        changes.unfinished += 1;
        changes.ddl.take_wanted();
        Ok(changes.ddl.checkpoint())
    }

    /// Ends a DDL statement, and undoes it if there is a checkpoint. Returns the tables that it lacked locks for.
    pub(crate) fn end_ddl(&mut self, env: &Environment, undo: Option<Checkpoint>) -> BTreeSet<TableId> {
        // A deadlock may have ended the transaction.
        let Some(open) = &mut self.current else { return BTreeSet::new() };
        if let Some(checkpoint) = undo {
            open.restore_schema(&env.db, checkpoint);
        }
        let Some(changes) = &mut open.schema_changes else { return BTreeSet::new() };
        changes.unfinished -= 1;
        changes.ddl.take_wanted()
    }

    /// Locks tables for DDL until the transaction ends. A deadlock ends it at once.
    pub(crate) async fn lock_for_ddl(
        &mut self,
        env: &Environment,
        tables: &BTreeSet<TableId>,
    ) -> Result<(), SqlError> {
        let mut names = Tables::new();
        add_tables(&mut names, &env.db.schema(), tables.iter().copied(), Mode::Write);
        // LOCK TABLES comes first, because its holder would wait for the metadata lock.
        self.claim(env, &names).await?;
        let changes = self.schema_changes_mut().expect("a DDL statement has begun");
        let locked = lock_waiter(env).lock_for_ddl(changes, tables).await;
        self.end_after_deadlock(env, locked).await?;
        self.writing()?.read_newest(&env.db).await
    }

    /// Applies a job of the current DDL statement.
    pub(crate) async fn run_job(&mut self, env: &Environment, job: Job) -> Result<Job, SqlError> {
        if matches!(job.kind, JobKind::CreateTable { .. } | JobKind::CreateView { .. }) {
            let name = (job.schema_name.as_str().into(), job.table_name.as_str().into());
            self.claim(env, &Tables::from([(name, Mode::Write)])).await?;
        }
        let open = self.writing()?;
        let changes = open.schema_changes.as_mut().expect("a DDL statement has begun");
        let running = changes.ddl.run(job, &open.rows.txn);
        let job = env.process.interrupt.interruptible(running).await.map_err(from_exec)?.map_err(from_ddl)?;
        changes.memory.resize(changes.ddl.memory_bytes()).map_err(from_exec)?;
        let changed = changes.ddl.schema().ids();
        open.use_definitions(&env.db, changed);
        if matches!(job.kind, JobKind::RebuildTable { .. }) {
            open.read_newest(&env.db).await?;
        }
        Ok(job)
    }

    /// Waits for other sessions' LOCK TABLES and FLUSH TABLES WITH READ LOCK, and keeps later ones waiting.
    async fn claim(&mut self, env: &Environment, tables: &Tables) -> Result<(), SqlError> {
        let entered = self.enter_tables(env, tables).await;
        let claim = self.end_after_deadlock(env, entered).await?;
        self.writing()?.claims.extend(claim);
        Ok(())
    }

    async fn end_after_deadlock<T>(
        &mut self,
        env: &Environment,
        result: Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        if result.as_ref().is_err_and(|error| error.is(ErrorCode::LockDeadlock)) {
            self.rollback(env).await;
        }
        result
    }
}
