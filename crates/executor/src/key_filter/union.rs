//! Combines the filters of several tasks that each hold a part of a join's keys.

use super::{HEADER_BYTES, Header, KeyFilter, Kind, LARGE_BITMAP_BITS_MAX, Word};

impl KeyFilter {
    /// Returns a filter that passes whatever one of `filters` passes, or `None` if there are none.
    ///
    /// Bitmaps stay exact. Different Bloom filters would saturate each other, so only their ranges are kept.
    pub fn union(filters: &[&Self]) -> Option<Self> {
        let first = *filters.first()?;
        if filters.iter().all(|filter| filter.encoded == first.encoded) {
            return Some(first.clone());
        }
        let parts = || filters.iter().filter(|filter| filter.bounds().is_some());
        let header = Header {
            kind: Kind::Range,
            keeps_nulls: filters.iter().any(|filter| filter.keeps_nulls()),
            min: parts().map(|part| part.header.min).min().unwrap_or(1),
            max: parts().map(|part| part.header.max).max().unwrap_or(0),
            keys: filters.iter().fold(0, |keys, filter| keys.saturating_add(filter.header.keys)),
        };
        let is_exact =
            parts().all(|part| part.header.kind == Kind::Bitmap || part.header.min == part.header.max);
        if !is_exact || !(1..i128::from(LARGE_BITMAP_BITS_MAX)).contains(&(header.max - header.min)) {
            return Some(header.into_range());
        }
        let header = Header { kind: Kind::Bitmap, ..header };
        let mut encoded = header.encode((header.max - header.min) as usize / 64 + 2);
        let words: &mut [Word] = encoded[HEADER_BYTES..].as_chunks_mut().0;
        let single = [1_u64.to_le_bytes()];
        for part in parts() {
            let bits = if part.header.kind == Kind::Bitmap { part.words() } else { &single };
            let (offset, mut carry) = ((part.header.min - header.min) as usize, 0);
            for (word, bits) in words[offset / 64..].iter_mut().zip(bits) {
                let shifted = u128::from(u64::from_le_bytes(*bits)) << (offset % 64);
                *word = (u64::from_le_bytes(*word) | shifted as u64 | carry).to_le_bytes();
                carry = (shifted >> 64) as u64;
            }
        }
        Some(Self { header, encoded: encoded.into() })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn a_union_passes_the_keys_of_all_parts() {
        let of = |keys: &[i64]| KeyFilter::of_columns(&[Arc::new(Int64Array::from(keys.to_vec()))]).unwrap();
        let exact = KeyFilter::union(&[&of(&[-7, 90]), &of(&[]), &of(&[56]), &of(&[3, 66, 194])]).unwrap();
        let exact = KeyFilter::decode(exact.encode()).unwrap();
        assert!((-100..300).filter(|value| exact.contains(*value)).eq([-7, 3, 56, 66, 90, 194]));
        let loose = KeyFilter::union(&[&exact, &of(&[5, 1 << 40])]).unwrap();
        assert!([-7, 5, 194, 1 << 40].iter().all(|value| loose.contains(*value)) && !loose.contains(-8));
    }
}
