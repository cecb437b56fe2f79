//! A few numbers, stored outside a log, that record how far the log was synced.
//!
//! ```text
//! "TWM1"  value:u64le * N  crc32:u32le
//! ```
//!
//! The file is smaller than a sector and is overwritten in place, so a power failure leaves an old or a new version.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;

use crate::directory::{at, create_private_file, damaged, if_exists, sync_parent};

const MAGIC: &[u8; 4] = b"TWM1";
const SECTOR_BYTES: usize = 512;

/// A lower bound of what a log must contain, as `N` numbers whose meaning the log's owner defines.
#[derive(Debug)]
pub struct Watermark<const N: usize>(File);

impl<const N: usize> Watermark<N> {
    /// Reads a watermark; `None` if the file does not exist.
    pub fn read(path: &Path) -> io::Result<Option<[u64; N]>> {
        let Some(file) = if_exists(File::open(path)).map_err(at(path))? else { return Ok(None) };
        let mut bytes = Vec::new();
        file.take(SECTOR_BYTES as u64).read_to_end(&mut bytes).map_err(at(path))?;
        let (words, _) = bytes.get(MAGIC.len()..).unwrap_or_default().as_chunks();
        let values = words.first_chunk::<N>().map(|words| words.map(u64::from_le_bytes));
        values.filter(|values| encode(*values) == bytes).map(Some).ok_or_else(|| damaged(path, "is damaged"))
    }

    /// Creates or replaces a watermark, atomically and durably.
    pub fn create(path: &Path, values: [u64; N]) -> io::Result<Self> {
        let draft = path.with_extension("new");
        let watermark = Self(create_private_file(&draft).map_err(at(&draft))?);
        watermark.reset(values).and_then(|()| fs::rename(&draft, path)).map_err(at(path))?;
        sync_parent(path)?;
        Ok(watermark)
    }

    /// Raises the bound without waiting for the device. A failure is only logged: the old bound still holds.
    pub fn advance(&self, values: [u64; N]) {
        if let Err(error) = self.0.write_all_at(&encode(values), 0) {
            tracing::warn!(%error, "failed to advance a log watermark");
        }
    }

    /// Sets the bound durably. Call it before the log is replaced by a shorter one.
    pub fn reset(&self, values: [u64; N]) -> io::Result<()> {
        self.0.write_all_at(&encode(values), 0)?;
        self.sync()
    }

    pub(crate) fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

fn encode<const N: usize>(values: [u64; N]) -> Vec<u8> {
    const { assert!(8 * N + 8 < SECTOR_BYTES) };
    let mut bytes = Vec::with_capacity(8 * N + 8);
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(values.map(u64::to_le_bytes).as_flattened());
    bytes.extend_from_slice(&crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flip_and_truncation_is_detected() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("mark");
        assert_eq!(Watermark::<2>::read(&path).unwrap(), None);
        Watermark::create(&path, [1, 2]).unwrap().advance([3, 4]);
        assert_eq!(Watermark::read(&path).unwrap(), Some([3, 4]));
        let intact = fs::read(&path).unwrap();
        for at in 0..intact.len() {
            let mut flipped = intact.clone();
            flipped[at] ^= 1;
            for content in [&flipped[..], &intact[..at]] {
                fs::write(&path, content).unwrap();
                assert_eq!(Watermark::<2>::read(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
            }
        }
    }
}
