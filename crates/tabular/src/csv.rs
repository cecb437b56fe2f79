//! Reads delimited text.

mod columns;
mod dialect;
mod header;
mod sample;

use self::dialect::{Comments, Dialect, Problem, Record, line_end};
use self::sample::{Row, Sample};
use crate::batch::Mark;
use crate::columns::COLUMNS_MAX;
use crate::options::EmptyRows;
use crate::reader::RowSource;
use crate::text::{RECORD_BYTES_MAX, Text, trim_line_end};
use crate::{Batch, Error, Expected, Layout, Options};

pub(crate) struct CsvRows {
    text: Text,
    dialect: Dialect,
    /// The header as it is written, if a row that repeats it is an error.
    header: Option<Vec<u8>>,
    /// Whether each field may have a value.
    is_used: Vec<bool>,
    /// A record has at least this many fields.
    fields_min: usize,
    keeps_rejected: bool,
    has_header: bool,
    has_rows: bool,
    comments: u64,
    empty: EmptyRowState,
}

/// Decides about rows whose fields are all empty. Programs write rows of NULLs like that, and spreadsheets gaps.
struct EmptyRowState {
    /// If this is `None`, such rows are kept unless they end the file.
    rule: Option<EmptyRows>,
    /// The file or the user has not settled the rule.
    is_guess: bool,
    /// The lines of rows that wait for a row with values. Each is taken to follow the one before.
    waiting: std::ops::Range<u64>,
    is_releasing: bool,
    kept: u64,
    skipped: u64,
}

/// What is at the beginning of the unread text.
enum Next {
    Record(Record),
    Comment { bytes: usize },
    Malformed { bytes: usize, problem: &'static str },
    End,
}

impl CsvRows {
    pub(crate) fn open(
        mut text: Text,
        options: &Options,
        expected: Expected<'_>,
    ) -> Result<(Layout, Box<dyn RowSource>), Error> {
        let mut options = options.clone();
        skip_lines(&mut text, options.skip_rows)?;
        // Excel's declaration of the separator.
        if let [b's', b'e', b'p', b'=', separator, b'\r' | b'\n', ..] = *text.unread() {
            options.separator.get_or_insert(vec![separator]);
            skip_lines(&mut text, 1)?;
        }
        let mut sample = take_sample(&mut text, &options, expected)?;
        if sample.begins_malformed && matches!(expected, Expected::Unknown) && options.header != Some(false) {
            return Err(first_problem(&mut text, &sample.dialect));
        }
        let mut layout = Layout { separator: sample.dialect.separator.clone(), ..Layout::default() };
        layout.warnings.extend(sample.warning.map(str::to_owned));
        layout
            .warnings
            .extend(sample.dialect.trims.then(|| "removed the spaces around unquoted fields".to_owned()));
        let header = match sample.header(&options, expected) {
            Some(index) => Some(take_header(&mut layout, &mut text, &mut sample, index)?),
            None => None,
        };
        let (header, is_new) = (header.as_ref(), matches!(expected, Expected::Unknown));
        match is_new {
            true => columns::for_new_table(&mut layout, &sample, header, &options)?,
            false => columns::for_table(&mut layout, &sample, header, &options, expected)?,
        }
        let is_settled =
            options.header.is_some() || layout.marks_strings || (!is_new && options.skip_rows > 0);
        if !is_settled && columns::is_header_doubtful(&layout, &sample, header, expected) {
            let assumption = if layout.has_header { "a header" } else { "data" };
            layout
                .warnings
                .push(format!("assumed that the first row is {assumption}; set header if that is wrong"));
        }
        let is_empty_null =
            options.null.is_none() && header.is_some_and(|header| sample.quotes_strings(header));
        let mut dialect = sample.dialect;
        dialect.is_empty_null = is_empty_null;
        dialect.lists_quoted = layout.marks_strings && is_new;
        layout.description = format!(
            "CSV, {}, separator {:?}, {}{}",
            text.describe(),
            String::from_utf8_lossy(&dialect.separator),
            if layout.has_header { "header" } else { "no header" },
            if dialect.is_empty_null { ", quoted strings, empty fields as NULL" } else { "" }
        );
        let writes_nulls_so = options.null.as_ref().map_or(layout.marks_strings, Vec::is_empty);
        let rule = options.empty_rows.or(writes_nulls_so.then_some(EmptyRows::Keep));
        let rows = Self {
            text,
            dialect,
            header: layout.header_text.clone().filter(|_| layout.targets.len() > 1),
            is_used: layout.targets.iter().map(Option::is_some).collect(),
            fields_min: layout.targets.iter().rposition(Option::is_some).map_or(0, |last| last + 1),
            keeps_rejected: options.keep_rejected,
            has_header: layout.has_header,
            has_rows: false,
            comments: 0,
            empty: EmptyRowState {
                // A row of NULLs would get a generated key in an existing table, or violate its constraints.
                rule: rule.or((!is_new).then_some(EmptyRows::Skip)),
                is_guess: rule.is_none(),
                waiting: 0..0,
                is_releasing: false,
                kept: 0,
                skipped: 0,
            },
        };
        Ok((layout, Box::new(rows)))
    }

