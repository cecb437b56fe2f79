//! The transaction around an INSERT, REPLACE, UPDATE or DELETE. [`tidewater_rows`] runs the statement within it.
//!
//! A statement under autocommit starts as an optimistic transaction where it can, and is run again pessimistically if
//! that meets another.

mod queries;

use std::sync::atomic::Ordering;

use tidewater_parser::ast;
use tidewater_planner::PhysicalPlan;
use tidewater_rows::{Counts, DmlError, Effects, LockList, Scope, WriteContext, WriteSession};
use tidewater_txn::{Remedy, TxnError};
use tidewater_types::{ErrorCode, SqlError, on_heap};

use crate::context::{Arguments, Statement};
use crate::environment::Environment;
use crate::error::{from_exec, sql_error};
use crate::metadata_locks::plan_and_lock;
use crate::phases::end_phase;
use crate::planned::Planned;
use crate::result::OkResult;
use crate::statements::SessionState;
use crate::transaction::{OpenTransaction, TransactionState};

pub(crate) use queries::{read_calling, read_locking};

/// Lower bound of the times that an autocommit statement is run in a new transaction.
const TRANSACTION_TRIES_MIN: u32 = 12;

/// What a statement needs to be planned, and to begin and end its transaction.
pub(crate) trait DmlSession: WriteSession + SessionState {
    /// Returns a cached or new plan, after checking its privileges.
    fn plan_checked(&mut self, statement: &ast::Statement, context: &Statement) -> Result<Planned, SqlError>;
    /// Like [`Self::plan_checked`], but the plan is valid for all values of the parameters.
    fn plan_generic(&self, statement: &ast::Statement, context: &Statement) -> Result<Planned, SqlError>;
    /// Whether the statement lets other connections run between its [phases](crate::phases).
    fn has_phases(&self) -> bool;
}

/// Runs a statement that writes, from the opening of its transaction to its commit under autocommit.
pub(crate) async fn run(
    session: &mut dyn DmlSession,
    statement: &ast::Statement,
    arguments: Arguments,
) -> Result<OkResult, SqlError> {
    let (env, transaction) = session.state();
    let mut context = env.statement_with(transaction, arguments);
    context.eval.in_dml = true;
    context.eval.ignore_errors = match statement {
        ast::Statement::Insert(insert) => insert.ignore,
        ast::Statement::Update(update) => update.ignore,
        ast::Statement::Delete(delete) => delete.ignore,
        _ => false,
    };
    transaction.refuse_writes_in_stale_read()?;
    let mut write =
        Write { statement, context, autocommit: !transaction.locks_reads(env), retries: 0, before: None };
    loop {
        let result = write.attempt(session).await;
        let (env, transaction) = session.state();
        if let Some(counts) = write.conclude(env, transaction, result).await? {
            return Ok(result_of(env, statement, &counts));
        }
        session.undo_calls();
    }
}

/// One statement across its attempts, each of which has a transaction of its own under autocommit.
struct Write<'s> {
    statement: &'s ast::Statement,
    context: Statement,
    autocommit: bool,
    retries: u32,
    /// Saved once the first attempt has a plan.
    before: Option<Effects>,
}

