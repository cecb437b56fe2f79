//! An equality of a TIMESTAMP column with one of an outer row.
//!
//! As the key of a join it matches instants. As the filter of an apply it compares local times, which occur twice when
//! clocks are set back. A second condition gives the filter the meaning of the key, so that the result does not depend
//! on which of the two is chosen. Unlike the rules, this step cannot be disabled.

use tidewater_expr::internal::sorts_by_instant;
use tidewater_expr::{EvalContext, Expr};
use tidewater_types::deeper;

use crate::expr_tools::{as_call, call};
use crate::logical::Logical;

/// Applies [`add_to`] to all conditions of a plan.
pub(super) fn add_to_plan(plan: &mut Logical, eval: &EvalContext) {
    match plan {
        Logical::DataSource(source) => add_to(&mut source.conditions, eval),
        Logical::Selection { conditions, .. } => add_to(conditions, eval),
        Logical::Join(join) => add_to(&mut join.conditions, eval),
        _ => {}
    }
    for child in plan.children_mut() {
        deeper(|| add_to_plan(child, eval));
    }
}

/// Adds a comparison of instants for each such equality. The equality remains, for indexes.
pub(super) fn add_to(conditions: &mut Vec<Expr>, eval: &EvalContext) {
    let added: Vec<Expr> = conditions.iter().filter_map(|own| same_instant(own, eval)).collect();
    conditions.extend(added);
}

fn same_instant(condition: &Expr, eval: &EvalContext) -> Option<Expr> {
    let (name @ ("eq" | "nulleq"), sides) = as_call(condition)? else { return None };
    let is_with_outer_row = matches!(
        sides,
        [Expr::Column(_), Expr::Correlated { .. }] | [Expr::Correlated { .. }, Expr::Column(_)]
    );
    let is_instant = |side: &Expr| sorts_by_instant(side.field_type_ref(), eval.time_zone());
    if !is_with_outer_row || !sides.iter().all(is_instant) {
        return None;
    }
    let instants: Result<Vec<Expr>, _> =
        sides.iter().map(|side| call("unix_timestamp", vec![side.clone()], eval)).collect();
    let equal = instants.and_then(|instants| call(name, instants, eval));
    Some(equal.expect("the instants of two TIMESTAMP columns are numbers"))
}
