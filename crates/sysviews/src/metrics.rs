//! The recent metrics and load of the processes that run SQL nodes.

use futures::{StreamExt, stream};
use tidewater_telemetry::{METRICS, Metric, MetricKind, Overview, history};
use tidewater_types::Datum;

use crate::cells::{double, text, unsigned};
use crate::table::columns;
use crate::view::View;
use crate::{
    Batches, Column, Columns, INFORMATION_SCHEMA, METRICS_SCHEMA, Privilege, Row, Rows, Source, VirtualTable,
};

const LOAD_HISTORY: Columns = columns! {
    TIME: DateTime,
    INTERVAL_SECONDS STATEMENTS_PER_SECOND ERRORS_PER_SECOND LATENCY_P50_SECONDS LATENCY_P99_SECONDS: Double,
    CONNECTIONS: UInt, CPU_CORES_USED CPU_CORES: Double,
    MEMORY_BYTES MEMORY_LIMIT_BYTES DISK_USED_BYTES DISK_AVAILABLE_BYTES: UInt,
};

const METRICS_HISTORY: Columns = columns! {
    TIME: DateTime, INSTANCE METRIC_NAME: Text(64), LABELS: Text(1024), VALUE RATE MEAN P50 P90 P99: Double,
};

const METRICS_TABLES: Columns = columns! {
    TABLE_NAME PROMQL LABELS: Text(64), QUANTILE: Double, COMMENT: Text(256),
};

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table = |name, columns, rows| {
        VirtualTable::new(INFORMATION_SCHEMA, name, columns, rows).requiring(Privilege::Process)
    };
    vec![
        table("LOAD_HISTORY", LOAD_HISTORY, Rows::computed(load)).with_cluster_form(),
        table("METRICS_HISTORY", METRICS_HISTORY, Rows::streamed(points)).across_nodes(),
        table("METRICS_TABLES", METRICS_TABLES, Rows::computed(definitions)).requiring(Privilege::None),
    ]
}

/// Returns `metrics_schema`: a view for each metric, with a column for each label.
pub(crate) fn views() -> impl Iterator<Item = View> {
    METRICS.iter().map(|metric| {
        let plain = |name: &'static str, column: Column| (name, column.field_type(), format!("`{name}`"));
        let mut columns = vec![plain("time", Column::DateTime), plain("instance", Column::Text(64))];
        columns.extend(metric.labels.iter().map(|label| {
            let rest = format!("SUBSTRING_INDEX(CONCAT(',', labels), ',{label}=\"', -1)");
            (*label, Column::Text(1024).field_type(), format!("SUBSTRING_INDEX({rest}, '\"', 1)"))
        }));
        let values: &[_] = match metric.kind {
            MetricKind::Counter => &["value", "rate"],
            MetricKind::Histogram => &["value", "rate", "mean", "p50", "p90", "p99"],
            _ => &["value"],
        };
        columns.extend(values.iter().map(|name| plain(name, Column::Double)));
        let from = format!("information_schema.metrics_history WHERE metric_name = '{}'", metric.name);
        View { schema: METRICS_SCHEMA, name: metric.name.to_owned(), columns, from }
    })
}

fn since(source: &Source) -> i64 {
    (*source.filter.time_range("TIME").start()).max(0)
}

fn load(source: &Source) -> Vec<Row> {
    let row = |load: Overview| {
        let mut row = vec![source.time(load.time_micros)];
        row.extend(
            [load.interval_seconds, load.statements_per_second, load.errors_per_second].map(Datum::Double),
        );
        row.extend([load.latency_p50_seconds, load.latency_p99_seconds].map(double));
        row.extend([Datum::UInt(load.connections), double(load.cpu_cores_used), double(load.cpu_cores)]);
        row.extend(
            [load.memory_bytes, load.memory_limit_bytes, load.disk_used_bytes, load.disk_available_bytes]
                .map(unsigned),
        );
        row
    };
    history().overview(since(source)).into_iter().map(row).collect()
}

fn points(source: Source) -> Batches {
    let names = METRICS.iter().map(|metric| metric.name.to_owned());
    let names: Vec<_> = names.filter(|name| source.filter.admits_text("METRIC_NAME", name)).collect();
    let batches = stream::iter(names).map(move |name| {
        let rows = history().metric(&name, since(&source)).into_iter().map(|point| {
            let mut row = vec![source.time(point.time_micros), Datum::Null, text(&name), text(point.labels)];
            row.extend(
                [Some(point.value), point.rate, point.mean, point.p50, point.p90, point.p99].map(double),
            );
            row
        });
        Ok(rows.collect())
    });
    batches.boxed()
}

fn definitions(_: &Source) -> Vec<Row> {
    let row = |metric: &Metric| {
        let suffix = if matches!(metric.kind, MetricKind::Histogram) { "_count" } else { "" };
        let (query, labels) =
            ([metric.name, suffix].concat(), [&["instance"], metric.labels].concat().join(","));
        vec![text(metric.name), text(query), text(labels), Datum::Null, text(metric.help)]
    };
    METRICS.iter().map(row).collect()
}
