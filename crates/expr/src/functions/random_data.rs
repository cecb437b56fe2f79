//! GEN_*: random values in the forms of real ones, for tests with data that belongs to nobody.

use std::fmt::Write;

use tidewater_types::{Datum, EvalType, FieldType};

use super::string::{bytes, int};
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const VOLATILE: FunctionTraits = FunctionTraits::VOLATILE;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    FunctionDef::new("gen_range", 2, 2, infer_range, Kernel::Strict(range)).with(VOLATILE),
    // letters of the name, letters of the surname, domain
    FunctionDef::new("gen_rnd_email", 0, 3, infer_email, Kernel::Strict(email)).with(VOLATILE),
    FunctionDef::new("gen_rnd_pan", 0, 1, infer_pan, Kernel::Strict(pan)).with(VOLATILE),
    FunctionDef::new("gen_rnd_ssn", 0, 0, infer_text, Kernel::Row(ssn)).with(VOLATILE),
    FunctionDef::new("gen_rnd_us_phone", 0, 0, infer_text, Kernel::Row(us_phone)).with(VOLATILE),
    FunctionDef::new("gen_rnd_canada_sin", 0, 0, infer_text, Kernel::Row(canada_sin)).with(VOLATILE),
    FunctionDef::new("gen_rnd_uk_nin", 0, 0, infer_text, Kernel::Row(uk_nin)).with(VOLATILE),
    // country, characters
    FunctionDef::new("gen_rnd_iban", 0, 2, infer_iban, Kernel::Strict(iban)).with(VOLATILE),
];

fn infer_range(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::Int);
    Ok(FieldType::int())
}

fn infer_text(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.collation = i.ctx.collation();
    Ok(i.text(-1))
}

fn infer_email(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::Int, EvalType::Int, EvalType::String]);
    infer_text(i)
}

fn infer_pan(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast(0, EvalType::Int);
    infer_text(i)
}

fn infer_iban(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::String, EvalType::Int]);
    infer_text(i)
}

/// A number of at least `low` and at most `high`.
fn between(call: &CallContext<'_>, low: i64, high: i64) -> i64 {
    let span = high.abs_diff(low).saturating_add(1);
    low.wrapping_add_unsigned(call.eval.random().next_u64() % span)
}

/// A size that a statement asks for, within limits.
fn size(
    call: &CallContext<'_>,
    argument: Option<&Datum>,
    default: usize,
    limits: std::ops::RangeInclusive<usize>,
) -> Result<usize, ExprError> {
    let size = argument.map_or(Some(default), |argument| usize::try_from(int(argument)).ok());
    size.filter(|size| limits.contains(size))
        .ok_or_else(|| ExprError::WrongArguments { function: call.call.function.name.to_owned() })
}

fn range(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (low, high) = (int(&args[0]), int(&args[1]));
    Ok(if low > high { Datum::Null } else { Datum::Int(between(call, low, high)) })
}

fn letters(call: &CallContext<'_>, count: usize) -> String {
    (0..count).map(|_| char::from(b'a' + between(call, 0, 25) as u8)).collect()
}

fn email(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let name = letters(call, size(call, args.first(), 5, 1..=1024)?);
    let surname = letters(call, size(call, args.get(1), 7, 1..=1024)?);
    let domain = args.get(2).map_or("example.com".into(), |domain| String::from_utf8_lossy(bytes(domain)));
    Ok(Datum::Bytes(format!("{name}.{surname}@{domain}").into_bytes()))
}

/// Digits whose last one checks the others, by Luhn's rule.
fn checked_digits(call: &CallContext<'_>, count: usize) -> String {
    let mut digits: Vec<u32> = (1..count).map(|_| between(call, 0, 9) as u32).collect();
    let sum: u32 = digits
        .iter()
        .rev()
        .enumerate()
        .map(|(position, digit)| match (position % 2, digit * 2) {
            (0, doubled) if doubled > 9 => doubled - 9,
            (0, doubled) => doubled,
            _ => *digit,
        })
        .sum();
    digits.push((10 - sum % 10) % 10);
    digits.iter().fold(String::new(), |mut text, digit| {
        let _ = write!(text, "{digit}");
        text
    })
}

fn pan(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let size = size(call, args.first(), 16, 12..=19)?;
    Ok(Datum::Bytes(checked_digits(call, size).into_bytes()))
}

/// Numbers that begin with 9 are given to nobody.
fn ssn(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let (area, group, serial) = (between(call, 900, 999), between(call, 70, 99), between(call, 0, 9999));
    Ok(Datum::Bytes(format!("{area}-{group:02}-{serial:04}").into_bytes()))
}

/// The area 555 has no subscribers.
fn us_phone(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let (exchange, line) = (between(call, 0, 999), between(call, 0, 9999));
    Ok(Datum::Bytes(format!("1-555-{exchange:03}-{line:04}").into_bytes()))
}

fn canada_sin(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let digits = checked_digits(call, 9);
    Ok(Datum::Bytes([&digits[..3], &digits[3..6], &digits[6..]].join("-").into_bytes()))
}

/// With a prefix that is not given out.
fn uk_nin(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    const PREFIXES: [&str; 7] = ["BG", "GB", "KN", "NK", "NT", "TN", "ZZ"];
    let prefix = PREFIXES[between(call, 0, PREFIXES.len() as i64 - 1) as usize];
    let suffix = char::from(b'A' + between(call, 0, 3) as u8);
    Ok(Datum::Bytes(format!("{prefix}{:06}{suffix}", between(call, 0, 999_999)).into_bytes()))
}

/// The two digits behind the country make the number, read from there on, 1 modulo 97.
fn iban(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let country = args.first().map_or("ZZ".into(), |country| String::from_utf8_lossy(bytes(country)));
    let size = size(call, args.get(1), 16, 15..=34)?;
    let is_country = country.len() == 2 && country.bytes().all(|letter| letter.is_ascii_uppercase());
    if !is_country {
        return Err(ExprError::WrongArguments { function: call.call.function.name.to_owned() });
    }
    let account: String = (4..size).map(|_| char::from(b'0' + between(call, 0, 9) as u8)).collect();
    let rest = format!("{account}{country}00").bytes().fold(0u32, |rest, byte| match byte {
        b'A'..=b'Z' => (rest * 100 + u32::from(byte - b'A') + 10) % 97,
        digit => (rest * 10 + u32::from(digit - b'0')) % 97,
    });
    Ok(Datum::Bytes(format!("{country}{:02}{account}", 98 - rest).into_bytes()))
}
