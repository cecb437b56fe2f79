//! Plans to operators, for SQL nodes ([`Builder`]) and for the fragments that stores run ([`build_step`]).

mod interleaved;
mod join;
mod scan_order;
mod stage;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use tidewater_chunk::ChunkBuilder;
use tidewater_expr::{AggregateFunction, StoredFunction, TableFunction};
use tidewater_plan::{self as plan, CopOp, PhysicalPlan};
use tidewater_types::{Datum, deeper};

use self::scan_order::ScanOrder;
use crate::apply::{RunSlots, can_run_ahead};
use crate::operator_rows::{OperatorRows, counted};
use crate::sample::Sample;
use crate::with_ties::WithTies;
use crate::{
    ApplySpec, BoxedOperator, BuildSide, Correlation, Deep, ExecContext, ExecError, Expand, Generate,
    HashAggregate, HashJoinSpec, IndexJoin, IndexJoinSpec, JoinKey, KeyNulls, Limit, MaxOneRow, MergeJoin,
    NestedLoopApply, Projection, RecursionSpec, RecursiveUnion, Run, RuntimeStats, Selection, SharedScan,
    SharedTable, Sort, SortKey, SortOrder, StreamAggregate, TopN, UnionAll, Values, Window, WindowSpec,
    instrument,
};

/// Run-time statistics by plan node.
pub type NodeStats = Arc<Mutex<BTreeMap<u32, Arc<RuntimeStats>>>>;

/// After so many levels of a plan its operators may go on with a new piece of stack.
const LEVELS_PER_STACK: usize = 8;

/// The nodes of a plan that reach beyond the executor: to stores, to the transaction, to the session.
pub trait Leaves: Clone + Send + 'static {
    /// The statement's surroundings.
    fn exec(&self) -> &ExecContext;
    /// The same leaves in other surroundings: an apply binds its outer row into them.
    fn with_exec(&self, exec: &ExecContext) -> Self;
    /// The operator of a node that reads a table; `None` for any other node.
    fn reader(&self, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError>;
    /// The same below an index join, restricted to rows whose key begins with one of `keys`.
    fn lookup(&self, plan: &PhysicalPlan, keys: &[Vec<Datum>]) -> Result<Option<BoxedOperator>, ExecError>;
    /// Merges the transaction's own writes into `rows`. `keys` are those that an index join above looks up.
    fn union_scan(
        &self,
        node: &plan::UnionScan,
        rows: BoxedOperator,
        keys: Option<Arc<[Vec<Datum>]>>,
    ) -> BoxedOperator;
    /// Locks `rows`, of which no more than `wanted` will be taken.
    fn select_lock(&self, node: &plan::SelectLock, rows: BoxedOperator, wanted: u64) -> BoxedOperator;
    /// Whether a limit may end this plan early, and each row that is read from it before then is locked.
    #[doc(hidden)]
    fn locks_as_it_reads(&self, _plan: &PhysicalPlan) -> bool {
        false
    }
    /// Whether reading from this plan locks anything.
    #[doc(hidden)]
    fn locks_any_read(&self, _plan: &PhysicalPlan) -> bool {
        false
    }
    /// One input of a hash or merge join, which may lock its matches in the other input.
    #[doc(hidden)]
    fn join_input(&self, _join: &plan::HashJoin, _side: BuildSide, rows: BoxedOperator) -> BoxedOperator {
        rows
    }
    /// Whether plans may be read before their rows are needed, and twice.
    #[doc(hidden)]
    fn may_read_ahead(&self) -> bool {
        false
    }
    /// Adds the result of a stored function to each of `rows`.
    fn call_function(
        &self,
        ctx: &ExecContext,
        node: &plan::Generate,
        function: &Arc<StoredFunction>,
        rows: BoxedOperator,
    ) -> Result<BoxedOperator, ExecError>;
}

