//! Writes rows in any format.

mod csv;
mod json_lines;

use std::io::Write;

use self::csv::CsvSink;
use self::json_lines::JsonSink;
use crate::{Error, Format};

/// The type of an exported column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OutputType {
    /// A signed integer.
    Int,
    /// An unsigned integer.
    UInt,
    /// FLOAT.
    Float,
    /// DOUBLE.
    Double,
    /// DECIMAL, with its precision and scale.
    Decimal(u8, u8),
    /// DATE.
    Date,
    /// A date and time without a zone.
    DateTime,
    /// A date and time in UTC.
    UtcTimestamp,
    /// UTF-8.
    Text,
    /// JSON.
    Json,
    /// Bytes.
    Binary,
}

/// How CSV is written. By default it has commas and a header, and NULL is an unquoted empty field.
#[derive(Debug, Clone, Default)]
pub struct WriterOptions {
    null: Option<Vec<u8>>,
    separator: Option<Vec<u8>>,
    has_header: Option<bool>,
    /// The memory in which the rows of a Parquet row group are collected.
    #[doc(hidden)]
    pub group_bytes: Option<usize>,
}

impl WriterOptions {
    /// Sets `fields_defined_null_by`, `fields_terminated_by` or `header`, as for reading.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), Error> {
        let invalid = |expected: &str| {
            Error::Option(format!("invalid value {value:?} for {name}: expected {expected}"))
        };
        match (name, value.to_ascii_lowercase().as_str()) {
            ("fields_defined_null_by" | "fields_terminated_by", text) if text.contains(['"', '\r', '\n']) => {
                return Err(invalid("no quotes or line ends"));
            }
            ("fields_defined_null_by", _) => self.null = Some(value.into()),
            ("fields_terminated_by", "") => return Err(invalid("at least one character")),
            ("fields_terminated_by", _) => self.separator = Some(value.into()),
            ("header", "true" | "1") => self.has_header = Some(true),
            ("header", "false" | "0") => self.has_header = Some(false),
            ("header", _) => return Err(invalid("true or false")),
            _ => return Err(Error::Option(format!("unknown or unsupported option {name}"))),
        }
        Ok(())
    }

    /// Fails if an option was given that the format would ignore.
    pub fn check_format(&self, format: Format) -> Result<(), Error> {
        let given = [
            (self.null.is_some(), "fields_defined_null_by"),
            (self.separator.is_some(), "fields_terminated_by"),
            (self.has_header.is_some(), "header"),
        ];
        match given.into_iter().find(|(is_given, _)| *is_given && format != Format::Csv) {
            Some((_, name)) => Err(Error::Option(format!("{name} does not apply to {}", format.name()))),
            None => Ok(()),
        }
    }
}

pub(crate) trait RowSink: Send {
    fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error>;
    fn finish(self: Box<Self>) -> Result<(), Error>;
}

/// A file that is being written.
pub struct Writer(Box<dyn RowSink>);

impl Writer {
    /// Begins a file with these columns. CSV has `\N` for NULL.
    pub fn new(
        output: Box<dyn Write + Send>,
        format: Format,
        columns: Vec<(String, OutputType)>,
    ) -> Result<Self, Error> {
        let null = (format == Format::Csv).then(|| br"\N".to_vec());
        Self::with_options(output, format, columns, &WriterOptions { null, ..WriterOptions::default() })
    }

    /// Begins a file with these columns and options.
    #[doc(hidden)]
    pub fn with_options(
        output: Box<dyn Write + Send>,
        format: Format,
        columns: Vec<(String, OutputType)>,
        options: &WriterOptions,
    ) -> Result<Self, Error> {
        options.check_format(format)?;
        Ok(Self(match format {
            #[cfg(feature = "parquet")]
            Format::Parquet => {
                Box::new(crate::parquet_file::write::ParquetSink::new(output, columns, options.group_bytes)?)
            }
            #[cfg(not(feature = "parquet"))]
            Format::Parquet => return Err(crate::without_parquet()),
            Format::Csv => Box::new(CsvSink::new(output, columns, options)?),
            Format::JsonLines => Box::new(JsonSink::new(output, columns)?),
        }))
    }

    /// Adds a row that has one value for each column, in MySQL's notation.
    pub fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error> {
        self.0.write(row)
    }

    /// Completes the file.
    pub fn finish(self) -> Result<(), Error> {
        self.0.finish()
    }
}
