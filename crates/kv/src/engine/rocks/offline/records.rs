//! Copies MVCC records, except those that the loss of others has made unreadable or harmful.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_codec::mvcc::{Lock, LockType, WriteType};
use tidewater_codec::{DecodeError, StartTs, TimeStamp};

use super::{KeySpan, Loss, StoreProblem, StoreSurvey};
use crate::mvcc::{DataKey, WriteRef, data_range, decode_raw, large_values, split_ts};
use crate::{Cf, Durability, Engine, EngineError, IteratorOptions, MemoryEngine, WriteBatch, meta};

const BATCH_BYTES: usize = 4 << 20;

/// Receives the families in the order `default`, `write`, `lock`.
pub(super) struct Records<'a> {
    survey: StoreSurvey,
    target: Option<&'a dyn Engine>,
    batch: WriteBatch,
    batch_bytes: usize,
    /// The node's own records.
    metadata: MemoryEngine,
    /// What all transactional keys start with.
    data_prefix: Vec<u8>,
    /// The user keys whose values are returned.
    wanted_prefix: &'a [u8],
    long_values: BTreeMap<(Vec<u8>, TimeStamp), Vec<u8>>,
    /// Wanted keys whose newest put or delete has been seen.
    settled: BTreeSet<Vec<u8>>,
}

/// What a record needs in order to be copied.
enum Dependency {
    None,
    /// A commit record, or a lock, with a value in `default`.
    Value(DataKey, StartTs),
}

impl<'a> Records<'a> {
    pub(super) fn new(
        wanted_prefix: &'a [u8],
        target: Option<&'a dyn Engine>,
        problems: Vec<StoreProblem>,
    ) -> Self {
        Self {
            survey: StoreSurvey { problems, ..StoreSurvey::default() },
            target,
            batch: WriteBatch::new(),
            batch_bytes: 0,
            metadata: MemoryEngine::new(),
            data_prefix: data_range(&[], &[]).0,
            wanted_prefix,
            long_values: BTreeMap::new(),
            settled: BTreeSet::new(),
        }
    }

    pub(super) fn problems(&mut self) -> &mut Vec<StoreProblem> {
        &mut self.survey.problems
    }

    pub(super) fn add(&mut self, cf: Cf, key: &[u8], value: Vec<u8>) -> Result<(), EngineError> {
        if key.starts_with(&[meta::PREFIX]) {
            let mut batch = WriteBatch::new();
            batch.put(cf, key.to_vec(), value);
            return self.metadata.write(batch, Durability::Buffered);
        }
        let dependency = match self.inspect(cf, key, &value) {
            Ok(dependency) => dependency,
            Err(error) => {
                let description = format!("invalid record in column family {}: {error}", cf.name());
                self.problems()
                    .push(StoreProblem { description, loss: Loss::Keys(KeySpan::through(key, key)) });
                return Ok(());
            }
        };
        // The problem that caused the loss already covers this key.
        if let Some(target) = self.target.filter(|_| !self.survey.problems.is_empty()) {
            if let Dependency::Value(key, start_ts) = dependency
                && !has_value(target, &key, start_ts)?
            {
                return Ok(());
            }
            if cf == Cf::Lock && is_released(target, key, &value)? {
                return Ok(());
            }
        }
        self.survey.records += 1;
        self.batch_bytes += key.len() + value.len();
        self.batch.put(cf, key.to_vec(), value);
        if self.batch_bytes >= BATCH_BYTES { self.flush() } else { Ok(()) }
    }

    pub(super) fn flush(&mut self) -> Result<(), EngineError> {
        // Other errors are tolerated: the format record may be among the losses.
        if let Err(error @ EngineError::NewerFormat { .. }) = meta::check_format(&self.metadata) {
            return Err(error);
        }
        self.batch_bytes = 0;
        let mut batch = std::mem::take(&mut self.batch);
        large_values::note_format(&mut batch);
        self.target.map_or(Ok(()), |target| target.write(batch, Durability::Buffered))
    }

