//! Reads the locks and versions of many ascending keys with one pass over each family.

use std::ops::RangeInclusive;

use tidewater_codec::{TimeStamp, number};

use super::{DataKey, split_ts, stride::Stride};
use crate::error::CommandError;
use crate::{Cf, EngineError, EngineIterator, IteratorOptions, Snapshot};

/// Any order of questions is answered correctly. Only ascending ones are cheap.
pub(super) struct Cursors {
    keys: RangeInclusive<DataKey>,
    locks: Cursor,
    versions: Cursor,
    target: Vec<u8>,
}

struct Cursor {
    iterator: Box<dyn EngineIterator>,
    stride: Stride,
    /// No entry lies between this key and the iterator. It is empty before the first seek.
    sought: Vec<u8>,
}

impl Cursors {
    pub(super) fn new(snapshot: &dyn Snapshot, first: &DataKey, last: &DataKey) -> Self {
        let open = |cf| {
            let upper = [last.with_ts(TimeStamp::ZERO), vec![0]].concat();
            let options =
                IteratorOptions { fill_cache: false, ..IteratorOptions::range(first.to_vec(), Some(upper)) };
            Cursor { iterator: snapshot.iterator(cf, options), stride: Stride::default(), sought: Vec::new() }
        };
        let keys = first.clone()..=last.clone();
        Self { keys, locks: open(Cf::Lock), versions: open(Cf::Write), target: Vec::new() }
    }

    pub(super) fn contains(&self, key: &DataKey) -> bool {
        self.keys.contains(key)
    }

    /// The lock record of a key.
    pub(super) fn lock(&mut self, key: &DataKey) -> Result<Option<&[u8]>, EngineError> {
        let entry = self.locks.seek(key.as_bytes())?;
        Ok((entry.valid() && entry.key() == key.as_bytes()).then(|| entry.value()))
    }

    /// The newest write record of a key at or before `ts`, with its timestamp.
    pub(super) fn version(
        &mut self,
        key: &DataKey,
        ts: TimeStamp,
    ) -> Result<Option<(TimeStamp, &[u8])>, CommandError> {
        key.as_bytes().clone_into(&mut self.target);
        number::write_u64_desc(ts.into_inner(), &mut self.target);
        let entry = self.versions.seek(&self.target)?;
        if !entry.valid() {
            return Ok(None);
        }
        let (found, commit_ts) = split_ts(entry.key())?;
        Ok((found == key.as_bytes()).then(|| (commit_ts, entry.value())))
    }
}

impl Cursor {
    fn seek(&mut self, key: &[u8]) -> Result<&dyn EngineIterator, EngineError> {
        if self.sought.is_empty() || *key < self.sought[..] {
            self.iterator.seek(key)?;
            key.clone_into(&mut self.sought);
        } else if self.iterator.valid() && self.iterator.key() < key {
            self.stride.advance(&mut *self.iterator, key)?;
            key.clone_into(&mut self.sought);
        }
        Ok(&*self.iterator)
    }
}