/// Builds the operators of one statement. Cheap to clone: applies keep one for their inner side.
#[derive(Clone)]
pub struct Builder<L> {
    /// Where rows come from.
    pub leaves: L,
    /// Collects what EXPLAIN ANALYZE shows, if it is there.
    pub stats: Option<NodeStats>,
    /// What the plan's working tables are, by their numbers.
    pub working_tables: BTreeMap<u64, WorkingRows>,
    /// Bytes of inner rows that each apply keeps for outer values that may come again.
    pub apply_cache_bytes: u64,
    /// The most workers of a stage that contains a projection.
    pub projection_workers_max: usize,
    /// Within the inner side of an index join: the keys of its batch.
    lookup_keys: Option<Arc<[Vec<Datum>]>>,
    /// Within the inner side of an apply that runs ahead: the runs that are left.
    run_slots: Option<RunSlots>,
    workers: Workers,
    level: Level,
    scan_order: ScanOrder,
    rows: Option<OperatorRows>,
    /// The address of the node that applies the statement's LIMIT, and the count of the rows that it skips.
    skipped: Option<(usize, Arc<AtomicU64>)>,
    /// The address of the filter that alternates with a select list above it.
    interleaved_filter: Option<usize>,
}

/// Tasks that may share the work of one operator.
#[derive(Clone, Copy, Debug)]
pub struct Workers {
    /// Of a join by hash.
    pub joins: usize,
    /// Of an aggregation by hash.
    pub aggregates: usize,
    /// Of a sort, a window or a filter.
    pub sorts: usize,
}

impl Workers {
    /// For plans that are built and run again and again.
    pub const ONE: Self = Self { joins: 1, aggregates: 1, sorts: 1 };
}

/// What a working table reads.
#[derive(Clone)]
pub enum WorkingRows {
    /// What a recursion around found in the round before, or the one row that a plan is for.
    Known(Arc<Run>),
    /// A common table of a WITH around.
    Shared(Arc<SharedTable>),
}

/// How many nodes stand above the one that is built; in a copy of the builder, above what that builds.
#[derive(Default)]
struct Level(AtomicUsize);

impl Clone for Level {
    fn clone(&self) -> Self {
        Level(AtomicUsize::new(self.0.load(Ordering::Relaxed)))
    }
}

impl<L: Leaves> Builder<L> {
    /// A builder over these leaves.
    pub fn new(leaves: L, workers: Workers) -> Self {
        Builder {
            leaves,
            stats: None,
            working_tables: BTreeMap::new(),
            apply_cache_bytes: 0,
            projection_workers_max: usize::MAX,
            lookup_keys: None,
            run_slots: None,
            workers,
            level: Level::default(),
            scan_order: ScanOrder::default(),
            rows: None,
            skipped: None,
            interleaved_filter: None,
        }
    }

    /// Returns a count of the rows that the offset at the top of `root` will skip, if there is one.
    #[doc(hidden)]
    pub fn count_skipped(&mut self, mut root: &PhysicalPlan) -> Option<Arc<AtomicU64>> {
        while let PhysicalPlan::Projection(node) = root {
            root = &node.child;
        }
        let offset = match root {
            PhysicalPlan::Limit(node) => node.offset,
            PhysicalPlan::TopN(node) => node.offset,
            _ => 0,
        };
        self.skipped = (offset > 0).then(|| (std::ptr::from_ref(root).addr(), Arc::default()));
        self.skipped_by(root)
    }

    fn skipped_by(&self, node: &PhysicalPlan) -> Option<Arc<AtomicU64>> {
        let (address, count) = self.skipped.as_ref()?;
        (*address == std::ptr::from_ref(node).addr()).then(|| Arc::clone(count))
    }

    /// Declares that the order of a plan's result is visible, to a client or to a write.
    #[doc(hidden)]
    pub fn keep_scan_order(&mut self) {
        self.scan_order = ScanOrder::visible();
    }

    /// Counts the rows of all operators that are built from now on.
    pub fn count_rows(&mut self, rows: OperatorRows) {
        self.rows = Some(rows);
    }

    /// The operators of a plan.
    pub fn build(&self, plan: &PhysicalPlan) -> Result<BoxedOperator, ExecError> {
        let level = self.level.0.fetch_add(1, Ordering::Relaxed);
        // A reader of few rows reads them while it is built.
        let timed = self.stats_of(plan).map(|stats| (stats, tokio::time::Instant::now()));
        let operator = deeper(|| self.scan_order.below(&[plan], || self.node(plan)));
        if let Some((stats, started)) = timed {
            stats.add(0, 0, started.elapsed());
        }
        self.level.0.fetch_sub(1, Ordering::Relaxed);
        let operator = self.measured(plan, operator?);
        let is_far_down = level > 0 && level.is_multiple_of(LEVELS_PER_STACK);
        Ok(if is_far_down { Box::new(Deep::new(operator)) } else { operator })
    }

