//! The ranges that a statement has scanned, and how its transaction locks them.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_codec::{Key, RowPlace, physical_key};
use tidewater_distsql::KeyLocker;
use tidewater_distsql::internal::ScanLocker;
use tidewater_planner::LockWait;
use tidewater_sysvars::Isolation;
use tidewater_txn::TxnError;
use tidewater_txn::internal::{
    RangeMode, ScanOrder, await_keys, lock_scanned, lookup, uses_range_locks, validate_ranges,
};

use super::backlog::Backlog;
use super::probes::Probe;
use super::reads::ReadLock;
use super::{LockKind, Timing, lock_wait};
use crate::error::DmlError;
use crate::session::Scope;
use crate::transaction::WriteTransaction;

/// How a transaction protects the absence of rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum RangeLocking {
    /// Scans lock no ranges. A lookup locks its key whether or not it exists.
    #[default]
    Off,
    /// READ COMMITTED: lookups and scans wait for uncommitted writes, and lock no gaps.
    Wait,
    /// Scans and lookups lock their ranges.
    Lock,
    /// Optimistic SERIALIZABLE: the commit fails if a range was written.
    Validate,
}

impl RangeLocking {
    pub(crate) fn of(open: &WriteTransaction, scope: Scope) -> Self {
        // An autocommit statement that is optimistic about its rows still waits for its ranges.
        let may_wait = open.is_pessimistic() || scope == Scope::Autocommit;
        match open.isolation {
            _ if !uses_range_locks(&open.txn) => Self::Off,
            Isolation::ReadCommitted if may_wait => Self::Wait,
            Isolation::RepeatableRead | Isolation::Serializable if may_wait => Self::Lock,
            Isolation::Serializable => Self::Validate,
            Isolation::ReadCommitted | Isolation::RepeatableRead => Self::Off,
        }
    }

    pub(crate) fn covers_scans(self) -> bool {
        matches!(self, Self::Lock | Self::Validate)
    }

    /// Protects ranges that the statement has read.
    pub(crate) async fn protect(
        self,
        open: &mut WriteTransaction,
        ranges: Vec<Range<Key>>,
        kind: LockKind,
    ) -> Result<(), DmlError> {
        self.protect_scanned(open, ranges, kind, ScanOrder::Ascending).await
    }

    async fn protect_scanned(
        self,
        open: &mut WriteTransaction,
        ranges: Vec<Range<Key>>,
        kind: LockKind,
        order: ScanOrder,
    ) -> Result<(), DmlError> {
        let mode = match self {
            _ if ranges.is_empty() => return Ok(()),
            Self::Lock if kind.wait == LockWait::SkipLocked => RangeMode::Gap,
            _ if kind.wait == LockWait::SkipLocked => return Ok(()),
            Self::Off => return Ok(()),
            Self::Validate => {
                validate_ranges(&mut open.txn, ranges);
                return Ok(());
            }
            Self::Wait => RangeMode::Probe,
            Self::Lock if kind.shared => RangeMode::Shared,
            Self::Lock => RangeMode::Exclusive,
        };
        let locking = lock_scanned(&mut open.txn, ranges, mode, order, lock_wait(kind.wait));
        Ok(open.interrupt.interruptible(locking).await??)
    }

    /// Protects keys that a lookup did not find. Two such locks on one key do not conflict, as in InnoDB.
    pub(crate) async fn protect_missing(
        self,
        open: &mut WriteTransaction,
        mut keys: Vec<Key>,
        kind: LockKind,
    ) -> Result<(), DmlError> {
        if self == Self::Off {
            return kind.lock(open, keys).await.map(drop);
        }
        // The lock of a key that was not written can be released before the transaction ends.
        keys.retain(|key| {
            !(open.txn.holds_lock(key) && matches!(lookup(open.txn.buffer(), key.as_bytes()), Ok(Some(_))))
        });
        self.protect(open, keys.into_iter().map(range_of).collect(), kind).await
    }
}

/// What one reader of a plan has scanned.
pub(super) struct Scanned {
    pub(super) node: usize,
    is_index_only: bool,
    kind: LockKind,
    order: ScanOrder,
    locking: RangeLocking,
    keeps_locks: bool,
    takes_fetched_rows: bool,
    noted: Mutex<(Vec<Range<Key>>, Vec<Key>)>,
    /// The keys to probe, if the scan does that.
    visited: Option<Mutex<Vec<Range<Key>>>>,
    backlog: Arc<Backlog>,
}

