//! Searches a view by secondary keys when some of its writes have spilled.
//!
//! The first search of a run builds an index for it in further runs, which lasts until that run is merged or partly
//! rolled back. So searches between writes index each write once for every tier that it passes through.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::{BufferView, live_value};
use crate::TxnError;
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
                let end = if range.end.is_empty() { Vec::new() } else { entry_key(&range.end, &[]) };
                let entries = Key::new(entry_key(&range.start, &[]))..Key::new(end);
                for entry in index.scan(&entries, Direction::Forward, 0).filter_map(live_value) {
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
