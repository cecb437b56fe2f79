//! The net effect of a sequence of operations, and reads of a database through it.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

use crate::device::{DeviceError, KeyAndValue, LogOp};

/// Equivalent to deleting its ranges and then writing its values.
#[derive(Debug, Default)]
pub(in crate::device) struct Changes {
    /// From the start of each range to its end. Ranges neither overlap nor touch.
    deleted: BTreeMap<Vec<u8>, Vec<u8>>,
    values: BTreeMap<Vec<u8>, Vec<u8>>,
    bytes: usize,
}

/// The order of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::device) enum Order {
    Ascending,
    Descending,
}

impl Changes {
    pub(in crate::device) fn apply(&mut self, ops: Vec<LogOp>) {
        for op in ops {
            match op {
                LogOp::Put(key, value) => {
                    let key_bytes = key.len();
                    self.bytes += key_bytes + value.len();
                    self.bytes -= self.values.insert(key, value).map_or(0, |old| key_bytes + old.len());
                }
                LogOp::DeleteRange(start, end) if start < end => self.delete(start, end),
                LogOp::DeleteRange(..) => {}
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.deleted.is_empty() && self.values.is_empty()
    }

    /// The bytes of its keys and values.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Operations with the same effect.
    pub(super) fn ops(&self) -> Vec<LogOp> {
        self.deleted.iter().map(delete_op).chain(self.values.iter().map(put_op)).collect()
    }

    /// Operations with the same effect on the keys in a range.
    pub(in crate::device) fn ops_in(&self, start: &[u8], end: &[u8]) -> Vec<LogOp> {
        if start >= end {
            return Vec::new();
        }
        let values = self.values.range::<[u8], _>((Included(start), Excluded(end)));
        self.deleted_near(start, end).map(delete_op).chain(values.map(put_op)).collect()
    }

    /// The value of a key; `None` if the key is unchanged.
    pub(in crate::device) fn get(&self, key: &[u8]) -> Option<Option<Vec<u8>>> {
        match self.values.get(key) {
            Some(value) => Some(Some(value.clone())),
            None => self.deleted_near(key, key).any(|(_, end)| key < &end[..]).then_some(None),
        }
    }

    /// The entries in a range of a database with these changes, which must have no value outside that range.
    ///
    /// `stored` reads a range of the database in the same order. It is never asked for deleted keys, which may be many,
    /// or damaged.
    pub(in crate::device) fn read<I: Iterator<Item = Result<KeyAndValue, DeviceError>>>(
        self,
        (start, end): (&[u8], &[u8]),
        order: Order,
        mut stored: impl FnMut(Vec<u8>, Vec<u8>) -> I,
    ) -> impl Iterator<Item = Result<KeyAndValue, DeviceError>> {
        let (mut kept, mut from) = (Vec::new(), start);
        for (deleted_start, deleted_end) in
            self.deleted_near(start, end).collect::<Vec<_>>().into_iter().rev()
        {
            kept.push((from.to_vec(), deleted_start.clone()));
            from = &deleted_end[..];
        }
        kept.push((from.to_vec(), end.to_vec()));
        kept.retain(|(start, end)| start < end);
        let mut values: Vec<_> = self.values.into_iter().collect();
        if order == Order::Descending {
            kept.reverse();
            values.reverse();
        }
        let mut values = values.into_iter().peekable();
        let mut stored = kept.into_iter().flat_map(move |(start, end)| stored(start, end)).peekable();
        std::iter::from_fn(move || {
            let (Some((changed, _)), Some(Ok((unchanged, _)))) = (values.peek(), stored.peek()) else {
                return stored.next().or_else(|| values.next().map(Ok));
            };
            if changed == unchanged {
                stored.next();
            } else if (unchanged < changed) == (order == Order::Ascending) {
                return stored.next();
            }
            values.next().map(Ok)
        })
    }

    fn delete(&mut self, mut start: Vec<u8>, mut end: Vec<u8>) {
        let covered = self.values.range::<[u8], _>((Included(&start[..]), Excluded(&end[..])));
        for key in covered.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            self.bytes -= self.values.remove(&key).map_or(0, |value| key.len() + value.len());
        }
        let near: Vec<_> =
            self.deleted_near(&start, &end).map(|(start, end)| (start.clone(), end.clone())).collect();
        for (other_start, other_end) in near {
            self.deleted.remove(&other_start);
            self.bytes -= other_start.len() + other_end.len();
            (start, end) = (start.min(other_start), end.max(other_end));
        }
        self.bytes += start.len() + end.len();
        self.deleted.insert(start, end);
    }

    /// The deleted ranges that overlap or touch a range, from the last to the first.
    fn deleted_near<'a>(
        &'a self,
        start: &'a [u8],
        end: &[u8],
    ) -> impl Iterator<Item = (&'a Vec<u8>, &'a Vec<u8>)> + use<'a> {
        let before_end = self.deleted.range::<[u8], _>((Unbounded, Included(end))).rev();
        before_end.take_while(move |(_, deleted_end)| &deleted_end[..] >= start)
    }
}

fn put_op((key, value): (&Vec<u8>, &Vec<u8>)) -> LogOp {
    LogOp::Put(key.clone(), value.clone())
}

fn delete_op((start, end): (&Vec<u8>, &Vec<u8>)) -> LogOp {
    LogOp::DeleteRange(start.clone(), end.clone())
}