    pub(super) fn finish(mut self) -> Result<StoreSurvey, EngineError> {
        let mut regions = meta::load_regions(&*self.metadata.snapshot())?;
        regions.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        let (mut start, last) = data_range(&[], &[]);
        let mut gaps = Vec::new();
        for region in regions {
            gaps.push(KeySpan { start, end: [&self.data_prefix, &region.start_key[..]].concat() });
            start = match &region.end_key[..] {
                [] => last.clone(),
                key => [&self.data_prefix, key].concat(),
            };
        }
        gaps.push(KeySpan { start, end: last });
        gaps.retain(|gap| gap.start < gap.end);
        self.survey.foreign_spans = gaps;
        for ((key, _), value) in
            self.long_values.into_iter().filter(|((key, _), _)| !self.settled.contains(key))
        {
            self.survey.orphaned_values.insert(key, value);
        }
        Ok(self.survey)
    }

    /// Decodes a record, and notes its timestamp and any wanted value.
    fn inspect(&mut self, cf: Cf, key: &[u8], value: &[u8]) -> Result<Dependency, DecodeError> {
        if !key.starts_with(&self.data_prefix) || (cf == Cf::Default && large_values::is_separated(key)) {
            return Ok(Dependency::None);
        }
        if cf == Cf::Lock {
            let lock = Lock::decode(value)?;
            self.survey.newest_ts = self.survey.newest_ts.max(lock.start_ts.0).max(lock.min_commit_ts);
            return Ok(match (lock.lock_type, lock.short_value) {
                (LockType::Put, None) => Dependency::Value(DataKey::from_engine(key), lock.start_ts),
                _ => Dependency::None,
            });
        }
        let ((data_key, ts), mut user_key) = (split_ts(key)?, Vec::new());
        decode_raw(data_key, &mut user_key)?;
        self.survey.newest_ts = self.survey.newest_ts.max(ts);
        let is_wanted = user_key.starts_with(self.wanted_prefix) && !self.settled.contains(&user_key);
        if cf == Cf::Default {
            self.long_values.extend(is_wanted.then(|| ((user_key, ts), value.to_vec())));
            return Ok(Dependency::None);
        }
        let write = WriteRef::parse(value)?;
        if is_wanted {
            self.settle(user_key, write);
        }
        Ok(match (write.write_type, write.short_value) {
            (WriteType::Put, None) => Dependency::Value(DataKey::from_engine(data_key), write.start_ts),
            _ => Dependency::None,
        })
    }

    fn settle(&mut self, key: Vec<u8>, write: WriteRef<'_>) {
        if write.write_type == WriteType::Delete {
            self.settled.insert(key);
        } else if write.write_type == WriteType::Put
            && let Some(value) = write
                .short_value
                .map(<[u8]>::to_vec)
                .or_else(|| self.long_values.remove(&(key.clone(), write.start_ts.0)))
        {
            self.settled.insert(key.clone());
            self.survey.values.insert(key, value);
        }
    }
}

fn has_value(engine: &dyn Engine, key: &DataKey, start_ts: StartTs) -> Result<bool, EngineError> {
    match large_values::load(&*engine.snapshot(), key, start_ts, &Default::default()) {
        Err(EngineError::Corrupt { .. }) => Ok(false),
        loaded => loaded.map(|_| true),
    }
}

/// Whether the transaction of a lock has ended on this key, so that only the deletion of the lock was lost. Rolling
/// such a lock back would delete a committed value.
fn is_released(engine: &dyn Engine, key: &[u8], lock: &[u8]) -> Result<bool, EngineError> {
    let Ok(Lock { start_ts, .. }) = Lock::decode(lock) else { return Ok(false) };
    let since_start = KeySpan::through(key, &DataKey::from_engine(key).with_ts(start_ts.0));
    let mut versions = engine
        .snapshot()
        .iterator(Cf::Write, IteratorOptions::range(since_start.start, Some(since_start.end)));
    let mut is_valid = versions.seek(key)?;
    while is_valid && !WriteRef::parse(versions.value()).is_ok_and(|write| write.start_ts == start_ts) {
        is_valid = versions.next()?;
    }
    Ok(is_valid)
}
