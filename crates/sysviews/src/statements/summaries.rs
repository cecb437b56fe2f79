//! TiDB's `statements_summary` tables. Times are in nanoseconds.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures::{Stream, TryStreamExt};
use tidewater_accounts::Rights;
use tidewater_observe::{Measure, Sample, Totals, Window};
use tidewater_types::{Datum, SqlError};

use super::layout::{Layout, joined};
use crate::{Column, INFORMATION_SCHEMA, Privilege, Source, VirtualTable};

/// Each has an `AVG_` and a `MAX_` column.
const MEASURES: &[(&str, Measure)] = &[
    ("PARSE_LATENCY", Measure::Parse),
    ("COMPILE_LATENCY", Measure::Plan),
    ("LOCK_WAIT_TIME", Measure::LockWait),
    ("BACKOFF_TIME", Measure::BackoffTime),
    ("PROCESSED_KEYS", Measure::KeysRead),
    ("COLUMNAR_ROWS", Measure::ColumnarRows),
    ("QUEUED_RC_TIME", Measure::Throttled),
    ("PREWRITE_TIME", Measure::Prewrite),
    ("COMMIT_TIME", Measure::Commit),
    ("GET_COMMIT_TS_TIME", Measure::CommitTimestamp),
    ("WRITE_KEYS", Measure::KeysWritten),
    ("WRITE_SIZE", Measure::BytesWritten),
    ("MEM", Measure::Memory),
    ("DISK", Measure::SpillBytes),
    ("KV_TIME", Measure::RequestTime),
    ("PD_TIME", Measure::TimestampWait),
    ("TIDB_CPU_TIME", Measure::SqlCpu),
    ("TIKV_CPU_TIME", Measure::StoreCpu),
    ("RESULT_ROWS", Measure::RowsSent),
    ("SERVER_ALLOCATIONS", Measure::Allocations),
    ("LOCAL_ENGINE_READS", Measure::EngineReads),
];

/// The merged summaries of one statement.
#[derive(Default)]
pub(super) struct Group {
    window: Range<i64>,
    /// The newest. All its texts are empty in the group of evicted statements.
    pub sample: Arc<Sample>,
    pub totals: Totals,
}

/// Merges the summaries for which `key` returns the same value, and appends the evicted statements.
pub(super) fn groups<'w, K: Ord>(window: &'w Window, key: impl Fn(&'w Sample) -> Option<K>) -> Vec<Group> {
    let empty = || Group { window: window.begin_micros..window.end_micros, ..Group::default() };
    let mut groups = BTreeMap::new();
    for summary in &window.statements {
        let Some(key) = key(&summary.sample) else { continue };
        let group = groups.entry(key).or_insert_with(empty);
        group.totals.merge(&summary.totals);
        if summary.sample.end_micros >= group.sample.end_micros {
            group.sample = Arc::clone(&summary.sample);
        }
    }
    let evicted = (window.evicted.count > 0).then(|| Group { totals: window.evicted.clone(), ..empty() });
    groups.into_values().chain(evicted).collect()
}

pub(super) fn tables() -> Vec<VirtualTable> {
    let current = layout().table(INFORMATION_SCHEMA, "STATEMENTS_SUMMARY", |source| {
        visible(source, source.node.recorders.current_window())
    });
    let history = layout().streamed_table(INFORMATION_SCHEMA, "STATEMENTS_SUMMARY_HISTORY", |source| {
        windows(source.clone()).map_ok(move |window| visible(&source, window))
    });
    let evicted = Layout::<Window>::new()
        .time("BEGIN_TIME", |window| window.begin_micros)
        .time("END_TIME", |window| window.end_micros)
        .number("EVICTED_COUNT", |window| window.evictions)
        .streamed_table(INFORMATION_SCHEMA, "STATEMENTS_SUMMARY_EVICTED", |source| {
            windows(source).map_ok(|window| Vec::from_iter((window.evictions > 0).then_some(window)))
        });
    [current, history, evicted.requiring(Privilege::Process)].map(VirtualTable::with_cluster_form).into()
}

fn windows(source: Source) -> impl Stream<Item = Result<Window, SqlError>> + Send {
    // The columns drop fractions of a second, and a window can hold statements that ended just after it.
    const SLACK_MICROS: i64 = 5_000_000;
    let [begins, ends, seen] = ["SUMMARY_BEGIN_TIME", "SUMMARY_END_TIME", "LAST_SEEN"]
        .map(|column| source.filter.time_range(column));
    let begins = *begins.start()..=begins.end().saturating_add(SLACK_MICROS);
    let end_min = ends.start().max(seen.start()).saturating_sub(SLACK_MICROS);
    super::read_files(&source, source.node.recorders.windows(begins, end_min)).map_ok(move |window| {
        window
            .inspect_err(|error| source.warn(format!("Skipped a statement summary file: {error}")))
            .unwrap_or_default()
    })
}

