//! Reads Parquet files. Each top-level field is one column, and a nested one is JSON.
//!
//! `footer` reads the metadata, from which `schema` derives the fields. A `field_reader` decodes the `pages` of each
//! `leaf` of a field, and writes their `values` directly or through `nested`.

mod annotations;
mod field_reader;
mod footer;
mod leaf;
mod meaning;
mod nested;
mod pages;
mod schema;
mod source;
mod values;
pub(crate) mod write;

/// The parts of the reader, for scans that read only some fields and row groups.
pub mod parts {
    pub use super::field_reader::FieldReader;
    pub use super::footer::read_metadata;
    pub use super::meaning::Meaning;
    pub use super::pages::open_pages;
    pub use super::schema::{Field, fields};
    pub use super::values::{Conversion, Losses, Nanoseconds, NonFinite};
}

use std::sync::Arc;

use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use tidewater_disk::internal::encryption::FileCursor;

use self::parts::{Conversion, Field, FieldReader, Losses, Meaning};
use self::source::Source;
use crate::reader::RowSource;
use crate::{Batch, Error, Expected, Kind, Layout, Options};

/// Small, because the size of a row is not known in advance.
const READ_ROWS: usize = 64;

pub(crate) fn open(
    file: FileCursor,
    options: &Options,
    expected: Expected<'_>,
) -> Result<(Layout, Box<dyn RowSource>), Error> {
    let file = Source(file);
    let metadata = parts::read_metadata(&file)?;
    let fields = parts::fields(&metadata)?;
    let conversion = Conversion { time_zone: options.time_zone.clone(), ..options.parquet.clone() };
    let mut layout = Layout { has_header: true, description: "Parquet".to_owned(), ..Layout::default() };
    layout.notation.is_typed = true;
    for field in &fields {
        layout.names.push(field.name.clone());
        layout.types.push(match (field.flat, field.dimensions) {
            (Some((_, Meaning::Geometry { .. })), _) if conversion.keeps_wkb => Some("LONGBLOB".to_owned()),
            (_, Some(dimensions)) => Some(format!("VECTOR({dimensions})")),
            _ => field.sql_type.clone(),
        });
        if let Some((_, Meaning::Geometry { srid: 0 })) = field.flat
            && conversion.srid.is_none()
            && !conversion.keeps_wkb
        {
            let name = &field.name;
            layout
                .warnings
                .push(format!("column '{name}' has no EPSG code, so its SRID is 0; set srid to change it"));
        }
    }
    layout.targets = expected.targets(Some(&layout.names), fields.len())?;
    if layout.targets.len() != fields.len() {
        return Err(Error::File(format!(
            "expected {} columns, but found {}",
            layout.targets.len(),
            fields.len()
        )));
    }
    let is_unused = |target: &Option<usize>| {
        target
            .and_then(|target| expected.columns().get(target))
            .is_some_and(|(_, kind)| *kind == Kind::Generated)
    };
    let columns = fields.into_iter().zip(&layout.targets).map(|(field, target)| Column {
        field,
        is_unused: is_unused(target),
        reader: None,
        losses: Losses::default(),
    });
    let rows = ParquetRows {
        file: Arc::new(file),
        metadata,
        conversion,
        columns: columns.collect(),
        is_for_new_table: matches!(expected, Expected::Unknown),
        keeps_rejected: options.keep_rejected,
        next_group: 0,
        rows_left: 0,
        rows_read: 0,
    };
    Ok((layout, Box::new(rows)))
}

impl From<ParquetError> for Error {
    fn from(error: ParquetError) -> Self {
        match error {
            ParquetError::General(message) if message.contains("CRC") => {
                Self::File("a Parquet page does not match its checksum".to_owned())
            }
            error => Self::File(error.to_string()),
        }
    }
}

struct ParquetRows {
    file: Arc<Source>,
    metadata: ParquetMetaData,
    conversion: Conversion,
    columns: Vec<Column>,
    is_for_new_table: bool,
    keeps_rejected: bool,
    next_group: usize,
    /// In the current row group.
    rows_left: usize,
    rows_read: u64,
}

struct Column {
    field: Field,
    /// Nothing takes its values, so they are not read, and cannot fail.
    is_unused: bool,
    reader: Option<FieldReader>,
    /// Those of earlier row groups.
    losses: Losses,
}

impl Column {
    fn close(&mut self) {
        let Some(losses) = self.reader.take().map(|reader| reader.losses()) else { return };
        self.losses.non_finite += losses.non_finite;
        self.losses.nanoseconds += losses.nanoseconds;
        self.losses.repeated_times += losses.repeated_times;
    }
}

impl RowSource for ParquetRows {
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error> {
        while self.rows_left == 0 {
            let Some(group) = self.metadata.row_groups().get(self.next_group) else { return Ok(false) };
            (self.next_group, self.rows_left) = (self.next_group + 1, group.num_rows() as usize);
            for column in self.columns.iter_mut().filter(|column| !column.is_unused && self.rows_left > 0) {
                column.close();
                column.reader = Some(FieldReader::open(&self.file, group, &column.field, &self.conversion)?);
            }
        }
        let rows = self.rows_left.min(READ_ROWS);
        self.columns
            .iter_mut()
            .flat_map(|column| &mut column.reader)
            .try_for_each(|reader| reader.load(rows))?;
        for _ in 0..rows {
            (self.rows_read, self.rows_left) = (self.rows_read + 1, self.rows_left - 1);
            let (mark, mut problem) = (batch.mark(), None);
            for column in &mut self.columns {
                let cell =
                    column.reader.as_mut().map_or(Ok(Ok(None)), |reader| reader.next(&mut batch.bytes))?;
                batch.fields.push(cell.unwrap_or_else(|reason| {
                    problem.get_or_insert(reason);
                    None
                }));
            }
            let Some(reason) = problem else {
                batch.accept(self.rows_read, None);
                continue;
            };
            let fields = batch.values(mark.fields..batch.fields.len());
            let record = serde_json::Value::from_iter(fields.map(|field| field.map(String::from_utf8_lossy)))
                .to_string();
            batch.rewind(mark);
            batch.reject(self.rows_read, reason, self.keeps_rejected.then_some(record.as_bytes()))?;
        }
        Ok(true)
    }

    fn warnings(&mut self) -> Vec<String> {
        let mut warnings = Vec::new();
        for column in &mut self.columns {
            column.close();
            let Losses { non_finite, nanoseconds, repeated_times } = std::mem::take(&mut column.losses);
            for (count, what) in [
                (non_finite, "NaN or infinity was read as NULL"),
                (nanoseconds, "nanoseconds were truncated"),
                (
                    if self.is_for_new_table { repeated_times } else { 0 },
                    "DATETIME loses the instant of a local time that occurs twice; set time_zone to '+00:00'",
                ),
            ] {
                let times = if count == 1 { "once".to_owned() } else { format!("{count} times") };
                warnings
                    .extend((count > 0).then(|| format!("column '{}' ({times}): {what}", column.field.name)));
            }
        }
        warnings
    }
}
