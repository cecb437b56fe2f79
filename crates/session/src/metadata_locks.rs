//! How statements take metadata locks: plan, lock the tables of the plan, and plan again if one of them has changed.
//!
//! Statements of triggers and stored functions come through here like any other, so a table is locked at its first use.
//! The locks themselves, and how DDL waits for them, are in [`tidewater_ddl::MetadataLocks`].
//!
//! Hot path: a read of one key outside a transaction takes no lock.

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::{DbId, Key, StartTs, TableId};
use tidewater_ddl::internal::until_deadlock;
use tidewater_ddl::{Ddl, LockConflict, LockScope, LockSet};
use tidewater_locks::{
    StatementWait, TableUse, has_newer_tables, require_readable, snapshot_versions, tables_of,
};
use tidewater_parser::ast::{self, ShowKind};
use tidewater_planner::AccessedTable;
use tidewater_rows::DmlError;
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, SqlError, on_heap};

use crate::context::Statement;
use crate::dml::DmlSession;
use crate::environment::Environment;
use crate::error::SCHEMA_CHANGED;
use crate::missed_settings::{is_current, until_current};
use crate::planned::Planned;
use crate::session::analyze::{collect_statistics, locks_rows};
use crate::table_locks::lock_waiter;
use crate::transaction::TransactionState;

/// What a session keeps beside the locks of its open transaction.
#[derive(Default)]
pub(crate) struct SessionMetadata {
    /// Locks of a transaction that is not open yet. Its snapshot is taken after any wait for them.
    pub(crate) early_locks: Option<Arc<LockSet>>,
    /// The table that `CREATE TABLE .. SELECT` is filling.
    pub(crate) staged: Option<(DbId, Arc<TableInfo>)>,
    /// The materialized view whose rows the session writes.
    pub(crate) refreshes: Option<tidewater_codec::TableId>,
    /// Replaces the session's schema while a query is planned for a snapshot older than its tables.
    pub(crate) snapshot_schema: Option<Arc<InfoSchema>>,
    /// The session's writes fail unless they find this table.
    pub(crate) required: Option<Box<RequiredTable>>,
}

/// The version of a table that a name must still mean. A statement that has been planned with it locks it, and its
/// commit is refused if the lock was lost.
pub(crate) struct RequiredTable {
    pub(crate) database: String,
    pub(crate) name: String,
    pub(crate) id: TableId,
    pub(crate) update_ts: u64,
}

impl RequiredTable {
    fn is_in(&self, schema: &InfoSchema) -> bool {
        let found = schema.table(&self.database, &self.name);
        found.is_some_and(|table| table.id == self.id && table.update_ts == self.update_ts)
    }
}

