//! Distribution: which operators run in workers, and where rows are exchanged.
//!
//! A task tells where its rows are ([`Spread`]). An operator above either stays in these workers or has the rows
//! gathered. Groupings and windows require that rows with equal keys are in one worker; a join or a grouping below may
//! give that, and an exchange enforces it.
//!
//! Costs are work, not time, so that a plan does not depend on the cores of a machine. The price of an operator holds
//! the exchange that it usually has.

use tidewater_expr::{AggregateCall, AggregateFunction, AggregateMode, ColumnRef, Expr};
use tidewater_parser::ast::FILE_DATABASE;
use tidewater_plan::*;
use tidewater_types::{EvalType, FieldType};

use super::reader::{Node, Task};
use super::{Optimizer, Required, bind_all, cost};
use crate::PlanError;
use crate::logical::Logical;

/// Operators that are expected to get fewer rows than this work alone. Those that get more decide by the rows that
/// come.
pub(super) const SHARED_ROWS_MIN: f64 = 1_000.0;

/// With so many rows in a group it costs less to merge the groups of all workers than to distribute rows by their keys.
const ROWS_PER_GROUP_MIN: f64 = 64.0;

/// Operators of one stage, which call each other on one piece of stack.
const STAGE_OPERATORS_MAX: usize = 8;

/// Characters of a value that workers compute: their chunks wait for the consumer outside of any quota.
const COMPUTED_LENGTH_MAX: i32 = 1024;

/// Where the rows of a task are.
#[derive(Clone, Default)]
pub(crate) enum Spread {
    /// In one stream, which may have an order.
    #[default]
    Gathered,
    /// In an exchange by these keys, whose workers run the next operator.
    Exchanged(Vec<Expr>),
    Workers {
        /// Sets of columns: rows that are equal in one of them are in the same worker.
        keys: Vec<Vec<u64>>,
        /// So many operators run there already.
        operators: usize,
    },
}

impl Spread {
    /// Whether a further operator may run in the workers.
    pub(super) fn is_open(&self) -> bool {
        matches!(self, Spread::Workers { operators, .. } if *operators < STAGE_OPERATORS_MAX)
    }

    /// Whether rows with equal values of these are in one worker already.
    fn keeps_together(&self, wanted: &[Expr]) -> bool {
        self.is_open() && matches!(self, Spread::Workers { keys, .. } if has_subset(keys, wanted))
    }

    fn by(keys: &[Expr]) -> Self {
        Spread::Workers {
            keys: keys.iter().map(column_id).collect::<Option<_>>().into_iter().collect(),
            operators: 1,
        }
    }
}

impl Task {
    /// Its highest operator, which has one input, runs where the rows of that are.
    pub(super) fn staying(mut self, input: Spread) -> Task {
        let Node::Root(plan) = &mut self.node else { return self };
        let distribution = match input {
            Spread::Gathered => return self,
            Spread::Exchanged(keys) => {
                self.spread = Spread::by(&keys);
                Distribution::ByKeys(bind_all(keys, plan.children()[0].schema()))
            }
            Spread::Workers { keys, operators } => {
                self.spread = Spread::Workers { keys, operators: operators + 1 };
                Distribution::AsInput { has_whole_groups: false }
            }
        };
        plan.base_mut().distribution = distribution;
        self
    }

    /// Its rows come in one stream: merged, if a sort or a window has ordered them.
    pub(super) fn gathered(self) -> Task {
        Task { spread: Spread::Gathered, ..self }
    }

    /// A filter or a projection stays in the workers of its input, if it may.
    pub(super) fn going_along(self, input: Spread) -> Task {
        let Node::Root(plan) = &self.node else { return self };
        let (exprs, renames) = match &**plan {
            PhysicalPlan::Selection(node) => (&node.conditions, false),
            PhysicalPlan::Projection(node) => (&node.exprs, true),
            _ => return self,
        };
        let may_compute = |expr: &Expr| {
            Distribution::allows(expr) && (column_id(expr).is_some() || is_short(expr.field_type_ref()))
        };
        let is_allowed = input.is_open() && exprs.iter().all(may_compute);
        let (Spread::Workers { mut keys, operators }, true) = (input, is_allowed) else { return self };
        if renames {
            keys = projected_keys(&keys, exprs, plan.schema());
        }
        self.staying(Spread::Workers { keys, operators })
    }

    /// Workers share the filter that the stores have left of a scan in no order.
    pub(super) fn sharing_filter(mut self) -> Task {
        if let Node::Root(plan) = &mut self.node
            && let PhysicalPlan::Selection(node) = &mut **plan
            && node.child.rows() >= FEW_ROWS as f64
            && matches!(*node.child, PhysicalPlan::TableReader(_) | PhysicalPlan::IndexReader(_))
            && node.conditions.iter().all(Distribution::allows)
        {
            node.base.distribution = Distribution::InTurn;
            self.spread = Spread::Workers { keys: Vec::new(), operators: 1 };
        }
        self
    }
}

