//! Trims the inputs of hash joins and exchanges: columns that nothing above reads, and rows whose key is NULL.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

use tidewater_expr::Expr;
use tidewater_types::deeper;

use super::reader::{Node, ReaderKind, Task};
use super::{Optimizer, cost};
use crate::expr_tools::{call, collect_columns};
use crate::logical::Logical;
use crate::{PlanError, PushdownTarget};

/// With fewer NULL keys, the extra condition costs more than it saves.
const NULL_SHARE_MIN: f64 = 0.1;

/// For each node, by its address: the columns that the operators above it read.
#[derive(Default)]
pub(super) struct ReadColumns(HashMap<*const Logical, Rc<BTreeSet<u64>>>);

impl ReadColumns {
    pub(super) fn of(plan: &Logical, output: Option<&BTreeSet<u64>>) -> Self {
        let mut all = Self::default();
        all.note(plan, output.cloned().map(Rc::new));
        all
    }

    /// Adds the nodes of an alternative to `original`.
    pub(super) fn note_form(&mut self, form: &Logical, original: &Logical) {
        if !self.0.is_empty() {
            let above = self.0.get(&std::ptr::from_ref(original)).cloned();
            self.note(form, above);
        }
    }

    /// `above` is `None` where all columns must be kept.
    fn note(&mut self, plan: &Logical, above: Option<Rc<BTreeSet<u64>>>) {
        let mut read = match plan {
            Logical::Projection { .. } | Logical::Aggregation(_) => Some(BTreeSet::new()),
            Logical::Selection { .. }
            | Logical::Sort { .. }
            | Logical::Window(_)
            | Logical::Expand(_)
            | Logical::TopN { .. }
            | Logical::Limit { .. } => above.as_deref().cloned(),
            Logical::Join(join) if !join.apply => above.as_deref().cloned(),
            _ => None,
        };
        if let Some(read) = &mut read {
            plan.exprs().into_iter().for_each(|expr| collect_columns(expr, read));
        }
        let read = read.map(Rc::new);
        for child in plan.children() {
            deeper(|| self.note(child, read.clone()));
        }
        self.0.extend(above.map(|above| (std::ptr::from_ref(plan), above)));
    }
}

impl Optimizer<'_> {
    /// Drops the columns of a large input that were needed only for its own conditions.
    pub(super) fn without_unread_columns(&mut self, plan: &Logical, mut input: Task) -> Task {
        let read = self.read_columns.0.get(&std::ptr::from_ref(plan));
        let Some(read) = read.filter(|_| input.rows() > cost::ROW_PRICED_MAX && self.looked_up.is_empty())
        else {
            return input;
        };
        let (kept, unread): (Vec<_>, Vec<_>) =
            input.schema().into_iter().partition(|column| read.contains(&column.unique_id));
        if kept.is_empty() || unread.is_empty() {
            return input;
        }
        let exprs: Vec<_> = kept.iter().cloned().map(Expr::Column).collect();
        let Node::Reader(reader) = &mut input.node else {
            let (spread, placement, cost) = (input.spread.clone(), input.placement.clone(), input.cost);
            return Task { cost, placement, ..self.project_task(input, exprs, kept).going_along(spread) };
        };
        if self.vars.cop_push_down
            && self.vars.pushdown == PushdownTarget::Tidewater
            && !matches!(reader.kind, ReaderKind::LookUp { .. })
            && exprs.iter().all(|expr| self.can_push(expr))
        {
            reader.push_projection(exprs, kept);
        }
        input
    }

    /// Has the stores drop the rows in which `key` is NULL, if statistics say that these are many.
    pub(super) fn drop_null_keys(&self, input: &mut Task, key: &Expr) -> Result<(), PlanError> {
        let (Node::Reader(reader), Expr::Column(column)) = (&mut input.node, key) else { return Ok(()) };
        let share = self.estimator.null_share(column.unique_id);
        if share >= NULL_SHARE_MIN && self.vars.cop_push_down && reader.takes_filters() {
            let condition = call("not", vec![call("isnull", vec![key.clone()], self.eval)?], self.eval)?;
            if self.can_push(&condition) {
                let rows = reader.rows * (1.0 - share);
                reader.push_selection(vec![condition], rows);
            }
        }
        Ok(())
    }
}
