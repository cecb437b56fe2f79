//! Opens a file in any format.

use std::fs::File;
use std::sync::Arc;

use tidewater_disk::internal::encryption::FileCursor;

use crate::csv::CsvRows;
use crate::infer::{Evidence, Inference, Override};
use crate::json_lines::{self, JsonRows, Key};
use crate::text::Text;
use crate::{Batch, Error, Expected, Format, Kind, Notation, Options, input, names};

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
    /// Assumptions that the user should check. Inference and the end of the file can add more.
    pub warnings: Vec<String>,
    /// The format, which every open file has.
    #[doc(hidden)]
    pub format: Option<Format>,
    /// The header of a CSV file as it is written, without its line end.
    #[doc(hidden)]
    pub header_text: Option<Vec<u8>>,
    pub(crate) names: Vec<String>,
    /// The SQL types that the file itself declares, by field.
    pub(crate) types: Vec<Option<String>>,
    /// The types that the user has chosen, by field.
    pub(crate) overrides: Vec<Option<Override>>,
    /// Between the fields of a CSV file.
    pub(crate) separator: Vec<u8>,
    /// Quotes tell strings from other values.
    pub(crate) marks_strings: bool,
    /// The keys of a JSON Lines file, by field.
    pub(crate) keys: Vec<Key>,
}

pub(crate) trait RowSource: Send {
    /// Appends at least one row or rejected record, or returns false at the end.
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error>;

    /// Describes what the reading has skipped or changed. It is called once, at the end of the file.
    fn warnings(&mut self) -> Vec<String> {
        Vec::new()
    }

    /// Allows values in the fields that have no column.
    fn admit_unnamed(&mut self) {}
}

/// An open CSV, JSON Lines or Parquet file.
pub struct Reader {
    layout: Layout,
    /// The description without the notation.
    dialect: String,
    options: Options,
    rows: Box<dyn RowSource>,
    is_at_end: bool,
}

impl Reader {
    /// Examines the beginning of a file, and the keys of JSON Lines. Text can be compressed.
    pub fn open(file: File, options: &Options, expected: Expected<'_>) -> Result<Self, Error> {
        Self::open_cancellable(FileCursor::plain(file), options, expected, &|| false)
    }

    /// Like [`Self::open`], which can take as long as reading the file if that is JSON Lines.
    #[doc(hidden)]
    pub fn open_cancellable(
        file: FileCursor,
        options: &Options,
        expected: Expected<'_>,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Self, Error> {
        let is_new = matches!(expected, Expected::Unknown);
        if !is_new && (options.is_all_text || !options.overrides.is_empty()) {
            let name = if options.is_all_text { "all_text" } else { "column_types" };
            return Err(Error::Option(format!(
                "{name} applies only to a table that is created from the file"
            )));
        }
        let (format, (mut layout, rows)) = open_format(file, options, expected, is_cancelled)?;
        layout.format = Some(format);
        if is_new {
            rename_columns(&mut layout);
            layout.overrides = Override::resolve(&options.overrides, &layout.names)?;
        }
        if let Some(settled) = &options.settled {
            layout.notation = settled.notation.clone();
        }
        layout.notation.apply(options);
        let dialect = layout.description.clone();
        layout.description += &layout.notation.describe();
        for (index, (name, kind)) in expected.columns().iter().enumerate() {
            if *kind != Kind::Generated && !layout.targets.contains(&Some(index)) {
                layout.warnings.push(format!("the file has no column '{name}'"));
            }
        }
        Ok(Self { layout, dialect, options: options.clone(), rows, is_at_end: false })
    }

    /// Returns what was detected.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// Returns the next rows, or `None` at the end.
    pub fn next_batch(&mut self) -> Result<Option<Batch>, Error> {
        let mut batch = Batch::default();
        while !batch.is_full() && !self.is_at_end {
            if !self.rows.read(&mut batch)? {
                self.is_at_end = true;
                self.layout.warnings.extend(self.rows.warnings());
            }
        }
        Ok((!batch.is_empty()).then_some(batch))
    }

