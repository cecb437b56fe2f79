//! The locks of a locking read: which keys it has seen, and when they are taken.

mod backlog;
mod exclusive_tables;
mod points;
mod probes;
mod ranges;
mod reads;
mod serializable;
mod tentative;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::BooleanArray;
use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_codec::{Key, physical_key};
use tidewater_distsql::internal::{
    JoinedScan, ScanLocker, limited_point_reader, locking_reader, scanned_ranges,
};
use tidewater_distsql::{HandleReader, KeyLocker, ReadContext};
use tidewater_executor::{BoxedOperator, ExecError, Operator};
use tidewater_parser::ast;
use tidewater_planner::{
    BuildSide, Distribution, HashJoin, LockTarget, LockWait, PhysicalPlan, PlanBase, RowPositions,
    SelectLock, WriteTable,
};
use tidewater_statement::Planned;
use tidewater_txn::internal::check_conflict;
use tidewater_txn::{LockOptions, TxnError};
use tidewater_types::{Datum, FieldType, TimeZone, on_heap};
use tokio::sync::{mpsc, oneshot};

use crate::error::DmlError;
use crate::session::{Scope, WriteContext};
use crate::transaction::WriteTransaction;

use backlog::Backlog;
pub use exclusive_tables::ExclusiveTables;
use exclusive_tables::Promotion;
use points::PointLocks;
pub(crate) use probes::{BlockedProbes, CHECKED_ROWS_MAX};
pub(crate) use ranges::RangeLocking;
use ranges::Scanned;
pub(crate) use reads::ReadLocks;
use reads::{PointLimits, ReadLock};
pub(crate) use serializable::lock_tables;
pub(crate) use tentative::TentativeLocks;

/// How rows are locked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LockKind {
    pub(crate) shared: bool,
    pub(crate) wait: LockWait,
}

impl LockKind {
    pub(crate) const SHARED: Self = Self { shared: true, wait: LockWait::Default };
    pub(crate) const EXCLUSIVE: Self = Self { shared: false, wait: LockWait::Default };

    fn of(node: &SelectLock) -> Self {
        Self { shared: node.shared, wait: node.wait }
    }

    /// Locks keys, and returns those that were skipped.
    pub(crate) async fn lock(
        self,
        open: &mut WriteTransaction,
        keys: Vec<Key>,
    ) -> Result<Vec<Key>, DmlError> {
        let options = LockOptions { wait: lock_wait(self.wait), ..LockOptions::default() };
        let locked = match self.shared {
            true => open.lock_keys_shared(keys, options).await?,
            false => open.lock_keys(keys, options).await?,
        };
        Ok(locked.skipped)
    }

    /// Locks rows and index entries that the statement has read.
    async fn lock_existing(
        self,
        open: &mut WriteTransaction,
        keys: Vec<Key>,
        timing: Timing,
    ) -> Result<(), DmlError> {
        let result = match self.wait {
            _ if keys.is_empty() => return Ok(()),
            LockWait::SkipLocked => self.lock(open, keys).await.map(drop),
            wait => {
                open.lock_page(keys, self.shared, lock_wait(wait)).await?;
                check_conflict(&open.txn).map_err(DmlError::from)
            }
        };
        timing.tolerate(open, result)
    }

    /// Locks the keys of a lookup that is the whole input of its statement. Only the last can be missing.
    pub(crate) async fn lock_lookup(
        self,
        open: &mut WriteTransaction,
        context: &WriteContext<'_>,
        keys: Vec<Key>,
        is_found: bool,
    ) -> Result<(), DmlError> {
        let locking = match RangeLocking::of(open, context.scope) {
            _ if is_found || keys.is_empty() => RangeLocking::Off,
            // The transaction ends without having done anything.
            RangeLocking::Lock if context.is_autocommit() => RangeLocking::Wait,
            locking => locking,
        };
        if locking != RangeLocking::Off {
            return on_heap(|| locking.protect_missing(open, keys, self)).await;
        }
        if !keys.is_empty() && open.locks_point_reads(context) {
            self.lock(open, keys).await?;
        }
        Ok(())
    }
}

