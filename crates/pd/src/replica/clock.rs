//! The time that the members agree on.
//!
//! Timestamps never go back, so a leader whose clock is days ahead would put them there for good, within the moment
//! that it leads. The members compare their clocks all the time, and one that differs from the majority's is not
//! believed: theirs counts, extended by the time that passes. Where no majority answers, or agrees, what was agreed on
//! last goes on. Before the first agreement, the earliest clock counts: one that is behind only slows timestamps down.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use tidewater_types::clock::WallClock;

/// Clocks that are no further apart than this agree.
const DISTANCE_MAX_MICROS: u64 = 60_000_000;
/// Nothing was agreed on yet.
const UNKNOWN: i64 = i64::MIN;

/// A member's clock, as long as it is near the majority's; theirs else.
pub(crate) struct AgreedClock {
    own: Arc<dyn WallClock>,
    /// What the majority's time of day is ahead of the own steady time.
    ahead_micros: AtomicI64,
    /// The same for the earliest clock that another member has shown; `i64::MAX` if none has.
    earliest_micros: AtomicI64,
    is_wrong: AtomicBool,
}

impl AgreedClock {
    pub(crate) fn new(own: Arc<dyn WallClock>) -> Self {
        Self {
            own,
            ahead_micros: AtomicI64::new(UNKNOWN),
            earliest_micros: AtomicI64::new(i64::MAX),
            is_wrong: AtomicBool::new(false),
        }
    }

    /// Whether a majority has agreed on the time since this member started.
    pub(crate) fn is_agreed(&self) -> bool {
        self.ahead_micros.load(Ordering::Relaxed) != UNKNOWN
    }

    /// What this machine's clock shows, right or wrong.
    pub(crate) fn shown_micros(&self) -> i64 {
        self.own.now_micros()
    }

    /// Takes in what the clocks of some of so many members have just shown.
    pub(crate) fn compare(&self, mut others: Vec<i64>, members: usize) {
        if let Some(earliest) = others.iter().min() {
            self.earliest_micros.fetch_min(earliest.saturating_sub(self.steady_micros()), Ordering::Relaxed);
        }
        let own = self.shown_micros();
        others.push(own);
        others.sort_unstable();
        let median = others[others.len() / 2];
        let agree = others.iter().filter(|shown| shown.abs_diff(median) <= DISTANCE_MAX_MICROS).count();
        if agree * 2 <= members {
            return;
        }
        self.ahead_micros.store(median.saturating_sub(self.steady_micros()), Ordering::Relaxed);
        let is_wrong = own.abs_diff(median) > DISTANCE_MAX_MICROS;
        if is_wrong && !self.is_wrong.swap(is_wrong, Ordering::Relaxed) {
            let seconds = own.saturating_sub(median) / 1_000_000;
            tracing::error!(
                seconds,
                "the system clock differs from the other PD members'; using their time; synchronize it with NTP"
            );
        }
        self.is_wrong.store(is_wrong, Ordering::Relaxed);
    }
}

impl WallClock for AgreedClock {
    fn now_micros(&self) -> i64 {
        let own = self.shown_micros();
        let agreed = match self.ahead_micros.load(Ordering::Relaxed) {
            UNKNOWN => {
                own.min(self.steady_micros().saturating_add(self.earliest_micros.load(Ordering::Relaxed)))
            }
            ahead => self.steady_micros().saturating_add(ahead),
        };
        if own.abs_diff(agreed) <= DISTANCE_MAX_MICROS { own } else { agreed }
    }

    fn steady_micros(&self) -> i64 {
        self.own.steady_micros()
    }
}

#[cfg(test)]
mod tests {
    use tidewater_types::clock::ManualClock;

    use super::*;

    const SECOND: i64 = 1_000_000;
    const DAY: i64 = 86_400 * SECOND;

    #[test]
    fn the_majority_is_believed() {
        let right = 20_000 * DAY;
        let own = Arc::new(ManualClock::new(right));
        let clock = AgreedClock::new(own.clone());
        clock.compare(vec![right, right + SECOND], 3);
        own.set_micros(right + 2 * DAY);
        assert!(clock.now_micros() <= right + SECOND, "it was not agreed on");
        own.advance_micros(5 * SECOND);
        assert!((right + 5 * SECOND..=right + 6 * SECOND).contains(&clock.now_micros()), "time passes");
        // One other member alone cannot tell who is right.
        clock.compare(vec![right + 5 * SECOND], 3);
        assert!(clock.now_micros() <= right + 6 * SECOND);
        clock.compare(vec![right + 2 * DAY], 3);
        assert_eq!(clock.now_micros(), right + 2 * DAY + 5 * SECOND, "two of three are a majority");
    }

    #[test]
    fn the_earliest_clock_counts_until_a_majority_agrees() {
        for (own, other) in [(DAY, 2 * DAY), (2 * DAY, DAY)] {
            let clock = AgreedClock::new(Arc::new(ManualClock::new(own)));
            clock.compare(vec![other], 3);
            clock.compare(Vec::new(), 3);
            assert_eq!((clock.now_micros(), clock.is_agreed()), (DAY, false));
            clock.compare(vec![other, 2 * DAY], 3);
            assert_eq!((clock.now_micros(), clock.is_agreed()), (2 * DAY, true));
        }
    }

    #[test]
    fn a_member_that_is_alone_goes_by_its_clock() {
        let own = Arc::new(ManualClock::new(DAY));
        let clock = AgreedClock::new(own.clone());
        for day in [1, 3, 2] {
            own.set_micros(day * DAY);
            clock.compare(Vec::new(), 1);
            assert_eq!(clock.now_micros(), day * DAY);
        }
    }
}
