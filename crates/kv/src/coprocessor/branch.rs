//! The two requests by which a client runs a plan fragment over a branch table: one reads a page of the branch's
//! changes, and the other applies them to a scan of the base.
//!
//! The ranges of that scan are cut around each changed key. A key that was not deleted remains as a point range, whose
//! value comes from the request.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use tidewater_codec::{Key, PhysicalTableId, physical_key};
use tidewater_proto::coprocessor::{self, KeyRange};
use tidewater_proto::internal::branch::{
    Change, Changes, ChangesRequest, Fragment, MARKER, TABLE_PREFIX_LEN, split_keyspace,
};

use super::{CoprocessorError, RangeSource, ReadView};
use crate::columnar::Parts;
use crate::error::CommandError;
use crate::mvcc::Direction;

const PAGE_CHANGES_MAX: u64 = 8192;
/// A page ends with the change that reaches this size.
const PAGE_BYTES_MAX: usize = 1 << 20;

/// The changes of a branch table in the ranges of a request.
pub(crate) struct Overlay {
    table_prefix: Key,
    /// By the keys of the base.
    values: BTreeMap<Bytes, Bytes>,
}

impl Overlay {
    pub(super) fn get(&self, key: &[u8]) -> Option<&Bytes> {
        self.values.get(key)
    }

    /// Turns a key of the base into that of the branch table. A key that a scan has left out stays empty.
    pub(super) fn branch_key<'k>(&self, key: &[u8], buffer: &'k mut Vec<u8>) -> &'k [u8] {
        let (keyspace, key) = split_keyspace(key);
        buffer.clear();
        if let Some(suffix) = key.get(TABLE_PREFIX_LEN..) {
            buffer.extend_from_slice(keyspace);
            buffer.extend_from_slice(self.table_prefix.as_bytes());
            buffer.extend_from_slice(suffix);
        }
        buffer
    }
}

/// Replaces a [`Fragment`] with the request inside it.
pub(super) fn unwrap(
    request: &mut coprocessor::Request,
    view: &mut ReadView,
) -> Result<(), CoprocessorError> {
    let fragment = Fragment::decode(request.data.clone())
        .map_err(|error| CoprocessorError::invalid(format!("malformed branch fragment: {error}")))?;
    if !fragment.changes.is_sorted_by(|one, next| one.suffix < next.suffix) {
        return Err(CoprocessorError::invalid("the changes of a branch fragment are not sorted"));
    }
    let prefix = table_prefix(&request.ranges)?;
    let changes = fragment.changes.into_iter();
    let changes = changes.map(|change| (Bytes::from([&prefix[..], &change.suffix].concat()), change.value));
    let (ranges, values) = apply(std::mem::take(&mut request.ranges), changes);
    (request.tp, request.data, request.ranges) = (fragment.kind, fragment.data, ranges);
    // Only the row source looks at the values.
    view.parts = Parts::default();
    view.cached.take_if(|_| !values.is_empty());
    let table_prefix = physical_key::table_prefix(PhysicalTableId(fragment.table));
    view.overlay = Some(Arc::new(Overlay { table_prefix, values }));
    Ok(())
}

/// Cuts ascending ranges around ascending changes. Also returns the values of the changes that remain as points.
fn apply(
    ranges: Vec<KeyRange>,
    changes: impl Iterator<Item = (Bytes, Bytes)>,
) -> (Vec<KeyRange>, BTreeMap<Bytes, Bytes>) {
    let (mut changes, mut pieces, mut values) = (changes.peekable(), Vec::new(), BTreeMap::new());
    for KeyRange { mut start, end } in ranges {
        while let Some((key, value)) = changes.next_if(|(key, _)| *key < end) {
            if key < start {
                continue;
            }
            if start < key {
                pieces.push(KeyRange { start, end: key.clone() });
            }
            start = [&key[..], &[0]].concat().into();
            if value != MARKER {
                pieces.push(KeyRange { start: key.clone(), end: start.clone() });
                values.insert(key, value);
            }
        }
        if start < end {
            pieces.push(KeyRange { start, end });
        }
    }
    (pieces, values)
}

/// Why a page has ended before its last row.
enum Stop {
    Full,
    Failed(CommandError),
}

