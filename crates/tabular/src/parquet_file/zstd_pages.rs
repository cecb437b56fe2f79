//! Decompresses Zstandard pages.
//!
//! The `zstd` feature of `parquet` would force another version of `zstd-sys` on RocksDB, which links the same library.

use std::fs::File;
use std::sync::Arc;

use parquet::basic::Compression;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::serialized_reader::SerializedPageReader;

const PAGE_BYTES_MAX: u64 = 256 << 20;

/// Returns the pages of a column chunk with any compression.
pub(super) fn open(
    file: &Arc<File>,
    chunk: &ColumnChunkMetaData,
    rows: usize,
) -> Result<Box<dyn PageReader>> {
    let pages = |chunk: &ColumnChunkMetaData| SerializedPageReader::new(Arc::clone(file), chunk, rows, None);
    if !matches!(chunk.compression(), Compression::ZSTD(_)) {
        return Ok(Box::new(pages(chunk)?));
    }
    let raw = chunk.clone().into_builder().set_compression(Compression::UNCOMPRESSED).build()?;
    Ok(Box::new(ZstdPages { pages: pages(&raw)?, chunk_bytes: chunk.uncompressed_size().unsigned_abs() }))
}

struct ZstdPages {
    pages: SerializedPageReader<File>,
    chunk_bytes: u64,
}

impl PageReader for ZstdPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        let mut page = self.pages.get_next_page()?;
        let (buffer, level_bytes) = match &mut page {
            Some(Page::DataPage { buf, .. } | Page::DictionaryPage { buf, .. }) => (buf, 0),
            Some(Page::DataPageV2 {
                buf,
                is_compressed: true,
                def_levels_byte_len,
                rep_levels_byte_len,
                ..
            }) => (buf, *def_levels_byte_len as usize + *rep_levels_byte_len as usize),
            _ => return Ok(page),
        };
        let damaged = || ParquetError::General("a Zstandard page is damaged or exceeds 256 MiB".to_owned());
        let (levels, frame) = buffer.split_at_checked(level_bytes).ok_or_else(damaged)?;
        // A streaming encoder does not record the size.
        let size = zstd_safe::get_frame_content_size(frame).ok().flatten().unwrap_or(self.chunk_bytes);
        let mut values = vec![0; size.min(PAGE_BYTES_MAX) as usize];
        let length = zstd_safe::decompress(&mut values[..], frame).map_err(|_| damaged())?;
        *buffer = [levels, &values[..length]].concat().into();
        Ok(page)
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.pages.skip_next_page()
    }
}

impl Iterator for ZstdPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}
