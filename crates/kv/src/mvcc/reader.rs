//! What commands ask about keys: their lock, their versions, the fate of a transaction on them.

use std::cell::{OnceCell, RefCell, RefMut};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{
    CommitTs, StartTs, TimeStamp,
    mvcc::{LastChange, Lock, Write, WriteType},
};

use super::{DataKey, cursors::Cursors, key::split_ts, load_long_value};
use crate::{
    Cf, Engine, EngineIterator, IteratorOptions, IteratorUse, Snapshot,
    error::CommandError,
    pessimistic::PessimisticLocks,
    row_cache::{Look, Newest, RowCache},
};

/// For fewer keys a survey costs more than it can save.
const SURVEY_KEYS_MIN: usize = 64;
/// From this many keys on, one pass over the engine costs less than a lookup for each.
const CURSOR_KEYS_MIN: usize = 1_024;
/// A survey seeks so often at most.
const SURVEY_STEPS: usize = 64;
const ROLLBACKS_PASSED_MAX: u64 = 64;

/// What the `write` family tells about a transaction on a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommitRecord {
    /// Nothing. Some other transaction may have committed exactly at the start timestamp: a rollback must then be noted
    /// in its record.
    None { overlapped: Option<Write> },
    /// It committed.
    Committed { commit_ts: CommitTs },
    /// It was rolled back.
    RolledBack,
}

/// Reads one snapshot together with the pessimistic locks in memory. Callers hold the latches of the keys they ask
/// about.
pub(crate) struct MvccReader<'a> {
    engine: &'a dyn Engine,
    /// Taken on first use: the latches keep the keys unchanged, and most commands find them in the row cache.
    snapshot: OnceCell<Arc<dyn Snapshot>>,
    pessimistic: &'a PessimisticLocks,
    rows: &'a RowCache,
    writes: Option<Box<dyn EngineIterator>>,
    /// Keys of which the engine holds no lock and no version, in order.
    vacant: Vec<RangeInclusive<DataKey>>,
    /// The key whose newest record `writes` has just sought, with the timestamp of that record if there is one.
    /// Commands ask about a key more than once.
    sought: Option<(DataKey, Option<TimeStamp>)>,
    /// They answer for the keys in their range, instead of the row cache and lookups.
    cursors: Option<Box<RefCell<Cursors>>>,
    /// A transaction that began after all records of the keys.
    unrecorded: Option<StartTs>,
}

impl<'a> MvccReader<'a> {
    pub(crate) fn new(engine: &'a dyn Engine, pessimistic: &'a PessimisticLocks, rows: &'a RowCache) -> Self {
        Self {
            engine,
            snapshot: OnceCell::new(),
            pessimistic,
            rows,
            writes: None,
            vacant: Vec::new(),
            sought: None,
            cursors: None,
            unrecorded: None,
        }
    }

    pub(crate) fn snapshot(&self) -> &Arc<dyn Snapshot> {
        self.snapshot.get_or_init(|| self.engine.snapshot())
    }

