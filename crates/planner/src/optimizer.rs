//! From a logical plan to a physical one: for each operator the cheapest way found, bottom up.
//!
//! [`Optimizer::best`] answers "the cheapest plan of this subtree with these properties" ([`Required`]). An operator
//! passes the demand to its child, or finds another way, or a sort or an exchange enforces it. Answers are kept in a
//! [`Memo`], so each question is worked out once. Other forms of the subtree (`explore`) and plans that run on the
//! stores (`stores`) compete with the first answer.
//! Answers are [`Task`]s: finished operators of the SQL node, or a reader that is still *open*, to whose pipeline on
//! the store selections, aggregations, top-Ns and limits can be added.
//!
//! Positions of columns are settled as operators are made: an operator's expressions are bound to its child's schema.

mod access;
mod aggregation;
mod column_scan;
mod computed;
pub(crate) mod cost;
mod distribution;
mod explore;
mod fulltext;
mod index_intersection;
mod index_join;
mod index_merge;
mod join;
mod join_input;
mod limit;
mod memo;
mod multi_valued;
mod nested_lookup;
mod paths;
mod reader;
mod replica;
mod required;
mod sort;
mod spatial;
mod stores;
mod vector_search;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tidewater_codec::TableId;
use tidewater_expr::{AggregateCall, AggregateFunction, ColumnRef, EvalContext, Expr, pushdown};
use tidewater_plan::{self as physical, *};
use tidewater_types::{Datum, deeper};

use crate::PlanError;
use crate::budget::Budget;
use crate::cost_factors::Priced;
use crate::estimate::Estimator;
use crate::expr_tools::{begins_with, visit};
use crate::logical::{self, Expand, Logical, Recursion};
use crate::rules::RuleContext;
use crate::{PlannerVars, PushdownTarget};

pub(crate) use column_scan::{drops_unmatched, has_runtime_filter};
use distribution::Spread;
pub(crate) use index_join::{Lookup, compared_as, looked_up_column, table_of};
pub(crate) use join::LOCKED_LOOKUPS_MAX;
use join_input::ReadColumns;
use memo::{Memo, Winner};
pub(crate) use paths::Path;
use reader::{Node, Task};
pub(crate) use required::{Required, can_order};
use stores::MppPolicy;

/// Searches.
pub(crate) struct Optimizer<'a> {
    pub(crate) eval: &'a EvalContext,
    pub(crate) vars: &'a PlannerVars,
    pub(crate) estimator: Estimator<'a>,
    budget: &'a Budget<'a>,
    pub(crate) next_id: u64,
    /// Only plans with operators that ask twice need it.
    memo: Option<Memo>,
    /// For the rules that offer alternatives; `None` in searches that only price a part of a plan.
    pub(crate) rules: Option<RuleContext<'a>>,
    forms_left: usize,
    mpp: MppPolicy,
    /// Empty unless the plan reads a large table.
    read_columns: ReadColumns,
    /// Whether the plan has a limit anywhere.
    has_limit: bool,
    /// What was said of hints: a node may be searched several times.
    warned: BTreeSet<String>,
    /// A table could be read by a better path if the values of parameters were known.
    wants_values: Cell<bool>,
    /// The tables with a range of parameters that other values could make short enough for the row store.
    long_ranges: RefCell<BTreeSet<TableId>>,
    /// Of the plan that was chosen last.
    pub(crate) chosen_cost: f64,
    /// While the inner side of an index join is searched.
    looked_up: Vec<nested_lookup::LookedUp>,
    /// Of such inner sides.
    searches_left: usize,
    /// Under `NTH_PLAN`: the digits of its number that no choice has taken yet.
    choices: Option<u64>,
}

