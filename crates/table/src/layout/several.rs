//! Indexes in which a row has several entries: one for each word, each element of an array, each cell of a grid.

use smallvec::{SmallVec, smallvec};
use tidewater_catalog::IndexInfo;
use tidewater_codec::RowPlace;
use tidewater_expr::array_keys;
use tidewater_expr::fulltext::WordParser;
use tidewater_types::{Datum, Geometry};

use super::{IndexEntry, TableLayout};
use crate::error::TableError;

type Entries = SmallVec<[IndexEntry; 1]>;

impl TableLayout {
    /// All entries of a row in an index, sorted by their keys.
    pub fn entries_at(
        &self,
        index: &IndexInfo,
        row: &[Datum],
        place: &RowPlace,
    ) -> Result<Entries, TableError> {
        if let [test] = &index.columns[index.declared_columns().len()..]
            && row[test.offset] != Datum::Int(1)
        {
            return Ok(Entries::new());
        }
        if index.is_ordered() || index.condition.is_some() {
            return Ok(smallvec![self.entry_at(index, row, place)?]);
        }
        let of_words = index.fulltext.as_ref().and_then(|_| index.of_words(&self.info));
        let (offset, values) = match &of_words {
            Some(of_words) => (of_words.columns[0].offset, words(index, row)),
            None if index.spatial => (index.columns[0].offset, cells(&row[index.columns[0].offset])),
            None => self.elements(index, row)?,
        };
        let (mut entries, mut row) = (Entries::new(), row.to_vec());
        for value in values {
            row[offset] = value;
            entries.push(self.entry_at(of_words.as_ref().unwrap_or(index), &row, place)?);
        }
        entries.sort_by(|one, other| one.key.cmp(&other.key));
        entries.dedup_by(|one, other| one.key == other.key);
        Ok(entries)
    }

    /// The entries that a stored row may have. One that does not fit an index under construction has none.
    pub fn stored_entries_at(
        &self,
        index: &IndexInfo,
        row: &[Datum],
        place: &RowPlace,
    ) -> Result<Entries, TableError> {
        match self.entries_at(index, row, place) {
            Err(TableError::BadElement { .. }) => Ok(Entries::new()),
            entries => entries,
        }
    }

    /// The offset of a multi-valued index's array, and its elements.
    fn elements(&self, index: &IndexInfo, row: &[Datum]) -> Result<(usize, Vec<Datum>), TableError> {
        let mut columns = index.columns.iter().map(|part| &self.info.columns[part.offset]);
        let Some(column) = columns.find(|column| column.is_array) else { return Ok((0, Vec::new())) };
        let keys = match self.array(column.offset, row) {
            Datum::Json(array) => array_keys(array.as_ref(), &column.field_type),
            _ => Ok(vec![Datum::Null]),
        };
        Ok((
            column.offset,
            keys.map_err(|code| TableError::BadElement { code, index: index.name.to_string() })?,
        ))
    }

    pub(super) fn array(&self, offset: usize, row: &[Datum]) -> Datum {
        self.generated.as_ref().map_or(Datum::Null, |generated| generated.unconverted(offset, row))
    }
}

fn words(index: &IndexInfo, row: &[Datum]) -> Vec<Datum> {
    let (tokenizer, mut all) = (WordParser::named(index.fulltext.as_deref().unwrap_or_default()), Vec::new());
    for part in &index.columns {
        let Datum::Bytes(text) = &row[part.offset] else { continue };
        let text = String::from_utf8_lossy(text);
        let mut words = tokenizer.words(&text);
        words.sort_unstable();
        words.dedup();
        all.extend(
            words.into_iter().filter(|word| tokenizer.is_indexed(word)).map(|word| Datum::Bytes(word.into())),
        );
    }
    all
}

fn cells(value: &Datum) -> Vec<Datum> {
    let Datum::Bytes(bytes) = value else { return Vec::new() };
    let cells =
        Geometry::from_bytes(bytes).map(|geometry| tidewater_spatial::cells(&geometry)).unwrap_or_default();
    cells.into_iter().map(|cell| Datum::Bytes(cell.to_be_bytes().into())).collect()
}
