//! A temporary file of checksummed extents.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use tidewater_disk::internal::encryption::TemporaryFile;

use super::{Spill, io_error, quota_error};
use crate::TxnError;

/// Small extents are gathered into writes of this size.
const WRITE_BYTES: usize = 256 << 10;
const CHECKSUM_BYTES: usize = size_of::<u32>();

/// A file without a name, so the system reclaims it however the process ends. It counts against the disk quota.
#[derive(Debug)]
pub(super) struct TempFile {
    spill: Arc<Spill>,
    file: TemporaryFile,
    /// The bytes that are reserved from the quota.
    len: u64,
    pending: Vec<u8>,
}

/// Where appended bytes are, without their checksum.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) offset: u64,
    pub(super) len: usize,
}

impl TempFile {
    pub(super) fn create(spill: &Arc<Spill>) -> Result<Self, TxnError> {
        let file = tempfile::tempfile_in(spill.space.directory())
            .and_then(TemporaryFile::new)
            .map_err(|error| io_error(&error))?;
        tidewater_meter::record(|usage| usage.spill_files += 1);
        Ok(Self { spill: Arc::clone(spill), file, len: 0, pending: Vec::new() })
    }

    pub(super) fn spill(&self) -> &Arc<Spill> {
        &self.spill
    }

    /// The file must not be used after an error.
    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<Extent, TxnError> {
        let extent = Extent { offset: self.len + self.pending.len() as u64, len: bytes.len() };
        if self.pending.len() + bytes.len() > WRITE_BYTES {
            self.write_pending()?;
        }
        if bytes.len() > WRITE_BYTES {
            self.write(bytes)?;
        } else {
            self.pending.extend_from_slice(bytes);
        }
        self.pending.extend_from_slice(&crc32fast::hash(bytes).to_le_bytes());
        Ok(extent)
    }

    /// Makes all extents readable.
    pub(super) fn finish(&mut self) -> Result<(), TxnError> {
        self.write_pending()?;
        self.pending = Vec::new();
        Ok(())
    }

    pub(super) fn read(&self, extent: Extent) -> Result<Bytes, TxnError> {
        let mut bytes = vec![0; extent.len + CHECKSUM_BYTES];
        self.file.read_exact_at(&mut bytes, extent.offset, 0).map_err(|error| io_error(&error))?;
        let (data, checksum) = bytes.split_at(extent.len);
        if crc32fast::hash(data).to_le_bytes() != checksum {
            return Err(io_error(&io::Error::other(format!(
                "checksum mismatch at offset {}",
                extent.offset
            ))));
        }
        Ok(Bytes::from(bytes).slice(..extent.len))
    }

    fn write_pending(&mut self) -> Result<(), TxnError> {
        let mut pending = std::mem::take(&mut self.pending);
        self.write(&pending)?;
        pending.clear();
        self.pending = pending;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), TxnError> {
        let (offset, len) = (self.len, bytes.len() as u64);
        if !self.spill.space.reserve(len) {
            return Err(quota_error());
        }
        self.len += len;
        self.spill.disk_bytes.fetch_add(len, Relaxed);
        tidewater_meter::record(|usage| usage.spill_bytes += len);
        tidewater_types::checkpoint();
        self.file.write_all_at(bytes, offset, 0).map_err(|error| io_error(&error))
    }

    #[cfg(test)]
    pub(super) fn handle(&self) -> &std::fs::File {
        self.file.as_std()
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        self.spill.disk_bytes.fetch_sub(self.len, Relaxed);
        self.spill.space.release(self.len);
    }
}
