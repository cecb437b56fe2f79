//! The driver's time: what it plans by cannot be set.
//!
//! A wall clock that is set back would stop schedulers and hide dead stores, and one that is set forward would make all
//! stores count as lost. So everything that is compared is in *steady* time, which began with the time of day when the
//! driver was opened and advances monotonically. It is converted to the time of day for display.
//!
//! A stored deadline is read by another driver with another clock. It is therefore kept in the time of timestamps,
//! which no clock can set back. Clients judge their claims on old versions by that time too.

use std::sync::Arc;

use tidewater_types::clock::WallClock;

/// Earlier releases stored deadlines as times of day, which can be far behind the timestamps. A deadline that is still
/// ahead of the clock therefore gets up to this long, in which clients renew their claims.
const RENEWAL_MICROS: i64 = 120_000_000;
/// A deadline that is never reached.
const NEVER: i64 = i64::MAX;

#[derive(Clone)]
pub(crate) struct Clock {
    wall: Arc<dyn WallClock>,
    /// What the time of day was when the wall clock's steady time began.
    origin_micros: i64,
}

impl Clock {
    /// Steady time begins with the time of day.
    pub(crate) fn new(wall: Arc<dyn WallClock>) -> Self {
        let origin_micros = wall.now_micros().saturating_sub(wall.steady_micros());
        Self { wall, origin_micros }
    }

    /// Steady time, in microseconds.
    pub(crate) fn now_micros(&self) -> i64 {
        self.origin_micros.saturating_add(self.wall.steady_micros())
    }

    /// The time of day, in microseconds since 1970.
    pub(crate) fn time_of_day(&self) -> i64 {
        self.wall.now_micros()
    }

    /// The time of day of a moment in steady time; 0, which stands for none, stays.
    pub(crate) fn to_time_of_day(&self, steady_micros: i64) -> i64 {
        let apart = self.time_of_day().saturating_sub(self.now_micros());
        if steady_micros == 0 { 0 } else { steady_micros.saturating_add(apart) }
    }

    /// Converts a deadline in steady time for the storage. The latest timestamp has the time `issued_micros`.
    pub(crate) fn store_deadline(&self, steady_micros: i64, issued_micros: i64) -> i64 {
        if steady_micros == NEVER {
            return NEVER;
        }
        steady_micros.saturating_sub(self.now_micros()).saturating_add(self.time_of_day().max(issued_micros))
    }

    /// The inverse of [`Self::store_deadline`].
    pub(crate) fn load_deadline(&self, stored_micros: i64, issued_micros: i64) -> i64 {
        if stored_micros == NEVER {
            return NEVER;
        }
        let by_clock = stored_micros.saturating_sub(self.time_of_day());
        let left = by_clock.min(stored_micros.saturating_sub(issued_micros).max(RENEWAL_MICROS));
        self.now_micros().saturating_add(left)
    }
}
