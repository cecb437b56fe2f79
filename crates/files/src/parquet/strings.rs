//! Decodes a column of strings.
//!
//! The `parquet` crate clones a reference-counted buffer for each string. Most pages hold only keys into a dictionary,
//! so those are read as a column of integers whose dictionary is 0, 1, 2 and so on. A writer whose dictionary overflows
//! continues with other pages, which go to an ordinary reader.

use std::iter::{Peekable, from_fn, once};
use std::sync::Arc;

use arrow::array::{ArrayRef, BinaryArray, NullBufferBuilder};
use arrow::buffer::OffsetBuffer;
use bytes::Bytes;
use parking_lot::Mutex;
use parquet::basic::{Encoding, Type};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::column::reader::ColumnReaderImpl;
use parquet::data_type::{ByteArray, ByteArrayType, Int32Type};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::schema::types::{ColumnDescriptor, Type as SchemaType};

use super::decode::{read_rows, too_few_rows};

pub(super) struct Strings {
    dictionary: Vec<Bytes>,
    /// Until it has reached the first page of another encoding.
    keys: Option<ColumnReaderImpl<Int32Type>>,
    others: ColumnReaderImpl<ByteArrayType>,
    is_text: bool,
    pub(super) row_bytes: usize,
    levels: Vec<i16>,
    key_values: Vec<i32>,
    other_values: Vec<ByteArray>,
}

impl Strings {
    pub(super) fn open(
        chunk: &ColumnChunkMetaData,
        pages: Box<dyn PageReader>,
        is_text: bool,
        average_bytes: usize,
    ) -> Result<Self, String> {
        let pages = Arc::new(Mutex::new(pages.peekable()));
        let first = pages.lock().peek().and_then(|page| page.as_ref().ok().cloned());
        let (mut dictionary, mut keys, mut dictionary_page) = (Vec::new(), None, None);
        if let Some(Page::DictionaryPage {
            buf,
            num_values,
            encoding: Encoding::PLAIN | Encoding::PLAIN_DICTIONARY,
            ..
        }) = first
        {
            dictionary = split(buf, num_values).ok_or("the dictionary is damaged")?;
            dictionary.iter().try_for_each(|value| check(value, is_text))?;
            dictionary_page = pages.lock().next();
            keys =
                Some(key_reader(chunk, num_values, Arc::clone(&pages)).map_err(|error| error.to_string())?);
        }
        let others = Pages(Box::new(dictionary_page.into_iter().chain(from_fn(move || pages.lock().next()))));
        Ok(Self {
            row_bytes: dictionary.iter().map(Bytes::len).fold(average_bytes, usize::max),
            others: ColumnReaderImpl::new(chunk.column_descr_ptr(), Box::new(others)),
            dictionary,
            keys,
            is_text,
            levels: Vec::new(),
            key_values: Vec::new(),
            other_values: Vec::new(),
        })
    }

    pub(super) fn read(&mut self, rows: usize) -> Result<ArrayRef, String> {
        let (mut array, mut left) = (Builder::new(rows), rows);
        if let Some(keys) = &mut self.keys {
            left -= read_rows(keys, rows, &mut self.levels, &mut self.key_values)?;
            array.extend(
                &self.levels,
                self.key_values.iter().map(|key| &self.dictionary[*key as usize][..]),
            )?;
        }
        if left > 0 {
            self.keys = None;
            if read_rows(&mut self.others, left, &mut self.levels, &mut self.other_values)? < left {
                return Err(too_few_rows());
            }
            self.other_values.iter().try_for_each(|value| check(value.data(), self.is_text))?;
            array.extend(&self.levels, self.other_values.iter().map(ByteArray::data))?;
        }
        let Builder { offsets, bytes, mut nulls } = array;
        Ok(Arc::new(BinaryArray::new(OffsetBuffer::new(offsets.into()), bytes.into(), nulls.finish())))
    }
}

fn check(value: &[u8], is_text: bool) -> Result<(), &'static str> {
    if is_text && !value.is_ascii() && str::from_utf8(value).is_err() {
        Err("a value is not UTF-8")
    } else {
        Ok(())
    }
}

/// Each value of a dictionary follows its length.
fn split(mut page: Bytes, count: u32) -> Option<Vec<Bytes>> {
    let value = |_| {
        let length = u32::from_le_bytes(*page.first_chunk()?) as usize;
        (length <= page.len() - 4).then(|| page.split_to(4 + length).split_off(4))
    };
    (0..count).map(value).collect()
}

fn key_reader(
    chunk: &ColumnChunkMetaData,
    count: u32,
    pages: Arc<Mutex<Peekable<Box<dyn PageReader>>>>,
) -> Result<ColumnReaderImpl<Int32Type>> {
    let buf = Vec::from_iter((0..count).flat_map(u32::to_le_bytes)).into();
    let numbers =
        Page::DictionaryPage { buf, num_values: count, encoding: Encoding::PLAIN, is_sorted: false };
    let has_keys = |page: &Result<Page>| {
        let encodings = [Encoding::RLE_DICTIONARY, Encoding::PLAIN_DICTIONARY];
        page.as_ref().is_ok_and(|page| page.is_data_page() && encodings.contains(&page.encoding()))
    };
    let pages = Pages(Box::new(once(Ok(numbers)).chain(from_fn(move || pages.lock().next_if(has_keys)))));
    let (column, integers) =
        (chunk.column_descr(), SchemaType::primitive_type_builder("key", Type::INT32).build()?);
    let column = ColumnDescriptor::new(Arc::new(integers), column.max_def_level(), 0, column.path().clone());
    Ok(ColumnReaderImpl::new(Arc::new(column), Box::new(pages)))
}

struct Builder {
    offsets: Vec<i32>,
    bytes: Vec<u8>,
    nulls: NullBufferBuilder,
}

impl Builder {
    fn new(rows: usize) -> Self {
        let mut offsets = Vec::with_capacity(rows + 1);
        offsets.push(0);
        Self { offsets, bytes: Vec::new(), nulls: NullBufferBuilder::new(rows) }
    }

    /// `levels` has 0 for each NULL, or is empty if the column cannot have any.
    fn extend<'a>(
        &mut self,
        levels: &[i16],
        mut values: impl ExactSizeIterator<Item = &'a [u8]> + Clone,
    ) -> Result<(), &'static str> {
        let length: usize = values.clone().map(<[u8]>::len).sum();
        i32::try_from(self.bytes.len() + length).map_err(|_| "the values exceed 2 GiB")?;
        self.bytes.reserve(length);
        let bytes = &mut self.bytes;
        let mut push = |value: &[u8]| {
            match value {
                // Flags and codes are common, and too short to repay a call.
                [byte] => bytes.push(*byte),
                _ => bytes.extend_from_slice(value),
            }
            bytes.len() as i32
        };
        if levels.len() <= values.len() {
            self.nulls.append_n_non_nulls(values.len());
            self.offsets.extend(values.map(push));
            return Ok(());
        }
        for level in levels {
            let value = if *level > 0 { values.next() } else { None };
            self.nulls.append(value.is_some());
            self.offsets.push(push(value.unwrap_or_default()));
        }
        Ok(())
    }
}

/// Pages that are read in order. A reader looks ahead or skips only for lists, or when it is told to.
struct Pages(Box<dyn Iterator<Item = Result<Page>> + Send>);

impl Iterator for Pages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next()
    }
}

impl PageReader for Pages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        self.next().transpose()
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Err(ParquetError::NYI("looking ahead in a column of strings".to_owned()))
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.get_next_page().map(drop)
    }
}