    /// Brings the record that was appended after the mark to the width of the file.
    fn check(&self, batch: &mut Batch, mark: Mark, bytes: usize) -> Result<(), String> {
        let (found, width) = (batch.fields.len() - mark.fields, self.is_used.len());
        let is_stray = |(index, field): (usize, Option<&[u8]>)| {
            self.is_used.get(index) != Some(&true) && !field.unwrap_or_default().trim_ascii().is_empty()
        };
        let stray = batch.values(mark.fields..batch.fields.len()).enumerate().position(is_stray);
        if let Some(problem) = self.text.damage(bytes) {
            return Err(problem);
        } else if found < self.fields_min || stray >= Some(width) {
            let separator = String::from_utf8_lossy(&self.dialect.separator);
            let hint = match self.text.unread()[0] {
                b'#' => "; if this is a comment, set comment_prefix = '#'",
                _ if width == 1 => {
                    "; set fields_terminated_by, or skip_rows if the table begins further down"
                }
                _ if self.has_rows => "",
                _ => "; if the table begins further down, set skip_rows",
            };
            return Err(format!(
                "expected {width} fields separated by {separator:?}, but found {found}{hint}"
            ));
        } else if let Some(index) = stray {
            return Err(format!(
                "field {} has a value, but no name in the header; give a column list",
                index + 1
            ));
        } else if self.header.as_deref() == Some(trim_line_end(&self.text.unread()[..bytes])) {
            return Err(
                "the header is repeated; if this is data, set skip_rows = 1 and header = false".to_owned()
            );
        }
        batch.fields.resize(mark.fields + width, None);
        while batch.strings.pop_if(|index| *index >= mark.fields + width).is_some() {}
        Ok(())
    }

    fn record(&self, bytes: usize) -> Option<&[u8]> {
        self.keeps_rejected.then(|| &self.text.unread()[..bytes])
    }

    fn append_nulls(&mut self, batch: &mut Batch, line: u64) {
        batch.fields.resize(batch.fields.len() + self.is_used.len(), None);
        let record = self.keeps_rejected.then(|| self.dialect.separator.repeat(self.is_used.len() - 1));
        batch.accept(line, record.as_deref());
        self.empty.kept += 1;
    }
}

impl RowSource for CsvRows {
    fn read(&mut self, batch: &mut Batch) -> Result<bool, Error> {
        loop {
            if self.empty.is_releasing {
                if let Some(line) = self.empty.waiting.next() {
                    self.append_nulls(batch, line);
                    return Ok(true);
                }
                self.empty.is_releasing = false;
            }
            let (line, mark) = (self.text.line, batch.mark());
            let (bytes, checked) = match peek(&mut self.text, &self.dialect, batch)? {
                Next::End => return Ok(false),
                Next::Comment { bytes } => {
                    self.text.consume(bytes);
                    self.comments += 1;
                    continue;
                }
                Next::Record(Record { bytes, is_blank: true }) => {
                    let is_row = batch.fields.len() - mark.fields > 1 || self.is_used.len() == 1;
                    batch.rewind(mark);
                    self.text.consume(bytes);
                    match self.empty.rule {
                        _ if !is_row => {}
                        Some(EmptyRows::Keep) => {
                            (self.empty.waiting, self.empty.is_releasing) = (line..line + 1, true)
                        }
                        Some(EmptyRows::Skip) => self.empty.skipped += 1,
                        None if !self.has_header && !self.has_rows => self.empty.skipped += 1,
                        None if self.empty.waiting.is_empty() => self.empty.waiting = line..line + 1,
                        None => self.empty.waiting.end += 1,
                    }
                    continue;
                }
                _ if !self.empty.waiting.is_empty() => {
                    batch.rewind(mark);
                    self.empty.is_releasing = true;
                    continue;
                }
                Next::Record(Record { bytes, .. }) => (bytes, self.check(batch, mark, bytes)),
                Next::Malformed { bytes, problem } => (bytes, Err(problem.to_owned())),
            };
            match checked {
                Ok(()) => {
                    batch.accept(line, self.record(bytes));
                    self.has_rows = true;
                }
                Err(problem) => {
                    batch.rewind(mark);
                    batch.reject(line, problem, self.record(bytes))?;
                }
            }
            self.text.consume(bytes);
            return Ok(true);
        }
    }

    fn warnings(&mut self) -> Vec<String> {
        let EmptyRowState { is_guess, waiting, kept, skipped, .. } = &self.empty;
        // With one column, they are merely blank lines at the end of the file.
        let skipped = skipped + if self.is_used.len() > 1 { waiting.end - waiting.start } else { 0 };
        let counts = [(*kept, "read as rows of NULLs", "skip"), (skipped, "skipped", "keep")];
        let describe = |(count, action, other): (u64, &str, &str)| {
            format!(
                "rows of empty fields were {action} ({count} in all); set empty_rows = '{other}' if that is wrong"
            )
        };
        let mut warnings =
            Vec::from_iter(counts.into_iter().filter(|(count, ..)| *is_guess && *count > 0).map(describe));
        if self.comments > 0 && matches!(self.dialect.comments, Some(Comments::Detected)) {
            warnings.push(format!(
                "lines that begin with # were skipped as comments ({} in all); set comment_prefix = '' if that is \
                 wrong",
                self.comments
            ));
        }
        warnings
    }

