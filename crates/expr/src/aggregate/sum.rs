//! SUM and AVG: exact sums for integers and decimals, doubles for the rest.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Decimal128Array, Float64Array, Int64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, UInt64Type};
use tidewater_chunk::{DECIMAL128_DIGITS, DecimalVec, mask_of, vectorized};
use tidewater_types::{Decimal, DecimalError, EvalType, FieldType, MAX_PRECISION};

use super::{AggregateCall, AggregateFunction, AggregateMode, Aggregator};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::fixed_real::{as_stored_by_mysql, computed_from, rounds};
use crate::functions::{LastDigit, divide};
use crate::hidden_digits::is_full_average;
use crate::result_type::digits;

/// The most groups whose sums are accumulated on the stack.
const FEW_GROUPS: usize = 64;

/// SUM's type: integers and decimals give DECIMAL with 22 more digits, everything else DOUBLE.
pub(super) fn sum_type(arg: &FieldType) -> FieldType {
    match arg.eval_type() {
        EvalType::Int => FieldType::decimal((digits(arg) + 22).min(65) as u8, 0),
        EvalType::Decimal => {
            let precision = if arg.length > 0 { (arg.length + 22).min(65) as u8 } else { 65 };
            FieldType::decimal(precision, arg.decimals.clamp(0, 30) as u8)
        }
        _ => computed_from([arg], 0),
    }
}

/// AVG's type: the argument's with `div_precision_increment` more digits after the point.
pub(super) fn avg_type(arg: &FieldType, ctx: &EvalContext) -> FieldType {
    let increment = i32::from(ctx.div_precision_increment());
    match arg.eval_type() {
        EvalType::Int => FieldType::decimal((digits(arg) + increment).min(65) as u8, increment.min(30) as u8),
        EvalType::Decimal => {
            let scale = arg.decimals.clamp(0, 30);
            let precision = if arg.length > 0 { arg.length } else { 65 };
            FieldType::decimal((precision + increment).min(65) as u8, (scale + increment).min(30) as u8)
        }
        _ => computed_from([arg], ctx.div_precision_increment()),
    }
}

pub(super) fn aggregator(call: &AggregateCall, _ctx: &EvalContext) -> Box<dyn Aggregator> {
    let average = call.function == AggregateFunction::Avg;
    let merges = call.mode == AggregateMode::Final;
    let result_scale = call.field_type.decimals.clamp(0, 30) as u8;
    if call.field_type.eval_type() == EvalType::Decimal {
        let arg = call.args.last().map_or(&call.field_type, |arg| arg.field_type_ref());
        let scale = if arg.eval_type() == EvalType::Decimal { arg.decimals.clamp(0, 30) as u8 } else { 0 };
        Box::new(DecimalSum {
            scale,
            result_scale,
            average,
            merges,
            is_small: true,
            states: Vec::new(),
            carries: Vec::new(),
            wide: HashMap::new(),
        })
    } else {
        let column = call.args.last().filter(|arg| matches!(arg, Expr::Column(_))).map(Expr::field_type_ref);
        let unit = column.filter(|own| rounds(own)).map(|own| 10_f64.powi(own.decimals));
        Box::new(DoubleSum { unit, average, merges, sums: Vec::new(), counts: Vec::new() })
    }
}

/// Sums of exact numbers, as integers of the argument's scale.
struct DecimalSum {
    scale: u8,
    result_scale: u8,
    average: bool,
    merges: bool,
    /// No value has been negative or too large for [`Self::add_small`].
    is_small: bool,
    states: Vec<State>,
    /// What did not fit into `states`, up to the last group that has any.
    carries: Vec<i128>,
    /// What did not fit into `carries`; looked up by group only.
    wide: HashMap<u32, Decimal>,
}

/// Within one cache line, since with many groups each line that a row touches is a miss.
#[derive(Clone, Copy, Default)]
struct State {
    sum: i64,
    /// Rows that were not NULL.
    count: i64,
}

impl State {
    #[inline(always)]
    fn try_add(&mut self, value: i128) -> bool {
        let sum = i64::try_from(value).ok().and_then(|value| self.sum.checked_add(value));
        sum.map(|sum| self.sum = sum).is_some()
    }
}

