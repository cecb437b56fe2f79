//! A set of byte strings in two files: a log of the strings, and pages that lead from hashes into the log.
//!
//! A page covers a range of hashes and is halved when it is full, so an insert reads one page however large the set is.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};

use crate::context::ExecContext;
use crate::error::ExecError;
use crate::spill::{BLOCK_BYTES, TempFile};

/// A hash, and where its string begins in the log. Both are big-endian, so entries sort by hash.
const ENTRY_BYTES: usize = 16;
const PAGE_BYTES: usize = 2048;

/// The hash is keyed at random, so that no input can fill a page with one value of it.
pub(super) struct DiskSet<S = RandomState> {
    hasher: S,
    /// The pages by the highest hash that each covers, which is also their generation in the file.
    directory: BTreeMap<u64, Page>,
    pages: TempFile,
    log: Log,
}

#[derive(Default)]
struct Page {
    offset: u64,
    used: usize,
}

impl<S: BuildHasher + Default> DiskSet<S> {
    pub(super) fn new(ctx: &ExecContext) -> Result<Self, ExecError> {
        Ok(DiskSet {
            hasher: S::default(),
            directory: BTreeMap::from([(u64::MAX, Page::default())]),
            pages: TempFile::create(ctx)?,
            log: Log { file: TempFile::create(ctx)?, tail: Vec::new() },
        })
    }

    /// Whether the string is new.
    pub(super) fn insert(&mut self, key: &[u8]) -> Result<bool, ExecError> {
        let hash = self.hasher.hash_one(key);
        let (&highest, page) = self.directory.range_mut(hash..).next().expect("the last page has no end");
        let mut bytes = [0; PAGE_BYTES];
        self.pages.read_generation(highest, page.offset, &mut bytes[..page.used])?;
        for (known, offset) in bytes[..page.used].as_chunks().0.iter().map(parse) {
            if known == hash && self.log.has_at(offset, key)? {
                return Ok(false);
            }
        }
        let entry = (u128::from(hash) << 64 | u128::from(self.log.append(key)?)).to_be_bytes();
        if page.used + ENTRY_BYTES < PAGE_BYTES {
            self.pages.write_generation(highest, page.offset + page.used as u64, &entry)?;
            page.used += ENTRY_BYTES;
            return Ok(true);
        }
        bytes[page.used..].copy_from_slice(&entry);
        let (border, lower, upper) = halve(&mut bytes);
        // The lower half stays, because its highest hash is a generation that this place has not had.
        let (offset, end) = (page.offset, (self.directory.len() * PAGE_BYTES) as u64);
        self.pages.write_generation(border, offset, lower)?;
        self.pages.write_generation(highest, end, upper)?;
        self.directory.insert(highest, Page { offset: end, used: upper.len() });
        self.directory.insert(border, Page { offset, used: lower.len() });
        Ok(true)
    }

    /// About half a byte for each string.
    pub(super) fn memory_size(&self) -> usize {
        2 * self.directory.len() * size_of::<(u64, Page)>()
    }
}

fn parse(entry: &[u8; ENTRY_BYTES]) -> (u64, u64) {
    let both = u128::from_be_bytes(*entry);
    ((both >> 64) as u64, both as u64)
}

/// The median hash of a full page, the entries up to it, and those above.
fn halve(page: &mut [u8; PAGE_BYTES]) -> (u64, &[u8], &[u8]) {
    let entries = page.as_chunks_mut().0;
    entries.sort_unstable_by_key(parse);
    let (median, _) = parse(&entries[entries.len() / 2]);
    let (lower, upper) = entries.split_at(entries.partition_point(|entry| parse(entry).0 <= median));
    assert!(!upper.is_empty(), "half a page of strings do not share one hash");
    (median, lower.as_flattened(), upper.as_flattened())
}

/// Strings, each behind its length.
struct Log {
    file: TempFile,
    /// Whole strings that follow those of the file.
    tail: Vec<u8>,
}

impl Log {
    fn append(&mut self, key: &[u8]) -> Result<u64, ExecError> {
        let offset = self.file.len() + self.tail.len() as u64;
        self.tail.extend_from_slice(&key.len().to_le_bytes());
        self.tail.extend_from_slice(key);
        if self.tail.len() >= BLOCK_BYTES {
            self.file.write_at(self.file.len(), &std::mem::take(&mut self.tail))?;
        }
        Ok(offset)
    }

    fn has_at(&self, offset: u64, key: &[u8]) -> Result<bool, ExecError> {
        let record = [&key.len().to_le_bytes(), key].concat();
        if let Some(start) = offset.checked_sub(self.file.len()) {
            return Ok(self.tail[start as usize..].starts_with(&record));
        }
        let mut stored = vec![0; (self.file.len() - offset).min(record.len() as u64) as usize];
        self.file.read_at(offset, &mut stored)?;
        Ok(stored == record)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::hash::{BuildHasherDefault, DefaultHasher, Hasher};

    use super::*;
    use crate::{MemoryTracker, SpillStore};

    #[derive(Default)]
    struct Colliding(DefaultHasher);

    impl Hasher for Colliding {
        fn write(&mut self, bytes: &[u8]) {
            self.0.write(bytes);
        }

        fn finish(&self) -> u64 {
            self.0.finish() % 1000
        }
    }

    #[test]
    fn strings_with_one_hash_stay_apart() {
        let spill =
            SpillStore { folder: std::env::temp_dir().into(), disk: MemoryTracker::unlimited("disk") };
        let ctx = ExecContext { spill: Some(spill), ..ExecContext::default() };
        let mut set = DiskSet::<BuildHasherDefault<Colliding>>::new(&ctx).unwrap();
        let mut model = HashSet::new();
        for step in 0..12_000_usize {
            let number = step * step % 10_007;
            let key = vec![number as u8; number / 256 * 5];
            assert_eq!(set.insert(&key).unwrap(), model.insert(key), "step {step}");
        }
        assert!(set.directory.len() > 30 && set.log.file.len() > 0);
    }
}
