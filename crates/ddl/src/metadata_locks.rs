//! Metadata locks on one SQL node: which transactions use which version of which table.
//!
//! A transaction locks a table at first use ([`LockSet::acquire`]) and keeps that version until it ends. Locks exist
//! only in the node's memory. Before a DDL job changes a table, it publishes a [`Request`], which each node grants when
//! the conflicting locks are gone (see `job_locks`).
//!
//! # Invariants
//! * **A lock is taken on the node's current version of a table**, and a request is installed after the schema that it
//!   was published with. So once a request is granted, no transaction on this node uses an earlier version.
//! * **No transaction locks a table that is closed to writes.** The job that reopens it never waits for one.
//! * **A lost lock fails the commit.** Commits compare the tables they wrote with [`LockSet::schema`], which shows an
//!   earlier version only while the lock on it is in force.
//!
//! Hot path: while no request is installed, a transaction takes only its own mutex and that of its shard. The lock
//! order is requests, shard, holder.

mod owned;
mod request;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_catalog::{InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tokio::sync::watch;

use crate::table_versions::can_coexist;
use request::Installed;
pub(crate) use request::{Owner, Request, RequestKind};

const SHARDS: u64 = 64;

/// The metadata locks of one SQL node.
pub struct MetadataLocks {
    shards: Vec<Mutex<Vec<Arc<Holder>>>>,
    requests: Mutex<Requests>,
    has_requests: AtomicBool,
    /// Whether one of the requests is that of a transaction.
    has_owned: AtomicBool,
    /// Signaled when a lock that a request waits for is released.
    released: watch::Sender<()>,
    /// Signaled when the requests or the schema change.
    changed: watch::Sender<()>,
    last_private_version: AtomicI64,
}

#[derive(Default)]
struct Requests {
    by_job: BTreeMap<i64, Installed>,
    /// Counts installed requests, to order them relative to locks.
    epoch: u64,
    /// The timestamp at which they were read from the store.
    read_ts: u64,
}

/// How long the locks of a [`LockSet`] last, and what they protect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockScope {
    /// A transaction, which keeps the table versions it locked.
    Transaction,
    /// A query outside a transaction. It reads one snapshot, so it never has to wait for DDL.
    Query,
    /// A transaction that DDL does not wait for. It fails if a table it wrote changes.
    Unprotected,
}

/// How a table is used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum LockMode {
    /// Rows are read.
    Read,
    /// Rows are written or locked.
    Write,
}

/// Why [`LockSet::acquire`] took no locks. Except after a deadlock, the statement must be planned again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockConflict {
    /// A table changed after the statement was planned.
    Changed,
    /// DDL has closed this table. Wait for [`MetadataLocks::changes`].
    Closed(TableId),
    /// The transaction that has closed a table may be waiting for this one, which must roll back.
    Deadlock,
}

/// A granted lock, for monitoring.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HeldLock {
    /// The connection that holds it.
    pub connection: u64,
    /// When that connection took the first lock of its transaction, in microseconds since 1970.
    pub since_micros: i64,
    /// The locked table.
    pub table: TableId,
    /// How the table is used.
    pub mode: LockMode,
    /// The DDL jobs that wait for this lock.
    pub blocked_jobs: Vec<i64>,
}

/// The locks of one transaction or query. Dropping the set releases them.
pub struct LockSet {
    node: Arc<MetadataLocks>,
    holder: Arc<Holder>,
}

struct Holder {
    connection: u64,
    since_micros: i64,
    scope: LockScope,
    state: Mutex<HolderState>,
}

#[derive(Default)]
struct HolderState {
    /// In the order of acquisition.
    locks: Vec<Lock>,
    staged: Option<(DbId, Arc<TableInfo>)>,
    /// The last result of [`LockSet::schema`], with the version it was derived from.
    derived: Option<(i64, Arc<InfoSchema>)>,
}

struct Lock {
    table: Arc<TableInfo>,
    mode: LockMode,
    schema_version: i64,
    /// [`Requests::epoch`] at acquisition, or 0 if there was no request.
    epoch: u64,
}

