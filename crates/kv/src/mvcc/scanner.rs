//! Ordered reads of many keys. HOT: no allocation per row, keys and values are borrowed until the next step.
//!
//! Two cursors walk side by side, one over `write`, one over `lock`. Versions of one key are adjacent, the newest
//! first, so the usual step is one `next`; only keys with many versions make the cursor seek.

use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::{
    Key, StartTs, TimeStamp,
    mvcc::{Lock, WriteType},
    number,
};

use super::{
    DataKey, IsolationLevel, LockVerdict, PassableLocks, UncachedValues, check_younger, data_range,
    judge_lock,
    key::{decode_raw, split_ts},
    large_values::{self, Omitted},
    lock_error,
    point::locked_value,
    record::{WriteRef, pass_unchanged},
    stride::Stride,
};
use crate::{Cf, EngineIterator, IteratorOptions, Snapshot, error::CommandError};

/// Versions of one key that are passed one by one before the cursor seeks.
const STEPS_BEFORE_SEEK: usize = 8;

/// The number of consecutive deleted keys after which the scan asks the engine for a span to skip.
const DEAD_KEYS_BEFORE_SKIP: usize = 4;
/// A scan that has stepped over this many in a row reports them to the engine.
const DEAD_KEYS_REPORTED_MIN: usize = 32;

/// Which way a scan goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Direction {
    /// Ascending keys.
    #[default]
    Forward,
    /// Descending keys.
    Backward,
}

/// What a scan reads.
#[derive(Debug, Clone, Default)]
pub struct ScannerOptions {
    /// First user key, inclusive.
    pub start: Vec<u8>,
    /// Last user key, exclusive; empty is unbounded.
    pub end: Vec<u8>,
    /// The order.
    pub direction: Direction,
    /// The moment.
    pub read_ts: TimeStamp,
    /// The isolation.
    pub isolation: IsolationLevel,
    /// Locks that are not in the way.
    pub passable: PassableLocks,
    /// Leave values out.
    pub key_only: bool,
    /// Whether blocks read on the way shall displace others from the cache.
    pub fill_cache: bool,
}

/// Where a scan came to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScanStep {
    /// On a row: see [`Scanner::key`] and [`Scanner::value`].
    Row,
    /// Past the last row.
    End,
}

/// A scan over one snapshot.
///
/// The caller has noted the read with the concurrency manager and checked the locks in memory before it took the
/// snapshot.
pub struct Scanner {
    snapshot: Arc<dyn Snapshot>,
    writes: Box<dyn EngineIterator>,
    stride: Stride,
    /// Absent when locks do not matter.
    locks: Option<Box<dyn EngineIterator>>,
    options: ScannerOptions,
    lower: Vec<u8>,
    /// The data key at which the current range ends; empty where the cursors' own bound does.
    stop: Vec<u8>,
    state: State,
    /// The data key of the last row, or of the last lock met.
    current: Vec<u8>,
    /// The user key of the last row, if it was asked for.
    raw_key: Option<Vec<u8>>,
    /// A buffer for it.
    spare_key: Vec<u8>,
    value: Value,
    /// The value of a backward scan, whose cursor has passed the record.
    short: Vec<u8>,
    /// A buffer for seeks.
    seek: Vec<u8>,
    /// The keys without a row that the current step has passed.
    dead_keys: usize,
    /// Where the step first tried to skip them.
    dead_from: Vec<u8>,
    omitted: Omitted,
    uncached: Option<UncachedValues>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    NotStarted,
    /// The cursors stand where an earlier range has left them, and have passed nothing of this one.
    BeforeRange,
    /// Versions of `current` may still lie ahead.
    OnKey,
    /// The cursors stand on keys not looked at yet.
    BetweenKeys,
}

/// Where the current value is.
enum Value {
    None,
    /// In the record the cursor stands on.
    Borrowed {
        offset: usize,
        len: usize,
    },
    /// In `short`.
    Short,
    Long(Bytes),
}

