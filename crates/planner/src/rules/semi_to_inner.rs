//! A semi join whose right side has at most one match for each left row is an inner join, and may be reordered.
//!
//! `o_orderkey IN (SELECT l_orderkey .. GROUP BY l_orderkey)`: the groups are few, and joining them first makes
//! everything after cheap.
//!
//! Any other right side can be grouped to that end. If it has few rows that an index of the left side can look up, this
//! is done before joins are ordered, so that it can lead them. Otherwise it is offered as an alternative.

use tidewater_expr::{ColumnRef, EvalContext, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::{EvalType, TypeCode};

use super::push_down_aggregation::has_few_groups;
use super::{Alternative, RuleContext, apply_below};
use crate::PlanError;
use crate::equality::{in_collation, matches_one_value_in_zone};
use crate::estimate::Estimator;
use crate::hints::SubqueryHint;
use crate::logical::{Aggregation, Join, Logical};
use crate::optimizer::LOCKED_LOOKUPS_MAX;
use crate::ranges::integer_below_cast;

/// Looking a row up costs about as much as scanning so many.
const ROWS_PER_LOOKUP: f64 = 8.0;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Join(join) = &mut plan else { return Ok(plan) };
    if is_convertible(join) && join.has_one_match(cx.eval) {
        join.kind = JoinKind::Inner;
    } else if let Some(keys) = grouping_keys(join, cx.eval)
        && (join.subquery == Some(SubqueryHint::InnerJoin)
            || (cx.vars.subqueries_lead && leads(join, &keys, cx)))
    {
        join_with_groups(join, keys, cx);
    }
    Ok(plan)
}

pub(super) fn offer<'p>(
    plan: &'p Logical,
    estimator: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Vec<Alternative<'p>> {
    let Logical::Join(join) = plan else { return Vec::new() };
    let Some(keys) = grouping_keys(join, cx.eval).filter(|_| cx.vars.subqueries_lead) else {
        return Vec::new();
    };
    if !has_few_groups(&join.right, keys.iter().map(|key| &key.column), estimator)
        || join.left.has_join_hints()
        || join.right.has_join_hints()
    {
        return Vec::new();
    }
    let mut inner = join.clone();
    join_with_groups(&mut inner, keys, cx);
    let inputs = vec![(vec![0], &join.left), (vec![1, 0], &join.right)];
    vec![Alternative::new(Logical::Join(inner), inputs)]
}

fn is_convertible(join: &Join) -> bool {
    join.kind == JoinKind::Semi
        && !join.apply
        && join.null_aware.is_empty()
        && join.subquery != Some(SubqueryHint::SemiJoin)
}

/// An equality of a semi join.
struct Key {
    left: Expr,
    column: ColumnRef,
    /// The column as the equality compares it, if that is as a number or in another collation.
    converted: Option<Expr>,
}

/// The keys of a semi join in the order of its conditions, if grouping its right side by them leaves one match.
fn grouping_keys(join: &Join, ctx: &EvalContext) -> Option<Vec<Key>> {
    let equalities = is_convertible(join).then(|| join.equalities())?;
    if equalities.is_empty() || equalities.len() != join.conditions.len() {
        return None;
    }
    let key = |(left, right, _, position): (Expr, Expr, bool, usize)| {
        let equality = join.conditions[position].as_call("eq")?;
        let grouped = in_collation(right.clone(), equality.collation);
        let column = match (&right, right.as_call("cast").map(|cast| &cast.args[0])) {
            (Expr::Column(column), _) if is_plain(column) => column,
            (_, Some(Expr::Column(text)))
                if text.field_type.is_string() && right.field_type_ref().code == TypeCode::Double =>
            {
                text
            }
            _ => return None,
        };
        let is_converted = !matches!(grouped, Expr::Column(_));
        matches_one_value_in_zone(equality, &grouped, &left, ctx).then(|| Key {
            left,
            column: column.clone(),
            converted: is_converted.then_some(grouped),
        })
    };
    equalities.into_iter().map(key).collect()
}

fn is_plain(column: &ColumnRef) -> bool {
    column.field_type.is_string()
        || !matches!(column.field_type.eval_type(), EvalType::String | EvalType::Json | EvalType::Real)
}

fn join_with_groups(join: &mut Join, keys: Vec<Key>, cx: &mut RuleContext<'_>) {
    let mut group_by = Vec::new();
    for (key, condition) in keys.into_iter().zip(&mut join.conditions) {
        let (Some(converted), Expr::Function(equality)) = (key.converted, condition) else {
            group_by.push((Expr::Column(key.column.clone()), key.column));
            continue;
        };
        let column = cx.new_column(converted.field_type());
        equality.args = vec![key.left, Expr::Column(column.clone())];
        group_by.push((converted, column));
    }
    group_by.sort_by_key(|(_, column)| column.unique_id);
    group_by.dedup_by_key(|(_, column)| column.unique_id);
    join.right.replace_with(|child| {
        Logical::Aggregation(Box::new(Aggregation { child, group_by, aggregates: Vec::new() }))
    });
    join.kind = JoinKind::Inner;
}

fn leads(join: &Join, keys: &[Key], cx: &RuleContext<'_>) -> bool {
    let mut estimator = Estimator::new(cx.eval);
    estimator.note_columns(&join.right);
    // A scan would lock all rows of the table, whatever its filters leave.
    let locked_rows = match &join.left {
        Logical::DataSource(source) if source.locks_ranges && source.named_keys() == 0 => {
            source.stats.row_count.min(LOCKED_LOOKUPS_MAX)
        }
        _ => 0.0,
    };
    let mut leads = false;
    join.left.for_each(&mut |node| {
        let Logical::DataSource(source) = node else { return };
        let is_indexed = keys.iter().any(|Key { left, .. }| {
            matches!(integer_below_cast(left).unwrap_or(left), Expr::Column(key) if source.is_indexed_by(key.unique_id))
        });
        leads |= is_indexed && {
            let lookups = estimator.rows(&join.right).max(1.0);
            lookups < locked_rows || lookups * ROWS_PER_LOOKUP < estimator.rows(node)
        };
    });
    leads
}
