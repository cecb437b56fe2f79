//! Sums and differences of dates and times, and conversions to and from seconds.

use tidewater_types::internal::{parse_with_time_of_day, seconds_to_micros};
use tidewater_types::{
    Datum, Decimal, Duration, ErrorCode, ErrorDefinition, EvalType, FieldType, Interval, IntervalUnit, Time,
    TimeZone, TypeCode,
};

use super::time::{calendar_arg, int_arg, is_stored_date, report_non_calendar, time_arg, unit_at};
use crate::cast::{lenient, text_of, to_duration, to_f64, to_time};
use crate::error::ExprError;
use crate::expr::Expr;
use crate::hex::hex_as_number;
use crate::infer::{conversion, date_fraction_digits, fraction_digits, numeric_context};
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Inference, Kernel};

const NOT_A_TIMESTAMP: ErrorDefinition =
    ErrorDefinition::new(3998, b"HY000", "Cannot cast value to TIMESTAMP WITH TIME ZONE.");

/// The instants that MySQL converts: from the first second of 1970 to January 3001.
const UNIX_MICROS: std::ops::Range<i64> = 1_000_000..32_536_771_200_000_000;

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // date, count [, unit]; days without a unit
    FunctionDef::new("date_add", 2, 3, infer_date_add, Kernel::Strict(|c, a| date_add(c, a, false)))
        .with(FunctionTraits::PARSES_TIMES),
    FunctionDef::new("date_sub", 2, 3, infer_date_add, Kernel::Strict(|c, a| date_add(c, a, true)))
        .with(FunctionTraits::PARSES_TIMES),
    // unit, count, date: always rewritten to DATE_ADD
    FunctionDef::new("timestampadd", 3, 3, infer_date_add, Kernel::Strict(|c, a| date_add(c, a, false)))
        .with(FunctionTraits::PARSES_TIMES),
    FunctionDef::new("timestampdiff", 3, 3, infer_timestampdiff, Kernel::Strict(timestampdiff)),
    FunctionDef::new("datediff", 2, 2, infer_datediff, Kernel::Strict(datediff)),
    FunctionDef::new("timediff", 2, 2, infer_timediff, Kernel::Strict(timediff))
        .with(FunctionTraits::PARSES_TIMES),
    FunctionDef::new("addtime", 2, 2, infer_addtime, Kernel::Strict(|c, a| addtime(c, a, 1)))
        .with(FunctionTraits::PARSES_TIMES),
    FunctionDef::new("subtime", 2, 2, infer_addtime, Kernel::Strict(|c, a| addtime(c, a, -1)))
        .with(FunctionTraits::PARSES_TIMES),
    FunctionDef::new("maketime", 3, 3, infer_maketime, Kernel::Strict(maketime)),
    FunctionDef::new("sec_to_time", 1, 1, infer_sec_to_time, Kernel::Strict(sec_to_time)),
    FunctionDef::new("unix_timestamp", 0, 1, infer_unix_timestamp, Kernel::Strict(unix_timestamp))
        .with(FunctionTraits::SESSION),
    FunctionDef::new("from_unixtime", 1, 1, infer_from_unixtime, Kernel::Strict(from_unixtime))
        .with(FunctionTraits::TIME_ZONE),
    FunctionDef::new("convert_tz", 3, 3, infer_convert_tz, Kernel::Strict(convert_tz)),
    // The operand of `CAST(value AT TIME ZONE '+00:00' AS DATETIME)`.
    FunctionDef::new("timestamp_at_utc", 1, 1, infer_at_utc, Kernel::Strict(at_utc))
        .with(FunctionTraits::SESSION),
    FunctionDef::new("now", 0, 1, infer_now, Kernel::Row(now)).with(FunctionTraits::SESSION),
    FunctionDef::new("utc_timestamp", 0, 1, infer_now, Kernel::Row(utc_timestamp))
        .with(FunctionTraits::SESSION),
    FunctionDef::new("sysdate", 0, 1, infer_now, Kernel::Row(sysdate)).with(FunctionTraits::VOLATILE),
    FunctionDef::new("curdate", 0, 0, infer_curdate, Kernel::Row(curdate)).with(FunctionTraits::SESSION),
    FunctionDef::new("utc_date", 0, 0, infer_curdate, Kernel::Row(utc_date)).with(FunctionTraits::SESSION),
    FunctionDef::new("curtime", 0, 1, infer_curtime, Kernel::Row(curtime)).with(FunctionTraits::SESSION),
    FunctionDef::new("utc_time", 0, 1, infer_curtime, Kernel::Row(utc_time)).with(FunctionTraits::SESSION),
];

