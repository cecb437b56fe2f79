//! Counts the code paths that a run used. Most fall back to another path without an error, so a passing run alone does
//! not show that they were tested.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// A code path that a standalone run counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Path {
    /// A read of keys without a message.
    DirectGet,
    /// A range scan without a message.
    DirectScan,
    /// A row lock that was granted without a pause.
    DirectLock,
    /// A one-phase commit of keys in several regions.
    CommitAcrossRegions,
    /// A response that came from the result cache.
    CachedResponse,
    /// A commit that kept a large value without sending it.
    KeptLargeValue,
    /// An execution of a prepared statement.
    PreparedStatement,
    /// A commit of a prepared XA transaction.
    XaCommit,
    /// An XA transaction that was prepared before a restart and finished after it.
    XaAfterRestart,
    /// A power failure.
    Crash,
}

impl Path {
    /// All paths.
    pub const ALL: &[Self] = &[
        Self::DirectGet,
        Self::DirectScan,
        Self::DirectLock,
        Self::CommitAcrossRegions,
        Self::CachedResponse,
        Self::KeptLargeValue,
        Self::PreparedStatement,
        Self::XaCommit,
        Self::XaAfterRestart,
        Self::Crash,
    ];
}

#[derive(Default)]
pub(crate) struct Coverage(Mutex<BTreeMap<Path, u64>>);

impl Coverage {
    pub(crate) fn count(&self, path: Path) {
        *self.0.lock().entry(path).or_default() += 1;
    }

    pub(crate) fn counts(&self) -> BTreeMap<Path, u64> {
        self.0.lock().clone()
    }
}
