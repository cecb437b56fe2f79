//! Reads and locks of a store in the same process, without messages.

use std::time::Duration;

use bytes::Bytes;

use crate::kvrpcpb::Context;

/// The keys of one part of a direct read.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Keys<'k> {
    /// A single key.
    One(&'k [u8]),
    /// From the first key up to the second, which is excluded.
    Ascending(&'k [u8], &'k [u8]),
    /// The same keys in reverse order.
    Descending(&'k [u8], &'k [u8]),
    /// Like [`Self::Ascending`], for rows with integer handles. The store can enumerate their possible keys.
    Handles(&'k [u8], &'k [u8]),
}

impl<'k> Keys<'k> {
    /// The least key.
    #[inline]
    pub fn start(self) -> &'k [u8] {
        match self {
            Self::One(key) => key,
            Self::Ascending(start, _) | Self::Descending(start, _) | Self::Handles(start, _) => start,
        }
    }
}

/// Receives the position of a part, a key and its value. Returns whether the read is to continue.
pub type Visitor<'v> = dyn FnMut(usize, &[u8], &[u8]) -> bool + 'v;

/// A fair, exclusive pessimistic lock on one key.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct KeyLock<'k> {
    /// The key to lock.
    pub key: &'k [u8],
    /// The transaction's primary key.
    pub primary: &'k [u8],
    /// The transaction's start.
    pub start_ts: u64,
    /// The statement's read time.
    pub for_update_ts: u64,
    /// Counts from the transaction's start.
    pub ttl_ms: u64,
    /// The key is being inserted.
    pub must_not_exist: bool,
}

/// The commands for which building a message costs more than executing it.
///
/// Each returns its result and the time that it took. It returns `None`, having changed nothing, if it would wait or
/// fail. The caller then sends the equivalent message, whose response tells why.
#[deprecated(
    since = "0.1.2",
    note = "use `StoreService::call`; Tidewater's client no longer calls this trait"
)]
pub trait DirectStore {
    /// Reads one key.
    fn get(&self, context: &Context, key: &[u8], version: u64) -> Option<(Option<Bytes>, Duration)>;

    /// Reads keys of one region, and counts those found. It may give up after it has visited some.
    fn read(
        &self,
        context: &Context,
        parts: &[Keys<'_>],
        version: u64,
        visit: &mut Visitor<'_>,
    ) -> Option<(u64, Duration)>;

    /// Locks a key. Returns whether it exists, and the timestamp of a commit after `for_update_ts`, or zero.
    fn lock(&self, context: &Context, lock: &KeyLock<'_>) -> Option<((bool, u64), Duration)>;
}
