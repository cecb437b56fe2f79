//! Prints results in the chosen layout.

mod records;

use std::io::{self, Write};

use mysql_async::Value;
use mysql_async::consts::ColumnType;
use tidewater_tabular::OutputType;
use unicode_width::UnicodeWidthStr;

pub(crate) use self::records::Records;
use crate::export::output_type;

/// A table is printed in pieces of this size, because all its rows are needed to align it.
const TABLE_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// A table if it fits the terminal, and otherwise vertical.
    Automatic,
    Table,
    Vertical,
    Tabs,
    Csv,
    Json,
    JsonLines,
}

impl Layout {
    pub const NAMES: [(&'static str, Self); 7] = [
        ("auto", Self::Automatic),
        ("table", Self::Table),
        ("vertical", Self::Vertical),
        ("tsv", Self::Tabs),
        ("csv", Self::Csv),
        ("json", Self::Json),
        ("jsonl", Self::JsonLines),
    ];

    pub fn named(name: &str) -> Option<Self> {
        Self::NAMES.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, layout)| layout)
    }

    pub fn name(self) -> &'static str {
        Self::NAMES.into_iter().find(|(_, layout)| *layout == self).map_or("", |(name, _)| name)
    }

    /// Whether [`Records`] prints it. Other text on standard output would make these formats invalid.
    pub fn is_for_programs(self) -> bool {
        matches!(self, Self::Csv | Self::Json | Self::JsonLines)
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Style {
    pub layout: Layout,
    pub has_header: bool,
    pub tab_header: TabHeader,
    /// Whether row counts and times are printed.
    pub has_summary: bool,
    pub has_warnings: bool,
    pub is_raw: bool,
    pub binary_as_hex: bool,
    pub is_terminal: bool,
}

/// When tab-separated values have the header that `has_header` allows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TabHeader {
    Never,
    AboveRows,
    Always,
}

impl Style {
    pub const QUIET: Self = Self {
        layout: Layout::Tabs,
        has_header: false,
        tab_header: TabHeader::AboveRows,
        has_summary: false,
        has_warnings: false,
        is_raw: false,
        binary_as_hex: false,
        is_terminal: false,
    };
}

pub(crate) struct Column {
    pub name: Vec<u8>,
    pub is_number: bool,
    pub is_binary: bool,
}

impl From<&mysql_async::Column> for Column {
    fn from(column: &mysql_async::Column) -> Self {
        Self {
            name: column.name_ref().to_vec(),
            is_number: column.column_type().is_numeric_type(),
            is_binary: output_type(column) == OutputType::Binary
                || column.column_type() == ColumnType::MYSQL_TYPE_BIT,
        }
    }
}

/// Prints one result as a table, vertically or with tabs.
pub(crate) struct Printer<W> {
    out: W,
    style: Style,
    columns: Vec<Column>,
    terminal_width: Option<usize>,
    /// Whether a table was wider than the terminal.
    pub is_wide: bool,
    printed_rows: u64,
    table: Vec<Vec<String>>,
    table_bytes: usize,
}

impl<W: Write> Printer<W> {
    pub fn new(out: W, style: Style, columns: Vec<Column>, terminal_width: Option<usize>) -> Self {
        let table = Vec::new();
        Self { out, style, columns, terminal_width, is_wide: false, printed_rows: 0, table, table_bytes: 0 }
    }

    pub fn values(&mut self, values: Vec<Value>) -> io::Result<()> {
        let text = |(value, column): (Value, &Column)| match value {
            Value::Bytes(bytes) if column.is_binary && self.style.binary_as_hex => {
                let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
                b"0x"
                    .iter()
                    .copied()
                    .chain(digits.map(|digit| b"0123456789ABCDEF"[usize::from(digit)]))
                    .collect()
            }
            Value::Bytes(bytes) => bytes,
            other => other.as_sql(true).into_bytes(),
        };
        let row: Vec<Vec<u8>> = values.into_iter().zip(&self.columns).map(text).collect();
        self.row(&row)
    }

