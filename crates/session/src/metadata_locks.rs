//! How statements take metadata locks: plan, lock the tables of the plan, and plan again if one of them has changed.
//!
//! Statements of triggers and stored functions come through here like any other, so a table is locked at its first use.
//! The locks themselves, and how DDL waits for them, are in [`tidewater_ddl::MetadataLocks`].
//!
//! Hot path: a read of one key outside a transaction takes no lock.

mod snapshot;
mod tables;
pub(crate) mod waits;

use std::sync::Arc;

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::DbId;
use tidewater_ddl::{LockConflict, LockScope, LockSet};
use tidewater_planner::PhysicalPlan;
use tidewater_types::{SqlError, on_heap};

use crate::context::Statement;
use crate::dml::DmlError;
use crate::query::Planned;
use crate::session::Session;
use tables::tables_of;
use waits::StatementWait;

/// What a session keeps beside the locks of its open transaction.
#[derive(Default)]
pub(crate) struct SessionMetadata {
    /// Locks of a transaction that is not open yet. Its snapshot is taken after any wait for them.
    pub(crate) early_locks: Option<Arc<LockSet>>,
    /// The table that `CREATE TABLE .. SELECT` is filling.
    pub(crate) staged: Option<(DbId, Arc<TableInfo>)>,
    /// Replaces the session's schema while a query is planned for a snapshot older than its tables.
    pub(crate) snapshot_schema: Option<Arc<InfoSchema>>,
}

/// Plans a statement and returns once it holds the locks on all tables that it uses.
pub(crate) async fn plan_and_lock(
    session: &mut Session,
    context: &Statement,
    mut plan: impl FnMut(&mut Session, &Statement) -> Result<Planned, SqlError>,
) -> Result<Planned, DmlError> {
    if let Some((database, table)) = session.transaction.metadata.staged.clone() {
        session.transaction.lock_set(&session.env).show_staged(database, &table);
    }
    let mut wait: Option<StatementWait> = None;
    let warnings = context.eval.warnings.count();
    loop {
        let planned = plan(session, context)?;
        let traits = &planned.plan.traits;
        let writes = traits.takes_locks
            || matches!(
                &*planned.plan.root,
                PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_)
            );
        // This comes first, because the holder of LOCK TABLES may run DDL on its tables.
        if writes || !session.env.db.table_locks.is_idle() {
            session.enter_tables_of(&planned.plan).await?;
        }
        let has_transaction =
            writes || traits.calls_functions || session.transaction.locks_reads(&session.env);
        let is_exempt =
            !has_transaction && (session.env.internal || (traits.reads_one_key && !traits.may_wait));
        if is_exempt || session.transaction.past_schema(&session.env).is_some() {
            return Ok(planned);
        }
        let stored = session.transaction.temporary.below(Arc::clone(&planned.schema));
        let tables = tables_of(&planned, session.env.vars.hot.foreign_key_checks.then_some(&*stored));
        if tables.is_empty() {
            return Ok(planned);
        }
        let acquired = if has_transaction {
            session.transaction.lock_set(&session.env).acquire(&tables, || session.env.db.schema())
        } else {
            let locks = new_locks(&session.env, LockScope::Query);
            let acquired = locks.acquire(&tables, || session.env.db.schema());
            *session.env.process.query_locks.lock() = Some(locks);
            acquired
        };
        match (acquired, &mut wait) {
            (Ok(()), _) if writes || session.env.statement.is_within_writer() => {
                if snapshot::precedes(session, &stored, &tables) {
                    on_heap(|| snapshot::advance(session, &tables)).await?;
                }
                return Ok(planned);
            }
            (Ok(()), _) => return Ok(snapshot::plan_read(session, context, planned, plan)?),
            (Err(LockConflict::Closed(_)), Some(wait)) => on_heap(|| wait.until_changed()).await?,
            // Try once more after subscribing, so that no change is missed.
            (Err(LockConflict::Closed(table)), None) => {
                wait = Some(StatementWait::new(session, table, &tables))
            }
            (Err(_), _) => session.env.process.interrupt.check()?,
        }
        context.eval.warnings.rewind(warnings);
    }
}

pub(crate) fn new_locks(env: &crate::environment::Environment, scope: LockScope) -> LockSet {
    let is_enabled = env.db.services.variables.metadata_locks();
    let scope = if is_enabled { scope } else { LockScope::Unprotected };
    env.db.ddl().metadata_locks().lock_set(env.process.id, env.process.busy_since().unwrap_or(0), scope)
}
