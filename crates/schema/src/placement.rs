//! Tells the placement driver what the placement policies of tables ask for, on the node that owns schema changes.
//!
//! The schema is the truth. Its rules are one group that is replaced as a whole, so a message that is lost or late is
//! made good by the next one.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::{InfoSchema, PlacementPolicy};
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_proto::{metapb, pdpb};
use tidewater_statement::Services;
use tidewater_txn::internal::is_tikv;
use tidewater_types::{ErrorCode, SqlError};
use tokio::time::Instant;

/// What the names of the rules begin with.
const GROUP: &str = "sql";

/// After this long the rules are sent again: a former owner's may have overtaken them, or they were refused.
const REPEAT: Duration = Duration::from_secs(60);

/// Keeps the placement driver's rules equal to the placement policies of the schema.
#[derive(Default)]
pub struct PlacementSync {
    version: Option<i64>,
    rules: Vec<pdpb::Rule>,
    /// When they were last sent, and whether that failed.
    sent: Option<(Instant, bool)>,
}

impl PlacementSync {
    /// The pause between rounds.
    pub const INTERVAL: Duration = Duration::from_millis(500);

    /// Runs one round. It must run on every node, so that a node notices that it has lost ownership.
    pub fn round<'a>(&'a mut self, services: &'a Services) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let Self { version, rules, sent } = self;
            if !services.ddl.is_owner() || is_tikv(&services.client) {
                *sent = None;
                return Ok(());
            }
            let schema = services.schema();
            let mut has_changed = false;
            if version.replace(schema.version()) != Some(schema.version()) {
                let wanted = rules_of(&schema);
                (has_changed, *rules) = (wanted != *rules, wanted);
            }
            let is_due = |(at, has_failed): &(Instant, bool)| {
                at.elapsed() >= REPEAT && (*has_failed || !rules.is_empty())
            };
            if !has_changed && !sent.as_ref().is_none_or(is_due) {
                return Ok(());
            }
            let request =
                pdpb::SetRuleGroupRequest { header: None, group: GROUP.to_owned(), rules: rules.clone() };
            let result = services.client.pd().set_rule_group(request).await;
            *sent = Some((Instant::now(), result.is_err()));
            match result {
                // A placement driver without rule groups is no fault while no table has a policy.
                Err(error) if has_changed || !rules.is_empty() => Err(SqlError::new(
                    ErrorCode::UnknownError,
                    format!("failed to apply placement policies: {error}"),
                )),
                _ => Ok(()),
            }
        })
    }
}

/// Neighbours with the same policy share their rules, as the partitions of a table mostly do.
fn rules_of(schema: &InfoSchema) -> Vec<pdpb::Rule> {
    if schema.policies().next().is_none() {
        return Vec::new();
    }
    let tables = schema.databases().flat_map(|database| schema.tables(database.name.lower()));
    let parts: BTreeMap<_, _> = tables.flat_map(|table| table.placed_parts()).collect();
    let mut runs: Vec<(PhysicalTableId, PhysicalTableId, &PlacementPolicy)> = Vec::new();
    for (id, policy) in parts.into_iter().filter_map(|(id, name)| Some((id, schema.policy(name)?))) {
        match runs.last_mut() {
            Some((_, last, same)) if last.0 + 1 == id.0 && same.id == policy.id => *last = id,
            _ => runs.push((id, id, policy)),
        }
    }
    let labels = |all: Vec<(String, String)>| {
        all.into_iter().map(|(key, value)| metapb::StoreLabel { key, value }).collect()
    };
    let mut rules = Vec::new();
    for (first, last, policy) in runs {
        rules.extend(policy.replicas().into_iter().flatten().enumerate().map(|(number, replicas)| {
            pdpb::Rule {
                id: format!("{}-{number}", first.0),
                start_key: physical_key::table_range(first).start.encode().into_bytes().into(),
                end_key: physical_key::table_range(last).end.encode().into_bytes().into(),
                is_learner: replicas.are_learners,
                is_leader: number == 0 && policy.places_leader(),
                count: replicas.count,
                required: labels(replicas.required),
                forbidden: labels(replicas.forbidden),
                location_labels: policy.location_labels(),
            }
        }));
    }
    rules
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_tables_with_one_policy_share_their_rules() {
        use tidewater_catalog::{DbInfo, InfoSchemaBuilder, TableInfo};
        use tidewater_codec::{DbId, TableId};

        let mut builder = InfoSchemaBuilder::new();
        builder.put_database(DbInfo::new(DbId(1), "test"));
        let options = [("FOLLOWERS".into(), "4".into())].into();
        builder.set_policy("five".into(), Some(PlacementPolicy { id: 2, name: "five".into(), options }));
        for id in [10, 11, 13] {
            let table = TableInfo::new(TableId(id), format!("t{id}").as_str());
            builder.put_table(DbId(1), TableInfo { placement_policy: Some("five".into()), ..table });
        }
        let rules = rules_of(&builder.build(1));
        let rules: Vec<_> = rules.iter().map(|rule| (rule.id.as_str(), rule.count)).collect();
        assert_eq!(rules, [("10-0", 5), ("13-0", 5)]);
    }
}
