//! ONLY_FULL_GROUP_BY: what a query with DISTINCT may be ordered by.
//!
//! A sort key must be computed from the select list. Subqueries, stored functions and window functions are columns of
//! the plan by the time of the check, so these columns are traced to the values that they read.

use std::collections::BTreeSet;

use tidewater_expr::Expr;
use tidewater_types::deeper;

use crate::expr_tools::{correlated_ids, same};
use crate::logical::Logical;

/// The columns that can differ between rows that DISTINCT merges.
pub(super) struct Unselected<'e> {
    selected: &'e [Expr],
    /// Also holds the selected columns of the input, which `selected` overrides.
    columns: BTreeSet<u64>,
}

impl<'e> Unselected<'e> {
    /// `input` are the columns that `plan` had before the select list was bound.
    pub(super) fn new(plan: &Logical, input: &BTreeSet<u64>, selected: &'e [Expr]) -> Self {
        let mut unselected = Self { selected, columns: input.clone() };
        unselected.trace(plan, input);
        unselected
    }

    /// Whether the expression reads one of them outside of a selected expression.
    pub(super) fn is_read_by(&self, expr: &Expr) -> bool {
        if self.selected.iter().any(|own| same(own, expr)) {
            return false;
        }
        match expr {
            Expr::Column(column) => self.columns.contains(&column.unique_id),
            Expr::Function(call) => deeper(|| call.args.iter().any(|arg| self.is_read_by(arg))),
            _ => false,
        }
    }

    fn contains(&self, id: u64) -> bool {
        self.columns.contains(&id)
            && !self.selected.iter().any(|own| matches!(own, Expr::Column(column) if column.unique_id == id))
    }

    /// Adds the columns above the input that are computed from one of them.
    fn trace(&mut self, plan: &Logical, input: &BTreeSet<u64>) {
        let (own, children) = (plan.column_ids(), plan.children());
        let Some((child, subqueries)) = children.split_first() else { return };
        if own.is_subset(input) {
            return;
        }
        deeper(|| self.trace(child, input));
        match plan {
            Logical::Projection { exprs, schema, .. } => {
                for (expr, column) in exprs.iter().zip(schema) {
                    if self.is_read_by(expr) {
                        self.columns.insert(column.unique_id);
                    }
                }
            }
            // MySQL checks the arguments of a window function, but not the keys of its window.
            Logical::Window(window) => {
                for (call, column) in &window.calls {
                    if call.exprs().into_iter().any(|expr| self.is_read_by(expr)) {
                        self.columns.insert(column.unique_id);
                    }
                }
            }
            _ => {
                let mut outer: BTreeSet<u64> = BTreeSet::new();
                for subquery in subqueries {
                    subquery.for_each(&mut |node| {
                        outer.extend(node.exprs().into_iter().flat_map(correlated_ids))
                    });
                }
                if outer.into_iter().any(|id| self.contains(id))
                    || plan.exprs().into_iter().any(|expr| self.is_read_by(expr))
                {
                    self.columns.extend(own.difference(&child.column_ids()));
                }
            }
        }
    }
}
