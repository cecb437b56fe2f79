//! Pessimistic lock: keeps other writers off keys while a transaction is still deciding what to write.
//!
//! A key may be locked if nobody else holds it and nobody has written it after `for_update_ts`, the moment the
//! statement read at. The answer can bring the value along, so that the statement needs no extra read.
//!
//! A *fair* request does not overtake waiters, and locks a key in spite of a newer commit. It reports the conflict, and
//! the statement runs again while it holds the lock.

use bytes::Bytes;
use tidewater_codec::{
    CommitTs, Key, StartTs, TimeStamp,
    mvcc::{LastChange, Lock, LockType, WriteType},
};

use super::{CommandContext, WriteCommand};
use crate::{
    Durability,
    error::{CommandError, ConflictReason},
    lock_wait::{LockMode, Requester},
    mvcc::{DataKey, MvccReader, MvccTxn},
    range_locks::Access,
    shared_locks::Holder,
};

#[derive(Clone, Copy)]
pub(crate) struct PessimisticLock<'a> {
    pub keys: &'a [KeyToLock],
    pub primary: &'a Key,
    pub mode: LockMode,
    /// The transaction's weight in deadlocks if the request is fair.
    pub fair_weight: Option<u64>,
    pub start_ts: StartTs,
    pub for_update_ts: TimeStamp,
    pub ttl_ms: u64,
    pub min_commit_ts: TimeStamp,
    pub return_values: bool,
    pub check_existence: bool,
    pub lock_only_if_exists: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct KeyToLock {
    pub key: DataKey,
    /// The key is to be inserted: it must not exist.
    pub must_not_exist: bool,
}

/// What was found under a locked key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LockedValue {
    /// Filled if values were asked for.
    pub value: Option<Bytes>,
    /// Filled if values or existence were asked for.
    pub exists: bool,
    /// A commit above `for_update_ts` in spite of which the key was locked.
    pub conflict_ts: Option<TimeStamp>,
}

impl WriteCommand for PessimisticLock<'_> {
    /// One entry per key.
    type Answer = Vec<LockedValue>;
    const DURABILITY: Durability = Durability::Buffered;

    fn keys(&self) -> impl Iterator<Item = &DataKey> + Send {
        self.keys.iter().map(|key| &key.key)
    }

    fn execute(&self, context: &mut CommandContext<'_>) -> Result<(MvccTxn, Vec<LockedValue>), CommandError> {
        if self.lock_only_if_exists && !self.return_values {
            return Err(CommandError::Invalid { reason: "lock_only_if_exists needs return_values" });
        }
        let mut txn = MvccTxn::default();
        let mut values = Vec::with_capacity(self.keys.len());
        for key in self.keys {
            values.push(self.lock_key(&mut txn, context, key)?);
        }
        Ok((txn, values))
    }
}

/// The commit in spite of which a lock was taken, unless its transaction is known to have read above it since.
pub(super) fn conflict_of(lock: &Lock) -> Option<TimeStamp> {
    lock.last_change.filter(|_| lock.locked_with_conflict).map(|change| change.ts)
}

/// A commit that the statement has not seen.
#[derive(Clone, Copy)]
struct Conflict {
    commit_ts: TimeStamp,
    /// Zero if unknown.
    start_ts: StartTs,
}

impl Conflict {
    fn at(commit_ts: TimeStamp) -> Self {
        Self { commit_ts, start_ts: StartTs::default() }
    }
}

