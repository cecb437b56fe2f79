//! Files in memory, with injection of damage and of a full disk.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::{PendingFile, Storage, StoredFile, check_name};

/// Files in memory. Clones share them.
#[derive(Clone, Default)]
pub struct MemoryStorage(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    files: BTreeMap<String, Stored>,
    capacity: Option<u64>,
}

struct Pending {
    storage: MemoryStorage,
    name: String,
    bytes: Vec<u8>,
}

#[derive(Clone)]
struct Stored(Arc<RwLock<Box<[u8]>>>);

impl MemoryStorage {
    /// Inverts the byte at `offset` modulo the size of a file, also for its readers. Returns whether there is one.
    pub fn damage(&self, name: &str, offset: u64) -> bool {
        let state = self.0.lock();
        let Some(file) = state.files.get(name) else { return false };
        let Some(at) = offset.checked_rem(file.size()) else { return false };
        file.0.write()[at as usize] ^= 0xff;
        true
    }

    /// Makes writes beyond this total size fail with [`io::ErrorKind::StorageFull`].
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.0.lock().capacity = bytes;
    }
}

impl Storage for MemoryStorage {
    fn create(&self, name: &str) -> io::Result<Box<dyn PendingFile>> {
        check_name(name)?;
        Ok(Box::new(Pending { storage: self.clone(), name: name.to_owned(), bytes: Vec::new() }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn StoredFile>> {
        Ok(Box::new(self.0.lock().files.get(name).ok_or(io::ErrorKind::NotFound)?.clone()))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.0.lock().files.remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().files.keys().cloned().collect())
    }

    fn available_bytes(&self) -> io::Result<Option<u64>> {
        let state = self.0.lock();
        Ok(state
            .capacity
            .map(|capacity| capacity.saturating_sub(state.files.values().map(Stored::size).sum())))
    }
}

impl PendingFile for Pending {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if self.storage.available_bytes()?.is_some_and(|left| left < (self.bytes.len() + bytes.len()) as u64)
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn publish(self: Box<Self>) -> io::Result<()> {
        self.storage.0.lock().files.insert(self.name, Stored(Arc::new(RwLock::new(self.bytes.into()))));
        Ok(())
    }
}

impl StoredFile for Stored {
    fn size(&self) -> u64 {
        self.0.read().len() as u64
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut self.0.read().get(offset as usize..).unwrap_or_default(), bytes)
    }
}
