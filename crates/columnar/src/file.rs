//! Reads column files: pages, then a footer that locates them, then a trailer of fixed size.

mod footer;
mod writer;

use std::io;
use std::sync::Arc;

pub use footer::Block;
use footer::{FORMAT_VERSION, Footer, MAGIC, Page, Trailer};
pub use writer::FileWriter;

use crate::cache::{BlockCache, Cached};
use crate::column::Column;
use crate::encoding::{self, Input, Malformed};
use crate::segment::{ColumnName, Segment};
use crate::storage::{Storage, StoredFile};

/// The recommended number of rows in a block.
pub const BLOCK_ROWS: usize = 8_192;
/// The recommended number of rows in a file.
pub const FILE_ROWS: usize = 16 * BLOCK_ROWS;

/// An immutable file with all rows of a key range.
///
/// Blocks and columns are addressed by their positions in [`Self::blocks`] and [`Self::column_names`]. A position out
/// of range panics.
pub struct ColumnFile {
    name: String,
    stored: Box<dyn StoredFile>,
    footer: Footer,
    cache: Arc<BlockCache>,
    cache_id: u64,
}

impl ColumnFile {
    /// Opens a file and reads its footer.
    pub fn open(storage: &dyn Storage, name: &str, cache: &Arc<BlockCache>) -> io::Result<Self> {
        let mut file = Self {
            name: name.to_owned(),
            stored: storage.open(name)?,
            footer: Footer::default(),
            cache: Arc::clone(cache),
            cache_id: cache.next_file_id(),
        };
        let mut trailer = Trailer::default();
        let end = file.bytes().saturating_sub(size_of::<Trailer>() as u64);
        file.read_at(end, trailer.as_flattened_mut())?;
        let [len, checksum, version, MAGIC] = trailer.map(u32::from_le_bytes) else {
            return Err(file.damaged("has no trailer"));
        };
        if version != FORMAT_VERSION {
            return Err(
                file.damaged(&format!("has format {version}; this version reads format {FORMAT_VERSION}"))
            );
        }
        file.footer =
            file.decode(Page { offset: end.saturating_sub(len.into()), len, checksum }, Footer::decode)?;
        Ok(file)
    }

    /// Its name in the storage.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The inclusive start of its key range.
    pub fn start(&self) -> &[u8] {
        &self.footer.start
    }

    /// The exclusive end of its key range.
    pub fn end(&self) -> &[u8] {
        &self.footer.end
    }

    /// The bytes given to [`FileWriter::finish`].
    pub fn metadata(&self) -> &[u8] {
        &self.footer.metadata
    }

    /// The number of rows.
    pub fn rows(&self) -> usize {
        self.footer.rows()
    }

    /// Its stored size.
    pub fn bytes(&self) -> u64 {
        self.stored.size()
    }

    /// The columns that every block has.
    pub fn column_names(&self) -> &[ColumnName] {
        &self.footer.columns
    }

    /// The position of a column, if the file has it.
    pub fn position(&self, name: &ColumnName) -> Option<usize> {
        self.footer.columns.iter().position(|own| own == name)
    }

    /// The blocks in key order. They cover the file's range, unless it has no rows.
    pub fn blocks(&self) -> &[Block] {
        &self.footer.blocks
    }

    /// The first block that ends after `key`, or the number of blocks.
    pub fn block_of(&self, key: &[u8]) -> usize {
        self.blocks().partition_point(|block| block.end() <= key)
    }

    /// The block of a row of the file, or the number of blocks.
    pub fn block_of_row(&self, row: usize) -> usize {
        self.blocks().partition_point(|block| block.first_row + block.rows <= row)
    }

    /// One column of a block, through the cache.
    pub fn column(&self, block: usize, column: usize) -> io::Result<Arc<Column>> {
        let id = (self.cache_id, self.blocks()[block].columns[column].0.offset);
        if let Some(Cached::Column(cached)) = self.cache.get(id) {
            return Ok(cached);
        }
        let loaded = self.column_uncached(block, column)?;
        self.cache.insert(id, Cached::Column(Arc::clone(&loaded)));
        Ok(loaded)
    }