impl Scanner {
    /// Prepares a scan; nothing is read yet.
    pub fn new(snapshot: &Arc<dyn Snapshot>, options: ScannerOptions) -> Self {
        let (lower, upper) = data_range(&options.start, &options.end);
        let range = || IteratorOptions {
            fill_cache: options.fill_cache,
            ..IteratorOptions::range(lower.clone(), Some(upper.clone().max(lower.clone())))
        };
        let writes = snapshot.iterator(Cf::Write, range());
        let locks = options.isolation.minds_locks().then(|| snapshot.iterator(Cf::Lock, range()));
        Self {
            snapshot: snapshot.clone(),
            writes,
            stride: Stride::default(),
            locks,
            options,
            lower,
            stop: Vec::new(),
            state: State::NotStarted,
            current: Vec::with_capacity(64),
            raw_key: None,
            spare_key: Vec::with_capacity(64),
            value: Value::None,
            short: Vec::new(),
            seek: Vec::with_capacity(72),
            dead_keys: 0,
            dead_from: Vec::new(),
            omitted: Omitted::default(),
            uncached: None,
        }
    }

    pub(crate) fn omitting(self, omitted: Omitted) -> Self {
        Self { omitted, ..self }
    }

    fn long_value(&mut self, start_ts: StartTs) -> Result<Value, CommandError> {
        let key = DataKey::from_engine(&self.current);
        if !self.options.fill_cache {
            let values = self.uncached.get_or_insert_with(|| UncachedValues::new(&*self.snapshot));
            return Ok(Value::Long(values.load(&*self.snapshot, &key, start_ts, &self.omitted)?));
        }
        Ok(Value::Long(large_values::load(&*self.snapshot, &key, start_ts, &self.omitted)?.0))
    }

    /// Goes on with a later range inside the bounds the scan was made with, forward only: a seek costs much less than
    /// new cursors.
    pub fn restart(&mut self, start: &[u8], end: &[u8]) {
        debug_assert!(
            self.options.direction == Direction::Forward,
            "locks already passed are not looked at again"
        );
        let (lower, stop) = data_range(start, end);
        let follows = self.state == State::BetweenKeys && !self.stop.is_empty() && self.stop <= lower;
        self.state = if follows { State::BeforeRange } else { State::NotStarted };
        (self.lower, self.stop) = (lower, stop);
        self.value = Value::None;
    }