impl<'a> Optimizer<'a> {
    pub(crate) fn new(
        plan: &Logical,
        eval: &'a EvalContext,
        vars: &'a PlannerVars,
        budget: &'a Budget<'a>,
        next_id: u64,
        rules: Option<RuleContext<'a>>,
    ) -> Self {
        let estimator = Estimator::of_finished(plan, eval);
        let (mut asks_twice, mut has_join, mut has_limit, mut is_large) = (false, false, false, false);
        let mut mpp = MppPolicy::default();
        plan.for_each(&mut |node| {
            if let Logical::DataSource(source) = node {
                is_large |= source.stats.row_count > cost::ROW_PRICED_MAX;
                mpp.note(source, vars.engines());
            }
            has_join |= matches!(node, Logical::Join(_));
            has_limit |= matches!(node, Logical::Limit { .. } | Logical::TopN { .. });
            asks_twice |= matches!(
                node,
                Logical::Join(_)
                    | Logical::Sort { .. }
                    | Logical::TopN { .. }
                    | Logical::Window(_)
                    | Logical::Aggregation(_)
            );
        });
        Optimizer {
            next_id,
            mpp,
            memo: (asks_twice || mpp.is_forced()).then(Memo::default),
            read_columns: if is_large && (has_join || mpp.is_considered()) {
                ReadColumns::of(plan, rules.as_ref().map(|rules| &rules.required))
            } else {
                ReadColumns::default()
            },
            rules,
            has_limit,
            ..Optimizer::of_tables(estimator, vars, budget)
        }
    }

    /// For what [`Optimizer::table_cost`] and [`Optimizer::lookups`] tell of single tables, before the plan is
    /// finished.
    pub(crate) fn of_tables(estimator: Estimator<'a>, vars: &'a PlannerVars, budget: &'a Budget<'a>) -> Self {
        Optimizer {
            eval: estimator.eval(),
            vars,
            estimator,
            budget,
            next_id: 0,
            memo: None,
            rules: None,
            forms_left: explore::FORMS_MAX,
            mpp: MppPolicy::default(),
            read_columns: ReadColumns::default(),
            has_limit: false,
            warned: BTreeSet::new(),
            wants_values: Cell::new(false),
            long_ranges: RefCell::default(),
            chosen_cost: 0.0,
            looked_up: Vec::new(),
            searches_left: nested_lookup::SEARCHES_MAX,
            choices: None,
        }
    }

    /// What it costs to bring the rows of a table, or of its groups, to the SQL node in an order.
    pub(crate) fn table_cost(&mut self, table: &Logical, required: &Required) -> Result<f64, PlanError> {
        let task = self.best(table, required)?;
        let stops_early = !required.has_order() && matches!(task.node, Node::Reader(_));
        Ok(task.cost_at_root() * if stops_early { required.share_of(task.rows()) } else { 1.0 })
    }

    fn factor(&self, operator: Priced) -> f64 {
        self.vars.cost_factors.of(operator)
    }

    fn warn(&mut self, message: &str) {
        self.warn_with(crate::hints::OPTIMIZER_WARNING, message);
    }

    fn warn_with(&mut self, code: u16, message: &str) {
        if self.warned.insert(message.to_owned()) {
            self.eval.warn(code, message.to_owned());
        }
    }

    /// Whether the stores may evaluate it.
    pub(crate) fn can_push(&self, expr: &Expr) -> bool {
        pushdown::can_push_down_bound(expr)
            && match self.vars.pushdown {
                PushdownTarget::Tidewater => true,
                PushdownTarget::Tikv => pushdown::is_public(expr),
            }
    }

    /// Whether the stores may evaluate the aggregate's partial part.
    pub(crate) fn can_push_aggregate(&self, call: &AggregateCall) -> bool {
        call.can_split()
            // It saves nothing: what it gives is as long as what it takes.
            && call.function != AggregateFunction::GroupConcat
            && call.inputs().all(pushdown::can_push_down_bound)
            && match self.vars.pushdown {
                PushdownTarget::Tidewater => true,
                PushdownTarget::Tikv => pushdown::is_public_aggregate(call),
            }
    }

    /// The plan for `logical`, with the columns of its schema.
    pub(crate) fn optimize(&mut self, logical: &Logical) -> Result<Arc<PhysicalPlan>, PlanError> {
        let task = self.best(logical, &Required::none())?;
        self.chosen_cost = task.cost_at_root();
        Ok(Arc::new(task.close()))
    }