/// DATE + a date unit is a DATE, DATE + hours a DATETIME; text stays text.
fn infer_date_add(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let unit = match i.args.len() {
        2 => IntervalUnit::Day,
        _ => unit_at(&i.args, 2).ok_or_else(|| ExprError::WrongArguments { function: i.name.to_owned() })?,
    };
    // A simple unit takes a number, also of a value that has another text.
    if is_rounded(unit) || unit == IntervalUnit::Second {
        i.args[1] = hex_as_number(std::mem::replace(&mut i.args[1], Expr::null()));
        match i.arg(1).code {
            TypeCode::Bit => i.cast_as(1, FieldType::uint()),
            _ if !i.arg(1).is_string() => i.cast(1, numeric_context(i.arg(1))),
            _ => {}
        }
    }
    let base = i.arg(0).clone();
    let fsp = match unit {
        IntervalUnit::Second => base.fsp().max(second_digits(&i.args[1])),
        _ if unit.has_microseconds() => 6,
        _ => base.fsp(),
    };
    let result = match base.code {
        TypeCode::Date if unit.is_date_unit() => FieldType::date(),
        TypeCode::Date | TypeCode::DateTime | TypeCode::Timestamp => FieldType::datetime(fsp),
        TypeCode::Duration if !unit.is_date_unit() => FieldType::duration(fsp),
        TypeCode::Duration => FieldType::datetime(fsp),
        _ => {
            i.collation = i.ctx.collation();
            i.text(29)
        }
    };
    if base.code == TypeCode::Duration && result.is_time() {
        i.cast(0, EvalType::DateTime);
    }
    Ok(result)
}

/// Digits of the fraction in a number of seconds.
fn second_digits(seconds: &Expr) -> u8 {
    match seconds.field_type_ref() {
        own if own.code == TypeCode::Geometry => 0,
        own if own.is_string() => 6,
        _ => fraction_digits(seconds),
    }
}

/// The interval of the call's second argument; numbers count, text is read by the unit.
fn interval(
    call: &CallContext<'_>,
    count: &Datum,
    position: usize,
    unit: IntervalUnit,
) -> Result<Option<Interval>, ExprError> {
    let field_type = call.arg_type(position);
    Ok(match count {
        Datum::Int(v) => Interval::from_int(*v, unit),
        Datum::UInt(v) if field_type.is_integer() => {
            i64::try_from(*v).ok().and_then(|v| Interval::from_int(v, unit))
        }
        // Only seconds have a fraction: the other simple units round.
        Datum::Decimal(v) if is_rounded(unit) => v.to_i64().and_then(|v| Interval::from_int(v, unit)),
        Datum::Double(v) if is_rounded(unit) => {
            if v.abs() < 9e18 {
                Interval::from_int(v.round_ties_even() as i64, unit)
            } else {
                None
            }
        }
        other => {
            let text = text_of(other, &field_type);
            let text = String::from_utf8_lossy(&text).into_owned();
            if is_rounded(unit) && unit != IntervalUnit::Second {
                let read = tidewater_types::number::integer_prefix(text.as_bytes());
                if read.truncated {
                    call.eval.truncated("INTEGER", text.as_bytes())?;
                }
                Interval::from_int(read.value, unit)
            } else {
                let is_malformed = || tidewater_types::number::parse_decimal(text.as_bytes()).truncated;
                if unit == IntervalUnit::Second && matches!(other, Datum::Bytes(_)) && is_malformed() {
                    call.eval.truncated("DECIMAL", text.as_bytes())?;
                }
                Interval::parse(&text, unit)
            }
        }
    })
}

