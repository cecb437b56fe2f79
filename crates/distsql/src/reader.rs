//! TableReader and IndexReader: what a coprocessor pipeline gives, as an operator.

use async_trait::async_trait;
use tidewater_catalog::IndexInfo;
use tidewater_chunk::Chunk;
use tidewater_codec::{Handle, Key, PhysicalTableId, physical_key};
use tidewater_executor::{ExecError, Operator, RuntimeFilter};
use tidewater_plan::internal::add_other_passes;
use tidewater_plan::{CopNode, CopOp, IndexReader, IndexScan, KeyRange, Ranges, TableReader, TableSource};
use tidewater_types::FieldType;

use crate::accounting::Accounting;
use crate::context::{CopStats, ReadContext};
use crate::dag::{DagBuilder, HandleForm};
use crate::error::ReadError;
use crate::fetch::{Fetch, FetchOrder, FetchPlan};
use crate::key_ranges::{KeyRanges, physical_index_ranges, physical_row_ranges};
use crate::runtime_filters::scan_column;
use crate::scan::{Pairs, Scan, ScanPlan};

/// Reads rows or index entries through the stores' pipelines.
pub struct CopReader {
    schema: Vec<FieldType>,
    /// For each output, the scan column that takes its runtime filters.
    filtered: Vec<Option<usize>>,
    scan: Scan,
}

impl CopReader {
    /// A table reader. `ranges` override those of the plan (an index join gives its own).
    pub fn table(
        ctx: &ReadContext,
        plan: &TableReader,
        ranges: Option<KeyRanges>,
    ) -> Result<CopReader, ExecError> {
        let ranges = ranges.map_or_else(|| planned_ranges(ctx, &plan.table, None, &plan.scan.ranges), Ok)?;
        Self::table_over(ctx, plan, ranges, None)
    }

    pub(crate) fn table_over(
        ctx: &ReadContext,
        plan: &TableReader,
        ranges: KeyRanges,
        pairs: Option<Pairs>,
    ) -> Result<CopReader, ExecError> {
        let mut scan = ScanPlan::table(&plan.table, &plan.scan, &plan.cop);
        (scan.rows_taken, scan.pairs) = (Some(plan.base.rows), pairs);
        Ok(Self::of_table(
            plan,
            scan.build(ctx, ranges, |ranges, _| table_request(ctx, plan, Some(ranges), 0))?,
        ))
    }

    /// A table reader whose top-N searches a vector index, keeping `search_width` candidates (HNSW's `ef`).
    pub fn nearest(ctx: &ReadContext, plan: &TableReader, search_width: u64) -> Result<CopReader, ExecError> {
        let request = table_request(ctx, plan, None, search_width)?;
        let fetch = Fetch::accounted(ctx, request, Accounting::table(&plan.table, &plan.scan, &plan.cop));
        Ok(Self::of_table(plan, fetch.into()))
    }

    fn of_table(plan: &TableReader, scan: Scan) -> CopReader {
        CopReader { schema: plan.base.field_types(), filtered: filtered_columns(plan), scan }
    }

    /// A reader of columnar replicas, for the result of [`plan_fetch`].
    pub fn columnar(
        ctx: &ReadContext,
        schema: Vec<FieldType>,
        plan: FetchPlan,
        filtered: Vec<Option<usize>>,
    ) -> CopReader {
        let accounting = Accounting::columnar(&plan.dag);
        CopReader { schema, filtered, scan: Fetch::accounted(ctx, plan, accounting).into() }
    }

    /// An index reader.
    pub fn index(
        ctx: &ReadContext,
        plan: &IndexReader,
        ranges: Option<KeyRanges>,
    ) -> Result<CopReader, ExecError> {
        let ranges = ranges.map_or_else(|| index_scan_ranges(ctx, &plan.table, &plan.scan), Ok)?;
        Self::index_over(ctx, plan, ranges, None)
    }

    pub(crate) fn index_over(
        ctx: &ReadContext,
        plan: &IndexReader,
        ranges: KeyRanges,
        pairs: Option<Pairs>,
    ) -> Result<CopReader, ExecError> {
        let form = HandleForm::for_reading(&plan.scan.index);
        let mut scan = ScanPlan::index(&plan.table, &plan.scan, &plan.cop, form);
        (scan.rows_taken, scan.pairs) = (Some(plan.base.rows), pairs);
        let scan = scan.build(ctx, ranges, |ranges, accounting| {
            let dag = DagBuilder::index_scan(ctx, &plan.table.info, &plan.scan)?
                .steps(&plan.cop)?
                .encode_for(ctx, accounting);
            let order = order(plan.scan.keep_order, plan.scan.desc);
            Ok(FetchPlan { dag, ranges, order, rows_wanted: rows_wanted(&plan.cop) })
        })?;
        Ok(CopReader {
            schema: plan.base.field_types(),
            filtered: (0..plan.base.schema.len()).map(|output| scan_column(&plan.cop, output)).collect(),
            scan,
        })
    }

    /// A reader of a given request.
    pub fn new(ctx: &ReadContext, schema: Vec<FieldType>, plan: FetchPlan) -> CopReader {
        CopReader { schema, filtered: Vec::new(), scan: Fetch::new(ctx, plan).into() }
    }
}

#[async_trait]
impl Operator for CopReader {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    fn push_filter(&mut self, column: usize, filter: &RuntimeFilter) {
        if let Some(Some(scan_column)) = self.filtered.get(column) {
            self.scan.push_filter(*scan_column, filter);
        }
    }

