//! The output of a scan and of the steps above it.
//!
//! Encoding a plan fragment and building its operators costs more than reading a hundred rows. If few rows are expected
//! and the store is in this process, the first pages are read directly while the reader is built, and the [steps](crate::steps)
//! run here. A fragment reads whatever is left, including a page that met a lock. The operators above already merge the
//! partial results of several regions, so they cannot tell the difference.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_catalog::HandleKind;
use tidewater_chunk::{Chunk, ColumnBuilder};
use tidewater_codec::Key;
use tidewater_executor::{ExecError, MemoryReservation, RuntimeFilter};
use tidewater_plan::{CopNode, CopOp, IndexScan, PlanBase, TableScan, TableSource};
use tidewater_proto::Keys;
use tidewater_types::internal::Shortcut;

use crate::accounting::Accounting;
use crate::by_key::is_few;
use crate::context::ReadContext;
use crate::dag::HandleForm;
use crate::fetch::{Fetch, FetchPlan};
use crate::key_ranges::KeyRanges;
use crate::large_values::snapshot_for;
use crate::rows::{Decoded, Decoder};
use crate::steps::Steps;

/// A scan that turns out to be longer continues as a fragment.
const DIRECT_ROWS_MAX: usize = 512;
const DIRECT_BYTES_MAX: usize = 256 << 10;

/// All keys and values of a scan's ranges, in its order.
pub(crate) type Pairs = Vec<(Key, Bytes)>;

/// A scan node with the steps above it.
pub(crate) struct ScanPlan<'p> {
    decoded: Decoded<'p>,
    base: &'p PlanBase,
    steps: &'p [CopNode],
    desc: bool,
    keep_order: bool,
    accounting: Accounting,
    /// No more rows are taken from the last step.
    pub(crate) limit: Option<u64>,
    /// The estimated rows that are taken from the last step, which anticipates a limit further up.
    pub(crate) rows_taken: Option<f64>,
    /// Present if the caller has read the ranges already.
    pub(crate) pairs: Option<Pairs>,
}

/// How a short scan is read directly.
struct Paging {
    first_rows: usize,
    rows_max: usize,
    by_handle: bool,
}

#[derive(Default)]
pub(crate) struct Scan {
    /// An error waits here too, because the statement may never ask for these rows.
    ready: VecDeque<Result<Chunk, ExecError>>,
    /// The steps that are still to run on the rows that were read directly. The mutex is never locked; it only makes
    /// the readers `Sync`.
    steps: Option<Mutex<Steps>>,
    memory: Option<MemoryReservation>,
    rest: Option<Box<Fetch>>,
}

impl<'p> ScanPlan<'p> {
    pub(crate) fn table(table: &'p TableSource, scan: &'p TableScan, steps: &'p [CopNode]) -> Self {
        let decoded = Decoded { table: &table.info, columns: &scan.columns, index: None };
        let accounting = Accounting::table(table, scan, steps);
        Self {
            decoded,
            base: &scan.base,
            steps,
            desc: scan.desc,
            keep_order: scan.keep_order,
            accounting,
            limit: None,
            rows_taken: None,
            pairs: None,
        }
    }

    pub(crate) fn index(
        table: &'p TableSource,
        scan: &'p IndexScan,
        steps: &'p [CopNode],
        form: HandleForm,
    ) -> Self {
        let decoded = Decoded { table: &table.info, columns: &scan.columns, index: Some((scan, form)) };
        let accounting = Accounting::index(table, scan, steps);
        Self {
            decoded,
            base: &scan.base,
            steps,
            desc: scan.desc,
            keep_order: scan.keep_order,
            accounting,
            limit: None,
            rows_taken: None,
            pairs: None,
        }
    }

    /// Calls `fragment` with the ranges that were not read directly, if there are any.
    pub(crate) fn build(
        &self,
        ctx: &ReadContext,
        mut ranges: KeyRanges,
        fragment: impl FnOnce(KeyRanges, &Accounting) -> Result<FetchPlan, ExecError>,
    ) -> Result<Scan, ExecError> {
        let mut scan = Scan::default();
        if let Err(error) = self.read_directly(ctx, &mut ranges, &mut scan) {
            scan.ready.push_back(Err(error));
        } else if !ranges.is_empty() {
            let fetch = Fetch::accounted(ctx, fragment(ranges, &self.accounting)?, self.accounting);
            scan.rest = Some(Box::new(fetch.estimated_at(self.rows_taken.unwrap_or(0.0))));
        }
        Ok(scan)
    }

