//! The memory of rows that are read before they are needed.
//!
//! Such rows cannot spill, and a slow client keeps them for as long as it likes. They are therefore read only while the
//! process has memory to spare, and are counted until they are taken.

use tidewater_types::{FieldType, TypeCode};

use crate::memory::{MemoryReservation, MemoryTracker, budget_share, quota_room};

/// What a page of rows is taken for until it has been read.
const PAGE_BYTES: usize = 4 << 20;
/// Strings of a column that is declared longer than this count as long values.
const SHORT_LENGTH_MAX: usize = 1024;

/// Whether the process can afford a page that could be read later.
pub fn has_spare_page(tracker: &MemoryTracker) -> bool {
    tracker.headroom().is_none_or(|(headroom, consumed)| headroom.can_spare(consumed, PAGE_BYTES as u64))
}

/// Sets a spare page aside while it is read, so that readers that begin together see each other. The size is a guess,
/// so it counts for the process but not toward the quota of the statement.
pub fn promise_page(tracker: &MemoryTracker) -> Option<MemoryReservation> {
    if !has_spare_page(tracker) {
        return None;
    }
    let mut promise = tracker.root().reservation();
    if budget_share(tracker) != u64::MAX {
        // A pool with a quota of its own needs the last of it for work that cannot wait.
        if quota_room(tracker.root()) / 4 < PAGE_BYTES as u64 {
            return None;
        }
        promise.grow(PAGE_BYTES).ok()?;
    }
    Some(promise)
}

/// Counts rows that wait to be taken. Failing would free them no sooner, and neither would canceling others for one
/// huge row that a measurement has already seen, so at most a page is charged.
pub fn count_waiting(tracker: &MemoryTracker, bytes: usize) -> MemoryReservation {
    let mut held = tracker.reservation();
    let _ = held.grow(bytes.min(PAGE_BYTES));
    held
}

/// Whether a few values of this type can fill a page.
pub fn may_be_long(field_type: &FieldType) -> bool {
    let is_short =
        usize::try_from(field_type.length).is_ok_and(|length| (1..=SHORT_LENGTH_MAX).contains(&length));
    matches!(field_type.code, TypeCode::Json | TypeCode::Geometry) || (field_type.is_string() && !is_short)
}

#[cfg(test)]
mod tests {
    use tidewater_resource::internal::memory::{Budget, Pressure};

    use super::*;
    use crate::pool::Pool;

    #[test]
    fn promises_take_at_most_half_of_the_free_memory_and_no_quota() {
        static BUDGET: Budget = Budget::new();
        BUDGET.set_limit(512 << 20);
        let pool = Pool::new("test", u64::MAX, &BUDGET);
        let statement = pool.tracker().child_with_quota("statement", 1);
        let promises: Vec<_> = std::iter::from_fn(|| promise_page(&statement)).take(1000).collect();
        assert!((BUDGET.room() / 4..=BUDGET.room() / 2).contains(&pool.tracker().consumed()));
        assert_eq!(statement.consumed(), 0);
        drop(promises);
        assert!(has_spare_page(&statement));
        BUDGET.observe(BUDGET.threshold(Pressure::Spill));
        assert!(!has_spare_page(&statement));
        assert!(promise_page(&MemoryTracker::with_quota("without a budget", 1)).is_some());
    }
}
