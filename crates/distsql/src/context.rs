//! What the readers of one statement share.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_catalog::{IndexInfo, TableInfo};
use tidewater_codec::{Key, PhysicalTableId, RowPlace};
use tidewater_columnar::replica::ScanCounts;
use tidewater_executor::{ExecContext, ExecError, OperatorRows, SortOrder};
use tidewater_expr::EvalContext;
use tidewater_plan::{CopNode, LockWait, PushdownTarget};
use tidewater_proto::tipb::ExecutorExecutionSummary as Summary;
use tidewater_txn::internal::IndexPage;
use tidewater_txn::{Snapshot, TxnClient, TxnError, WriteBuffer, WrittenValues};
use tidewater_types::internal::Shortcut;
use tokio::time::Instant;

use crate::result_cache::ResultCache;

/// What the current transaction has written and not committed.
///
/// Implemented by whoever owns the transaction, and by [`DirtyCopy`].
pub trait DirtyRows: Send + Sync {
    /// The write to a key, if there is one: a value, or `None` for a deletion.
    fn get(&self, key: &[u8]) -> Option<Option<Bytes>>;
    /// The writes to a range, in order of the keys.
    fn range(&self, range: &Range<Key>) -> Vec<(Bytes, Option<Bytes>)>;
    /// Whether a range has a write, which may be a deletion.
    fn has_any(&self, range: &Range<Key>) -> bool {
        !self.range(range).is_empty()
    }
    /// The first `count` values of a range in an order of their keys, without deletions.
    fn page(&self, range: &Range<Key>, order: SortOrder, count: usize) -> Vec<(Bytes, Bytes)> {
        first_values(self.range(range).iter().map(|(key, value)| (key, value)), order, count)
    }
    /// The keys of the written rows that have an entry in some ranges of an index, and possibly of others; `None` if
    /// they are not known.
    fn by_index(
        &self,
        _ctx: &ExecContext,
        _search: &IndexSearch<'_>,
    ) -> Result<Option<BTreeSet<Bytes>>, ExecError> {
        Ok(None)
    }
    /// Whether [`Self::index_page`] is implemented.
    #[doc(hidden)]
    fn has_index_pages(&self) -> bool {
        false
    }
    /// The keys of about `count` written rows whose entries come first in the one range of a search, in their order.
    #[doc(hidden)]
    fn index_page(
        &self,
        _ctx: &ExecContext,
        _search: &IndexSearch<'_>,
        _order: SortOrder,
        _count: usize,
    ) -> Result<IndexPage, ExecError> {
        unreachable!("readers ask `has_index_pages` first")
    }
    /// The written rows that have some keys of a unique index, by those keys; `None` if the entries can be trusted.
    #[doc(hidden)]
    fn by_unique_keys(
        &self,
        _eval: &EvalContext,
        _table: &Arc<TableInfo>,
        _index: &IndexInfo,
        _keys: &[Key],
    ) -> Result<Option<BTreeMap<Key, RowPlace>>, ExecError> {
        Ok(None)
    }
    /// Like [`Self::get`], for writes that may be in a file. Readers call only this.
    #[doc(hidden)]
    fn try_get(&self, key: &[u8]) -> Result<Option<Option<Bytes>>, TxnError> {
        Ok(self.get(key))
    }
    /// Like [`Self::page`], for writes that may be in a file. Readers call only this.
    #[doc(hidden)]
    fn try_page(&self, range: &Range<Key>, order: SortOrder, count: usize) -> Result<DirtyPage, TxnError> {
        let values = self.page(range, order, count);
        Ok(if values.len() < count { DirtyPage::Last(values) } else { DirtyPage::Full(values) })
    }
}

/// The first values of a range, at most as many as were asked for.
#[non_exhaustive]
pub enum DirtyPage {
    /// More may follow. It is never empty, but may be short because its values are large.
    Full(Vec<(Bytes, Bytes)>),
    /// The range has no others.
    Last(Vec<(Bytes, Bytes)>),
}