    /// Removes what it has read from `ranges`.
    fn read_directly(
        &self,
        ctx: &ReadContext,
        ranges: &mut KeyRanges,
        scan: &mut Scan,
    ) -> Result<(), ExecError> {
        let range_count = ranges.len();
        let paging = self.paging(ctx, range_count);
        if paging.is_none() && self.pairs.is_none() {
            return Ok(());
        }
        let (started, zone) = (ctx.start_scan(), &ctx.exec.eval.time_zone);
        let (mut steps, mut scanned, mut bytes, mut pages) = (None::<Steps>, 0, 0, 0);
        while !ranges.is_empty() {
            let read = |decoder: &mut Decoder| match (&self.pairs, &paging) {
                (Some(pairs), _) => {
                    ranges.clear();
                    bytes = pairs.iter().map(|(key, value)| key.as_bytes().len() + value.len()).sum();
                    decoder.decode_all(pairs).map(Some)
                }
                (None, Some(paging)) if scanned < paging.rows_max && bytes < DIRECT_BYTES_MAX => {
                    let rows = paging.first_rows.max(4 * scanned).min(paging.rows_max - scanned);
                    let rows = rows.min(ctx.exec.max_chunk_rows).max(1);
                    Ok(self.read_page(ctx, decoder, ranges, rows, paging.by_handle, &mut bytes))
                }
                (None, _) => Ok(None),
            };
            let Some(page) = self.decoded.with_decoder(zone, read)?? else { break };
            (scanned, pages) = (scanned + page.num_rows(), pages + 1);
            // The steps are built last, because a store in another process returns no page.
            let steps = match &mut steps {
                Some(steps) => steps,
                None => steps.insert(Steps::new(ctx, self.base, self.steps, self.limit)?),
            };
            steps.push(page);
            if !ranges.is_empty() && !steps.want_more() {
                ranges.clear();
            }
        }
        let Some(steps) = steps else { return Ok(()) };
        ctx.record_scan((self.base.id, self.steps), scanned, pages, started);
        self.accounting.record_read(range_count - ranges.len(), scanned as u64);
        ctx.work.iter().for_each(|work| work.add(range_count - ranges.len(), scanned as u64));
        scan.memory.insert(ctx.exec.memory.reservation()).grow(bytes)?;
        match steps {
            Steps::None(pages) => scan.ready.extend(pages.into_iter().map(Ok)),
            Steps::Running { .. } if scanned == 0 => {}
            steps => scan.steps = Some(Mutex::new(steps)),
        }
        Ok(())
    }

    /// Returns `None` if the scan is expected to be long, or cannot be read directly.
    fn paging(&self, ctx: &ReadContext, range_count: usize) -> Option<Paging> {
        let filter_count =
            self.steps.iter().take_while(|step| matches!(step.op, CopOp::Selection(_))).count();
        let (filters, others) = self.steps.split_at(filter_count);
        let limit = match others {
            [CopNode { op: CopOp::Limit(rows), .. }, ..] => Some(*rows),
            _ => self.limit.filter(|_| others.is_empty()),
        };
        let wanted = limit.map_or(usize::MAX, |rows| rows as usize);
        let passing = filters.last().map_or(self.base.rows, |step| step.base.rows);
        let may_end_early = self.keep_order && limit.is_none() && others.is_empty();
        let mut expected = (self.base.rows * (wanted as f64 / passing).min(1.0)) as usize;
        // The estimate does not tell a limit from a selective filter. Either way the first rows are not wasted.
        if let Some(taken) = self.rows_taken.filter(|_| may_end_early && !is_few(ctx, expected)) {
            expected = expected.min(taken as usize);
        }
        let is_short = is_few(ctx, expected.max(range_count))
            && ctx.uses(Shortcut::DirectScans)
            && self.accounting.columnar_scan.is_none()
            && !others.iter().any(|step| matches!(step.op, CopOp::Sample { .. }));
        is_short.then(|| Paging {
            first_rows: wanted,
            rows_max: if may_end_early { 2 * expected.max(range_count) + 8 } else { DIRECT_ROWS_MAX },
            // The store looks up all handles of a range before it returns the first row, which a limit would waste.
            by_handle: limit.is_none()
                && self.decoded.index.is_none()
                && !matches!(self.decoded.table.handle(), HandleKind::Common(_)),
        })
    }

