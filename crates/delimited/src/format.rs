//! Lines and fields of a text file, by MySQL's rules. Hot path: fields are cut out of the buffer, copied once.
//!
//! What a character means is decided in this order: escape, line end, enclosing character, field end. So a field end
//! may begin a line end, and the enclosing character may be the escape, too: then it stands for itself where it is
//! doubled, and nothing else is escaped.

use tidewater_parser::ast::{FieldsFormat, LinesFormat};
use tidewater_types::Datum;

/// FIELDS and LINES.
#[derive(Debug, Clone)]
pub(crate) struct LineFormat {
    field_end: Vec<u8>,
    enclosed: Option<u8>,
    escape: Option<u8>,
    line_start: Vec<u8>,
    /// Empty: a line has as many fields as the statement wants.
    line_end: Vec<u8>,
    /// Whether the statement says how lines end.
    names_line_end: bool,
    /// Which bytes may begin something other than text.
    special: [bool; 256],
}

/// A field, where the next one begins, and whether that is on the next line.
struct Field {
    value: Datum,
    next: usize,
    ends_line: bool,
}

/// Whether a terminator stands somewhere.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Found {
    Yes,
    No,
    /// The next piece of the file decides.
    Maybe,
}

impl LineFormat {
    pub(crate) fn escape(&self) -> Option<u8> {
        self.escape.filter(|escape| Some(*escape) != self.enclosed)
    }

    /// `None` for the fixed-size format (no terminator and no enclosing character).
    pub(crate) fn new(fields: &FieldsFormat, lines: &LinesFormat) -> Option<Self> {
        let bytes =
            |text: &Option<String>, default: &str| text.as_deref().unwrap_or(default).as_bytes().to_vec();
        let mut format = Self {
            field_end: bytes(&fields.terminated, "\t"),
            enclosed: fields.enclosed.as_ref().and_then(|text| text.bytes().next()),
            escape: bytes(&fields.escaped, "\\").first().copied(),
            line_start: bytes(&lines.starting, ""),
            line_end: bytes(&lines.terminated, "\n"),
            names_line_end: lines.terminated.is_some(),
            special: [false; 256],
        };
        if format.line_end == format.field_end {
            format.line_end.clear();
        }
        format.note_special();
        (!format.field_end.is_empty() || format.enclosed.is_some()).then_some(format)
    }

    /// How lines end.
    pub(crate) fn line_end(&self) -> &[u8] {
        &self.line_end
    }

    /// Whether the statement says how lines end.
    pub(crate) fn names_line_end(&self) -> bool {
        self.names_line_end
    }

    /// Lines end so from now on.
    pub(crate) fn set_line_end(&mut self, line_end: &[u8]) {
        self.line_end = line_end.to_vec();
        self.note_special();
    }

    /// How fields end.
    pub(crate) fn field_end(&self) -> &[u8] {
        &self.field_end
    }

    /// What fields may be enclosed by.
    pub(crate) fn enclosed(&self) -> Option<u8> {
        self.enclosed
    }

    /// The next line's fields and its length; `None` when it is not complete. At the end of the file what is left is a
    /// line too. Without line ends a line has `wanted` fields.
    pub(crate) fn next_line(&self, data: &[u8], at_end: bool, wanted: usize) -> Option<(Vec<Datum>, usize)> {
        let mut position = 0;
        if !self.line_start.is_empty() {
            // Whatever stands before the prefix is left out; so are lines without it.
            position = find(data, &self.line_start)? + self.line_start.len();
        }
        if position >= data.len() {
            return None;
        }
        let mut fields = Vec::with_capacity(wanted);
        loop {
            let field = self.field(data, position, at_end)?;
            position = field.next;
            fields.push(field.value);
            if fields.len() == wanted && !field.ends_line {
                // A terminator after the last field does not begin another one.
                match found(data.get(position..).unwrap_or_default(), &self.line_end, at_end) {
                    Found::Yes => return Some((fields, position + self.line_end.len())),
                    Found::Maybe => return None,
                    Found::No => {}
                }
            }
            let is_full = self.line_end.is_empty() && fields.len() == wanted;
            // Behind a field's end at the end of the file there is no field.
            let is_over = at_end && position >= data.len();
            if field.ends_line || is_full || is_over {
                return Some((fields, position));
            }
        }
    }

