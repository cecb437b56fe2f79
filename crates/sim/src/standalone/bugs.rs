//! Planted bugs in the paths of a standalone server.

use tidewater_codec::large_value;
use tidewater_proto::{AMEND_LOCKS_SOURCE, kvrpcpb};

/// A bug that is planted between the SQL layer and the store of a standalone server.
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
}

impl StandaloneBug {
    /// All bugs.
    pub const ALL: &[Self] = &[
        Self::DirectReadLatest,
        Self::TornCommit,
        Self::StaleCachedResponse,
        Self::StorePlaceholder,
        Self::PreparedLocksExpire,
    ];

    /// Finds a bug by its name, in any letter case.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| format!("{bug:?}").eq_ignore_ascii_case(name))
    }

    /// `last_region` is the index of the first mutation in the last region of a commit across regions.
    pub(super) fn alter_prewrite(self, request: &mut kvrpcpb::PrewriteRequest, last_region: Option<usize>) {
        let source = &mut request.context.get_or_insert_default().request_source;
        match (self, last_region) {
            (Self::TornCommit, Some(first)) => {
                request.mutations[first..].iter_mut().for_each(|mutation| mutation.set_op(kvrpcpb::Op::Lock));
            }
            (Self::StorePlaceholder, _) => {
                if let Some(kept) = large_value::parse_hint(source) {
                    *source = source.replace(&large_value::hint(&kept), &large_value::hint(&[]));
                }
            }
            (Self::PreparedLocksExpire, _) if *source == AMEND_LOCKS_SOURCE => request.lock_ttl = 0,
            _ => {}
        }
    }
}
