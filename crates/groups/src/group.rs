//! The state of one group on one node.

use std::collections::VecDeque;
use std::time::Duration;

use arc_swap::ArcSwap;
use metrics::{counter, gauge};
use parking_lot::{Mutex, RwLock};
use tidewater_meter::{Usage, WorkClass};
use tidewater_resource::{Debt, TokenBucket};
use tokio::time::Instant;

use crate::definition::{Burst, GroupDefinition};
use crate::watch::WatchList;

/// A burstable group regains its rank at most this long after it has become idle.
const BURST_DEBT_MAX: Duration = Duration::from_secs(1);
/// The period over which the current rate is averaged.
const RATE_WINDOW: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Group {
    pub name: String,
    pub definition: ArcSwap<GroupDefinition>,
    /// Request units, at this node's share of the rate.
    pub bucket: TokenBucket,
    pub watches: RwLock<WatchList>,
    pub totals: Mutex<Totals>,
    /// Metrics receive increments, because they outlive a group that is dropped and created again.
    published: Mutex<Totals>,
    /// Recent totals of request units.
    samples: Mutex<VecDeque<(Instant, f64)>>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Totals {
    pub statements: u64,
    pub read_units: f64,
    pub write_units: f64,
    pub sql_cpu: Duration,
    pub store_cpu: Duration,
    pub waited: Duration,
    pub rejected: u64,
    pub runaways: u64,
}

pub(crate) fn request_units(usage: &Usage) -> f64 {
    units(usage.read_micro_units() + usage.write_micro_units())
}

fn units(micro_units: u64) -> f64 {
    micro_units as f64 / Usage::MICROS_PER_UNIT as f64
}

impl Group {
    pub(crate) fn new(name: &str) -> Self {
        Self { name: name.to_owned(), ..Self::default() }
    }

    /// Charges additional usage. Returns the class in which the work continues, and the debt that it must wait for.
    pub(crate) fn charge(&self, usage: &Usage) -> (WorkClass, Option<Debt>) {
        {
            let mut totals = self.totals.lock();
            totals.read_units += units(usage.read_micro_units());
            totals.write_units += units(usage.write_micro_units());
            totals.sql_cpu += Duration::from_nanos(usage.sql_cpu_ns);
            totals.store_cpu += Duration::from_nanos(usage.store_cpu_ns);
            totals.waited += Duration::from_nanos(usage.throttled_ns);
        }
        let (definition, mut debt) = (self.definition.load(), self.bucket.charge(request_units(usage)));
        let mut class = WorkClass::new(definition.priority.rank());
        if definition.burst != Burst::Off && debt.take().is_some() {
            self.bucket.cap_debt(BURST_DEBT_MAX);
            class.rank = definition.priority.burst_rank();
        }
        class.is_limited = definition.effective_rate().is_some() || definition.query_limit.is_some();
        (class, debt)
    }

    /// Returns the request units per second of the last few seconds.
    pub(crate) fn current_rate(&self) -> Option<f64> {
        let samples = self.samples.lock();
        let ((start, first), (end, last)) = (*samples.front()?, *samples.back()?);
        (end > start).then(|| (last - first) / (end - start).as_secs_f64())
    }

    /// Samples the totals and publishes them as metrics.
    pub(crate) fn publish(&self) {
        let (totals, now) = (*self.totals.lock(), Instant::now());
        {
            let mut samples = self.samples.lock();
            samples.retain(|(time, _)| now - *time <= RATE_WINDOW);
            samples.push_back((now, totals.read_units + totals.write_units));
        }
        let before = std::mem::replace(&mut *self.published.lock(), totals);
        let name = || self.name.clone();
        for (kind, units, earlier) in [
            ("read", totals.read_units, before.read_units),
            ("write", totals.write_units, before.write_units),
        ] {
            counter!("tidewater_resource_group_request_units_total", "group" => name(), "type" => kind)
                .increment(units as u64 - earlier as u64);
        }
        counter!("tidewater_resource_group_statements_total", "group" => name())
            .increment(totals.statements - before.statements);
        counter!("tidewater_resource_group_rejected_total", "group" => name())
            .increment(totals.rejected - before.rejected);
        counter!("tidewater_resource_group_runaways_total", "group" => name())
            .increment(totals.runaways - before.runaways);
        gauge!("tidewater_resource_group_allowed_rate", "group" => name())
            .set(self.bucket.rate().unwrap_or(0.0));
    }
}
