//! Cursors over the writes in memory and the spilled writes together.

use std::cmp::Ordering;
use std::fmt;
use std::iter::Peekable;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::{Extents, Write, WriteKind};
use crate::TxnError;
use crate::scan::Direction;
use crate::spill::{Layers, SpilledWrites, contains};

type Pair = (Bytes, Write);

/// Writes in key order, each key once. Later changes of the buffer do not show. It ends after an error.
pub struct Writes {
    /// Sorted. It may extend beyond `range`.
    memory: Arc<Vec<Pair>>,
    layers: Layers,
    range: Range<Key>,
    /// The first epoch of the spilled writes that are included.
    since: u64,
    cursor: Overlay<'static>,
}

impl Writes {
    pub(super) fn new(memory: Vec<Pair>, layers: Layers, range: Range<Key>, since: u64) -> Self {
        Self::open(Arc::new(memory), layers, range, since)
    }

    /// A new cursor over the part of the same snapshot that lies in a range, wherever this one stands.
    #[must_use]
    pub fn within(&self, range: &Range<Key>) -> Self {
        let start = (&self.range.start).max(&range.start);
        let end = [&self.range.end, &range.end].into_iter().filter(|end| !end.is_empty()).min();
        let range = start.clone()..end.cloned().unwrap_or_default();
        Self::open(Arc::clone(&self.memory), self.layers.clone(), range, self.since)
    }

    /// Ranges that include the writes of each kind. It reads no file.
    pub(crate) fn extents(&self) -> Extents {
        let mut extents = Extents::default();
        self.memory.iter().for_each(|(key, write)| extents.push(WriteKind::of(write), key));
        self.layers.include_extents(self.since, &mut extents);
        extents
    }

    /// A new cursor over the same snapshot without a range.
    pub(crate) fn without(&self, range: &Range<Key>) -> Self {
        let memory = match positions(&self.memory, range).is_empty() {
            true => Arc::clone(&self.memory),
            false => Arc::new(self.memory.iter().filter(|(key, _)| !contains(range, key)).cloned().collect()),
        };
        Self::open(memory, self.layers.without(range), self.range.clone(), self.since)
    }

    fn open(memory: Arc<Vec<Pair>>, layers: Layers, range: Range<Key>, since: u64) -> Self {
        let pairs = Arc::clone(&memory);
        let pairs = positions(&memory, &range).map(move |index| pairs[index].clone());
        let cursor = Overlay::new(pairs, layers.scan(&range, Direction::Forward, since), Direction::Forward);
        Self { memory, layers, range, since, cursor }
    }
}

impl Iterator for Writes {
    type Item = Result<Pair, TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.cursor.next()
    }
}

impl fmt::Debug for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writes").field("range", &self.range).finish_non_exhaustive()
    }
}

/// Merges writes in memory with the spilled writes that they override. It ends after an error.
pub(crate) struct Overlay<'a> {
    memory: Peekable<Box<dyn Iterator<Item = Pair> + Send + Sync + 'a>>,
    spilled: Peekable<SpilledWrites>,
    direction: Direction,
    has_failed: bool,
}

impl<'a> Overlay<'a> {
    /// `memory` ascends in either direction.
    pub(super) fn new(
        memory: impl DoubleEndedIterator<Item = Pair> + Send + Sync + 'a,
        spilled: SpilledWrites,
        direction: Direction,
    ) -> Self {
        let memory: Box<dyn Iterator<Item = Pair> + Send + Sync + 'a> = match direction {
            Direction::Forward => Box::new(memory),
            Direction::Backward => Box::new(memory.rev()),
        };
        Self { memory: memory.peekable(), spilled: spilled.peekable(), direction, has_failed: false }
    }
}

impl Iterator for Overlay<'_> {
    type Item = Result<Pair, TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        let order = match (self.memory.peek(), self.spilled.peek()) {
            _ if self.has_failed => return None,
            (_, None) => Ordering::Less,
            (Some((newer, _)), Some(Ok((older, _)))) => self.direction.order(newer, older),
            (_, Some(spilled)) => {
                self.has_failed = spilled.is_err();
                Ordering::Greater
            }
        };
        match order {
            Ordering::Greater => return self.spilled.next(),
            Ordering::Equal => drop(self.spilled.next()),
            Ordering::Less => {}
        }
        self.memory.next().map(Ok)
    }
}

/// The key and value of a write; `None` for a deletion.
pub(crate) fn live_value(pair: Result<Pair, TxnError>) -> Option<Result<(Bytes, Bytes), TxnError>> {
    pair.map(|(key, write)| write.value.map(|value| (key, value))).transpose()
}

/// Where the keys of a range are among sorted pairs.
fn positions(pairs: &[Pair], range: &Range<Key>) -> Range<usize> {
    let start = pairs.partition_point(|(key, _)| &key[..] < range.start.as_bytes());
    start..start + pairs[start..].partition_point(|(key, _)| contains(range, key))
}
