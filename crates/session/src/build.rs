//! Plan to operators: leaves are `distsql`'s readers, the rest are the executor's.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use arrow::array::BooleanArray;
use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_catalog::TableInfo;
use tidewater_chunk::{Chunk, ChunkBuilder};
use tidewater_codec::{Key, physical_key};
use tidewater_distsql::{
    HandleReader, KeyLocker, ReadContext, UnionScanReader, build_lookup_reader, build_reader,
};
use tidewater_executor::{
    ApplySpec, BoxedOperator, BuildSide, Correlation, Deep, Exchange, ExecContext, ExecError, Expand,
    Generate, HashAggregate, HashJoin, HashJoinSpec, IndexJoin, IndexJoinSpec, JoinKey, JoinKind, KeyNulls,
    Limit, MaxOneRow, MergeJoin, NestedLoopApply, Operator, Projection, RecursionSpec, RecursiveUnion, Run,
    RuntimeStats, Selection, SharedScan, SharedTable, Sort, SortKey, SortOrder, StreamAggregate, TopN,
    UnionAll, Values, Window, WindowSpec, instrument,
};
use tidewater_expr::TableFunction;
use tidewater_planner::{self as planner, LockWait, PhysicalPlan, ScanColumn};
use tidewater_txn::TxnError;
use tidewater_types::{Datum, FieldType, SqlError, deeper};
use tokio::sync::{mpsc, oneshot};

use crate::infoschema::Row;
use crate::programs::{CallFunction, CallSender};

/// Computes the rows of virtual tables, for which others may have to be asked.
pub(crate) type VirtualRows = Arc<dyn Fn(&Arc<TableInfo>) -> AskedRows + Send + Sync>;

/// Rows that are on their way.
type AskedRows = BoxFuture<'static, Result<Vec<Row>, SqlError>>;

/// Run-time statistics by plan node.
pub(crate) type NodeStats = Arc<Mutex<BTreeMap<u32, Arc<RuntimeStats>>>>;

/// Operators that are expected to get fewer rows than this work alone. Those that get more decide by the rows that
/// come.
const SHARED_ROWS_MIN: f64 = 1_000.0;

/// After so many levels of a plan its operators may go on with a new piece of stack.
const LEVELS_PER_STACK: usize = 8;

/// Builds the operators of one statement. Cheap to clone: applies keep one for their inner side.
#[derive(Clone)]
pub(crate) struct Builder {
    pub(crate) read: ReadContext,
    pub(crate) virtual_rows: Option<VirtualRows>,
    /// Keys that locking reads have seen; locked when the statement has run.
    pub(crate) locks: Arc<LockList>,
    /// Where calls of stored functions go.
    pub(crate) calls: Option<CallSender>,
    /// For EXPLAIN ANALYZE.
    pub(crate) stats: Option<NodeStats>,
    /// What the plan's working tables are, by their numbers.
    pub(crate) working_tables: BTreeMap<u64, WorkingRows>,
    pub(crate) workers: Workers,
    pub(crate) level: Level,
}

/// Tasks that may share the work of one operator.
#[derive(Clone, Copy)]
pub(crate) struct Workers {
    pub(crate) joins: usize,
    pub(crate) aggregates: usize,
    pub(crate) sorts: usize,
}

impl Workers {
    /// For plans that are built and run again and again.
    const ONE: Self = Self { joins: 1, aggregates: 1, sorts: 1 };
}

/// What a working table reads.
#[derive(Clone)]
pub(crate) enum WorkingRows {
    /// What a recursion around found in the round before, or the one row that a plan is for.
    Known(Arc<Run>),
    /// A common table of a WITH around.
    Shared(Arc<SharedTable>),
}

/// How many nodes stand above the one that is built; in a copy of the builder, above what that builds.
#[derive(Default)]
pub(crate) struct Level(AtomicUsize);

impl Clone for Level {
    fn clone(&self) -> Self {
        Level(AtomicUsize::new(self.0.load(Ordering::Relaxed)))
    }
}

