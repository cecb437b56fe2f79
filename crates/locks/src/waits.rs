//! Sessions that wait for table locks and metadata locks, and what other sessions can see of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_catalog::{Job, TableInfo};
use tidewater_codec::TableId;
use tidewater_ddl::internal::{DefinitionLock, SchemaTransaction, unfinished_jobs, until_jobs_end};
use tidewater_ddl::{HeldLock, JobOptions, LockMode};
use tidewater_statement::Interrupt;
use tidewater_statement::error::{SCHEMA_CHANGED, from_ddl, from_exec};
use tidewater_statement::internal::from_job_wait;
use tidewater_types::{ErrorCode, SqlError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::node::NodeLocks;
use crate::plan_tables::{TableUse, changed_tables};
use crate::session::Blocked;
use crate::table_locks::report::TableWait;
use crate::table_locks::{Claim, GivesWay, Mode, Tables, all_tables};

const WAIT_UNDER_TABLE_LOCKS_MAX: Duration = Duration::from_secs(50);

/// Waits for locks on behalf of one statement, subject to `lock_wait_timeout` and to KILL.
#[derive(Clone)]
pub struct LockWaiter {
    node: Arc<NodeLocks>,
    connection: u64,
    interrupt: Interrupt,
    timeout: Duration,
}

impl LockWaiter {
    /// Creates a waiter. `timeout` applies to each wait separately.
    pub fn new(node: &Arc<NodeLocks>, connection: u64, interrupt: &Interrupt, timeout: Duration) -> Self {
        Self { node: Arc::clone(node), connection, interrupt: interrupt.clone(), timeout }
    }

    /// Begins a wait for DDL to reopen the table `closed`, which is one of `tables`.
    pub fn for_table(&self, closed: TableId, tables: &[TableUse<'_>]) -> StatementWait {
        let shown = ShownWait(self.clone());
        shown.show(&[closed], tables.iter().find(|(table, _)| table.id == closed).map(|(_, mode)| *mode));
        let changes = self.node.ddl.metadata_locks().changes();
        StatementWait { shown, changes, deadline: Instant::now() + self.timeout }
    }

    /// Waits until no other session's LOCK TABLES blocks a statement. Returns the claim on the tables that it writes.
    pub async fn enter(&self, blocked: Blocked<'_>) -> Result<Option<Claim>, SqlError> {
        let _listed = self.node.tables.list_blocked(self.connection, blocked.wanted, blocked.gives_way);
        let shown = ShownWait(self.clone());
        shown.show_table_locks(blocked.wanted, Some(LockMode::Write));
        let enter = || self.node.tables.try_enter(self.connection, blocked.wanted, blocked.gives_way).ok();
        let claim = self.limited(self.unless_deadlocked(self.node.tables.until(enter))).await??;
        Ok((!claim.tables.is_empty()).then_some(claim))
    }

    /// Waits until the tables are locked on all nodes. They stay locked until the result is dropped.
    pub(crate) async fn lock(&self, tables: &Tables) -> Result<Box<dyn Send + Sync>, SqlError> {
        // A client that sees the wait may rely on the place of the request in the queue.
        let shown = ShownWait(self.clone());
        let show = || shown.show_table_locks(tables, None);
        if self.node.ddl.is_one_of_several() {
            let requested = Box::pin(self.node.mirror.lock(self.connection, tables, show));
            return Ok(Box::new(self.limited(requested).await??));
        }
        let held = self.node.tables.request(self.connection, tables.clone());
        show();
        self.limited(held.granted()).await?;
        Ok(Box::new(held))
    }

    /// Like [`Self::lock`], but also waits for the schema changes whose sessions no longer claim the tables.
    pub(crate) async fn lock_after_jobs(&self, tables: &Tables) -> Result<Box<dyn Send + Sync>, SqlError> {
        let ddl = &self.node.ddl;
        let conflicts = |job: &Job| {
            tables.contains_key(&all_tables())
                || changed_tables(&ddl.schema(), job).keys().any(|name| tables.contains_key(name))
        };
        loop {
            let held = self.lock(tables).await?;
            let jobs = unfinished_jobs(ddl, conflicts).await.map_err(from_ddl)?;
            if jobs.is_empty() {
                return Ok(held);
            }
            // A job may be waiting for a transaction that the lock would block.
            drop(held);
            let shown = ShownWait(self.clone());
            shown.show_table_locks(tables, None);
            self.limited(until_jobs_end(ddl, &jobs)).await?.map_err(from_ddl)?;
        }
    }

    /// Like [`Self::lock_after_jobs`], but also waits for the statements that have locked the definitions of the
    /// tables to be written. Such a statement may need the table later, and this session may want to alter it.
    pub(crate) async fn lock_after_ddl(&self, tables: &Tables) -> Result<Box<dyn Send + Sync>, SqlError> {
        let ddl = &self.node.ddl;
        loop {
            let held = self.lock_after_jobs(tables).await?;
            let (schema, mut ids) = (ddl.schema(), BTreeSet::new());
            for ((database, name), _) in tables.iter().filter(|(_, mode)| **mode == Mode::Write) {
                ids.extend(schema.table(database, name).map(|table| table.id));
            }
            if !DefinitionLock::is_held(ddl, &ids).await.map_err(from_ddl)? {
                return Ok(held);
            }
            drop(held);
            let shown = ShownWait(self.clone());
            shown.show(&Vec::from_iter(ids.iter().copied()), None);
            self.limited(DefinitionLock::until_free(ddl, &ids)).await?.map_err(from_ddl)?;
        }
    }

    /// Runs a DDL job subject to the session's `lock_wait_timeout` and to KILL.
    pub async fn run_job(&self, job: Job, options: JobOptions<'_>) -> Result<Job, SqlError> {
        let shown = ShownWait(self.clone());
        let show = |tables: &[TableId]| shown.show(tables, None);
        let mut options = options;
        options.on_lock_wait = Some(&show);
        options.lock_wait_timeout = Some(self.timeout);
        self.node.ddl.run_with(job, options, self.interrupt.query_killed()).await.map_err(from_job_wait)
    }

    /// Waits until a transaction has locked tables for its schema changes.
    #[doc(hidden)]
    pub async fn lock_for_ddl(
        &self,
        changes: &mut SchemaTransaction,
        tables: &BTreeSet<TableId>,
    ) -> Result<(), SqlError> {
        let shown = ShownWait(self.clone());
        shown.show(&Vec::from_iter(tables.iter().copied()), None);
        self.limited(changes.lock(tables)).await?.map_err(from_ddl)
    }

    /// Waits for a [`DefinitionLock`]. No one detects a cycle through the session's table locks, so the wait is limited
    /// if it `holds_tables`.
    #[doc(hidden)]
    pub async fn lock_definitions(
        &self,
        tables: &BTreeSet<TableId>,
        related: &BTreeSet<TableId>,
        holds_tables: bool,
    ) -> Result<DefinitionLock, SqlError> {
        let shown = ShownWait(self.clone());
        shown.show(&Vec::from_iter(tables.iter().copied()), None);
        let timeout = if holds_tables { self.timeout.min(WAIT_UNDER_TABLE_LOCKS_MAX) } else { self.timeout };
        let lock = DefinitionLock::acquire(&self.node.ddl, tables, related, holds_tables);
        self.until(Instant::now() + timeout, lock).await?.map_err(from_ddl)
    }

    /// A column or index that is half added or half dropped would mislead the planning of an ALTER TABLE. Waits for
    /// its job, and then returns the error that has the statement planned again.
    pub async fn for_background_job(&self, table: &TableInfo) -> Result<(), SqlError> {
        let is_changing = |table: &TableInfo| {
            table.columns.iter().any(|column| !column.state.is_public())
                || table.indices.iter().any(|index| !index.state.is_public())
        };
        if !is_changing(table) {
            return Ok(());
        }
        let mut wait = self.for_table(table.id, &[]);
        while self.node.ddl.schema().table_by_id(table.id).is_some_and(|current| is_changing(current)) {
            if !self.node.ddl.jobs(0).await.map_err(from_ddl)?.iter().any(|job| job.table_id == table.id) {
                // Either the job has just ended, or its rollback failed and left the object behind for good.
                let stored = self.node.ddl.load_latest().await.map_err(from_ddl)?;
                if stored.table_by_id(table.id).is_some_and(|current| current.update_ts == table.update_ts) {
                    return Ok(());
                }
                break;
            }
            wait.until_changed().await?;
        }
        Err(SqlError::new(ErrorCode::InfoSchemaChanged, SCHEMA_CHANGED))
    }

    /// Runs a wait for another session's LOCK TABLES. Fails with error 1213 if that session runs DDL that waits
    /// for us.
    async fn unless_deadlocked<T>(&self, wait: impl Future<Output = T>) -> Result<T, SqlError> {
        let locks = self.node.ddl.metadata_locks();
        // Only the holder of a write lock can run DDL on its table.
        let is_write_locked = |table| {
            self.node.ddl.schema().located_table(table).is_some_and(|(database, table)| {
                let read =
                    Tables::from([((database.as_str().into(), table.name.as_str().into()), Mode::Read)]);
                self.node.tables.try_enter(self.connection, &read, GivesWay::ToGranted).is_err()
            })
        };
        let blocks_holder = |lock: &HeldLock| {
            lock.connection == self.connection && !lock.blocked_jobs.is_empty() && is_write_locked(lock.table)
        };
        let (mut changes, mut wait) = (locks.changes(), std::pin::pin!(wait));
        while !locks.held().iter().any(blocks_holder) {
            tokio::select! {
                biased;
                done = &mut wait => return Ok(done),
                _ = changes.changed() => {}
            }
        }
        Err(SqlError::with(ErrorCode::LockDeadlock, &[]))
    }

    async fn limited<T>(&self, wait: impl Future<Output = T>) -> Result<T, SqlError> {
        self.until(Instant::now() + self.timeout, wait).await
    }

    async fn until<T>(&self, deadline: Instant, wait: impl Future<Output = T>) -> Result<T, SqlError> {
        let waited = self.interrupt.interruptible(timeout_at(deadline, wait)).await.map_err(from_exec)?;
        waited.map_err(|_| SqlError::with(ErrorCode::LockWaitTimeout, &[]))
    }
}

/// A statement that waits for DDL to reopen a table.
pub struct StatementWait {
    shown: ShownWait,
    changes: watch::Receiver<()>,
    deadline: Instant,
}

impl StatementWait {
    /// Waits for the next change of the metadata locks, after which the statement should try again.
    pub async fn until_changed(&mut self) -> Result<(), SqlError> {
        self.shown.0.until(self.deadline, self.changes.changed()).await.map(drop)
    }
}

/// A lock that a session waits for.
#[derive(Clone, Serialize, Deserialize)]
pub struct PendingLock {
    /// The waiting session.
    pub connection: u64,
    /// The table that it waits for.
    pub table: TableId,
    /// `None` for DDL.
    pub mode: Option<LockMode>,
}

/// The metadata locks of one node.
#[derive(Default, Serialize, Deserialize)]
pub struct LockReport {
    /// The granted locks.
    pub held: Vec<HeldLock>,
    /// The locks that sessions wait for.
    pub pending: Vec<PendingLock>,
}

/// The waits of one node for metadata locks and table locks.
#[derive(Default, Serialize, Deserialize)]
pub struct NodeWaits {
    /// The metadata locks that DDL waits for.
    pub blocking: Vec<HeldLock>,
    /// The requests for metadata locks, each with the microseconds that it has waited.
    pub pending: Vec<(PendingLock, u64)>,
    /// The waits that table locks cause.
    pub tables: Vec<TableWait>,
}

impl NodeWaits {
    /// Returns the current waits of a node.
    pub fn of(node: &NodeLocks) -> Self {
        let mut blocking = node.ddl.metadata_locks().held();
        blocking.retain(|lock| !lock.blocked_jobs.is_empty());
        Self { blocking, pending: node.waits.timed(), tables: node.tables.waits() }
    }
}

struct Pending {
    locks: Vec<PendingLock>,
    since: Instant,
    kind: LockKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum LockKind {
    Metadata,
    Table,
    Global,
}

/// The metadata locks that the sessions of a node wait for. Clones share their state.
#[derive(Clone, Default)]
pub struct MetadataWaits(Arc<Mutex<BTreeMap<u64, Pending>>>);

impl MetadataWaits {
    /// Whether a session waits for a metadata lock or a table lock.
    pub fn is_waiting(&self, connection: u64) -> bool {
        self.0.lock().contains_key(&connection)
    }

    /// Returns the state of a waiting session, in the words of MySQL's process list.
    #[doc(hidden)]
    pub fn state(&self, connection: u64) -> Option<&'static str> {
        Some(match self.0.lock().get(&connection)?.kind {
            LockKind::Metadata | LockKind::Table => "Waiting for table metadata lock",
            LockKind::Global => "Waiting for global read lock",
        })
    }

    pub(crate) fn list(&self) -> Vec<PendingLock> {
        self.0.lock().values().flat_map(|pending| &pending.locks).cloned().collect()
    }

    fn timed(&self) -> Vec<(PendingLock, u64)> {
        let mut timed = Vec::new();
        // The others are among the waits that table locks cause.
        for Pending { locks, since, .. } in
            self.0.lock().values().filter(|wait| wait.kind == LockKind::Metadata)
        {
            timed.extend(locks.iter().map(|lock| (lock.clone(), since.elapsed().as_micros() as u64)));
        }
        timed
    }
}

/// Shows a session's pending locks until it is dropped.
struct ShownWait(LockWaiter);

impl ShownWait {
    fn show(&self, tables: &[TableId], mode: Option<LockMode>) {
        let (connection, mut waits) = (self.0.connection, self.0.node.waits.0.lock());
        if tables.is_empty() {
            waits.remove(&connection);
        } else {
            let pending = waits.entry(connection).or_insert(Pending {
                locks: Vec::new(),
                since: Instant::now(),
                kind: LockKind::Metadata,
            });
            pending.locks = tables.iter().map(|&table| PendingLock { connection, table, mode }).collect();
        }
    }

    /// Shows a wait in the queue of table locks. `written` is the mode of the tables that are wanted for writing.
    fn show_table_locks(&self, tables: &Tables, written: Option<LockMode>) {
        let LockWaiter { node, connection, .. } = &self.0;
        let (schema, mut locks) = (node.ddl.schema(), Vec::new());
        for ((database, name), mode) in tables {
            let mode = if *mode == Mode::Write { written } else { Some(LockMode::Read) };
            let lock =
                |table: &Arc<TableInfo>| PendingLock { connection: *connection, table: table.id, mode };
            locks.extend(schema.table(database, name).map(lock));
        }
        let kind = if node.tables.has_global() { LockKind::Global } else { LockKind::Table };
        node.waits.0.lock().insert(*connection, Pending { locks, since: Instant::now(), kind });
    }
}

impl Drop for ShownWait {
    fn drop(&mut self) {
        self.show(&[], None);
    }
}
