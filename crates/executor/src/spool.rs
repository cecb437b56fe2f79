//! Bytes on their way from or to a client, which wait in a file when memory is short.

use crate::error::ExecError;
use crate::memory::{MemoryReservation, MemoryTracker};
use crate::spill::{BLOCK_BYTES, SpillStore, TempFile};

/// A byte string that is written at its end. It is either in memory, and charged, or in a file.
pub struct Spool {
    tracker: MemoryTracker,
    store: Option<SpillStore>,
    bytes: Vec<u8>,
    memory: MemoryReservation,
    file: Option<TempFile>,
}

impl Spool {
    /// Without a store, the bytes always stay in memory.
    pub fn new(tracker: &MemoryTracker, store: Option<SpillStore>) -> Self {
        Self { tracker: tracker.clone(), store, bytes: Vec::new(), memory: tracker.reservation(), file: None }
    }

    /// The number of bytes.
    pub fn len(&self) -> usize {
        self.file.as_ref().map_or(self.bytes.len(), |file| file.len() as usize)
    }

    /// Whether there are no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Appends bytes.
    pub fn push(&mut self, bytes: &[u8]) -> Result<(), ExecError> {
        if self.file.is_none() && (self.bytes.len() + bytes.len()) as u64 > self.tracker.room() {
            self.move_to_file(bytes.len())?;
        }
        match &mut self.file {
            Some(file) => file.write_at(file.len(), bytes),
            None => self.memory.grow(bytes.len()).map(|()| self.bytes.extend_from_slice(bytes)),
        }
    }

    /// Frees the memory, and returns whether that was possible. A few bytes are not worth a file.
    pub fn evict(&mut self) -> Result<bool, ExecError> {
        self.move_to_file(0).map(|()| self.bytes.len() <= BLOCK_BYTES)
    }

    fn move_to_file(&mut self, more: usize) -> Result<(), ExecError> {
        if let Some(store) = self.store.as_ref().filter(|_| self.bytes.len() + more > BLOCK_BYTES) {
            let mut file = TempFile::create_in(store)?;
            file.write_at(0, &self.bytes)?;
            (self.file, self.bytes) = (Some(file), Vec::new());
            self.memory.free();
        }
        Ok(())
    }

    /// Fills `buffer` with the bytes at `offset`, which must exist.
    pub fn read_at(&self, offset: usize, buffer: &mut [u8]) -> Result<(), ExecError> {
        match &self.file {
            Some(file) => file.read_at(offset as u64, buffer)?,
            None => buffer.copy_from_slice(&self.bytes[offset..offset + buffer.len()]),
        }
        Ok(())
    }

    /// Returns all bytes, and their charge.
    pub fn into_bytes(mut self) -> Result<(Vec<u8>, MemoryReservation), ExecError> {
        if let Some(file) = &self.file {
            self.memory.grow(file.len() as usize)?;
            self.bytes = vec![0; file.len() as usize];
            file.read_at(0, &mut self.bytes)?;
        }
        Ok((self.bytes, self.memory))
    }
}
