//! Reads delimited text.

mod decode;
mod dialect;
mod sample;

use std::io::Read;

use self::decode::Text;
use self::dialect::{Dialect, Problem, Record};
use self::sample::{Row, Sample};
use crate::reader::RowSource;
use crate::{Batch, Error, Expected, Kind, Layout, Notation, Options};

/// Twice the largest row, which hexadecimal doubles, and some more.
const RECORD_BYTES_MAX: usize = 16 << 20;
/// MySQL's limit on columns.
const FIELDS_MAX: usize = 4096;

pub(crate) struct CsvRows {
    text: Text,
    dialect: Dialect,
    header: Vec<String>,
    targets: Vec<Option<usize>>,
}

impl CsvRows {
    pub(crate) fn open(
        input: Box<dyn Read + Send>,
        options: &Options,
        expected: Expected<'_>,
    ) -> Result<(Layout, Box<dyn RowSource>), Error> {
        let (mut text, mut options) = (Text::open(input, options.encoding)?, options.clone());
        skip_lines(&mut text, options.skip_rows)?;
        // Excel's declaration of the separator.
        if let [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] = *text.unread() {
            options.separator.get_or_insert(vec![separator]);
            skip_lines(&mut text, 1)?;
        }
        let mut sample = Sample::best(&text, &options, expected)?;
        let (mut layout, mut header) = (Layout::default(), Vec::new());
        if let Some(index) = sample.header(&options, expected) {
            text.consume(sample.rows[index].end);
            header = std::mem::take(&mut sample.rows[index].cells);
            sample.rows.drain(..=index);
            layout.warnings.extend(
                (index > 0).then(|| format!("skipped the text above the header in line {}", text.line - 1)),
            );
        }
        if options.encoding.is_none() && text.encoding().is_single_byte() {
            layout
                .warnings
                .push(format!("assumed {}; set character_set if that is wrong", text.encoding().name()));
        }
        layout
            .warnings
            .extend(sample.dialect.trims.then(|| "removed the spaces around unquoted fields".to_owned()));
        match_columns(&mut layout, &sample, &header, &options, expected)?;
        let (encoding, separator) =
            (text.encoding().name(), String::from_utf8_lossy(&sample.dialect.separator));
        layout.description = format!(
            "CSV, {encoding}, separator {separator:?}, {}",
            if layout.has_header { "header" } else { "no header" }
        );
        let rows = Self { text, dialect: sample.dialect, header, targets: layout.targets.clone() };
        Ok((layout, Box::new(rows)))
    }

    /// Brings the record that begins at field `first` to the width of the file.
    fn check(&self, batch: &mut Batch, first: usize) -> Result<(), String> {
        let (fields, width) = (|| batch.values(first..batch.fields.len()), self.targets.len());
        let found = batch.fields.len() - first;
        let is_stray = |(index, field): (usize, Option<&[u8]>)| {
            self.targets.get(index).is_none_or(Option::is_none)
                && !field.unwrap_or_default().trim_ascii().is_empty()
        };
        let stray = fields().enumerate().position(is_stray);
        let is_header = width > 1
            && !self.header.is_empty()
            && fields().zip(&self.header).all(|(field, name)| field == Some(name.as_bytes()));
        if found < width || stray >= Some(width) {
            let separator = String::from_utf8_lossy(&self.dialect.separator);
            return Err(format!("expected {width} fields separated by {separator:?}, but found {found}"));
        } else if let Some(index) = stray {
            return Err(format!(
                "field {} has a value, but no name in the header; give a column list",
                index + 1
            ));
        } else if is_header {
            return Err(
                "the header is repeated; if this is data, set skip_rows = 1 and header = false".to_owned()
            );
        }
        batch.fields.truncate(first + width);
        Ok(())
    }
}

