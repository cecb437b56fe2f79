//! LIMIT and top-N.

use std::sync::Arc;

use tidewater_plan::*;

use super::access::scan_direction;
use super::reader::{Node, Task};
use super::{Optimizer, Required, base, bind_items, can_order, cost, union};
use crate::PlanError;
use crate::cost_factors::Priced;
use crate::logical::{DataSource, Logical};

/// The longest beginning of an order that an index is asked for.
const PRESORTED_MAX: usize = 3;
/// The most partitions that each get a reader of their own.
const ORDERED_PARTITIONS_MAX: usize = 128;
/// Starting such a reader costs about as much as sorting this many rows.
const PARTITION_READER_ROWS: f64 = 100.0;

/// How much more a read that stops at a limit may cost than sorting all rows.
///
/// A queue that is estimated to be empty costs about the same either way, but a sort locks its whole backlog.
pub(super) fn full_read_margin(input: &Logical) -> f64 {
    if matches!(input, Logical::DataSource(source) if source.locks_ranges) { 1.5 } else { 1.0 }
}

impl Optimizer<'_> {
    pub(crate) fn limit(
        &mut self,
        child: &Logical,
        offset: u64,
        count: u64,
        required: &Required,
    ) -> Result<Task, PlanError> {
        if required.has_order() {
            // Which rows the limit takes must not depend on the order wanted above it.
            let task = self.limit(child, offset, count, &Required::none())?;
            return self.enforce(task, required);
        }
        let wanted = offset.saturating_add(count);
        let task = self.best(child, &Required { rows_wanted: Some(wanted as f64), ..Required::none() })?;
        Ok(self.limit_task(task, offset, count))
    }

    pub(super) fn limit_task(&mut self, mut task: Task, offset: u64, count: u64) -> Task {
        let wanted = offset.saturating_add(count);
        let before = task.rows().max(1.0);
        if let Node::Reader(reader) = &mut task.node
            && self.vars.cop_push_down
            && !reader.is_aggregated
        {
            reader.push_limit(wanted);
        }
        // Readers stop early.
        let part = (wanted as f64 / before).min(1.0);
        task.cost = cost::REQUEST + (task.cost - cost::REQUEST).max(0.0) * part;
        let cost = task.cost_at_root() + self.factor(Priced::Limit);
        let rows = (task.rows() - offset as f64).clamp(0.0, count as f64);
        let child = Arc::new(task.close());
        let schema = child.schema().to_vec();
        Task::root(PhysicalPlan::Limit(Limit { base: base(rows, schema), child, offset, count }), cost)
    }

    /// The first rows of an order: by an index that has the order, or by looking at all rows.
    pub(crate) fn top_n(
        &mut self,
        child: &Logical,
        by: &[SortItem],
        offset: u64,
        count: u64,
    ) -> Result<Task, PlanError> {
        let wanted = offset.saturating_add(count);
        if let Some(nearest) = self.read_nearest(child, by, wanted)? {
            return Ok(self.top_n_over(nearest, by, offset, count));
        }
        let mut ordered = None;
        if let Some(order) = Required::ordered(by).map(|order| order.taking(Some(wanted as f64)))
            && can_order(child, &order)
        {
            let task = self.best(child, &order)?;
            if !has_sort(&task) {
                let cost = task.cost_at_root();
                let mut task = self.limit_task(task, offset, count);
                // The reader's cost already counts only what is wanted.
                task.cost = cost + self.factor(Priced::Limit);
                ordered = Some(task);
            }
        }
        if ordered.is_none()
            && let Some(firsts) = self.first_of_each_partition(child, by, wanted)?
        {
            let task = self.top_n_over(firsts, by, offset, count);
            if child.locks_ranges() {
                return Ok(task);
            }
            ordered = Some(task);
        }
        let input = self.best(child, &Required::none())?;
        let mut best = self.top_n_over(input, by, offset, count);
        if let Some((cost, input, presorted)) = self.presorted(child, by, wanted)?
            && cost < best.cost
        {
            best = Task::root(
                PhysicalPlan::TopN(TopN { presorted, ..top_n_node(input, by, offset, count) }),
                cost,
            );
        }
        Ok(ordered.filter(|ordered| ordered.cost <= best.cost * full_read_margin(child)).unwrap_or(best))
    }

    /// Partitions have no common order. If an index has the order within each, only their first rows are read. That is
    /// worth a reader for each if they are large, or if the statement locks what it scans.
    fn first_of_each_partition(
        &mut self,
        child: &Logical,
        by: &[SortItem],
        wanted: u64,
    ) -> Result<Option<Task>, PlanError> {
        let Logical::DataSource(source) = child else { return Ok(None) };
        let (Some(partitions), Some(order)) = (&source.table.partitions, Required::ordered(by)) else {
            return Ok(None);
        };
        if !source.storage.allows_rows || source.is_sample || self.choices.is_some() {
            return Ok(None);
        }
        let positions: Vec<usize> = match &partitions.left {
            PartitionsLeft::These(left) => left.to_vec(),
            PartitionsLeft::All | PartitionsLeft::Deferred(_) => {
                (0..source.table.info.partitions().len()).filter(|at| partitions.includes(*at)).collect()
            }
        };
        if !(2..=ORDERED_PARTITIONS_MAX).contains(&positions.len()) {
            return Ok(None);
        }
        let order = order.taking(Some(wanted as f64));
        let partition = |position: usize| {
            let mut one = DataSource::clone(source);
            let (named, left) = (Some([position].into()), PartitionsLeft::These([position].into()));
            one.table.partitions =
                Some(Arc::new(Partitions { named, left, ..Partitions::clone(partitions) }));
            one
        };
        if !source.locks_ranges {
            let rows_min = positions.len() as f64 * (wanted as f64 + PARTITION_READER_ROWS);
            if source.table_stats.pseudo || self.estimator.rows(child) < rows_min {
                return Ok(None);
            }
            let one = partition(positions[0]);
            if !self.paths_for(&one, &order).iter().any(|path| scan_direction(path, &order, &one).is_some()) {
                return Ok(None);
            }
        }
        let mut operands = Vec::new();
        for position in positions {
            let one = partition(position);
            let task = self.best_access(&one, &order)?;
            let first = if !has_sort(&task) {
                self.limit_task(task, 0, wanted)
            } else if source.locks_ranges {
                return Ok(None);
            } else {
                // Tables that are partitioned by time have empty partitions, for which no index is cheaper.
                let rows = self.best_access(&one, &Required::none())?;
                self.top_n_over(rows, by, 0, wanted)
            };
            operands.push(self.with_exact_columns(first, child));
        }
        Ok(Some(union(operands, &child.schema())))
    }

    /// A top-N that looks at all rows of a task, first on the stores if it is a reader.
    pub(super) fn top_n_over(&self, mut task: Task, by: &[SortItem], offset: u64, count: u64) -> Task {
        let wanted = offset.saturating_add(count);
        let own = cost::top_n(task.rows(), wanted as f64) * self.factor(Priced::TopN);
        task.note_cost();
        if let Node::Reader(reader) = &mut task.node
            && self.vars.cop_push_down
            && !reader.is_aggregated
            && by.iter().all(|item| self.can_push(&item.expr))
        {
            reader.push_top_n(by.to_vec(), wanted);
        }
        let total = task.cost_at_root() + own;
        Task::root(PhysicalPlan::TopN(top_n_node(task, by, offset, count)), total)
    }

    /// An index may have the beginning of an order, as that on `(a, b)` has of `a, b DESC`. Gives the cost of a top-N
    /// over it, its rows, and how many of the items they are sorted by.
    fn presorted(
        &mut self,
        child: &Logical,
        by: &[SortItem],
        wanted: u64,
    ) -> Result<Option<(f64, Task, usize)>, PlanError> {
        let all = self.estimator.rows(child);
        for length in (1..by.len().min(PRESORTED_MAX + 1)).rev() {
            let keys: Vec<_> = by[..length].iter().map(|item| &item.expr).collect();
            let rows = wanted as f64 + all / self.estimator.group_rows(&keys, all).max(1.0);
            let order = Required::ordered(&by[..length]).map(|order| order.taking(Some(rows)));
            let Some(order) = order.filter(|order| can_order(child, order)) else { continue };
            let task = self.best(child, &order)?;
            if !has_sort(&task) {
                let own = cost::top_n(rows, wanted as f64) * self.factor(Priced::TopN);
                return Ok(Some((task.cost_at_root() + own, task, length)));
            }
        }
        Ok(None)
    }
}

fn top_n_node(input: Task, by: &[SortItem], offset: u64, count: u64) -> TopN {
    let base = base((input.rows() - offset as f64).clamp(0.0, count as f64), input.schema());
    let by = bind_items(by.to_vec(), &base.schema);
    TopN { base, child: Arc::new(input.close()), by, presorted: 0, offset, count }
}

/// Whether an order was enforced at the top (below what passes it).
pub(super) fn has_sort(task: &Task) -> bool {
    fn sorted(plan: &PhysicalPlan) -> bool {
        match plan {
            PhysicalPlan::Sort(_) => true,
            PhysicalPlan::Selection(node) => sorted(&node.child),
            PhysicalPlan::Projection(node) => sorted(&node.child),
            PhysicalPlan::SelectLock(node) => sorted(&node.child),
            PhysicalPlan::Limit(node) => sorted(&node.child),
            _ => false,
        }
    }
    matches!(&task.node, Node::Root(plan) if sorted(plan))
}
