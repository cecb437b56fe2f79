//! Writes CSV in which strings, and nothing else, are quoted. That keeps them apart from numbers, NULL and padding.

use std::io::{self, BufWriter, Write};

use super::{OutputType, RowSink, WriterOptions};
use crate::Error;

pub(super) struct CsvSink {
    output: BufWriter<Box<dyn Write + Send>>,
    types: Vec<OutputType>,
    separator: Vec<u8>,
    null: Vec<u8>,
    /// The header waits for the first row, on which its quotes depend.
    header: Option<Vec<String>>,
}

impl CsvSink {
    pub(super) fn new(
        output: Box<dyn Write + Send>,
        columns: Vec<(String, OutputType)>,
        options: &WriterOptions,
    ) -> Result<Self, Error> {
        let (names, types) = columns.into_iter().unzip();
        let separator = options.separator.clone().unwrap_or_else(|| b",".to_vec());
        let null = options.null.clone().unwrap_or_default();
        if null.iter().any(|byte| separator.contains(byte)) {
            return Err(Error::Option(
                "fields_defined_null_by contains a character of the separator".to_owned(),
            ));
        }
        let header = Some(names).filter(|_| options.has_header != Some(false));
        Ok(Self { output: BufWriter::new(output), types, separator, null, header })
    }

    /// If everything in a file were quoted, a reader could not tell that the quotes mean something. So the names have
    /// none above a row that has only strings.
    fn write_header(&mut self, first_row: &[Option<Vec<u8>>]) -> io::Result<()> {
        let Some(names) = self.header.take() else { return Ok(()) };
        let mut kinds = first_row.iter().zip(&self.types).filter(|(value, _)| value.is_some()).peekable();
        let is_all_strings = kinds.peek().is_some() && kinds.all(|(_, kind)| is_string(*kind));
        for (index, name) in names.iter().enumerate() {
            self.output.write_all(if index > 0 { &self.separator[..] } else { &[] })?;
            let is_word = name.starts_with(|letter: char| letter.is_alphabetic() || letter == '_')
                && !name.contains(|letter: char| letter.is_control() || "\",;|=".contains(letter))
                && !["true", "false"].iter().any(|word| name.eq_ignore_ascii_case(word));
            self.write_field(name.as_bytes(), !(is_all_strings && is_word))?;
        }
        self.output.write_all(b"\n")
    }

    fn write_field(&mut self, text: &[u8], is_string: bool) -> io::Result<()> {
        if !is_string && text != self.null && !text.contains(&self.separator[0]) {
            return self.output.write_all(text);
        }
        // Adjacent parts double the quote between them.
        let mut parts = text.split(|byte| *byte == b'"').flat_map(|part| [&b"\""[..], part, b"\""]);
        parts.try_for_each(|part| self.output.write_all(part))
    }
}

impl RowSink for CsvSink {
    fn write(&mut self, row: &[Option<Vec<u8>>]) -> Result<(), Error> {
        self.write_header(row)?;
        for (index, value) in row.iter().enumerate().take(self.types.len()) {
            self.output.write_all(if index > 0 { &self.separator[..] } else { &[] })?;
            match (value, self.types[index]) {
                (None, _) => self.output.write_all(&self.null)?,
                (Some(bytes), OutputType::Binary) => {
                    self.write_field(format!(r"\x{}", hex::encode(bytes)).as_bytes(), false)?;
                }
                (Some(text), kind) => self.write_field(text, is_string(kind))?,
            }
        }
        Ok(self.output.write_all(b"\n")?)
    }

    fn finish(mut self: Box<Self>) -> Result<(), Error> {
        self.write_header(&[])?;
        Ok(self.output.flush()?)
    }
}

fn is_string(kind: OutputType) -> bool {
    matches!(kind, OutputType::Text | OutputType::Json)
}
