//! INSERT, REPLACE, UPDATE and DELETE: stage, write, lock, and run again when another transaction was faster.
//!
//! A statement writes into a stage of the transaction's buffer, so that a failure undoes only itself. Pessimistic
//! transactions lock the rows to change in key order once they are read, and other written keys at the end. A conflict
//! moves the statement's time forward and runs it again, with the locks kept. A statement under autocommit starts as an
//! optimistic transaction where it can (see `contention`), and is run again pessimistically if that meets another.

mod changes;
mod contention;
mod delete;
mod existing;
mod finder;
mod foreign_keys;
mod insert;
mod row;
mod source;
mod update;
mod view_checks;
mod writer;

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::Handle;
use tidewater_executor::ExecError;
use tidewater_parser::ast;
use tidewater_planner::{Assignment, InsertSource, LockWait, PhysicalPlan, TableSource, WriteTable};
use tidewater_table::{AutoIdKind, GeneratedColumns, Partitioner, TableError, TableLayout};
use tidewater_txn::{ConflictReason, LockOptions, Remedy, TxnError};
use tidewater_types::{Datum, ErrorCode, Failure, FieldType, SqlError, TimeZone};

use crate::context::{Arguments, Statement};
use crate::error::{from_exec, from_table, from_txn, sql_error};
use crate::metadata_locks::plan_and_lock;
use crate::query::Planned;
use crate::result::OkResult;
use crate::row_locks::{self, LockKind};
use crate::session::Session;
use crate::transaction::OpenTransaction;
use crate::variables::Isolation;

pub(crate) use contention::Contention;
pub(crate) use insert::OnDuplicate;
pub(crate) use row::RowMaker;
use source::RowSource;
pub(crate) use source::RowsRead;

/// Times a statement of a pessimistic transaction is run again before its conflict is reported.
const STATEMENT_TRIES_MAX: u32 = 256;
/// Lower bound of the times that an autocommit statement is run in a new transaction.
const TRANSACTION_TRIES_MIN: u32 = 12;

/// What a statement did.
#[derive(Debug, Clone, Default)]
pub(crate) struct Counts {
    /// What the OK packet says.
    pub(crate) affected: u64,
    /// Rows a WHERE clause found, or rows of an INSERT.
    pub(crate) found: u64,
    /// Rows changed by UPDATE.
    pub(crate) changed: u64,
    /// Rows that ON DUPLICATE KEY UPDATE found and left as they were.
    pub(crate) untouched: u64,
    /// Rows whose key was there already.
    pub(crate) duplicates: u64,
    /// The first AUTO_INCREMENT value generated for a row that was added.
    pub(crate) generated_id: Option<u64>,
    /// The AUTO_INCREMENT value of the last row that was added with its own, or that ON DUPLICATE KEY UPDATE changed.
    pub(crate) explicit_id: Option<u64>,
}

/// Why a statement stopped: errors of transactions are kept apart, because some of them mean "again".
#[derive(Debug)]
pub(crate) enum DmlError {
    Sql(SqlError),
    /// A row breaks a unique or foreign key.
    Constraint(SqlError),
    Txn(TxnError),
    /// What a leaf of the statement's operators failed with.
    Leaf(Box<dyn Failure>),
}

impl From<SqlError> for DmlError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<TxnError> for DmlError {
    fn from(error: TxnError) -> Self {
        Self::Txn(error)
    }
}

impl From<TableError> for DmlError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Txn(error) => Self::Txn(error),
            error @ TableError::Duplicate { .. } => Self::Constraint(from_table(error)),
            error => Self::Sql(from_table(error)),
        }
    }
}

impl From<tidewater_expr::ExprError> for DmlError {
    fn from(error: tidewater_expr::ExprError) -> Self {
        Self::Sql(crate::error::from_expr(&error))
    }
}

impl From<ExecError> for DmlError {
    fn from(error: ExecError) -> Self {
        match error {
            ExecError::Leaf(error) => Self::Leaf(error),
            error => Self::Sql(from_exec(error)),
        }
    }
}

impl DmlError {
    fn remedy(&self) -> Remedy {
        match self {
            Self::Sql(_) | Self::Constraint(_) => Remedy::ReportStatement,
            Self::Txn(error) => error.remedy(),
            Self::Leaf(error) => error.remedy(),
        }
    }

