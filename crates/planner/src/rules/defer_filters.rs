//! A table's condition that can fail is tested by the join, if MySQL would look the table up.
//!
//! MySQL then tests the condition only on the rows that it finds, whereas a hash join would test every row of the
//! table. It looks up a table that has an index on the join's column and is not the smaller side. If one side is also
//! unique in the join's columns, the condition saves little before the join.

use tidewater_expr::internal::may_fail;
use tidewater_expr::{EvalContext, Expr};
use tidewater_plan::JoinKind;

use super::defer_projections::hand_on;
use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::binder::gives_same_values;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, is_safe_on_any_row, never_fails};
use crate::logical::{DataSource, Join, Logical};

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    if let Logical::Join(join) = &mut plan
        && !join.apply
        && join.null_aware.is_empty()
    {
        if join.kind != JoinKind::RightOuter {
            defer(join, Side::Right, cx.eval);
        }
        if matches!(join.kind, JoinKind::Inner | JoinKind::RightOuter) {
            defer(join, Side::Left, cx.eval);
        }
    }
    Ok(plan)
}

#[derive(Clone, Copy, PartialEq)]
enum Side {
    Left,
    Right,
}

fn defer(join: &mut Join, side: Side, ctx: &EvalContext) {
    let (own, other) = if side == Side::Left { (&join.left, &join.right) } else { (&join.right, &join.left) };
    let Some(source) = source_of(own) else { return };
    // One condition may guard another, so all that can fail move together or not at all.
    let failing = || source.conditions.iter().filter(|own| may_fail(own, ctx));
    if failing().next().is_none() || failing().any(|condition| may_restrict_index(condition, source)) {
        return;
    }
    let as_seen = |(left, right, ..): (Expr, Expr, bool, usize)| match side {
        Side::Left => (left, right),
        Side::Right => (right, left),
    };
    let (own_keys, other_keys): (Vec<Expr>, Vec<Expr>) = join.equalities().into_iter().map(as_seen).unzip();
    let has_index =
        own_keys.iter().filter_map(|key| stored_column(own, key)).any(|id| source.is_indexed_by(id));
    // Otherwise the join could return far more rows than the table has.
    let has_unique_side = is_key(&own_keys, own) || is_key(&other_keys, other);
    if !has_index || !has_unique_side || !own_keys.iter().all(needs_no_guard) || has_failing(other, ctx) {
        return;
    }
    let (mut changed, mut moved) = (own.clone(), Vec::new());
    take_failing(&mut changed, ctx, &mut moved);
    let rows = |plan: &Logical| Estimator::of_finished(plan, ctx).rows(plan).max(1.0);
    let (before, after) = (rows(own), rows(&changed));
    // MySQL estimates a condition on a bare column, and takes any other to keep all rows.
    let is_estimated = moved.iter().any(compares_column);
    if (if is_estimated { before } else { after }) < rows(other) {
        return;
    }
    *(if side == Side::Left { &mut join.left } else { &mut join.right }) = changed;
    join.conditions.splice(..0, moved);
    join.rows_per_pair = join.rows_per_pair.map(|share| share * before / after);
}

/// The table below projections that its conditions need not guard.
fn source_of(mut plan: &Logical) -> Option<&DataSource> {
    loop {
        match plan {
            Logical::DataSource(source) => return Some(source),
            Logical::Projection { child, exprs, .. } if exprs.iter().all(needs_no_guard) => plan = child,
            _ => return None,
        }
    }
}

/// A virtual column was computed for each row when that was written.
fn needs_no_guard(expr: &Expr) -> bool {
    expr.is_harmless()
        || never_fails(expr)
        || (expr.as_call("column_value").is_some() && is_safe_on_any_row(expr))
}

fn is_key(columns: &[Expr], plan: &Logical) -> bool {
    let has = |id: &u64| columns.iter().any(|own| matches!(own, Expr::Column(own) if own.unique_id == *id));
    plan.unique_keys().iter().any(|key| key.iter().all(has))
}

/// Such a side may succeed only because the conditions in question limit the rows that are looked up in it.
fn has_failing(plan: &Logical, ctx: &EvalContext) -> bool {
    let mut found = false;
    plan.for_each(&mut |node| found |= node.exprs().into_iter().any(|own| may_fail(own, ctx)));
    found
}

/// The id of the column below the projections that `key` shows.
fn stored_column<'p>(mut plan: &'p Logical, mut key: &'p Expr) -> Option<u64> {
    loop {
        let Expr::Column(column) = key else { return None };
        let Logical::Projection { child, exprs, schema } = plan else { return Some(column.unique_id) };
        (plan, key) = (child, &exprs[schema.iter().position(|own| own.unique_id == column.unique_id)?]);
    }
}

fn compares_column(condition: &Expr) -> bool {
    let is_column =
        |arg: &Expr| matches!(as_call(arg), Some(("cast" | "cast_compared", [Expr::Column(_), ..])));
    as_call(condition).is_some_and(|(_, args)| args.iter().any(is_column))
}

fn may_restrict_index(condition: &Expr, source: &DataSource) -> bool {
    condition.as_call("or").is_some()
        || condition.is_correlated()
        || condition.contains(&|part| source.computed.iter().any(|own| gives_same_values(&own.expr, part)))
}

fn take_failing(plan: &mut Logical, ctx: &EvalContext, moved: &mut Vec<Expr>) {
    match plan {
        Logical::DataSource(source) => {
            moved.extend(source.conditions.extract_if(.., |own| may_fail(own, ctx)))
        }
        Logical::Projection { child, exprs, schema } => {
            tidewater_types::deeper(|| take_failing(child, ctx, moved));
            moved.iter().for_each(|condition| hand_on(condition, exprs, schema));
        }
        _ => {}
    }
}
