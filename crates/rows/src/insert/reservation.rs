//! The AUTO_INCREMENT values that one statement has reserved.
//!
//! InnoDB reserves one value for each row of `VALUES`, and blocks of 1, 2, 4 and so on for the rows of a query. Values
//! that the statement does not use are lost. Reserving the same amounts gives later rows the numbers that they have in
//! MySQL.

/// The largest block that is reserved for the rows of a query.
const BLOCK_MAX: u64 = 65_535;

/// What determines the number of values to reserve.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// No value is reserved ahead of its row.
    Exact,
    /// `VALUES` with this number of rows.
    Rows(u64),
    /// A query, whose number of rows is unknown.
    Query,
}

/// The reserved values that no row has yet.
pub(super) struct Reservation {
    pub(super) demand: Demand,
    increment: u64,
    /// The first of `values` unused values.
    next: u64,
    values: u64,
    /// The rows that the last block still expects. If an explicit value ends it early, the next block has this size.
    rows: u64,
    /// The number of blocks reserved so far.
    blocks: u32,
}

impl Reservation {
    pub(super) fn new(increment: u64) -> Self {
        Self { demand: Demand::Exact, increment: increment.max(1), next: 0, values: 0, rows: 0, blocks: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values == 0
    }

    /// Returns the total size of the next blocks that cover `wanted` rows, so that the counter is updated only once.
    pub(super) fn plan_blocks(&mut self, wanted: u64) -> u64 {
        let mut size = 0;
        while size < wanted {
            size += match (self.demand, std::mem::take(&mut self.rows)) {
                (Demand::Exact, _) => wanted,
                (Demand::Rows(rows), 0) if self.blocks == 0 => rows,
                (_, 0) => 2_u64.saturating_pow(self.blocks).min(BLOCK_MAX),
                (_, rows) => rows,
            };
            self.blocks = self.blocks.saturating_add(1);
        }
        size
    }

    /// Records that the counter has given `count` values, starting at `first`.
    pub(super) fn fill(&mut self, first: u64, count: u64) {
        (self.next, self.values, self.rows) = (first, count, count);
    }

    /// Takes the next value. The reservation must not be empty.
    pub(super) fn take(&mut self) -> u64 {
        let value = self.next;
        self.next = value.saturating_add(self.increment);
        self.values -= 1;
        self.count_rows(1);
        value
    }

    /// Counts rows against the last block, whether or not they took a value.
    pub(super) fn count_rows(&mut self, rows: u64) {
        self.rows = self.rows.saturating_sub(rows);
    }

    /// Discards the values up to an explicit one.
    pub(super) fn skip_past(&mut self, explicit: u64) {
        if let Some(distance) = explicit.checked_sub(self.next) {
            let skipped = (distance / self.increment).saturating_add(1);
            self.values = self.values.saturating_sub(skipped);
            self.next = self.next.saturating_add(skipped.saturating_mul(self.increment));
        }
    }

    /// Makes an unused value available again, provided that it is the last one taken.
    pub(super) fn give_back(&mut self, value: u64) {
        if value.checked_add(self.increment) == Some(self.next) {
            self.next = value;
            self.values += 1;
        }
    }
}