    /// Whether the statement, or under autocommit the transaction, may be run again.
    pub(crate) fn may_retry(&self, whole: bool) -> bool {
        match self.remedy() {
            Remedy::RetryStatement => true,
            Remedy::RestartTransaction => whole,
            Remedy::ReportStatement
            | Remedy::ReportTransaction
            | Remedy::ReportUnknownOutcome
            | Remedy::RetryLater => false,
        }
    }
}

impl Session {
    pub(crate) async fn run_dml(
        &mut self,
        statement: &ast::Statement,
        arguments: Arguments,
    ) -> Result<OkResult, SqlError> {
        let mut context = self.env.statement_with(&self.transaction, arguments);
        context.eval.in_dml = true;
        context.eval.ignore_errors = match statement {
            ast::Statement::Insert(insert) => insert.ignore,
            ast::Statement::Update(update) => update.ignore,
            ast::Statement::Delete(delete) => delete.ignore,
            _ => false,
        };
        let shows_info = match statement {
            ast::Statement::Insert(insert) => match &insert.source {
                ast::InsertSource::Values(rows) => Info::Insert { always: rows.len() > 1 },
                ast::InsertSource::Query(_) => Info::Insert { always: true },
            },
            ast::Statement::Update(_) => Info::Update,
            _ => Info::None,
        };
        let counts =
            self.write(&context, |session, context| session.plan_statement(statement, context)).await?;
        Ok(self.finish_dml(counts, &shows_info))
    }

    /// Runs a plan that writes, from the transaction's opening to its commit under autocommit.
    pub(crate) async fn write(
        &mut self,
        context: &Statement,
        mut plan: impl FnMut(&mut Session, &Statement) -> Result<Planned, SqlError>,
    ) -> Result<Counts, SqlError> {
        self.transaction.refuse_writes_in_stale_read()?;
        let mut tries = 0;
        let mut claims = Vec::new();
        let mut before: Option<Effects> = None;
        loop {
            let autocommit = !self.transaction.locks_reads(&self.env);
            if autocommit && tries > 0 {
                self.transaction.next.pessimistic = Some(true);
            }
            let locks_version = claims.is_empty().then(|| self.env.db.table_locks.version());
            self.transaction.open(&self.env).await?.claims.append(&mut claims);
            let planned = plan_and_lock(self, context, &mut plan).await;
            let met_locks = locks_version.is_some_and(|version| version != self.env.db.table_locks.version());
            let result = match planned {
                // The snapshot may be from the middle of another session's work under LOCK TABLES.
                Ok(_) if met_locks && autocommit => {
                    claims.append(&mut self.transaction.writing()?.claims);
                    self.transaction.next = self.transaction.chained_settings();
                    self.transaction.rollback(&self.env).await;
                    continue;
                }
                Ok(planned) => {
                    if autocommit {
                        self.choose_autocommit_kind(&planned)?;
                    }
                    if let Some(before) = &before {
                        before.restore(self, context);
                    }
                    let before = before.get_or_insert_with(|| Effects::save(self, &planned, context));
                    self.write_in_transaction(&planned, context, before).await
                }
                Err(error) => Err(error),
            };
            if !autocommit {
                return match result {
                    Ok(counts) => Ok(counts),
                    Err(error) => Err(self.end_in_transaction(error).await),
                };
            }
            let error = match result {
                Ok(counts) => {
                    let Some(mut open) = self.transaction.current.take() else { return Ok(counts) };
                    match open.commit(&self.env.db, &self.env.process).await {
                        Ok(()) => return Ok(counts),
                        Err(error @ TxnError::KeyExists { .. }) => {
                            return Err(self.transaction.commit_error(&self.env, &open, error));
                        }
                        Err(error) => DmlError::Txn(error),
                    }
                }
                Err(error) => error,
            };
            let open = self.transaction.current.take();
            if matches!(error, DmlError::Txn(TxnError::WriteConflict { .. })) {
                self.contention.note_conflict();
            }
            let again = error.may_retry(true)
                && tries < self.env.vars.hot.retry_limit.saturating_mul(4).max(TRANSACTION_TRIES_MIN);
            let reported = (!again).then(|| self.reported(open.as_ref(), error));
            if let Some(mut open) = open
                && let Err(error) = open.txn.rollback().await
            {
                tracing::debug!(%error, "rollback");
            }
            match reported {
                Some(error) => return Err(error),
                None => tries += 1,
            }
            self.env.process.interrupt.check().map_err(from_exec)?;
        }
    }

