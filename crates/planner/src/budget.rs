//! How long the search of one statement may go on.

use std::cell::Cell;

use tidewater_types::clock::WallClock;

use crate::PlannerVars;

/// Groups and time. Once either is spent the search looks at no further alternatives, and the best plan so far stands.
///
/// Groups end a search at the same place on every machine. Time is the guard behind them, for statements whose groups
/// are dear.
pub(crate) struct Budget<'a> {
    clock: &'a dyn WallClock,
    micros: i64,
    /// Time counts from the first group on: most statements never read the clock.
    deadline: Cell<Option<i64>>,
    groups_left: Cell<usize>,
}

impl<'a> Budget<'a> {
    pub(crate) fn new(vars: &PlannerVars, clock: &'a dyn WallClock) -> Self {
        let micros = i64::try_from(vars.search_time_ms.saturating_mul(1_000)).unwrap_or(i64::MAX);
        Budget { clock, micros, deadline: Cell::new(None), groups_left: Cell::new(vars.search_groups) }
    }

    /// Counts new groups and looks at the clock.
    pub(crate) fn spend(&self, groups: usize) {
        let now = self.clock.steady_micros();
        let deadline = self.deadline.get().unwrap_or(now.saturating_add(self.micros));
        self.deadline.set(Some(deadline));
        self.groups_left.set(if now < deadline { self.groups_left.get().saturating_sub(groups) } else { 0 });
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.groups_left.get() == 0
    }
}
