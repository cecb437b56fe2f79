//! A ROLLUP groups by all of its keys first, and repeats these groups for each level instead of the rows.

use tidewater_expr::{AggregateCall, AggregateMode, Expr};

use super::union::parts_of;
use crate::expr_tools::{column_ids, covered_by};
use crate::logical::{Aggregation, Logical};
use crate::rules::{Alternative, RuleContext};

pub(super) fn offer<'p>(agg: &'p Aggregation, cx: &mut RuleContext<'_>) -> Option<Alternative<'p>> {
    let Logical::Expand(expand) = &agg.child else { return None };
    let mut form = Box::new(agg.clone());
    group_input(&mut form, cx)?;
    Some(Alternative::new(Logical::Aggregation(form), vec![(vec![0, 0, 0], &expand.child)]))
}

/// Returns `None` if the aggregation is unchanged.
pub(super) fn group_input(agg: &mut Aggregation, cx: &mut RuleContext<'_>) -> Option<()> {
    let Logical::Expand(expand) = &mut agg.child else { return None };
    let (below, calls) = (expand.child.column_ids(), agg.aggregates.iter().map(|(call, _)| call));
    let moved = calls.clone().flat_map(AggregateCall::inputs).chain(expand.keys.iter().map(|(key, _)| key));
    if !moved.into_iter().all(|expr| expr.is_deterministic() && covered_by(expr, &below))
        || !agg.group_by.iter().all(|(key, _)| column_ids(key).is_disjoint(&below))
    {
        return None;
    }
    let parts: Vec<_> = calls.map(|call| parts_of(call, cx.eval)).collect::<Option<_>>()?;
    let mut first = Aggregation { child: expand.child.take(), group_by: Vec::new(), aggregates: Vec::new() };
    for ((call, _), parts) in agg.aggregates.iter_mut().zip(parts) {
        (call.mode, call.args) = (AggregateMode::Final, Vec::new());
        for part in parts {
            let column = cx.new_column(part.field_type.clone());
            call.args.push(Expr::Column(column.clone()));
            first.aggregates.push((part, column));
        }
    }
    for (key, _) in &mut expand.keys {
        let column = cx.new_column(key.field_type());
        first.group_by.push((std::mem::replace(key, Expr::Column(column.clone())), column));
    }
    expand.child = Logical::Aggregation(Box::new(first));
    Some(())
}
