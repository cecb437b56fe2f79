//! From a statement to the code that runs it.

use std::sync::Arc;

use tidewater_accounts::{Rights, StatementKind};
use tidewater_checks as checks;
use tidewater_parser::ast::{
    AlterDatabase, AlterTable, BinlogCommand, ColumnarCommand, Command, Flush, FlushTarget, HandlerStatement,
    Kill, MaintainTable, ReplicaAction, Show, ShowFilter, ShowImport, ShowKind, Statement, Tuning,
};
use tidewater_statement::{ResultTable, StatementContext};
use tidewater_sysviews as sysviews;
use tidewater_tuning::{PlanInput, TraceFormat};
use tidewater_txn::TxnOptions;
use tidewater_types::{Datum, ErrorCode, SqlError, on_heap};

use super::{Session, analyze, schema};
use crate::context::Arguments;
use crate::error::{from_txn, sql_error, unsupported};
use crate::extensions::binlog;
use crate::extensions::{CommandHandler, Effect, resource_groups};
use crate::infile::{Destination, LocalInfile};
use crate::metadata_locks::{confirm_lease, uses_definitions};
use crate::processes::KillTarget;
use crate::programs::ProgramSession;
use crate::query_end::QueryEnd;
use crate::result::{OkResult, RecordSet, StatementResult};
use crate::statements::{accounts, set, transactions};
use crate::{dml, load_data, lost_locks, missed_settings, programs, table_locks};