    /// Whether the chosen plan may be poor for other values of its parameters.
    pub(crate) fn depends_on_values(&self, chosen: &PhysicalPlan) -> bool {
        self.wants_values.get() || replica::is_read_by(chosen, &self.long_ranges.borrow())
    }

    /// The plan with this number, from 1, whatever it costs. Each choice of an access path or a join method takes one
    /// digit of the number. Beyond the last plan it is the cheapest one.
    pub(crate) fn nth_plan(
        &mut self,
        logical: &Logical,
        number: u64,
    ) -> Result<Arc<PhysicalPlan>, PlanError> {
        self.choices = Some(number - 1);
        let plan = self.optimize(logical)?;
        if self.choices.take() == Some(0) {
            return Ok(plan);
        }
        self.warn("The parameter of nth_plan() is out of range");
        self.memo.iter_mut().for_each(Memo::forget_winners);
        self.optimize(logical)
    }

    /// Under `NTH_PLAN`, leaves one of the alternatives.
    fn force_choice<T>(&mut self, alternatives: &mut Vec<T>) {
        if let (Some(choices), count @ 2..) = (&mut self.choices, alternatives.len() as u64) {
            *alternatives = vec![alternatives.swap_remove((*choices % count) as usize)];
            *choices /= count;
        }
    }

    /// The cheapest plan with these properties.
    pub(crate) fn best(&mut self, plan: &Logical, required: &Required) -> Result<Task, PlanError> {
        if let Some(Winner { task: Some(found), .. }) = self.winner(plan, required) {
            return Ok(found.clone());
        }
        self.eval.check_killed()?;
        let task = deeper(|| {
            if !required.together.is_empty() {
                return self.distributed(plan, required);
            }
            let first = self.search(plan, required)?;
            let local = self.or_other_form(plan, required, first)?;
            self.or_mpp(plan, required, local)
        })?;
        self.keep(plan, required, Some(&task));
        Ok(task)
    }

    fn winner(&mut self, plan: &Logical, required: &Required) -> Option<&Winner> {
        let memo = self.memo.as_mut()?;
        let group = memo.group_of(plan);
        memo.winner(group, required)
    }

    fn keep(&mut self, plan: &Logical, required: &Required, task: Option<&Task>) {
        if let Some(memo) = &mut self.memo {
            let group = memo.group_of(plan);
            memo.keep(group, required, task.cloned());
            self.budget.spend(1);
        }
    }

    /// The cheapest plan for one form, with its highest operator on the SQL node.
    fn search(&mut self, plan: &Logical, required: &Required) -> Result<Task, PlanError> {
        if let Some(reader) = self.looked_up_reader(plan) {
            return self.enforce(reader.clone(), required);
        }
        match plan {
            Logical::DataSource(source) if source.is_sample => {
                let task = self.sample(source)?;
                self.enforce(task, required)
            }
            Logical::DataSource(source) => {
                let best = self.read_table(source, required)?;
                Ok(if required.takes_any_order() { best.sharing_filter() } else { best })
            }
            Logical::Selection { child, conditions } => {
                let share = required.share_of(self.estimator.rows(plan));
                let rows_wanted = required.rows_wanted.map(|_| self.estimator.rows(child) * share);
                let input = self.best(child, &required.taking(rows_wanted))?;
                // Workers would filter rows that a limit does not take.
                let input = if rows_wanted.is_some() { input.gathered() } else { input };
                self.filter_rows(plan, input, conditions)
            }
            Logical::Projection { child, exprs, schema } => self.project(child, exprs, schema, required),
            Logical::Limit { child, offset, count } => self.limit(child, *offset, *count, required),
            Logical::TopN { child, by, offset, count } => {
                let task = self.top_n(child, by, *offset, *count)?;
                self.enforce(task, required)
            }
            Logical::Sort { child, by } => {
                if begins_with(by, &required.order) {
                    // SKIP LOCKED keeps a limit above the sort, which an index in this order can still stop early for.
                    return self.sort(child, by, required.rows_wanted);
                }
                let task = self.sort(child, by, None)?;
                self.enforce(task, required)
            }
            Logical::Lock { child, targets, wait, shared } => {
                self.lock(child, targets, *wait, *shared, required)
            }
            Logical::Aggregation(agg) => self.aggregate(plan, agg, required),
            Logical::Join(join) if join.apply => self.apply(plan, join, required),
            Logical::Join(join) => self.join(plan, join, required),
            Logical::Union { children, schema } => {
                let operands = children.iter().map(|child| self.operand(child)).collect::<Result<_, _>>()?;
                self.enforce(union(operands, schema), required)
            }
            Logical::Expand(expand) => {
                let input = self.best(&expand.child, &Required::none())?;
                let input = self.without_unread_columns(&expand.child, input);
                let task = self.expand(plan, expand, input);
                self.enforce(task, required)
            }
            Logical::Recursion(recursion) => {
                let task = self.recursion(plan, recursion)?;
                self.enforce(task, required)
            }
            Logical::With(with) => self.with(plan, with, required),
            Logical::Window(window) => self.window(window, required),
            Logical::Generate(generate) => {
                let task = self.generate(plan, generate, required)?;
                self.enforce(task, required)
            }
            Logical::WorkingTable { table, schema, positions, .. } => {
                let rows = self.estimator.rows(plan);
                let (base, positions) = (base(rows, schema.clone()), positions.clone());
                let node = WorkingTable { base, table: *table, positions };
                self.enforce(Task::root(PhysicalPlan::WorkingTable(node), rows), required)
            }
            Logical::Dual { rows, schema } => {
                let base = base(*rows as f64, schema.clone());
                Ok(Task::root(PhysicalPlan::TableDual(TableDual { base, count: *rows }), 0.0))
            }
            Logical::MaxOneRow { child } => self.best(child, &Required::none()).map(max_one_row),
        }
    }