fn first_values<'w>(
    writes: impl DoubleEndedIterator<Item = (&'w Bytes, &'w Option<Bytes>)>,
    order: SortOrder,
    count: usize,
) -> Vec<(Bytes, Bytes)> {
    let values = writes.filter_map(|(key, value)| value.clone().map(|value| (key.clone(), value)));
    match order {
        SortOrder::Ascending => values.take(count).collect(),
        SortOrder::Descending => values.rev().take(count).collect(),
    }
}

/// The question of [`DirtyRows::by_index`].
pub struct IndexSearch<'a> {
    /// The table as the statement knows it.
    pub table: &'a Arc<TableInfo>,
    /// The partition whose rows are wanted, or the whole table.
    pub stored_in: PhysicalTableId,
    /// One of the table's indexes.
    pub index: &'a IndexInfo,
    /// Keys of its entries; those of other partitions may be among them.
    pub ranges: &'a [Range<Key>],
}

/// Locks keys for the current transaction (FOR UPDATE point reads).
#[async_trait]
pub trait KeyLocker: Send + Sync {
    /// Locks all of them at the statement's for-update time. Gives those that [`LockWait::SkipLocked`] leaves out.
    async fn lock(&self, keys: Vec<Key>, wait: LockWait) -> Result<Vec<Key>, TxnError>;

    /// Protects keys that a lookup did not find. By default they are locked like the others.
    #[doc(hidden)]
    async fn lock_missing(&self, keys: Vec<Key>, wait: LockWait) -> Result<(), TxnError> {
        self.lock(keys, wait).await.map(drop)
    }
}

/// Writes copied out of a transaction's buffer.
#[derive(Clone, Debug, Default)]
pub struct DirtyCopy(Arc<WrittenValues>);

impl DirtyCopy {
    /// The writes to some ranges.
    pub fn new<'a>(buffer: &WriteBuffer, ranges: impl IntoIterator<Item = &'a Range<Key>>) -> DirtyCopy {
        let mut writes = WrittenValues::new();
        for range in ranges {
            for (key, write) in buffer.range(range) {
                writes.insert(key.clone(), write.value.clone());
            }
        }
        DirtyCopy(Arc::new(writes))
    }

    /// Values that were copied before.
    pub fn of(values: Arc<WrittenValues>) -> DirtyCopy {
        DirtyCopy(values)
    }

    /// All writes, in the copy that the statements of a transaction share.
    pub fn shared(buffer: &WriteBuffer) -> DirtyCopy {
        DirtyCopy(buffer.values())
    }

    fn within(&self, range: &Range<Key>) -> btree_map::Range<'_, Bytes, Option<Bytes>> {
        let (start, end) = (range.start.as_bytes(), range.end.as_bytes());
        let end = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end.max(start)) };
        self.0.range::<[u8], _>((Bound::Included(start), end))
    }
}

impl DirtyRows for DirtyCopy {
    fn has_any(&self, range: &Range<Key>) -> bool {
        self.within(range).next().is_some()
    }

    fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.0.get(key).cloned()
    }

    fn range(&self, range: &Range<Key>) -> Vec<(Bytes, Option<Bytes>)> {
        self.within(range).map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    fn page(&self, range: &Range<Key>, order: SortOrder, count: usize) -> Vec<(Bytes, Bytes)> {
        first_values(self.within(range), order, count)
    }
}

/// `tidb_distsql_scan_concurrency`.
const SCAN_CONCURRENCY: usize = 15;
/// `tidb_index_lookup_concurrency`.
const LOOKUP_CONCURRENCY: usize = 4;
/// `tidb_index_lookup_size`: handles of one batch.
const LOOKUP_BATCH_ROWS: usize = 20_000;

/// How one speaks to the stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreProtocol {
    /// What they are. The planner must know the same.
    pub target: PushdownTarget,
    /// What is asked for.
    pub answers: AnswerEncoding,
}

/// The encoding of answers that is asked for. A store may choose another; the answer says which.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AnswerEncoding {
    /// Arrow IPC; TypeChunk of stores that are not ours.
    #[default]
    Arrow,
    /// TypeChunk.
    Chunk,
    /// TypeDefault.
    Datums,
}

