//! MPP: plans whose operators run on the stores, in fragments between exchanges.
//!
//! ```text
//! SQL node     final aggregation                      Placement::Single
//!                 ▲ PassThrough
//! each store   partial aggregation ◄─ join ◄─ scan    Placement::Partitioned
//!                                      ▲ Broadcast
//! each store                          scan
//! ```
//!
//! A parent requires a [`Layout`] of its input. Each operator offers candidates, an exchange is added to those whose
//! [`Placement`] does not satisfy the layout, and the cheapest wins. The SQL node requires [`Layout::Single`] and is
//! itself that single task. An operator without candidates runs on the SQL node; its inputs are searched separately.
//!
//! Costs in this module are the work of all tasks together. Work that cannot be shared counts once for each task.

mod aggregation;
mod exchange;
mod join;

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::{Distribution, PhysicalPlan, ScanColumn, ScanMethod};
use tidewater_types::deeper;

pub(crate) use self::exchange::{Layout, Placement};
use super::explore::COST_SHARE_MAX;
use super::reader::{Node, ReaderKind, Task};
use super::{Optimizer, Required};
use crate::estimate::source_ndv;
use crate::hints::JoinHint;
use crate::logical::{DataSource, Logical};
use crate::{EngineSettings, PlanError, ReadKeys, Reader};

/// Whether and how a statement may use MPP.
#[derive(Clone, Copy, Default)]
pub(super) struct MppPolicy {
    /// MPP is used wherever possible, and obstacles are reported.
    is_forced: bool,
    /// MPP can be cheaper. In one process it cannot: it adds exchanges to the same work on the same cores.
    can_pay: bool,
    stores: usize,
}

impl MppPolicy {
    pub(super) fn note(&mut self, source: &DataSource, engines: &EngineSettings) {
        let hints = &source.hints;
        let mut joins = hints.joins.iter().chain(hints.view_joins.iter().map(|own| &own.hint));
        self.is_forced |= (engines.enforces_mpp && !source.storage.is_exempt)
            || hints.phases.is_some()
            || joins.any(|hint| matches!(hint, JoinHint::Shuffle | JoinHint::Broadcast));
        if let Some(replica) = source.storage.replica.as_ref().filter(|_| source.allows_columns()) {
            self.stores = self.stores.max(replica.store_count);
            self.can_pay = engines.allows_mpp && (engines.has_remote_stores || self.stores > 1);
        }
    }

    pub(super) fn is_forced(self) -> bool {
        self.is_forced
    }

    pub(super) fn is_considered(self) -> bool {
        self.is_forced || self.can_pay
    }

    /// The tasks of a fragment. One store is priced like two, since it still takes work off the SQL node.
    fn tasks(self) -> f64 {
        self.stores.max(2) as f64
    }
}

