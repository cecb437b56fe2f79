//! The path that every statement takes, whether it is sent as text, prepared, or part of a stored program.
//!
//! ```text
//! parse ─► begin ─► admit ─► bindings, hints ─► dispatch ─► conclude ─┬─ OK or error ─────────► finish
//!                  (observers, memory)                                ├─ rows ─► the last row ─► finish
//!                                                                     └─ file ─► its last part ► finish
//! ```
//!
//! A [`RunningStatement`] travels along this path. Dropping it anywhere also finishes the statement.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_meter::{Destination, Trace, poll_start};
use tidewater_observe::{Origin, StatementKind};
use tidewater_parser::ast::{Command, Statement};
use tidewater_statement::internal::after_commit;
use tidewater_statement::{ResultTable, WarningList};
use tidewater_tuning::TraceFormat;
use tidewater_types::{ErrorCode, SqlError, on_heap};
use tokio::time::Instant;

use super::Session;
use crate::batch::Batch;
use crate::context::Arguments;
use crate::error::sql_error;
use crate::extensions::resource_groups;
use crate::files::OutputFormat;
use crate::prepared::{Parameter, Prepared};
use crate::programs::locked_tables::Caller;
use crate::result::StatementResult;
use crate::statement::keeps_diagnostics;
use crate::statement::{Execution, Request, RunningStatement, metered};

