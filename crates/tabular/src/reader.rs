//! Opens a file in either format.

use std::fs::File;
use std::io::{Read, Seek};

use crate::csv::CsvRows;
use crate::{Batch, Error, Expected, Format, Kind, Notation, Options, infer};

/// What was found at the beginning of a file.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Layout {
    /// For each field, the index of its expected or inferred column. A field without one is always empty.
    pub targets: Vec<Option<usize>>,
    /// How values are written.
    pub notation: Notation,
    /// Whether the file names its columns.
    pub has_header: bool,
    /// The format and dialect, for the user.
    pub description: String,
    /// Assumptions that the user should check.
    pub warnings: Vec<String>,
    pub(crate) names: Vec<String>,
    /// The SQL types that the file itself declares, by field.
    pub(crate) types: Vec<Option<String>>,
}

pub(crate) trait RowSource: Send {
    /// Appends at least one row, or returns false at the end.
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error>;

    /// Returns what the user must know about the rows. Is called once, at the end.
    fn warnings(&mut self) -> Vec<String> {
        Vec::new()
    }
}

/// An open CSV or Parquet file.
pub struct Reader {
    layout: Layout,
    rows: Box<dyn RowSource>,
}

impl Reader {
    /// Examines the beginning of a file. CSV can be compressed with gzip.
    pub fn open(mut file: File, options: &Options, expected: Expected<'_>) -> Result<Self, Error> {
        let mut magic = Vec::new();
        file.rewind()?;
        (&file).take(4).read_to_end(&mut magic)?;
        file.rewind()?;
        let detected = if magic == b"PAR1" { Format::Parquet } else { Format::Csv };
        if let Some(name) = options.parquet_option.as_ref()
            && options.format.unwrap_or(detected) != Format::Parquet
        {
            return Err(Error::Option(format!("{name} applies only to Parquet")));
        }
        let (mut layout, rows) = match (options.format.unwrap_or(detected), &options.csv_option, &magic[..]) {
            (Format::Parquet, Some(name), _) => {
                return Err(Error::Option(format!("{name} does not apply to Parquet")));
            }
            #[cfg(feature = "parquet")]
            (Format::Parquet, ..) => crate::parquet_file::open(file, options, expected)?,
            #[cfg(not(feature = "parquet"))]
            (Format::Parquet, ..) => return Err(crate::without_parquet()),
            (_, _, b"PK\x03\x04" | b"\xd0\xcf\x11\xe0") => {
                return Err(Error::File(
                    "this is a workbook or ZIP archive; save the sheet as CSV".to_owned(),
                ));
            }
            (_, _, [0x1f, 0x8b, ..]) => {
                CsvRows::open(Box::new(flate2::read::MultiGzDecoder::new(file)), options, expected)?
            }
            _ => CsvRows::open(Box::new(file), options, expected)?,
        };
        for (index, (name, kind)) in expected.columns().iter().enumerate() {
            if *kind != Kind::Generated && !layout.targets.contains(&Some(index)) {
                layout.warnings.push(format!("the file has no column '{name}'"));
            }
        }
        Ok(Self { layout, rows })
    }

    /// Returns what was detected.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the next rows, or `None` at the end.
    pub fn next_batch(&mut self) -> Result<Option<Batch>, Error> {
        let mut batch = Batch::default();
        while !batch.is_full() && self.rows.read(&mut batch)? {}
        if batch.lines.is_empty() {
            self.layout.warnings.extend(self.rows.warnings());
        }
        Ok((!batch.lines.is_empty()).then_some(batch))
    }

    /// Reads the rest of a file that was opened with [`Expected::Unknown`], and returns column names and SQL types that
    /// hold all its values. Doubtful choices are added to [`Layout::warnings`].
    pub fn infer_columns(&mut self, is_cancelled: &dyn Fn() -> bool) -> Result<Vec<(String, String)>, Error> {
        let mut columns = vec![infer::Evidence::default(); self.layout.targets.len()];
        while let Some(batch) = self.next_batch()? {
            if is_cancelled() {
                return Err(Error::Io(std::io::ErrorKind::Interrupted.into()));
            }
            for (line, fields) in batch.rows() {
                for (column, field) in columns.iter_mut().zip(fields) {
                    column.observe(&self.layout.notation, line, field.unwrap_or_default());
                }
            }
        }
        for (name, column) in self.layout.names.iter().zip(&columns) {
            if let Some((line, text)) = column.stray_text() {
                self.layout
                    .warnings
                    .push(format!("column '{name}' was created as text because line {line} has '{text}'"));
            }
        }
        let Layout { targets, names, types, .. } = &self.layout;
        let sql_type = |field: usize| {
            types.get(field).cloned().flatten().unwrap_or_else(|| columns[field].sql_type(targets.len()))
        };
        let fields = (0..targets.len()).filter(|field| targets[*field].is_some());
        Ok(fields.map(|field| (names[field].clone(), sql_type(field))).collect())
    }
}
