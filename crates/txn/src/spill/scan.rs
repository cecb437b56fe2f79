//! Reads several layers as one sequence of keys.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::layers::Layer;
use super::page::KeyHash;
use super::run::{Position, Version};
use crate::TxnError;
use crate::buffer::Write;
use crate::key_head::KeyHead;
use crate::scan::Direction;

/// The newest version of each key in a range. It reads nothing before its first item, and ends after an error.
///
/// Keys and values keep their blocks in memory, so a caller that holds few of them for long copies them.
#[derive(Debug)]
pub(crate) struct SpilledWrites {
    unopened: Vec<Arc<Layer>>,
    merger: Merger,
}

impl SpilledWrites {
    /// Leaves out the keys whose newest version has an epoch below `since`.
    pub(super) fn new(layers: Vec<Arc<Layer>>, range: &Range<Key>, direction: Direction, since: u64) -> Self {
        // Without layers the range is never used, and a copy would allocate.
        let range = if layers.is_empty() { Range::default() } else { range.clone() };
        Self { unopened: layers, merger: Merger { since, ..Merger::new(range, direction) } }
    }

    fn read(&mut self) -> Result<Option<(Bytes, Write)>, TxnError> {
        if !self.unopened.is_empty() {
            self.merger.open(&std::mem::take(&mut self.unopened))?;
        }
        while let Some(position) = self.merger.position() {
            let newest = self.merger.versions().next().filter(|version| version.epoch >= self.merger.since);
            let found = newest.map(|version| version.shared().map(|write| (position.shared_key(), write)));
            self.merger.advance()?;
            if found.is_some() {
                return found.transpose();
            }
        }
        Ok(None)
    }
}

impl Iterator for SpilledWrites {
    type Item = Result<(Bytes, Write), TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.read().inspect_err(|_| self.merger.heads.clear()).transpose()
    }
}

/// Visits each key of some layers once.
#[derive(Debug)]
pub(super) struct Merger {
    cursors: Vec<Cursor>,
    /// The positions in `cursors` of those that have a key left. The last has the next key, in its newest layer.
    heads: Vec<usize>,
    /// How many of the last heads have the next key.
    tied: usize,
    range: Range<Key>,
    /// Of the bound of `range` toward which the cursors move.
    limit: KeyHead,
    direction: Direction,
    /// Versions of earlier epochs may be left out. This uncovers none that is wanted: once a key is written
    /// within an open stage, so are all its later versions.
    since: u64,
}

#[derive(Debug)]
struct Cursor {
    layer: Arc<Layer>,
    position: Position,
    /// Of the key at `position`, while the cursor is among the heads.
    key: KeyHead,
}

impl Cursor {
    #[inline]
    fn order(&self, other: &Self) -> Ordering {
        self.key.order(&other.key).then_with(|| self.position.key().cmp(other.position.key()))
    }
}

impl Merger {
    pub(super) fn new(range: Range<Key>, direction: Direction) -> Self {
        let limit = if direction == Direction::Forward { &range.end } else { &range.start };
        let limit = KeyHead::of(limit.as_bytes());
        Self { cursors: Vec::new(), heads: Vec::new(), tied: 0, range, limit, direction, since: 0 }
    }

    /// Moves to the first key of some layers, which are given from the oldest.
    pub(super) fn open(&mut self, layers: &[Arc<Layer>]) -> Result<(), TxnError> {
        for layer in layers {
            let (start, end) = (self.range.start.as_bytes(), self.range.end.as_bytes());
            let position = match self.direction {
                _ if layer.run.overlaps(start, end) == Some(false) => None,
                _ if end.strip_prefix(start) == Some(&[0]) => layer.run.find(start, KeyHash::of(start))?,
                Direction::Forward => layer.run.seek(start)?,
                Direction::Backward => layer.run.seek_below(end)?,
            };
            if let Some(position) = position {
                self.cursors.push(Cursor { layer: Arc::clone(layer), position, key: KeyHead::of(&[]) });
                self.enqueue(self.cursors.len() - 1)?;
            }
        }
        self.count_ties();
        Ok(())
    }

    pub(super) fn key(&self) -> Option<&[u8]> {
        self.position().map(Position::key)
    }

    /// The current key in its newest layer.
    fn position(&self) -> Option<&Position> {
        self.heads.last().map(|head| &self.cursors[*head].position)
    }

    /// The versions of the current key, newest first. There are none if all were rolled back.
    pub(super) fn versions(&self) -> impl Iterator<Item = Version<'_>> {
        let cursors = self.heads.iter().rev().take(self.tied).map(|head| &self.cursors[*head]);
        cursors.flat_map(|cursor| cursor.layer.versions(&cursor.position))
    }

    pub(super) fn advance(&mut self) -> Result<(), TxnError> {
        for _ in 0..self.tied {
            let Some(head) = self.heads.pop() else { break };
            let Cursor { layer, position, .. } = &mut self.cursors[head];
            if layer.run.step(position, self.direction)? {
                self.enqueue(head)?;
            }
        }
        self.count_ties();
        Ok(())
    }

    /// Adds a cursor to the heads, unless it has no visible key left in the range.
    fn enqueue(&mut self, index: usize) -> Result<(), TxnError> {
        let Cursor { layer, position, key } = &mut self.cursors[index];
        loop {
            if !layer.run.skip_outside(position, self.since..=layer.last_epoch(), self.direction)? {
                return Ok(());
            }
            let Some(hidden) = layer.hiding(position.key()) else { break };
            let next = match self.direction {
                Direction::Forward if !hidden.end.is_empty() => layer.run.seek(hidden.end.as_bytes())?,
                Direction::Backward if !hidden.start.is_empty() => {
                    layer.run.seek_below(hidden.start.as_bytes())?
                }
                _ => None,
            };
            let Some(next) = next else { return Ok(()) };
            *position = next;
        }
        *key = KeyHead::of(position.key());
        let is_below =
            |limit: &Key| key.order(&self.limit).then_with(|| position.key().cmp(limit.as_bytes())).is_lt();
        let is_in_range = match self.direction {
            Direction::Forward => self.range.end.is_empty() || is_below(&self.range.end),
            Direction::Backward => !is_below(&self.range.start),
        };
        if !is_in_range {
            return Ok(());
        }
        let comes_later = |other: &usize| {
            let order = self.cursors[*other].order(&self.cursors[index]);
            let order = if self.direction == Direction::Forward { order } else { order.reverse() };
            order.then(index.cmp(other)) == Ordering::Greater
        };
        // Rows that were written in key order come from one run for long.
        let at = match self.heads.last() {
            Some(last) if !comes_later(last) => self.heads.partition_point(comes_later),
            _ => self.heads.len(),
        };
        self.heads.insert(at, index);
        Ok(())
    }

    fn count_ties(&mut self) {
        let mut cursors = self.heads.iter().rev().map(|head| &self.cursors[*head]);
        self.tied = cursors
            .next()
            .map_or(0, |next| 1 + cursors.take_while(|other| other.order(next).is_eq()).count());
    }
}
