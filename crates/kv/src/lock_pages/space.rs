//! The memory and the temporary file that the locks of one store share.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use parking_lot::Mutex;
use smallvec::SmallVec;
use tidewater_codec::StartTs;
use tidewater_disk::internal::encryption::TemporaryFile;
use tidewater_resource::internal::memory::budget;
use tidewater_types::internal::{Shortcut, Shortcuts};

const PAGE_BYTES: usize = 8 << 10;
/// The pages, the exclusive locks and the shared locks may each take this fraction of the memory budget.
const BUDGET_DIVISOR: u64 = 96;
const SHARE_BYTES: [u64; 2] = [1 << 20, 32 << 20];
/// A transaction is large if it has this fraction of a full table.
const LARGE_DIVISOR: usize = 64;

pub(crate) struct LockSpace {
    directory: PathBuf,
    pub(super) page_bytes: usize,
    /// For the pages, and for each table.
    bytes_max: usize,
    resident_bytes: AtomicUsize,
    /// The last write has failed.
    has_failed: AtomicBool,
    blocks: Mutex<Blocks>,
}

/// The file, in blocks of the size of a page. It is closed when all are free.
#[derive(Default)]
struct Blocks {
    file: Option<Arc<TemporaryFile>>,
    count: u32,
    /// Each page is written in a new generation, because blocks are reused.
    generation: u64,
    free: Vec<u32>,
}

/// A page in the file. One with a very long entry takes several blocks.
pub(super) struct Extent {
    blocks: SmallVec<[u32; 2]>,
    len: u32,
    checksum: u32,
    generation: u64,
}

impl Default for LockSpace {
    fn default() -> Self {
        Self::new(None, Shortcuts::default())
    }
}

impl LockSpace {
    /// The memory of a lock in a table, with a key of typical length.
    pub(crate) const LOCK_BYTES: usize = 384;

    /// Without a directory it uses that of the system for temporary files.
    pub(crate) fn new(directory: Option<&Path>, shortcuts: Shortcuts) -> Self {
        let (page_bytes, bytes_max) = match shortcuts.has(Shortcut::WritesInMemory) {
            true => (PAGE_BYTES, budget().share(BUDGET_DIVISOR, SHARE_BYTES[0], SHARE_BYTES[1]) as usize),
            false => (256, 4 * Self::LOCK_BYTES),
        };
        Self {
            directory: directory.map_or_else(std::env::temp_dir, Path::to_owned),
            page_bytes,
            bytes_max,
            resident_bytes: AtomicUsize::new(0),
            has_failed: AtomicBool::new(false),
            blocks: Mutex::default(),
        }
    }

    pub(crate) fn page_bytes(&self) -> usize {
        self.page_bytes
    }

    /// The memory of all pages.
    pub(crate) fn resident_bytes(&self) -> usize {
        self.resident_bytes.load(Relaxed)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.resident_bytes() > self.bytes_max
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Relaxed)
    }

    #[cfg(test)]
    pub(super) fn file(&self) -> Option<Arc<TemporaryFile>> {
        self.blocks.lock().file.clone()
    }

    /// Changes the memory that is counted for a page.
    pub(super) fn charge(&self, charged: &mut usize, bytes: usize) {
        if *charged != bytes {
            self.resident_bytes.fetch_add(bytes.wrapping_sub(std::mem::replace(charged, bytes)), Relaxed);
        }
    }

    pub(super) fn write(&self, data: &[u8]) -> io::Result<Extent> {
        let result = self.allocate(data).and_then(|(file, extent)| {
            let mut parts = data.chunks(self.page_bytes).zip(&extent.blocks);
            match parts
                .try_for_each(|(part, block)| file.write_all_at(part, self.offset(*block), extent.generation))
            {
                Ok(()) => Ok(extent),
                Err(error) => {
                    self.free(Some(extent));
                    Err(error)
                }
            }
        });
        if !self.has_failed.swap(result.is_err(), Relaxed)
            && let Err(error) = &result
        {
            tracing::warn!(%error, directory = %self.directory.display(), "failed to spill locks");
        }
        result
    }

    pub(super) fn read(&self, extent: &Extent) -> io::Result<Vec<u8>> {
        let file = self.blocks.lock().file.clone().expect("the file is open while a block is in use");
        let mut data = vec![0; extent.len as usize];
        for (part, block) in data.chunks_mut(self.page_bytes).zip(&extent.blocks) {
            file.read_exact_at(part, self.offset(*block), extent.generation)?;
        }
        match crc32fast::hash(&data) == extent.checksum {
            true => Ok(data),
            false => Err(io::Error::new(io::ErrorKind::InvalidData, "checksum mismatch")),
        }
    }

    pub(super) fn free(&self, extent: Option<Extent>) {
        let Some(extent) = extent else { return };
        let mut blocks = self.blocks.lock();
        blocks.free.extend(extent.blocks);
        if blocks.free.len() == blocks.count as usize {
            *blocks = Blocks::default();
        }
    }

    fn allocate(&self, data: &[u8]) -> io::Result<(Arc<TemporaryFile>, Extent)> {
        let checksum = crc32fast::hash(data);
        let state = &mut *self.blocks.lock();
        let file = match &state.file {
            Some(file) => Arc::clone(file),
            None => {
                let file = TemporaryFile::new(tempfile::tempfile_in(&self.directory)?)?;
                Arc::clone(state.file.insert(Arc::new(file)))
            }
        };
        state.generation += 1;
        let mut blocks = SmallVec::new();
        for _ in 0..data.len().div_ceil(self.page_bytes) {
            let block = state.free.pop().unwrap_or(state.count);
            state.count = state.count.max(block + 1);
            blocks.push(block);
        }
        Ok((file, Extent { blocks, len: data.len() as u32, checksum, generation: state.generation }))
    }

    fn offset(&self, block: u32) -> u64 {
        u64::from(block) * self.page_bytes as u64
    }
}

/// Decides when a table of key locks moves those of its largest transactions to pages.
#[derive(Default)]
pub(crate) struct Overflow {
    /// The locks that the last move has left, or fewer if the table has been smaller since.
    kept: usize,
}

impl Overflow {
    /// The transactions to move out of a table of `len` keys; usually none. A table of many small transactions is
    /// examined again only once it has doubled.
    pub(crate) fn select(
        &mut self,
        space: &LockSpace,
        len: usize,
        owners: impl Iterator<Item = StartTs>,
    ) -> BTreeSet<StartTs> {
        let keys_max = space.bytes_max / LockSpace::LOCK_BYTES;
        self.kept = self.kept.min(len);
        if len <= keys_max.max(2 * self.kept) {
            return BTreeSet::new();
        }
        let mut counts = BTreeMap::<StartTs, usize>::new();
        owners.for_each(|owner| *counts.entry(owner).or_default() += 1);
        counts.retain(|_, count| *count > (keys_max / LARGE_DIVISOR).max(1));
        self.kept = len.saturating_sub(counts.values().sum());
        counts.into_keys().collect()
    }
}
