//! Which partitions conditions leave.
//!
//! What conditions say of the columns that assign rows is derived as for an index on them, and compared with the
//! partitions' bounds in key form. Where an expression assigns rows, its columns must have single values; or it rises
//! with its one column, as `YEAR(d)` does, so that the ends of a range of the column are the ends of a range of the
//! expression. A condition on the expression itself counts as one on a column.

use tidewater_catalog::PartitionMap;
use tidewater_expr::{ColumnRef, EvalContext, Expr};
use tidewater_stats::KeyRange;
use tidewater_types::internal::{Passes, passes};
use tidewater_types::{Datum, Decimal, Duration, FieldType, Time, TypeCode};

use crate::ranges::repeated_hour::add_other_passes;
use crate::ranges::{RangeColumn, derive};

/// Stands for the value of the expression that assigns rows.
const VALUE_COLUMN: u64 = u64::MAX;
/// More single values than this are not looked at one by one.
const POINTS_MAX: usize = 4096;

/// Looks which partitions conditions leave.
#[derive(Clone, Debug)]
pub struct Pruner {
    /// What assigns rows, over the source's columns.
    values: Vec<Expr>,
    /// The columns in there, each once.
    columns: Vec<RangeColumn>,
    conditions: Vec<Expr>,
    /// The same with [`VALUE_COLUMN`] in the place of the one expression.
    value_conditions: Vec<Expr>,
}

impl Pruner {
    /// `values` are over the columns that `conditions` name. `None` if these say nothing of partitions.
    pub fn new(values: Vec<Expr>, conditions: &[Expr]) -> Option<Pruner> {
        let mut columns: Vec<RangeColumn> = Vec::new();
        for value in &values {
            value.columns(&mut |column| {
                if !columns.iter().any(|own| own.unique_id == column.unique_id) {
                    let field_type = column.field_type.clone();
                    columns.push(RangeColumn { unique_id: column.unique_id, field_type, length: -1 });
                }
            });
        }
        let concerns = |condition: &&Expr| {
            let is_own = |read: &ColumnRef| columns.iter().any(|column| column.unique_id == read.unique_id);
            condition.contains(&|expr| matches!(expr, Expr::Column(read) if is_own(read)))
        };
        let conditions: Vec<Expr> = conditions.iter().filter(concerns).cloned().collect();
        if conditions.is_empty() || columns.is_empty() {
            return None;
        }
        let value_conditions = match values.as_slice() {
            [value @ Expr::Function(_)] => on_value(&conditions, value),
            _ => Vec::new(),
        };
        Some(Pruner { values, columns, conditions, value_conditions })
    }

    /// The conditions that count.
    pub fn conditions(&self) -> &[Expr] {
        &self.conditions
    }

    /// The same for EXPLAIN.
    pub(crate) fn conditions_text(&self) -> String {
        self.conditions.iter().map(Expr::to_string).collect::<Vec<_>>().join(", ")
    }

    /// For each partition, whether it may hold rows that fulfil the conditions.
    pub fn marks(&self, map: &PartitionMap, ctx: &EvalContext) -> Vec<bool> {
        let mut marks = self.by_columns(map, ctx);
        if let ([field_type], false) = (map.types(), self.value_conditions.is_empty()) {
            let column = RangeColumn { unique_id: VALUE_COLUMN, field_type: field_type.clone(), length: -1 };
            let ranges = derive(&[column], &self.value_conditions, ctx).ranges;
            let by_value = mark_ranges(map, &ranges, ctx);
            marks.iter_mut().zip(by_value).for_each(|(mark, other)| *mark &= other);
        }
        marks
    }