/// Plans a statement and returns once it holds the locks on all tables that it uses.
pub(crate) async fn plan_and_lock<S: DmlSession + ?Sized>(
    session: &mut S,
    context: &Statement,
    mut plan: impl FnMut(&mut S, &Statement) -> Result<Planned, SqlError>,
) -> Result<Planned, DmlError> {
    let (env, transaction) = session.state();
    if let Some((database, table)) = transaction.metadata.staged.clone() {
        transaction.lock_set(env).show_staged(database, &table);
    }
    let mut wait: Option<StatementWait> = None;
    let (mut warnings, mut has_confirmed_lease) = (context.eval.warnings.count(), false);
    let mut has_collected = false;
    loop {
        let planned = plan(session, context);
        let (env, transaction) = session.state();
        if planned.is_err() && env.statement.execution.files.as_ref().is_some_and(|files| files.wants_file())
        {
            context.eval.warnings.rewind(warnings);
            on_heap(|| crate::files::examine_wanted(env, transaction)).await?;
            warnings = context.eval.warnings.count();
            continue;
        }
        let needs_lease = match &planned {
            Ok(planned) => {
                !is_current(env) && plan_uses_definitions(planned) && transaction.past_schema(env).is_none()
            }
            Err(error) => may_be_outdated(env, error),
        };
        if needs_lease && !std::mem::replace(&mut has_confirmed_lease, true) {
            on_heap(|| confirm_lease(env, transaction)).await?;
            context.eval.warnings.rewind(warnings);
            continue;
        }
        let planned = planned?;
        if let Some(open) = transaction.with_omitted_values() {
            open.load_omitted_values(Some(&planned)).await?;
        }
        let traits = &planned.plan.traits;
        let writes = locks_rows(&planned.plan);
        if writes && !has_collected && collect_statistics(env, &planned.plan).await.is_some() {
            has_collected = true;
            context.eval.warnings.rewind(warnings);
            continue;
        }
        if writes && planned.schema.has_materialized_views() {
            crate::session::materialized_views::check_writes(&planned, transaction.metadata.refreshes)?;
        }
        if writes && transaction.metadata.required.as_ref().is_some_and(|table| !table.is_in(&planned.schema))
        {
            return Err(SqlError::with(ErrorCode::TableDefChanged, &[]).into());
        }
        // This comes first, because the holder of LOCK TABLES may run DDL on its tables.
        if writes || env.db.locks.has_table_locks() {
            transaction.enter_tables_of(env, &planned).await?;
        }
        let has_transaction = writes || traits.calls_functions || transaction.locks_reads(env);
        let is_exempt = !has_transaction && (env.internal || (traits.reads_one_key && !traits.may_wait));
        if is_exempt || transaction.past_schema(env).is_some() {
            return Ok(planned);
        }
        let stored = transaction.temporary.below(Arc::clone(&planned.schema));
        let tables = transaction
            .shared_tables(tables_of(&planned, env.vars.hot.foreign_key_checks.then_some(&*stored)));
        if tables.is_empty() {
            return Ok(planned);
        }
        let acquired = if has_transaction {
            transaction.lock_set(env).acquire(&tables, || env.db.schema())
        } else {
            let locks = new_locks(env, LockScope::Query);
            let acquired = locks.acquire(&tables, || env.db.schema());
            *env.process.query_locks.lock() = Some(locks);
            acquired
        };
        match (acquired, &mut wait) {
            (Ok(()), _) if writes || env.statement.is_within_writer() => {
                if transaction.current.as_ref().is_some_and(|open| {
                    !Arc::ptr_eq(&open.writer_schema, &stored)
                        && has_newer_tables(&tables, &open.writer_schema)
                }) {
                    on_heap(|| advance(env, transaction, &tables)).await?;
                }
                return Ok(planned);
            }
            (Ok(()), _) => return Ok(plan_read(session, context, planned, plan)?),
            (Err(LockConflict::Closed(table)), Some(wait)) => {
                let locker = transaction.current.as_ref().filter(|open| !open.txn.is_readonly());
                let locker = locker.map(|open| open.txn.start_ts());
                on_heap(|| wait_for_table(env.db.ddl(), wait, table, locker)).await?
            }
            (Err(LockConflict::Deadlock), _) => return Err(deadlock()),
            // Try once more after subscribing, so that no change is missed.
            (Err(LockConflict::Closed(table)), None) => {
                wait = Some(lock_waiter(env).for_table(table, &tables))
            }
            (Err(_), _) => env.process.interrupt.check()?,
        }
        context.eval.warnings.rewind(warnings);
    }
}

/// Waits for the next change of the locks. `locker` is the waiting transaction, if it may hold row locks.
async fn wait_for_table(
    ddl: &Ddl,
    wait: &mut StatementWait,
    table: TableId,
    locker: Option<StartTs>,
) -> Result<(), DmlError> {
    let Some(start) = locker else { return Ok(wait.until_changed().await?) };
    tokio::select! {
        biased;
        changed = wait.until_changed() => Ok(changed?),
        () = until_deadlock(ddl, table, start) => Err(deadlock()),
    }
}

/// The error for a deadlock that involves a lock on a table.
pub(crate) fn deadlock() -> DmlError {
    TxnError::Deadlock { key: Key::default(), holder: StartTs::new(0), chain: Vec::new() }.into()
}

pub(crate) fn new_locks(env: &Environment, scope: LockScope) -> LockSet {
    let is_enabled = env.db.services.variables.metadata_locks();
    let scope = if is_enabled { scope } else { LockScope::Unprotected };
    env.db.ddl().metadata_locks().lock_set(env.process.id, env.process.busy_since().unwrap_or(0), scope)
}