    /// The filter of a selection over its input, in the workers of that if it may.
    fn filter_rows(&mut self, plan: &Logical, input: Task, conditions: &[Expr]) -> Result<Task, PlanError> {
        if conditions.is_empty() {
            return Ok(input);
        }
        let (spread, rows) = (input.spread.clone(), self.estimator.rows(plan));
        Ok(self.select(input, conditions, rows)?.going_along(spread))
    }

    /// Filters, on the store where possible.
    pub(crate) fn select<'c>(
        &mut self,
        task: Task,
        conditions: impl IntoIterator<Item = &'c Expr>,
        rows: f64,
    ) -> Result<Task, PlanError> {
        self.select_from_store(task, conditions.into_iter().collect(), rows, false)
    }

    /// Like [`Self::select`]. If the table `is_dirty`, the store still has rows that the transaction has replaced.
    pub(crate) fn select_from_store(
        &mut self,
        mut task: Task,
        conditions: Vec<&Expr>,
        rows: f64,
        is_dirty: bool,
    ) -> Result<Task, PlanError> {
        if conditions.is_empty() {
            return Ok(task);
        }
        let before = task.rows();
        // Only comparisons run on encoded columns.
        let priced = match &task.node {
            Node::Reader(reader) if reader.is_columnar && conditions.iter().any(|own| own.is_harmless()) => {
                reader.priced_rows()
            }
            _ => before,
        };
        let long_parts =
            conditions.iter().map(|own| own.operands("or").len() / cost::ALTERNATIVES_PER_CONDITION);
        let mut cost =
            task.cost + cost::filter(priced, conditions.len()) + cost::filter(before, long_parts.sum());
        task.note_cost();
        let (mut pushed, mut kept) = (Vec::new(), Vec::new());
        for condition in conditions {
            let on_store = matches!(&task.node, Node::Reader(reader) if reader.takes_filters())
                && self.vars.cop_push_down
                && self.can_push(condition)
                && ((kept.is_empty() && !is_dirty) || crate::expr_tools::is_safe_on_any_row(condition));
            if on_store { pushed.push(condition.clone()) } else { kept.push(condition.clone()) }
        }
        if let (false, Node::Reader(reader)) = (pushed.is_empty(), &mut task.node) {
            reader.push_selection(pushed, if kept.is_empty() { rows } else { before.min(rows * 2.0) });
        }
        task.cost = cost;
        if kept.is_empty() {
            return Ok(task);
        }
        cost = task.cost_at_root();
        let child = Arc::new(task.close());
        let conditions = bind_all(kept, child.schema());
        let schema = child.schema().to_vec();
        let node =
            PhysicalPlan::Selection(Selection { base: base(rows.min(before), schema), child, conditions });
        Ok(Task::root(node, cost))
    }

    fn project(
        &mut self,
        child: &Logical,
        exprs: &[Expr],
        schema: &[ColumnRef],
        required: &Required,
    ) -> Result<Task, PlanError> {
        // An expression is computed below only where an index or a window may have its order.
        let below = required.below_projection(exprs, schema);
        let below = below.filter(|below| below.is_of_columns() || can_order(child, below));
        let input = self.best(child, below.as_ref().unwrap_or(&Required::none()))?;
        // Workers would compute rows that a limit does not take.
        let spread = if required.rows_wanted.is_none() { input.spread.clone() } else { Spread::Gathered };
        let task = self.project_task(input, exprs.to_vec(), schema.to_vec()).going_along(spread);
        if below.is_some() { Ok(task) } else { self.enforce(task, required) }
    }

    /// Computes columns above a task.
    pub(crate) fn project_task(&mut self, task: Task, exprs: Vec<Expr>, schema: Vec<ColumnRef>) -> Task {
        let rows = task.rows();
        let cost = task.cost_at_root() + cost::project(rows, exprs.len());
        let child = Arc::new(task.close());
        let exprs = bind_all(exprs, child.schema());
        Task::root(PhysicalPlan::Projection(Projection { base: base(rows, schema), child, exprs }), cost)
    }

    /// The plan of what is read by position; a reader may give further columns.
    fn operand(&mut self, plan: &Logical) -> Result<Task, PlanError> {
        let task = self.best(plan, &Required::none())?;
        Ok(self.with_exact_columns(task, plan))
    }

    fn with_exact_columns(&mut self, task: Task, plan: &Logical) -> Task {
        let (given, wanted) = (task.schema(), plan.schema());
        let is_exact = given.len() == wanted.len()
            && given.iter().zip(&wanted).all(|(given, wanted)| given.unique_id == wanted.unique_id);
        if is_exact {
            return task;
        }
        let exprs = wanted.iter().cloned().map(Expr::Column).collect();
        self.project_task(task, exprs, wanted)
    }

    fn expand(&self, plan: &Logical, expand: &Expand, task: Task) -> Task {
        let rows = self.estimator.rows(plan);
        let cost = task.cost_at_root() + cost::project(rows, expand.keys.len() + 1);
        let child = Arc::new(task.close());
        let (keys, columns): (Vec<Expr>, Vec<ColumnRef>) = expand.keys.iter().cloned().unzip();
        let keys = bind_all(keys, child.schema());
        let own: Vec<Expr> = child.schema().iter().cloned().map(Expr::Column).collect();
        let own = bind_all(own, child.schema());
        let level = |kept: usize| {
            let left_out = columns[kept..]
                .iter()
                .map(|column| Expr::Literal { value: Datum::Null, field_type: column.field_type.clone() });
            let keys = keys[..kept].iter().cloned().chain(left_out);
            own.iter().cloned().chain(keys).chain([Expr::int(kept as i64)]).collect()
        };
        let levels = (0..=keys.len()).rev().map(level).collect();
        let mut schema = child.schema().to_vec();
        schema.extend(columns.iter().cloned());
        schema.push(expand.kept.clone());
        let node = physical::Expand { base: base(rows, schema), child, levels };
        Task::root(PhysicalPlan::Expand(node), cost)
    }

    fn recursion(&mut self, plan: &Logical, recursion: &Recursion) -> Result<Task, PlanError> {
        let first = self.operand(&recursion.first)?;
        let step = self.without_mpp(|this| this.operand(&recursion.step))?;
        let rows = self.estimator.rows(plan);
        let cost = first.cost_at_root() + step.cost_at_root() * (rows / first.rows().max(1.0));
        let node = RecursiveUnion {
            base: base(rows, recursion.schema.clone()),
            first: Arc::new(first.close()),
            step: Arc::new(step.close()),
            table: recursion.table,
            distinct: recursion.distinct,
            rounds_max: recursion.rounds_max,
        };
        Ok(Task::root(PhysicalPlan::RecursiveUnion(node), cost))
    }

    fn with(&mut self, plan: &Logical, with: &logical::With, required: &Required) -> Result<Task, PlanError> {
        let (mut tables, mut cost) = (Vec::new(), 0.0);
        for (number, table) in &with.tables {
            let task = self.operand(table)?;
            cost += task.cost_at_root();
            tables.push((*number, Arc::new(task.close())));
        }
        let task = self.best(&with.child, required)?;
        cost += task.cost_at_root();
        let child = Arc::new(task.close());
        let base = base(self.estimator.rows(plan), child.schema().to_vec());
        Ok(Task::root(PhysicalPlan::With(physical::With { base, tables, child }), cost))
    }

    fn generate(
        &mut self,
        plan: &Logical,
        generate: &logical::Generate,
        required: &Required,
    ) -> Result<Task, PlanError> {
        // A call gives one row for each that it takes.
        let wanted = required.rows_wanted.filter(|_| generate.is_call() && !required.has_order());
        let task = self.best(&generate.child, &Required::none().taking(wanted))?;
        let rows = self.estimator.rows(plan);
        let cost = task.cost_at_root() + cost::project(rows, generate.columns.len() + 1);
        let child = Arc::new(task.close());
        let args = bind_all(generate.args.clone(), child.schema());
        let mut schema = child.schema().to_vec();
        schema.retain(|column| !generate.consumed.contains(&column.unique_id));
        schema.extend(generate.columns.iter().cloned());
        let (function, outer) = (generate.function.clone(), generate.outer);
        let node = physical::Generate { base: base(rows, schema), child, function, args, outer };
        Ok(Task::root(PhysicalPlan::Generate(node), cost))
    }

    fn lock(
        &mut self,
        child: &Logical,
        targets: &[crate::logical::LockTarget],
        wait: LockWait,
        shared: bool,
        required: &Required,
    ) -> Result<Task, PlanError> {
        let mut task = self.best(child, required)?;
        let cost = task.cost_at_root();
        // A point read locks on its own, in one round trip. That lock is always exclusive.
        if let (Node::Root(plan), [_], false) = (&mut task.node, targets, shared) {
            match &mut **plan {
                PhysicalPlan::PointGet(get) => {
                    get.lock = Some(wait);
                    return Ok(task);
                }
                PhysicalPlan::BatchPointGet(get) => {
                    get.lock = Some(wait);
                    return Ok(task);
                }
                _ => {}
            }
        }
        let rows = task.rows();
        let child = Arc::new(task.close());
        let schema = child.schema();
        let mut bound = Vec::new();
        for target in targets {
            let ids: Vec<u64> = target.handle.iter().map(|column| column.unique_id).collect();
            let handle = handle_positions(&target.table, &ids, schema)
                .ok_or_else(|| internal("a locking read without handles"))?;
            bound.push(LockTarget { table: target.table.clone(), handle });
        }
        let schema = schema.to_vec();
        let node = SelectLock { base: base(rows, schema), child, targets: bound, wait, shared };
        Ok(Task::root(PhysicalPlan::SelectLock(node), cost + cost::network(rows, 16.0)))
    }

    /// The outer columns an inner plan reads.
    pub(crate) fn correlated_columns(&self, inner: &Logical, outer: &Schema) -> Vec<CorrelatedColumn> {
        let mut slots: BTreeMap<usize, u64> = BTreeMap::new();
        inner.for_each(&mut |node| {
            for expr in node.exprs() {
                visit(expr, &mut |expr| {
                    if let Expr::Correlated { unique_id, slot, .. } = expr {
                        slots.insert(*slot, *unique_id);
                    }
                });
            }
        });
        slots
            .into_iter()
            .filter_map(|(slot, id)| {
                let index = outer.iter().position(|column| column.unique_id == id)?;
                Some(CorrelatedColumn { slot, column: ColumnRef { index, ..outer[index].clone() } })
            })
            .collect()
    }

    pub(crate) fn new_column(&mut self, field_type: tidewater_types::FieldType) -> ColumnRef {
        let unique_id = self.next_id;
        self.next_id += 1;
        ColumnRef { unique_id, index: 0, field_type, name: format!("Column#{unique_id}").into() }
    }
}

