//! Sessions that wait for metadata locks, and what other sessions can see of them.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tidewater_catalog::{Job, TableInfo};
use tidewater_codec::TableId;
use tidewater_ddl::{HeldLock, JobOptions, LockMode};
use tidewater_types::{ErrorCode, SqlError};
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::tables::TableUse;
use crate::database::Database;
use crate::error::{SCHEMA_CHANGED, from_ddl, from_exec};
use crate::processes::Process;
use crate::session::Session;
use crate::table_locks::{GivesWay, Mode, Tables};

/// The state in the process list.
pub(crate) const WAITING_STATE: &str = "Waiting for table metadata lock";

/// A lock that a session waits for.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct PendingLock {
    pub(crate) connection: u64,
    pub(crate) table: TableId,
    /// `None` for DDL.
    pub(crate) mode: Option<LockMode>,
}

/// The metadata locks of one node.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct LockReport {
    pub(crate) held: Vec<HeldLock>,
    pub(crate) pending: Vec<PendingLock>,
}

impl LockReport {
    pub(crate) fn of(database: &Database) -> Self {
        let mut pending = Vec::new();
        database.processes.for_each(|process| pending.extend_from_slice(&process.pending_locks.lock()));
        Self { held: database.ddl().metadata_locks().held(), pending }
    }
}

/// Shows a session's pending locks until it is dropped.
struct ShownWait(Arc<Process>);

impl ShownWait {
    fn show(&self, tables: &[TableId], mode: Option<LockMode>) {
        let pending = tables.iter().map(|&table| PendingLock { connection: self.0.id, table, mode });
        *self.0.pending_locks.lock() = pending.collect();
    }
}

impl Drop for ShownWait {
    fn drop(&mut self) {
        self.show(&[], None);
    }
}

/// A statement that waits for DDL to reopen a table.
pub(super) struct StatementWait {
    shown: ShownWait,
    changes: watch::Receiver<()>,
    deadline: Instant,
}

impl StatementWait {
    pub(super) fn new(session: &Session, closed: TableId, tables: &[TableUse<'_>]) -> Self {
        let shown = ShownWait(Arc::clone(&session.env.process));
        shown.show(&[closed], tables.iter().find(|(table, _)| table.id == closed).map(|(_, mode)| *mode));
        let changes = session.env.db.ddl().metadata_locks().changes();
        Self { shown, changes, deadline: Instant::now() + lock_wait_timeout(session) }
    }

    pub(super) async fn until_changed(&mut self) -> Result<(), SqlError> {
        let changed =
            self.shown.0.interrupt.interruptible(timeout_at(self.deadline, self.changes.changed())).await;
        changed.map_err(from_exec)?.map(drop).map_err(|_| SqlError::with(ErrorCode::LockWaitTimeout, &[]))
    }
}

/// Runs a DDL job subject to the session's `lock_wait_timeout` and to KILL.
pub(crate) async fn run_job(session: &Session, job: Job, options: JobOptions<'_>) -> Result<Job, SqlError> {
    session.env.process.release_query_locks();
    let shown = ShownWait(Arc::clone(&session.env.process));
    let show = |tables: &[TableId]| shown.show(tables, None);
    let mut options = options;
    options.on_lock_wait = Some(&show);
    options.lock_wait_timeout = Some(lock_wait_timeout(session));
    session
        .env
        .db
        .ddl()
        .run_with(job, options, session.env.process.interrupt.query_killed())
        .await
        .map_err(from_ddl)
}

/// A column or index that is half added or half dropped would mislead the planning of an ALTER TABLE. Waits for its
/// job, and then returns the error that has the statement planned again.
pub(crate) async fn for_background_job(session: &Session, table: &TableInfo) -> Result<(), SqlError> {
    let is_changing = |table: &TableInfo| {
        table.columns.iter().any(|column| !column.state.is_public())
            || table.indices.iter().any(|index| !index.state.is_public())
    };
    if !is_changing(table) {
        return Ok(());
    }
    let mut wait = StatementWait::new(session, table.id, &[]);
    while session.env.db.schema().table_by_id(table.id).is_some_and(|current| is_changing(current)) {
        if !session.env.db.ddl().jobs(0).await.map_err(from_ddl)?.iter().any(|job| job.table_id == table.id) {
            // Either the job has just ended, or its rollback failed and left the object behind for good.
            let stored = session.env.db.ddl().load_latest().await.map_err(from_ddl)?;
            if stored.table_by_id(table.id).is_some_and(|current| current.update_ts == table.update_ts) {
                return Ok(());
            }
            break;
        }
        wait.until_changed().await?;
    }
    Err(SqlError::new(ErrorCode::InfoSchemaChanged, SCHEMA_CHANGED))
}

/// Runs a wait for another session's LOCK TABLES. Fails with error 1213 if that session runs DDL that waits for us.
pub(crate) async fn unless_deadlocked<T>(
    session: &Session,
    wait: impl Future<Output = T>,
) -> Result<T, SqlError> {
    session.env.process.release_query_locks();
    let locks = session.env.db.ddl().metadata_locks();
    // Only the holder of a write lock can run DDL on its table.
    let is_write_locked = |table| {
        session.env.db.schema().located_table(table).is_some_and(|(database, table)| {
            let read = Tables::from([((database.as_str().into(), table.name.as_str().into()), Mode::Read)]);
            session.env.db.table_locks.try_enter(session.id(), &read, GivesWay::ToGranted).is_err()
        })
    };
    let blocks_holder = |lock: &HeldLock| {
        lock.connection == session.id() && !lock.blocked_jobs.is_empty() && is_write_locked(lock.table)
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

pub(crate) fn lock_wait_timeout(session: &Session) -> Duration {
    Duration::from_secs(session.env.vars.by_name("lock_wait_timeout").parse().unwrap_or(1))
}
