//! Equalities with a local time that occurs twice, because clocks were set back.
//!
//! A key holds instants, so such an equality has two ranges. It has one if it looks up a whole unique key: as in
//! MySQL, that never finds more than one row.

use tidewater_expr::{EvalContext, Expr};
use tidewater_stats::KeyRange;
use tidewater_types::internal::{Passes, passes};
use tidewater_types::{Datum, TypeCode};

use super::RangeColumn;
use super::condition::is_column;

/// Adds the other pass of each range that fixes a TIMESTAMP column to a repeated local time. The result may overlap,
/// and is not sorted by instants. `unique_columns` is the width of the key if it is unique.
pub fn add_other_passes(
    ranges: &mut Vec<KeyRange>,
    columns: &[RangeColumn],
    conditions: &[Expr],
    unique_columns: Option<usize>,
    ctx: &EvalContext,
) {
    for (at, column) in columns.iter().enumerate().filter(|(_, own)| is_timestamp(own)) {
        let is_equality = |expr: &Expr| {
            matches!(expr, Expr::Function(call) if matches!(call.function.name, "eq" | "nulleq" | "in")
                && call.args.iter().any(|arg| is_column(arg, column)))
        };
        let is_row = |range: &KeyRange| {
            Some(range.low.len()) == unique_columns
                && range.is_point()
                && !range.low.iter().any(Datum::is_null)
        };
        if ranges.iter().all(is_row) && conditions.iter().any(|own| own.contains(&is_equality)) {
            continue;
        }
        let others: Vec<KeyRange> = ranges.iter().filter_map(|range| in_other_pass(range, at, ctx)).collect();
        ranges.extend(others);
    }
}

/// Whether rows that equal one value in this column can have two different keys.
pub fn may_match_two_passes(column: &RangeColumn, ctx: &EvalContext) -> bool {
    is_timestamp(column) && !ctx.time_zone().has_one_offset()
}

fn is_timestamp(column: &RangeColumn) -> bool {
    column.field_type.code == TypeCode::Timestamp
}

fn in_other_pass(range: &KeyRange, at: usize, ctx: &EvalContext) -> Option<KeyRange> {
    let Datum::Time(time) = range.low.get(at)? else { return None };
    if range.low.get(..=at) != range.high.get(..=at) {
        return None;
    }
    let Passes { first, second, .. } = passes(ctx.time_zone(), *time)?;
    let time = if *time == first { second } else { first };
    let mut other = range.clone();
    other.low[at] = Datum::Time(time);
    other.high[at] = Datum::Time(time);
    Some(other)
}
