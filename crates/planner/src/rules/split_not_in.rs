//! `x NOT IN (SELECT y FROM t)` where either can be NULL. No index join handles unknown answers, so all of `t` is read,
//! and locked. The alternative asks three questions that an index answers:
//!
//! * no `y` equals `x`,
//! * no `y` is NULL,
//! * `x` is not NULL, or `t` is empty.

use tidewater_expr::Expr;
use tidewater_plan::JoinKind;

use super::{Alternative, RuleContext, rejects_nulls};
use crate::estimate::Estimator;
use crate::expr_tools::call;
use crate::logical::{Join, Logical};

pub(super) fn offer<'p>(
    plan: &'p Logical,
    _: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Vec<Alternative<'p>> {
    let Logical::Join(join) = plan else { return Vec::new() };
    Vec::from_iter(as_anti_joins(join, cx))
}

fn as_anti_joins<'p>(join: &'p Join, cx: &RuleContext<'_>) -> Option<Alternative<'p>> {
    let (Logical::DataSource(source), [(value, key @ Expr::Column(column))]) =
        (&join.right, &join.null_aware[..])
    else {
        return None;
    };
    let is_handle = source.handle_columns().first().is_some_and(|(_, own)| own.unique_id == column.unique_id);
    let applies = join.kind == JoinKind::AntiSemi
        && !join.apply
        && join.conditions.is_empty()
        && source.hints.joins.is_empty()
        && (is_handle || source.is_indexed_by(column.unique_id))
        && source.conditions.iter().chain([value]).all(Expr::is_deterministic);
    if !applies {
        return None;
    }
    let is_null = |expr: &Expr| call("isnull", vec![expr.clone()], cx.eval).ok();
    let first_row = |filter: Option<Expr>| {
        let mut source = source.clone();
        source.conditions.extend(filter);
        Logical::Limit { child: Box::new(Logical::DataSource(source)), offset: 0, count: 1 }
    };
    let is_equal = call("eq", vec![value.clone(), key.clone()], cx.eval).ok()?;
    let mut excluding = vec![(join.right.clone(), vec![is_equal])];
    if may_be_null(key, &join.right) {
        excluding.push((first_row(Some(is_null(key)?)), Vec::new()));
    }
    if may_be_null(value, &join.left) {
        excluding.push((first_row(None), vec![is_null(value)?]));
    }
    let inputs = vec![(vec![0; excluding.len()], &join.left)];
    let plan = excluding.into_iter().fold(join.left.clone(), |left, (right, conditions)| {
        let mut plan = Join::inner(left, right, conditions);
        if let Logical::Join(anti) = &mut plan {
            anti.kind = JoinKind::AntiSemi;
        }
        plan
    });
    Some(Alternative::new(plan, inputs))
}

/// Whether neither the type of a value nor a condition on its table rules NULL out.
fn may_be_null(value: &Expr, rows: &Logical) -> bool {
    let is_filtered = match (value, rows) {
        (Expr::Column(column), Logical::DataSource(source)) => {
            source.conditions.iter().any(|condition| rejects_nulls(condition, &[column.unique_id].into()))
        }
        _ => false,
    };
    !is_filtered && !value.field_type_ref().is_not_null()
}
