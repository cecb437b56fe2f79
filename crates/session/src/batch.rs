//! The statements of one `COM_QUERY`, run one after another.

use std::sync::Arc;

use tidewater_executor::begin_long_computation;
use tidewater_parser::{ParsedCommand, ParserOptions, StatementIter, sent_position, transcode};
use tidewater_sysvars::SessionVariables;
use tidewater_tuning::{PlanManager, Recognized};
use tidewater_types::{Charset, ErrorCode, SqlError, SqlMode};

use crate::error::sql_error;

/// Parsing a longer text takes longer than a connection may keep a thread.
const LONG_TEXT_BYTES: usize = 32 * 1024;

/// A text of one or more statements and the position in it. Each statement is parsed when its turn comes, under the
/// SQL mode of that moment.
#[derive(Debug, Clone)]
pub struct Batch {
    pub(crate) text: Arc<[u8]>,
    pub(crate) position: usize,
    /// The client did not ask for multi-statements: [`Session::next_result`](crate::Session::next_result) refuses a
    /// second statement (1064) before it runs the first.
    pub(crate) single: bool,
    /// In which the client has written.
    charset: Charset,
    /// What the text was made of, unless it is what the client sent.
    origin: Option<Origin>,
}

#[derive(Debug, Clone)]
struct Origin {
    sent: Arc<[u8]>,
    charset: Charset,
    sql_mode: SqlMode,
}

impl Batch {
    /// A batch at its first statement.
    ///
    /// Text is UTF-8, but between quotes anything may stand: drivers write binary values there as they are.
    pub fn new(text: impl AsRef<[u8]>) -> Self {
        Self {
            text: Arc::from(text.as_ref()),
            position: 0,
            single: false,
            charset: Charset::Utf8mb4,
            origin: None,
        }
    }

    /// A batch that may hold one statement only.
    pub fn single(text: impl AsRef<[u8]>) -> Self {
        Self { single: true, ..Self::new(text) }
    }

    /// Returns the offset in the text after the statements that have run.
    #[doc(hidden)]
    pub fn position(&self) -> usize {
        self.position
    }

    /// Leaves out what has not been run.
    pub(crate) fn end(&mut self) {
        self.position = self.text.len();
    }

    /// Takes the statements that are left for text in this charset, `character_set_client` of the moment. Costs nothing
    /// while that is UTF-8.
    pub fn read_as(&mut self, charset: Charset) {
        self.charset = charset;
    }

    /// Makes UTF-8 of the statements that are left. The SQL mode tells where their strings end.
    pub(crate) fn transcode(&mut self, sql_mode: SqlMode) {
        let sent: Arc<[u8]> = match &self.origin {
            None if self.charset.is_utf8() => return,
            None => self.text[self.position..].into(),
            Some(origin) if origin.charset == self.charset && origin.sql_mode == sql_mode => return,
            Some(Origin { sent, charset, sql_mode }) => {
                sent[sent_position(sent, *charset, *sql_mode, self.position)..].into()
            }
        };
        self.text = transcode(&sent, self.charset, sql_mode).into();
        self.position = 0;
        self.origin = (!self.charset.is_utf8()).then_some(Origin { sent, charset: self.charset, sql_mode });
    }

