//! Reports only the rows that pass the filters of a scan.
//!
//! The output of a scan need not tell where its rows are stored, and may be aggregated. Whatever it has scanned is
//! therefore read again, with only the filters.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::try_join_all;
use parking_lot::Mutex;
use tidewater_catalog::HandleKind;
use tidewater_chunk::Chunk;
use tidewater_codec::{Key, RowPlace};
use tidewater_executor::internal::Matcher;
use tidewater_executor::{BoxedOperator, ExecError, Operator, RuntimeFilter};
use tidewater_expr::{ColumnRef, filter_mask};
use tidewater_plan::{
    CopNode, CopOp, HandlePositions, IndexReader, PhysicalPlan, ScanColumn, ScanMethod, TableReader,
    TableScan, TableSource,
};
use tidewater_types::{Datum, FieldType};

use super::{ScanLocker, Wanted, locking_reader, scanned_ranges};
use crate::build::range_reader;
use crate::context::ReadContext;
use crate::dag::{HandleForm, handle_columns};
use crate::error::ReadError;
use crate::handles::HandleReader;
use crate::key_ranges::{KeyRanges, place_ranges};
use crate::rows::Decoded;
use crate::scan::Pairs;

/// The index entries that are filtered at a time.
const PAGE_ENTRIES: usize = 1024;

/// Like [`locking_reader`], for a locker that [wants only matches](ScanLocker::wants_only_matches).
pub(super) fn matching_reader(
    ctx: &ReadContext,
    plan: &PhysicalPlan,
    keys: Option<&[Vec<Datum>]>,
    locker: Arc<dyn ScanLocker>,
    above: Wanted,
) -> Result<Option<BoxedOperator>, ExecError> {
    let scanned = Arc::new(Scanned::default());
    let collector: Arc<dyn ScanLocker> = scanned.clone();
    let Some(reader) = locking_reader(ctx, plan, keys, collector, above)? else { return Ok(None) };
    let filter = Filter { ctx: unobserved(ctx), plan: plan.clone(), locker, matcher: None };
    Ok(Some(Box::new(MatchingReader { reader, scanned, filter })))
}

/// The context of a second read. The first one reports the statistics and the warnings.
pub(super) fn unobserved(ctx: &ReadContext) -> ReadContext {
    let mut ctx = ReadContext { cop_stats: None, work: None, ..ctx.clone() };
    ctx.exec.eval.warnings = Default::default();
    ctx
}

/// Reports all rows of a scan that pass its filters and the matcher.
pub(super) async fn report_matches(
    ctx: ReadContext,
    plan: PhysicalPlan,
    locker: Arc<dyn ScanLocker>,
    matcher: Option<Matcher>,
) -> Result<(), ExecError> {
    let Some(ranges) = scanned_ranges(&ctx, &plan, None)? else { return Ok(()) };
    let filter = Filter { ctx, plan, locker, matcher };
    if !matches!(filter.plan, PhysicalPlan::IndexLookUp(_)) {
        return filter.report(ranges, Vec::new()).await;
    }
    // Only a lookup itself tells which rows its entries lead to.
    let scanned = Arc::new(Scanned::default());
    let collector: Arc<dyn ScanLocker> = scanned.clone();
    let Some(reader) = range_reader(&filter.ctx, &filter.plan, (ranges, None), false, Some(collector))?
    else {
        return Ok(());
    };
    let mut reader = MatchingReader { reader, scanned, filter };
    reader.open().await?;
    while reader.next().await?.is_some() {}
    reader.close().await;
    Ok(())
}

/// The ranges and the fetched rows that have not been filtered yet.
#[derive(Default)]
struct Scanned(Mutex<(KeyRanges, Vec<RowPlace>)>);

impl ScanLocker for Scanned {
    fn note_ranges(&self, ranges: &[Range<Key>]) {
        self.0.lock().0.extend_from_slice(ranges);
    }

    fn note_rows(&self, rows: &[RowPlace]) {
        self.0.lock().1.extend_from_slice(rows);
    }
}

struct MatchingReader {
    reader: BoxedOperator,
    scanned: Arc<Scanned>,
    filter: Filter,
}

struct Filter {
    ctx: ReadContext,
    plan: PhysicalPlan,
    locker: Arc<dyn ScanLocker>,
    /// The conditions of a join, which apply after the scan's own.
    matcher: Option<Matcher>,
}

