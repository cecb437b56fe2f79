//! Reads a RocksDB table file block by block.
//!
//! RocksDB's C API can read only a whole database. There, one damaged block hides the same key range in every other
//! file, and a damaged manifest hides everything. This reader covers just what the engine writes: block-based tables of
//! format version 5 with XXH3 checksums, LZ4 or no compression, and an index and a filter that are single blocks or
//! partitioned.
//!
//! ```text
//! file:    data-block*  filter-partition*  filter  index-partition*  index
//!          range-deletions?  properties  meta-index  footer
//! block:   entry*  restart:u32le*  restarts:u32le, possibly compressed; then compression:u8  checksum:u32le
//! entry:   shared:varint  unshared:varint  value-length:varint  key-suffix  value
//! footer:  checksum-type:u8  meta-index-handle  index-handle  padding  version:u32le  magic:u64le
//! ```

use std::io;
use std::path::PathBuf;

use tidewater_codec::number::read_var_u64;
use tidewater_disk::internal::encryption::File;

use super::Db;

const FOOTER_BYTES: usize = 53;
const TRAILER_BYTES: usize = 5;
const MAGIC: u64 = 0x88e2_41b7_85f4_cff7;
const VERSION: u32 = 5;
const PARTITIONED_FILTER: &[u8] = b"partitionedfilter.";
const UNCOMPRESSED: u8 = 0;
const LZ4: u8 = 4;
/// The largest block that is found without an index. The search takes quadratic time.
const SEARCH_BYTES_MAX: u64 = 256 << 10;

/// The keys and values of a block.
pub(super) type Entries = Vec<(Vec<u8>, Vec<u8>)>;

/// A table file. It is reopened for every read, because a store has more files than a process may keep open.
pub(super) struct TableFile {
    pub(super) path: PathBuf,
}

/// The position of a block, without its trailer.
#[derive(Clone, Copy)]
pub(super) struct Handle {
    offset: u64,
    size: u64,
}

impl Handle {
    fn read(input: &mut &[u8]) -> Option<Self> {
        Some(Self { offset: read_var_u64(input).ok()?, size: read_var_u64(input).ok()? })
    }

    fn damaged(self) -> io::Error {
        damaged(format!("the block at offset {} is damaged", self.offset))
    }
}

impl TableFile {
    pub(super) fn of(db: &Db, file: &rocksdb::LiveFile) -> Self {
        Self { path: db.path().join(file.name.trim_start_matches('/')) }
    }

    pub(super) fn verify_checksums(&self) -> io::Result<()> {
        let mut blocks = self.index()?.into_iter().chain(self.meta_blocks()?);
        // Opening an encrypted file costs more than reading a block of it.
        let file = File::open(&self.path)?;
        blocks.try_for_each(|(_, handle)| stored_block(&file, handle).map(drop))
    }

    /// Whether the file has a later format, as only those of the journal's family do.
    pub(super) fn has_later_format(&self) -> bool {
        self.footer().is_ok_and(|(version, _)| version > VERSION)
    }

    /// The data blocks, each with an upper bound of its keys.
    pub(super) fn index(&self) -> io::Result<Vec<(Vec<u8>, Handle)>> {
        let [_, handle] = self.root_handles()?;
        let root = self.index_block(handle)?;
        // The first data block begins the file. The property that names the layout could be damaged.
        if root.first().is_none_or(|(_, first)| first.offset == 0) {
            return Ok(root);
        }
        let partitions: io::Result<Vec<_>> =
            root.into_iter().map(|(_, handle)| self.index_block(handle)).collect();
        Ok(partitions?.concat())
    }

    fn index_block(&self, handle: Handle) -> io::Result<Vec<(Vec<u8>, Handle)>> {
        let parse = |block: &[u8]| {
            let (mut input, mut blocks) = (without_restarts(block)?, Vec::new());
            while !input.is_empty() {
                // Every index entry is a restart point, and has no value length.
                input = input.strip_prefix(&[0])?;
                blocks.push((read_slice(&mut input)?.to_vec(), Handle::read(&mut input)?));
            }
            Some(blocks)
        };
        parse(&self.block(handle)?).ok_or_else(|| handle.damaged())
    }

    /// Finds the leading data blocks of a file that has lost its index, by their checksums.
    pub(super) fn rebuild_index(&self) -> Vec<(Vec<u8>, Handle)> {
        let mut offset = 0;
        let next = || {
            let bytes = self.read(offset, (self.length().ok()? - offset).min(SEARCH_BYTES_MAX)).ok()?;
            let end = (TRAILER_BYTES..=bytes.len()).find(|end| has_valid_trailer(&bytes[..*end]))?;
            let handle = Handle { offset, size: (end - TRAILER_BYTES) as u64 };
            offset += end as u64;
            // The filter follows the data blocks, and does not parse as one.
            let (mut last_key, _) = self.entries(handle).ok()?.pop()?;
            split_key(&mut last_key)?;
            Some((last_key, handle))
        };
        std::iter::from_fn(next).collect()
    }