/// When a statement takes the locks that it has noted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Timing {
    /// More rows follow. A write conflict is reported at the end, so that the statement restarts only once.
    Page,
    /// It is about to use what it has read.
    End,
}

impl Timing {
    /// Ignores a write conflict that the transaction will report again.
    fn tolerate(self, open: &WriteTransaction, result: Result<(), DmlError>) -> Result<(), DmlError> {
        match result {
            Err(DmlError::Txn(TxnError::WriteConflict { .. }))
                if self == Self::Page && check_conflict(&open.txn).is_err() =>
            {
                Ok(())
            }
            result => result,
        }
    }
}

fn address(node: &PhysicalPlan) -> usize {
    std::ptr::from_ref(node).addr()
}

pub(crate) fn lock_wait(wait: LockWait) -> tidewater_txn::LockWait {
    match wait {
        LockWait::Default => tidewater_txn::LockWait::Default,
        LockWait::NoWait => tidewater_txn::LockWait::NoWait,
        LockWait::SkipLocked => tidewater_txn::LockWait::SkipLocked,
        LockWait::Seconds(secs) => tidewater_txn::LockWait::For(std::time::Duration::from_secs(secs)),
    }
}

/// Keys to be locked once the statement's rows are known. Where locked rows are to be left out that is too late: then
/// the statement waits until they are locked, if its session takes such requests.
#[derive(Default)]
pub struct LockList {
    noted: Mutex<Noted>,
    backlog: Arc<Backlog>,
    locking: RangeLocking,
    /// Whether a shared locking clause leaves all locking to the readers.
    shares_by_ranges: bool,
    /// See [`probes`].
    is_probing: bool,
    points: PointLocks,
    point_limits: PointLimits,
    reads: ReadLocks,
    promotion: Promotion,
    at_once: Option<mpsc::UnboundedSender<LockAtOnce>>,
}

// Part of the released API. Its shared parts are lists of keys that belong to one statement, which a panic ends.
impl std::panic::UnwindSafe for LockList {}

/// In the order of locking, which is InnoDB's: constant keys before scans, and outer tables before inner ones.
#[derive(Default)]
struct Noted {
    found: Vec<(Key, LockKind)>,
    missing: Vec<(Key, LockKind)>,
    scans: Vec<Arc<Scanned>>,
    /// The rows that a locking clause returns.
    results: Vec<(Key, LockKind)>,
    /// Some keys were locked while the statement was reading.
    has_pages: bool,
    /// See [`LockList::defer_probes`].
    deferred: Option<BlockedProbes>,
}

/// Keys to be locked before the statement goes on.
pub(crate) struct LockAtOnce {
    pub(crate) keys: Vec<Key>,
    pub(crate) kind: LockKind,
    /// Wants those that were left out.
    pub(crate) skipped: oneshot::Sender<Vec<Key>>,
}

impl LockList {
    /// Creates a list whose keys that cannot wait go to `at_once`.
    pub(crate) fn new(
        planned: &Planned,
        open: &WriteTransaction,
        context: &WriteContext<'_>,
        at_once: Option<mpsc::UnboundedSender<LockAtOnce>>,
    ) -> Self {
        let locking = RangeLocking::of(open, context.scope);
        let points = match locking.covers_scans() {
            true => PointLocks::default(),
            false => PointLocks::of(planned, open.isolation),
        };
        let reads = match locking {
            RangeLocking::Off => ReadLocks::default(),
            _ => ReadLocks::of(planned, open.isolation),
        };
        let shares_by_ranges = locking.covers_scans() && !open.keeps_shared_row_locks;
        let backlog = Arc::new(Backlog::of(&open.txn));
        let (noted, point_limits) = (Mutex::default(), PointLimits::of(planned));
        let promotion = Promotion::of(&context.exclusive_tables, planned);
        Self {
            noted,
            backlog,
            locking,
            shares_by_ranges,
            is_probing: locking == RangeLocking::Wait && probes::is_probing(open),
            points,
            point_limits,
            reads,
            promotion,
            at_once,
        }
    }

