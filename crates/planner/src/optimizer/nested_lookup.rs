//! Index joins whose inner side is more than a table: a view with joins, a correlated subquery that joins or groups.
//!
//! The keys of a batch go down to the table that the joined columns come from, through operators that treat the rows of
//! each key by themselves. Then the inner side is searched again, with so few rows of that table, which makes index
//! joins of the joins within it, too.

use tidewater_expr::Expr;
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::reader::Task;
use super::{Optimizer, Order};
use crate::PlanError;
use crate::logical::Logical;

/// Inner sides that one statement may search again. Each may have others within it.
pub(super) const SEARCHES_MAX: usize = 32;

/// The table that is read by the keys of an index join around what is searched.
pub(super) struct LookedUp {
    pub(super) table: *const Logical,
    pub(super) reader: Task,
}

impl Optimizer<'_> {
    /// The plan of `inner`, in which `reader` gives the rows of `table`.
    pub(super) fn around_lookup(
        &mut self,
        inner: &Logical,
        table: &Logical,
        reader: Task,
    ) -> Result<Task, PlanError> {
        let mut within = Optimizer::new(inner, self.eval, self.vars, self.next_id);
        within.estimator.assume_rows(table, reader.rows());
        within.looked_up = Some(LookedUp { table, reader });
        within.searches_left = self.searches_left - 1;
        within.warned.clone_from(&self.warned);
        let task = within.best(inner, &Order::none())?;
        (self.next_id, self.searches_left, self.warned) =
            (within.next_id, within.searches_left, within.warned);
        Ok(task)
    }

    /// Whether a plan can be run for each batch of an index join, and gives the same rows each time.
    pub(super) fn can_repeat(&self, plan: &Logical) -> bool {
        let mut repeats = true;
        plan.for_each(&mut |node| {
            repeats &= node.exprs().into_iter().all(Expr::is_deterministic)
                && match node {
                    // A table takes the keys of one join.
                    Logical::DataSource(_) => {
                        self.looked_up.as_ref().is_none_or(|own| !std::ptr::eq(own.table, node))
                    }
                    Logical::Selection { .. }
                    | Logical::Projection { .. }
                    | Logical::Aggregation(_)
                    | Logical::Window(_)
                    | Logical::Join(_) => true,
                    _ => false,
                };
        });
        repeats
    }
}

/// The table that a column of a plan comes from, and its id there. The plan's rows with some values of the column are
/// the same if the table gives only the rows with these.
pub(super) fn origin(plan: &Logical, id: u64) -> Option<(&Logical, u64)> {
    let column = |expr: &Expr| if let Expr::Column(column) = expr { Some(column.unique_id) } else { None };
    deeper(|| match plan {
        Logical::DataSource(source) => {
            source.columns.iter().any(|(_, own)| own.unique_id == id).then_some((plan, id))
        }
        Logical::Selection { child, .. } => origin(child, id),
        Logical::Projection { child, exprs, schema } => {
            origin(child, column(&exprs[schema.iter().position(|own| own.unique_id == id)?])?)
        }
        Logical::Aggregation(agg) => {
            origin(&agg.child, column(&agg.group_by.iter().find(|(_, own)| own.unique_id == id)?.0)?)
        }
        Logical::Window(window) if window.partition_by.iter().any(|key| column(key) == Some(id)) => {
            origin(&window.child, id)
        }
        Logical::Join(join) if !join.apply => match join.kind {
            JoinKind::Inner => origin(&join.left, id).or_else(|| origin(&join.right, id)),
            JoinKind::RightOuter => origin(&join.right, id),
            _ => origin(&join.left, id),
        },
        _ => None,
    })
}
