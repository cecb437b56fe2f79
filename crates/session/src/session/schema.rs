//! The session's part in schema statements.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_analyze::internal::follow_schema_change;
use tidewater_catalog::{Definer, InfoSchema, Job, ProgramInfo, TableInfo};
use tidewater_codec::{DbId, StartTs};
use tidewater_ddl::JobOptions;
use tidewater_ddl::internal::{DefinitionLock, SchemaTransaction};
use tidewater_locks::internal::{changed_tables, no_table};
use tidewater_locks::{Admission, Claim, LockWaiter, Mode, SessionLocks, Tables, tables_of};
use tidewater_parser::ast::{Expr, Statement};
use tidewater_schema::{Fill, Outcome, SchemaHost, TableLock, TableRegions, TemporaryChange};
use tidewater_statement::error::{SCHEMA_CHANGED, from_ddl, from_exec, from_plan, tidb_error};
use tidewater_statement::{Planned, StatementContext};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, SqlMode, Warning, on_heap};

use super::definition_locks::{self, table_ids};
use crate::context::Arguments;
use crate::database::{Database, TableSplit};
use crate::environment::Environment;
use crate::programs::row_column;
use crate::result::{OkResult, StatusFlags};
use crate::session::Session;
use crate::table_locks::{add_tables, lock_wait_timeout, lock_waiter};
use crate::write_fence::WritePermit;

pub(crate) struct Host<'a> {
    pub(crate) session: &'a mut Session,
    /// Whether a claim outlasts its job. It must not if the statement waits for other sessions that write, as that of
    /// a materialized view does: they would queue behind a table lock that waits for the claim.
    keeps_claim: bool,
    /// The tables of the last job. No LOCK TABLES is granted before the statement's next job on them.
    claim: Option<(Tables, Claim)>,
    /// Whether the session's table lock was taken by this statement, and so must not outlast it.
    owns_table_lock: bool,
    definitions: Option<DefinitionLock>,
    /// Taken for the first job, so that `read_only` does not stop a statement halfway.
    permit: Option<WritePermit>,
}

impl Database {
    /// Waits for another session's FLUSH TABLES WITH READ LOCK, and keeps later ones waiting until the result is
    /// dropped. It is for a command that submits DDL jobs without its session.
    #[doc(hidden)]
    pub async fn claim_schema(&self, cx: &StatementContext) -> Result<Option<Claim>, SqlError> {
        let (locks, connection, wanted) = (&self.locks, cx.connection_id(), no_table());
        // A session that holds table locks never waits for others, which may be waiting for it.
        if cx.internal || locks.table_locks().iter().any(|lock| lock.connection == connection) {
            return Ok(None);
        }
        let admission = SessionLocks::default().try_enter(locks, connection, &wanted, &[], None)?;
        let waiter = LockWaiter::new(locks, connection, &cx.interrupt, cx.lock_wait_timeout());
        match admission {
            Admission::Entered(claim) => Ok(claim),
            Admission::Blocked(blocked) => waiter.enter(blocked).await,
        }
    }
}

impl<'a> Host<'a> {
    pub(crate) fn new(session: &'a mut Session) -> Self {
        Self {
            session,
            keeps_claim: false,
            claim: None,
            owns_table_lock: false,
            definitions: None,
            permit: None,
        }
    }

