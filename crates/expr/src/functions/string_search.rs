//! Strings: finding one in another, comparing, replacing.

use arrow::array::Int64Builder;
use tidewater_types::{Collation, Datum, EvalType, FieldType, TypeCode};

use super::compare::are_exact;
use super::string::{bytes, char_offset, count_chars, counts_bytes, int};
use crate::error::ExprError;
use crate::expr::Expr;
use crate::kernels;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel, VARIADIC};
use crate::value::Value;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("instr", 2, 2, infer_find, Kernel::Vector(instr)),
    FunctionDef::new("locate", 2, 3, infer_find, Kernel::Strict(locate)),
    FunctionDef::new("replace", 3, 3, infer_replace, Kernel::Strict(replace)),
    // text, characters to replace, characters to put for them
    FunctionDef::new("translate", 3, 3, infer_replace, Kernel::Strict(translate)),
    FunctionDef::new("substring_index", 3, 3, infer_substring_index, Kernel::Strict(substring_index)),
    FunctionDef::new("field", 2, VARIADIC, infer_field, Kernel::Row(field)),
    FunctionDef::new("find_in_set", 2, 2, infer_find_in_set, Kernel::Strict(find_in_set)),
];

const SHORT_TEXT_BYTES: usize = 128;

fn infer_find(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::String, EvalType::String, EvalType::Int]);
    i.derive_collation()?;
    Ok(FieldType::int())
}

/// A SET column keeps its members, because the result is a position in its definition.
fn infer_find_in_set(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    if i.arg(1).code == TypeCode::Set && matches!(i.args[1], Expr::Column(_) | Expr::Correlated { .. }) {
        i.cast(1, EvalType::String);
        crate::member_numbers::mark(&mut i.args[1]);
    }
    infer_find(i)
}

fn infer_replace(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::String);
    i.derive_collation()?;
    // At most, every character is replaced. Bytes are not counted in the lengths of text.
    let (own, new) = (i.arg(0), i.arg(2));
    let is_known =
        own.length >= 0 && new.length >= 0 && i.args.iter().all(|arg| arg.field_type_ref().is_text());
    let length =
        own.length.checked_mul(new.length.max(1)).filter(|length| is_known && *length <= i32::from(u16::MAX));
    Ok(i.text(length.unwrap_or(-1)))
}

fn infer_substring_index(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::String, EvalType::String, EvalType::Int]);
    i.derive_collation()?;
    Ok(i.text(i.arg(0).length))
}

/// FIELD compares as strings if all are, exactly if all are integers or decimals, else as doubles. Dates and
/// times count as strings.
fn infer_field(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let typed = |arg: &Expr, eval_type| {
        let field_type = arg.field_type_ref();
        field_type.code == TypeCode::Null || field_type.eval_type() == eval_type
    };
    let all = |eval_type| i.args.iter().all(|arg| typed(arg, eval_type));
    let is_text = |arg: &Expr| {
        [EvalType::String, EvalType::DateTime, EvalType::Duration].into_iter().any(|own| typed(arg, own))
            || arg.field_type_ref().has_charset()
    };
    if i.args.iter().all(is_text) {
        i.cast_all(EvalType::String);
        i.derive_collation()?;
    } else if !all(EvalType::Int) {
        i.cast_all(if are_exact(&i.args) { EvalType::Decimal } else { EvalType::Real });
    }
    Ok(FieldType::int().not_null())
}

/// The position (from 1) of the first place from character `from` on where the text goes on as `needle` does.
fn find(haystack: &[u8], needle: &[u8], collation: Collation, from: usize, bytewise: bool) -> i64 {
    if from > 0 && from > count_chars(haystack, bytewise) {
        return 0;
    }
    let skipped = char_offset(haystack, from, bytewise);
    match find_within(&haystack[skipped..], needle, collation) {
        Some(at) => count_chars(&haystack[..skipped + at], bytewise) as i64 + 1,
        None => 0,
    }
}

fn find_within(haystack: &[u8], needle: &[u8], collation: Collation) -> Option<usize> {
    // Printable ASCII differs in case only, if in anything.
    let is_plain = |text: &[u8]| text.iter().all(|byte| matches!(byte, b' '..=b'~'));
    // Preparing a searcher takes longer than trying each occurrence of the first byte in a short text.
    if let ([first, ..], ..SHORT_TEXT_BYTES) = (needle, haystack.len()) {
        if collation.is_bin() {
            return memchr::memchr_iter(*first, haystack).find(|at| haystack[*at..].starts_with(needle));
        }
        if collation.is_case_insensitive() && is_plain(haystack) && is_plain(needle) {
            return haystack.windows(needle.len()).position(|window| window.eq_ignore_ascii_case(needle));
        }
    }
    if collation.is_bin() {
        return memchr::memmem::find(haystack, needle);
    }
    if collation.is_case_insensitive() && is_plain(haystack) && is_plain(needle) {
        return memchr::memmem::find(&haystack.to_ascii_lowercase(), &needle.to_ascii_lowercase());
    }
    let is_boundary = |at: &usize| haystack.get(*at).is_none_or(|byte| byte & 0xc0 != 0x80);
    let matches = |at: &usize| {
        let (rest, end) = (&haystack[*at..], at + needle.len());
        if !collation.charset().is_utf8() || collation.charset().max_bytes() == 1 {
            return collation.starts_with(rest, needle);
        }
        // MySQL compares only substrings with as many bytes as the needle, so it does not find 'e' in 'é'.
        is_boundary(&end)
            && rest.get(..needle.len()).is_some_and(|part| {
                collation.starts_with(part, needle) && collation.starts_with(needle, part)
            })
    };
    (0..=haystack.len()).filter(is_boundary).find(matches)
}