impl Optimizer<'_> {
    /// The cheapest plan whose rows are together by keys, and in the order within each worker.
    pub(super) fn distributed(&mut self, plan: &Logical, required: &Required) -> Result<Task, PlanError> {
        let mut task = self.best(plan, &Required::none())?;
        let is_sorted = matches!(plan, Logical::Window(window) if window.is_ordered_by(&required.order));
        if task.spread.keeps_together(&required.together) {
            if is_sorted {
                return Ok(task);
            }
        } else {
            let exchanged = task.cost + cost::exchange(task.rows());
            let unordered = Required { together: required.together.clone(), ..Required::none() };
            let own =
                if task.spread.is_open() { self.without_exchange(plan, &task, &unordered)? } else { None };
            task = own
                .filter(|own| own.spread.keeps_together(&required.together) && own.cost < exchanged)
                .unwrap_or(Task { cost: exchanged, spread: Spread::Exchanged(unordered.together), ..task });
        }
        if !required.has_order() {
            return Ok(task);
        }
        let (input, by) = (task.spread.clone(), required.items(&task.schema())?);
        let mut sorted = self.sort_alone(task, by).staying(input);
        // Nothing is merged.
        sorted.cost -= cost::exchange(sorted.rows());
        Ok(sorted)
    }

    /// Another plan than `cheapest`, in which a join below is divided by its keys.
    fn without_exchange(
        &mut self,
        plan: &Logical,
        cheapest: &Task,
        required: &Required,
    ) -> Result<Option<Task>, PlanError> {
        Ok(match plan {
            Logical::Join(_) => by_join_keys(cheapest.clone()),
            Logical::Selection { child, conditions } => {
                let input = Some(self.best(child, required)?).filter(|input| input.spread.is_open());
                input.map(|input| self.filter_rows(plan, input, conditions)).transpose()?
            }
            Logical::Projection { child, exprs, schema } => {
                let Some(below) = required.below_projection(exprs, schema) else { return Ok(None) };
                let input = Some(self.best(child, &below)?).filter(|input| input.spread.is_open());
                input.map(|input| {
                    let spread = input.spread.clone();
                    self.project_task(input, exprs.clone(), schema.clone()).going_along(spread)
                })
            }
            _ => None,
        })
    }
}

/// A hash join, shared if its matches have equal keys and there is enough to do.
pub(super) fn join_task(mut node: HashJoin, cost: f64) -> Task {
    let rows = node.left.rows().max(node.right.rows());
    let is_shared = !node.keys.is_empty()
        && node.null_aware_keys.is_empty()
        && rows >= SHARED_ROWS_MIN
        && node.keys.iter().all(|key| Distribution::allows(&key.left) && Distribution::allows(&key.right))
        && node.other_conditions.iter().all(Distribution::allows);
    if is_shared {
        node.base.distribution = Distribution::Broadcast;
    }
    // Few rows start no workers, however many they match: the operator above needs an exchange of its own.
    let is_open = is_shared && (rows >= FEW_ROWS as f64 || node.base.rows < FEW_ROWS as f64);
    let spread = if is_open { Spread::Workers { keys: Vec::new(), operators: 1 } } else { Spread::Gathered };
    Task { spread, ..Task::root(PhysicalPlan::HashJoin(node), cost) }
}

/// A shared hash join that does not broadcast, so that its rows are together by its keys.
fn by_join_keys(mut task: Task) -> Option<Task> {
    let Node::Root(plan) = &mut task.node else { return None };
    let PhysicalPlan::HashJoin(node) = &mut **plan else { return None };
    let built = if node.build == BuildSide::Left { &node.left } else { &node.right };
    if HashJoin::can_broadcast(node.kind, node.build) && built.rows() < BROADCAST_ROWS_MAX as f64 {
        task.cost += cost::exchange(node.left.rows() + node.right.rows());
    }
    node.base.distribution = Distribution::ByJoinKeys;
    let columns = |side: fn(&JoinKey) -> &Expr| -> Option<Vec<u64>> {
        // Texts that are one group have to be one key of the join.
        let is_alike = |key: &JoinKey| {
            let own = side(key).field_type_ref();
            !own.is_string() || own.collation == key.collation
        };
        node.keys.iter().map(|key| column_id(side(key)).filter(|_| is_alike(key))).collect()
    };
    // A side that is padded has NULLs in every worker.
    let left = columns(|key| &key.left).filter(|_| node.kind != JoinKind::RightOuter);
    let right =
        columns(|key| &key.right).filter(|_| matches!(node.kind, JoinKind::Inner | JoinKind::RightOuter));
    task.spread = Spread::Workers { keys: left.into_iter().chain(right).collect(), operators: 1 };
    Some(task)
}