    fn choose_autocommit_kind(&mut self, planned: &Planned) -> Result<(), SqlError> {
        let locks = self.contention.locks_at_once(planned, self.env.vars.hot.foreign_key_checks);
        let open = self.transaction.writing()?;
        if locks || open.isolation == Isolation::Serializable {
            open.txn.try_make_pessimistic();
        } else {
            open.txn.yield_to_locks();
        }
        Ok(())
    }

    /// Makes an optimistic autocommit statement pessimistic, and returns whether it was one.
    fn start_locking(&mut self) -> bool {
        !self.transaction.locks_reads(&self.env)
            && self
                .transaction
                .current
                .as_mut()
                .is_some_and(|open| !open.is_pessimistic() && open.txn.try_make_pessimistic())
    }

    /// The error that the client gets. A deadlock ends the transaction; most other failures have undone only the
    /// statement.
    pub(crate) async fn end_in_transaction(&mut self, error: DmlError) -> SqlError {
        if self.env.statement.is_within_writer() && error.remedy() != Remedy::ReportStatement {
            self.programs.for_host = Some(error);
            return sql_error(ErrorCode::UnknownError, "the transaction of the calling statement has failed");
        }
        let ends_transaction = match error.remedy() {
            // A table has changed. If the transaction has written to it, its commit will be refused. Up to there it
            // goes on, so that nothing is taken for a statement of its own that was meant to be part of it.
            _ if matches!(error, DmlError::Txn(TxnError::CommitRefused { .. })) => false,
            Remedy::RestartTransaction | Remedy::ReportTransaction | Remedy::ReportUnknownOutcome => true,
            Remedy::RetryStatement | Remedy::ReportStatement | Remedy::RetryLater => false,
        };
        let reported = self.reported(self.transaction.current.as_ref(), error);
        if ends_transaction {
            self.transaction.rollback(&self.env).await;
        }
        reported
    }

    /// An error in the client's terms; a duplicate key is told by the values that `open` wrote.
    pub(crate) fn reported(&self, open: Option<&OpenTransaction>, error: DmlError) -> SqlError {
        match (error, open) {
            (DmlError::Sql(error) | DmlError::Constraint(error), _) => error,
            (DmlError::Leaf(error), _) => error.to_sql_error(),
            // The statement has used up its attempts. As after a timeout, its transaction goes on.
            (DmlError::Txn(TxnError::WriteConflict { reason: ConflictReason::PessimisticRetry, .. }), _) => {
                SqlError::with(ErrorCode::LockWaitTimeout, &[])
            }
            (DmlError::Txn(error), Some(open)) => self.transaction.commit_error(&self.env, open, error),
            (DmlError::Txn(error), None) => from_txn(&error),
        }
    }

