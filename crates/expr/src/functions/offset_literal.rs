//! Comparisons of a TIMESTAMP with a string that has a UTC offset, such as `'2024-10-27 02:20:00+01:00'`.
//!
//! Comparisons use local times, which give the right result unless the string's local time occurs twice. Only then is
//! the comparison rewritten to one of instants. A wider condition on the local time remains, for indexes.

use tidewater_types::internal::{Passes, local_part, passes, timestamp_at};
use tidewater_types::{Datum, Decimal, Duration, FieldType, SqlMode, Time, TypeCode};

use crate::context::EvalContext;
use crate::error::ExprError;
use crate::expr::Expr;
use crate::infer::build_function;

/// An instant whose local time occurs twice.
pub(super) struct RepeatedInstant {
    utc_micros: i64,
    /// The instant as a TIMESTAMP value, and the digits of its fraction.
    time: Time,
    fsp: u8,
    /// By how much the clocks are set back.
    shift_micros: i64,
}

/// Whether the text ends like a time with an offset.
pub fn ends_with_offset(text: &[u8]) -> bool {
    matches!(text.trim_ascii_end(), [.., b'+' | b'-', _, _, b':', _, _])
}

/// The instant that `literal` names, if `other` is a TIMESTAMP and comparing local times would be ambiguous.
pub(super) fn repeated_instant(literal: &Expr, other: &Expr, ctx: &EvalContext) -> Option<RepeatedInstant> {
    let Expr::Literal { value: Datum::Bytes(text), .. } = literal else { return None };
    if other.field_type_ref().code != TypeCode::Timestamp || !ends_with_offset(text) {
        return None;
    }
    let parsed = Time::parse(std::str::from_utf8(text).ok()?, 6, SqlMode::empty()).ok()?;
    let utc_micros = parsed.time.micros_since_epoch()? - i64::from(parsed.offset_seconds?) * 1_000_000;
    let zone = ctx.time_zone();
    let time = timestamp_at(zone, utc_micros);
    let Passes { first, second, .. } = passes(zone, time)?;
    let shift_micros = zone.utc_micros(second).ok()? - zone.utc_micros(first).ok()?;
    let own = other.field_type_ref().fsp();
    let fsp = if time.truncate(own) == time { own } else { 6 };
    Some(RepeatedInstant { utc_micros, time, fsp, shift_micros })
}

/// Rewrites `=`, `<>`, `<`, `<=`, `>`, `>=` or `<=>` if one operand has a [`repeated_instant`].
pub(super) fn rewrite(name: &str, args: &[Expr], ctx: &EvalContext) -> Result<Option<Expr>, ExprError> {
    let [left, right] = args else { return Ok(None) };
    let (operand, instant, is_flipped) = if let Some(instant) = repeated_instant(right, left, ctx) {
        (left, instant, false)
    } else if let Some(instant) = repeated_instant(left, right, ctx) {
        (right, instant, true)
    } else {
        return Ok(None);
    };
    let compare = |own: Expr, value: Datum, field_type: FieldType| {
        let value = Expr::literal(value, field_type.not_null());
        build_function(name, if is_flipped { vec![value, own] } else { vec![own, value] }, ctx)
    };
    let seconds = Datum::Decimal(Decimal::from_i128(instant.utc_micros.into(), 6));
    let unix_time = build_function("unix_timestamp", vec![operand.clone()], ctx)?;
    let exact = compare(unix_time, seconds, FieldType::decimal(18, 6))?;
    let wider = match name {
        "ne" => return Ok(Some(exact)),
        "eq" | "nulleq" => {
            compare(operand.clone(), Datum::Time(instant.time), FieldType::timestamp(instant.fsp))?
        }
        _ => {
            let is_upper_bound = matches!(name, "lt" | "le") != is_flipped;
            let margin = if is_upper_bound { instant.shift_micros } else { -instant.shift_micros };
            let bound = local_part(instant.time).add_duration(Duration::from_micros_clamped(margin));
            let Some(bound) = bound else { return Ok(Some(exact)) };
            compare(operand.clone(), Datum::Time(bound), FieldType::datetime(instant.fsp))?
        }
    };
    build_function("and", vec![wider, exact], ctx).map(Some)
}
