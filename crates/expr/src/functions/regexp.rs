//! REGEXP and its relatives.
//!
//! MySQL's regular expressions are ICU's. What needs no backtracking runs in time linear in the text (`regex`);
//! look-around, back references, atomic groups and possessive quantifiers run on a backtracking engine (`fancy-regex`)
//! that gives up after so many steps, as MySQL's does after `regexp_time_limit`.

use std::sync::Arc;

use arrow::array::BooleanArray;
use tidewater_types::{Collation, Datum, ErrorCode, ErrorDefinition, EvalType, FieldType};

use super::string::{bytes, count_chars, int, limited};
use crate::error::ExprError;
use crate::expr::Expr;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};
use crate::value::{Strings, Value};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // text, pattern [, match type]
    FunctionDef::new("regexp", 2, 3, infer_like, Kernel::Vector(like)),
    // text, pattern [, position [, occurrence [, match type]]]
    FunctionDef::new("regexp_substr", 2, 5, infer_substr, Kernel::Strict(substr)),
    // text, pattern [, position [, occurrence [, end instead of start [, match type]]]]
    FunctionDef::new("regexp_instr", 2, 6, infer_instr, Kernel::Strict(instr)),
    // text, pattern, replacement [, position [, occurrence [, match type]]]
    FunctionDef::new("regexp_replace", 3, 6, infer_replace, Kernel::Strict(replace)),
];

/// Steps back of one match. A thousand times more than sensible patterns need, and some tens of milliseconds.
const BACKTRACKS_MAX: usize = 1_000_000;

// ---- typing

fn infer_like(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.derive_collation()?;
    i.cast_all(EvalType::String);
    Ok(i.boolean())
}

fn cast_args(i: &mut Inference<'_>, strings: &[usize]) -> Result<(), ExprError> {
    i.derive_collation()?;
    for index in 0..i.args.len() {
        i.cast(index, if strings.contains(&index) { EvalType::String } else { EvalType::Int });
    }
    Ok(())
}

fn infer_substr(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    cast_args(i, &[0, 1, 4])?;
    Ok(i.text(i.arg(0).length))
}

fn infer_instr(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    cast_args(i, &[0, 1, 5])?;
    Ok(FieldType::int())
}

fn infer_replace(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    cast_args(i, &[0, 1, 2, 5])?;
    Ok(i.text(-1))
}

// ---- patterns

/// A compiled pattern.
pub(super) enum Pattern {
    Linear(regex::bytes::Regex),
    Backtracking(fancy_regex::Regex),
}

/// A match: where it is, and where its groups are.
type Groups = Vec<Option<std::ops::Range<usize>>>;

/// POSIX classes cover all of Unicode in ICU, but only ASCII in `regex`.
const UNICODE_CLASSES: &[(&str, &str)] = &[
    ("[:alpha:]", r"[\p{Alphabetic}]"),
    ("[:alnum:]", r"[\p{Alphabetic}\d]"),
    ("[:lower:]", r"[\p{Lowercase}]"),
    ("[:upper:]", r"[\p{Uppercase}]"),
    ("[:digit:]", r"[\d]"),
    ("[:space:]", r"[\s]"),
];

/// MySQL's errors, by a phrase in the message of `regex`.
const SYNTAX_ERRORS: &[(&str, u16, &str)] = &[
    ("escape sequence", 3689, "Unrecognized escape sequence in regular expression."),
    ("ed group", 3691, "Mismatched parenthesis in regular expression."),
    ("backreferences", 3694, "Invalid back-reference in regular expression."),
    ("unclosed character class", 3696, "The regular expression contains an unclosed bracket expression."),
    ("class range", 3697, "The regular expression contains an [x-y] character range where x comes after y."),
    ("size limit", 3700, "The regular expression pattern exceeds limits on size or complexity."),
];

fn syntax_error(error: &regex::Error) -> ExprError {
    let text = error.to_string();
    let reason = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
    let known = SYNTAX_ERRORS.iter().find(|(phrase, ..)| reason.contains(phrase));
    let (_, number, template) =
        known.copied().unwrap_or(("", 3688, "Syntax error in regular expression: %s."));
    ExprError::defined(ErrorDefinition::new(number, b"HY000", template), &[&reason])
}

fn wrong_arguments(function: &str) -> ExprError {
    ExprError::WrongArguments { function: function.to_owned() }
}

fn out_of_bounds() -> ExprError {
    ExprError::refused(ErrorCode::RegexpIndexOutOfBounds, &[])
}

