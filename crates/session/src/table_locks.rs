//! LOCK TABLES, FLUSH TABLES WITH READ LOCK and UNLOCK TABLES, and how other statements wait for them.

use std::time::Duration;

use tidewater_accounts::Rights;
use tidewater_catalog::InfoSchema;
use tidewater_checks::planned_parts;
use tidewater_codec::TableId;
use tidewater_locks::{
    Admission, Claim, LockRequest, LockWaiter, Mode, Tables, check_locked_tables, unclaimed_tables,
};
use tidewater_parser::ast::{self, LockTables, TableLockKind};
use tidewater_planner::TableAccess;
use tidewater_statement::Planned;
use tidewater_types::{ErrorCode, SqlError, Warning, on_heap};

use crate::dml::DmlSession;
use crate::environment::Environment;
use crate::metadata_locks::deadlock;
use crate::programs::locked_tables::trigger_tables;
use crate::result::OkResult;
use crate::transaction::TransactionState;

pub(crate) async fn lock_tables(
    session: &mut dyn DmlSession,
    lock: &LockTables,
) -> Result<OkResult, SqlError> {
    let (env, transaction) = session.state();
    let (names, warnings, schema) =
        (env.names(), env.statement.warnings.clone(), transaction.newest_schema(env));
    if env.is_strict() {
        LockRequest::check_list(&names, lock)?;
    }
    transaction.table_locks.unlock_tables();
    let context = env.statement(transaction, Vec::new());
    let mut request = LockRequest::resolve(&names, &warnings, &schema, lock, |query| {
        Ok(Planned::clone(&*session.plan_checked(query, &context)?))
    })?;
    let (env, transaction) = session.state();
    request.add_implied(&names, &env.db.schema(), &|home, table| trigger_tables(env, home, table));
    transaction.table_locks.lock_tables(&lock_waiter(env), request).await?;
    on_heap(|| transaction.wait_for_prepared(env, lock_wait_timeout(env))).await?;
    Ok(env.ok())
}

/// FLUSH TABLES WITH READ LOCK, on the named tables or on all.
pub(crate) async fn take_read_lock(
    session: &mut dyn DmlSession,
    names: &[ast::ObjectName],
) -> Result<(), SqlError> {
    let (env, transaction) = session.state();
    if let Err(denied) = env.privileges().check_global(Rights::RELOAD, "RELOAD or FLUSH_TABLES") {
        let message = format!("Tables are not locked: {}", denied.message);
        env.statement.warnings.push(Warning { message, ..denied.into() });
        return Ok(());
    }
    if transaction.table_locks.locked_tables().is_some() {
        return Err(SqlError::with(ErrorCode::LockOrActiveTransaction, &[]));
    }
    transaction.commit(env).await?;
    if names.is_empty() {
        return transaction.table_locks.lock_all(&lock_waiter(env)).await;
    }
    let mut tables = Vec::new();
    for name in names {
        let (database, table) = env.names().known_table(&transaction.newest_schema(env), name)?;
        if table.is_view() && env.is_strict() {
            return Err(SqlError::with(ErrorCode::WrongObject, &[&database, &table.name, &"BASE TABLE"]));
        }
        tables.push(ast::TableLock { table: name.clone(), alias: None, kind: TableLockKind::Read });
    }
    lock_tables(session, &LockTables { tables }).await.map(drop)
}

/// Adds those of the tables that exist in `schema`.
pub(crate) fn add_tables(
    tables: &mut Tables,
    schema: &InfoSchema,
    ids: impl Iterator<Item = TableId>,
    mode: Mode,
) {
    for (database, table) in ids.filter_map(|id| schema.located_table(id)) {
        tables.insert((database.as_str().into(), table.name.as_str().into()), mode);
    }
}

pub(crate) fn lock_waiter(env: &Environment) -> LockWaiter {
    LockWaiter::new(&env.db.locks, env.process.id, &env.process.interrupt, lock_wait_timeout(env))
}

pub(crate) fn lock_wait_timeout(env: &Environment) -> Duration {
    Duration::from_secs(env.vars.by_name("lock_wait_timeout").parse().unwrap_or(1))
}

impl TransactionState {
    pub(crate) async fn unlock_tables(&mut self, env: &Environment) -> Result<OkResult, SqlError> {
        if self.table_locks.locked_tables().is_some() {
            self.check_may_end(env, "UNLOCK TABLES")?;
        }
        if let Some(_held) = self.table_locks.unlock_all() {
            self.commit_explicitly(env).await?;
        }
        Ok(env.ok())
    }

    /// Rejects a statement that the session's LOCK TABLES forbids.
    pub(crate) fn check_locked_tables(
        &self,
        env: &Environment,
        statement: &ast::Statement,
    ) -> Result<(), SqlError> {
        // MySQL locks the tables of triggers and functions implicitly.
        if self.table_locks.locked_tables().is_none() || env.statement.host.is_some() || !env.is_strict() {
            return Ok(());
        }
        let (stored, visible) = (env.db.schema(), self.newest_schema(env));
        check_locked_tables(&self.table_locks, &env.names(), &stored, &visible, statement, planned_parts)
    }

    /// Waits for the locks of others on the tables of a plan. An open transaction keeps the claim.
    pub(crate) async fn enter_tables_of(
        &mut self,
        env: &Environment,
        planned: &Planned,
    ) -> Result<(), SqlError> {
        if !env.db.locks.has_table_locks()
            && planned.plan.tables.iter().all(|table| table.access == TableAccess::Select)
        {
            return Ok(());
        }
        let wanted = unclaimed_tables(planned, self.claims(), &|(database, table)| {
            self.temporary.find(database, table).is_some()
        });
        let entered = self.enter_tables(env, &wanted).await;
        if entered.as_ref().is_err_and(|error| error.is(ErrorCode::LockDeadlock)) {
            return Err(on_heap(|| self.fail_statement(env, deadlock())).await);
        }
        if let Some((claim, open)) = entered?.zip(self.current.as_mut()) {
            open.claims.push(claim);
        }
        Ok(())
    }

    pub(crate) async fn enter_tables(
        &self,
        env: &Environment,
        wanted: &Tables,
    ) -> Result<Option<Claim>, SqlError> {
        if env.internal || wanted.is_empty() {
            return Ok(None);
        }
        let metadata = self.metadata_locks().map(|locks| &**locks);
        match self.table_locks.try_enter(&env.db.locks, env.process.id, wanted, self.claims(), metadata)? {
            Admission::Entered(claim) => Ok(claim),
            Admission::Blocked(blocked) => {
                env.process.release_query_locks();
                on_heap(|| async { lock_waiter(env).enter(blocked).await }).await
            }
        }
    }

    fn claims(&self) -> &[Claim] {
        self.current.as_ref().map_or(&[], |open| &open.claims)
    }
}
