//! Statistics over a set of executions.

use serde::{Deserialize, Serialize};
use tidewater_planner::PlanFacts;

use crate::{Histogram, Measure, Measures, StatementRecord};

/// Statistics over a set of executions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Totals {
    /// The number of executions.
    pub count: u64,
    /// Sums.
    pub sum: Measures,
    /// Maximums.
    pub max: Measures,
    /// The lowest latency.
    pub latency_nanos_min: u64,
    /// The distribution of latencies.
    pub latencies: Histogram,
    /// Sums of the plans' properties.
    pub plans: PlanCounts,
    /// The earliest start, in microseconds since the Unix epoch.
    pub first_micros: i64,
    /// The latest end.
    pub last_micros: i64,
}

impl Totals {
    /// Returns the mean, or 0 without executions.
    pub fn average(&self, measure: Measure) -> u64 {
        self.sum[measure] / self.count.max(1)
    }

    /// Returns an upper bound for a latency quantile between 0 and 1, in nanoseconds.
    pub fn quantile(&self, fraction: f64) -> u64 {
        let mut remaining = (self.count as f64 * fraction).ceil() as u64;
        let bucket = self.latencies.buckets().find(|(_, _, count)| {
            remaining = remaining.saturating_sub(*count);
            remaining == 0
        });
        bucket.map_or(0, |(_, range, _)| range.end.min(self.max[Measure::Latency]))
    }

    /// Adds another set of executions.
    pub fn merge(&mut self, other: &Self) {
        if other.count > 0 {
            self.extend_bounds(other.latency_nanos_min, other.first_micros, other.last_micros);
            self.count += other.count;
            self.sum.add(&other.sum);
            self.max.raise_to(&other.max);
            self.latencies.merge(&other.latencies);
            self.plans.add(&other.plans);
        }
    }

    /// Adds an execution to everything but `latencies` and `plans`.
    pub(crate) fn record_measures(&mut self, record: &StatementRecord<'_>) {
        self.extend_bounds(record.cost.total_nanos, record.statement.start_micros, record.end_micros());
        self.count += 1;
        Measures::accumulate(record, &mut self.sum, &mut self.max);
    }

    fn extend_bounds(&mut self, latency_nanos: u64, first_micros: i64, last_micros: i64) {
        if self.count == 0 {
            (self.latency_nanos_min, self.first_micros) = (latency_nanos, first_micros);
        }
        self.latency_nanos_min = self.latency_nanos_min.min(latency_nanos);
        self.first_micros = self.first_micros.min(first_micros);
        self.last_micros = self.last_micros.max(last_micros);
    }
}

macro_rules! plan_counts {
    ($($field:ident),*) => {
        /// Properties of executed plans, in MySQL's terms.
        #[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
        #[non_exhaustive]
        pub struct PlanCounts {
            $(#[doc = concat!("See [`PlanFacts::", stringify!($field), "`].")] pub $field: u64,)*
        }

        impl PlanCounts {
            pub(crate) fn of(facts: &PlanFacts) -> Self {
                Self { $($field: facts.$field.into(),)* }
            }

            pub(crate) fn times(&self, executions: u64) -> Self {
                Self { $($field: self.$field * executions,)* }
            }

            fn add(&mut self, other: &Self) {
                $(self.$field += other.$field;)*
            }
        }
    };
}

plan_counts! {
    no_index_used, select_scan, select_range, select_full_join, select_full_range_join, sort_scan, sort_range,
    temporary_tables
}