impl PessimisticLock<'_> {
    /// The request as a member of a queue, once it has locked some of its keys.
    pub(crate) fn requester(&self, locked: usize) -> Requester {
        let fair_weight = self.fair_weight.map(|weight| weight.saturating_add(locked as u64));
        Requester::new(self.start_ts, self.mode, fair_weight)
    }

    /// What the request does to a key that exists.
    pub(crate) fn access_to_existing(&self) -> Access {
        if self.mode == LockMode::Shared { Access::Read } else { Access::Write }
    }

    /// What the request does to a key, as range locks see it.
    pub(crate) fn access(&self, reader: &mut MvccReader<'_>, key: &DataKey) -> Result<Access, CommandError> {
        if self.mode == LockMode::Shared {
            return Ok(Access::Read);
        }
        let newest = reader.seek_change(key, TimeStamp::MAX)?;
        let exists = match newest {
            Some((_, write)) => key.exists_in(&write),
            // The key may be a row of the base, and updating that must not wait for gap locks.
            None => {
                key.is_of_branch()
                    && !self.lock_only_if_exists
                    && !self.keys.iter().any(|own| own.must_not_exist && own.key == *key)
            }
        };
        Ok(if exists { Access::Write } else { Access::Insert })
    }

    fn lock_key(
        &self,
        txn: &mut MvccTxn,
        context: &mut CommandContext<'_>,
        to_lock: &KeyToLock,
    ) -> Result<LockedValue, CommandError> {
        let key = &to_lock.key;
        let held = match context.reader.load_lock(key)? {
            Some(lock) if lock.start_ts != self.start_ts => {
                return Err(CommandError::Locked { key: key.raw(), lock: Box::new(lock) });
            }
            Some(lock) if lock.lock_type != LockType::Pessimistic => {
                return Err(CommandError::LockTypeNotMatch { key: key.raw(), start_ts: self.start_ts });
            }
            // Locked by an earlier statement, or by another copy of this request.
            held => held,
        };
        let sharers = context.shared.holders(key);
        let conflict = match &held {
            Some(lock) => conflict_of(lock).filter(|ts| *ts > self.for_update_ts).map(Conflict::at),
            None => {
                self.check_admitted(context, to_lock, &sharers)?;
                self.find_conflict(context, to_lock)?
            }
        };
        let value = match conflict {
            None => self.read(context, to_lock, self.for_update_ts)?,
            Some(conflict) => self.read_with_conflict(context, to_lock, conflict)?,
        };
        if held.is_none() && self.lock_only_if_exists && !value.exists {
            return Ok(value);
        }
        match (self.mode, held) {
            (LockMode::Shared, _) => txn.put_shared(key, self.holder(&sharers, value.conflict_ts)),
            (LockMode::Exclusive, None) => txn.put_lock(key, self.new_lock(value.conflict_ts)),
            (LockMode::Exclusive, Some(lock)) => {
                // A request that is repeated while it waits keeps the keys before the contended one alive.
                let is_repeated = self.fair_weight.is_some() && self.for_update_ts == lock.for_update_ts;
                if self.for_update_ts > lock.for_update_ts || (is_repeated && self.ttl_ms > lock.ttl_ms) {
                    txn.put_lock(
                        key,
                        Lock { locked_with_conflict: conflict.is_some(), ..self.renewed(lock) },
                    );
                }
            }
        }
        Ok(value)
    }

    /// Fails if holders of shared locks, range locks or earlier waiters block the request.
    fn check_admitted(
        &self,
        context: &mut CommandContext<'_>,
        to_lock: &KeyToLock,
        sharers: &[Holder],
    ) -> Result<(), CommandError> {
        let key = &to_lock.key;
        let is_own = |holder: &Holder| holder.start_ts == self.start_ts;
        // Only a key inside some range has to be read.
        if !context.ranges.blockers(key, self.start_ts, Access::Insert).is_empty() {
            let access = self.access(&mut context.reader, key)?;
            // A missing key that stays unlocked is not inserted.
            let takes_lock = !(self.lock_only_if_exists && access == Access::Insert);
            if let Some(holder) =
                context.ranges.blockers(key, self.start_ts, access).first().filter(|_| takes_lock)
            {
                if to_lock.must_not_exist
                    && context.ranges.blockers(key, self.start_ts, Access::Read).is_empty()
                {
                    self.read(context, to_lock, TimeStamp::MAX)?;
                }
                return Err(holder.refusal(key));
            }
        }
        let blocker = match sharers.iter().find(|holder| !is_own(holder)) {
            Some(other) if self.mode == LockMode::Exclusive => {
                // As in InnoDB, a duplicate is reported without waiting for those who only read it.
                if to_lock.must_not_exist {
                    self.read(context, to_lock, TimeStamp::MAX)?;
                }
                Some(*other)
            }
            // An upgrade goes first: the waiters wait for this transaction anyway.
            _ if self.fair_weight.is_none() || sharers.iter().any(is_own) => None,
            _ => {
                let waiter = context.waits.waiter_ahead(key, self.requester(0));
                waiter.filter(|_| context.ranges.hold_on(key, self.start_ts).is_none()).map(Holder::of_waiter)
            }
        };
        blocker.map_or(Ok(()), |holder| Err(holder.refusal(key)))
    }

    fn find_conflict(
        &self,
        context: &mut CommandContext<'_>,
        to_lock: &KeyToLock,
    ) -> Result<Option<Conflict>, CommandError> {
        let (key, ts) = (&to_lock.key, self.for_update_ts);
        let of_writer = self.newer_version(&mut context.reader, key)?;
        let of_sharer = match self.mode {
            LockMode::Shared => None,
            // Nothing refers to a key that does not exist, so an insert need not be repeated on suspicion.
            LockMode::Exclusive if self.fair_weight.is_none() || to_lock.must_not_exist => {
                context.shared.commit_after(key, ts)
            }
            LockMode::Exclusive => context.shared.possible_commit_after(key, ts),
        };
        Ok(of_sharer.map(Conflict::at).into_iter().chain(of_writer).max_by_key(|conflict| conflict.commit_ts))
    }

    fn read_with_conflict(
        &self,
        context: &mut CommandContext<'_>,
        to_lock: &KeyToLock,
        conflict: Conflict,
    ) -> Result<LockedValue, CommandError> {
        if self.fair_weight.is_some() {
            match self.read(context, to_lock, conflict.commit_ts) {
                // The next attempt of the statement may insert another key.
                Err(CommandError::AlreadyExists { .. }) => {}
                value => return Ok(LockedValue { conflict_ts: Some(conflict.commit_ts), ..value? }),
            }
        }
        Err(CommandError::WriteConflict {
            key: to_lock.key.raw(),
            primary: self.primary.clone(),
            start_ts: self.start_ts,
            conflict_start_ts: conflict.start_ts,
            commit_ts: CommitTs(conflict.commit_ts),
            reason: ConflictReason::PessimisticRetry,
        })
    }

    fn holder(&self, sharers: &[Holder], conflict_ts: Option<TimeStamp>) -> Holder {
        let locked_ts = conflict_ts.unwrap_or(self.for_update_ts);
        match sharers.iter().find(|holder| holder.start_ts == self.start_ts) {
            Some(held) => Holder { ttl_ms: held.ttl_ms.max(self.ttl_ms), ..*held },
            None => {
                Holder { start_ts: self.start_ts, ttl_ms: self.ttl_ms, locked_ts, tag: Default::default() }
            }
        }
    }

    /// The lock of an earlier statement as this one wants it. The primary may be another by now: a client that has
    /// given back what a failed statement had locked chooses anew, and others would look for the transaction at a key
    /// that it has forgotten.
    fn renewed(&self, held: Lock) -> Lock {
        Lock {
            primary: self.primary.as_bytes().to_vec(),
            for_update_ts: self.for_update_ts,
            // Heartbeats and readers may have pushed these.
            ttl_ms: held.ttl_ms.max(self.ttl_ms),
            min_commit_ts: held.min_commit_ts.max(self.min_commit_ts),
            ..held
        }
    }

    fn new_lock(&self, conflict_ts: Option<TimeStamp>) -> Lock {
        let mut lock =
            Lock::new(LockType::Pessimistic, self.primary.as_bytes().to_vec(), self.start_ts, self.ttl_ms);
        lock.for_update_ts = self.for_update_ts;
        lock.min_commit_ts = self.min_commit_ts;
        lock.locked_with_conflict = conflict_ts.is_some();
        lock.last_change = conflict_ts.map(|ts| LastChange { ts, versions: 1 });
        lock
    }

    /// The newest commit after `for_update_ts`. Fails if the transaction is rolled back on the key.
    fn newer_version(
        &self,
        reader: &mut MvccReader<'_>,
        key: &DataKey,
    ) -> Result<Option<Conflict>, CommandError> {
        let (mut at, mut conflict) = (TimeStamp::MAX, None);
        while let Some((commit_ts, write)) = reader.seek_write(key, at)? {
            if commit_ts.0 < self.start_ts.0 {
                break;
            }
            let is_rollback = write.write_type == WriteType::Rollback;
            if commit_ts.0 == self.start_ts.0 {
                if is_rollback || write.overlapped_rollback {
                    return Err(CommandError::PessimisticLockRolledBack {
                        key: key.raw(),
                        start_ts: self.start_ts,
                    });
                }
                break;
            }
            if commit_ts.0 > self.for_update_ts && !is_rollback {
                conflict = Some(Conflict { commit_ts: commit_ts.0, start_ts: write.start_ts });
                if self.fair_weight.is_none() {
                    break;
                }
            }
            // Below the newest commit only the transaction's own rollback matters.
            at = if is_rollback { commit_ts.0.prev() } else { self.start_ts.0 };
        }
        Ok(conflict)
    }

    /// Whether the answer says anything about what is stored under the key.
    fn reads(&self, to_lock: &KeyToLock) -> bool {
        self.return_values || self.check_existence || to_lock.must_not_exist
    }

    /// Reads at `ts` as far as the client wants to know.
    fn read(
        &self,
        context: &mut CommandContext<'_>,
        to_lock: &KeyToLock,
        ts: TimeStamp,
    ) -> Result<LockedValue, CommandError> {
        if !self.reads(to_lock) {
            return Ok(LockedValue::default());
        }
        // Also where no lock is left that would keep writers off, nothing may commit below what is told here. The
        // latches keep off those that are writing now.
        context.concurrency.note_read(self.for_update_ts);
        let reader = &mut context.reader;
        let change = reader.seek_change(&to_lock.key, ts)?;
        let Some((_, write)) = change.filter(|(_, write)| to_lock.key.exists_in(write)) else {
            return Ok(LockedValue::default());
        };
        if to_lock.must_not_exist {
            return Err(CommandError::AlreadyExists { key: to_lock.key.raw() });
        }
        let value = if self.return_values { Some(reader.value_of(&to_lock.key, write)?) } else { None };
        Ok(LockedValue { value, exists: true, conflict_ts: None })
    }
}
