//! Searches a view by secondary keys when some of its writes have spilled.
//!
//! The first search of a run builds an index for it in further runs, which lasts until that run is merged or partly
//! rolled back. So searches between writes index each write once for every tier that it passes through.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::view::{Entry, entries_within};
use super::{BufferView, live_value};
use crate::TxnError;
use crate::internal::ScanOrder;
use crate::scan::Direction;
use crate::spill::{Layer, Layers, SpillMap};

/// The memory of a key that a search has found, with what its caller makes of it.
const FOUND_KEY_BYTES: usize = 256;
const FOUND_KEYS_MIN: usize = 16;

/// A secondary index over the values in a range of keys, as in [`BufferView::search`].
pub struct SecondaryIndex<'a, E> {
    /// Searches with the same name share their work, so the other fields must be the same too.
    pub name: Vec<u8>,
    /// The keys whose values are indexed.
    pub indexed: Range<Key>,
    /// Returns the secondary keys of a key and its value.
    pub secondary_keys: &'a SecondaryKeys<'a, E>,
    /// Converts the error of a temporary file.
    pub file_error: fn(TxnError) -> E,
}

/// The first keys of a range of a [`SecondaryIndex`].
#[non_exhaustive]
pub struct IndexPage {
    /// In the order of their secondary keys. There can be none although more follow.
    pub keys: Vec<Bytes>,
    /// The part of the range that is left to read.
    pub rest: Option<Range<Key>>,
}

type SecondaryKeys<'a, E> = dyn Fn(&[u8], &[u8]) -> Result<Vec<Key>, E> + 'a;

impl<E> SecondaryIndex<'_, E> {
    /// Returns the keys whose values have a secondary key in one of the ranges; `None` if they are too many to hold.
    ///
    /// The result may include keys that matched only before they were written again.
    pub fn search(&self, view: &BufferView, ranges: &[Range<Key>]) -> Result<Option<BTreeSet<Bytes>>, E> {
        let mut found =
            view.search_memory(self.name.clone(), self.indexed.clone(), ranges, self.secondary_keys)?;
        for layer in view.spilled.iter() {
            let index = self.index_of(layer)?;
            if index.is_empty() {
                continue;
            }
            let limit = (layer.spill().threshold() / FOUND_KEY_BYTES).max(FOUND_KEYS_MIN);
            for range in ranges {
                for entry in index.scan(&entry_range(range), Direction::Forward, 0).filter_map(live_value) {
                    let (_, key) = entry.map_err(self.file_error)?;
                    found.insert(Bytes::copy_from_slice(&key));
                    if found.len() > limit {
                        return Ok(None);
                    }
                }
            }
        }
        Ok(Some(found))
    }

    /// Returns about `count` keys whose secondary keys come first in a range. Unlike [`Self::search`], it is exact.
    pub fn page(
        &self,
        view: &BufferView,
        range: &Range<Key>,
        order: ScanOrder,
        count: usize,
    ) -> Result<IndexPage, E> {
        let is_forward = order == ScanOrder::Ascending;
        let mut heads = Heads { count, is_forward, last: None };
        let mut entries =
            view.read_index(self.name.clone(), self.indexed.clone(), self.secondary_keys, |entries| {
                let entries = entries_within(entries, range).cloned().map(Ok);
                if is_forward { heads.take(entries) } else { heads.take(entries.rev()) }
            })??;
        let mut spilled = Vec::new();
        for layer in view.spilled.iter() {
            let direction = if is_forward { Direction::Forward } else { Direction::Backward };
            let found = self.index_of(layer)?.scan(&entry_range(range), direction, 0).filter_map(live_value);
            spilled.append(&mut heads.take(found.map(|pair| {
                let (entry, key) = pair.map_err(self.file_error)?;
                Ok((secondary_of(&entry), Bytes::copy_from_slice(&key)))
            }))?);
        }
        entries.retain(|(secondary, _)| heads.includes(secondary));
        for (secondary, key) in spilled.into_iter().filter(|(secondary, _)| heads.includes(secondary)) {
            // A later write may have replaced the value that a run has.
            if let Some(value) = view.lookup(&key).map_err(self.file_error)?.flatten()
                && (self.secondary_keys)(&key, &value)?.iter().any(|own| own.as_bytes() == secondary)
            {
                entries.push((secondary, key));
            }
        }
        entries.sort_unstable_by(|one, other| if is_forward { one.cmp(other) } else { other.cmp(one) });
        entries.dedup();
        let rest = heads.last.and_then(|last| match is_forward {
            true => Some(Key::new(&last[..]).next()..range.end.clone()),
            // An empty end would be unbounded.
            false => (!last.is_empty()).then(|| range.start.clone()..Key::new(&last[..])),
        });
        Ok(IndexPage { keys: entries.into_iter().map(|(_, key)| key).collect(), rest })
    }

    fn index_of(&self, layer: &Arc<Layer>) -> Result<Layers, E> {
        let mut indexes = layer.indexes.lock();
        if let Some(index) = indexes.get(&self.name) {
            return Ok(index.clone());
        }
        let mut entries = SpillMap::new(layer.spill());
        for pair in layer.scan(&self.indexed).filter_map(live_value) {
            let (key, value) = pair.map_err(self.file_error)?;
            for secondary in (self.secondary_keys)(&key, &value)? {
                entries.insert(entry_key(&secondary, &key).into(), key.clone()).map_err(self.file_error)?;
            }
        }
        let index = entries.into_layers().map_err(self.file_error)?;
        indexes.insert(self.name.clone(), index.clone());
        Ok(index)
    }
}

/// Takes the first entries of several ordered sources, and finds the secondary key up to which they are complete.
struct Heads {
    count: usize,
    is_forward: bool,
    /// `None` while every source was read to its end.
    last: Option<Bytes>,
}

impl Heads {
    fn take<E>(&mut self, source: impl Iterator<Item = Result<Entry, E>>) -> Result<Vec<Entry>, E> {
        let mut taken: Vec<Entry> = Vec::new();
        for entry in source {
            let entry = entry?;
            if !self.includes(&entry.0) {
                break;
            }
            if let Some((last, _)) =
                taken.last().filter(|(last, _)| taken.len() >= self.count && *last != entry.0)
            {
                self.last = Some(last.clone());
                break;
            }
            taken.push(entry);
        }
        Ok(taken)
    }

    fn includes(&self, secondary: &Bytes) -> bool {
        self.last
            .as_ref()
            .is_none_or(|last| if self.is_forward { secondary <= last } else { secondary >= last })
    }
}

fn entry_range(secondary: &Range<Key>) -> Range<Key> {
    let end = if secondary.end.is_empty() { Vec::new() } else { entry_key(&secondary.end, &[]) };
    Key::new(entry_key(&secondary.start, &[]))..Key::new(end)
}

/// The first argument of [`entry_key`].
fn secondary_of(entry: &[u8]) -> Bytes {
    let (mut secondary, mut bytes) = (Vec::with_capacity(entry.len()), entry.iter());
    while let Some(&byte) = bytes.next().filter(|byte| **byte != 0 || bytes.next() == Some(&1)) {
        secondary.push(byte);
    }
    secondary.into()
}

/// Joins two keys so that the results sort by the first even if it is a prefix of another.
fn entry_key(secondary: &Key, key: &[u8]) -> Vec<u8> {
    let mut entry = Vec::with_capacity(2 * secondary.as_bytes().len() + 2 + key.len());
    for &byte in secondary.as_bytes() {
        entry.push(byte);
        if byte == 0 {
            entry.push(1);
        }
    }
    entry.extend([0, 0]);
    entry.extend_from_slice(key);
    entry
}
