//! `t.id > (SELECT ..)`, `t.id BETWEEN u.low AND u.high` and `t.a = u.x OR t.b = u.x` have no key to hash. With few
//! rows on the other side, or narrow ranges in a large table, the join becomes an apply, whose table reads ranges for
//! each outer row.

use std::collections::BTreeSet;

use tidewater_expr::Expr;
use tidewater_plan::JoinKind;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, covered_by};
use crate::logical::Logical;
use crate::ranges::integer_below_cast;

/// With fewer inner rows for each outer one, comparing all pairs is cheap enough.
const INNER_ROWS_MIN: f64 = 1000.0;
/// A request for a narrow range costs as much as comparing an outer row with so many inner ones.
const PAIRS_PER_REQUEST: f64 = 10_000.0;
/// One value of a column with so many is a narrow range.
const DISTINCT_VALUES_MIN: f64 = 1000.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Join(join) = &mut plan else { return Ok(plan) };
    if !matches!(join.kind, JoinKind::Inner | JoinKind::LeftOuter | JoinKind::Semi | JoinKind::AntiSemi)
        || !join.null_aware.is_empty()
        || join.apply
        || !join.conditions.iter().all(Expr::is_deterministic)
        || !join.equalities().is_empty()
    {
        return Ok(plan);
    }
    let as_written = pays(&join.left, &join.right, &join.conditions, cx);
    let may_swap = join.kind == JoinKind::Inner && !join.straight;
    let rows = |side| Estimator::of_finished(side, cx.eval).rows(side);
    if may_swap
        && pays(&join.right, &join.left, &join.conditions, cx)
        && (!as_written || rows(&join.right) < rows(&join.left))
    {
        std::mem::swap(&mut join.left, &mut join.right);
    } else if !as_written {
        return Ok(plan);
    }
    let outer = join.left.column_ids();
    if let Logical::DataSource(source) = &mut join.right {
        // From here on the conditions count in the rows of the table.
        (join.apply, join.rows_per_pair) = (true, None);
        for condition in join.conditions.drain(..) {
            source.conditions.push(condition.map_columns(&mut |column| {
                if !outer.contains(&column.unique_id) {
                    return Expr::Column(column);
                }
                cx.slot_count += 1;
                Expr::Correlated {
                    unique_id: column.unique_id,
                    slot: cx.slot_count - 1,
                    field_type: column.field_type,
                    name: column.name,
                }
            }));
        }
    }
    Ok(plan)
}

fn pays(outer: &Logical, inner: &Logical, conditions: &[Expr], cx: &RuleContext<'_>) -> bool {
    let Logical::DataSource(source) = inner else { return false };
    let outer_ids = outer.column_ids();
    let restricts = |key: &Expr, value: &Expr, is_readable: &dyn Fn(u64) -> bool| {
        matches!(key, Expr::Column(key) if is_readable(key.unique_id)) && covered_by(value, &outer_ids)
    };
    let is_handle = |id| source.handle_columns().first().is_some_and(|(_, first)| first.unique_id == id);
    let estimator = Estimator::of_finished(inner, cx.eval);
    let (inner_rows, outer_rows) =
        (estimator.rows(inner), Estimator::of_finished(outer, cx.eval).rows(outer));
    let has_few_outer_rows = inner_rows >= outer_rows.max(1.0) * INNER_ROWS_MIN;
    let is_large = inner_rows > PAIRS_PER_REQUEST;
    let has_points = |id| {
        let is_narrow = is_large && estimator.column_ndv(id).is_some_and(|ndv| ndv >= DISTINCT_VALUES_MIN);
        (is_handle(id) || source.is_indexed_by(id)) && (has_few_outer_rows || is_narrow)
    };
    let finds = |key: &Expr, value: &Expr| restricts(key, value, &has_points);
    // A range of an index may lose against a scan of all rows, which must not be repeated.
    let has_ranges = |id| {
        is_handle(id) || (source.is_indexed_by(id) && outer.unique_keys().iter().any(BTreeSet::is_empty))
    };
    let bounds =
        |key: &Expr, value: &Expr| restricts(integer_below_cast(key).unwrap_or(key), value, &has_ranges);
    let is_equality = |condition: &Expr| match as_call(condition) {
        Some(("eq", [one, other])) => finds(one, other) || finds(other, one),
        _ => false,
    };
    let is_points = |condition: &Expr| match as_call(condition) {
        Some(("in", [key, values @ ..])) => values.iter().all(|value| finds(key, value)),
        Some(("or", _)) => condition.operands("or").into_iter().all(is_equality),
        _ => false,
    };
    let (mut has_low, mut has_high) = (false, false);
    for condition in conditions {
        if let Some(("lt" | "le", [less, greater]) | ("gt" | "ge", [greater, less])) = as_call(condition) {
            has_low |= bounds(greater, less);
            has_high |= bounds(less, greater);
        }
    }
    let has_range = if has_few_outer_rows { has_low || has_high } else { is_large && has_low && has_high };
    source.hints.joins.is_empty() && (has_range || conditions.iter().any(is_points))
}
