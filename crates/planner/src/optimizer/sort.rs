//! Sorts, which enforce an order, and windows, which need one.

use std::sync::Arc;

use tidewater_plan::{self as physical, Distribution, PhysicalPlan, Sort, SortItem};

use super::distribution::{SHARED_ROWS_MIN, Spread, can_merge_by, is_short};
use super::reader::{Node, Task};
use super::{Optimizer, Required, base, bind, bind_all, bind_items, can_order, cost};
use crate::PlanError;
use crate::cost_factors::Priced;
use crate::logical::{Logical, Window};

/// Fewer partitions would fall to the workers too unevenly.
const PARTITIONS_MIN: f64 = 32.0;

impl Optimizer<'_> {
    /// Sorts if an order is required.
    pub(super) fn enforce(&mut self, task: Task, required: &Required) -> Result<Task, PlanError> {
        if !required.has_order() {
            return Ok(task);
        }
        let by = required.items(&task.schema())?;
        Ok(self.sort_task(task, by))
    }

    /// The rows of a plan in one stream and in an order: by a sort, or from an input that has it.
    pub(super) fn sort(
        &mut self,
        child: &Logical,
        by: &[SortItem],
        rows_wanted: Option<f64>,
    ) -> Result<Task, PlanError> {
        let unordered = self.best(child, &Required::none())?;
        if by.is_empty() {
            return Ok(unordered.gathered());
        }
        let sorted = self.sort_task(unordered, by.to_vec());
        if let Some(required) = Required::ordered(by).map(|order| order.taking(rows_wanted))
            && can_order(child, &required)
        {
            let ordered = self.best(child, &required)?;
            let margin = rows_wanted.map_or(1.0, |_| super::limit::full_read_margin(child));
            if ordered.cost_at_root() < sorted.cost * margin {
                return Ok(ordered.gathered());
            }
        }
        Ok(sorted)
    }

    /// Workers sort parts of many rows, which are merged.
    fn sort_task(&mut self, task: Task, by: Vec<SortItem>) -> Task {
        let (input, is_shared) = (task.spread.clone(), task.rows() >= SHARED_ROWS_MIN && can_merge_by(&by));
        let mut sorted = self.sort_alone(task, by);
        if is_shared && input.is_open() {
            return sorted.staying(input).gathered();
        }
        if let (Node::Root(plan), true) = (&mut sorted.node, is_shared) {
            plan.base_mut().distribution = Distribution::InTurn;
        }
        sorted
    }

    pub(super) fn sort_alone(&mut self, task: Task, by: Vec<SortItem>) -> Task {
        let rows = task.rows();
        let cost = task.cost_at_root() + cost::sort(rows) * self.factor(Priced::Sort);
        let child = Arc::new(task.close());
        let by = bind_items(by, child.schema());
        let schema = child.schema().to_vec();
        Task::root(PhysicalPlan::Sort(Sort { base: base(rows, schema), child, by }), cost)
    }

    /// Over one ordered stream, or in workers that each have whole partitions.
    pub(super) fn window(&mut self, window: &Window, required: &Required) -> Result<Task, PlanError> {
        let order = window.sort_items();
        let mut input = self.sort(&window.child, &order, None)?;
        if required.rows_wanted.is_none() && self.can_share(window, &order, input.rows()) {
            let together = window.partition_by.clone();
            let shared = self.best(&window.child, &Required { order, together, ..Required::none() })?;
            if shared.cost < input.cost_at_root() + cost::project(input.rows(), window.calls.len()) {
                input = shared;
            }
        }
        let keep_order = required.has_order() && window.is_ordered_by(&required.order);
        let task = window_over(window, input, keep_order);
        if keep_order { Ok(task.gathered()) } else { self.enforce(task, required) }
    }

    /// A window with its sort, over an input in no order.
    pub(super) fn sorted_window(&mut self, window: &Window, input: Task) -> Task {
        let order = window.sort_items();
        let sorted = if order.is_empty() {
            input.gathered()
        } else if self.can_share(window, &order, input.rows()) {
            self.sort_alone(input, order).staying(Spread::Exchanged(window.partition_by.clone()))
        } else {
            self.sort_task(input, order)
        };
        window_over(window, sorted, false)
    }

    fn can_share(&self, window: &Window, order: &[SortItem], rows: f64) -> bool {
        let keys: Vec<_> = window.partition_by.iter().collect();
        rows >= SHARED_ROWS_MIN
            && !keys.is_empty()
            && can_merge_by(order)
            && window.calls.iter().flat_map(|(call, _)| call.exprs()).all(Distribution::allows)
            && window.calls.iter().all(|(_, column)| is_short(&column.field_type))
            && self.estimator.group_rows(&keys, rows) >= PARTITIONS_MIN
    }
}

fn window_over(window: &Window, input: Task, keep_order: bool) -> Task {
    let (rows, spread) = (input.rows(), input.spread.clone());
    let cost = input.cost_at_root() + cost::project(rows, window.calls.len() + 1);
    let child = Arc::new(input.close());
    let (mut calls, columns): (Vec<_>, Vec<_>) = window.calls.iter().cloned().unzip();
    for expr in calls.iter_mut().flat_map(|call| call.exprs_mut()) {
        *expr = bind(expr.clone(), child.schema());
    }
    let node = physical::Window {
        base: base(rows, child.schema().iter().cloned().chain(columns).collect()),
        partition_by: bind_all(window.partition_by.clone(), child.schema()),
        order_by: bind_items(window.order_by.clone(), child.schema()),
        calls,
        keep_order,
        child,
    };
    debug_assert!(!matches!(spread, Spread::Exchanged(_)), "partitions are sorted");
    Task::root(PhysicalPlan::Window(node), cost).staying(spread)
}
