//! What is counted over all rows of a column: each of its values while it has few, and a sketch from then on.
//!
//! A sample misses the rare value of a status column, which is the one that queries ask for.

use prost::Message;

use crate::{DistinctSketch, sketch};

/// Values that are counted one by one, and the key bytes that each may have.
const COUNTED_MAX: usize = 512;
const COUNTED_BYTES_MAX: usize = 96;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Counts {
    /// The registers of a [`DistinctSketch`]; none while `counted` has all values.
    #[prost(bytes = "vec", tag = "1")]
    distinct: Vec<u8>,
    #[prost(uint64, tag = "2")]
    pub(crate) nulls: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
    /// In the order of their hashes.
    #[prost(message, repeated, tag = "4")]
    counted: Vec<Counted>,
}

#[derive(Clone, PartialEq, Message)]
struct Counted {
    #[prost(fixed64, tag = "1")]
    hash: u64,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
    #[prost(uint64, tag = "3")]
    rows: u64,
}

impl Counts {
    pub(crate) fn insert(&mut self, value: &[u8], rows: u64) {
        let hash = sketch::hash(value);
        if self.distinct.is_empty() {
            match self.counted.binary_search_by_key(&hash, |own| own.hash) {
                Ok(at) => return self.counted[at].rows = self.counted[at].rows.saturating_add(rows),
                Err(at) if self.counted.len() < COUNTED_MAX && value.len() <= COUNTED_BYTES_MAX => {
                    return self.counted.insert(at, Counted { hash, value: value.to_vec(), rows });
                }
                Err(_) => self.begin_sketch(),
            }
        }
        sketch::insert(&mut self.distinct, hash);
    }

    pub(crate) fn merge(&mut self, other: &Counts) {
        if self.distinct.is_empty() && !other.distinct.is_empty() {
            self.begin_sketch();
        }
        sketch::merge(&mut self.distinct, &other.distinct);
        other.counted.iter().for_each(|own| self.insert(&own.value, own.rows));
        self.nulls = self.nulls.saturating_add(other.nulls);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }

    pub(crate) fn ndv(&self) -> f64 {
        if self.distinct.is_empty() {
            return self.counted.len() as f64;
        }
        DistinctSketch { registers: self.distinct.clone() }.estimate().round()
    }

    /// All values in order, each with its rows, if they were counted.
    pub(crate) fn exact(&self) -> Option<Vec<(Vec<u8>, u64)>> {
        let mut values: Vec<_> = self.counted.iter().map(|own| (own.value.clone(), own.rows)).collect();
        values.sort_unstable();
        self.distinct.is_empty().then_some(values)
    }

    fn begin_sketch(&mut self) {
        self.distinct = DistinctSketch::default().registers;
        for own in std::mem::take(&mut self.counted) {
            sketch::insert(&mut self.distinct, own.hash);
        }
    }
}
