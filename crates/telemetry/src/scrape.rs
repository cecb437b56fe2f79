//! The values of all metrics at one moment.
//!
//! They are read from the exporter's text, its only interface that includes histogram buckets. The history therefore
//! shows exactly what Prometheus would.

use std::collections::BTreeMap;

use crate::{Metric, MetricKind};

/// A metric name and its labels as the exporter prints them.
pub(crate) type SeriesKey = (&'static str, String);

#[derive(Debug, Default)]
pub(crate) struct Scrape {
    pub time_micros: i64,
    /// Monotonic time, so that rates survive clock adjustments.
    pub uptime_seconds: f64,
    pub series: BTreeMap<SeriesKey, Reading>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Reading {
    /// The value of a counter or gauge, or the number of observations of a histogram.
    pub value: f64,
    pub sum: f64,
    /// Upper bounds and cumulative counts.
    buckets: Vec<(f64, f64)>,
}

impl Scrape {
    pub fn parse(time_micros: i64, uptime_seconds: f64, text: &str) -> Self {
        let mut scrape = Self { time_micros, uptime_seconds, series: BTreeMap::new() };
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            scrape.add_line(line);
        }
        scrape
    }

    fn add_line(&mut self, line: &str) -> Option<()> {
        let (series, value) = line.rsplit_once(' ')?;
        // NaN marks a gauge that has been withdrawn.
        let value = value.parse().ok().filter(|value: &f64| !value.is_nan())?;
        let (name, labels) =
            series.strip_suffix('}').and_then(|rest| rest.split_once('{')).unwrap_or((series, ""));
        let (metric, part) = match Metric::find(name) {
            // A quantile of a histogram that the exporter prints as a summary.
            Some(metric) if metric.kind == MetricKind::Histogram => return None,
            Some(metric) => (metric, "count"),
            None => name.rsplit_once('_').and_then(|(name, part)| Some((Metric::find(name)?, part)))?,
        };
        let (labels, bound) = if part == "bucket" { labels.rsplit_once("le=\"")? } else { (labels, "") };
        let reading = self.series.entry((metric.name, labels.trim_end_matches(',').to_owned())).or_default();
        match part {
            "bucket" => reading.buckets.push((bound.trim_end_matches('"').parse().ok()?, value)),
            "sum" => reading.sum = value,
            "count" => reading.value = value,
            _ => {}
        }
        Some(())
    }

    /// The value of a metric without labels.
    pub fn value(&self, name: &'static str) -> Option<f64> {
        self.series.get(&(name, String::new())).map(|reading| reading.value)
    }

    /// The growth of one series since an earlier scrape.
    pub fn growth(&self, earlier: &Self, key: &SeriesKey) -> Reading {
        let mut growth = self.series.get(key).cloned().unwrap_or_default();
        if let Some(before) = earlier.series.get(key) {
            growth.add(before, -1.0);
        }
        growth
    }

    /// The combined growth of the series whose labels are selected.
    pub fn total_growth(&self, earlier: &Self, name: &str, selects: impl Fn(&str) -> bool) -> Reading {
        let mut total = Reading::default();
        for key in self.series.keys().filter(|key| key.0 == name && selects(&key.1)) {
            total.add(&self.growth(earlier, key), 1.0);
        }
        total
    }
}

impl Reading {
    fn add(&mut self, other: &Self, factor: f64) {
        self.value += other.value * factor;
        self.sum += other.sum * factor;
        self.buckets.resize(other.buckets.len(), (0.0, 0.0));
        for (own, (bound, count)) in self.buckets.iter_mut().zip(&other.buckets) {
            *own = (*bound, own.1 + count * factor);
        }
    }

    /// Interpolates within a bucket, like PromQL's `histogram_quantile`.
    pub fn quantile(&self, fraction: f64) -> Option<f64> {
        let rank = Some(self.value * fraction).filter(|rank| *rank > 0.0)?;
        let index = self.buckets.iter().position(|(_, count)| *count >= rank)?;
        let (lower, below) = index.checked_sub(1).map_or((0.0, 0.0), |previous| self.buckets[previous]);
        let (upper, count) = self.buckets[index];
        Some(if upper.is_finite() {
            lower + (upper - lower) * (rank - below) / (count - below)
        } else {
            lower
        })
    }
}