    /// The length of the next line, whatever is in it.
    pub(crate) fn skip_line(&self, data: &[u8], at_end: bool) -> Option<usize> {
        if self.line_end.is_empty() {
            return Some(0);
        }
        let mut position = 0;
        while position < data.len() {
            if Some(data[position]) == self.escape {
                position += 2;
                continue;
            }
            match found(&data[position..], &self.line_end, at_end) {
                Found::Yes => return Some(position + self.line_end.len()),
                Found::No => position += 1,
                Found::Maybe => return None,
            }
        }
        (at_end && !data.is_empty()).then_some(data.len())
    }

    fn field(&self, data: &[u8], start: usize, at_end: bool) -> Option<Field> {
        let rest = data.get(start..).unwrap_or_default();
        // Most fields hold nothing that could mean something.
        if let Some(length) = rest.iter().position(|byte| self.is_special(*byte))
            && ![self.escape, self.enclosed].contains(&Some(rest[length]))
            && let Some((end, ends_line)) = self.end(data, start + length, at_end)?
        {
            return Some(self.ended(rest[..length].to_vec(), false, false, start + length + end, ends_line));
        }
        let mut text = Vec::new();
        let quote = self.enclosed.filter(|quote| data.get(start) == Some(quote));
        let mut at = start + usize::from(quote.is_some());
        let mut has_null = false;
        loop {
            let Some(&byte) = data.get(at) else {
                if !at_end {
                    return None;
                }
                // What was opened and not closed is an ordinary character.
                text.splice(..0, quote);
                return Some(self.ended(text, has_null, false, at, true));
            };
            if Some(byte) == self.escape {
                match data.get(at + 1) {
                    None if !at_end => return None,
                    None => {
                        text.push(byte);
                        at += 1;
                        continue;
                    }
                    Some(&next) if self.escape != self.enclosed || next == byte => {
                        has_null |= next == b'N';
                        text.push(unescape(next));
                        at += 2;
                        continue;
                    }
                    Some(_) => {}
                }
            }
            if quote.is_none() {
                if let Some((length, ends_line)) = self.end(data, at, at_end)? {
                    return Some(self.ended(text, has_null, false, at + length, ends_line));
                }
            } else if Some(byte) == quote {
                match data.get(at + 1) {
                    None if !at_end => return None,
                    None => return Some(self.ended(text, has_null, true, at + 1, true)),
                    Some(next) if *next == byte => {
                        text.push(byte);
                        at += 2;
                        continue;
                    }
                    Some(_) => {}
                }
                if let Some((length, ends_line)) = self.end(data, at + 1, at_end)? {
                    return Some(self.ended(text, has_null, true, at + 1 + length, ends_line));
                }
            }
            // The run of ordinary bytes up to the next that may mean something.
            let rest = &data[at..];
            let run =
                rest[1..].iter().position(|byte| self.is_special(*byte)).map_or(rest.len(), |to| to + 1);
            text.extend_from_slice(&rest[..run]);
            at += run;
        }
    }

    fn is_special(&self, byte: u8) -> bool {
        self.special[usize::from(byte)]
    }

    fn note_special(&mut self) {
        let bytes =
            [self.field_end.first().copied(), self.line_end.first().copied(), self.escape, self.enclosed];
        self.special = std::array::from_fn(|byte| bytes.contains(&Some(byte as u8)));
    }

    /// The length of the terminator that stands here, if one does, and whether it ends the line. `None`: the next piece
    /// decides.
    #[expect(clippy::option_option, reason = "whether it is known, and what is known")]
    fn end(&self, data: &[u8], at: usize, at_end: bool) -> Option<Option<(usize, bool)>> {
        for (terminator, ends_line) in [(&self.line_end, true), (&self.field_end, false)] {
            match found(&data[at..], terminator, at_end) {
                Found::Yes => return Some(Some((terminator.len(), ends_line))),
                Found::No => {}
                Found::Maybe => return None,
            }
        }
        Some(None)
    }

    /// `\N`, and the word NULL where fields may be enclosed, are NULL; all else is text.
    fn ended(&self, text: Vec<u8>, has_null: bool, is_enclosed: bool, next: usize, ends_line: bool) -> Field {
        let is_word = self.enclosed.is_some() && !is_enclosed && text == b"NULL";
        let value = if (has_null && text.len() == 1) || is_word { Datum::Null } else { Datum::Bytes(text) };
        Field { value, next, ends_line }
    }
}

