//! Planted bugs in the paths of a standalone server.

use tidewater_proto::internal::command::{Commit, CommitPath};
use tidewater_proto::kvrpcpb;

/// A bug that is planted in a standalone server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StandaloneBug {
    /// Direct reads return the latest version, whatever their timestamp.
    DirectReadLatest,
    /// A commit across regions omits the keys of its last region.
    TornCommit,
    /// The store confirms a cached response although the region has been written since.
    StaleCachedResponse,
    /// A commit stores the placeholder of a large value that the transaction has not read.
    StorePlaceholder,
    /// The locks of a prepared XA transaction expire like any others.
    PreparedLocksExpire,
    /// Reads ignore the in-memory locks of a commit that is being written.
    SkipMemoryLocks,
    /// A commit is acknowledged before its journal record is synced.
    UnsyncedJournal,
    /// A write does not cut its row out of a span that is known to hold only deleted rows.
    UncutDeadSpan,
}

impl StandaloneBug {
    /// All bugs.
    pub const ALL: &[Self] = &[
        Self::DirectReadLatest,
        Self::TornCommit,
        Self::StaleCachedResponse,
        Self::StorePlaceholder,
        Self::PreparedLocksExpire,
        Self::SkipMemoryLocks,
        Self::UnsyncedJournal,
        Self::UncutDeadSpan,
    ];

    /// Finds a bug by its name, in any letter case.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| format!("{bug:?}").eq_ignore_ascii_case(name))
    }

    /// `last_region` is the index of the first mutation in the last region of a commit across regions.
    pub(super) fn alter_commit(self, commit: &mut Commit, last_region: Option<usize>) {
        match (self, last_region) {
            (Self::TornCommit, Some(first)) => {
                commit.mutations[first..].iter_mut().for_each(|mutation| mutation.op = kvrpcpb::Op::Lock);
            }
            (Self::StorePlaceholder, _) => {
                commit.large_values.iter_mut().for_each(|values| values.kept.clear())
            }
            (Self::PreparedLocksExpire, _) if commit.path == CommitPath::Amend => commit.ttl_ms = 0,
            _ => {}
        }
    }
}