/// Keys to be locked once the statement's rows are known. Where locked rows are to be left out that is too late: then
/// the statement waits until they are locked, if there is somebody who does that.
#[derive(Default)]
pub(crate) struct LockList {
    noted: Mutex<Vec<(Key, LockWait)>>,
    at_once: Option<mpsc::UnboundedSender<LockAtOnce>>,
}

/// Keys to be locked before the statement goes on.
pub(crate) struct LockAtOnce {
    pub(crate) keys: Vec<Key>,
    /// Wants those that were left out.
    pub(crate) skipped: oneshot::Sender<Vec<Key>>,
}

impl LockList {
    pub(crate) fn take(&self) -> Vec<(Key, LockWait)> {
        std::mem::take(&mut self.noted.lock())
    }
}

#[async_trait]
impl KeyLocker for LockList {
    async fn lock(&self, keys: Vec<Key>, wait: LockWait) -> Result<Vec<Key>, TxnError> {
        let Some(at_once) = self.at_once.as_ref().filter(|_| wait == LockWait::SkipLocked) else {
            self.noted.lock().extend(keys.into_iter().map(|key| (key, wait)));
            return Ok(Vec::new());
        };
        let (skipped, answer) = oneshot::channel();
        // Who does not answer has ended the statement.
        at_once.send(LockAtOnce { keys, skipped }).map_err(|_| TxnError::Interrupted)?;
        answer.await.map_err(|_| TxnError::Interrupted)
    }
}

/// Gives the rows of a virtual table; they are asked for when it is opened.
struct VirtualScan {
    ctx: ExecContext,
    columns: Arc<[ScanColumn]>,
    /// Until it is opened.
    asked: Option<AskedRows>,
    values: Values,
}

#[async_trait]
impl Operator for VirtualScan {
    fn schema(&self) -> &[FieldType] {
        self.values.schema()
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        let Some(asked) = self.asked.take() else { return Ok(()) };
        let cell = |row: &Row, column: &ScanColumn| match column {
            ScanColumn::Column(offset) => row.get(*offset).cloned().unwrap_or(Datum::Null),
            ScanColumn::RowId | ScanColumn::Partition => Datum::Null,
        };
        let rows = asked.await.map_err(ExecError::Sql)?;
        let rows = rows.iter().map(|row| self.columns.iter().map(|column| cell(row, column)).collect());
        let rows = rows.collect();
        self.values = Values::from_rows(&self.ctx, self.values.schema().to_vec(), rows);
        self.values.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.values.next().await
    }

    async fn close(&mut self) {
        self.values.close().await;
    }
}

impl Builder {
    /// The operators of a plan.
    pub(crate) fn build(&self, plan: &PhysicalPlan) -> Result<BoxedOperator, ExecError> {
        let level = self.level.0.fetch_add(1, Ordering::Relaxed);
        let operator = deeper(|| self.node(plan));
        self.level.0.fetch_sub(1, Ordering::Relaxed);
        let operator = self.measured(plan, operator?);
        let is_far_down = level > 0 && level.is_multiple_of(LEVELS_PER_STACK);
        Ok(if is_far_down { Box::new(Deep::new(operator)) } else { operator })
    }

    fn measured(&self, plan: &PhysicalPlan, operator: BoxedOperator) -> BoxedOperator {
        let Some(stats) = &self.stats else { return operator };
        let node = stats.lock().entry(plan.base().id).or_default().clone();
        instrument(operator, node)
    }

    /// Has keys that must be locked before the statement goes on sent to whoever receives them.
    pub(crate) fn lock_at_once(&mut self) -> mpsc::UnboundedReceiver<LockAtOnce> {
        let (sender, receiver) = mpsc::unbounded_channel();
        self.locks = Arc::new(LockList { at_once: Some(sender), ..LockList::default() });
        if let Some(locker) = &mut self.read.locker {
            *locker = Arc::clone(&self.locks) as Arc<dyn KeyLocker>;
        }
        receiver
    }