impl Optimizer<'_> {
    /// `local`, or an MPP plan that is cheaper or enforced.
    pub(super) fn or_mpp(
        &mut self,
        plan: &Logical,
        required: &Required,
        local: Task,
    ) -> Result<Task, PlanError> {
        let may_pay = self.mpp.can_pay
            && self.memo.is_some()
            && required.rows_wanted.is_none()
            && local.cost_at_root() > super::cost::FRAGMENT
            && !(plan.locks_ranges() && searches_keys(&local.clone().close()));
        if !(may_pay || self.mpp.is_forced) || is_lookup(&local.clone().close()) {
            return Ok(local);
        }
        let Some(mut task) = self.best_on_stores(plan, Layout::Single)? else { return Ok(local) };
        // The stores share the work of readers in any plan.
        let readers = reader_cost(&task.clone().close()).min(task.cost);
        task.cost = readers + (task.cost - readers) / self.mpp.tasks();
        let task = self.enforce(task, required)?;
        Ok(if self.mpp.is_forced || task.cost < local.cost_at_root() { task } else { local })
    }

    /// Searches a plan that runs many times, which is too often to dispatch tasks.
    pub(super) fn without_mpp<T>(&mut self, search: impl FnOnce(&mut Self) -> T) -> T {
        let policy = std::mem::take(&mut self.mpp);
        let found = search(self);
        self.mpp = policy;
        found
    }

    /// The cheapest plan that runs on the stores with this layout, if there is any.
    fn best_on_stores(&mut self, plan: &Logical, layout: Layout) -> Result<Option<Task>, PlanError> {
        let required = Required { on_stores: Some(layout.clone()), ..Required::none() };
        if let Some(winner) = self.winner(plan, &required) {
            return Ok(winner.task.clone());
        }
        self.eval.check_killed()?;
        let mut best = deeper(|| self.cheapest_candidate(plan, &layout))?;
        if let Some(cost) = best.as_ref().map(|task| task.cost) {
            let mut bound = cost * COST_SHARE_MAX;
            for form in self.other_forms(plan, cost) {
                if !matches!(&*form.plan, Logical::Join(join) if join.apply)
                    && let Some(task) = deeper(|| self.cheapest_candidate(&form.plan, &layout))?
                    && task.cost < bound
                {
                    (bound, best) = (task.cost, Some(task));
                }
            }
        }
        self.keep(plan, &required, best.as_ref());
        Ok(best)
    }

    fn cheapest_candidate(&mut self, plan: &Logical, layout: &Layout) -> Result<Option<Task>, PlanError> {
        let candidates = match plan {
            Logical::Join(join) => self.joins_on_stores(plan, join)?,
            Logical::Aggregation(agg) => self.aggregations_on_stores(plan, agg)?,
            Logical::DataSource(source) => Vec::from_iter(self.scan_on_stores(plan, source)?),
            Logical::Union { children, schema } => Vec::from_iter(self.union_on_stores(children, schema)?),
            _ => self.operators_on_stores(plan, layout)?,
        };
        let arranged = candidates.into_iter().map(|task| {
            if layout.accepts(&task.placement) {
                return task;
            }
            let task = self.without_unread_columns(plan, task);
            self.arrange(task, layout)
        });
        Ok(arranged.min_by(|one, other| one.cost.total_cmp(&other.cost)))
    }

    fn scan_on_stores(&mut self, plan: &Logical, source: &DataSource) -> Result<Option<Task>, PlanError> {
        let obstacle = match source.column_obstacle() {
            _ if source.storage.is_exempt => return Ok(None),
            _ if !self.vars.engines().allows_mpp => "tidb_allow_mpp is off",
            Some(obstacle) => obstacle,
            None if source.dirty => "the transaction has written to the table",
            None if !self.stores_can_evaluate(plan) => return Ok(None),
            None => {
                let required = Required { on_stores: Some(Layout::Any), ..Required::none() };
                let task = self.read_columns(source, ScanMethod::Columns, &required)?;
                return Ok(Some(self.divided_by_key(source, task)));
            }
        };
        self.report_obstacle(format_args!("{obstacle} (table `{}`)", source.table.alias));
        Ok(None)
    }

    /// Has a scan divided between the values of its first key column, if it has enough of them to occupy all tasks.
    fn divided_by_key(&self, source: &DataSource, mut task: Task) -> Task {
        if let Some(key) = source.table.dividing_column().map(ScanColumn::Column)
            && let Some(column) = source.column(&key)
            && let Node::Reader(reader) = &mut task.node
            && let ReaderKind::Table(scan) = &mut reader.kind
        {
            let is_known = !source.stats.pseudo || source.table.info.handle_column().is_some();
            let values = if is_known { source_ndv(source, &key) } else { 0.0 };
            let share = scan.base.rows / source.stats.row_count.max(1.0);
            if values * share >= self.vars.engines().broadcast_rows_max as f64 * self.mpp.tasks() {
                scan.set_method(ScanMethod::ColumnsByKey);
                task.placement = Placement::Partitioned(vec![vec![column.unique_id]]);
            }
        }
        task
    }

    fn union_on_stores(
        &mut self,
        children: &[Logical],
        schema: &[ColumnRef],
    ) -> Result<Option<Task>, PlanError> {
        let mut operands = Vec::new();
        for child in children {
            let task = self.best_on_stores(child, Layout::Any)?;
            let Some(task) = task.filter(|task| task.placement != Placement::Single) else { return Ok(None) };
            operands.push(self.with_exact_columns(task, child));
        }
        Ok(Some(super::union(operands, schema)))
    }

    /// The candidates for any other operator.
    fn operators_on_stores(&mut self, plan: &Logical, layout: &Layout) -> Result<Vec<Task>, PlanError> {
        let (child, layouts) = match plan {
            Logical::Selection { child, .. } | Logical::Projection { child, .. }
                if *layout == Layout::Single =>
            {
                (&**child, vec![Layout::Any, Layout::Single])
            }
            Logical::Selection { child, .. }
            | Logical::Projection { child, .. }
            | Logical::TopN { child, .. }
            | Logical::Limit { child, .. } => (&**child, vec![Layout::Any]),
            Logical::Expand(expand) => (&expand.child, vec![Layout::Any]),
            Logical::Window(window) => (&window.child, vec![Layout::grouped(&window.partition_by)]),
            Logical::MaxOneRow { child } => (&**child, vec![Layout::Single]),
            Logical::WorkingTable { .. } => {
                self.report_obstacle("a shared or recursive common table expression is read on the SQL node");
                return Ok(Vec::new());
            }
            Logical::Generate(_) => {
                self.report_obstacle("stored functions and table functions run on the SQL node");
                return Ok(Vec::new());
            }
            _ => return Ok(Vec::new()),
        };
        let mut candidates = Vec::new();
        for layout in layouts {
            let input = self.best_on_stores(child, layout)?;
            let Some(input) = input.filter(|_| self.stores_can_evaluate(plan)) else { break };
            let input = self.first_rows_of_tasks(plan, input);
            let mut task = self.in_place(input, |this, input| this.operator_over(plan, input))?;
            if let Logical::Projection { exprs, schema, .. } = plan {
                task.placement.project(exprs, schema);
            }
            candidates.push(task);
        }
        Ok(candidates)
    }

    /// For a limit or top-N, gathers the rows that each task would return by itself.
    fn first_rows_of_tasks(&mut self, plan: &Logical, input: Task) -> Task {
        let first = match plan {
            _ if input.placement == Placement::Single => return input,
            Logical::TopN { by, offset, count, .. } => {
                self.top_n_over(input, by, 0, offset.saturating_add(*count))
            }
            Logical::Limit { offset, count, .. } => self.limit_task(input, 0, offset.saturating_add(*count)),
            _ => return input,
        };
        self.arrange(first, &Layout::Single)
    }

    fn operator_over(&mut self, plan: &Logical, input: Task) -> Result<Task, PlanError> {
        Ok(match plan {
            Logical::Selection { conditions, .. } => self.filter_rows(plan, input, conditions)?,
            Logical::Projection { exprs, schema, .. } => {
                let spread = input.spread.clone();
                self.project_task(input, exprs.clone(), schema.clone()).going_along(spread)
            }
            Logical::TopN { by, offset, count, .. } => self.top_n_over(input, by, *offset, *count),
            Logical::Limit { offset, count, .. } => {
                Task { cost: input.cost, ..self.limit_task(input, *offset, *count) }
            }
            Logical::Expand(expand) => self.expand(plan, expand, input),
            Logical::Window(window) => self.sorted_window(window, input),
            Logical::MaxOneRow { .. } => super::max_one_row(input),
            _ => return Err(super::internal("an operator that cannot run on a store")),
        })
    }

    /// Adds operators to the tasks that hold the rows of `input`.
    fn in_place(
        &mut self,
        input: Task,
        add: impl FnOnce(&mut Self, Task) -> Result<Task, PlanError>,
    ) -> Result<Task, PlanError> {
        let (placement, before) = (input.placement.clone(), input.cost);
        let mut task = add(self, input)?;
        if placement == Placement::Single {
            task.cost = before + (task.cost - before) * self.mpp.tasks();
        }
        Ok(Task { placement, ..task })
    }

    /// Whether the node's own expressions can run on a store. Reports the first that cannot.
    fn stores_can_evaluate(&mut self, plan: &Logical) -> bool {
        let is_local = |expr: &&Expr| !(self.can_push(expr) && Distribution::allows(expr));
        let Some(mut local) = plan.exprs().into_iter().find(is_local) else { return true };
        while let Expr::Function(call) = local {
            let Some(argument) = call.args.iter().find(is_local) else {
                self.report_obstacle(format_args!("function `{}` cannot run on a store", call.function.name));
                break;
            };
            local = argument;
        }
        false
    }

    fn report_obstacle(&mut self, reason: impl std::fmt::Display) {
        if self.mpp.is_forced {
            self.warn_with(crate::hints::MPP_WARNING, &format!("MPP mode may be blocked because {reason}."));
        }
    }
}

