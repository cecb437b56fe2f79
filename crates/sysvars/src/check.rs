//! Which values a variable takes, and what `SELECT @@name` makes of them.

use tidewater_types::{Charset, Collation, Datum, ErrorCode, FieldType, SqlError, SqlMode, TimeZone};

use super::{Definition, Effect, Kind, recording};
use crate::memory_limit::{MemoryLimit, SERVER_LIMIT_MIN_BYTES, SESSION_MIN_SIZE_MIN_BYTES};

/// A value that `SET` may store. `truncated` is the text of warning 1292 where the value was brought into bounds.
#[derive(Debug)]
#[non_exhaustive]
pub struct Checked {
    /// The value in canonical form.
    pub value: String,
    /// The warning text, if the value was out of range.
    pub truncated: Option<String>,
}

/// The type and value `SELECT @@name` gives.
pub fn datum(definition: &Definition, value: &str) -> (Datum, FieldType) {
    let text = || (Datum::Bytes(value.as_bytes().to_vec()), FieldType::string());
    match definition.kind {
        Kind::Bool => (Datum::Int(i64::from(value.eq_ignore_ascii_case("ON"))), FieldType::int()),
        Kind::Int(..) | Kind::Auto(..) => (value.parse().map_or(Datum::Null, Datum::Int), FieldType::int()),
        Kind::Unsigned(_) => (value.parse().map_or(Datum::Null, Datum::UInt), FieldType::uint()),
        Kind::Float(..) | Kind::Seconds(..) => {
            (value.parse().map_or(Datum::Null, Datum::Double), FieldType::double())
        }
        Kind::CharsetOrNull if value.is_empty() => (Datum::Null, FieldType::string()),
        Kind::Computed => match value.parse() {
            Ok(number) => (Datum::UInt(number), FieldType::uint()),
            Err(_) => text(),
        },
        Kind::Text
        | Kind::Enum(_)
        | Kind::Charset
        | Kind::CharsetOrNull
        | Kind::Collation
        | Kind::SqlMode
        | Kind::TimeZone
        | Kind::Duration
        | Kind::TimeOfDay
        | Kind::Rules
        | Kind::VariableNames
        | Kind::Engines(_)
        | Kind::LogFile
        | Kind::LogOutput
        | Kind::MemoryLimit
        | Kind::MemorySize => text(),
    }
}