    fn ctx(&self) -> &ExecContext {
        &self.read.exec
    }

    fn node(&self, plan: &PhysicalPlan) -> Result<BoxedOperator, ExecError> {
        if let Some(reader) = build_reader(&self.read, plan)? {
            return Ok(reader);
        }
        let measured = self
            .stats
            .as_ref()
            .map(|stats| stats.lock().entry(plan.base().id).or_default().context(self.ctx()));
        let ctx = measured.as_ref().unwrap_or(self.ctx());
        Ok(match plan {
            PhysicalPlan::UnionScan(node) => {
                let child = self.build(&node.child)?;
                Box::new(UnionScanReader::new(&self.read, node, child))
            }
            PhysicalPlan::VirtualTableScan(node) => self.virtual_scan(node),
            PhysicalPlan::Selection(node) => {
                Box::new(Selection::new(ctx, self.build(&node.child)?, node.conditions.clone()))
            }
            PhysicalPlan::Projection(node) => {
                Box::new(Projection::new(ctx, self.build(&node.child)?, node.exprs.clone()))
            }
            PhysicalPlan::HashAgg(node) => self.hash_aggregate(ctx, node)?,
            PhysicalPlan::StreamAgg(node) => Box::new(StreamAggregate::new(
                ctx,
                self.build(&node.child)?,
                node.group_by.clone(),
                node.aggregates.clone(),
            )?),
            PhysicalPlan::Sort(node) => {
                let (child, keys) = (self.build(&node.child)?, sort_keys(&node.by));
                let is_shared = self.workers.sorts > 1 && node.child.rows() >= SHARED_ROWS_MIN;
                match is_shared && Exchange::can_merge_by(&keys) {
                    true => Box::new(Exchange::sort(ctx, child, keys, self.workers.sorts)?),
                    false => Box::new(Sort::new(ctx, child, keys)),
                }
            }
            PhysicalPlan::TopN(node) => Box::new(TopN::new(
                ctx,
                self.build(&node.child)?,
                sort_keys(&node.by),
                node.offset,
                node.count,
            )),
            PhysicalPlan::Limit(node) => {
                let child = match &*node.child {
                    PhysicalPlan::SelectLock(lock) => {
                        let wanted = node.offset.saturating_add(node.count);
                        self.measured(&node.child, self.select_lock(lock, wanted)?)
                    }
                    child => self.build(child)?,
                };
                Box::new(Limit::new(ctx, child, node.offset, node.count))
            }
            PhysicalPlan::HashJoin(node) => self.hash_join(ctx, node)?,
            PhysicalPlan::IndexJoin(node) => self.index_join(node)?,
            PhysicalPlan::MergeJoin(node) => Box::new(MergeJoin::new(
                ctx,
                self.build(&node.left)?,
                self.build(&node.right)?,
                hash_join_spec(node),
            )?),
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
                    None => return Err(ExecError::InvalidPlan { reason: "a working table without rows" }),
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
                let (function, args) = (node.function.clone(), node.args.clone());
                let TableFunction::Stored(function) = function else {
                    return Ok(Box::new(Generate::new(ctx, child, function, args, node.outer)));
                };
                let session = self.calls.clone().ok_or_else(|| {
                    ExecError::Sql(crate::error::unsupported("stored functions in this statement"))
                })?;
                Box::new(CallFunction {
                    ctx: ctx.clone(),
                    child,
                    schema: node.base.field_types(),
                    function,
                    args,
                    session,
                })
            }
            PhysicalPlan::Window(node) => {
                let spec = WindowSpec {
                    partition_by: node.partition_by.clone(),
                    order_by: sort_keys(&node.order_by),
                    calls: node.calls.clone(),
                };
                Box::new(Window::new(ctx, self.build(&node.child)?, spec))
            }
            PhysicalPlan::TableDual(node) => dual(ctx, node),
            PhysicalPlan::MaxOneRow(node) => Box::new(MaxOneRow::new(ctx, self.build(&node.child)?)),
            PhysicalPlan::SelectLock(node) => self.select_lock(node, u64::MAX)?,
            PhysicalPlan::PointGet(_)
            | PhysicalPlan::BatchPointGet(_)
            | PhysicalPlan::TableReader(_)
            | PhysicalPlan::IndexReader(_)
            | PhysicalPlan::IndexLookUp(_) => unreachable!("readers were built above"),
            PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_) => {
                return Err(ExecError::Sql(crate::error::unsupported(
                    "statements that write inside of queries",
                )));
            }
        })
    }

    fn hash_aggregate(
        &self,
        ctx: &ExecContext,
        node: &planner::Aggregation,
    ) -> Result<BoxedOperator, ExecError> {
        let child = self.build(&node.child)?;
        let (group_by, aggregates) = (node.group_by.clone(), node.aggregates.clone());
        let args = aggregates.iter().flat_map(|call| &call.args);
        let is_shared = self.workers.aggregates > 1
            && !group_by.is_empty()
            && node.child.rows() >= SHARED_ROWS_MIN
            && group_by.iter().chain(args).all(Exchange::can_distribute_by);
        if !is_shared {
            return Ok(Box::new(HashAggregate::new(ctx, child, group_by, aggregates)?));
        }
        let keys = group_by.clone();
        let worker = move |ctx: &ExecContext, [child]: [BoxedOperator; 1]| {
            let worker = HashAggregate::new(ctx, child, group_by.clone(), aggregates.clone())?;
            Ok(Box::new(worker) as BoxedOperator)
        };
        Ok(Box::new(Exchange::by_groups(ctx, child, &keys, self.workers.aggregates, worker)?))
    }

    fn hash_join(&self, ctx: &ExecContext, node: &planner::HashJoin) -> Result<BoxedOperator, ExecError> {
        let (left, right) = (self.build(&node.left)?, self.build(&node.right)?);
        let spec = hash_join_spec(node);
        let is_shared = self.workers.joins > 1
            && !spec.keys.is_empty()
            && spec.null_aware_keys.is_empty()
            && node.left.rows().max(node.right.rows()) >= SHARED_ROWS_MIN
            && spec
                .keys
                .iter()
                .all(|key| [&key.left, &key.right].into_iter().all(Exchange::can_distribute_by))
            && spec.other_conditions.iter().all(Exchange::can_distribute_by);
        if !is_shared {
            return Ok(Box::new(HashJoin::new(ctx, left, right, spec)?));
        }
        let worker_spec = spec.clone();
        let worker = move |ctx: &ExecContext, [left, right]: [BoxedOperator; 2]| {
            Ok(Box::new(HashJoin::new(ctx, left, right, worker_spec.clone())?) as BoxedOperator)
        };
        Ok(Box::new(Exchange::by_join_keys(ctx, left, right, &spec, self.workers.joins, worker)?))
    }

    fn virtual_scan(&self, node: &planner::VirtualTableScan) -> BoxedOperator {
        let schema = node.base.field_types();
        Box::new(VirtualScan {
            ctx: self.ctx().clone(),
            columns: node.columns.clone(),
            asked: self.virtual_rows.as_ref().map(|provider| provider(&node.table.info)),
            values: Values::empty(self.ctx(), schema),
        })
    }

    fn apply(&self, node: &planner::Apply) -> Result<BoxedOperator, ExecError> {
        let outer = self.build(&node.outer)?;
        let spec = ApplySpec {
            kind: join_kind(node.kind),
            inner_schema: node.inner.field_types(),
            correlated: node
                .correlated
                .iter()
                .map(|column| Correlation { slot: column.slot, column: column.column.index })
                .collect(),
            null_aware_keys: join_keys(&node.null_aware_keys),
            conditions: node.conditions.clone(),
        };
        let (builder, inner) = (self.alone(), Arc::clone(&node.inner));
        let factory = Box::new(move |ctx: &ExecContext| builder.with_exec(ctx).build(&inner));
        let apply = NestedLoopApply::new(self.ctx(), outer, factory, spec)?;
        let is_table = node.inner.children().is_empty()
            || matches!(*node.inner, PhysicalPlan::UnionScan(_) | PhysicalPlan::Selection(_));
        Ok(if is_table && !node.correlated.is_empty() { apply.streaming() } else { Box::new(apply) })
    }

    fn recursion(
        &self,
        ctx: &ExecContext,
        node: &planner::RecursiveUnion,
    ) -> Result<BoxedOperator, ExecError> {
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
        Self { read: self.read.with_exec(exec.clone()), ..self.clone() }
    }

    fn index_join(&self, node: &planner::IndexJoin) -> Result<BoxedOperator, ExecError> {
        let outer = self.build(&node.outer)?;
        let spec = IndexJoinSpec {
            inner_schema: node.inner.field_types(),
            lookup_keys: node.lookup_keys.clone(),
            join: HashJoinSpec {
                kind: join_kind(node.kind),
                build: if node.outer_is_left { BuildSide::Right } else { BuildSide::Left },
                keys: join_keys(&node.keys),
                null_aware_keys: Vec::new(),
                other_conditions: node.other_conditions.clone(),
            },
        };
        let (builder, inner) = (self.clone(), Arc::clone(&node.inner));
        let factory = Box::new(move |ctx: &ExecContext, keys: Vec<Vec<Datum>>| {
            builder.with_exec(ctx).lookup_side(&inner, &keys)
        });
        Ok(Box::new(IndexJoin::new(self.ctx(), outer, factory, spec).keeping_order(sort_keys(&node.order))))
    }

    /// The inner side of an index join: a reader restricted to the batch's keys, perhaps under selections,
    /// projections, an aggregation and a union scan.
    fn lookup_side(&self, plan: &PhysicalPlan, keys: &[Vec<Datum>]) -> Result<BoxedOperator, ExecError> {
        if let Some(reader) = build_lookup_reader(&self.read, plan, keys)? {
            return Ok(reader);
        }
        let ctx = self.ctx();
        Ok(match plan {
            PhysicalPlan::Selection(node) => {
                Box::new(Selection::new(ctx, self.lookup_side(&node.child, keys)?, node.conditions.clone()))
            }
            PhysicalPlan::Projection(node) => {
                Box::new(Projection::new(ctx, self.lookup_side(&node.child, keys)?, node.exprs.clone()))
            }
            PhysicalPlan::UnionScan(node) => {
                Box::new(UnionScanReader::new(&self.read, node, self.lookup_side(&node.child, keys)?))
            }
            PhysicalPlan::HashAgg(node) => Box::new(HashAggregate::new(
                ctx,
                self.lookup_side(&node.child, keys)?,
                node.group_by.clone(),
                node.aggregates.clone(),
            )?),
            other => self.build(other)?,
        })
    }

    fn select_lock(&self, node: &planner::SelectLock, wanted: u64) -> Result<BoxedOperator, ExecError> {
        let targets = node
            .targets
            .iter()
            .map(|target| {
                let time_zone = &self.ctx().eval.time_zone;
                HandleReader::new(&target.table.info, target.handle.clone(), time_zone)
            })
            .collect();
        Ok(Box::new(LockRows {
            child: self.build(&node.child)?,
            schema: node.base.field_types(),
            targets,
            wait: node.wait,
            locks: Arc::clone(&self.locks),
            left: wanted,
            unseen: None,
        }))
    }
}

