//! Totals by statement, plan, database and user: for the current time window, and since the start.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Measure, Totals};

const MEMORY_BYTES_MAX: usize = 10 << 20;

/// The statements of one time window.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Window {
    /// The start, in microseconds since the Unix epoch.
    pub begin_micros: i64,
    /// The end; for the current window, the scheduled end.
    pub end_micros: i64,
    /// Several of these can have the same digests, for example one for each user.
    pub statements: Vec<Summary>,
    /// The executions of evicted statements.
    pub evicted: Totals,
    /// The number of evictions.
    pub evictions: u64,
}

/// The executions of one statement with one plan by one user.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Summary {
    /// A recent execution.
    pub sample: Arc<Sample>,
    /// All executions.
    pub totals: Totals,
}

/// One execution, with passwords masked. A text that does not apply is empty.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sample {
    /// For example `Select` or `CreateTable`.
    pub statement_type: String,
    /// The default database.
    pub database: String,
    /// The user name.
    pub user: String,
    /// The hash of the normalized statement.
    pub digest: String,
    /// The normalized statement.
    pub digest_text: String,
    /// The statement with its parameter values.
    pub text: String,
    /// The hash of the statement and the shape of its plan.
    pub plan_digest: String,
    /// See [`tidewater_planner::plan_text`].
    pub plan: String,
    /// Hints that reproduce the plan.
    pub plan_hints: String,
    /// `database.table,...`.
    pub tables: String,
    /// `table:index,...`.
    pub indexes: String,
    /// It was a prepared statement.
    pub is_prepared: bool,
    /// When it ended, in microseconds since the Unix epoch.
    pub end_micros: i64,
    /// How long it took.
    pub latency_nanos: u64,
}

/// The user is part of the key so that no account without PROCESS sees another user's literals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct SummaryKey {
    pub statement: u64,
    pub plan: u64,
    pub database_and_user: u64,
}

/// Selects one of the two sets of totals.
#[derive(Clone, Copy)]
pub(crate) enum Period {
    Window,
    /// Since the start or the last TRUNCATE.
    Cumulative,
}

#[derive(Default)]
pub(crate) struct Summaries {
    entries: BTreeMap<SummaryKey, Box<Entry>>,
    bytes: usize,
    /// Indexed by [`Period`], like the next.
    evicted: [Totals; 2],
    evictions: [u64; 2],
}

struct Entry {
    sample: Arc<Sample>,
    totals: [Totals; 2],
}

impl Entry {
    fn bytes(&self) -> usize {
        /// Digests, names, the map's node and the allocator's rounding.
        const OVERHEAD: usize = 512;
        let Sample { digest_text, text, plan, plan_hints, tables, indexes, .. } = &*self.sample;
        let texts: usize =
            [digest_text, text, plan, plan_hints, tables, indexes].map(String::capacity).iter().sum();
        let histograms: usize = self.totals.iter().map(|totals| totals.latencies.heap_bytes()).sum();
        size_of::<Self>() + size_of::<Sample>() + OVERHEAD + texts + histograms
    }
}

impl Summaries {
    pub fn sample(&self, key: &SummaryKey) -> Option<&Sample> {
        self.entries.get(key).map(|entry| &*entry.sample)
    }

    /// Returns a sample of the statement with any plan and user.
    pub fn any_sample(&self, statement: u64) -> Option<&Sample> {
        let (key, entry) =
            self.entries.range(SummaryKey { statement, plan: 0, database_and_user: 0 }..).next()?;
        (key.statement == statement).then_some(&*entry.sample)
    }

    pub fn set_sample(&mut self, key: SummaryKey, sample: Sample) {
        let old = self.entries.remove(&key).inspect(|old| self.bytes -= old.bytes());
        let entry = Box::new(Entry {
            sample: Arc::new(sample),
            totals: old.map(|old| old.totals).unwrap_or_default(),
        });
        self.bytes += entry.bytes();
        self.entries.insert(key, entry);
    }

    pub fn add(&mut self, key: &SummaryKey, executions: &Totals) {
        let Some(entry) = self.entries.get_mut(key) else {
            return self.evicted.iter_mut().for_each(|totals| totals.merge(executions));
        };
        self.bytes -= entry.bytes();
        entry.totals.iter_mut().for_each(|totals| totals.merge(executions));
        self.bytes += entry.bytes();
    }

    pub fn exceeds(&self, count_max: usize) -> bool {
        self.entries.len() > count_max || self.bytes > MEMORY_BYTES_MAX
    }

    /// Evicts the least recently used statements, an eighth at a time to amortize the sorting. Those that took the
    /// most time in this window go last, so that a flood of distinct statements cannot hide them.
    pub fn shrink(&mut self, count_max: usize) {
        if !self.exceeds(count_max) {
            return;
        }
        let rank = |key: &SummaryKey, entry: &Entry| {
            let window = &entry.totals[Period::Window as usize];
            (window.sum[Measure::Latency], window.last_micros.max(entry.sample.end_micros), *key)
        };
        let mut ranked: Vec<_> = self.entries.iter().map(|(key, entry)| rank(key, entry)).collect();
        ranked.sort_unstable_by_key(|(latency, ..)| Reverse(*latency));
        ranked[self.entries.len() / 8..].sort_unstable_by_key(|(_, last_used, _)| Reverse(*last_used));
        let before = self.entries.len();
        while (self.entries.len() > count_max - count_max / 8 || self.bytes > MEMORY_BYTES_MAX / 8 * 7)
            && let Some(entry) = ranked.pop().and_then(|(.., key)| self.entries.remove(&key))
        {
            self.bytes -= entry.bytes();
            for (period, totals) in entry.totals.iter().enumerate() {
                self.evicted[period].merge(totals);
                self.evictions[period] += u64::from(totals.count > 0);
            }
        }
        metrics::counter!("tidewater_statement_evicted_summaries_total")
            .increment((before - self.entries.len()) as u64);
    }

    pub fn snapshot(&self, period: Period, begin_micros: i64, end_micros: i64) -> Window {
        let period = period as usize;
        let statements = self
            .entries
            .values()
            .filter(|entry| entry.totals[period].count > 0)
            .map(|entry| Summary { sample: Arc::clone(&entry.sample), totals: entry.totals[period].clone() })
            .collect();
        let (evicted, evictions) = (self.evicted[period].clone(), self.evictions[period]);
        Window { begin_micros, end_micros, statements, evicted, evictions }
    }

    pub fn reset(&mut self, period: Period) {
        let period = period as usize;
        for entry in self.entries.values_mut() {
            self.bytes -= std::mem::take(&mut entry.totals[period]).latencies.heap_bytes();
        }
        (self.evicted[period], self.evictions[period]) = Default::default();
    }
}
