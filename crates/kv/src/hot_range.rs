//! A short range of integer handles whose rows are hot is read from the row cache.
//!
//! Rows that are read often are often written, and a scan passes all their versions until garbage is collected. Such a
//! range can hold few keys, so it is the same as a read of each of them.

use std::ops::Range;

use bytes::Bytes;
use tidewater_codec::TimeStamp;

use crate::mvcc::DataKey;
use crate::row_cache::{Look, RowCache};

/// `t`, table id, `_r`.
const PREFIX_LEN: usize = 1 + 8 + 2;
/// With the handle.
pub(crate) const INT_ROW_KEY_LEN: usize = PREFIX_LEN + 8;
/// Handles of a range that is short.
const HANDLES_MAX: u64 = 256;
/// A key that the cache does not know costs a seek. So many of them are borne, and one in eight beside.
const MISSES_MIN: usize = 3;
/// So few handles, as an index lookup makes them of adjacent rows, are always read one by one, which caches them.
const HANDLES_FEW: u64 = 8;

/// A key of a range, and what the cache knows of it.
pub(crate) struct Probed {
    pub(crate) key: [u8; INT_ROW_KEY_LEN],
    /// `Some(None)`: it is deleted.
    pub(crate) value: Option<Option<Bytes>>,
}

/// All keys that a range can hold in ascending order, if they are few and nearly all known. The read has
/// been noted, and has met no lock in memory.
pub(crate) fn probe(rows: &RowCache, range: Range<&[u8]>, read_ts: TimeStamp) -> Option<Vec<Probed>> {
    let mut key = <[u8; INT_ROW_KEY_LEN]>::try_from(range.start).ok()?;
    let (end, behind) = range.end.split_first_chunk::<INT_ROW_KEY_LEN>()?;
    let handle = |key: &[u8; INT_ROW_KEY_LEN]| key.last_chunk().map(|bytes| u64::from_be_bytes(*bytes));
    let first = handle(&key)?;
    let count = handle(end)?.checked_sub(first)?.checked_add(u64::from(!behind.is_empty()))?;
    if key[..PREFIX_LEN] != end[..PREFIX_LEN] || count > HANDLES_MAX {
        return None;
    }
    let (mut probed, mut misses) = (Vec::with_capacity(count as usize), 0);
    for offset in 0..count {
        key[PREFIX_LEN..].copy_from_slice(&(first + offset).to_be_bytes());
        let value = match rows.look(&DataKey::from_raw(&key)) {
            Look::Known(newest) if newest.commit_ts.0 <= read_ts => Some(newest.value),
            Look::Known(_) | Look::Unknown(_) => None,
        };
        misses += usize::from(value.is_none() && count > HANDLES_FEW);
        if misses > MISSES_MIN + probed.len() / 8 {
            return None;
        }
        probed.push(Probed { key, value });
    }
    (misses * 2 < probed.len()).then_some(probed)
}
