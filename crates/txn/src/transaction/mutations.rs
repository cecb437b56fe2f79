//! What a commit sends for each key that the transaction has written or locked.

use std::cmp::Ordering;
use std::iter::Peekable;

use bytes::Bytes;
use tidewater_proto::internal::command::Mutation;
use tidewater_proto::kvrpcpb::Op;
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;

use super::held::{Held, HeldCursor};
use super::ranges::Coverage;
use super::{Transaction, TxnKind};
use crate::TxnError;
use crate::buffer::{Locking, Presumption, Write, Writes};
use crate::grouping::Keyed;

/// Decides how the store checks each key.
pub(super) struct Checks {
    kind: TxnKind,
    coverage: Coverage,
    is_tikv: bool,
}

/// A snapshot of all mutations in key order, merged from the writes and locks in memory and on disk.
pub(super) struct Mutations {
    checks: Checks,
    writes: Peekable<Writes>,
    held: Peekable<HeldCursor>,
}

impl Transaction {
    pub(super) fn checks(&self) -> Checks {
        Checks { kind: self.kind, coverage: self.coverage(), is_tikv: self.cluster.is_tikv() }
    }

    pub(super) fn mutations(&self) -> Mutations {
        let (writes, held) = (self.writes_to_commit().peekable(), self.held.cursor().peekable());
        Mutations { checks: self.checks(), writes, held }
    }

    /// [`Self::mutations`] for a transaction that has not spilled.
    pub(super) fn mutations_in_memory(&self) -> Vec<Mutation> {
        let (checks, held) = (self.checks(), self.held.in_memory());
        let verifies = self.verifies_holds();
        let of_write = |(key, write): (&Bytes, &Write)| {
            let lock = held.get(key).copied();
            let is_locked = lock.is_some_and(|lock| lock.sure);
            let must_be_held = verifies && (is_locked || self.ranges.requires_intention(key));
            Mutation { must_be_held, ..checks.of_write(key.clone(), write.clone(), lock) }
        };
        let mut mutations: Vec<_> = self.writes_for_all().map(of_write).collect();
        let only_locked = held.iter().filter(|(key, held)| held.sure && self.buffer.get(key).is_none());
        let of_lock =
            |key: &Bytes, lock| Mutation { must_be_held: verifies, ..checks.of_lock(key.clone(), lock) };
        mutations.extend(only_locked.map(|(key, held)| of_lock(key, *held)));
        mutations.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        assert!(mutations.is_sorted_by(|a, b| a.key < b.key), "a key is written once in a commit");
        mutations
    }
}

impl Checks {
    pub(super) fn of_write(&self, key: Bytes, write: Write, held: Option<Held>) -> Mutation {
        let Held { sure: held, conflict_ts, .. } = held.unwrap_or_default();
        let op = match (&write.value, write.presumption) {
            (Some(_), Presumption::None) => Op::Put,
            (Some(_), Presumption::NotExists) => Op::Insert,
            (None, Presumption::None) => Op::Del,
            // A lock must become something: an insert that was taken back keeps its lock as a lock.
            (None, Presumption::NotExists) if held => Op::Lock,
            // Inserted and deleted by us: nothing to write, but the insert was right only if the key did not exist.
            (None, Presumption::NotExists) => Op::CheckNotExists,
        };
        let check = match (self.kind, write.locking) {
            (TxnKind::Pessimistic, _) if held => PessimisticAction::DoPessimisticCheck,
            // The check cannot fail, and an unchecked key would cost the commit a second phase.
            (_, Locking::AtCommit) if self.is_tikv => PessimisticAction::DoConstraintCheck,
            (_, Locking::Guarded) | (TxnKind::Pessimistic, Locking::AtCommit) => {
                PessimisticAction::SkipPessimisticCheck
            }
            _ if !held && self.coverage.covers(&key, &write) => PessimisticAction::SkipPessimisticCheck,
            _ => PessimisticAction::DoConstraintCheck,
        };
        let (value, conflict_ts) = (write.value.unwrap_or_default(), conflict_ts.into_inner());
        Mutation { op, key, value, check, conflict_ts, must_be_held: false, assertion: Default::default() }
    }

    /// For a key that is locked but not written.
    pub(super) fn of_lock(&self, key: Bytes, held: Held) -> Mutation {
        let check = match self.kind {
            TxnKind::Pessimistic => PessimisticAction::DoPessimisticCheck,
            TxnKind::Optimistic => PessimisticAction::DoConstraintCheck,
        };
        let conflict_ts = held.conflict_ts.into_inner();
        Mutation {
            op: Op::Lock,
            key,
            value: Bytes::new(),
            check,
            conflict_ts,
            must_be_held: false,
            assertion: Default::default(),
        }
    }
}

impl Mutations {
    fn try_next(&mut self) -> Result<Option<Mutation>, TxnError> {
        loop {
            let order = match (self.writes.peek(), self.held.peek()) {
                (Some(Ok((written, _))), Some(Ok((locked, _)))) => written.cmp(locked),
                // At an end or an error, both are taken.
                _ => Ordering::Equal,
            };
            let write = order.is_le().then(|| self.writes.next()).flatten().transpose()?;
            let held = order.is_ge().then(|| self.held.next()).flatten().transpose()?;
            return Ok(match (write, held) {
                (Some((key, write)), held) => {
                    Some(self.checks.of_write(key, write, held.map(|(_, held)| held)))
                }
                (None, Some((key, held))) if held.sure => Some(self.checks.of_lock(key, held)),
                (None, Some(_)) => continue,
                (None, None) => None,
            });
        }
    }
}

impl Iterator for Mutations {
    type Item = Result<Mutation, TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.try_next().transpose()
    }
}

impl Keyed for Mutation {
    fn key(&self) -> &[u8] {
        &self.key
    }

    fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}