    /// Reads the rest of a file that was opened with [`Expected::Unknown`], and returns column names and SQL types that
    /// hold all its values under the notation of the updated [`Layout`]. Doubtful choices are added to its warnings.
    pub fn infer_columns(&mut self, is_cancelled: &dyn Fn() -> bool) -> Result<Vec<(String, String)>, Error> {
        let columns = self.gather_evidence(is_cancelled)?;
        // A field without a name can have its first value after the sample.
        let is_used = |field: &usize| self.layout.targets[*field].is_some() || !columns[*field].is_empty();
        let width = (0..columns.len()).rfind(is_used).map_or(0, |last| last + 1).min(self.layout.names.len());
        self.layout
            .targets
            .iter_mut()
            .enumerate()
            .take(width)
            .for_each(|(field, target)| *target = Some(field));
        let inference = Inference::new(&self.layout, &self.options, &columns);
        let (types, warnings): (Vec<_>, Vec<_>) = (0..width).map(|field| inference.sql_type(field)).unzip();
        self.layout.notation = inference.notation;
        self.layout.description = format!("{}{}", self.dialect, self.layout.notation.describe());
        self.layout.warnings.extend(warnings.into_iter().flatten());
        Ok(self.layout.names.iter().cloned().zip(types).collect())
    }

    /// Returns the options with which to read this file again after [`Self::infer_columns`]. They replace the
    /// conclusions from its beginning with those from all of it.
    #[doc(hidden)]
    pub fn settled_options(&self) -> Options {
        Options { settled: Some(Arc::new(self.layout.clone())), ..self.options.clone() }
    }

    fn gather_evidence(&mut self, is_cancelled: &dyn Fn() -> bool) -> Result<Vec<Evidence>, Error> {
        let mut columns = vec![Evidence::default(); self.layout.targets.len()];
        let is_parquet = self.layout.format == Some(Format::Parquet);
        let is_declared =
            |field: usize| is_parquet || self.layout.types.get(field).is_some_and(Option::is_some);
        let is_declared: Vec<_> = (0..columns.len()).map(is_declared).collect();
        self.rows.admit_unnamed();
        while let Some(batch) = self.next_batch()? {
            if is_cancelled() {
                return Err(crate::cancelled());
            }
            let (mut strings, mut index) = (batch.strings.iter().copied().peekable(), 0);
            for (line, fields) in batch.rows() {
                for ((column, is_declared), field) in columns.iter_mut().zip(&is_declared).zip(fields) {
                    match (field, strings.next_if_eq(&index)) {
                        (None, _) => {}
                        (Some(field), _) if *is_declared => column.observe_length(field),
                        (Some(field), Some(_)) => column.observe_string(line, field),
                        (Some(field), None) => column.observe(line, field),
                    }
                    index += 1;
                }
            }
        }
        Ok(columns)
    }
}

type Opened = (Layout, Box<dyn RowSource>);

fn open_format(
    file: FileCursor,
    options: &Options,
    expected: Expected<'_>,
    is_cancelled: &dyn Fn() -> bool,
) -> Result<(Format, Opened), Error> {
    if (input::is_parquet(&file)? && options.format.is_none()) || options.format == Some(Format::Parquet) {
        options.check_format(Format::Parquet)?;
        #[cfg(feature = "parquet")]
        return Ok((Format::Parquet, crate::parquet_file::open(file, options, expected)?));
        #[cfg(not(feature = "parquet"))]
        return Err(crate::without_parquet());
    }
    let text = Text::open(&file, options)?;
    // With a separator that does not occur, each object is one field, which a JSON column can take.
    let is_delimited = options.separator.is_some() || options.quote.is_some();
    let detected =
        if !is_delimited && json_lines::is_json(text.unread()) { Format::JsonLines } else { Format::Csv };
    let format = options.format.unwrap_or(detected);
    options.check_format(format)?;
    let warning = text.warning();
    let (mut layout, rows) = match format {
        Format::JsonLines => JsonRows::open(&file, text, options, expected, is_cancelled)?,
        _ => CsvRows::open(text, options, expected)?,
    };
    layout.warnings.splice(..0, warning);
    Ok((format, (layout, rows)))
}

fn rename_columns(layout: &mut Layout) {
    let names = names::distinct(&layout.names);
    for (field, (old, new)) in layout.names.iter().zip(&names).enumerate() {
        if old.trim() != new && !old.trim().is_empty() {
            layout.warnings.push(format!(
                "column {} was named '{new}' because '{old:.100}' is repeated, too long or not a valid name",
                field + 1
            ));
        }
    }
    layout.names = names;
}
