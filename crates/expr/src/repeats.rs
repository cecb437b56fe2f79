//! Finds the rows of a chunk that repeat earlier arguments, so that a pure row-at-a-time function runs once for them.

use std::hash::BuildHasher;

use arrow::array::{Array, ArrayRef, AsArray, BinaryArray, UInt32Array};
use arrow::buffer::Buffer;
use foldhash::fast::FixedState;
use tidewater_chunk::{longest_text, take_array};

use crate::pieces::check_column;
use crate::value::Value;

/// The search ends after this many rows unless an eighth of them were repeats.
const SAMPLE_ROWS: usize = 128;
const SLOTS: usize = 4096;

pub(crate) struct Repeats {
    /// The rows to evaluate. A collision may leave equal ones among them.
    firsts: UInt32Array,
    /// For each row, its position in `firsts`.
    positions: UInt32Array,
}

enum RawValues<'a> {
    Fixed(Buffer, usize),
    Strings(&'a BinaryArray),
}

impl Repeats {
    /// Returns `None` if too few rows repeat.
    pub(crate) fn find(args: &[Value], rows: usize) -> Option<Self> {
        if rows < 2 * SAMPLE_ROWS {
            return None;
        }
        let mut columns = Vec::new();
        for arg in args {
            match arg {
                Value::Array(array) => columns.push((RawValues::of(array)?, array.nulls())),
                Value::Boolean(_) => return None,
                Value::Constant(_) => {}
            }
        }
        let (mut slots, mut firsts, mut positions) =
            (vec![u32::MAX; SLOTS], Vec::new(), Vec::with_capacity(rows));
        let state = FixedState::default();
        for row in 0..rows {
            if row == SAMPLE_ROWS && firsts.len() > SAMPLE_ROWS / 8 * 7 {
                return None;
            }
            let hash = columns
                .iter()
                .fold(0_u64, |hash, (values, _)| hash.rotate_left(21) ^ state.hash_one(values.get(row)));
            let slot = &mut slots[hash as usize % SLOTS];
            let is_repeat = firsts.get(*slot as usize).is_some_and(|first: &u32| {
                let first = *first as usize;
                columns.iter().all(|(values, nulls)| {
                    values.get(first) == values.get(row)
                        && nulls.is_none_or(|nulls| nulls.is_null(first) == nulls.is_null(row))
                })
            });
            if !is_repeat {
                *slot = firsts.len() as u32;
                firsts.push(row as u32);
            }
            positions.push(*slot);
        }
        Some(Self { firsts: firsts.into(), positions: positions.into() })
    }

    /// The arguments without the repeats, and their number of rows.
    pub(crate) fn remove(&self, args: &[Value]) -> (Vec<Value>, usize) {
        let reduced = |arg: &Value| match arg {
            Value::Array(array) => Value::Array(take_array(array, &self.firsts)),
            constant => constant.clone(),
        };
        (args.iter().map(reduced).collect(), self.firsts.len())
    }

    /// Spreads the results over all rows, unless they might exceed the size of a column.
    pub(crate) fn restore(&self, results: &ArrayRef) -> Option<Value> {
        let bytes_max = results.as_binary_opt().map_or(0, longest_text) * self.positions.len();
        check_column(bytes_max, self.positions.len())
            .ok()
            .map(|()| Value::Array(take_array(results, &self.positions)))
    }
}

impl<'a> RawValues<'a> {
    fn of(array: &'a ArrayRef) -> Option<Self> {
        let Some(width) = array.data_type().primitive_width() else {
            return array.as_binary_opt().map(Self::Strings);
        };
        let data = array.to_data();
        Some(Self::Fixed(data.buffers()[0].slice(data.offset() * width), width))
    }

    #[inline]
    fn get(&self, row: usize) -> &[u8] {
        match self {
            Self::Fixed(bytes, width) => &bytes[row * width..][..*width],
            Self::Strings(strings) => strings.value(row),
        }
    }
}

#[cfg(test)]
mod tests {
    use tidewater_chunk::{ChunkBuilder, datum_at};
    use tidewater_types::{Datum, FieldType};

    use crate::{EvalContext, Expr, build_function};

    #[test]
    fn repeated_arguments_give_the_results_and_warnings_of_single_rows() {
        let types = [FieldType::varchar(9), FieldType::int()];
        let mut rows = ChunkBuilder::new(&types, 600);
        for row in 0..600 {
            let text = [Datum::Null, "".into(), "a".into(), "A".into(), "abc".into()][row % 5].clone();
            rows.push_row(&[text, if row % 7 == 0 { Datum::Null } else { Datum::Int(row as i64 % 3) }]);
        }
        let rows = rows.finish().slice(3, 590);
        for max_allowed_packet in [4, 100] {
            let [whole, single] =
                [(); 2].map(|()| EvalContext { max_allowed_packet, ..EvalContext::default() });
            let args = (0..2).map(|at| Expr::column(at, types[at].clone(), "c")).collect();
            let call = build_function("repeat", args, &whole).unwrap();
            let results = call.eval(&whole, &rows).unwrap();
            for row in 0..rows.num_rows() {
                let expected = call.eval_row(&single, &rows.row(row, &types), &types).unwrap();
                assert_eq!(datum_at(&results, row, call.field_type_ref()), expected);
            }
            assert_eq!(whole.warnings.count(), single.warnings.count());
        }
    }
}
