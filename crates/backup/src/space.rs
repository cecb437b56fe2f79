//! The maps of keys that a cluster has, and how each is read.

use std::ops::Range;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tidewater_codec::{Key, StartTs};
use tidewater_txn::internal::{is_tikv, owned_ranges};
use tidewater_txn::{RawClient, RawEntries, RawEntry, RawFamily, RawKeys, Scan, TxnClient, TxnError};

use crate::file::Pair;

/// A map of keys: equal bytes are different keys in each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Space {
    /// Keys of transactions, in whatever keyspace.
    #[default]
    Transactions,
    /// Raw keys of clients without a keyspace.
    Raw,
    /// The same in the column family `lock`.
    RawLock,
    /// The same in the column family `write`.
    RawWrite,
    /// Raw keys of all keyspaces: they begin with the three bytes of their keyspace's id.
    KeyspacesRaw,
    /// The same in the column family `lock`.
    KeyspacesRawLock,
    /// The same in the column family `write`.
    KeyspacesRawWrite,
}

impl Space {
    pub(crate) const ALL: [Self; 7] = [
        Self::Transactions,
        Self::Raw,
        Self::RawLock,
        Self::RawWrite,
        Self::KeyspacesRaw,
        Self::KeyspacesRawLock,
        Self::KeyspacesRawWrite,
    ];

    /// The spaces that belong to a backup. TiKV keeps raw keys in the map of transactions, and they are not ours.
    pub(crate) fn of(client: &TxnClient) -> &'static [Self] {
        if is_tikv(client) { &[Self::Transactions] } else { &Self::ALL }
    }

    /// Who reads and writes it; `None` for transactions.
    pub(crate) fn raw_client(self, client: &TxnClient) -> Option<RawClient> {
        let (keys, family) = match self {
            Self::Transactions => return None,
            Self::Raw => (RawKeys::Plain, RawFamily::Default),
            Self::RawLock => (RawKeys::Plain, RawFamily::Lock),
            Self::RawWrite => (RawKeys::Plain, RawFamily::Write),
            Self::KeyspacesRaw => (RawKeys::OfKeyspaces, RawFamily::Default),
            Self::KeyspacesRawLock => (RawKeys::OfKeyspaces, RawFamily::Lock),
            Self::KeyspacesRawWrite => (RawKeys::OfKeyspaces, RawFamily::Write),
        };
        Some(client.raw_client(keys).with_family(family))
    }

    /// Where a region may begin so that a key is its first; `None` where regions cannot be cut at such keys.
    pub(crate) fn boundary(self, key: &[u8]) -> Option<Key> {
        match self {
            Self::Transactions => Some(Key::new(key)),
            Self::Raw | Self::RawLock | Self::RawWrite => None,
            Self::KeyspacesRaw | Self::KeyspacesRawLock | Self::KeyspacesRawWrite => {
                Some(Key::new([b"r", key].concat()))
            }
        }
    }
}

/// Reads one space of a cluster.
pub(crate) enum Reader {
    /// As of one timestamp.
    Transactions(TxnClient, StartTs),
    /// Page by page as it is.
    Raw(RawClient),
}

impl Reader {
    pub(crate) fn new(client: &TxnClient, space: Space, at: StartTs) -> Self {
        match space.raw_client(client) {
            None => Self::Transactions(client.clone(), at),
            Some(raw) => Self::Raw(raw),
        }
    }

    /// All of the space, cut along the regions.
    pub(crate) async fn ranges(&self) -> Result<Vec<Range<Key>>, TxnError> {
        let everything = Key::new(Vec::new())..Key::new(Vec::new());
        match self {
            Self::Transactions(client, at) => {
                // A restore commits at new timestamps, so the binary log could not continue after it.
                let binlog = tidewater_codec::feed::binlog_range();
                let mut ranges = owned_ranges(client);
                // Nor could materialized views continue from their timestamps.
                for omitted in [binlog, tidewater_txn::internal::refresh_state_range()] {
                    let is_used =
                        client.snapshot(*at).scan(omitted.clone()).key_only().next().await?.is_some();
                    if let Some(around) =
                        ranges.iter().rposition(|range| is_used && range.start <= omitted.start)
                    {
                        let end = std::mem::replace(&mut ranges[around].end, omitted.start);
                        ranges.insert(around + 1, omitted.end..end);
                    }
                }
                let tasks = client.split_ranges(&ranges).await?;
                Ok(tasks.into_iter().flat_map(|task| task.ranges).collect())
            }
            Self::Raw(client) => client.split_range(everything).await,
        }
    }

    pub(crate) fn pages(&self, range: Range<Key>) -> Pages {
        match self {
            Self::Transactions(client, at) => Pages::Transactions(client.snapshot(*at).scan(range)),
            Self::Raw(client) => Pages::Raw(client.entries(range)),
        }
    }
}

/// What a range holds, page by page.
pub(crate) enum Pages {
    Transactions(Scan),
    Raw(RawEntries),
}

impl Pages {
    /// The next pairs as a file has them; `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<Pair>>, TxnError> {
        Ok(match self {
            Self::Transactions(scan) => scan.next_page().await?.map(|mut page| {
                // The task can hold credentials, and a restored cluster must not continue it.
                let log_backup = TxnClient::log_backup_key();
                page.retain(|(key, _)| *key != log_backup);
                // A scan returns all rows of a branch, so it is restored as an ordinary database.
                let of_branches = tidewater_catalog::internal::Branch::local_ranges();
                page.retain(|(key, _)| !of_branches.iter().any(|range| range.contains(key)));
                page.into_iter().map(|(key, value)| (key.into_bytes().into(), value)).collect()
            }),
            Self::Raw(entries) => {
                entries.next_page().await?.map(|page| page.into_iter().map(to_pair).collect())
            }
        })
    }
}

/// In a file the value of a raw key has its expiry in front: seconds since 1970 in eight bytes, zero is never.
fn to_pair(entry: RawEntry) -> Pair {
    let expires_at = entry.expires_at.unwrap_or(0).to_le_bytes();
    (entry.key.into_bytes().into(), [&expires_at[..], &entry.value].concat().into())
}

/// The raw entry of a pair; `None` if it is none.
pub(crate) fn to_entry((key, value): &Pair) -> Option<RawEntry> {
    let expires_at = u64::from_le_bytes(*value.first_chunk()?);
    Some(RawEntry {
        key: Key::new(&key[..]),
        value: Bytes::copy_from_slice(&value[size_of::<u64>()..]),
        expires_at: (expires_at != 0).then_some(expires_at),
    })
}