impl RowSource for CsvRows {
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error> {
        let first = batch.fields.len();
        loop {
            let (line, bytes) = (self.text.line, batch.bytes.len());
            let Some(record) = next_record(&mut self.text, &self.dialect, batch)? else { return Ok(false) };
            if !record.is_blank {
                self.check(batch, first).map_err(|problem| Error::Line(line, problem))?;
                batch.lines.push(line);
                return Ok(true);
            }
            batch.fields.truncate(first);
            batch.bytes.truncate(bytes);
        }
    }
}

fn match_columns(
    layout: &mut Layout,
    sample: &Sample,
    header: &[String],
    options: &Options,
    expected: Expected<'_>,
) -> Result<(), Error> {
    (layout.has_header, layout.names) = (!header.is_empty(), header.to_vec());
    let is_new = matches!(expected, Expected::Unknown);
    if is_new {
        layout.names.resize(if layout.has_header { header.len() } else { sample.width }, String::new());
        for (field, name) in layout.names.iter_mut().enumerate() {
            if name.is_empty() && !sample.column(field).is_empty() {
                *name = format!("column_{}", field + 1);
            }
        }
    }
    while layout.names.pop_if(|name| name.is_empty()).is_some() {}
    if layout.names.len() > FIELDS_MAX || (is_new && layout.names.is_empty()) {
        return Err(Error::File(format!(
            "the file does not begin with a valid record of 1 to {FIELDS_MAX} fields"
        )));
    }
    layout.targets =
        expected.targets((is_new || layout.has_header).then_some(&layout.names[..]), sample.width)?;
    let is_text = |target: usize| {
        expected.columns().get(target).is_some_and(|(_, kind)| matches!(kind, Kind::Text | Kind::Binary))
    };
    let typed = layout.targets.iter().enumerate().filter(|(_, target)| !target.is_none_or(is_text));
    let columns: Vec<_> = typed.map(|(field, _)| sample.column(field)).collect();
    layout.notation = Notation::detect(options, &sample.dialect.separator, &columns);
    // Only a failed conversion would otherwise reveal a wrong guess.
    let is_doubtful = match (is_new, layout.has_header) {
        (true, true) => !sample.rows.iter().any(Row::has_values),
        (true, false) => true,
        (false, has_header) => !has_header && columns.is_empty() && options.skip_rows == 0,
    };
    if is_doubtful && options.header.is_none() {
        let assumption = if layout.has_header { "a header" } else { "data" };
        layout
            .warnings
            .push(format!("assumed that the first row is {assumption}; set header if that is wrong"));
    }
    Ok(())
}

fn next_record(text: &mut Text, dialect: &Dialect, batch: &mut Batch) -> Result<Option<Record>, Error> {
    let (fields, bytes) = (batch.fields.len(), batch.bytes.len());
    while !(text.is_complete && text.unread().is_empty()) {
        let problem = match dialect.parse(text.unread(), text.is_complete, batch) {
            Ok(record) => {
                text.consume(record.bytes);
                return Ok(Some(record));
            }
            Err(Problem::TextAfterQuote) => {
                r"text follows a closing quote; set fields_escaped_by = '\\' or fields_enclosed_by = ''"
            }
            Err(_) if text.is_complete => "a quote is not closed",
            Err(_) if text.unread().len() > RECORD_BYTES_MAX => {
                "the record exceeds 16 MiB, or a quote is not closed"
            }
            Err(_) if batch.fields.len() - fields > 4 * FIELDS_MAX => "the record has too many fields",
            Err(Problem::Incomplete) => {
                batch.fields.truncate(fields);
                batch.bytes.truncate(bytes);
                text.read_more()?;
                continue;
            }
        };
        return Err(Error::Line(text.line, problem.to_owned()));
    }
    Ok(None)
}

/// Ignores quotes, because the lines need not be CSV.
fn skip_lines(text: &mut Text, count: u64) -> Result<(), Error> {
    let lines = Dialect::new(&Options { quote: Some(None), ..Options::default() }, b"\0");
    for _ in 0..count {
        if next_record(text, &lines, &mut Batch::default())?.is_none() {
            break;
        }
    }
    // Detection needs a full window.
    if count > 0 && !text.is_complete { text.read_more() } else { Ok(()) }
}
