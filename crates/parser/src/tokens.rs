//! Our lexemes as `sqlparser` tokens, for the part of a statement that is an expression or a query.
//!
//! This pass is where MySQL's spelling meets a grammar that does not know all of it:
//! * Constants, variables and parameters become placeholders that carry the lexeme's number (`l12`, `v12`, `s12`,
//!   `p3`), so their contents never pass through `sqlparser`. Plain strings stay strings (they may be aliases) with the
//!   number as contents.
//! * Only words that MySQL's query grammar knows are keywords; `TOP`, `QUALIFY`, `CLUSTER` .. are names.
//! * `||`, `&&`, infix `MOD`, `DIV` and `SOUNDS LIKE` become operators, `AS OF TIMESTAMP` becomes
//!   `FOR SYSTEM_TIME AS OF`, `TABLE t` becomes `SELECT * FROM t`.
//! * The commas of `FROM (a, b)` become joins, for which alone `sqlparser` has parentheses. Nested joins get
//!   theirs (see `joins`).
//! * Locking clauses, JSON_TABLE and INTO are read by our own grammar; the tokens keep references to the former (`k0`,
//!   and a table whose name is one).
//!
//! The column of a token's span is the number of its lexeme plus one; that is how errors and select items find the
//! text.

mod into;
mod joins;
mod table_lists;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Word};
use tidewater_types::{ErrorCode, SqlMode};

use crate::ast::{Expr, JsonRows, Locking, SelectInto};
use crate::cursor::{Cursor, Result};
use crate::dialect::INTERNAL;
use crate::lexer::Kind;
use crate::literal;
use crate::words;
pub(crate) use into::INTO_ERRORS;
pub(crate) use table_lists::Place;
use table_lists::Places;

/// A first item that makes `sqlparser` read a list, and means nothing.
pub(crate) const LIST_MARK: &str = "list";

const QUANTIFIERS: &[&str] = &["ALL", "DISTINCT", "DISTINCTROW"];

/// The tokens of a range of lexemes, and what they cannot say.
#[derive(Default)]
pub(crate) struct Converted {
    pub tokens: Vec<TokenWithSpan>,
    pub locks: Vec<Locking>,
    pub into: Option<SelectInto>,
    pub json_tables: Vec<(Expr, JsonRows)>,
}

impl Converted {
    /// A token for the lexeme of this number, or the first of several.
    fn push(&mut self, lexeme: usize, token: Token) {
        self.tokens.push(TokenWithSpan { token, span: span(lexeme) });
    }
}

/// The span that stands for a lexeme.
fn span(lexeme: usize) -> Span {
    let location = Location { line: 1, column: lexeme as u64 + 1 };
    Span { start: location, end: location }
}

/// Character sets that may introduce a literal.
fn is_introducer(word: &str) -> bool {
    const CHARSETS: &[&str] = &[
        "utf8mb4", "binary", "utf8", "utf8mb3", "latin1", "ascii", "gbk", "gb18030", "gb2312", "big5",
        "ucs2", "utf16", "utf16le", "utf32", "cp1250", "cp1251", "cp1252", "cp1256", "cp1257", "cp850",
        "cp852", "cp866", "cp932", "eucjpms", "euckr", "greek", "hebrew", "hp8", "keybcs2", "koi8r", "koi8u",
        "latin2", "latin5", "latin7", "macce", "macroman", "sjis", "swe7", "tis620", "ujis", "armscii8",
        "dec8", "geostd8",
    ];
    word.strip_prefix('_')
        .is_some_and(|name| CHARSETS.iter().any(|charset| charset.eq_ignore_ascii_case(name)))
}

