//! Counts a node's requests by region, and its timestamps, for the load reports to PD.
//!
//! HOT: a request locks the shard of its thread, which other threads rarely use, and increments one entry. Only the
//! first request to a region allocates.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tidewater_proto::internal::{LoadReport, RegionRequests};

const SHARDS: usize = 32;

/// The requests of one node since its last load report.
#[derive(Default)]
pub struct RequestCounts([Shard; SHARDS]);

/// Aligned so that no two share a cache line.
#[derive(Default)]
#[repr(align(128))]
struct Shard(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    timestamps: u64,
    by_region: BTreeMap<u64, u64>,
}

impl RequestCounts {
    /// Adds the counts to a report and resets them.
    pub fn drain_into(&self, report: &mut LoadReport) {
        let mut sums: BTreeMap<u64, u64> = BTreeMap::new();
        for Shard(shard) in &self.0 {
            let mut counts = shard.lock();
            report.timestamps += std::mem::take(&mut counts.timestamps);
            // Regions in use keep their entries.
            counts.by_region.retain(|_, requests| *requests > 0);
            for (region_id, requests) in &mut counts.by_region {
                *sums.entry(*region_id).or_default() += std::mem::take(requests);
            }
        }
        report
            .sent
            .extend(sums.into_iter().map(|(region_id, requests)| RegionRequests { region_id, requests }));
        report.sent.sort_by_key(|sent| Reverse(sent.requests));
        report.sent.truncate(LoadReport::REGIONS_MAX);
    }

    pub(crate) fn note_request(&self, region_id: u64) {
        *self.shard().by_region.entry(region_id).or_default() += 1;
    }

    pub(crate) fn note_timestamp(&self) {
        self.shard().timestamps += 1;
    }

    fn shard(&self) -> MutexGuard<'_, Counts> {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local!(static INDEX: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS);
        self.0[INDEX.with(|index| *index)].0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_reported_once_and_the_busiest_regions_first() {
        let counts = RequestCounts::default();
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| {
                    (1..=2_000).chain([1_500; 9]).for_each(|region_id| counts.note_request(region_id));
                    counts.note_timestamp();
                });
            }
        });
        let mut report = LoadReport::default();
        counts.drain_into(&mut report);
        assert_eq!((report.timestamps, report.sent.len()), (4, LoadReport::REGIONS_MAX));
        assert_eq!(report.sent[0], RegionRequests { region_id: 1_500, requests: 40 });

        let mut next = LoadReport::default();
        counts.drain_into(&mut next);
        assert_eq!(next, LoadReport::default());
        assert!(counts.0.iter().all(|shard| shard.0.lock().by_region.is_empty()));
    }
}
