//! Stored programs. Triggers are part of their table's description; the other kinds have records of their own.

use std::fmt;

use serde::{Deserialize, Serialize};
use tidewater_types::{FieldType, Interval, LocalTimeError, TimeZone};

use crate::{CiName, Definer, quote_identifier, stored};

/// Each kind has names of its own in a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the variants are MySQL's words")]
pub enum ProgramKind {
    #[default]
    Procedure,
    Function,
    Trigger,
    Event,
}

/// A procedure, function, trigger or event. Times are microseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ProgramInfo {
    /// Another one after each change, so that sessions may keep what they compiled under it.
    pub id: i64,
    /// Which of the four it is.
    pub kind: ProgramKind,
    /// Its name.
    pub name: CiName,
    /// Whose privileges it has.
    pub definer: Definer,
    /// It has its caller's privileges instead.
    pub invoker: bool,
    /// Its author promises equal results for equal arguments.
    pub deterministic: bool,
    /// `READS SQL DATA` or its kin, which only informs; `None` is `CONTAINS SQL`.
    pub data_access: Option<String>,
    /// Its comment.
    pub comment: String,
    /// The `sql_mode` that it was defined in, and runs in.
    pub sql_mode: String,
    /// The collation of its constants.
    pub collation: String,
    /// The default collation of its variables.
    pub database_collation: String,
    /// When it was made.
    pub created: i64,
    /// When it was last changed.
    pub altered: i64,
    /// Those of a routine.
    pub parameters: Vec<ProgramParameter>,
    /// The same as written, with their parentheses.
    pub parameter_text: String,
    /// The result of a function, which has neither name nor mode.
    pub returns: Option<ProgramParameter>,
    /// When a trigger fires: `BEFORE INSERT` and so on.
    pub firing: String,
    /// When an event runs.
    pub schedule: Option<Schedule>,
    /// Its statement as written.
    pub body: String,
}

/// A parameter of a routine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProgramParameter {
    /// Its name.
    pub name: String,
    /// `IN`, `OUT` or `INOUT`.
    pub mode: String,
    /// Arguments are converted to it.
    #[serde(rename = "type", with = "stored::field_type")]
    pub field_type: FieldType,
}

/// The times of an event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Schedule {
    /// Days and months are those of this zone.
    pub time_zone: String,
    /// The first run.
    pub starts: i64,
    /// No run is later.
    pub ends: Option<i64>,
    /// `None` for an event that runs once.
    pub every: Option<Period>,
    /// After its last run it is disabled, not dropped.
    pub preserve: bool,
    /// It does not run.
    pub disabled: bool,
}

/// `EVERY 2 HOUR`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Period {
    /// As written.
    pub value: String,
    /// As written, in upper case.
    pub unit: String,
    /// Its whole months.
    pub months: i64,
    /// The rest of it.
    pub micros: i64,
}

impl fmt::Display for ProgramKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{self:?}").to_uppercase())
    }
}

impl ProgramInfo {
    /// The statement that makes it, to be read in its `sql_mode`. `table` is that of a trigger.
    pub fn create_statement(&self, table: &str) -> String {
        let [user, host, name, table] = [&self.definer.user, &self.definer.host, self.name.as_str(), table]
            .map(|name| quote_identifier(name, '`'));
        let clauses = match &self.schedule {
            Some(schedule) => self.event_clauses(schedule),
            None if self.kind == ProgramKind::Trigger => format!(" {} ON {table} FOR EACH ROW ", self.firing),
            None => self.routine_clauses(),
        };
        format!("CREATE DEFINER={user}@{host} {} {name}{clauses}{}", self.kind, self.body)
    }

    fn routine_clauses(&self) -> String {
        let mut head = self.parameter_text.clone();
        if let Some(ProgramParameter { field_type, .. }) = &self.returns {
            head += &format!(" RETURNS {}", field_type.to_sql());
            if field_type.is_text() {
                head += &format!(
                    " CHARSET {} COLLATE {}",
                    field_type.charset().name(),
                    field_type.collation.name()
                );
            }
        }
        let lines = [
            Some(head),
            self.data_access.clone(),
            self.deterministic.then(|| "DETERMINISTIC".to_owned()),
            self.invoker.then(|| "SQL SECURITY INVOKER".to_owned()),
            self.comment_clause(),
        ];
        lines.into_iter().flatten().collect::<Vec<_>>().join("\n    ") + "\n"
    }

