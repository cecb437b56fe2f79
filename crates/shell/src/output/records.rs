//! Prints results as CSV, JSON or JSON Lines, with the values that `tidewater export` writes.

use std::io::{self, Write};

use mysql_async::{Column, Value};
use tidewater_tabular::internal::WriterOptions;
use tidewater_tabular::{Format, OutputType, Writer};

use super::{Layout, Style, printable};
use crate::ShellError;
use crate::export::{output_type, text};
use crate::screen::Screen;

pub(crate) struct Records<'c> {
    writer: Writer,
    screen: Screen,
    style: Style,
    columns: &'c [Column],
    is_empty: bool,
}

impl<'c> Records<'c> {
    pub fn new(screen: Screen, style: Style, columns: &'c [Column]) -> Result<Self, ShellError> {
        let name = |column: &Column| {
            if style.is_terminal { printable(column.name_ref()) } else { column.name_str().into_owned() }
        };
        let types = columns.iter().map(|column| (name(column), output_type(column))).collect();
        let mut options = WriterOptions::default();
        if style.layout == Layout::Csv && !style.has_header {
            options.set("header", "false").map_err(failure)?;
        }
        let (output, format): (Box<dyn Write + Send>, _) = match style.layout {
            Layout::Csv => (Box::new(screen.clone()), Format::Csv),
            Layout::Json => (Box::new(Elements { out: screen.clone(), pending: b"[\n" }), Format::JsonLines),
            _ => (Box::new(screen.clone()), Format::JsonLines),
        };
        let writer = Writer::with_options(output, format, types, &options).map_err(failure)?;
        Ok(Self { writer, screen, style, columns, is_empty: true })
    }

    pub fn values(&mut self, values: Vec<Value>) -> Result<(), ShellError> {
        let convert = |(column, value): (&Column, Value)| match (text(column, value)?, output_type(column)) {
            (bytes, OutputType::Json) if bytes == b"null" && self.style.layout != Layout::Csv => None,
            (bytes, kind) if self.style.is_terminal && kind != OutputType::Binary => {
                Some(printable(&bytes).into_bytes())
            }
            (bytes, _) => Some(bytes),
        };
        let row = Vec::from_iter(self.columns.iter().zip(values).map(convert));
        self.is_empty = false;
        self.writer.write(&row).map_err(failure)
    }

    /// Without this call an array stays open, so that a reader cannot take part of a result for the whole.
    pub fn finish(mut self) -> Result<(), ShellError> {
        self.writer.finish().map_err(failure)?;
        if self.style.layout == Layout::Json {
            self.screen.line(if self.is_empty { "[]" } else { "\n]" })?;
        }
        Ok(())
    }
}

fn failure(error: tidewater_tabular::Error) -> ShellError {
    ShellError::Usage(printable(error.to_string().as_bytes()))
}

/// Turns JSON Lines into an array without its end.
struct Elements<W> {
    out: W,
    /// What precedes the next byte.
    pending: &'static [u8],
}

impl<W: Write> Write for Elements<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        for line in bytes.split_inclusive(|byte| *byte == b'\n') {
            let ended = line.strip_suffix(b"\n");
            self.out.write_all(self.pending)?;
            self.out.write_all(ended.unwrap_or(line))?;
            self.pending = if ended.is_some() { b",\n" } else { b"" };
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_are_separated_however_the_lines_arrive() {
        for size in 1..8 {
            let mut elements = Elements { out: Vec::new(), pending: b"[" };
            b"{}\n12\n3\n".chunks(size).for_each(|piece| elements.write_all(piece).unwrap());
            assert_eq!(elements.out, b"[{},\n12,\n3");
        }
    }
}