    /// Makes [`Self::lock_noted`] leave blocked probes to a caller that locks the matching rows itself.
    pub(crate) fn defer_probes(&self) {
        if self.is_probing && !self.reads.has_scans() {
            self.noted.lock().deferred = Some(BlockedProbes::default());
        }
    }

    pub(crate) fn take_deferred_probes(&self) -> BlockedProbes {
        self.noted.lock().deferred.take().unwrap_or_default()
    }

    /// Records what the locks of a write depend on and its plan does not show. It must precede the first execution.
    #[doc(hidden)]
    pub fn note_statement(planned: &Planned, statement: &ast::Statement) {
        crate::written_as::note_statement(planned, statement);
    }

    /// Whether so much is noted that the statement has to call [`Self::lock_page`] before it reads on.
    pub(crate) fn is_full(&self) -> bool {
        self.backlog.is_full()
    }

    /// Waits until [`Self::is_full`].
    pub(crate) async fn filled(&self) {
        self.backlog.filled().await;
    }

    /// Locks what has been noted so far. A write conflict is left for [`Self::lock_noted`] to report.
    pub(crate) async fn lock_page(&self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        self.lock_at(open, Timing::Page).await?;
        Ok(open.charge_writes()?)
    }

    /// Locks what has been noted so far, and fails if anything that was locked has changed since it was read.
    pub(crate) async fn lock_noted(&self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        self.lock_at(open, Timing::End).await
    }

    async fn lock_at(&self, open: &mut WriteTransaction, timing: Timing) -> Result<(), DmlError> {
        self.backlog.clear();
        let Noted { mut found, mut missing, scans, mut results, has_pages, deferred: _ } = {
            let noted = &mut *self.noted.lock();
            // The readers keep their scans, and go on noting in them.
            let (scans, has_pages) = (noted.scans.clone(), noted.has_pages || timing == Timing::Page);
            let deferred = noted.deferred.take();
            std::mem::replace(noted, Noted { scans, has_pages, deferred, ..Noted::default() })
        };
        if self.locking == RangeLocking::Off {
            found.append(&mut missing);
        }
        if scans.is_empty() {
            found.append(&mut results);
        }
        while let Some((keys, kind)) = take_kind(&mut found) {
            kind.lock_existing(open, keys, timing).await?;
        }
        while let Some((keys, kind)) = take_kind(&mut missing) {
            let protected = self.locking.protect_missing(open, keys, kind).await;
            timing.tolerate(open, protected)?;
        }
        if self.is_probing && !scans.is_empty() {
            let probed = on_heap(|| self.probe(open, &scans, &results, timing)).await;
            timing.tolerate(open, probed)?;
        }
        // See `with_target_locks`.
        while self.locking == RangeLocking::Wait
            && let Some((keys, kind)) = take_kind(&mut results)
        {
            kind.lock_existing(open, keys, timing).await?;
        }
        if let [scan] = &scans[..] {
            scan.await_results(open, &results).await?;
        }
        for scan in scans {
            scan.lock(open, timing).await?;
        }
        while let Some((keys, kind)) = take_kind(&mut results) {
            kind.lock_existing(open, keys, timing).await?;
        }
        if has_pages && timing == Timing::End {
            check_conflict(&open.txn)?;
        }
        Ok(())
    }

    async fn probe(
        &self,
        open: &mut WriteTransaction,
        scans: &[Arc<Scanned>],
        results: &[(Key, LockKind)],
        timing: Timing,
    ) -> Result<(), DmlError> {
        let blocked =
            BlockedProbes::among(open, scans.iter().map(|scan| scan.take_probe()).collect()).await?;
        if let Some(deferred) = self.noted.lock().deferred.as_mut().filter(|_| timing == Timing::End) {
            *deferred = blocked;
            return Ok(());
        }
        blocked.wait(open, results).await
    }

    /// The reader of a list of keys that is locked only as far as a limit takes rows; `None` for any other node.
    #[doc(hidden)]
    pub fn limited_point_reader(&self, read: &ReadContext, plan: &PhysicalPlan) -> Option<BoxedOperator> {
        let PhysicalPlan::BatchPointGet(node) = plan else { return None };
        self.point_limits.get(plan).map(|rows| limited_point_reader(read, node, rows))
    }

