//! LOCK TABLES where there are several SQL nodes: each node mirrors all requests in the store, its own too, in its
//! queue, and confirms them when they are granted there.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_ddl::internal::extend_table_lock;
use tidewater_ddl::{Ddl, DdlError, LockedTable, TableLock};
use tidewater_statement::error::from_ddl;
use tidewater_types::SqlError;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::{Held, Mode, TableLocks, TableName, Tables};

/// How often a session looks whether all nodes have confirmed, and how soon a failed write is tried again.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);
/// How often a node that has requests looks whether their nodes are still there.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long the extension of a lock waits for other nodes. It exceeds their lease, so it ends the wait only for a node
/// of an earlier release, which does not confirm a lock twice.
const EXTENSION_WAIT_MAX: Duration = Duration::from_secs(10);

/// The requests in the store, as this node knows them.
pub(crate) struct Mirror {
    ddl: Arc<Ddl>,
    locks: Arc<TableLocks>,
    /// By their ids. Held while they are read, so that an older reading never follows a newer one.
    queued: tokio::sync::Mutex<BTreeMap<i64, Queued>>,
    /// The connections of this node that want their requests; any other of its requests is released.
    wanted: Mutex<BTreeMap<u64, Option<i64>>>,
}

/// A request's place in this node's queue.
struct Queued {
    held: Arc<Held>,
    /// It grows when the request is extended.
    table_count: usize,
    /// Ends the task that confirms it.
    _ends: oneshot::Sender<()>,
}

/// A session's request. Dropped, it is released in the background.
pub(crate) struct Requested {
    mirror: Arc<Mirror>,
    connection: u64,
}

impl Mirror {
    pub(crate) fn new(ddl: &Arc<Ddl>, locks: &Arc<TableLocks>) -> Arc<Self> {
        let (ddl, locks) = (Arc::clone(ddl), Arc::clone(locks));
        Arc::new(Self { ddl, locks, queued: Default::default(), wanted: Mutex::default() })
    }

    /// Reads the requests, and follows them until the node stops. A node that is alone has none.
    pub(crate) async fn start(self: &Arc<Self>) -> Result<(), SqlError> {
        let Some(mut notices) = self.ddl.notices() else { return Ok(()) };
        self.follow().await?;
        let mirror = Arc::downgrade(self);
        tokio::spawn(async move {
            let mut followed = None;
            while !matches!(timeout(EXPIRY_INTERVAL, notices.changed()).await, Ok(Err(_))) {
                let told = Some(notices.borrow_and_update().table_locks);
                let Some(mirror) = mirror.upgrade().filter(|mirror| !mirror.ddl.is_stopped()) else { return };
                if (told != followed || !mirror.locks.is_idle()) && mirror.follow().await.is_ok() {
                    followed = told;
                }
            }
        });
        Ok(())
    }

    /// Waits until all nodes keep their clients away from the tables. Calls `on_queued` once the request has its place.
    pub(crate) async fn lock(
        self: &Arc<Self>,
        connection: u64,
        tables: &Tables,
        on_queued: impl FnOnce(),
    ) -> Result<Requested, SqlError> {
        let requested = Requested { mirror: Arc::clone(self), connection };
        self.wanted.lock().insert(connection, None);
        let id = self.ddl.request_table_lock(connection, to_stored(tables)).await.map_err(from_ddl)?;
        self.wanted.lock().insert(connection, Some(id));
        self.follow().await?;
        on_queued();
        self.until_held(id).await?;
        Ok(requested)
    }

    /// Adds tables to the lock that a connection holds.
    pub(crate) async fn extend(&self, connection: u64, tables: &Tables) -> Result<(), SqlError> {
        let Some(id) = self.wanted.lock().get(&connection).copied().flatten() else { return Ok(()) };
        extend_table_lock(&self.ddl, id, to_stored(tables)).await.map_err(from_ddl)?;
        self.follow().await?;
        timeout(EXTENSION_WAIT_MAX, self.until_held(id)).await.unwrap_or(Ok(()))
    }