impl MetadataLocks {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            requests: Mutex::default(),
            has_requests: AtomicBool::new(false),
            has_owned: AtomicBool::new(false),
            released: watch::Sender::new(()),
            changed: watch::Sender::new(()),
            last_private_version: AtomicI64::new(0),
        })
    }

    /// Creates an empty set of locks for a connection.
    pub fn lock_set(self: &Arc<Self>, connection: u64, since_micros: i64, scope: LockScope) -> LockSet {
        let holder = Arc::new(Holder { connection, since_micros, scope, state: Mutex::default() });
        if scope != LockScope::Unprotected {
            self.shard(connection).lock().push(Arc::clone(&holder));
        }
        LockSet { node: Arc::clone(self), holder }
    }

    /// Signals whenever a request arrives or a closed table may have reopened.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// All locks held on this node, ordered by connection.
    pub fn held(&self) -> Vec<HeldLock> {
        let requests = self.requests.lock();
        let mut held = Vec::new();
        self.for_each_holder(|holder, state| {
            held.extend(state.locks.iter().map(|lock| {
                let blocked = requests.by_job.iter().filter(|(_, one)| one.waits_for(holder, lock));
                HeldLock {
                    connection: holder.connection,
                    since_micros: holder.since_micros,
                    table: lock.table.id,
                    mode: lock.mode,
                    blocked_jobs: blocked.map(|(job, _)| *job).collect(),
                }
            }));
        });
        held.sort_by_key(|lock| lock.connection);
        held
    }

    /// Returns `schema` with other versions of some of its tables.
    pub fn with_versions(&self, schema: &InfoSchema, tables: Vec<Arc<TableInfo>>) -> Arc<InfoSchema> {
        let home = |id| Some(schema.database(schema.located_table(id)?.0.lower())?.id);
        self.derive(schema, tables.into_iter().filter_map(|table| Some((home(table.id)?, table))))
    }

    /// Returns a unique negative version for a derived schema, because plans are cached by schema version.
    pub(crate) fn private_version(&self) -> i64 {
        self.last_private_version.fetch_sub(1, Ordering::Relaxed) - 1
    }

    fn derive(
        &self,
        schema: &InfoSchema,
        tables: impl IntoIterator<Item = (DbId, Arc<TableInfo>)>,
    ) -> Arc<InfoSchema> {
        let mut builder = InfoSchemaBuilder::from_schema(schema);
        for (database, table) in tables {
            builder.put_table(database, table);
        }
        Arc::new(builder.build(self.private_version()))
    }

    pub(crate) fn releases(&self) -> watch::Receiver<()> {
        self.released.subscribe()
    }

    pub(crate) fn schema_changed(&self) {
        self.changed.send_replace(());
    }

    /// Installs the requests that were stored at `read_ts`, unless a later state is installed already.
    pub(crate) fn install_all(&self, stored: BTreeMap<i64, Request>, read_ts: u64) {
        let mut requests = self.requests.lock();
        if read_ts < requests.read_ts {
            return;
        }
        requests.read_ts = read_ts;
        let jobs: BTreeSet<i64> = requests.by_job.keys().chain(stored.keys()).copied().collect();
        for job in jobs {
            self.replace(&mut requests, job, stored.get(&job));
        }
    }

    /// Replaces or withdraws the request of one job.
    pub(crate) fn install(&self, job: i64, request: Option<&Request>) {
        self.replace(&mut self.requests.lock(), job, request);
    }

    fn replace(&self, requests: &mut Requests, job: i64, request: Option<&Request>) {
        if requests.by_job.get(&job).map(|installed| &installed.request) == request {
            return;
        }
        let previous = requests.by_job.remove(&job);
        if previous.as_ref().is_some_and(|previous| previous.request.owner.is_some()) {
            // Jobs may be waiting for its tables.
            self.released.send_replace(());
        }
        if let Some(request) = request {
            requests.epoch += 1;
            requests.by_job.insert(job, Installed::new(request.clone(), requests.epoch, previous));
        }
        self.has_owned
            .store(requests.by_job.values().any(|one| one.request.owner.is_some()), Ordering::SeqCst);
        self.has_requests.store(!requests.by_job.is_empty(), Ordering::SeqCst);
        self.changed.send_replace(());
    }

    pub(crate) fn request_of(&self, job: i64) -> Option<Request> {
        self.requests.lock().by_job.get(&job).map(|installed| installed.request.clone())
    }

    /// Grants what can be granted, and returns the ids of all granted requests.
    pub(crate) fn grant(&self) -> Vec<u64> {
        let mut requests = self.requests.lock();
        let reserved: Vec<_> =
            requests.by_job.values().map(|one| requests.is_reserved(&one.request)).collect();
        for (installed, mut is_blocked) in
            requests.by_job.values_mut().zip(reserved).filter(|(one, _)| !one.is_granted)
        {
            self.for_each_holder(|holder, state| {
                is_blocked |= state.locks.iter().any(|lock| installed.waits_for(holder, lock));
            });
            installed.is_granted = !is_blocked;
        }
        requests.by_job.values().filter(|one| one.is_granted).map(|one| one.request.id).collect()
    }

    /// A lower bound for the schema versions under which this node may still commit.
    pub(crate) fn oldest_version(&self, current: &InfoSchema) -> i64 {
        let mut oldest = current.version();
        self.for_each_holder(|_, state| {
            let outdated = state.locks.iter().filter(|lock| !is_current(current, &lock.table));
            oldest = outdated.map(|lock| lock.schema_version).fold(oldest, i64::min);
        });
        oldest
    }

    /// Drops the locks that DDL may have ignored while this node was considered dead.
    pub(crate) fn revoke_outdated(&self, current: &InfoSchema) {
        let requests = self.requests.lock();
        let is_closed = |table| requests.by_job.values().any(|installed| installed.closes(table));
        self.for_each_holder(|_, state| {
            state.locks.retain(|lock| is_current(current, &lock.table) && !is_closed(lock.table.id));
            state.derived = None;
        });
        self.released.send_replace(());
    }

    fn shard(&self, connection: u64) -> &Mutex<Vec<Arc<Holder>>> {
        &self.shards[(connection % SHARDS) as usize]
    }

    fn for_each_holder(&self, mut visit: impl FnMut(&Holder, &mut HolderState)) {
        for shard in &self.shards {
            for holder in shard.lock().iter() {
                visit(holder, &mut holder.state.lock());
            }
        }
    }
}