    /// Goes to the next row. After [`CommandError::Locked`] the scan may go on: the next step is the key after the
    /// locked one.
    #[allow(
        clippy::should_implement_trait,
        reason = "rows are borrowed from the scanner, so it cannot be an Iterator"
    )]
    pub fn next(&mut self) -> Result<ScanStep, CommandError> {
        self.value = Value::None;
        self.forget_key();
        let is_first = matches!(self.state, State::NotStarted | State::BeforeRange);
        let step = match self.options.direction {
            Direction::Forward => self.next_forward(),
            Direction::Backward => self.next_backward(),
        };
        if std::mem::take(&mut self.dead_keys) >= DEAD_KEYS_REPORTED_MIN {
            match self.options.direction {
                Direction::Forward if is_first => self.snapshot.report_deleted(&self.lower, &self.current),
                Direction::Forward => self.snapshot.report_deleted(&self.dead_from, &self.current),
                Direction::Backward => self.snapshot.report_deleted(&self.current, &self.dead_from),
            }
        }
        step
    }

    /// The far end of the deleted rows around `key`, if the engine knows it.
    fn end_of_deleted(&self, key: &[u8]) -> Option<Vec<u8>> {
        // Such a reader must also notice newer deletions.
        if self.options.isolation == IsolationLevel::RcCheckTs {
            return None;
        }
        self.snapshot.skip_deleted(key, self.options.direction, self.options.read_ts)
    }

    /// Counts `current`, which has no row, and seeks past the deleted rows that follow. Their locks are still checked.
    fn pass_dead_key(&mut self) -> Result<(), CommandError> {
        self.dead_keys += 1;
        if self.dead_keys == DEAD_KEYS_BEFORE_SKIP {
            self.dead_from.clone_from(&self.current);
        }
        if self.dead_keys.is_multiple_of(DEAD_KEYS_BEFORE_SKIP)
            && let Some(end) = self.end_of_deleted(&self.current)
        {
            match self.options.direction {
                Direction::Forward => self.writes.seek(&end)?,
                Direction::Backward => self.writes.seek_for_prev(&end)?,
            };
        }
        Ok(())
    }

    /// Hands up to `rows` of the rows that follow to `take`, with their data keys, for as long as they are plain: each
    /// is the newest version of its key, is short, and has no lock. Nearly all rows are. [`Self::next`] goes on from
    /// there. Gives how many there were; the last one is the scanner's key, but not its value.
    pub(crate) fn take_plain<E: From<CommandError>>(
        &mut self,
        rows: usize,
        mut take: impl FnMut(&[u8], &[u8]) -> Result<(), E>,
    ) -> Result<usize, E> {
        if self.state != State::OnKey || self.options.direction != Direction::Forward || self.options.key_only
        {
            return Ok(0);
        }
        self.value = Value::None;
        self.forget_key();
        let stop = (!self.stop.is_empty()).then_some(self.stop.as_slice());
        let end = stop.into_iter().chain(self.locks.as_ref().map(|locks| locks.key())).min();
        let (mut count, mut passed) = (0, 0);
        let mut entry = self.writes.valid().then(|| (self.writes.key(), self.writes.value()));
        while let Some((key, record)) = entry.filter(|_| count < rows && passed < STEPS_BEFORE_SEEK) {
            let (key, commit_ts) = split_ts(key).map_err(CommandError::from)?;
            if key == self.current {
                passed += 1;
            } else {
                let write = WriteRef::parse(record).map_err(CommandError::from)?;
                let (WriteType::Put, Some(value)) = (write.write_type, write.short_value) else { break };
                if commit_ts > self.options.read_ts || end.is_some_and(|end| key >= end) {
                    break;
                }
                self.current.clear();
                self.current.extend_from_slice(key);
                take(key, value)?;
                (count, passed) = (count + 1, 0);
            }
            entry = self.writes.next_entry().map_err(CommandError::from)?;
        }
        Ok(count)
    }

    /// The user key of the row. It is decoded when it is first asked for: most scans want values only.
    #[inline]
    pub fn key(&mut self) -> Result<&[u8], CommandError> {
        self.key_and_value().map(|(key, _)| key)
    }

    /// The user key and the value of the row.
    #[inline]
    pub fn key_and_value(&mut self) -> Result<(&[u8], &[u8]), CommandError> {
        self.decode_key()?;
        Ok((self.raw_key.as_deref().unwrap_or_default(), self.value()))
    }

    fn decode_key(&mut self) -> Result<(), CommandError> {
        if self.raw_key.is_none() {
            let mut key = std::mem::take(&mut self.spare_key);
            key.clear();
            decode_raw(&self.current, &mut key)?;
            self.raw_key = Some(key);
        }
        Ok(())
    }

    fn forget_key(&mut self) {
        if let Some(key) = self.raw_key.take() {
            self.spare_key = key;
        }
    }

    /// The value of the row; empty with `key_only`.
    #[inline]
    pub fn value(&self) -> &[u8] {
        match &self.value {
            Value::None => &[],
            Value::Borrowed { offset, len } => &self.writes.value()[*offset..offset + len],
            Value::Short => &self.short,
            Value::Long(value) => value,
        }
    }

    fn next_forward(&mut self) -> Result<ScanStep, CommandError> {
        match self.state {
            State::NotStarted => {
                let first = self.end_of_deleted(&self.lower);
                self.writes.seek(first.as_ref().unwrap_or(&self.lower))?;
                if let Some(locks) = &mut self.locks
                    && !locks.seek(&self.lower)?
                {
                    self.locks = None;
                }
            }
            State::BeforeRange => {
                self.stride.advance(&mut *self.writes, &self.lower)?;
                if let Some(locks) = &mut self.locks
                    && !Stride::default().advance(&mut **locks, &self.lower)?
                {
                    self.locks = None;
                }
            }
            State::OnKey => self.skip_versions_forward()?,
            State::BetweenKeys => {}
        }
        self.state = State::BetweenKeys;
        loop {
            if self.locks.is_some()
                && let Some(lock) = self.pass_locks(Direction::Forward)?
            {
                if self.take_locked(lock)? {
                    self.state = State::OnKey;
                    return Ok(ScanStep::Row);
                }
                self.skip_versions_forward()?;
                continue;
            }
            if !self.writes.valid() || self.is_past_stop(self.writes.key()) {
                return Ok(ScanStep::End);
            }
            let (key, _) = split_ts(self.writes.key())?;
            self.current.clear();
            self.current.extend_from_slice(key);
            if self.find_visible()? {
                self.state = State::OnKey;
                return Ok(ScanStep::Row);
            }
            self.pass_dead_key()?;
        }
    }

    /// From the newest version of `current` to the one to be read. If there is none the cursor stands on the next key
    /// afterwards.
    fn find_visible(&mut self) -> Result<bool, CommandError> {
        let read_ts = self.options.read_ts;
        let mut steps = 0;
        loop {
            let (_, commit_ts) = split_ts(self.writes.key())?;
            if commit_ts <= read_ts {
                break;
            }
            self.check_younger(commit_ts)?;
            steps += 1;
            if steps == STEPS_BEFORE_SEEK && self.options.isolation != IsolationLevel::RcCheckTs {
                seek_key(&mut self.seek, &self.current, read_ts);
                self.writes.seek(&self.seek)?;
            } else {
                self.writes.next()?;
            }
            if !self.on_current() {
                return Ok(false);
            }
        }
        loop {
            let record = self.writes.value();
            let write = WriteRef::parse(record)?;
            match write.write_type {
                WriteType::Put => {
                    self.value = match write.short_value {
                        _ if self.options.key_only => Value::None,
                        Some(value) => Value::Borrowed { offset: offset_in(record, value), len: value.len() },
                        None => self.long_value(write.start_ts)?,
                    };
                    return Ok(true);
                }
                WriteType::Delete => {
                    self.skip_versions_forward()?;
                    return Ok(false);
                }
                WriteType::Lock | WriteType::Rollback => {
                    pass_unchanged(&mut *self.writes)?;
                    if !self.on_current() {
                        return Ok(false);
                    }
                }
            }
        }
    }

    /// Checks the version the cursor stands on, which is younger than the reader's timestamp.
    fn check_younger(&self, commit_ts: TimeStamp) -> Result<(), CommandError> {
        let raw_key = || DataKey::from_engine(&self.current).raw();
        check_younger(self.options.isolation, self.options.read_ts, raw_key, commit_ts, self.writes.value())
    }

    fn skip_versions_forward(&mut self) -> Result<(), CommandError> {
        for _ in 0..STEPS_BEFORE_SEEK {
            if !self.on_current() {
                return Ok(());
            }
            self.writes.next()?;
        }
        if self.on_current() {
            seek_key(&mut self.seek, &self.current, TimeStamp::ZERO);
            self.writes.seek(&self.seek)?;
            while self.on_current() {
                self.writes.next()?;
            }
        }
        Ok(())
    }

    fn next_backward(&mut self) -> Result<ScanStep, CommandError> {
        match self.state {
            State::NotStarted | State::BeforeRange => {
                self.writes.seek_to_last()?;
                if let Some(locks) = &mut self.locks
                    && !locks.seek_to_last()?
                {
                    self.locks = None;
                }
            }
            State::OnKey => self.skip_versions_backward()?,
            State::BetweenKeys => {}
        }
        self.state = State::BetweenKeys;
        loop {
            if self.locks.is_some()
                && let Some(lock) = self.pass_locks(Direction::Backward)?
            {
                if self.take_locked(lock)? {
                    self.state = State::OnKey;
                    return Ok(ScanStep::Row);
                }
                self.skip_versions_backward()?;
                continue;
            }
            if !self.writes.valid() {
                return Ok(ScanStep::End);
            }
            let (key, _) = split_ts(self.writes.key())?;
            self.current.clear();
            self.current.extend_from_slice(key);
            let found = self.find_visible_backward()?;
            self.skip_versions_backward()?;
            if found {
                return Ok(ScanStep::Row);
            }
            self.pass_dead_key()?;
        }
    }

    /// From the oldest version of `current` up to the one to be read. The cursor stays within the key or leaves it
    /// downwards.
    fn find_visible_backward(&mut self) -> Result<bool, CommandError> {
        let read_ts = self.options.read_ts;
        let mut newest = None;
        if self.options.isolation == IsolationLevel::RcCheckTs {
            self.check_younger_backward()?;
        }
        for _ in 0..STEPS_BEFORE_SEEK {
            if !self.on_current() || split_ts(self.writes.key())?.1 > read_ts {
                return self.take_backward(newest);
            }
            let write = WriteRef::parse(self.writes.value())?;
            if matches!(write.write_type, WriteType::Put | WriteType::Delete) {
                newest = Some((write.write_type, write.start_ts, write.short_value.is_some()));
                write.short_value.unwrap_or_default().clone_into(&mut self.short);
            }
            self.writes.prev()?;
        }
        // Many versions: ask for the right one directly.
        seek_key(&mut self.seek, &self.current, read_ts);
        self.writes.seek(&self.seek)?;
        newest = None;
        while self.on_current() {
            let write = WriteRef::parse(self.writes.value())?;
            if matches!(write.write_type, WriteType::Put | WriteType::Delete) {
                newest = Some((write.write_type, write.start_ts, write.short_value.is_some()));
                write.short_value.unwrap_or_default().clone_into(&mut self.short);
                break;
            }
            pass_unchanged(&mut *self.writes)?;
        }
        // A data key without timestamp sorts before all its versions.
        self.writes.seek_for_prev(&self.current)?;
        self.take_backward(newest)
    }

    /// Looks at the versions above the reader's timestamp, then goes back to the oldest one.
    fn check_younger_backward(&mut self) -> Result<(), CommandError> {
        seek_key(&mut self.seek, &self.current, TimeStamp::MAX);
        self.writes.seek(&self.seek)?;
        while self.on_current() {
            let (_, commit_ts) = split_ts(self.writes.key())?;
            if commit_ts <= self.options.read_ts {
                break;
            }
            self.check_younger(commit_ts)?;
            self.writes.next()?;
        }
        seek_key(&mut self.seek, &self.current, TimeStamp::ZERO);
        self.writes.seek_for_prev(&self.seek)?;
        Ok(())
    }

    fn take_backward(&mut self, newest: Option<(WriteType, StartTs, bool)>) -> Result<bool, CommandError> {
        let Some((WriteType::Put, start_ts, is_short)) = newest else { return Ok(false) };
        self.value = match is_short {
            _ if self.options.key_only => Value::None,
            true => Value::Short,
            false => self.long_value(start_ts)?,
        };
        Ok(true)
    }

    fn skip_versions_backward(&mut self) -> Result<(), CommandError> {
        for _ in 0..STEPS_BEFORE_SEEK {
            if !self.on_current() {
                return Ok(());
            }
            self.writes.prev()?;
        }
        if self.on_current() {
            self.writes.seek_for_prev(&self.current)?;
        }
        Ok(())
    }

    /// Takes the value of a lock that is read as a version of `current`; false if it is a deletion.
    fn take_locked(&mut self, lock: Lock) -> Result<bool, CommandError> {
        let key = DataKey::from_engine(&self.current);
        let Some(value) = locked_value(&*self.snapshot, &key, lock)? else {
            self.forget_key();
            return Ok(false);
        };
        self.value = if self.options.key_only { Value::None } else { Value::Long(value) };
        Ok(true)
    }

    /// Checks the locks the cursor over `write` is about to pass. Stops at one that is read as a version of its key,
    /// which is then `current`.
    fn pass_locks(&mut self, direction: Direction) -> Result<Option<Lock>, CommandError> {
        loop {
            let Some(locks) = &mut self.locks else { return Ok(None) };
            if self.writes.valid() {
                let (key, _) = split_ts(self.writes.key())?;
                let ahead = match direction {
                    Direction::Forward => locks.key() > key,
                    Direction::Backward => locks.key() < key,
                };
                if ahead {
                    return Ok(None);
                }
            }
            if !self.stop.is_empty() && locks.key() >= self.stop.as_slice() {
                return Ok(None);
            }
            let lock = Lock::decode(locks.value())?;
            self.current.clear();
            self.current.extend_from_slice(locks.key());
            let more = match direction {
                Direction::Forward => locks.next()?,
                Direction::Backward => locks.prev()?,
            };
            if !more {
                self.locks = None;
            }
            self.forget_key();
            self.decode_key()?;
            let raw_key = self.raw_key.as_deref().unwrap_or_default();
            let (read_ts, isolation) = (self.options.read_ts, self.options.isolation);
            match judge_lock(&lock, raw_key, read_ts, isolation, &self.options.passable) {
                LockVerdict::Passes => self.forget_key(),
                LockVerdict::IsVersion => return Ok(Some(lock)),
                LockVerdict::Blocks => {
                    self.state = State::OnKey;
                    return Err(lock_error(isolation, read_ts, Key::new(raw_key), Box::new(lock)));
                }
            }
        }
    }

    fn is_past_stop(&self, key: &[u8]) -> bool {
        !self.stop.is_empty() && key >= self.stop.as_slice()
    }

    /// Whether the cursor stands on a version of `current`.
    #[inline]
    fn on_current(&self) -> bool {
        let key = self.writes.key();
        key.len() == self.current.len() + 8 && key[..self.current.len()] == self.current
    }
}

fn seek_key(out: &mut Vec<u8>, key: &[u8], ts: TimeStamp) {
    out.clear();
    out.extend_from_slice(key);
    number::write_u64_desc(ts.into_inner(), out);
}

/// Where a part of a record begins.
fn offset_in(record: &[u8], part: &[u8]) -> usize {
    part.as_ptr() as usize - record.as_ptr() as usize
}