    /// The reader of a scan whose ranges are locked; `None` for any other node. `keys` are those of an index join.
    #[doc(hidden)]
    pub fn scan_reader(
        &self,
        read: &ReadContext,
        plan: &PhysicalPlan,
        keys: Option<&[Vec<Datum>]>,
    ) -> Result<Option<BoxedOperator>, ExecError> {
        match self.read_lock(plan).filter(|lock| plan_scans(plan) && !lock.is_joined) {
            Some(lock) => locking_reader(read, plan, keys, self.scanned(lock), lock.wanted),
            None => Ok(None),
        }
    }

    /// One input of a hash or merge join. At READ COMMITTED, it may lock its matches in the other input.
    #[doc(hidden)]
    pub fn join_input(
        &self,
        read: &ReadContext,
        join: &HashJoin,
        side: BuildSide,
        rows: BoxedOperator,
    ) -> BoxedOperator {
        let other = if side == BuildSide::Left { BuildSide::Right } else { BuildSide::Left };
        if self.reads.has_joined()
            && let Some(scan) = JoinedScan::of(join, other)
            && let Some(lock) = self.read_lock(scan.reader).filter(|lock| lock.is_joined)
        {
            return scan.reported_by(read, rows, self.scanned(lock));
        }
        rows
    }

    /// Whether the scan that drives a plan is locked only as far as it is read.
    #[doc(hidden)]
    pub fn locks_as_it_reads(&self, plan: &PhysicalPlan) -> bool {
        let limit = |node| {
            self.point_limits.get(node).map(Some).or(self.read_lock(node).map(|lock| lock.wanted.rows()))
        };
        drivers(plan).find_map(limit).flatten().is_some()
    }

    /// Whether any read of a plan locks its ranges or keys.
    #[doc(hidden)]
    pub fn locks_any_read(&self, plan: &PhysicalPlan) -> bool {
        self.reads.any_within(plan)
    }

    /// Notes the whole ranges of all scans in a plan that runs without [`Self::scan_reader`].
    #[doc(hidden)]
    pub fn note_scans(&self, read: &ReadContext, plan: &PhysicalPlan) -> Result<(), ExecError> {
        let mut stack = Vec::from_iter(self.locking.covers_scans().then_some(plan));
        while let Some(node) = stack.pop() {
            if let Some(lock) = self.read_lock(node)
                && let Some(ranges) = scanned_ranges(read, node, None)?
            {
                self.scanned(lock).note_ranges(&ranges);
            }
            stack.extend(node.children().into_iter().map(|child| &**child));
        }
        Ok(())
    }

    fn read_lock(&self, reader: &PhysicalPlan) -> Option<ReadLock> {
        let mut lock = self.reads.get(reader)?;
        lock.probes &= self.is_probing;
        if !(lock.keeps_locks || lock.probes) {
            return None;
        }
        lock.kind = self.promotion.apply_to_reader(lock.kind, reader);
        Some(lock)
    }

    fn scanned(&self, lock: ReadLock) -> Arc<Scanned> {
        let scans = &mut self.noted.lock().scans;
        scans.iter().find(|scan| scan.node == lock.node).cloned().unwrap_or_else(|| {
            let scan = Arc::new(Scanned::new(lock, self.locking, Arc::clone(&self.backlog)));
            scans.push(Arc::clone(&scan));
            scan
        })
    }

    /// The context for a point read that takes other locks than `read` would give it.
    pub fn point_context(self: &Arc<Self>, read: &ReadContext, plan: &PhysicalPlan) -> Option<ReadContext> {
        let lock = self.reads.get(plan).filter(|lock| lock.keeps_locks && !lock.is_joined);
        let kind = lock.map(|lock| Some(lock.kind)).or_else(|| self.points.get(plan));
        if kind.is_none()
            && read.lock_points.is_none()
            && let Some(probing) = self.read_lock(plan).filter(|lock| !lock.keeps_locks)
        {
            let locker: Arc<dyn KeyLocker> = self.scanned(probing);
            return Some(ReadContext {
                lock_points: Some(probing.kind.wait),
                locker: Some(locker),
                ..read.clone()
            });
        }
        let kind = kind.filter(|_| read.locker.is_some())?;
        let kind = kind.map(|kind| self.promotion.apply_to_reader(kind, plan));
        let mut read = read.clone();
        read.lock_points = kind.map(|kind| kind.wait);
        if kind.is_some_and(|kind| kind.shared) {
            let may_skip = self.shares_by_ranges || self.locking == RangeLocking::Wait;
            let skips_rows = may_skip && lock.is_some_and(|lock| lock.is_covered);
            read.locker = Some(Arc::new(SharedLocker { list: Arc::clone(self), skips_rows }));
        }
        Some(read)
    }

