//! CPU time by statement over time.
//!
//! A statement's CPU time is spread evenly over its duration. Each bucket keeps its most expensive statements and one
//! sum for all others, so its total is exact.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use tidewater_meter::CpuByStore;
use tidewater_parser::Normalized;
use tidewater_types::SqlMode;

use crate::text;

const FINE_MICROS: i64 = 10_000_000;
const FINE_RETENTION_MICROS: i64 = 3_600_000_000;
const COARSE_MICROS: i64 = 300_000_000;
const RETENTION_MICROS: i64 = 24 * FINE_RETENTION_MICROS;
const STATEMENTS_PER_BUCKET: usize = 20;
/// Statements that can compete for a place while a bucket is current.
const CANDIDATES_MAX: usize = 512;
const LABEL_BYTES_MAX: usize = 160;

/// The CPU time of one statement in one interval.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct TopStatement {
    /// The start of the interval, in microseconds since the Unix epoch.
    pub begin_micros: i64,
    /// Its length.
    pub interval_micros: i64,
    /// `None` stands for all other statements.
    pub statement: Option<Arc<Normalized>>,
    /// What it used.
    pub usage: CpuUsage,
}

/// CPU time and the executions that ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CpuUsage {
    /// Executions that ended in the interval.
    pub count: u64,
    /// CPU time on the SQL node.
    pub sql_nanos: u64,
    /// CPU time on stores.
    pub store_nanos: u64,
    /// The part of `store_nanos` whose store is known.
    pub stores: CpuByStore,
}

impl CpuUsage {
    /// The time of a store in this process, and of stores that did not fit in `stores`.
    pub fn unlisted_store_nanos(&self) -> u64 {
        self.store_nanos.saturating_sub(self.stores.total_nanos())
    }

    /// Removes a share of each time. The store time is summed from its parts, so that rounding keeps them consistent.
    fn split_off(&mut self, share: impl Fn(u64) -> u64) -> Self {
        let (sql_nanos, unlisted_nanos) = (share(self.sql_nanos), share(self.unlisted_store_nanos()));
        let stores = self.stores.split_off(share);
        let store_nanos = unlisted_nanos + stores.total_nanos();
        self.sql_nanos -= sql_nanos;
        self.store_nanos = self.store_nanos.saturating_sub(store_nanos);
        Self { count: 0, sql_nanos, store_nanos, stores }
    }

    fn add(&mut self, other: &Self) {
        self.stores.merge(&other.stores);
        self.count += other.count;
        self.sql_nanos += other.sql_nanos;
        self.store_nanos += other.store_nanos;
    }
}

/// A statement that has not finished yet.
#[derive(Debug, Clone)]
pub struct RunningStatement {
    fingerprint: u64,
    label: Normalized,
    start_micros: i64,
    usage: CpuUsage,
}

impl RunningStatement {
    /// Describes a statement by its text, its start and its CPU time so far.
    pub fn new(sql: &str, sql_mode: SqlMode, start_micros: i64, sql_nanos: u64, store_nanos: u64) -> Self {
        Self {
            fingerprint: tidewater_parser::fingerprint(sql, sql_mode),
            label: text::digest(sql, sql_mode),
            start_micros,
            usage: CpuUsage { count: 0, sql_nanos, store_nanos, ..CpuUsage::default() },
        }
    }

    /// Names the stores that its store time was spent on.
    #[must_use]
    pub fn on_stores(mut self, stores: CpuByStore) -> Self {
        self.usage.stores = stores;
        self
    }
}

/// A statement's fingerprint, digest and normalized text.
pub(crate) type Identity<'a> = (u64, &'a str, &'a str);

#[derive(Clone, Default)]
pub(crate) struct TopSql {
    /// By their start.
    buckets: BTreeMap<i64, Bucket>,
    /// Buckets that start before this time are coarse.
    fine_from_micros: i64,
}

#[derive(Clone, Default)]
struct Bucket {
    statements: Vec<(u64, Arc<Normalized>, CpuUsage)>,
    others: CpuUsage,
}