    fn by_columns(&self, map: &PartitionMap, ctx: &EvalContext) -> Vec<bool> {
        let all = || vec![true; map.count()];
        let mut ranges = derive(&self.columns, &self.conditions, ctx).ranges;
        add_other_passes(&mut ranges, &self.columns, &self.conditions, None, ctx);
        if self.values.iter().all(|value| matches!(value, Expr::Column(_))) {
            return mark_ranges(map, &ranges, ctx);
        }
        let width = self.columns.len();
        if ranges.len() <= POINTS_MAX
            && ranges.iter().all(|range| range.is_point() && range.low.len() == width)
        {
            let mut marks = vec![false; map.count()];
            for range in &ranges {
                let values = self.values.iter().map(|value| self.evaluate(value, &range.low, ctx));
                let Some(values) = values.collect::<Option<Vec<_>>>() else { return all() };
                if let Some(position) = map.locate(&values, ctx.time_zone()) {
                    marks[position] = true;
                }
            }
            return marks;
        }
        let ([value], [column]) = (self.values.as_slice(), self.columns.as_slice()) else { return all() };
        let Some(rise) = rise_of(value) else { return all() };
        let mut ranges: Vec<KeyRange> =
            ranges.iter().map(|range| self.range_of_value(value, column, range, ctx)).collect();
        if rise == Rise::WithGaps {
            // Dates that are none have no day: their rows are where those without a date are.
            ranges.push(KeyRange::point(vec![Datum::Null]));
        }
        mark_ranges(map, &ranges, ctx)
    }

    /// The values of a rising expression for a range of its column.
    fn range_of_value(
        &self,
        value: &Expr,
        column: &RangeColumn,
        range: &KeyRange,
        ctx: &EvalContext,
    ) -> KeyRange {
        let at =
            |bound: &Datum| self.evaluate(value, std::slice::from_ref(bound), ctx).filter(|v| !v.is_null());
        let (low, low_inclusive) = match range.low.first() {
            None => (Vec::new(), true),
            Some(Datum::Null) => (vec![Datum::Null], range.low_inclusive),
            Some(bound) => at(&widest(bound, column, ctx, |passes| passes.first))
                .map_or((vec![Datum::Null], false), |value| (vec![value], true)),
        };
        let high = match range.high.first() {
            None => Vec::new(),
            Some(Datum::Null) => vec![Datum::Null],
            Some(bound) => {
                let last =
                    if range.high_inclusive { bound.clone() } else { before(bound, &column.field_type) };
                let last = widest(&last, column, ctx, |passes| passes.second);
                // UNIX_TIMESTAMP falls back to 0 for a time that is invalid or beyond its range.
                let falls = value.contains(&|part| {
                    part.as_call("unix_timestamp").is_some()
                        && !self
                            .evaluate(part, std::slice::from_ref(&last), ctx)
                            .is_some_and(|own| is_positive(&own))
                });
                at(&last).filter(|_| !falls).into_iter().collect()
            }
        };
        KeyRange { low, low_inclusive, high, high_inclusive: true }
    }

    fn evaluate(&self, value: &Expr, columns: &[Datum], ctx: &EvalContext) -> Option<Datum> {
        let bound = value.clone().map_columns(&mut |column| {
            let position = self.columns.iter().position(|own| own.unique_id == column.unique_id);
            match position.and_then(|position| columns.get(position)) {
                Some(value) => Expr::Literal { value: value.clone(), field_type: column.field_type },
                None => Expr::Column(column),
            }
        });
        bound.eval_datum(ctx).ok()
    }
}

fn mark_ranges(map: &PartitionMap, ranges: &[KeyRange], ctx: &EvalContext) -> Vec<bool> {
    let mut marks = vec![false; map.count()];
    for range in ranges {
        if range.is_point() && range.low.len() == map.types().len() {
            if let Some(position) = map.locate(&range.low, ctx.time_zone()) {
                marks[position] = true;
            }
        } else if let Some(values) = few_integers(range, map) {
            for value in values {
                marks.iter_mut().enumerate().for_each(|(position, mark)| {
                    *mark |= map.locate(&[Datum::Int(value)], ctx.time_zone()) == Some(position);
                });
            }
        } else {
            match range.encode(map.types()) {
                Ok((start, end)) => map.mark(&start, end.as_deref(), &mut marks),
                Err(_) => return vec![true; map.count()],
            }
        }
    }
    marks
}

