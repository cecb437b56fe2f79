//! From a text to its statements.

use std::ops::Range;

use tidewater_types::SqlMode;

use crate::ast::{Command, Statement};
use crate::cursor::{Cursor, Result};
use crate::error::ParseError;
use crate::lexer::{Kind, Lexeme, Lexer};

/// What a session's variables change about the grammar.
#[derive(Clone, Debug, Default)]
pub struct ParserOptions {
    /// ANSI_QUOTES, NO_BACKSLASH_ESCAPES, PIPES_AS_CONCAT, HIGH_NOT_PRECEDENCE, REAL_AS_FLOAT and IGNORE_SPACE matter
    /// here.
    pub sql_mode: SqlMode,
}

/// A statement and where it stood.
#[derive(Clone, Debug, PartialEq)]
pub struct ParsedStatement {
    /// The statement.
    pub statement: Statement,
    /// Its bytes in the text, without the semicolon, the blanks and the comments around it.
    pub text: Range<usize>,
    /// How many `?` it has.
    pub parameters: usize,
}

/// A command, its position and its fingerprint.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ParsedCommand {
    /// The command.
    pub command: Command,
    /// See [`ParsedStatement::text`].
    pub text: Range<usize>,
    /// The number of `?`.
    pub parameters: usize,
    /// See [`fingerprint`](crate::fingerprint()).
    pub fingerprint: u64,
}

/// A start symbol of the grammar.
type Rule<T> = fn(&mut Cursor<'_>) -> Result<T>;

/// What a [`Rule`] returned, its position in the text, and the number of its parameters.
type Parsed<T> = (T, Range<usize>, usize);

/// Parses all statements of a text. Comments and semicolons alone give none.
pub fn parse(sql: &str, options: &ParserOptions) -> Result<Vec<ParsedStatement>> {
    let mut statements = StatementIter::new(sql);
    let mut parsed = Vec::new();
    while let Some(statement) = statements.next_statement(options) {
        parsed.push(statement?);
    }
    Ok(parsed)
}

/// Parses a text of exactly one statement; a semicolon may follow it.
pub fn parse_one(sql: &str, options: &ParserOptions) -> Result<ParsedStatement> {
    only_statement(StatementIter::new(sql), options)
}

fn only_statement(mut statements: StatementIter<'_>, options: &ParserOptions) -> Result<ParsedStatement> {
    let first = statements.next_statement(options).ok_or(ParseError::Empty)??;
    statements.expect_end(options).map(|()| first)
}

/// Like [`parse_one`], but also accepts diagnostic commands.
pub fn parse_command(sql: &str, options: &ParserOptions) -> Result<ParsedCommand> {
    let mut statements = StatementIter::new(sql);
    let first = statements.next_command(options).ok_or(ParseError::Empty)??;
    statements.expect_end(options).map(|()| first)
}

/// Parses one statement [leniently](StatementIter::lenient), as the definition of an existing program requires.
pub fn parse_stored_program(sql: &str, options: &ParserOptions) -> Result<ParsedStatement> {
    only_statement(StatementIter::new(sql).lenient(), options)
}

/// The statements of a text, one after the other, so that each can be parsed under the `sql_mode` its predecessors
/// left.
///
/// ```
/// use tidewater_parser::{ParserOptions, StatementIter};
///
/// let mut statements = StatementIter::new("set sql_mode = 'ansi_quotes'; select \"a\" from t");
/// let first = statements.next_statement(&ParserOptions::default()).unwrap()?;
/// let ansi = ParserOptions { sql_mode: "ANSI_QUOTES".parse().unwrap() };
/// let second = statements.next_statement(&ansi).unwrap()?;
/// # Ok::<(), tidewater_parser::ParseError>(())
/// ```
#[derive(Clone, Debug)]
pub struct StatementIter<'a> {
    text: &'a [u8],
    position: usize,
    lexemes: Vec<Lexeme>,
    failed: bool,
    is_lenient: bool,
}

impl<'a> StatementIter<'a> {
    /// The statements of a text.
    pub fn new(sql: &'a str) -> Self {
        Self::from_bytes(sql.as_bytes())
    }

    /// The statements of a text that may hold anything between its quotes.
    pub fn from_bytes(sql: &'a [u8]) -> Self {
        Self { text: sql, position: 0, lexemes: Vec::new(), failed: false, is_lenient: false }
    }

