//! A compact superset of integer values: a range, optionally refined by a bitmap or a Bloom filter.
//!
//! A filter is kept in its encoded form, so that sending it with each request copies nothing:
//!
//! ```text
//! version: u8 | kind: u8 | keeps NULL: u8 | min: i128 | max: i128 | keys: u64 | words: [u64]     (little-endian)
//! ```
//!
//! The Bloom filter sets all bits of a key in one word (Lang et al.: "Performance-optimal filtering", 2019). Its hash
//! function is part of the format.

mod bitmap;
mod union;

use arrow::array::{Array, ArrayRef};
use arrow::buffer::BooleanBuffer;
use arrow::datatypes::DataType;
use bytes::{Buf, BufMut, Bytes};
use tidewater_chunk::mask_of;

use crate::keys::{for_each_valid, integer_words};

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 43;
/// A larger filter would miss the processor's caches as often as the join table does.
const BITS_MAX: u64 = 16 << 20;
const BITMAP_BITS_PER_KEY_MAX: u64 = 4096;
/// A bitmap may exceed [`BITS_MAX`] while it is smaller than the join table, since it is exact and often read in order.
const LARGE_BITMAP_BITS_MAX: u64 = 64 << 20;
const LARGE_BITMAP_BITS_PER_KEY_MAX: u64 = 256;
const BLOOM_BITS_PER_KEY: u64 = 16;
const BLOOM_BITS_PER_KEY_MIN: u64 = 8;

/// Tests the values of an integer, date or time column. It may pass too many values, but never too few.
#[derive(Clone, Debug)]
pub struct KeyFilter {
    header: Header,
    encoded: Bytes,
}

#[derive(Clone, Copy, Debug)]
struct Header {
    kind: Kind,
    keeps_nulls: bool,
    min: i128,
    max: i128,
    /// `u64::MAX` if unknown.
    keys: u64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Range = 0,
    /// One bit for each value from the minimum, then a zero word that stands for all other values.
    Bitmap = 1,
    Bloom = 2,
}

type Word = [u8; 8];

impl KeyFilter {
    /// Returns a filter that passes the non-NULL values of these arrays, or `None` if they do not hold integers.
    pub fn of_columns(columns: &[ArrayRef]) -> Option<Self> {
        Self::within_budget(columns, u64::MAX)
    }

    /// Like [`Self::of_columns`], but less precise if that would take more than about `bytes_max`.
    pub(crate) fn within_budget(columns: &[ArrayRef], bytes_max: u64) -> Option<Self> {
        let (mut min, mut max, mut keys) = (i128::from(u64::MAX), i128::from(i64::MIN), 0);
        for column in columns.iter().filter(|column| column.null_count() < column.len()) {
            let origin = least_value(column.data_type());
            let (mut low, mut high) = (u64::MAX, 0);
            for_each_valid(integer_words(column)?, column.nulls(), |word| {
                let distance = word.wrapping_sub(origin as u64);
                (low, high) = (low.min(distance), high.max(distance));
            });
            (min, max) = (min.min(origin + i128::from(low)), max.max(origin + i128::from(high)));
            keys += (column.len() - column.null_count()) as u64;
        }
        let bits_max = BITS_MAX.min(bytes_max.saturating_mul(8));
        let bitmap_bits_max = bits_max.min(keys * BITMAP_BITS_PER_KEY_MAX).max(
            LARGE_BITMAP_BITS_MAX.min(keys * LARGE_BITMAP_BITS_PER_KEY_MAX).min(bytes_max.saturating_mul(8)),
        );
        let (kind, word_count) = if (1..i128::from(bitmap_bits_max)).contains(&(max - min)) {
            (Kind::Bitmap, (max - min) as u64 / 64 + 2)
        } else if max <= min || keys * BLOOM_BITS_PER_KEY_MIN > bits_max {
            (Kind::Range, 0)
        } else {
            (Kind::Bloom, bits_max.min(keys * BLOOM_BITS_PER_KEY) / 64 + 16)
        };
        let header = Header { kind, keeps_nulls: false, min, max, keys };
        let mut encoded = header.encode(word_count as usize);
        let words: &mut [Word] = encoded[HEADER_BYTES..].as_chunks_mut().0;
        for column in columns.iter().filter(|_| kind != Kind::Range) {
            for_each_valid(integer_words(column)?, column.nulls(), |word| {
                let (at, bits) = match kind {
                    Kind::Bloom => bloom_bits(word, words.len()),
                    Kind::Bitmap | Kind::Range => bitmap_bit(word, min as u64),
                };
                words[at] = (u64::from_le_bytes(words[at]) | bits).to_le_bytes();
            });
        }
        Some(Self { header, encoded: encoded.into() })
    }

