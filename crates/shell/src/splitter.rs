//! Splits lines of input into statements and shell commands, by the rules of the `mysql` client.

/// A complete unit of input.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Statement { sql: Vec<u8>, is_vertical: bool },
    Source(String),
    Help,
    Quit,
    Invalid(&'static str),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Code,
    Quoted(u8),
    Comment,
}

pub(crate) struct Splitter {
    delimiter: Vec<u8>,
    state: State,
    /// The unfinished statement, and whether it has more than comments.
    sql: Vec<u8>,
    has_code: bool,
    /// False under `NO_BACKSLASH_ESCAPES`.
    pub backslash_escapes: bool,
}

impl Splitter {
    pub fn new() -> Self {
        Self {
            delimiter: b";".to_vec(),
            state: State::Code,
            sql: Vec::new(),
            has_code: false,
            backslash_escapes: true,
        }
    }

    /// The prompt for the next line of an unfinished statement.
    pub fn continuation(&self) -> Option<String> {
        match self.state {
            State::Code => self.has_code.then(|| "->".to_owned()),
            State::Quoted(quote) => Some(format!("{}>", char::from(quote))),
            State::Comment => Some("/*>".to_owned()),
        }
    }

    /// Consumes a line, including its line ending, up to the end of the next item.
    pub fn next(&mut self, line: &mut &[u8]) -> Option<Item> {
        if !self.has_code && self.state == State::Code {
            self.sql.clear();
            if let Some(item) = self.command(line) {
                return Some(item);
            }
        }
        while !line.is_empty() {
            if self.state == State::Code
                && let Some(end) = self.terminator(line)
            {
                match (end, self.finish()) {
                    (b'q', _) => return Some(Item::Quit),
                    (b'G', Some(Item::Statement { sql, .. })) => {
                        return Some(Item::Statement { sql, is_vertical: true });
                    }
                    (b'c', _) | (_, None) => continue,
                    (_, item) => return item,
                }
            }
            let (token, rest) = line.split_at(self.advance(line));
            self.sql.extend_from_slice(token);
            *line = rest;
        }
        None
    }

    /// Ends the current statement, with or without a delimiter.
    pub fn finish(&mut self) -> Option<Item> {
        let (sql, has_code) = (std::mem::take(&mut self.sql), std::mem::take(&mut self.has_code));
        match std::mem::replace(&mut self.state, State::Code) {
            State::Comment => Some(Item::Invalid("the input ends inside a comment")),
            _ => has_code.then(|| Item::Statement { sql: sql.trim_ascii().to_vec(), is_vertical: false }),
        }
    }

    /// Consumes a terminator and returns its letter. The delimiter counts as `\g`.
    fn terminator(&self, line: &mut &[u8]) -> Option<u8> {
        let (letter, rest) = match *line {
            [b'\\', letter @ (b'g' | b'G' | b'c' | b'q'), rest @ ..] => (*letter, rest),
            all => (b'g', all.strip_prefix(&self.delimiter[..])?),
        };
        *line = rest;
        Some(letter)
    }

    /// Updates the state for the next token and returns its length.
    fn advance(&mut self, text: &[u8]) -> usize {
        let (state, length) = match (self.state, text) {
            (State::Comment, [b'*', b'/', ..]) => (State::Code, 2),
            (State::Quoted(b'\'' | b'"'), [b'\\', _, ..]) if self.backslash_escapes => (self.state, 2),
            (State::Quoted(quote), [first, ..]) if *first == quote => (State::Code, 1),
            (State::Code, [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..]) => {
                (State::Code, text.len())
            }
            (State::Code, [b'-', b'-', ..]) if !self.has_code => (State::Code, text.len()),
            // Executable comments contain code.
            (State::Code, [b'/', b'*', rest @ ..]) if !matches!(rest, [b'!', ..] | [b'T', b'!', ..]) => {
                (State::Comment, 2)
            }
            (State::Code, [first, ..]) => {
                self.has_code |= !first.is_ascii_whitespace();
                (if b"'\"`".contains(first) { State::Quoted(*first) } else { State::Code }, 1)
            }
            _ => (self.state, 1),
        };
        self.state = state;
        length
    }

    /// Consumes the line if it is a shell command. Commands need no delimiter.
    fn command(&mut self, line: &mut &[u8]) -> Option<Item> {
        let text = line.trim_ascii();
        let bare = text.strip_suffix(&self.delimiter[..]).unwrap_or(text);
        let word = bare.split(u8::is_ascii_whitespace).next()?;
        let argument = bare[word.len()..].trim_ascii();
        let item = match (&word.to_ascii_lowercase()[..], argument) {
            (b"quit" | b"exit", []) => Some(Item::Quit),
            (b"help" | b"?" | b"\\h" | b"\\?", []) => Some(Item::Help),
            (b"source" | b"\\.", []) => Some(Item::Invalid("SOURCE requires a file name")),
            (b"source" | b"\\.", path) => {
                Some(Item::Source(String::from_utf8_lossy(unquote(path)).into_owned()))
            }
            (b"use", [_, ..]) if !argument.contains(&self.delimiter[0]) => {
                Some(Item::Statement { sql: bare.to_vec(), is_vertical: false })
            }
            (b"delimiter", _) => {
                match unquote(text[word.len()..].trim_ascii().split(u8::is_ascii_whitespace).next()?) {
                    [] => Some(Item::Invalid("DELIMITER requires a string, such as //")),
                    delimiter => {
                        self.delimiter = delimiter.to_vec();
                        None
                    }
                }
            }
            _ => return None,
        };
        *line = &[];
        item
    }
}

fn unquote(text: &[u8]) -> &[u8] {
    match text {
        [b'\'', inner @ .., b'\''] | [b'"', inner @ .., b'"'] => inner,
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(script: &str) -> Vec<String> {
        let (mut splitter, mut items) = (Splitter::new(), Vec::new());
        for mut line in script.split_inclusive('\n').map(str::as_bytes) {
            items.extend(std::iter::from_fn(|| splitter.next(&mut line)));
        }
        let show = |item| match item {
            Item::Statement { sql, is_vertical } => {
                String::from_utf8(sql).unwrap() + if is_vertical { "|" } else { "" }
            }
            command => format!("{command:?}"),
        };
        items.into_iter().chain(splitter.finish()).map(show).collect()
    }

    #[test]
    fn scripts_split_like_in_the_mysql_client() {
        let cases: &[(&str, &[&str])] = &[
            ("a; b;;\nc", &["a", "b", "c"]),
            (r#"a ';\';' "x"";" `;\`; b"#, &[r#"a ';\';' "x"";" `;\`"#, "b"]),
            ("-- it's\n# ;\na /* ;\n' */ b; -- end", &["a /* ;\n' */ b"]),
            ("a 1--1; /* tag */ b", &["a 1--1", "/* tag */ b"]),
            ("/*M!999999\\- sandbox */\n/*!40101 SET a=1 */;", &["/*!40101 SET a=1 */"]),
            ("DELIMITER ;;\r\na; b;;\r\ndelimiter ;\r\nc;", &["a; b", "c"]),
            ("a\\G b\\c c\\g d \\N\\G;", &["a|", "c", "d \\N|"]),
            ("use a\nuse b; c\nexit\n;", &["use a", "use b", "c\nexit"]),
            ("source 'a b.sql';\nQUIT;", &["Source(\"a b.sql\")", "Quit"]),
            ("a /* b;", &["Invalid(\"the input ends inside a comment\")"]),
        ];
        for (script, expected) in cases {
            assert_eq!(split(script), *expected, "{script}");
        }
    }
}