/// Locks the rows that pass. Those that others have locked do not pass if they are to be left out; then no more are
/// locked than are wanted.
struct LockRows {
    child: BoxedOperator,
    schema: Vec<FieldType>,
    targets: Vec<HandleReader>,
    wait: LockWait,
    locks: Arc<LockList>,
    /// Rows that are wanted still.
    left: u64,
    /// Rows behind those that were wanted when they were read.
    unseen: Option<Chunk>,
}

impl LockRows {
    /// The next rows that may be wanted.
    async fn candidates(&mut self) -> Result<Option<Chunk>, ExecError> {
        let chunk = match self.unseen.take() {
            Some(chunk) => chunk,
            None => match self.child.next().await? {
                Some(chunk) => chunk,
                None => return Ok(None),
            },
        };
        let rows = chunk.num_rows();
        let wanted = usize::try_from(self.left).map_or(rows, |left| left.min(rows));
        if wanted < rows {
            self.unseen = Some(chunk.slice(wanted, rows - wanted));
        }
        Ok(Some(chunk.slice(0, wanted)))
    }

    /// The rows that nobody else has locked.
    async fn lock(&mut self, chunk: Chunk) -> Result<Chunk, ExecError> {
        let mut keys = Vec::with_capacity(chunk.num_rows() * self.targets.len());
        for reader in &self.targets {
            for row in 0..chunk.num_rows() {
                let place = reader.place(&chunk, row, self.child.schema())?;
                keys.extend(place.map(|place| (row, physical_key::row_key(place.table, &place.handle))));
            }
        }
        let wanted = keys.iter().map(|(_, key)| key.clone()).collect();
        let skipped = self.locks.lock(wanted, self.wait).await.map_err(ExecError::leaf)?;
        if skipped.is_empty() {
            return Ok(chunk);
        }
        let skipped: BTreeSet<Key> = skipped.into_iter().collect();
        let mut is_free = vec![true; chunk.num_rows()];
        for (row, key) in &keys {
            is_free[*row] &= !skipped.contains(key);
        }
        Ok(chunk.filter(&BooleanArray::from(is_free)))
    }
}