    fn measured(&self, plan: &PhysicalPlan, operator: BoxedOperator) -> BoxedOperator {
        let operator = counted(operator, plan.base().id, self.rows.as_ref());
        let Some(stats) = self.stats_of(plan) else { return operator };
        instrument(operator, stats)
    }

    fn stats_of(&self, plan: &PhysicalPlan) -> Option<Arc<RuntimeStats>> {
        Some(self.stats.as_ref()?.lock().entry(plan.base().id).or_default().clone())
    }

    fn ctx(&self) -> &ExecContext {
        self.leaves.exec()
    }

    fn node(&self, plan: &PhysicalPlan) -> Result<BoxedOperator, ExecError> {
        let reader = match self.lookup_keys.as_ref().filter(|_| plan.is_looked_up()) {
            Some(keys) => self.leaves.lookup(plan, keys)?,
            None => self.leaves.reader(plan)?,
        };
        if let Some(mut reader) = reader {
            if self.scan_order.is_visible() {
                reader.keep_scan_order();
            }
            return Ok(reader);
        }
        // Leaves that cannot run fragments on stores get the same rows from a single task.
        if let Some(exchange) = plan.as_exchange() {
            return self.build(exchange.child);
        }
        if let Some(stage) = self.stage(plan)? {
            return Ok(stage);
        }
        let measured = self.stats_of(plan).map(|stats| stats.context(self.ctx()));
        let ctx = measured.as_ref().unwrap_or(self.ctx());
        if let Some(operator) = self.interleaved(ctx, plan)? {
            return Ok(operator);
        }
        Ok(match plan {
            PhysicalPlan::UnionScan(node) => {
                self.leaves.union_scan(node, self.build(&node.child)?, self.lookup_keys.clone())
            }
            PhysicalPlan::Selection(plan::Selection { child, .. })
            | PhysicalPlan::Projection(plan::Projection { child, .. })
            | PhysicalPlan::HashAgg(plan::Aggregation { child, .. })
            | PhysicalPlan::Sort(plan::Sort { child, .. })
            | PhysicalPlan::Window(plan::Window { child, .. }) => over(ctx, plan, self.build(child)?)?,
            PhysicalPlan::StreamAgg(node) => Box::new(StreamAggregate::new(
                ctx,
                self.build(&node.child)?,
                node.group_by.clone(),
                node.aggregates.clone(),
            )?),
            PhysicalPlan::TopN(node) => {
                let mut child = self.build(&node.child)?;
                if let Some(sorted @ [_, ..]) = node.by.get(..node.presorted) {
                    let wanted = node.offset.saturating_add(node.count);
                    child = Box::new(WithTies::new(ctx, child, sort_keys(sorted), wanted));
                }
                Box::new(
                    TopN::new(ctx, child, sort_keys(&node.by), node.offset, node.count)
                        .counting(self.skipped_by(plan)),
                )
            }
            PhysicalPlan::Limit(node) => {
                let child = match &*node.child {
                    PhysicalPlan::SelectLock(lock) => {
                        let wanted = node.offset.saturating_add(node.count);
                        let rows = self.build(&lock.child)?;
                        self.measured(&node.child, self.leaves.select_lock(lock, rows, wanted))
                    }
                    child => self.limited(child, node.offset.saturating_add(node.count))?,
                };
                Box::new(Limit::new(ctx, child, node.offset, node.count).counting(self.skipped_by(plan)))
            }
            PhysicalPlan::HashJoin(node) => Box::new(self.hash_join(ctx, node)?),
            PhysicalPlan::IndexJoin(node) => self.index_join(node)?,
            PhysicalPlan::MergeJoin(node) => {
                let (left, right) = self.join_inputs(node)?;
                Box::new(MergeJoin::new(ctx, left, right, hash_join_spec(node))?)
            }
            PhysicalPlan::Apply(node) => self.apply(node)?,
            PhysicalPlan::UnionAll(node) => {
                let children =
                    node.children.iter().map(|child| self.build(child)).collect::<Result<_, _>>()?;
                Box::new(UnionAll::new(ctx, node.base.field_types(), children))
            }
            PhysicalPlan::Expand(node) => {
                let child = self.build(&node.child)?;
                Box::new(Expand::new(ctx, child, node.levels.clone(), node.base.field_types()))
            }
            PhysicalPlan::RecursiveUnion(node) => self.recursion(ctx, node)?,
            PhysicalPlan::WorkingTable(node) => {
                let (types, positions) = (node.base.field_types(), &node.positions);
                match self.working_tables.get(&node.table) {
                    Some(WorkingRows::Known(rows)) => rows.scan_columns(ctx, positions.clone()),
                    Some(WorkingRows::Shared(table)) => {
                        Box::new(SharedScan::new(ctx, Arc::clone(table), positions.clone(), types))
                    }
                    None => {
                        return Err(ExecError::InvalidPlan {
                            reason: "the working table of a recursive CTE is not available",
                        });
                    }
                }
            }
            PhysicalPlan::With(node) => {
                let mut builder = self.clone();
                for (number, table) in &node.tables {
                    let table = SharedTable::new(ctx, builder.build(table)?);
                    builder.working_tables.insert(*number, WorkingRows::Shared(table));
                }
                builder.build(&node.child)?
            }
            PhysicalPlan::Generate(node) => {
                let child = self.build(&node.child)?;
                let TableFunction::Stored(function) = &node.function else {
                    let (function, args) = (node.function.clone(), node.args.clone());
                    let generate = Generate::new(ctx, child, function, args, node.outer);
                    return Ok(Box::new(generate.keeping(kept_columns(node))));
                };
                self.leaves.call_function(ctx, node, function, child)?
            }
            PhysicalPlan::TableDual(node) => dual(ctx, node),
            PhysicalPlan::MaxOneRow(node) => Box::new(MaxOneRow::new(ctx, self.build(&node.child)?)),
            PhysicalPlan::SelectLock(node) => {
                self.leaves.select_lock(node, self.build(&node.child)?, u64::MAX)
            }
            PhysicalPlan::PointGet(_)
            | PhysicalPlan::BatchPointGet(_)
            | PhysicalPlan::TableReader(_)
            | PhysicalPlan::IndexReader(_)
            | PhysicalPlan::IndexLookUp(_)
            | PhysicalPlan::VirtualTableScan(_) => {
                return Err(ExecError::InvalidPlan { reason: "a table has no reader" });
            }
            PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_) => {
                return Err(ExecError::InvalidPlan {
                    reason: "a data-modifying statement is nested in a query",
                });
            }
        })
    }

    /// Builds a plan of which only `wanted` rows are read. A DISTINCT then runs in one task and stops early.
    fn limited(&self, plan: &PhysicalPlan, wanted: u64) -> Result<BoxedOperator, ExecError> {
        let is_distinct = |plan: &PhysicalPlan| {
            matches!(plan, PhysicalPlan::HashAgg(node) if wanted <= plan::FEW_ROWS as u64
                && node.aggregates.iter().all(|call| call.function == AggregateFunction::FirstRow))
        };
        let operator = match plan {
            PhysicalPlan::Projection(node) if is_distinct(&node.child) => {
                over(self.ctx(), plan, self.limited(&node.child, wanted)?)?
            }
            PhysicalPlan::HashAgg(node) if is_distinct(plan) => {
                let ctx =
                    self.stats_of(plan).map_or_else(|| self.ctx().clone(), |stats| stats.context(self.ctx()));
                let groups = HashAggregate::new(
                    &ctx,
                    self.build(&node.child)?,
                    node.group_by.clone(),
                    node.aggregates.clone(),
                )?;
                Box::new(groups.limited_to(wanted))
            }
            PhysicalPlan::StreamAgg(_) => {
                let mut groups = self.build(plan)?;
                groups.expect_rows(wanted);
                return Ok(groups);
            }
            _ => return self.build(plan),
        };
        Ok(self.measured(plan, operator))
    }

    fn apply(&self, node: &plan::Apply) -> Result<BoxedOperator, ExecError> {
        let outer = self.build(&node.outer)?;
        let spec = ApplySpec {
            kind: node.kind,
            inner_schema: node.inner.field_types(),
            correlated: node
                .correlated
                .iter()
                .map(|column| Correlation { slot: column.slot, column: column.column.index })
                .collect(),
            null_aware_keys: join_keys(&node.null_aware_keys),
            conditions: node.conditions.clone(),
        };
        let (mut builder, inner) = (self.alone(), Arc::clone(&node.inner));
        let runs_ahead = node.is_cacheable
            && !node.correlated.is_empty()
            && self.leaves.may_read_ahead()
            && can_run_ahead(&inner);
        let slots = runs_ahead.then(|| builder.run_slots.get_or_insert_default().clone());
        let factory = Box::new(move |ctx: &ExecContext| builder.with_exec(ctx).build(&inner));
        let mut apply = NestedLoopApply::new(self.ctx(), outer, factory, spec)?
            .with_cache(node.is_cacheable.then_some(self.apply_cache_bytes));
        if let Some(slots) = slots {
            apply = apply.running_ahead(slots);
        }
        let is_table = node.inner.children().is_empty()
            || matches!(*node.inner, PhysicalPlan::UnionScan(_) | PhysicalPlan::Selection(_));
        Ok(if is_table && !node.correlated.is_empty() { apply.streaming() } else { Box::new(apply) })
    }

    fn recursion(&self, ctx: &ExecContext, node: &plan::RecursiveUnion) -> Result<BoxedOperator, ExecError> {
        let first = self.build(&node.first)?;
        let spec = RecursionSpec {
            schema: node.base.field_types(),
            distinct: node.distinct,
            rounds_max: node.rounds_max,
        };
        let (mut builder, step, table) = (self.alone(), Arc::clone(&node.step), node.table);
        let factory = Box::new(move |rows| {
            builder.working_tables.insert(table, WorkingRows::Known(rows));
            builder.build(&step)
        });
        Ok(Box::new(RecursiveUnion::new(ctx, first, factory, spec)))
    }

    /// Without tasks to share work with.
    fn alone(&self) -> Self {
        Self { workers: Workers::ONE, ..self.clone() }
    }

    fn with_exec(&self, exec: &ExecContext) -> Self {
        Self { leaves: self.leaves.with_exec(exec), ..self.clone() }
    }

    fn index_join(&self, node: &plan::IndexJoin) -> Result<BoxedOperator, ExecError> {
        let outer = self.build(&node.outer)?;
        let spec = IndexJoinSpec {
            inner_schema: node.inner.field_types(),
            lookup_keys: node.lookup_keys.clone(),
            join: HashJoinSpec {
                kind: node.kind,
                build: if node.outer_is_left { BuildSide::Right } else { BuildSide::Left },
                keys: join_keys(&node.keys),
                null_aware_keys: Vec::new(),
                other_conditions: node.other_conditions.clone(),
            },
        };
        let (builder, inner) = (self.alone(), Arc::clone(&node.inner));
        let factory = Box::new(move |ctx: &ExecContext, keys: Vec<Vec<Datum>>| {
            Self { lookup_keys: Some(keys.into()), ..builder.with_exec(ctx) }.build(&inner)
        });
        let mut join = IndexJoin::new(self.ctx(), outer, factory, spec).keeping_order(sort_keys(&node.order));
        // The estimates of other operators count only the rows that a limit takes.
        if node.outer.children().is_empty() {
            join = join.with_outer_rows(node.outer.rows() as u64);
        }
        Ok(Box::new(join.reading_ahead(!self.leaves.locks_as_it_reads(&node.outer))))
    }
}

