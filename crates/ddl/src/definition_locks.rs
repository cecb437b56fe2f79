//! Locks that keep other statements from changing a table's definition between the planning of a statement and its last
//! job. They block no reader or writer.
//!
//! The statements of a node take their turns in order. In a cluster the holder also has a named lock for each table,
//! which ends with the lease of its node. A hidden constraint on a table that is not locked was left by a failure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_codec::TableId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::error::DdlError;
use crate::runner::Reach;
use crate::worker::Ddl;

/// How often a statement checks whether another node or a transaction has released a table.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const TURN: Duration = Duration::from_secs(1);
const TURN_PAUSE: Duration = Duration::from_millis(60);
const RELEASE_RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The granted and waiting locks of one node.
#[derive(Default)]
pub(crate) struct DefinitionLocks {
    last_number: u64,
    queue: BTreeMap<u64, Entry>,
    releases: watch::Sender<()>,
    last_release: Option<Instant>,
    turn_start: Option<Instant>,
}

impl DefinitionLocks {
    /// Whether this node has taken one lock after the other for so long that the others, which poll, need a pause.
    fn ends_turn(&mut self) -> bool {
        if self.turn_start.is_none()
            || self.last_release.is_none_or(|release| release.elapsed() >= TURN_PAUSE)
        {
            self.turn_start = Some(Instant::now());
        }
        self.turn_start.take_if(|start| start.elapsed() >= TURN).is_some()
    }
}

struct Entry {
    tables: BTreeSet<TableId>,
    /// No other statement of this node may take the tables, because this one has them or is asking the store for them.
    is_reserved: bool,
    is_granted: bool,
}

/// Locks the definitions of tables until it is dropped.
pub struct DefinitionLock {
    ddl: Arc<Ddl>,
    tables: BTreeSet<TableId>,
    /// Stands for the connection in the named locks, so that a late release does not end those of the next statement.
    number: u64,
    may_be_stored: bool,
}

impl DefinitionLock {
    /// Waits for the locks of `tables`, without a time limit. It also waits for the jobs and transactions that are
    /// changing one of `related`, because a job notices only changes to its own table. A session for which
    /// earlier statements may be waiting `passes_waiters`.
    pub fn acquire<'a>(
        ddl: &'a Arc<Ddl>,
        tables: &'a BTreeSet<TableId>,
        related: &'a BTreeSet<TableId>,
        passes_waiters: bool,
    ) -> BoxFuture<'a, Result<Self, DdlError>> {
        Box::pin(async move {
            let mut releases = ddl.definition_locks.lock().releases.subscribe();
            let mut lock = Self::enqueue(ddl, tables.clone());
            loop {
                if (passes_waiters || lock.is_first())
                    && !ddl.is_changing(related).await?
                    && lock.try_grant().await?
                {
                    if !ddl.is_changing(related).await? {
                        return Ok(lock);
                    }
                    // A transaction may need another of the tables.
                    lock = Self::enqueue(ddl, tables.clone());
                }
                if ddl.is_stopped() {
                    return Err(DdlError::Stopped);
                }
                _ = timeout(POLL_INTERVAL, releases.changed()).await;
            }
        })
    }

    /// Locks a table, unless a statement of a live node has locked it.
    pub async fn try_acquire(ddl: &Arc<Ddl>, table: TableId) -> Result<Option<Self>, DdlError> {
        let mut lock = Self::enqueue(ddl, BTreeSet::from([table]));
        Ok((lock.is_first() && lock.try_grant().await?).then_some(lock))
    }

    /// Whether a statement of any node has locked one of the tables.
    pub fn is_held<'a>(ddl: &'a Ddl, tables: &'a BTreeSet<TableId>) -> BoxFuture<'a, Result<bool, DdlError>> {
        Box::pin(ddl.is_definition_locked(tables))
    }

    /// Waits until none has.
    pub fn until_free<'a>(
        ddl: &'a Ddl,
        tables: &'a BTreeSet<TableId>,
    ) -> BoxFuture<'a, Result<(), DdlError>> {
        Box::pin(async move {
            let mut releases = ddl.definition_locks.lock().releases.subscribe();
            while Self::is_held(ddl, tables).await? {
                _ = timeout(POLL_INTERVAL, releases.changed()).await;
            }
            Ok(())
        })
    }

    /// Whether all of these tables are locked.
    pub fn covers(&self, tables: &BTreeSet<TableId>) -> bool {
        self.tables.is_superset(tables)
    }

    /// Whether another node may have taken the lock, because this one has missed its lease.
    pub fn is_lost(&self) -> BoxFuture<'_, Result<bool, DdlError>> {
        Box::pin(async move {
            let held = lock_names(&self.tables).into_iter().map(|name| (name, self.number)).collect();
            Ok(self.may_be_stored && !self.ddl.lost_named_locks(held).await?.is_empty())
        })
    }

    fn enqueue(ddl: &Arc<Ddl>, tables: BTreeSet<TableId>) -> Self {
        let mut locks = ddl.definition_locks.lock();
        locks.last_number += 1;
        let number = locks.last_number;
        locks.queue.insert(number, Entry { tables: tables.clone(), is_reserved: false, is_granted: false });
        Self { ddl: Arc::clone(ddl), tables, number, may_be_stored: false }
    }

    fn is_first(&self) -> bool {
        let locks = self.ddl.definition_locks.lock();
        locks.queue.range(..self.number).all(|(_, earlier)| earlier.tables.is_disjoint(&self.tables))
    }

    fn try_reserve(&self) -> bool {
        let queue = &mut self.ddl.definition_locks.lock().queue;
        let is_free =
            queue.values().all(|other| !other.is_reserved || other.tables.is_disjoint(&self.tables));
        queue.entry(self.number).and_modify(|entry| entry.is_reserved = is_free);
        is_free
    }

    /// Takes all tables or none, so that waiting statements cannot form a cycle.
    async fn try_grant(&mut self) -> Result<bool, DdlError> {
        if !self.try_reserve() {
            return Ok(false);
        }
        let mut is_granted = true;
        if self.ddl.is_one_of_several() {
            if self.ddl.definition_locks.lock().ends_turn() {
                sleep(TURN_PAUSE).await;
            }
            // A commit that fails may still take effect. A lock that this node has yet to release is replaced.
            self.may_be_stored = true;
            is_granted = self.ddl.take_named_locks(lock_names(&self.tables), self.number).await?;
            self.may_be_stored = is_granted;
        }
        let mut locks = self.ddl.definition_locks.lock();
        locks
            .queue
            .entry(self.number)
            .and_modify(|entry| (entry.is_reserved, entry.is_granted) = (is_granted, is_granted));
        Ok(is_granted)
    }
}

