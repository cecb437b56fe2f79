//! The footer: the directory of a file, which stays in memory while the file is open.

use crate::column::Zone;
use crate::encoding::{Input, Malformed, PAGE_BYTES_MAX, check, put_bounds, put_bytes, put_number};
use crate::segment::ColumnName;

pub(super) const FORMAT_VERSION: u32 = 1;
pub(super) const MAGIC: u32 = u32::from_le_bytes(*b"TWCF");
/// The length of the footer, its checksum, the format version and the magic number.
pub(super) type Trailer = [[u8; 4]; 4];
pub(super) const BLOCK_ROWS_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Footer {
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
    pub(super) metadata: Vec<u8>,
    pub(super) columns: Vec<ColumnName>,
    pub(super) blocks: Vec<Block>,
    pub(super) attachments: Vec<(Vec<u8>, Page)>,
}

/// What is known about some adjacent rows of a file without reading them. A block is never empty.
#[derive(Default)]
pub struct Block {
    pub(super) start: Vec<u8>,
    pub(super) end: Vec<u8>,
    pub(super) first_key: Vec<u8>,
    pub(super) last_key: Vec<u8>,
    pub(super) first_row: usize,
    pub(super) rows: usize,
    pub(super) keys: Page,
    pub(super) columns: Vec<(Page, Zone)>,
}

/// The unit of reading and of checksums.
#[derive(Clone, Copy, Default)]
pub(super) struct Page {
    pub(super) offset: u64,
    pub(super) len: u32,
    pub(super) checksum: u32,
}

impl Block {
    /// The inclusive start of its key range: the end of the previous block, or the start of the file.
    pub fn start(&self) -> &[u8] {
        &self.start
    }

    /// The exclusive end of its key range.
    pub fn end(&self) -> &[u8] {
        &self.end
    }

    /// The key of its first row.
    pub fn first_key(&self) -> &[u8] {
        &self.first_key
    }

    /// The key of its last row.
    pub fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// The number of rows in the file before it.
    pub fn first_row(&self) -> usize {
        self.first_row
    }

    /// The number of its rows.
    pub fn rows(&self) -> usize {
        self.rows
    }

    /// The summary of the column at a position of the file.
    pub fn zone(&self, column: usize) -> Zone {
        self.columns[column].1
    }

    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.first_key);
        put_bytes(out, &self.last_key);
        put_number(out, self.rows as u64);
        self.keys.put(out);
        for (page, zone) in &self.columns {
            page.put(out);
            out.push(u8::from(zone.bounds.is_some()));
            if let Some(bounds) = zone.bounds {
                put_bounds(out, bounds);
            }
            put_number(out, zone.null_count as u64);
            put_number(out, zone.text_bytes as u64);
        }
    }

    fn read(input: &mut Input<'_>, column_count: usize) -> Result<Self, Malformed> {
        let (first_key, last_key) = (input.bytes()?.to_vec(), input.bytes()?.to_vec());
        let (rows, keys) = (input.count(BLOCK_ROWS_MAX)?, Page::read(input)?);
        check(rows > 0)?;
        let mut columns = Vec::with_capacity(column_count);
        for _ in 0..column_count {
            let page = Page::read(input)?;
            let bounds = (input.byte()? != 0).then(|| input.bounds()).transpose()?;
            columns.push((
                page,
                Zone { bounds, null_count: input.count(rows)?, text_bytes: input.count(PAGE_BYTES_MAX)? },
            ));
        }
        Ok(Self { first_key, last_key, rows, keys, columns, ..Self::default() })
    }
}

impl Footer {
    pub(super) fn rows(&self) -> usize {
        self.blocks.last().map_or(0, |last| last.first_row + last.rows)
    }

    /// Whether `key` lies after all rows and not before the start.
    pub(super) fn precedes(&self, key: &[u8]) -> bool {
        self.blocks.last().map_or(&self.start[..] <= key, |last| last.last_key() < key)
    }

    /// Appends a block and derives its key range and first row.
    pub(super) fn push(&mut self, block: Block) {
        let start = self.blocks.last_mut().map_or(&self.start, |previous| {
            previous.end.clone_from(&block.first_key);
            &block.first_key
        });
        self.blocks.push(Block {
            start: start.clone(),
            end: self.end.clone(),
            first_row: self.rows(),
            ..block
        });
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for bytes in [&self.start, &self.end, &self.metadata] {
            put_bytes(&mut out, bytes);
        }
        put_number(&mut out, self.columns.len() as u64);
        self.columns.iter().for_each(|name| put_bytes(&mut out, name.description()));
        put_number(&mut out, self.blocks.len() as u64);
        self.blocks.iter().for_each(|block| block.put(&mut out));
        put_number(&mut out, self.attachments.len() as u64);
        for (name, page) in &self.attachments {
            put_bytes(&mut out, name);
            page.put(&mut out);
        }
        out
    }

    pub(super) fn decode(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let (start, end, metadata) =
            (input.bytes()?.to_vec(), input.bytes()?.to_vec(), input.bytes()?.to_vec());
        let mut footer = Self { start, end, metadata, ..Self::default() };
        for _ in 0..input.number()? {
            footer.columns.push(ColumnName::new(input.bytes()?));
        }
        for _ in 0..input.number()? {
            let block = Block::read(input, footer.columns.len())?;
            check(footer.precedes(&block.first_key) && block.first_key <= block.last_key)?;
            footer.push(block);
        }
        for _ in 0..input.number()? {
            footer.attachments.push((input.bytes()?.to_vec(), Page::read(input)?));
        }
        check(footer.precedes(&footer.end)).map(|()| footer)
    }
}

impl Page {
    fn put(self, out: &mut Vec<u8>) {
        for number in [self.offset, self.len.into(), self.checksum.into()] {
            put_number(out, number);
        }
    }

    fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            offset: input.number()?,
            len: input.count(PAGE_BYTES_MAX)? as u32,
            checksum: input.number()? as u32,
        })
    }
}
