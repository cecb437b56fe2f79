//! Finds the distinct rows of columns with few possible values: dictionaries, and integers from a small range.
//!
//! The codes of a row are the digits of an index into an array, so nothing is hashed or compared. Only the distinct
//! rows are then decoded and looked up in the group table.

use arrow::array::{Array, ArrayRef, AsArray, UInt32Array};
use arrow::datatypes::{DataType, UInt16Type};
use tidewater_chunk::vectorized;

use super::UNKNOWN;
use crate::keys::integer_words;
use crate::take::take_rows;

/// Shorter chunks do not repay the array.
const ROWS_MIN: usize = 512;
const SLOTS_PER_ROW_MAX: usize = 4;
/// The search is given up once it has failed this many times more often than it has succeeded.
const FAILURES_MAX: i32 = 3;
const SUCCESSES_COUNTED: i32 = 16;

#[derive(Default)]
pub(crate) struct CombinationFinder {
    balance: i32,
}

pub(crate) struct Combinations {
    /// The first row of each combination, in order.
    pub(crate) firsts: UInt32Array,
    /// For each row, its position in `firsts`.
    positions: Vec<u32>,
}

impl CombinationFinder {
    pub(crate) fn has_given_up(&self) -> bool {
        self.balance <= -FAILURES_MAX
    }

    pub(crate) fn would_search(&self, rows: usize) -> bool {
        rows >= ROWS_MIN && !self.has_given_up()
    }

    /// Returns `None` unless at least half of the rows repeat another. Placeholder columns are ignored.
    pub(crate) fn find(&mut self, columns: &[ArrayRef], rows: usize) -> Option<Combinations> {
        if !self.would_search(rows) {
            return None;
        }
        let found = Combinations::of(columns, rows);
        self.balance = SUCCESSES_COUNTED.min(self.balance + if found.is_some() { 1 } else { -1 });
        found
    }
}

impl Combinations {
    fn of(columns: &[ArrayRef], rows: usize) -> Option<Self> {
        let (mut positions, mut count) = (vec![0; rows], 1);
        let count_max = (rows * SLOTS_PER_ROW_MAX).min(1 << u16::BITS);
        for column in columns.iter().filter(|column| *column.data_type() != DataType::Null) {
            count *= add_digit(&mut positions, count as u32, column, count_max / count)?;
        }
        let (mut slots, mut firsts) = (vec![UNKNOWN; count], Vec::new());
        for (row, position) in positions.iter_mut().enumerate() {
            let slot = &mut slots[*position as usize];
            if *slot == UNKNOWN {
                *slot = firsts.len() as u32;
                firsts.push(row as u32);
            }
            *position = *slot;
        }
        (firsts.len() * 2 <= rows).then(|| Self { firsts: firsts.into(), positions })
    }

    /// The decoded values of each combination.
    pub(crate) fn values(&self, columns: &[ArrayRef]) -> Vec<ArrayRef> {
        columns.iter().map(|column| decoded(&take_rows(column, &self.firsts))).collect()
    }

    /// The group of each row, given that of each combination.
    pub(crate) fn spread(mut self, groups: &[u32]) -> Vec<u32> {
        self.positions.iter_mut().for_each(|position| *position = groups[*position as usize]);
        self.positions
    }
}

/// The values of a column that may be a dictionary.
pub(crate) fn decoded(column: &ArrayRef) -> ArrayRef {
    match column.as_dictionary_opt::<UInt16Type>() {
        Some(dictionary) => take_rows(dictionary.values(), &dictionary.keys().unary(u32::from)),
        None => column.clone(),
    }
}

/// Adds each row's code times `unit` to its index. Returns the number of codes, unless it exceeds `count_max`.
fn add_digit(indexes: &mut [u32], unit: u32, column: &ArrayRef, count_max: usize) -> Option<usize> {
    if let Some(dictionary) = column.as_dictionary_opt::<UInt16Type>() {
        let count = Some(dictionary.values().len()).filter(|count| *count <= count_max)?;
        add_each(indexes, dictionary.keys().values(), move |code: u16| u32::from(code) * unit);
        return Some(count);
    }
    let words = integer_words(column)?;
    let (min, max, differences) = vectorized(
        &mut [(); 0],
        #[inline(always)]
        |_| {
            let (mut min, mut max, mut differences) = (i64::MAX, i64::MIN, 0);
            for word in words {
                (min, max) = (min.min(*word as i64), max.max(*word as i64));
                differences |= word ^ words[0];
            }
            (min, max, differences)
        },
    );
    // Dates have no time of day in their low bits.
    let shift = differences.trailing_zeros() % u64::BITS;
    let last = (max.abs_diff(min) >> shift).saturating_add(column.nulls().is_some().into());
    if last >= count_max as u64 {
        return None;
    }
    let digit = move |word: u64| (word.wrapping_sub(min as u64) >> shift) as u32 * unit;
    add_each(indexes, words, digit);
    if let Some(valid) = column.nulls() {
        (!valid.inner()).set_indices().for_each(|row| indexes[row] += last as u32 * unit - digit(words[row]));
    }
    Some(last as usize + 1)
}

fn add_each<T: Copy>(indexes: &mut [u32], values: &[T], digit: impl Fn(T) -> u32) {
    vectorized(
        indexes,
        #[inline(always)]
        move |indexes| {
            for (index, value) in indexes.iter_mut().zip(values) {
                *index += digit(*value);
            }
        },
    );
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{BinaryArray, DictionaryArray, Int64Array, UInt16Array};

    use super::*;

    #[test]
    fn combinations_reproduce_the_rows() {
        let numbers: Int64Array = (0..600).map(|row| (row % 5 > 0).then_some((row % 5 - 2) << 41)).collect();
        let texts = Arc::new(BinaryArray::from_opt_vec(vec![Some(b"a"), None, Some(b"")]));
        let texts = DictionaryArray::new(UInt16Array::from_iter_values((0..600).map(|row| row % 3)), texts);
        let columns: [ArrayRef; 2] = [Arc::new(texts), Arc::new(numbers)];
        let found = CombinationFinder::default().find(&columns, 600).unwrap();
        assert_eq!(found.firsts.len(), 15);
        for (values, column) in found.values(&columns).iter().zip(&columns) {
            assert_eq!(&take_rows(values, &found.positions.clone().into()), &decoded(column));
        }
    }

    #[test]
    fn the_search_is_given_up_for_wide_ranges() {
        let numbers: ArrayRef = Arc::new(Int64Array::from([i64::MIN, i64::MAX].repeat(300)));
        let mut finder = CombinationFinder::default();
        assert!((0..FAILURES_MAX).all(|_| finder.find(std::slice::from_ref(&numbers), 600).is_none()));
        assert!(finder.has_given_up());
    }
}
