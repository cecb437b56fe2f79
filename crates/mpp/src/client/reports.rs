//! Adds the warnings, resource usage and operator statistics of a query's stores to its statement.

use std::time::Duration;

use tidewater_distsql::{CopStats, ReadContext};
use tidewater_meter::{ReadKind, TableRead, nanos, record, record_read, record_store_cpu};
use tidewater_plan::{PhysicalPlan, PlanFragment};
use tidewater_types::{Warning, WarningLevel};

use super::MppStatement;
use super::attempt::Summary;
use crate::wire::Report;

pub(super) fn apply(
    statement: &MppStatement,
    ctx: &ReadContext,
    fragments: &[PlanFragment<'_>],
    summary: Summary,
) {
    record_usage(fragments, &summary.reports);
    for task in &summary.tasks {
        record_store_cpu(task.store_id, nanos(task.cpu_time));
    }
    record_operators(statement, ctx, &summary);
    if statement.stats.is_some() {
        statement.state.tasks.lock().extend(summary.tasks);
    }
    let eval = &ctx.exec.eval;
    for report in summary.reports {
        ctx.add_summaries(&report.scan_steps);
        report.warnings.into_iter().for_each(|warning| eval.warn(warning.code as u16, warning.msg));
        for note in report.notes {
            eval.warnings.push(Warning {
                level: WarningLevel::Note,
                code: note.code as u16,
                message: note.msg,
            });
        }
    }
}

fn record_usage(fragments: &[PlanFragment<'_>], reports: &[Report]) {
    record(|usage| {
        for task in reports.iter().flat_map(|report| &report.tasks) {
            usage.keys_read += task.keys_read;
            usage.spill_bytes += task.spilled_bytes;
        }
    });
    for node in fragments.iter().flat_map(|fragment| &fragment.nodes) {
        let PhysicalPlan::TableReader(reader) = node else { continue };
        let (id, steps) =
            (reader.scan.base.id.to_string(), reports.iter().flat_map(|report| &report.scan_steps));
        let rows = steps.filter(|step| step.executor_id == id).map(|step| step.num_produced_rows).sum();
        let kind = if reader.scan.is_full { ReadKind::FullScan } else { ReadKind::Range };
        record_read(TableRead::new(reader.table.info.id.0, None, kind, 1, rows));
    }
}

/// Rows are summed over the stores. An operator's time and memory are those of the store where they were highest.
fn record_operators(statement: &MppStatement, ctx: &ReadContext, summary: &Summary) {
    let add = |id, rows, loops, time: Duration, memory_bytes, disk_bytes| {
        if let Some(counts) = ctx.cop_stats.as_ref().and_then(CopStats::row_counts) {
            counts.add(id, rows);
        }
        if let Some(all) = &statement.stats {
            let mut all = all.lock();
            let stats = all.entry(id).or_default();
            stats.add(rows, loops, time.saturating_sub(stats.time()));
            stats.note_peaks(memory_bytes, disk_bytes);
        }
    };
    for node in summary.reports.iter().flat_map(|report| &report.operators) {
        add(
            node.id,
            node.rows,
            node.loops,
            Duration::from_nanos(node.time_ns),
            node.memory_bytes_max,
            node.disk_bytes_max,
        );
    }
    for task in &summary.tasks {
        add(task.sender_id, task.rows, 1, task.elapsed, 0, 0);
    }
}