    /// Returns `None`, and leaves `ranges` unchanged, if a fragment has to read the page or report its error.
    fn read_page(
        &self,
        ctx: &ReadContext,
        decoder: &mut Decoder,
        ranges: &mut KeyRanges,
        rows_max: usize,
        by_handle: bool,
        bytes: &mut usize,
    ) -> Option<Chunk> {
        let part = |(start, end)| match <[u8]>::strip_prefix(end, start) {
            Some([0]) => Keys::One(start),
            _ if self.desc => Keys::Descending(start, end),
            _ if by_handle => Keys::Handles(start, end),
            _ => Keys::Ascending(start, end),
        };
        let mut parts: Vec<_> =
            ranges.iter().map(|range| part((range.start.as_bytes(), range.end.as_bytes()))).collect();
        if self.desc {
            parts.reverse();
        }
        let (mut builders, mut rows, mut is_valid, mut last) = (None, 0, true, None);
        let capacity = (self.base.rows as usize).saturating_add(4).min(rows_max);
        let mut visit = |position, key: &[u8], value: &[u8]| {
            let builders = builders.get_or_insert_with(|| decoder.builders(capacity));
            is_valid = decoder.decode(key, value, builders).is_ok();
            (rows, *bytes) = (rows + 1, *bytes + key.len() + value.len());
            last = (rows == rows_max || *bytes >= DIRECT_BYTES_MAX).then(|| (position, Key::new(key)));
            is_valid && last.is_none()
        };
        match self.decoded {
            Decoded { table, columns, index: None } => {
                snapshot_for(ctx, table, columns).try_read(&parts, &mut visit)?
            }
            _ => ctx.snapshot.try_read(&parts, &mut visit)?,
        }
        match last {
            _ if !is_valid => return None,
            None => ranges.clear(),
            Some((position, key)) if self.desc => {
                ranges.truncate(ranges.len() - position);
                ranges.last_mut()?.end = key;
            }
            Some((position, key)) => {
                ranges.drain(..position);
                ranges[0].start = key.next();
            }
        }
        ranges.retain(|range| range.start != range.end);
        Some(Chunk::new(builders.unwrap_or_default().into_iter().map(ColumnBuilder::finish).collect(), rows))
    }
}

impl From<Fetch> for Scan {
    fn from(fetch: Fetch) -> Self {
        Self { rest: Some(Box::new(fetch)), ..Self::default() }
    }
}

impl Scan {
    pub(crate) fn push_filter(&mut self, scan_column: usize, filter: &RuntimeFilter) {
        self.rest.iter_mut().for_each(|rest| rest.push_filter(scan_column, filter));
    }

    pub(crate) fn expect_rows(&mut self, rows: u64) {
        self.rest.iter_mut().for_each(|rest| rest.expect_rows(rows));
    }

    pub(crate) fn keep_order(&mut self) {
        self.rest.iter_mut().for_each(|rest| rest.keep_order());
    }

    /// Whether the next rows need a request.
    pub(crate) fn must_fetch(&self) -> bool {
        self.is_drained() && self.rest.is_some()
    }

    /// Sends the first requests, unless the rows at hand may be enough.
    pub(crate) async fn start(&mut self) -> Result<(), ExecError> {
        let is_drained = self.is_drained();
        match &mut self.rest {
            Some(rest) if is_drained => Box::pin(rest.start()).await,
            _ => Ok(()),
        }
    }

    fn is_drained(&self) -> bool {
        self.ready.is_empty() && self.steps.is_none()
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if let Some(steps) = &mut self.steps {
            let chunks = steps.get_mut().finish().await;
            self.steps = None;
            self.ready.extend(chunks?.into_iter().map(Ok));
        }
        let chunk = self.ready.pop_front();
        if self.ready.is_empty() {
            self.memory = None;
        }
        match (chunk, &mut self.rest) {
            (None, Some(rest)) => Box::pin(rest.next()).await,
            (chunk, _) => chunk.transpose(),
        }
    }

    pub(crate) fn stop(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn readers_keep_their_released_auto_traits() {
        fn assert_traits<T: Send + Sync + Unpin>() {}
        assert_traits::<crate::CopReader>();
        assert_traits::<crate::IndexLookUpReader>();
    }
}
