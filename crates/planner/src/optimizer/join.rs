//! Joins: by hash, by merging, by index, by repeated evaluation.

use std::sync::Arc;

use tidewater_expr::{ColumnRef, Expr, TableFunction, build_cast};
use tidewater_plan::*;
use tidewater_types::{Collation, FieldType, TypeCode, deeper};

use super::column_scan::{drops_unmatched, is_filtered_key};
use super::distribution::join_task;
use super::limit::has_sort;
use super::reader::{Node, Task};
use super::{Optimizer, Required, base, bind, bind_all, cost, table_of};
use crate::PlanError;
use crate::cost_factors::Priced;
use crate::expr_tools::{call, covered_by};
use crate::hint_warnings::{CONFLICT, CONFLICT_OF_SIDES, no_index_join};
use crate::hints::{JoinHint, JoinMethod, SubqueryHint};
use crate::logical::{Join, Logical, make_nullable};

const METHODS: [JoinMethod; 3] = [JoinMethod::Hash, JoinMethod::Merge, JoinMethod::Index];

/// A locking statement with more outer rows chooses its join method by cost.
pub(crate) const LOCKED_LOOKUPS_MAX: f64 = 10_000.0;
/// A reader without a limit of its own may look for this many matches before it returns the first.
const ROWS_READ_AHEAD: f64 = 512.0;

/// What a join's conditions come to: keys over each side, and the rest.
pub(crate) struct JoinConditions {
    pub(crate) keys: Vec<JoinKey>,
    pub(crate) others: Vec<Expr>,
}

/// One input of a hash join.
#[derive(Clone)]
pub(super) struct HashedInput {
    pub(super) task: Task,
    /// The share of its rows that runtime filters leave.
    pub(super) share: f64,
}

/// Whether an index join is taken whatever it costs, as MySQL does. Any other method would also lock the inner rows
/// that have no match, and the gaps between them.
fn locks_few_keys(join: &Join, lookups: &Task) -> bool {
    let Node::Root(plan) = &lookups.node else { return false };
    let PhysicalPlan::IndexJoin(node) = &**plan else { return false };
    let inner = if node.outer_is_left { &join.right } else { &join.left };
    table_of(inner).is_some_and(|source| source.locks_ranges) && node.outer.rows() <= LOCKED_LOOKUPS_MAX
}

/// Whether this is a `STRAIGHT_JOIN` that locks. Its left side is read first, which decides what is locked, and when.
pub(super) fn locks_left_first(join: &Join) -> bool {
    join.straight && join.kind == JoinKind::Inner && (join.left.locks_ranges() || join.right.locks_ranges())
}

/// The only side of a locking inner join that is one row, named by its key. As in MySQL it is read first, so that
/// nothing else is locked if the row is missing or rejected.
fn constant_side(join: &Join, left: &Task, right: &Task) -> Option<BuildSide> {
    let is_constant = |side: &Logical, task: &Task| {
        matches!(side, Logical::DataSource(source) if source.locks_ranges)
            && matches!(&task.node, Node::Root(plan) if is_point_read(plan))
    };
    match (join.kind, is_constant(&join.left, left), is_constant(&join.right, right)) {
        (JoinKind::Inner, true, false) => Some(BuildSide::Left),
        (JoinKind::Inner, false, true) => Some(BuildSide::Right),
        _ => None,
    }
}

fn is_point_read(plan: &PhysicalPlan) -> bool {
    match plan {
        PhysicalPlan::PointGet(_) => true,
        PhysicalPlan::Selection(_) | PhysicalPlan::Projection(_) | PhysicalPlan::UnionScan(_) => {
            plan.children().into_iter().all(|child| is_point_read(child))
        }
        _ => false,
    }
}

/// Whether a hash join in one task begins with the [constant row](constant_side) that an index join would look up last.
fn reads_constant_first(hashed: &Task, lookups: &Task) -> bool {
    let (Node::Root(hashed), Node::Root(lookups)) = (&hashed.node, &lookups.node) else { return false };
    let (PhysicalPlan::HashJoin(hashed), PhysicalPlan::IndexJoin(lookups)) = (&**hashed, &**lookups) else {
        return false;
    };
    let (outer, inner, inner_side) = match lookups.outer_is_left {
        true => (&hashed.left, &hashed.right, BuildSide::Right),
        false => (&hashed.right, &hashed.left, BuildSide::Left),
    };
    hashed.kind == JoinKind::Inner
        && hashed.build == inner_side
        && matches!(hashed.base.distribution, Distribution::Single)
        && is_point_read(inner)
        && !is_point_read(outer)
}

