//! The requests that transactions make for their own schema changes (see `transaction::locks`).

use std::sync::atomic::Ordering;

use tidewater_codec::TableId;

use super::request::Installed;
use super::{Holder, Lock, LockSet, MetadataLocks, Owner, Request, Requests};

impl MetadataLocks {
    /// Whether a transaction on any node holds or waits for a table in order to change it. This is one atomic load.
    #[doc(hidden)]
    #[inline]
    pub fn has_owned_requests(&self) -> bool {
        self.has_owned.load(Ordering::SeqCst)
    }

    pub(crate) fn owned_requests(&self) -> Vec<(i64, Owner)> {
        self.requests.lock().by_job.iter().filter_map(|(id, one)| Some((*id, one.request.owner?))).collect()
    }

    pub(crate) fn owner_of(&self, table: TableId) -> Option<Owner> {
        self.requests.lock().by_job.values().filter(|one| one.closes(table)).find_map(|one| one.request.owner)
    }

    pub(crate) fn install_unless_contended(&self, id: i64, request: &Request) -> bool {
        let mut requests = self.requests.lock();
        let is_free = !requests.by_job.values().any(|other| request.conflicts_with(&other.request));
        if is_free {
            self.replace(&mut requests, id, Some(request));
        }
        is_free
    }

    /// Whether a transaction that waits for `wanted` must abort to break a possible deadlock. Between two transactions
    /// that wait for each other's grants, the younger one does.
    pub(crate) fn must_give_way(&self, own: Owner, wanted: &Request, holds_tables: bool) -> bool {
        let requests = self.requests.lock();
        let installed = || requests.by_job.values();
        let is_older = |request: &Request| request.owner.is_some_and(|other| other.start_ts < own.start_ts);
        let blockers: Vec<_> =
            installed().map(|one| &one.request).filter(|other| wanted.conflicts_with(other)).collect();
        if holds_tables && blockers.iter().any(|blocker| is_older(blocker)) {
            return true;
        }
        let mut rivals = installed().filter(|one| {
            let is_same = |blocker: &&Request| {
                blocker.id == one.request.id
                    || (blocker.owner.is_some() && blocker.owner == one.request.owner)
            };
            is_older(&one.request) || blockers.iter().any(is_same)
        });
        let held = || installed().filter(|one| one.request.owner == Some(own) && one.request.id != wanted.id);
        rivals.any(|rival| {
            let mut waits_for_us = held().any(|one| one.request.conflicts_with(&rival.request));
            self.for_each_holder(|holder, state| {
                waits_for_us |= holder.connection == own.connection
                    && state.locks.iter().any(|lock| rival.waits_for(holder, lock));
            });
            waits_for_us
        })
    }
}

impl Requests {
    /// Whether a transaction with the locks `held` must abort instead of waiting for a closed table: another
    /// transaction keeps the table until its end, and may itself be waiting for this one.
    pub(super) fn risks_deadlock(&self, holder: &Holder, held: &[Lock], table: TableId) -> bool {
        let installed = || self.by_job.values();
        let mut closing = installed().filter(|one| one.is_granted && one.closes(table));
        let Some(owner) = closing.find_map(|one| one.request.owner) else { return false };
        let is_younger = |one: &Installed| {
            one.is_granted
                && one.request.is_of(holder.connection)
                && one.request.owner.is_some_and(|own| own.start_ts > owner.start_ts)
        };
        installed().any(|one| is_younger(one) || held.iter().any(|lock| one.waits_for(holder, lock)))
    }

    /// Whether a job has to wait for a transaction that has locked one of its tables.
    pub(super) fn is_reserved(&self, request: &Request) -> bool {
        request.owner.is_none()
            && self
                .by_job
                .values()
                .any(|one| one.request.owner.is_some() && one.request.conflicts_with(request))
    }
}

impl LockSet {
    /// Whether another transaction may have locked one of the tables for DDL without waiting for this one, which has
    /// lost its lock or never had one. Its writes to that table must not commit.
    #[doc(hidden)]
    pub fn is_excluded_from(&self, mut tables: impl Iterator<Item = TableId>) -> bool {
        if !self.node.has_owned_requests() {
            return false;
        }
        let requests = self.node.requests.lock();
        let state = self.holder.state.lock();
        let is_protected = |table| {
            self.holder.scope == super::LockScope::Transaction
                && state.locks.iter().any(|lock| lock.table.id == table)
        };
        let is_foreign =
            |request: &Request| request.owner.is_some() && !request.is_of(self.holder.connection);
        tables.any(|table| {
            !is_protected(table)
                && requests.by_job.values().any(|one| is_foreign(&one.request) && one.closes(table))
        })
    }
}
