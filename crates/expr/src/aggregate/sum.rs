//! SUM and AVG: 128-bit sums for integers and decimals, doubles for the rest.

use std::collections::HashMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Float64Array, Int64Array};
use arrow::buffer::NullBuffer;
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, UInt64Type};
use tidewater_chunk::DecimalVec;
use tidewater_types::{Decimal, EvalType, FieldType, MAX_PRECISION};

use super::{AggregateCall, AggregateFunction, AggregateMode, Aggregator};
use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::fixed_real::{as_stored_by_mysql, computed_from, rounds};

/// The most groups whose sums are accumulated on the stack.
const FEW_GROUPS: usize = 64;

/// SUM's type: integers and decimals give DECIMAL with 22 more digits, everything else DOUBLE.
pub(super) fn sum_type(arg: &FieldType) -> FieldType {
    match arg.eval_type() {
        EvalType::Int => {
            FieldType::decimal(if arg.length > 0 { (arg.length + 22).min(65) as u8 } else { 42 }, 0)
        }
        EvalType::Decimal => {
            let precision = if arg.length > 0 { (arg.length + 22).min(65) as u8 } else { 65 };
            FieldType::decimal(precision, arg.decimals.clamp(0, 30) as u8)
        }
        _ => computed_from([arg], 0),
    }
}

