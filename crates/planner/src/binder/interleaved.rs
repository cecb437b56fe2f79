//! Statements whose filter shares a user variable with their select list or `SET` clause.
//!
//! The executor alternates between a filter and a projection above it, row by row. This module makes the two adjacent
//! where MySQL would alternate.

use std::collections::BTreeSet;

use tidewater_expr::Expr;
use tidewater_expr::internal::VariableUse;
use tidewater_plan::SortItem;

use super::Binder;
use super::dml::WriteTarget;
use crate::logical::Logical;

/// Returns the input of the filters at the top of `plan`, if the conditions of one of them pass `test`.
fn input_of_filter(plan: &mut Logical, test: impl Fn(&[Expr]) -> bool) -> Option<&mut Logical> {
    let (mut input, mut is_found) = (plan, false);
    while matches!(input, Logical::Selection { .. } | Logical::Lock { .. }) {
        is_found |= matches!(input, Logical::Selection { conditions, .. } if test(conditions));
        input = input.children_mut().swap_remove(0);
    }
    is_found.then_some(input)
}

fn share_variable(conditions: &[Expr], exprs: &[Expr]) -> bool {
    VariableUse::of(conditions).conflicts_with(&VariableUse::of(exprs))
}

/// Sorts the rows before they are filtered if the order begins with a unique key, whose index MySQL would read. Returns
/// whether it has added the sort.
pub(super) fn sort_below_filter(plan: &mut Logical, list: &[Expr], order: &[(Expr, bool)]) -> bool {
    let Some((Expr::Column(first), _)) = order.first() else { return false };
    let sees_order =
        |conditions: &[Expr]| conditions.iter().any(Expr::sets_variable) || share_variable(conditions, list);
    let Some(input) = input_of_filter(plan, sees_order) else { return false };
    let (key, mut is_key) = (BTreeSet::from([first.unique_id]), false);
    input.for_each(&mut |node| {
        is_key |= matches!(node, Logical::DataSource(_)) && node.unique_keys().contains(&key);
    });
    if !is_key || !order.iter().all(|(expr, _)| matches!(expr, Expr::Column(_))) {
        return false;
    }
    let by = order.iter().map(|(expr, desc)| SortItem { expr: expr.clone(), desc: *desc }).collect();
    input.replace_with(|child| Logical::Sort { child: Box::new(child), by });
    true
}

impl Binder<'_> {
    /// Moves the assignments that use variables into a projection, because the writer starts only after the filter has
    /// ended. They stay in the writer if one of them reads a column that an earlier assignment has changed.
    pub(super) fn assign_beside_filter(&mut self, plan: &mut Logical, target: &mut WriteTarget) {
        let (mut moved, mut values, mut changed) = (Vec::new(), Vec::new(), Vec::new());
        let mut reads_changed = false;
        for (position, assignment) in target.assignments.iter().enumerate() {
            if let Some(value) = &assignment.value
                && !VariableUse::of(std::slice::from_ref(value)).is_empty()
            {
                value.columns(&mut |column| reads_changed |= changed.contains(&Some(column.unique_id)));
                moved.push(position);
                values.push(value.clone());
            }
            changed.push(target.columns[assignment.column]);
        }
        if values.is_empty()
            || reads_changed
            || input_of_filter(plan, |conditions| share_variable(conditions, &values)).is_none()
        {
            return;
        }
        let mut schema = plan.schema();
        let mut exprs: Vec<Expr> = schema.iter().cloned().map(Expr::Column).collect();
        for (position, value) in moved.into_iter().zip(values) {
            let column = self.computed_column(value.field_type());
            target.assignments[position].value = Some(Expr::Column(column.clone()));
            schema.push(column);
            exprs.push(value);
        }
        plan.replace_with(|child| Logical::Projection { child: Box::new(child), exprs, schema });
    }
}