/// The operator of a node with one child that may also run in a worker.
fn over(ctx: &ExecContext, plan: &PhysicalPlan, child: BoxedOperator) -> Result<BoxedOperator, ExecError> {
    Ok(match plan {
        PhysicalPlan::Selection(node) => {
            let mut selection = Selection::new(ctx, child, node.conditions.clone());
            // It holds conditions that the reader would test, had the transaction not written to the table. Each row
            // that an apply reads ahead costs a run of its subquery, and each of an index join a lookup.
            selection.passes_on_hint = matches!(
                *node.child,
                PhysicalPlan::UnionScan(_) | PhysicalPlan::Apply(_) | PhysicalPlan::IndexJoin(_)
            );
            Box::new(selection)
        }
        PhysicalPlan::Projection(node) => Box::new(Projection::new(ctx, child, node.exprs.clone())),
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => {
            Box::new(HashAggregate::new(ctx, child, node.group_by.clone(), node.aggregates.clone())?)
        }
        PhysicalPlan::Sort(node) => Box::new(Sort::new(ctx, child, sort_keys(&node.by))),
        PhysicalPlan::Window(node) => {
            let spec = WindowSpec {
                partition_by: node.partition_by.clone(),
                order_by: sort_keys(&node.order_by),
                calls: node.calls.clone(),
            };
            Box::new(Window::new(ctx, child, spec))
        }
        _ => return Err(ExecError::InvalidPlan { reason: "an operator cannot run in parallel workers" }),
    })
}