    async fn until_held(&self, id: i64) -> Result<(), SqlError> {
        while !self.ddl.is_table_lock_held(id).await.map_err(from_ddl)? {
            sleep(LOOK_INTERVAL).await;
        }
        Ok(())
    }

    /// Makes this node's queue what the store says.
    pub(crate) async fn follow(&self) -> Result<(), SqlError> {
        self.refresh(&mut *self.queued.lock().await).await.map_err(from_ddl)
    }

    /// Follows the store after this node's lease had expired. Passes to `close` the connections whose locks are gone,
    /// and those that have written to tables that another node has locked meanwhile.
    pub(crate) async fn recover(&self, close: impl Fn(Vec<u64>)) -> Result<(), DdlError> {
        let mut queued = self.queued.lock().await;
        // Copied first: the store's list may predate a request that is made later.
        let mut lost = self.wanted.lock().clone();
        self.refresh(&mut queued).await?;
        lost.retain(|connection, request| {
            request.is_some_and(|id| !queued.contains_key(&id))
                && self.wanted.lock().get(connection) == Some(request)
        });
        close(lost.into_keys().collect());
        if queued.is_empty() {
            return Ok(());
        }
        for (id, lock) in self.ddl.table_locks().await? {
            if let Some(request) = queued.get(&id).filter(|_| lock.may_have_bypassed(self.ddl.node())) {
                close(request.held.impose());
            }
        }
        Ok(())
    }

    async fn refresh(&self, queued: &mut BTreeMap<i64, Queued>) -> Result<(), DdlError> {
        let mut live = BTreeSet::new();
        for (id, lock) in self.ddl.table_locks().await? {
            let is_wanted =
                self.wanted.lock().get(&lock.connection).is_some_and(|own| own.is_none_or(|own| own == id));
            if lock.is_of(self.ddl.node()) && !is_wanted {
                self.ddl.release_table_lock(id).await?;
                continue;
            }
            live.insert(id);
            let held = match queued.get(&id) {
                None => Arc::new(self.locks.request(lock.connection, from_stored(&lock))),
                Some(known) if known.table_count == lock.tables.len() => continue,
                Some(known) => {
                    self.locks.extend(lock.connection, &from_stored(&lock));
                    Arc::clone(&known.held)
                }
            };
            queued.insert(id, self.queue(id, held, lock.tables.len()));
        }
        queued.retain(|id, _| live.contains(id));
        Ok(())
    }

    fn queue(&self, id: i64, held: Arc<Held>, table_count: usize) -> Queued {
        let (ends, ended) = oneshot::channel();
        let confirming = confirm(Arc::downgrade(&self.ddl), Arc::clone(&held), id);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = ended => {}
                () = confirming => {}
            }
        });
        Queued { held, table_count, _ends: ends }
    }
}

fn to_stored(tables: &Tables) -> Vec<LockedTable> {
    let locked = |((database, table), mode): (&TableName, &Mode)| LockedTable {
        database: database.to_string(),
        table: table.to_string(),
        is_write: *mode == Mode::Write,
    };
    tables.iter().map(locked).collect()
}

fn from_stored(lock: &TableLock) -> Tables {
    let mut tables = Tables::new();
    for LockedTable { database, table, is_write } in &lock.tables {
        let mode = if *is_write { Mode::Write } else { Mode::Read };
        tables.insert((database.as_str().into(), table.as_str().into()), mode);
    }
    tables
}

async fn confirm(ddl: Weak<Ddl>, held: Arc<Held>, id: i64) {
    held.granted().await;
    drop(held);
    while let Some(ddl) = ddl.upgrade().filter(|ddl| !ddl.is_stopped())
        && ddl.confirm_table_lock(id).await.is_err()
    {
        sleep(LOOK_INTERVAL).await;
    }
}

impl Drop for Requested {
    fn drop(&mut self) {
        self.mirror.wanted.lock().remove(&self.connection);
        let mirror = Arc::clone(&self.mirror);
        // Should this fail, the node's next look at the requests releases it.
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { mirror.follow().await });
        }
    }
}
