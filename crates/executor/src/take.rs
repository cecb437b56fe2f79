//! Copies chosen rows of a column. Unlike Arrow's kernel, it moves short strings without a call or a branch on length.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, UInt32Array};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use tidewater_chunk::take_array;

/// Strings up to this length are copied as one block.
pub(crate) const COPY_BYTES: usize = 64;
/// For fewer rows, the padding would be a noticeable part of the result.
const ROWS_MIN: usize = 32;

/// The values at these positions.
pub(crate) fn take_rows(array: &ArrayRef, positions: &UInt32Array) -> ArrayRef {
    let is_worthwhile = positions.len() >= ROWS_MIN && positions.null_count() == 0;
    let Some(texts) = array.as_binary_opt::<i32>().filter(|_| is_worthwhile) else {
        return take_array(array, positions);
    };
    let (bounds, source, rows) = (texts.value_offsets(), texts.value_data(), &positions.values()[..]);
    let span = |row: &u32| bounds[*row as usize] as usize..bounds[*row as usize + 1] as usize;
    let length: usize = rows.iter().map(|row| span(row).len()).sum();
    assert!(i32::try_from(length).is_ok(), "operators limit the size of their chunks");
    let (mut bytes, mut offsets, mut end) = (vec![0; length + COPY_BYTES], vec![0; rows.len() + 1], 0);
    for (offset, row) in offsets[1..].iter_mut().zip(rows) {
        end += copy_padded(source, span(row), &mut bytes[end..]);
        *offset = end as i32;
    }
    bytes.truncate(length);
    let nulls = texts.nulls().map(|nulls| {
        NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |at| nulls.is_valid(rows[at] as usize)))
    });
    // SAFETY: the offsets are the running sum of the lengths from 0, which has not overflowed.
    let offsets = unsafe { OffsetBuffer::new_unchecked(offsets.into()) };
    Arc::new(BinaryArray::new(offsets, bytes.into(), nulls.filter(|nulls| nulls.null_count() > 0)))
}

/// Copies `source[span]` to the start of `target` and returns its length. It may overwrite the bytes after it.
#[inline(always)]
pub(crate) fn copy_padded(source: &[u8], span: Range<usize>, target: &mut [u8]) -> usize {
    let length = span.end - span.start;
    match (source[span.start..].first_chunk::<COPY_BYTES>(), target.first_chunk_mut()) {
        (Some(block), Some(room)) if length <= COPY_BYTES => *room = *block,
        _ => copy_exactly(&source[span], target),
    }
    length
}

/// If this were inlined, the compiler could merge both copies into one call of variable length.
#[inline(never)]
fn copy_exactly(source: &[u8], target: &mut [u8]) {
    target[..source.len()].copy_from_slice(source);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_of_any_length_are_taken() {
        let texts: BinaryArray =
            (0..100_u8).rev().map(|row| (row % 7 != 3).then(|| vec![row; row.into()])).collect();
        let (texts, positions) = (Array::slice(&texts, 3, 97), (0..200).map(|row| row * 31 % 97).collect());
        assert_eq!(&take_rows(&texts, &positions), &take_array(&texts, &positions));
    }
}
