//! The bytes of a Parquet file, for readers that cannot wait.

use std::io::{BufReader, Cursor, Read};
use std::ops::Range;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::{ChunkReader, Length};
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_types::SqlError;

use crate::storage::Object;

/// Most footers fit in the first request.
const TAIL_BYTES: u64 = 64 << 10;
const FOOTER_BYTES_MAX: u64 = 256 << 20;
/// Most page headers fit in one read.
const HEADER_BYTES: usize = 256;
const REQUESTS_MAX: usize = 8;

pub(super) struct Input {
    size: u64,
    source: Source,
}

enum Source {
    /// Is read by position, because the readers of several columns share it.
    Local(FileCursor),
    /// The fetched ranges of a remote file, with their offsets.
    Fetched(Vec<(u64, Bytes)>),
}

impl Input {
    /// Makes these ranges readable.
    pub(super) async fn open(object: &dyn Object, ranges: Vec<Range<u64>>) -> Result<Self, SqlError> {
        let source = if object.is_local() {
            Source::Local(object.open().await?)
        } else {
            let starts: Vec<_> = ranges.iter().map(|range| range.start).collect();
            let requests: Vec<_> = ranges.into_iter().map(|range| object.read(range)).collect();
            let pieces: Vec<_> = stream::iter(requests).buffered(REQUESTS_MAX).boxed().try_collect().await?;
            Source::Fetched(starts.into_iter().zip(pieces).collect())
        };
        Ok(Self { size: object.size(), source })
    }

    /// Makes the footer readable. Its length precedes the last four bytes of the file.
    pub(super) async fn footer(object: &dyn Object) -> Result<Self, SqlError> {
        let size = object.size();
        let last = |bytes: u64| {
            Self::open(object, Vec::from([size.saturating_sub(bytes); 1].map(|start| start..size)))
        };
        let tail = last(TAIL_BYTES).await?;
        let end = tail.get_bytes(size.saturating_sub(8), 8).unwrap_or_default();
        let [a, b, c, d, b'P', b'A', b'R', _] = end[..] else { return Ok(tail) };
        match u64::from(u32::from_le_bytes([a, b, c, d])) + 8 {
            length if length <= TAIL_BYTES || length > size => Ok(tail),
            length if length <= FOOTER_BYTES_MAX => last(length).await,
            _ => Err(crate::invalid(object.name(), "the footer exceeds 256 MiB")),
        }
    }
}

/// Returns the fetched bytes from an offset on.
fn fetched(pieces: &[(u64, Bytes)], start: u64) -> Result<Bytes> {
    let piece = pieces.iter().find(|(offset, bytes)| (*offset..offset + bytes.len() as u64).contains(&start));
    piece.map(|(offset, bytes)| bytes.slice((start - offset) as usize..)).ok_or_else(outside)
}

fn outside() -> ParquetError {
    ParquetError::EOF("an offset lies outside of the file or its column".to_owned())
}

impl Length for Input {
    fn len(&self) -> u64 {
        self.size
    }
}

impl ChunkReader for Input {
    type T = Box<dyn Read>;

    fn get_read(&self, start: u64) -> Result<Self::T> {
        Ok(match &self.source {
            Source::Local(file) => Box::new(BufReader::with_capacity(HEADER_BYTES, file.at(start))),
            Source::Fetched(pieces) => Box::new(Cursor::new(fetched(pieces, start)?)),
        })
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes> {
        if start.saturating_add(length as u64) > self.size {
            return Err(outside());
        }
        match &self.source {
            _ if length == 0 => Ok(Bytes::new()),
            Source::Local(file) => {
                let mut bytes = vec![0; length];
                file.read_exact_at(&mut bytes, start)?;
                Ok(bytes.into())
            }
            Source::Fetched(pieces) => {
                let bytes = fetched(pieces, start)?;
                (length <= bytes.len()).then(|| bytes.slice(..length)).ok_or_else(outside)
            }
        }
    }
}
