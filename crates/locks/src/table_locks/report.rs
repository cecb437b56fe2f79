//! Who waits for whom because of table locks.

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{GivesWay, Mode, Request, TableLocks, TableName, Tables, all_tables, covers};

/// One waiter and one of its blockers. Either may be a session of another node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TableWait {
    /// The waiting session and what it requests.
    pub waiter: (u64, TableAccess),
    /// The session that has the lock or is ahead in the queue.
    pub holder: (u64, TableAccess),
    /// The database and name of the table, unless the conflict concerns no particular one.
    pub table: Option<(String, String)>,
    /// Whether one side is `FLUSH TABLES WITH READ LOCK`.
    pub is_global: bool,
    /// How long this node has known of the wait.
    pub micros: u64,
}

/// How a session uses a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TableAccess {
    /// A statement reads rows.
    ReadRows,
    /// A statement or transaction writes rows.
    WriteRows,
    /// A read lock on the whole table.
    ReadLock,
    /// A write lock on the whole table.
    WriteLock,
}

pub(super) struct BlockedStatement {
    wanted: Tables,
    gives_way: GivesWay,
    since: Instant,
}

/// Lists a blocked statement until it is dropped.
pub(crate) struct ListedStatement<'l>(&'l TableLocks, u64);

impl TableLocks {
    pub(crate) fn list_blocked(
        &self,
        connection: u64,
        wanted: &Tables,
        gives_way: GivesWay,
    ) -> ListedStatement<'_> {
        let blocked = BlockedStatement { wanted: wanted.clone(), gives_way, since: Instant::now() };
        self.state.lock().blocked.insert(connection, blocked);
        ListedStatement(self, connection)
    }

    pub(crate) fn waits(&self) -> Vec<TableWait> {
        let (state, mut waits) = (self.state.lock(), Vec::new());
        let mut add = |waiter, holder, name: &TableName, is_global, since: Instant| {
            let table = (!name.1.is_empty()).then(|| (name.0.to_string(), name.1.to_string()));
            waits.push(TableWait {
                waiter,
                holder,
                table,
                is_global,
                micros: since.elapsed().as_micros() as u64,
            });
        };
        for (&connection, BlockedStatement { wanted, gives_way, since }) in &state.blocked {
            for request in state.requests.iter().filter(|request| request.precedes(connection, *gives_way)) {
                let Some(name) = request.conflict(wanted) else { continue };
                let access =
                    if wanted[name] == Mode::Write { TableAccess::WriteRows } else { TableAccess::ReadRows };
                add((connection, access), request.party(name), name, request.is_global(), *since);
            }
        }
        for (position, own) in state.requests.iter().enumerate().filter(|(_, own)| !own.is_granted) {
            for earlier in &state.requests[..position] {
                let Some(name) = earlier.conflict(&own.tables) else { continue };
                add(
                    own.party(name),
                    earlier.party(name),
                    name,
                    own.is_global() || earlier.is_global(),
                    own.since,
                );
            }
            for (connection, names) in state.claims.values() {
                let Some(name) = names.iter().find(|name| covers(&own.tables, name)) else { continue };
                add(own.party(name), (*connection, TableAccess::WriteRows), name, own.is_global(), own.since);
            }
        }
        waits
    }
}

impl Request {
    pub(super) fn is_global(&self) -> bool {
        self.tables.contains_key(&all_tables())
    }

    fn party(&self, name: &TableName) -> (u64, TableAccess) {
        let is_write = self.tables.get(name).or_else(|| self.tables.values().max()) == Some(&Mode::Write);
        (self.connection, if is_write { TableAccess::WriteLock } else { TableAccess::ReadLock })
    }
}

impl Drop for ListedStatement<'_> {
    fn drop(&mut self) {
        self.0.state.lock().blocked.remove(&self.1);
    }
}
