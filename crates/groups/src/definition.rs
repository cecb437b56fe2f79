//! The options of a group: validation, stored form and SQL text.

use std::fmt;

use serde::{Deserialize, Serialize};
use tidewater_parser::ast::{BackgroundOptions, GroupChange, Ident, QueryLimitOptions, RunawayAction};
use tidewater_resource::Priority;
use tidewater_types::SqlError;

use crate::DEFAULT_GROUP;
use crate::errors::invalid;
use crate::watch::WatchKind;

/// TiDB's numeric form of `UNLIMITED`.
const UNLIMITED_RATE: u64 = i32::MAX as u64;
const DURATION_MS_MAX: u64 = 87_600 * 3_600_000;

/// The options of a resource group. It is displayed as in `SHOW CREATE RESOURCE GROUP`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupDefinition {
    pub(crate) ru_per_sec: Option<u64>,
    #[serde(with = "priority_name")]
    pub(crate) priority: Priority,
    pub(crate) burst: Burst,
    pub(crate) query_limit: Option<QueryLimit>,
    pub(crate) background: Option<Background>,
}

impl GroupDefinition {
    /// Returns the definition with the options that a statement specifies.
    pub fn changed(&self, change: &GroupChange) -> Result<Self, SqlError> {
        let mut next = self.clone();
        if let Some(rate) = change.ru_per_sec {
            if rate == Some(0) {
                return Err(invalid("RU_PER_SEC must be positive or UNLIMITED"));
            }
            next.ru_per_sec = rate.filter(|rate| *rate < UNLIMITED_RATE);
        }
        next.priority = change.priority.and_then(priority_name::parse).unwrap_or(self.priority);
        let modes = [Burst::Off, Burst::Moderated, Burst::Unlimited];
        next.burst =
            modes.into_iter().find(|mode| Some(mode.name()) == change.burstable).unwrap_or(self.burst);
        if let Some(options) = &change.query_limit {
            next.query_limit = options.as_ref().map(QueryLimit::new).transpose()?;
        }
        if let Some(options) = &change.background {
            if options.is_some() && change.name != DEFAULT_GROUP {
                return Err(invalid("BACKGROUND can be set only for the default resource group"));
            }
            let background = options.as_ref().map(Background::new).transpose()?;
            next.background = background.filter(|background| *background != Background::default());
        }
        Ok(next)
    }

    /// The rate beyond which the group waits or is demoted.
    pub(crate) fn effective_rate(&self) -> Option<f64> {
        self.ru_per_sec.filter(|_| self.burst != Burst::Unlimited).map(|rate| rate as f64)
    }

    pub(crate) fn rate_text(&self) -> String {
        self.ru_per_sec.map_or_else(|| "UNLIMITED".to_owned(), |rate| rate.to_string())
    }
}

impl fmt::Display for GroupDefinition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RU_PER_SEC={}, PRIORITY={}", self.rate_text(), self.priority.name())?;
        if self.burst != Burst::Off {
            write!(f, ", BURSTABLE({})", self.burst.name())?;
        }
        if let Some(limit) = &self.query_limit {
            write!(f, ", QUERY_LIMIT=({})", limit.options('"').join(" "))?;
        }
        self.background.as_ref().map_or(Ok(()), |background| write!(f, ", BACKGROUND=({background})"))
    }
}

mod priority_name {
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};
    use tidewater_resource::Priority;

    pub(super) fn parse(name: &str) -> Option<Priority> {
        [Priority::Low, Priority::Medium, Priority::High].into_iter().find(|priority| priority.name() == name)
    }

    pub(super) fn serialize<S: Serializer>(priority: &Priority, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(priority.name())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Priority, D::Error> {
        parse(&String::deserialize(deserializer)?).ok_or_else(|| D::Error::custom("unknown priority"))
    }
}

/// What happens to a group that exceeds its rate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Burst {
    /// It waits.
    #[default]
    Off,
    /// It yields to the other groups of its priority.
    Moderated,
    Unlimited,
}

impl Burst {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Off => "OFF",
            Self::Moderated => "MODERATED",
            Self::Unlimited => "UNLIMITED",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueryLimit {
    pub elapsed_ms: Option<u64>,
    pub processed_keys: Option<u64>,
    pub request_units: Option<u64>,
    pub action: Action,
    pub watch: Option<WatchKind>,
    pub watch_ms: Option<u64>,
}

impl QueryLimit {
    fn new(options: &QueryLimitOptions) -> Result<Self, SqlError> {
        let positive = |value: Option<u64>| value.filter(|value| *value > 0);
        let duration = |text: Option<&str>| text.map(parse_duration_ms).transpose().map(positive);
        let action = options.action.as_ref().ok_or_else(|| invalid("QUERY_LIMIT requires an ACTION"))?;
        let limit = Self {
            elapsed_ms: duration(options.exec_elapsed.as_deref())?,
            processed_keys: positive(options.processed_keys),
            request_units: positive(options.request_units),
            action: Action::new(action)?,
            watch: options.watch.as_ref().map(|(kind, _)| WatchKind::named(kind)),
            watch_ms: duration(options.watch.as_ref().and_then(|(_, text)| text.as_deref()))?,
        };
        if limit.elapsed_ms.or(limit.processed_keys).or(limit.request_units).is_none() {
            return Err(invalid("QUERY_LIMIT requires a positive EXEC_ELAPSED, PROCESSED_KEYS or RU"));
        }
        Ok(limit)
    }

