//! Tests a column against a bitmap. The compiler does not emit gather instructions by itself.

use arrow::buffer::BooleanBuffer;
use tidewater_chunk::mask_of;

use super::{Word, bitmap_bit, has_bits};

/// Returns the values whose bit is set. The first bit stands for `min`, and the last word is zero.
pub(super) fn mask(values: &[u64], words: &[Word], min: u64) -> BooleanBuffer {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has these instructions.
        return unsafe { mask_with_avx2(values, words, min) };
    }
    mask_of(values, move |value| has_bits(words, bitmap_bit(value, min)))
}

#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn mask_with_avx2(values: &[u64], words: &[Word], min: u64) -> BooleanBuffer {
    use std::arch::x86_64::*;

    let (first, word_count) = (_mm256_set1_epi64x(min as i64), _mm256_set1_epi64x(words.len() as i64));
    let (blocks, rest) = values.as_chunks::<8>();
    let mut mask = vec![0_u8; blocks.len() + 1];
    for (byte, block) in mask.iter_mut().zip(blocks) {
        let mut bits = 0;
        for start in [0, 4] {
            // SAFETY: the block has four values from `start`.
            let offsets =
                _mm256_sub_epi64(unsafe { _mm256_loadu_si256(block[start..].as_ptr().cast()) }, first);
            let positions = _mm256_srli_epi64::<6>(offsets);
            let inside = _mm256_cmpgt_epi64(word_count, positions);
            // SAFETY: positions are not negative, and only those within `words` are read. Gathers need no alignment.
            let found = unsafe {
                _mm256_mask_i64gather_epi64::<8>(
                    _mm256_setzero_si256(),
                    words.as_ptr().cast(),
                    positions,
                    inside,
                )
            };
            let signs = _mm256_sllv_epi64(found, _mm256_andnot_si256(offsets, _mm256_set1_epi64x(63)));
            bits |= _mm256_movemask_pd(_mm256_castsi256_pd(signs)) << start;
        }
        *byte = bits as u8;
    }
    for (bit, value) in rest.iter().enumerate() {
        mask[blocks.len()] |= u8::from(has_bits(words, bitmap_bit(*value, min))) << bit;
    }
    BooleanBuffer::new(mask.into(), 0, values.len())
}
