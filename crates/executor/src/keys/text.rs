//! The equality keys of a string column.
//!
//! Under a binary collation a string is its own key. Under the common case-insensitive collations, the key is the sort
//! key with each weight of a printable ASCII character replaced by that character in lower case. Such text is therefore
//! converted with vector instructions, and its key is half as long.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::OnceLock;

use arrow::array::{Array, BinaryArray};
use tidewater_types::Collation;

/// These have two-byte weights and no contractions, and distinguish all printable ASCII characters except by case.
const FOLDED: [Collation; 6] = [
    Collation::Utf8mb4_0900AiCi,
    Collation::Utf8mb4GeneralCi,
    Collation::Utf8mb4UnicodeCi,
    Collation::Utf8mb4Unicode520Ci,
    Collation::Utf8GeneralCi,
    Collation::Utf8UnicodeCi,
];
/// Precedes a weight that no printable ASCII character has.
const ESCAPE: u8 = 0;

pub(super) struct TextKeys<'a> {
    pub(super) data: Cow<'a, [u8]>,
    /// The key of each row, in ascending order. That of a NULL is arbitrary.
    pub(super) spans: Vec<Range<usize>>,
}

impl<'a> TextKeys<'a> {
    pub(super) fn new(texts: &'a BinaryArray, collation: Collation) -> Self {
        let (data, offsets) = (texts.value_data(), texts.value_offsets());
        let significant = |(start, end): (&i32, &i32)| {
            let (start, end) = (*start as usize, *end as usize);
            match data.get(end.wrapping_sub(1)) {
                Some(b' ') => start..start + collation.significant(&data[start..end]).len(),
                _ => start..end,
            }
        };
        let mut spans: Vec<_> = offsets.iter().zip(&offsets[1..]).map(significant).collect();
        if collation.is_bin() {
            return Self { data: data.into(), spans };
        }
        match characters_by_weight(collation) {
            Some(characters) => Self { data: fold(data, &mut spans, collation, characters).into(), spans },
            None => Self::written(texts.len(), |row, out| collation.write_sort_key(texts.value(row), out)),
        }
    }

    /// The keys that `write` appends for each row.
    pub(super) fn written(rows: usize, mut write: impl FnMut(usize, &mut Vec<u8>)) -> Self {
        let mut data = Vec::new();
        let span = |row| {
            let start = data.len();
            write(row, &mut data);
            start..data.len()
        };
        Self { spans: (0..rows).map(span).collect(), data: data.into() }
    }

    /// At least the total length of the keys.
    pub(super) fn bytes(&self) -> usize {
        extent(&self.spans).len()
    }
}

fn extent(spans: &[Range<usize>]) -> Range<usize> {
    spans.first().zip(spans.last()).map_or(0..0, |(first, last)| first.start..last.end)
}

/// The printable ASCII character with each weight, or [`ESCAPE`].
fn characters_by_weight(collation: Collation) -> Option<&'static [u8]> {
    static TABLES: [OnceLock<Vec<u8>>; FOLDED.len()] = [const { OnceLock::new() }; FOLDED.len()];
    Some(TABLES[FOLDED.iter().position(|own| *own == collation)?].get_or_init(|| {
        let (printable, mut weights): (Vec<u8>, _) = ((b' '..=b'~').collect(), Vec::new());
        collation.write_sort_key(&printable, &mut weights);
        let mut characters = vec![ESCAPE; 1 << u16::BITS];
        for (character, weight) in printable.iter().zip(weights.as_chunks().0) {
            characters[usize::from(u16::from_be_bytes(*weight))] = character.to_ascii_lowercase();
        }
        characters
    }))
}

/// Returns the keys, and moves the spans from the texts to them. Printable runs are converted across rows.
fn fold(data: &[u8], spans: &mut [Range<usize>], collation: Collation, characters: &[u8]) -> Vec<u8> {
    let Range { start: mut converted, end } = extent(spans);
    let lower: Vec<u8> = data[converted..end].iter().map(u8::to_ascii_lowercase).collect();
    let (data, origin, mut keys, mut weights) = (&data[..end], converted, Vec::new(), Vec::new());
    let mut other = end_of_printable(data, converted);
    keys.reserve(if other < end { lower.len() + lower.len() / 4 } else { 0 });
    for span in spans {
        let start = keys.len() + span.start - converted;
        while other < span.end {
            keys.extend_from_slice(&lower[converted - origin..other - origin]);
            converted = other + data[other..span.end].iter().take_while(|byte| !is_printable(**byte)).count();
            weights.clear();
            collation.write_sort_key(&data[other..converted], &mut weights);
            for weight in weights.as_chunks().0 {
                match characters[usize::from(u16::from_be_bytes(*weight))] {
                    ESCAPE => keys.extend_from_slice(&[ESCAPE, weight[0], weight[1]]),
                    character => keys.push(character),
                }
            }
            other = end_of_printable(data, converted);
        }
        *span = start..keys.len() + span.end - converted;
    }
    if converted == origin {
        return lower;
    }
    keys.extend_from_slice(&lower[converted - origin..]);
    keys
}

fn end_of_printable(data: &[u8], mut at: usize) -> usize {
    const ONES: u64 = u64::MAX / 0xff;
    while let Some(bytes) = data[at..].first_chunk() {
        // A carry can only flag bytes after the first one that is out of range.
        let word = u64::from_le_bytes(*bytes);
        let flags = (word.wrapping_sub(ONES * u64::from(b' ')) | word.wrapping_add(ONES)) & (ONES * 0x80);
        if flags != 0 {
            return at + flags.trailing_zeros() as usize / 8;
        }
        at += 8;
    }
    at + data[at..].iter().take_while(|byte| is_printable(**byte)).count()
}

fn is_printable(byte: u8) -> bool {
    matches!(byte, b' '..=b'~')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn check(texts: &BinaryArray) {
        for collation in FOLDED.into_iter().chain([Collation::Utf8mb4Bin, Collation::Utf8mb4_0900AsCi]) {
            let keys = TextKeys::new(texts, collation);
            let rows = || texts.iter().flatten().zip(keys.spans.iter().map(|span| &keys.data[span.clone()]));
            for ((text, key), (other, other_key)) in
                rows().flat_map(|row| rows().map(move |other| (row, other)))
            {
                assert_eq!(key == other_key, collation.eq(text, other), "{collation:?} {text:?} {other:?}");
            }
        }
    }

    #[test]
    fn single_characters_have_equal_keys_if_they_compare_equal() {
        check(&BinaryArray::from_iter_values(('\0'..='ÿ').map(String::from)));
    }

    proptest! {
        #[test]
        fn texts_have_equal_keys_if_they_compare_equal(
            texts in prop::collection::vec("(Long Start)?[sSßeÉяЯ \u{a0}\u{301}\0😀]{0,3}", 1..20),
        ) {
            check(&BinaryArray::from_iter_values(&texts).slice(1, texts.len() - 1));
        }
    }
}