impl Session {
    pub(super) async fn dispatch(
        &mut self,
        statement: &Statement,
        sql: &Arc<str>,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        if !missed_settings::is_current(&self.env) {
            Box::pin(lost_locks::confirm(&self.env, &self.transaction.table_locks)).await?;
            if uses_definitions(statement) {
                Box::pin(confirm_lease(&self.env, &self.transaction)).await?;
            }
        }
        if matches!(statement, Statement::Show(_) | Statement::Admin(_) | Statement::Flush(_)) {
            let command = Box::new(Command::Statement(statement.clone()));
            if let Some((handler, effect)) = self.env.db.extensions.handler(&command) {
                return on_heap(|| self.run_extension(&*handler, effect, &command, arguments)).await;
            }
        }
        if !self.env.internal {
            self.guard(statement).await?;
        }
        let Self { env, transaction, .. } = self;
        if env.db.binlog().is_enabled() && binlog::reads_gtids(statement, sql) {
            on_heap(|| binlog::synchronize(env, transaction)).await?;
        }
        if statement.commits_implicitly() {
            on_heap(|| transaction.commit_before(env, statement)).await?;
        }
        if let Some(open) = transaction.with_omitted_values().filter(|_| may_read_without_plan(statement)) {
            open.load_omitted_values(None).await?;
        }
        env.statement.arguments =
            if statement.is_plannable() { Vec::new() } else { arguments.values.clone() };
        let ok = match statement {
            Statement::Query(_) => return on_heap(|| self.run_query(statement, Some(sql), arguments)).await,
            Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) => {
                env.statement.execution.text = (!env.internal).then(|| Arc::clone(sql));
                on_heap(|| dml::run(self, statement, arguments)).await
            }
            Statement::LoadData(load) => return on_heap(|| load_data::run(self, load)).await,
            Statement::Handler(handler) => return on_heap(|| self.run_handler(handler)).await,
            Statement::Call(call) => return on_heap(|| programs::run_call(self, call, &arguments)).await,
            Statement::Signal(signal) => on_heap(|| programs::run_signal(self, signal)).await,
            Statement::GetDiagnostics(get) => on_heap(|| programs::get_diagnostics(self, get)).await,
            Statement::Do(exprs) => {
                on_heap(|| self.run_do(exprs)).await?;
                Ok(self.env.ok())
            }
            Statement::SetRole(selection) => accounts::set_role(env, selection),
            Statement::Set(items) => on_heap(|| set::run_set(self, items, arguments.key)).await,
            Statement::SetTransaction(set) => {
                on_heap(|| set::run_set_transaction(env, transaction, set)).await
            }
            Statement::Use(name) => {
                on_heap(|| self.with_current_names(|session| session.env.run_use(name))).await
            }
            Statement::Begin(begin) => on_heap(|| transactions::run_begin(self, begin)).await,
            Statement::Commit(completion) => on_heap(|| transactions::run_commit(self, *completion)).await,
            Statement::Rollback(completion) => {
                on_heap(|| transactions::run_rollback(self, *completion)).await
            }
            Statement::Savepoint(name) => {
                let level = self.programs.savepoint_level();
                on_heap(|| transactions::run_savepoint(env, transaction, level, name)).await
            }
            Statement::RollbackToSavepoint(name) => {
                let level = self.programs.savepoint_level();
                on_heap(|| transactions::run_rollback_to(env, transaction, level, name)).await
            }
            Statement::ReleaseSavepoint(name) => {
                transactions::run_release(env, transaction, self.programs.savepoint_level(), name)
            }
            Statement::LockTables(lock) => on_heap(|| table_locks::lock_tables(self, lock)).await,
            Statement::UnlockTables => on_heap(|| transaction.unlock_tables(env)).await,
            Statement::Prepare(prepare) => {
                on_heap(|| self.with_current_names(|session| session.run_prepare(prepare))).await
            }
            Statement::Execute(_) => unreachable!("the statement that it names is run in its place"),
            Statement::Deallocate(name) => self.run_deallocate(name),
            Statement::Kill(kill) => on_heap(|| self.run_kill(kill)).await,
            Statement::Flush(flush) => on_heap(|| self.run_flush(flush)).await,
            Statement::Shutdown => {
                env.privileges().check_global(Rights::SHUTDOWN, "SHUTDOWN").and(Err(unsupported("SHUTDOWN")))
            }
            // MySQL: a comment is a statement that does nothing.
            Statement::Empty if sql.contains(['/', '#', '-']) => Ok(env.ok()),
            Statement::Empty => Err(sql_error(ErrorCode::EmptyQuery, "Query was empty")),
            _ => return on_heap(|| self.delegate(statement, sql, arguments)).await,
        };
        ok.map(StatementResult::Ok)
    }

    /// Runs a statement that another crate implements.
    async fn delegate(
        &mut self,
        statement: &Statement,
        sql: &str,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        let cx = &self.transaction.context_of(&mut self.env, statement).await?;
        // A stored or temporary table can have the name of a log table.
        if let Statement::TruncateTable(table) = statement
            && let database = cx.database_name(table.schema.as_deref())?
            && self
                .transaction
                .newest_schema(&self.env)
                .table(&database, &table.name)
                .is_some_and(|found| found.is_virtual())
            && let Some(done) =
                sysviews::truncate_recorded(&self.env.db.recorders, &cx.privileges, &database, &table.name)
        {
            return done.map(|()| StatementResult::Ok(self.env.ok()));
        }
        let no_rows = |()| None;
        let table = match statement {
            Statement::CreateUser(_)
            | Statement::AlterUser(_)
            | Statement::DropUser(_)
            | Statement::RenameUser(_)
            | Statement::Grant(_)
            | Statement::Revoke(_)
            | Statement::SetPassword(_)
            | Statement::CreateRole(_)
            | Statement::GrantRole(_)
            | Statement::RevokeRole(_)
            | Statement::SetDefaultRole(_) => on_heap(|| accounts::run(&mut self.env, statement)).await,
            Statement::Show(show) => on_heap(|| self.show(cx, show)).await.map(Some),
            Statement::DescribeTable(describe) => {
                let kind = ShowKind::Columns { full: false, extended: false, table: describe.table.clone() };
                let show = Show { kind, filter: describe.column.clone().map(ShowFilter::Like) };
                on_heap(|| self.show(cx, &show)).await.map(Some)
            }
            Statement::Help(_) => Ok(Some(ResultTable::empty(&["name", "description", "example"]))),
            Statement::Explain(explain) => {
                on_heap(|| self.run_explain(explain, sql, arguments)).await.map(Some)
            }
            Statement::CreateBinding(create) => {
                on_heap(|| self.create_binding(cx, create)).await.map(no_rows)
            }
            Statement::DropBinding(drop) => on_heap(|| self.drop_binding(cx, drop)).await.map(no_rows),
            Statement::SetBinding(set) => on_heap(|| self.set_binding(cx, set)).await.map(no_rows),
            Statement::Tuning(tuning) => match tuning {
                Tuning::LoadReplay(file) => {
                    return LocalInfile::request(&self.env, file, Destination::Replay(Vec::new()));
                }
                tuning => on_heap(|| self.tune(cx, tuning)).await,
            },
            Statement::Analyze(tables) => on_heap(|| analyze::Host(&mut *self).analyze(cx, tables)).await,
            Statement::AlterStats(alter) => {
                on_heap(|| tidewater_analyze::alter_stats(cx, &self.env.db.stats, alter)).await.map(no_rows)
            }
            Statement::LoadStats(file) => {
                return LocalInfile::request(&self.env, file, Destination::Statistics(Vec::new()));
            }
            Statement::Admin(admin) => on_heap(|| self.admin(cx, admin)).await,
            Statement::MaintainTable(maintain) => on_heap(|| self.maintain(cx, maintain)).await.map(Some),
            Statement::SplitTable(split) => {
                let host = &mut schema::Host::new(self);
                on_heap(|| tidewater_schema::split_table(cx, host, split)).await.map(Some)
            }
            _ => {
                let alter = if let Statement::AlterTable(alter) = statement { Some(alter) } else { None };
                if let Some((maintain, names)) = alter.and_then(tidewater_schema::maintenance_of) {
                    on_heap(|| tidewater_schema::maintain_partitions(cx, maintain, names)).await.map(Some)
                } else if let Some(tables) = alter.and_then(tidewater_analyze::analysis_of) {
                    on_heap(|| analyze::Host(&mut *self).analyze(cx, &tables)).await
                } else {
                    return on_heap(|| schema::Host::new(self).define(cx, statement, sql))
                        .await
                        .map(StatementResult::Ok);
                }
            }
        };
        Ok(self.computed_result(table?))
    }

    async fn maintain(
        &mut self,
        cx: &StatementContext,
        maintain: &MaintainTable,
    ) -> Result<ResultTable, SqlError> {
        if self.transaction.schema_changes().is_some() {
            return Err(unsupported("CHECKSUM TABLE in a transaction that has run DDL"));
        }
        let schema = self.transaction.newest_schema(&self.env);
        // Between transactions, one that is never committed reads the rows of temporary tables.
        let mut reader = None;
        if self.transaction.current.is_none() && !self.transaction.temporary.is_empty() {
            let begun = self.env.db.client().begin(TxnOptions::default()).await;
            let mut txn = begun.map_err(|error| from_txn(&error))?;
            txn.borrow_rows(Arc::clone(&self.transaction.temporary.rows));
            reader = Some(txn);
        }
        let own = match &self.transaction.current {
            Some(open) => Some(&open.txn),
            None => reader.as_ref(),
        };
        let own = own.filter(|_| cx.past.is_none());
        tidewater_schema::internal::maintain_tables_in(cx, maintain, schema, own).await
    }

    pub(super) fn computed_result(&self, table: Option<ResultTable>) -> StatementResult {
        match table {
            Some(table) => {
                StatementResult::Rows(RecordSet::from_table(table).ending(QueryEnd::new(&self.env)))
            }
            None => StatementResult::Ok(self.env.ok()),
        }
    }

    /// Runs a command that an extension implements, under the restrictions of a statement with the same effect.
    async fn run_extension(
        &mut self,
        handler: &dyn CommandHandler,
        effect: Effect,
        command: &Command,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        let equivalent = match effect {
            Effect::Read => Statement::Do(Vec::new()),
            Effect::Commit | Effect::Write => Statement::Flush(Flush { what: Vec::new() }),
        };
        if !self.env.internal {
            self.guard(&equivalent).await?;
            if effect == Effect::Write {
                checks::check_writable(self)?;
            }
        }
        if effect != Effect::Read {
            on_heap(|| self.transaction.commit(&self.env)).await?;
            self.transaction.next = Default::default();
        }
        self.env.statement.arguments = arguments.values;
        let statement = if let Command::Statement(statement) = command { statement } else { &equivalent };
        let cx = self.transaction.context_of(&mut self.env, statement).await?;
        let mut table = handler.run(&self.env.db, &cx, command).await?;
        if let (Command::Statement(Statement::Show(show)), Some(table)) = (command, &mut table) {
            match &show.filter {
                Some(ShowFilter::Where(condition)) => on_heap(|| self.filter(table, condition)).await?,
                filter => sysviews::filter_like(table, filter.as_ref()),
            }
        }
        if let (Command::ShowImport(ShowImport::Jobs(Some(condition))), Some(table)) = (command, &mut table) {
            on_heap(|| self.filter(table, condition)).await?;
        }
        Ok(self.computed_result(table))
    }

    /// Runs a statement on columnar replicas under the restrictions of any other ALTER.
    pub(super) async fn run_columnar(&mut self, command: &ColumnarCommand) -> Result<OkResult, SqlError> {
        let equivalent = match command {
            ColumnarCommand::SetTable(table, _) | ColumnarCommand::Compact(table, _) => {
                Statement::AlterTable(AlterTable { table: table.clone(), actions: Vec::new() })
            }
            ColumnarCommand::SetDatabase(name, _) => {
                Statement::AlterDatabase(AlterDatabase { name: name.clone(), options: Vec::new() })
            }
            _ => return Err(unsupported("this command")),
        };
        self.guard(&equivalent).await?;
        on_heap(|| self.transaction.commit(&self.env)).await?;
        let cx = self.env.context(&self.transaction);
        let outcome = tidewater_schema::run_columnar(&cx, &schema::Host::new(self), command).await?;
        Ok(OkResult { info: outcome.info, ..self.env.ok() })
    }

    /// Runs a command that is not a [`Statement`].
    pub(super) async fn run_diagnostic(
        &mut self,
        command: &Command,
        sql: &str,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        if let Some((handler, effect)) = self.env.db.extensions.handler(command) {
            return on_heap(|| self.run_extension(&*handler, effect, command, arguments)).await;
        }
        on_heap(|| resource_groups::admit_command(&self.env, command, sql)).await?;
        if let Command::Import(import) = command {
            let equivalent = match import.is_preview() {
                true => Statement::Do(Vec::new()),
                false => {
                    Statement::AlterTable(AlterTable { table: import.table.clone(), actions: Vec::new() })
                }
            };
            self.guard(&equivalent).await?;
            return on_heap(|| super::import::begin(self, import)).await;
        }
        if let Command::MaterializedView(command) = command {
            self.guard(&super::materialized_views::equivalent(command)).await?;
            let table = on_heap(|| super::materialized_views::run(self, command, sql)).await?;
            if table.is_none() {
                schema::Host::new(self).await_other_nodes().await?;
            }
            return Ok(self.computed_result(table));
        }
        // The same limits apply as to any statement that uses no table. TRACE is checked as its statement.
        if !matches!(command, Command::Trace { .. }) {
            self.guard(&Statement::Do(Vec::new())).await?;
        }
        let cx = &self.env.context_with(self.env.eval_context(&self.transaction));
        let table = match (command, self.recorder()) {
            (Command::Trace { format, statement, text }, _) => {
                let (format, sql) =
                    (TraceFormat::named(format.as_deref())?, sql.get(text.clone()).unwrap_or(sql));
                on_heap(|| self.trace(format, statement, sql, arguments)).await?
            }
            (Command::Xa(command), _) => {
                match on_heap(|| self.transaction.run_xa(&self.env, command)).await? {
                    Some(table) => table,
                    None => return Ok(StatementResult::Ok(self.env.ok())),
                }
            }
            (Command::Flashback(command), _) => {
                self.guard(&Statement::AlterDatabase(AlterDatabase { name: None, options: Vec::new() }))
                    .await?;
                on_heap(|| self.transaction.commit(&self.env)).await?;
                tidewater_schema::flashback(cx, &mut schema::Host::new(self), command, sql).await?;
                return Ok(StatementResult::Ok(self.env.ok()));
            }
            (Command::Branch(command), _) => {
                if !super::branch::is_diff(command) {
                    self.guard(&Statement::AlterDatabase(AlterDatabase { name: None, options: Vec::new() }))
                        .await?;
                }
                self.env.statement.arguments = arguments.values;
                let table = on_heap(|| super::branch::run(self, cx, command, sql)).await?;
                return Ok(self.computed_result(table));
            }
            (Command::Recommend(request), _) => {
                let input = PlanInput::new(self, &cx.eval, &[]);
                on_heap(|| tidewater_advisor::recommend(cx, &input, request)).await?
            }
            // Without the replica extension there is no channel.
            (Command::Replica(command), _)
                if matches!(command.action, ReplicaAction::ShowStatus | ReplicaAction::ShowSlaveStatus) =>
            {
                ResultTable::empty(&["Slave_IO_State", "Master_Host", "Master_User"])
            }
            (Command::ShowSlow(show), _) => {
                let source = sysviews::Source::new(&self.env.db.views, cx, self.env.db.schema());
                on_heap(|| sysviews::show_slow(&source, show)).await?
            }
            (Command::ShowImport(show), _) => self.import_reports.get_or_insert_default().show(show)?,
            (Command::ShowProfile(show), Some(recorder)) => sysviews::show_profile(recorder, show),
            (Command::Binlog(BinlogCommand::PurgeBefore(time)), _) => {
                self.env.statement.arguments = arguments.values;
                let (time, _) = on_heap(|| self.evaluate(time, None)).await?;
                self.env.db.binlog().purge_before(cx, time).await?;
                return Ok(StatementResult::Ok(self.env.ok()));
            }
            _ => return Err(unsupported("this command")),
        };
        Ok(StatementResult::Rows(RecordSet::from_table(table).ending(QueryEnd::new(&self.env))))
    }

    /// Refuses a statement that the account's limits, a setting or the session's state forbid.
    async fn guard(&mut self, statement: &Statement) -> Result<(), SqlError> {
        // As in MySQL, a call of a stored program counts as one statement.
        if let Some(permit) = &self.permit
            && permit.limits_statements()
            && !self.programs.is_running()
        {
            let kind = if checks::writes(statement) { StatementKind::Write } else { StatementKind::Read };
            permit.count_statement(kind, self.env.db.options.clock.now_micros())?;
        }
        if self.env.is_password_expired && !checks::is_allowed_when_expired(&self.env.privileges(), statement)
        {
            return Err(SqlError::with(ErrorCode::MustChangePassword, &[]));
        }
        checks::internal::check_before_planning(self, statement)?;
        // As in MySQL, the definer of a function does not exempt its caller from `read_only`.
        if self.env.statement.host.is_some()
            && self.env.db.services.variables.writes().is_some()
            && checks::writes(statement)
            && !checks::internal::writes_only_temporary(self, statement)
        {
            self.program_state().swap_account_with_host();
            let checked = checks::check_writable(self);
            self.program_state().swap_account_with_host();
            checked?;
        }
        checks::check_state(self, statement)?;
        self.transaction.check_locked_tables(&self.env, statement)
    }

    async fn run_handler(&mut self, handler: &HandlerStatement) -> Result<StatementResult, SqlError> {
        let schema = self.transaction.newest_schema(&self.env);
        self.handlers.close_outdated(&schema);
        match handler {
            HandlerStatement::Open(name, alias) => {
                self.handlers.open(&self.env.names(), &schema, name, alias.as_ref())?
            }
            HandlerStatement::Close(name) => self.handlers.close(name)?,
            HandlerStatement::Read(_) if self.transaction.named_snapshot.is_some() => {
                return Err(unsupported("HANDLER READ while tidb_snapshot is set"));
            }
            HandlerStatement::Read(read) => {
                let reading = self.handlers.begin_read(self, read)?;
                let (query, values) = reading.query(self).await?;
                let context = self.env.statement(&self.transaction, values);
                let rows = self
                    .run_by_newest_schema(&context, |session, context| {
                        session.plan_statement(&query, context)
                    })
                    .await?;
                let memory = self.env.process.statement_memory.reservation();
                let rows = self.handlers.finish_read(reading, rows, memory).await?;
                return Ok(StatementResult::Rows(rows.ending(QueryEnd::new(&self.env))));
            }
        }
        Ok(StatementResult::Ok(self.env.ok()))
    }

    async fn run_kill(&mut self, kill: &Kill) -> Result<OkResult, SqlError> {
        let (value, _) = self.evaluate(&kill.id, None).await?;
        let id = match value {
            Datum::Int(id) => u64::try_from(id).unwrap_or(0),
            Datum::UInt(id) => id,
            value => tidewater_statement::datum_text(&value).parse().unwrap_or(0),
        };
        let target = if kill.query { KillTarget::Query } else { KillTarget::Connection };
        self.kill_process(id, target).await?;
        Ok(self.env.ok())
    }

    async fn run_flush(&mut self, flush: &Flush) -> Result<OkResult, SqlError> {
        for what in &flush.what {
            match what {
                FlushTarget::Other(option) => {
                    accounts::flush(&self.env, option).await?;
                    let db = &self.env.db;
                    if db.binlog().is_enabled() && matches!(option.as_str(), "LOGS" | "BINARY LOGS") {
                        db.binlog().rotate().await?;
                    }
                    match option.as_str() {
                        "STATUS" => db.recorders.flush_status(db.processes.count() as u64),
                        "LOGS" | "SLOW LOGS" | "GENERAL LOGS" => db.recorders.flush_logs().await,
                        "TIDB PLUGINS" => {
                            return Err(unsupported(
                                "FLUSH TIDB PLUGINS after other options or in a stored program",
                            ));
                        }
                        _ => {}
                    }
                }
                FlushTarget::Tables { tables, read_lock: true } => {
                    table_locks::take_read_lock(self, tables).await?
                }
                FlushTarget::Tables { .. } => {}
            }
        }
        Ok(self.env.ok())
    }
}

/// Whether a statement may use the transaction's rows other than through `plan_and_lock`.
fn may_read_without_plan(statement: &Statement) -> bool {
    !statement.is_plannable()
        && !matches!(
            statement,
            Statement::Set(_)
                | Statement::Commit(_)
                | Statement::Rollback(_)
                | Statement::Savepoint(_)
                | Statement::RollbackToSavepoint(_)
                | Statement::ReleaseSavepoint(_)
        )
}