impl Cursor<'_> {
    /// Whether an introducer or a typed literal starts here (`_utf8mb4'..'`, `DATE '..'`): how many lexemes it has.
    pub fn compound_literal(&self) -> Option<usize> {
        let word = self.word();
        let next = self.kind_at(1);
        let typed = next == Kind::String && self.is_one_of(&["DATE", "TIME", "TIMESTAMP"]);
        let introduced = matches!(next, Kind::String | Kind::Hex | Kind::Bit) && is_introducer(word);
        if !typed && !introduced {
            return None;
        }
        let mut length = 2;
        while next == Kind::String && self.kind_at(length) == Kind::String {
            length += 1;
        }
        Some(length)
    }

    /// Converts the lexemes from the position up to `end`, which is not one of them.
    pub fn convert(&self, end: usize, start: Place) -> Result<Converted> {
        let mut converted =
            Converted { tokens: Vec::with_capacity(end - self.position), ..Converted::default() };
        let mut cursor = self.at(self.position);
        let mut braces = 0usize;
        let mut places = Places::new(start);
        // The closing parentheses of those that are doubled, innermost last.
        let mut doubled = Vec::new();
        while cursor.position < end {
            let index = cursor.position;
            let lexeme = cursor.peek();
            let token = match lexeme.kind {
                Kind::Word => {
                    cursor.convert_word(&mut converted)?;
                    places.pass_word(&converted.tokens);
                    continue;
                }
                Kind::QuotedName => Token::Word(Word {
                    value: literal::decode_name(cursor.word_of(lexeme)),
                    quote_style: Some('`'),
                    keyword: Keyword::NoKeyword,
                }),
                Kind::String => {
                    while cursor.kind_at(1) == Kind::String {
                        cursor.advance();
                    }
                    Token::SingleQuotedString(index.to_string())
                }
                Kind::Integer => Token::Number(cursor.word_of(lexeme).to_owned(), false),
                Kind::NationalString
                | Kind::Decimal
                | Kind::Float
                | Kind::Hex
                | Kind::Bit
                | Kind::NullEscape => Token::Placeholder(format!("l{index}")),
                Kind::Parameter => Token::Placeholder(format!("p{}", lexeme.ordinal)),
                Kind::UserVariable => Token::Placeholder(format!("v{index}")),
                Kind::SystemVariable => Token::Placeholder(format!("s{index}")),
                Kind::Hint => {
                    cursor.advance();
                    continue;
                }
                Kind::LeftBrace => {
                    let quoted = cursor.kind_at(2) == Kind::String && cursor.kind_at(3) == Kind::RightBrace;
                    if quoted
                        && (cursor.is_word_at(1, "d")
                            || cursor.is_word_at(1, "t")
                            || cursor.is_word_at(1, "ts"))
                    {
                        cursor.position += 3;
                        Token::Placeholder(format!("l{index}"))
                    } else if cursor.kind_at(1) == Kind::Word {
                        braces += 1;
                        cursor.advance();
                        Token::LParen
                    } else {
                        return cursor.fail();
                    }
                }
                Kind::RightBrace if braces > 0 => {
                    braces -= 1;
                    Token::RParen
                }
                Kind::Comma if places.is_within_tables() => {
                    converted.push(index, operator_word("CROSS", Keyword::CROSS));
                    operator_word("JOIN", Keyword::JOIN)
                }
                Kind::Comma => Token::Comma,
                Kind::LeftParen => {
                    let is_query = cursor.at(index + 1).is_one_of(&["SELECT", "WITH", "VALUES", "TABLE"]);
                    places.open(&converted.tokens, is_query);
                    if cursor.begins_quantified_query() {
                        converted.push(index, Token::LParen);
                        doubled.push(cursor.closing(index));
                    }
                    if cursor.begins_list_with_subquery() {
                        converted.push(index, Token::LParen);
                        converted.push(index, Token::Placeholder(LIST_MARK.to_owned()));
                        Token::Comma
                    } else {
                        Token::LParen
                    }
                }
                Kind::RightParen => {
                    places.close();
                    if doubled.pop_if(|closing| *closing == index).is_some() {
                        converted.push(index, Token::RParen);
                    }
                    Token::RParen
                }
                Kind::Period => Token::Period,
                Kind::Assign => Token::Assignment,
                Kind::Eq => Token::Eq,
                Kind::NullSafeEq => Token::Spaceship,
                Kind::Ne => Token::Neq,
                Kind::Lt => Token::Lt,
                Kind::Le => Token::LtEq,
                Kind::Gt => Token::Gt,
                Kind::Ge => Token::GtEq,
                Kind::Plus => Token::Plus,
                Kind::Minus => Token::Minus,
                Kind::Star => Token::Mul,
                Kind::Slash => Token::Div,
                Kind::Percent => Token::Mod,
                Kind::Pipe => Token::Pipe,
                Kind::PipePipe if self.sql_mode.contains(SqlMode::PIPES_AS_CONCAT) => Token::StringConcat,
                Kind::PipePipe => operator_word("OR", Keyword::OR),
                Kind::Ampersand => Token::Ampersand,
                Kind::AndAnd => operator_word("AND", Keyword::AND),
                Kind::Caret => Token::Caret,
                Kind::Tilde => Token::Tilde,
                Kind::Bang => Token::ExclamationMark,
                Kind::ShiftLeft => Token::ShiftLeft,
                Kind::ShiftRight => Token::ShiftRight,
                Kind::Arrow => Token::Arrow,
                Kind::LongArrow => Token::LongArrow,
                Kind::RightBrace | Kind::Colon | Kind::At | Kind::Semicolon | Kind::End => {
                    return cursor.fail();
                }
            };
            converted.push(index, token);
            cursor.advance();
        }
        if converted.into.is_some() && !self.is_lenient {
            self.check_into(end)?;
        }
        joins::enclose_nested(&mut converted.tokens);
        Ok(converted)
    }

    /// Whether this is the parenthesis of `ANY ((SELECT ..) UNION ..)` or `ANY (VALUES ..)`. `sqlparser` expects an
    /// expression there, which the query is in one more pair of parentheses.
    fn begins_quantified_query(&self) -> bool {
        self.position > 1
            && (self.kind_at(1) == Kind::LeftParen || self.is_word_at(1, "VALUES"))
            && self.at(self.position - 1).is_one_of(&["ANY", "SOME", "ALL"])
            && matches!(
                self.lexeme(self.position - 2).kind,
                Kind::Eq | Kind::Ne | Kind::Lt | Kind::Le | Kind::Gt | Kind::Ge
            )
    }

    /// Whether this is the first parenthesis of `IN ((SELECT ..), ..)`, which `sqlparser` would take for a query.
    fn begins_list_with_subquery(&self) -> bool {
        let behind = self.at(self.position + 1);
        if self.position == 0 || !behind.is(Kind::LeftParen) || !self.at(self.position - 1).is_word("IN") {
            return false;
        }
        let parentheses = (0..).take_while(|at| behind.kind_at(*at) == Kind::LeftParen).count();
        if !self.at(behind.position + parentheses).is_one_of(&["SELECT", "WITH", "VALUES", "TABLE"]) {
            return false;
        }
        let next = self.at(self.closing(behind.position) + 1);
        !next.is(Kind::RightParen)
            && !next.is_one_of(&["UNION", "EXCEPT", "INTERSECT", "ORDER", "LIMIT", "FOR", "LOCK"])
    }

    fn convert_word(&mut self, converted: &mut Converted) -> Result<()> {
        let index = self.position;
        let word = self.word_of(self.peek());
        let after_period = index > 0 && self.lexeme(index - 1).kind == Kind::Period;
        if after_period || self.peek().is_qualifier(self.text) {
            let quote_style = (after_period || words::is_reserved(word)).then_some('`');
            let name = Word { value: word.to_owned(), quote_style, keyword: Keyword::NoKeyword };
            converted.push(index, Token::Word(name));
            self.advance();
            return Ok(());
        }
        if let Some(length) = self.compound_literal() {
            converted.push(index, Token::Placeholder(format!("l{index}")));
            self.position += length;
            return Ok(());
        }
        // The few words that mean something special are told apart by their length first: this runs for every word.
        match word.len() {
            2 if self.is_words(&["AS", "OF", "TIMESTAMP"]) => {
                converted.push(index, operator_word("FOR", Keyword::FOR));
                converted.push(index, operator_word("SYSTEM_TIME", Keyword::SYSTEM_TIME));
                converted.push(index, operator_word("AS", Keyword::AS));
                converted.push(index, operator_word("OF", Keyword::OF));
                self.position += 3;
                return Ok(());
            }
            3 if self.is_word("FOR") && (self.is_word_at(1, "UPDATE") || self.is_word_at(1, "SHARE")) => {
                return self.convert_lock(converted);
            }
            3 if self.is_word("DIV") => {
                converted.push(index, Token::CustomBinaryOperator("DIV".to_owned()));
                self.advance();
                return Ok(());
            }
            3 if self.is_word("MOD") && converted.tokens.last().is_some_and(ends_operand) => {
                converted.push(index, Token::CustomBinaryOperator("MOD".to_owned()));
                self.advance();
                return Ok(());
            }
            // `sqlparser` takes these for quantifiers after any operator.
            3 | 4 if self.is_one_of(&["ANY", "SOME"]) && self.kind_at(1) != Kind::LeftParen => {
                let name = Word { value: word.to_owned(), quote_style: None, keyword: Keyword::NoKeyword };
                converted.push(index, Token::Word(name));
                self.advance();
                return Ok(());
            }
            4 if self.is_words(&["LOCK", "IN", "SHARE", "MODE"]) => return self.convert_lock(converted),
            4 | 8 if self.is_word_at(1, "VALUE") => {
                if let Some(function) = self.sequence_words() {
                    return self.convert_sequence(function, index, converted);
                }
            }
            // `sqlparser` skips one NULL after these operators, looking for `NOT NULL`.
            4 if self.is_word("NULL") && index > 0 && self.at(index - 1).is_one_of(&["REGEXP", "RLIKE"]) => {
                for token in [Token::LParen, operator_word("NULL", Keyword::NULL), Token::RParen] {
                    converted.push(index, token);
                }
                self.advance();
                return Ok(());
            }
            4 if self.is_words(&["FROM", "LAST"]) && self.at(index + 2).is_one_of(&["OVER", "RESPECT"]) => {
                return self.unsupported("FROM LAST");
            }
            7 if self.is_word("EXCLUDE")
                && index > 0
                && self.at(index - 1).is_one_of(&["PRECEDING", "FOLLOWING", "ROW"])
                && self.at(index + 1).is_one_of(&["CURRENT", "GROUP", "TIES", "NO"]) =>
            {
                return self.unsupported("EXCLUDE");
            }
            3 | 8 | 11
                if converted.tokens.last().is_some_and(is_select_word)
                    && self.is_one_of(QUANTIFIERS)
                    && self.at(index + 1).is_one_of(QUANTIFIERS) =>
            {
                if self.is_word("ALL") != self.is_word_at(1, "ALL") {
                    return crate::program_scope::refuse(ErrorCode::WrongUsage, &[&"ALL", &"DISTINCT"]);
                }
                self.advance();
                return Ok(());
            }
            4 if self.is_word("INTO") => {
                // Strict parsing reports a second clause in `check_into`.
                let is_misplaced = if self.is_lenient {
                    converted.into.is_some()
                } else {
                    converted.tokens.last().is_none_or(is_select_word)
                };
                if is_misplaced {
                    return self.fail();
                }
                converted.into = Some(self.select_into()?);
                return Ok(());
            }
            4 if self.is_word("FROM")
                && self.is_word_at(1, "FIRST")
                && (self.is_word_at(2, "OVER")
                    || self.is_word_at(2, "RESPECT")
                    || self.is_word_at(2, "IGNORE")) =>
            {
                self.position += 2;
                return Ok(());
            }
            5 if self.is_word("TABLE") && self.kind_at(1) != Kind::LeftParen => {
                // The query `TABLE t`; that the word is no SELECT tells the lowering what it was.
                converted.push(index, operator_word("SELECT", Keyword::SELECT));
                converted.push(index, Token::Mul);
                converted.push(index, operator_word("FROM", Keyword::FROM));
                self.advance();
                return Ok(());
            }
            6 if self.is_words(&["SOUNDS", "LIKE"]) && converted.tokens.last().is_some_and(ends_operand) => {
                converted.push(index, Token::CustomBinaryOperator("SOUNDS".to_owned()));
                self.position += 2;
                return Ok(());
            }
            9 if self.is_word("SQL_CACHE") && converted.tokens.last().is_some_and(is_select_word) => {
                self.advance();
                return Ok(());
            }
            10 if self.is_word("JSON_TABLE") && self.kind_at(1) == Kind::LeftParen => {
                let reference = format!("{INTERNAL}{}", converted.json_tables.len());
                let table = self.json_table()?;
                converted.json_tables.push(table);
                let name = Word { value: reference, quote_style: Some('`'), keyword: Keyword::NoKeyword };
                converted.push(index, Token::Word(name));
                return Ok(());
            }
            11 if self.is_word("TABLESAMPLE")
                && self.at(index + 1).is_one_of(&["REGIONS", "SYSTEM", "BERNOULLI"])
                && self.kind_at(2) == Kind::LeftParen =>
            {
                return self.convert_sample(converted);
            }
            _ => {}
        }
        converted.push(
            index,
            Token::Word(Word { value: word.to_owned(), quote_style: None, keyword: words::keyword(word) }),
        );
        self.advance();
        Ok(())
    }

    /// `NEXT VALUE FOR s` is `nextval(s)`.
    fn convert_sequence(&mut self, function: &str, index: usize, converted: &mut Converted) -> Result<()> {
        let first = self.position;
        self.object_name()?;
        converted.push(index, operator_word(function, Keyword::NoKeyword));
        converted.push(index, Token::LParen);
        converted.tokens.extend(self.at(first).convert(self.position, Place::Elsewhere)?.tokens);
        converted.push(self.position - 1, Token::RParen);
        Ok(())
    }

    /// `TABLESAMPLE REGIONS()` is `TABLESAMPLE BLOCK (0)`; any other method loses its arguments.
    fn convert_sample(&mut self, converted: &mut Converted) -> Result<()> {
        let index = self.position;
        converted.push(index, operator_word("TABLESAMPLE", Keyword::TABLESAMPLE));
        if self.is_word_at(1, "REGIONS") {
            converted.push(index, operator_word("BLOCK", Keyword::BLOCK));
        }
        self.position += 3;
        if self.eat(Kind::Integer) || self.eat(Kind::Decimal) {
            self.eat_one_of(&["PERCENT", "ROWS"]);
        }
        self.expect(Kind::RightParen)?;
        if self.eat_word("REPEATABLE") {
            self.parenthesised(Self::unsigned)?;
        }
        for token in [Token::LParen, Token::Number("0".to_owned(), false), Token::RParen] {
            converted.push(index, token);
        }
        Ok(())
    }

    fn convert_lock(&mut self, converted: &mut Converted) -> Result<()> {
        let index = self.position;
        let number = converted.locks.len();
        let locking = self.locking()?;
        converted.locks.push(locking);
        let reference = Token::Word(Word {
            value: format!("k{number}"),
            quote_style: Some('`'),
            keyword: Keyword::NoKeyword,
        });
        for token in [
            operator_word("FOR", Keyword::FOR),
            operator_word("UPDATE", Keyword::UPDATE),
            operator_word("OF", Keyword::OF),
            reference,
        ] {
            converted.push(index, token);
        }
        Ok(())
    }
}

fn operator_word(word: &str, keyword: Keyword) -> Token {
    Token::Word(Word { value: word.to_owned(), quote_style: None, keyword })
}

/// Whether an operand may end with this token, so that an infix operator may follow.
fn ends_operand(token: &TokenWithSpan) -> bool {
    match &token.token {
        Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_) | Token::RParen => true,
        Token::Word(word) => {
            word.quote_style.is_some()
                || !words::is_reserved(&word.value)
                || matches!(
                    word.keyword,
                    Keyword::NULL
                        | Keyword::TRUE
                        | Keyword::FALSE
                        | Keyword::CURRENT_DATE
                        | Keyword::CURRENT_TIMESTAMP
                )
        }
        _ => false,
    }
}

fn is_select_word(token: &TokenWithSpan) -> bool {
    matches!(&token.token, Token::Word(word) if matches!(
        word.keyword,
        Keyword::SELECT | Keyword::DISTINCT | Keyword::ALL | Keyword::HIGH_PRIORITY | Keyword::SQL_CALC_FOUND_ROWS
    ))
}
