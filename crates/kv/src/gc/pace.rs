//! Keeps background collection from competing with clients: which regions a round searches, and how fast.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_codec::TimeStamp;

use super::search::Counts;

/// The pause after the first batch of a round, as a multiple of the time that the batch took.
const PAUSE_FACTOR: f64 = 9.0;
/// Bounds the pauses of a round whose safe point is far from the previous one, such as the first.
const PERIOD_MAX: Duration = Duration::from_secs(600);
/// The part of the time between two safe points that a round may spend in pauses.
const PAUSED_SHARE: f64 = 0.7;

/// A region of this many versions is searched after any change.
const VERSIONS_ALWAYS_SEARCHED: u64 = 20_000;
/// Passing this many versions costs about as much as writing one.
const VERSIONS_PER_CHANGE: u64 = 100;
/// With this allowance, a region of a million versions waits less than six hours for the search after one change.
const VERSIONS_PER_SECOND: u64 = 50;

/// Records that a store has served a request.
#[derive(Clone, Default)]
pub(crate) struct Activity(Arc<AtomicBool>);

impl Activity {
    pub(crate) fn note(&self) {
        // A store on every request would move the cache line between processors.
        if !self.0.load(Ordering::Relaxed) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    /// Returns whether there was a request since the last call.
    pub(super) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

/// The pauses of one round. They shrink with what is left of their total, so a round with much work speeds up instead
/// of falling behind the safe point.
pub(super) struct Pauses {
    total: Duration,
    left: Duration,
}

impl Pauses {
    pub(super) fn between(previous: TimeStamp, safe_point: TimeStamp) -> Self {
        let total = elapsed(previous, safe_point).min(PERIOD_MAX).mul_f64(PAUSED_SHARE);
        Self { total, left: total }
    }

    /// Returns the pause after a batch that took this long.
    pub(super) fn after(&mut self, work: Duration) -> Duration {
        if self.left.is_zero() {
            return Duration::ZERO;
        }
        let pause = work.mul_f64(PAUSE_FACTOR * self.left.div_duration_f64(self.total)).min(self.left);
        self.left -= pause;
        pause
    }
}

/// The result of the last complete search of a region.
#[derive(Clone, Copy)]
pub(super) struct Pass {
    pub(super) safe_point: TimeStamp,
    pub(super) counts: Counts,
    /// The number of records that had been written to the region when the search began.
    pub(super) records_before: u64,
}

impl Pass {
    /// The number of versions that may be garbage or hide it, given the number of records written by now.
    pub(super) fn changes(&self, records: u64) -> u64 {
        self.counts.undecided.saturating_add(records.saturating_sub(self.records_before))
    }

    /// Whether the changes justify another search, which reads the whole region however few they are.
    pub(super) fn is_outdated(&self, records: u64, safe_point: TimeStamp) -> bool {
        let (changes, waited) = (self.changes(records), elapsed(self.safe_point, safe_point));
        let allowance = (VERSIONS_ALWAYS_SEARCHED + VERSIONS_PER_SECOND * waited.as_secs())
            .saturating_add(changes.saturating_mul(VERSIONS_PER_CHANGE));
        safe_point > self.safe_point && changes > 0 && self.counts.versions - self.counts.garbage <= allowance
    }
}

fn elapsed(earlier: TimeStamp, later: TimeStamp) -> Duration {
    Duration::from_millis(later.physical_ms().saturating_sub(earlier.physical_ms()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(minute: u64) -> TimeStamp {
        TimeStamp::compose(minute * 60_000, 0)
    }

    #[test]
    fn a_round_pauses_for_less_than_the_period_of_the_safe_point() {
        let paused = |minutes: u64, batches: usize| {
            let mut pauses = Pauses::between(minute(100), minute(100 + minutes));
            (0..batches).map(|_| pauses.after(Duration::from_millis(10))).sum::<Duration>().as_secs()
        };
        assert_eq!([paused(10, 100), paused(10, 3_000), paused(10, 1_000_000)], [8, 199, 419]);
        assert_eq!([paused(0, 3_000), paused(1, 3_000), paused(9_000, 3_000)], [0, 41, 199]);
    }

    #[test]
    fn a_large_region_is_searched_after_enough_changes_or_time() {
        let is_outdated = |versions, undecided, written: u64, minutes: u64| {
            let counts = Counts { versions, garbage: 0, undecided };
            Pass { safe_point: minute(5), counts, records_before: 7 }
                .is_outdated(7 + written, minute(5 + minutes))
        };
        assert!(is_outdated(20_000, 0, 1, 1));
        assert!(!is_outdated(20_000, 0, 0, 9_000), "nothing has changed");
        assert!(!is_outdated(20_000, 9, 9, 0), "the safe point is the same");
        assert!(!is_outdated(1_000_000, 4_000, 5_000, 10));
        assert!(is_outdated(1_000_000, 5_000, 5_000, 10));
        assert!(is_outdated(1_000_000, u64::MAX, 1, 10));
        assert!(!is_outdated(1_000_000, 0, 1, 300));
        assert!(is_outdated(1_000_000, 0, 1, 360));
    }
}
