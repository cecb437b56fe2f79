//! Makes a filter alternate with a select list, row by row, if one assigns a user variable that the other
//! uses: `SELECT @total := @total + price FROM items WHERE @total < 100`.
//!
//! As in MySQL, the two do not alternate across a sort or an aggregation.

use tidewater_expr::Expr;
use tidewater_expr::internal::VariableUse;
use tidewater_plan::{self as plan, PhysicalPlan};
use tidewater_types::deeper;

use super::{Builder, Leaves};
use crate::{BoxedOperator, ExecContext, ExecError, Projection, Selection};

impl<L: Leaves> Builder<L> {
    /// Returns the operator of such a select list or filter, and `None` for any other node.
    pub(super) fn interleaved(
        &self,
        ctx: &ExecContext,
        plan: &PhysicalPlan,
    ) -> Result<Option<BoxedOperator>, ExecError> {
        let address = |filter: &plan::Selection| Some(std::ptr::from_ref(filter).addr());
        Ok(match plan {
            PhysicalPlan::Projection(node) => {
                let Some(filter) = filter_of(node) else { return Ok(None) };
                let child =
                    Self { interleaved_filter: address(filter), ..self.clone() }.build(&node.child)?;
                Some(Box::new(Projection::new(ctx, child, node.exprs.clone()).interleaved()))
            }
            PhysicalPlan::Selection(node) if self.interleaved_filter == address(node) => {
                let filter = Selection::new(ctx, self.build(&node.child)?, node.conditions.clone());
                Some(Box::new(filter.interleaved(assigns_for_each_row(&node.child))))
            }
            _ => None,
        })
    }
}

/// Returns the lowest filter that shares a variable with `list`. The operators between them get one row at a time.
fn filter_of(list: &plan::Projection) -> Option<&plan::Selection> {
    let (mut below, mut filters) = (&*list.child, Vec::new());
    loop {
        below = match below {
            PhysicalPlan::Selection(node) => {
                let used = VariableUse::of(&node.conditions);
                if !used.is_empty() {
                    filters.push((node, used));
                }
                &node.child
            }
            // A derived table that assigns variables is computed completely before it is read.
            PhysicalPlan::Projection(node) if !node.exprs.iter().any(Expr::sets_variable) => &node.child,
            PhysicalPlan::Limit(node) => &node.child,
            PhysicalPlan::SelectLock(node) => &node.child,
            _ => break,
        };
    }
    if filters.is_empty() {
        return None;
    }
    let listed = VariableUse::of(&list.exprs);
    filters.into_iter().rev().find(|(_, used)| used.alternates_with(&listed)).map(|(node, _)| node)
}

/// Whether `plan` assigns variables for each of its rows. The usual `(SELECT @total := 0)` does so only once.
fn assigns_for_each_row(plan: &PhysicalPlan) -> bool {
    let exprs: &[Expr] = match plan {
        PhysicalPlan::Projection(node) if !matches!(*node.child, PhysicalPlan::TableDual(_)) => &node.exprs,
        PhysicalPlan::Selection(node) => &node.conditions,
        _ => &[],
    };
    exprs.iter().any(Expr::sets_variable)
        || plan.children().into_iter().any(|child| deeper(|| assigns_for_each_row(child)))
}
