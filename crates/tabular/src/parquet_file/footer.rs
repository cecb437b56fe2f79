//! Reads the metadata at the end of a file, and corrects the known mistakes of some writers.
//!
//! The `parquet` crate trusts the Thrift types of fields, and recurses over the schema without a limit. The footer is
//! therefore checked and copied before that crate decodes it.

use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::ChunkReader;

use crate::Error;

const MAGIC_BYTES: i64 = 4;
/// The length of the footer and the magic number.
const TAIL_BYTES: usize = 8;
const FOOTER_BYTES_MAX: u32 = 256 << 20;
/// That of JSON values.
const SCHEMA_DEPTH_MAX: usize = 100;
const THRIFT_DEPTH_MAX: usize = 32;
const DICTIONARY_HEADER_BYTES_MAX: i64 = 100;

/// The ids of the fields that lead from `FileMetaData` to `SchemaElement.num_children`.
const NUM_CHILDREN: [i16; 2] = [2, 5];
/// Likewise to `ColumnMetaData.bloom_filter_length`. Dremio has written a list under this id.
const BLOOM_FILTER_LENGTH: [i16; 4] = [4, 1, 3, 15];

// The types of Thrift's compact protocol.
const TRUE: u8 = 1;
const FALSE: u8 = 2;
const BYTE: u8 = 3;
const I16: u8 = 4;
const I32: u8 = 5;
const I64: u8 = 6;
const DOUBLE: u8 = 7;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const STRUCT: u8 = 12;

/// Reads the schema and the row groups of a file.
pub fn read_metadata<R: ChunkReader>(file: &R) -> Result<ParquetMetaData, Error> {
    let incomplete = || Error::File("the file is not Parquet, or its end is missing".to_owned());
    let tail_start = file.len().checked_sub(TAIL_BYTES as u64).ok_or_else(incomplete)?;
    let length = match file.get_bytes(tail_start, TAIL_BYTES)?[..] {
        [a, b, c, d, b'P', b'A', b'R', b'1'] => u32::from_le_bytes([a, b, c, d]),
        [.., b'P', b'A', b'R', b'E'] => return Err(Error::File("the Parquet file is encrypted".to_owned())),
        _ => return Err(incomplete()),
    };
    let start = tail_start.checked_sub(length.into()).ok_or_else(incomplete)?;
    if length > FOOTER_BYTES_MAX {
        return Err(Error::File(format!("the Parquet metadata exceeds {} MiB", FOOTER_BYTES_MAX >> 20)));
    }
    let footer = file.get_bytes(start, length as usize)?;
    let mut copier = Copier { rest: &footer, ..Copier::default() };
    if copier.value(STRUCT, 0).is_none() {
        return Err(Error::File(match copier.children_left.len() > SCHEMA_DEPTH_MAX {
            true => format!("the Parquet schema has more than {SCHEMA_DEPTH_MAX} levels"),
            false => "the Parquet metadata is damaged".to_owned(),
        }));
    }
    correct_chunks(ParquetMetaDataReader::decode_metadata(&copier.out)?, start as i64)
}

fn correct_chunks(metadata: ParquetMetaData, footer_start: i64) -> Result<ParquetMetaData, Error> {
    let pads = omits_dictionary_headers(metadata.file_metadata().created_by().unwrap_or_default());
    let chunks = metadata.row_groups().iter().flat_map(|group| group.columns());
    let mut starts: Vec<i64> = chunks.map(start_of).collect();
    starts.sort_unstable();
    let mut builder = metadata.into_builder();
    let mut groups = builder.take_row_groups();
    for group in &mut groups {
        if group.num_rows() < 0 {
            return Err(Error::File("a Parquet row group has a negative number of rows".to_owned()));
        }
        for chunk in group.columns_mut() {
            let (start, mut size) = (start_of(chunk), chunk.compressed_size());
            let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset == start);
            if pads {
                let next =
                    starts.get(starts.partition_point(|other| *other <= start)).unwrap_or(&footer_start);
                size = size.saturating_add(DICTIONARY_HEADER_BYTES_MAX).min(next.saturating_sub(start));
            }
            if (dictionary, size) != (chunk.dictionary_page_offset(), chunk.compressed_size()) {
                let corrected = chunk.clone().into_builder().set_dictionary_page_offset(dictionary);
                *chunk = corrected.set_total_compressed_size(size).build()?;
            }
        }
    }
    Ok(builder.set_row_groups(groups).build())
}

