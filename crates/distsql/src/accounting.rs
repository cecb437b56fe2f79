//! Attributes the rows of a fetch to its table and its plan nodes.

use prost::Message;
use tidewater_meter::{ReadKind, TableRead, record_read};
use tidewater_plan::{CopNode, IndexScan, TableScan, TableSource};
use tidewater_proto::tipb;

use crate::context::{CopStats, ReadContext};
use crate::dag::{Fragment, Summaries};

#[derive(Clone, Copy, Default)]
pub(crate) struct Accounting {
    /// Absent for the table side of an index lookup, whose rows count under the index.
    read: Option<TableRead>,
    /// The plan node of the scan and of the only step above it, if any. Every response reveals their row counts, so the
    /// store need not instrument such a pipeline.
    short_pipeline: Option<(u32, Option<u32>)>,
    /// The plan node of the scan, if it reads columnar replicas.
    pub(crate) columnar_scan: Option<u32>,
}

impl Accounting {
    pub(crate) fn table(table: &TableSource, scan: &TableScan, steps: &[CopNode]) -> Self {
        let kind = if scan.is_full { ReadKind::FullScan } else { ReadKind::Range };
        let read = TableRead::new(table.info.id.0, None, kind, 0, 0);
        let columnar_scan = scan.reads_columns().then_some(scan.base.id);
        Self { read: Some(read), columnar_scan, ..Self::nodes_only(scan.base.id, steps) }
    }

    /// For a request that was planned on another node.
    pub(crate) fn columnar(fragment: &Fragment) -> Self {
        let dag = tipb::DagRequest::decode(fragment.data.clone()).ok();
        Self {
            columnar_scan: dag.and_then(|dag| dag.executors.first()?.executor_id.parse().ok()),
            ..Self::default()
        }
    }

    pub(crate) fn index(table: &TableSource, scan: &IndexScan, steps: &[CopNode]) -> Self {
        let kind = if scan.is_full { ReadKind::FullScan } else { ReadKind::Range };
        let read = TableRead::new(table.info.id.0, Some(scan.index.id.0), kind, 0, 0);
        Self { read: Some(read), ..Self::nodes_only(scan.base.id, steps) }
    }

    pub(crate) fn nodes_only(scan_id: u32, steps: &[CopNode]) -> Self {
        let short_pipeline = (steps.len() <= 1).then(|| (scan_id, steps.first().map(|step| step.base.id)));
        Self { read: None, short_pipeline, columnar_scan: None }
    }

    pub(crate) fn summaries(&self, ctx: &ReadContext) -> Summaries {
        match &ctx.cop_stats {
            Some(stats) if stats.row_counts().is_none() || self.short_pipeline.is_none() => {
                Summaries::Collect
            }
            _ => Summaries::Omit,
        }
    }

    pub(crate) fn record_read(&self, seeks: usize, rows: u64) {
        if let Some(mut read) = self.read {
            (read.seeks, read.rows) = (seeks as u64, rows);
            record_read(read);
        }
    }

    pub(crate) fn record_page(&self, ctx: &ReadContext, scanned: u64, returned: usize) {
        self.record_read(0, scanned);
        let rows = ctx.cop_stats.as_ref().and_then(CopStats::row_counts);
        let (Some(rows), Some((scan, step))) = (rows, self.short_pipeline) else { return };
        rows.add(step.unwrap_or(scan), returned as u64);
        if step.is_some() {
            rows.add(scan, scanned);
        }
    }
}