    fn add_missing(&self, keys: Vec<Key>, kind: LockKind) {
        let count = keys.len();
        self.noted.lock().missing.extend(keys.into_iter().map(|key| (key, kind)));
        self.backlog.add(count);
    }

    /// Returns the keys that were skipped.
    async fn add(
        &self,
        keys: Vec<Key>,
        kind: LockKind,
        list: fn(&mut Noted) -> &mut Vec<(Key, LockKind)>,
    ) -> Result<Vec<Key>, TxnError> {
        let Some(at_once) = self.at_once.as_ref().filter(|_| kind.wait == LockWait::SkipLocked) else {
            let count = keys.len();
            list(&mut self.noted.lock()).extend(keys.into_iter().map(|key| (key, kind)));
            self.backlog.add(count);
            if self.is_full() {
                // An operator above may consume all rows without ever waiting.
                tokio::task::yield_now().await;
            }
            return Ok(Vec::new());
        };
        let (skipped, answer) = oneshot::channel();
        // Who does not answer has ended the statement.
        at_once.send(LockAtOnce { keys, kind, skipped }).map_err(|_| TxnError::Interrupted)?;
        answer.await.map_err(|_| TxnError::Interrupted)
    }
}

/// At READ COMMITTED, the input of an UPDATE or DELETE that a target drives, below a clause that locks the rows to
/// change. As in InnoDB, the statement then shares no scanned row of another table while it waits for those.
pub(crate) fn with_target_locks(
    planned: &Planned,
    open: &WriteTransaction,
    scope: Scope,
) -> Option<Box<PhysicalPlan>> {
    if RangeLocking::of(open, scope) != RangeLocking::Wait {
        return None;
    }
    let (root, reads) = (&*planned.plan.root, ReadLocks::of(planned, open.isolation));
    if !reads.has_scans() || drivers(root).any(|node| reads.keeps_locks(node)) {
        return None;
    }
    let target = |table: &WriteTable, row: &RowPositions| LockTarget {
        table: table.source.clone(),
        handle: row.handle.clone(),
    };
    let (child, targets): (_, Vec<_>) = match root {
        PhysicalPlan::Update(node) => {
            (Arc::clone(&node.child), node.targets.iter().map(|own| target(&own.table, &own.row)).collect())
        }
        PhysicalPlan::Delete(node) => {
            (Arc::clone(&node.child), node.targets.iter().map(|own| target(&own.table, &own.row)).collect())
        }
        _ => return None,
    };
    // No node that EXPLAIN shows has this number.
    let base = PlanBase { id: 0, distribution: Distribution::Single, ..child.base().clone() };
    let clause = SelectLock { base, child, targets, wait: LockWait::Default, shared: false };
    Some(Box::new(PhysicalPlan::SelectLock(clause)))
}

/// A plan and its first inputs, down to a leaf.
fn drivers(plan: &PhysicalPlan) -> impl Iterator<Item = &PhysicalPlan> {
    std::iter::successors(Some(plan), |node| node.children().into_iter().next().map(|child| &**child))
}

fn plan_scans(plan: &PhysicalPlan) -> bool {
    matches!(plan, PhysicalPlan::TableReader(_) | PhysicalPlan::IndexReader(_) | PhysicalPlan::IndexLookUp(_))
}

/// Takes all keys of one kind. Exclusive locks go first, because upgrades may deadlock.
fn take_kind(noted: &mut Vec<(Key, LockKind)>) -> Option<(Vec<Key>, LockKind)> {
    let kind = noted.iter().map(|(_, kind)| *kind).min_by_key(|kind| kind.shared)?;
    Some((noted.extract_if(.., |(_, other)| *other == kind).map(|(key, _)| key).collect(), kind))
}

