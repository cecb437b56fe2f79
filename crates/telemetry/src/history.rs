//! Rates and quantiles between successive scrapes, kept for a limited time.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::scrape::{Scrape, SeriesKey};
use crate::{Metric, MetricKind};

/// With a scrape every 5 seconds, the overview covers an hour in full and a day by the minute.
const RECENT_POINTS: usize = 720;
const SCRAPES_PER_MINUTE: u64 = 12;
const MINUTE_POINTS: usize = 1440;
/// Each series covers an hour at 15 seconds, in 10 KiB.
const SCRAPES_PER_SERIES_POINT: u64 = 3;
const SERIES_POINTS: usize = 240;
const SERIES_MAX: usize = 1024;

/// The peer method that returns [`History::overview`] of a store or PD member. Argument and result are JSON.
pub const LOAD_METHOD: &str = "component_load";

/// Returns the history of this process.
pub fn history() -> &'static History {
    static HISTORY: LazyLock<History> = LazyLock::new(|| History(Mutex::default()));
    &HISTORY
}

/// The recent values of all metrics.
pub struct History(Mutex<State>);

/// Load and resource usage during one interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Overview {
    /// The end of the interval, in microseconds since the Unix epoch.
    pub time_micros: i64,
    /// The length of the interval.
    pub interval_seconds: f64,
    /// Queries and prepared statement executions of MySQL clients.
    pub statements_per_second: f64,
    /// Errors returned to MySQL clients.
    pub errors_per_second: f64,
    /// Median latency; `None` without statements.
    pub latency_p50_seconds: Option<f64>,
    /// 99th percentile latency; `None` without statements.
    pub latency_p99_seconds: Option<f64>,
    /// Open client connections.
    pub connections: u64,
    /// CPU seconds used per second.
    pub cpu_cores_used: Option<f64>,
    /// Cores available to the process.
    pub cpu_cores: Option<f64>,
    /// Resident memory.
    pub memory_bytes: Option<u64>,
    /// The memory limit of the process.
    pub memory_limit_bytes: Option<u64>,
    /// Used space on the file system of the data directory.
    pub disk_used_bytes: Option<u64>,
    /// Available space on that file system.
    pub disk_available_bytes: Option<u64>,
    /// Memory of caches.
    pub memory_cache_bytes: Option<u64>,
    /// Memory of buffers with a fixed bound.
    pub memory_reserved_bytes: Option<u64>,
    /// Memory of statements, transactions and jobs.
    pub memory_work_bytes: Option<u64>,
    /// Resident anonymous memory that no consumer accounts for.
    pub memory_unaccounted_bytes: Option<u64>,
}

/// One series of a metric during one interval.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MetricPoint {
    /// The end of the interval, in microseconds since the Unix epoch.
    pub time_micros: i64,
    /// Labels in Prometheus syntax, such as `command="get"`.
    pub labels: String,
    /// The value of a gauge or counter, or the number of observations of a histogram.
    pub value: f64,
    /// Growth per second; `None` for gauges.
    pub rate: Option<f64>,
    /// The mean of a histogram's observations in the interval.
    pub mean: Option<f64>,
    /// Their median.
    pub p50: Option<f64>,
    /// Their 90th percentile.
    pub p90: Option<f64>,
    /// Their 99th percentile.
    pub p99: Option<f64>,
}

impl History {
    /// Returns intervals of 5 seconds for the last hour, preceded by minutes for up to a day.
    pub fn overview(&self, since_micros: i64) -> Vec<Overview> {
        let state = self.0.lock();
        let first_recent = state.recent.front().map_or(i64::MAX, |point| point.time_micros);
        let older = state.minutes.iter().filter(|point| point.time_micros < first_recent);
        older.chain(&state.recent).filter(|point| point.time_micros >= since_micros).cloned().collect()
    }

