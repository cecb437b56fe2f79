//! Prints results as tables, vertical records or tab-separated values.

use std::io::{self, Write};

use unicode_width::UnicodeWidthStr;

/// A table is printed in pieces of this size, because all its rows are needed to align it.
const TABLE_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Table,
    Vertical,
    Tabs,
}

#[derive(Clone, Copy)]
pub(crate) struct Style {
    pub layout: Layout,
    pub has_header: bool,
    /// Whether row counts, times and warnings are printed.
    pub has_summary: bool,
    pub is_terminal: bool,
}

pub(crate) struct Column {
    pub name: Vec<u8>,
    pub is_number: bool,
}

/// Prints one result.
pub(crate) struct Printer<W> {
    out: W,
    style: Style,
    columns: Vec<Column>,
    row_count: u64,
    table: Vec<Vec<String>>,
    table_bytes: usize,
}

impl<W: Write> Printer<W> {
    pub fn new(out: W, style: Style, columns: Vec<Column>) -> Self {
        Self { out, style, columns, row_count: 0, table: Vec::new(), table_bytes: 0 }
    }

    pub fn row(&mut self, values: &[Vec<u8>]) -> io::Result<()> {
        self.row_count += 1;
        match self.style.layout {
            Layout::Table => {
                self.table.push(values.iter().map(|value| cell(value)).collect());
                self.table_bytes +=
                    values.iter().map(|value| size_of::<String>() + value.len()).sum::<usize>();
                if self.table_bytes >= TABLE_BYTES_MAX { self.print_table() } else { Ok(()) }
            }
            Layout::Vertical => self.print_record(values),
            Layout::Tabs => {
                if self.row_count == 1 && self.style.has_header {
                    self.print_tabs(
                        &self.columns.iter().map(|column| column.name.clone()).collect::<Vec<_>>(),
                    )?;
                }
                self.print_tabs(values)
            }
        }
    }

    /// Returns the number of rows.
    pub fn finish(mut self) -> io::Result<u64> {
        if !self.table.is_empty() {
            self.print_table()?;
        }
        self.out.flush()?;
        Ok(self.row_count)
    }

    fn names(&self) -> Vec<String> {
        self.columns.iter().map(|column| cell(&column.name)).collect()
    }

    fn print_table(&mut self) -> io::Result<()> {
        let (header, rows) = (self.style.has_header.then(|| self.names()), std::mem::take(&mut self.table));
        self.table_bytes = 0;
        let width = |index: usize| {
            header.iter().chain(&rows).flat_map(|row| row[index].lines()).map(str::width).max()
        };
        let widths: Vec<_> = (0..self.columns.len()).map(|index| width(index).unwrap_or(0)).collect();
        let rule: String = widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect();
        for section in [header.as_slice(), &rows].into_iter().filter(|section| !section.is_empty()) {
            writeln!(self.out, "{rule}+")?;
            section.iter().try_for_each(|row| self.print_cells(row, &widths))?;
        }
        writeln!(self.out, "{rule}+")
    }

    fn print_cells(&mut self, row: &[String], widths: &[usize]) -> io::Result<()> {
        let mut cells: Vec<_> = row.iter().map(|cell| cell.split('\n').peekable()).collect();
        while cells.iter_mut().any(|lines| lines.peek().is_some()) {
            for ((lines, width), column) in cells.iter_mut().zip(widths).zip(&self.columns) {
                let text = lines.next().unwrap_or_default();
                let padding = " ".repeat(width - text.width());
                let (left, right) = if column.is_number { (&*padding, text) } else { (text, &*padding) };
                write!(self.out, "| {left}{right} ")?;
            }
            writeln!(self.out, "|")?;
        }
        Ok(())
    }

    fn print_record(&mut self, values: &[Vec<u8>]) -> io::Result<()> {
        let (names, stars) = (self.names(), "*".repeat(27));
        let width = names.iter().map(|name| name.width()).max().unwrap_or(0);
        writeln!(self.out, "{stars} {}. row {stars}", self.row_count)?;
        for (name, value) in names.iter().zip(values) {
            if self.style.has_header {
                write!(self.out, "{}{name}: ", " ".repeat(width - name.width()))?;
            }
            writeln!(self.out, "{}", printable(value))?;
        }
        Ok(())
    }

    fn print_tabs(&mut self, values: &[Vec<u8>]) -> io::Result<()> {
        let mut line = Vec::new();
        for (index, value) in values.iter().enumerate() {
            for byte in value {
                line.extend_from_slice(match byte {
                    0 => b"\\0",
                    b'\t' => b"\\t",
                    b'\n' => b"\\n",
                    b'\\' => b"\\\\",
                    _ => std::slice::from_ref(byte),
                });
            }
            line.push(if index + 1 == values.len() { b'\n' } else { b'\t' });
        }
        self.out.write_all(&if self.style.is_terminal { printable(&line).into_bytes() } else { line })
    }
}

/// Escapes invalid UTF-8, direction overrides, and control characters other than line feeds and tabs.
pub(crate) fn printable(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\n' | '\t' => text.push(character),
                '\0'..='\x1f' | '\x7f' => text.extend((character as u8).escape_ascii().map(char::from)),
                '\u{80}'..='\u{9f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                    text.extend(character.escape_unicode())
                }
                _ => text.push(character),
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

fn cell(value: &[u8]) -> String {
    printable(value).replace('\t', "\\t")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn print(layout: Layout) -> Vec<u8> {
        let mut out = Vec::new();
        let columns =
            [("id", true), ("text", false)].map(|(name, is_number)| Column { name: name.into(), is_number });
        let style = Style { layout, has_header: true, has_summary: false, is_terminal: false };
        let mut printer = Printer::new(&mut out, style, columns.into());
        printer.row(&["1".into(), "潮\n水".into()]).unwrap();
        printer.row(&["2".into(), b"\x1b[2J\xff".into()]).unwrap();
        assert_eq!(printer.finish().unwrap(), 2);
        out
    }

    #[test]
    fn tables_align_wide_characters_and_escape_control_characters() {
        let expected = r"
+----+-------------+
| id | text        |
+----+-------------+
|  1 | 潮          |
|    | 水          |
|  2 | \x1b[2J\xff |
+----+-------------+
";
        assert_eq!(String::from_utf8(print(Layout::Table)).unwrap(), expected.trim_start());
        assert!(print(Layout::Vertical).ends_with(b"  id: 2\ntext: \\x1b[2J\\xff\n"));
    }

    #[test]
    fn piped_values_keep_their_bytes() {
        assert_eq!(print(Layout::Tabs), ["id\ttext\n1\t潮\\n水\n".as_bytes(), b"2\t\x1b[2J\xff\n"].concat());
    }
}
