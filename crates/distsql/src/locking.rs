//! Readers that report what they scan, so that their statement can lock it.
//!
//! A scan that is read to its end reports its key ranges. One that a limit may end early must not report more than it
//! needed, but readers fetch ahead and do not tell where they stopped. Such a scan is therefore read in *slices*: each
//! is an ordinary reader over the next few keys, no more than the rows that are still wanted. The scan that finds
//! the first keys also returns their values, so these slices need no further request.
//!
//! If few rows match, slices grow. One with more keys than rows are wanted is a *trial*: if it reaches the limit, it is
//! discarded and read again in halves.

mod joined;
mod matches;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_codec::large_value::may_be_omitted;
use tidewater_codec::{Key, RowPlace};
use tidewater_executor::{BoxedOperator, ExecContext, ExecError, Limit, Operator, RuntimeFilter, SortOrder};
use tidewater_plan::{CopNode, CopOp, PhysicalPlan};
use tidewater_txn::Scan;
use tidewater_types::{Datum, FieldType};

pub use self::joined::JoinedScan;
use crate::build::{lookup_ranges, range_reader};
use crate::by_key::reads_by_key;
use crate::context::{DirtyPage, DirtyRows, ReadContext};
use crate::error::ReadError;
use crate::key_ranges::KeyRanges;
use crate::lookup::{IndexLookUpReader, SeenRows};
use crate::reader::{index_scan_ranges, planned_ranges, rows_wanted};
use crate::scan::Pairs;

/// Until this many keys are scanned, a slice has no key beyond the rows that are wanted.
const EXACT_KEYS_MAX: u64 = 64;
/// Later slices have at least this fraction of the keys so far, which bounds their number when few rows match.
const SLICE_GROWTH_DIVISOR: u64 = 8;
/// The rows of a trial stay in memory, as do the places that its keys lead to.
const TRIAL_ROWS_MAX: u64 = 1024;
const TRIAL_KEYS_MAX: u64 = 16 << 10;
/// Keys are fetched ahead by this many, for the slices that follow rejected rows.
const KEYS_AHEAD: u32 = 7;

/// Receives what a reader scans.
pub trait ScanLocker: Send + Sync {
    /// The reader depends on all keys in these ranges.
    fn note_ranges(&self, ranges: &[Range<Key>]);
    /// The reader fetches these rows through an index, whether or not they match its filters.
    fn note_rows(&self, rows: &[RowPlace]);
    /// Whether it wants only what passes the scan's filters: the rows, or a range for each entry of a covering index.
    fn wants_only_matches(&self) -> bool {
        false
    }
    /// If it wants only matches, this reports the scanned ranges and the fetched rows before they are filtered.
    fn note_visited(&self, _ranges: &[Range<Key>], _rows: &[RowPlace]) {}
}

/// How many rows of a scan the operators above it take.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Wanted {
    /// There is no limit.
    #[default]
    All,
    /// A join skips the scan if its other input is empty.
    AllOrNone,
    /// They may stop after this many, but a filter or a join can ask for more.
    AtLeast(u64),
    /// A limit takes this many, including the transaction's own rows.
    Exactly(u64),
}

impl Wanted {
    /// The same limit, below an operator that may reject rows.
    #[must_use]
    pub fn filtered(self) -> Self {
        self.rows().map_or(self, Self::AtLeast)
    }

    /// The rows after which the scan may end.
    pub fn rows(self) -> Option<u64> {
        match self {
            Self::All | Self::AllOrNone => None,
            Self::AtLeast(rows) | Self::Exactly(rows) => Some(rows),
        }
    }
}

