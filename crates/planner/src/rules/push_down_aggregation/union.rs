//! Each operand of a UNION ALL is grouped separately, so that its stores can do the work.

use std::collections::BTreeMap;

use tidewater_expr::{
    AggregateCall, AggregateFunction as Function, AggregateMode, ColumnRef, EvalContext, Expr,
};
use tidewater_types::FieldType;

use super::ROWS_PER_GROUP_MIN;
use crate::equality::is_same_form;
use crate::estimate::Estimator;
use crate::expr_tools::substitute;
use crate::logical::{Aggregation, Logical};
use crate::rules::{Alternative, RuleContext};

pub(super) fn offer<'p>(
    agg: &'p Aggregation,
    estimator: &Estimator<'_>,
    cx: &mut RuleContext<'_>,
) -> Option<Alternative<'p>> {
    let Logical::Union { children, .. } = &agg.child else { return None };
    let (rows, keys) = (estimator.rows(&agg.child), Vec::from_iter(agg.group_by.iter().map(|(key, _)| key)));
    let mut form =
        (estimator.group_rows(&keys, rows) * ROWS_PER_GROUP_MIN <= rows).then(|| Box::new(agg.clone()))?;
    let input = |(at, operand): (usize, &'p Logical)| match operand {
        Logical::Projection { child, exprs, schema } if can_inline(exprs, schema) => {
            (vec![0, at, 0], &**child)
        }
        _ => (vec![0, at, 0], operand),
    };
    let inputs = children.iter().enumerate().map(input).collect();
    group_operands(&mut form, cx).then_some(Alternative::new(Logical::Aggregation(form), inputs))
}

/// Returns whether the aggregation was changed.
pub(super) fn group_operands(agg: &mut Aggregation, cx: &mut RuleContext<'_>) -> bool {
    if !is_applicable(agg) {
        return false;
    }
    let parts: Option<Vec<_>> = agg.aggregates.iter().map(|(call, _)| parts_of(call, cx.eval)).collect();
    let (Some(parts), Logical::Union { children, schema }) = (parts, &mut agg.child) else { return false };
    for operand in children {
        let (child, values) = inputs_of(operand.take());
        let values: BTreeMap<u64, Expr> = schema.iter().map(|column| column.unique_id).zip(values).collect();
        let mut below = Aggregation { child, group_by: agg.group_by.clone(), aggregates: Vec::new() };
        for mut call in parts.iter().flatten().cloned() {
            call.args.iter_mut().for_each(|arg| substitute(arg, &values));
            let column = cx.new_column(call.field_type.clone());
            below.aggregates.push((call, column));
        }
        for (key, column) in &mut below.group_by {
            *column = cx.new_column(key.field_type());
            substitute(key, &values);
        }
        *operand = Logical::Aggregation(Box::new(below));
    }
    schema.clear();
    let mut output = |field_type: FieldType| {
        let column = cx.new_column(field_type);
        schema.push(column.clone());
        Expr::Column(column)
    };
    for ((call, _), parts) in agg.aggregates.iter_mut().zip(parts) {
        call.mode = AggregateMode::Final;
        call.args = parts.into_iter().map(|part| output(part.field_type)).collect();
    }
    agg.group_by.iter_mut().for_each(|(key, _)| *key = output(key.field_type()));
    true
}

fn is_applicable(agg: &Aggregation) -> bool {
    let Logical::Union { children, schema } = &agg.child else { return false };
    let is_alike = |(own, shown): (&ColumnRef, &ColumnRef)| is_same_form(&own.field_type, &shown.field_type);
    let mut calls = agg.aggregates.iter().map(|(call, _)| call);
    children.iter().all(|child| child.schema().iter().zip(schema).all(is_alike))
        && agg.group_by.iter().all(|(key, _)| key.is_deterministic())
        && calls.clone().flat_map(AggregateCall::inputs).all(Expr::is_deterministic)
        // Without keys, an empty operand would contribute a first row of NULLs.
        && !(agg.group_by.is_empty() && calls.any(|call| call.function == Function::FirstRow))
}

fn can_inline(exprs: &[Expr], schema: &[ColumnRef]) -> bool {
    let mut columns = exprs.iter().zip(schema);
    columns.all(|(expr, shown)| {
        expr.is_deterministic() && is_same_form(expr.field_type_ref(), &shown.field_type)
    })
}

/// The aggregates whose results are the partial state of `call`.
pub(super) fn parts_of(call: &AggregateCall, eval: &EvalContext) -> Option<Vec<AggregateCall>> {
    let part = |function| AggregateCall::new(function, call.args.clone(), false, eval).ok();
    let mut parts = match call.function {
        _ if call.mode == AggregateMode::Final => return Some(merging_parts(call)),
        _ if call.distinct || call.mode != AggregateMode::Complete || !call.can_split() => return None,
        Function::Count | Function::Sum | Function::Min | Function::Max | Function::FirstRow => {
            vec![call.clone()]
        }
        Function::Avg => vec![part(Function::Count)?, part(Function::Sum)?],
        _ => return None,
    };
    let state = call.partial_types();
    // A sum of quotients has more digits than it displays.
    if let (Some(sum), Some(own), Function::Sum | Function::Avg) =
        (parts.last_mut(), state.last(), call.function)
    {
        sum.field_type = own.clone();
    }
    let fits = parts.len() == state.len()
        && parts.iter().zip(&state).all(|(part, own)| is_same_form(&part.field_type, own));
    fits.then_some(parts)
}

/// For a call that merges the results of [`parts_of`]: the calls that merge some of these into the same form.
pub(crate) fn merging_parts(call: &AggregateCall) -> Vec<AggregateCall> {
    let part = |function, arg: &Expr| AggregateCall {
        function,
        field_type: arg.field_type(),
        args: vec![arg.clone()],
        ..call.clone()
    };
    match (call.function, &call.args[..]) {
        (Function::Avg, [count, sum]) => vec![part(Function::Count, count), part(Function::Sum, sum)],
        (Function::Sum, [sum]) => vec![part(Function::Sum, sum)],
        _ => vec![call.clone()],
    }
}

/// An operand without its projection, which would keep the grouping from the stores, and the values of its columns.
fn inputs_of(operand: Logical) -> (Logical, Vec<Expr>) {
    match operand {
        Logical::Projection { child, exprs, schema } if can_inline(&exprs, &schema) => (*child, exprs),
        other => {
            let values = other.schema().into_iter().map(Expr::Column).collect();
            (other, values)
        }
    }
}
