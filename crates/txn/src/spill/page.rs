//! Pages of sorted records that are searched without being parsed, and the filters of their keys.
//!
//! ```text
//! page:   record* trailer start:u32* end:u32 count:u32
//! record: key length:varint, key, payload
//! ```
//!
//! A page is read only by the process that wrote it, after its checksum was verified, so its structure is trusted.

use std::ops::Range;

use bytes::Bytes;

const OFFSET_BYTES: usize = size_of::<u32>();
/// About one absent key in a hundred passes a filter of this size.
const FILTER_BITS_PER_KEY: usize = 12;

#[derive(Debug, Clone)]
pub(super) struct Page {
    bytes: Bytes,
    count: usize,
    /// Where the offsets of the records begin.
    offsets: usize,
}

impl Page {
    pub(super) fn new(bytes: Bytes) -> Self {
        let count = read_offset(&bytes, bytes.len() - OFFSET_BYTES);
        Self { count, offsets: bytes.len() - (count + 2) * OFFSET_BYTES, bytes }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Where the key of a record is in [`Self::bytes`].
    pub(super) fn key_span(&self, index: usize) -> Range<usize> {
        let mut rest = &self.bytes[self.start(index)..];
        let len = take_varint(&mut rest) as usize;
        let start = self.bytes.len() - rest.len();
        start..start + len
    }

    pub(super) fn payload(&self, index: usize) -> &[u8] {
        &self.bytes[self.key_span(index).end..self.start(index + 1)]
    }

    pub(super) fn trailer(&self) -> &[u8] {
        &self.bytes[self.start(self.count)..self.offsets]
    }

    /// The number of leading records whose keys satisfy a condition.
    pub(super) fn partition_point(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let middle = low.midpoint(high);
            if is_before(&self.bytes[self.key_span(middle)]) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    fn start(&self, index: usize) -> usize {
        read_offset(&self.bytes, self.offsets + index * OFFSET_BYTES)
    }
}

#[derive(Debug, Default)]
pub(super) struct PageBuilder {
    bytes: Vec<u8>,
    starts: Vec<usize>,
}

impl PageBuilder {
    pub(super) fn count(&self) -> usize {
        self.starts.len()
    }

    pub(super) fn size(&self) -> usize {
        self.bytes.len()
    }

    /// Begins a record, and returns the buffer to which its payload is appended.
    pub(super) fn push(&mut self, key: &[u8]) -> &mut Vec<u8> {
        self.starts.push(self.bytes.len());
        put_varint(&mut self.bytes, key.len() as u64);
        self.bytes.extend_from_slice(key);
        &mut self.bytes
    }

    pub(super) fn first_key(&self) -> &[u8] {
        self.key(0)
    }

    pub(super) fn last_key(&self) -> &[u8] {
        self.key(self.starts.len() - 1)
    }

    /// Completes the page. The builder must be cleared before it is used again.
    pub(super) fn finish(&mut self, trailer: &[u8]) -> &[u8] {
        let last = [self.bytes.len(), self.starts.len()];
        self.bytes.extend_from_slice(trailer);
        for &offset in self.starts.iter().chain(&last) {
            let offset = u32::try_from(offset).expect("large values are stored outside of pages");
            self.bytes.extend_from_slice(&offset.to_le_bytes());
        }
        &self.bytes
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.starts.clear();
    }

    fn key(&self, index: usize) -> &[u8] {
        let mut rest = &self.bytes[self.starts[index]..];
        let len = take_varint(&mut rest) as usize;
        &rest[..len]
    }
}

fn read_offset(bytes: &[u8], at: usize) -> usize {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]]) as usize
}

pub(super) fn put_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

pub(super) fn take_varint(bytes: &mut &[u8]) -> u64 {
    let (mut value, mut shift) = (0, 0);
    loop {
        let byte = bytes[0];
        *bytes = &bytes[1..];
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return value;
        }
        shift += 7;
    }
}

/// The hash of a key for a Bloom filter that keeps all bits of a key in one word.
#[derive(Debug, Clone, Copy)]
pub(super) struct KeyHash(u64);

impl KeyHash {
    pub(super) fn of(key: &[u8]) -> Self {
        let mix = |value: u64| {
            let product = u128::from(value) * 0x9e37_79b9_7f4a_7c15;
            product as u64 ^ (product >> 64) as u64
        };
        let (words, rest) = key.as_chunks::<8>();
        let hash = words.iter().fold(!(key.len() as u64), |hash, word| mix(hash ^ u64::from_le_bytes(*word)));
        Self(mix(mix(hash ^ rest.iter().fold(0, |word, byte| (word << 8) | u64::from(*byte)))))
    }

    pub(super) fn filter(hashes: &[Self]) -> Vec<u8> {
        let mut words = vec![0_u64; (hashes.len() * FILTER_BITS_PER_KEY).div_ceil(64)];
        for hash in hashes {
            let word = hash.word(words.len());
            words[word] |= hash.bits();
        }
        words.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    pub(super) fn may_be_in(self, filter: &[u8]) -> bool {
        let (words, _) = filter.as_chunks::<8>();
        u64::from_le_bytes(words[self.word(words.len())]) & self.bits() == self.bits()
    }

    fn word(self, count: usize) -> usize {
        (((self.0 >> 32) * count as u64) >> 32) as usize
    }

    fn bits(self) -> u64 {
        (0..5).fold(0, |bits, index| bits | (1 << ((self.0 >> (6 * index)) & 63)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_passes_its_keys_and_few_others() {
        let hash = |id: u64| KeyHash::of(&[&b"t12345678_r"[..], &id.to_be_bytes()].concat());
        let hashes: Vec<_> = (0..5000).map(|id| hash(2 * id)).collect();
        let filter = KeyHash::filter(&hashes);
        assert!(hashes.iter().all(|hash| hash.may_be_in(&filter)));
        let passed = (0..5000).filter(|id| hash(2 * id + 1).may_be_in(&filter)).count();
        assert!(passed < 125, "{passed} of 5000 absent keys");
    }
}
