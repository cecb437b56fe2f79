//! Reads a column chunk whose values are converted without a detour through text.

use arrow::array::{Array, AsArray, UInt32Array, new_null_array};
use arrow::buffer::NullBuffer;
use parquet::basic::Encoding;
use parquet::column::page::{Page, PageReader};
use parquet::schema::types::ColumnDescPtr;
use tidewater_chunk::{arrow_type, longest_text, take_array, vectorized};
use tidewater_tabular::internal::parquet::NonFinite;
use tidewater_types::{FieldType, TypeCode};

use super::batch::{Batch, Dictionary};
use super::page::{Contents, DAMAGED, DataPage, Values};
use super::plain::{Convert, problem};

pub(super) struct Direct {
    column: ColumnDescPtr,
    pages: Box<dyn PageReader>,
    /// The rows of the group that later pages must hold.
    rows_ahead: usize,
    dictionary: Option<Dictionary>,
    page: Option<DataPage>,
    convert: Convert,
    to: FieldType,
    /// Set if NaN and infinite values become NULL, and counts them.
    pub(super) non_finite: Option<u64>,
}

impl Direct {
    /// Reads the first page of a chunk with this many rows.
    pub(super) fn open(
        column: ColumnDescPtr,
        pages: Box<dyn PageReader>,
        rows: usize,
        (convert, to): (Convert, &FieldType),
        non_finite: NonFinite,
    ) -> Result<Self, String> {
        let is_float = matches!(to.code, TypeCode::Float | TypeCode::Double);
        let mut direct = Self {
            column,
            pages,
            rows_ahead: rows,
            dictionary: None,
            page: None,
            convert,
            to: to.clone(),
            non_finite: (is_float && non_finite == NonFinite::Null).then_some(0),
        };
        direct.load_page()?;
        Ok(direct)
    }

    /// The length of the longest string in the dictionary.
    pub(super) fn longest_entry(&self) -> usize {
        self.dictionary.as_ref().and_then(|own| own.values.as_binary_opt::<i32>()).map_or(0, longest_text)
    }

    pub(super) fn read(&mut self, rows: usize) -> Result<Batch, String> {
        let (mut parts, mut left) = (Vec::new(), rows);
        while left > 0 {
            let Some(mut page) = self.page.take() else {
                self.load_page()?;
                continue;
            };
            let rows = left.min(page.unread.len());
            parts.push(self.read_from(&mut page, rows)?);
            left -= rows;
            self.page = Some(page).filter(|page| !page.unread.is_empty());
        }
        Ok(Batch::concat(parts))
    }

    fn load_page(&mut self) -> Result<(), String> {
        let page = self.pages.get_next_page().map_err(|error| error.to_string())?;
        let page = page.ok_or("the column has fewer rows than its row group")?;
        let count = page.num_values() as usize;
        if let Page::DictionaryPage { buf, encoding, .. } = page {
            let is_plain =
                matches!(encoding, Encoding::PLAIN | Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY);
            if self.dictionary.is_some() || !is_plain || count > buf.len() * 8 {
                return Err("the dictionary is damaged".to_owned());
            }
            let values =
                Values::open(&self.column, Encoding::PLAIN, buf, count).read(&mut self.convert, count)?;
            self.dictionary = Some(Dictionary::new(&values));
        } else if count > 0 {
            self.rows_ahead =
                self.rows_ahead.checked_sub(count).ok_or("the column has more rows than its row group")?;
            self.page = Some(DataPage::open(&self.column, &page).ok_or(DAMAGED)?);
        }
        Ok(())
    }

    fn read_from(&mut self, page: &mut DataPage, rows: usize) -> Result<Batch, String> {
        let nulls = page.nulls.as_ref().map(|nulls| nulls.slice(page.unread.start, rows));
        let nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        let count = rows - nulls.as_ref().map_or(0, NullBuffer::null_count);
        page.unread.start += rows;
        match &mut page.contents {
            Contents::Values(_) if count == 0 => {
                Ok(Batch::Values(new_null_array(&arrow_type(&self.to), rows)))
            }
            Contents::Values(values) => {
                let values = values.read(&mut self.convert, count)?;
                self.note_invalid(values.null_count())?;
                let Some(nulls) = nulls else { return Ok(Batch::Values(values)) };
                let positions = spread(0..count as u32, &nulls, 0);
                Ok(Batch::Values(take_array(&values, &UInt32Array::new(positions.into(), Some(nulls)))))
            }
            Contents::Keys(runs) => {
                let dictionary = self.dictionary.clone().ok_or("the dictionary is missing")?;
                let (mut keys, size) = (runs.numbers(count).ok_or(DAMAGED)?, dictionary.values.len() as u32);
                if count > 0 && largest(&mut keys) >= size {
                    return Err("a key lies outside of the dictionary".to_owned());
                }
                if let Some(invalid) = dictionary.values.nulls().filter(|nulls| nulls.null_count() > 0) {
                    self.note_invalid(keys.iter().filter(|key| invalid.is_null(**key as usize)).count())?;
                }
                if let Some(nulls) = &nulls {
                    keys = spread(keys.into_iter(), nulls, size);
                }
                Ok(Batch::Keys { dictionary, keys, has_nulls: nulls.is_some() })
            }
        }
    }

    /// Accounts for rows whose values the column cannot hold.
    fn note_invalid(&mut self, rows: usize) -> Result<(), String> {
        match &mut self.non_finite {
            Some(count) => *count += rows as u64,
            None if rows > 0 => return Err(problem(&self.to)),
            None => {}
        }
        Ok(())
    }
}

fn largest(keys: &mut [u32]) -> u32 {
    vectorized(
        keys,
        #[inline(always)]
        |keys| keys.iter().fold(0, |largest, key| largest.max(*key)),
    )
}

/// Returns a number for each row: the next of `present`, or `absent` if the row is NULL.
fn spread(present: impl Iterator<Item = u32>, nulls: &NullBuffer, absent: u32) -> Vec<u32> {
    let mut numbers = vec![absent; nulls.len()];
    nulls.valid_indices().zip(present).for_each(|(row, number)| numbers[row] = number);
    numbers
}
