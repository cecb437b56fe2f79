//! Adjacent keys and some of their columns. HOT: a search allocates nothing.

use std::cmp::Ordering;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::sync::Arc;

use parking_lot::RwLock;

use crate::Column;

/// Everything that decides how a column is decoded, in a form that is only compared: first by its hash.
#[derive(Clone, PartialEq, Eq)]
pub struct ColumnName(u64, Arc<[u8]>);

impl ColumnName {
    /// Files store the description, so it must not change between versions.
    pub fn new(description: &[u8]) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::default().hash_one(description), description.into())
    }

    /// The bytes that it was made from.
    pub fn description(&self) -> &[u8] {
        &self.1
    }
}

/// All rows between two keys.
pub struct Segment {
    start: Vec<u8>,
    end: Vec<u8>,
    /// What all keys begin with.
    prefix: Vec<u8>,
    /// The keys without it.
    suffixes: SegmentKeys,
    columns: RwLock<Vec<(ColumnName, Arc<Column>)>>,
}

/// Ascending keys in one buffer.
#[derive(Default)]
pub struct SegmentKeys {
    pub(crate) bytes: Vec<u8>,
    len: usize,
    /// The length of every key while `ends` is empty.
    width: usize,
    ends: Vec<u32>,
}

impl Segment {
    /// The keys from `start` to before `end`, without columns yet.
    pub fn new(start: Vec<u8>, end: Vec<u8>, keys: SegmentKeys) -> Self {
        let rows = keys.len();
        let (first, last) = if rows == 0 { (&[][..], &[][..]) } else { (keys.get(0), keys.get(rows - 1)) };
        assert!(rows == 0 || (&start[..] <= first && last < &end[..]), "a segment covers its keys");
        let shared = keys.shared_prefix().len();
        let mut suffixes = SegmentKeys {
            bytes: Vec::with_capacity(keys.bytes.len() - shared * rows),
            ..SegmentKeys::default()
        };
        (0..rows).for_each(|row| suffixes.push(&keys.get(row)[shared..]));
        Self::with_prefix(start, end, first[..shared].to_vec(), suffixes)
    }

    pub(crate) fn with_prefix(start: Vec<u8>, end: Vec<u8>, prefix: Vec<u8>, suffixes: SegmentKeys) -> Self {
        Self { start, end, prefix, suffixes, columns: RwLock::default() }
    }

    /// The inclusive start of its key range.
    pub fn start(&self) -> &[u8] {
        &self.start
    }