    /// Passes NULL and the values up to `max`.
    pub fn at_most(max: i128) -> Self {
        Header { kind: Kind::Range, keeps_nulls: true, min: i64::MIN.into(), max, keys: u64::MAX }
            .into_range()
    }

    /// Passes the values from `min`.
    pub fn at_least(min: i128) -> Self {
        Header { kind: Kind::Range, keeps_nulls: false, min, max: u64::MAX.into(), keys: u64::MAX }
            .into_range()
    }

    /// Returns the rows that pass. All rows pass if the array does not hold 64-bit integers.
    pub fn mask(&self, column: &dyn Array) -> BooleanBuffer {
        let Some(values) = integer_words(column) else { return BooleanBuffer::new_set(column.len()) };
        let origin = least_value(column.data_type());
        let (min, max) = (self.header.min.max(origin), self.header.max.min(origin + i128::from(u64::MAX)));
        let (words, first, span) = (self.words(), self.header.min as u64, (max - min) as u64);
        let passed = match self.header.kind {
            _ if min > max => BooleanBuffer::new_unset(values.len()),
            Kind::Range => mask_of(values, move |value| value.wrapping_sub(min as u64) <= span),
            Kind::Bitmap => bitmap::mask(values, words, first),
            Kind::Bloom => mask_of(values, move |value| {
                has_bits(words, bloom_bits(value, words.len())) & (value.wrapping_sub(min as u64) <= span)
            }),
        };
        match column.nulls() {
            None => passed,
            Some(valid) if self.keeps_nulls() => &passed | &!valid.inner(),
            Some(valid) => &passed & valid.inner(),
        }
    }

    /// Whether a value passes.
    #[inline]
    pub fn contains(&self, value: i128) -> bool {
        let (Header { kind, min, max, .. }, words) = (self.header, self.words());
        (min..=max).contains(&value)
            && match kind {
                Kind::Range => true,
                Kind::Bitmap => has_bits(words, bitmap_bit(value as u64, min as u64)),
                Kind::Bloom => has_bits(words, bloom_bits(value as u64, words.len())),
            }
    }

    /// Whether any value in `min..=max` may pass.
    pub fn overlaps(&self, min: i128, max: i128) -> bool {
        let (min, max) = (min.max(self.header.min), max.min(self.header.max));
        let word_of = |value: i128| ((value - self.header.min) / 64) as usize;
        min <= max
            && (self.header.kind != Kind::Bitmap
                || self.words()[word_of(min)..=word_of(max)].iter().any(|word| *word != [0; 8]))
    }

    /// Returns the bounds if every value between them passes.
    pub fn as_range(&self) -> Option<(i128, i128)> {
        let (min, max) = self.bounds()?;
        let is_full = match (self.header.kind, self.words()) {
            (Kind::Bitmap, [whole @ .., last, _]) => {
                whole.iter().all(|word| *word == [u8::MAX; 8])
                    && i128::from(u64::from_le_bytes(*last).trailing_ones()) > (max - min) % 64
            }
            (kind, _) => kind == Kind::Range,
        };
        is_full.then_some((min, max))
    }

    /// Whether NULL passes.
    pub fn keeps_nulls(&self) -> bool {
        self.header.keeps_nulls
    }

    /// Returns the least and the greatest value that may pass, or `None` if none does.
    pub fn bounds(&self) -> Option<(i128, i128)> {
        (self.header.min <= self.header.max).then_some((self.header.min, self.header.max))
    }

    /// Returns the number of values that the filter was built from, including duplicates.
    pub fn key_count(&self) -> Option<u64> {
        (self.header.keys != u64::MAX).then_some(self.header.keys)
    }

    /// Returns the form in which the filter is sent to a store.
    pub fn encode(&self) -> Bytes {
        self.encoded.clone()
    }

    /// Reverses [`Self::encode`]. Returns `None` for malformed input and for unknown versions.
    pub fn decode(encoded: Bytes) -> Option<Self> {
        let mut fields = encoded.get(..HEADER_BYTES)?.strip_prefix(&[VERSION])?;
        let header = Header {
            kind: *[Kind::Range, Kind::Bitmap, Kind::Bloom].get(usize::from(fields.get_u8()))?,
            keeps_nulls: fields.get_u8() != 0,
            min: fields.get_i128_le(),
            max: fields.get_i128_le(),
            keys: fields.get_u64_le(),
        };
        let (filter, domain) = (Self { header, encoded }, i128::from(i64::MIN)..=i128::from(u64::MAX));
        let is_valid = domain.contains(&header.min)
            && domain.contains(&header.max)
            && filter.words().is_empty() == (header.kind == Kind::Range)
            && (header.kind != Kind::Bitmap
                || filter.words().len() as i128 == (header.max - header.min) / 64 + 2);
        is_valid.then_some(filter)
    }