/// The statement's snapshot and settings; cheap to clone.
#[derive(Clone)]
pub struct ReadContext {
    /// The executor's context.
    pub exec: ExecContext,
    /// The way to the regions.
    pub client: TxnClient,
    /// Where reads see the database.
    pub snapshot: Snapshot,
    /// How one speaks to the stores.
    pub protocol: StoreProtocol,
    /// Requests of one reader that are under way at the same time.
    pub scan_concurrency: usize,
    /// Batches of an index lookup that are under way at the same time.
    pub lookup_concurrency: usize,
    /// Handles of a full batch of an index lookup.
    pub lookup_batch_rows: usize,
    /// The current transaction's own writes, if it has any.
    pub dirty: Option<Arc<dyn DirtyRows>>,
    /// For point reads that lock.
    pub locker: Option<Arc<dyn KeyLocker>>,
    /// Point reads lock although their plan does not say so: for rows that are about to be changed. Like every locking
    /// point read they lock keys without a row, too, so that whoever deletes and inserts a row in one transaction does
    /// not meet another who does.
    pub lock_points: Option<LockWait>,
    /// Where answers are kept; `None`: nowhere.
    pub result_cache: Option<Arc<ResultCache>>,
    /// The cached tables among those that are read.
    pub cached: Option<Arc<crate::CachedReads>>,
    /// Set for EXPLAIN ANALYZE: what the stores report about the steps they ran.
    pub cop_stats: Option<CopStats>,
    /// Where the stores' work is counted.
    pub work: Option<Arc<crate::ReadWork>>,
}

impl ReadContext {
    /// A context with the default settings.
    pub fn new(exec: ExecContext, client: TxnClient, snapshot: Snapshot) -> ReadContext {
        ReadContext {
            exec,
            client,
            snapshot,
            protocol: StoreProtocol::default(),
            scan_concurrency: SCAN_CONCURRENCY,
            lookup_concurrency: LOOKUP_CONCURRENCY,
            lookup_batch_rows: LOOKUP_BATCH_ROWS,
            dirty: None,
            locker: None,
            lock_points: None,
            result_cache: None,
            cached: None,
            cop_stats: None,
            work: None,
        }
    }

    pub(crate) fn uses(&self, shortcut: Shortcut) -> bool {
        tidewater_txn::internal::shortcuts(&self.client).has(shortcut)
    }

    /// The start of a read without a fragment, if its time is to be reported.
    pub(crate) fn start_scan(&self) -> Option<Instant> {
        self.cop_stats.as_ref().filter(|stats| stats.row_counts().is_none()).map(|_| Instant::now())
    }

    /// Reports a read without a fragment as a task of its scan node. The times of the steps include it.
    pub(crate) fn record_scan(
        &self,
        (plan_id, steps): (u32, &[CopNode]),
        rows: usize,
        pages: u64,
        started: Option<Instant>,
    ) {
        let Some(stats) = &self.cop_stats else { return };
        let time = started.map(|started| started.elapsed());
        stats.add(plan_id, rows as u64, pages, time.unwrap_or_default());
        if let Some(time) = time {
            steps.iter().for_each(|step| stats.add_output(step.base.id, 0, 0, time));
        }
    }

    /// The same with another executor context (an apply binds values into it).
    #[must_use]
    pub fn with_exec(&self, exec: ExecContext) -> ReadContext {
        ReadContext { exec, ..self.clone() }
    }

    /// Adds the [`CopStats::summaries`] of a task that ran on another node to this statement.
    pub fn add_summaries(&self, summaries: &[Summary]) {
        for step in summaries.chunk_by(|_, next| plan_id(next).is_none()) {
            self.record_summaries(step, plan_id(&step[0]).filter(|_| step.len() > 1));
        }
    }

