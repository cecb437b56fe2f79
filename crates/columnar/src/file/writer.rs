//! Writes a file block by block. Only the footer accumulates in memory.

use std::io;
use std::sync::Arc;

use arrow::array::ArrayRef;

use super::footer::{BLOCK_ROWS_MAX, Block, FORMAT_VERSION, Footer, MAGIC, Page, Trailer};
use crate::column::Column;
use crate::encoding::{self, PAGE_BYTES_MAX, require};
use crate::segment::{ColumnName, SegmentKeys};
use crate::storage::{PendingFile, Storage};

/// Writes a column file. The file appears when [`Self::finish`] succeeds; after an error, drop the writer.
pub struct FileWriter {
    file: Box<dyn PendingFile>,
    footer: Footer,
    bytes: u64,
}

impl FileWriter {
    /// Begins a file for the keys from `start`.
    pub fn create(
        storage: &dyn Storage,
        name: &str,
        start: &[u8],
        columns: Vec<ColumnName>,
    ) -> io::Result<Self> {
        let footer = Footer { start: start.to_vec(), columns, ..Footer::default() };
        Ok(Self { file: storage.create(name)?, footer, bytes: 0 })
    }

    /// Appends up to 65,536 rows, with one array for each column. Without keys it does nothing.
    pub fn add_block(&mut self, keys: SegmentKeys, arrays: &[ArrayRef]) -> io::Result<()> {
        let rows @ 1.. = keys.len() else { return Ok(()) };
        require(rows <= BLOCK_ROWS_MAX && keys.bytes.len() <= PAGE_BYTES_MAX, "a block has too many keys")?;
        require(
            arrays.len() == self.footer.columns.len() && arrays.iter().all(|array| array.len() == rows),
            "a block needs one value for each key and column",
        )?;
        require(
            self.footer.precedes(keys.get(0)) && (1..rows).all(|row| keys.get(row - 1) < keys.get(row)),
            "the keys of a column file must be in ascending order",
        )?;
        let (first_key, last_key) = (keys.get(0).to_vec(), keys.get(rows - 1).to_vec());
        let mut page = Vec::new();
        encoding::keys::put(&mut page, &keys);
        let mut block = Block { first_key, last_key, rows, keys: self.add_page(&page)?, ..Block::default() };
        for array in arrays {
            let column = Column::encode(Arc::clone(array));
            page.clear();
            encoding::columns::put(&mut page, &column)?;
            block.columns.push((self.add_page(&page)?, column.zone()));
        }
        self.footer.push(block);
        Ok(())
    }

    /// Stores up to 1 GiB of opaque bytes, such as an index of the rows. They replace those of the same name.
    pub fn attach(&mut self, name: &[u8], bytes: &[u8]) -> io::Result<()> {
        let page = self.add_page(bytes)?;
        self.footer.attachments.retain(|(own, _)| own != name);
        self.footer.attachments.push((name.to_vec(), page));
        Ok(())
    }

    /// The number of rows written so far.
    pub fn rows(&self) -> usize {
        self.footer.rows()
    }

    /// The number of bytes written so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Publishes the file atomically and durably. It holds all rows before `end`.
    pub fn finish(mut self, end: &[u8], metadata: &[u8]) -> io::Result<()> {
        require(self.footer.precedes(end), "a column file must end after its last key")?;
        (self.footer.end, self.footer.metadata) = (end.to_vec(), metadata.to_vec());
        let footer = self.add_page(&self.footer.encode())?;
        let trailer: Trailer = [footer.len, footer.checksum, FORMAT_VERSION, MAGIC].map(u32::to_le_bytes);
        self.file.append(trailer.as_flattened())?;
        self.file.publish()
    }

    fn add_page(&mut self, bytes: &[u8]) -> io::Result<Page> {
        require(bytes.len() <= PAGE_BYTES_MAX, "a page of a column file exceeds 1 GiB")?;
        self.file.append(bytes)?;
        let page = Page { offset: self.bytes, len: bytes.len() as u32, checksum: crc32fast::hash(bytes) };
        self.bytes += u64::from(page.len);
        Ok(page)
    }
}
