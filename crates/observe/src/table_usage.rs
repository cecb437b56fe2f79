//! Rows read and written, by table and index.

use std::collections::{BTreeMap, HashMap};

use foldhash::fast::FixedState;
use tidewater_codec::{IndexId, TableId};
use tidewater_meter::{ReadKind, TableRead};

use crate::StatementRecord;

/// Beyond this, the least recently used are forgotten. That is also how dropped tables leave.
const PATHS_MAX: usize = 32_000;

/// How rows of a table were reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum AccessPath {
    /// By a table scan. As in MySQL, inserts count here too.
    NoIndex,
    /// By the clustered primary key.
    Primary,
    /// By another index.
    Index(IndexId),
}

impl AccessPath {
    fn of(read: &TableRead) -> Self {
        match (read.index_id, read.kind) {
            (Some(id), _) => Self::Index(IndexId(id)),
            (None, ReadKind::FullScan) => Self::NoIndex,
            (None, _) => Self::Primary,
        }
    }
}

/// The use of one access path.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableUsage {
    /// Statements that read through it.
    pub queries: u64,
    /// Rows read.
    pub rows_read: u64,
    /// Like `rows_read`, but a read that finds nothing counts once, so that its index does not appear unused.
    pub fetches: u64,
    /// Rows inserted.
    pub inserted: u64,
    /// Rows updated.
    pub updated: u64,
    /// Rows deleted.
    pub deleted: u64,
    /// The latest use, in microseconds since the Unix epoch.
    pub last_micros: i64,
}

impl TableUsage {
    /// Adds other uses.
    pub fn merge(&mut self, other: &Self) {
        self.queries += other.queries;
        self.rows_read += other.rows_read;
        self.fetches += other.fetches;
        self.inserted += other.inserted;
        self.updated += other.updated;
        self.deleted += other.deleted;
        self.last_micros = self.last_micros.max(other.last_micros);
    }
}

pub(crate) type UsageByPath = HashMap<(TableId, AccessPath), TableUsage, FixedState>;

pub(crate) fn record(paths: &mut UsageByPath, record: &StatementRecord<'_>) {
    let base = TableUsage { last_micros: record.end_micros(), ..TableUsage::default() };
    let mut add = |key: (TableId, AccessPath), usage: TableUsage| {
        if !key.0.is_of_session() {
            paths.entry(key).or_default().merge(&usage);
        }
    };
    let key = |read: &TableRead| (TableId(read.table_id), AccessPath::of(read));
    if record.statement.nesting_level == 0 {
        for (index, read) in record.reads.iter().enumerate() {
            let queries = u64::from(record.reads[..index].iter().all(|earlier| key(earlier) != key(read)));
            add(key(read), TableUsage { queries, rows_read: read.rows, fetches: read.rows.max(1), ..base });
        }
    }
    for writes in record.writes {
        let no_index = (writes.table, AccessPath::NoIndex);
        if writes.inserted > 0 {
            add(no_index, TableUsage { inserted: writes.inserted, ..base });
        }
        if writes.updated + writes.deleted > 0 {
            let found_by = record.reads.iter().map(key).find(|(table, _)| *table == writes.table);
            add(
                found_by.unwrap_or(no_index),
                TableUsage { updated: writes.updated, deleted: writes.deleted, ..base },
            );
        }
    }
}

/// The usage of all tables on a node.
#[derive(Default)]
pub(crate) struct Tables {
    pub paths: BTreeMap<(TableId, AccessPath), TableUsage>,
    /// How often a table without an entry was accessed.
    pub opened: u64,
    /// Earlier uses were not recorded, or may have been forgotten.
    pub since_micros: i64,
}

impl Tables {
    pub fn add(&mut self, recent: UsageByPath) {
        for (key, usage) in recent {
            let first = self.paths.range((key.0, AccessPath::NoIndex)..).next();
            self.opened += u64::from(first.is_none_or(|((table, _), _)| *table != key.0));
            self.paths.entry(key).or_default().merge(&usage);
        }
        if self.paths.len() > PATHS_MAX {
            let mut by_age: Vec<_> =
                self.paths.iter().map(|(key, usage)| (usage.last_micros, *key)).collect();
            for (last_micros, key) in by_age.select_nth_unstable(PATHS_MAX / 8).0 {
                self.since_micros = self.since_micros.max(*last_micros);
                self.paths.remove(key);
            }
        }
    }

    pub fn count(&self) -> u64 {
        let mut previous = None;
        self.paths.keys().filter(|(table, _)| previous.replace(*table) != Some(*table)).count() as u64
    }

    /// Resets what `performance_schema` shows. The rest stays, or every index would be reported as unused.
    pub fn reset_row_counts(&mut self) {
        for usage in self.paths.values_mut() {
            *usage = TableUsage { fetches: 0, inserted: 0, updated: 0, deleted: 0, ..*usage };
        }
    }
}