impl LockSet {
    /// Locks the table versions that a statement was planned with: all of them, or none. `current` returns the node's
    /// newest schema.
    pub fn acquire(
        &self,
        wanted: &[(&Arc<TableInfo>, LockMode)],
        current: impl FnOnce() -> Arc<InfoSchema>,
    ) -> Result<(), LockConflict> {
        let mut state = self.holder.state.lock();
        if wanted.iter().all(|(table, _)| state.holds(table)) {
            state.upgrade(wanted);
            return Ok(());
        }
        // A request that arrives after this check needs our mutex before it can be granted, and then sees the locks.
        if !self.node.has_requests.load(Ordering::SeqCst) {
            return state.add(self.holder.scope, wanted, &current(), 0);
        }
        drop(state);
        let mut requests = self.node.requests.lock();
        let mut state = self.holder.state.lock();
        if self.holder.scope == LockScope::Transaction {
            for (table, _) in wanted.iter().filter(|(table, _)| !state.holds(table)) {
                let admits = |one: &mut Installed| {
                    one.request.is_of(self.holder.connection) || one.admit(table.id, &state.locks)
                };
                if !requests.by_job.values_mut().all(admits) {
                    return Err(match requests.risks_deadlock(&self.holder, &state.locks, table.id) {
                        true => LockConflict::Deadlock,
                        false => LockConflict::Closed(table.id),
                    });
                }
            }
        }
        state.add(self.holder.scope, wanted, &current(), requests.epoch)
    }