impl Pattern {
    /// The match type says more than the collation, and of its letters the last one counts.
    pub(super) fn compile(
        pattern: &[u8],
        match_type: &[u8],
        collation: Collation,
    ) -> Result<Self, ExprError> {
        if pattern.is_empty() {
            return Err(ExprError::refused(ErrorCode::RegexpIllegalArgument, &[]));
        }
        let mut insensitive = collation.is_case_insensitive();
        let (mut multi_line, mut dot_all) = (false, false);
        for letter in match_type {
            match letter {
                b'i' => insensitive = true,
                b'c' => insensitive = false,
                b'm' => multi_line = true,
                b'n' => dot_all = true,
                // Only line feeds end lines, which is so anyway.
                b'u' => {}
                _ => return Err(wrong_arguments("regexp_like")),
            }
        }
        let mut pattern = String::from_utf8_lossy(pattern);
        if collation != Collation::Binary && pattern.contains("[:") {
            for (posix, unicode) in UNICODE_CLASSES {
                pattern = pattern.replace(posix, unicode).into();
            }
        }
        let linear = regex::bytes::RegexBuilder::new(&pattern)
            .case_insensitive(insensitive)
            .multi_line(multi_line)
            .dot_matches_new_line(dot_all)
            .unicode(collation != Collation::Binary)
            .build();
        let error = match linear {
            Ok(regex) => return Ok(Self::Linear(regex)),
            Err(error) => error,
        };
        fancy_regex::RegexBuilder::new(&pattern)
            .case_insensitive(insensitive)
            .multi_line(multi_line)
            .dot_matches_new_line(dot_all)
            .backtrack_limit(BACKTRACKS_MAX)
            .build()
            .map(Self::Backtracking)
            .map_err(|_| syntax_error(&error))
    }

    pub(super) fn is_match(&self, text: &[u8]) -> Result<bool, ExprError> {
        match self {
            Self::Linear(regex) => Ok(regex.is_match(text)),
            Self::Backtracking(regex) => regex.is_match(&*String::from_utf8_lossy(text)).map_err(gave_up),
        }
    }

    /// The first match from an offset on. What stands before it is seen by look-behind, `\b` and `^`.
    fn find_at(&self, text: &str, start: usize) -> Result<Option<Groups>, ExprError> {
        Ok(match self {
            Self::Linear(regex) => regex
                .captures_at(text.as_bytes(), start)
                .map(|found| found.iter().map(|group| group.map(|group| group.range())).collect()),
            Self::Backtracking(regex) => regex
                .captures_from_pos(text, start)
                .map_err(gave_up)?
                .map(|found| found.iter().map(|group| group.map(|group| group.range())).collect()),
        })
    }
}

fn gave_up(_: fancy_regex::Error) -> ExprError {
    ExprError::refused(ErrorCode::RegexpTimeOut, &[])
}

/// The pattern of one row. It is compiled once where it is the same for all.
fn pattern_of(
    call: &CallContext<'_>,
    pattern: &[u8],
    match_type: &[u8],
    arguments: &[usize],
) -> Result<Arc<Pattern>, ExprError> {
    let compile = || Pattern::compile(pattern, match_type, call.call.collation);
    let mut arguments = arguments.iter().filter_map(|index| call.call.args.get(*index));
    if arguments.all(Expr::is_literal_only) {
        call.call.prepared.get_or_make(compile)
    } else {
        compile().map(Arc::new)
    }
}

// ---- kernels

fn like(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let (text, pattern) = (args[0].strings(), args[1].strings());
    let match_type = args.get(2).map_or(Strings::Constant(Some(b"")), Value::strings);
    // Rows beside each other often have the same pattern.
    let mut last: Option<(&[u8], &[u8], Arc<Pattern>)> = None;
    let mut out = Vec::with_capacity(call.rows);
    for row in 0..call.rows {
        let (Some(pattern), Some(match_type)) = (pattern.get(row), match_type.get(row)) else {
            out.push(None);
            continue;
        };
        let compiled = match &last {
            Some((same_pattern, same_type, compiled))
                if *same_pattern == pattern && *same_type == match_type =>
            {
                compiled
            }
            _ => {
                let compiled = pattern_of(call, pattern, match_type, &[1, 2])?;
                &last.insert((pattern, match_type, compiled)).2
            }
        };
        out.push(text.get(row).map(|text| compiled.is_match(text)).transpose()?);
        if row % 1024 == 1023 {
            call.eval.check_killed()?;
        }
    }
    Ok(Value::Boolean(BooleanArray::from(out)))
}

/// What the three searching functions begin with.
struct Search {
    /// What stands before the position given: `^` matches behind it, as in TiDB.
    skipped: String,
    text: String,
    pattern: Arc<Pattern>,
    /// From 1; 0 is all, where that has a meaning.
    occurrence: usize,
}

impl Search {
    /// `position` is the argument with the position, the occurrence is the one behind it.
    fn new(
        call: &CallContext<'_>,
        args: &[Datum],
        position: usize,
        match_type: usize,
    ) -> Result<Self, ExprError> {
        let mut skipped = String::from_utf8_lossy(bytes(&args[0])).into_owned();
        let letters = args.get(match_type).map_or(&b""[..], bytes);
        let pattern = pattern_of(call, bytes(&args[1]), letters, &[1, match_type])?;
        let start =
            usize::try_from(args.get(position).map_or(1, int)).ok().and_then(|start| start.checked_sub(1));
        let start = match start {
            Some(0) => Some(0),
            Some(start) => skipped.char_indices().map(|(offset, _)| offset).chain([skipped.len()]).nth(start),
            None => None,
        };
        let start = start.ok_or_else(out_of_bounds)?;
        let occurrence = usize::try_from(args.get(position + 1).map_or(0, int)).unwrap_or(0);
        let text = skipped.split_off(start);
        Ok(Self { skipped, text, pattern, occurrence })
    }