/// The reader of a table or index scan; `None` for any other node. `keys` are those of an index join.
pub fn locking_reader(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    keys: Option<&[Vec<Datum>]>,
    locker: Arc<dyn ScanLocker>,
    above: Wanted,
) -> Result<Option<BoxedOperator>, ExecError> {
    if locker.wants_only_matches() {
        return matches::matching_reader(ctx, plan, keys, locker, above);
    }
    let Some(ranges) = scanned_ranges(ctx, plan, keys)? else { return Ok(None) };
    let (own_limit, page, desc) = match plan {
        PhysicalPlan::TableReader(node) => (rows_wanted(&node.cop), None, node.scan.desc),
        PhysicalPlan::IndexReader(node) => (rows_wanted(&node.cop), None, node.scan.desc),
        PhysicalPlan::IndexLookUp(node) => {
            let limits = [rows_wanted(&node.index_cop), rows_wanted(&node.table_cop)];
            (limits.into_iter().flatten().min(), node.limit, node.index_scan.desc)
        }
        _ => return Ok(None),
    };
    let paged = page.map(|(offset, count)| offset.saturating_add(count));
    let Some(wanted) = paged.or(above.rows()).or(own_limit) else {
        if above != Wanted::AllOrNone {
            locker.note_ranges(&ranges);
            return range_reader(ctx, plan, (ranges, None), keys.is_some(), Some(locker));
        }
        let reader =
            range_reader(ctx, plan, (ranges.clone(), None), keys.is_some(), Some(Arc::clone(&locker)))?;
        let unreported = Some((locker, ranges));
        return Ok(reader.map(|reader| Box::new(WholeReader { reader, unreported }) as BoxedOperator));
    };
    let (mut plan, mut seen) = (plan.clone(), None);
    if let PhysicalPlan::IndexLookUp(node) = &mut plan {
        node.limit = None;
        seen = SeenRows::of(ctx, node);
    }
    let mut ranges = VecDeque::from(ranges);
    if desc {
        ranges.make_contiguous().reverse();
    }
    let (is_exact, mut ahead) = (above == Wanted::Exactly(wanted), KEYS_AHEAD);
    if returns_every_key(&plan) {
        match ctx.dirty.as_ref().filter(|dirty| ranges.iter().any(|range| dirty.has_any(range))) {
            Some(dirty) if is_exact => end_at_own_rows(&**dirty, &mut ranges, desc, wanted)?,
            None if is_exact || paged.or(own_limit).is_some() => ahead = 0,
            _ => {}
        }
    }
    let (schema, exec) = (plan.field_types(), &ctx.exec);
    // A page of keys is not limited in bytes.
    let may_be_large = matches!(&plan, PhysicalPlan::TableReader(node)
        if node.table.info.columns.iter().any(|column| may_be_omitted(&column.field_type)));
    let has_values = !may_be_large && reads_by_key(ctx, usize::try_from(wanted).unwrap_or(usize::MAX));
    let dirty = ctx.dirty.clone().filter(|_| keys_identify_rows(&plan));
    let snapshot = ctx.snapshot.clone();
    let slices = Slices { snapshot, dirty, ranges, desc, keys: None, has_values, ahead, scanned: 0 };
    let reader = Box::new(SlicedReader {
        ctx: ctx.clone(),
        plan,
        schema,
        locker,
        slices,
        seen,
        wanted,
        trial_keys_max: TRIAL_KEYS_MAX,
        tried: VecDeque::new(),
        current: None,
    });
    Ok(Some(match page {
        Some((offset, count)) => Box::new(Limit::new(exec, reader, offset, count)),
        None => reader,
    }))
}

/// The key ranges of a table or index scan; `None` for any other node.
pub fn scanned_ranges(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    keys: Option<&[Vec<Datum>]>,
) -> Result<Option<KeyRanges>, ExecError> {
    let (table, scan) = match plan {
        PhysicalPlan::TableReader(node) if keys.is_none() => {
            return planned_ranges(ctx, &node.table, None, &node.scan.ranges).map(Some);
        }
        PhysicalPlan::TableReader(node) => (&node.table, None),
        PhysicalPlan::IndexReader(node) => (&node.table, Some(&node.scan)),
        PhysicalPlan::IndexLookUp(node) => (&node.table, Some(&node.index_scan)),
        _ => return Ok(None),
    };
    match keys {
        Some(keys) => lookup_ranges(ctx, table, scan.map(|scan| &scan.index), keys).map(Some),
        None => scan.map(|scan| index_scan_ranges(ctx, table, scan)).transpose(),
    }
}

/// Whether each key in the ranges of a scan yields one row, up to its limit.
fn returns_every_key(plan: &PhysicalPlan) -> bool {
    let keeps_all = |steps: &[CopNode]| steps.iter().all(|step| matches!(step.op, CopOp::Limit(_)));
    match plan {
        PhysicalPlan::TableReader(node) => keeps_all(&node.cop),
        PhysicalPlan::IndexReader(node) => keeps_all(&node.cop),
        PhysicalPlan::IndexLookUp(node) => {
            keeps_all(&node.index_cop) && keeps_all(&node.table_cop) && node.index_scan.index.is_ordered()
        }
        _ => false,
    }
}

/// Whether the deletion of a scanned key proves that the transaction has written the row to which the stored key leads.
/// A unique entry has its handle in the value, and the key of a global entry may lack the partition.
fn keys_identify_rows(plan: &PhysicalPlan) -> bool {
    let index = match plan {
        PhysicalPlan::TableReader(_) => return true,
        PhysicalPlan::IndexReader(node) => &node.scan.index,
        PhysicalPlan::IndexLookUp(node) => &node.index_scan.index,
        _ => return false,
    };
    !(index.unique || index.global)
}

