//! Reads and verifies the events of one file.

use bytes::{Bytes, BytesMut};
use tidewater_resource::internal::memory::budget;
use tidewater_types::{ErrorDefinition, SqlError};

use crate::format::{CHECKSUM_LEN, FIRST_POSITION, HEADER_LEN, Header};
use crate::store::{CHUNK_BYTES, File, Store};

const FATAL_READ_ERROR: ErrorDefinition = ErrorDefinition::new(1236, b"HY000", "%s");
const CHUNKS_PER_READ_MAX: u64 = 16;

pub(crate) struct Reader {
    store: Store,
    log: u64,
    /// Events are read up to its size.
    pub file: File,
    /// The position of the next event, with which `buffer` starts.
    position: u64,
    buffer: BytesMut,
}

impl Reader {
    pub(crate) fn new(store: Store, log: u64, file: File) -> Self {
        Self { store, log, file, position: FIRST_POSITION, buffer: BytesMut::new() }
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    pub(crate) fn seek(&mut self, position: u64) {
        self.position = position;
        self.buffer.clear();
    }

    /// Moves forward to a boundary shortly before a transaction, by binary search.
    pub(crate) async fn seek_gtid(&mut self, gtid: u64) -> Result<(), SqlError> {
        let (mut low, mut high) = (self.position, self.file.size);
        while low < high {
            let middle = low.midpoint(high);
            match self.store.chunks(self.log, self.file, middle, 1).await?.pop() {
                Some(chunk) if chunk.boundary.next_gtid <= gtid => {
                    self.seek(self.position.max(chunk.boundary.position));
                    low = chunk.end;
                }
                _ => high = middle,
            }
        }
        Ok(())
    }

    /// Returns `None` at the end of the file as far as it is known.
    pub(crate) async fn next(&mut self) -> Result<Option<(Header, Bytes)>, SqlError> {
        if self.position == self.file.size {
            return Ok(None);
        }
        self.fill(HEADER_LEN).await?;
        let header = Header::parse(&self.buffer).filter(|header| {
            header.len as usize >= HEADER_LEN + CHECKSUM_LEN
                && (self.position as u32).wrapping_add(header.len) == header.end
        });
        let header = header.ok_or_else(|| self.error("No event starts"))?;
        self.fill(header.len as usize).await?;
        let event = self.buffer.split_to(header.len as usize).freeze();
        let (content, checksum) = event.split_at(event.len() - CHECKSUM_LEN);
        if crc32fast::hash(content).to_le_bytes() != checksum {
            return Err(self.error("Checksum mismatch in the event"));
        }
        self.position += u64::from(header.len);
        Ok(Some((header, event)))
    }

    async fn fill(&mut self, len: usize) -> Result<(), SqlError> {
        if self.position.saturating_add(len as u64) > self.file.size {
            return Err(self.error("No event starts"));
        }
        while self.buffer.len() < len {
            let (start, known) = (self.position + self.buffer.len() as u64, self.buffer.len());
            let chunk_bytes = CHUNK_BYTES as u64;
            let count = budget().share(1024, chunk_bytes, CHUNKS_PER_READ_MAX * chunk_bytes) / chunk_bytes;
            for chunk in self.store.chunks(self.log, self.file, start, count as u32).await? {
                let missing = (chunk.end - self.position) as usize - self.buffer.len();
                let Some(skipped) = chunk.bytes.len().checked_sub(missing) else { break };
                self.buffer.extend_from_slice(&chunk.bytes[skipped..]);
            }
            if self.buffer.len() == known {
                return Err(self.error("The binary log has been purged"));
            }
        }
        Ok(())
    }

    pub(crate) fn error(&self, problem: &str) -> SqlError {
        fatal(&format!("{problem} at position {} of '{}'", self.position, self.file.name()))
    }
}

/// The error after which a replica does not reconnect.
pub(crate) fn fatal(message: &str) -> SqlError {
    FATAL_READ_ERROR.with(&[&message])
}