    /// The match of that number, at least the first.
    fn find(&self) -> Result<Option<std::ops::Range<usize>>, ExprError> {
        let mut matches = self.matches();
        for _ in 1..self.occurrence {
            if matches.next().transpose()?.is_none() {
                return Ok(None);
            }
        }
        Ok(matches.next().transpose()?.and_then(|groups| groups.into_iter().next().flatten()))
    }

    /// Matches that do not overlap, one after the other. After an empty one the search goes on a character later.
    fn matches(&self) -> impl Iterator<Item = Result<Groups, ExprError>> {
        let mut next = Some(0);
        std::iter::from_fn(move || {
            let groups = match self.pattern.find_at(&self.text, next?) {
                Ok(groups) => groups,
                Err(error) => {
                    next = None;
                    return Some(Err(error));
                }
            };
            let whole = groups.as_ref().and_then(|groups| groups.first().cloned().flatten());
            next = whole.and_then(|found| {
                if !found.is_empty() {
                    return Some(found.end);
                }
                self.text[found.end..].chars().next().map(|c| found.end + c.len_utf8())
            });
            groups.map(Ok)
        })
    }
}

fn substr(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = Search::new(call, args, 2, 4)?;
    Ok(search.find()?.map_or(Datum::Null, |found| Datum::Bytes(search.text.as_bytes()[found].to_vec())))
}

fn instr(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = Search::new(call, args, 2, 5)?;
    let at_end = match args.get(4).map_or(0, int) {
        0 => false,
        1 => true,
        _ => return Err(wrong_arguments("regexp_instr: return_option must be 1 or 0.")),
    };
    Ok(Datum::Int(search.find()?.map_or(0, |found| {
        let offset = if at_end { found.end } else { found.start };
        let before = search.skipped.chars().count() + count_chars(&search.text.as_bytes()[..offset], false);
        before as i64 + 1
    })))
}

fn replace(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = Search::new(call, args, 3, 5)?;
    let pieces = replacement_pieces(bytes(&args[2]));
    let text = search.text.as_bytes();
    let mut out = search.skipped.clone().into_bytes();
    let mut copied = 0;
    for (index, groups) in search.matches().enumerate() {
        let groups = groups?;
        if search.occurrence > 0 && index + 1 != search.occurrence {
            continue;
        }
        let Some(whole) = groups.first().cloned().flatten() else { continue };
        out.extend_from_slice(&text[copied..whole.start]);
        copied = whole.end;
        for piece in &pieces {
            match piece {
                Piece::Text(text) => out.extend_from_slice(text),
                Piece::Group(group) => match groups.get(*group) {
                    Some(Some(group)) => out.extend_from_slice(&text[group.clone()]),
                    Some(None) => {}
                    None => return Err(out_of_bounds()),
                },
            }
        }
        if out.len() > call.eval.max_allowed_packet() {
            return Ok(limited(call, out.len(), Vec::new));
        }
        if index + 1 == search.occurrence {
            break;
        }
    }
    out.extend_from_slice(&text[copied..]);
    let len = out.len();
    Ok(limited(call, len, || out))
}

/// What a match is replaced by.
#[derive(Debug, PartialEq)]
enum Piece {
    Text(Vec<u8>),
    Group(usize),
}

/// `$1` and `\1` are groups; any other character after a backslash stands for itself.
fn replacement_pieces(replacement: &[u8]) -> Vec<Piece> {
    let mut pieces = Vec::new();
    let mut text = Vec::new();
    let mut rest = replacement.iter().copied().peekable();
    while let Some(byte) = rest.next() {
        match (byte, rest.peek().copied()) {
            (b'\\' | b'$', Some(digit @ b'0'..=b'9')) => {
                rest.next();
                pieces.push(Piece::Text(std::mem::take(&mut text)));
                pieces.push(Piece::Group(usize::from(digit - b'0')));
            }
            (b'\\', Some(escaped)) => {
                rest.next();
                text.push(escaped);
            }
            _ => text.push(byte),
        }
    }
    pieces.push(Piece::Text(text));
    pieces
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replacements_name_groups_in_two_ways() {
        let text = |text: &str| Piece::Text(text.as_bytes().to_vec());
        assert_eq!(
            replacement_pieces(br"a\1b$2\$"),
            [text("a"), Piece::Group(1), text("b"), Piece::Group(2), text("$")]
        );
    }

    #[test]
    fn runaway_patterns_are_stopped() {
        let pattern =
            Pattern::compile(br"^(?:(a)\1?)+$", b"", Collation::Utf8mb4Bin).expect("back reference");
        let error = pattern.is_match(&[b"a".repeat(64), b"c".to_vec()].concat()).expect_err("too many steps");
        assert_eq!(error.code(), 3699);
    }
}
