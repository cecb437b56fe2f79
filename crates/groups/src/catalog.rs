//! The stored groups and watches. They form one record, so a transaction sees all references between them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tidewater_parser::ast::GroupChange;
use tidewater_statement::Services;
use tidewater_statement::error::from_ddl;
use tidewater_types::{ErrorCode, SqlError};

use crate::definition::{Action, Burst, GroupDefinition};
use crate::errors::{GROUP_EXISTS, UNKNOWN_GROUP, invalid};
use crate::watch::{WATCHES_MAX, Watch};
use crate::{BACKGROUND_GROUP, DEFAULT_GROUP};

const FORMAT: u64 = 1;
const GROUPS_MAX: usize = 1000;
const NAME_CHARS_MAX: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    format: u64,
    pub groups: BTreeMap<String, GroupDefinition>,
    pub watches: Vec<Watch>,
    last_watch_id: u64,
}

impl Default for Catalog {
    fn default() -> Self {
        let groups = [
            (DEFAULT_GROUP.to_owned(), GroupDefinition { burst: Burst::Unlimited, ..Default::default() }),
            (BACKGROUND_GROUP.to_owned(), GroupDefinition::default()),
        ];
        Self { format: FORMAT, groups: groups.into(), watches: Vec::new(), last_watch_id: 0 }
    }
}

impl Catalog {
    pub(crate) async fn load(services: &Services) -> Result<Self, SqlError> {
        let stored = services.ddl.with_meta(|meta| Box::pin(meta.resource_groups())).await;
        Self::decode(stored.map_err(from_ddl)?)
    }

    /// Changes the record and notifies the other nodes in one transaction, which is retried after a conflict.
    pub(crate) async fn edit<T: Send + 'static>(
        services: &Services,
        change: impl Fn(&mut Self) -> Result<T, SqlError> + Clone + Send + Sync + 'static,
    ) -> Result<T, SqlError> {
        let now_micros = services.clock.now_micros();
        let apply = move |stored: Option<serde_json::Value>| {
            let before = Self::decode(stored)?;
            let mut catalog = before.clone();
            catalog.watches.retain(|watch| watch.is_live(now_micros));
            let output = change(&mut catalog)?;
            Ok::<_, SqlError>(((catalog != before).then_some(catalog), output))
        };
        let edited = services.ddl.with_meta(move |meta| {
            let apply = apply.clone();
            Box::pin(async move {
                let stored = meta.resource_groups().await?;
                let result = apply(stored);
                if let Ok((Some(catalog), _)) = &result {
                    meta.put_resource_groups(catalog)?;
                    meta.bump_notice(|notices| notices.variables += 1).await?;
                }
                Ok(result.map(|(_, output)| output))
            })
        });
        edited.await.map_err(from_ddl)?
    }

    fn decode(stored: Option<serde_json::Value>) -> Result<Self, SqlError> {
        let Some(stored) = stored else { return Ok(Self::default()) };
        if stored["format"].as_u64() != Some(FORMAT) {
            return Err(invalid(format!(
                "The stored resource groups have the unknown format {}",
                stored["format"]
            )));
        }
        serde_json::from_value(stored)
            .map_err(|error| invalid(format!("The stored resource groups are damaged: {error}")))
    }

    /// Whether anything differs from a new database.
    pub(crate) fn is_in_use(&self) -> bool {
        !self.watches.is_empty() || self.groups != Self::default().groups
    }

    pub(crate) fn group(&self, name: &str) -> Result<&GroupDefinition, SqlError> {
        self.groups.get(name).ok_or_else(|| UNKNOWN_GROUP.with(&[&name]))
    }

    pub(crate) fn create(&mut self, change: &GroupChange) -> Result<(), SqlError> {
        if change.name.chars().count() > NAME_CHARS_MAX {
            return Err(SqlError::with(ErrorCode::TooLongIdent, &[&change.name]));
        }
        if self.groups.contains_key(&change.name) {
            return Err(GROUP_EXISTS.with(&[&change.name]));
        }
        if self.groups.len() >= GROUPS_MAX {
            return Err(invalid(format!("There can be at most {GROUPS_MAX} resource groups")));
        }
        self.put(&change.name, GroupDefinition::default().changed(change)?)
    }

    pub(crate) fn alter(&mut self, change: &GroupChange) -> Result<(), SqlError> {
        self.put(&change.name, self.group(&change.name)?.changed(change)?)
    }

    fn put(&mut self, name: &str, definition: GroupDefinition) -> Result<(), SqlError> {
        if let Some(limit) = &definition.query_limit {
            if name == BACKGROUND_GROUP {
                return Err(invalid("QUERY_LIMIT does not apply to background work"));
            }
            self.check_action(name, &limit.action)?;
        }
        self.groups.insert(name.to_owned(), definition);
        Ok(())
    }

    fn check_action(&self, group: &str, action: &Action) -> Result<(), SqlError> {
        match action.target() {
            Some(target) if target == group || !self.groups.contains_key(target) => Err(invalid(format!(
                "SWITCH_GROUP must name another existing resource group, not '{target:.64}'"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Result<(), SqlError> {
        self.group(name)?;
        if [DEFAULT_GROUP, BACKGROUND_GROUP].contains(&name) {
            return Err(invalid(format!("can't drop reserved resource group '{name}'")));
        }
        let limits =
            self.groups.iter().filter_map(|(group, it)| Some((group, &it.query_limit.as_ref()?.action)));
        let watches = self.watches.iter().map(|watch| (&watch.group, &watch.action));
        if let Some((group, _)) = limits.chain(watches).find(|(_, action)| action.target() == Some(name)) {
            return Err(invalid(format!(
                "A query limit or watch of resource group '{group}' switches to '{name}'"
            )));
        }
        self.groups.remove(name);
        self.watches.retain(|watch| watch.group != name);
        Ok(())
    }

    /// Replaces any watch for the same statement, and returns the new ID.
    pub(crate) fn add_watch(&mut self, watch: &Watch) -> Result<u64, SqlError> {
        self.group(&watch.group)?;
        self.check_action(&watch.group, &watch.action)?;
        self.watches.retain(|known| !known.has_subject_of(watch));
        if self.watches.len() >= WATCHES_MAX {
            // The runaway queries of one group must not keep an administrator from adding a watch.
            let oldest = self.watches.iter().position(|known| known.source.is_some());
            self.watches.remove(
                oldest.ok_or_else(|| invalid(format!("There can be at most {WATCHES_MAX} watches")))?,
            );
        }
        self.last_watch_id += 1;
        self.watches.push(Watch { id: Some(self.last_watch_id), ..watch.clone() });
        Ok(self.last_watch_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_known_format_is_read() {
        let mut stored = serde_json::to_value(Catalog::default()).unwrap();
        assert!(!Catalog::decode(Some(stored.clone())).unwrap().is_in_use());
        stored["format"] = 2.into();
        assert!(Catalog::decode(Some(stored)).unwrap_err().message.contains("unknown format 2"));
    }
}