    fn expect_rows(&mut self, rows: u64) {
        self.scan.expect_rows(rows);
    }

    fn keep_scan_order(&mut self) {
        self.scan.keep_order();
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.scan.start().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        self.scan.next().await
    }

    async fn close(&mut self) {
        self.scan.stop();
    }
}

/// Returns the request of a table reader for another node to send, and for each output the scan column that takes its
/// runtime filters.
pub fn plan_fetch(
    ctx: &ReadContext,
    plan: &TableReader,
) -> Result<(FetchPlan, Vec<Option<usize>>), ExecError> {
    // The pages do not come here, so their rows can be counted only from summaries.
    let ctx = ReadContext { cop_stats: ctx.cop_stats.as_ref().map(|_| CopStats::default()), ..ctx.clone() };
    Ok((table_request(&ctx, plan, None, 0)?, filtered_columns(plan)))
}

fn table_request(
    ctx: &ReadContext,
    plan: &TableReader,
    ranges: Option<KeyRanges>,
    search_width: u64,
) -> Result<FetchPlan, ExecError> {
    let ranges = ranges.map_or_else(|| planned_ranges(ctx, &plan.table, None, &plan.scan.ranges), Ok)?;
    let dag = DagBuilder::table_scan(ctx, &plan.table.info, &plan.scan)?
        .search_width(search_width)
        .steps(&plan.cop)?
        .encode_for(ctx, &Accounting::nodes_only(plan.scan.base.id, &plan.cop));
    let order = order(plan.scan.keep_order, plan.scan.desc);
    Ok(FetchPlan { dag, ranges, order, rows_wanted: rows_wanted(&plan.cop) })
}

fn filtered_columns(plan: &TableReader) -> Vec<Option<usize>> {
    (0..plan.base.schema.len()).map(|output| scan_column(&plan.cop, output)).collect()
}

/// Where a table's rows are stored: in the partitions that are left for the bound parameters and outer row.
pub(crate) fn stored_in(table: &TableSource, ctx: &ReadContext) -> Result<Vec<PhysicalTableId>, ExecError> {
    table.physical_tables(&ctx.exec.eval).map_err(ExecError::leaf)
}

/// The keys of a plan's ranges for the bound parameters and outer row: of rows, or of the entries of an index.
pub(crate) fn planned_ranges(
    ctx: &ReadContext,
    table: &TableSource,
    index: Option<&IndexInfo>,
    ranges: &Ranges,
) -> Result<KeyRanges, ExecError> {
    let mut values = ranges.resolve(&ctx.exec.eval).map_err(ExecError::leaf)?;
    if let Ranges::Dynamic(dynamic) = ranges {
        let (columns, conditions) = (&dynamic.columns, &dynamic.conditions);
        let unique_columns = index.map_or(Some(columns.len()), |own| own.unique.then_some(own.columns.len()));
        add_other_passes(values.to_mut(), columns, conditions, unique_columns, &ctx.exec.eval);
    }
    Ok(encode_ranges(ctx, table, index, &stored_in(table, ctx)?, &values)?)
}

/// [`planned_ranges`] of an index scan. If it keeps the order within one value of the index, the entries of handles
/// that have wrapped around are read last.
pub(crate) fn index_scan_ranges(
    ctx: &ReadContext,
    table: &TableSource,
    scan: &IndexScan,
) -> Result<KeyRanges, ExecError> {
    let ranges = planned_ranges(ctx, table, Some(&scan.index), &scan.ranges)?;
    let ([range], true) = (&ranges[..], scan.keep_order && table.info.has_wrapping_handle()) else {
        return Ok(ranges);
    };
    let values = scan.ranges.resolve(&ctx.exec.eval).map_err(ExecError::leaf)?;
    if !values.iter().all(|value| value.is_point() && value.low.len() == scan.index.columns.len()) {
        return Ok(ranges);
    }
    let mut zero = range.start.as_bytes().to_vec();
    physical_key::write_index_handle(&Handle::Int(0), &mut zero);
    let zero = Key::new(zero);
    Ok(vec![zero.clone()..range.end.clone(), range.start.clone()..zero])
}

pub(crate) fn encode_ranges(
    ctx: &ReadContext,
    table: &TableSource,
    index: Option<&IndexInfo>,
    stored_in: &[PhysicalTableId],
    values: &[KeyRange],
) -> Result<KeyRanges, ReadError> {
    let time_zone = &ctx.exec.eval.time_zone;
    match index {
        Some(index) => physical_index_ranges(&table.info, index, stored_in, values, time_zone),
        None => physical_row_ranges(&table.info, stored_in, values, time_zone),
    }
}

pub(crate) fn order(keep_order: bool, desc: bool) -> FetchOrder {
    match (keep_order, desc) {
        // A page's rest depends on the direction of the scan, wanted or not.
        (_, true) => FetchOrder::Descending,
        (true, false) => FetchOrder::Ascending,
        (false, false) => FetchOrder::Any,
    }
}

/// The rows a pipeline gives at most, where a limit says so.
pub(crate) fn rows_wanted(nodes: &[CopNode]) -> Option<u64> {
    nodes
        .iter()
        .filter_map(|node| match node.op {
            CopOp::Limit(rows) => Some(rows),
            CopOp::Selection(_)
            | CopOp::Projection(_)
            | CopOp::Aggregation { .. }
            | CopOp::TopN { .. }
            | CopOp::Sample { .. } => None,
        })
        .min()
}
