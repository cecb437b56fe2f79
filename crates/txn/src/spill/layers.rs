//! The spilled writes at one moment: runs from the oldest to the newest, without what was undone or forgotten.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::Key;

use super::page::KeyHash;
use super::run::{Position, Run, RunWriter, Tally, Version};
use super::scan::SpilledWrites;
use super::{Spill, contains};
use crate::TxnError;
use crate::buffer::{Extents, Presumption, Write};
use crate::scan::Direction;

/// An immutable stack of layers. A newer layer overrides the older ones.
#[derive(Debug, Clone, Default)]
pub(crate) struct Layers {
    pub(super) list: Vec<Arc<Layer>>,
    /// No key is greater, so rows that arrive in key order need no search.
    last_key: Bytes,
    writes: usize,
    bytes: usize,
}

/// The visible part of a run.
#[derive(Debug)]
pub(crate) struct Layer {
    pub(super) run: Arc<Run>,
    /// How many merges its oldest writes have been through.
    pub(super) tier: u32,
    /// Never empty. Versions of later epochs than the last were rolled back.
    tallies: Vec<Tally>,
    /// Whether every version in the run is visible.
    is_whole: bool,
    hidden: Vec<Range<Key>>,
    /// The secondary indexes that readers have built over this layer, by their names.
    pub(crate) indexes: Mutex<BTreeMap<Vec<u8>, Layers>>,
}

impl Layers {
    pub(crate) fn new(list: Vec<Arc<Layer>>) -> Self {
        let last_key = list.iter().map(|layer| layer.run.last_key()).max().unwrap_or_default();
        let writes = list.iter().map(|layer| layer.writes()).sum();
        let bytes = list.iter().map(|layer| layer.bytes()).sum();
        Self { last_key: Bytes::copy_from_slice(last_key), list, writes, bytes }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<Layer>> {
        self.list.iter()
    }

    /// The number of versions.
    pub(crate) fn writes(&self) -> usize {
        self.writes
    }

    /// The sizes of the keys and values of all versions.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// False if all keys are below this one.
    #[inline]
    pub(crate) fn reaches(&self, key: &[u8]) -> bool {
        !self.is_empty() && key <= &self.last_key[..]
    }

    /// Whether a range has a write. It is also true if a read error hides the answer.
    pub(crate) fn has_any(&self, range: &Range<Key>) -> bool {
        self.list.iter().any(|layer| layer.has_any(range))
    }

    /// False if the write of a key, if there is one, has no presumption.
    #[inline]
    pub(crate) fn may_presume(&self, key: &[u8]) -> bool {
        self.reaches(key) && self.list.iter().any(|layer| layer.run.may_presume(key))
    }

    /// The write of a key, with its epoch.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<(Write, u64)>, TxnError> {
        self.find(key, |version| Ok((version.copied()?, version.epoch)))
    }

    pub(crate) fn presumption(&self, key: &[u8]) -> Result<Option<Presumption>, TxnError> {
        self.find(key, |version| Ok(version.presumption()))
    }

    /// The writes to a range whose epoch is at least `since`.
    pub(crate) fn scan(&self, range: &Range<Key>, direction: Direction, since: u64) -> SpilledWrites {
        let layers = self.list.iter().filter(|layer| layer.last_epoch() >= since);
        SpilledWrites::new(layers.cloned().collect(), range, direction, since)
    }

    /// Extends `extents` to the writes whose epoch is at least `since`, and possibly others.
    pub(crate) fn include_extents(&self, since: u64, extents: &mut Extents) {
        for layer in self.list.iter().filter(|layer| layer.last_epoch() >= since) {
            extents.include(layer.run.extents());
        }
    }

    pub(crate) fn without(&self, range: &Range<Key>) -> Self {
        Self::new(self.list.iter().map(|layer| layer.without(range)).collect())
    }

    fn find<T>(
        &self,
        key: &[u8],
        read: fn(Version<'_>) -> Result<T, TxnError>,
    ) -> Result<Option<T>, TxnError> {
        if !self.reaches(key) {
            return Ok(None);
        }
        let hash = KeyHash::of(key);
        for layer in self.list.iter().rev().filter(|layer| layer.hiding(key).is_none()) {
            if let Some(position) = layer.run.find(key, hash)?
                && let Some(version) = layer.versions(&position).next()
            {
                return read(version).map(Some);
            }
        }
        Ok(None)
    }

    /// Overwrites the start of every file.
    #[cfg(test)]
    pub(crate) fn damage(&self) {
        use std::os::unix::fs::FileExt;
        self.list.iter().for_each(|layer| layer.run.handle().write_all_at(b"damage", 0).unwrap());
    }
}

impl Layer {
    /// Completes a run; `None` if it is empty.
    pub(super) fn finish(writer: RunWriter, tier: u32) -> Result<Option<Arc<Self>>, TxnError> {
        Ok(writer.finish()?.map(|(run, tallies)| {
            let (hidden, indexes) = Default::default();
            Arc::new(Self { run: Arc::new(run), tier, tallies, is_whole: true, hidden, indexes })
        }))
    }

    pub(crate) fn spill(&self) -> &Arc<Spill> {
        self.run.spill()
    }

    pub(super) fn writes(&self) -> usize {
        self.tallies.iter().map(|tally| tally.writes).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        self.tallies.iter().map(|tally| tally.bytes).sum()
    }

    pub(crate) fn scan(self: &Arc<Self>, range: &Range<Key>) -> SpilledWrites {
        SpilledWrites::new(vec![Arc::clone(self)], range, Direction::Forward, 0)
    }

    /// The versions at a position that were not rolled back, newest first.
    pub(super) fn versions<'a>(&'a self, position: &'a Position) -> impl Iterator<Item = Version<'a>> {
        let last_epoch = self.last_epoch();
        position.versions(&self.run).filter(move |version| version.epoch <= last_epoch)
    }

    /// The forgotten range that has a key.
    pub(super) fn hiding(&self, key: &[u8]) -> Option<&Range<Key>> {
        self.hidden.iter().find(|range| contains(range, key))
    }

    /// What a rollback to the stage with this id leaves.
    pub(super) fn before(self: &Arc<Self>, stage: u64) -> Option<Arc<Self>> {
        match self.tallies.partition_point(|tally| tally.epoch < stage) {
            0 => None,
            kept if kept == self.tallies.len() => Some(Arc::clone(self)),
            kept => Some(self.part(self.tallies[..kept].to_vec(), self.hidden.clone())),
        }
    }

    /// The same layer if the range has none of its writes.
    pub(super) fn without(self: &Arc<Self>, range: &Range<Key>) -> Arc<Self> {
        if !self.has_any(range) {
            return Arc::clone(self);
        }
        self.part(self.tallies.clone(), self.hidden.iter().chain([range]).cloned().collect())
    }

    fn part(&self, tallies: Vec<Tally>, hidden: Vec<Range<Key>>) -> Arc<Self> {
        let run = Arc::clone(&self.run);
        Arc::new(Self { run, tier: self.tier, tallies, is_whole: false, hidden, indexes: Mutex::default() })
    }

    fn has_any(self: &Arc<Self>, range: &Range<Key>) -> bool {
        match self.run.overlaps(range.start.as_bytes(), range.end.as_bytes()) {
            Some(false) => false,
            Some(true) if self.is_whole => true,
            _ => self.scan(range).next().is_some(),
        }
    }

    pub(super) fn last_epoch(&self) -> u64 {
        self.tallies[self.tallies.len() - 1].epoch
    }
}