    async fn write_in_transaction(
        &mut self,
        planned: &Planned,
        context: &Statement,
        before: &Effects,
    ) -> Result<Counts, DmlError> {
        let has_own_time = !self.env.statement.is_within_writer();
        if has_own_time {
            self.contention.begin_statement();
        }
        let mut tries = 0;
        loop {
            let open = self.transaction.writing()?;
            if open.read_only {
                return Err(DmlError::Sql(sql_error(
                    ErrorCode::CantExecuteInReadOnlyTransaction,
                    "Cannot execute statement in a READ ONLY transaction.",
                )));
            }
            let is_dated = match reading(&planned.plan.root) {
                Reading::Nothing => false,
                // For the first statement the time of BEGIN will mostly do; if not, the locks tell.
                Reading::Points => !open.txn.is_readonly(),
                Reading::Rows => true,
            };
            if has_own_time
                && open.is_pessimistic()
                && (tries > 0 || is_dated || runs_programs(planned) || has_relatives(planned))
            {
                open.txn.refresh_for_update_ts().await?;
            }
            let stage = open.txn.savepoint();
            let result = self.write_plan(planned, context).await;
            let mut result = self.transaction.unless_schema_changed(&self.env, planned, result);
            let mut duplicate = None;
            let Some(open) = &mut self.transaction.current else { return result };
            if result.is_ok()
                && open.is_pessimistic()
                && let Err(error) = self
                    .env
                    .process
                    .unless_killed(open.txn.lock_written_since(stage, LockOptions::default()))
                    .await
            {
                // Told in values while the rows are still in the buffer.
                result = Err(match error {
                    DmlError::Txn(TxnError::KeyExists { key }) => {
                        duplicate = Some(key.clone());
                        let error = DmlError::Txn(TxnError::KeyExists { key });
                        DmlError::Sql(self.reported(self.transaction.current.as_ref(), error))
                    }
                    error => error,
                });
            }
            let keeps_locks = has_own_time && self.transaction.locks_reads(&self.env);
            let Some(open) = &mut self.transaction.current else { return result };
            match result {
                Ok(counts) => {
                    open.txn.release(stage);
                    if tries > 0 {
                        release_unused_locks(open).await;
                    }
                    return Ok(counts);
                }
                Err(error) => {
                    open.txn.rollback_to(stage);
                    if let Some(key) = duplicate.filter(|_| keeps_locks) {
                        // As in InnoDB, the duplicate stays locked. The statement's error is the same if that fails.
                        let options =
                            LockOptions { wait: tidewater_txn::LockWait::NoWait, ..LockOptions::default() };
                        let _ =
                            self.env.process.unless_killed(open.txn.lock_keys_shared([key], options)).await;
                    }
                    let again = open.is_pessimistic()
                        && has_own_time
                        && error.may_retry(false)
                        && tries < STATEMENT_TRIES_MAX;
                    // The values that an optimistic UPDATE rejects may be about to change: it has to wait for them.
                    let may_be_stale =
                        matches!((&error, &*planned.plan.root), (DmlError::Sql(_), PhysicalPlan::Update(_)));
                    if !(again || (may_be_stale && self.start_locking())) {
                        return Err(error);
                    }
                }
            }
            before.restore(self, context);
            self.contention.note_conflict();
            tries += 1;
            self.env.process.interrupt.check()?;
        }
    }

    async fn write_plan(&mut self, planned: &Planned, context: &Statement) -> Result<Counts, DmlError> {
        self.lock_tables_if_serializable(planned).await?;
        match &*planned.plan.root {
            PhysicalPlan::Insert(node) => self.insert(node, planned, context).await,
            PhysicalPlan::Update(node) => self.update(node, planned, context).await,
            PhysicalPlan::Delete(node) => self.delete(node, planned, context).await,
            _ => Err(DmlError::Sql(sql_error(ErrorCode::UnknownError, "this plan does not write"))),
        }
    }

    async fn lock_tables_if_serializable(&mut self, planned: &Planned) -> Result<(), DmlError> {
        match self.transaction.current.as_mut().filter(|open| open.isolation == Isolation::Serializable) {
            Some(open) => Box::pin(row_locks::lock_tables(open, &self.env.process, planned)).await,
            None => Ok(()),
        }
    }

    /// Between two batches of rows: whether the statement may go on, and what its transaction holds by now.
    pub(crate) fn check_writer(&mut self) -> Result<(), ExecError> {
        self.env.process.interrupt.check()?;
        self.transaction.current.as_mut().map_or(Ok(()), OpenTransaction::charge_writes)
    }

    /// Reads all rows of a plan below a writer, as the statement sees them.
    pub(crate) async fn read_rows(
        &mut self,
        plan: &PhysicalPlan,
        planned: &Planned,
        context: &Statement,
    ) -> Result<RowsRead, DmlError> {
        RowSource::open(self, plan, planned, context).await?.read_all(self).await
    }

    /// Locks keys that locking reads have met. Gives those that were left out.
    async fn lock(
        &mut self,
        keys: Vec<tidewater_codec::Key>,
        kind: LockKind,
    ) -> Result<Vec<tidewater_codec::Key>, DmlError> {
        let Some(open) = &mut self.transaction.current else { return Ok(Vec::new()) };
        let options = LockOptions { wait: lock_wait(kind.wait), ..LockOptions::default() };
        let locked = match kind.shared {
            true => self.env.process.unless_killed(open.txn.lock_keys_shared(keys, options)).await?,
            false => self.env.process.unless_killed(open.txn.lock_keys(keys, options)).await?,
        };
        Ok(locked.skipped)
    }

