//! The configuration of a running component, for `SHOW CONFIG` and `SET CONFIG`.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// The method by which SQL nodes call [`Config::respond`] on stores and PD members.
pub const CONFIG_METHOD: &str = "config.v1";

/// Values by their dotted names, such as `log.level`.
pub type ConfigItems = BTreeMap<String, String>;

/// A change in progress.
pub type ConfigChange<'a> = Pin<Box<dyn Future<Output = Result<(), ConfigError>> + Send + 'a>>;

/// The items of one SQL node, store or PD member. They must not include secrets.
#[derive(Clone, Default)]
pub struct Config {
    /// The values that the component started with.
    pub fixed: ConfigItems,
    live: Vec<Arc<dyn LiveConfig>>,
}

/// Items that can change while the component runs.
pub trait LiveConfig: Send + Sync {
    /// Returns the values in force.
    fn items(&self) -> ConfigItems;
    /// Changes an item, or fails with [`ConfigError::Unknown`].
    fn set<'a>(&'a self, name: &'a str, value: &'a str) -> ConfigChange<'a>;
}

/// Why an item was not changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ConfigError {
    /// There is no such item.
    Unknown,
    /// It is read only at the start.
    NeedsRestart,
    /// The PD leader keeps it for all members.
    NotLeader,
    /// The value was rejected, or could not be stored.
    Refused(String),
}

impl Config {
    /// Adds live items, which take precedence over fixed ones.
    #[must_use]
    pub fn with(mut self, live: impl LiveConfig + 'static) -> Self {
        self.live.push(Arc::new(live));
        self
    }

    /// Applies a change of name and value, if any, and returns all items.
    pub async fn respond(&self, change: Option<&(String, String)>) -> Result<ConfigItems, ConfigError> {
        if let Some((name, value)) = change {
            self.set(name, value).await?;
            tracing::info!(name, value, "changed a configuration item");
        }
        let mut items = self.fixed.clone();
        items.extend(self.live.iter().flat_map(|live| live.items()));
        Ok(items)
    }

    async fn set(&self, name: &str, value: &str) -> Result<(), ConfigError> {
        for live in &self.live {
            match live.set(name, value).await {
                Err(ConfigError::Unknown) => {}
                result => return result,
            }
        }
        Err(if self.fixed.contains_key(name) { ConfigError::NeedsRestart } else { ConfigError::Unknown })
    }
}

impl ConfigError {
    /// Returns [`Self::Refused`].
    pub fn refused(reason: impl fmt::Display) -> Self {
        Self::Refused(reason.to_string())
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown item; see SHOW CONFIG",
            Self::NeedsRestart => "the item cannot be changed at run time; change the option and restart",
            Self::NotLeader => "only the PD leader can change the item",
            Self::Refused(reason) => reason,
        })
    }
}

impl std::error::Error for ConfigError {}
