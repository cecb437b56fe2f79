//! The groups of one eight-byte key: an array indexed by the key while the keys are dense, otherwise a hash table.
//!
//! HOT: once per row of an aggregation.

use arrow::buffer::NullBuffer;

use super::UNKNOWN;
use super::index::GroupIndex;
use crate::keys::for_each_valid;

/// The array is adopted and abandoned at these ratios of the keys' range to their number. The gap between them
/// amortizes the conversions.
const SPAN_PER_KEY_ADOPT: u64 = 5;
const SPAN_PER_KEY_ABANDON: u64 = 7;
/// With spare memory, the array is adopted at this ratio and abandoned at twice as much.
const SPAN_PER_KEY_SPARSE: u64 = 24;
/// A single outlier turns the array into a hash table, so the array is charged like one.
const BYTES_PER_KEY_MIN: usize = 20;

/// At most one of `dense` and `hashed` has entries.
pub(super) struct WordKeys {
    /// The group of each key from `origin`.
    dense: Vec<u32>,
    origin: u64,
    hashed: GroupIndex,
    /// The key of each group in `hashed`.
    keys: Vec<u64>,
    null_group: Option<u32>,
    count: usize,
    min: i64,
    max: i64,
    /// The memory that a sparse array may take.
    pub(super) spare_bytes: u64,
}

impl WordKeys {
    pub(super) fn new() -> Self {
        Self {
            dense: Vec::new(),
            origin: 0,
            hashed: GroupIndex::default(),
            keys: Vec::new(),
            null_group: None,
            count: 0,
            min: i64::MAX,
            max: i64::MIN,
            spare_bytes: 0,
        }
    }

    /// Fills the empty `group_ids`, calling `new_group` with the first row of each new key.
    pub(super) fn assign(
        &mut self,
        words: Vec<u64>,
        nulls: Option<&NullBuffer>,
        group_ids: &mut Vec<u32>,
        mut new_group: impl FnMut(usize) -> u32,
    ) {
        // A loop without stores to the table, in which the processor overlaps cache misses.
        group_ids.extend(words.iter().map(|word| self.dense_group(*word)));
        if let Some(valid) = nulls {
            (!valid.inner())
                .set_indices()
                .for_each(|row| group_ids[row] = self.null_group.unwrap_or(UNKNOWN));
        }
        if !group_ids.contains(&UNKNOWN) {
            return;
        }
        self.make_room(&words, nulls);
        if !self.is_dense() {
            return self.assign_hashed(words, nulls, group_ids, new_group);
        }
        for (row, (word, id)) in words.iter().zip(group_ids).enumerate() {
            if nulls.is_some_and(|nulls| nulls.is_null(row)) {
                *id = *self.null_group.get_or_insert_with(|| new_group(row));
                continue;
            }
            let group = self.dense_entry(*word);
            *id = *group;
            if *id == UNKNOWN {
                *id = new_group(row);
                *group = *id;
                self.count += 1;
            }
        }
    }

    fn assign_hashed(
        &mut self,
        words: Vec<u64>,
        nulls: Option<&NullBuffer>,
        group_ids: &mut Vec<u32>,
        mut new_group: impl FnMut(usize) -> u32,
    ) {
        group_ids.clear();
        let runs: Vec<_> = nulls.map_or(vec![(0, words.len())], |nulls| nulls.valid_slices().collect());
        for (start, end) in runs.into_iter().chain([(words.len(), words.len())]) {
            if group_ids.len() < start {
                let null_group = *self.null_group.get_or_insert_with(|| new_group(group_ids.len()));
                group_ids.resize(start, null_group);
            }
            self.hashed.assign(&mut self.keys, &words, start..end, group_ids, |row| {
                self.count += 1;
                new_group(row)
            });
        }
    }

    pub(super) fn is_dense(&self) -> bool {
        !self.dense.is_empty()
    }

    pub(super) fn contains(&self, key: Option<u64>) -> bool {
        key.map_or(self.null_group.is_some(), |key| {
            self.dense_group(key) != UNKNOWN || self.hashed.contains(&self.keys, &key)
        })
    }

    pub(super) fn memory_size(&self) -> usize {
        (size_of_val(&self.dense[..]) + self.hashed.memory_size() + self.keys.capacity() * size_of::<u64>())
            .max(self.count * BYTES_PER_KEY_MIN)
    }

    #[inline]
    fn dense_group(&self, key: u64) -> u32 {
        self.dense.get(key.wrapping_sub(self.origin) as usize).copied().unwrap_or(UNKNOWN)
    }

    #[inline(always)]
    fn dense_entry(&mut self, key: u64) -> &mut u32 {
        &mut self.dense[key.wrapping_sub(self.origin) as usize]
    }

    /// Ensures that the array covers these keys, or is not used.
    fn make_room(&mut self, words: &[u64], nulls: Option<&NullBuffer>) {
        let (mut min, mut max) = (self.min, self.max);
        for_each_valid(words, nulls, |key| (min, max) = (min.min(key as i64), max.max(key as i64)));
        let (old_min, old_span) = (self.min as u64, self.max.abs_diff(self.min) as usize);
        (self.min, self.max) = (min, max);
        let span = max.abs_diff(min);
        if (min as u64).wrapping_sub(self.origin).saturating_add(span) < self.dense.len() as u64 {
            return;
        }
        let (span_per_key, slack) =
            if self.dense.is_empty() { (SPAN_PER_KEY_ADOPT, 2) } else { (SPAN_PER_KEY_ABANDON, 1) };
        let keys = (self.count + words.len()) as u64;
        // Margins less than double the array.
        let has_room = span
            < (2 * SPAN_PER_KEY_SPARSE * keys).min(self.spare_bytes / (2 * size_of::<u32>() as u64)) / slack;
        let is_dense = has_room || span < span_per_key * keys;
        if !is_dense && self.dense.is_empty() {
            return;
        }
        // Keys often ascend.
        let (margin, headroom) = (span / 8, if has_room { span / 4 * 3 } else { span / 8 });
        let length = if is_dense { (margin + span + headroom + 1) as usize } else { 0 };
        let dense = std::mem::replace(&mut self.dense, vec![UNKNOWN; length]);
        let origin = std::mem::replace(&mut self.origin, (min as u64).wrapping_sub(margin));
        if is_dense && !dense.is_empty() {
            let known = &dense[old_min.wrapping_sub(origin) as usize..][..=old_span];
            self.dense[old_min.wrapping_sub(self.origin) as usize..][..=old_span].copy_from_slice(known);
            return;
        }
        let keys = std::mem::replace(
            &mut self.keys,
            vec![0; if is_dense { 0 } else { self.count + usize::from(self.null_group.is_some()) }],
        );
        for group in std::mem::take(&mut self.hashed).groups() {
            *self.dense_entry(keys[group as usize]) = group;
        }
        for (offset, group) in dense.into_iter().enumerate().filter(|(_, group)| *group != UNKNOWN) {
            self.keys[group as usize] = origin.wrapping_add(offset as u64);
            self.hashed.insert(self.keys[group as usize], group);
        }
    }
}
