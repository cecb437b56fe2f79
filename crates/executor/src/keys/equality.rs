//! Encodes and hashes equality keys. Each column is prepared once, so that the loop over the rows only copies.
//!
//! A NULL is a zero byte. Any other value begins with a tag, which for a string is its length plus one.

use std::hash::BuildHasher;

use arrow::array::{Array, ArrayRef};

use super::text::TextKeys;
use super::{Column, EncodedRows, KeyKind, hash_state, words};
use crate::take::{COPY_BYTES, copy_padded};

/// The tag of a string whose length follows in eight bytes.
const LONG_TEXT: u8 = u8::MAX;

enum Field<'a> {
    Words(Vec<u64>),
    Decimals(&'a [i128]),
    Texts(TextKeys<'a>),
    /// Complete with their tags.
    Encoded(TextKeys<'a>),
}

pub(super) fn encode(kinds: &[KeyKind], columns: &[ArrayRef], rows: usize) -> EncodedRows {
    let fields: Vec<_> =
        kinds.iter().zip(columns).map(|(kind, column)| (Field::new(kind, column), column.nulls())).collect();
    let mut bytes = vec![0; fields.iter().map(|(field, _)| field.bytes_max()).sum::<usize>() + COPY_BYTES];
    let (out, mut ends, mut end) = (&mut bytes[..], vec![0; rows], 0);
    for (row, row_end) in ends.iter_mut().enumerate() {
        for (field, nulls) in &fields {
            end += match nulls {
                Some(nulls) if nulls.is_null(row) => put(0, [], &mut out[end..]),
                _ => field.write(row, &mut out[end..]),
            };
        }
        *row_end = end;
    }
    bytes.truncate(end);
    EncodedRows { bytes, ends }
}

/// Hashes that are equal for equal keys, including NULLs. They are valid only within this process.
pub(crate) fn hash_keys(kinds: &[KeyKind], columns: &[ArrayRef], rows: usize) -> Vec<u64> {
    let (state, mut hashes) = (hash_state(), vec![0_u64; rows]);
    for (kind, column) in kinds.iter().zip(columns) {
        let mut words = match Field::new(kind, column) {
            Field::Words(words) => words,
            Field::Texts(TextKeys { data, spans }) | Field::Encoded(TextKeys { data, spans }) => {
                spans.into_iter().map(|span| state.hash_one(&data[span])).collect()
            }
            // Another chunk may have the same values in a wider array, which is hashed in its encoded form.
            field @ Field::Decimals(_) => {
                let mut key = [0; 1 + size_of::<i128>()];
                let hash = |row| {
                    field.write(row, &mut key);
                    state.hash_one(&key[..])
                };
                (0..rows).map(hash).collect()
            }
        };
        if let Some(valid) = column.nulls() {
            (!valid.inner()).set_indices().for_each(|row| words[row] = 0);
        }
        hashes.iter_mut().zip(words).for_each(|(hash, word)| *hash = state.hash_one((*hash, word)));
    }
    hashes
}

impl<'a> Field<'a> {
    fn new(kind: &KeyKind, array: &'a ArrayRef) -> Self {
        match (kind, Column::of(array)) {
            (KeyKind::Text(collation), Column::Bytes(texts)) => Self::Texts(TextKeys::new(texts, *collation)),
            (KeyKind::Decimal(target), Column::Decimal(values, scale)) if *target == scale => {
                Self::Decimals(values.values())
            }
            (KeyKind::Word, Column::Int(_) | Column::UInt(_))
            | (KeyKind::Real, Column::Float(_) | Column::Double(_)) => Self::Words(words(array)),
            (_, column) => Self::Encoded(TextKeys::written(array.len(), |row, out| {
                column.write_equality(kind, row, out)
            })),
        }
    }

    fn bytes_max(&self) -> usize {
        match self {
            Self::Words(words) => words.len() + size_of_val(&words[..]),
            Self::Decimals(values) => values.len() + size_of_val(*values),
            Self::Texts(keys) => {
                keys.spans.len() + keys.bytes() + keys.bytes() / usize::from(LONG_TEXT - 1) * size_of::<u64>()
            }
            Self::Encoded(keys) => keys.bytes(),
        }
    }

    /// Returns the length of the value. It may overwrite the bytes after it.
    #[inline(always)]
    fn write(&self, row: usize, out: &mut [u8]) -> usize {
        match self {
            Self::Words(words) => put(1, words[row].to_le_bytes(), out),
            Self::Decimals(values) => put(1, values[row].to_le_bytes(), out),
            Self::Texts(keys) => {
                let span = keys.spans[row].clone();
                let start = match u8::try_from(span.len() + 1) {
                    Ok(tag) if tag != LONG_TEXT => put(tag, [], out),
                    _ => put(LONG_TEXT, (span.len() as u64).to_le_bytes(), out),
                };
                start + copy_padded(&keys.data, span, &mut out[start..])
            }
            Self::Encoded(keys) => copy_padded(&keys.data, keys.spans[row].clone(), out),
        }
    }
}

#[inline(always)]
fn put<const BYTES: usize>(tag: u8, value: [u8; BYTES], out: &mut [u8]) -> usize {
    out[1..=BYTES].copy_from_slice(&value);
    out[0] = tag;
    1 + BYTES
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Arc;

    use arrow::array::{BinaryArray, Decimal128Array};
    use tidewater_types::Collation;

    use super::*;

    #[test]
    fn the_boundary_between_strings_is_part_of_the_key() {
        let texts = |length: fn(usize) -> usize| -> ArrayRef {
            Arc::new(BinaryArray::from_iter_values((0..600).map(|row| vec![LONG_TEXT; length(row)])))
        };
        let keys = encode(
            &vec![KeyKind::Text(Collation::Binary); 2],
            &[texts(|row| row), texts(|row| 600 - row)],
            600,
        );
        assert_eq!((0..600).map(|row| keys.row(row)).collect::<HashSet<_>>().len(), 600);
    }

    #[test]
    fn equal_decimals_have_equal_keys_and_hashes_at_any_scale() {
        let keys = |value: i128, scale| {
            let array = Decimal128Array::new(vec![value; 2].into(), Some(vec![true, false].into()));
            let columns = [Arc::new(array.with_precision_and_scale(38, scale).unwrap()) as ArrayRef];
            (
                encode(&[KeyKind::Decimal(2)], &columns, 2).bytes,
                hash_keys(&[KeyKind::Decimal(2)], &columns, 2),
            )
        };
        assert_eq!(keys(150, 2), keys(15, 1));
        assert_ne!(keys(150, 2).1, keys(151, 2).1);
    }
}
