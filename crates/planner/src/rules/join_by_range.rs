//! `t.id > (SELECT ..)`, `t.id BETWEEN u.low AND u.high` and `t.a = u.x OR t.b = u.x` have no key to hash. With few
//! rows on the other side the join becomes an apply, whose table reads ranges for each of them.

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
    if !pays(&join.left, &join.right, &join.conditions, cx) {
        if join.kind != JoinKind::Inner
            || join.straight
            || !pays(&join.right, &join.left, &join.conditions, cx)
        {
            return Ok(plan);
        }
        std::mem::swap(&mut join.left, &mut join.right);
    }
    let outer = join.left.column_ids();
    if let Logical::DataSource(source) = &mut join.right {
        join.apply = true;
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
    let finds =
        |key: &Expr, value: &Expr| restricts(key, value, &|id| is_handle(id) || source.is_indexed_by(id));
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
    let is_range = |condition: &Expr| match as_call(condition) {
        Some(("lt" | "le" | "gt" | "ge", [one, other])) => bounds(one, other) || bounds(other, one),
        Some(("in", [key, values @ ..])) => values.iter().all(|value| finds(key, value)),
        Some(("or", _)) => condition.operands("or").into_iter().all(is_equality),
        _ => false,
    };
    let rows = |plan| Estimator::of_finished(plan, cx.eval).rows(plan).max(1.0);
    source.hints.joins.is_empty()
        && conditions.iter().any(is_range)
        && rows(inner) >= rows(outer) * INNER_ROWS_MIN
}
