//! The output of a scan and of the steps above it.
//!
//! Encoding a plan fragment and building its operators costs more than reading a hundred rows. If few rows are expected
//! and the store is in this process, the first pages are read directly while the reader is built, and the steps run
//! here. A fragment reads whatever is left, including a page that met a lock. The operators above already merge the
//! partial results of several regions, so they cannot tell the difference.

use std::collections::VecDeque;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_catalog::HandleKind;
use tidewater_chunk::{Chunk, ColumnBuilder};
use tidewater_codec::Key;
use tidewater_executor::{ExecError, MemoryReservation, RuntimeFilter};
use tidewater_expr::filter_mask;
use tidewater_plan::{CopNode, CopOp, IndexScan, PlanBase, TableScan, TableSource};
use tidewater_proto::Keys;
use tidewater_types::internal::Shortcut;

use crate::accounting::Accounting;
use crate::by_key::{count_rows, is_few, run_steps};
use crate::context::ReadContext;
use crate::dag::HandleForm;
use crate::fetch::{Fetch, FetchPlan};
use crate::key_ranges::KeyRanges;
use crate::large_values::snapshot_for;
use crate::rows::{Decoded, Decoder};

/// A scan that turns out to be longer continues as a fragment.
const DIRECT_ROWS_MAX: usize = 512;
const DIRECT_BYTES_MAX: usize = 256 << 10;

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
}

type Steps = BoxFuture<'static, Result<Vec<Chunk>, ExecError>>;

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
        let (filters, others) = self
            .steps
            .split_at(self.steps.iter().take_while(|step| matches!(step.op, CopOp::Selection(_))).count());
        let (limit, limit_step, others) = match others {
            [step @ CopNode { op: CopOp::Limit(rows), .. }, others @ ..] => (Some(*rows), Some(step), others),
            _ => (self.limit.filter(|_| others.is_empty()), None, others),
        };
        let mut wanted = limit.map_or(usize::MAX, |rows| rows as usize);
        let passing = filters.last().map_or(self.base.rows, |step| step.base.rows);
        let may_end_early = self.keep_order && limit.is_none() && others.is_empty();
        let mut expected = (self.base.rows * (wanted as f64 / passing).min(1.0)) as usize;
        // The estimate does not tell a limit from a selective filter. Either way the first rows are not wasted.
        if let Some(taken) = self.rows_taken.filter(|_| may_end_early && !is_few(ctx, expected)) {
            expected = expected.min(taken as usize);
        }
        if !is_few(ctx, expected.max(ranges.len()))
            || !ctx.uses(Shortcut::DirectScans)
            || self.accounting.columnar_scan.is_some()
            || others.iter().any(|step| matches!(step.op, CopOp::Sample { .. }))
        {
            return Ok(());
        }
        let rows_max = if may_end_early { 2 * expected.max(ranges.len()) + 8 } else { DIRECT_ROWS_MAX };
        // The store looks up all handles of a range before it returns the first row, which a limit would waste.
        let by_handle = limit.is_none()
            && self.decoded.index.is_none()
            && !matches!(self.decoded.table.handle(), HandleKind::Common(_));
        let (mut chunks, mut scanned, mut bytes, range_count) = (Vec::new(), 0, 0, ranges.len());
        while !ranges.is_empty() && wanted > 0 && scanned < rows_max && bytes < DIRECT_BYTES_MAX {
            let page_rows =
                wanted.max(4 * scanned).min(rows_max - scanned).min(ctx.exec.max_chunk_rows.max(1));
            let read = |decoder: &mut Decoder| {
                self.read_page(ctx, decoder, ranges, page_rows, by_handle, &mut bytes)
            };
            let Some(mut chunk) = self.decoded.with_decoder(&ctx.exec.eval.time_zone, read)? else { break };
            scanned += chunk.num_rows();
            for step in filters {
                if let CopOp::Selection(conditions) = &step.op
                    && !chunk.is_empty()
                {
                    chunk = chunk.filter(&filter_mask(conditions, &ctx.exec.eval, &chunk)?);
                }
                count_rows(ctx, &step.base, chunk.num_rows());
            }
            let chunk = if chunk.num_rows() > wanted { chunk.slice(0, wanted) } else { chunk };
            limit_step.inspect(|step| count_rows(ctx, &step.base, chunk.num_rows()));
            wanted -= chunk.num_rows();
            chunks.extend((!chunk.is_empty()).then_some(chunk));
        }
        if wanted == 0 {
            ranges.clear();
        }
        count_rows(ctx, self.base, scanned);
        self.accounting.record_read(range_count - ranges.len(), scanned as u64);
        ctx.work.iter().for_each(|work| work.add(range_count - ranges.len(), scanned as u64));
        scan.memory.insert(ctx.exec.memory.reservation()).grow(bytes)?;
        if others.is_empty() {
            scan.ready.extend(chunks.into_iter().map(Ok));
        } else if !chunks.is_empty() {
            let (ctx, input, steps) = (ctx.clone(), self.base.clone(), others.to_vec());
            let steps: Steps = Box::pin(async move { run_steps(&ctx, &input, &steps, chunks).await });
            scan.steps = Some(Mutex::new(steps));
        }
        Ok(())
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

    /// Whether the next rows need a request.
    pub(crate) fn must_fetch(&self) -> bool {
        self.ready.is_empty() && self.rest.is_some()
    }

    /// Sends the first requests, unless the rows at hand may be enough.
    pub(crate) async fn start(&mut self) -> Result<(), ExecError> {
        match &mut self.rest {
            Some(rest) if self.ready.is_empty() => Box::pin(rest.start()).await,
            _ => Ok(()),
        }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        if let Some(steps) = &mut self.steps {
            let chunks = steps.get_mut().await;
            self.steps = None;
            self.ready.extend(chunks?.into_iter().map(Ok));
        }
        match (self.ready.pop_front(), &mut self.rest) {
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
