//! Ways to the number of a known group that are shorter than encoding and hashing its key. They only remember what the
//! table has said.
//!
//! HOT: once per row of an aggregation.

use std::hash::BuildHasher;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray};
use arrow::datatypes::{DataType, Int64Type, UInt64Type};
use hashbrown::HashTable;

use crate::keys::hash_state;

/// In place of a group's number.
pub(super) const UNKNOWN: u32 = u32::MAX;

/// Keys are dense if they span no more than so many numbers for each group, or in all.
const DENSE_SPAN_PER_GROUP: u64 = 8;
const DENSE_SPAN_MIN: u64 = 256;
/// Beyond so many spellings of short keys the table itself is as fast.
const SHORT_KEYS_MAX: usize = 1024;
const SHORT_KEY_BYTES: usize = size_of::<u128>();

/// Groups by integer keys that lie close together, as ids and codes do.
#[derive(Default)]
pub(super) struct DenseKeys {
    least: u64,
    groups: Vec<u32>,
}

impl DenseKeys {
    /// For these keys and their groups; it knows none if they lie far apart.
    pub(super) fn of(known: impl ExactSizeIterator<Item = (u64, u32)> + Clone) -> Self {
        let keys = known.clone().map(|(key, _)| key as i64);
        let (least, most) =
            keys.fold((i64::MAX, i64::MIN), |(least, most), key| (least.min(key), most.max(key)));
        let span = most.abs_diff(least);
        if span >= DENSE_SPAN_MIN.max(DENSE_SPAN_PER_GROUP * known.len() as u64) {
            return Self::default();
        }
        let mut dense = Self { least: least as u64, groups: vec![UNKNOWN; span as usize + 1] };
        known.for_each(|(key, group)| dense.note(key, group));
        dense
    }

    #[inline]
    pub(super) fn get(&self, key: u64) -> u32 {
        self.groups.get(key.wrapping_sub(self.least) as usize).copied().unwrap_or(UNKNOWN)
    }

    #[inline]
    pub(super) fn note(&mut self, key: u64, group: u32) {
        if let Some(place) = self.groups.get_mut(key.wrapping_sub(self.least) as usize) {
            *place = group;
        }
    }

    pub(super) fn memory_size(&self) -> usize {
        size_of_val(&self.groups[..])
    }
}

/// Groups by the very bytes of keys that fit 128 bits, such as flags and states. Equal bytes are equal in every
/// collation; other spellings of a key are other entries.
#[derive(Default)]
pub(super) struct ShortKeys {
    groups: HashTable<(u128, u32)>,
    /// The keys have turned out long, or many.
    is_off: bool,
}

impl ShortKeys {
    /// The keys of all rows, each column in an equal share of the bits; `None` if one does not fit.
    pub(super) fn pack(&mut self, columns: &[ArrayRef], rows: usize) -> Option<Vec<u128>> {
        let width = SHORT_KEY_BYTES.checked_div(columns.len()).filter(|width| *width > 1 && !self.is_off)?;
        let mut keys = vec![0; rows];
        let fits = columns.iter().enumerate().all(|(position, column)| {
            let shift = 8 * width * position;
            let takes_words = width >= size_of::<u64>() && column.null_count() == 0;
            let mut put = |words: &mut dyn Iterator<Item = u64>| {
                keys.iter_mut().zip(words).for_each(|(key, word)| *key |= u128::from(word) << shift);
                true
            };
            match column.data_type() {
                DataType::Binary => pack_texts(column.as_binary(), width, shift, &mut keys),
                DataType::Int64 if takes_words => {
                    put(&mut column.as_primitive::<Int64Type>().values().iter().map(|word| *word as u64))
                }
                DataType::UInt64 if takes_words => {
                    put(&mut column.as_primitive::<UInt64Type>().values().iter().copied())
                }
                _ => false,
            }
        });
        self.is_off = !fits;
        fits.then_some(keys)
    }

    /// Appends the groups of the keys, up to the first that is unknown.
    pub(super) fn find(&self, keys: &[u128], group_ids: &mut Vec<u32>) {
        let state = hash_state();
        let find = |key: &u128| self.groups.find(state.hash_one(*key), |(known, _)| known == key);
        group_ids.extend(keys.iter().map_while(find).map(|(_, group)| *group));
    }

    pub(super) fn note(&mut self, keys: &[u128], group_ids: &[u32]) {
        let state = hash_state();
        for (key, group) in keys.iter().zip(group_ids) {
            let rehash = |(known, _): &(u128, u32)| state.hash_one(*known);
            self.groups
                .entry(state.hash_one(*key), |(known, _)| known == key, rehash)
                .or_insert((*key, *group));
        }
        if self.groups.len() > SHORT_KEYS_MAX {
            *self = Self { groups: HashTable::new(), is_off: true };
        }
    }

    pub(super) fn memory_size(&self) -> usize {
        self.groups.allocation_size()
    }
}

/// A text takes `width` bytes: its length plus one, or 0 for NULL, and then its own.
fn pack_texts(texts: &BinaryArray, width: usize, shift: usize, keys: &mut [u128]) -> bool {
    let data = texts.value_data();
    for (row, (key, ends)) in keys.iter_mut().zip(texts.value_offsets().windows(2)).enumerate() {
        let (start, len) = (ends[0] as usize, (ends[1] - ends[0]) as usize);
        if texts.is_null(row) {
            continue;
        }
        if len >= width {
            return false;
        }
        // One load of a fixed size, which takes in what follows the text.
        let bytes = data[start..].first_chunk().copied().unwrap_or_else(|| {
            let mut bytes = [0; SHORT_KEY_BYTES];
            bytes[..len].copy_from_slice(&data[start..start + len]);
            bytes
        });
        let text = u128::from_le_bytes(bytes) & ((1 << (8 * len)) - 1);
        *key |= (text << 8 | (len as u128 + 1)) << shift;
    }
    true
}