    fn admit_unnamed(&mut self) {
        self.is_used.fill(true);
    }
}

/// Widens the window until it holds two records, so that a long first row does not hide the dialect.
fn take_sample(text: &mut Text, options: &Options, expected: Expected<'_>) -> Result<Sample, Error> {
    loop {
        let (sample, bytes) = (Sample::best(text, options, expected)?, text.unread().len());
        if sample.rows.len() >= 2 || text.is_complete || bytes > RECORD_BYTES_MAX {
            return Ok(sample);
        }
        while !text.is_complete && text.unread().len() <= (2 * bytes).min(RECORD_BYTES_MAX) {
            text.read_more()?;
        }
    }
}

/// Explains why the first record, which could be the header, is malformed.
fn first_problem(text: &mut Text, dialect: &Dialect) -> Error {
    loop {
        match peek(text, dialect, &mut Batch::default()) {
            Ok(Next::Record(Record { bytes, .. }) | Next::Comment { bytes }) => text.consume(bytes),
            Ok(Next::Malformed { problem, .. }) => return Error::Line(text.line, problem.to_owned()),
            Ok(Next::End) => return Error::File("the file has no valid record".to_owned()),
            Err(error) => return error,
        }
    }
}

/// Removes the header and the titles above it from the text and the sample.
fn take_header(
    layout: &mut Layout,
    text: &mut Text,
    sample: &mut Sample,
    index: usize,
) -> Result<Row, Error> {
    let header = sample.rows.drain(..=index).next_back().expect("the header is a row of the sample");
    let above = String::from_utf8_lossy(text.unread()[..header.start].trim_ascii()).into_owned();
    text.consume(header.start);
    let is_filler = |letter: char| letter.is_whitespace() || letter.is_ascii_punctuation();
    let has_only_comments = index == 0 && matches!(sample.dialect.comments, Some(Comments::Prefixed(_)));
    if !above.chars().all(is_filler) && (!has_only_comments || sample.begins_malformed) {
        layout.warnings.push(format!(
            "skipped the text above the header in line {}, which begins with '{:.64}'; set skip_rows and header if \
             that is wrong",
            text.line,
            above.lines().next().unwrap_or_default()
        ));
    }
    let bytes = header.end - header.start;
    if let Some(problem) = text.damage(bytes) {
        return Err(Error::Line(text.line, problem));
    }
    layout.header_text = Some(trim_line_end(&text.unread()[..bytes]).to_vec());
    text.consume(bytes);
    layout.names = header.cells.iter().map(|cell| cell.text.clone()).collect();
    (layout.has_header, layout.marks_strings) = (true, sample.marks_strings(&header));
    Ok(header)
}

/// Appends the fields of the next record without consuming it.
fn peek(text: &mut Text, dialect: &Dialect, batch: &mut Batch) -> Result<Next, Error> {
    let mark = batch.mark();
    while !(text.is_complete && text.unread().is_empty()) {
        if let Some(bytes) = dialect.comment(text.unread(), text.is_complete) {
            return Ok(Next::Comment { bytes });
        }
        match dialect.parse(text.unread(), text.is_complete, batch) {
            Ok(record) => return Ok(Next::Record(record)),
            Err(Problem::TextAfterQuote(offset)) => {
                if let Some(bytes) = line_end(text.unread(), offset, text.is_complete) {
                    let problem = "text follows a closing quote; double the quotes within a field, or set \
                                   fields_escaped_by = '\\\\' or fields_enclosed_by = ''";
                    return Ok(Next::Malformed { bytes, problem });
                }
            }
            Err(Problem::Incomplete) if text.is_complete => {
                return Ok(Next::Malformed { bytes: text.unread().len(), problem: "a quote is not closed" });
            }
            Err(Problem::Incomplete) => {}
        }
        if text.unread().len() > RECORD_BYTES_MAX {
            return Err(Error::Line(
                text.line,
                "the record exceeds 16 MiB, or a quote is not closed".to_owned(),
            ));
        } else if batch.fields.len() - mark.fields > 4 * COLUMNS_MAX {
            return Err(Error::Line(text.line, "the record has too many fields".to_owned()));
        }
        batch.rewind(mark);
        text.read_more()?;
    }
    Ok(Next::End)
}

/// Ignores quotes, because the lines need not be CSV.
fn skip_lines(text: &mut Text, count: u64) -> Result<(), Error> {
    let lines = Dialect::new(&Options { quote: Some(None), ..Options::default() }, b"\0");
    for _ in 0..count {
        let Next::Record(record) = peek(text, &lines, &mut Batch::default())? else { break };
        text.consume(record.bytes);
    }
    // Detection needs a full window.
    if count > 0 && !text.is_complete { text.read_more() } else { Ok(()) }
}