fn is_rounded(unit: IntervalUnit) -> bool {
    use IntervalUnit as U;
    matches!(unit, U::Microsecond | U::Minute | U::Hour | U::Day | U::Week | U::Month | U::Quarter | U::Year)
}

fn overflow(call: &CallContext<'_>) -> Result<Datum, ExprError> {
    let error = ExprError::refused(ErrorCode::DatetimeFunctionOverflow, &[&"datetime"]);
    call.eval.report(call.eval.truncate_severity(), error)?;
    Ok(Datum::Null)
}

fn date_add(call: &CallContext<'_>, args: &[Datum], backwards: bool) -> Result<Datum, ExprError> {
    let unit = unit_at(&call.call.args, 2).unwrap_or(IntervalUnit::Day);
    let Some(mut by) = interval(call, &args[1], 1, unit)? else { return overflow(call) };
    if backwards {
        match by.negate() {
            Some(negated) => by = negated,
            None => return overflow(call),
        }
    }
    let from = call.arg_type(0);
    if let (Datum::Duration(duration), TypeCode::Duration) = (&args[0], call.field_type().code) {
        let total = duration
            .micros()
            .checked_add(by.micros)
            .and_then(|v| v.checked_add(by.days.checked_mul(86_400_000_000)?));
        return match total.and_then(Duration::from_micros) {
            Some(sum) => Ok(Datum::Duration(sum)),
            None => overflow(call),
        };
    }
    let base = match &args[0] {
        Datum::Time(time) => Some(*time),
        other => to_time(other, &from, &FieldType::datetime(6), call.eval)?,
    };
    let Some(base) = base else { return Ok(Datum::Null) };
    if !base.is_calendar_date() {
        report_non_calendar(call, 0, base)?;
        return Ok(Datum::Null);
    }
    let Some(sum) = base.add_interval(&by) else { return overflow(call) };
    if call.field_type().eval_type() == EvalType::DateTime {
        return Ok(Datum::Time(sum));
    }
    // Text in, text out: a bare date stays one if the interval leaves the time of day alone.
    let bare_date = match &args[0] {
        Datum::Decimal(_) | Datum::Double(_) | Datum::Float(_) => to_f64(&args[0], &from, call.eval)? < 1e8,
        other => {
            let text = unquoted_text(other, &from);
            Time::parse(&text, 6, lenient(call.eval)).map_or(text.len() <= 10, |parsed| !parsed.has_time)
        }
    };
    Ok(Datum::Bytes(if bare_date && unit.is_date_unit() && sum.time_of_day().micros() == 0 {
        sum.format_date().into_bytes()
    } else {
        sum.format(if sum.micro() == 0 { 0 } else { 6 }).into_bytes()
    }))
}

fn infer_timestampdiff(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    unit_at(&i.args, 0).ok_or_else(|| ExprError::WrongArguments { function: i.name.to_owned() })?;
    i.cast(1, EvalType::DateTime);
    i.cast(2, EvalType::DateTime);
    Ok(FieldType::int())
}