fn visible(source: &Source, mut window: Window) -> Vec<Group> {
    let sees_all = source.privileges.has_global(Rights::PROCESS);
    if !sees_all {
        window.evicted = Totals::default();
    }
    groups(&window, |sample| {
        let is_visible = sees_all || source.privileges.sees_process(&sample.user);
        let key = (&sample.database, &sample.digest, &sample.plan_digest);
        (is_visible && source.filter.admits_text("DIGEST", &sample.digest)).then_some(key)
    })
}

fn layout() -> Layout<Group> {
    let sum = |measure: Measure| move |group: &Group| group.totals.sum[measure];
    let mut layout = Layout::<Group>::new()
        .time("SUMMARY_BEGIN_TIME", |group| group.window.start)
        .time("SUMMARY_END_TIME", |group| group.window.end)
        .name("STMT_TYPE", |group| &group.sample.statement_type)
        .name("SCHEMA_NAME", |group| &group.sample.database)
        .name("DIGEST", |group| &group.sample.digest)
        .text("DIGEST_TEXT", |group| &group.sample.digest_text)
        .text("TABLE_NAMES", |group| &group.sample.tables)
        .text("INDEX_NAMES", |group| &group.sample.indexes)
        .name("SAMPLE_USER", |group| &group.sample.user)
        .number("EXEC_COUNT", |group| group.totals.count)
        .number("SUM_ERRORS", sum(Measure::Errors))
        .number("SUM_WARNINGS", sum(Measure::Warnings))
        .number("SUM_LATENCY", sum(Measure::Latency))
        .number("MAX_LATENCY", |group| group.totals.max[Measure::Latency])
        .number("MIN_LATENCY", |group| group.totals.latency_nanos_min)
        .number("AVG_LATENCY", |group| group.totals.average(Measure::Latency))
        .number("P50_LATENCY", |group| group.totals.quantile(0.5))
        .number("P95_LATENCY", |group| group.totals.quantile(0.95))
        .number("P99_LATENCY", |group| group.totals.quantile(0.99));
    for &(name, measure) in MEASURES {
        layout = layout
            .number(joined("AVG", name), move |group| group.totals.average(measure))
            .number(joined("MAX", name), move |group| group.totals.max[measure]);
    }
    for (name, measure) in
        [("REQUEST_UNIT_READ", Measure::ReadUnits), ("REQUEST_UNIT_WRITE", Measure::WriteUnits)]
    {
        layout = layout
            .request_units(joined("AVG", name), move |group| group.totals.average(measure))
            .request_units(joined("MAX", name), move |group| group.totals.max[measure]);
    }
    for name in ["PROCESS_TIME", "WAIT_TIME", "TOTAL_KEYS"] {
        layout = layout.unmeasured(Column::UInt, &[joined("AVG", name), joined("MAX", name)]);
    }
    layout
        .number("SUM_COP_TASK_NUM", sum(Measure::CopRequests))
        .number("SUM_EXEC_RETRY", sum(Measure::Retries))
        .number("SUM_BACKOFF_TIMES", sum(Measure::Backoffs))
        .number("PREPARED", |group| group.sample.is_prepared.into())
        .column("AVG_AFFECTED_ROWS", Column::Double, |group, _| {
            Datum::Double(group.totals.sum[Measure::RowsAffected] as f64 / group.totals.count as f64)
        })
        .precise_time("FIRST_SEEN", |group| group.totals.first_micros)
        .precise_time("LAST_SEEN", |group| group.totals.last_micros)
        .number("PLAN_IN_CACHE", |group| group.totals.max[Measure::PlanFromCache])
        .number("PLAN_CACHE_HITS", sum(Measure::PlanFromCache))
        .number("PLAN_IN_BINDING", |group| group.totals.max[Measure::PlanFromBinding])
        .text("QUERY_SAMPLE_TEXT", |group| &group.sample.text)
        .unmeasured(Column::Long, &["PREV_SAMPLE_TEXT"])
        .name("PLAN_DIGEST", |group| &group.sample.plan_digest)
        .text("PLAN", |group| &group.sample.plan)
        .text("PLAN_HINT", |group| &group.sample.plan_hints)
}
