//! Statements whose filter shares a user variable with their select list or `SET` clause.
//!
//! The executor alternates between a filter and a projection above it, row by row. This module makes the two adjacent
//! where MySQL would alternate.

use tidewater_expr::Expr;
use tidewater_expr::internal::VariableUse;
use tidewater_plan::{JoinKind, ScanColumn, SortItem};

use super::Binder;
use super::dml::WriteTarget;
use crate::logical::{DataSource, Logical};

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
    VariableUse::of(conditions).alternates_with(&VariableUse::of(exprs))
}

/// Returns the table whose rows `plan` returns, alone or beside `(SELECT @n := 0)`.
fn only_table(plan: &Logical) -> Option<&DataSource> {
    let is_one_row = |side: &Logical| match side {
        Logical::Projection { child, .. } => matches!(**child, Logical::Dual { .. }),
        _ => false,
    };
    match plan {
        Logical::DataSource(source) => Some(source),
        Logical::Join(join) if join.kind == JoinKind::Inner && is_one_row(&join.right) => {
            only_table(&join.left)
        }
        Logical::Join(join) if join.kind == JoinKind::Inner && is_one_row(&join.left) => {
            only_table(&join.right)
        }
        _ => None,
    }
}

/// Sorts the rows before they are filtered if MySQL would read them in this order, which is that of the primary key.
/// Returns whether it has added the sort.
pub(super) fn sort_below_filter(plan: &mut Logical, list: &[Expr], order: &[(Expr, bool)]) -> bool {
    let Some((_, is_descending)) = order.first() else { return false };
    let sees_order =
        |conditions: &[Expr]| conditions.iter().any(Expr::sets_variable) || share_variable(conditions, list);
    let Some(input) = input_of_filter(plan, sees_order) else { return false };
    let Some(source) = only_table(input) else { return false };
    let key = source.table.info.primary_key_columns();
    let follows_key = order.iter().enumerate().all(|(position, (expr, desc))| {
        let part = key.get(position).and_then(|part| source.column(&ScanColumn::Column(part.offset)));
        desc == is_descending
            && matches!((expr, part), (Expr::Column(own), Some(part)) if own.unique_id == part.unique_id)
    });
    if follows_key {
        let by = order.iter().map(|(expr, desc)| SortItem { expr: expr.clone(), desc: *desc }).collect();
        input.replace_with(|child| Logical::Sort { child: Box::new(child), by });
    }
    follows_key
}

/// Whether MySQL may find all rows before it changes the first, because the change moves them in the index it scans.
fn changes_scanned_key(plan: &mut Logical, target: &WriteTarget) -> bool {
    let info = &target.table.source.info;
    target.assignments.iter().any(|own| {
        let is_tested = |conditions: &[Expr]| {
            let is_column = |expr: &Expr| {
                matches!(expr, Expr::Column(column) if Some(column.unique_id) == target.columns[own.column])
            };
            conditions.iter().any(|condition| condition.is_deterministic() && condition.contains(&is_column))
        };
        let mut parts = info.indices.iter().flat_map(|index| &index.columns);
        info.primary_key_columns().iter().any(|part| part.offset == own.column)
            || (parts.any(|part| part.offset == own.column) && input_of_filter(plan, is_tested).is_some())
    })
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
        // A trigger must see the variables as they are for its row.
        if !target.table.source.info.triggers.is_empty() || changes_scanned_key(plan, target) {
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
