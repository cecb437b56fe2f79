//! Finds the garbage of a key range in one pass over its versions.
//!
//! No reader is older than the safe point, so only the newest value of a key at that point must stay. In a table that a
//! branch has pinned, the newest value at each pin stays too.

use std::sync::Arc;

use tidewater_codec::mvcc::{Write, WriteType};
use tidewater_codec::{CommitTs, TimeStamp};

use crate::commands::gc::Garbage;
use crate::error::CommandError;
use crate::mvcc::{DataKey, split_ts, write_head};
use crate::pins::{Pins, is_pinned};
use crate::{Cf, IteratorOptions, Snapshot};

/// These two bound the time for which writers wait for the latches of a batch.
const KEYS_PER_BATCH: usize = 256;
const DELETIONS_PER_BATCH: usize = 2048;
/// Bounds the age of a snapshot, which keeps deleted data alive.
const VERSIONS_PER_BATCH: u64 = 20_000;
const STEPS_BEFORE_SEEK: usize = 16;

/// Its batches must be deleted in order, because a deletion record is listed after the versions that it hides.
pub(super) struct Search {
    /// The engine key at which the next batch begins.
    next: Option<Vec<u8>>,
    upper: Vec<u8>,
    safe_point: TimeStamp,
    pins: Arc<Pins>,
    key: Vec<u8>,
    history: History,
    pub(super) counts: Counts,
}

/// What a search has passed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) versions: u64,
    pub(super) garbage: u64,
    /// Versions that a later search may find to be garbage, or to hide it: the recent and the pinned ones.
    pub(super) undecided: u64,
}

/// The versions of the current key so far.
#[derive(Default)]
struct History {
    recent: usize,
    /// The put or deletion that a reader at the safe point sees.
    visible: Option<CommitTs>,
    /// The oldest one that such a reader or a pin sees.
    kept: Option<(CommitTs, WriteType)>,
}

impl Search {
    pub(super) fn new((lower, upper): (Vec<u8>, Vec<u8>), safe_point: TimeStamp, pins: Arc<Pins>) -> Self {
        let (history, counts) = Default::default();
        Self { next: Some(lower), upper, safe_point, pins, key: Vec::new(), history, counts }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.next.is_none()
    }

    /// Continues the search, which may stop within the versions of a key.
    pub(super) fn next_batch(&mut self, snapshot: &dyn Snapshot) -> Result<Vec<Garbage>, CommandError> {
        let mut batch = Vec::new();
        let Some(lower) = self.next.take() else { return Ok(batch) };
        let range = IteratorOptions::range(lower.clone(), Some(self.upper.clone()));
        let mut writes = snapshot.iterator(Cf::Write, IteratorOptions { fill_cache: false, ..range });
        let (before, mut is_valid) = (self.counts, writes.seek(&lower)?);
        while is_valid {
            if batch.len() >= KEYS_PER_BATCH
                || self.counts.garbage - before.garbage >= DELETIONS_PER_BATCH as u64
                || self.counts.versions - before.versions >= VERSIONS_PER_BATCH
            {
                self.next = Some(writes.key().to_vec());
                return Ok(batch);
            }
            let (key, commit_ts) = split_ts(writes.key())?;
            if key != self.key {
                self.finish_key(&mut batch);
                key.clone_into(&mut self.key);
            }
            self.counts.versions += 1;
            if commit_ts <= self.safe_point {
                self.judge(CommitTs(commit_ts), writes.value(), &mut batch)?;
            } else if self.passes_recent_version() {
                is_valid = writes.seek(&DataKey::from_engine(&self.key).with_ts(self.safe_point))?;
                continue;
            }
            is_valid = writes.next()?;
        }
        self.finish_key(&mut batch);
        Ok(batch)
    }

    /// Counts a version above the safe point. Returns whether a seek should skip the others of its key.
    fn passes_recent_version(&mut self) -> bool {
        self.history.recent += 1;
        let skips = self.history.recent > STEPS_BEFORE_SEEK;
        // Any number of versions may be skipped.
        self.counts.undecided = if skips { u64::MAX } else { self.counts.undecided.saturating_add(1) };
        skips
    }

    fn judge(
        &mut self,
        commit_ts: CommitTs,
        record: &[u8],
        batch: &mut Vec<Garbage>,
    ) -> Result<(), CommandError> {
        let (write_type, newer) = (write_head(record)?, self.history.kept);
        let is_pinned = |(newer_ts, _): (CommitTs, WriteType)| {
            is_pinned(self.pins.of(&DataKey::from_engine(&self.key)), commit_ts.0, newer_ts.0)
        };
        if matches!(write_type, WriteType::Put | WriteType::Delete) && newer.is_none_or(is_pinned) {
            // A deletion is needed only to hide a value.
            if let (Some((newer_ts, WriteType::Delete)), WriteType::Delete) = (newer, write_type) {
                self.list(newer_ts, batch);
            }
            self.counts.undecided = self.counts.undecided.saturating_add(newer.is_some().into());
            self.history.visible.get_or_insert(commit_ts);
            self.history.kept = Some((commit_ts, write_type));
            return Ok(());
        }
        let garbage = self.list(commit_ts, batch);
        if write_type == WriteType::Put {
            let write = Write::decode(record)?;
            garbage.long_values.extend(write.short_value.is_none().then_some(write.start_ts));
        }
        Ok(())
    }

    fn finish_key(&mut self, batch: &mut Vec<Garbage>) {
        if let Some((commit_ts, WriteType::Delete)) = self.history.kept {
            self.list(commit_ts, batch);
        }
        self.history = History::default();
    }

    fn list<'b>(&mut self, commit_ts: CommitTs, batch: &'b mut Vec<Garbage>) -> &'b mut Garbage {
        self.counts.garbage += 1;
        if batch.last().is_none_or(|last| last.key.as_bytes() != self.key) {
            let key = DataKey::from_engine(&self.key);
            batch.push(Garbage { key, records: Vec::new(), long_values: Vec::new(), visible: None });
        }
        let last = batch.len() - 1;
        let garbage = &mut batch[last];
        garbage.records.push(commit_ts);
        garbage.visible = self.history.visible;
        garbage
    }
}