impl Filter {
    async fn report(&self, mut ranges: KeyRanges, mut fetched: Vec<RowPlace>) -> Result<(), ExecError> {
        self.locker.note_visited(&ranges, &fetched);
        match &self.plan {
            PhysicalPlan::TableReader(node) if !ranges.is_empty() => {
                ranges.sort_unstable_by(|left, right| left.start.cmp(&right.start));
                self.report_rows(&node.table, &node.scan, filters(&node.cop), ranges).await?;
            }
            PhysicalPlan::IndexLookUp(node) if !fetched.is_empty() => match filters(&node.table_cop) {
                [] if self.matcher.is_none() => self.locker.note_rows(&fetched),
                steps => {
                    fetched.sort_unstable();
                    fetched.dedup();
                    self.report_rows(&node.table, &node.table_scan, steps, place_ranges(&fetched)).await?;
                }
            },
            PhysicalPlan::IndexReader(node) => {
                for group in ranges.chunks(self.ctx.scan_concurrency.max(1)) {
                    let mut scans = Vec::with_capacity(group.len());
                    for range in group {
                        scans.push(self.report_entries(node, range.clone()));
                    }
                    try_join_all(scans).await?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn report_rows(
        &self,
        table: &TableSource,
        scan: &TableScan,
        steps: &[CopNode],
        ranges: KeyRanges,
    ) -> Result<(), ExecError> {
        let (plan, positions) = with_handles(table, scan, steps);
        let handles = HandleReader::new(&table.info, positions, &self.ctx.exec.eval.time_zone);
        let Some(mut reader) = range_reader(&self.ctx, &plan, (ranges, None), true, None)? else {
            return Ok(());
        };
        reader.open().await?;
        while let Some(mut chunk) = reader.next().await? {
            if let Some(matcher) = &self.matcher {
                chunk = chunk.filter(&matcher.mask(&chunk).into());
            }
            self.locker.note_rows(&handles.places(&chunk, reader.schema())?);
        }
        reader.close().await;
        Ok(())
    }

    /// A store does not return the keys of the entries that it filters, so they are filtered here.
    async fn report_entries(&self, node: &IndexReader, range: Range<Key>) -> Result<(), ExecError> {
        let (mut entries, mut page) = (self.ctx.snapshot.scan(range), Pairs::new());
        while let Some(entry) = entries.next().await.map_err(ReadError::from)? {
            page.push(entry);
            if page.len() == PAGE_ENTRIES {
                self.report_page(node, std::mem::take(&mut page))?;
                // The statement locks what has been reported only while its operators wait.
                tokio::task::yield_now().await;
            }
        }
        self.report_page(node, page)
    }

    fn report_page(&self, node: &IndexReader, mut page: Pairs) -> Result<(), ExecError> {
        self.ctx.exec.kill.check()?;
        let eval = &self.ctx.exec.eval;
        let index = Some((&node.scan, HandleForm::for_reading(&node.scan.index)));
        let decoded = Decoded { table: &node.table.info, columns: &node.scan.columns, index };
        for step in filters(&node.cop) {
            if let CopOp::Selection(conditions) = &step.op
                && !page.is_empty()
            {
                let chunk = decoded.with_decoder(&eval.time_zone, |decoder| decoder.decode_all(&page))??;
                let mask = filter_mask(conditions, eval, &chunk)?;
                let mut passes = mask.iter();
                page.retain(|_| passes.next() == Some(Some(true)));
            }
        }
        if let Some(matcher) = self.matcher.as_ref().filter(|_| !page.is_empty()) {
            let chunk = decoded.with_decoder(&eval.time_zone, |decoder| decoder.decode_all(&page))??;
            let mut matches = matcher.mask(&chunk).into_iter();
            page.retain(|_| matches.next() == Some(true));
        }
        let ranges: KeyRanges = page.iter().map(|(key, _)| key.clone()..key.next()).collect();
        self.locker.note_ranges(&ranges);
        Ok(())
    }
}

/// The selections with which a pipeline begins.
fn filters(steps: &[CopNode]) -> &[CopNode] {
    &steps[..steps.iter().take_while(|step| matches!(step.op, CopOp::Selection(_))).count()]
}

/// The reader of a scan and its filters, with the place of each row behind its columns.
fn with_handles(table: &TableSource, scan: &TableScan, steps: &[CopNode]) -> (PhysicalPlan, HandlePositions) {
    let (info, mut added) = (&table.info, handle_columns(&table.info));
    let (start, end) = (scan.columns.len(), scan.columns.len() + added.len());
    let mut positions = match info.handle() {
        HandleKind::Common(_) => HandlePositions::Common((start..end).collect()),
        HandleKind::RowId | HandleKind::IntColumn(_) => HandlePositions::Int(start),
    };
    if info.partition.is_some() {
        added.push(ScanColumn::Partition);
        positions = HandlePositions::InPartition { partition: end, handle: Box::new(positions) };
    }
    let (mut columns, mut schema) = (scan.columns.to_vec(), scan.base.schema.to_vec());
    for column in added {
        let field_type = match &column {
            ScanColumn::Column(offset) => info.columns[*offset].field_type.clone(),
            ScanColumn::RowId | ScanColumn::Partition => FieldType::int(),
        };
        schema.push(ColumnRef { unique_id: 0, index: columns.len(), field_type, name: "handle".into() });
        columns.push(column);
    }
    let mut scan = TableScan { columns: columns.into(), keep_order: false, desc: false, ..scan.clone() };
    scan.base.schema = schema.into();
    scan.set_method(ScanMethod::Rows);
    let mut cop = steps.to_vec();
    for step in &mut cop {
        step.base.schema = Arc::clone(&scan.base.schema);
    }
    let reader = TableReader { base: scan.base.clone(), table: table.clone(), scan, cop };
    (PhysicalPlan::TableReader(reader), positions)
}

#[async_trait]
impl Operator for MatchingReader {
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
        let chunk = self.reader.next().await?;
        let (ranges, fetched) = std::mem::take(&mut *self.scanned.0.lock());
        self.filter.report(ranges, fetched).await?;
        Ok(chunk)
    }

    async fn close(&mut self) {
        self.reader.close().await;
    }
}
