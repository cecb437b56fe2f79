//! From text to statement to the code that runs it.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_executor::begin_long_computation;
use tidewater_parser::ast::{Statement, VariableScope};
use tidewater_parser::{ParseError, ParsedStatement, StatementIter};
use tidewater_statement::WarningList;
use tidewater_types::{ErrorCode, SqlError};
use tokio::time::Instant;

use crate::batch::Batch;
use crate::context::Arguments;
use crate::error::sql_error;
use crate::result::{OkResult, StatementResult};
use crate::session::Session;

/// Parsing a longer text takes longer than a connection may keep a thread.
const LONG_TEXT_BYTES: usize = 32 * 1024;

/// 1064 and its kin.
pub(crate) fn from_parse(error: &ParseError) -> SqlError {
    error.to_sql_error()
}

/// 1064 at a place that the parser itself would let pass.
fn wrong_near(near: &str) -> SqlError {
    sql_error(
        ErrorCode::ParseError,
        format!(
            "You have an error in your SQL syntax; check the manual that corresponds to your Tidewater version for the \
             right syntax to use near '{near}' at line 1"
        ),
    )
}

impl Session {
    /// Runs the next statement of a batch; `None` when the batch is at its end. An error ends the batch.
    pub async fn next_result(&mut self, batch: &mut Batch) -> Option<Result<StatementResult, SqlError>> {
        // A KILL counts from here on: parsing a long text is a part of the statement.
        self.begin_command();
        let (parsed, sql) = match self.next_parsed(batch)? {
            Ok(next) => next,
            Err(error) => {
                batch.end();
                self.begin_statement("Query", None);
                self.after_statement(Some(&error));
                return Some(Err(error));
            }
        };
        let result = self.run_statement(&parsed.statement, &sql, Arguments::default()).await;
        if result.is_err() {
            batch.end();
        }
        Some(result)
    }

    /// Parses the next statement of a batch under the SQL mode of this moment, and steps behind it.
    fn next_parsed(&mut self, batch: &mut Batch) -> Option<Result<(ParsedStatement, Arc<str>), SqlError>> {
        if batch.position >= batch.text.len() {
            return None;
        }
        let options = self.env.parser_options();
        batch.transcode(options.sql_mode);
        let text = Arc::clone(&batch.text);
        let rest = &text[batch.position..];
        if rest.len() > LONG_TEXT_BYTES {
            begin_long_computation();
        }
        let mut statements = StatementIter::from_bytes(rest);
        let mut next = statements.next_statement(&options);
        if matches!(next, Some(Err(_))) && !self.env.is_strict() {
            statements = StatementIter::from_bytes(rest).lenient();
            next = statements.next_statement(&options);
        }
        let parsed = match next {
            None => {
                batch.end();
                return None;
            }
            Some(Err(error)) => return Some(Err(from_parse(&error))),
            Some(Ok(parsed)) => parsed,
        };
        let sql: Arc<str> = Arc::from(String::from_utf8_lossy(&rest[parsed.text.clone()]));
        batch.position += statements.position();
        if batch.single && batch.has_more() {
            let near = String::from_utf8_lossy(&text[batch.position..]);
            let near: String = near.trim_start_matches([';', ' ', '\n']).chars().take(80).collect();
            return Some(Err(wrong_near(&near)));
        }
        Some(if parsed.parameters > 0 { Err(wrong_near("?")) } else { Ok((parsed, sql)) })
    }

