//! Keeps range reads within the memory budget.
//!
//! Pages get smaller as memory runs short. When new work has to wait, range reads from other processes are rejected
//! as busy, and their clients retry. Reads of single keys, locks, commits and Raft messages are never rejected.

use std::sync::{Arc, LazyLock};

use tidewater_executor::internal::Pool;
use tidewater_executor::{MemoryReservation, MemoryTracker};
use tidewater_proto::errorpb;
use tidewater_resource::internal::memory::{Budget, Pressure, budget};

use super::CoprocessorConfig;

const NAME: &str = "coprocessor";
const PAGE_BYTES_MIN: u64 = 256 << 10;
/// A page is held as columns, as a response, and by the reader while it asks for the next one.
const COPIES_PER_PAGE: u64 = 4;
const QUOTA_BYTES_MIN: u64 = 64 << 20;

/// The memory of the requests that are running.
pub(crate) struct Load(Arc<Pool>);

impl Load {
    /// That of all stores in this process.
    pub(crate) fn of_process() -> &'static Self {
        static LOAD: LazyLock<Load> = LazyLock::new(|| Load::new(budget()));
        &LOAD
    }

    fn new(budget: &'static Budget) -> Self {
        Self(Pool::new(NAME, u64::MAX, budget))
    }

    /// The error for a read that has to come again. A store that runs nothing admits it, so reads always progress.
    pub(crate) fn rejection(&self) -> Option<errorpb::Error> {
        if self.0.budget().pressure() < Pressure::Queue || self.0.tracker().consumed() == 0 {
            return None;
        }
        metrics::counter!("tidewater_kv_busy_reads_total").increment(1);
        let reason = "the store is short of memory".to_owned();
        Some(errorpb::Error {
            message: reason.clone(),
            server_is_busy: Some(errorpb::ServerIsBusy { reason, ..Default::default() }),
            ..Default::default()
        })
    }

    /// Lowers the bounds of a request to what the budget allows, and returns the tracker of its operators.
    pub(super) fn admit(&self, config: &mut CoprocessorConfig) -> MemoryTracker {
        let page_bytes = (self.0.tracker().room() / COPIES_PER_PAGE).max(PAGE_BYTES_MIN);
        config.page_bytes_max = page_bytes.min(config.page_bytes_max as u64) as usize;
        let quota = self.0.budget().share(4, QUOTA_BYTES_MIN, config.memory_quota);
        self.0.tracker().child_with_quota(NAME, quota)
    }

    /// For the rows of a page, which do not count toward the quota of the operators.
    pub(super) fn page(&self) -> MemoryReservation {
        self.0.tracker().reservation()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_shrink_and_reads_are_rejected_only_while_others_run() {
        static BUDGET: Budget = Budget::new();
        let load = Load::new(&BUDGET);
        let page_bytes = || {
            let mut config = CoprocessorConfig::default();
            load.admit(&mut config);
            config.page_bytes_max
        };
        assert_eq!(page_bytes(), CoprocessorConfig::default().page_bytes_max);
        BUDGET.set_limit(256 << 20);
        BUDGET.observe(BUDGET.threshold(Pressure::Queue));
        assert_eq!(page_bytes(), PAGE_BYTES_MIN as usize);
        assert!(load.rejection().is_none());
        let mut page = load.page();
        page.grow(1 << 20).unwrap();
        assert!(load.rejection().is_some_and(|error| error.server_is_busy.is_some()));
        BUDGET.observe(BUDGET.threshold(Pressure::Spill));
        assert!(load.rejection().is_none());
        BUDGET.observe(BUDGET.threshold(Pressure::Cancel));
        assert_eq!(page.grow(20 << 20).unwrap_err().code(), Some(8175));
    }
}
