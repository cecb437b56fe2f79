//! Splits lines of input into statements and shell commands, by the rules of the `mysql` client.

/// A complete unit of input.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Item {
    Statement {
        sql: Vec<u8>,
        is_vertical: bool,
    },
    /// With its argument. That of `Edit` is the unfinished statement.
    Command(Command, String),
    Invalid(&'static str),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Command {
    Connect,
    Edit,
    Format,
    Help,
    NoPager,
    NoTee,
    NoWarnings,
    Pager,
    Prompt,
    Quit,
    Rehash,
    Source,
    Status,
    System,
    Tee,
    Warnings,
}

/// Long names are not case-sensitive; short ones are.
const COMMANDS: &[(&str, &str, Command)] = &[
    ("connect", r"\r", Command::Connect),
    ("edit", r"\e", Command::Edit),
    ("exit", r"\q", Command::Quit),
    ("format", r"\f", Command::Format),
    ("help", r"\h", Command::Help),
    ("?", r"\?", Command::Help),
    ("nopager", r"\n", Command::NoPager),
    ("notee", r"\t", Command::NoTee),
    ("nowarning", r"\w", Command::NoWarnings),
    ("pager", r"\P", Command::Pager),
    ("prompt", r"\R", Command::Prompt),
    ("quit", r"\q", Command::Quit),
    ("rehash", r"\#", Command::Rehash),
    ("source", r"\.", Command::Source),
    ("status", r"\s", Command::Status),
    ("system", r"\!", Command::System),
    ("tee", r"\T", Command::Tee),
    ("warnings", r"\W", Command::Warnings),
];

/// How a script is written.
#[derive(Clone)]
pub(crate) struct Dialect {
    /// Not empty.
    pub delimiter: Vec<u8>,
    pub keeps_comments: bool,
    /// In lower case.
    pub character_set: String,
}

impl Default for Dialect {
    fn default() -> Self {
        Self { delimiter: b";".to_vec(), keeps_comments: true, character_set: String::new() }
    }
}

