//! A cache of the groups of short keys, such as flags, names and their combinations, which avoids encoding them.
//!
//! It compares raw bytes. Equal bytes are equal in every collation; other spellings of a key are other entries.
//!
//! HOT: once per row of an aggregation. Keys are cut into *lanes* of one word per row, so that hashing and comparing
//! are simple loops over one lane at a time.

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, Decimal128Array};
use arrow::datatypes::DataType;
use tidewater_chunk::{longest_text, map_pairs, text_word, vectorized};

use super::UNKNOWN;
use crate::keys::integer_words;

/// Beyond these limits the table itself is as fast.
const ENTRIES_MAX: usize = 4096;
const LANES_MAX: usize = 12;
/// Few collisions keep the branches of a lookup predictable.
const SLOTS_PER_ENTRY: usize = 8;
const SLOTS_MIN: usize = 1024;
const VACANT: u16 = u16::MAX;

#[derive(Default)]
pub(super) struct ShortKeys {
    /// The number of lanes of each column.
    widths: Vec<usize>,
    /// Entry numbers, by open addressing.
    slots: Vec<u16>,
    entries: PackedKeys,
    groups: Vec<u32>,
    /// The keys have turned out long, or many.
    is_off: bool,
}

#[derive(Default)]
pub(super) struct PackedKeys {
    lanes: Vec<Vec<u64>>,
    hashes: Vec<u64>,
}

impl ShortKeys {
    /// Returns `None` if the cache does not apply.
    pub(super) fn pack(&mut self, columns: &[ArrayRef], rows: usize) -> Option<PackedKeys> {
        if self.is_off {
            return None;
        }
        let width = |(at, column)| lanes_needed(column).max(self.widths.get(at).copied().unwrap_or(0));
        let widths: Vec<usize> = columns.iter().enumerate().map(width).collect();
        if !(1..=LANES_MAX).contains(&widths.iter().sum()) || self.groups.len() >= ENTRIES_MAX {
            *self = Self { is_off: true, ..Self::default() };
            return None;
        }
        if widths != self.widths {
            *self = Self { widths, slots: vec![VACANT; SLOTS_MIN], ..Self::default() };
        }
        let mut keys = PackedKeys { lanes: Vec::new(), hashes: vec![0; rows] };
        for (column, width) in columns.iter().zip(&self.widths) {
            for lane in 0..*width {
                let mut words = match integer_words(column) {
                    Some(words) if lane == 0 => words.to_vec(),
                    Some(_) => vec![1; rows],
                    None => match column.as_primitive_opt() {
                        Some(decimals) => decimal_lane(decimals, lane),
                        None => text_lane(column.as_binary(), lane),
                    },
                };
                if let Some(valid) = column.nulls() {
                    (!valid.inner()).set_indices().for_each(|row| words[row] = 0);
                }
                vectorized(
                    &mut keys.hashes,
                    #[inline(always)]
                    |hashes| {
                        for (hash, word) in hashes.iter_mut().zip(&words) {
                            *hash = (hash.rotate_left(32) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                        }
                    },
                );
                keys.lanes.push(words);
            }
        }
        Some(keys)
    }

    /// Returns the group of each key, or [`UNKNOWN`].
    pub(super) fn find(&self, keys: &PackedKeys) -> Vec<u32> {
        let (slots, hashes, groups) = (&self.slots[..], &self.entries.hashes[..], &self.groups[..]);
        let mut found: Vec<u32> =
            keys.hashes.iter().map(|hash| slots[slot_of(slots, hashes, *hash)].into()).collect();
        // Each step of the hash is a bijection, so the last lane is equal if the hash and all other lanes are.
        for (words, known) in keys.lanes.iter().zip(&self.entries.lanes).rev().skip(1) {
            let known = &known[..];
            for (entry, word) in found.iter_mut().zip(words) {
                if known.get(*entry as usize) != Some(word) {
                    *entry = UNKNOWN;
                }
            }
        }
        found.into_iter().map(|entry| groups.get(entry as usize).copied().unwrap_or(UNKNOWN)).collect()
    }

    /// Records the group of a row, unless its hash is taken or the cache is full.
    pub(super) fn note(&mut self, keys: &PackedKeys, row: usize, group: u32) {
        let at = slot_of(&self.slots, &self.entries.hashes, keys.hashes[row]);
        if self.slots[at] != VACANT || self.groups.len() == ENTRIES_MAX {
            return;
        }
        self.slots[at] = self.groups.len() as u16;
        self.groups.push(group);
        self.entries.hashes.push(keys.hashes[row]);
        self.entries.lanes.resize(keys.lanes.len(), Vec::new());
        self.entries.lanes.iter_mut().zip(&keys.lanes).for_each(|(known, words)| known.push(words[row]));
        if self.groups.len() * SLOTS_PER_ENTRY > self.slots.len() {
            self.slots = vec![VACANT; self.slots.len() * 2];
            for (entry, hash) in self.entries.hashes.iter().enumerate() {
                let at = slot_of(&self.slots, &self.entries.hashes, *hash);
                self.slots[at] = entry as u16;
            }
        }
    }

    pub(super) fn memory_size(&self) -> usize {
        let entry_bytes = size_of::<u32>() + (self.entries.lanes.len() + 1) * size_of::<u64>();
        size_of_val(&self.slots[..]) + self.groups.capacity() * entry_bytes
    }
}

/// Returns the slot of the entry with this hash, or the vacant one where it belongs.
#[inline(always)]
fn slot_of(slots: &[u16], hashes: &[u64], hash: u64) -> usize {
    let mut at = (hash >> (u64::BITS - slots.len().trailing_zeros())) as usize;
    while hashes.get(usize::from(slots[at])).is_some_and(|known| *known != hash) {
        at = (at + 1) & (slots.len() - 1);
    }
    at
}

/// NULL is zero in all lanes. An integer column with NULLs has a second lane to tell them from 0.
fn lanes_needed(column: &ArrayRef) -> usize {
    match column.as_binary_opt() {
        Some(texts) => longest_text(texts) / 8 + 1,
        None if integer_words(column).is_some() => 1 + usize::from(column.null_count() > 0),
        None if matches!(column.data_type(), DataType::Decimal128(..)) => 3,
        None => LANES_MAX + 1,
    }
}

/// The last lane holds the scale, and tells 0 from NULL.
fn decimal_lane(decimals: &Decimal128Array, lane: usize) -> Vec<u64> {
    match lane {
        0 | 1 => decimals.values().iter().map(|value| (value >> (64 * lane)) as u64).collect(),
        _ => vec![decimals.scale() as u64 | 1 << 8; decimals.len()],
    }
}

/// The lanes of a text hold one byte for its length plus one, and then its bytes.
fn text_lane(texts: &BinaryArray, lane: usize) -> Vec<u64> {
    let (data, offsets) = (texts.value_data(), texts.value_offsets());
    let (starts, ends) = (&offsets[..texts.len()], &offsets[1..]);
    if lane > 0 {
        let word = move |start: i32, end: i32| text_word(data, start as usize + 8 * lane - 1, end as usize);
        return map_pairs(starts, ends, |start, end| (word(start, end), false)).0;
    }
    let bytes = &data[offsets[0] as usize..offsets[texts.len()] as usize];
    if bytes.len() == texts.len() && longest_text(texts) == 1 {
        return map_pairs(bytes, bytes, |byte, _| (u64::from(byte) << 8 | 2, false)).0;
    }
    map_pairs(starts, ends, move |start, end| {
        (text_word(data, start as usize, end as usize) << 8 | (end - start + 1) as u64, false)
    })
    .0
}