fn conflict_warning(join: &Join) -> &'static str {
    let conflict = |hints: Vec<JoinHint>| {
        (hints.contains(&JoinHint::Build) && hints.contains(&JoinHint::Probe))
            || !METHODS.iter().any(|method| hints.iter().all(|hint| hint.allows(*method)))
    };
    if conflict(join.left.join_hints(&join.right)) || conflict(join.right.join_hints(&join.left)) {
        CONFLICT
    } else {
        CONFLICT_OF_SIDES
    }
}

fn inapplicable_warning(join: &Join) -> String {
    let mut warning = "A join hint is ignored: the join has no keys or no index for that method".to_owned();
    for (side, other) in [(&join.left, &join.right), (&join.right, &join.left)] {
        if side.join_hints(other).contains(&JoinHint::By(JoinMethod::Index)) {
            side.for_each(&mut |node| {
                if let Logical::DataSource(source) = node
                    && let Some(hint) = &source.hints.index_join
                {
                    warning = no_index_join(hint, !split_conditions(join).keys.is_empty());
                }
            });
        }
    }
    warning
}

impl Optimizer<'_> {
    pub(crate) fn join(
        &mut self,
        plan: &Logical,
        join: &Join,
        required: &Required,
    ) -> Result<Task, PlanError> {
        let hints = [join.left.join_hints(&join.right), join.right.join_hints(&join.left)].concat();
        let mut allowed = METHODS.to_vec();
        allowed.retain(|method| hints.iter().all(|hint| hint.allows(*method)));
        if allowed.is_empty() {
            self.warn(conflict_warning(join));
            allowed = METHODS.to_vec();
        }
        self.force_choice(&mut allowed);
        let [by_hash, by_merge, by_index] = METHODS.map(|method| allowed.contains(&method));
        if !required.takes_any_order() {
            let unordered = self.best(plan, &Required::none())?;
            let sorted = self.enforce(unordered, required)?;
            let ordered = if by_index && required.rows_wanted.is_some() {
                self.index_join(plan, join, required)?
            } else {
                None
            };
            return Ok(ordered.filter(|ordered| ordered.cost < sorted.cost).unwrap_or(sorted));
        }
        // A merge uses one core, so it competes only where a hash table would be too large.
        let is_large =
            self.estimator.rows(&join.left).min(self.estimator.rows(&join.right)) > cost::HASHED_ROWS_MAX;
        let mut found = Vec::new();
        if by_hash {
            found.push(self.hash_join(plan, join)?);
        }
        let is_favored = self.factor(Priced::MergeJoin) < self.factor(Priced::HashJoin);
        if by_merge && (is_large || is_favored || !by_hash) {
            found.extend(self.merge_join(plan, join)?);
        }
        if by_index && let Some(lookups) = self.index_join(plan, join, required)? {
            if locks_few_keys(join, &lookups) {
                // Only an index join stops locking its outer side at a limit.
                let hashed =
                    found.into_iter().find(|own| !self.has_limit && reads_constant_first(own, &lookups));
                return Ok(hashed.unwrap_or(lookups));
            }
            found.push(lookups);
        }
        found.into_iter().min_by(|one, other| one.cost.total_cmp(&other.cost)).map_or_else(
            || {
                if !hints.is_empty() {
                    self.warn(&inapplicable_warning(join));
                }
                self.hash_join(plan, join)
            },
            Ok,
        )
    }

    /// The side of a hash join that hints put into the table.
    fn hinted_build_side(&mut self, join: &Join) -> Option<BuildSide> {
        let builds = |own: &Logical, other: &Logical| {
            own.join_hints(other).contains(&JoinHint::Build)
                || other.join_hints(own).contains(&JoinHint::Probe)
        };
        match (builds(&join.left, &join.right), builds(&join.right, &join.left)) {
            (true, true) => self.warn(conflict_warning(join)),
            (true, false) if join.kind.is_semi() => {
                self.warn("A join hint is ignored: a semi join builds from its subquery")
            }
            (true, false) => return Some(BuildSide::Left),
            (false, right) => return right.then_some(BuildSide::Right),
        }
        None
    }

    /// `None` unless the keys are columns that sort alike on both sides.
    fn merge_join(&mut self, plan: &Logical, join: &Join) -> Result<Option<Task>, PlanError> {
        let conditions = split_conditions(join);
        let columns: Option<(Vec<SortItem>, Vec<SortItem>)> =
            conditions.keys.iter().map(merged_columns).collect();
        let Some((left, right)) = columns.filter(|(left, _)| !left.is_empty() && join.null_aware.is_empty())
        else {
            return Ok(None);
        };
        let left = self.best(&join.left, &Required { order: left, ..Required::none() })?;
        let right = self.best(&join.right, &Required { order: right, ..Required::none() })?;
        let rows = self.estimator.rows(plan);
        let total = left.cost_at_root()
            + right.cost_at_root()
            + cost::merge_join(left.rows() + right.rows(), rows) * self.factor(Priced::MergeJoin);
        let build = if join.kind == JoinKind::RightOuter { BuildSide::Left } else { BuildSide::Right };
        Ok(Some(Task::root(
            PhysicalPlan::MergeJoin(self.join_node(join, [left, right], build, conditions, rows)?),
            total,
        )))
    }

    fn hash_join(&mut self, plan: &Logical, join: &Join) -> Result<Task, PlanError> {
        let conditions = split_conditions(join);
        let left = self.best(&join.left, &Required::none())?;
        let left = self.hashed_input(plan, join, BuildSide::Left, &conditions.keys, left)?;
        let right = self.best(&join.right, &Required::none())?;
        let right = self.hashed_input(plan, join, BuildSide::Right, &conditions.keys, right)?;
        self.hash_join_of(plan, join, [left, right], conditions)
    }

    pub(super) fn hash_join_of(
        &mut self,
        plan: &Logical,
        join: &Join,
        inputs: [HashedInput; 2],
        conditions: JoinConditions,
    ) -> Result<Task, PlanError> {
        let rows = self.estimator.rows(plan);
        let [(left, left_share), (right, right_share)] = inputs.map(|input| (input.task, input.share));
        let (left_rows, right_rows) = (left.rows() * left_share, right.rows() * right_share);
        let for_locks =
            if locks_left_first(join) { Some(BuildSide::Left) } else { constant_side(join, &left, &right) };
        let build = match self.hinted_build_side(join).or(for_locks) {
            Some(side) => side,
            _ if join.kind.is_semi() || left_share < 1.0 => BuildSide::Right,
            _ if right_share < 1.0 => BuildSide::Left,
            _ if left_rows * left.schema().len() as f64 >= right_rows * right.schema().len() as f64 => {
                BuildSide::Right
            }
            _ => BuildSide::Left,
        };
        let (build_rows, probe_rows) =
            if build == BuildSide::Right { (right_rows, left_rows) } else { (left_rows, right_rows) };
        let pairs = if conditions.keys.is_empty() && join.null_aware.is_empty() {
            cost::all_pairs(build_rows, probe_rows)
        } else {
            0.0
        };
        let total = left.cost_at_root()
            + right.cost_at_root()
            + (cost::hash_join(build_rows, probe_rows, rows) + pairs) * self.factor(Priced::HashJoin);
        Ok(join_task(self.join_node(join, [left, right], build, conditions, rows)?, total))
    }

    /// Trims the plan of one side, and prices the runtime filter that reaches it.
    pub(super) fn hashed_input(
        &mut self,
        plan: &Logical,
        join: &Join,
        side: BuildSide,
        keys: &[JoinKey],
        mut task: Task,
    ) -> Result<HashedInput, PlanError> {
        let is_right = side == BuildSide::Right;
        let (own, other) = if is_right { (&join.right, &join.left) } else { (&join.left, &join.right) };
        let mut share = 1.0;
        if drops_unmatched(join.kind)[usize::from(is_right)] && join.null_aware.is_empty() {
            let mut keys = keys
                .iter()
                .filter(|key| !key.null_safe)
                .map(|key| if is_right { &key.right } else { &key.left });
            keys.clone().try_for_each(|key| self.drop_null_keys(&mut task, key))?;
            if keys.any(is_filtered_key)
                && let Some(after) = self.cost_after_filters(own, &task)?
            {
                share =
                    cost::filtered_share(task.rows(), self.estimator.rows(other), self.estimator.rows(plan));
                match &mut task.node {
                    Node::Reader(reader) => reader.remote_share *= share,
                    Node::Root(_) => task.cost -= after * (1.0 - share),
                }
            }
        }
        Ok(HashedInput { task: self.without_unread_columns(own, task), share })
    }

    fn join_node(
        &self,
        join: &Join,
        sides: [Task; 2],
        build: BuildSide,
        conditions: JoinConditions,
        rows: f64,
    ) -> Result<HashJoin, PlanError> {
        let [left, right] = sides.map(|side| Arc::new(side.close()));
        let both = both_schemas(&left, &right);
        Ok(HashJoin {
            base: base(rows, output_schema(join, &left, &right)),
            kind: join.kind,
            build,
            keys: bind_keys(conditions.keys, left.schema(), right.schema()),
            null_aware_keys: self.null_aware_keys(join, &left, &right)?,
            other_conditions: bind_all(conditions.others, &both),
            left,
            right,
        })
    }

    /// Runs the inner side for each outer row.
    pub(crate) fn apply(
        &mut self,
        plan: &Logical,
        join: &Join,
        required: &Required,
    ) -> Result<Task, PlanError> {
        let any = Required::none();
        if has_order_of_inner(join, required) {
            return self.apply_in_order(plan, join, [&any, required], 1.0);
        }
        let unordered = self.apply_in_order(plan, join, [&any, &any], 1.0)?;
        let sorted = self.enforce(unordered, required)?;
        if !has_order_of_outer(join, required) {
            return Ok(sorted);
        }
        let share = required.share_of(self.estimator.rows(plan));
        let runs = (self.estimator.rows(&join.left) * share).max(1.0);
        let ahead = required.taking(Some(runs.max(ROWS_READ_AHEAD)));
        // If few outer rows match, sorting them is cheaper than looking for the first ones in order.
        let of_outer =
            if has_sort(&self.best(&join.left, &ahead)?) { ahead } else { required.taking(Some(runs)) };
        let ordered = self.apply_in_order(plan, join, [&of_outer, &any], share)?;
        Ok(if ordered.cost < sorted.cost { ordered } else { sorted })
    }

    /// An apply whose sides have these orders, and of whose rows a limit takes a `share`.
    fn apply_in_order(
        &mut self,
        plan: &Logical,
        join: &Join,
        [of_outer, of_inner]: [&Required; 2],
        share: f64,
    ) -> Result<Task, PlanError> {
        let outer = self.best(&join.left, of_outer)?;
        let inner = self.without_mpp(|this| this.best(&join.right, of_inner))?;
        let rows = self.estimator.rows(plan) * share;
        let runs = if share < 1.0 { self.estimator.rows(&join.left) * share } else { outer.rows() }.max(1.0);
        let total = outer.cost_at_root() + runs * (inner.cost_at_root() + 10.0);
        let (outer, inner) = (Arc::new(outer.close()), Arc::new(inner.close()));
        let both = both_schemas(&outer, &inner);
        let correlated = self.correlated_columns(&join.right, outer.schema());
        let node = Apply {
            base: base(rows, output_schema(join, &outer, &inner)),
            kind: join.kind,
            is_cacheable: join.subquery != Some(SubqueryHint::Uncacheable)
                && (correlated.is_empty() || is_deterministic(&join.right)),
            correlated,
            null_aware_keys: self.null_aware_keys(join, &outer, &inner)?,
            conditions: bind_all(join.conditions.clone(), &both),
            outer,
            inner,
        };
        Ok(Task::root(PhysicalPlan::Apply(node), total))
    }

    fn null_aware_keys(
        &self,
        join: &Join,
        left: &PhysicalPlan,
        right: &PhysicalPlan,
    ) -> Result<Vec<JoinKey>, PlanError> {
        let mut keys = Vec::new();
        for (l, r) in &join.null_aware {
            // The comparison decides the collation.
            let collation = match call("eq", vec![l.clone(), r.clone()], self.eval)? {
                Expr::Function(call) => call.collation,
                _ => Collation::Binary,
            };
            keys.push(JoinKey { left: l.clone(), right: r.clone(), collation, null_safe: false });
        }
        Ok(bind_keys(keys, left.schema(), right.schema()))
    }
}