    /// Looks for gaps in the engine that many of the keys fall into. Loads and dumps append to a table, and often to
    /// its indexes, and then need no lookup for each key.
    pub(crate) fn survey<'k>(&mut self, keys: impl Iterator<Item = &'k DataKey>) -> Result<(), CommandError> {
        if keys.size_hint().0 < SURVEY_KEYS_MIN {
            return Ok(());
        }
        let mut keys: Vec<&DataKey> = keys.collect();
        if keys.len() >= CURSOR_KEYS_MIN && keys.is_sorted() {
            self.read_ascending(keys[0], keys[keys.len() - 1]);
            return Ok(());
        }
        keys.sort_unstable();
        let behind = |key: &DataKey| [key.with_ts(TimeStamp::ZERO), vec![0]].concat();
        let snapshot = self.snapshot().clone();
        let open = |cf, first: &DataKey, last: &DataKey| {
            snapshot.iterator(cf, IteratorOptions::range(first.to_vec(), Some(behind(last))))
        };
        let mut versions = open(Cf::Write, keys[0], keys[keys.len() - 1]);
        let (mut rest, stride) = (&keys[..], SURVEY_KEYS_MIN.max(keys.len() / SURVEY_STEPS));
        while let [first, ..] = rest {
            let count = match versions.seek(first.as_bytes())? {
                true => {
                    let (next, _) = split_ts(versions.key())?;
                    rest.partition_point(|key| key.as_bytes() < next)
                }
                false => rest.len(),
            };
            // Where there are no versions, there are few tombstones of locks to pass.
            if count >= SURVEY_KEYS_MIN && !open(Cf::Lock, first, rest[count - 1]).seek(first.as_bytes())? {
                self.vacant.push((*first).clone()..=rest[count - 1].clone());
            }
            rest = &rest[count.max(stride).min(rest.len())..];
        }
        Ok(())
    }

    /// Prepares for questions about many keys in ascending order.
    pub(crate) fn read_ascending(&mut self, first: &DataKey, last: &DataKey) {
        self.cursors = Some(Box::new(RefCell::new(Cursors::new(&**self.snapshot(), first, last))));
    }

    /// States that all records of the keys are older than the start of a transaction.
    pub(crate) fn assume_no_record_of(&mut self, start_ts: StartTs) {
        self.unrecorded = Some(start_ts);
    }

    fn cursors_for(&self, key: &DataKey) -> Option<RefMut<'_, Cursors>> {
        Some(self.cursors.as_ref()?.borrow_mut()).filter(|cursors| cursors.contains(key))
    }

    fn is_vacant(&self, key: &DataKey) -> bool {
        let at = self.vacant.partition_point(|gap| gap.end() < key);
        self.vacant.get(at).is_some_and(|gap| gap.start() <= key)
    }

    /// The newest version of a key without lock, if it is in memory. It stays what it is while the caller holds the
    /// latch.
    fn known(&self, key: &DataKey) -> Option<Newest> {
        match self.rows.look(key) {
            Look::Known(newest) => Some(newest),
            Look::Unknown(_) => None,
        }
    }

    /// The lock on a key, of either kind.
    pub(crate) fn load_lock(&self, key: &DataKey) -> Result<Option<Lock>, CommandError> {
        let stored = if let Some(mut cursors) = self.cursors_for(key) {
            cursors.lock(key)?.map(Lock::decode)
        } else if !self.engine.may_hold_locks() || self.is_vacant(key) || self.known(key).is_some() {
            None
        } else {
            self.snapshot().get(Cf::Lock, key.as_bytes())?.map(|lock| Lock::decode(&lock))
        };
        match stored {
            Some(lock) => Ok(Some(lock?)),
            None => Ok(self.pessimistic.get(key)),
        }
    }

    /// The newest record of a key at or before `ts`.
    pub(crate) fn seek_write(
        &mut self,
        key: &DataKey,
        ts: TimeStamp,
    ) -> Result<Option<(CommitTs, Write)>, CommandError> {
        if let Some(mut cursors) = self.cursors_for(key) {
            let Some((commit_ts, record)) = cursors.version(key, ts)? else { return Ok(None) };
            return Ok(Some((CommitTs(commit_ts), Write::decode(record)?)));
        }
        let sought = self.sought.as_ref().filter(|(sought, _)| sought == key).map(|(_, newest)| *newest);
        if self.is_vacant(key) || sought == Some(None) {
            return Ok(None);
        }
        let known = self.known(key);
        if let Some(newest) = &known
            && newest.is_topmost
            && newest.commit_ts.0 <= ts
        {
            return Ok(Some((newest.commit_ts, write_of(newest))));
        }
        let snapshot = self.snapshot.get_or_init(|| self.engine.snapshot());
        let writes = self.writes.get_or_insert_with(|| {
            let usage = IteratorUse::Versions;
            snapshot.iterator(
                Cf::Write,
                IteratorOptions { usage, fill_cache: true, ..IteratorOptions::default() },
            )
        });
        let mut found = sought.flatten().filter(|newest| *newest <= ts);
        if found.is_none() {
            self.sought = None;
            let entry = writes.seek(&key.with_ts(ts))?.then(|| split_ts(writes.key())).transpose()?;
            found = entry.filter(|(at, _)| *at == key.as_bytes()).map(|(_, commit_ts)| commit_ts);
            self.sought = ts.is_max().then(|| (key.clone(), found));
        }
        let Some(commit_ts) = found else { return Ok(None) };
        debug_assert_eq!(writes.key(), key.with_ts(commit_ts), "only this function moves the iterator");
        let write = Write::decode(writes.value())?;
        if let Some(newest) = known
            && ts.is_max()
            && newest.commit_ts.0 == commit_ts
            && !write.overlapped_rollback
        {
            self.rows.confirm_topmost(key, newest.commit_ts);
        }
        Ok(Some((CommitTs(commit_ts), write)))
    }

    /// The newest record at or before `ts` that says something about the data: not a rollback, not a lock.
    pub(crate) fn seek_change(
        &mut self,
        key: &DataKey,
        ts: TimeStamp,
    ) -> Result<Option<(CommitTs, Write)>, CommandError> {
        let mut at = ts;
        while let Some((commit_ts, write)) = self.seek_write(key, at)? {
            if matches!(write.write_type, WriteType::Put | WriteType::Delete) {
                return Ok(Some((commit_ts, write)));
            }
            if commit_ts.0.is_zero() {
                break;
            }
            at = write.last_change.map_or(at, |change| change.ts).min(commit_ts.0.prev());
        }
        Ok(None)
    }

    /// Where a new lock record would point readers to. It never points to a deletion, because a backfill may still
    /// write a version above that.
    pub(crate) fn last_put(&mut self, key: &DataKey) -> Result<Option<LastChange>, CommandError> {
        let mut at = TimeStamp::MAX;
        for versions in 1..=ROLLBACKS_PASSED_MAX {
            let Some((commit_ts, write)) = self.seek_write(key, at)? else { break };
            match (write.write_type, write.last_change) {
                (WriteType::Put, _) => return Ok(Some(LastChange { ts: commit_ts.0, versions })),
                (WriteType::Lock, Some(last)) => {
                    return Ok(Some(LastChange { versions: last.versions + versions, ..last }));
                }
                (WriteType::Rollback, _) if !commit_ts.0.is_zero() => at = commit_ts.0.prev(),
                _ => break,
            }
        }
        Ok(None)
    }

    /// The newest commit on a key, including one that only locked it, if it is above `ts`.
    pub(crate) fn commit_after(
        &mut self,
        key: &DataKey,
        ts: TimeStamp,
    ) -> Result<Option<CommitTs>, CommandError> {
        let mut at = TimeStamp::MAX;
        while let Some((commit_ts, write)) = self.seek_write(key, at)?
            && commit_ts.0 > ts
        {
            if write.write_type != WriteType::Rollback {
                return Ok(Some(commit_ts));
            }
            at = commit_ts.0.prev();
        }
        Ok(None)
    }

    /// The value a put record stands for.
    pub(crate) fn value_of(&self, key: &DataKey, write: Write) -> Result<Bytes, CommandError> {
        match write.short_value {
            Some(value) => Ok(value.into()),
            None => load_long_value(&**self.snapshot(), key, write.start_ts),
        }
    }

    /// What became of the transaction started at `start_ts` on this key.
    ///
    /// A transaction that began earlier may have committed later, so all records above `start_ts` are looked at.
    pub(crate) fn commit_record(
        &mut self,
        key: &DataKey,
        start_ts: StartTs,
    ) -> Result<CommitRecord, CommandError> {
        if self.unrecorded == Some(start_ts) {
            return Ok(CommitRecord::None { overlapped: None });
        }
        let mut at = TimeStamp::MAX;
        while let Some((commit_ts, write)) = self.seek_write(key, at)? {
            if write.start_ts == start_ts {
                return Ok(match write.write_type {
                    WriteType::Rollback => CommitRecord::RolledBack,
                    WriteType::Put | WriteType::Delete | WriteType::Lock => {
                        CommitRecord::Committed { commit_ts }
                    }
                });
            }
            if commit_ts.0 == start_ts.0 {
                return Ok(match write.overlapped_rollback {
                    true => CommitRecord::RolledBack,
                    false => CommitRecord::None { overlapped: Some(write) },
                });
            }
            if commit_ts.0 < start_ts.0 {
                break;
            }
            at = commit_ts.0.prev();
        }
        Ok(CommitRecord::None { overlapped: None })
    }
}

/// The record a version was read from.
fn write_of(newest: &Newest) -> Write {
    match &newest.value {
        None => Write::new(WriteType::Delete, newest.start_ts, None),
        Some(_) if newest.is_long => Write::new(WriteType::Put, newest.start_ts, None),
        Some(value) => Write::new(WriteType::Put, newest.start_ts, Some(value.to_vec())),
    }
}
