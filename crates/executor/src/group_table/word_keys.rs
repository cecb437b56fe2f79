//! The groups of one eight-byte key: an array indexed by the key while the keys are dense, otherwise a hash table.
//!
//! HOT: once per row of an aggregation.

use arrow::buffer::NullBuffer;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use super::UNKNOWN;
use crate::keys::{for_each_valid, hash_state};

/// The array is adopted and abandoned at these ratios of the keys' range to their number. The gap between them
/// amortizes the conversions.
const SPAN_PER_KEY_ADOPT: u64 = 5;
const SPAN_PER_KEY_ABANDON: u64 = 7;
/// A single outlier turns the array into a hash table, so the array is charged like one.
const BYTES_PER_KEY_MIN: usize = 20;

/// At most one of `dense` and `hashed` has entries.
pub(super) struct WordKeys {
    /// The group of each key from `origin`.
    dense: Vec<u32>,
    origin: u64,
    hashed: HashMap<u64, u32, FixedState>,
    null_group: Option<u32>,
    count: usize,
    min: i64,
    max: i64,
}

impl WordKeys {
    pub(super) fn new() -> Self {
        let hashed = HashMap::with_hasher(hash_state());
        Self {
            dense: Vec::new(),
            origin: 0,
            hashed,
            null_group: None,
            count: 0,
            min: i64::MAX,
            max: i64::MIN,
        }
    }

    /// Fills the empty `group_ids`, calling `new_group` with the first row of each new key.
    pub(super) fn assign(
        &mut self,
        words: &[u64],
        nulls: Option<&NullBuffer>,
        group_ids: &mut Vec<u32>,
        mut new_group: impl FnMut(usize) -> u32,
    ) {
        // A loop without stores to the table, in which the processor overlaps cache misses.
        group_ids.extend(words.iter().map(|word| self.dense_group(*word)));
        if nulls.is_none() && !group_ids.contains(&UNKNOWN) {
            return;
        }
        self.make_room(words, nulls);
        for (row, (word, id)) in words.iter().zip(group_ids).enumerate() {
            if nulls.is_some_and(|nulls| nulls.is_null(row)) {
                *id = *self.null_group.get_or_insert_with(|| new_group(row));
                continue;
            }
            let group = self.entry(*word);
            *id = *group;
            if *id == UNKNOWN {
                *id = new_group(row);
                *group = *id;
                self.count += 1;
            }
        }
    }

    pub(super) fn contains(&self, key: Option<u64>) -> bool {
        key.map_or(self.null_group.is_some(), |key| {
            self.dense_group(key) != UNKNOWN || self.hashed.contains_key(&key)
        })
    }

    pub(super) fn memory_size(&self) -> usize {
        (size_of_val(&self.dense[..]) + self.hashed.allocation_size()).max(self.count * BYTES_PER_KEY_MIN)
    }

    #[inline]
    fn dense_group(&self, key: u64) -> u32 {
        self.dense.get(key.wrapping_sub(self.origin) as usize).copied().unwrap_or(UNKNOWN)
    }

    #[inline(always)]
    fn entry(&mut self, key: u64) -> &mut u32 {
        match self.dense.get_mut(key.wrapping_sub(self.origin) as usize) {
            Some(group) => group,
            None => self.hashed.entry(key).or_insert(UNKNOWN),
        }
    }

    /// Ensures that the array covers these keys, or is not used.
    fn make_room(&mut self, words: &[u64], nulls: Option<&NullBuffer>) {
        let (mut min, mut max) = (self.min, self.max);
        for_each_valid(words, nulls, |key| (min, max) = (min.min(key as i64), max.max(key as i64)));
        (self.min, self.max) = (min, max);
        let span = max.abs_diff(min);
        if (min as u64).wrapping_sub(self.origin).saturating_add(span) < self.dense.len() as u64 {
            return;
        }
        let span_per_key = if self.dense.is_empty() { SPAN_PER_KEY_ADOPT } else { SPAN_PER_KEY_ABANDON };
        let is_dense = span < span_per_key * (self.count + words.len()) as u64;
        if !is_dense && self.dense.is_empty() {
            return;
        }
        let margin = span / 8;
        let length = if is_dense { (span + 2 * margin + 1) as usize } else { 0 };
        let dense = std::mem::replace(&mut self.dense, vec![UNKNOWN; length]);
        let origin = std::mem::replace(&mut self.origin, (min as u64).wrapping_sub(margin));
        for (key, group) in std::mem::replace(&mut self.hashed, HashMap::with_hasher(hash_state())) {
            *self.entry(key) = group;
        }
        for (offset, group) in dense.into_iter().enumerate().filter(|(_, group)| *group != UNKNOWN) {
            *self.entry(origin.wrapping_add(offset as u64)) = group;
        }
    }
}