    /// A SELECT .. FOR UPDATE: its rows, all read and locked.
    pub(crate) async fn run_locking(
        &mut self,
        planned: &Planned,
        context: &Statement,
    ) -> Result<RowsRead, SqlError> {
        let (plan, schema) = (&planned.plan.root, &planned.schema);
        self.transaction.open(&self.env).await?;
        self.enter_tables_of(&planned.plan).await?;
        let has_own_time = !self.env.statement.is_within_writer();
        let before = Effects::save(self, planned, context);
        let mut tries = 0;
        loop {
            let open = self.transaction.open(&self.env).await?;
            for table in &planned.plan.traits.stored_tables {
                if let Some(info) = schema.table_by_id(*table) {
                    open.touch(info);
                }
            }
            if has_own_time && open.is_pessimistic() {
                open.txn.refresh_for_update_ts().await.map_err(|error| from_txn(&error))?;
            }
            let stage = planned.plan.traits.calls_functions.then(|| open.txn.savepoint());
            let result = match self.lock_tables_if_serializable(planned).await {
                Ok(()) => self.read_rows(plan, planned, context).await,
                Err(error) => Err(error),
            };
            let result = self.transaction.unless_schema_changed(&self.env, planned, result);
            if let Some((open, stage)) = self.transaction.current.as_mut().zip(stage) {
                if result.is_ok() { open.txn.release(stage) } else { open.txn.rollback_to(stage) }
            }
            match result {
                Ok(rows) => {
                    if let Some(open) = self.transaction.current.as_mut().filter(|_| tries > 0) {
                        release_unused_locks(open).await;
                    }
                    return Ok(rows);
                }
                Err(error) if has_own_time && error.may_retry(false) && tries < STATEMENT_TRIES_MAX => {
                    before.restore(self, context);
                    tries += 1;
                }
                Err(error) => return Err(self.end_in_transaction(error).await),
            }
            self.env.process.interrupt.check().map_err(from_exec)?;
        }
    }

    pub(crate) fn finish_dml(&mut self, counts: Counts, info: &Info) -> OkResult {
        let warnings = self.env.statement.warnings.count();
        let mut ok = self.env.ok();
        ok.affected_rows = counts.affected;
        // What LAST_INSERT_ID(n) told counts if the statement has not generated a value itself.
        let told =
            self.env.statement.session_info.as_ref().and_then(|info| info.next_last_insert_id.lock().take());
        if let Some(id) = counts.generated_id.or(told) {
            self.env.statement.last_insert_id = id;
        }
        ok.last_insert_id = counts.generated_id.or(told).or(counts.explicit_id).unwrap_or(0);
        if self.env.options.found_rows {
            ok.affected_rows += counts.untouched;
        }
        ok.info = match info {
            Info::Insert { always: true } => {
                format!("Records: {}  Duplicates: {}  Warnings: {warnings}", counts.found, counts.duplicates)
            }
            Info::Update => {
                if self.env.options.found_rows {
                    ok.affected_rows = counts.found;
                }
                format!("Rows matched: {}  Changed: {}  Warnings: {warnings}", counts.found, counts.changed)
            }
            Info::Insert { always: false } | Info::None => String::new(),
        };
        ok
    }

    /// A hidden row id that no row of the table has.
    async fn new_row_id(&self, table: &TableSource) -> Result<Handle, DmlError> {
        Ok(Handle::Int(
            self.counter_of(table, AutoIdKind::RowId)?.next(1, 1, 1, i64::MAX as u64).await? as i64,
        ))
    }

    fn counter_of(
        &self,
        table: &TableSource,
        kind: AutoIdKind,
    ) -> Result<Arc<tidewater_table::AutoId>, SqlError> {
        let database =
            self.transaction.schema(&self.env).database(&table.database).map(|database| database.id);
        Ok(self.transaction.counter(
            &self.env,
            database.ok_or_else(|| crate::error::unknown_database(&table.database))?,
            &table.info,
            kind,
        ))
    }
}

/// What an attempt of a statement changes outside its transaction, and a repeated attempt must not count twice.
struct Effects {
    warnings: usize,
    user_vars: Option<BTreeMap<String, (Datum, FieldType)>>,
}

impl Effects {
    fn save(session: &Session, planned: &Planned, context: &Statement) -> Self {
        // Single-row statements without programs do not pay for the copy.
        let may_count = !session.env.statement.is_within_writer()
            && (runs_programs(planned) || matches!(reading(&planned.plan.root), Reading::Rows));
        Self {
            warnings: context.eval.warnings.count(),
            user_vars: may_count.then(|| session.env.user_vars.lock().clone()),
        }
    }