/// Whole units from the first to the second.
fn timestampdiff(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    use IntervalUnit as U;
    let unit = unit_at(&call.call.args, 0).unwrap_or(U::Day);
    let (Some(a), Some(b)) = (calendar_arg(call, args, 1)?, calendar_arg(call, args, 2)?) else {
        return Ok(Datum::Null);
    };
    let micros = |t: Time| t.day_number() * 86_400_000_000 + super::time::micros_of_day(t.packed());
    let months = |per: i64| {
        let (low, high, sign) = if a <= b { (a, b, 1) } else { (b, a, -1) };
        let count = |t: Time| i64::from(t.year()) * 12 + i64::from(t.month());
        let rest = |t: Time| (t.day(), super::time::micros_of_day(t.packed()));
        let whole = count(high) - count(low) - i64::from(rest(high) < rest(low));
        sign * (whole / per)
    };
    let difference = micros(b) - micros(a);
    Ok(Datum::Int(match unit {
        U::Microsecond => difference,
        U::Second => difference / 1_000_000,
        U::Minute => difference / 60_000_000,
        U::Hour => difference / 3_600_000_000,
        U::Day => difference / 86_400_000_000,
        U::Week => difference / (7 * 86_400_000_000),
        U::Month => months(1),
        U::Quarter => months(3),
        U::Year => months(12),
        _ => return Err(ExprError::WrongArguments { function: "timestampdiff".to_owned() }),
    }))
}

fn infer_datediff(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::DateTime);
    Ok(FieldType::int())
}

fn datediff(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (Some(a), Some(b)) = (calendar_arg(call, args, 0)?, calendar_arg(call, args, 1)?) else {
        return Ok(Datum::Null);
    };
    Ok(Datum::Int(a.day_number() - b.day_number()))
}

fn infer_timediff(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let fsp = i.args.iter().map(fraction_digits).max().unwrap_or(0);
    Ok(FieldType::duration(fsp))
}

/// A date with time, or a TIME: text is whichever it looks like.
pub(super) enum Moment {
    Time(Time),
    Duration(Duration),
}

fn unquoted_text(datum: &Datum, field_type: &FieldType) -> String {
    match datum {
        Datum::Json(json) => json.as_ref().unquote(),
        other => String::from_utf8_lossy(&text_of(other, field_type)).into_owned(),
    }
}

pub(super) fn moment(
    call: &CallContext<'_>,
    datum: &Datum,
    position: usize,
) -> Result<Option<Moment>, ExprError> {
    let from = call.arg_type(position);
    Ok(match datum {
        Datum::Time(time) => Some(Moment::Time(*time)),
        Datum::Duration(duration) => Some(Moment::Duration(*duration)),
        other => {
            let (text, mode) = (unquoted_text(other, &from), lenient(call.eval));
            // MySQL reads only the year of such a date, as minutes and seconds.
            let is_date = || text.matches('-').count() >= 2 && Time::parse(&text, 6, mode).is_ok();
            if parse_with_time_of_day(&text, mode).is_some() || is_date() {
                to_time(other, &from, &FieldType::datetime(6), call.eval)?.map(Moment::Time)
            } else {
                to_duration(other, &from, &FieldType::duration(6), call.eval)?.map(Moment::Duration)
            }
        }
    })
}

/// An operand of TIMEDIFF in microseconds, and whether it is a DATE, a DATETIME or a TIME. Text is read as a date if
/// the other operand has a date type, and otherwise as a time, which may have a valid date before it.
fn timediff_operand(
    call: &CallContext<'_>,
    args: &[Datum],
    position: usize,
) -> Result<Option<(TypeCode, i64)>, ExprError> {
    let (datum, from) = (&args[position], call.arg_type(position));
    let dated = |has_time: bool, time: Time| {
        let micros = time.day_number() * 86_400_000_000 + super::time::micros_of_day(time.packed());
        (if has_time { TypeCode::DateTime } else { TypeCode::Date }, micros)
    };
    let text = match datum {
        Datum::Time(time) => return Ok(Some(dated(from.code != TypeCode::Date, *time))),
        Datum::Duration(duration) => return Ok(Some((TypeCode::Duration, duration.micros()))),
        other => unquoted_text(other, &from),
    };
    let is_beside_date = args.iter().any(|arg| matches!(arg, Datum::Time(_)));
    let mode = lenient(call.eval);
    let parsed =
        if is_beside_date { Some(Time::parse(&text, 6, mode)) } else { parse_with_time_of_day(&text, mode) };
    if !is_beside_date && !matches!(parsed, Some(Ok(_))) {
        let duration = to_duration(datum, &from, &FieldType::duration(6), call.eval)?;
        return Ok(duration.map(|duration| (TypeCode::Duration, duration.micros())));
    }
    let has_time = match from.eval_type() {
        EvalType::String | EvalType::Json => matches!(parsed, Some(Ok(parsed)) if parsed.has_time),
        // A number is a DATE if it has up to eight digits, but 0 is a DATETIME.
        _ => !(1.0..1e8).contains(&to_f64(datum, &from, call.eval)?),
    };
    match to_time(datum, &from, &FieldType::datetime(6), call.eval)? {
        Some(time) if !is_beside_date && !time.has_zero_part() && !time.is_calendar_date() => {
            call.eval.truncated("time", time.format(0).as_bytes()).map(|()| None)
        }
        time => Ok(time.map(|time| dated(has_time, time))),
    }
}