impl From<CommandError> for Stop {
    fn from(error: CommandError) -> Self {
        Self::Failed(error)
    }
}

/// Answers a [`ChangesRequest`].
pub(super) fn changes(
    request: coprocessor::Request,
    view: ReadView,
) -> Result<coprocessor::Response, CoprocessorError> {
    let ChangesRequest { is_descending } = ChangesRequest::decode(request.data)
        .map_err(|error| CoprocessorError::invalid(format!("malformed request for changes: {error}")))?;
    let prefix = table_prefix(&request.ranges)?;
    let (start, end) =
        (request.ranges[0].start.clone(), request.ranges[request.ranges.len() - 1].end.clone());
    let direction = if is_descending { Direction::Backward } else { Direction::Forward };
    let rows = request.paging_size.clamp(1, PAGE_CHANGES_MAX) as usize;
    let (mut changes, mut bytes) = (Vec::new(), 0);
    let read = RangeSource::new(view, request.ranges, direction, false).read(rows, |key, value| {
        let suffix = Bytes::copy_from_slice(&key[prefix.len()..]);
        changes.push(Change { suffix, value: Bytes::copy_from_slice(value) });
        bytes += key.len() + value.len();
        if bytes >= PAGE_BYTES_MAX { Err(Stop::Full) } else { Ok(()) }
    });
    let is_full = match read {
        Ok(count) => count == rows,
        Err(Stop::Full) => true,
        Err(Stop::Failed(error)) => return Err(error.into()),
    };
    let range = changes.last().filter(|_| is_full).map(|last| match direction {
        Direction::Forward => KeyRange { start, end: [&prefix[..], &last.suffix, &[0]].concat().into() },
        Direction::Backward => KeyRange { start: [&prefix[..], &last.suffix].concat().into(), end },
    });
    Ok(coprocessor::Response {
        data: Changes { changes }.encode_to_vec().into(),
        range,
        ..Default::default()
    })
}

/// The prefixes of the keyspace and the table in which all ranges lie.
fn table_prefix(ranges: &[KeyRange]) -> Result<Bytes, CoprocessorError> {
    let prefix = ranges.first().and_then(|first| {
        let len = split_keyspace(&first.start).0.len() + TABLE_PREFIX_LEN;
        (len <= first.start.len()).then(|| first.start.slice(..len))
    });
    let contains_all = |prefix: &Bytes| {
        let end = Key::new(&prefix[..]).prefix_next();
        ranges.iter().all(|range| {
            range.start.starts_with(prefix) && !range.end.is_empty() && &range.end[..] <= end.as_bytes()
        })
    };
    prefix.filter(contains_all).ok_or_else(|| CoprocessorError::invalid("the ranges do not lie in one table"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_cut_around_changes() {
        let range =
            |start: &'static str, end: &'static str| KeyRange { start: start.into(), end: end.into() };
        let changes = [("a", &b"1"[..]), ("b", MARKER), ("c", b"2"), ("d", b"3"), ("f", b"4"), ("k", MARKER)];
        let changes = changes.into_iter().map(|(key, value)| (Bytes::from(key), Bytes::from(value)));
        let (pieces, values) = apply(vec![range("b", "d"), range("f", "f\0"), range("k", "k\0")], changes);
        assert_eq!(pieces, [range("b\0", "c"), range("c", "c\0"), range("c\0", "d"), range("f", "f\0")]);
        assert_eq!(values, BTreeMap::from([("c".into(), "2".into()), ("f".into(), "4".into())]));
    }

    #[test]
    fn ranges_must_lie_in_one_table() {
        let range =
            |start: &'static str, end: &'static str| KeyRange { start: start.into(), end: end.into() };
        assert_eq!(table_prefix(&[range("t12345678a", "t12345679")]).unwrap(), "t12345678");
        assert_eq!(table_prefix(&[range("x001t12345678", "x001t12345678b")]).unwrap(), "x001t12345678");
        for ranges in
            [vec![], vec![range("t1", "t2")], vec![range("t12345678", "")], vec![range("t12345678", "u")]]
        {
            assert!(table_prefix(&ranges).is_err(), "{ranges:?}");
        }
    }
}