impl DecimalSum {
    fn add(&mut self, group: u32, value: i128) -> Result<(), ExprError> {
        if self.states[group as usize].try_add(value) {
            return Ok(());
        }
        if self.carries.len() <= group as usize {
            self.carries.resize(group as usize + 1, 0);
        }
        let carry = &mut self.carries[group as usize];
        match carry.checked_add(value) {
            Some(total) => *carry = total,
            None => {
                let carried = std::mem::replace(carry, value);
                self.add_wide(group, Decimal::from_i128(carried, self.scale))?;
            }
        }
        Ok(())
    }

    #[cold]
    fn add_wide(&mut self, group: u32, value: Decimal) -> Result<(), ExprError> {
        let total = self.wide.entry(group).or_default();
        *total = exact_sum(*total, value, self.scale)?;
        Ok(())
    }

    /// Adds a column, one group per row. Each value increases the count of its group by `count`.
    fn add_column(&mut self, array: &ArrayRef, group_ids: &[u32], count: i64) -> Result<(), ExprError> {
        let nulls = array.nulls();
        let value: &dyn Fn(usize) -> Option<Decimal> = match *array.data_type() {
            DataType::Int64 => {
                return self.add_values(array.as_primitive::<Int64Type>().values(), nulls, group_ids, count);
            }
            DataType::UInt64 => {
                return self.add_values(array.as_primitive::<UInt64Type>().values(), nulls, group_ids, count);
            }
            DataType::Decimal128(_, scale) if scale as u8 == self.scale => {
                return self.add_values(
                    array.as_primitive::<Decimal128Type>().values(),
                    nulls,
                    group_ids,
                    count,
                );
            }
            DataType::Decimal128(_, scale) => &move |row| {
                Some(Decimal::from_i128(array.as_primitive::<Decimal128Type>().value(row), scale as u8))
            },
            DataType::Decimal256(_, scale) => {
                &move |row| Decimal::from_i256(array.as_primitive::<Decimal256Type>().value(row), scale as u8)
            }
            _ => return Err(ExprError::Malformed { what: "argument of SUM" }),
        };
        for (row, group) in group_ids.iter().enumerate().filter(|(row, _)| array.is_valid(*row)) {
            self.add_wide(*group, value(row).ok_or_else(too_large)?)?;
            self.states[*group as usize].count += count;
        }
        Ok(())
    }

    fn add_values<T: Copy + Into<i128>>(
        &mut self,
        values: &[T],
        nulls: Option<&NullBuffer>,
        group_ids: &[u32],
        count: i64,
    ) -> Result<(), ExprError> {
        let (states, values, mut large) = (&mut self.states[..], &values[..group_ids.len()], Vec::new());
        for_valid_rows(
            nulls,
            group_ids.len(),
            #[inline(always)]
            |row| {
                let state = &mut states[group_ids[row] as usize];
                state.count += count;
                if !state.try_add(values[row].into()) {
                    large.push(row);
                }
            },
        );
        large.into_iter().try_for_each(|row| self.add(group_ids[row], values[row].into()))
    }

