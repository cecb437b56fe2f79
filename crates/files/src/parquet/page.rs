//! The contents of one page of a column that is not nested.
//!
//! Dictionary keys and plain values are read in place. The `parquet` crate decodes the other encodings.

use std::sync::Arc;

use arrow::array::ArrayRef;
use arrow::buffer::{BooleanBuffer, NullBuffer};
use bytes::{Buf, Bytes};
use parquet::basic::{Encoding, Type};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::{AsBytes, DataType};
use parquet::errors::{ParquetError, Result};
use parquet::schema::types::ColumnDescriptor;

use super::hybrid::Hybrid;
use super::plain::Convert;

pub(super) const DAMAGED: &str = "a page is damaged";

/// A data page and the position in it.
pub(super) struct DataPage {
    /// The rows that have not been read.
    pub(super) unread: std::ops::Range<usize>,
    /// Is set only if the page has a NULL.
    pub(super) nulls: Option<NullBuffer>,
    /// Has an entry for each row that is not NULL.
    pub(super) contents: Contents,
}

pub(super) enum Contents {
    Keys(Hybrid),
    Values(Values),
}

impl DataPage {
    /// Returns `None` if the page is damaged.
    pub(super) fn open(column: &ColumnDescriptor, page: &Page) -> Option<Self> {
        let (mut bytes, rows) = (page.buffer().clone(), page.num_values() as usize);
        let split =
            |bytes: &mut Bytes, length: usize| (length <= bytes.len()).then(|| bytes.split_to(length));
        let is_optional = column.max_def_level() > 0;
        let present = match page {
            Page::DataPage { .. } if !is_optional => None,
            Page::DataPage { def_level_encoding: Encoding::RLE, .. } => {
                let length = bytes.try_get_u32_le().ok()? as usize;
                Some(Hybrid::new(split(&mut bytes, length)?, 1)?.bits(rows)?)
            }
            #[expect(deprecated, reason = "early writers used it")]
            Page::DataPage { def_level_encoding: Encoding::BIT_PACKED, .. } => {
                Some(BooleanBuffer::new(split(&mut bytes, rows.div_ceil(8))?.to_vec().into(), 0, rows))
            }
            Page::DataPageV2 { rep_levels_byte_len, def_levels_byte_len, .. } => {
                split(&mut bytes, *rep_levels_byte_len as usize)?;
                let levels = split(&mut bytes, *def_levels_byte_len as usize)?;
                if is_optional { Some(Hybrid::new(levels, 1)?.bits(rows)?) } else { None }
            }
            Page::DataPage { .. } | Page::DictionaryPage { .. } => return None,
        };
        let nulls = present.map(NullBuffer::new).filter(|nulls| nulls.null_count() > 0);
        let count = rows - nulls.as_ref().map_or(0, NullBuffer::null_count);
        let contents = match page.encoding() {
            // A page of NULLs may have neither values nor a dictionary.
            _ if count == 0 => Contents::Values(Values::Plain(Bytes::new())),
            Encoding::RLE_DICTIONARY | Encoding::PLAIN_DICTIONARY => {
                let width_bits = bytes.try_get_u8().ok()?;
                Contents::Keys(Hybrid::new(bytes, width_bits)?)
            }
            encoding => Contents::Values(Values::open(column, encoding, bytes, count)),
        };
        Some(Self { unread: 0..rows, nulls, contents })
    }
}

/// The unread values of a data page or a dictionary.
pub(super) enum Values {
    Plain(Bytes),
    Encoded(Box<ColumnReader>),
}

impl Values {
    pub(super) fn open(column: &ColumnDescriptor, encoding: Encoding, bytes: Bytes, count: usize) -> Self {
        let is_plain = match column.physical_type() {
            Type::BOOLEAN => false,
            // Some writers have put a length before each value, which the `parquet` crate detects.
            Type::FIXED_LEN_BYTE_ARRAY => bytes.len() == count * column.type_length() as usize,
            _ => true,
        };
        if is_plain && encoding == Encoding::PLAIN {
            return Self::Plain(bytes);
        }
        let required = ColumnDescriptor::new(column.self_type_ptr(), 0, 0, column.path().clone());
        let page = Page::DataPage {
            buf: bytes,
            num_values: count as u32,
            encoding,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        };
        Self::Encoded(Box::new(get_column_reader(Arc::new(required), Box::new(OnePage(Some(page))))))
    }

    pub(super) fn read(&mut self, convert: &mut Convert, count: usize) -> Result<ArrayRef, String> {
        let reader = match self {
            Self::Plain(bytes) => {
                let (array, length) = convert(bytes, count).ok_or(DAMAGED)?;
                bytes.advance(length);
                return Ok(array);
            }
            Self::Encoded(reader) => &mut **reader,
        };
        let plain = match reader {
            ColumnReader::BoolColumnReader(reader) => to_plain(reader, count),
            ColumnReader::Int32ColumnReader(reader) => to_plain(reader, count),
            ColumnReader::Int64ColumnReader(reader) => to_plain(reader, count),
            ColumnReader::FloatColumnReader(reader) => to_plain(reader, count),
            ColumnReader::DoubleColumnReader(reader) => to_plain(reader, count),
            ColumnReader::ByteArrayColumnReader(reader) => to_plain(reader, count),
            ColumnReader::FixedLenByteArrayColumnReader(reader) => to_plain(reader, count),
            ColumnReader::Int96ColumnReader(_) => unreachable!("INT96 is read through text"),
        };
        Ok(convert(&plain.map_err(|error| error.to_string())?, count).ok_or(DAMAGED)?.0)
    }
}

fn to_plain<P: DataType>(reader: &mut ColumnReaderImpl<P>, count: usize) -> Result<Vec<u8>> {
    let (mut values, mut plain) = (Vec::new(), Vec::with_capacity(count * size_of::<u64>()));
    reader.read_records(count, None, None, &mut values)?;
    for value in &values {
        if P::get_physical_type() == Type::BYTE_ARRAY {
            plain.extend_from_slice(&(value.as_bytes().len() as u32).to_le_bytes());
        }
        plain.extend_from_slice(value.as_bytes());
    }
    Ok(plain)
}

struct OnePage(Option<Page>);

impl Iterator for OnePage {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.take().map(Ok)
    }
}

impl PageReader for OnePage {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        Ok(self.0.take())
    }

    /// A reader looks ahead only in lists, or when it is told to skip rows.
    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Err(ParquetError::NYI("looking ahead in a flat column".to_owned()))
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.get_next_page().map(drop)
    }
}