/// Ends ranges, which are in the order of the scan, where the transaction's own rows alone fill a limit.
fn end_at_own_rows(
    dirty: &dyn DirtyRows,
    ranges: &mut VecDeque<Range<Key>>,
    desc: bool,
    limit: u64,
) -> Result<(), ReadError> {
    if !(1..=TRIAL_ROWS_MAX).contains(&limit) {
        return Ok(());
    }
    let (order, mut left) = (if desc { SortOrder::Descending } else { SortOrder::Ascending }, limit as usize);
    for at in 0..ranges.len() {
        let (DirtyPage::Full(own) | DirtyPage::Last(own)) = dirty.try_page(&ranges[at], order, left)?;
        if let Some((key, _)) = own.get(left - 1) {
            let key = Key::new(&key[..]);
            if desc {
                ranges[at].start = key;
            } else {
                ranges[at].end = key.next();
            }
            ranges.truncate(at + 1);
            break;
        }
        left -= own.len();
    }
    Ok(())
}

/// Reports all ranges of a scan when its first row is requested. Until then, nothing depends on them.
struct WholeReader {
    reader: BoxedOperator,
    unreported: Option<(Arc<dyn ScanLocker>, KeyRanges)>,
}

#[async_trait]
impl Operator for WholeReader {
    fn schema(&self) -> &[FieldType] {
        self.reader.schema()
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        self.reader.push_filter(column, filter);
    }

    fn expect_rows(&mut self, rows: u64) {
        self.reader.expect_rows(rows);
    }

    fn keep_scan_order(&mut self) {
        self.reader.keep_scan_order();
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.reader.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if let Some((locker, ranges)) = self.unreported.take() {
            locker.note_ranges(&ranges);
        }
        self.reader.next().await
    }

    async fn close(&mut self) {
        self.reader.close().await;
    }
}

struct SlicedReader {
    ctx: ReadContext,
    plan: PhysicalPlan,
    schema: Vec<FieldType>,
    locker: Arc<dyn ScanLocker>,
    slices: Slices,
    /// The entries of one row may lie in several slices.
    seen: Option<SeenRows>,
    /// The rows that are certain to be taken. After them, a filter above may ask for one more at a time.
    wanted: u64,
    /// It is halved by each trial that reaches the limit.
    trial_keys_max: u64,
    /// The remaining output of the last trial.
    tried: VecDeque<Chunk>,
    current: Option<BoxedOperator>,
}

/// The rows that a trial has fetched through an index.
#[derive(Default)]
struct TrialRows(Mutex<Vec<RowPlace>>);

impl ScanLocker for TrialRows {
    fn note_ranges(&self, _: &[Range<Key>]) {
        unreachable!("the reader of a slice reports only rows");
    }

    fn note_rows(&self, rows: &[RowPlace]) {
        self.0.lock().extend_from_slice(rows);
    }
}

/// Cuts ranges after a number of existing keys.
struct Slices {
    snapshot: tidewater_txn::Snapshot,
    /// Present if [`keys_identify_rows`].
    dirty: Option<Arc<dyn DirtyRows>>,
    /// What is left, in the order of the scan.
    ranges: VecDeque<Range<Key>>,
    desc: bool,
    /// The remaining keys of the first range.
    keys: Option<Scan>,
    /// Whether that scan returns values. It stops doing so when the slices begin to grow.
    has_values: bool,
    /// The keys that it fetches beyond a slice.
    ahead: u32,
    scanned: u64,
}

impl Slices {
    /// Returns ascending ranges with up to `count` keys, or none at the end.
    ///
    /// The rows and entries that the transaction has deleted before the first key are only reported. The union scan
    /// would drop them, and a transaction that drains a table meets them again with each statement.
    async fn next(
        &mut self,
        exec: &ExecContext,
        locker: &dyn ScanLocker,
        count: u64,
    ) -> Result<(KeyRanges, Option<Pairs>), ExecError> {
        if self.has_values && self.scanned >= EXACT_KEYS_MAX {
            (self.has_values, self.keys) = (false, None);
        }
        let mut pairs = self.has_values.then(Pairs::new);
        let (mut left, mut slice) = (count, KeyRanges::new());
        let mut last_deleted: Option<Key> = None;
        while let Some(range) = self.ranges.front_mut() {
            let keys = self.keys.get_or_insert_with(|| {
                let keys = if self.desc {
                    self.snapshot.scan_reverse(range.clone())
                } else {
                    self.snapshot.scan(range.clone())
                };
                let keys = if self.has_values { keys } else { keys.key_only() };
                keys.expecting(u32::try_from(left).unwrap_or(u32::MAX).saturating_add(self.ahead))
            });
            let pair = keys.next().await.map_err(ReadError::from)?;
            if left == count
                && let (Some(dirty), Some((key, _))) = (&self.dirty, &pair)
                && dirty.try_get(key.as_bytes()).map_err(ReadError::from)? == Some(None)
            {
                exec.kill.check()?;
                last_deleted = pair.map(|(key, _)| key);
                continue;
            }
            if let Some(key) = last_deleted.take() {
                locker.note_ranges(&[cut_through(range, key, self.desc)]);
            }
            let Some((key, value)) = pair else {
                self.keys = None;
                slice.extend(self.ranges.pop_front().filter(|range| range.start < range.end));
                continue;
            };
            if let Some(pairs) = &mut pairs {
                pairs.push((key.clone(), value));
            }
            (left, self.scanned) = (left - 1, self.scanned + 1);
            if left == 0 {
                slice.push(cut_through(range, key, self.desc));
                break;
            }
        }
        if self.desc {
            slice.reverse();
        }
        Ok((slice, pairs))
    }

