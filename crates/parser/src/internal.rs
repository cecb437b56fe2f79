//! Items for other Tidewater crates, mainly the tokens of a text. Not part of the public API.

use std::ops::Range;

use tidewater_types::SqlMode;

use crate::ast::{Expr, SelectInto, Statement};
use crate::lexer::{Kind, Lexer};
use crate::literal::decode_name;

/// A token and its position.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Token {
    /// What it is.
    pub kind: TokenKind,
    /// Its bytes in the text, including any quotes.
    pub range: Range<usize>,
    /// A word as written, or a quoted name without its quotes. Empty for other tokens.
    pub name: String,
}

/// The classes of tokens that determine where names stand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenKind {
    /// A reserved word.
    Reserved,
    /// Any other unquoted word: a name or a keyword.
    Word,
    /// A name in quotes.
    QuotedName,
    /// A string constant, without its introducer.
    String,
    /// `,`
    Comma,
    /// `(`
    LeftParen,
    /// `)`
    RightParen,
    /// `.`
    Period,
    /// `;`
    Semicolon,
    /// An operator, number, variable or hint.
    Other,
}

/// Returns the tokens of all statements in `sql`, up to the first lexical error. Comments are skipped, except for the
/// content of executable ones.
pub fn tokens(sql: &str, sql_mode: SqlMode) -> Vec<Token> {
    let (mut lexer, mut lexemes) = (Lexer::new(sql.as_bytes(), 0, sql_mode), Vec::new());
    while lexer.position() < sql.len() && lexer.statement(&mut lexemes).is_ok() {}
    let mut tokens: Vec<Token> = Vec::with_capacity(lexemes.len());
    for lexeme in lexemes {
        let range = lexeme.start as usize..lexeme.end as usize;
        let source = sql.get(range.clone()).unwrap_or_default();
        let is_name = lexeme.is_qualifier(sql.as_bytes())
            || tokens.last().is_some_and(|last| last.kind == TokenKind::Period);
        let kind = match lexeme.kind {
            Kind::End => continue,
            Kind::Word if !is_name && crate::words::is_reserved(source) => TokenKind::Reserved,
            Kind::Word => TokenKind::Word,
            Kind::QuotedName => TokenKind::QuotedName,
            Kind::String => TokenKind::String,
            Kind::Comma => TokenKind::Comma,
            Kind::LeftParen => TokenKind::LeftParen,
            Kind::RightParen => TokenKind::RightParen,
            Kind::Period => TokenKind::Period,
            Kind::Semicolon => TokenKind::Semicolon,
            _ => TokenKind::Other,
        };
        let name = match kind {
            TokenKind::Reserved | TokenKind::Word => source.to_owned(),
            TokenKind::QuotedName => decode_name(source),
            _ => String::new(),
        };
        tokens.push(Token { kind, range, name });
    }
    tokens
}

/// `SELECT expr INTO ...`, for a value that the caller assigns instead of sending it to a client.
pub fn select_into(expr: Expr) -> Statement {
    let mut statement = Statement::select(expr);
    if let Statement::Query(query) = &mut statement {
        query.into = Some(SelectInto::Targets(Vec::new()));
    }
    statement
}
