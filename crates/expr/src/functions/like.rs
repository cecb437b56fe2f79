//! LIKE.

mod automaton;

use std::sync::Arc;

use arrow::array::{Array, BinaryArray, BooleanArray, BooleanBufferBuilder};
use arrow::buffer::BooleanBuffer;
use memchr::memmem;
use tidewater_types::{Collation, EvalType, FieldType};

use self::automaton::Automaton;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};
use crate::value::{Strings, Value, constant_mask};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // text, pattern [, escape as a string; '\\' without, '' for none]
    FunctionDef::new("like", 2, 3, infer_like, Kernel::Vector(like)),
    FunctionDef::new("ilike", 2, 3, infer_like, Kernel::Vector(like)),
];

/// Fewer rows do not repay the tables of an [`Automaton`].
const AUTOMATON_ROWS_MIN: usize = 32;

fn infer_like(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.derive_collation()?;
    i.cast_all(EvalType::String);
    if i.name == "ilike" {
        i.collation = Collation::Utf8mb4GeneralCi;
    }
    Ok(i.boolean())
}

/// A compiled LIKE pattern.
enum Pattern {
    /// No wildcard.
    Exact(Vec<u8>),
    /// `abc%`
    Prefix(Vec<u8>),
    /// `%abc`
    Suffix(Vec<u8>),
    /// `%abc%`
    Contains(Box<memmem::Finder<'static>>),
    /// `%abc%def%`: pieces in order, the first at the start and the last at the end if so anchored.
    Pieces { pieces: Vec<memmem::Finder<'static>>, anchored_start: bool, anchored_end: bool },
    /// Anything else, character by character.
    General(Vec<Token>),
}

enum Token {
    Char(Vec<u8>),
    Any,
    Many,
}

impl Pattern {
    fn compile(pattern: &[u8], escape: Option<&[u8]>, collation: Collation) -> Self {
        let mut tokens: Vec<Token> = Vec::new();
        let mut rest = pattern;
        while !rest.is_empty() {
            let (char, after) = next_char(rest, collation);
            rest = after;
            match char {
                _ if escape == Some(char) && !rest.is_empty() => {
                    let (escaped, after) = next_char(rest, collation);
                    tokens.push(Token::Char(escaped.to_vec()));
                    rest = after;
                }
                b"%" => {
                    if !matches!(tokens.last(), Some(Token::Many)) {
                        tokens.push(Token::Many);
                    }
                }
                b"_" => tokens.push(Token::Any),
                _ => tokens.push(Token::Char(char.to_vec())),
            }
        }
        // Whole characters that differ under the collation differ in bytes only if the collation compares bytes.
        if !collation.is_bin() || tokens.iter().any(|t| matches!(t, Token::Any)) {
            return Self::General(tokens);
        }
        let mut pieces: Vec<Vec<u8>> = vec![Vec::new()];
        for token in &tokens {
            match token {
                Token::Char(bytes) => pieces.last_mut().expect("never empty").extend_from_slice(bytes),
                Token::Many | Token::Any => pieces.push(Vec::new()),
            }
        }
        let owned = |piece: &Vec<u8>| memmem::Finder::new(piece).into_owned();
        match &pieces[..] {
            [exact] => Self::Exact(exact.clone()),
            [start, end] if end.is_empty() => Self::Prefix(start.clone()),
            [start, end] if start.is_empty() => Self::Suffix(end.clone()),
            [start, middle, end] if start.is_empty() && end.is_empty() => {
                Self::Contains(Box::new(owned(middle)))
            }
            [start, .., end] => Self::Pieces {
                anchored_start: !start.is_empty(),
                anchored_end: !end.is_empty(),
                pieces: pieces.iter().filter(|p| !p.is_empty()).map(owned).collect(),
            },
            [] => Self::Exact(Vec::new()),
        }
    }

    /// Searches the bytes of all rows at once for the longest piece, and tests only the rows where it occurs.
    fn mask(&self, column: &BinaryArray, collation: Collation) -> BooleanBuffer {
        if let Self::General(tokens) = self
            && column.len() >= AUTOMATON_ROWS_MIN
            && let Some(mut automaton) = Automaton::new(tokens, collation)
        {
            return BooleanBuffer::collect_bool(column.len(), |row| automaton.matches(column.value(row)));
        }
        let matches = |row: usize| self.matches(column.value(row), collation);
        let longest = match self {
            Self::Contains(finder) => Some(&**finder),
            Self::Pieces { pieces, anchored_start: false, .. } => {
                pieces.iter().rev().max_by_key(|piece| piece.needle().len())
            }
            _ => None,
        };
        let Some(finder) = longest.filter(|finder| finder.needle().len() > 1) else {
            return BooleanBuffer::collect_bool(column.len(), matches);
        };
        let offsets = column.value_offsets();
        let data = &column.value_data()[..offsets[column.len()] as usize];
        let (mut mask, mut row) = (BooleanBufferBuilder::new(column.len()), 0);
        mask.append_n(column.len(), false);
        while let Some(distance) = finder.find(&data[offsets[row] as usize..]) {
            let found = offsets[row] + distance as i32;
            row += offsets[row + 1..].iter().take_while(|end| **end <= found).count();
            mask.set_bit(row, matches(row));
            row += 1;
        }
        mask.finish()
    }

    #[inline]
    fn matches(&self, text: &[u8], collation: Collation) -> bool {
        match self {
            Self::Exact(exact) => text == exact.as_slice(),
            Self::Prefix(prefix) => text.starts_with(prefix),
            Self::Suffix(suffix) => text.ends_with(suffix),
            Self::Contains(finder) => finder.find(text).is_some(),
            Self::Pieces { pieces, anchored_start, anchored_end } => {
                matches_pieces(text, pieces, *anchored_start, *anchored_end)
            }
            Self::General(tokens) => matches_tokens(text, tokens, collation),
        }
    }
}

fn matches_pieces(text: &[u8], pieces: &[memmem::Finder<'static>], start: bool, end: bool) -> bool {
    let mut rest = text;
    let mut pieces = pieces;
    if start {
        let Some((first, others)) = pieces.split_first() else { return true };
        let Some(after) = rest.strip_prefix(first.needle()) else { return false };
        (rest, pieces) = (after, others);
    }
    if end {
        let Some((last, others)) = pieces.split_last() else { return rest.is_empty() };
        let Some(before) = rest.strip_suffix(last.needle()) else { return false };
        (rest, pieces) = (before, others);
    }
    for piece in pieces {
        let Some(at) = piece.find(rest) else { return false };
        rest = &rest[at + piece.needle().len()..];
    }
    true
}

/// Greedy with one step back to the last `%`: linear memory, at worst quadratic time.
fn matches_tokens(text: &[u8], tokens: &[Token], collation: Collation) -> bool {
    let (mut at, mut token) = (text, 0);
    let mut retry: Option<(&[u8], usize)> = None;
    loop {
        match tokens.get(token) {
            Some(Token::Many) => {
                token += 1;
                retry = Some((at, token));
                continue;
            }
            Some(Token::Any) if !at.is_empty() => {
                at = next_char(at, collation).1;
                token += 1;
                continue;
            }
            Some(Token::Char(want)) if !at.is_empty() => {
                let (char, after) = next_char(at, collation);
                if same_char(char, want, collation) {
                    at = after;
                    token += 1;
                    continue;
                }
            }
            None if at.is_empty() => return true,
            _ => {}
        }
        match &mut retry {
            Some((from, resume)) if !from.is_empty() => {
                *from = next_char(from, collation).1;
                (at, token) = (from, *resume);
            }
            _ => return false,
        }
    }
}

fn same_char(a: &[u8], b: &[u8], collation: Collation) -> bool {
    if a == b {
        return true;
    }
    if collation.is_bin() {
        return false;
    }
    match (a, b) {
        ([a], [b]) if a.is_ascii_alphanumeric() && b.is_ascii_alphanumeric() => {
            collation.is_case_insensitive() && a.eq_ignore_ascii_case(b)
        }
        // A space would be padding to the collation.
        (b" ", _) | (_, b" ") => false,
        _ => collation.eq(a, b),
    }
}

/// The first character and the rest; a byte for byte strings and for what is no UTF-8.
fn next_char(text: &[u8], collation: Collation) -> (&[u8], &[u8]) {
    let len = match text[0] {
        _ if collation == Collation::Binary => 1,
        0..=0xbf => 1,
        0xc0..=0xdf => 2,
        0xe0..=0xef => 3,
        _ => 4,
    };
    text.split_at(len.min(text.len()))
}

/// LIKE of two texts.
pub(super) fn like_text(text: &[u8], pattern: &[u8], escape: &[u8], collation: Collation) -> bool {
    let escape = if escape.is_empty() { None } else { Some(escape) };
    Pattern::compile(pattern, escape, collation).matches(text, collation)
}

fn like(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let collation = call.call.collation;
    let (text, pattern) = (args[0].strings(), args[1].strings());
    let escape_of = |row: usize| match args.get(2) {
        None => Some(&b"\\"[..]),
        Some(escape) => escape.strings().get(row).filter(|e| !e.is_empty()),
    };
    let constant = !matches!(pattern, Strings::Column(_)) && !matches!(args.get(2), Some(Value::Array(_)));
    if constant {
        let Some(pattern) = pattern.get(0) else { return Ok(Value::NULL) };
        let compile = || Ok(Pattern::compile(pattern, escape_of(0), collation));
        let literal = call.call.args[1..].iter().all(Expr::is_literal_only);
        let compiled = if literal { call.call.prepared.get_or_make(compile)? } else { Arc::new(compile()?) };
        return Ok(match text {
            Strings::Column(column) => {
                let bits = compiled.mask(column, collation);
                Value::Boolean(BooleanArray::new(bits, column.nulls().cloned()))
            }
            Strings::Constant(text) => {
                Value::Boolean(constant_mask(text.map(|text| compiled.matches(text, collation)), call.rows))
            }
        });
    }
    let matched = (0..call.rows).map(|row| {
        let (text, pattern) = (text.get(row)?, pattern.get(row)?);
        Some(Pattern::compile(pattern, escape_of(row), collation).matches(text, collation))
    });
    Ok(Value::Boolean(matched.collect()))
}
