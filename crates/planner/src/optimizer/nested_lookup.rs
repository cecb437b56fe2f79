//! Index joins whose inner side is more than a table: a view with joins, a subquery that joins or groups, a UNION.
//!
//! The keys of a batch go down to the table that the joined columns come from, through operators that treat the rows of
//! each key by themselves; below a UNION, to one table of each operand. Then the inner side is searched again, with so
//! few rows of these tables, which makes index joins of the joins within it, too.

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::reader::Task;
use super::{Optimizer, Required};
use crate::PlanError;
use crate::logical::Logical;

/// Inner sides that one statement may search again. Each may have others within it.
pub(super) const SEARCHES_MAX: usize = 32;

/// A table that is read by the keys of an index join around what is searched.
pub(super) struct LookedUp {
    pub(super) table: *const Logical,
    pub(super) reader: Task,
}

impl Optimizer<'_> {
    /// The plan of `inner`, in which these readers give the rows of their tables.
    pub(super) fn around_lookup(
        &mut self,
        inner: &Logical,
        tables: Vec<LookedUp>,
    ) -> Result<Task, PlanError> {
        let mut within = Optimizer::new(inner, self.eval, self.vars, self.budget, self.next_id, None);
        inner.for_each(&mut |node| {
            if let Some(own) = tables.iter().find(|own| std::ptr::eq(own.table, node)) {
                within.estimator.assume_rows(node, own.reader.rows());
            }
        });
        within.looked_up = tables;
        within.searches_left = self.searches_left - 1;
        within.warned.clone_from(&self.warned);
        let task = within.without_mpp(|this| this.best(inner, &Required::none()))?;
        (self.next_id, self.searches_left, self.warned) =
            (within.next_id, within.searches_left, within.warned);
        Ok(task)
    }

    /// The reader of a table that the index join around gives its keys.
    pub(super) fn looked_up_reader(&self, table: &Logical) -> Option<&Task> {
        self.looked_up.iter().find(|own| std::ptr::eq(own.table, table)).map(|own| &own.reader)
    }

    /// Whether a plan can be run for each batch of an index join, and gives the same rows each time.
    pub(super) fn can_repeat(&self, plan: &Logical) -> bool {
        let mut repeats = true;
        plan.for_each(&mut |node| {
            repeats &= node.exprs().into_iter().all(Expr::is_deterministic)
                && match node {
                    // A table takes the keys of one join.
                    Logical::DataSource(_) => self.looked_up_reader(node).is_none(),
                    Logical::Selection { .. }
                    | Logical::Projection { .. }
                    | Logical::Aggregation(_)
                    | Logical::Window(_)
                    | Logical::Union { .. }
                    | Logical::Dual { .. }
                    | Logical::Join(_) => true,
                    _ => false,
                };
        });
        repeats
    }
}

/// The tables that a column of a plan comes from, and its ids there: several only below a UNION. The plan's rows with
/// some values of the column are the same if any of the tables give only their rows with these.
pub(super) fn origins(plan: &Logical, id: u64) -> Vec<(&Logical, u64)> {
    let column = |expr: &Expr| if let Expr::Column(column) = expr { Some(column.unique_id) } else { None };
    let place_in = |schema: &[ColumnRef]| schema.iter().position(|own| own.unique_id == id);
    let found = deeper(|| match plan {
        Logical::DataSource(source) => {
            source.columns.iter().any(|(_, own)| own.unique_id == id).then(|| vec![(plan, id)])
        }
        Logical::Selection { child, .. } => Some(origins(child, id)),
        Logical::Projection { child, exprs, schema } => {
            Some(origins(child, column(&exprs[place_in(schema)?])?))
        }
        Logical::Aggregation(agg) => {
            Some(origins(&agg.child, column(&agg.group_by.iter().find(|(_, own)| own.unique_id == id)?.0)?))
        }
        Logical::Window(window) if window.partition_by.iter().any(|key| column(key) == Some(id)) => {
            Some(origins(&window.child, id))
        }
        Logical::Join(join) if !join.apply => Some(match join.kind {
            JoinKind::Inner => [origins(&join.left, id), origins(&join.right, id)].concat(),
            JoinKind::RightOuter => origins(&join.right, id),
            _ => origins(&join.left, id),
        }),
        Logical::Union { children, schema } => {
            let place = place_in(schema)?;
            Some(children.iter().flat_map(|child| origins(child, child.schema()[place].unique_id)).collect())
        }
        _ => None,
    });
    found.unwrap_or_default()
}
