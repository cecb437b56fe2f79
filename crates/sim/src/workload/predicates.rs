//! The rows and statements of the predicate workload, and the record of its transactions.
//!
//! Each row belongs to a group. A transaction reads a group with a locking read, and inserts a row at the position
//! after the highest one in the group. It may also delete a row that it read. A *blind* transaction inserts a row at
//! position zero without reading first. It may then *check* its group without locking.

use std::collections::BTreeSet;

use rand::RngExt;
use rand::rngs::SmallRng;

use crate::history::Outcome;

/// Both `k` and `u` hold the group, so that it can be found with and without an index.
pub(crate) const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS t (id BIGINT PRIMARY KEY, k INT NOT NULL, u INT NOT NULL, KEY by_k (k))";
pub(crate) const READ_ALL: &str = "SELECT id FROM t";

/// Exceeds every position and every transaction number.
const RADIX: usize = 1_000_000;

/// The parts of a primary key. Rows are ordered as their keys are.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) group: usize,
    pub(crate) position: usize,
    /// The number of the transaction that inserts it.
    pub(crate) writer: usize,
}

impl Row {
    pub(crate) fn parse(id: &str) -> Option<Self> {
        let id: usize = id.parse().ok()?;
        Some(Self { group: id / RADIX / RADIX, position: id / RADIX % RADIX, writer: id % RADIX })
    }

    pub(crate) const fn id(self) -> usize {
        (self.group * RADIX + self.position) * RADIX + self.writer
    }

    /// The columns, separated by commas.
    pub(crate) fn values(self) -> String {
        format!("{}, {}, {}", self.id(), self.group, self.group)
    }
}

/// What one transaction did.
#[derive(Debug, Clone)]
pub(crate) struct Attempt {
    pub(crate) read: Option<PredicateRead>,
    /// The rows of readers that a blind transaction saw after its insert.
    pub(crate) checked: Option<BTreeSet<Row>>,
    pub(crate) insert: Option<Row>,
    pub(crate) delete: Option<Row>,
    pub(crate) outcome: Outcome,
    /// Places in the order of all events; `u64::MAX` if the event has not occurred.
    pub(crate) commit_sent: u64,
    pub(crate) acknowledged: u64,
    /// Its statements and their times, for the report of a failure.
    pub(crate) log: Vec<String>,
}

impl Attempt {
    pub(crate) const fn new() -> Self {
        Self {
            read: None,
            checked: None,
            insert: None,
            delete: None,
            outcome: Outcome::Aborted,
            commit_sent: u64::MAX,
            acknowledged: u64::MAX,
            log: Vec::new(),
        }
    }
}

/// A read that found exactly `rows` between `from` and the end of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PredicateRead {
    pub(crate) from: Row,
    pub(crate) rows: BTreeSet<Row>,
    /// It is validated at commit, so inserts do not wait for it.
    pub(crate) is_optimistic: bool,
}

impl PredicateRead {
    /// A descending read that reached its `limit` says nothing about the rows below its last one.
    pub(crate) fn new(from: Row, limit: Option<usize>, rows: BTreeSet<Row>) -> Self {
        let last = rows.first().copied().filter(|_| limit == Some(rows.len()));
        Self { from: last.unwrap_or(from), rows, is_optimistic: false }
    }
}

/// The `FROM` and `WHERE` clauses for the rows of a group that start at `from`, with a random access path.
pub(crate) fn source(from: Row, rng: &mut SmallRng) -> String {
    let (group, id) = (from.group, from.id());
    let end = Row { group: group + 1, position: 0, writer: 0 }.id();
    match rng.random_range(0..7) {
        0..=2 => format!("FROM t WHERE id >= {id} AND id < {end}"),
        3..=5 => format!("FROM t FORCE INDEX (by_k) WHERE k = {group} AND id >= {id}"),
        // This one is rare because it locks all groups.
        _ => format!("FROM t WHERE u = {group} AND id + 0 >= {id}"),
    }
}

/// Splits the table or its index in or near a group.
pub(crate) fn split(group: usize, rng: &mut SmallRng) -> String {
    let row = Row { group, position: rng.random_range(0..3), writer: rng.random_range(0..RADIX) };
    match rng.random_bool(0.6) {
        true => format!("SPLIT TABLE t BY ({})", row.id()),
        false => format!("SPLIT TABLE t INDEX by_k BY ({})", group + 1),
    }
}
