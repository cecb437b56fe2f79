//! The settings of the placement driver that `SET CONFIG` changes.

use std::sync::Arc;

use tidewater_pd::{PlacementDriver, SettingSection, SettingValue};
use tidewater_telemetry::{ConfigChange, ConfigError, ConfigItems, LiveConfig};

/// Returns the scheduling and replication items. `driver` returns `None` on a member that is not the leader.
pub fn live_config(
    driver: impl Fn() -> Option<Arc<PlacementDriver>> + Send + Sync + 'static,
) -> impl LiveConfig + 'static {
    Driver(Box::new(driver))
}

/// Returns the name of an item within its section, if the leader keeps that section for the whole cluster.
pub(crate) fn cluster_item(name: &str) -> Option<&str> {
    name.strip_prefix("schedule.").or_else(|| name.strip_prefix("replication."))
}

struct Driver(Box<dyn Fn() -> Option<Arc<PlacementDriver>> + Send + Sync>);

impl LiveConfig for Driver {
    fn items(&self) -> ConfigItems {
        let settings = (self.0)().map(|driver| driver.settings()).unwrap_or_default();
        let items = settings.into_iter().map(|(section, name, value)| {
            let section = if section == SettingSection::Schedule { "schedule" } else { "replication" };
            let value = match value {
                SettingValue::Number(number) => number.to_string(),
                SettingValue::Ratio(hundredths) => (hundredths as f64 / 100.0).to_string(),
                SettingValue::Flag(flag) => flag.to_string(),
                SettingValue::Text(text) => text,
            };
            (format!("{section}.{name}"), value)
        });
        items.collect()
    }

    fn set<'a>(&'a self, name: &'a str, value: &'a str) -> ConfigChange<'a> {
        Box::pin(async move {
            let name = cluster_item(name).ok_or(ConfigError::Unknown)?;
            let driver = (self.0)().ok_or(ConfigError::NotLeader)?;
            let changes = vec![(name.to_owned(), Some(value.to_owned()))];
            driver.change_settings(changes).await.map_err(ConfigError::refused)
        })
    }
}
