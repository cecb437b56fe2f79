//! Placement rules are set and removed: one by one by operators, and in groups by SQL nodes.

use std::collections::BTreeMap;

use tidewater_proto::{PdError, metapb, pdpb};

use super::PlacementDriver;
use super::checks::invalid;
use crate::OperatorError;
use crate::cluster::Update;
use crate::schedule::{LabelConstraint, LabelOp, PlacementRule, RULES_MAX, ReplicaRole};

impl PlacementDriver {
    /// The placement rules, by name. What no rule for voters holds follows [`crate::ReplicationConfig`].
    pub fn placement_rules(&self) -> Vec<PlacementRule> {
        self.cluster.read().rules.all().cloned().collect()
    }

    /// Adds a placement rule, or replaces the one of its name; kept over restarts.
    pub async fn set_placement_rule(&self, rule: PlacementRule) -> Result<(), PdError> {
        self.replace_rules(|_| false, vec![rule]).await
    }

    /// Removes a placement rule; it need not exist.
    pub async fn remove_placement_rule(&self, id: &str) -> Result<(), PdError> {
        let id = id.to_owned();
        self.replace_rules(move |other| other == id, Vec::new()).await
    }

    pub(super) async fn take_rule_group(
        &self,
        request: pdpb::SetRuleGroupRequest,
    ) -> Result<pdpb::SetRuleGroupResponse, PdError> {
        let prefix = format!("{}-", request.group);
        let rules = request.rules.into_iter().map(|rule| rule_of(&prefix, rule)).collect();
        self.replace_rules(move |id| id.starts_with(&prefix), rules).await?;
        Ok(pdpb::SetRuleGroupResponse::default())
    }

    /// Removes the rules of some names and sets others, all or nothing. What stays as it is costs no write.
    async fn replace_rules(
        &self,
        is_removed: impl Fn(&str) -> bool + Send + 'static,
        rules: Vec<PlacementRule>,
    ) -> Result<(), PdError> {
        if !rules.is_empty() && !self.plans.lock().uses_raft() {
            return Err(invalid(format!(
                "placement rules are not available: {}",
                OperatorError::NotReplicated
            )));
        }
        if let Some((rule, fault)) = rules.iter().find_map(|rule| Some((rule, rule.fault()?))) {
            return Err(invalid(format!("invalid placement rule {:?}: {fault}", rule.id)));
        }
        let decide = move |cluster: &crate::cluster::Cluster| {
            let mut new: BTreeMap<_, _> = rules.into_iter().map(|rule| (rule.id.clone(), rule)).collect();
            let (mut updates, mut count) = (Vec::new(), new.len());
            for old in cluster.rules.all() {
                match new.get(&old.id) {
                    Some(rule) if rule == old => drop(new.remove(&old.id)),
                    Some(_) => {}
                    None if is_removed(&old.id) => {
                        updates.push(Update::Rule { id: old.id.clone(), rule: None })
                    }
                    None => count += 1,
                }
            }
            if count > RULES_MAX {
                return Err(invalid(format!("the limit of {RULES_MAX} placement rules has been reached")));
            }
            updates.extend(new.into_iter().map(|(id, rule)| Update::Rule { id, rule: Some(rule) }));
            let has_changed = !updates.is_empty();
            Ok((updates, has_changed))
        };
        if self.update(decide).await? {
            self.note_change();
        }
        Ok(())
    }
}

fn rule_of(prefix: &str, rule: pdpb::Rule) -> PlacementRule {
    let constraint = |op| {
        move |label: metapb::StoreLabel| LabelConstraint { key: label.key, op, values: vec![label.value] }
    };
    let required = rule.required.into_iter().map(constraint(LabelOp::In));
    PlacementRule {
        id: format!("{prefix}{}", rule.id),
        start_key: rule.start_key,
        end_key: rule.end_key,
        role: ReplicaRole::from_flags(rule.is_learner, rule.is_leader),
        count: rule.count as usize,
        constraints: required.chain(rule.forbidden.into_iter().map(constraint(LabelOp::NotIn))).collect(),
        location_labels: rule.location_labels,
        isolation_level: None,
    }
}