    pub(crate) async fn define(
        mut self,
        cx: &StatementContext,
        statement: &Statement,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        self.keeps_claim = true;
        match statement {
            Statement::CreateTable(_) => self.session.transaction.refuse_writes_in_stale_read()?,
            // Other sessions could not read a view over this session's registered tables.
            Statement::CreateView(_) => self.session.env.statement.execution.files = Some(Box::default()),
            Statement::CreateProgram(program) | Statement::AlterProgram(program) => {
                tidewater_checks::check_program(self.session, program)?
            }
            _ => {}
        }
        let Outcome { affected_rows, last_insert_id, info, dropped_current_database, .. } = loop {
            let outcome = match statement.commits_implicitly()
                && self.session.transaction.keeps_ddl(&self.session.env)
            {
                true => on_heap(|| self.define_in_transaction(cx, statement, sql)).await,
                false => tidewater_schema::define(cx, &mut self, statement, sql).await,
            };
            // The query of a new table is planned before anything is created.
            let reads_files = outcome.is_err() && matches!(statement, Statement::CreateTable(_));
            if !reads_files
                || !crate::files::examine_wanted(&mut self.session.env, &self.session.transaction).await?
            {
                break outcome?;
            }
        };
        if statement.commits_implicitly() && self.session.transaction.schema_changes().is_none() {
            self.await_other_nodes().await?;
        }
        let env = &mut self.session.env;
        if matches!(statement, Statement::DropDatabase(_)) {
            env.statement.execution.status |= StatusFlags::DB_DROPPED;
        }
        if dropped_current_database {
            env.current_db = None;
            env.tracker.mark_schema();
            env.process.update(|info| info.db = None);
        }
        // The default database of a stored program is not the session's.
        if !self.session.programs.is_running() {
            follow_database_collation(env, statement, dropped_current_database);
        }
        Ok(OkResult { affected_rows, last_insert_id, info, ..env.ok() })
    }

    /// A statement with `IF [NOT] EXISTS` runs no job if another statement has made its change. It must still not
    /// return before every node has loaded that change.
    pub(crate) async fn await_other_nodes(&mut self) -> Result<(), SqlError> {
        let env = &self.session.env;
        if env.statement.execution.has_committed_job || !env.db.ddl().is_one_of_several() {
            return Ok(());
        }
        let loaded = Box::pin(env.db.ddl().wait_for_peers());
        env.process.interrupt.interruptible(loaded).await.map_err(from_exec)?.map_err(from_ddl)
    }

    /// Runs a statement atomically. Whenever it needs another table, it is undone and run again under that lock.
    async fn define_in_transaction(
        &mut self,
        cx: &StatementContext,
        statement: &Statement,
        sql: &str,
    ) -> Result<Outcome, SqlError> {
        let (mut cx, warnings) = (cx.clone(), cx.eval.warnings.count());
        loop {
            let checkpoint = self.session.transaction.begin_ddl(&self.session.env).await?;
            cx.private_schema =
                self.session.transaction.schema_changes().map(|changes| Arc::clone(changes.schema()));
            let outcome = tidewater_schema::define(&cx, self, statement, sql).await;
            let wanted =
                self.session.transaction.end_ddl(&self.session.env, outcome.is_err().then_some(checkpoint));
            if outcome.is_ok() || wanted.is_empty() {
                return outcome;
            }
            cx.eval.warnings.rewind(warnings);
            self.session.transaction.lock_for_ddl(&self.session.env, &wanted).await?;
        }
    }
}

impl Drop for Host<'_> {
    fn drop(&mut self) {
        self.unlock_table();
    }
}