/// Makes a statement that writes read at a time that fits its tables.
async fn advance(
    env: &Environment,
    transaction: &mut TransactionState,
    tables: &[TableUse<'_>],
) -> Result<(), DmlError> {
    let (current, can_restart) = (env.db.schema(), !transaction.is_active(env));
    let open = transaction.writing()?;
    if open.is_pessimistic() {
        open.txn.refresh_for_update_ts().await?;
        open.writer_schema = current;
        // The calling statement has read rows at the earlier time, so it has to start again.
        return match env.statement.is_within_writer() {
            true => {
                Err(DmlError::Leaf(Box::new(SqlError::new(ErrorCode::InfoSchemaChanged, SCHEMA_CHANGED))))
            }
            false => Ok(()),
        };
    }
    if can_restart {
        return Err(TxnError::CommitRefused { reason: SCHEMA_CHANGED.to_owned() }.into());
    }
    Ok(require_readable(tables, &open.writer_schema)?)
}

/// Returns `planned` if it can read the transaction's snapshot, and otherwise a plan that can.
fn plan_read<S: DmlSession + ?Sized>(
    session: &mut S,
    context: &Statement,
    planned: Planned,
    plan: impl FnOnce(&mut S, &Statement) -> Result<Planned, SqlError>,
) -> Result<Planned, SqlError> {
    let (env, transaction) = session.state();
    let Some(open) = &transaction.current else { return Ok(planned) };
    let Some(then) = open.view_schema().filter(|then| !Arc::ptr_eq(then, &planned.schema)) else {
        return Ok(planned);
    };
    let versions =
        snapshot_versions(&planned, &open.with_changes(Arc::clone(then)), |table| open.is_dirty(table))?;
    if versions.is_empty() {
        return Ok(planned);
    }
    let stored = transaction.temporary.below(Arc::clone(&planned.schema));
    transaction.metadata.snapshot_schema =
        Some(env.db.ddl().metadata_locks().with_versions(&stored, versions));
    let planned = plan(session, context);
    session.state().1.metadata.snapshot_schema = None;
    planned.map_err(|_| SqlError::with(ErrorCode::TableDefChanged, &[]))
}

/// Whether an error reports an unknown database, column, table, index or function that another node may have created.
/// Schema changes do not wait for a node without a lease, so the name is looked up again after [`confirm_lease`].
pub(crate) fn may_be_outdated(env: &Environment, error: &SqlError) -> bool {
    matches!(error.code, 1049 | 1054 | 1146 | 1176 | 1305)
        && !env.internal
        && env.db.ddl().is_one_of_several()
}

/// Whether a plan depends on this node's copy of the schema or the accounts. The rows of a table are checked against
/// the schema when they are read, but views, routines and privileges are not.
fn plan_uses_definitions(planned: &Planned) -> bool {
    let is_stored = |used: &AccessedTable| {
        planned.schema.table(&used.database, &used.table).is_some_and(|table| !table.is_virtual())
    };
    planned.plan.traits.calls_functions || planned.plan.tables.iter().any(is_stored)
}

/// Whether a statement without a plan depends on this node's copy of the schema or the accounts, which is current only
/// with a lease. Statements that show the node's own state must work without one.
pub(crate) fn uses_definitions(statement: &ast::Statement) -> bool {
    use ShowKind as K;
    let show = match statement {
        ast::Statement::Show(show) => show,
        ast::Statement::DescribeTable(_)
        | ast::Statement::MaintainTable(_)
        | ast::Statement::Call(_)
        | ast::Statement::LoadData(_) => return true,
        ast::Statement::Begin(_) | ast::Statement::Flush(_) => return false,
        _ => return statement.commits_implicitly(),
    };
    matches!(
        show.kind,
        K::Databases
            | K::Tables { .. }
            | K::TableStatus { .. }
            | K::Columns { .. }
            | K::Indexes { .. }
            | K::CreateTable(_)
            | K::CreateView(_)
            | K::CreateDatabase { .. }
            | K::CreateUser(_)
            | K::CreateProcedure(_)
            | K::CreateFunction(_)
            | K::CreateTrigger(_)
            | K::CreateEvent(_)
            | K::CreateSequence(_)
            | K::CreatePlacementPolicy(_)
            | K::Grants { .. }
            | K::Triggers { .. }
            | K::Events { .. }
            | K::ProcedureStatus
            | K::FunctionStatus
    )
}

/// Waits until this node has loaded every change of the schema, accounts and global variables that was acknowledged
/// before the call.
pub(crate) async fn confirm_lease(env: &Environment, transaction: &TransactionState) -> Result<(), SqlError> {
    transaction.await_schema(env, StartTs(env.db.services.current_ts().await?)).await?;
    until_current(env).await
}
