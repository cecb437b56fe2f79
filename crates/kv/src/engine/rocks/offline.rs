//! Reads everything that is intact in the files of a stopped store, and reports the rest. It never writes to them.
//!
//! ```text
//! *.sst (`tables`) ─────────┐
//!                           ├─ merge by key and sequence number ─ drop incomplete records (`records`) ─ target
//! *.log, JOURNAL (`logs`) ──┘
//! ```
//!
//! The manifest is used if it is intact, to find missing files and skip obsolete ones, but it is not required.

mod logs;
mod records;
mod tables;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;
use std::path::Path;

use rocksdb::{DBRecoveryMode, IteratorMode};
use tidewater_codec::{Key, TimeStamp};
use tidewater_disk::internal::encryption;
use tidewater_disk::{DirectoryLock, RocksState, RocksWatermark};

use self::{logs::Logs, records::Records, tables::Table};
use super::{Db, RocksConfig, database_options, io_failed, journaled, verify};
use crate::{Cf, Engine, EngineError, mvcc::data_range, raw::all_raw};

/// The engine directory of a stopped store, locked for reading. It may be damaged.
pub struct OfflineStore {
    tables: Vec<Table>,
    logs: Logs,
    problems: Vec<StoreProblem>,
    _lock: DirectoryLock,
}

/// The result of reading a store.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct StoreSurvey {
    /// Everything that is damaged or missing.
    pub problems: Vec<StoreProblem>,
    /// The number of data records that were read.
    pub records: u64,
    /// The newest timestamp in the data.
    pub newest_ts: TimeStamp,
    /// The newest committed value of each key with the requested prefix.
    pub values: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The newest stored value of each such key that has no readable commit record.
    pub orphaned_values: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Keys outside the regions of this store: other stores of its cluster hold them.
    pub foreign_spans: Vec<KeySpan>,
}

/// A damaged or missing part of a store.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct StoreProblem {
    /// The file and what is wrong with it.
    pub description: String,
    /// What cannot be read as a result.
    pub loss: Loss,
}

/// The data that a problem makes unreadable.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Loss {
    /// Only auxiliary structures are affected.
    Nothing,
    /// Versions of keys in this span. An older version may take the place of a lost one.
    Keys(KeySpan),
    /// Changes to any key may be missing.
    Unknown,
}

/// A span of keys of the engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeySpan {
    start: Vec<u8>,
    /// Exclusive.
    end: Vec<u8>,
}

impl KeySpan {
    /// Whether the span may hold transactional keys of `range`. An empty end is unbounded.
    pub fn overlaps(&self, range: &Range<Key>) -> bool {
        self.meets(data_range(range.start.as_bytes(), range.end.as_bytes()))
    }

    /// Whether the span may hold keys of the raw key-value API.
    pub fn has_raw_keys(&self) -> bool {
        self.meets(all_raw())
    }

    fn through(first: &[u8], last: &[u8]) -> Self {
        Self { start: first.to_vec(), end: [last, &[0]].concat() }
    }

    fn meets(&self, (lower, upper): (Vec<u8>, Vec<u8>)) -> bool {
        self.start < upper && lower < self.end
    }
}

impl StoreProblem {
    fn in_file(path: &Path, problem: impl std::fmt::Display, loss: Loss) -> Self {
        Self { description: format!("{}: {problem}", path.display()), loss }
    }

    fn of_error(error: &EngineError) -> Self {
        let description = error.to_string();
        // What a table file has lost is reported when it is read.
        Self { loss: if description.contains(".sst") { Loss::Nothing } else { Loss::Unknown }, description }
    }
}

