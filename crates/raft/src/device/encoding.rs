//! Operations as the payload of a record: for each, a kind and two strings with their lengths.

use super::LogOp;

pub(super) const PUT: u8 = 1;
const DELETE_RANGE: u8 = 2;

pub(super) fn encode(op: &LogOp, payload: &mut Vec<u8>) {
    match op {
        LogOp::Put(key, value) => encode_pair(PUT, key, value, payload),
        LogOp::DeleteRange(start, end) => encode_pair(DELETE_RANGE, start, end, payload),
    }
}

pub(super) fn encode_pair(kind: u8, first: &[u8], second: &[u8], payload: &mut Vec<u8>) {
    payload.push(kind);
    for bytes in [first, second] {
        let length = u32::try_from(bytes.len()).expect("entries stay far below 4 GiB");
        payload.extend(length.to_le_bytes());
        payload.extend(bytes);
    }
}

/// The number of bytes that [`encode`] appends.
#[cfg(feature = "rocksdb")]
pub(super) fn length(op: &LogOp) -> usize {
    let (LogOp::Put(first, second) | LogOp::DeleteRange(first, second)) = op;
    1 + 2 * size_of::<u32>() + first.len() + second.len()
}

pub(super) fn decode(mut payload: &[u8]) -> Option<Vec<LogOp>> {
    let mut ops = Vec::new();
    while let Some((&kind, rest)) = payload.split_first() {
        let (first, rest) = take(rest)?;
        let (second, rest) = take(rest)?;
        ops.push(match kind {
            PUT => LogOp::Put(first.to_vec(), second.to_vec()),
            DELETE_RANGE => LogOp::DeleteRange(first.to_vec(), second.to_vec()),
            _ => return None,
        });
        payload = rest;
    }
    Some(ops)
}

fn take(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}