    fn restore(&self, session: &Session, context: &Statement) {
        context.eval.warnings.rewind(self.warnings);
        if let Some(user_vars) = &self.user_vars {
            session.env.user_vars.lock().clone_from(user_vars);
        }
    }
}

/// READ COMMITTED keeps no lock on a row that no longer matches after a wait.
async fn release_unused_locks(open: &mut OpenTransaction) {
    if open.isolation == Isolation::ReadCommitted {
        open.txn.release_unused_locks().await;
    }
}

/// Whether foreign keys may have the statement look at other rows, which it has to see as they are now.
pub(crate) fn has_relatives(planned: &Planned) -> bool {
    planned.tables().any(|table| writer::has_relatives(&planned.schema, table.id))
}

pub(crate) fn runs_programs(planned: &Planned) -> bool {
    planned.plan.traits.calls_functions || planned.tables().any(|table| !table.triggers.is_empty())
}

/// What a statement that writes looks up in the state as of its start.
enum Reading {
    Nothing,
    /// Rows by unique keys, which it locks, whether there is a row or not.
    Points,
    Rows,
}

fn reading(plan: &PhysicalPlan) -> Reading {
    match plan {
        PhysicalPlan::Insert(node)
            if matches!(node.source, InsertSource::Values(_)) && node.reads.is_none() =>
        {
            Reading::Nothing
        }
        PhysicalPlan::PointGet(_) | PhysicalPlan::BatchPointGet(_) => Reading::Points,
        PhysicalPlan::Update(node) => reading(&node.child),
        PhysicalPlan::Delete(node) => reading(&node.child),
        PhysicalPlan::Selection(node) => reading(&node.child),
        PhysicalPlan::Projection(node) => reading(&node.child),
        _ => Reading::Rows,
    }
}

/// What the info text of the OK packet tells.
pub(crate) enum Info {
    None,
    Insert { always: bool },
    Update,
}

pub(crate) fn lock_wait(wait: LockWait) -> tidewater_txn::LockWait {
    match wait {
        LockWait::Default => tidewater_txn::LockWait::Default,
        LockWait::NoWait => tidewater_txn::LockWait::NoWait,
        LockWait::SkipLocked => tidewater_txn::LockWait::SkipLocked,
        LockWait::Seconds(secs) => tidewater_txn::LockWait::For(std::time::Duration::from_secs(secs)),
    }
}

/// The layout of a table whose rows no statement describes. TIMESTAMPs are in `time_zone`.
pub(crate) fn table_layout(info: &Arc<TableInfo>, time_zone: &TimeZone) -> TableLayout {
    // An expression that cannot be read leaves its column NULL.
    let generated = tidewater_planner::generated_columns(info).unwrap_or_default();
    with_generated(TableLayout::new(Arc::clone(info), time_zone.clone()), &generated, time_zone)
}

/// The layout of a table that a statement writes to.
fn layout_of(table: &WriteTable, time_zone: &TimeZone) -> TableLayout {
    let info = &table.source.info;
    let layout = TableLayout::new(Arc::clone(info), time_zone.clone());
    let layout = with_generated(layout, &table.generated, time_zone);
    let own = table.source.partitions.as_ref().and_then(|partitions| {
        Partitioner::new(info, Arc::clone(&partitions.values), partitions.named.clone(), time_zone)
    });
    let copies = Partitioner::of_change(info, table.copy_values.clone().into(), time_zone);
    layout.with_partitioners(own, copies)
}

fn with_generated(layout: TableLayout, generated: &[Assignment], time_zone: &TimeZone) -> TableLayout {
    if generated.is_empty() {
        return layout;
    }
    let exprs = generated.iter().filter_map(|column| Some((column.column, column.value.clone()?)));
    let columns = GeneratedColumns::new(&layout.info, exprs, time_zone);
    layout.with_generated(Arc::new(columns))
}

/// The types of a table's columns, in order.
pub(crate) fn column_types(table: &tidewater_catalog::TableInfo) -> Vec<FieldType> {
    table.columns.iter().map(|column| column.field_type.clone()).collect()
}

/// Whether two rows hold the same values.
pub(crate) fn same(a: &[Datum], b: &[Datum]) -> bool {
    a == b
}
