//! Copies the small keys and values of a large transaction into shared blocks.
//!
//! A spill frees its entries in key order. If each had allocations of its own, every one would miss the processor's
//! caches, and again when it is reused.

use bytes::{Bytes, BytesMut};

const BLOCK_BYTES: usize = 32 << 10;
/// At most this much is left unused at the end of a block.
const PACKED_BYTES_MAX: usize = 512;

#[derive(Debug, Default)]
pub(super) struct Packer {
    block: BytesMut,
    bytes: usize,
}

impl Packer {
    pub(super) fn pack(&mut self, bytes: Bytes) -> Bytes {
        if bytes.is_empty() || bytes.len() > PACKED_BYTES_MAX {
            return bytes;
        }
        if self.block.capacity() < bytes.len() {
            self.block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        self.bytes += bytes.len();
        self.block.extend_from_slice(&bytes);
        self.block.split().freeze()
    }

    /// All that has been packed. An overwritten value stays in memory as long as any other part of its block.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }
}