fn timediff(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let micros = match (timediff_operand(call, args, 0)?, timediff_operand(call, args, 1)?) {
        (Some((kind, a)), Some((other_kind, b))) if kind == other_kind => a - b,
        _ => return Ok(Datum::Null),
    };
    let clamped = Duration::from_micros_clamped(micros);
    if clamped.micros() != micros {
        call.eval.truncated("time", clamped.format(0).as_bytes())?;
    }
    Ok(Datum::Duration(clamped))
}

fn infer_addtime(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    let second_fsp = fraction_digits(&i.args[1]);
    let first = i.arg(0).clone();
    let fsp = first.fsp().max(second_fsp);
    Ok(match first.code {
        TypeCode::Date | TypeCode::DateTime | TypeCode::Timestamp => FieldType::datetime(fsp),
        TypeCode::Duration => FieldType::duration(fsp),
        _ => {
            i.collation = i.ctx.collation();
            i.text(29)
        }
    })
}

fn addtime(call: &CallContext<'_>, args: &[Datum], sign: i64) -> Result<Datum, ExprError> {
    let Some(Moment::Duration(by)) = moment(call, &args[1], 1)? else { return Ok(Datum::Null) };
    let by = by.micros() * sign;
    let text = call.field_type().is_string();
    Ok(match moment(call, &args[0], 0)? {
        None => Datum::Null,
        Some(Moment::Time(time)) if time.date().is_zero() && is_stored_date(&call.call.args[0]) => {
            Datum::Null
        }
        Some(Moment::Time(time)) => {
            let Some(sum) =
                normalized(time).and_then(|time| time.add_duration(Duration::from_micros_clamped(by)))
            else {
                return overflow(call);
            };
            if text {
                Datum::Bytes(sum.format(if sum.micro() == 0 { 0 } else { 6 }).into_bytes())
            } else {
                Datum::Time(sum)
            }
        }
        Some(Moment::Duration(duration)) => {
            let sum = duration.micros() + by;
            let clamped = Duration::from_micros_clamped(sum);
            if clamped.micros() != sum {
                call.eval.truncated("time", clamped.format(0).as_bytes())?;
            }
            if text {
                Datum::Bytes(clamped.format(if clamped.micro() == 0 { 0 } else { 6 }).into_bytes())
            } else {
                Datum::Duration(clamped)
            }
        }
    })
}

/// ADDTIME() reads month 0 as the December before, and day 0 as the last day of the month before.
fn normalized(time: Time) -> Option<Time> {
    if time.month() > 0 && time.day() > 0 {
        return Some(time);
    }
    let (year, month) =
        if time.month() == 0 { (time.year().checked_sub(1)?, 12) } else { (time.year(), time.month()) };
    let days = Time::from_date(year, month, 1)?.day_number() + i64::from(time.day()) - 1;
    Time::from_day_number(days)?.with_time_of_day(time.time_of_day())
}

fn infer_maketime(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.hex_as_numbers();
    let fsp = second_digits(&i.args[2]);
    i.cast_each(&[EvalType::Int, EvalType::Int, EvalType::Decimal]);
    Ok(FieldType::duration(fsp))
}

