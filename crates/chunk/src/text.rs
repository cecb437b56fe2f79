//! Primitives for loops over string columns that avoid a call or an unpredictable branch per row.

use arrow::array::BinaryArray;

use crate::vector::vectorized;

/// Returns the length in bytes of the longest value, including those hidden by NULLs.
pub fn longest_text(texts: &BinaryArray) -> usize {
    let offsets = texts.value_offsets();
    vectorized(
        &mut [(); 0],
        #[inline(always)]
        |_| {
            let mut longest = 0;
            for (start, end) in offsets.iter().zip(&offsets[1..]) {
                longest = longest.max(end - start);
            }
            longest as usize
        },
    )
}

/// Returns up to eight bytes of `data[start..end]` as a little-endian word, or 0 if `start` is not before `end`.
#[inline(always)]
pub fn text_word(data: &[u8], start: usize, end: usize) -> u64 {
    const MASKS: [u64; 9] = [0, !0 >> 56, !0 >> 48, !0 >> 40, !0 >> 32, !0 >> 24, !0 >> 16, !0 >> 8, !0];
    let word = match data.get(start..).and_then(<[u8]>::first_chunk) {
        Some(bytes) => u64::from_le_bytes(*bytes),
        None => last_word(data, start),
    };
    word & MASKS[end.saturating_sub(start).min(8)]
}

#[cold]
fn last_word(data: &[u8], start: usize) -> u64 {
    data.iter().skip(start).rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_hold_only_the_bytes_of_their_range() {
        let data = b"abcdefghijkl";
        for (start, end) in (0..15).flat_map(|start| (0..=data.len()).map(move |end| (start, end))) {
            let mut expected = data.get(start..end).unwrap_or_default().to_vec();
            expected.resize(8, 0);
            assert_eq!(text_word(data, start, end).to_le_bytes()[..], expected[..]);
        }
    }
}