    /// Returns the options as SQL, with `quote` around durations.
    pub(crate) fn options(&self, quote: char) -> Vec<String> {
        let duration = |ms| format!("{quote}{}{quote}", duration_text(ms));
        let watch_duration = self.watch_ms.map_or_else(|| "UNLIMITED".to_owned(), duration);
        let options = [
            self.elapsed_ms.map(|ms| format!("EXEC_ELAPSED={}", duration(ms))),
            self.processed_keys.map(|keys| format!("PROCESSED_KEYS={keys}")),
            self.request_units.map(|units| format!("RU={units}")),
            Some(format!("ACTION={}", self.action.sql())),
            self.watch.map(|kind| format!("WATCH={} DURATION={watch_duration}", kind.name().to_uppercase())),
        ];
        options.into_iter().flatten().collect()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    DryRun,
    Cooldown,
    Kill,
    SwitchGroup(String),
}

impl Action {
    pub(crate) fn new(action: &RunawayAction) -> Result<Self, SqlError> {
        Ok(match action {
            RunawayAction::DryRun => Self::DryRun,
            RunawayAction::Cooldown => Self::Cooldown,
            RunawayAction::Kill => Self::Kill,
            RunawayAction::SwitchGroup(name) => Self::SwitchGroup(name.clone()),
            _ => return Err(tidewater_statement::error::unsupported("this ACTION")),
        })
    }

    pub(crate) fn target(&self) -> Option<&str> {
        if let Self::SwitchGroup(name) = self { Some(name) } else { None }
    }

    /// The spelling in system tables.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::DryRun => "DryRun".to_owned(),
            Self::Cooldown => "CoolDown".to_owned(),
            Self::Kill => "Kill".to_owned(),
            Self::SwitchGroup(name) => format!("SwitchGroup({name})"),
        }
    }

    fn sql(&self) -> String {
        let Some(name) = self.target() else { return self.name().to_uppercase() };
        // TiDB prints the bare name, which is kept wherever the parser accepts it.
        let is_bare = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
            && tidewater_parser::parse_command(&format!("SET RESOURCE GROUP {name}"), &Default::default())
                .is_ok();
        format!(
            "SWITCH_GROUP({})",
            if is_bare { name.to_owned() } else { Ident(name.to_owned()).to_string() }
        )
    }
}

/// A kind of work that `BACKGROUND = (TASK_TYPES = ...)` can name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TaskType(&'static str);

impl TaskType {
    /// The backfills of schema changes.
    pub const DDL: Self = Self("ddl");
    /// Manual and automatic ANALYZE.
    pub const STATISTICS: Self = Self("stats");
    /// BACKUP and RESTORE.
    pub const BACKUP: Self = Self("br");
    /// Other jobs of the server.
    pub const OTHER: Self = Self("background");

    const NAMES: [&'static str; 7] = ["background", "br", "ddl", "dumpling", "import", "lightning", "stats"];

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::NAMES.into_iter().find(|known| known.eq_ignore_ascii_case(name)).map(Self)
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Background {
    task_types: Vec<String>,
    pub cpu_percent: Option<u64>,
}

impl Background {
    fn new(options: &BackgroundOptions) -> Result<Self, SqlError> {
        if options.utilization_limit.is_some_and(|percent| !(1..=100).contains(&percent)) {
            return Err(invalid("UTILIZATION_LIMIT must be between 1 and 100"));
        }
        let mut background = Self { task_types: Vec::new(), cpu_percent: options.utilization_limit };
        let names = options.task_types.as_deref().unwrap_or_default().split(',').map(str::trim);
        for name in names.filter(|name| !name.is_empty()) {
            let task = TaskType::named(name).ok_or_else(|| {
                invalid(format!(
                    "Unknown task type '{name:.64}'; the types are {}",
                    TaskType::NAMES.join(", ")
                ))
            })?;
            if !background.includes(task) {
                background.task_types.push(task.0.to_owned());
            }
        }
        Ok(background)
    }

    pub(crate) fn includes(&self, task: TaskType) -> bool {
        self.task_types.iter().any(|name| name == task.0)
    }
}

impl fmt::Display for Background {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let types =
            (!self.task_types.is_empty()).then(|| format!("TASK_TYPES='{}'", self.task_types.join(",")));
        let limit = self.cpu_percent.map(|percent| format!("UTILIZATION_LIMIT={percent}"));
        f.write_str(&types.into_iter().chain(limit).collect::<Vec<_>>().join(", "))
    }
}

fn parse_duration_ms(text: &str) -> Result<u64, SqlError> {
    let duration = text.parse::<jiff::SignedDuration>().ok().filter(|duration| !duration.is_negative());
    let ms = duration
        .and_then(|duration| u64::try_from(duration.unsigned_abs().as_nanos().div_ceil(1_000_000)).ok());
    ms.filter(|ms| *ms <= DURATION_MS_MAX).ok_or_else(|| {
        invalid(format!(
            "Invalid duration '{text:.64}'; use a value such as '500ms' or '1m30s', up to '87600h'"
        ))
    })
}

/// Formats a duration as TiDB does.
pub(crate) fn duration_text(ms: u64) -> String {
    let (hours, minutes, seconds) = (ms / 3_600_000, ms / 60_000 % 60, (ms % 60_000) as f64 / 1000.0);
    match ms {
        0..1000 => format!("{ms}ms"),
        1000..60_000 => format!("{seconds}s"),
        60_000..3_600_000 => format!("{minutes}m{seconds}s"),
        _ => format!("{hours}h{minutes}m{seconds}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_a_canonical_form() {
        for (text, canonical) in [("1us", "1ms"), ("1500ms", "1.5s"), ("60s", "1m0s"), ("1.5h", "1h30m0s")] {
            let ms = parse_duration_ms(text).unwrap();
            assert_eq!(duration_text(ms), canonical);
            assert_eq!(parse_duration_ms(canonical).unwrap(), ms);
        }
        for text in ["", "5", "-1s", "soon", "99999999h"] {
            assert!(parse_duration_ms(text).is_err(), "{text}");
        }
    }
}
