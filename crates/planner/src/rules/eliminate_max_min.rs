//! `SELECT max(a) FROM t`: the aggregate of the first row in order of `a`, when an index has that order. Several
//! such aggregates read the table each for itself. A locking read then locks only that row, as in MySQL.

use tidewater_expr::{AggregateCall, AggregateFunction, Expr};
use tidewater_plan::{LockWait, ScanColumn, SortItem};
use tidewater_types::TypeCode;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::expr_tools::{as_call, call, covered_by, is_constant};
use crate::logical::{Aggregation, DataSource, Join, Logical};

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    apply_below(&mut plan, cx, apply)?;
    let Logical::Aggregation(agg) = &plan else { return Ok(plan) };
    let (rows, lock) = match &agg.child {
        Logical::Lock { child, targets, wait, shared } if *wait != LockWait::SkipLocked => {
            (&**child, Some((targets, *wait, *shared)))
        }
        rows => (rows, None),
    };
    let (Logical::DataSource(source), []) = (rows, &agg.group_by[..]) else { return Ok(plan) };
    let ends: Option<Vec<_>> =
        agg.aggregates.iter().map(|(call, _)| end_of_index(source, call, agg.aggregates.len() > 1)).collect();
    let mut parts = Vec::new();
    for (aggregate, end) in agg.aggregates.iter().zip(ends.unwrap_or_default()) {
        let mut source = source.clone();
        if !end.expr.field_type().is_not_null() {
            source.conditions.push(call(
                "not",
                vec![call("isnull", vec![end.expr.clone()], cx.eval)?],
                cx.eval,
            )?);
        }
        let mut child = Logical::TopN {
            child: Box::new(Logical::DataSource(source)),
            by: vec![end],
            offset: 0,
            count: 1,
        };
        if let Some((targets, wait, shared)) = lock {
            child = Logical::Lock { child: Box::new(child), targets: targets.clone(), wait, shared };
        }
        parts.push(Logical::Aggregation(Box::new(Aggregation {
            child,
            group_by: Vec::new(),
            aggregates: vec![aggregate.clone()],
        })));
    }
    Ok(parts.into_iter().reduce(|left, right| Join::inner(left, right, Vec::new())).unwrap_or(plan))
}

/// The order whose first row has the aggregate's value, if an index has it behind the columns that conditions fix. For
/// one of `several` that index must answer all conditions, or each would scan.
fn end_of_index(source: &DataSource, aggregate: &AggregateCall, several: bool) -> Option<SortItem> {
    let (AggregateFunction::Max | AggregateFunction::Min, [Expr::Column(column)]) =
        (aggregate.function, &aggregate.args[..])
    else {
        return None;
    };
    // These sort by number, and are aggregated as text.
    if matches!(column.field_type.code, TypeCode::Enum | TypeCode::Set) {
        return None;
    }
    let id = |offset: usize| source.column(&ScanColumn::Column(offset)).map(|column| column.unique_id);
    let is_fixed = |id: &u64| source.conditions.iter().any(|own| fixes(own, *id));
    let serves = |key: Vec<u64>| {
        let Some(at) = key.iter().position(|id| *id == column.unique_id) else { return false };
        let answers =
            |own: &Expr| own.is_deterministic() && covered_by(own, &key[..=at].iter().copied().collect());
        key[..at].iter().all(is_fixed) && (!several || source.conditions.iter().all(answers))
    };
    let info = &source.table.info;
    let handle = info.handle_column().and_then(|handle| id(handle.offset));
    let keys = info.ordered_indices().filter(|index| source.hints.sees(index)).map(|index| {
        let parts = index.columns.iter().map(|part| id(part.offset).filter(|_| !part.is_prefix()));
        // Equal entries of a non-unique index are in the order of their handles.
        parts.chain([handle.filter(|_| !index.unique)]).map_while(|id| id).collect()
    });
    let mut keys = keys.chain([Vec::from_iter(handle)]);
    keys.any(serves).then(|| SortItem {
        expr: Expr::Column(column.clone()),
        desc: aggregate.function == AggregateFunction::Max,
    })
}

/// Whether a condition leaves one value of a column. A wrong answer costs time, but does not change the result.
fn fixes(condition: &Expr, id: u64) -> bool {
    let is_column = |operand: &Expr| {
        let operand = match as_call(operand) {
            Some(("cast", [member, ..])) if member.field_type_ref().code == TypeCode::Enum => member,
            _ => operand,
        };
        matches!(operand, Expr::Column(column) if column.unique_id == id)
    };
    match as_call(condition) {
        Some(("eq" | "nulleq", [one, other])) => {
            (is_column(one) && is_constant(other)) || (is_column(other) && is_constant(one))
        }
        Some(("isnull" | "not", [operand])) => is_column(operand),
        _ => false,
    }
}