/// What a request asks for.
#[derive(Clone, Copy)]
pub(crate) enum Work<'a> {
    Statement(&'a Statement),
    /// Any command but [`Command::Statement`].
    Diagnostic(&'a Command),
    /// The request is invalid, but observers still see it.
    Refused(&'a SqlError),
}

impl<'a> From<&'a Command> for Work<'a> {
    fn from(command: &'a Command) -> Self {
        match command {
            Command::Statement(statement) => Self::Statement(statement),
            _ => Self::Diagnostic(command),
        }
    }
}

/// Whether a statement commits something, and is thus worth completing after its client has disconnected.
fn has_lasting_effect(statement: &Statement, commits_alone: bool, keeps_ddl: bool) -> bool {
    match statement {
        Statement::Insert(_) | Statement::Update(_) | Statement::Delete(_) | Statement::Call(_) => {
            commits_alone
        }
        Statement::LoadData(load) => commits_alone && !load.local,
        Statement::Commit(_) => true,
        // Their waits for locks would hold up other sessions.
        Statement::LockTables(_) | Statement::Flush(_) => false,
        _ => statement.commits_implicitly() && !keeps_ddl,
    }
}

impl Session {
    /// Runs the next statement of a batch; `None` when the batch is at its end. An error ends the batch.
    pub async fn next_result(&mut self, batch: &mut Batch) -> Option<Result<StatementResult, SqlError>> {
        // A KILL counts from here on: parsing a long text is a part of the statement.
        self.begin_command().await;
        if batch.position >= batch.text.len() {
            return None;
        }
        let meter = self.env.reset_meter();
        let is_metered = meter.is_some();
        let run = async {
            let received = if is_metered { poll_start() } else { Instant::now() };
            let is_first = batch.position == 0;
            let recognized = (!self.env.internal).then(|| batch.recognize_next(&self.plans, &self.env.vars));
            if let Some(known) = recognized.flatten() {
                let mut request = Request::received_at(
                    received,
                    known.sql.into(),
                    StatementKind::of_command(&known.command),
                );
                (request.fingerprint, request.parse_time) = (known.fingerprint, received.elapsed());
                let values =
                    known.values.into_iter().map(|(value, field_type)| Parameter { value, field_type });
                let (arguments, command) =
                    (Arguments { values: values.collect(), key: Some(known.key) }, known.command);
                return Some(self.run(request, (&*command).into(), arguments).await);
            }
            let Some((sql, parsed)) = batch.parse_next(&self.env.parser_options(), || self.env.is_strict())
            else {
                // As in MySQL, a query that consists of comments counts as an empty one.
                if is_first
                    && batch.text.iter().any(|byte| b"/#-".contains(byte))
                    && let Some(recorder) = &self.env.process.recorder
                {
                    recorder.count_command(StatementKind::EmptyQuery);
                }
                return None;
            };
            let mut request = Request::received_at(received, sql, StatementKind::Invalid);
            request.parse_time = received.elapsed();
            if let Ok(parsed) = &parsed {
                (request.kind, request.fingerprint) =
                    (StatementKind::of_command(&parsed.command), parsed.fingerprint);
            }
            let work = parsed.as_ref().map_or_else(Work::Refused, |parsed| (&parsed.command).into());
            Some(self.run(request, work, Arguments::default()).await)
        };
        let result = metered(meter, std::pin::pin!(run)).await;
        if matches!(result, Some(Err(_))) {
            batch.end();
        }
        result
    }

    /// Runs a prepared statement.
    pub async fn execute_prepared(
        &mut self,
        id: u32,
        params: Vec<Parameter>,
    ) -> Result<StatementResult, SqlError> {
        self.begin_command().await;
        let (prepared, mut arguments) = self.prepared.bind(id, params)?;
        arguments.values.iter_mut().for_each(|value| value.take_collation(prepared.literals.connection));
        let meter = self.env.reset_meter();
        let run = self.run_prepared(&prepared, Origin::Prepared, 0, arguments);
        metered(meter, std::pin::pin!(run)).await
    }

    async fn run_prepared(
        &mut self,
        prepared: &Prepared,
        origin: Origin,
        nesting_level: u32,
        arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        // Only the binary protocol enters here directly.
        let starts_poll = origin == Origin::Prepared && self.env.statement.is_metered;
        let received = if starts_poll { poll_start() } else { Instant::now() };
        let request = Request::received_at(
            received,
            Arc::clone(&prepared.text),
            StatementKind::of_command(&prepared.command),
        );
        let request = Request { fingerprint: prepared.fingerprint, origin, nesting_level, ..request };
        let mut outer = prepared.enter_database(&mut self.env.current_db);
        // If this future is dropped, the next command restores the client's database.
        if nesting_level == 0 {
            self.prepared.outer_database = std::mem::take(&mut outer);
        }
        let outer_literals = self.env.prepared_literals.replace(prepared.literals);
        let result = self.run(request, (&*prepared.command).into(), arguments).await;
        self.env.prepared_literals = outer_literals;
        if nesting_level == 0 {
            outer = std::mem::take(&mut self.prepared.outer_database);
        }
        outer.restore(&mut self.env.current_db);
        result
    }

    pub(super) fn run<'a>(
        &'a mut self,
        mut request: Request,
        work: Work<'a>,
        arguments: Arguments,
    ) -> BoxFuture<'a, Result<StatementResult, SqlError>> {
        Box::pin(async move {
            if let Work::Statement(Statement::Execute(execute)) = work {
                // It is the statement that it names, which begins and ends once.
                let named = self.prepared.bind_named(execute, &self.env.user_vars.lock());
                return match named {
                    Ok((prepared, arguments)) => {
                        on_heap(|| {
                            self.run_prepared(&prepared, Origin::ExecuteSql, request.nesting_level, arguments)
                        })
                        .await
                    }
                    Err(error) => self.run(request, Work::Refused(&error), arguments).await,
                };
            }
            let statement = if let Work::Statement(statement) = work { Some(statement) } else { None };
            if request.nesting_level == 0 {
                if self.env.process.is_connection_killed() {
                    // A server has closed the socket by now; a program still holds its session.
                    let Some(error) = self.env.process.ended_for_memory() else {
                        return Err(sql_error(ErrorCode::ServerShutdown, "The session was ended"));
                    };
                    self.abandon_transaction();
                    return Err(error);
                }
                if let Some(wait) = self.env.process.holdings.take_wait() {
                    request.add_memory_wait(wait);
                }
                let commits_alone = self.env.vars.hot.autocommit && !self.transaction.explicit;
                let is_lasting = statement.is_some_and(|statement| {
                    has_lasting_effect(statement, commits_alone, self.transaction.keeps_ddl(&self.env))
                });
                self.env.process.outlives_client.store(is_lasting, Ordering::Relaxed);
                if statement.is_some_and(keeps_diagnostics) {
                    self.env.statement.warnings.inherit();
                } else {
                    self.env.statement.warnings = WarningList::new(self.env.vars.hot.notes);
                    self.programs.forget_signal();
                    self.env.statement.stale_read = None;
                    self.transaction.metadata.staged = None;
                    self.plans.begin_statement();
                }
            }
            self.env.statement.set_caller(statement.map_or(Caller::Query, Caller::of));
            let own = Execution {
                fingerprint: request.fingerprint,
                start_ts: self.transaction.start_ts(),
                in_transaction: self.transaction.is_active(&self.env),
                ..Execution::default()
            };
            let mut running = RunningStatement::begin(&self.env, request);
            let outer = std::mem::replace(&mut self.env.statement.execution, own);
            let outer = running.is_nested().then(|| Box::new(outer));
            let mut admitted = running.admit(&arguments.values).await;
            let queue = &self.env.db.memory.queue;
            if queue.is_closed() && admitted.is_ok() && !running.is_nested() {
                admitted = queue.admit_statement(&self.env, &self.transaction, work).await;
            }
            let mut result = match (admitted, work) {
                (Err(error), _) => Err(error),
                (_, Work::Refused(error)) => Err(error.clone()),
                (_, Work::Diagnostic(Command::Columnar(command))) => {
                    on_heap(|| self.run_columnar(command)).await.map(StatementResult::Ok)
                }
                (_, Work::Diagnostic(Command::Export(export))) => {
                    crate::files::StatementFiles::of_mut(&mut self.env).output =
                        Some(OutputFormat { name: export.format.clone(), options: export.options.clone() });
                    on_heap(|| self.execute_statement(&export.query, running.sql(), arguments)).await
                }
                (_, Work::Diagnostic(command)) => {
                    on_heap(|| self.run_diagnostic(command, running.sql(), arguments)).await
                }
                (_, Work::Statement(statement)) => {
                    self.execute_statement(statement, running.sql(), arguments).await
                }
            };
            crate::tracking::note(&mut self.env, &self.transaction, statement.filter(|_| result.is_ok()));
            if !statement.is_some_and(Statement::is_plannable)
                && !matches!(work, Work::Diagnostic(Command::Export(_)))
            {
                // Any plan is that of an expression or a query within the statement.
                (self.env.statement.execution.plan, self.env.statement.execution.plan_fingerprint) =
                    (None, 0);
            }
            if !(running.is_nested() && matches!(statement, Some(Statement::GetDiagnostics(_)))) {
                self.env.statement.row_count = match &result {
                    Ok(StatementResult::Ok(ok)) => i64::try_from(ok.affected_rows).unwrap_or(i64::MAX),
                    // After its result sets, a procedure reports the count of its last statement.
                    Ok(_) if matches!(statement, Some(Statement::Call(_))) => {
                        self.env.statement.row_count.max(0)
                    }
                    _ => -1,
                };
            }
            running.warnings = Some(self.env.statement.warnings.clone());
            self.conclude(running, &mut result);
            if let Some(outer) = outer {
                self.env.statement.execution = *outer;
            }
            result
        })
    }

    /// Applies bindings, hints and the time limit, and dispatches the statement.
    async fn execute_statement(
        &mut self,
        statement: &Statement,
        sql: &Arc<str>,
        mut arguments: Arguments,
    ) -> Result<StatementResult, SqlError> {
        let (env, is_top_level) = (&mut self.env, !self.programs.is_running());
        let rewrite =
            || self.plans.rewrite(&env.vars, env.current_db.as_deref(), statement, &mut arguments.key);
        let rewritten = is_top_level.then(rewrite).flatten();
        let statement = rewritten.as_ref().unwrap_or(statement);
        env.statement.hinted.follow_text(&mut env.vars, &env.statement.warnings, statement, sql);
        if env.statement.hinted.contains("sql_require_primary_key") && rewritten.is_none() {
            env.names().require_admin("SUPER or SYSTEM_VARIABLES_ADMIN or SESSION_VARIABLES_ADMIN")?;
        }
        if resource_groups::applies(env, statement) {
            on_heap(|| resource_groups::admit(env, Some(statement), sql)).await?;
        }
        // As in MySQL, only queries have a limit: a write is never abandoned because of it.
        let limit_ms = env.vars.hot.max_execution_time_ms;
        let is_limited = limit_ms > 0 && is_top_level && matches!(statement, Statement::Query(_));
        let deadline = is_limited.then(|| Instant::now() + Duration::from_millis(limit_ms));
        let _limit = deadline.map(|deadline| env.process.time_limit(deadline));
        let pending = self.transaction.next.is_set().then(|| self.transaction.next.clone());
        let mut result = on_heap(|| self.dispatch(statement, sql, arguments)).await;
        // A refused write was no transaction, so SET TRANSACTION still applies to the next one.
        if let (Some(pending), Err(error)) = (pending, &result)
            && error.is(tidewater_types::ErrorCode::CantExecuteInReadOnlyTransaction)
            && !matches!(statement, Statement::Call(_))
            && self.transaction.current.is_none()
            && !self.transaction.locks_reads(&self.env)
        {
            self.transaction.next = pending;
        }
        if let (Ok(StatementResult::Rows(rows)), Some(deadline)) = (&mut result, deadline) {
            rows.set_deadline(deadline);
        }
        result
    }

    /// Finishes the statement, or hands it to the result that will.
    pub(super) fn conclude(
        &mut self,
        mut running: Box<RunningStatement>,
        result: &mut Result<StatementResult, SqlError>,
    ) {
        self.transaction.refresh_status(&self.env);
        if let Ok(StatementResult::LocalInfile(infile)) = result {
            infile.running = Some(running);
            return;
        }
        running.execution = std::mem::take(&mut self.env.statement.execution);
        running.execution.start_ts = running.execution.start_ts.max(self.transaction.start_ts());
        running.execution.plan_origin = self.plans.origin();
        if !running.is_nested() {
            self.transaction.conclude_statement(&self.env);
        }
        match result {
            Ok(StatementResult::Rows(rows)) => rows.complete_with(running),
            Ok(StatementResult::Ok(ok)) => {
                (ok.status, ok.warnings) = (self.status_flags() | running.status(), self.warnings_count());
                running.execution.cost.rows_affected = ok.affected_rows;
                running.finish(None);
            }
            Ok(StatementResult::LocalInfile(_)) => {}
            Err(error) => {
                *error = self.env.process.why_interrupted(error.clone());
                if running.execution.has_committed_job {
                    *error = after_commit(error.clone());
                }
                running.finish(Some(error));
            }
        }
    }

    /// `TRACE`: runs a statement, discards its rows and returns its spans.
    pub(super) async fn trace(
        &mut self,
        format: TraceFormat,
        statement: &Statement,
        sql: &str,
        mut arguments: Arguments,
    ) -> Result<ResultTable, SqlError> {
        if self.programs.is_running() || matches!(statement, Statement::Execute(_) | Statement::LoadData(_)) {
            return Err(crate::error::unsupported("TRACE of this statement"));
        }
        let (meter, services) = (self.env.process.meter.clone(), Arc::clone(&self.env.db.services));
        let now_nanos = services.clock.now_micros() as u64 * 1000;
        let id = (u128::from(self.env.db.next_seed()) << 64) | u128::from(now_nanos);
        meter.start_trace(Trace::new(id, 0, now_nanos, Destination::Caller));
        arguments.key = None;
        let run = async {
            let _root = meter.span("trace");
            if let StatementResult::Rows(mut rows) =
                self.execute_statement(statement, &sql.into(), arguments).await?
            {
                let drain = async {
                    while rows.next().await?.is_some() {}
                    Ok::<_, SqlError>(())
                };
                tidewater_meter::in_span("sql.rows", drain).await?;
            }
            Ok::<_, SqlError>(())
        };
        let outcome = meter.run(run).await;
        let mut spans = meter.finish_trace();
        outcome?;
        self.env.statement.execution.watch = None;
        spans.extend(services.client.store_spans(id).await);
        Ok(format.table(&self.env.vars.hot.time_zone, &spans))
    }
}
