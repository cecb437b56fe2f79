//! The settings of a component as `SHOW CONFIG` lists them, and the log level that `SET CONFIG` changes.

use std::sync::{Mutex, PoisonError};

use serde::Serialize;
use serde_json::Value;
use tidewater_resource::internal::memory::budget;
use tidewater_telemetry::{Config, ConfigChange, ConfigError, ConfigItems, LiveConfig};
use tracing::level_filters::LevelFilter;

const LOG_LEVEL: &str = "log.level";

type Reload = Box<dyn Fn(&str) -> anyhow::Result<()> + Send>;

/// The log filter of the process, and how to replace it.
static FILTER: Mutex<Option<(String, Reload)>> = Mutex::new(None);

/// Returns the items of a settings file under their dotted names, with a live `log.level`.
pub fn config_of(settings: &impl Serialize) -> Config {
    let mut config = Config::default().with(LogLevel);
    flatten(&mut config.fixed, "", serde_json::to_value(settings).unwrap_or_default());
    config.fixed.extend(budget().limit().map(|limit| ("memory".to_owned(), crate::memory::exact(limit))));
    config
}

pub(crate) fn register_log_filter(level: &str, reload: Reload) {
    *FILTER.lock().unwrap_or_else(PoisonError::into_inner) = Some((level.to_owned(), reload));
}

fn flatten(items: &mut ConfigItems, name: &str, value: Value) {
    match value {
        Value::Null => {}
        Value::Object(fields) => {
            for (field, value) in fields {
                flatten(items, format!("{name}.{field}").trim_start_matches('.'), value);
            }
        }
        Value::String(text) => drop(items.insert(name.to_owned(), text)),
        other => drop(items.insert(name.to_owned(), other.to_string())),
    }
}

struct LogLevel;

impl LiveConfig for LogLevel {
    fn items(&self) -> ConfigItems {
        let filter = FILTER.lock().unwrap_or_else(PoisonError::into_inner);
        filter.iter().map(|(level, _)| (LOG_LEVEL.to_owned(), level.clone())).collect()
    }

    fn set<'a>(&'a self, name: &'a str, value: &'a str) -> ConfigChange<'a> {
        Box::pin(async move {
            let mut filter = FILTER.lock().unwrap_or_else(PoisonError::into_inner);
            let (level, reload) =
                filter.as_mut().filter(|_| name == LOG_LEVEL).ok_or(ConfigError::Unknown)?;
            // The filter would take a misspelled level for the name of a module, and silence all others.
            let is_valid =
                |part: &str| part.contains('=') || (!part.is_empty() && part.parse::<LevelFilter>().is_ok());
            if !value.split(',').all(is_valid) {
                return Err(ConfigError::refused(
                    "expected off, error, warn, info, debug, trace or MODULE=LEVEL",
                ));
            }
            reload(value).map_err(|error| ConfigError::refused(format_args!("{error:#}")))?;
            value.clone_into(level);
            Ok(())
        })
    }
}
