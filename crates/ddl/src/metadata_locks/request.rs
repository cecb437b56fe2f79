//! The lock request of a DDL job: which locks it waits for, and which transactions wait for it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use tidewater_codec::TableId;

use super::{Holder, Lock, LockScope};

/// What a job asks of every node. A job has at most one request at a time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Request {
    /// A timestamp, and therefore unique.
    pub(crate) id: u64,
    pub(crate) kind: RequestKind,
    pub(crate) tables: BTreeSet<TableId>,
    /// Present if the request is that of a transaction, which may have several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<Owner>,
}

/// A transaction that changes the schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) node: i64,
    pub(crate) connection: u64,
    pub(crate) start_ts: u64,
}

impl Request {
    pub(super) fn is_of(&self, connection: u64) -> bool {
        self.owner.is_some_and(|owner| owner.connection == connection)
    }

    /// Whether two requests of different connections or jobs name the same table.
    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        self.owner.is_none_or(|owner| !other.is_of(owner.connection))
            && !self.tables.is_disjoint(&other.tables)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RequestKind {
    /// Waits for the locks that exist when it arrives. Blocks nobody.
    Barrier,
    /// Waits for all transactions that use the tables, and admits no others.
    Exclusive,
    /// Follows an exclusive request that was not granted in time. The transactions that it stopped midway may have
    /// held row locks which the users of its tables needed to finish. This one lets such transactions run to their end,
    /// and stops new ones before their first statement.
    Drain,
}

/// A request with its state on this node.
pub(super) struct Installed {
    pub(super) request: Request,
    pub(super) is_granted: bool,
    epoch: u64,
    /// The tables held by transactions that the job's last exclusive request stopped.
    related: BTreeSet<TableId>,
    /// The epoch of that request. Older locks on related tables belong to long transactions that may never need ours.
    related_since: u64,
}

impl Installed {
    pub(super) fn new(request: Request, epoch: u64, previous: Option<Self>) -> Self {
        let (related, related_since) = match previous {
            Some(previous) if request.kind != RequestKind::Exclusive => {
                (previous.related, previous.related_since)
            }
            _ => (BTreeSet::new(), epoch),
        };
        Self { request, is_granted: false, epoch, related, related_since }
    }

    pub(super) fn closes(&self, table: TableId) -> bool {
        self.request.kind != RequestKind::Barrier && self.request.tables.contains(&table)
    }

    fn drains(&self, table: TableId) -> bool {
        self.request.kind == RequestKind::Drain && self.related.contains(&table)
    }

    pub(super) fn waits_for(&self, holder: &Holder, lock: &Lock) -> bool {
        let table = lock.table.id;
        match self.request.kind {
            _ if self.is_granted || self.request.is_of(holder.connection) => false,
            RequestKind::Barrier => lock.epoch < self.epoch && self.request.tables.contains(&table),
            RequestKind::Exclusive | RequestKind::Drain => {
                holder.scope == LockScope::Transaction
                    && (self.closes(table) || (self.drains(table) && lock.epoch >= self.related_since))
            }
        }
    }

    /// Decides whether a transaction that has the locks `held` may lock `table`.
    pub(super) fn admit(&mut self, table: TableId, held: &[Lock]) -> bool {
        if !self.closes(table) {
            return !(self.drains(table) && held.is_empty());
        }
        let must_finish = |lock: &Lock| self.closes(lock.table.id) || self.drains(lock.table.id);
        if !self.is_granted && held.iter().any(must_finish) {
            return true;
        }
        if self.request.kind == RequestKind::Exclusive {
            self.related.extend(held.iter().map(|lock| lock.table.id));
        }
        false
    }
}