    /// The schema as the transaction sees it: `current`, with the locked versions of its tables.
    pub fn schema(&self, current: Arc<InfoSchema>) -> Arc<InfoSchema> {
        let mut state = self.holder.state.lock();
        let version = current.version();
        if state.staged.is_none() && state.locks.first().is_none_or(|lock| lock.schema_version == version) {
            return current;
        }
        if let Some((_, derived)) = state.derived.as_ref().filter(|(from, _)| *from == version) {
            return Arc::clone(derived);
        }
        let is_kept = |locked: &&Arc<TableInfo>| {
            let newer = current.table_by_id(locked.id).filter(|table| table.update_ts != locked.update_ts);
            self.holder.scope == LockScope::Transaction
                && newer.is_some_and(|table| can_coexist(locked, table))
        };
        let kept: Vec<_> = state.locks.iter().map(|lock| &lock.table).filter(is_kept).cloned().collect();
        let mut schema = if kept.is_empty() { current } else { self.node.with_versions(&current, kept) };
        if state.staged.is_some() {
            schema = self.node.derive(&schema, state.staged.clone());
        }
        state.derived = Some((version, Arc::clone(&schema)));
        schema
    }

    /// Shows the transaction a table that is not published yet (see [`StagedTable`](crate::StagedTable)).
    pub fn show_staged(&self, database: DbId, table: &Arc<TableInfo>) {
        let mut state = self.holder.state.lock();
        if state.staged.replace((database, Arc::clone(table))).is_none() {
            state.derived = None;
        }
    }

    /// The number of locks held.
    pub fn count(&self) -> usize {
        self.holder.state.lock().locks.len()
    }

    /// Releases the locks taken after the first `count`, except those on tables that are still needed.
    pub fn release_after(&self, count: usize, is_needed: impl Fn(TableId) -> bool) {
        let mut state = self.holder.state.lock();
        let start = count.min(state.locks.len());
        let released: Vec<_> = state.locks.extract_if(start.., |lock| !is_needed(lock.table.id)).collect();
        state.derived = None;
        drop(state);
        self.wake_requests(&released);
    }

    fn wake_requests(&self, released: &[Lock]) {
        if !self.node.has_requests.load(Ordering::SeqCst) {
            return;
        }
        let was_waiting = |one: &Installed| released.iter().any(|lock| one.waits_for(&self.holder, lock));
        if self.node.requests.lock().by_job.values().any(was_waiting) {
            self.node.released.send_replace(());
        }
    }
}

impl Drop for LockSet {
    fn drop(&mut self) {
        self.node.shard(self.holder.connection).lock().retain(|other| !Arc::ptr_eq(other, &self.holder));
        let released = std::mem::take(&mut self.holder.state.lock().locks);
        self.wake_requests(&released);
    }
}

impl HolderState {
    fn holds(&self, table: &TableInfo) -> bool {
        self.locks.iter().any(|lock| lock.table.id == table.id && lock.table.update_ts == table.update_ts)
            || self.staged.as_ref().is_some_and(|(_, staged)| staged.id == table.id)
    }

    fn upgrade(&mut self, wanted: &[(&Arc<TableInfo>, LockMode)]) {
        for (table, mode) in wanted {
            if let Some(lock) = self.locks.iter_mut().find(|lock| lock.table.id == table.id) {
                lock.mode = lock.mode.max(*mode);
            }
        }
    }

    fn add(
        &mut self,
        scope: LockScope,
        wanted: &[(&Arc<TableInfo>, LockMode)],
        current: &InfoSchema,
        epoch: u64,
    ) -> Result<(), LockConflict> {
        for (table, _) in wanted.iter().filter(|(table, _)| !self.holds(table)) {
            if !is_current(current, table) {
                return Err(LockConflict::Changed);
            }
            if table.writes_wait && scope != LockScope::Query {
                return Err(LockConflict::Closed(table.id));
            }
        }
        for &(table, mode) in wanted {
            if !self.holds(table) {
                // A lock on another version no longer protects it, or the statement would have been planned with that.
                self.locks.retain(|lock| lock.table.id != table.id);
                self.locks.push(Lock {
                    table: Arc::clone(table),
                    mode,
                    schema_version: current.version(),
                    epoch,
                });
            }
        }
        self.upgrade(wanted);
        Ok(())
    }
}

fn is_current(schema: &InfoSchema, table: &TableInfo) -> bool {
    schema.table_by_id(table.id).is_some_and(|current| current.update_ts == table.update_ts)
}
