//! Data keys: where a user key lives in the engine.

use smallvec::SmallVec;
use tidewater_codec::mvcc::{Write, WriteType};
use tidewater_codec::{DecodeError, Key, TimeStamp, bytes, number};
use tidewater_proto::internal::branch;

/// First byte of every data key; keys of the node itself start with a smaller one.
pub(crate) const DATA_PREFIX: u8 = b'z';

/// Enough for a row key of four integers, or an entry of an index on three.
const INLINE_BYTES: usize = 64;

/// A user key as the engine knows it, without a timestamp. A command copies each key into several tables, so short
/// keys are stored inline.
#[derive(PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct DataKey(SmallVec<[u8; INLINE_BYTES]>);

impl Clone for DataKey {
    fn clone(&self) -> Self {
        // `SmallVec::clone` copies byte by byte.
        Self::from_engine(&self.0)
    }
}

impl DataKey {
    pub(crate) fn from_raw(raw: &[u8]) -> Self {
        let len = 1 + bytes::encoded_len(raw.len());
        if len > INLINE_BYTES {
            let mut out = Vec::with_capacity(len);
            write_data_key(raw, &mut out);
            return Self(SmallVec::from_vec(out));
        }
        let (mut out, (groups, rest)) = ([0; INLINE_BYTES], raw.as_chunks::<8>());
        out[0] = DATA_PREFIX;
        for (slot, group) in out[1..].chunks_exact_mut(9).zip(groups) {
            slot[..8].copy_from_slice(group);
            slot[8] = 0xff;
        }
        out[len - 9..][..rest.len()].copy_from_slice(rest);
        out[len - 1] = 0xff - (8 - rest.len()) as u8;
        Self(SmallVec::from_buf_and_len(out, len))
    }

    /// From bytes read out of the engine.
    pub(crate) fn from_engine(bytes: &[u8]) -> Self {
        Self(SmallVec::from_slice(bytes))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn to_vec(&self) -> Vec<u8> {
        self.0.to_vec()
    }

    /// The key of the version written at `ts`; newer versions sort first.
    pub(crate) fn with_ts(&self, ts: TimeStamp) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.0.len() + 8);
        out.extend_from_slice(&self.0);
        number::write_u64_desc(ts.into_inner(), &mut out);
        out
    }

    /// Whether the key belongs to a branch table, whose base may have it although the store does not.
    pub(crate) fn is_of_branch(&self) -> bool {
        // The first group of eight bytes is stored as it is. The bounds of a range need not be valid keys.
        self.0.get(1..).is_some_and(|key| branch::split_keyspace(key).1.starts_with(branch::KEYS_START))
    }

    /// Whether a version of this key has a value, which the marker of a branch table is not.
    pub(crate) fn exists_in(&self, write: &Write) -> bool {
        write.write_type == WriteType::Put
            && !write.short_value.as_ref().is_some_and(|value| self.is_marker(value))
    }

    pub(crate) fn is_marker(&self, value: &[u8]) -> bool {
        value == branch::MARKER && self.is_of_branch()
    }

    /// The user key.
    pub(crate) fn raw(&self) -> Key {
        let mut out = Vec::with_capacity(self.0.len());
        // A data key is made by `from_raw` or comes from the engine, where only such keys are written.
        decode_raw(&self.0, &mut out).expect("a data key decodes");
        Key::new(out)
    }
}

/// Appends the data key of a user key.
pub(crate) fn write_data_key(raw: &[u8], out: &mut Vec<u8>) {
    out.push(DATA_PREFIX);
    bytes::write_bytes(raw, out);
}

/// Appends the user key of a data key without timestamp.
#[inline]
pub(crate) fn decode_raw(data_key: &[u8], out: &mut Vec<u8>) -> Result<(), DecodeError> {
    let mut input = data_key.strip_prefix(&[DATA_PREFIX]).ok_or(DecodeError::Invalid("data key"))?;
    bytes::read_bytes(&mut input, out)?;
    if input.is_empty() { Ok(()) } else { Err(DecodeError::Invalid("data key")) }
}

/// Splits a versioned engine key.
#[inline]
pub(crate) fn split_ts(versioned: &[u8]) -> Result<(&[u8], TimeStamp), DecodeError> {
    let at = versioned.len().checked_sub(8).ok_or(DecodeError::UnexpectedEnd("versioned key"))?;
    let (key, mut ts) = versioned.split_at(at);
    Ok((key, TimeStamp::new(number::read_u64_desc(&mut ts)?)))
}

/// The engine range of the user keys `start..end`; an empty end is unbounded.
pub(crate) fn data_range(start: &[u8], end: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let lower = if start.is_empty() { vec![DATA_PREFIX] } else { DataKey::from_raw(start).to_vec() };
    let upper = if end.is_empty() { vec![DATA_PREFIX + 1] } else { DataKey::from_raw(end).to_vec() };
    (lower, upper)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_keys_round_trip_and_order() {
        let key = DataKey::from_raw(b"hello world");
        assert_eq!(key.raw().as_bytes(), b"hello world");
        let (data, ts) =
            split_ts(&key.with_ts(TimeStamp::new(7))).map(|(key, ts)| (key.to_vec(), ts)).unwrap();
        assert_eq!((data.as_slice(), ts), (key.as_bytes(), TimeStamp::new(7)));
        assert!(key.with_ts(TimeStamp::new(8)) < key.with_ts(TimeStamp::new(7)));
        assert!(DataKey::from_raw(b"") < DataKey::from_raw(b"\0"));
        assert_eq!(data_range(b"", b""), (b"z".to_vec(), b"{".to_vec()));
    }

    #[test]
    fn inline_keys_agree_with_the_codec() {
        for len in 0..100 {
            let (raw, mut expected) = ((1..=len).collect::<Vec<u8>>(), Vec::new());
            write_data_key(&raw, &mut expected);
            assert_eq!(DataKey::from_raw(&raw).as_bytes(), expected);
        }
    }
}
