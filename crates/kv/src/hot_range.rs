//! A short range of integer handles whose rows are hot is read from the row cache.
//!
//! Rows that are read often are often written, and a scan passes all their versions until garbage is collected. Such a
//! range can hold few keys, so it is the same as a read of each of them.

use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;
use tidewater_codec::TimeStamp;
use tidewater_proto::internal::handles::{INT_ROW_KEY_LEN, IntRowKey, keys_between};

use crate::mvcc::DataKey;
use crate::row_cache::{ADJACENT_ROWS, RowCache};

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
    let keys = keys_between(range.start, range.end, HANDLES_MAX)?;
    let mut probed: Vec<Probed> = keys.map(|key| Probed { key, value: None }).collect();
    let is_few = probed.len() <= HANDLES_FEW;
    let (mut seen, mut misses) = (0, 0);
    let is_adjacent =
        |_: &Probed, next: &Probed| usize::from(next.key[INT_ROW_KEY_LEN - 1]) % ADJACENT_ROWS > 0;
    for group in probed.chunk_by_mut(is_adjacent) {
        let keys: SmallVec<[DataKey; ADJACENT_ROWS]> =
            group.iter().map(|row| DataKey::from_raw(&row.key)).collect();
        let mut unfilled = group.iter_mut();
        rows.look_at_rows(&keys, |newest| {
            let row = unfilled.next().expect("each key is visited once");
            row.value =
                newest.filter(|newest| newest.commit_ts.0 <= read_ts).map(|newest| newest.value.clone());
            misses += usize::from(row.value.is_none() && !is_few);
        });
        seen += keys.len();
        if misses > MISSES_MIN + (seen - 1) / 8 {
            return None;
        }
    }
    (misses * 2 < probed.len()).then_some(probed)
}
