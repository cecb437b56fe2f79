//! The locks of LOCK TABLES, as the sessions of one SQL node meet them. [`cluster`] brings those of other nodes here.
//!
//! A transaction *claims* the tables that it writes until it ends, and a lock waits for these claims. Readers claim
//! nothing, since they keep their snapshots; they only wait while a table is locked for writing. A session takes all
//! its locks at once and never waits while it has any, so there are no deadlocks. Tables go by name: TRUNCATE keeps a
//! lock, and RENAME adds the new name to it.
//!
//! Hot path: without locks a reader loads one number, and a writer takes one mutex to claim and one to let go.

pub(crate) mod cluster;
pub(crate) mod report;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use foldhash::fast::FixedState;
use parking_lot::Mutex;
use smallvec::SmallVec;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A table with its database, as the catalog spells them.
pub type TableName = (Arc<str>, Arc<str>);
/// Tables with the mode in which each is used.
pub type Tables = BTreeMap<TableName, Mode>;

/// Stands for every table, also for those yet to be made. No table has this name, and it sorts first.
pub(crate) fn all_tables() -> TableName {
    Default::default()
}

/// Returns what a commit claims if only the lock on all tables must hold it back. No table has this name.
pub fn no_table() -> Tables {
    Tables::from([(("\0".into(), "".into()), Mode::Write)])
}

fn is_all(name: &TableName) -> bool {
    name.0.is_empty()
}

fn covers(tables: &Tables, name: &TableName) -> bool {
    tables.contains_key(name) || tables.keys().next().is_some_and(is_all)
}

/// The mode of a table lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Excludes writers.
    Read,
    /// Excludes readers and writers.
    Write,
}

/// A table lock that a session holds or waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableLockInfo {
    /// The session, which may be on another node.
    pub connection: u64,
    /// `None` stands for all tables.
    pub table: Option<TableName>,
    /// What the lock excludes.
    pub mode: Mode,
    /// Whether this node has granted the lock.
    pub is_granted: bool,
}

#[derive(Default)]
pub(crate) struct TableLocks {
    state: Mutex<State>,
    /// The length of [`State::requests`].
    request_count: AtomicUsize,
    /// Counts the locks that were granted or released.
    version: AtomicU64,
    changed: Notify,
}

#[derive(Default)]
struct State {
    /// In the order of arrival.
    requests: Vec<Request>,
    /// The connection and the tables of each claim, by its ticket.
    claims: HashMap<u64, (u64, ClaimedTables), FixedState>,
    /// The statements that requests hold back, by connection.
    blocked: BTreeMap<u64, report::BlockedStatement>,
    last_ticket: u64,
}

type ClaimedTables = SmallVec<[TableName; 1]>;

struct Request {
    ticket: u64,
    connection: u64,
    tables: Tables,
    is_granted: bool,
    since: Instant,
}

/// The locks of a session, or its place in the queue, until it is dropped.
pub(crate) struct Held {
    locks: Arc<TableLocks>,
    ticket: u64,
}

/// Keeps locks away from tables until it is dropped.
pub struct Claim {
    locks: Arc<TableLocks>,
    ticket: u64,
    pub(crate) tables: ClaimedTables,
}

/// Which requests of others hold a statement back.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum GivesWay {
    /// Also those that wait, which would otherwise starve.
    ToAll,
    /// One that waits may be waiting for this session.
    ToGranted,
}

impl Request {
    /// Whether a statement of `connection` must wait if it conflicts with this request.
    fn precedes(&self, connection: u64, gives_way: GivesWay) -> bool {
        self.connection != connection && (self.is_granted || gives_way == GivesWay::ToAll)
    }

    fn conflict<'t>(&self, wanted: &'t Tables) -> Option<&'t TableName> {
        let of_all = self.tables.first_key_value().filter(|(name, _)| is_all(name)).map(|(_, mode)| mode);
        let conflicts = |(name, mode): &(&TableName, &Mode)| {
            let own =
                if is_all(name) { self.tables.values().max() } else { self.tables.get(*name).max(of_all) };
            own.is_some_and(|own| *own.max(mode) == Mode::Write)
        };
        wanted.iter().find(conflicts).map(|(name, _)| name)
    }
}

impl State {
    /// Grants the request at `position` unless an earlier one or a claim conflicts with it.
    fn try_grant(&mut self, position: usize) -> bool {
        let tables = &self.requests[position].tables;
        let is_free = self.requests[..position].iter().all(|earlier| earlier.conflict(tables).is_none())
            && !self.claims.values().flat_map(|(_, names)| names).any(|name| covers(tables, name));
        self.requests[position].is_granted |= is_free;
        is_free
    }
}

