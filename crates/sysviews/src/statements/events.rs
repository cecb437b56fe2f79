//! MySQL's statement and error summaries in `performance_schema`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use tidewater_observe::{ErrorTotals, Measure, Recorded, Sample, StatementKind, Totals};
use tidewater_types::Datum;

use super::layout::Layout;
use super::summaries::{Group, groups};
use crate::cells::text;
use crate::{Column, PERFORMANCE_SCHEMA, Source, VirtualTable};

pub(super) fn tables() -> Vec<(VirtualTable, Recorded)> {
    vec![
        (by_digest(), Recorded::Statements),
        (histogram_by_digest(), Recorded::Statements),
        (by_event_name("global", &[]), Recorded::Clients),
        (by_event_name("by_account", &["USER", "HOST"]), Recorded::Clients),
        (by_event_name("by_user", &["USER"]), Recorded::Clients),
        (by_event_name("by_host", &["HOST"]), Recorded::Clients),
        (global_histogram(), Recorded::Clients),
        (errors(), Recorded::Errors),
    ]
}

fn by_digest() -> VirtualTable {
    let keys = Layout::<Group>::new()
        .name("SCHEMA_NAME", |group| &group.sample.database)
        .name("DIGEST", |group| &group.sample.digest)
        .text("DIGEST_TEXT", |group| &group.sample.digest_text);
    with_totals(keys, |group| &group.totals)
        .precise_time("FIRST_SEEN", |group| group.totals.first_micros)
        .precise_time("LAST_SEEN", |group| group.totals.last_micros)
        .picoseconds("QUANTILE_95", |group| group.totals.quantile(0.95))
        .picoseconds("QUANTILE_99", |group| group.totals.quantile(0.99))
        .picoseconds("QUANTILE_999", |group| group.totals.quantile(0.999))
        .text("QUERY_SAMPLE_TEXT", |group| &group.sample.text)
        .precise_time("QUERY_SAMPLE_SEEN", |group| group.sample.end_micros)
        .picoseconds("QUERY_SAMPLE_TIMER_WAIT", |group| group.sample.latency_nanos)
        .table(PERFORMANCE_SCHEMA, "events_statements_summary_by_digest", digests)
}

fn digests(source: &Source) -> Vec<Group> {
    groups(&source.node.recorders.cumulative(), |sample| Some((&sample.database, &sample.digest)))
}

/// The parts of the key by which a table does not group are empty.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct EventKey {
    user: String,
    host: String,
    kind: StatementKind,
}

fn by_event_name(scope: &str, keys: &[&str]) -> VirtualTable {
    let (by_user, by_host) = (keys.contains(&"USER"), keys.contains(&"HOST"));
    let mut layout = Layout::<(EventKey, Totals)>::new();
    if by_user {
        layout = layout.name("USER", |(key, _)| &key.user);
    }
    if by_host {
        layout = layout.name("HOST", |(key, _)| &key.host);
    }
    layout = layout.column("EVENT_NAME", Column::Text(128), |(key, _), _| {
        text(format!("statement/sql/{}", key.kind.name()))
    });
    let name = format!("events_statements_summary_{scope}_by_event_name");
    with_totals(layout, |(_, totals)| totals).table(PERFORMANCE_SCHEMA, &name, move |source| {
        let always_listed = if by_user || by_host { &[] } else { StatementKind::ALL };
        let mut rows: BTreeMap<_, _> = always_listed
            .iter()
            .map(|&kind| (EventKey { kind, ..EventKey::default() }, Totals::default()))
            .collect();
        for ((client, kind), totals) in source.node.recorders.clients() {
            let (user, host) = client.unzip();
            let (user, host) =
                (user.filter(|_| by_user).unwrap_or_default(), host.filter(|_| by_host).unwrap_or_default());
            rows.entry(EventKey { user, host, kind }).or_default().merge(&totals);
        }
        rows.into_iter().collect()
    })
}