#[async_trait]
impl KeyLocker for LockList {
    async fn lock(&self, keys: Vec<Key>, wait: LockWait) -> Result<Vec<Key>, TxnError> {
        self.add(keys, LockKind { shared: false, wait }, |noted| &mut noted.found).await
    }

    async fn lock_missing(&self, keys: Vec<Key>, wait: LockWait) -> Result<(), TxnError> {
        self.add_missing(keys, LockKind { shared: false, wait });
        Ok(())
    }
}

struct SharedLocker {
    list: Arc<LockList>,
    /// As in InnoDB, a covering index is locked without its rows.
    skips_rows: bool,
}

#[async_trait]
impl KeyLocker for SharedLocker {
    async fn lock(&self, mut keys: Vec<Key>, wait: LockWait) -> Result<Vec<Key>, TxnError> {
        if self.skips_rows {
            keys.retain(|key| physical_key::decode_row_key_ref(key.as_bytes()).is_err());
        }
        self.list.add(keys, LockKind { shared: true, wait }, |noted| &mut noted.found).await
    }

    async fn lock_missing(&self, keys: Vec<Key>, wait: LockWait) -> Result<(), TxnError> {
        self.list.add_missing(keys, LockKind { shared: true, wait });
        Ok(())
    }
}

/// Locks the rows that pass. Those that others have locked do not pass if they are to be left out; then no more are
/// locked than are wanted.
pub struct LockRows {
    child: BoxedOperator,
    schema: Vec<FieldType>,
    /// Those whose rows the readers do not lock themselves.
    targets: Vec<(HandleReader, LockKind)>,
    locks: Arc<LockList>,
    /// Rows that are wanted still.
    left: u64,
    /// Rows behind those that were wanted when they were read.
    unseen: Option<Chunk>,
}

impl LockRows {
    /// Creates the operator of a locking clause, which returns at most `wanted` rows.
    pub fn new(
        node: &SelectLock,
        mut child: BoxedOperator,
        wanted: u64,
        locks: Arc<LockList>,
        zone: &TimeZone,
    ) -> Self {
        child.expect_rows(wanted);
        let reader = |target: &LockTarget| {
            let kind = locks.promotion.apply(LockKind::of(node), &target.table);
            // The readers lock all that they read. As in InnoDB, the rows of a covering index stay unlocked.
            let is_locked = kind.shared && kind.wait != LockWait::SkipLocked && locks.shares_by_ranges;
            (!is_locked).then(|| (HandleReader::new(&target.table.info, target.handle.clone(), zone), kind))
        };
        let (schema, targets) = (node.base.field_types(), node.targets.iter().filter_map(reader).collect());
        LockRows { child, schema, targets, locks, left: wanted, unseen: None }
    }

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

    /// The rows that no other transaction has locked.
    async fn lock(&mut self, mut chunk: Chunk) -> Result<Chunk, ExecError> {
        let groups: Vec<_> = self.targets.chunk_by(|one, next| one.1 == next.1).collect();
        for targets in groups {
            let mut keys = Vec::with_capacity(chunk.num_rows() * targets.len());
            for (reader, _) in targets {
                for row in 0..chunk.num_rows() {
                    let place = reader.place(&chunk, row, self.child.schema())?;
                    keys.extend(place.map(|place| (row, physical_key::row_key(place.table, &place.handle))));
                }
            }
            let (wanted, kind) = (keys.iter().map(|(_, key)| key.clone()).collect(), targets[0].1);
            let skipped =
                self.locks.add(wanted, kind, |noted| &mut noted.results).await.map_err(ExecError::leaf)?;
            if skipped.is_empty() {
                continue;
            }
            let skipped: BTreeSet<Key> = skipped.into_iter().collect();
            let mut is_free = vec![true; chunk.num_rows()];
            for (row, key) in &keys {
                is_free[*row] &= !skipped.contains(key);
            }
            chunk = chunk.filter(&BooleanArray::from(is_free));
        }
        Ok(chunk)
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