fn maketime(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let (hour, minute) = (int_arg(&args[0]), int_arg(&args[1]));
    let Datum::Decimal(second) = &args[2] else { return Ok(Datum::Null) };
    if !(0..60).contains(&minute) || second.is_negative() || *second >= Decimal::from_i64(60) {
        return Ok(Datum::Null);
    }
    let Some(micros) = seconds_to_micros(*second, call.eval.sql_mode()) else { return Ok(Datum::Null) };
    let magnitude = hour.unsigned_abs().min(900) as i64 * 3_600_000_000 + minute * 60_000_000 + micros;
    let value = if hour < 0 { -magnitude } else { magnitude };
    let clamped = Duration::from_micros_clamped(value);
    if clamped.micros() != value {
        call.eval.truncated("time", format!("{hour}:{minute:02}:{second}").as_bytes())?;
    }
    Ok(Datum::Duration(clamped.round(call.field_type().fsp())))
}

fn infer_sec_to_time(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.hex_as_numbers();
    let fsp = second_digits(&i.args[0]);
    i.cast(0, EvalType::Decimal);
    Ok(FieldType::duration(fsp))
}

fn sec_to_time(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Datum::Decimal(seconds) = &args[0] else { return Ok(Datum::Null) };
    let micros = seconds_to_micros(*seconds, call.eval.sql_mode());
    let micros = micros.unwrap_or(if seconds.is_negative() { i64::MIN } else { i64::MAX });
    let clamped = Duration::from_micros_clamped(micros);
    if clamped.micros() != micros {
        call.eval.truncated("time", seconds.to_string().as_bytes())?;
    }
    Ok(Datum::Duration(clamped.round(call.field_type().fsp())))
}

fn infer_unix_timestamp(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    if i.args.is_empty() {
        return Ok(FieldType::int().not_null());
    }
    if !i.arg(0).is_time() && i.arg(0).code != TypeCode::Null {
        // This conversion turns an invalid date into the zero date, whose result is 0.
        let to = FieldType::datetime(date_fraction_digits(&i.args[0]));
        i.args[0] = conversion("cast_compared", std::mem::replace(&mut i.args[0], Expr::null()), to);
    }
    let fsp = i.arg(0).fsp();
    Ok(if fsp == 0 { FieldType::int() } else { FieldType::decimal(12 + fsp, fsp) })
}

fn unix_timestamp(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let micros = match args.first() {
        None => call.eval.now_micros(),
        Some(datum) => {
            let Some(local) = time_arg(datum) else { return Ok(Datum::Null) };
            match call.eval.time_zone().utc_micros(local) {
                Ok(micros) => micros,
                Err(tidewater_types::LocalTimeError::Gap { jump_micros }) => {
                    jump_micros + i64::from(local.micro())
                }
                Err(_) => 0,
            }
        }
    };
    // Outside of what TIMESTAMP can say, MySQL gives 0.
    let micros = if UNIX_MICROS.contains(&micros) { micros } else { 0 };
    if call.field_type().eval_type() == EvalType::Int {
        return Ok(Datum::Int(micros / 1_000_000));
    }
    let value = Decimal::from_i128(i128::from(micros), 6);
    Ok(Datum::Decimal(value.truncate(call.field_type().decimals)))
}

fn infer_from_unixtime(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.hex_as_numbers();
    let fsp = second_digits(&i.args[0]);
    i.cast(0, EvalType::Decimal);
    Ok(FieldType::datetime(fsp))
}

/// FROM_UNIXTIME(n); the form with a format is DATE_FORMAT of this.
fn from_unixtime(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Datum::Decimal(seconds) = &args[0] else { return Ok(Datum::Null) };
    if seconds.is_negative() {
        return Ok(Datum::Null);
    }
    let micros = seconds_to_micros(*seconds, call.eval.sql_mode());
    let Some(micros) = micros.filter(|m| *m < UNIX_MICROS.end) else { return Ok(Datum::Null) };
    let local = call.eval.time_zone().local_time(micros);
    Ok(local.round(call.field_type().fsp()).map_or(Datum::Null, Datum::Time))
}