/// The operator of one step of a fragment.
pub fn build_step(ctx: &ExecContext, child: BoxedOperator, step: CopOp) -> Result<BoxedOperator, ExecError> {
    Ok(match step {
        CopOp::Selection(conditions) => Box::new(Selection::new(ctx, child, conditions)),
        CopOp::Projection(exprs) => Box::new(Projection::new(ctx, child, exprs)),
        CopOp::Aggregation { aggregates, group_by, streamed: true } => {
            Box::new(StreamAggregate::new(ctx, child, group_by, aggregates)?)
        }
        CopOp::Aggregation { aggregates, group_by, streamed: false } => {
            Box::new(HashAggregate::new(ctx, child, group_by, aggregates)?.first_phase())
        }
        CopOp::TopN { by, limit } => Box::new(TopN::new(ctx, child, sort_keys(&by), 0, limit)),
        CopOp::Limit(limit) => Box::new(Limit::new(ctx, child, 0, limit)),
        CopOp::Sample { spec, seed } => Box::new(Sample::new(ctx, child, spec, seed)?),
    })
}

/// The positions of the child's columns that a node returns. A plan can omit those that only its arguments read.
fn kept_columns(node: &plan::Generate) -> Vec<usize> {
    let (input, output) = (node.child.schema(), &node.base.schema);
    let own = &output[..output.len().saturating_sub(node.function.columns().len())];
    let is_kept = |at: &usize| {
        own.len() >= input.len() || own.iter().any(|column| column.unique_id == input[*at].unique_id)
    };
    (0..input.len()).filter(is_kept).collect()
}

