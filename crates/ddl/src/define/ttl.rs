//! TTL, TTL_ENABLE and TTL_JOB_INTERVAL.

use tidewater_catalog::{CiName, TableInfo, TtlInfo};
use tidewater_parser::ast::{Expr, Literal, TableOption};
use tidewater_types::ErrorCode;

use super::{parse_expression, refuse};
use crate::error::DdlError;

/// When the rows of a table expire once these options are set.
pub(crate) fn build_ttl(table: &TableInfo, options: &[TableOption]) -> Result<Option<TtlInfo>, DdlError> {
    let last = |wanted: &str| {
        options.iter().rev().find_map(|option| match option {
            TableOption::Other { name, value } if name.eq_ignore_ascii_case(wanted) => Some(value.as_str()),
            _ => None,
        })
    };
    let wrong = |option: &str, value: &str| refuse(ErrorCode::WrongPartitionValue, &[&option, &value]);
    let mut ttl = table.ttl.clone();
    if let Some(text) = last("TTL") {
        let (column, lifetime) = lifetime(text).ok_or_else(|| wrong("TTL", text))?;
        ttl = Some(match ttl {
            Some(old) => TtlInfo { column, lifetime, ..old },
            None => TtlInfo {
                column,
                lifetime,
                enabled: true,
                job_interval: "24h".to_owned(),
                job_interval_secs: 86_400,
            },
        });
    }
    for option in ["TTL_ENABLE", "TTL_JOB_INTERVAL"] {
        let Some(value) = last(option) else { continue };
        let ttl = ttl.as_mut().ok_or_else(|| refuse(ErrorCode::SetTtlOptionForNonTtlTable, &[&option]))?;
        match (option, value.to_ascii_uppercase().as_str(), seconds(value)) {
            ("TTL_ENABLE", word @ ("ON" | "OFF"), _) => ttl.enabled = word == "ON",
            ("TTL_JOB_INTERVAL", _, Some(seconds)) => {
                (ttl.job_interval, ttl.job_interval_secs) = (value.to_owned(), seconds)
            }
            _ => return Err(wrong(option, value)),
        }
    }
    Ok(ttl)
}

/// Refuses a table whose rows have no date to expire by.
pub(crate) fn check_ttl(table: &TableInfo) -> Result<(), DdlError> {
    let Some(TtlInfo { column, .. }) = &table.ttl else { return Ok(()) };
    match table.public_column(column.lower()) {
        None => Err(refuse(ErrorCode::BadFieldError, &[column, &"TTL config"])),
        Some(found) if found.field_type.is_time() => Ok(()),
        Some(_) => Err(refuse(ErrorCode::UnsupportedColumnInTtlConfig, &[column])),
    }
}

/// `column + INTERVAL literal unit`. Jobs run with all rights, so nothing else may be in it.
fn lifetime(text: &str) -> Option<(CiName, String)> {
    let Expr::Function(call) = &parse_expression(text)? else { return None };
    let ("date_add", [Expr::Column(column), Expr::Interval { value, unit }]) =
        (call.name.as_str(), &call.args[..])
    else {
        return None;
    };
    let is_plain = match &**value {
        Expr::Literal(Literal::Int(number)) => *number >= 0,
        Expr::Literal(Literal::String(text)) => {
            text.value.first().is_some_and(u8::is_ascii_digit)
                && text.value.iter().all(|byte| byte.is_ascii_digit() || b" :.-".contains(byte))
        }
        _ => false,
    };
    is_plain.then(|| (CiName::new(column.name.as_str()), format!("INTERVAL {value} {}", unit.name())))
}

/// `1d12h`, `0.5h`, `10m`.
fn seconds(text: &str) -> Option<u64> {
    let parts = text.split_inclusive(['d', 'h', 'm']).map(|part| {
        let mut units = [('d', 86_400.0), ('h', 3_600.0), ('m', 60.0)].into_iter();
        units.find_map(|(unit, seconds)| Some(part.strip_suffix(unit)?.parse::<f64>().ok()? * seconds))
    });
    parts.sum::<Option<f64>>().filter(|seconds| *seconds >= 1.0).map(|seconds| seconds as u64)
}
