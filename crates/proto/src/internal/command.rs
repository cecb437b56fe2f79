//! The typed commands of the data path.
//!
//! A store has one handler for each. A client in the same process passes the command as it is; for any other,
//! [`wire`](crate::internal::wire) converts it to and from the messages of the public protocol.

use std::time::Duration;

use bytes::Bytes;

use crate::internal::rangelockpb;
use crate::kvrpcpb::prewrite_request::PessimisticAction;
use crate::kvrpcpb::{Assertion, AssertionLevel, Context, KeyError, Op};
use crate::{Keys, errorpb};

/// From this [`Commit::txn_size`] on, a transaction is large. A store then never locks a key again that the transaction
/// has committed, so readers may take the locks of a committed one for its versions.
pub const LARGE_TXN_KEYS: u64 = 4_096;

/// A transaction with more intentions sets [`Mutation::must_be_held`] for none of them. A leader passes on this many of
/// each transaction.
pub const VERIFIED_INTENTIONS_MAX: usize = 1_024;

/// Reads keys and ranges of one region. It borrows its keys, so that a short read allocates nothing.
#[derive(Debug, Clone, Copy)]
pub struct Read<'r> {
    /// The region, the isolation level, and the locks that the read may pass.
    pub context: &'r Context,
    /// The timestamp of the snapshot.
    pub ts: u64,
    /// They are read in this order.
    pub parts: &'r [Keys<'r>],
    /// The IDs of the columns whose large values may be replaced by a placeholder.
    pub omitted: &'r [i64],
    /// Values are returned empty.
    pub keys_only: bool,
}

/// What a read has found under a key.
#[derive(Debug)]
pub enum Entry<'v> {
    /// A value under the cursor.
    Borrowed(&'v [u8]),
    /// A value that can be kept without a copy.
    Shared(Bytes),
    /// A lock that hides the value.
    Locked(Box<KeyError>),
}

/// Receives the position of a part, a key and its entry. Returns whether the read is to continue.
pub type EntryVisitor<'v> = dyn FnMut(usize, &[u8], Entry<'_>) -> bool + 'v;

/// A command that changes the state of a store.
#[derive(Debug, Clone, PartialEq)]
#[allow(clippy::large_enum_variant, reason = "the largest is the most frequent")]
pub enum Command {
    /// Returns [`Output::Locked`].
    Lock(Lock),
    /// Returns [`Output::Done`].
    Confirm(Confirm),
    /// Returns [`Output::Prewritten`].
    Commit(Commit),
    /// Compacts the store's replica of a region. Returns [`Output::Done`].
    Compact(Context),
}

/// Takes pessimistic locks on keys of one region.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Lock {
    /// The region.
    pub context: Context,
    /// In ascending order.
    pub keys: Vec<KeyToLock>,
    /// The transaction's primary key.
    pub primary: Bytes,
    /// The transaction has no lock yet.
    pub is_first: bool,
    /// The transaction's start.
    pub start_ts: u64,
    /// The statement's read time.
    pub for_update_ts: u64,
    /// The transaction commits no earlier.
    pub min_commit_ts: u64,
    /// Counts from the transaction's start.
    pub ttl_ms: u64,
    /// The kind of lock.
    pub mode: LockMode,
    /// How long the store may wait for other transactions. Zero stands for its default.
    pub wait: Option<Duration>,
    /// Fills [`LockedKey::value`].
    pub returns_values: bool,
    /// Fills [`LockedKey::exists`] for exclusive locks.
    pub checks_existence: bool,
    /// Keys that do not exist stay unlocked. This requires `returns_values`.
    pub only_if_exists: bool,
}

/// One key of a [`Lock`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyToLock {
    /// The key.
    pub key: Bytes,
    /// The key is being inserted.
    pub must_not_exist: bool,
}

/// The kind of a lock. The `weight` is the work that a rollback would discard; the lightest transaction of a deadlock
/// is its victim.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "the only field is described above")]
pub enum LockMode {
    /// TiKV's exclusive lock: all keys or none, and a newer commit is a conflict.
    #[default]
    Plain,
    /// Exclusive, in key order and in order of arrival, and in spite of newer commits.
    Exclusive { weight: u64 },
    /// Like `Exclusive`, but other transactions may hold shared locks on the same keys.
    Shared { weight: u64 },
}

/// The result of locking one key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LockedKey {
    /// `None` if the store has not looked.
    pub exists: Option<bool>,
    /// Present if values were requested and the key exists.
    pub value: Option<Bytes>,
    /// A store without shared locks grants exclusive ones.
    pub is_shared: bool,
    /// A commit after `for_update_ts` in spite of which the key is locked; zero if there is none.
    pub conflict_ts: u64,
}

/// Verifies shared locks for a commit.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Confirm {
    /// The region.
    pub context: Context,
    /// In ascending order.
    pub claims: Vec<Claim>,
    /// The transaction's start.
    pub start_ts: u64,
    /// No other transaction may write the keys up to this timestamp.
    pub commit_ts: u64,
    /// This and the next two fields are for a store without shared locks, which takes exclusive ones instead.
    pub primary: Bytes,
    /// The transaction's last read time.
    pub for_update_ts: u64,
    /// Counts from the transaction's start.
    pub ttl_ms: u64,
}

/// A shared lock that a commit relies on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claim {
    /// The key.
    pub key: Bytes,
    /// The key must be unchanged since this timestamp.
    pub locked_ts: u64,
}