impl TopSql {
    pub fn add(&mut self, statement: Option<Identity<'_>>, during: RangeInclusive<i64>, mut rest: CpuUsage) {
        let end = *during.end();
        let mut time = (*during.start()).clamp(end - RETENTION_MICROS, end);
        while time <= end {
            let length = self.bucket_micros(time);
            let begin = time - time.rem_euclid(length);
            let next = begin + length;
            let part = if next <= end {
                rest.split_off(|nanos| {
                    (u128::from(nanos) * (next - time) as u128 / (end - time) as u128) as u64
                })
            } else {
                std::mem::take(&mut rest)
            };
            let bucket = self.buckets.entry(begin).or_default();
            bucket.add(statement, part);
            if next <= end - FINE_MICROS {
                bucket.trim(STATEMENTS_PER_BUCKET);
            }
            time = next;
        }
    }

    pub fn add_running(&mut self, running: &RunningStatement, now_micros: i64) {
        let identity = (running.fingerprint, &*running.label.digest, &*running.label.text);
        self.add(Some(identity), running.start_micros..=now_micros, running.usage.clone());
    }

    /// Trims, merges and drops buckets as they age.
    pub fn age(&mut self, now_micros: i64) {
        let fine_from = (now_micros - FINE_RETENTION_MICROS) / COARSE_MICROS * COARSE_MICROS;
        if fine_from > self.fine_from_micros {
            let mut aged = self.buckets.split_off(&self.fine_from_micros);
            self.buckets.append(&mut aged.split_off(&fine_from));
            for (begin, fine) in aged {
                let coarse = self.buckets.entry(begin - begin.rem_euclid(COARSE_MICROS)).or_default();
                coarse.others.add(&fine.others);
                for (fingerprint, label, usage) in fine.statements {
                    coarse.add(Some((fingerprint, &label.digest, &label.text)), usage);
                }
            }
        }
        self.fine_from_micros = fine_from;
        // Buckets lie in the future after the clock was set back.
        self.buckets
            .retain(|begin, _| (now_micros - RETENTION_MICROS..now_micros + COARSE_MICROS).contains(begin));
        for (_, bucket) in self.buckets.range_mut(..=now_micros - FINE_MICROS) {
            bucket.trim(STATEMENTS_PER_BUCKET);
        }
    }

    /// `describe` returns the untruncated text of a statement, if it is still known.
    pub fn into_rows(
        mut self,
        begins: &RangeInclusive<i64>,
        describe: impl Fn(u64) -> Option<Normalized>,
    ) -> Vec<TopStatement> {
        let mut labels = BTreeMap::new();
        let mut rows = Vec::new();
        self.buckets.retain(|begin, _| begins.contains(begin));
        for (begin_micros, mut bucket) in std::mem::take(&mut self.buckets) {
            let interval_micros = self.bucket_micros(begin_micros);
            let row = |statement, usage| TopStatement { begin_micros, interval_micros, statement, usage };
            bucket.trim(STATEMENTS_PER_BUCKET);
            for (fingerprint, label, usage) in bucket.statements {
                let label = labels
                    .entry(fingerprint)
                    .or_insert_with(|| describe(fingerprint).map_or(label, Arc::new));
                rows.push(row(Some(Arc::clone(label)), usage));
            }
            rows.extend((bucket.others != CpuUsage::default()).then(|| row(None, bucket.others)));
        }
        rows
    }

    fn bucket_micros(&self, time: i64) -> i64 {
        if time < self.fine_from_micros { COARSE_MICROS } else { FINE_MICROS }
    }
}

impl Bucket {
    fn add(&mut self, statement: Option<Identity<'_>>, usage: CpuUsage) {
        let Some((fingerprint, digest, text)) = statement else { return self.others.add(&usage) };
        match self.statements.binary_search_by_key(&fingerprint, |entry| entry.0) {
            Ok(index) => self.statements[index].2.add(&usage),
            Err(index) => {
                let label = Normalized {
                    digest: digest.to_owned(),
                    text: text::prefix(text, LABEL_BYTES_MAX).to_owned(),
                };
                self.statements.insert(index, (fingerprint, Arc::new(label), usage));
            }
        }
        if self.statements.len() >= CANDIDATES_MAX {
            self.trim(CANDIDATES_MAX / 2);
        }
    }

    fn trim(&mut self, count: usize) {
        if self.statements.len() > count {
            self.statements.select_nth_unstable_by_key(count, |(.., usage)| {
                Reverse(usage.sql_nanos + usage.store_nanos)
            });
            self.statements.drain(count..).for_each(|(.., usage)| self.others.add(&usage));
            self.statements.sort_unstable_by_key(|entry| entry.0);
            self.statements.shrink_to_fit();
        }
    }
}