/// Whether a join is an apply that gives an order if its table is read in it, since there is one outer row at most:
/// `WHERE id > (SELECT ..) ORDER BY id LIMIT 10`.
pub(super) fn has_order_of_inner(join: &Join, required: &Required) -> bool {
    join.apply && join.kind == JoinKind::Inner && orders_for_one_row(&join.left, &join.right, required)
}

/// Whether an apply can stop at a limit if its outer rows come in the order.
pub(super) fn has_order_of_outer(join: &Join, required: &Required) -> bool {
    let outer = join.left.column_ids();
    required.has_order()
        && required.rows_wanted.is_some()
        && required.order.iter().all(|item| covered_by(&item.expr, &outer))
        && deeper(|| super::can_order(&join.left, required))
}

/// Whether the rule `join_by_range` may offer such an apply for a join.
pub(super) fn may_read_range_in_order(join: &Join, required: &Required) -> bool {
    join.kind == JoinKind::Inner
        && join.conditions.iter().all(|own| own.as_call("eq").is_none())
        && (orders_for_one_row(&join.left, &join.right, required)
            || orders_for_one_row(&join.right, &join.left, required))
}

fn orders_for_one_row(outer: &Logical, inner: &Logical, required: &Required) -> bool {
    required.has_order()
        && matches!(inner, Logical::DataSource(_))
        && super::can_order(inner, required)
        && outer.has_at_most_one_row()
}

