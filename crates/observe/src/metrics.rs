//! Prometheus metrics of statements.

use std::sync::OnceLock;

use metrics::{Histogram, counter, histogram};

use crate::{Measure, Measures, StatementKind};

/// Keeps the handles, because looking one up costs more than recording a value.
#[derive(Default)]
pub(crate) struct Durations([OnceLock<Histogram>; 6]);

impl Durations {
    pub fn record(&self, kind: StatementKind, nanos: u64) {
        let (slot, label) = match kind.simple_form() {
            StatementKind::Select => (0, "select"),
            StatementKind::Insert | StatementKind::Replace | StatementKind::Load => (1, "insert"),
            StatementKind::Update => (2, "update"),
            StatementKind::Delete => (3, "delete"),
            StatementKind::Commit => (4, "commit"),
            _ => (5, "other"),
        };
        let handle =
            self.0[slot].get_or_init(|| histogram!("tidewater_statement_duration_seconds", "type" => label));
        handle.record(nanos as f64 / 1e9);
    }
}

/// Adds the sums of recent statements to the counters.
pub(crate) fn report(sums: &Measures) {
    for (component, measure) in [("sql", Measure::SqlCpu), ("store", Measure::StoreCpu)] {
        counter!("tidewater_statement_cpu_microseconds_total", "component" => component)
            .increment(sums[measure] / 1000);
    }
    for (kind, measure) in [
        ("sent", Measure::RowsSent),
        ("affected", Measure::RowsAffected),
        ("examined", Measure::RowsExamined),
    ] {
        counter!("tidewater_statement_rows_total", "kind" => kind).increment(sums[measure]);
    }
    for (phase, nanos) in sums.phases() {
        counter!("tidewater_statement_phase_microseconds_total", "phase" => phase).increment(nanos / 1000);
    }
}