/// Compares byte by byte: terminators are too short for a call of `memcmp`.
fn found(data: &[u8], terminator: &[u8], at_end: bool) -> Found {
    if terminator.is_empty() {
        Found::No
    } else if data.len() >= terminator.len() && terminator.iter().zip(data).all(|(one, other)| one == other) {
        Found::Yes
    } else if !at_end && data.len() < terminator.len() && terminator.starts_with(data) {
        Found::Maybe
    } else {
        Found::No
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'0' => 0,
        b'b' => 8,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'Z' => 26,
        other => other,
    }
}

fn find(data: &[u8], wanted: &[u8]) -> Option<usize> {
    data.windows(wanted.len()).position(|window| window == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format(field: &str, enclosed: &str, line: &str) -> LineFormat {
        escaped(field, enclosed, line, "\\")
    }

    fn escaped(field: &str, enclosed: &str, line: &str, escape: &str) -> LineFormat {
        let fields = FieldsFormat {
            terminated: Some(field.to_owned()),
            enclosed: (!enclosed.is_empty()).then(|| enclosed.to_owned()),
            escaped: Some(escape.to_owned()),
            ..FieldsFormat::default()
        };
        let lines = LinesFormat { terminated: Some(line.to_owned()), ..LinesFormat::default() };
        LineFormat::new(&fields, &lines).expect("a delimited format")
    }

    /// All lines, which must be the same however the file is cut.
    fn all(format: &LineFormat, data: &str) -> Vec<Vec<String>> {
        let whole = lines(format, data.as_bytes(), data.len());
        for piece in 1..data.len() {
            assert_eq!(lines(format, data.as_bytes(), piece), whole, "in pieces of {piece}");
        }
        whole
    }

    fn lines(format: &LineFormat, data: &[u8], piece: usize) -> Vec<Vec<String>> {
        let (mut from, mut to) = (0, 0);
        let mut lines = Vec::new();
        loop {
            let at_end = to == data.len();
            match format.next_line(&data[from..to], at_end, 2) {
                Some((fields, used)) => {
                    from += used;
                    let shown = fields.into_iter().map(|field| match field {
                        Datum::Bytes(text) => String::from_utf8(text).expect("text"),
                        _ => "<null>".to_owned(),
                    });
                    lines.push(shown.collect());
                }
                None if at_end => return lines,
                None => to = (to + piece).min(data.len()),
            }
        }
    }

    #[test]
    fn tabs_and_backslashes() {
        let format = format("\t", "", "\n");
        assert_eq!(
            all(&format, "1\ta\\tb\t\\N\n2\t\tx\\\ny"),
            [vec!["1", "a\tb", "<null>"], vec!["2", "", "x\ny"]]
        );
    }

    #[test]
    fn enclosed_fields_may_hold_terminators() {
        let format = format(",", "\"", "\r\n");
        assert_eq!(
            all(&format, "\"a,b\",\"say \"\"hi\"\"\",NULL\r\n\"NULL\",2,\r\n"),
            [vec!["a,b", "say \"hi\"", "<null>"], vec!["NULL", "2"]]
        );
    }

    #[test]
    fn a_field_end_may_begin_the_line_end() {
        assert_eq!(all(&format("|", "", "|\n"), "1|a|\n2||\n"), [["1", "a"], ["2", ""]]);
        assert_eq!(all(&format(",", "\"", ",;"), "\"1\",\"a\",;2,b,;"), [["1", "a"], ["2", "b"]]);
        // The same one for both: lines are known by their number of fields.
        assert_eq!(all(&format(",", "", ","), "1,a,2,b"), [["1", "a"], ["2", "b"]]);
    }

    #[test]
    fn the_enclosing_character_may_be_the_escape() {
        let format = escaped(",", "\"", "\n", "\"");
        assert_eq!(all(&format, "\"a\"\"b\",\"c\\n\"\n\"\",d\"\"e\n"), [["a\"b", "c\\n"], ["", "d\"e"]]);
    }

    #[test]
    fn what_is_not_closed_is_text() {
        assert_eq!(all(&format(",", "\"", "\n"), "1,\"a\n2,b"), [["1", "\"a\n2,b"]]);
    }

    #[test]
    fn lines_are_skipped_as_they_stand() {
        let format = format(",", "\"", "\r\n");
        assert_eq!(format.skip_line(b"a,\"b\r\nc", false), Some(6));
        assert_eq!(format.skip_line(b"a,b\r", false), None);
        assert_eq!(format.skip_line(b"a,b", true), Some(3));
        assert_eq!(format.skip_line(b"", true), None);
    }
}