    /// Runs a statement, prepared or not, with all that surrounds it: diagnostics, the process list, time limits, the
    /// status flags.
    pub(crate) fn run_statement<'a>(
        &'a mut self,
        statement: &'a Statement,
        sql: &'a Arc<str>,
        arguments: Arguments,
    ) -> BoxFuture<'a, Result<StatementResult, SqlError>> {
        Box::pin(async move {
            if let Statement::Execute(execute) = statement {
                // It is the statement that it names, which begins and ends once.
                return match self.named_statement(execute) {
                    Ok((prepared, arguments)) => self.run_prepared(&prepared, arguments).await,
                    Err(error) => {
                        self.begin_statement("Query", Some(sql));
                        self.env.statement.row_count = -1;
                        self.after_statement(Some(&error));
                        Err(error)
                    }
                };
            }
            if self.env.process.is_connection_killed() {
                // A server has closed the socket by now; a program still holds its session.
                return Err(sql_error(ErrorCode::ServerShutdown, "The session was ended"));
            }
            if !keeps_diagnostics(statement) {
                self.begin_statement(if arguments.key.is_some() { "Execute" } else { "Query" }, Some(sql));
            }
            let mut arguments = arguments;
            let mut rewritten = self.plans.rewrite(
                &self.env.vars,
                self.env.current_db.as_deref(),
                statement,
                &mut arguments.key,
            );
            if let Some(values) = rewritten.as_mut().and_then(|rewritten| rewritten.parameters.take()) {
                arguments.values = values
                    .into_iter()
                    .map(|(value, field_type)| crate::Parameter { value, field_type })
                    .collect();
            }
            let statement = rewritten.as_ref().map_or(statement, |rewritten| &rewritten.statement);
            let deadline = self.deadline(statement);
            let limit = deadline.map(|deadline| self.env.process.time_limit(deadline));
            // The future of a whole statement is large: it lives on the heap, once.
            let result = Box::pin(self.dispatch(statement, sql, arguments)).await;
            drop(limit);
            self.count_rows(&result);
            match result {
                Ok(StatementResult::Rows(mut rows)) => {
                    self.transaction.refresh_status(&self.env);
                    if let Some(deadline) = deadline {
                        rows.set_deadline(deadline);
                    }
                    Ok(StatementResult::Rows(rows))
                }
                Ok(StatementResult::LocalInfile(infile)) => {
                    self.transaction.refresh_status(&self.env);
                    Ok(StatementResult::LocalInfile(infile))
                }
                Ok(StatementResult::Ok(ok)) => {
                    self.after_statement(None);
                    let (status, warnings) = (self.status_flags(), self.env.statement.warnings.count());
                    Ok(StatementResult::Ok(OkResult { status, warnings, ..ok }))
                }
                Err(error) => {
                    let error = self.env.process.why_interrupted(error);
                    self.after_statement(Some(&error));
                    Err(error)
                }
            }
        })
    }

    /// Notes what `ROW_COUNT()` tells of a statement.
    pub(crate) fn count_rows(&mut self, result: &Result<StatementResult, SqlError>) {
        self.env.statement.row_count = match result {
            Ok(StatementResult::Ok(ok)) => i64::try_from(ok.affected_rows).unwrap_or(i64::MAX),
            _ => -1,
        };
    }

    /// Where `max_execution_time` ends. It is one for queries, as in MySQL: what writes is not given up half-way.
    fn deadline(&self, statement: &Statement) -> Option<Instant> {
        let limit = self.env.vars.hot.max_execution_time_ms;
        let is_limited = limit > 0 && matches!(statement, Statement::Query(_));
        is_limited.then(|| Instant::now() + Duration::from_millis(limit))
    }

    pub(crate) fn begin_statement(&mut self, command: &'static str, sql: Option<&Arc<str>>) {
        self.env.statement.warnings = WarningList::new(self.env.vars.hot.notes);
        self.env.statement.stale_read = None;
        self.transaction.metadata.staged = None;
        self.plans.begin_statement();
        self.env.db.count_question();
        let now = self.env.db.options.clock.now_micros();
        self.env.process.set_busy_since(now);
        let sql = sql.cloned();
        self.env.process.update(|info| {
            info.command = command.into();
            info.since_micros = now;
            info.statement = sql;
        });
    }

    pub(crate) fn after_statement(&mut self, error: Option<&SqlError>) {
        if let Some(error) = error {
            self.env.statement.warnings.push_error(error);
        }
        let now = self.env.db.options.clock.now_micros();
        self.env.process.release_query_locks();
        if !self.transaction.locks_reads(&self.env) {
            self.transaction.metadata.early_locks = None;
        }
        self.env.process.set_busy_since(0);
        self.env.process.update(|info| {
            info.command = "Sleep".into();
            info.since_micros = now;
            info.statement = None;
        });
        self.transaction.refresh_status(&self.env);
    }
}

/// Statements that ask about the warnings of the one before, and must not sweep them away.
pub(crate) fn keeps_diagnostics(statement: &Statement) -> bool {
    use tidewater_parser::ast::{Expr, QueryBody, SelectItem, ShowKind};
    fn counts(expr: &Expr) -> bool {
        match expr {
            Expr::SystemVariable(variable) => {
                matches!(variable.name.as_str(), "warning_count" | "error_count")
                    && variable.scope != Some(VariableScope::Global)
            }
            _ => expr.children().into_iter().any(|child| tidewater_types::deeper(|| counts(child))),
        }
    }
    match statement {
        Statement::GetDiagnostics(_) => true,
        Statement::Show(show) => matches!(
            show.kind,
            ShowKind::Warnings { .. }
                | ShowKind::Errors { .. }
                | ShowKind::WarningCount
                | ShowKind::ErrorCount
        ),
        Statement::Query(query) => match &query.body {
            QueryBody::Select(select) if select.from.is_empty() => {
                select.items.iter().any(|item| matches!(item, SelectItem::Expr { expr, .. } if counts(expr)))
            }
            _ => false,
        },
        _ => false,
    }
}