impl Drop for DefinitionLock {
    fn drop(&mut self) {
        {
            let mut locks = self.ddl.definition_locks.lock();
            if locks.queue.remove(&self.number).is_some_and(|entry| entry.is_granted) {
                locks.last_release = Some(Instant::now());
            }
            locks.releases.send_replace(());
        }
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| self.may_be_stored) else {
            return;
        };
        let (ddl, names, number) = (Arc::clone(&self.ddl), lock_names(&self.tables), self.number);
        runtime.spawn(async move {
            while let Err(error) = ddl.release_named_locks(&names, number).await {
                if ddl.is_stopped() {
                    return;
                }
                tracing::warn!(%error, "failed to release the lock on a table definition; retrying");
                sleep(RELEASE_RETRY_PAUSE).await;
            }
        });
    }
}

impl Ddl {
    /// Whether a transaction or a job changes one of the tables. A job outlives its statement if the node fails.
    async fn is_changing(&self, tables: &BTreeSet<TableId>) -> Result<bool, DdlError> {
        Ok(tables.iter().any(|table| self.locks.owner_of(*table).is_some())
            || (!tables.is_empty()
                && self.queued_jobs().await?.iter().any(|job| Reach::of(job).has_any(tables))))
    }

    /// Whether a statement of any node holds the [`DefinitionLock`] of one of the tables.
    pub(crate) async fn is_definition_locked(&self, tables: &BTreeSet<TableId>) -> Result<bool, DdlError> {
        let holds = |entry: &Entry| entry.is_granted && !entry.tables.is_disjoint(tables);
        if self.definition_locks.lock().queue.values().any(holds) {
            return Ok(true);
        }
        for name in lock_names(tables).iter().filter(|_| self.is_one_of_several()) {
            if self.named_lock_holder(name).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The names are longer than the 64 characters that `GET_LOCK()` accepts.
fn lock_names(tables: &BTreeSet<TableId>) -> Vec<String> {
    tables.iter().map(|table| format!("definition of table {:064}", table.0)).collect()
}