/// The numbers of a range, where they are fewer than the partitions: HASH spreads them over so many.
fn few_integers(range: &KeyRange, map: &PartitionMap) -> Option<std::ops::RangeInclusive<i64>> {
    let [field_type] = map.types() else { return None };
    let ([Datum::Int(low)], [Datum::Int(high)]) = (range.low.as_slice(), range.high.as_slice()) else {
        return None;
    };
    let low = if range.low_inclusive { *low } else { low.checked_add(1)? };
    let high = if range.high_inclusive { *high } else { high.checked_sub(1)? };
    let count = high.checked_sub(low)?;
    (field_type.is_integer() && count < map.count().min(64) as i64).then_some(low..=high)
}

/// How an expression follows its one column.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Rise {
    /// It never falls when the column rises.
    Steady,
    /// The same, but some values of the column have none.
    WithGaps,
}

fn rise_of(expr: &Expr) -> Option<Rise> {
    let call = match expr {
        Expr::Column(_) => return Some(Rise::Steady),
        Expr::Function(call) => call,
        _ => return None,
    };
    let is_number = |expr: &Expr, is_positive: bool| match expr {
        Expr::Literal { value: Datum::Int(value), .. } => !is_positive || *value > 0,
        Expr::Literal { value: Datum::UInt(value), .. } => !is_positive || *value > 0,
        _ => false,
    };
    match (call.function.name, call.args.as_slice()) {
        ("year" | "floor" | "ceil" | "unix_timestamp", [arg]) => rise_of(arg),
        ("to_days" | "to_seconds", [arg]) => rise_of(arg).map(|_| Rise::WithGaps),
        ("cast", [arg]) => {
            let (from, to) = (arg.field_type_ref(), &call.field_type);
            let keeps_order = !from.is_string()
                && !to.is_string()
                && (!to.is_integer() || from.is_unsigned() == to.is_unsigned());
            rise_of(arg).filter(|_| keeps_order)
        }
        ("plus", [arg, number]) | ("plus", [number, arg]) | ("minus", [arg, number])
            if is_number(number, false) =>
        {
            rise_of(arg)
        }
        ("mul" | "intdiv", [arg, number]) if is_number(number, true) => rise_of(arg),
        _ => None,
    }
}

fn is_positive(seconds: &Datum) -> bool {
    match seconds {
        Datum::Int(seconds) => *seconds > 0,
        Datum::Decimal(seconds) => *seconds > Decimal::from_i64(0),
        _ => false,
    }
}

/// The value right before a bound that is not inside; where the type has no such thing, the bound.
fn before(bound: &Datum, field_type: &FieldType) -> Datum {
    const DAY_MICROS: i64 = 86_400_000_000;
    let earlier = match bound {
        Datum::Int(value) => value.checked_sub(1).map(Datum::Int),
        Datum::UInt(value) => value.checked_sub(1).map(Datum::UInt),
        Datum::Time(time) => {
            let step = if field_type.code == TypeCode::Date { DAY_MICROS } else { 1 };
            time.add_duration(Duration::from_micros_clamped(-step)).map(Datum::Time)
        }
        _ => None,
    };
    earlier.unwrap_or_else(|| bound.clone())
}

/// A bound is a local time. If that occurs twice, returns the instant that makes the range widest.
fn widest(bound: &Datum, column: &RangeColumn, ctx: &EvalContext, pick: fn(Passes) -> Time) -> Datum {
    match bound {
        Datum::Time(time) if column.field_type.code == TypeCode::Timestamp => {
            Datum::Time(passes(ctx.time_zone(), *time).map_or(*time, pick))
        }
        _ => bound.clone(),
    }
}

/// The conditions on the expression that assigns rows, with a column in its place.
fn on_value(conditions: &[Expr], value: &Expr) -> Vec<Expr> {
    let mut found = Vec::new();
    for condition in conditions {
        let mut is_on_value = false;
        let replaced = condition.clone().transform(&mut |expr| {
            if expr != *value {
                return expr;
            }
            is_on_value = true;
            Expr::Column(ColumnRef {
                unique_id: VALUE_COLUMN,
                index: 0,
                field_type: value.field_type(),
                name: "partition value".into(),
            })
        });
        if is_on_value {
            found.push(replaced);
        }
    }
    found
}
