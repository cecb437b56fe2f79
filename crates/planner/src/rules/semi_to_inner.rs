//! A semi join whose right side has at most one match for each left row is an inner join, and may be reordered.
//!
//! `o_orderkey IN (SELECT l_orderkey .. GROUP BY l_orderkey)`: the groups are few, and joining them first makes
//! everything after cheap.
//!
//! Any other right side is grouped to that end if it has few rows and an index of the left side can look them up.

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::EvalType;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::hints::SubqueryHint;
use crate::logical::{Aggregation, Join, Logical};

/// Looking a row up costs about as much as scanning so many.
const ROWS_PER_LOOKUP: f64 = 8.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    if let Logical::Join(join) = &mut plan
        && join.kind == JoinKind::Semi
        && !join.apply
        && join.null_aware.is_empty()
        && join.subquery != Some(SubqueryHint::SemiJoin)
        && (join.has_one_match() || group_right_side(join, cx))
    {
        join.kind = JoinKind::Inner;
    }
    Ok(plan)
}

/// Says whether it did.
fn group_right_side(join: &mut Join, cx: &RuleContext<'_>) -> bool {
    let keys = join.right_keys();
    let is_plain = |column: &ColumnRef| {
        column.field_type.is_string()
            || !matches!(column.field_type.eval_type(), EvalType::String | EvalType::Json | EvalType::Real)
    };
    let is_wanted = || {
        join.subquery == Some(SubqueryHint::InnerJoin) || (cx.vars.subqueries_lead && leads(join, &keys, cx))
    };
    if keys.is_empty()
        || keys.len() < join.conditions.len()
        || !keys.iter().all(|(_, key)| is_plain(key))
        || !is_wanted()
    {
        return false;
    }
    let mut group_by: Vec<_> =
        keys.into_iter().map(|(_, column)| (Expr::Column(column.clone()), column)).collect();
    group_by.sort_by_key(|(_, column)| column.unique_id);
    group_by.dedup_by_key(|(_, column)| column.unique_id);
    join.right.replace_with(|child| {
        Logical::Aggregation(Box::new(Aggregation { child, group_by, aggregates: Vec::new() }))
    });
    true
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