fn union(operands: Vec<Task>, schema: &[ColumnRef]) -> Task {
    let (cost, rows) = (operands.iter().map(Task::cost_at_root).sum(), operands.iter().map(Task::rows).sum());
    let children = operands.into_iter().map(|task| Arc::new(task.close())).collect();
    Task::root(PhysicalPlan::UnionAll(UnionAll { base: base(rows, schema.to_vec()), children }), cost)
}

fn max_one_row(input: Task) -> Task {
    let (cost, base) = (input.cost_at_root(), base(1.0, input.schema()));
    Task::root(PhysicalPlan::MaxOneRow(MaxOneRow { base, child: Arc::new(input.close()) }), cost)
}

/// Where a table's handle stands among columns.
pub(crate) fn handle_positions(
    table: &TableSource,
    ids: &[u64],
    schema: &[ColumnRef],
) -> Option<HandlePositions> {
    let mut positions = ids
        .iter()
        .map(|id| schema.iter().position(|column| column.unique_id == *id))
        .collect::<Option<Vec<usize>>>()?;
    // As in `place_scan_columns`.
    let partition = if table.info.partition.is_some() { Some(positions.pop()?) } else { None };
    let handle = if table.info.is_common_handle {
        HandlePositions::Common(positions)
    } else {
        HandlePositions::Int(positions.first().copied()?)
    };
    Some(match partition {
        Some(partition) => HandlePositions::InPartition { partition, handle: Box::new(handle) },
        None => handle,
    })
}