fn instr(call: &CallContext<'_>, args: &[Value]) -> Result<Value, ExprError> {
    let (haystacks, needles, bytewise) = (args[0].strings(), args[1].strings(), counts_bytes(call, 0));
    let mut positions = Int64Builder::with_capacity(call.rows);
    for row in 0..call.rows {
        let texts = haystacks.get(row).zip(needles.get(row));
        if texts.is_some_and(|(haystack, _)| haystack.len() >= SHORT_TEXT_BYTES) {
            call.eval.check_killed()?;
        }
        positions.append_option(
            texts.map(|(haystack, needle)| find(haystack, needle, call.call.collation, 0, bytewise)),
        );
    }
    Ok(kernels::ints(positions.finish()))
}

fn locate(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let position = args.get(2).map_or(1, int);
    let Some(from) = usize::try_from(position).ok().and_then(|position| position.checked_sub(1)) else {
        return Ok(Datum::Int(0));
    };
    Ok(Datum::Int(find(bytes(&args[1]), bytes(&args[0]), call.call.collation, from, counts_bytes(call, 1))))
}

/// REPLACE distinguishes case whatever the collation.
fn replace(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (text, from, to) = (bytes(&args[0]), bytes(&args[1]), bytes(&args[2]));
    if from.is_empty() {
        return Ok(Datum::Bytes(text.to_vec()));
    }
    let mut out = Vec::with_capacity(text.len());
    let mut rest = 0;
    for at in memchr::memmem::find_iter(text, from) {
        out.extend_from_slice(&text[rest..at]);
        out.extend_from_slice(to);
        rest = at + from.len();
        if out.len() > call.eval.max_allowed_packet() {
            let max = call.eval.max_allowed_packet();
            call.eval.warn(
                1301,
                format!("Result of replace() was larger than max_allowed_packet ({max}) - truncated"),
            );
            return Ok(Datum::Null);
        }
    }
    out.extend_from_slice(&text[rest..]);
    Ok(Datum::Bytes(out))
}

/// Oracle's TRANSLATE: each character is replaced by the one at its place in the other list, or left out if there is
/// none.
fn translate(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let [text, from, to] = [bytes(&args[0]), bytes(&args[1]), bytes(&args[2])];
    if counts_bytes(call, 0) || counts_bytes(call, 1) {
        let mapped = |byte: u8| map_one(byte, from.iter().copied(), to.iter().copied());
        return Ok(Datum::Bytes(text.iter().copied().filter_map(mapped).collect()));
    }
    let [text, from, to] = [text, from, to].map(String::from_utf8_lossy);
    let mapped = |c: char| map_one(c, from.chars(), to.chars());
    Ok(Datum::Bytes(text.chars().filter_map(mapped).collect::<String>().into_bytes()))
}

fn map_one<T: PartialEq>(
    one: T,
    mut from: impl Iterator<Item = T>,
    mut to: impl Iterator<Item = T>,
) -> Option<T> {
    match from.position(|candidate| candidate == one) {
        Some(at) => to.nth(at),
        None => Some(one),
    }
}

/// Everything before the n-th delimiter; from the end for negative n.
fn substring_index(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (text, delimiter, count) = (bytes(&args[0]), bytes(&args[1]), int(&args[2]));
    if delimiter.is_empty() || count == 0 {
        return Ok(Datum::Bytes(Vec::new()));
    }
    let nth = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX) - 1;
    let part = if count > 0 {
        memchr::memmem::find_iter(text, delimiter).nth(nth).map_or(text, |at| &text[..at])
    } else if delimiter.len() > 1 && call.field_type().charset().max_bytes() > 1 {
        // MySQL scans multibyte text from the start, which matters if delimiters overlap.
        let found = || memchr::memmem::find_iter(text, delimiter);
        let at = found().count().checked_sub(nth + 1).and_then(|before| found().nth(before));
        at.map_or(text, |at| &text[at + delimiter.len()..])
    } else {
        memchr::memmem::rfind_iter(text, delimiter).nth(nth).map_or(text, |at| &text[at + delimiter.len()..])
    };
    Ok(Datum::Bytes(part.to_vec()))
}

fn field(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let equal = |a: &Datum, b: &Datum| match (a, b) {
        (Datum::Bytes(a), Datum::Bytes(b)) => call.call.collation.eq(a, b),
        (Datum::Int(a), Datum::UInt(b)) | (Datum::UInt(b), Datum::Int(a)) => u64::try_from(*a) == Ok(*b),
        (Datum::Decimal(a), Datum::Decimal(b)) => a.cmp(b).is_eq(),
        (Datum::Null, _) | (_, Datum::Null) => false,
        (a, b) => a == b,
    };
    let found = args[1..].iter().position(|arg| equal(&args[0], arg));
    Ok(Datum::Int(found.map_or(0, |at| at as i64 + 1)))
}

fn find_in_set(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (wanted, set) = (bytes(&args[0]), bytes(&args[1]));
    if set.is_empty() || wanted.contains(&b',') {
        return Ok(Datum::Int(0));
    }
    // Spaces at the end count here, whatever the collation says.
    let spaces = |text: &[u8]| text.iter().rev().take_while(|byte| **byte == b' ').count();
    let found = set
        .split(|&byte| byte == b',')
        .enumerate()
        .find(|&(_, member)| call.call.collation.eq(member, wanted) && spaces(member) == spaces(wanted));
    let Some((at, member)) = found else { return Ok(Datum::Int(0)) };
    let declared =
        call.call.args[1].field_type_ref().elements.iter().position(|own| own.as_bytes() == member);
    Ok(Datum::Int(declared.unwrap_or(at) as i64 + 1))
}