    /// Returns intervals of 15 seconds for the last hour, oldest first. The last may be shorter.
    pub fn metric(&self, name: &str, since_micros: i64) -> Vec<MetricPoint> {
        let mut found = Vec::new();
        for ((_, labels), points) in self.0.lock().series.iter().filter(|(key, _)| key.0 == name) {
            for &Point { time_micros, value, derived } in
                points.iter().filter(|point| point.time_micros >= since_micros)
            {
                let [rate, mean, p50, p90, p99] =
                    derived.map(|value| value.is_finite().then_some(f64::from(value)));
                found.push(MetricPoint {
                    time_micros,
                    labels: labels.clone(),
                    value,
                    rate,
                    mean,
                    p50,
                    p90,
                    p99,
                });
            }
        }
        found.sort_by_key(|point| point.time_micros);
        found
    }

    pub(crate) fn record(&self, scrape: Scrape) {
        let now = Arc::new(scrape);
        let state = &mut *self.0.lock();
        if state.scrapes > 0 {
            push(&mut state.recent, overview(&state.previous, &now), RECENT_POINTS);
            state.record_series(&now);
        }
        if state.scrapes.is_multiple_of(SCRAPES_PER_MINUTE) {
            if state.scrapes > 0 {
                push(&mut state.minutes, overview(&state.minute_start, &now), MINUTE_POINTS);
            }
            state.minute_start = now.clone();
        }
        if state.scrapes.is_multiple_of(SCRAPES_PER_SERIES_POINT) {
            state.series_start = now.clone();
        }
        state.previous = now;
        state.scrapes += 1;
    }
}

#[derive(Default)]
struct State {
    scrapes: u64,
    previous: Arc<Scrape>,
    minute_start: Arc<Scrape>,
    series_start: Arc<Scrape>,
    recent: VecDeque<Overview>,
    minutes: VecDeque<Overview>,
    series: BTreeMap<SeriesKey, VecDeque<Point>>,
}

/// The compact form of a [`MetricPoint`], with NaN for `None`.
struct Point {
    time_micros: i64,
    value: f64,
    derived: [f32; 5],
}

impl State {
    fn record_series(&mut self, now: &Scrape) {
        let seconds = now.uptime_seconds - self.series_start.uptime_seconds;
        let extends_interval = !Arc::ptr_eq(&self.previous, &self.series_start);
        for (key, reading) in &now.series {
            if self.series.len() >= SERIES_MAX && !self.series.contains_key(key) {
                continue;
            }
            let kind = Metric::find(key.0).map(|metric| metric.kind);
            let growth = now.growth(&self.series_start, key);
            let derived = [
                (kind != Some(MetricKind::Gauge)).then_some(growth.value / seconds),
                (kind == Some(MetricKind::Histogram)).then_some(growth.sum / growth.value),
                growth.quantile(0.5),
                growth.quantile(0.9),
                growth.quantile(0.99),
            ];
            let derived = derived.map(|value| value.unwrap_or(f64::NAN) as f32);
            let points = self.series.entry(key.clone()).or_default();
            if extends_interval {
                points.pop_back();
            }
            push(
                points,
                Point { time_micros: now.time_micros, value: reading.value, derived },
                SERIES_POINTS,
            );
        }
    }
}

