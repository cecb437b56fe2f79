//! The node-wide statistics into which the threads' buffers are merged.

use std::collections::BTreeMap;

use tidewater_sysvars::GlobalRecording;
use tidewater_types::SqlError;

use crate::buffer::Buffer;
use crate::history::History;
use crate::summary::{Period, Summaries};
use crate::table_usage::Tables;
use crate::top_sql::TopSql;
use crate::{CpuUsage, Measure, Measures, StatementKind, Totals};

const CLIENT_ROWS_MAX: usize = 1024;
/// SIGNAL can raise any error number.
const ERROR_CODES_MAX: usize = 512;
/// A sample is replaced by the next execution after this time, as in MySQL.
const SAMPLE_AGE_MICROS_MAX: i64 = 60_000_000;

/// A user name with a client host, and a type of statement. `None` stands for the clients that did not fit.
pub type ClientKey = (Option<(String, String)>, StatementKind);

/// The statements that failed with one error number.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ErrorTotals {
    /// The SQLSTATE of the first.
    pub sqlstate: [u8; 5],
    /// Their number.
    pub count: u64,
    /// The first failure, in microseconds since the Unix epoch.
    pub first_micros: i64,
    /// The latest failure.
    pub last_micros: i64,
}

#[derive(Default)]
pub(crate) struct Aggregates {
    pub summaries: Summaries,
    pub top_sql: TopSql,
    pub tables: Tables,
    pub clients: BTreeMap<ClientKey, Totals>,
    pub errors: BTreeMap<u16, ErrorTotals>,
    /// Sums that have not been added to the Prometheus counters yet.
    pub unreported: Measures,
    /// The settings under which the buffered statements ran.
    pub settings: GlobalRecording,
    pub window_begin_micros: i64,
    /// Samples from before this time are replaced.
    pub reset_micros: i64,
    /// When the current window was last passed to the history.
    pub saved_micros: i64,
    /// Whether it has changed since.
    pub is_dirty: bool,
}

impl Aggregates {
    pub fn add(&mut self, buffer: Buffer) {
        self.tables.add(buffer.tables);
        for (key, executions) in buffer.statements {
            let (mut client, totals, stores) = executions.into_totals();
            self.unreported.add(&totals.sum);
            if self.settings.summaries && key.summary.statement != 0 {
                self.summaries.add(&key.summary, &totals);
                self.is_dirty = true;
            }
            if self.settings.top_sql {
                let sample = self.summaries.sample(&key.summary);
                let statement =
                    sample.map(|sample| (key.summary.statement, &*sample.digest, &*sample.digest_text));
                let (sql_nanos, store_nanos) = (totals.sum[Measure::SqlCpu], totals.sum[Measure::StoreCpu]);
                let usage = CpuUsage { count: totals.count, sql_nanos, store_nanos, stores };
                self.top_sql.add(statement, totals.first_micros..=totals.last_micros, usage);
            }
            if self.clients.len() >= CLIENT_ROWS_MAX && !self.clients.contains_key(&client) {
                client.0 = None;
            }
            self.clients.entry(client).or_default().merge(&totals);
        }
    }

    /// Returns the number under which the error was counted: its own, or 0 if there are too many.
    pub fn add_error(&mut self, error: &SqlError, micros: i64) -> u16 {
        let fits = self.errors.len() < ERROR_CODES_MAX || self.errors.contains_key(&error.code);
        let code = if fits { error.code } else { 0 };
        let first =
            ErrorTotals { sqlstate: error.sqlstate, count: 0, first_micros: micros, last_micros: micros };
        let totals = self.errors.entry(code).or_insert(first);
        (totals.count, totals.last_micros) = (totals.count + 1, micros);
        code
    }

    /// Returns the time before which samples are outdated.
    pub fn samples_expire_micros(&self, now_micros: i64) -> i64 {
        (now_micros - SAMPLE_AGE_MICROS_MAX).max(self.reset_micros)
    }

    /// Windows end at multiples of their length, so that those of different nodes coincide.
    pub fn window_end_micros(&self) -> i64 {
        let length = window_micros(&self.settings);
        (self.window_begin_micros / length + 1) * length
    }

    pub fn end_window_if_due(&mut self, history: &History, now_micros: i64) {
        if now_micros >= self.window_end_micros() {
            let end_micros = now_micros - now_micros % window_micros(&self.settings);
            self.save_window(history, end_micros);
            self.summaries.reset(Period::Window);
            self.window_begin_micros = end_micros;
        }
    }

    pub fn save_window(&mut self, history: &History, end_micros: i64) {
        let window = self.summaries.snapshot(Period::Window, self.window_begin_micros, end_micros);
        if !window.statements.is_empty() || window.evicted.count > 0 {
            history.insert(window);
        }
        (self.saved_micros, self.is_dirty) = (end_micros, false);
    }
}

pub(crate) fn window_micros(settings: &GlobalRecording) -> i64 {
    i64::from(settings.window_secs.max(1)) * 1_000_000
}
