//! REGEXP and its relatives.

mod dialect;
mod kept;
mod pattern;

use std::sync::Arc;

use arrow::array::BooleanArray;
use tidewater_types::{Datum, ErrorCode, EvalType, FieldType};

use self::kept::{KeptPatterns, Request};
pub(super) use self::pattern::Engine;
use self::pattern::{Groups, Pattern, decode, encode};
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

// ---- typing

fn infer_like(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.derive_collation()?;
    i.cast_all(EvalType::String);
    Ok(i.boolean())
}

fn cast_args(i: &mut Inference<'_>, strings: &[usize]) -> Result<(), ExprError> {
    // Only the subject and the pattern decide the collation.
    let others = i.args.split_off(2);
    i.derive_collation()?;
    i.args.extend(others);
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

fn wrong_arguments(function: &str) -> ExprError {
    ExprError::WrongArguments { function: function.to_owned() }
}

fn out_of_bounds() -> ExprError {
    ExprError::refused(ErrorCode::RegexpIndexOutOfBounds, &[])
}

/// The pattern of one row.
fn pattern_of(
    call: &CallContext<'_>,
    pattern: &[u8],
    match_type: &[u8],
    arguments: &[usize],
) -> Result<Arc<Pattern>, ExprError> {
    let request = Request { source: pattern, match_type, collation: call.call.collation };
    let kept = call.call.prepared.get_or_make(|| Ok(KeptPatterns::default()))?;
    let mut arguments = arguments.iter().filter_map(|index| call.call.args.get(*index));
    if arguments.all(Expr::is_literal_only) { kept.literal(request) } else { kept.varying(request) }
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
        let mut skipped = decode(bytes(&args[0]), call.call.collation).into_owned();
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
        let mut matches = self.matches()?;
        for _ in 1..self.occurrence {
            if matches.next().transpose()?.is_none() {
                return Ok(None);
            }
        }
        Ok(matches.next().transpose()?.and_then(|groups| groups.into_iter().next().flatten()))
    }

    /// Matches that do not overlap, one after the other. After an empty one the search goes on a character later.
    fn matches(&self) -> Result<impl Iterator<Item = Result<Groups, ExprError>>, ExprError> {
        let (engine, mut next) = (self.pattern.engine_for(&self.text)?, Some(0));
        Ok(std::iter::from_fn(move || {
            let groups = match engine.find_at(&self.text, next?) {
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
        }))
    }
}

fn substr(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let search = Search::new(call, args, 2, 4)?;
    Ok(search.find()?.map_or(Datum::Null, |found| {
        Datum::Bytes(encode(search.text[found].to_owned(), call.call.collation))
    }))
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
    let replacement = decode(bytes(&args[2]), call.call.collation);
    let pieces = replacement_pieces(&replacement, &search.pattern.group_names());
    let (text, mut out) = (&search.text, search.skipped.clone());
    let mut copied = 0;
    for (index, groups) in search.matches()?.enumerate() {
        let groups = groups?;
        if search.occurrence > 0 && index + 1 != search.occurrence {
            continue;
        }
        let Some(whole) = groups.first().cloned().flatten() else { continue };
        out.push_str(&text[copied..whole.start]);
        copied = whole.end;
        for piece in &pieces {
            match piece {
                Piece::Text(text) => out.push_str(text),
                Piece::Group(group) => match groups.get(*group) {
                    Some(Some(group)) => out.push_str(&text[group.clone()]),
                    Some(None) => {}
                    None => return Err(out_of_bounds()),
                },
            }
        }
        if out.len() > call.eval.max_allowed_packet() {
            return limited(call, out.len(), Vec::new);
        }
        if index + 1 == search.occurrence {
            break;
        }
    }
    out.push_str(&text[copied..]);
    let out = encode(out, call.call.collation);
    let len = out.len();
    limited(call, len, || out)
}

/// What a match is replaced by.
#[derive(Debug, PartialEq)]
enum Piece {
    Text(String),
    Group(usize),
}

/// `$1`, `${name}` and, as in TiDB, `\1` are groups. Any other character after a backslash is literal.
fn replacement_pieces(replacement: &str, groups: &[Option<&str>]) -> Vec<Piece> {
    let (mut pieces, mut text, mut rest) = (Vec::new(), String::new(), replacement.chars());
    loop {
        if let Some((group, after)) = group_reference(rest.as_str(), groups) {
            pieces.extend([Piece::Text(std::mem::take(&mut text)), Piece::Group(group)]);
            rest = after.chars();
            continue;
        }
        match rest.next() {
            Some('\\') => text.push(rest.next().unwrap_or('\\')),
            Some(other) => text.push(other),
            None => break,
        }
    }
    pieces.push(Piece::Text(text));
    pieces
}

/// The group that the start of a replacement refers to, and the remaining text.
fn group_reference<'t>(text: &'t str, groups: &[Option<&str>]) -> Option<(usize, &'t str)> {
    if let Some(rest) = text.strip_prefix("${") {
        let after = |name: Option<&str>| rest.strip_prefix(name?)?.strip_prefix('}');
        return groups.iter().enumerate().find_map(|(group, name)| Some((group, after(*name)?)));
    }
    let digit = |text: &str| Some(text.chars().next()?.to_digit(10)? as usize);
    let mut group = digit(text.strip_prefix(['$', '\\'])?)?;
    let mut rest = &text[2..];
    // Further digits belong to the number as long as such a group exists.
    while text.starts_with('$')
        && let Some(longer) =
            digit(rest).map(|next| group * 10 + next).filter(|longer| *longer < groups.len())
    {
        (group, rest) = (longer, &rest[1..]);
    }
    Some((group, rest))
}

#[cfg(test)]
mod tests {
    use tidewater_types::Collation;

    use super::*;

    #[test]
    fn replacements_name_groups_in_two_ways() {
        let text = |text: &str| Piece::Text(text.to_owned());
        assert_eq!(
            replacement_pieces(r"a\1b$2\$", &[None; 3]),
            [text("a"), Piece::Group(1), text("b"), Piece::Group(2), text("$")]
        );
    }

    #[test]
    fn anchors_do_not_time_out_on_a_long_terminated_line() {
        let pattern = Pattern::compile(b"b$|c$", b"", Collation::Utf8mb4Bin).expect("valid");
        assert!(
            pattern.is_match(&[b"a".repeat(600_000), b"c\n".to_vec()].concat()).expect("within the limit")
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