fn merged_columns(key: &JoinKey) -> Option<(SortItem, SortItem)> {
    let (Expr::Column(left), Expr::Column(right)) = (&key.left, &key.right) else { return None };
    let (one, other) = (&left.field_type, &right.field_type);
    let sort_alike = (one.is_integer() && other.is_integer() && one.is_unsigned() == other.is_unsigned())
        || (one.is_string()
            && other.is_string()
            && one.collation == key.collation
            && other.collation == key.collation)
        || (one.is_time() && one.code == other.code && one.fsp() == other.fsp());
    let ascending = |expr: &Expr| SortItem { expr: expr.clone(), desc: false };
    sort_alike.then(|| (ascending(&key.left), ascending(&key.right)))
}

/// Keys (not bound to positions yet) and other conditions.
pub(crate) fn split_conditions(join: &Join) -> JoinConditions {
    let equalities = join.equalities();
    let mut others = Vec::new();
    let mut keys = Vec::new();
    for (position, condition) in join.conditions.iter().enumerate() {
        let found = equalities.iter().find(|(_, _, _, at)| *at == position);
        match (found, condition) {
            (Some((left, right, null_safe, _)), Expr::Function(call)) => keys.push(JoinKey {
                left: left.clone(),
                right: right.clone(),
                collation: call.collation,
                null_safe: *null_safe,
            }),
            _ => others.push(condition.clone()),
        }
    }
    JoinConditions { keys, others }
}

