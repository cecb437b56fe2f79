//! LOCK TABLES, FLUSH TABLES WITH READ LOCK and UNLOCK TABLES, and how other statements wait for them.

use std::sync::Arc;

use tidewater_codec::{Key, StartTs};
use tidewater_parser::ast::{self, LockTables, TableLockKind};
use tidewater_planner::{PhysicalPlan, Plan, TableAccess};
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::error::from_exec;
use crate::metadata_locks::waits::{lock_wait_timeout, unless_deadlocked};
use crate::privileges::Rights;
use crate::restrictions::locked_tables::{self, LockedName};
use crate::result::OkResult;
use crate::session::Session;
use crate::table_locks::{Claim, GivesWay, Locked, Mode, TableName, Tables, all_tables};

impl Session {
    pub(crate) async fn run_lock_tables(&mut self, lock: &LockTables) -> Result<OkResult, SqlError> {
        locked_tables::check_list(self, lock)?;
        self.locked_tables = None;
        let (mut names, mut locks_all) = (Vec::new(), true);
        for named in &lock.tables {
            let mode = if matches!(named.kind, TableLockKind::Read | TableLockKind::ReadLocal) {
                Mode::Read
            } else {
                Mode::Write
            };
            let (tables, mut alias) = (self.tables_to_lock(&named.table)?, named.alias.clone());
            locks_all &= !tables.is_empty();
            for table in tables {
                names.push(LockedName {
                    alias: alias.take().unwrap_or_else(|| (&*table.1).into()),
                    table,
                    mode,
                });
            }
        }
        let wanted = self.strongest(names.iter().map(|name| (name.table.clone(), name.mode)));
        self.refuse_writes_under_read_lock(&wanted)?;
        if self.read_lock.is_none() {
            let mut locked = self.wait_for_locks(wanted).await?;
            // A table that was named but not locked must stay usable.
            if locks_all {
                locked.names = names;
            }
            self.locked_tables = Some(locked);
        }
        Ok(self.env.ok())
    }

    /// FLUSH TABLES WITH READ LOCK, on the named tables or on all. The latter outlasts BEGIN, so that dump programs can
    /// begin their snapshots under it.
    pub(crate) async fn take_read_lock(&mut self, names: &[ast::ObjectName]) -> Result<(), SqlError> {
        if let Err(denied) = self.env.privileges().check_global(Rights::RELOAD, "RELOAD or FLUSH_TABLES") {
            let message = format!("Tables are not locked: {}", denied.message);
            self.env.statement.warnings.push(Warning { message, ..denied.into() });
            return Ok(());
        }
        if self.locked_tables.is_some() {
            return Err(SqlError::with(ErrorCode::LockOrActiveTransaction, &[]));
        }
        self.transaction.commit(&self.env).await?;
        if names.is_empty() {
            if self.read_lock.is_none() {
                self.read_lock = Some(self.wait_for_locks(Tables::from([(all_tables(), Mode::Read)])).await?);
            }
            return Ok(());
        }
        let mut tables = Vec::new();
        for name in names {
            let (database, table) =
                self.env.names().known_table(&self.transaction.newest_schema(&self.env), name)?;
            if table.is_view() && crate::restrictions::apply(self) {
                return Err(SqlError::with(ErrorCode::WrongObject, &[&database, &table.name, &"BASE TABLE"]));
            }
            tables.push(ast::TableLock { table: name.clone(), alias: None, kind: TableLockKind::Read });
        }
        self.run_lock_tables(&LockTables { tables }).await.map(drop)
    }

    fn refuse_writes_under_read_lock(&self, wanted: &Tables) -> Result<(), SqlError> {
        if self.read_lock.is_some() && wanted.values().any(|mode| *mode == Mode::Write) {
            return Err(SqlError::with(ErrorCode::CantUpdateWithReadlock, &[]));
        }
        Ok(())
    }

    /// Waits until the tables are locked on all nodes. The session must have no other locks.
    pub(crate) async fn wait_for_locks(&mut self, tables: Tables) -> Result<Locked, SqlError> {
        self.refuse_writes_under_read_lock(&tables)?;
        let connection = self.env.process.id;
        if self.env.db.ddl().is_one_of_several() {
            let held = self
                .within_lock_wait(Box::pin(self.env.db.cluster_locks.lock(connection, &tables)))
                .await??;
            return Ok(Locked::new(tables, held));
        }
        let held = self.env.db.table_locks.request(connection, tables.clone());
        self.within_lock_wait(held.granted()).await?;
        Ok(Locked::new(tables, held))
    }

    pub(crate) async fn run_unlock_tables(&mut self) -> Result<OkResult, SqlError> {
        self.read_lock = None;
        if let Some(_held) = self.locked_tables.take() {
            self.transaction.commit(&self.env).await?;
        }
        Ok(self.env.ok())
    }