    /// Adds the leading blocks of a column whose values are small, for few groups. Returns the number of rows added.
    ///
    /// Within a block, a group's sum and count share one word, so that a row costs a single addition to memory.
    fn add_small<T: Copy + Into<i128>>(
        &mut self,
        values: &[T],
        group_ids: &[u32],
    ) -> Result<usize, ExprError> {
        // Consecutive rows of a group add to different words, so that none waits for the previous store.
        const BANKS: usize = 4;
        const BLOCK_ROWS: usize = 1024;
        const COUNT_BITS: u32 = BLOCK_ROWS.ilog2() + 1;
        const VALUE_BITS: u32 = u64::BITS - 2 * COUNT_BITS;
        let mut added = 0;
        for (values, group_ids) in values.chunks(BLOCK_ROWS).zip(group_ids.chunks(BLOCK_ROWS)) {
            let (mut totals, mut bits) = ([[0_u64; BANKS]; FEW_GROUPS], 0_i128);
            let mut add = |values: &[T], group_ids: &[u32]| {
                for (bank, (value, group)) in values.iter().zip(group_ids).enumerate() {
                    let (value, total): (i128, _) =
                        ((*value).into(), &mut totals[*group as usize % FEW_GROUPS][bank]);
                    bits |= value;
                    *total = total.wrapping_add((value as u64) << COUNT_BITS | 1);
                }
            };
            let ((whole, rest), (whole_ids, rest_ids)) =
                (values.as_chunks::<BANKS>(), group_ids.as_chunks::<BANKS>());
            whole.iter().zip(whole_ids).for_each(|(values, group_ids)| add(values, group_ids));
            add(rest, rest_ids);
            if bits >> VALUE_BITS != 0 {
                self.is_small = false;
                break;
            }
            for (group, total) in
                totals[..self.states.len()].iter().map(|banks| banks.iter().sum::<u64>()).enumerate()
            {
                self.add(group as u32, (total >> COUNT_BITS).into())?;
                self.states[group].count += (total % (1 << COUNT_BITS)) as i64;
            }
            added += values.len();
        }
        Ok(added)
    }

    /// A whole column into one group: sums without a group look-up.
    fn add_all(&mut self, array: &ArrayRef, rows: usize) -> Result<bool, ExprError> {
        let total = match array.data_type() {
            DataType::Int64 if array.null_count() == 0 => {
                array.as_primitive::<Int64Type>().values().chunks(1 << 30).map(sum_of_halves).sum()
            }
            DataType::Decimal128(_, scale) if *scale as u8 == self.scale && array.null_count() == 0 => {
                let values = array.as_primitive::<Decimal128Type>().values();
                // Values of 64 bits cannot overflow 128.
                let add = |(sum, is_wide): (i128, bool), value: &i128| {
                    (sum.wrapping_add(*value), is_wide | (i128::from(*value as i64) != *value))
                };
                let (sum, false) = values.iter().fold((0, false), add) else { return Ok(false) };
                sum
            }
            _ => return Ok(false),
        };
        self.add(0, total)?;
        self.states[0].count += rows as i64;
        Ok(true)
    }

    /// The sum, if 128 bits suffice.
    #[inline]
    fn narrow_total(&self, group: usize) -> Option<i128> {
        let carry = self.carries.get(group).copied().unwrap_or(0);
        carry.checked_add(self.states[group].sum.into()).filter(|_| self.wide.is_empty())
    }

    fn total(&self, group: usize) -> Result<Decimal, ExprError> {
        let decimal = |value| Decimal::from_i128(value, self.scale);
        let others = [self.carries.get(group).copied().map(decimal), self.wide.get(&(group as u32)).copied()];
        let sum = decimal(self.states[group].sum.into());
        others.into_iter().flatten().try_fold(sum, |sum, other| exact_sum(sum, other, self.scale))
    }

    fn nulls(&self) -> Option<NullBuffer> {
        Some(NullBuffer::new(mask_of(&self.states, |state| state.count > 0)))
            .filter(|nulls| nulls.null_count() > 0)
    }

    /// The average at the result's scale, if 64 bits suffice to compute it.
    #[inline]
    fn small_average(&self, group: usize, factor: i64) -> Option<i64> {
        let (sum, count) =
            (i64::try_from(self.narrow_total(group)?).ok()?.checked_mul(factor)?, self.states[group].count);
        let half = if is_full_average(self.result_scale) { 0 } else { count / 2 * sum.signum() };
        sum.checked_add(half)?.checked_div(count)
    }

    fn wide_average(&self, total: Decimal, count: i64) -> Result<Decimal, DecimalError> {
        let last = if is_full_average(self.result_scale) { LastDigit::Truncated } else { LastDigit::Rounded };
        divide(total, Decimal::from_i64(count), self.result_scale, last)
    }

    fn sums_column(&self) -> Result<ArrayRef, ExprError> {
        if self.carries.is_empty() && self.wide.is_empty() {
            let sums = Decimal128Array::new(
                self.states.iter().map(|state| i128::from(state.sum)).collect(),
                self.nulls(),
            );
            return Ok(Arc::new(
                sums.with_data_type(DataType::Decimal128(DECIMAL128_DIGITS, self.scale as i8)),
            ));
        }
        let mut values = DecimalVec::new(self.scale, self.states.len());
        for group in 0..self.states.len() {
            match self.narrow_total(group) {
                Some(sum) => values.push_i128(sum),
                None => values.push(self.total(group)?),
            }
        }
        Ok(values.finish(self.nulls()))
    }
}