fn overview(start: &Scrape, end: &Scrape) -> Overview {
    let seconds = end.uptime_seconds - start.uptime_seconds;
    let is_statement = |labels: &str| matches!(labels, r#"command="query""# | r#"command="stmt_execute""#);
    let statements = end.total_growth(start, "tidewater_server_command_seconds", is_statement);
    let errors = end.total_growth(start, "tidewater_server_errors_total", |_| true);
    let cpu = |scrape: &Scrape| scrape.value("tidewater_process_cpu_microseconds_total");
    let gauge = |name| end.value(name).map(|value| value as u64);
    let memory = |class: &str| {
        let label = format!("class=\"{class}\"");
        let all = end.series.iter().filter(|(key, _)| key.0 == "tidewater_process_memory_bytes");
        all.map(|(key, reading)| if key.1.contains(&label) { reading.value as u64 } else { 0 })
            .reduce(|a, b| a + b)
    };
    Overview {
        time_micros: end.time_micros,
        interval_seconds: seconds,
        statements_per_second: statements.value / seconds,
        errors_per_second: errors.value / seconds,
        latency_p50_seconds: statements.quantile(0.5),
        latency_p99_seconds: statements.quantile(0.99),
        connections: gauge("tidewater_server_connections").unwrap_or(0),
        cpu_cores_used: cpu(end).zip(cpu(start)).map(|(end, start)| (end - start) / 1e6 / seconds),
        cpu_cores: end.value("tidewater_process_cpu_cores"),
        memory_bytes: gauge("tidewater_process_resident_memory_bytes"),
        memory_limit_bytes: gauge("tidewater_process_memory_limit_bytes"),
        disk_used_bytes: gauge("tidewater_process_disk_used_bytes"),
        disk_available_bytes: gauge("tidewater_process_disk_available_bytes"),
        memory_cache_bytes: memory("cache"),
        memory_reserved_bytes: memory("reserved"),
        memory_work_bytes: memory("work"),
        memory_unaccounted_bytes: memory("unaccounted"),
    }
}

fn push<T>(ring: &mut VecDeque<T>, item: T, limit: usize) {
    if ring.len() == limit {
        ring.pop_front();
    }
    ring.push_back(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATENCY: &str = "tidewater_server_command_seconds";

    /// In each interval: 100 queries, half below 1 second and half below 3, and 5 errors.
    fn history_of(intervals: i64) -> History {
        let history = History(Mutex::default());
        for step in 0..=intervals {
            let (half, all, errors) = (step * 50, step * 100, step * 5);
            let text = format!(
                "# TYPE {LATENCY} histogram\n\
                 {LATENCY}_bucket{{command=\"query\",le=\"1\"}} {half}\n\
                 {LATENCY}_bucket{{command=\"query\",le=\"3\"}} {all}\n\
                 {LATENCY}_bucket{{command=\"query\",le=\"+Inf\"}} {all}\n\
                 {LATENCY}_sum{{command=\"query\"}} {all}\n\
                 {LATENCY}_count{{command=\"query\"}} {all}\n\n\
                 tidewater_server_errors_total{{code=\"1062\"}} {errors}\n\
                 tidewater_server_connections 7\nunknown 1\n"
            );
            history.record(Scrape::parse(step * 5_000_000, step as f64 * 5.0, &text));
        }
        history
    }

    #[test]
    fn rates_and_quantiles_cover_one_interval() {
        let history = history_of(4);
        let last = history.overview(0).pop().unwrap();
        assert_eq!((last.statements_per_second, last.errors_per_second, last.connections), (20.0, 1.0, 7));
        assert_eq!((last.latency_p50_seconds, last.latency_p99_seconds), (Some(1.0), Some(2.96)));
        assert_eq!((last.cpu_cores_used, last.disk_used_bytes), (None, None));
        let points = history.metric(LATENCY, 0);
        let points: Vec<_> = points.iter().map(|point| (point.value, point.rate, point.mean)).collect();
        assert_eq!(points, [(300.0, Some(20.0), Some(1.0)), (400.0, Some(20.0), Some(1.0))]);
        assert_eq!(history.metric("tidewater_server_connections", 0)[0].rate, None);
    }

    #[test]
    fn old_intervals_are_merged_or_dropped() {
        let history = history_of(2 * 720);
        let points = history.overview(0);
        assert_eq!(points.len(), 60 + 720);
        assert_eq!((points[0].interval_seconds, points[0].statements_per_second), (60.0, 20.0));
        assert!(points.is_sorted_by_key(|point| point.time_micros));
        assert_eq!(history.metric(LATENCY, 0).len(), SERIES_POINTS);
    }
}