/// Checks a value for a variable; `text` is the value as text.
pub fn check(definition: &Definition, value: &Datum, text: &str) -> Result<Checked, SqlError> {
    if value.is_null() && !matches!(definition.kind, Kind::CharsetOrNull | Kind::VariableNames) {
        return Err(match definition.kind {
            Kind::Int(..)
            | Kind::Auto(..)
            | Kind::Unsigned(_)
            | Kind::Float(..)
            | Kind::Seconds(..)
            | Kind::Duration => wrong_type(definition),
            _ => wrong_value(definition, "NULL"),
        });
    }
    let checked = match definition.kind {
        Kind::Bool => match text.to_ascii_uppercase().as_str() {
            "ON" | "1" | "TRUE" => "ON".to_owned(),
            "OFF" | "0" | "FALSE" => "OFF".to_owned(),
            _ => return Err(wrong_value(definition, text)),
        },
        Kind::Auto(..) if integer(definition, value, text)? == -1 => "-1".to_owned(),
        Kind::Int(min, max) | Kind::Auto(min, max) => {
            return bounded_integer(definition, value, text, min.into(), max.into());
        }
        Kind::Unsigned(min) => return bounded_integer(definition, value, text, min.into(), u64::MAX.into()),
        Kind::Float(min, max) => {
            return bounded_number(definition, value, text, min, max, |number| number.to_string());
        }
        Kind::Seconds(min, max) => {
            return bounded_number(definition, value, text, min, max, |number| format!("{number:.6}"));
        }
        Kind::VariableNames if value.is_null() => String::new(),
        Kind::Text | Kind::VariableNames => text.to_owned(),
        Kind::Engines(known) => engines(known, text).ok_or_else(|| wrong_value(definition, text))?,
        Kind::LogFile if recording::is_log_file_name(text) => text.to_owned(),
        Kind::LogFile => {
            let mut error = wrong_value(definition, text);
            error.message +=
                ": expected a file name or absolute path that ends in .log and is not that of a data file";
            return Err(error);
        }
        Kind::LogOutput => {
            recording::log_output(text).ok_or_else(|| wrong_value(definition, text))?.to_owned()
        }
        Kind::Enum(words) => {
            // Every word has its number, as `OFF` and `ON` have theirs.
            let by_name = words.iter().find(|word| word.eq_ignore_ascii_case(text));
            let by_number = || text.parse::<usize>().ok().and_then(|index| words.get(index));
            (*by_name.or_else(by_number).ok_or_else(|| wrong_value(definition, text))?).to_owned()
        }
        Kind::CharsetOrNull if value.is_null() => String::new(),
        Kind::Charset | Kind::CharsetOrNull => Charset::from_name(text)
            .ok_or_else(|| SqlError::with(ErrorCode::UnknownCharacterSet, &[&text]))?
            .name()
            .to_owned(),
        Kind::Collation => Collation::from_name(text)
            .ok_or_else(|| SqlError::with(ErrorCode::UnknownCollation, &[&text]))?
            .name()
            .to_owned(),
        Kind::SqlMode => {
            let mode = match value {
                Datum::Int(bits) => SqlMode::from_bits(*bits as u64),
                Datum::UInt(bits) => SqlMode::from_bits(*bits),
                _ => text.parse().ok(),
            };
            mode.ok_or_else(|| wrong_value(definition, text))?.to_string()
        }
        Kind::TimeZone => match TimeZone::parse(text) {
            Ok(_) => text.to_owned(),
            Err(_) => return Err(SqlError::with(ErrorCode::UnknownTimeZone, &[&text])),
        },
        Kind::TimeOfDay => match minute_of_day(text) {
            Some(_) => text.to_owned(),
            None => return Err(wrong_value(definition, text)),
        },
        Kind::Rules => match tidewater_planner::RuleSet::parse(text) {
            Ok(_) => text.to_lowercase(),
            Err(name) => return Err(wrong_value(definition, name)),
        },
        Kind::Duration => duration_text(parse_duration(text).ok_or_else(|| wrong_type(definition))?),
        Kind::MemoryLimit => {
            let limit = MemoryLimit::parse(text).ok_or_else(|| {
                SqlError::new(ErrorCode::TruncatedWrongValue, truncated_text(definition, text))
            })?;
            let is_small = limit
                .bytes(tidewater_types::machine::memory_bytes())
                .is_some_and(|bytes| bytes < SERVER_LIMIT_MIN_BYTES);
            let value = if is_small { "512MB".to_owned() } else { limit.to_string() };
            return Ok(Checked { value, truncated: truncated(definition, text, is_small) });
        }
        Kind::MemorySize => {
            let Some(size @ MemoryLimit::Size(..)) = MemoryLimit::parse(text) else {
                return Err(wrong_type(definition));
            };
            let bytes = size.bytes(None).unwrap_or(0);
            let bounded = if bytes == 0 { 0 } else { bytes.max(SESSION_MIN_SIZE_MIN_BYTES) };
            return Ok(Checked {
                value: bounded.to_string(),
                truncated: truncated(definition, text, bounded != bytes),
            });
        }
        Kind::Computed => return Err(read_only(definition.name)),
    };
    if definition.effect == Effect::Refused && checked != definition.default {
        let message = format!("This version of Tidewater doesn't yet support '{}'", definition.name);
        return Err(SqlError::new(ErrorCode::NotSupportedYet, message));
    }
    Ok(Checked { value: checked, truncated: None })
}

fn engines(known: &[&str], text: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in text.split(',').map(str::trim).filter(|name| !name.is_empty()) {
        let name = if name.eq_ignore_ascii_case("columnar") { "tiflash" } else { name };
        let name = known.iter().find(|engine| engine.eq_ignore_ascii_case(name))?;
        if !names.contains(name) {
            names.push(*name);
        }
    }
    Some(names.join(","))
}

/// 1238.
pub fn read_only(name: &str) -> SqlError {
    SqlError::new(ErrorCode::IncorrectGlobalLocalVar, format!("Variable '{name}' is a read only variable"))
}