    /// One column of a block, bypassing the cache.
    pub fn column_uncached(&self, block: usize, column: usize) -> io::Result<Arc<Column>> {
        let block = &self.blocks()[block];
        self.decode(block.columns[column].0, |input| encoding::columns::read(input, block.rows)).map(Arc::new)
    }

    /// The keys of a block, through the cache.
    pub fn keys(&self, block: usize) -> io::Result<Arc<Segment>> {
        let block = &self.blocks()[block];
        let id = (self.cache_id, block.keys.offset);
        if let Some(Cached::Keys(cached)) = self.cache.get(id) {
            return Ok(cached);
        }
        let (prefix, suffixes) = self.decode(block.keys, |input| encoding::keys::read(input, block.rows))?;
        let loaded = Arc::new(Segment::with_prefix(block.start.clone(), block.end.clone(), prefix, suffixes));
        self.cache.insert(id, Cached::Keys(Arc::clone(&loaded)));
        Ok(loaded)
    }

    /// Like [`Segment::seek`], but loads the keys only if `key` lies between them.
    pub fn seek(&self, block: usize, key: &[u8], from: usize) -> io::Result<usize> {
        Ok(match &self.blocks()[block] {
            own if key <= own.first_key() => from,
            own if key > own.last_key() => own.rows,
            _ => self.keys(block)?.seek(key, from),
        })
    }

    /// Like [`Segment::copy_key`], but does not load the keys for the first and the last row.
    pub fn copy_key(&self, block: usize, row: usize, key: &mut Vec<u8>) -> io::Result<()> {
        match &self.blocks()[block] {
            own if row == 0 => key.clone_from(&own.first_key),
            own if row + 1 == own.rows => key.clone_from(&own.last_key),
            _ => self.keys(block)?.copy_key(row, key),
        }
        Ok(())
    }

    /// Whether bytes were attached under this name.
    pub fn has_attachment(&self, name: &[u8]) -> bool {
        self.footer.attachments.iter().any(|(own, _)| own == name)
    }

    /// Reads the bytes attached under this name. They are not cached.
    pub fn attachment(&self, name: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.footer
            .attachments
            .iter()
            .find(|(own, _)| own == name)
            .map(|(_, page)| self.read(*page))
            .transpose()
    }

    /// Reads every block and attachment from the storage and checks its checksum.
    pub fn verify(&self) -> io::Result<()> {
        let attachments = self.footer.attachments.iter().map(|(_, page)| *page);
        self.block_pages().chain(attachments).try_for_each(|page| self.read(page).map(drop))
    }

    fn block_pages(&self) -> impl Iterator<Item = Page> {
        self.blocks()
            .iter()
            .flat_map(|block| [block.keys].into_iter().chain(block.columns.iter().map(|(page, _)| *page)))
    }

    fn decode<T>(
        &self,
        page: Page,
        decoder: impl FnOnce(&mut Input<'_>) -> Result<T, Malformed>,
    ) -> io::Result<T> {
        decoder(&mut Input(&self.read(page)?))
            .map_err(|Malformed| self.damaged(&format!("has a malformed page at offset {}", page.offset)))
    }

    fn read(&self, page: Page) -> io::Result<Vec<u8>> {
        if page.offset.saturating_add(page.len.into()) > self.bytes() {
            return Err(self.damaged("refers to a page beyond its end"));
        }
        let mut bytes = vec![0; page.len as usize];
        self.read_at(page.offset, &mut bytes)?;
        if crc32fast::hash(&bytes) != page.checksum {
            return Err(self.damaged(&format!("has a wrong checksum for the page at offset {}", page.offset)));
        }
        Ok(bytes)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.stored.read_at(offset, bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("is truncated"),
            kind => io::Error::new(kind, format!("cannot read column file {}: {error}", self.name)),
        })
    }

    fn damaged(&self, problem: &str) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("column file {} {problem}", self.name))
    }
}

impl Drop for ColumnFile {
    fn drop(&mut self) {
        self.block_pages().for_each(|page| self.cache.remove((self.cache_id, page.offset)));
    }
}
