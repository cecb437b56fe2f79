//! Groups that cannot have more than one row need no grouping: DISTINCT or GROUP BY over a key becomes a projection.
//! Likewise, DISTINCT inside an aggregate is dropped where a group cannot have a value twice.

use tidewater_expr::{AggregateCall, AggregateFunction, EvalContext, Expr};

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::equality::in_form_of;
use crate::expr_tools::call;
use crate::logical::{Aggregation, Logical};

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Aggregation(mut agg) = plan else {
        return Ok(plan);
    };
    drop_distinct(&mut agg);
    if agg.group_by.is_empty() || !is_key(&agg, None) {
        return Ok(Logical::Aggregation(agg));
    }
    let Some(exprs) = single_row_values(&agg, cx.eval)? else {
        return Ok(Logical::Aggregation(agg));
    };
    let schema = agg.schema();
    Ok(Logical::Projection { child: Box::new(agg.child), exprs, schema })
}

fn drop_distinct(agg: &mut Aggregation) {
    use AggregateFunction::{Avg, Count, Sum};
    for at in 0..agg.aggregates.len() {
        let call = &agg.aggregates[at].0;
        if let (true, Count | Sum | Avg, [value @ Expr::Column(_)]) =
            (call.distinct, call.function, &call.args[..])
            && is_key(agg, Some(value))
        {
            agg.aggregates[at].0.distinct = false;
        }
    }
}

/// Whether the grouping keys, together with `value`, identify a row.
fn is_key(agg: &Aggregation, value: Option<&Expr>) -> bool {
    let keys = agg
        .group_by
        .iter()
        .map(|(expr, _)| expr)
        .chain(value)
        .filter_map(|expr| match expr {
            Expr::Column(column) => Some(column.unique_id),
            _ => None,
        })
        .collect();
    let mut rows = &agg.child;
    while let Logical::Selection { child, .. } = rows {
        rows = child;
    }
    let unique = match (rows, value) {
        // Aggregates skip NULLs, so these may repeat.
        (Logical::DataSource(source), Some(Expr::Column(value))) => {
            source.unique_keys_where(&|id| id == value.unique_id)
        }
        _ => rows.unique_keys(),
    };
    unique.iter().any(|key| key.is_subset(&keys))
}

/// What the aggregates are over one row, then the keys; `None` if one of them is not known.
fn single_row_values(agg: &Aggregation, ctx: &EvalContext) -> Result<Option<Vec<Expr>>, PlanError> {
    let mut exprs = Vec::new();
    for (aggregate, _) in &agg.aggregates {
        match single_row_value(aggregate, ctx)? {
            Some(expr) => exprs.push(expr),
            None => return Ok(None),
        }
    }
    exprs.extend(agg.group_by.iter().map(|(expr, _)| expr.clone()));
    Ok(Some(exprs))
}

fn single_row_value(aggregate: &AggregateCall, ctx: &EvalContext) -> Result<Option<Expr>, PlanError> {
    use AggregateFunction as A;
    let [arg] = aggregate.args.as_slice() else {
        return Ok(None);
    };
    Ok(match aggregate.function {
        A::Count if arg.field_type().is_not_null() => Some(Expr::int(1)),
        A::Count => {
            let is_null = call("isnull", vec![arg.clone()], ctx)?;
            Some(call("if", vec![is_null, Expr::int(0), Expr::int(1)], ctx)?)
        }
        A::Sum | A::Avg | A::Min | A::Max | A::AnyValue => {
            Some(in_form_of(arg.clone(), &aggregate.field_type))
        }
        A::FirstRow => Some(arg.clone()),
        _ => None,
    })
}