fn dual(ctx: &ExecContext, node: &plan::TableDual) -> BoxedOperator {
    let types = node.base.field_types();
    let rows = usize::try_from(node.count).unwrap_or(usize::MAX);
    if types.is_empty() {
        return Box::new(Values::dual(ctx, rows));
    }
    if rows == 0 {
        return Box::new(Values::empty(ctx, types));
    }
    let mut builder = ChunkBuilder::new(&types, rows);
    let nulls = vec![Datum::Null; types.len()];
    for _ in 0..rows {
        builder.push_row(&nulls);
    }
    Box::new(Values::new(ctx, types, vec![builder.finish()]))
}

fn sort_keys(by: &[plan::SortItem]) -> Vec<SortKey> {
    by.iter()
        .map(|item| SortKey {
            expr: item.expr.clone(),
            order: if item.desc { SortOrder::Descending } else { SortOrder::Ascending },
        })
        .collect()
}

fn hash_join_spec(node: &plan::HashJoin) -> HashJoinSpec {
    HashJoinSpec {
        kind: node.kind,
        build: node.build,
        keys: join_keys(&node.keys),
        null_aware_keys: join_keys(&node.null_aware_keys),
        other_conditions: node.other_conditions.clone(),
    }
}

fn join_keys(keys: &[plan::JoinKey]) -> Vec<JoinKey> {
    keys.iter()
        .map(|key| JoinKey {
            left: key.left.clone(),
            right: key.right.clone(),
            collation: key.collation,
            nulls: if key.null_safe { KeyNulls::Equal } else { KeyNulls::Reject },
        })
        .collect()
}