fn wrong_value(definition: &Definition, text: &str) -> SqlError {
    SqlError::new(
        ErrorCode::WrongValueForVar,
        format!("Variable '{}' can't be set to the value of '{text}'", definition.name),
    )
}

fn wrong_type(definition: &Definition) -> SqlError {
    SqlError::new(
        ErrorCode::WrongTypeForVar,
        format!("Incorrect argument type to variable '{}'", definition.name),
    )
}

/// MySQL refuses numbers in quotes. TiDB takes them, and tools send them for its variables.
fn takes_text(definition: &Definition) -> bool {
    definition.name.starts_with("tidb_") || definition.name.starts_with("tiflash_")
}

fn integer(definition: &Definition, value: &Datum, text: &str) -> Result<i128, SqlError> {
    match value {
        Datum::Int(value) => Ok(i128::from(*value)),
        Datum::UInt(value) => Ok(i128::from(*value)),
        // The empty text is TiDB's way to write the default.
        Datum::Bytes(_) if takes_text(definition) && text.is_empty() => {
            definition.default.parse().map_err(|_| wrong_type(definition))
        }
        Datum::Bytes(_) if takes_text(definition) => text.trim().parse().map_err(|_| wrong_type(definition)),
        _ => Err(wrong_type(definition)),
    }
}

fn bounded_integer(
    definition: &Definition,
    value: &Datum,
    text: &str,
    min: i128,
    max: i128,
) -> Result<Checked, SqlError> {
    let number = integer(definition, value, text)?;
    let bounded = number.clamp(min, max);
    Ok(Checked { value: bounded.to_string(), truncated: truncated(definition, text, bounded != number) })
}

fn bounded_number(
    definition: &Definition,
    value: &Datum,
    text: &str,
    min: f64,
    max: f64,
    print: fn(f64) -> String,
) -> Result<Checked, SqlError> {
    if matches!(value, Datum::Bytes(_)) && !takes_text(definition) {
        return Err(wrong_type(definition));
    }
    let number: f64 = text
        .trim()
        .parse()
        .ok()
        .filter(|number: &f64| !number.is_nan())
        .ok_or_else(|| wrong_type(definition))?;
    let bounded = number.clamp(min, max);
    Ok(Checked { value: print(bounded), truncated: truncated(definition, text, bounded != number) })
}

fn truncated(definition: &Definition, text: &str, is_truncated: bool) -> Option<String> {
    is_truncated.then(|| truncated_text(definition, text))
}

fn truncated_text(definition: &Definition, text: &str) -> String {
    format!("Truncated incorrect {} value: '{text}'", definition.name)
}

/// Seconds of a time span: `10m0s`, `1h`, `90s`.
pub fn duration_secs(text: &str) -> Option<u64> {
    parse_duration(text).map(|nanos| nanos / 1_000_000_000)
}

/// Nanoseconds of a time span in Go's spelling.
pub(crate) fn parse_duration(text: &str) -> Option<u64> {
    let mut total: u64 = 0;
    let mut rest = text;
    while !rest.is_empty() {
        let digits = rest.find(|c: char| !c.is_ascii_digit() && c != '.')?;
        let (whole, fraction) = rest[..digits].split_once('.').unwrap_or((&rest[..digits], "0"));
        let (whole, fraction): (u64, f64) = (whole.parse().ok()?, format!("0.{fraction}").parse().ok()?);
        rest = &rest[digits..];
        let unit_len = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let nanos: u64 = match &rest[..unit_len] {
            "h" => 3_600_000_000_000,
            "m" => 60_000_000_000,
            "s" => 1_000_000_000,
            "ms" => 1_000_000,
            "us" | "µs" => 1000,
            "ns" => 1,
            _ => return None,
        };
        rest = &rest[unit_len..];
        total = total
            .checked_add(whole.checked_mul(nanos)?)?
            .checked_add((fraction * nanos as f64).round() as u64)?;
    }
    (!text.is_empty()).then_some(total)
}