    #[inline]
    fn words(&self) -> &[Word] {
        self.encoded[HEADER_BYTES..].as_chunks().0
    }
}

impl Header {
    /// Returns the header followed by zero words.
    fn encode(&self, word_count: usize) -> Vec<u8> {
        let mut encoded = vec![0; HEADER_BYTES + word_count * size_of::<Word>()];
        let mut fields = &mut encoded[..];
        fields.put_slice(&[VERSION, self.kind as u8, self.keeps_nulls.into()]);
        fields.put_i128_le(self.min);
        fields.put_i128_le(self.max);
        fields.put_u64_le(self.keys);
        encoded
    }

    fn into_range(self) -> KeyFilter {
        KeyFilter { header: self, encoded: self.encode(0).into() }
    }
}

fn least_value(data_type: &DataType) -> i128 {
    if *data_type == DataType::Int64 { i64::MIN.into() } else { 0 }
}

#[inline(always)]
fn bitmap_bit(value: u64, min: u64) -> (usize, u64) {
    let offset = value.wrapping_sub(min);
    ((offset / 64) as usize, 1 << (offset % 64))
}

#[inline(always)]
fn bloom_bits(value: u64, word_count: usize) -> (usize, u64) {
    let product = u128::from(value) * 0x9e37_79b9_7f4a_7c15;
    let hash = product as u64 ^ (product >> 64) as u64;
    let bit = |shift: u32| 1_u64 << ((hash >> shift) % 64);
    ((((hash >> 32) * word_count as u64) >> 32) as usize, bit(14) | bit(20) | bit(26))
}

/// Clamping the position avoids a branch that depends on the data.
#[inline(always)]
fn has_bits(words: &[Word], (at, bits): (usize, u64)) -> bool {
    !words.is_empty() && u64::from_le_bytes(words[at.min(words.len() - 1)]) & bits == bits
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{Int64Array, UInt64Array};

    use super::*;

    fn array(values: &[i128]) -> ArrayRef {
        let nullable = values.iter().map(Some).chain([None]);
        if values[0] < 0 {
            Arc::new(nullable.map(|value| value.map(|value| *value as i64)).collect::<Int64Array>())
        } else {
            Arc::new(nullable.map(|value| value.map(|value| *value as u64)).collect::<UInt64Array>())
        }
    }

    #[test]
    fn all_keys_pass_and_few_other_values() {
        for first in [i128::from(i64::MIN), -500, 0, i128::from(i64::MAX) - 500] {
            for step in [1, 7, 1_000_003, 1 << 40] {
                let values: Vec<i128> = (0..3000).map(|row| first + row * step).collect();
                let keys: Vec<i128> = values.iter().copied().step_by(10).collect();
                let filter =
                    KeyFilter::decode(KeyFilter::of_columns(&[array(&keys)]).unwrap().encode()).unwrap();
                assert!(keys.iter().all(|key| filter.contains(*key) && filter.overlaps(*key, *key)));
                let mask = filter.mask(&array(&values));
                assert!(mask.iter().eq(values.iter().map(|value| filter.contains(*value)).chain([false])));
                assert!(mask.count_set_bits() < 2 * keys.len(), "from {first} by {step}");
            }
        }
    }

    #[test]
    fn many_keys_in_a_short_range_stay_exact() {
        let keys: Vec<i128> = (0..1000).map(|row| row % 50 * 2).collect();
        let filter = KeyFilter::within_budget(&[array(&keys)], 64).unwrap();
        assert!(filter.contains(4) && !filter.contains(5));
    }

    #[test]
    fn bounds_treat_null_as_the_least_value() {
        let passed = |filter: KeyFilter| filter.mask(&array(&[-2, -1, 5])).iter().collect::<Vec<_>>();
        assert_eq!(passed(KeyFilter::at_most(-1)), [true, true, false, true]);
        assert_eq!(passed(KeyFilter::at_least(-1)), [false, true, true, false]);
        assert_eq!(passed(KeyFilter::of_columns(&[]).unwrap()), [false; 4]);
    }

    #[test]
    fn truncated_filters_are_rejected() {
        let encoded = KeyFilter::of_columns(&[array(&[1, 300])]).unwrap().encode();
        assert!((0..encoded.len()).all(|length| KeyFilter::decode(encoded.slice(..length)).is_none()));
    }

    #[test]
    fn only_consecutive_keys_are_a_range() {
        for (count, gap) in [(3, 1), (64, 62), (65, 63), (200, 7)] {
            let mut keys: Vec<i128> = (5..5 + count).collect();
            assert_eq!(KeyFilter::of_columns(&[array(&keys)]).unwrap().as_range(), Some((5, 4 + count)));
            keys.remove(gap);
            assert_eq!(KeyFilter::of_columns(&[array(&keys)]).unwrap().as_range(), None);
        }
    }
}