    /// Steps past the next statement if its syntax tree is cached.
    pub(crate) fn recognize_next<A: Clone>(
        &mut self,
        plans: &PlanManager<A>,
        vars: &SessionVariables,
    ) -> Option<Recognized<'_>> {
        self.transcode(vars.hot.sql_mode);
        let rest = &self.text[self.position..];
        let known = plans
            .recognize(rest, vars)
            .filter(|known| !(self.single && has_statement(&rest[known.end..])))?;
        self.position += known.end;
        Some(known)
    }

    /// Parses the next statement and steps past it. The text of an invalid statement is the rest of the batch.
    pub(crate) fn parse_next(
        &mut self,
        options: &ParserOptions,
        is_strict: impl FnOnce() -> bool,
    ) -> Option<(Arc<str>, Result<ParsedCommand, SqlError>)> {
        self.transcode(options.sql_mode);
        let rest = &self.text[self.position..];
        if rest.len() > LONG_TEXT_BYTES {
            begin_long_computation();
        }
        let mut statements = StatementIter::from_bytes(rest);
        let mut next = statements.next_command(options);
        if matches!(next, Some(Err(_))) && !is_strict() {
            statements = StatementIter::from_bytes(rest).lenient();
            next = statements.next_command(options);
        }
        let parsed = match next {
            None => {
                self.position = self.text.len();
                return None;
            }
            Some(Err(error)) => {
                return Some((String::from_utf8_lossy(rest).into(), Err(error.to_sql_error())));
            }
            Some(Ok(parsed)) => parsed,
        };
        let sql = String::from_utf8_lossy(&rest[parsed.text.clone()]).into();
        self.position += statements.position();
        if self.single && self.has_more() {
            let near = String::from_utf8_lossy(&self.text[self.position..]);
            let near: String = near.trim_start_matches([';', ' ', '\n']).chars().take(80).collect();
            return Some((sql, Err(wrong_near(&near))));
        }
        Some((sql, if parsed.parameters > 0 { Err(wrong_near("?")) } else { Ok(parsed) }))
    }

    /// Whether another statement follows: the server then sets `MORE_RESULTS_EXISTS`.
    pub fn has_more(&self) -> bool {
        has_statement(&self.text[self.position..])
    }
}

/// 1064 at a place that the parser itself would let pass.
fn wrong_near(near: &str) -> SqlError {
    sql_error(
        ErrorCode::ParseError,
        format!(
            "You have an error in your SQL syntax; check the manual that corresponds to your MySQL server version \
             for the right syntax to use near '{near}' at line 1"
        ),
    )
}

/// Whether something but blanks, semicolons and comments is left.
fn has_statement(mut text: &[u8]) -> bool {
    loop {
        let blank = |byte: &u8| byte.is_ascii_whitespace() || matches!(byte, b';' | b'\0');
        text = &text[text.iter().position(|byte| !blank(byte)).unwrap_or(text.len())..];
        let rest = match text {
            [b'/', b'*', rest @ ..] if !matches!(rest, [b'!' | b'+' | b'T' | b'M', ..]) => {
                behind(rest, b"*/")
            }
            [b'#', rest @ ..] | [b'-', b'-', b' ' | b'\t', rest @ ..] => behind(rest, b"\n"),
            [b'-', b'-', b'\n', rest @ ..] => Some(rest),
            b"--" => None,
            other => return !other.is_empty(),
        };
        match rest {
            Some(rest) => text = rest,
            None => return false,
        }
    }
}

/// What stands behind the first occurrence of `end`.
fn behind<'a>(text: &'a [u8], end: &[u8]) -> Option<&'a [u8]> {
    text.windows(end.len()).position(|window| window == end).map(|at| &text[at + end.len()..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_is_read_in_another_charset() {
        let mut batch = Batch::new(b"SET NAMES latin1; SELECT '\xe9'");
        batch.position = 17;
        batch.read_as(Charset::Latin1);
        batch.transcode(SqlMode::default());
        assert_eq!(&batch.text[batch.position..], " SELECT 'é'".as_bytes());
        batch.read_as(Charset::Gbk);
        batch.transcode(SqlMode::default());
        assert_eq!(&batch.text[batch.position..], b" SELECT  _binary x'e9' ");
    }

    #[test]
    fn blanks_and_comments_are_no_statement() {
        for text in ["", " ; ;\n", "-- x", "# x\n;", "/* a */ -- b"] {
            assert!(!has_statement(text.as_bytes()), "{text:?}");
        }
        for text in ["select 1", "/* a */ select 1", "-- a\nselect 1", "/*!40101 set x=1 */", "--1"] {
            assert!(has_statement(text.as_bytes()), "{text:?}");
        }
    }
}
