//! `read_only` and its relatives at the moment when a change becomes durable.
//!
//! A statement is checked when it begins, but may commit much later. So each commit and each schema change takes a
//! [`WritePermit`], and the statement that sets the variable waits for those that were taken before.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering, fence};
use std::time::Duration;

use tidewater_checks::internal::check_writer;
use tidewater_ddl::internal::{unfinished_jobs, until_jobs_end};
use tidewater_sysvars::Writes;
use tidewater_types::{ErrorCode, SqlError, on_heap};

use crate::database::Database;
use crate::environment::Environment;
use crate::error::{from_ddl, from_exec};
use crate::missed_settings::{is_current, until_current};
use crate::processes::Process;
use crate::table_locks::lock_wait_timeout;
use crate::transaction::{OpenTransaction, TransactionState};

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A schema change may be waiting for the locks of the session that waits for it.
const WAIT_UNDER_LOCKS_MAX: Duration = Duration::from_secs(10);

/// The permits of one session.
#[derive(Default)]
pub(crate) struct Permits {
    held: AtomicU32,
    /// How often `held` has returned to zero.
    releases: AtomicU64,
    /// The changes of global variables that the node had loaded when the first of them was taken.
    variables: AtomicU64,
}

impl Permits {
    /// Whether `read_only` may have been set without waiting for these permits.
    pub(crate) fn are_outdated(&self, database: &Database) -> bool {
        self.held.load(Ordering::Relaxed) > 0
            && database.missed_settings.has_variables_after(self.variables.load(Ordering::Relaxed))
    }
}

/// Allows a session to make changes durable until it is dropped.
pub(crate) struct WritePermit(Arc<Process>);

impl WritePermit {
    /// Fails if the server is read-only for the session, unless this is part of a change that has a permit.
    pub(crate) async fn take(env: &Environment) -> Result<Self, SqlError> {
        Self::take_despite(env, None).await
    }

    /// As in MySQL, `read_only` lets a prepared transaction commit, because its coordinator has already decided. The
    /// stricter variables do not: a switch to another server relies on them to stop all changes.
    pub(crate) async fn to_commit_prepared(env: &Environment) -> Result<Self, SqlError> {
        Self::take_despite(env, Some(Writes::OfAdministrators)).await
    }

    async fn take_despite(env: &Environment, ignored: Option<Writes>) -> Result<Self, SqlError> {
        if !env.internal && !is_current(env) {
            on_heap(|| until_current(env)).await?;
        }
        // The variable is read afterward, so either this sees it or its setter sees the permit.
        let is_first = env.process.permits.held.fetch_add(1, Ordering::SeqCst) == 0;
        let permit = Self(Arc::clone(&env.process));
        if is_first {
            let variables = if env.internal { u64::MAX } else { env.db.missed_settings.loaded_variables() };
            env.process.permits.variables.store(variables, Ordering::Relaxed);
        }
        match env.db.services.variables.writes().filter(|writes| Some(*writes) != ignored) {
            Some(writes) if is_first && !env.internal => check_writer(writes, &env.names()).map(|()| permit),
            _ => Ok(permit),
        }
    }

    /// A transaction that has changed only temporary tables needs none. One that is refused is rolled back.
    pub(crate) async fn to_commit(
        env: &Environment,
        open: &mut OpenTransaction,
    ) -> Result<Option<Self>, SqlError> {
        if !is_current(env) && !open.has_shared_changes() {
            return Ok(None);
        }
        match Self::take(env).await {
            Ok(permit) => Ok(Some(permit)),
            Err(_) if !open.has_shared_changes() => Ok(None),
            Err(error) => {
                on_heap(|| open.rollback()).await;
                Err(error)
            }
        }
    }
}

impl Drop for WritePermit {
    fn drop(&mut self) {
        let permits = &self.0.permits;
        if permits.held.fetch_sub(1, Ordering::SeqCst) == 1 {
            permits.releases.fetch_add(1, Ordering::Release);
        }
    }
}

/// Waits until the permits that the sessions of this node hold now are dropped.
pub(crate) async fn wait_for_permits(database: &Database) {
    fence(Ordering::SeqCst);
    let releases = |process: &Process| process.permits.releases.load(Ordering::Acquire);
    let processes: Vec<_> =
        database.processes.list().into_iter().map(|process| (releases(&process), process)).collect();
    for (before, process) in processes {
        while process.permits.held.load(Ordering::SeqCst) > 0 && releases(&process) == before {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The same for a statement, subject to `lock_wait_timeout` and to KILL. It also waits for the schema changes that
/// have outlived their sessions.
pub(crate) async fn wait_for_writers(
    env: &Environment,
    transaction: &TransactionState,
) -> Result<(), SqlError> {
    let mut limit = lock_wait_timeout(env);
    if transaction.current.is_some() || !transaction.table_locks.is_empty() {
        limit = limit.min(WAIT_UNDER_LOCKS_MAX);
    }
    let wait = tokio::time::timeout(limit, async {
        wait_for_permits(&env.db).await;
        until_jobs_end(env.db.ddl(), &unfinished_jobs(env.db.ddl(), |_| true).await?).await
    });
    let waited = env.process.interrupt.interruptible(wait).await.map_err(from_exec)?;
    let message = "Lock wait timeout exceeded; the variable is set, but an earlier change is still running";
    waited.map_err(|_| SqlError::new(ErrorCode::LockWaitTimeout, message))?.map_err(from_ddl)
}
