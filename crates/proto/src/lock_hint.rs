//! Tidewater's extension of lock requests.
//!
//! A hint travels in the `value` of a mutation that has no value. TiKV and older Tidewater stores ignore it and take an
//! ordinary exclusive lock. A store that follows the hint responds with `results` instead of `values` and
//! `not_founds`, so each response shows which kind of lock was granted and no negotiation is needed.

use bytes::Bytes;

const MAGIC: &[u8] = b"TWLH";

/// The `request_source` of a prewrite that must fail if the store cannot rule out that a holder of a shared lock on one
/// of its unlocked keys has committed since the transaction started.
pub const STRICT_PREWRITE_SOURCE: &str = "external_strict_locks";

/// The `request_source` of a prewrite that only changes locks which its transaction holds: it raises their time to live
/// and fills in their writes. A store that understands this responds with a nonzero `min_commit_ts`.
pub const AMEND_LOCKS_SOURCE: &str = "external_amend_locks";

/// What a mutation of a lock request asks for beyond the public protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LockHint {
    /// On the first mutation: lock all keys exclusively, in key order and in spite of newer commits.
    Exclusive {
        /// The work that a rollback would discard. The lightest transaction of a deadlock is its victim.
        weight: u64,
    },
    /// As `Exclusive`, but other transactions may hold shared locks on the same keys.
    Shared {
        /// As in `Exclusive`.
        weight: u64,
    },
    /// On each mutation: verify a shared lock for a commit at the request's `min_commit_ts`. In a one-phase prewrite,
    /// such mutations follow all others.
    Confirm {
        /// The key must be unchanged since this timestamp.
        locked_ts: u64,
    },
}

impl LockHint {
    /// The hint as the value of a mutation.
    pub fn encode(self) -> Bytes {
        let (tag, number) = match self {
            Self::Exclusive { weight } => (b'X', weight),
            Self::Shared { weight } => (b'S', weight),
            Self::Confirm { locked_ts } => (b'C', locked_ts),
        };
        [MAGIC, &[tag], &number.to_be_bytes()].concat().into()
    }

    /// Returns `None` if the value is not a known hint.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let (tag, number) = value.strip_prefix(MAGIC)?.split_first()?;
        let number = u64::from_be_bytes(number.try_into().ok()?);
        match tag {
            b'X' => Some(Self::Exclusive { weight: number }),
            b'S' => Some(Self::Shared { weight: number }),
            b'C' => Some(Self::Confirm { locked_ts: number }),
            _ => None,
        }
    }
}