pub(crate) fn bind_keys(keys: Vec<JoinKey>, left: &[ColumnRef], right: &[ColumnRef]) -> Vec<JoinKey> {
    keys.into_iter()
        .map(with_typed_null)
        .map(|key| JoinKey { left: bind(key.left, left), right: bind(key.right, right), ..key })
        .collect()
}

/// Makes a side of type NULL a string if the other side is one. The join would otherwise convert both to numbers,
/// with a warning for each string.
fn with_typed_null(mut key: JoinKey) -> JoinKey {
    let has_string = key.left.field_type_ref().is_string() || key.right.field_type_ref().is_string();
    for side in [&mut key.left, &mut key.right] {
        if has_string && side.field_type_ref().code == TypeCode::Null {
            let to = FieldType::string().with_collation(key.collation);
            *side = build_cast(std::mem::replace(side, Expr::null()), to);
        }
    }
    key
}

pub(crate) fn both_schemas(left: &PhysicalPlan, right: &PhysicalPlan) -> Vec<ColumnRef> {
    left.schema().iter().chain(right.schema().iter()).cloned().collect()
}

/// The columns of a join's output; those an outer join may pad are nullable.
pub(crate) fn output_schema(join: &Join, left: &PhysicalPlan, right: &PhysicalPlan) -> Vec<ColumnRef> {
    let mut schema = left.schema().to_vec();
    if join.kind == JoinKind::RightOuter {
        make_nullable(&mut schema);
    }
    if join.kind.has_mark() {
        schema.extend(join.mark.clone());
    } else if !join.kind.is_semi() {
        let mut columns = right.schema().to_vec();
        if join.kind == JoinKind::LeftOuter {
            make_nullable(&mut columns);
        }
        schema.extend(columns);
    }
    schema
}

/// Whether a plan gives the same rows for the same outer values, and does nothing else.
fn is_deterministic(plan: &Logical) -> bool {
    let mut holds = true;
    plan.for_each(&mut |node| {
        holds &= node.exprs().into_iter().all(Expr::is_deterministic)
            && !matches!(node, Logical::Generate(call) if matches!(call.function, TableFunction::Stored(_)));
    });
    holds
}
