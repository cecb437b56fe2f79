//! The pages of a column chunk, with the codecs that the `parquet` crate is built without.
//!
//! Its `zstd` feature would force another version of `zstd-sys` on RocksDB, which links the same library, and its
//! `brotli` feature would compile an encoder.

use std::io::Read;
use std::sync::Arc;

use parquet::basic::Compression;
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::reader::ChunkReader;
use parquet::file::serialized_reader::SerializedPageReader;

use crate::Error;

const PAGE_BYTES_MAX: u64 = 256 << 20;
const BROTLI_BUFFER_BYTES: usize = 16 << 10;

/// Returns the pages of a column chunk with any compression. Their checksums are verified.
pub fn open_pages<R: ChunkReader + 'static>(
    file: &Arc<R>,
    chunk: &ColumnChunkMetaData,
    rows: usize,
) -> Result<Box<dyn PageReader>, Error> {
    let refuse = |reason: &str| Err(Error::File(format!("column {} {reason}", chunk.column_path())));
    let (start, size) =
        (chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset()), chunk.compressed_size());
    let pages = |chunk: &ColumnChunkMetaData| SerializedPageReader::new(Arc::clone(file), chunk, rows, None);
    let decompress: Decompress = match chunk.compression() {
        _ if chunk.file_path().is_some_and(|path| !path.is_empty()) => return refuse("is in another file"),
        _ if start < 0 || size < 0 || start.unsigned_abs() + size.unsigned_abs() > file.len() => {
            return refuse("extends beyond the end of the file");
        }
        Compression::LZO => return refuse("is compressed with LZO, which is not supported"),
        Compression::ZSTD(_) => zstandard,
        Compression::BROTLI(_) => brotli,
        _ => return Ok(Box::new(pages(chunk)?)),
    };
    let raw = chunk.clone().into_builder().set_compression(Compression::UNCOMPRESSED).build()?;
    Ok(Box::new(Pages {
        pages: pages(&raw)?,
        decompress,
        chunk_bytes: chunk.uncompressed_size().unsigned_abs(),
    }))
}

/// Takes the compressed values and the uncompressed size of the whole chunk.
type Decompress = fn(&[u8], u64) -> Result<Vec<u8>>;

fn zstandard(frame: &[u8], chunk_bytes: u64) -> Result<Vec<u8>> {
    let attempt = |size: u64| {
        let mut values = vec![0; size.min(PAGE_BYTES_MAX) as usize];
        let length = zstd_safe::decompress(&mut values[..], frame).ok()?;
        values.truncate(length);
        Some(values)
    };
    // A streaming encoder does not record the size, and a page can have several frames.
    let size = zstd_safe::get_frame_content_size(frame).ok().flatten();
    size.and_then(attempt).or_else(|| attempt(chunk_bytes)).ok_or_else(|| match size.unwrap_or(chunk_bytes) {
        0..=PAGE_BYTES_MAX => damaged("Zstandard"),
        _ => too_large(),
    })
}

fn brotli(stream: &[u8], _: u64) -> Result<Vec<u8>> {
    let (decoder, mut values) =
        (brotli_decompressor::Decompressor::new(stream, BROTLI_BUFFER_BYTES), Vec::new());
    let mut decoder = decoder.take(PAGE_BYTES_MAX);
    decoder.read_to_end(&mut values).map_err(|_| damaged("Brotli"))?;
    if decoder.limit() == 0 { Err(too_large()) } else { Ok(values) }
}

fn damaged(codec: &str) -> ParquetError {
    ParquetError::General(format!("a page compressed with {codec} is damaged"))
}

fn too_large() -> ParquetError {
    ParquetError::General(format!("a page exceeds the limit of {} MiB", PAGE_BYTES_MAX >> 20))
}

struct Pages<R: ChunkReader> {
    pages: SerializedPageReader<R>,
    decompress: Decompress,
    chunk_bytes: u64,
}

impl<R: ChunkReader> PageReader for Pages<R> {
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
        let short = || ParquetError::General("a page is shorter than its levels".to_owned());
        let (levels, compressed) = buffer.split_at_checked(level_bytes).ok_or_else(short)?;
        // A page of NULLs may have no stream at all.
        if !compressed.is_empty() {
            let values = (self.decompress)(compressed, self.chunk_bytes)?;
            *buffer = if levels.is_empty() { values } else { [levels, &values].concat() }.into();
        }
        Ok(page)
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.pages.skip_next_page()
    }
}

impl<R: ChunkReader> Iterator for Pages<R> {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}
