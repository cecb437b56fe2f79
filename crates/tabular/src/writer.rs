//! Writes rows in either format.

use std::io::{BufWriter, Write};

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

pub(crate) trait RowSink {
    fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error>;
    fn finish(self: Box<Self>) -> Result<(), Error>;
}

/// A file that is being written.
pub struct Writer(Box<dyn RowSink>);

impl Writer {
    /// Begins a file with these columns.
    pub fn new(
        output: Box<dyn Write + Send>,
        format: Format,
        columns: Vec<(String, OutputType)>,
    ) -> Result<Self, Error> {
        match format {
            #[cfg(feature = "parquet")]
            Format::Parquet => {
                Ok(Self(Box::new(crate::parquet_file::write::ParquetSink::new(output, columns)?)))
            }
            #[cfg(not(feature = "parquet"))]
            Format::Parquet => Err(crate::without_parquet()),
            Format::Csv => {
                let (header, types): (Vec<_>, Vec<_>) =
                    columns.into_iter().map(|(name, kind)| (Some(name.into_bytes()), kind)).unzip();
                let mut sink =
                    CsvSink { output: BufWriter::new(output), types: vec![OutputType::Text; types.len()] };
                sink.write(&header)?;
                Ok(Self(Box::new(CsvSink { types, ..sink })))
            }
        }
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

struct CsvSink {
    output: BufWriter<Box<dyn Write + Send>>,
    types: Vec<OutputType>,
}

impl RowSink for CsvSink {
    fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error> {
        let output = &mut self.output;
        for (index, (value, kind)) in row.iter().zip(&self.types).enumerate() {
            output.write_all(if index > 0 { b"," } else { b"" })?;
            match (value, kind) {
                (None, _) => output.write_all(br"\N")?,
                (Some(bytes), OutputType::Binary) => write!(output, r"\x{}", hex::encode(bytes))?,
                // Quoting all text keeps it apart from NULL and padding. Adjacent parts double the quote between them.
                (Some(text), OutputType::Text | OutputType::Json) => {
                    let mut parts =
                        text.split(|byte| *byte == b'"').flat_map(|part| [&b"\""[..], part, b"\""]);
                    parts.try_for_each(|part| output.write_all(part))?;
                }
                (Some(text), _) => output.write_all(text)?,
            }
        }
        Ok(output.write_all(b"\n")?)
    }

    fn finish(mut self: Box<Self>) -> Result<(), Error> {
        Ok(self.output.flush()?)
    }
}