/// Checks and writes the keys of a transaction. Its [`CommitPath`] tells whether that commits it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Commit {
    /// The region, and whether a full disk accepts the writes.
    pub context: Context,
    /// In ascending order of their keys.
    pub mutations: Vec<Mutation>,
    /// The transaction's primary key.
    pub primary: Bytes,
    /// The transaction's start.
    pub start_ts: u64,
    /// Zero for an optimistic transaction.
    pub for_update_ts: u64,
    /// The transaction commits no earlier.
    pub min_commit_ts: u64,
    /// The store chooses no later commit timestamp. Zero is no limit.
    pub max_commit_ts: u64,
    /// Counts from the transaction's start.
    pub ttl_ms: u64,
    /// The number of keys in the whole transaction.
    pub txn_size: u64,
    /// The commit protocol.
    pub path: CommitPath,
    /// The shared locks that a one-phase commit confirms and releases.
    pub claims: Vec<Claim>,
    /// If present, a one-phase commit confirms these ranges and releases all range locks of the transaction.
    pub ranges: Option<Vec<rangelockpb::Claim>>,
    /// If present, the store may keep large values apart from their rows.
    pub large_values: Option<LargeValues>,
    /// The keys may lie in any regions of which the store has the only copy.
    pub across_regions: bool,
    /// The client is Tidewater's: it guards some keys by others, and decides itself how long to wait for locks.
    pub is_guarded: bool,
    /// Fails if the store cannot rule out that a holder of a shared lock on an unlocked key has committed since the
    /// transaction started.
    pub is_strict: bool,
    /// Newer versions are no conflict, except for inserts.
    pub skips_constraint_check: bool,
    /// How far [`Mutation::assertion`] is checked.
    pub assertions: AssertionLevel,
}

/// One key of a [`Commit`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mutation {
    /// What happens to the key.
    pub op: Op,
    /// The key.
    pub key: Bytes,
    /// Empty unless it is a put or an insert.
    pub value: Bytes,
    /// Whether the key is locked already, needs a check for conflicts, or is guarded by another key.
    pub check: PessimisticAction,
    /// The commit in spite of which the key was locked; zero if there is none.
    pub conflict_ts: u64,
    /// The transaction's lock or intention on the key must not have been lost.
    pub must_be_held: bool,
    /// What the client expects of the key.
    pub assertion: Assertion,
}

/// How a transaction commits. A store may fall back from one phase or async commit to two phases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CommitPath {
    /// The keys are locked, and the client brings a commit timestamp later.
    TwoPhase {
        /// Readers wait for the locks instead of pushing the commit timestamp.
        refuses_pushes: bool,
    },
    /// The transaction is committed once all its keys are locked.
    Async {
        /// All keys except the primary, in the command that has the primary.
        secondaries: Vec<Bytes>,
    },
    /// The command has the whole transaction, and commits it.
    OnePhase {
        /// The secondaries, if async commit is the fallback.
        or_async: Option<Vec<Bytes>>,
    },
    /// The keys are locked already. The command fills in the writes of a prepared transaction, and raises the time to
    /// live. With a `min_commit_ts` of zero, readers can no longer push these locks.
    Amend,
}

/// What a [`Commit`] says about large column values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LargeValues {
    /// The IDs of the columns in which a placeholder stands for the previous value.
    pub kept: Vec<i64>,
    /// Some row has a placeholder, so a store that does not know them must refuse the command.
    pub has_placeholders: bool,
}

/// The result of a [`Commit`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Prewritten {
    /// The lower bound of an async commit; zero if the store requires two phases.
    pub min_commit_ts: u64,
    /// Zero unless the transaction has committed in one phase.
    pub commit_ts: u64,
}

/// The result of a [`Command`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// One entry for each key.
    Locked(Vec<LockedKey>),
    /// See [`Prewritten`].
    Prewritten(Prewritten),
    /// The command has no result.
    Done,
}

/// Why a [`Command`] has no result.
#[derive(Debug, Clone, PartialEq)]
pub enum Refusal {
    /// The store does not serve the region as the command names it.
    Region(Box<errorpb::Error>),
    /// At least one error.
    Keys(Vec<KeyError>),
    /// The store is TiKV, or of a release that does not know the command.
    Unsupported,
    /// The response does not fit the command, so nothing is known about the outcome.
    Malformed,
}

/// What a store responds to a [`Command`].
pub type Outcome<T = Output> = Result<T, Refusal>;

impl Command {
    /// The region that the command addresses.
    pub fn context(&self) -> &Context {
        match self {
            Self::Lock(Lock { context, .. })
            | Self::Confirm(Confirm { context, .. })
            | Self::Commit(Commit { context, .. })
            | Self::Compact(context) => context,
        }
    }
}

impl LockMode {
    /// `None` unless the request is fair.
    pub fn weight(self) -> Option<u64> {
        match self {
            Self::Plain => None,
            Self::Exclusive { weight } | Self::Shared { weight } => Some(weight),
        }
    }

    /// Whether others may share the keys.
    pub fn is_shared(self) -> bool {
        matches!(self, Self::Shared { .. })
    }
}

impl Default for CommitPath {
    fn default() -> Self {
        Self::TwoPhase { refuses_pushes: false }
    }
}

impl Entry<'_> {
    /// `None` if the key is locked.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        match self {
            Self::Borrowed(value) => Some(value),
            Self::Shared(value) => Some(value),
            Self::Locked(_) => None,
        }
    }

    /// The value, or the lock that hides it.
    #[inline]
    pub fn into_value(self) -> Result<Bytes, Box<KeyError>> {
        match self {
            Self::Borrowed(value) => Ok(Bytes::copy_from_slice(value)),
            Self::Shared(value) => Ok(value),
            Self::Locked(error) => Err(error),
        }
    }
}
