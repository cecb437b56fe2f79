//! A short range of integer handles whose rows are hot is read from the row cache.
//!
//! Rows that are read often are often written, and a scan passes all their versions until garbage is collected. Such a
//! range can hold few keys, so it is the same as a read of each of them.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use tidewater_codec::TimeStamp;
use tidewater_proto::internal::handles::{IntRowKey, keys_between};

use crate::mvcc::DataKey;
use crate::row_cache::RowCache;

/// Handles of a range that is short.
const HANDLES_MAX: usize = 256;
/// A key that the cache does not know costs a seek. So many of them are borne, and one in eight beside.
const MISSES_MIN: usize = 3;
/// So few handles, as an index lookup makes them of adjacent rows, are always read one by one, which caches them.
const HANDLES_FEW: usize = 8;

/// A key of a range, and what the cache knows of it.
pub(crate) struct Probed {
    pub(crate) key: IntRowKey,
    /// `Some(None)`: it is deleted.
    pub(crate) value: Option<Option<Bytes>>,
}

/// All keys that a range can hold in ascending order, if they are few and nearly all known. The read has
/// been noted, and has met no lock in memory.
pub(crate) fn probe(rows: &RowCache, range: Range<&[u8]>, read_ts: TimeStamp) -> Option<Vec<Probed>> {
    let keys: Vec<IntRowKey> = keys_between(range.start, range.end, HANDLES_MAX)?.collect();
    let (mut probed, mut misses) = (Vec::with_capacity(keys.len()), 0);
    let end = rows.look_at_rows(keys.iter().map(|key| DataKey::from_raw(key)), |newest| {
        let value = newest.filter(|newest| newest.commit_ts.0 <= read_ts).map(|newest| newest.value.clone());
        misses += usize::from(value.is_none() && keys.len() > HANDLES_FEW);
        if misses > MISSES_MIN + probed.len() / 8 {
            return ControlFlow::Break(());
        }
        probed.push(Probed { key: keys[probed.len()], value });
        ControlFlow::Continue(())
    });
    (end.is_continue() && misses * 2 < probed.len()).then_some(probed)
}