/// What every node has; its number comes when the plan is finished.
pub(crate) fn base(rows: f64, schema: Vec<ColumnRef>) -> PlanBase {
    PlanBase { id: 0, rows, cost: 0.0, schema: schema.into(), distribution: Distribution::Single }
}

/// Where the columns of a schema stand.
enum Positions<'s> {
    /// Few columns are found faster by looking at each.
    Few(&'s [ColumnRef]),
    Many(HashMap<u64, usize>),
}

impl<'s> Positions<'s> {
    const FEW: usize = 32;

    fn of(schema: &'s [ColumnRef]) -> Self {
        if schema.len() <= Self::FEW {
            return Positions::Few(schema);
        }
        // Of columns with the same id the first one counts.
        let positions = schema.iter().enumerate().rev();
        Positions::Many(positions.map(|(position, column)| (column.unique_id, position)).collect())
    }

    fn get(&self, id: u64) -> Option<usize> {
        match self {
            Positions::Few(schema) => schema.iter().position(|column| column.unique_id == id),
            Positions::Many(positions) => positions.get(&id).copied(),
        }
    }

    fn bind(&self, expr: Expr) -> Expr {
        expr.map_columns(&mut |column| {
            let index = self.get(column.unique_id);
            debug_assert!(index.is_some(), "no column {} ({}) here", column.unique_id, column.name);
            Expr::Column(ColumnRef { index: index.unwrap_or(usize::MAX), ..column })
        })
    }
}

/// Gives columns their positions.
pub(crate) fn bind(expr: Expr, schema: &[ColumnRef]) -> Expr {
    Positions::of(schema).bind(expr)
}

pub(crate) fn bind_all(exprs: Vec<Expr>, schema: &[ColumnRef]) -> Vec<Expr> {
    if exprs.is_empty() {
        return exprs;
    }
    let positions = Positions::of(schema);
    exprs.into_iter().map(|expr| positions.bind(expr)).collect()
}

pub(crate) fn bind_items(by: Vec<SortItem>, schema: &[ColumnRef]) -> Vec<SortItem> {
    by.into_iter().map(|item| SortItem { expr: bind(item.expr, schema), desc: item.desc }).collect()
}

/// A broken invariant of the planner, reported instead of crashing the session.
pub(crate) fn internal(what: &str) -> PlanError {
    PlanError::Unsupported(format!("{what} (planner)"))
}