    /// Attributes any [`ScanCounts`] among the summaries to the plan node `columnar_scan`.
    pub(crate) fn record_summaries(&self, summaries: &[Summary], columnar_scan: Option<u32>) {
        let mut counts = ScanCounts::default();
        for summary in summaries {
            match (plan_id(summary), &self.cop_stats, columnar_scan) {
                (Some(id), Some(stats), _) => {
                    let time = Duration::from_nanos(summary.time_processed_ns);
                    stats.add(id, summary.num_produced_rows, summary.num_iterations, time);
                }
                (None, stats, Some(scan)) => {
                    counts.add_summary(summary);
                    if let Some(CopStats(Detail::Full(steps))) = stats {
                        steps.lock().entry(scan).or_default().1.add_summary(summary);
                    }
                }
                _ => {}
            }
        }
        if counts.file_rows > 0 {
            tidewater_meter::record(|usage| usage.columnar_rows += counts.file_rows);
        }
    }
}

fn plan_id(summary: &Summary) -> Option<u32> {
    summary.executor_id.parse().ok()
}

/// What stores did for each step of a plan, by the plan node's id.
#[derive(Clone, Debug)]
pub struct CopStats(Detail);

#[derive(Clone, Debug)]
enum Detail {
    Full(Arc<Mutex<BTreeMap<u32, (CopStepStats, ScanCounts)>>>),
    Rows(OperatorRows),
}

impl Default for CopStats {
    fn default() -> Self {
        Self(Detail::Full(Arc::default()))
    }
}

/// What stores did for one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CopStepStats {
    /// Requests in which the step ran.
    pub tasks: u64,
    /// Rows it gave.
    pub rows: u64,
    /// Its chunks.
    pub loops: u64,
    /// Its time, summed over all requests.
    pub time: Duration,
}

impl CopStats {
    /// Collects only row counts, into `rows`. Unlike the default, this leaves the result cache in use.
    pub fn counting(rows: OperatorRows) -> Self {
        Self(Detail::Rows(rows))
    }

    /// The counters given to [`Self::counting`].
    pub fn row_counts(&self) -> Option<&OperatorRows> {
        if let Detail::Rows(rows) = &self.0 { Some(rows) } else { None }
    }

    /// What is known of a step.
    pub fn step(&self, plan_id: u32) -> Option<CopStepStats> {
        let Detail::Full(steps) = &self.0 else { return None };
        steps.lock().get(&plan_id).map(|(step, _)| step.clone())
    }

    /// Where a columnar scan found its rows. All counts are zero for other steps.
    pub fn scan_counts(&self, plan_id: u32) -> ScanCounts {
        let Detail::Full(steps) = &self.0 else { return ScanCounts::default() };
        steps.lock().get(&plan_id).map(|(_, counts)| *counts).unwrap_or_default()
    }

    /// All steps in wire form, each followed by its scan counts, for [`ReadContext::add_summaries`].
    pub fn summaries(&self) -> Vec<Summary> {
        let Detail::Full(steps) = &self.0 else { return Vec::new() };
        let mut summaries = Vec::new();
        for (plan_id, (step, counts)) in steps.lock().iter() {
            summaries.push(Summary {
                executor_id: plan_id.to_string(),
                num_produced_rows: step.rows,
                num_iterations: step.loops,
                time_processed_ns: tidewater_meter::nanos(step.time),
            });
            summaries.extend(counts.summaries());
        }
        summaries
    }

    /// Adds one task with its whole output.
    pub(crate) fn add(&self, plan_id: u32, rows: u64, loops: u64, time: Duration) {
        self.add_task(plan_id);
        self.add_output(plan_id, rows, loops, time);
    }

    pub(crate) fn add_task(&self, plan_id: u32) {
        if let Detail::Full(steps) = &self.0 {
            steps.lock().entry(plan_id).or_default().0.tasks += 1;
        }
    }

    pub(crate) fn add_output(&self, plan_id: u32, rows: u64, loops: u64, time: Duration) {
        let mut steps = match &self.0 {
            Detail::Full(steps) => steps.lock(),
            Detail::Rows(counts) => return counts.add(plan_id, rows),
        };
        let (step, _) = steps.entry(plan_id).or_default();
        step.rows += rows;
        step.loops += loops;
        step.time += time;
    }
}