    fn event_clauses(&self, schedule: &Schedule) -> String {
        let time = |micros| schedule.zone().local_time(micros).format(0);
        let mut clauses = vec![match &schedule.every {
            None => format!("AT '{}'", time(schedule.starts)),
            Some(Period { value, unit, .. }) => {
                let value = if value.parse::<u64>().is_ok() { value.clone() } else { self.quoted(value) };
                format!("EVERY {value} {unit} STARTS '{}'", time(schedule.starts))
            }
        }];
        clauses.extend(schedule.ends.map(|ends| format!("ENDS '{}'", time(ends))));
        clauses.push(format!("ON COMPLETION {}PRESERVE", if schedule.preserve { "" } else { "NOT " }));
        clauses.push(if schedule.disabled { "DISABLE" } else { "ENABLE" }.to_owned());
        clauses.extend(self.comment_clause());
        format!(" ON SCHEDULE {} DO ", clauses.join(" "))
    }

    fn comment_clause(&self) -> Option<String> {
        (!self.comment.is_empty()).then(|| format!("COMMENT {}", self.quoted(&self.comment)))
    }

    fn quoted(&self, text: &str) -> String {
        let backslash = if self.sql_mode.contains("NO_BACKSLASH_ESCAPES") { "\\" } else { "\\\\" };
        format!("'{}'", text.replace('\\', backslash).replace('\'', "''"))
    }
}

impl Schedule {
    /// Its time zone; UTC on a machine that does not know it.
    pub fn zone(&self) -> TimeZone {
        TimeZone::parse(&self.time_zone).unwrap_or_else(|_| TimeZone::utc())
    }

    /// Whether no run comes after `now`.
    pub fn is_over(&self, now: i64) -> bool {
        if self.every.is_some() { self.ends.is_some_and(|ends| ends <= now) } else { self.starts <= now }
    }

    /// The last of its times that is not after `now`.
    pub fn last_due(&self, now: i64) -> Option<i64> {
        const DAY: i64 = 86_400_000_000;
        let now = self.ends.map_or(now, |ends| ends.min(now));
        if now < self.starts {
            return None;
        }
        let Some(Period { months, micros, .. }) = self.every else { return Some(self.starts) };
        if months == 0 && micros % DAY != 0 {
            return Some(now - (now - self.starts) % micros);
        }
        let zone = self.zone();
        let nth = |n: i64| {
            let local = zone.local_time(self.starts).add_interval(&Interval {
                months: months * n,
                days: micros / DAY * n,
                micros: 0,
            })?;
            match zone.utc_micros(local) {
                Err(LocalTimeError::Gap { jump_micros }) => Some(jump_micros),
                time => time.ok(),
            }
        };
        let at_most = (now - self.starts) / (months * 28 * DAY + micros).max(1) + 1;
        (0..=at_most).rev().filter_map(nth).find(|time| *time <= now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_monthly_event_keeps_its_day_after_a_short_month() {
        let day = |days: i64| days * 86_400_000_000;
        let every = Some(Period { value: "1".into(), unit: "MONTH".into(), months: 1, micros: 0 });
        let schedule = Schedule {
            time_zone: "+00:00".into(),
            starts: day(30),
            ends: Some(day(100)),
            every,
            ..Schedule::default()
        };
        let due = [29, 30, 88, 89, 500].map(|now| schedule.last_due(day(now)));
        assert_eq!(due, [None, Some(day(30)), Some(day(58)), Some(day(89)), Some(day(89))]);
    }

    #[test]
    fn a_time_that_the_clocks_skip_is_due_when_they_jump() {
        // 2024-03-10 07:00 UTC, when New York went from 02:00 to 03:00.
        let (jump, hour) = (1_710_054_000_000_000, 3_600_000_000);
        let every = Some(Period { value: "1".into(), unit: "DAY".into(), months: 0, micros: 24 * hour });
        let starts = jump - 24 * hour + hour / 2;
        let schedule =
            Schedule { time_zone: "America/New_York".into(), starts, every, ..Schedule::default() };
        assert_eq!([jump - 1, jump].map(|now| schedule.last_due(now)), [Some(starts), Some(jump)]);
    }
}
