//! The recent metrics of the processes that run SQL nodes.

use futures::{StreamExt, stream};
use tidewater_telemetry::{METRICS, Metric, MetricKind, history};
use tidewater_types::Datum;

use crate::cells::{double, text};
use crate::table::columns;
use crate::view::View;
use crate::{
    Batches, Column, Columns, INFORMATION_SCHEMA, METRICS_SCHEMA, Privilege, Row, Rows, Source, VirtualTable,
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

/// Returns the lower bound of the column `TIME`.
pub(crate) fn since(source: &Source) -> i64 {
    (*source.filter.time_range("TIME").start()).max(0)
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