fn infer_convert_tz(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_each(&[EvalType::DateTime, EvalType::String, EvalType::String]);
    Ok(FieldType::datetime(i.arg(0).fsp()))
}

fn convert_tz(_: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let zone = |datum: &Datum| match datum {
        Datum::Bytes(name) => TimeZone::parse(&String::from_utf8_lossy(name)).ok(),
        _ => None,
    };
    let (Some(time), Some(from), Some(to)) = (time_arg(&args[0]), zone(&args[1]), zone(&args[2])) else {
        return Ok(Datum::Null);
    };
    let micros = match from.utc_micros(time) {
        Ok(micros) => micros,
        Err(tidewater_types::LocalTimeError::Gap { jump_micros }) => jump_micros + i64::from(time.micro()),
        Err(_) => return Ok(Datum::Null),
    };
    // Times that TIMESTAMP cannot say stay as they are.
    if !UNIX_MICROS.contains(&micros) {
        return Ok(Datum::Time(time));
    }
    Ok(Datum::Time(to.local_time(micros)))
}

fn infer_at_utc(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    // A TIMESTAMP literal has the type DATETIME.
    let is_literal = matches!(i.args[0], Expr::Literal { .. }) && i.arg(0).code == TypeCode::DateTime;
    if !is_literal && !matches!(i.arg(0).code, TypeCode::Timestamp | TypeCode::Null) {
        return Err(ExprError::defined(NOT_A_TIMESTAMP, &[]));
    }
    Ok(FieldType::datetime(0))
}

/// As in MySQL, the fraction is dropped, and the zero value is the start of the epoch.
fn at_utc(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let Some(local) = time_arg(&args[0]) else { return Ok(Datum::Null) };
    let micros = match call.eval.time_zone().utc_micros(local) {
        Ok(micros) | Err(tidewater_types::LocalTimeError::Gap { jump_micros: micros }) => micros,
        Err(_) => 0,
    };
    Ok(Datum::Time(TimeZone::utc().local_time(micros).truncate(0)))
}

/// The digits asked for by NOW(n).
fn fsp_argument(i: &mut Inference<'_>) -> Result<u8, ExprError> {
    match i.literal(0) {
        None if i.args.is_empty() => Ok(0),
        Some(Datum::Int(fsp)) => match u8::try_from(*fsp) {
            Ok(digits @ 0..=6) => Ok(digits),
            _ => Err(ExprError::PrecisionTooBig { precision: *fsp, function: i.name }),
        },
        _ => Err(ExprError::WrongArguments { function: i.name.to_owned() }),
    }
}

fn infer_now(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(FieldType::datetime(fsp_argument(i)?).not_null())
}

fn infer_curdate(_: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(FieldType::date().not_null())
}

fn infer_curtime(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    Ok(FieldType::duration(fsp_argument(i)?).not_null())
}

fn local_now(call: &CallContext<'_>) -> Time {
    call.eval.time_zone().local_time(call.eval.now_micros())
}

fn utc_now(call: &CallContext<'_>) -> Time {
    TimeZone::utc().local_time(call.eval.now_micros())
}

fn now(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Time(local_now(call).truncate(call.field_type().fsp())))
}

fn utc_timestamp(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Time(utc_now(call).truncate(call.field_type().fsp())))
}

fn sysdate(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    let now = call.eval.time_zone().local_time(call.eval.clock().now_micros());
    Ok(Datum::Time(now.truncate(call.field_type().fsp())))
}

fn curdate(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Time(local_now(call).date()))
}

fn utc_date(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Time(utc_now(call).date()))
}

fn curtime(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Duration(local_now(call).truncate(call.field_type().fsp()).time_of_day()))
}

fn utc_time(call: &CallContext<'_>, _: &[Datum]) -> Result<Datum, ExprError> {
    Ok(Datum::Duration(utc_now(call).truncate(call.field_type().fsp()).time_of_day()))
}
