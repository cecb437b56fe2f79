//! An ordered map that spills like a write buffer.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::Spill;
use crate::TxnError;
use crate::buffer::{Locking, WriteBuffer, Writes};

/// An ordered map from keys to values. It spills by itself; a change that fails has no effect.
#[derive(Debug)]
pub(crate) struct SpillMap {
    buffer: WriteBuffer,
}

impl SpillMap {
    pub(crate) fn new(_spill: &Arc<Spill>) -> Self {
        Self { buffer: WriteBuffer::new() }
    }

    pub(crate) fn insert(&mut self, key: Bytes, value: Bytes) -> Result<(), TxnError> {
        self.buffer.put(key, value, Locking::default());
        Ok(())
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Result<(), TxnError> {
        self.buffer.delete(Bytes::copy_from_slice(key), Locking::default());
        Ok(())
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<Bytes>, TxnError> {
        Ok(self.buffer.lookup(key)?.and_then(|write| write.value))
    }

    /// A snapshot of a range; an empty end is unbounded.
    pub(crate) fn range(&self, range: &Range<Key>) -> MapCursor {
        MapCursor(self.buffer.writes(range))
    }

    pub(crate) fn has_spilled(&self) -> bool {
        self.buffer.has_spilled()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.buffer.memory_bytes()
    }
}

/// The pairs of a [`SpillMap`] in key order. It ends after an error.
#[derive(Debug)]
pub(crate) struct MapCursor(Writes);

impl Iterator for MapCursor {
    type Item = Result<(Bytes, Bytes), TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(|pair| pair.map(|(key, write)| write.value.map(|value| (key, value))).transpose())
    }
}
