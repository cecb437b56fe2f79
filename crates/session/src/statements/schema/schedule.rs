//! The clauses of CREATE and ALTER EVENT that say when it runs.

use tidewater_catalog::{Period, ProgramInfo, Schedule};
use tidewater_parser::ast::{DataType, Expr, ProgramOption, TypeName};
use tidewater_types::{Datum, ErrorCode, Interval, IntervalUnit, SqlError};

use crate::session::Session;

const SECOND: i64 = 1_000_000;

/// The longest period, in either unit.
const PERIOD_MONTHS_MAX: i64 = 12_000;
const PERIOD_SECONDS_MAX: i64 = 1_000_000_000;

impl Session {
    pub(super) async fn apply_to_schedule(
        &mut self,
        schedule: &mut Schedule,
        option: &ProgramOption,
    ) -> Result<(), SqlError> {
        let time_zone = self.env.vars.by_name("time_zone").to_owned();
        match option {
            ProgramOption::At(time) => {
                *schedule = Schedule {
                    time_zone,
                    starts: self.moment("AT", time).await?,
                    ends: None,
                    every: None,
                    ..*schedule
                }
            }
            ProgramOption::Every(value, unit) => {
                let starts = self.env.db.options.clock.now_micros() / SECOND * SECOND;
                let (value, _) = self.evaluate(value).await?;
                let text = tidewater_statement::datum_text(&value);
                if value.is_null() || Interval::parse(&text, *unit).is_none() {
                    return Err(SqlError::with(ErrorCode::WrongPartitionValue, &[&"INTERVAL", &text]));
                }
                let every = period(text, *unit)
                    .ok_or_else(|| SqlError::with(ErrorCode::EventIntervalNotPositiveOrTooBig, &[]))?;
                *schedule = Schedule { time_zone, starts, ends: None, every: Some(every), ..*schedule };
            }
            ProgramOption::Starts(time) => schedule.starts = self.moment("STARTS", time).await?,
            ProgramOption::Ends(time) => {
                let ends = *schedule.ends.insert(self.moment("ENDS", time).await?);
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
    pub(super) fn keeps_past_event(&self, event: &mut ProgramInfo) -> bool {
        let Some(schedule) =
            event.schedule.as_mut().filter(|schedule| schedule.is_over(event.altered - SECOND))
        else {
            return true;
        };
        if schedule.preserve && !std::mem::replace(&mut schedule.disabled, true) {
            let code = ErrorCode::EventExecTimeInThePast;
            self.env.statement.warnings.push_note(code.number(), code.message(&[]));
        }
        schedule.preserve
    }

    async fn moment(&mut self, clause: &str, time: &Expr) -> Result<i64, SqlError> {
        let cast =
            Expr::Cast { expr: Box::new(time.clone()), to: DataType::new(TypeName::DateTime), array: false };
        let micros = if let (Datum::Time(local), _) = self.evaluate(&cast).await? {
            self.env.vars.hot.time_zone.utc_micros(local).ok()
        } else {
            None
        };
        micros.filter(|micros| *micros > 0).ok_or_else(|| match clause {
            "ENDS" => SqlError::with(ErrorCode::EventEndsBeforeStarts, &[]),
            _ => SqlError::with(ErrorCode::WrongPartitionValue, &[&clause, time]),
        })
    }
}

fn period(value: String, unit: IntervalUnit) -> Option<Period> {
    let Interval { months, days, micros } = Interval::parse(&value, unit)?;
    let seconds = days.checked_mul(86_400)?.checked_add(micros / SECOND)?;
    let is_valid = (0..=PERIOD_MONTHS_MAX).contains(&months)
        && (0..=PERIOD_SECONDS_MAX).contains(&seconds)
        && months + seconds > 0;
    is_valid.then(|| Period { value, unit: unit.name().to_uppercase(), months, micros: seconds * SECOND })
}