    pub fn row(&mut self, values: &[Vec<u8>]) -> io::Result<()> {
        match self.style.layout {
            Layout::Table | Layout::Automatic => {
                self.table.push(values.iter().map(|value| cell(value)).collect());
                self.table_bytes +=
                    values.iter().map(|value| size_of::<String>() + value.len()).sum::<usize>();
                if self.table_bytes >= TABLE_BYTES_MAX { self.print_table() } else { Ok(()) }
            }
            Layout::Vertical => self.print_record(values),
            _ => {
                self.print_tab_header()?;
                self.printed_rows += 1;
                self.print_tabs(values)
            }
        }
    }

    pub fn finish(&mut self) -> io::Result<()> {
        if !self.table.is_empty() {
            self.print_table()?;
        }
        if self.style.layout == Layout::Tabs && self.style.tab_header == TabHeader::Always {
            self.print_tab_header()?;
        }
        self.out.flush()
    }

    fn print_tab_header(&mut self) -> io::Result<()> {
        if self.printed_rows > 0 || !self.style.has_header || self.style.tab_header == TabHeader::Never {
            return Ok(());
        }
        self.print_tabs(&Vec::from_iter(self.columns.iter().map(|column| column.name.clone())))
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
        let is_wide = self.terminal_width.is_some_and(|width| rule.len() >= width);
        if is_wide && self.style.layout == Layout::Automatic && self.printed_rows == 0 {
            self.style.layout = Layout::Vertical;
            let bytes = |row: Vec<String>| Vec::from_iter(row.into_iter().map(String::into_bytes));
            return rows.into_iter().try_for_each(|row| self.print_record(&bytes(row)));
        }
        self.is_wide |= is_wide;
        self.printed_rows += rows.len() as u64;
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
        self.printed_rows += 1;
        writeln!(self.out, "{stars} {}. row {stars}", self.printed_rows)?;
        for (name, value) in names.iter().zip(values) {
            if self.style.has_header {
                write!(self.out, "{}{name}: ", " ".repeat(width - name.width()))?;
            }
            if self.style.is_raw && !self.style.is_terminal {
                self.out.write_all(&[value, &b"\n"[..]].concat())?;
            } else {
                writeln!(self.out, "{}", printable(value))?;
            }
        }
        Ok(())
    }

    fn print_tabs(&mut self, values: &[Vec<u8>]) -> io::Result<()> {
        let mut line = Vec::new();
        for (index, value) in values.iter().enumerate() {
            // These searches run in the optimized standard library, and most values need no escape.
            let has = |byte: u8| value.contains(&byte);
            if self.style.is_raw || !(has(0) || has(b'\t') || has(b'\n') || has(b'\\')) {
                line.extend_from_slice(value);
            } else {
                for byte in value {
                    line.extend_from_slice(match byte {
                        0 => b"\\0",
                        b'\t' => b"\\t",
                        b'\n' => b"\\n",
                        b'\\' => b"\\\\",
                        _ => std::slice::from_ref(byte),
                    });
                }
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

    fn print_within(layout: Layout, width: Option<usize>) -> Vec<u8> {
        let mut out = Vec::new();
        let column =
            |(name, is_number): (&str, bool)| Column { name: name.into(), is_number, is_binary: false };
        let columns = [("id", true), ("text", false)].map(column);
        let style = Style { layout, has_header: true, ..Style::QUIET };
        let mut printer = Printer::new(&mut out, style, columns.into(), width);
        printer.row(&["1".into(), "潮\n水".into()]).unwrap();
        printer.row(&["2".into(), b"\x1b[2J\xff".into()]).unwrap();
        printer.finish().unwrap();
        out
    }

    fn print(layout: Layout) -> Vec<u8> {
        print_within(layout, None)
    }

    #[test]
    fn a_table_turns_vertical_when_it_would_wrap() {
        assert_eq!(print_within(Layout::Automatic, Some(20)), print(Layout::Table));
        assert_eq!(print_within(Layout::Automatic, Some(19)), print(Layout::Vertical));
        assert_eq!(print_within(Layout::Table, Some(19)), print(Layout::Table));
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