/// A grouping by hash, or one without keys, over rows that are where `input` says.
pub(super) fn grouping_task(mut node: Aggregation, input: &Spread, mut cost: f64) -> Task {
    let (rows, has_keys) = (node.child.rows(), !node.group_by.is_empty());
    let is_shared = divided_rows(&node) >= SHARED_ROWS_MIN
        && node.group_by.iter().all(Distribution::allows)
        && node.aggregates.iter().flat_map(AggregateCall::inputs).all(Distribution::allows);
    let shown = node.base.schema[node.base.schema.len() - node.group_by.len()..].iter();
    let groups = vec![shown.map(|column| column.unique_id).collect()];
    let (distribution, spread) = match input {
        _ if !is_shared => (Distribution::Single, Spread::Gathered),
        Spread::Workers { keys, operators } if input.keeps_together(&node.group_by) => {
            cost -= cost::exchange(rows);
            // A column that is grouped by keeps its id.
            let kept = keys
                .iter()
                .filter(|set| set.iter().all(|id| groups.iter().any(|own: &Vec<u64>| own.contains(id))));
            let keys = kept.chain(&groups).cloned().collect();
            (
                Distribution::AsInput { has_whole_groups: true },
                Spread::Workers { keys, operators: operators + 1 },
            )
        }
        _ if is_worth_merging(&node) && input.is_open() => {
            (Distribution::AsInput { has_whole_groups: false }, Spread::Gathered)
        }
        _ if is_worth_merging(&node) => (Distribution::InTurn, Spread::Gathered),
        _ if has_keys => {
            (Distribution::ByKeys(node.group_by.clone()), Spread::Workers { keys: groups, operators: 1 })
        }
        _ => (Distribution::Single, Spread::Gathered),
    };
    node.base.distribution = distribution;
    // One group without keys needs no table.
    let plan = if has_keys { PhysicalPlan::HashAgg(node) } else { PhysicalPlan::StreamAgg(node) };
    Task { spread, ..Task::root(plan, cost) }
}

/// The rows that the workers of a grouping divide among them. They also read a file, however few of its rows remain.
fn divided_rows(node: &Aggregation) -> f64 {
    if let PhysicalPlan::Selection(filter) = &*node.child
        && let PhysicalPlan::VirtualTableScan(scan) = &*filter.child
        && &*scan.table.database == FILE_DATABASE
    {
        return scan.base.rows;
    }
    node.child.rows()
}

/// Whether there are few groups, partial results can be merged, and the answer is the same whichever row of a group
/// comes first.
fn is_worth_merging(node: &Aggregation) -> bool {
    use AggregateFunction::{Avg, BitAnd, BitOr, BitXor, Count, Max, Min, Sum};
    let is_exact = |value: &FieldType| match value.eval_type() {
        EvalType::String => value.collation.is_bin(),
        EvalType::Real | EvalType::Json => false,
        _ => true,
    };
    let merges = |call: &AggregateCall| {
        matches!(call.function, Count | Sum | Avg | Min | Max | BitAnd | BitOr | BitXor)
            && call.mode != AggregateMode::Final
            && call.can_split()
            && is_exact(&call.field_type)
    };
    node.base.rows * ROWS_PER_GROUP_MIN <= divided_rows(node)
        && !(node.group_by.is_empty() && node.aggregates.is_empty())
        && node.aggregates.iter().all(merges)
        && node.group_by.iter().all(|key| is_exact(key.field_type_ref()))
}

/// Whether workers may each sort a part of the rows by these, so that their parts can be merged.
pub(super) fn can_merge_by(by: &[SortItem]) -> bool {
    by.iter().all(|item| Distribution::allows(&item.expr))
}

/// Whether workers may compute values of this type ahead of their consumer.
pub(super) fn is_short(value: &FieldType) -> bool {
    match value.eval_type() {
        EvalType::String => (0..=COMPUTED_LENGTH_MAX).contains(&value.length),
        other => other != EvalType::Json,
    }
}

/// Whether all columns of one of these keys are among `exprs`.
pub(super) fn has_subset(keys: &[Vec<u64>], exprs: &[Expr]) -> bool {
    keys.iter().any(|key| key.iter().all(|id| exprs.iter().any(|own| column_id(own) == Some(*id))))
}

/// The keys whose columns pass a projection, under their new ids.
pub(super) fn projected_keys(keys: &[Vec<u64>], exprs: &[Expr], schema: &[ColumnRef]) -> Vec<Vec<u64>> {
    let shown = |id: &u64| Some(schema[exprs.iter().position(|own| column_id(own) == Some(*id))?].unique_id);
    keys.iter().filter_map(|key| key.iter().map(shown).collect()).collect()
}

pub(super) fn column_id(expr: &Expr) -> Option<u64> {
    if let Expr::Column(column) = expr { Some(column.unique_id) } else { None }
}
