//! An ordered map that spills like a write buffer.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use tidewater_codec::Key;

use super::{Layers, Spill};
use crate::TxnError;
use crate::buffer::{Locking, Presumption, Write, WriteBuffer, Writes, live_value};

/// An ordered map from keys to values. It spills by itself; a change that fails has no effect.
#[derive(Debug)]
pub struct SpillMap {
    buffer: WriteBuffer,
}

impl SpillMap {
    /// An empty map.
    pub fn new(spill: &Arc<Spill>) -> Self {
        let mut buffer = WriteBuffer::new();
        buffer.enable_spill(spill);
        Self { buffer }
    }

    /// Sets the value of a key, without reading a file.
    pub fn insert(&mut self, key: Bytes, value: Bytes) -> Result<(), TxnError> {
        self.write(key, Some(value))
    }

    /// Removes a key, if it is there.
    pub fn remove(&mut self, key: &[u8]) -> Result<(), TxnError> {
        let key = Bytes::copy_from_slice(key);
        if self.has_spilled() {
            return self.write(key, None);
        }
        self.buffer.erase(key);
        Ok(())
    }

    /// The value of a key.
    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, TxnError> {
        Ok(self.buffer.lookup(key)?.and_then(|write| write.value))
    }

    /// A snapshot of a range; an empty end is unbounded. It copies the entries that are in memory.
    pub fn range(&self, range: &Range<Key>) -> MapCursor {
        MapCursor(self.buffer.writes(range))
    }

    /// Whether some entries are in temporary files.
    pub fn has_spilled(&self) -> bool {
        self.buffer.has_spilled()
    }

    /// The memory of the entries that have not spilled.
    pub fn memory_bytes(&self) -> usize {
        self.buffer.memory_bytes()
    }

    /// Spills all entries.
    pub(crate) fn into_layers(mut self) -> Result<Layers, TxnError> {
        self.buffer.spill_now()?;
        Ok(self.buffer.layers().clone())
    }

    fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<(), TxnError> {
        self.buffer.write(key, Write { value, presumption: Presumption::None, locking: Locking::default() })
    }
}

/// The pairs of a [`SpillMap`] in key order. It ends after an error.
#[derive(Debug)]
pub struct MapCursor(Writes);

impl MapCursor {
    /// A new cursor over the part of the same snapshot that lies in a range, wherever this one stands.
    #[must_use]
    pub fn within(&self, range: &Range<Key>) -> Self {
        Self(self.0.within(range))
    }
}

impl Iterator for MapCursor {
    type Item = Result<(Bytes, Bytes), TxnError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(live_value)
    }
}
