//! A look at the beginning of a file, before its first line is read: what spreadsheets and Windows write differs from
//! MySQL's defaults, and would be loaded as wrong rows without a word.
//!
//! What is certain is read right, with a note that says so. Where the file may be meant as the statement reads it, that
//! stands, and a warning says what to write if it is not.

use tidewater_statement::error::sql_error;
use tidewater_types::{ErrorCode, SqlError, Warning, WarningLevel};

use crate::format::LineFormat;

/// As much of a file is looked at.
pub(crate) const LOOK_BYTES: usize = 64 << 10;

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";

/// Takes note of how the file is written. Gives the length of what is no data at its beginning.
///
/// `head` is the whole file if that is shorter than [`LOOK_BYTES`]; `wanted` is the number of fields of a line.
pub(crate) fn look(
    format: &mut LineFormat,
    head: &[u8],
    skip_lines: u64,
    wanted: usize,
    mut tell: impl FnMut(Warning),
) -> Result<usize, SqlError> {
    if head.starts_with(b"\xFF\xFE") || head.starts_with(b"\xFE\xFF") {
        let message =
            "LOAD DATA does not support UTF-16: save the file as UTF-8 (in a spreadsheet: \"CSV UTF-8\")";
        return Err(sql_error(ErrorCode::InvalidCharacterString, message));
    }
    let skipped = if head.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
    let head = &head[skipped..];
    look_at_line_ends(format, head, &mut tell);
    if let Some(advice) = separator_advice(format, head, skip_lines, wanted) {
        tell(warning(WarningLevel::Warning, advice));
    }
    Ok(skipped)
}

/// `\r\n` after each line, or `\r` alone, where the statement says or means `\n`.
fn look_at_line_ends(format: &mut LineFormat, head: &[u8], tell: &mut impl FnMut(Warning)) {
    if format.line_end() != b"\n" {
        return;
    }
    let mut ends = head.iter().enumerate().filter(|(_, byte)| **byte == b'\n').map(|(at, _)| at).peekable();
    let (found, shown) = if ends.peek().is_none() {
        // Old Macs wrote such files; some spreadsheets still offer them. One line may have any `\r` in it.
        let returns = head.iter().filter(|byte| **byte == b'\r').count();
        if returns < 2 || !head.ends_with(b"\r") {
            return;
        }
        (b"\r".as_slice(), "\\r")
    } else if ends.all(|at| at > 0 && head[at - 1] == b'\r') {
        (b"\r\n".as_slice(), "\\r\\n")
    } else {
        return;
    };
    if format.names_line_end() {
        let message = format!(
            "The file's lines end with '{shown}': specify LINES TERMINATED BY '{shown}', or the last field \
             of each line will include part of the terminator"
        );
        return tell(warning(WarningLevel::Warning, message));
    }
    format.set_line_end(found);
    let message = format!(
        "The file's lines end with '{shown}', which was used as the terminator instead of the default LINES \
         TERMINATED BY '\\n'"
    );
    tell(warning(WarningLevel::Note, message));
}

/// What to write if a line is one field to the statement, and as many as are wanted to a reader.
fn separator_advice(format: &LineFormat, head: &[u8], skip_lines: u64, wanted: usize) -> Option<String> {
    if wanted < 2 || format.line_end().is_empty() {
        return None;
    }
    let mut rest = head;
    for _ in 0..skip_lines {
        rest = &rest[format.skip_line(rest, false)?..];
    }
    let length = format.skip_line(rest, true)?;
    let line = rest[..length].strip_suffix(format.line_end()).unwrap_or(&rest[..length]);
    let is_enclosed = line.first() == Some(&b'"') && line.last() == Some(&b'"') && line.len() > 1;
    let separator = |separator: u8| fields(line, separator) == wanted;
    let is_known = match format.field_end() {
        [own] => separator(*own),
        own => line.windows(own.len().max(1)).any(|window| window == own),
    };
    let quotes = if is_enclosed && format.enclosed().is_none() { " ENCLOSED BY '\"'" } else { "" };
    if is_known {
        let terminator = String::from_utf8_lossy(format.field_end()).replace('\t', "\\t");
        return (!quotes.is_empty()).then(|| {
            format!(
                "The fields are enclosed by '\"', which was loaded as part of the values: specify FIELDS \
                 TERMINATED BY '{terminator}'{quotes}"
            )
        });
    }
    let found = [b',', b';', b'\t', b'|'].into_iter().find(|byte| separator(*byte))?;
    let shown = if found == b'\t' { "\\t".to_owned() } else { char::from(found).to_string() };
    Some(format!("The fields seem to end with '{shown}': specify FIELDS TERMINATED BY '{shown}'{quotes}"))
}

/// Into how many fields a separator cuts a line, quotes considered.
fn fields(line: &[u8], separator: u8) -> usize {
    let mut is_quoted = false;
    let mut count = 1;
    for byte in line {
        match byte {
            b'"' => is_quoted = !is_quoted,
            byte if *byte == separator && !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

fn warning(level: WarningLevel, message: String) -> Warning {
    Warning { level, code: ErrorCode::UnknownError.number(), message }
}

#[cfg(test)]
mod tests {
    use tidewater_parser::ast::{FieldsFormat, LinesFormat};

    use super::*;

    fn told(field_end: Option<&str>, line_end: Option<&str>, file: &str) -> (Vec<u8>, Vec<String>) {
        let fields = FieldsFormat { terminated: field_end.map(str::to_owned), ..FieldsFormat::default() };
        let lines = LinesFormat { terminated: line_end.map(str::to_owned), ..LinesFormat::default() };
        let mut format = LineFormat::new(&fields, &lines).expect("a delimited format");
        let mut told = Vec::new();
        look(&mut format, file.as_bytes(), 0, 2, |warning| told.push(warning.message)).expect("a text file");
        (format.line_end().to_vec(), told)
    }

    #[test]
    fn windows_line_ends_are_taken_where_none_are_named() {
        let (line_end, notes) = told(Some(","), None, "1,a\r\n2,b\r\n");
        assert_eq!((line_end.as_slice(), notes.len()), (b"\r\n".as_slice(), 1));
        let (line_end, notes) = told(Some(","), Some("\n"), "1,a\r\n2,b\r\n");
        assert_eq!(line_end, b"\n");
        assert!(notes[0].contains("specify LINES TERMINATED BY '\\r\\n'"), "{notes:?}");
        // A value may end with \r.
        assert_eq!(told(Some(","), None, "1,a\r\n2,b\n"), (b"\n".to_vec(), Vec::new()));
    }

    #[test]
    fn other_separators_are_named() {
        let (_, notes) = told(None, None, "1;a\n2;b\n");
        assert_eq!(notes, ["The fields seem to end with ';': specify FIELDS TERMINATED BY ';'"]);
        let (_, notes) = told(None, None, "\"1\",\"a,b\"\n");
        assert_eq!(
            notes,
            ["The fields seem to end with ',': specify FIELDS TERMINATED BY ',' ENCLOSED BY '\"'"]
        );
        assert!(told(None, None, "1\ta\n").1.is_empty());
        assert!(told(Some(","), None, "one field\n").1.is_empty());
    }
}