impl Dialect {
    /// Whether the next byte belongs to the same character, even if it looks like a backslash or a backtick.
    fn is_lead_byte(&self, byte: u8) -> bool {
        match &*self.character_set {
            "gbk" | "gb18030" => matches!(byte, 0x81..=0xfe),
            "big5" => matches!(byte, 0xa1..=0xf9),
            "sjis" | "cp932" => matches!(byte, 0x81..=0x9f | 0xe0..=0xfc),
            _ => false,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Code,
    Quoted(u8),
    Comment,
    Hint,
}

pub(crate) struct Splitter {
    dialect: Dialect,
    state: State,
    /// The unfinished statement, and whether it has more than comments.
    sql: Vec<u8>,
    has_code: bool,
    /// False under `NO_BACKSLASH_ESCAPES`.
    pub backslash_escapes: bool,
}

impl Splitter {
    pub fn new(dialect: Dialect) -> Self {
        Self { dialect, state: State::Code, sql: Vec::new(), has_code: false, backslash_escapes: true }
    }

    /// The prompt for the next line of an unfinished statement.
    pub fn continuation(&self) -> Option<String> {
        match self.state {
            State::Code => self.has_code.then(|| "->".to_owned()),
            State::Quoted(quote) => Some(format!("{}>", char::from(quote))),
            State::Comment | State::Hint => Some("/*>".to_owned()),
        }
    }

    /// Consumes a line, including its line ending, up to the end of the next item.
    pub fn next(&mut self, line: &mut &[u8]) -> Option<Item> {
        if !self.has_code && self.state == State::Code {
            self.sql.clear();
        }
        if self.state == State::Code
            && (!self.has_code || line.trim_ascii_start().starts_with(b"\\"))
            && let Some(item) = self.command(line)
        {
            return Some(item);
        }
        while !line.is_empty() {
            if self.state == State::Code
                && let Some(end) = self.terminator(line)
            {
                match (end, self.finish()) {
                    (b'q', _) => return Some(Item::Command(Command::Quit, String::new())),
                    (b'e', Some(Item::Statement { sql, .. })) => {
                        return Some(Item::Command(
                            Command::Edit,
                            String::from_utf8_lossy(&sql).into_owned(),
                        ));
                    }
                    (b'e', _) => return Some(Item::Command(Command::Edit, String::new())),
                    (b'G', Some(Item::Statement { sql, .. })) => {
                        return Some(Item::Statement { sql, is_vertical: true });
                    }
                    (b'c', _) | (_, None) => continue,
                    (_, item) => return item,
                }
            }
            let before = self.state;
            let (token, rest) = line.split_at(self.advance(line));
            let is_line_comment = before == State::Code && matches!(token, [b'#', ..] | [b'-', b'-', ..]);
            self.sql.extend_from_slice(match (before, self.state) {
                _ if self.dialect.keeps_comments => token,
                (State::Comment, State::Code) => b" ",
                (_, State::Comment) => b"",
                _ if is_line_comment => b"\n",
                _ => token,
            });
            *line = rest;
        }
        None
    }

    /// Ends the current statement, with or without a delimiter.
    pub fn finish(&mut self) -> Option<Item> {
        let (sql, has_code) = (std::mem::take(&mut self.sql), std::mem::take(&mut self.has_code));
        match std::mem::replace(&mut self.state, State::Code) {
            State::Comment | State::Hint => Some(Item::Invalid("the input ends inside a comment")),
            _ => has_code.then(|| Item::Statement { sql: sql.trim_ascii().to_vec(), is_vertical: false }),
        }
    }

    /// Consumes a terminator and returns its letter. The delimiter counts as `\g`.
    fn terminator(&self, line: &mut &[u8]) -> Option<u8> {
        let (letter, rest) = match *line {
            [b'\\', letter @ (b'g' | b'G' | b'c' | b'q' | b'e'), rest @ ..] => (*letter, rest),
            all => (b'g', all.strip_prefix(&self.dialect.delimiter[..])?),
        };
        *line = rest;
        Some(letter)
    }

    /// Updates the state for the next token and returns its length.
    fn advance(&mut self, text: &[u8]) -> usize {
        let (state, length) = match (self.state, text) {
            (_, [first @ 0x81..=0xff, 0x30..=0xff, ..]) if self.dialect.is_lead_byte(*first) => {
                self.has_code |= self.state == State::Code;
                (self.state, 2)
            }
            (State::Comment | State::Hint, [b'*', b'/', ..]) => (State::Code, 2),
            (State::Quoted(b'\'' | b'"'), [b'\\', _, ..]) if self.backslash_escapes => (self.state, 2),
            (State::Quoted(quote), [first, ..]) if *first == quote => (State::Code, 1),
            (State::Code, [b'#', ..] | [b'-', b'-'] | [b'-', b'-', 0..=b' ', ..]) => {
                (State::Code, text.len())
            }
            (State::Code, [b'-', b'-', ..]) if !self.has_code => (State::Code, text.len()),
            (State::Code, [b'/', b'*', b'+', ..]) => (State::Hint, 3),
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

    /// Consumes a shell command at the start of the line. Commands need no delimiter.
    fn command(&mut self, line: &mut &[u8]) -> Option<Item> {
        let (text, delimiter) = (line.trim_ascii_start(), self.dialect.delimiter.clone());
        let length = match text {
            [b'\\', b'g' | b'G' | b'c' | b'e' | b'N', ..] | [] => return None,
            [b'\\', b'd', b't', rest @ ..]
                if rest.trim_ascii().is_empty() || rest.starts_with(&delimiter) =>
            {
                3
            }
            [b'\\', _, ..] => 2,
            [b'/', b'*', b'!', b'\\', b'C', ..] => 5,
            _ => (0..text.len())
                .find(|&index| text[index].is_ascii_whitespace() || text[index..].starts_with(&delimiter))
                .unwrap_or(text.len()),
        };
        let (word, tail) = text.split_at(length);
        let word = if word.starts_with(b"\\") { word.to_vec() } else { word.to_ascii_lowercase() };
        let known =
            COMMANDS.iter().find(|(long, short, _)| word == long.as_bytes() || word == short.as_bytes());
        let known = known.map(|(.., command)| *command);
        if known.is_none()
            && (self.has_code
                || !matches!(&word[..], b"use" | b"delimiter" | b"charset" | br"/*!\c" | [b'\\', ..]))
        {
            return None;
        }
        let (argument, rest) = match known {
            // A command of the operating system may contain the delimiter.
            Some(Command::System | Command::Pager) => {
                (tail.trim_ascii().strip_suffix(&delimiter[..]).unwrap_or(tail).trim_ascii(), &[][..])
            }
            _ => split_argument(tail, &delimiter),
        };
        let statement = |sql: &[u8]| Some(Item::Statement { sql: sql.to_vec(), is_vertical: false });
        let item = match (known, &word[..]) {
            (Some(Command::Help), _) if argument.starts_with(b"'") => {
                statement(&[b"HELP ", argument].concat())
            }
            (Some(command), _) => {
                let argument = if matches!(command, Command::System | Command::Pager) {
                    argument
                } else {
                    unquote(argument)
                };
                Some(Item::Command(command, String::from_utf8_lossy(argument).into_owned()))
            }
            (_, b"use") if argument.is_empty() => return None,
            (_, b"use") => statement(&[&text[..length], b" ", argument].concat()),
            (_, br"\u") => statement(&[b"USE ", argument].concat()),
            // mysqlbinlog writes the command in an executable comment.
            (_, b"charset" | br"\C" | br"/*!\c") => {
                let name = argument.strip_suffix(b"*/").unwrap_or(argument).trim_ascii();
                self.dialect.character_set = String::from_utf8_lossy(name).to_lowercase();
                statement(&[b"SET NAMES ", name].concat())
            }
            (_, br"\l") => statement(b"SHOW DATABASES"),
            (_, br"\dt") => statement(b"SHOW TABLES"),
            (_, b"delimiter" | br"\d") => {
                *line = &[];
                return match unquote(tail.trim_ascii().split(u8::is_ascii_whitespace).next()?) {
                    [] => Some(Item::Invalid("DELIMITER requires a string, such as //")),
                    delimiter => {
                        self.dialect.delimiter = delimiter.to_vec();
                        None
                    }
                };
            }
            _ => Some(Item::Invalid("unknown command; type help for a list")),
        };
        *line = rest;
        item
    }
}

/// Splits at the first delimiter that does not lie in a quoted argument.
fn split_argument<'a>(text: &'a [u8], delimiter: &[u8]) -> (&'a [u8], &'a [u8]) {
    let text = text.trim_ascii_start();
    let start = match text {
        [quote @ (b'\'' | b'"' | b'`'), rest @ ..] => {
            rest.iter().position(|byte| byte == quote).map_or(0, |end| end + 2)
        }
        _ => 0,
    };
    match (start..text.len()).find(|&index| text[index..].starts_with(delimiter)) {
        Some(end) => (text[..end].trim_ascii(), &text[end + delimiter.len()..]),
        None => (text.trim_ascii(), &[]),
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

    fn split(dialect: Dialect, script: &[u8]) -> Vec<String> {
        let (mut splitter, mut items) = (Splitter::new(dialect), Vec::new());
        for mut line in script.split_inclusive(|byte| *byte == b'\n') {
            items.extend(std::iter::from_fn(|| splitter.next(&mut line)));
        }
        let show = |item| match item {
            Item::Statement { sql, is_vertical } => {
                String::from_utf8_lossy(&sql).into_owned() + if is_vertical { "|" } else { "" }
            }
            Item::Command(command, argument) => format!("{command:?}({argument})"),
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
            ("source 'a b.sql';\nQUIT;", &["Source(a b.sql)", "Quit()"]),
            ("status; a; \\W\n\\u b\n\\dt", &["Status()", "a", "Warnings()", "USE b", "SHOW TABLES"]),
            ("a\n\\! b; c\nstatus,\n\\N; d\\e", &["System(b; c)", "a\nstatus,\n\\N", "Edit(d)"]),
            ("a '\n\\! b'; /*\nsystem c */ d", &["a '\n\\! b'", "/*\nsystem c */ d"]),
            ("help select;\nhelp 'a;b';", &["Help(select)", "HELP 'a;b'"]),
            ("DELIMITER /*!*/;\n/*!\\C gbk *//*!*/;\na/*!*/;", &["SET NAMES gbk", "a"]),
            ("\\z", &["Invalid(\"unknown command; type help for a list\")"]),
            ("a /* b;", &["Invalid(\"the input ends inside a comment\")"]),
        ];
        for (script, expected) in cases {
            assert_eq!(split(Dialect::default(), script.as_bytes()), *expected, "{script}");
        }
    }

    #[test]
    fn the_dialect_decides_about_comments_and_characters() {
        let dialect = Dialect { keeps_comments: false, ..Dialect::default() };
        assert_eq!(split(dialect, b"a/* b */c /*+ d; */ -- e\n'#'-1"), ["a c /*+ d; */ \n'#'-1"]);
        let dialect = Dialect { character_set: "sjis".to_owned(), ..Dialect::default() };
        assert_eq!(split(dialect, b"a '\x95\\'; b").len(), 2);
    }
}