    /// The filter, properties and range deletion blocks, by name. The partitions of a filter have none.
    pub(super) fn meta_blocks(&self) -> io::Result<Vec<(Vec<u8>, Handle)>> {
        let [handle, _] = self.root_handles()?;
        let entries = self.entries(handle)?.into_iter();
        let blocks: Option<Vec<_>> =
            entries.map(|(name, value)| Some((name, Handle::read(&mut &value[..])?))).collect();
        let mut blocks = blocks.ok_or_else(|| handle.damaged())?;
        if let Some((_, filter)) = blocks.iter().find(|(name, _)| name.starts_with(PARTITIONED_FILTER)) {
            // Callers find damage to the filter's own block when they read it.
            let partitions = self.index_block(*filter).unwrap_or_default();
            blocks.extend(partitions.into_iter().map(|(_, handle)| (Vec::new(), handle)));
        }
        Ok(blocks)
    }

    pub(super) fn entries(&self, handle: Handle) -> io::Result<Entries> {
        parse_entries(&self.block(handle)?).ok_or_else(|| handle.damaged())
    }

    pub(super) fn block(&self, handle: Handle) -> io::Result<Vec<u8>> {
        let (bytes, compression) = stored_block(&File::open(&self.path)?, handle)?;
        if compression == UNCOMPRESSED {
            return Ok(bytes);
        }
        let mut input = &bytes[..];
        // LZ4 expands by a factor of 255 at most.
        let length = read_length(&mut input).filter(|length| length / 255 <= bytes.len());
        length.and_then(|length| lz4_flex::decompress(input, length).ok()).ok_or_else(|| handle.damaged())
    }

    /// The meta index and the index.
    fn root_handles(&self) -> io::Result<[Handle; 2]> {
        match self.footer()? {
            (VERSION, [Some(meta_index), Some(index)]) => Ok([meta_index, index]),
            _ => Err(damaged("the footer is damaged")),
        }
    }

    fn footer(&self) -> io::Result<(u32, [Option<Handle>; 2])> {
        let bytes = self.read(self.length()?.saturating_sub(FOOTER_BYTES as u64), FOOTER_BYTES as u64)?;
        let version = bytes.strip_suffix(&MAGIC.to_le_bytes()).and_then(<[u8]>::last_chunk);
        let version = version.ok_or_else(|| damaged("the file is truncated or its footer is damaged"))?;
        let mut input = &bytes[1..];
        Ok((u32::from_le_bytes(*version), [Handle::read(&mut input), Handle::read(&mut input)]))
    }

    fn length(&self) -> io::Result<u64> {
        File::open(&self.path)?.len()
    }

    fn read(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        read(&File::open(&self.path)?, offset, length)
    }
}

fn stored_block(file: &File, handle: Handle) -> io::Result<(Vec<u8>, u8)> {
    let mut bytes = read(file, handle.offset, handle.size.saturating_add(TRAILER_BYTES as u64))?;
    if !has_valid_trailer(&bytes) {
        return Err(handle.damaged());
    }
    let trailer = bytes.split_off(bytes.len() - TRAILER_BYTES);
    Ok((bytes, trailer[0]))
}

fn read(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    if offset.saturating_add(length) > file.len()? {
        return Err(damaged("the file is truncated"));
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

/// Removes the sequence number and the operation from the end of a stored key, and returns them.
pub(super) fn split_key(key: &mut Vec<u8>) -> Option<(u64, u8)> {
    let suffix = u64::from_le_bytes(*key.last_chunk()?);
    key.truncate(key.len() - size_of::<u64>());
    Some((suffix >> 8, suffix as u8))
}

pub(super) fn read_length(input: &mut &[u8]) -> Option<usize> {
    read_var_u64(input).ok()?.try_into().ok()
}

/// Reads bytes that are preceded by their length.
pub(super) fn read_slice<'b>(input: &mut &'b [u8]) -> Option<&'b [u8]> {
    let length = read_length(input)?;
    input.split_off(..length)
}

fn has_valid_trailer(bytes: &[u8]) -> bool {
    /// How RocksDB mixes the compression type into the checksum.
    const PRIME: u32 = 0x6b90_83d9;
    let Some((block, [compression @ (UNCOMPRESSED | LZ4), checksum @ ..])) =
        bytes.split_last_chunk::<TRAILER_BYTES>()
    else {
        return false;
    };
    let hash = xxhash_rust::xxh3::xxh3_64(block) as u32;
    hash ^ u32::from(*compression).wrapping_mul(PRIME) == u32::from_le_bytes(*checksum)
}

fn without_restarts(block: &[u8]) -> Option<&[u8]> {
    let (rest, count) = block.split_last_chunk()?;
    let restart_bytes = (u32::from_le_bytes(*count) as usize).checked_mul(size_of::<u32>())?;
    rest.get(..rest.len().checked_sub(restart_bytes)?)
}

fn parse_entries(block: &[u8]) -> Option<Entries> {
    let (mut input, mut entries) = (without_restarts(block)?, Entries::new());
    while !input.is_empty() {
        let [shared, unshared, value_length] = [(); 3].map(|()| read_length(&mut input));
        let previous = entries.last().map_or(&[][..], |(key, _)| key);
        let key = [previous.get(..shared?)?, input.split_off(..unshared?)?].concat();
        entries.push((key, input.split_off(..value_length?)?.to_vec()));
    }
    Some(entries)
}

fn damaged(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}
