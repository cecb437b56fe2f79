//! Loops over columns that are compiled twice: for any processor, and for those with AVX2.
//!
//! Each loop is a function that is always inlined, and one that calls it with the instructions switched on. The
//! standard library finds out once which of them this processor runs.

use arrow::buffer::{BooleanBuffer, Buffer};

/// Rows of one word of a mask.
const WORD_ROWS: usize = u64::BITS as usize;

/// Runs `work`, which is inlined here, with the best instructions there are.
///
/// Only as an argument is `out` known to overlap nothing else. Otherwise a constant that `work` borrows is loaded again
/// after each store, and the loop is not vectorised.
#[inline(always)]
pub fn vectorized<T, R>(out: &mut [T], work: impl FnOnce(&mut [T]) -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2")
        && std::arch::is_x86_feature_detected!("bmi2")
        && std::arch::is_x86_feature_detected!("popcnt")
    {
        #[target_feature(enable = "avx2,bmi2,popcnt")]
        fn with_avx2<T, R>(out: &mut [T], work: impl FnOnce(&mut [T]) -> R) -> R {
            work(out)
        }
        // SAFETY: the processor has these instructions.
        return unsafe { with_avx2(out, work) };
    }
    work(out)
}

/// Which values pass a test.
pub fn mask_of<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    mask_of_pairs(values, values, move |value, _| test(value))
}

/// Which pairs of values pass a test; `right` is as long as `left`, or longer.
pub fn mask_of_pairs<A: Copy, B: Copy>(
    left: &[A],
    right: &[B],
    test: impl Fn(A, B) -> bool,
) -> BooleanBuffer {
    let mut words = vec![0_u64; left.len().div_ceil(WORD_ROWS)];
    let pieces = left.chunks(WORD_ROWS).zip(right[..left.len()].chunks(WORD_ROWS));
    vectorized(
        &mut words,
        #[inline(always)]
        |words| {
            for (word, (left, right)) in words.iter_mut().zip(pieces) {
                let mut bits = 0;
                for bit in 0..left.len().min(right.len()) {
                    bits |= u64::from(test(left[bit], right[bit])) << bit;
                }
                *word = bits.to_le();
            }
        },
    );
    BooleanBuffer::new(Buffer::from_vec(words), 0, left.len())
}

/// The results of an operation on pairs of values, and whether it has flagged any of them; `right` is as long as
/// `left`, or longer.
pub fn map_pairs<A: Copy, B: Copy, R: Copy + Default>(
    left: &[A],
    right: &[B],
    operation: impl Fn(A, B) -> (R, bool),
) -> (Vec<R>, bool) {
    let right = &right[..left.len()];
    let mut results = Vec::with_capacity(left.len());
    let is_flagged = vectorized(
        results.spare_capacity_mut(),
        #[inline(always)]
        |room| {
            // A count has lanes as wide as the values; truth values would have to be packed.
            let mut flags = 0_u64;
            for ((room, left), right) in room.iter_mut().zip(left).zip(right) {
                let (result, flag) = operation(*left, *right);
                room.write(result);
                flags += u64::from(flag);
            }
            flags != 0
        },
    );
    // SAFETY: the loop has written so many.
    unsafe { results.set_len(left.len()) };
    (results, is_flagged)
}

/// The values in 64 bits, and a number that no magnitude exceeds, less than twice the largest; `None` if it would not
/// fit.
pub fn narrowed(values: &[i128]) -> Option<(Vec<i64>, i64)> {
    let mut narrow = Vec::with_capacity(values.len());
    let (magnitudes, high_bits) = vectorized(
        narrow.spare_capacity_mut(),
        #[inline(always)]
        |room| {
            let room = &mut room[..values.len()];
            let (mut magnitudes, mut high_bits) = (0, 0);
            for row in 0..values.len() {
                let (low, high) = (values[row] as i64, (values[row] >> 64) as i64);
                room[row].write(low);
                magnitudes |= low.unsigned_abs();
                high_bits |= high ^ (low >> 63);
            }
            (magnitudes, high_bits)
        },
    );
    // SAFETY: the loop has written so many.
    unsafe { narrow.set_len(values.len()) };
    Some((narrow, i64::try_from(magnitudes).ok().filter(|_| high_bits == 0)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_narrowed_if_all_of_them_fit() {
        assert_eq!(narrowed(&[4, -3, 0]), Some((vec![4, -3, 0], 7)));
        for wide in [1 << 63, -1 << 63, 1 << 64, -1 << 64] {
            assert_eq!(narrowed(&[1, wide]), None);
        }
    }

    #[test]
    fn every_row_counts_whatever_the_length() {
        for rows in [0, 1, 63, 64, 65, 200] {
            let values: Vec<i64> = (0..rows).collect();
            let mask = mask_of(&values, |value| value % 3 == 1);
            assert!(mask.iter().eq(values.iter().map(|value| value % 3 == 1)), "{rows} rows");
            let (sums, is_flagged) = map_pairs(&values, &values, |a, b| (a + b, a == 64));
            assert!(sums.into_iter().eq(values.iter().map(|value| value * 2)));
            assert_eq!(is_flagged, rows > 64);
        }
    }
}