impl OfflineStore {
    /// Locks the directory and reads its logs and the indexes of its table files.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, EngineError> {
        let path = path.as_ref();
        let lock = DirectoryLock::acquire(path).map_err(io_failed("lock its directory"))?;
        // Without its keys an intact store would be reported as lost. Errors of the system are problems of one file.
        if let Err(error) = encryption::read(&path.join("CURRENT"))
            && error.kind() == std::io::ErrorKind::PermissionDenied
            && error.raw_os_error().is_none()
        {
            return Err(io_failed("open the database")(error));
        }
        let mut problems = Vec::new();
        let db = match verify::verify(path) {
            Ok((_, db)) => db,
            Err(error) => {
                problems.push(StoreProblem::of_error(&error));
                open_leniently(path, &error, &mut problems)
            }
        };
        let logs = Logs::read(path, db.as_ref(), &mut problems)?;
        if let Some(db) = &db
            && let Some(family) = db.cf_handle(journaled::FAMILY)
            && let Some(error) = db.iterator_cf(&family, IteratorMode::Start).find_map(Result::err)
        {
            problems.push(StoreProblem::in_file(path, error, Loss::Nothing));
        }
        let tables = tables::open_all(path, db.as_ref(), &mut problems)?;
        Ok(Self { tables, logs, problems, _lock: lock })
    }

    /// Reads all data, and copies it into `target` if there is one. The store's identity and regions are not copied.
    ///
    /// The values of transactional keys that start with `prefix` are returned in memory.
    pub fn survey(mut self, prefix: &[u8], target: Option<&dyn Engine>) -> Result<StoreSurvey, EngineError> {
        let mut records = Records::new(prefix, target, std::mem::take(&mut self.problems));
        // Records refer to those of the families before them.
        for cf in [Cf::Default, Cf::Write, Cf::Lock] {
            self.merge(cf, &mut records)?;
            records.flush()?;
        }
        records.finish()
    }

    /// Passes the newest live version of every key of a family to `records`, in key order.
    fn merge(&mut self, cf: Cf, records: &mut Records<'_>) -> Result<(), EngineError> {
        let mut tables: Vec<_> = self.tables.extract_if(.., |table| table.cf == cf).collect();
        let (logged, mut waiting) = self.logs.take(cf);
        tables.iter_mut().for_each(|table| waiting.append(&mut table.range_deletions));
        waiting.sort_by(|a, b| b.keys.start.cmp(&a.keys.start));
        let mut heap: BinaryHeap<_> = logged.into_iter().map(|version| Reverse((version, None))).collect();
        for (index, table) in tables.iter_mut().enumerate() {
            heap.extend(table.next(records.problems()).map(|version| Reverse((version, Some(index)))));
        }
        let (mut previous, mut covering) = (None, Vec::new());
        while let Some(Reverse((Version { key, sequence, value }, source))) = heap.pop() {
            if let Some(index) = source {
                heap.extend(tables[index].next(records.problems()).map(|version| Reverse((version, source))));
            }
            if previous.as_ref() == Some(&key) {
                continue;
            }
            covering.extend(std::iter::from_fn(|| waiting.pop_if(|deletion| deletion.keys.start <= key)));
            covering.retain(|deletion: &RangeDeletion| key < deletion.keys.end);
            // Only the manifest has the sequence number of an ingested file. Keeping dropped data is the safe error.
            let is_deleted = covering.iter().any(|deletion| deletion.sequence > sequence.0)
                && !source.is_some_and(|index| tables[index].is_ingested);
            if let Some(value) = value.filter(|_| !is_deleted) {
                records.add(cf, &key, value)?;
            }
            previous = Some(key);
        }
        Ok(())
    }
}

/// Opens a database that failed verification with `error`, if its manifest can be trusted.
fn open_leniently(path: &Path, error: &EngineError, problems: &mut Vec<StoreProblem>) -> Option<Db> {
    let state = RocksWatermark::verify(path).ok().filter(|state| *state != RocksState::Empty)?;
    let mut options = database_options(path, &RocksConfig::default(), state).ok()?;
    options.set_paranoid_checks(false);
    options.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);
    let db = verify::open_read_only(path, &options);
    let further = match &db {
        Ok(db) => verify::check_logs(db, state)
            .err()
            .filter(|further| further != error)
            .map(|further| StoreProblem::of_error(&further)),
        Err(_) => Some(StoreProblem::in_file(path, "the list of table files cannot be read", Loss::Unknown)),
    };
    problems.extend(further);
    db.ok()
}

/// A put or a delete. Versions sort by key, the newest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Version {
    key: Vec<u8>,
    sequence: Reverse<u64>,
    value: Option<Vec<u8>>,
}

struct RangeDeletion {
    keys: Range<Vec<u8>>,
    sequence: u64,
}

/// RocksDB's codes of the operations that the engine uses.
mod operation {
    pub(super) const DELETE: u8 = 0;
    pub(super) const PUT: u8 = 1;
    pub(super) const FAMILY_DELETE: u8 = 4;
    pub(super) const FAMILY_PUT: u8 = 5;
    pub(super) const FAMILY_DELETE_RANGE: u8 = 14;
    pub(super) const DELETE_RANGE: u8 = 15;
}