impl Write<'_> {
    async fn attempt(&mut self, session: &mut dyn DmlSession) -> Result<Counts, DmlError> {
        let planned = self.begin(session).await?;
        if session.has_phases() {
            end_phase().await;
        }
        LockList::note_statement(&planned, self.statement);
        let (env, transaction) = session.state();
        if let PhysicalPlan::Update(node) = &*planned.plan.root
            && node.targets.len() > 1
        {
            env.statement.updated_tables = node.targets.iter().map(|own| own.table.source.info.id).collect();
        }
        if let Some(open) = transaction.current.as_mut().filter(|_| !env.statement.is_within_writer()) {
            open.begin_programs();
        }
        if let Some(open) = transaction.current.as_mut().filter(|_| self.autocommit) {
            transaction.contention.choose_kind(open, &planned, &env.vars);
        }
        let context = write_context(env, transaction, &self.context);
        if let Some(before) = &self.before {
            before.restore(&context);
        }
        let before = self.before.get_or_insert_with(|| Effects::save(&planned, &context));
        let counts = on_heap(|| tidewater_rows::write(session, &planned, &context, before)).await?;
        if session.has_phases() {
            end_phase().await;
        }
        Ok(counts)
    }

    /// Opens the transaction, plans the statement and locks its tables.
    async fn begin(&self, session: &mut dyn DmlSession) -> Result<Planned, DmlError> {
        let mut claims = Vec::new();
        loop {
            let (env, transaction) = session.state();
            // A read-only transaction may write temporary tables only if it is pessimistic.
            if self.retries > 0 || (self.autocommit && transaction.is_read_only(env)) {
                transaction.next.pessimistic = Some(true);
            }
            let version = (self.autocommit && claims.is_empty()).then(|| env.db.locks.table_locks_version());
            transaction.open(env).await?.claims.append(&mut claims);
            let planned = plan_and_lock(session, &self.context, |session, context| {
                session.plan_checked(self.statement, context)
            })
            .await?;
            let (env, transaction) = session.state();
            if version.is_none_or(|version| version == env.db.locks.table_locks_version()) {
                return Ok(planned);
            }
            // The snapshot may be from the middle of another session's work under LOCK TABLES.
            claims.append(&mut transaction.writing()?.claims);
            transaction.next = transaction.chained_settings();
            transaction.rollback(env).await;
        }
    }

    /// Ends an attempt, and under autocommit its transaction. Returns `None` if the statement is to run again.
    async fn conclude(
        &mut self,
        env: &mut Environment,
        transaction: &mut TransactionState,
        result: Result<Counts, DmlError>,
    ) -> Result<Option<Counts>, SqlError> {
        if !self.autocommit {
            return transaction.end_statement(env, result).await.map(Some);
        }
        env.statement.execution.start_ts = transaction.start_ts();
        let mut open = transaction.current.take();
        let _permit = match open.as_mut().filter(|_| result.is_ok()) {
            Some(written) => crate::write_fence::WritePermit::to_commit(env, written).await?,
            None => None,
        };
        let error = match (result, &mut open) {
            (Ok(counts), None) => return Ok(Some(counts)),
            (Ok(counts), Some(written)) => match written.commit(&env.db, &env.process).await {
                Ok(()) => {
                    env.statement.count_writes(&written.take_changes());
                    return Ok(Some(counts));
                }
                Err(TxnError::KeyExists { key }) => {
                    return Err(written.explain_duplicate(key, &env.vars.hot.time_zone).await.1);
                }
                Err(error) => {
                    open = None;
                    DmlError::Txn(error)
                }
            },
            (Err(error), _) => error,
        };
        if matches!(error, DmlError::Txn(TxnError::WriteConflict { .. })) {
            transaction.contention.note_conflict();
        }
        let again = error.may_retry(true)
            && self.retries < env.vars.hot.retry_limit.saturating_mul(4).max(TRANSACTION_TRIES_MIN);
        let reported = (!again).then(|| reported(env, open.as_deref(), error));
        if let Some(open) = &mut open {
            open.rollback().await;
        }
        reported.map_or(Ok(()), Err)?;
        self.retries += 1;
        env.statement.execution.cost.retries += 1;
        env.process.interrupt.check().map_err(from_exec)?;
        Ok(None)
    }
}

impl TransactionState {
    /// Ends a statement whose transaction stays open: counts its writes, or converts its error.
    async fn end_statement<T>(
        &mut self,
        env: &mut Environment,
        result: Result<T, DmlError>,
    ) -> Result<T, SqlError> {
        env.statement.execution.start_ts = env.statement.execution.start_ts.max(self.start_ts());
        if let Some(open) = self.current.as_mut().filter(|_| !env.statement.is_within_writer()) {
            open.end_programs();
        }
        let value = match result {
            Ok(value) => value,
            Err(error) => return Err(on_heap(|| self.fail_statement(env, error)).await),
        };
        // A host that writes may still run again, so it counts the writes of its triggers and functions.
        if let Some(open) = self.current.as_mut().filter(|_| !env.statement.is_within_writer()) {
            env.statement.count_writes(&open.take_changes());
        }
        Ok(value)
    }