#[inline(always)]
fn for_valid_rows(nulls: Option<&NullBuffer>, rows: usize, mut visit: impl FnMut(usize)) {
    match nulls {
        Some(nulls) => {
            for row in nulls.inner().slice(0, rows).set_indices() {
                visit(row);
            }
        }
        None => {
            for row in 0..rows {
                visit(row);
            }
        }
    }
}

/// Summing the 32-bit halves separately needs no carry, so the loop is vectorized.
fn sum_of_halves(values: &[i64]) -> i128 {
    vectorized(
        &mut [(); 0],
        #[inline(always)]
        |_| {
            let (mut high, mut low) = (0, 0);
            for value in values {
                (high, low) = (high + (value >> 32), low + i64::from(*value as u32));
            }
            (i128::from(high) << 32) + i128::from(low)
        },
    )
}

/// Beyond 65 digits, addition gives up decimal places. A column with `scale` could hold such a sum only by clamping it.
fn exact_sum(left: Decimal, right: Decimal, scale: u8) -> Result<Decimal, ExprError> {
    let needed = scale.min(left.scale().max(right.scale()));
    left.checked_add(right).ok().filter(|sum| sum.scale() >= needed).ok_or_else(too_large)
}

fn too_large() -> ExprError {
    ExprError::OutOfRange { type_name: "DECIMAL", expression: "sum".to_owned() }
}

/// Groups without a value are NULL.
fn seen(counts: &[i64]) -> Option<NullBuffer> {
    if counts.iter().all(|count| *count > 0) {
        None
    } else {
        Some(counts.iter().map(|count| *count > 0).collect())
    }
}

impl Aggregator for DecimalSum {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.resize(groups);
        let rows = group_ids.len();
        if self.merges && self.average {
            for_each_count(&args[0], group_ids, |group, count| self.states[group].count += count);
            return self.add_column(&args[1], group_ids, 0);
        }
        let values = &args[0];
        let is_small =
            self.is_small && self.states.len() <= FEW_GROUPS.min(rows / 8) && values.null_count() == 0;
        let added = match values.data_type() {
            DataType::Int64 if is_small => {
                self.add_small(&values.as_primitive::<Int64Type>().values()[..rows], group_ids)?
            }
            DataType::Decimal128(_, scale) if is_small && *scale as u8 == self.scale => {
                self.add_small(&values.as_primitive::<Decimal128Type>().values()[..rows], group_ids)?
            }
            _ => 0,
        };
        if added == rows {
            return Ok(());
        }
        let (values, group_ids) = (values.slice(added, rows - added), &group_ids[added..]);
        self.add_column(&values, group_ids, 1)
    }

    fn update_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<(), ExprError> {
        self.resize(1);
        if !(self.merges && self.average) && self.add_all(&args[0], rows)? {
            return Ok(());
        }
        self.update(args, &vec![0; rows], 1)
    }

    fn resize(&mut self, groups: usize) {
        if self.states.len() < groups {
            self.states.resize(groups, State::default());
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        if !self.average {
            let result = self.sums_column()?;
            let same = match result.data_type() {
                DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => {
                    *scale as u8 == self.result_scale
                }
                _ => true,
            };
            if same {
                return Ok(result);
            }
        }
        let factor =
            self.result_scale.checked_sub(self.scale).and_then(|digits| 10_i64.checked_pow(digits.into()));
        let mut values = DecimalVec::new(self.result_scale, self.states.len());
        for group in 0..self.states.len() {
            if self.average
                && let Some(average) = factor.and_then(|factor| self.small_average(group, factor))
            {
                values.push_i128(average.into());
                continue;
            }
            let total = self.total(group)?;
            let count = self.states[group].count;
            values.push(match (self.average, count) {
                (true, 0) => Decimal::ZERO,
                (true, _) => self.wide_average(total, count).map_err(|_| too_large())?,
                (false, _) => total.rescale(MAX_PRECISION, self.result_scale).map_err(|_| too_large())?,
            });
        }
        Ok(values.finish(self.nulls()))
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        let sums = self.sums_column()?;
        if !self.average {
            return Ok(vec![sums]);
        }
        Ok(vec![Arc::new(Int64Array::from_iter_values(self.states.iter().map(|state| state.count))), sums])
    }

    fn memory_size(&self) -> usize {
        (self.states.capacity() + self.carries.capacity()) * 16 + self.wide.len() * 64
    }
}

