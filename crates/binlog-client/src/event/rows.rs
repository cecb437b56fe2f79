//! Row events: which columns they have, and the images of each row.

pub(crate) mod packed;

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidewater_types::{Datum, FieldType};

use super::table_map::{Format, TableMap};
use super::{code, compression, json, value};
use crate::error::{ClientError, Result};
use crate::input::{Input, bit};

const STATEMENT_END: u64 = 1;
const NO_FOREIGN_KEY_CHECKS: u64 = 2;
const PARTIAL_JSON: u64 = 1;

/// The values of a row by column. `None` is a column that was not logged. Timestamps are in UTC, text in UTF-8.
pub type Image = Vec<Option<Datum>>;

/// One inserted, updated or deleted row.
#[derive(Debug, Clone, PartialEq)]
pub struct RowChange {
    /// The row before an update or a delete.
    pub before: Option<Image>,
    /// The row after an insert or an update.
    pub after: Option<Image>,
}

/// Encoded changes to the rows of one table.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RowsEvent {
    /// The table.
    pub table: Arc<TableMap>,
    kind: Kind,
    flags: u64,
    /// A bitmap of the logged columns for each image, followed by the rows.
    data: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
enum Kind {
    Insert,
    Update,
    Delete,
    PartialUpdate,
}

impl RowsEvent {
    pub(super) fn parse(input: &mut Input<'_>, code: u8, table: Arc<TableMap>) -> Result<Self> {
        let flags = input.little(2)?;
        if (code::WRITE_ROWS..=code::PARTIAL_UPDATE_ROWS).contains(&code) {
            let extra = input.little(2)? as usize;
            input.take(extra.saturating_sub(2))?;
        }
        if input.packed()? != table.columns.len() as u64 {
            return Err(input.malformed());
        }
        let (kind, images) = match code {
            code::WRITE_ROWS_V1 | code::WRITE_ROWS | code::WRITE_ROWS_COMPRESSED => (Kind::Insert, 1),
            code::DELETE_ROWS_V1 | code::DELETE_ROWS | code::DELETE_ROWS_COMPRESSED => (Kind::Delete, 1),
            code::PARTIAL_UPDATE_ROWS => (Kind::PartialUpdate, 2),
            _ => (Kind::Update, 2),
        };
        let data = if code >= code::WRITE_ROWS_COMPRESSED {
            [input.take(images * table.columns.len().div_ceil(8))?, &compression::inflate(input)?].concat()
        } else {
            input.rest.to_vec()
        };
        Ok(Self { table, kind, flags, data })
    }

    /// Whether foreign keys were enforced. If so, the rows that their actions changed are not in the log.
    pub fn checks_foreign_keys(&self) -> bool {
        self.flags & NO_FOREIGN_KEY_CHECKS == 0
    }

    /// Whether the rows are deleted.
    pub fn deletes(&self) -> bool {
        self.kind == Kind::Delete
    }

    /// Whether the rows are updated.
    pub fn updates(&self) -> bool {
        matches!(self.kind, Kind::Update | Kind::PartialUpdate)
    }

    pub(super) fn ends_statement(&self) -> bool {
        self.flags & STATEMENT_END != 0
    }

    /// Returns the size of the encoded rows in bytes.
    pub fn size(&self) -> usize {
        self.data.len()
    }

    /// Counts the rows without decoding their values.
    pub fn row_count(&self) -> Result<usize> {
        let mut count = 0;
        self.walk(None, &mut |_| count += 1)?;
        Ok(count)
    }

    /// Decodes the rows into values of these types, which must have passed [`TableMap::check_column`].
    pub fn decode(&self, types: &[FieldType]) -> Result<Vec<RowChange>> {
        let types =
            types.get(..self.table.columns.len()).ok_or(ClientError::Malformed("list of column types"))?;
        let mut changes = Vec::new();
        self.walk(Some(types), &mut |change| changes.push(change))?;
        Ok(changes)
    }

    /// Without types the images are empty.
    fn walk(&self, types: Option<&[FieldType]>, visit: &mut dyn FnMut(RowChange)) -> Result<()> {
        let (mut input, columns) = (Input::new(&self.data, "row event"), &self.table.columns);
        let width = columns.len().div_ceil(8);
        let before_columns = (self.kind != Kind::Insert).then(|| input.take(width)).transpose()?;
        let after_columns = (self.kind != Kind::Delete).then(|| input.take(width)).transpose()?;
        loop {
            let unread = input.rest.len();
            let before =
                before_columns.map(|logged| self.image(&mut input, types, logged, None)).transpose()?;
            let mut edited = None;
            if self.kind == Kind::PartialUpdate && input.packed()? & PARTIAL_JSON != 0 {
                let documents = columns.iter().filter(|column| column.format == Format::Json).count();
                edited = before.as_ref().zip(Some(input.take(documents.div_ceil(8))?));
            }
            let after =
                after_columns.map(|logged| self.image(&mut input, types, logged, edited)).transpose()?;
            visit(RowChange { before, after });
            // A minimal image of a row of defaults has no bytes, so the test comes after the first row.
            match input.rest.len() {
                0 => return Ok(()),
                rest if rest == unread => return Err(input.malformed()),
                _ => {}
            }
        }
    }

    /// `edited` has the before image, and a bit for each JSON column that is logged as edits of its old value.
    fn image(
        &self,
        input: &mut Input<'_>,
        types: Option<&[FieldType]>,
        logged: &[u8],
        edited: Option<(&Image, &[u8])>,
    ) -> Result<Image> {
        let columns = &self.table.columns;
        let present = (0..columns.len()).filter(|index| bit(logged, *index));
        let nulls = input.take(present.clone().count().div_ceil(8))?;
        let mut image = vec![None; types.map_or(0, <[_]>::len)];
        for (number, index) in present.enumerate() {
            let format = columns[index].format;
            let bytes = (!bit(nulls, number)).then(|| value::take(input, format)).transpose()?;
            let Some(types) = types else { continue };
            let document = || columns[..index].iter().filter(|column| column.format == Format::Json).count();
            image[index] = Some(match (bytes, edited) {
                (None, _) => Datum::Null,
                (Some(edits), Some((before, bits))) if format == Format::Json && bit(bits, document()) => {
                    json::edit(before[index].as_ref(), edits)?
                }
                (Some(bytes), _) => value::decode(bytes, format, &types[index])?,
            });
        }
        Ok(image)
    }
}