#[async_trait]
impl SchemaHost for Host<'_> {
    fn schema(&self) -> Arc<InfoSchema> {
        self.session.transaction.newest_schema(&self.session.env)
    }

    fn temporary_table(&self, database: &str, table: &str) -> Option<Arc<TableInfo>> {
        self.session.transaction.temporary.find(database, table).cloned()
    }

    fn change_temporary(&mut self, change: TemporaryChange<'_>) {
        self.session.transaction.change_temporary(change);
    }

    fn last_temporary_id(&self, database: DbId, table: &TableInfo) -> u64 {
        let kind = tidewater_table::AutoIdKind::of_column(table);
        self.session.transaction.counter(&self.session.env, database, table, kind).last_used()
    }

    async fn run_job(&mut self, job: Job, options: JobOptions<'_>) -> Result<Job, SqlError> {
        let session = &mut *self.session;
        if let Some(changes) = session.transaction.schema_changes() {
            // The failed statement is undone as a whole.
            if options.is_undo {
                return Ok(job);
            }
            changes.require(options.later_tables.iter().copied()).map_err(from_ddl)?;
            return on_heap(|| session.transaction.run_job(&session.env, job)).await;
        }
        if session.transaction.metadata_locks().is_some() {
            // The job would wait for this session's own transaction.
            on_heap(|| session.transaction.commit(&session.env)).await?;
        }
        let mut tables = changed_tables(&session.env.db.schema(), &job);
        add_tables(&mut tables, &session.env.db.schema(), options.later_tables.iter().copied(), Mode::Write);
        // A job on a database or routine waits for FLUSH TABLES WITH READ LOCK, unless the session holds table locks.
        if tables.is_empty() && session.transaction.table_locks.is_empty() {
            tables = no_table();
        }
        // A claim on another table ends first, because one LOCK TABLES may want both.
        self.claim.take_if(|(claimed, _)| !tables.iter().all(|(name, mode)| claimed.get(name) >= Some(mode)));
        // The wait obeys KILL and `lock_wait_timeout`, neither of which may stop an undo.
        if self.claim.is_none() && !options.is_undo {
            let claim = session.transaction.enter_tables(&session.env, &tables).await?;
            self.claim = claim.map(|claim| (tables, claim));
        }
        if self.permit.is_none() && !options.is_undo {
            self.permit = Some(WritePermit::take(&session.env).await?);
        }
        let _claim = if self.keeps_claim { None } else { self.claim.take() };
        session.env.process.release_query_locks();
        // The first job is refused if its table has changed, but a later one relies on the lock.
        if let Some(lock) = self.definitions.as_ref().filter(|_| !options.is_undo)
            && session.env.statement.execution.has_committed_job
        {
            definition_locks::confirm(lock).await?;
        }
        if !self.owns_table_lock {
            let Session { env, transaction, .. } = &mut *session;
            transaction.table_locks.follow_renames(&env.db.locks, env.process.id, &job).await?;
        }
        let mut options = options;
        options.precondition = session.env.checkpoint.as_ref().map(|at| (at.key.clone(), at.before.clone()));
        let before = session.env.db.schema();
        let job = lock_waiter(&session.env).run_job(job, options).await?;
        session.env.statement.execution.has_committed_job = true;
        let db = &session.env.db;
        // The change is committed, so this cannot fail the statement.
        if let Err(error) = follow_schema_change(&db.services, &db.stats, &before, &job).await {
            let message = format!("The declarations of extended statistics were not kept: {}", error.message);
            session.env.statement.warnings.push(Warning::new(ErrorCode::UnknownError, message));
        }
        Ok(job)
    }

    fn schema_changes(&mut self) -> Option<&mut SchemaTransaction> {
        self.session.transaction.schema_changes_mut()
    }

    async fn wait_for_background_job(&self, table: &TableInfo) -> Result<(), SqlError> {
        if let Some(changes) = self.session.transaction.schema_changes() {
            return changes.require([table.id]).map_err(from_ddl);
        }
        lock_waiter(&self.session.env).for_background_job(table).await
    }

    async fn lock_definitions(
        &mut self,
        changed: &[Arc<TableInfo>],
        related: &[Arc<TableInfo>],
    ) -> Result<(), SqlError> {
        let ids = table_ids(changed.iter().chain(related));
        if let Some(changes) = self.session.transaction.schema_changes() {
            return changes.require(ids).map_err(from_ddl);
        }
        if !ids.is_empty() && !self.definitions.as_ref().is_some_and(|lock| lock.covers(&ids)) {
            (self.definitions, self.claim) = (None, None);
            self.definitions =
                Some(on_heap(|| definition_locks::acquire(self.session, changed, related)).await?);
        }
        let schema = self.session.env.db.schema();
        let is_current = |old: &Arc<TableInfo>| {
            schema.table_by_id(old.id).is_some_and(|new| new.update_ts == old.update_ts)
        };
        match changed.iter().chain(related).all(is_current) {
            true => Ok(()),
            false => Err(SqlError::new(ErrorCode::InfoSchemaChanged, SCHEMA_CHANGED)),
        }
    }

    async fn follow_table_locks(&mut self, tables: &[Arc<TableInfo>]) -> Result<(), SqlError> {
        let Session { env, transaction, .. } = &mut *self.session;
        if env.internal || !transaction.table_locks.is_empty() || transaction.metadata_locks().is_some() {
            return Ok(());
        }
        let mut wanted = Tables::new();
        add_tables(&mut wanted, &env.db.schema(), tables.iter().map(|table| table.id), Mode::Write);
        let locks = env.db.locks.table_locks();
        if locks.iter().filter_map(|lock| lock.table.as_ref()).any(|name| wanted.contains_key(name)) {
            (self.definitions, self.claim) = (None, None);
            env.process.release_query_locks();
            transaction.table_locks.lock_tables(&lock_waiter(env), wanted.into()).await?;
            self.owns_table_lock = true;
        }
        Ok(())
    }

    async fn lock_table(&mut self, database: &str, table: &str) -> Result<TableLock, SqlError> {
        let name = (Arc::from(database), Arc::from(table));
        let Session { env, transaction, .. } = &mut *self.session;
        match transaction.table_locks.locked_tables() {
            Some(own) if own.get(&name) == Some(&Mode::Write) => return Ok(TableLock::AlreadyHeld),
            Some(_) => return Ok(TableLock::Unavailable),
            None => {}
        }
        // A lock also waits for the claims of its own session.
        self.claim = None;
        let tables = Tables::from([(name, Mode::Write)]);
        transaction.table_locks.lock_tables_for_ddl(&lock_waiter(env), tables.into()).await?;
        self.owns_table_lock = true;
        // A prepared XA transaction has no claim, but may still commit rows.
        on_heap(|| transaction.wait_for_prepared(env, lock_wait_timeout(env))).await?;
        Ok(TableLock::Acquired)
    }

    async fn has_kept_table_lock(&self) -> bool {
        on_heap(|| crate::lost_locks::has_table_lock(&self.session.env)).await
    }

    fn unlock_table(&mut self) {
        if std::mem::take(&mut self.owns_table_lock) {
            self.session.transaction.table_locks.unlock_tables();
        }
    }

    fn plan(&mut self, query: &Statement, mode: SqlMode) -> Result<Planned, SqlError> {
        let arguments = self.session.env.statement.arguments.clone();
        let mut context = self.session.env.statement(&self.session.transaction, arguments);
        context.eval.sql_mode = mode;
        let planned = self.session.plan_statement(query, &context)?.base;
        let Session { env, transaction, .. } = &mut *self.session;
        if transaction.schema_changes().is_some() {
            // A new view must still have its tables when the transaction commits, or replicas could not create it.
            let tables = transaction.shared_tables(tables_of(&planned, None));
            let locked = transaction.lock_set(env).acquire(&tables, || env.db.schema());
            locked.map_err(|_| tidb_error(8028, SCHEMA_CHANGED))?;
        }
        Ok(planned)
    }

    async fn fill(&mut self, insert: &Statement, target: Fill) -> Result<Outcome, SqlError> {
        // The INSERT would queue behind a table lock that waits for the claim.
        self.claim = None;
        let session = &mut *self.session;
        let commits = !matches!(target, Fill::Temporary) && session.transaction.schema_changes().is_none();
        let mut saved_mode = None;
        let kept_id = matches!(target, Fill::Copy { .. }).then_some(session.env.statement.last_insert_id);
        match target {
            Fill::Staged(..) if !commits => {}
            Fill::Staged(database, table) => session.transaction.metadata.staged = Some((database, table)),
            Fill::Copy { keeps_zeros: true } => {
                let mode = saved_mode.insert(session.env.vars.by_name("sql_mode").to_owned());
                session
                    .env
                    .vars
                    .set_known("sql_mode", format!("{mode},NO_AUTO_VALUE_ON_ZERO").trim_start_matches(','));
            }
            Fill::Copy { keeps_zeros: false } | Fill::Temporary => {}
        }
        let arguments = Arguments { values: session.env.statement.arguments.clone(), ..Arguments::default() };
        let mut filled = on_heap(|| crate::dml::run(session, insert, arguments)).await;
        session.env.statement.last_insert_id = kept_id.unwrap_or(session.env.statement.last_insert_id);
        if commits && filled.is_ok() {
            filled = on_heap(|| session.transaction.commit(&session.env)).await.and(filled);
        }
        session.transaction.metadata.staged = None;
        if let Some(mode) = saved_mode {
            session.env.vars.set_known("sql_mode", &mode);
        }
        if commits && filled.is_err() {
            session.transaction.rollback(&session.env).await;
        }
        filled.map(|ok| Outcome::new(ok.affected_rows, ok.last_insert_id, ok.info))
    }

    async fn evaluate(&mut self, expr: &Expr) -> Result<(Datum, FieldType), SqlError> {
        self.session.evaluate(expr, None).await
    }

    async fn first_value(&mut self, schema: &Arc<InfoSchema>, query: &Statement) -> Result<Datum, SqlError> {
        let session = &mut *self.session;
        let context = session.env.statement(&session.transaction, Vec::new());
        let plan = session
            .with_plan_context(schema, &context, false, |cx| {
                // The validation of a schema change does not depend on the session's choice of engines.
                let mut vars = cx.vars.clone();
                vars.engines_mut().reads_rows = true;
                vars.select_limit = u64::MAX;
                tidewater_planner::plan(query, &tidewater_planner::PlanContext { vars, ..*cx })
            })
            .map_err(|error| from_plan(&error))?;
        let services = &session.env.db.services;
        let snapshot = services.client.snapshot(StartTs(services.current_ts().await?));
        let builder = session.builder(&plan, snapshot, schema, &context);
        let mut operator = builder.build(&plan.root).map_err(from_exec)?;
        let found = tidewater_executor::collect(&mut *operator).await.map_err(from_exec)?;
        let first = found.iter().find(|chunk| chunk.num_rows() > 0);
        Ok(first.map_or(Datum::Null, |chunk| chunk.datum(0, 0, &plan.root.field_types()[0])))
    }

    async fn first_value_despite_kill(
        &mut self,
        schema: &Arc<InfoSchema>,
        query: &Statement,
    ) -> Result<Datum, SqlError> {
        // Nothing is committed yet, and no other session could read the rows.
        if self.session.transaction.schema_changes().is_some() {
            return self.first_value(schema, query).await;
        }
        let mut session = Box::new(self.session.env.db.internal_session()?);
        let mut host = Host::new(&mut session);
        host.first_value(schema, query).await
    }

    fn check_program(&mut self, program: &ProgramInfo, table: Option<&TableInfo>) -> Result<(), SqlError> {
        let compiled = self.session.programs.compile(&Arc::new(program.clone()), &self.session.env)?;
        let Some(table) = table else { return Ok(()) };
        compiled.body.variables.iter().try_for_each(|variable| row_column(table, variable).map(drop))
    }

    fn check_definer(&self, definer: &Definer) -> Result<(), SqlError> {
        tidewater_checks::definer_account(&self.session.env.db.accounts(), definer).map(drop)
    }

    async fn forget_routine_grants(&self, path: &[&str]) -> Result<(), SqlError> {
        crate::statements::accounts::forget_routines(&self.session.env, path).await
    }

    fn table_regions(&self) -> TableRegions {
        match self.session.env.db.options.split_tables {
            TableSplit::Never => TableRegions::Shared,
            TableSplit::Apart => TableRegions::Separate,
            TableSplit::Tiny => TableRegions::Tiny,
        }
    }
}

/// Updates `collation_database` after a statement that may have altered or dropped the default database.
fn follow_database_collation(env: &mut Environment, statement: &Statement, is_dropped: bool) {
    if is_dropped {
        let collation = env.vars.by_name("collation_server").to_owned();
        env.vars.set_known("collation_database", &collation);
    } else if let Statement::AlterDatabase(alter) = statement
        && let Some(current) = env.current_db.as_deref()
        && let Some(database) = env.db.schema().database(current)
        && alter.name.as_deref().is_none_or(|name| database.name.matches(name))
    {
        env.vars.set_known("collation_database", database.default_collation().name());
    }
}