/// Some writers give 0 as the offset of a missing dictionary.
fn start_of(chunk: &ColumnChunkMetaData) -> i64 {
    chunk.dictionary_page_offset().filter(|offset| *offset >= MAGIC_BYTES).unwrap_or(chunk.data_page_offset())
}

/// Before version 1.2.9, parquet-mr did not count the header of the dictionary page in the size of a chunk.
fn omits_dictionary_headers(writer: &str) -> bool {
    let Some(rest) = writer.strip_prefix("parquet-mr") else { return false };
    let numbers =
        rest.split(|letter: char| !letter.is_ascii_digit()).filter_map(|part| part.parse::<u32>().ok());
    numbers.take(3).lt([1, 2, 9])
}

/// Copies a value of Thrift's compact protocol. Its methods return `None` if the value is malformed.
#[derive(Default)]
struct Copier<'a> {
    rest: &'a [u8],
    out: Vec<u8>,
    /// The ids of the enclosing fields.
    path: Vec<i16>,
    /// For each unfinished group of the schema, the number of its elements that are still to come.
    children_left: Vec<u64>,
}

impl<'a> Copier<'a> {
    fn value(&mut self, kind: u8, depth: usize) -> Option<()> {
        let before = self.rest;
        match kind {
            _ if depth > THRIFT_DEPTH_MAX => return None,
            STRUCT => return self.fields(depth),
            LIST | SET => {
                let header = self.take(1)?[0];
                let count = if header >> 4 == 15 { self.varint()? } else { (header >> 4).into() };
                self.copy_since(before);
                return (0..count).try_for_each(|_| self.value(header & 15, depth + 1));
            }
            TRUE | FALSE | BYTE => _ = self.take(1)?,
            DOUBLE => _ = self.take(8)?,
            BINARY => {
                let length = self.varint()?;
                self.take(usize::try_from(length).ok()?)?;
            }
            I16 | I32 | I64 => {
                let children = self.varint()? / 2;
                if self.path == NUM_CHILDREN && children > 0 {
                    self.children_left.push(children);
                }
            }
            _ => return None,
        }
        self.copy_since(before);
        (self.children_left.len() <= SCHEMA_DEPTH_MAX).then_some(())
    }

    fn fields(&mut self, depth: usize) -> Option<()> {
        if self.path == NUM_CHILDREN[..1] {
            while self.children_left.pop_if(|left| *left == 0).is_some() {}
            if let Some(left) = self.children_left.last_mut() {
                *left -= 1;
            }
        }
        let mut id = 0i16;
        loop {
            let header = self.take(1)?[0];
            let kind = header & 15;
            id = match header >> 4 {
                _ if kind == 0 => break,
                0 => i16::try_from(self.varint()? / 2).ok()?,
                delta => id.checked_add(delta.into())?,
            };
            self.path.push(id);
            // Readers skip a field with an unknown id. The long form of a header does not depend on the previous id.
            let is_foreign = self.path == BLOOM_FILTER_LENGTH && kind != I32;
            let mut zigzag = 2 * if is_foreign { i16::MAX } else { id }.unsigned_abs();
            self.out.push(kind);
            while zigzag >= 0x80 {
                self.out.push(zigzag as u8 | 0x80);
                zigzag >>= 7;
            }
            self.out.push(zigzag as u8);
            // The header holds the value of a Boolean field.
            if !matches!(kind, TRUE | FALSE) {
                self.value(kind, depth + 1)?;
            }
            self.path.pop();
        }
        self.out.push(0);
        Some(())
    }

    fn varint(&mut self) -> Option<u64> {
        let length = self.rest.iter().take(10).position(|byte| byte & 0x80 == 0)? + 1;
        Some(self.take(length)?.iter().rev().fold(0, |high, byte| high << 7 | u64::from(byte & 0x7f)))
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(taken)
    }

    fn copy_since(&mut self, before: &[u8]) {
        self.out.extend_from_slice(&before[..before.len() - self.rest.len()]);
    }
}