    /// The exclusive end of its key range.
    pub fn end(&self) -> &[u8] {
        &self.end
    }

    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.suffixes.len()
    }

    /// Its memory without the columns.
    pub fn bytes(&self) -> usize {
        let bounds = 2 * self.start.len() + self.end.len() + self.prefix.len();
        size_of::<Self>()
            + bounds
            + self.suffixes.bytes.len()
            + size_of::<u32>() * self.suffixes.ends.capacity()
    }

    /// Puts the key of a row in place of what is in `key`.
    pub fn copy_key(&self, row: usize, key: &mut Vec<u8>) {
        key.clone_from(&self.prefix);
        key.extend_from_slice(self.suffixes.get(row));
    }

    /// The first row at or behind `key`, which is not before row `from`. The nearer it is, the sooner it is found.
    pub fn seek(&self, key: &[u8], from: usize) -> usize {
        if key == self.start {
            return from;
        }
        let (head, suffix) = key.split_at(self.prefix.len().min(key.len()));
        match head.cmp(&self.prefix) {
            Ordering::Less => return from,
            Ordering::Greater => return self.rows(),
            Ordering::Equal => {}
        }
        // Most comparisons are decided by the first bytes, without a call.
        let wanted = first_word(suffix, suffix.len());
        let is_before = |row: usize| {
            let own = self.suffixes.bounds(row);
            let word = first_word(&self.suffixes.bytes[own.start..], own.len());
            word < wanted || (word == wanted && &self.suffixes.bytes[own] < suffix)
        };
        let (mut low, mut high, mut step) = (from, from, 1);
        while high < self.rows() && is_before(high) {
            (low, high, step) = (high + 1, high + step, step * 4);
        }
        high = high.min(self.rows());
        while low < high {
            let middle = low.midpoint(high);
            if is_before(middle) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// The row that has exactly this key.
    pub fn find(&self, key: &[u8]) -> Option<usize> {
        let (suffix, row) = (key.strip_prefix(&self.prefix[..])?, self.seek(key, 0));
        (row < self.rows() && self.suffixes.get(row) == suffix).then_some(row)
    }

    /// These columns, as far as it has them.
    pub fn columns(&self, names: &[ColumnName]) -> Vec<Option<Arc<Column>>> {
        let columns = self.columns.read();
        let find = |name| columns.iter().find(|(own, _)| own == name).map(|(_, column)| Arc::clone(column));
        names.iter().map(find).collect()
    }

    /// Takes a column that it does not have, and tells how much memory that costs.
    pub fn add_column(&self, name: &ColumnName, column: &Arc<Column>) -> usize {
        let mut columns = self.columns.write();
        if columns.iter().any(|(own, _)| own == name) {
            return 0;
        }
        columns.push((name.clone(), Arc::clone(column)));
        name.1.len() + column.bytes()
    }
}

impl SegmentKeys {
    pub(crate) fn with_width(bytes: Vec<u8>, width: usize) -> Self {
        Self { len: bytes.len() / width, bytes, width, ends: Vec::new() }
    }

    pub(crate) fn with_ends(bytes: Vec<u8>, ends: Vec<u32>) -> Self {
        Self { len: ends.len(), bytes, width: 0, ends }
    }

    /// Appends a key, which must be greater than the previous one.
    pub fn push(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        if self.is_empty() {
            self.width = key.len();
        } else if key.len() != self.width || !self.ends.is_empty() {
            self.ends.extend((self.ends.len()..self.len).map(|row| ((row + 1) * self.width) as u32));
            self.ends.push(u32::try_from(self.bytes.len()).expect("a segment ends after some megabytes"));
        }
        self.len += 1;
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no keys.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn shared_prefix(&self) -> &[u8] {
        let Some(last) = self.len().checked_sub(1) else { return &[] };
        let first = self.get(0);
        &first[..first.iter().zip(self.get(last)).take_while(|(one, other)| one == other).count()]
    }

    /// The key of a row.
    pub fn get(&self, row: usize) -> &[u8] {
        &self.bytes[self.bounds(row)]
    }

    #[inline]
    fn bounds(&self, row: usize) -> Range<usize> {
        if self.ends.is_empty() {
            return row * self.width..(row + 1) * self.width;
        }
        row.checked_sub(1).map_or(0, |before| self.ends[before] as usize)..self.ends[row] as usize
    }
}

/// The first eight of the `len` bytes that `bytes` begins with, filled up with zeros: numbers that order as keys do.
#[inline]
fn first_word(bytes: &[u8], len: usize) -> u64 {
    let word = match bytes.first_chunk() {
        Some(word) => u64::from_be_bytes(*word),
        None => bytes
            .iter()
            .zip((0..8).rev())
            .fold(0, |word, (byte, place)| word | u64::from(*byte) << (8 * place)),
    };
    if len < 8 { word & !(u64::MAX >> (8 * len)) } else { word }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seek_finds_the_first_key_that_is_not_smaller() {
        let key = |number: usize| format!("key1{number:03}").into_bytes();
        for rows in [0, 1, 2, 7, 300] {
            let all: Vec<_> = (0..rows).map(|row| key(2 * row + 1)).collect();
            let mut keys = SegmentKeys::default();
            all.iter().for_each(|key| keys.push(key));
            let segment = Segment::new("a".into(), "z".into(), keys);
            let others = ["a", "key", "key1", "key0999", "key1001\0", "key2", "z"].map(Vec::from);
            for wanted in (0..2 * rows + 2).map(key).chain(others) {
                let row = all.partition_point(|key| *key < wanted);
                for from in [0, row / 2, row] {
                    assert_eq!(segment.seek(&wanted, from), row, "{wanted:?} in {rows} from {from}");
                }
            }
        }
    }
}
