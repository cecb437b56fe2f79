//! `t.id > (SELECT ..)` and `t.id BETWEEN u.low AND u.high` have no key to hash. With few rows on the other side the
//! join becomes an apply, whose table reads one range for each of them.

use std::collections::BTreeSet;

use tidewater_expr::Expr;
use tidewater_plan::JoinKind;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, covered_by};
use crate::logical::{DataSource, Logical};

/// With fewer inner rows for each outer one, comparing all pairs is cheap enough.
const INNER_ROWS_MIN: f64 = 1000.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Join(join) = &mut plan else { return Ok(plan) };
    if join.kind != JoinKind::Inner
        || join.apply
        || !join.conditions.iter().all(Expr::is_deterministic)
        || !join.equalities().is_empty()
    {
        return Ok(plan);
    }
    if !pays(&join.left, &join.right, &join.conditions, cx) {
        if join.straight || !pays(&join.right, &join.left, &join.conditions, cx) {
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
    let bounds = |key: &Expr, bound: &Expr| {
        matches!(key, Expr::Column(key) if is_readable(source, key.unique_id, outer))
            && covered_by(bound, &outer.column_ids())
    };
    let is_range = |condition: &Expr| matches!(as_call(condition), Some(("lt" | "le" | "gt" | "ge", [one, other])) if bounds(one, other) || bounds(other, one));
    let rows = |plan| Estimator::of_finished(plan, cx.eval).rows(plan).max(1.0);
    source.hints.joins.is_empty()
        && conditions.iter().any(is_range)
        && rows(inner) >= rows(outer) * INNER_ROWS_MIN
}

/// An index may lose against a scan of all rows, which must not be repeated.
fn is_readable(source: &DataSource, id: u64, outer: &Logical) -> bool {
    source.handle_columns().first().is_some_and(|(_, first)| first.unique_id == id)
        || (source.is_indexed_by(id) && outer.unique_keys().iter().any(BTreeSet::is_empty))
}