fn with_totals<T: Send + 'static>(layout: Layout<T>, totals: fn(&T) -> &Totals) -> Layout<T> {
    let of = |get: fn(&Totals) -> u64| move |item: &T| get(totals(item));
    let sum = |measure: Measure| move |item: &T| totals(item).sum[measure];
    let max = |measure: Measure| move |item: &T| totals(item).max[measure];
    // The planner never chooses an index per row, and there is no secondary engine.
    let never = |_: &T| 0;
    layout
        .number("COUNT_STAR", of(|totals| totals.count))
        .picoseconds("SUM_TIMER_WAIT", sum(Measure::Latency))
        .picoseconds("MIN_TIMER_WAIT", of(|totals| totals.latency_nanos_min))
        .picoseconds("AVG_TIMER_WAIT", of(|totals| totals.average(Measure::Latency)))
        .picoseconds("MAX_TIMER_WAIT", max(Measure::Latency))
        .picoseconds("SUM_LOCK_TIME", sum(Measure::LockWait))
        .number("SUM_ERRORS", sum(Measure::Errors))
        .number("SUM_WARNINGS", sum(Measure::Warnings))
        .number("SUM_ROWS_AFFECTED", sum(Measure::RowsAffected))
        .number("SUM_ROWS_SENT", sum(Measure::RowsSent))
        .number("SUM_ROWS_EXAMINED", sum(Measure::RowsExamined))
        .number("SUM_CREATED_TMP_DISK_TABLES", sum(Measure::Spilled))
        .number("SUM_CREATED_TMP_TABLES", of(|totals| totals.plans.temporary_tables))
        .number("SUM_SELECT_FULL_JOIN", of(|totals| totals.plans.select_full_join))
        .number("SUM_SELECT_FULL_RANGE_JOIN", of(|totals| totals.plans.select_full_range_join))
        .number("SUM_SELECT_RANGE", of(|totals| totals.plans.select_range))
        .number("SUM_SELECT_RANGE_CHECK", never)
        .number("SUM_SELECT_SCAN", of(|totals| totals.plans.select_scan))
        .number("SUM_SORT_MERGE_PASSES", sum(Measure::SortSpilled))
        .number("SUM_SORT_RANGE", of(|totals| totals.plans.sort_range))
        .number("SUM_SORT_ROWS", sum(Measure::SortedRows))
        .number("SUM_SORT_SCAN", of(|totals| totals.plans.sort_scan))
        .number("SUM_NO_INDEX_USED", of(|totals| totals.plans.no_index_used))
        .number("SUM_NO_GOOD_INDEX_USED", never)
        .picoseconds("SUM_CPU_TIME", of(|totals| totals.sum[Measure::SqlCpu] + totals.sum[Measure::StoreCpu]))
        .number("MAX_CONTROLLED_MEMORY", max(Measure::Memory))
        .number("MAX_TOTAL_MEMORY", max(Measure::Memory))
        .number("COUNT_SECONDARY", never)
}

struct Bucket {
    sample: Arc<Sample>,
    number: u8,
    nanos: Range<u64>,
    count: u64,
    cumulative: u64,
    total: u64,
}

fn histogram_by_digest() -> VirtualTable {
    let keys = Layout::<Bucket>::new()
        .name("SCHEMA_NAME", |bucket| &bucket.sample.database)
        .name("DIGEST", |bucket| &bucket.sample.digest);
    with_bucket(keys).table(PERFORMANCE_SCHEMA, "events_statements_histogram_by_digest", |source| {
        digests(source).iter().flat_map(buckets).collect()
    })
}

fn global_histogram() -> VirtualTable {
    with_bucket(Layout::new()).table(PERFORMANCE_SCHEMA, "events_statements_histogram_global", |source| {
        let mut all = Group::default();
        source.node.recorders.clients().values().for_each(|totals| all.totals.merge(totals));
        buckets(&all).collect()
    })
}

fn buckets(group: &Group) -> impl Iterator<Item = Bucket> {
    let mut cumulative = 0;
    group.totals.latencies.buckets().map(move |(number, nanos, count)| {
        cumulative += count;
        Bucket {
            sample: Arc::clone(&group.sample),
            number,
            nanos,
            count,
            cumulative,
            total: group.totals.count,
        }
    })
}

fn with_bucket(layout: Layout<Bucket>) -> Layout<Bucket> {
    layout
        .number("BUCKET_NUMBER", |bucket| bucket.number.into())
        .picoseconds("BUCKET_TIMER_LOW", |bucket| bucket.nanos.start)
        .picoseconds("BUCKET_TIMER_HIGH", |bucket| bucket.nanos.end)
        .number("COUNT_BUCKET", |bucket| bucket.count)
        .number("COUNT_BUCKET_AND_LOWER", |bucket| bucket.cumulative)
        .column("BUCKET_QUANTILE", Column::Double, |bucket, _| {
            Datum::Double(bucket.cumulative as f64 / bucket.total as f64)
        })
}

fn errors() -> VirtualTable {
    Layout::<(u16, ErrorTotals)>::new()
        .number("ERROR_NUMBER", |(code, _)| (*code).into())
        .unmeasured(Column::Text(64), &["ERROR_NAME"])
        .name("SQL_STATE", |(_, totals)| std::str::from_utf8(&totals.sqlstate).unwrap_or_default())
        .number("SUM_ERROR_RAISED", |(_, totals)| totals.count)
        .unmeasured(Column::UInt, &["SUM_ERROR_HANDLED"])
        .time("FIRST_SEEN", |(_, totals)| totals.first_micros)
        .time("LAST_SEEN", |(_, totals)| totals.last_micros)
        .table(PERFORMANCE_SCHEMA, "events_errors_summary_global_by_error", |source| {
            source.node.recorders.errors().into_iter().collect()
        })
}
