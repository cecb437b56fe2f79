//! Parentheses around the joins that MySQL nests without any.
//!
//! `a JOIN b JOIN c ON ..` joins from the left, so that the condition sees all three tables. `a JOIN b JOIN c ON .. ON
//! ..` joins `b` and `c` first, and so does `(a, b JOIN c ON ..)`. `sqlparser` nests either always or never.

use std::collections::BTreeMap;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

/// A join whose right side has not ended yet.
struct Open {
    at: usize,
    /// Of the parentheses around it.
    depth: usize,
    /// It was written as a comma, and ends with the next one. Others end with their ON or USING.
    is_comma: bool,
    /// Its right side is a join itself.
    is_nested: bool,
}

pub(super) fn enclose_nested(tokens: &mut Vec<TokenWithSpan>) {
    let mut before = BTreeMap::new();
    for (join, end) in nested(tokens) {
        before.extend([(join + 1, Token::LParen), (end, Token::RParen)]);
    }
    if before.is_empty() {
        return;
    }
    for (at, token) in std::mem::take(tokens).into_iter().enumerate() {
        tokens.extend(before.remove(&at).map(|added| TokenWithSpan { token: added, span: token.span }));
        tokens.push(token);
    }
}

/// The positions of the joins whose right sides are joins, and those behind these sides.
fn nested(tokens: &[TokenWithSpan]) -> Vec<(usize, usize)> {
    let (mut open, mut found, mut depth) = (Vec::<Open>::new(), Vec::new(), 0_usize);
    for (at, token) in tokens.iter().enumerate() {
        let is_join = matches!(keyword(token), Keyword::JOIN | Keyword::STRAIGHT_JOIN);
        // The two words that stand for a comma have its span.
        let is_comma = is_join && at > 0 && tokens[at - 1].span == token.span;
        if is_comma || token.token == Token::RParen {
            let ended = std::iter::from_fn(|| open.pop_if(|own| own.depth == depth));
            let end = at - usize::from(is_comma);
            found.extend(ended.filter(|own| own.is_comma && own.is_nested).map(|own| (own.at, end)));
        }
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ if is_join => {
                let leading = leading_word(&tokens[..at]);
                if let Some(outer) = open.last_mut().filter(|outer| outer.depth == depth) {
                    outer.is_nested |= leading != Keyword::FOR;
                }
                // Neither a natural join nor `FOR JOIN` of an index hint takes a condition.
                if !matches!(leading, Keyword::NATURAL | Keyword::FOR) {
                    open.push(Open { at, depth, is_comma, is_nested: false });
                }
            }
            _ if begins_condition(&tokens[at..]) => {
                let ended = open.pop_if(|own| own.depth == depth && !own.is_comma);
                found.extend(ended.filter(|own| own.is_nested).map(|own| (own.at, at)));
            }
            _ => {}
        }
    }
    found
}

/// The keyword before `LEFT OUTER` and its like at the end of these tokens.
fn leading_word(tokens: &[TokenWithSpan]) -> Keyword {
    let is_kind =
        |own: &Keyword| matches!(own, Keyword::INNER | Keyword::LEFT | Keyword::RIGHT | Keyword::OUTER);
    tokens.iter().rev().map(keyword).find(|own| !is_kind(own)).unwrap_or(Keyword::NoKeyword)
}

/// `ON DUPLICATE KEY` of an INSERT is no condition.
fn begins_condition(tokens: &[TokenWithSpan]) -> bool {
    let is_word = |at: usize, text: &str| matches!(tokens.get(at), Some(TokenWithSpan { token: Token::Word(word), .. }) if word.value.eq_ignore_ascii_case(text));
    matches!(keyword(&tokens[0]), Keyword::ON | Keyword::USING)
        && !(is_word(1, "DUPLICATE") && is_word(2, "KEY"))
}

fn keyword(token: &TokenWithSpan) -> Keyword {
    if let Token::Word(word) = &token.token { word.keyword } else { Keyword::NoKeyword }
}