    /// A table, or a view with the tables below it.
    fn tables_to_lock(&mut self, name: &ast::ObjectName) -> Result<Vec<TableName>, SqlError> {
        let (database, table) =
            self.env.names().known_table(&self.transaction.newest_schema(&self.env), name)?;
        if table.id.is_temporary() || table.is_virtual() {
            return Ok(Vec::new());
        }
        let mut names = vec![(Arc::<str>::from(database), table.name.as_str().into())];
        if table.is_view() {
            let query = ast::Statement::Query(Box::new(ast::Query::of(ast::QueryBody::Table(name.clone()))));
            let context = self.env.statement(&self.transaction, Vec::new());
            // A view that has lost its tables has none to lock.
            let below = self
                .plan_statement(&query, &context)
                .map(|planned| planned.plan.tables.clone())
                .unwrap_or_default();
            names.extend(
                below
                    .into_iter()
                    .filter(|table| !crate::infoschema::is_virtual_database(&table.database))
                    .map(|table| (table.database, table.table)),
            );
        }
        let privileges = self.env.privileges();
        if let Some(denied) = names
            .iter()
            .find_map(|(database, _)| privileges.check_database(database, Rights::LOCK_TABLES).err())
        {
            // Accounts that could dump and load before tables were locked still can.
            self.env.statement.warnings.push(Warning::new(
                ErrorCode::DbaccessDeniedError,
                format!("'{}' is not locked: {}", table.name, denied.message),
            ));
            names.clear();
        }
        Ok(names)
    }

    /// Waits for the locks of others on the tables of a plan. An open transaction keeps the claim.
    pub(crate) async fn enter_tables_of(&mut self, plan: &Plan) -> Result<(), SqlError> {
        let mode = |access| if access == TableAccess::Select { Mode::Read } else { Mode::Write };
        if self.env.db.table_locks.is_idle()
            && plan.tables.iter().all(|table| mode(table.access) == Mode::Read)
        {
            return Ok(());
        }
        let named = plan
            .tables
            .iter()
            .map(|table| ((Arc::clone(&table.database), Arc::clone(&table.table)), mode(table.access)));
        // The statement may name a view.
        let inserted =
            if let PhysicalPlan::Insert(insert) = &*plan.root { Some(&insert.table.source) } else { None };
        let inserted =
            inserted.map(|table| ((Arc::clone(&table.database), Arc::clone(&table.alias)), Mode::Write));
        let mut wanted = self.strongest(named.chain(inserted));
        // A view reads the stored table even if a temporary one has its name.
        for table in plan.tables.iter().filter(|table| table.through.is_some()) {
            wanted.entry((Arc::clone(&table.database), Arc::clone(&table.table))).or_insert(Mode::Read);
        }
        wanted.retain(|name, _| {
            self.transaction
                .current
                .iter()
                .flat_map(|open| &open.claims)
                .all(|claim| !claim.tables.contains(name))
        });
        let entered = self.enter_tables(&wanted).await;
        if entered.as_ref().is_err_and(|error| error.is(ErrorCode::LockDeadlock)) {
            let deadlock =
                TxnError::Deadlock { key: Key::default(), holder: StartTs::new(0), chain: Vec::new() };
            return Err(Box::pin(self.end_in_transaction(deadlock.into())).await);
        }
        if let Some((claim, open)) = entered?.zip(self.transaction.current.as_mut()) {
            open.claims.push(claim);
        }
        Ok(())
    }

    pub(crate) async fn enter_tables(&self, wanted: &Tables) -> Result<Option<Claim>, SqlError> {
        if self.env.internal || wanted.is_empty() {
            return Ok(None);
        }
        self.refuse_writes_under_read_lock(wanted)?;
        let is_awaited = self.locked_tables.is_some()
            || self.read_lock.is_some()
            || self.transaction.metadata_locks().is_some_and(|locks| locks.count() > 0)
            || self.transaction.current.as_ref().is_some_and(|open| !open.claims.is_empty());
        let gives_way = if is_awaited { GivesWay::ToGranted } else { GivesWay::ToAll };
        let enter = || self.env.db.table_locks.try_enter(self.env.process.id, wanted, gives_way);
        let own_mode = |name| self.locked_tables.as_ref().and_then(|held| held.tables.get(name));
        if let Some(((_, name), _)) =
            wanted.iter().find(|(name, mode)| own_mode(*name).is_some_and(|own| own < *mode))
        {
            return Err(SqlError::with(ErrorCode::TableNotLockedForWrite, &[name]));
        }
        let claim = match enter() {
            Ok(claim) => claim,
            Err((_, name)) if self.locked_tables.is_some() => {
                return Err(SqlError::with(ErrorCode::TableNotLocked, &[name]));
            }
            Err(_) => {
                let entered = || unless_deadlocked(self, self.env.db.table_locks.until(|| enter().ok()));
                tidewater_types::on_heap(|| self.within_lock_wait(entered())).await??
            }
        };
        Ok((!claim.tables.is_empty()).then_some(claim))
    }

    /// Each table once. Those that only this session has are left out.
    fn strongest(&self, uses: impl IntoIterator<Item = (TableName, Mode)>) -> Tables {
        let mut tables = Tables::new();
        for (name, mode) in uses
            .into_iter()
            .filter(|((database, table), _)| self.transaction.temporary.find(database, table).is_none())
        {
            tables.entry(name).and_modify(|known| *known = mode.max(*known)).or_insert(mode);
        }
        tables
    }

    async fn within_lock_wait<T>(&self, wait: impl Future<Output = T>) -> Result<T, SqlError> {
        let patience = lock_wait_timeout(self);
        let waited = self
            .env
            .process
            .interrupt
            .interruptible(tokio::time::timeout(patience, wait))
            .await
            .map_err(from_exec)?;
        waited.map_err(|_| SqlError::with(ErrorCode::LockWaitTimeout, &[]))
    }
}