/// A time span as Go prints it: `10m0s`, `1.5s`, `20ms`.
fn duration_text(nanos: u64) -> String {
    let (unit, name) = match nanos {
        0 => return "0s".to_owned(),
        1..1000 => (1.0, "ns"),
        1000..1_000_000 => (1e3, "µs"),
        1_000_000..1_000_000_000 => (1e6, "ms"),
        _ => (1e9, "s"),
    };
    if nanos < 60_000_000_000 {
        return format!("{}{name}", nanos as f64 / unit);
    }
    let minutes = nanos / 60_000_000_000;
    let seconds = (nanos % 60_000_000_000) as f64 / 1e9;
    match minutes / 60 {
        0 => format!("{minutes}m{seconds}s"),
        hours => format!("{hours}h{}m{seconds}s", minutes % 60),
    }
}

/// The minute of the day in UTC of `02:30 +0100`, or of `02:30`, which is in UTC.
pub fn minute_of_day(text: &str) -> Option<i64> {
    let (time, offset) = text.trim().split_once(' ').unwrap_or((text.trim(), "+0000"));
    let (hours, minutes) = time.split_once(':')?;
    let (hours, minutes, offset): (u8, u8, i16) =
        (hours.parse().ok()?, minutes.parse().ok()?, offset.parse().ok()?);
    let minute = i64::from(hours) * 60 + i64::from(minutes) - i64::from(offset / 100 * 60 + offset % 100);
    (hours < 24 && minutes < 60 && (-1400..=1400).contains(&offset)).then_some(minute.rem_euclid(24 * 60))
}

#[cfg(test)]
mod tests {
    use super::super::find;
    use super::*;

    fn set(name: &str, value: Datum, text: &str) -> Result<Checked, SqlError> {
        check(find(name).expect("a known variable").definition(), &value, text)
    }

    #[test]
    fn a_printed_duration_is_read_back() {
        for nanos in (0..39).map(|power| 3_u64.pow(power)).chain([86_400_500_000_000]) {
            assert_eq!(parse_duration(&duration_text(nanos)), Some(nanos));
        }
        assert_eq!(parse_duration("1.5h"), parse_duration("90m"));
        assert_eq!(parse_duration("1.2.3s"), None);
    }

    #[test]
    fn bounds_and_types_are_mysqls() {
        let packet = set("MAX_ALLOWED_PACKET", Datum::Int(1), "1").expect("brought into bounds");
        assert_eq!(packet.value, "1024");
        assert!(packet.truncated.expect("a warning").contains("max_allowed_packet"));
        let text = Datum::Bytes(b"5".to_vec());
        assert_eq!(set("max_allowed_packet", text.clone(), "5").expect_err("a text").code, 1232);
        assert_eq!(set("tidb_retry_limit", text, "5").expect("TiDB takes a text").value, "5");
        assert_eq!(set("autocommit", Datum::Int(7), "7").expect_err("no switch").code, 1231);
        assert_eq!(set("tidb_hash_join_concurrency", Datum::Int(-1), "-1").expect("automatic").value, "-1");
        assert_eq!(
            set("tidb_hash_join_concurrency", Datum::Int(0), "0").expect("brought into bounds").value,
            "1"
        );
    }

    #[test]
    fn unenforced_security_settings_keep_their_defaults() {
        assert_eq!(set("offline_mode", Datum::Int(1), "1").expect_err("not enforced").code, 1235);
        assert_eq!(set("offline_mode", Datum::Int(0), "0").expect("the default").value, "OFF");
        let global = crate::GlobalVariables::new("");
        global.set(find("partial_revokes").expect("known"), "ON");
        assert!(!global.is_on("partial_revokes"));
    }

    #[test]
    fn engine_lists_are_normalized() {
        let engines = |text: &str| set("tidb_isolation_read_engines", Datum::Bytes(text.into()), text);
        assert_eq!(engines("Columnar, TiDB,tiflash").expect("known engines").value, "tiflash,tidb");
        assert_eq!(engines("tikv,innodb").expect_err("an unknown engine").code, 1231);
    }

    #[test]
    fn time_spans_are_printed_as_go_does() {
        for (text, printed) in [
            ("10m", "10m0s"),
            ("72h", "72h0m0s"),
            ("90s", "1m30s"),
            ("1500ms", "1.5s"),
            ("0s", "0s"),
            ("20ms", "20ms"),
        ] {
            assert_eq!(parse_duration(text).map(duration_text).as_deref(), Some(printed));
        }
        for text in ["", "10", "m", "1d", "99999999999999999999h"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(duration_secs("1h30m"), Some(5400));
    }
}