impl Scanned {
    pub(super) fn new(lock: ReadLock, locking: RangeLocking, backlog: Arc<Backlog>) -> Self {
        let ReadLock { node, is_index_only, kind, order, keeps_locks, takes_fetched_rows, .. } = lock;
        let (noted, visited) = (Mutex::default(), lock.probes.then(Mutex::default));
        Self {
            node,
            is_index_only,
            kind,
            order,
            locking,
            keeps_locks,
            takes_fetched_rows,
            noted,
            visited,
            backlog,
        }
    }

    pub(super) fn take_probe(&self) -> Probe {
        let ranges = self.visited.as_ref().map(|visited| std::mem::take(&mut *visited.lock()));
        Probe { ranges: ranges.unwrap_or_default(), wait: self.kind.wait }
    }

    /// Locks the ranges before the rows that their entries lead to, so that two scans of one range cannot deadlock.
    /// It first waits for the rows while it holds nothing, so that their holders can still insert into the ranges.
    pub(super) async fn lock(&self, open: &mut WriteTransaction, timing: Timing) -> Result<(), DmlError> {
        let (ranges, rows) = std::mem::take(&mut *self.noted.lock());
        self.await_rows(open, &rows, self.kind.shared).await?;
        // Such ranges are single index entries, for which writers take no key lock.
        let locking = if self.wants_only_matches() { RangeLocking::Lock } else { self.locking };
        let protected = locking.protect_scanned(open, ranges, self.kind, self.order).await;
        timing.tolerate(open, protected)?;
        self.kind.lock_existing(open, rows, timing).await
    }

    /// A scan of only an index notes no rows. Before [`Self::lock`], it waits for exclusive locks on those of its
    /// locking clause: a `SKIP LOCKED` worker holds its row without the index entry, which it may still write.
    pub(super) async fn await_results(
        &self,
        open: &mut WriteTransaction,
        results: &[(Key, LockKind)],
    ) -> Result<(), DmlError> {
        if !self.is_index_only || self.kind.wait == LockWait::SkipLocked {
            return Ok(());
        }
        let rows: Vec<Key> = results.iter().map(|(key, _)| key.clone()).collect();
        self.await_rows(open, &rows, true).await
    }

    async fn await_rows(
        &self,
        open: &mut WriteTransaction,
        rows: &[Key],
        shared: bool,
    ) -> Result<(), DmlError> {
        if self.locking == RangeLocking::Lock && !rows.is_empty() {
            let waiting = await_keys(&open.txn, rows, shared, lock_wait(self.kind.wait));
            open.interrupt.interruptible(waiting).await??;
        }
        Ok(())
    }
}

impl ScanLocker for Scanned {
    fn note_ranges(&self, ranges: &[Range<Key>]) {
        if !self.keeps_locks {
            return self.note_visited(ranges, &[]);
        }
        self.noted.lock().0.extend_from_slice(ranges);
        self.backlog.add(ranges.len());
    }

    fn note_rows(&self, rows: &[RowPlace]) {
        if !self.keeps_locks {
            self.note_visited(&[], rows);
        } else if self.kind.wait != LockWait::SkipLocked {
            self.noted.lock().1.extend(rows.iter().map(row_key));
            self.backlog.add(rows.len());
        }
    }

    fn wants_only_matches(&self) -> bool {
        self.keeps_locks && self.locking == RangeLocking::Wait
    }

    fn note_visited(&self, ranges: &[Range<Key>], rows: &[RowPlace]) {
        if let Some(visited) = &self.visited {
            let rows = if self.takes_fetched_rows { &[] } else { rows };
            let fetched = rows.iter().map(row_key).map(range_of);
            visited.lock().extend(ranges.iter().cloned().chain(fetched));
            self.backlog.add(ranges.len() + rows.len());
        }
    }
}

/// A point read that only probes.
#[async_trait]
impl KeyLocker for Scanned {
    async fn lock(&self, keys: Vec<Key>, _: LockWait) -> Result<Vec<Key>, TxnError> {
        self.note_visited(&Vec::from_iter(keys.into_iter().map(range_of)), &[]);
        Ok(Vec::new())
    }
}

fn range_of(key: Key) -> Range<Key> {
    key.clone()..key.next()
}

fn row_key(row: &RowPlace) -> Key {
    physical_key::row_key(row.table, &row.handle)
}
