//! `SELECT DISTINCT` from a sorted derived table.
//!
//! If MySQL cannot merge the derived table, it stores the sorted rows and returns each value where it first occurs.
//! Doctrine's paginator relies on that. Hash aggregation has no such order once it runs in parallel or spills, so the
//! rows are numbered and the groups are sorted by their lowest number.

use std::collections::BTreeSet;

use tidewater_expr::{AggregateCall, AggregateFunction, Expr, WindowCall};
use tidewater_plan::SortItem;

use super::Binder;
use crate::PlanError;
use crate::logical::{Logical, Window};

impl Binder<'_> {
    /// Sorts the plan of a `SELECT DISTINCT` of plain columns, if it reads such a table.
    pub(super) fn keep_derived_order(&mut self, plan: &mut Logical) -> Result<(), PlanError> {
        let Logical::Aggregation(distinct) = plan else { return Ok(()) };
        let Logical::Projection { child, exprs, schema } = &mut distinct.child else { return Ok(()) };
        let id = |expr: &Expr| if let Expr::Column(column) = expr { Some(column.unique_id) } else { None };
        let selected: Option<BTreeSet<u64>> = exprs.iter().map(id).collect();
        if !selected.is_some_and(|selected| loses_stored_order(child, &selected)) {
            return Ok(());
        }
        let number = self.computed_column(WindowCall::RowNumber.field_type());
        let calls = vec![(WindowCall::RowNumber, number.clone())];
        child.replace_with(|child| {
            Logical::Window(Box::new(Window { child, partition_by: Vec::new(), order_by: Vec::new(), calls }))
        });
        exprs.push(Expr::Column(number.clone()));
        schema.push(number.clone());
        let call =
            AggregateCall::new(AggregateFunction::Min, vec![Expr::Column(number)], false, self.cx.eval)?;
        let lowest = self.computed_column(call.field_type.clone());
        distinct.aggregates.push((call, lowest.clone()));
        let by = vec![SortItem { expr: Expr::Column(lowest), desc: false }];
        plan.replace_with(|child| Logical::Sort { child: Box::new(child), by });
        Ok(())
    }
}

/// Whether MySQL stores these rows in order, and the selected columns can repeat. If they cannot, no grouping remains
/// in the plan, and an index can still supply the order.
fn loses_stored_order(rows: &Logical, selected: &BTreeSet<u64>) -> bool {
    let Logical::Sort { child, .. } = source_of(rows) else { return false };
    let is_unique = |rows: &Logical| rows.unique_keys().iter().any(|key| key.is_subset(selected));
    !is_unique(rows)
        && match source_of(child) {
            Logical::Aggregation(inner) => !is_unique(&inner.child),
            other => matches!(other, Logical::Union { .. } | Logical::Window(_)),
        }
}

/// The first node below projections and filters.
fn source_of(mut plan: &Logical) -> &Logical {
    while let Logical::Projection { child, .. } | Logical::Selection { child, .. } = plan {
        plan = child;
    }
    plan
}