    /// The error that the client gets. A deadlock ends the transaction; most other failures have undone only the
    /// statement.
    pub(crate) async fn fail_statement(&mut self, env: &Environment, error: DmlError) -> SqlError {
        if env.statement.is_within_writer() && error.remedy() != Remedy::ReportStatement {
            self.for_host = Some(error);
            return sql_error(ErrorCode::UnknownError, "the transaction of the calling statement has failed");
        }
        let ends_transaction = match error.remedy() {
            // A table has changed. If the transaction has written to it, its commit will be refused. Up to there it
            // goes on, so that nothing is taken for a statement of its own that was meant to be part of it.
            _ if matches!(error, DmlError::Txn(TxnError::CommitRefused { .. })) => false,
            Remedy::RestartTransaction | Remedy::ReportTransaction | Remedy::ReportUnknownOutcome => true,
            Remedy::RetryStatement | Remedy::ReportStatement | Remedy::RetryLater => false,
        };
        let reported = reported(env, self.current.as_deref(), error);
        if ends_transaction {
            self.rollback(env).await;
        }
        reported
    }
}

#[cold]
fn reported(env: &Environment, open: Option<&OpenTransaction>, error: DmlError) -> SqlError {
    match open {
        Some(open) => open.reported(error, &env.vars.hot.time_zone),
        None => error.into(),
    }
}

pub(crate) fn write_context<'s>(
    env: &Environment,
    transaction: &TransactionState,
    statement: &'s Statement,
) -> WriteContext<'s> {
    let scope = match transaction.locks_reads(env) {
        _ if env.statement.is_within_writer() => Scope::Nested,
        true => Scope::Transaction,
        false => Scope::Autocommit,
    };
    let mut context = WriteContext::new(&statement.eval, &statement.param_types, scope);
    context.uses_result_cache = statement.uses_result_cache;
    context.is_analyzed = env.statement.execution.analysis.is_some();
    context.shortcuts = env.db.shortcuts;
    context.exclusive_tables = env.statement.exclusive_tables.clone();
    context
}

fn result_of(env: &mut Environment, statement: &ast::Statement, counts: &Counts) -> OkResult {
    let mut ok = env.ok();
    let warnings = ("  Warnings: ", ok.warnings.into());
    ok.affected_rows = counts.affected;
    // What LAST_INSERT_ID(n) told counts if the statement has not generated a value itself.
    let told = env.statement.session_info.as_ref().and_then(|info| info.next_last_insert_id.lock().take());
    if let Some(id) = counts.generated_id.or(told) {
        env.statement.last_insert_id = id;
    }
    ok.last_insert_id = counts.generated_id.or(told).or(counts.explicit_id).unwrap_or(0);
    if env.options.found_rows {
        ok.affected_rows += counts.untouched;
    }
    let sets_found_rows = match statement {
        ast::Statement::Insert(insert) => matches!(insert.source, ast::InsertSource::Query(_)),
        other => matches!(other, ast::Statement::Update(_)),
    };
    // The statements of a trigger leave FOUND_ROWS() of their caller unchanged.
    if sets_found_rows && !env.statement.is_within_writer() {
        env.process.found_rows.store(counts.found, Ordering::Relaxed);
    }
    let is_single_row = |source: &_| matches!(source, ast::InsertSource::Values(rows) if rows.len() <= 1);
    ok.info = match statement {
        ast::Statement::Insert(insert) if !is_single_row(&insert.source) => {
            summary([("Records: ", counts.found), ("  Duplicates: ", counts.duplicates), warnings])
        }
        ast::Statement::Update(_) => {
            if env.options.found_rows {
                ok.affected_rows = counts.found;
            }
            summary([("Rows matched: ", counts.found), ("  Changed: ", counts.changed), warnings])
        }
        _ => String::new(),
    };
    ok
}

/// Joins labels and numbers without `format!`, which is a noticeable part of a single-row UPDATE.
fn summary(parts: [(&str, u64); 3]) -> String {
    let mut text = String::with_capacity(64);
    for (label, number) in parts {
        text.push_str(label);
        text.push_str(itoa::Buffer::new().format(number));
    }
    text
}