impl TableLocks {
    pub(crate) fn is_idle(&self) -> bool {
        self.request_count.load(Ordering::SeqCst) == 0
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::SeqCst)
    }

    /// Whether a session holds or waits for the lock on all tables.
    pub(crate) fn has_global(&self) -> bool {
        self.state.lock().requests.iter().any(Request::is_global)
    }

    pub(crate) fn list(&self) -> Vec<TableLockInfo> {
        let mut list = Vec::new();
        for request in &self.state.lock().requests {
            list.extend(request.tables.iter().map(|(name, mode)| TableLockInfo {
                connection: request.connection,
                table: (!is_all(name)).then(|| name.clone()),
                mode: *mode,
                is_granted: request.is_granted,
            }));
        }
        list
    }

    /// Takes a place in the queue.
    pub(crate) fn request(self: &Arc<Self>, connection: u64, tables: Tables) -> Held {
        self.request_count.fetch_add(1, Ordering::SeqCst);
        let mut state = self.state.lock();
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        state.requests.push(Request { ticket, connection, tables, is_granted: false, since: Instant::now() });
        Held { locks: Arc::clone(self), ticket }
    }

    /// Adds tables to the requests of a connection. They keep their place, since later ones may be waiting for them.
    pub(crate) fn extend(&self, connection: u64, tables: &Tables) {
        let mut state = self.state.lock();
        for request in state.requests.iter_mut().filter(|request| request.connection == connection) {
            request.tables.extend(tables.clone());
        }
        self.version.fetch_add(1, Ordering::SeqCst);
    }

    /// Lets a statement in, or names a table that another session has locked.
    pub(crate) fn try_enter<'t>(
        self: &Arc<Self>,
        connection: u64,
        wanted: &'t Tables,
        gives_way: GivesWay,
    ) -> Result<Claim, &'t TableName> {
        let mut state = self.state.lock();
        let counts = |request: &&Request| request.precedes(connection, gives_way);
        if let Some(name) = state.requests.iter().filter(counts).find_map(|request| request.conflict(wanted))
        {
            return Err(name);
        }
        let tables: ClaimedTables =
            wanted.iter().filter(|(_, mode)| **mode == Mode::Write).map(|(name, _)| name.clone()).collect();
        state.last_ticket += 1;
        let ticket = state.last_ticket;
        if !tables.is_empty() {
            state.claims.insert(ticket, (connection, tables.clone()));
        }
        Ok(Claim { locks: Arc::clone(self), ticket, tables })
    }

    /// Tries again after each change.
    pub(crate) async fn until<T>(&self, mut attempt: impl FnMut() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(done) = attempt() {
                return done;
            }
            changed.await;
        }
    }
}

impl Held {
    /// Grants a request that is already held on other nodes. Returns the connections whose writes conflict with it.
    fn impose(&self) -> Vec<u64> {
        let State { requests, claims, .. } = &mut *self.locks.state.lock();
        let Some(own) = requests.iter_mut().find(|request| request.ticket == self.ticket) else {
            return Vec::new();
        };
        own.is_granted = true;
        self.locks.version.fetch_add(1, Ordering::SeqCst);
        claims
            .values()
            .filter(|(_, names)| names.iter().any(|name| covers(&own.tables, name)))
            .map(|(connection, _)| *connection)
            .collect()
    }

    /// Waits for earlier requests that conflict, and for the transactions that have written to the tables.
    pub(crate) async fn granted(&self) {
        let try_grant = || {
            let mut state = self.locks.state.lock();
            let own = state.requests.iter().position(|request| request.ticket == self.ticket)?;
            state.try_grant(own).then_some(())
        };
        self.locks.until(try_grant).await;
        self.locks.version.fetch_add(1, Ordering::SeqCst);
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.locks.version.fetch_add(1, Ordering::SeqCst);
        let mut state = self.locks.state.lock();
        state.requests.retain(|request| request.ticket != self.ticket);
        // A statement that gives way only to granted requests must not get between this one and the next.
        for position in 0..state.requests.len() {
            state.try_grant(position);
        }
        drop(state);
        self.locks.request_count.fetch_sub(1, Ordering::SeqCst);
        self.locks.changed.notify_waiters();
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.tables.is_empty() {
            return;
        }
        let mut state = self.locks.state.lock();
        state.claims.remove(&self.ticket);
        if !state.requests.is_empty() {
            self.locks.changed.notify_waiters();
        }
    }
}