    /// Makes the last slice the next to be cut.
    fn put_back(&mut self, mut slice: KeyRanges) {
        if !self.desc {
            slice.reverse();
        }
        self.keys = None;
        self.ranges.retain(|range| range.start < range.end);
        slice.into_iter().for_each(|range| self.ranges.push_front(range));
    }
}

/// Removes and returns the part of a range that a scan has passed, including a key.
fn cut_through(range: &mut Range<Key>, key: Key, desc: bool) -> Range<Key> {
    match desc {
        true => key.clone()..std::mem::replace(&mut range.end, key),
        false => std::mem::replace(&mut range.start, key.next())..key.next(),
    }
}

impl SlicedReader {
    /// Starts to read the next slice. Returns false at the end.
    async fn advance(&mut self) -> Result<bool, ExecError> {
        let scanned = self.slices.scanned;
        let mut grown = if scanned < EXACT_KEYS_MAX { 1 } else { scanned / SLICE_GROWTH_DIVISOR };
        // Beyond the rows that are certain to be taken, any row may be the last. Trials would find them one by one.
        // The rows of a discarded trial would count as seen.
        let may_try = (1..=TRIAL_ROWS_MAX).contains(&self.wanted) && self.seen.is_none();
        if may_try {
            grown = grown.min(self.trial_keys_max);
        }
        let (slice, pairs) = self.slices.next(&self.ctx.exec, &*self.locker, grown.max(self.wanted)).await?;
        if slice.is_empty() {
            return Ok(false);
        }
        if may_try && grown > self.wanted {
            if let Some(rejected) = Box::pin(self.try_slice(slice)).await? {
                self.slices.put_back(rejected);
                (self.slices.scanned, self.trial_keys_max) = (scanned, grown / 2);
            }
            return Ok(true);
        }
        self.locker.note_ranges(&slice);
        let locker = Some(Arc::clone(&self.locker));
        self.current = match (&self.plan, &self.seen) {
            (PhysicalPlan::IndexLookUp(node), Some(seen)) => {
                let reader = IndexLookUpReader::over(&self.ctx, node, slice, pairs)?;
                Some(Box::new(reader.reporting_to(locker).continuing(seen.clone())) as BoxedOperator)
            }
            (plan, _) => range_reader(&self.ctx, plan, (slice, pairs), false, locker)?,
        };
        if let Some(reader) = &mut self.current {
            reader.keep_scan_order();
            reader.open().await?;
        }
        Ok(true)
    }

    /// Reads and reports a slice if the limit needs all of it, and otherwise returns it.
    async fn try_slice(&mut self, slice: KeyRanges) -> Result<Option<KeyRanges>, ExecError> {
        let fetched = Arc::new(TrialRows::default());
        let locker: Arc<dyn ScanLocker> = fetched.clone();
        self.current = range_reader(&self.ctx, &self.plan, (slice.clone(), None), false, Some(locker))?;
        let (mut chunks, mut rows) = (VecDeque::new(), 0);
        if let Some(reader) = &mut self.current {
            reader.keep_scan_order();
            reader.open().await?;
            while rows < self.wanted
                && let Some(chunk) = reader.next().await?
            {
                rows += chunk.num_rows() as u64;
                chunks.push_back(chunk);
            }
        }
        self.close().await;
        if rows >= self.wanted {
            return Ok(Some(slice));
        }
        self.locker.note_ranges(&slice);
        self.locker.note_rows(&fetched.0.lock());
        self.tried = chunks;
        Ok(None)
    }
}

#[async_trait]
impl Operator for SlicedReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        Ok(())
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        loop {
            self.ctx.exec.kill.check()?;
            let chunk = match &mut self.current {
                Some(reader) => reader.next().await?,
                None => self.tried.pop_front(),
            };
            if let Some(chunk) = chunk {
                self.wanted = self.wanted.saturating_sub(chunk.num_rows() as u64);
                return Ok(Some(chunk));
            }
            self.close().await;
            if !self.advance().await? {
                return Ok(None);
            }
        }
    }

    async fn close(&mut self) {
        if let Some(mut reader) = self.current.take() {
            reader.close().await;
        }
    }
}