#[async_trait]
impl Operator for LockRows {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        while self.left > 0
            && let Some(chunk) = self.candidates().await?
        {
            let locked = self.lock(chunk).await?;
            self.left -= locked.num_rows() as u64;
            if locked.num_rows() > 0 {
                return Ok(Some(locked));
            }
        }
        Ok(None)
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}

fn dual(ctx: &ExecContext, node: &planner::TableDual) -> BoxedOperator {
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

fn sort_keys(by: &[planner::SortItem]) -> Vec<SortKey> {
    by.iter()
        .map(|item| SortKey {
            expr: item.expr.clone(),
            order: if item.desc { SortOrder::Descending } else { SortOrder::Ascending },
        })
        .collect()
}

fn hash_join_spec(node: &planner::HashJoin) -> HashJoinSpec {
    HashJoinSpec {
        kind: join_kind(node.kind),
        build: match node.build {
            planner::BuildSide::Left => BuildSide::Left,
            planner::BuildSide::Right => BuildSide::Right,
        },
        keys: join_keys(&node.keys),
        null_aware_keys: join_keys(&node.null_aware_keys),
        other_conditions: node.other_conditions.clone(),
    }
}

fn join_keys(keys: &[planner::JoinKey]) -> Vec<JoinKey> {
    keys.iter()
        .map(|key| JoinKey {
            left: key.left.clone(),
            right: key.right.clone(),
            collation: key.collation,
            nulls: if key.null_safe { KeyNulls::Equal } else { KeyNulls::Reject },
        })
        .collect()
}

fn join_kind(kind: planner::JoinKind) -> JoinKind {
    match kind {
        planner::JoinKind::Inner => JoinKind::Inner,
        planner::JoinKind::LeftOuter => JoinKind::LeftOuter,
        planner::JoinKind::RightOuter => JoinKind::RightOuter,
        planner::JoinKind::Semi => JoinKind::Semi,
        planner::JoinKind::AntiSemi => JoinKind::AntiSemi,
        planner::JoinKind::LeftOuterSemi => JoinKind::LeftOuterSemi,
        planner::JoinKind::AntiLeftOuterSemi => JoinKind::AntiLeftOuterSemi,
    }
}