/// AVG's type: the argument's with `div_precision_increment` more digits after the point.
pub(super) fn avg_type(arg: &FieldType, ctx: &EvalContext) -> FieldType {
    let increment = i32::from(ctx.div_precision_increment);
    match arg.eval_type() {
        EvalType::Int => {
            let digits = if arg.length > 0 { arg.length } else { 20 };
            FieldType::decimal((digits + increment).min(65) as u8, increment.min(30) as u8)
        }
        EvalType::Decimal => {
            let scale = arg.decimals.clamp(0, 30);
            let precision = if arg.length > 0 { arg.length } else { 65 };
            FieldType::decimal((precision + increment).min(65) as u8, (scale + increment).min(30) as u8)
        }
        _ => computed_from([arg], ctx.div_precision_increment),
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
            sums: Vec::new(),
            counts: Vec::new(),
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
    sums: Vec<i128>,
    /// Rows that were not NULL.
    counts: Vec<i64>,
    /// What no longer fitted into `sums`, by group; looked up by group only.
    wide: HashMap<u32, Decimal>,
}

impl DecimalSum {
    #[inline(always)]
    fn add(&mut self, group: u32, value: i128) -> Result<(), ExprError> {
        let sum = &mut self.sums[group as usize];
        match sum.checked_add(value) {
            Some(total) => *sum = total,
            None => {
                let carried = std::mem::replace(sum, value);
                self.add_wide(group, Decimal::from_i128(carried, self.scale))?;
            }
        }
        Ok(())
    }

    #[cold]
    fn add_wide(&mut self, group: u32, value: Decimal) -> Result<(), ExprError> {
        let total = self.wide.entry(group).or_default();
        *total = total.checked_add(value).map_err(|_| too_large())?;
        Ok(())
    }

    /// Adds a column, one group per row.
    fn add_column(
        &mut self,
        array: &ArrayRef,
        group: impl Fn(usize) -> u32,
        rows: usize,
        count: bool,
    ) -> Result<(), ExprError> {
        let nulls = array.nulls();
        match array.data_type() {
            DataType::Int64 => {
                let values = array.as_primitive::<Int64Type>().values();
                for_valid_rows(nulls, rows, |row| {
                    self.add(group(row), i128::from(values[row]))?;
                    self.counts[group(row) as usize] += i64::from(count);
                    Ok(())
                })?;
            }
            DataType::UInt64 => {
                let values = array.as_primitive::<UInt64Type>().values();
                for_valid_rows(nulls, rows, |row| {
                    self.add(group(row), i128::from(values[row]))?;
                    self.counts[group(row) as usize] += i64::from(count);
                    Ok(())
                })?;
            }
            DataType::Decimal128(_, scale) if *scale as u8 == self.scale && nulls.is_none() => {
                let values = &array.as_primitive::<Decimal128Type>().values()[..rows];
                // Slices of its own keep the loop from reading the vectors' addresses again after each store.
                let (sums, counts) = (&mut self.sums[..], &mut self.counts[..]);
                let mut added = 0;
                for (row, value) in values.iter().enumerate() {
                    let group = group(row) as usize;
                    let Some(sum) = sums[group].checked_add(*value) else { break };
                    (sums[group], added) = (sum, row + 1);
                    counts[group] += i64::from(count);
                }
                for (row, value) in values.iter().enumerate().skip(added) {
                    self.add(group(row), *value)?;
                    self.counts[group(row) as usize] += i64::from(count);
                }
            }
            DataType::Decimal128(_, scale) if *scale as u8 == self.scale => {
                let values = array.as_primitive::<Decimal128Type>().values();
                for_valid_rows(nulls, rows, |row| {
                    self.add(group(row), values[row])?;
                    self.counts[group(row) as usize] += i64::from(count);
                    Ok(())
                })?;
            }
            DataType::Decimal128(_, scale) => {
                let (values, scale) = (array.as_primitive::<Decimal128Type>().values(), *scale as u8);
                for_valid_rows(nulls, rows, |row| {
                    self.add_wide(group(row), Decimal::from_i128(values[row], scale))?;
                    self.counts[group(row) as usize] += i64::from(count);
                    Ok(())
                })?;
            }
            DataType::Decimal256(_, scale) => {
                let (values, scale) = (array.as_primitive::<Decimal256Type>().values(), *scale as u8);
                for_valid_rows(nulls, rows, |row| {
                    let value = Decimal::from_i256(values[row], scale).ok_or_else(too_large)?;
                    self.add_wide(group(row), value)?;
                    self.counts[group(row) as usize] += i64::from(count);
                    Ok(())
                })?;
            }
            _ => return Err(ExprError::Malformed { what: "argument of SUM" }),
        }
        Ok(())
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
                totals[..self.sums.len()].iter().map(|banks| banks.iter().sum::<u64>()).enumerate()
            {
                self.add(group as u32, (total >> COUNT_BITS).into())?;
                self.counts[group] += (total % (1 << COUNT_BITS)) as i64;
            }
            added += values.len();
        }
        Ok(added)
    }

    /// A whole column into one group: sums without a group look-up.
    fn add_all(&mut self, array: &ArrayRef, rows: usize) -> Result<bool, ExprError> {
        let total = match array.data_type() {
            DataType::Int64 if array.null_count() == 0 => {
                array.as_primitive::<Int64Type>().values().iter().map(|v| i128::from(*v)).sum::<i128>()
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
        self.counts[0] += rows as i64;
        Ok(true)
    }

    fn total(&self, group: usize) -> Result<Decimal, ExprError> {
        let narrow = Decimal::from_i128(self.sums[group], self.scale);
        match self.wide.get(&(group as u32)) {
            Some(wide) => wide.checked_add(narrow).map_err(|_| too_large()),
            None => Ok(narrow),
        }
    }

    /// The average at the result's scale, rounded away from zero at a half, if 64 bits suffice to compute it.
    fn small_average(&self, group: usize) -> Option<i64> {
        let factor = 10_i64.checked_pow(self.result_scale.checked_sub(self.scale)?.into())?;
        let sum =
            i64::try_from(self.sums[group]).ok().filter(|_| self.wide.is_empty())?.checked_mul(factor)?;
        sum.checked_add(self.counts[group] / 2 * sum.signum())?.checked_div(self.counts[group])
    }

    fn sums_column(&self) -> Result<ArrayRef, ExprError> {
        let mut values = DecimalVec::new(self.scale, self.sums.len());
        for group in 0..self.sums.len() {
            if self.wide.is_empty() {
                values.push_i128(self.sums[group]);
            } else {
                values.push(self.total(group)?);
            }
        }
        Ok(values.finish(seen(&self.counts)))
    }
}

#[inline(always)]
fn for_valid_rows(
    nulls: Option<&NullBuffer>,
    rows: usize,
    visit: impl FnMut(usize) -> Result<(), ExprError>,
) -> Result<(), ExprError> {
    match nulls {
        Some(nulls) => nulls.valid_indices().take_while(|row| *row < rows).try_for_each(visit),
        None => (0..rows).try_for_each(visit),
    }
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
            add_counts(&mut self.counts, &args[0], group_ids);
            return self.add_column(&args[1], |row| group_ids[row], rows, false);
        }
        let values = &args[0];
        let is_small =
            self.is_small && self.sums.len() <= FEW_GROUPS.min(rows / 8) && values.null_count() == 0;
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
        self.add_column(&values, |row| group_ids[row], rows - added, true)
    }

    fn update_all(&mut self, args: &[ArrayRef], rows: usize) -> Result<(), ExprError> {
        self.resize(1);
        if !(self.merges && self.average) && self.add_all(&args[0], rows)? {
            return Ok(());
        }
        self.update(args, &vec![0; rows], 1)
    }

    fn resize(&mut self, groups: usize) {
        if self.sums.len() < groups {
            self.sums.resize(groups, 0);
            self.counts.resize(groups, 0);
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
        let mut values = DecimalVec::new(self.result_scale, self.sums.len());
        for group in 0..self.sums.len() {
            if self.average
                && let Some(average) = self.small_average(group)
            {
                values.push_i128(average.into());
                continue;
            }
            let total = self.total(group)?;
            let count = self.counts[group];
            values.push(match (self.average, count) {
                (true, 0) => Decimal::ZERO,
                (true, _) => total
                    .checked_div_to(Decimal::from_i64(count), self.result_scale)
                    .map_err(|_| too_large())?,
                (false, _) => total.rescale(MAX_PRECISION, self.result_scale).map_err(|_| too_large())?,
            });
        }
        Ok(values.finish(seen(&self.counts)))
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        let sums = self.sums_column()?;
        if !self.average {
            return Ok(vec![sums]);
        }
        Ok(vec![Arc::new(Int64Array::from(std::mem::take(&mut self.counts))), sums])
    }

    fn memory_size(&self) -> usize {
        self.sums.capacity() * 16 + self.counts.capacity() * 8 + self.wide.len() * 64
    }
}

fn add_counts(counts: &mut [i64], partial: &ArrayRef, group_ids: &[u32]) {
    let partial = partial.as_primitive::<Int64Type>();
    for (row, group) in group_ids.iter().enumerate() {
        if partial.is_valid(row) {
            counts[*group as usize] += partial.value(row);
        }
    }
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
        for (row, group) in group_ids.iter().enumerate().filter(|(row, _)| values.is_valid(*row)) {
            let value = values.value(row);
            self.sums[*group as usize] += self.unit.map_or(value, |unit| as_stored_by_mysql(value, unit));
            self.counts[*group as usize] += i64::from(!merging);
        }
        if merging {
            add_counts(&mut self.counts, &args[0], group_ids);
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
        Ok(Arc::new(Float64Array::new(values.into(), nulls)))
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
