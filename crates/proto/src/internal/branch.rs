//! What clients and stores agree on about branch tables, which store only their differences from a base table.
//!
//! A branch table is recognized by its ID, so neither side needs a schema. A deleted key holds [`MARKER`], because a
//! real deletion would uncover the key of the base.

use bytes::Bytes;

/// The value of a deleted key. It is neither a valid row nor a valid index value.
pub const MARKER: &[u8] = b"\xff\xffdeleted";
/// The length of a table's key prefix: `t` and the ID.
pub const TABLE_PREFIX_LEN: usize = 9;
/// The prefix of all keys of branch tables.
pub const KEYS_START: &[u8] = b"t\x80\x01";
/// The first key after them.
pub const KEYS_END: &[u8] = b"t\x80\x02";

/// What follows the prefix of a table in the key of its *record*, which names its base. It sorts before the rows and
/// index entries.
pub const RECORD_SUFFIX: &[u8] = b"_b";
/// The format number. A record with a base continues with its ID and timestamp, both big-endian.
pub const RECORD_WITHOUT_BASE: &[u8] = &[1];

const ID_BITS: u32 = 48;
const KEYSPACE_PREFIX_LEN: usize = 4;

/// Makes the physical ID of a branch table from an ID that no other table has.
pub const fn physical_id(fresh: i64) -> i64 {
    fresh | 1 << ID_BITS
}

/// Whether a physical ID belongs to a branch table.
pub const fn is_branch(id: i64) -> bool {
    id >> ID_BITS == 1
}

/// Whether a key, without the prefix of a keyspace, belongs to a branch table.
#[inline]
pub fn is_branch_key(key: &[u8]) -> bool {
    key.len() >= TABLE_PREFIX_LEN && key.starts_with(KEYS_START)
}

/// Whether a key is the record of a branch table.
#[inline]
pub fn is_record(key: &[u8]) -> bool {
    is_branch_key(key) && key[TABLE_PREFIX_LEN..] == *RECORD_SUFFIX
}

/// Returns the ID and timestamp of the base that a record names, if any. The outer `None` means that it is unreadable.
pub fn decode_record(record: &[u8]) -> Option<Option<(i64, u64)>> {
    match record.strip_prefix(RECORD_WITHOUT_BASE)?.as_chunks::<8>() {
        ([], []) => Some(None),
        ([table, ts], []) => Some(Some((i64::from_be_bytes(*table), u64::from_be_bytes(*ts)))),
        _ => None,
    }
}

/// Splits a key that a store has received into the prefix of its keyspace, which may be empty, and the rest.
#[inline]
pub fn split_keyspace(key: &[u8]) -> (&[u8], &[u8]) {
    key.split_at(if key.starts_with(b"x") { KEYSPACE_PREFIX_LEN.min(key.len()) } else { 0 })
}

/// A stored key of a branch table.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Change {
    /// The key without the prefixes of its keyspace and its table.
    #[prost(bytes = "bytes", tag = "1")]
    pub suffix: Bytes,
    /// The value, or [`MARKER`].
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// A coprocessor request for one page of the stored keys in its ranges, which lie in one table.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ChangesRequest {
    /// The page begins at the end of the ranges.
    #[prost(bool, tag = "1")]
    pub is_descending: bool,
}

impl ChangesRequest {
    /// Its coprocessor request type.
    pub const TYPE: i64 = 1500;
}

/// The response to a [`ChangesRequest`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Changes {
    /// In the order of the request.
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<Change>,
}

/// A coprocessor request that runs another one on ranges of a base table, with the changes of a branch applied.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Fragment {
    /// The type of the other request.
    #[prost(int64, tag = "1")]
    pub kind: i64,
    /// Its data.
    #[prost(bytes = "bytes", tag = "2")]
    pub data: Bytes,
    /// The physical ID of the branch table, which the result reports instead of the base's.
    #[prost(int64, tag = "3")]
    pub table: i64,
    /// In ascending order. Those outside the ranges are ignored.
    #[prost(message, repeated, tag = "4")]
    pub changes: Vec<Change>,
}

impl Fragment {
    /// Its coprocessor request type.
    pub const TYPE: i64 = 1501;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_and_keys_agree() {
        let key = |id: i64| [&b"t"[..], &(id as u64 ^ 1 << 63).to_be_bytes()].concat();
        for id in [-1, 0, 7, (1 << 48) - 1, physical_id(0), physical_id(7), (1 << 49) - 1, 1 << 49, 1 << 56] {
            assert_eq!(is_branch_key(&key(id)), is_branch(id), "{id}");
            assert_eq!((KEYS_START..KEYS_END).contains(&&key(id)[..]), is_branch(id), "{id}");
        }
        assert!(is_branch(physical_id(7)) && !is_branch(7));
    }
}