fn for_each_count(partial: &ArrayRef, group_ids: &[u32], mut add: impl FnMut(usize, i64)) {
    let counts = &partial.as_primitive::<Int64Type>().values()[..];
    for_valid_rows(partial.nulls(), group_ids.len(), |row| add(group_ids[row] as usize, counts[row]));
}

/// Sums of doubles.
struct DoubleSum {
    /// 10^D if the argument is a DOUBLE(M,D) column.
    unit: Option<f64>,
    average: bool,
    merges: bool,
    sums: Vec<f64>,
    counts: Vec<i64>,
}

impl Aggregator for DoubleSum {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.resize(groups);
        let merging = self.merges && self.average;
        let array = if merging { &args[1] } else { &args[0] };
        let Some(values) = array.as_primitive_opt::<Float64Type>() else { return Ok(()) };
        let (sums, counts, values, unit) =
            (&mut self.sums[..], &mut self.counts[..], &values.values()[..], self.unit);
        for_valid_rows(
            array.nulls(),
            group_ids.len(),
            #[inline(always)]
            |row| {
                let (group, value) = (group_ids[row] as usize, values[row]);
                sums[group] += unit.map_or(value, |unit| as_stored_by_mysql(value, unit));
                counts[group] += i64::from(!merging);
            },
        );
        if merging {
            for_each_count(&args[0], group_ids, |group, count| self.counts[group] += count);
        }
        Ok(())
    }

    fn resize(&mut self, groups: usize) {
        if self.sums.len() < groups {
            self.sums.resize(groups, 0.0);
            self.counts.resize(groups, 0);
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        let nulls = seen(&self.counts);
        let sums = std::mem::take(&mut self.sums);
        let counts = std::mem::take(&mut self.counts);
        let average = self.average;
        let values: Vec<f64> = sums
            .into_iter()
            .zip(counts)
            .map(|(sum, count)| if average { sum / count.max(1) as f64 } else { sum })
            .collect();
        let function = if average { AggregateFunction::Avg } else { AggregateFunction::Sum };
        super::finite(Float64Array::new(values.into(), nulls), function)
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        let nulls = seen(&self.counts);
        let sums: ArrayRef = Arc::new(Float64Array::new(std::mem::take(&mut self.sums).into(), nulls));
        if !self.average {
            return Ok(vec![sums]);
        }
        Ok(vec![Arc::new(Int64Array::from(std::mem::take(&mut self.counts))), sums])
    }

    fn memory_size(&self) -> usize {
        (self.sums.capacity() + self.counts.capacity()) * 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_beyond_64_bits_are_exact() {
        let values = [i64::MAX, i64::MIN, i64::MAX, i64::MIN, -5, 7, i64::MAX];
        let (ctx, column) =
            (EvalContext::default(), [Arc::new(Int64Array::from(values.to_vec())) as ArrayRef]);
        let call = AggregateCall::new(
            AggregateFunction::Sum,
            vec![Expr::column(0, FieldType::int(), "c")],
            false,
            &ctx,
        );
        let mut sums = aggregator(&call.unwrap(), &ctx);
        sums.update_all(&column, values.len()).unwrap();
        sums.update(&column, &[1, 2, 1, 2, 1, 2, 1], 4).unwrap();
        let (high, low) = (3 * i128::from(i64::MAX) - 5, 2 * i128::from(i64::MIN) + 7);
        assert!(sums.finish().unwrap().as_primitive::<Decimal128Type>().iter().eq([
            Some(high + low),
            Some(high),
            Some(low),
            None
        ]));
    }
}
