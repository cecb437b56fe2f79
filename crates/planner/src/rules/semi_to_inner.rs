//! A semi join whose right side has at most one match for each left row is an inner join, and may be reordered.
//!
//! `o_orderkey IN (SELECT l_orderkey .. GROUP BY l_orderkey)`: the groups are few, and joining them first makes
//! everything after cheap.
//!
//! Any other right side can be grouped to that end. If it has few rows that an index of the left side can look up, this
//! is done before joins are ordered, so that it can lead them. Otherwise it is offered as an alternative.

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::EvalType;

use super::push_down_aggregation::has_few_groups;
use super::{Alternative, RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::hints::SubqueryHint;
use crate::logical::{Aggregation, Join, Logical};

/// Looking a row up costs about as much as scanning so many.
const ROWS_PER_LOOKUP: f64 = 8.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Join(join) = &mut plan else { return Ok(plan) };
    if is_convertible(join) && join.has_one_match() {
        join.kind = JoinKind::Inner;
    } else if let Some(keys) = grouping_keys(join)
        && (join.subquery == Some(SubqueryHint::InnerJoin)
            || (cx.vars.subqueries_lead && leads(join, &keys, cx)))
    {
        join_with_groups(join, keys);
    }
    Ok(plan)
}

pub(super) fn offer<'p>(
    plan: &'p Logical,
    estimator: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Vec<Alternative<'p>> {
    let Logical::Join(join) = plan else { return Vec::new() };
    let Some(keys) = grouping_keys(join).filter(|_| cx.vars.subqueries_lead) else { return Vec::new() };
    if !has_few_groups(&join.right, keys.iter().map(|(_, key)| key), estimator)
        || join.left.has_join_hints()
        || join.right.has_join_hints()
    {
        return Vec::new();
    }
    let mut inner = join.clone();
    join_with_groups(&mut inner, keys);
    let inputs = vec![(vec![0], &join.left), (vec![1, 0], &join.right)];
    vec![Alternative { plan: Logical::Join(inner), inputs, overhead: 0.0 }]
}

fn is_convertible(join: &Join) -> bool {
    join.kind == JoinKind::Semi
        && !join.apply
        && join.null_aware.is_empty()
        && join.subquery != Some(SubqueryHint::SemiJoin)
}

/// The keys of a semi join, if grouping its right side by them leaves one match.
fn grouping_keys(join: &Join) -> Option<Vec<(Expr, ColumnRef)>> {
    let keys = is_convertible(join).then(|| join.right_keys())?;
    let is_plain = |column: &ColumnRef| {
        column.field_type.is_string()
            || !matches!(column.field_type.eval_type(), EvalType::String | EvalType::Json | EvalType::Real)
    };
    (!keys.is_empty() && keys.len() == join.conditions.len() && keys.iter().all(|(_, key)| is_plain(key)))
        .then_some(keys)
}

fn join_with_groups(join: &mut Join, keys: Vec<(Expr, ColumnRef)>) {
    let mut group_by: Vec<_> =
        keys.into_iter().map(|(_, column)| (Expr::Column(column.clone()), column)).collect();
    group_by.sort_by_key(|(_, column)| column.unique_id);
    group_by.dedup_by_key(|(_, column)| column.unique_id);
    join.right.replace_with(|child| {
        Logical::Aggregation(Box::new(Aggregation { child, group_by, aggregates: Vec::new() }))
    });
    join.kind = JoinKind::Inner;
}

fn leads(join: &Join, keys: &[(Expr, ColumnRef)], cx: &RuleContext<'_>) -> bool {
    let mut estimator = Estimator::new(cx.eval);
    estimator.note_columns(&join.right);
    let mut leads = false;
    join.left.for_each(&mut |node| {
        let Logical::DataSource(source) = node else { return };
        let is_indexed = keys
            .iter()
            .any(|(key, _)| matches!(key, Expr::Column(key) if source.is_indexed_by(key.unique_id)));
        leads |= is_indexed && estimator.rows(&join.right).max(1.0) * ROWS_PER_LOOKUP < estimator.rows(node);
    });
    leads
}
