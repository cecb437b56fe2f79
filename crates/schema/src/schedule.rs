//! The clauses of CREATE and ALTER EVENT that say when it runs.

use tidewater_catalog::{Period, ProgramInfo, Schedule};
use tidewater_parser::ast::{DataType, Expr, ProgramOption, TypeName};
use tidewater_statement::{StatementContext, datum_text};
use tidewater_types::{Datum, ErrorCode, Interval, IntervalUnit, SqlError};

use crate::host::SchemaHost;

const SECOND: i64 = 1_000_000;

/// The longest period, in either unit.
const PERIOD_MONTHS_MAX: i64 = 12_000;
const PERIOD_SECONDS_MAX: i64 = 1_000_000_000;

pub(crate) async fn apply_to_schedule(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    schedule: &mut Schedule,
    option: &ProgramOption,
) -> Result<(), SqlError> {
    let time_zone = cx.vars.by_name("time_zone").to_owned();
    match option {
        ProgramOption::At(time) => {
            *schedule = Schedule {
                time_zone,
                starts: moment(cx, host, "AT", time).await?,
                ends: None,
                every: None,
                ..*schedule
            }
        }
        ProgramOption::Every(value, unit) => {
            // The time of the statement, which on a replica is that of the source.
            let (now, _) = host.evaluate(&Expr::call("unix_timestamp", Vec::new())).await?;
            let seconds = datum_text(&now).parse().unwrap_or(cx.services.clock.now_micros() / SECOND);
            let starts = seconds * SECOND;
            let (value, _) = host.evaluate(value).await?;
            let text = datum_text(&value);
            if value.is_null() || Interval::parse(&text, *unit).is_none() {
                return Err(SqlError::with(ErrorCode::WrongPartitionValue, &[&"INTERVAL", &text]));
            }
            let every = period(text, *unit)
                .ok_or_else(|| SqlError::with(ErrorCode::EventIntervalNotPositiveOrTooBig, &[]))?;
            *schedule = Schedule { time_zone, starts, ends: None, every: Some(every), ..*schedule };
        }
        ProgramOption::Starts(time) => schedule.starts = moment(cx, host, "STARTS", time).await?,
        ProgramOption::Ends(time) => {
            let ends = *schedule.ends.insert(moment(cx, host, "ENDS", time).await?);
            if ends <= schedule.starts {
                return Err(SqlError::with(ErrorCode::EventEndsBeforeStarts, &[]));
            }
        }
        ProgramOption::Preserve(is) => schedule.preserve = *is,
        ProgramOption::Enabled(is) => schedule.disabled = !is,
        _ => {}
    }
    Ok(())
}

/// Disables a new event whose times are past; `false` if it is not even to be kept.
pub(crate) fn keeps_past_event(cx: &StatementContext, event: &mut ProgramInfo) -> bool {
    let Some(schedule) = event.schedule.as_mut().filter(|schedule| schedule.is_over(event.altered - SECOND))
    else {
        return true;
    };
    if schedule.preserve && !std::mem::replace(&mut schedule.disabled, true) {
        let code = ErrorCode::EventExecTimeInThePast;
        cx.warnings.push_note(code.number(), code.message(&[]));
    }
    schedule.preserve
}

async fn moment(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    clause: &str,
    time: &Expr,
) -> Result<i64, SqlError> {
    let cast =
        Expr::Cast { expr: Box::new(time.clone()), to: DataType::new(TypeName::DateTime), array: false };
    let micros = if let (Datum::Time(local), _) = host.evaluate(&cast).await? {
        cx.vars.hot.time_zone.utc_micros(local).ok()
    } else {
        None
    };
    micros.filter(|micros| *micros > 0).ok_or_else(|| match clause {
        "ENDS" => SqlError::with(ErrorCode::EventEndsBeforeStarts, &[]),
        _ => SqlError::with(ErrorCode::WrongPartitionValue, &[&clause, time]),
    })
}

fn period(value: String, unit: IntervalUnit) -> Option<Period> {
    let Interval { months, days, micros } = Interval::parse(&value, unit)?;
    let seconds = days.checked_mul(86_400)?.checked_add(micros / SECOND)?;
    let is_valid = (0..=PERIOD_MONTHS_MAX).contains(&months)
        && (0..=PERIOD_SECONDS_MAX).contains(&seconds)
        && months + seconds > 0;
    is_valid.then(|| Period { value, unit: unit.name().to_uppercase(), months, micros: seconds * SECOND })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_positive_and_bounded() {
        let length = |value: &str, unit| {
            period(value.into(), unit).map(|period| (period.months, period.micros / SECOND))
        };
        assert_eq!(length("1 2", IntervalUnit::DayHour), Some((0, 93_600)));
        assert_eq!(length("2", IntervalUnit::Year), Some((24, 0)));
        for years in ["0", "-1", "1001"] {
            assert_eq!(length(years, IntervalUnit::Year), None);
        }
    }
}
