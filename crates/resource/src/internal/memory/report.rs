//! Where the memory of a process is.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use super::governor::Resident;
use super::{Budget, Class};

/// The memory of one process.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Report {
    /// A random number that distinguishes processes.
    pub process: u64,
    /// The limit of the process.
    pub limit: Option<u64>,
    /// The level of pressure, in lower case.
    pub pressure: String,
    /// The consumers by class and name, followed by the resident memory that none of them accounts for.
    pub consumers: Vec<Usage>,
}

/// The memory of all consumers with one name.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Usage {
    /// The registered name.
    pub name: String,
    /// `reserved`, `cache`, `work` or `unaccounted`.
    pub class: String,
    /// The bytes held.
    pub bytes: u64,
    /// The current upper bound, which pressure lowers for caches.
    pub capacity: Option<u64>,
}

impl Budget {
    /// Measures the consumers and the process. Without a limit the process is not measured.
    pub fn report(&self) -> Report {
        self.report_with(self.limit().and_then(|_| Resident::open()?.bytes()))
    }

    pub(super) fn report_with(&self, resident: Option<u64>) -> Report {
        static PROCESS: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(std::process::id()));
        let mut totals = BTreeMap::<(Class, &str), (u64, Option<u64>)>::new();
        for (entry, consumer) in self.live() {
            let (bytes, capacity) = totals.entry((entry.class, entry.name)).or_insert((0, Some(0)));
            let restriction = entry.restriction.load(super::Relaxed);
            *bytes += consumer.bytes();
            *capacity =
                capacity.zip(consumer.capacity()).map(|(sum, own)| sum.saturating_add(own.min(restriction)));
        }
        let usage = |((class, name), (bytes, capacity)): ((Class, &str), _)| Usage {
            name: name.to_owned(),
            class: format!("{class:?}").to_lowercase(),
            bytes,
            capacity,
        };
        let mut consumers: Vec<_> = totals.into_iter().map(usage).collect();
        if let Some(resident) = resident {
            let bytes = resident.saturating_sub(consumers.iter().map(|usage| usage.bytes).sum());
            consumers.push(Usage {
                name: "other".into(),
                class: "unaccounted".into(),
                bytes,
                capacity: None,
            });
        }
        let pressure = format!("{:?}", self.pressure()).to_lowercase();
        Report { process: *PROCESS, limit: self.limit(), pressure, consumers }
    }
}

/// The series that were published, so that those of dropped consumers return to zero.
#[derive(Default)]
pub(super) struct Gauges(BTreeMap<(String, String), u64>);

impl Gauges {
    pub(super) fn publish(&mut self, budget: &Budget) {
        self.0.values_mut().for_each(|bytes| *bytes = 0);
        let consumers = budget.report_with(Some(budget.used())).consumers;
        self.0.extend(consumers.into_iter().map(|usage| ((usage.class, usage.name), usage.bytes)));
        for ((class, name), bytes) in &self.0 {
            metrics::gauge!("tidewater_process_memory_bytes", "class" => class.clone(), "consumer" => name.clone())
                .set(*bytes as f64);
        }
        metrics::gauge!("tidewater_process_memory_pressure").set(budget.pressure() as u8);
    }
}