    /// Also accepts the syntax that MySQL rejects but earlier releases ran.
    #[must_use]
    pub fn lenient(self) -> Self {
        Self { is_lenient: true, ..self }
    }

    /// The byte behind what was parsed so far.
    pub fn position(&self) -> usize {
        self.position
    }

    /// The next statement; `None` at the end and after an error.
    pub fn next_statement(&mut self, options: &ParserOptions) -> Option<Result<ParsedStatement>> {
        let next = self.next_by(|cursor| cursor.whole_statement(), options)?;
        Some(next.map(|(statement, text, parameters)| ParsedStatement { statement, text, parameters }))
    }

    /// Like [`Self::next_statement`], but also accepts diagnostic commands and computes the fingerprint.
    pub fn next_command(&mut self, options: &ParserOptions) -> Option<Result<ParsedCommand>> {
        let next = self.next_by(|cursor| cursor.whole_command(), options)?;
        Some(next.map(|(command, text, parameters)| ParsedCommand {
            command,
            text,
            parameters,
            fingerprint: self.cursor(options).fingerprint(),
        }))
    }

    fn expect_end(&mut self, options: &ParserOptions) -> Result<()> {
        match self.next_statement(options) {
            None => Ok(()),
            Some(second) => Err(ParseError::at(self.text, second?.text.start)),
        }
    }

    fn next_by<T>(&mut self, rule: Rule<T>, options: &ParserOptions) -> Option<Result<Parsed<T>>> {
        while !self.failed {
            let next = self.parse_next(rule, options).transpose()?;
            self.failed = next.is_err();
            if !matches!(&next, Ok((_, text, _)) if text.is_empty()) {
                return Some(next);
            }
        }
        None
    }

    fn parse_next<T>(&mut self, rule: Rule<T>, options: &ParserOptions) -> Result<Option<Parsed<T>>> {
        if u32::try_from(self.text.len()).is_err() {
            return Err(ParseError::Unsupported { what: "statements of 4 GiB and more".to_owned() });
        }
        self.lexemes.clear();
        let mut lexer = Lexer::new(self.text, self.position, options.sql_mode);
        lexer.statement(&mut self.lexemes)?;
        self.position = lexer.position();
        if self.cursor(options).is_program_definition() {
            return self.parse_program(rule, lexer, options);
        }
        self.parse_lexemes(rule, options)
    }

    /// The semicolons of a stored program do not end it; only its grammar tells where it ends. So it is tried with ever
    /// more of the text.
    fn parse_program<T>(
        &mut self,
        rule: Rule<T>,
        mut lexer: Lexer<'a>,
        options: &ParserOptions,
    ) -> Result<Option<Parsed<T>>> {
        let mut has_more = true;
        loop {
            let parsed = self.parse_lexemes(rule, options);
            if parsed.is_ok() || !has_more {
                return parsed;
            }
            let wanted = 2 * self.lexemes.len();
            while has_more && self.lexemes.len() < wanted {
                let mut more = Vec::new();
                has_more = lexer.position() < self.text.len() && lexer.statement(&mut more).is_ok();
                if has_more {
                    self.lexemes.pop();
                    self.lexemes.append(&mut more);
                }
            }
        }
    }

    fn parse_lexemes<T>(&mut self, rule: Rule<T>, options: &ParserOptions) -> Result<Option<Parsed<T>>> {
        let mut cursor = self.cursor(options);
        if cursor.is(Kind::End) {
            return Ok(None);
        }
        let start = cursor.peek().start as usize;
        let statement = rule(&mut cursor)?;
        let own = &self.lexemes[..cursor.position.min(self.lexemes.len())];
        let parameters = own.iter().filter(|lexeme| lexeme.kind == Kind::Parameter).count();
        let last = own.iter().rfind(|lexeme| !matches!(lexeme.kind, Kind::End | Kind::Semicolon));
        let end = last.map_or(start, |lexeme| lexeme.end as usize);
        self.position = cursor.peek().end as usize;
        Ok(Some((statement, start..end, parameters)))
    }

    fn cursor(&self, options: &ParserOptions) -> Cursor<'_> {
        Cursor { is_lenient: self.is_lenient, ..Cursor::new(self.text, &self.lexemes, options.sql_mode) }
    }
}