/// Whether a plan without joins reads by unique keys, by a vector index, or nothing at all.
fn is_lookup(mut plan: &PhysicalPlan) -> bool {
    while let [child] = plan.children()[..] {
        plan = child;
    }
    match plan {
        PhysicalPlan::TableReader(reader) => matches!(reader.scan.method(), ScanMethod::VectorIndex(_)),
        _ => matches!(
            plan,
            PhysicalPlan::PointGet(_) | PhysicalPlan::BatchPointGet(_) | PhysicalPlan::TableDual(_)
        ),
    }
}

/// Whether a plan finds rows by an index or by the keys of a join. Scans of replicas would lock the other rows too.
fn searches_keys(plan: &PhysicalPlan) -> bool {
    match Reader::of(plan) {
        Some(reader) => reader.index.is_some() && !matches!(reader.keys, ReadKeys::All),
        None => {
            matches!(plan, PhysicalPlan::IndexJoin(_))
                || plan.children().into_iter().any(|child| deeper(|| searches_keys(child)))
        }
    }
}

fn reader_cost(plan: &PhysicalPlan) -> f64 {
    match plan {
        PhysicalPlan::TableReader(reader) => reader.base.cost,
        _ => plan.children().into_iter().map(|child| deeper(|| reader_cost(child))).sum(),
    }
}
