//! Placement rules: how many peers of which role the regions of a key range have, and on which stores.
//!
//! Regions are cut where a rule begins or ends (`borders`); until then they follow the rules that hold their first key.
//! Where no rule asks for voters, there are as many as `max-replicas` says, anywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use tidewater_codec::EncodedKey;
use tidewater_proto::metapb;

use super::columnar::{ENGINE_LABEL, is_columnar, is_columnar_engine};

/// Most rules of a cluster: they are gone through for each region.
pub(crate) const RULES_MAX: usize = 512;
/// Most peers that one rule may ask for.
pub(crate) const RULE_COUNT_MAX: usize = 9;
/// Most labels that tell where a store is.
pub(crate) const LOCATION_LABELS_MAX: usize = 8;

/// What the peers of a rule do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReplicaRole {
    /// They vote and may lead.
    Voter,
    /// They follow only.
    Learner,
    /// They vote, and one of them is to lead. A role of rules: a peer that is given it is a voter.
    Leader,
}

impl ReplicaRole {
    /// As messages and records have it.
    pub(crate) fn from_flags(is_learner: bool, is_leader: bool) -> Self {
        match (is_learner, is_leader) {
            (true, _) => Self::Learner,
            (false, true) => Self::Leader,
            (false, false) => Self::Voter,
        }
    }

    /// What a peer of a rule with this role is.
    pub(crate) fn of_peer(self) -> Self {
        if self == Self::Leader { Self::Voter } else { self }
    }
}

/// How a label is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelOp {
    /// It has one of the values.
    In = 0,
    /// It has none of the values, or is not there.
    NotIn = 1,
    /// It is there.
    Exists = 2,
    /// It is not there.
    NotExists = 3,
}

/// What the labels of a store must be like.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LabelConstraint {
    /// The label's key.
    pub key: String,
    /// How it is compared.
    pub op: LabelOp,
    /// With what; nothing for the two that ask whether it is there.
    pub values: Vec<String>,
}

/// How many peers the regions of a range have, and where.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementRule {
    /// Its name: letters, digits, `-` and `_`.
    pub id: String,
    /// The first key (encoded) of the range.
    pub start_key: Bytes,
    /// The end of the range, exclusive; empty is unbounded.
    pub end_key: Bytes,
    /// What the peers do.
    pub role: ReplicaRole,
    /// How many there are.
    pub count: usize,
    /// All must hold for a store to get one of the peers.
    pub constraints: Vec<LabelConstraint>,
    /// Keys of the labels that tell where a store is, from the widest to the narrowest: the peers of this rule go as
    /// far apart as they can by them. Without any they go by the cluster's `location-labels`, as far from all
    /// peers of the region that do so, too.
    pub location_labels: Vec<String>,
    /// One of these labels: a store that shares its value with another peer of the rule, and those of all wider labels,
    /// gets none. The region rather has a peer too few.
    pub isolation_level: Option<String>,
}

/// The table of rules.
#[derive(Debug, Default)]
pub(crate) struct Rules {
    by_id: BTreeMap<String, PlacementRule>,
    /// Where the range of a rule begins or ends.
    borders: BTreeSet<Bytes>,
}

/// What one rule asks of one region.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) role: ReplicaRole,
    pub(crate) count: usize,
    pub(crate) constraints: &'a [LabelConstraint],
    /// Empty where the rule has none of its own.
    location_labels: &'a [String],
    /// The place of that label among them.
    pub(crate) isolation_level: Option<usize>,
}

impl<'a> Wanted<'a> {
    /// Whether a store may have one of the peers, by its labels.
    pub(crate) fn accepts(&self, store: &metapb::Store) -> bool {
        (self.is_columnar() || !is_columnar(store))
            && self.constraints.iter().all(|constraint| constraint.accepts(store))
    }

    pub(crate) fn is_columnar(&self) -> bool {
        self.role == ReplicaRole::Learner && self.constraints.iter().any(LabelConstraint::requires_columnar)
    }

    /// The labels by which the peers of this rule alone are far from each other.
    pub(crate) fn own_labels(&self) -> Option<&'a [String]> {
        // Voters must not crowd into fewer zones to keep away from a columnar learner.
        (!self.location_labels.is_empty() || self.is_columnar()).then_some(self.location_labels)
    }
}

impl LabelConstraint {
    pub(crate) fn requires_columnar(&self) -> bool {
        self.op == LabelOp::In && self.names_columnar()
    }

    fn names_columnar(&self) -> bool {
        self.key == ENGINE_LABEL && self.values.iter().any(|value| is_columnar_engine(value))
    }

    /// Whether a store is as asked for.
    pub(crate) fn accepts(&self, store: &metapb::Store) -> bool {
        let value = label_of(store, &self.key);
        let is_listed = value.is_some_and(|value| self.values.iter().any(|each| each == value))
            || (self.names_columnar() && is_columnar(store));
        match self.op {
            LabelOp::In => is_listed,
            LabelOp::NotIn => !is_listed,
            LabelOp::Exists => value.is_some(),
            LabelOp::NotExists => value.is_none(),
        }
    }
}

impl PlacementRule {
    fn holds(&self, key: &[u8]) -> bool {
        self.start_key[..] <= *key && (self.end_key.is_empty() || *key < self.end_key[..])
    }

    /// Why the rule cannot be taken, if so.
    pub(crate) fn fault(&self) -> Option<&'static str> {
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
        if self.id.is_empty() || !self.id.bytes().all(is_plain) {
            Some("its name must consist of letters, digits, hyphens and underscores")
        } else if self.count == 0 || self.count > RULE_COUNT_MAX {
            Some("its peer count is zero or too large")
        } else if !self.end_key.is_empty() && self.start_key >= self.end_key {
            Some("its end key is not after its start key")
        } else if self.borders().any(|key| !is_encoded(key)) {
            Some("its start and end keys must be encoded keys, as shown by `tidewater ctl regions`")
        } else if self.location_labels.len() > LOCATION_LABELS_MAX {
            Some("it has too many location labels")
        } else if self.isolation_level.is_some() && self.isolation_index().is_none() {
            Some("its isolation level is not one of its location labels")
        } else {
            None
        }
    }

    /// Where its range begins and ends, if not with all keys.
    fn borders(&self) -> impl Iterator<Item = &Bytes> {
        [&self.start_key, &self.end_key].into_iter().filter(|key| !key.is_empty())
    }

    fn isolation_index(&self) -> Option<usize> {
        let level = self.isolation_level.as_ref()?;
        self.location_labels.iter().position(|label| label == level)
    }
}

impl Rules {
    pub(crate) fn insert(&mut self, rule: PlacementRule) {
        self.by_id.insert(rule.id.clone(), rule);
        self.note_borders();
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.by_id.remove(id);
        self.note_borders();
    }

    fn note_borders(&mut self) {
        let borders = self.by_id.values().flat_map(PlacementRule::borders);
        // An earlier version took any, and no region can be cut at some.
        self.borders = borders.filter(|key| is_encoded(key)).cloned().collect();
    }

    /// The borders of rules inside of a range, without its ends; an empty end is unbounded.
    pub(crate) fn borders_within(&self, start_key: &[u8], end_key: &[u8]) -> impl Iterator<Item = &Bytes> {
        let after = self.borders.range::<[u8], _>((Bound::Excluded(start_key), Bound::Unbounded));
        after.take_while(move |key| end_key.is_empty() || key[..] < *end_key)
    }

    /// Whether any rule has labels of its own that tell where a store is.
    pub(crate) fn have_location_labels(&self) -> bool {
        self.by_id.values().any(|rule| !rule.location_labels.is_empty())
    }

    pub(crate) fn all(&self) -> impl ExactSizeIterator<Item = &PlacementRule> {
        self.by_id.values()
    }

    /// Whether the rules let a store lead the region that starts at `key`.
    pub(crate) fn let_lead(&self, key: &[u8], store: &metapb::Store) -> bool {
        let mut rules =
            self.by_id.values().filter(|rule| rule.role == ReplicaRole::Leader && rule.holds(key)).peekable();
        rules.peek().is_none()
            || rules.any(|rule| rule.constraints.iter().all(|constraint| constraint.accepts(store)))
    }

    /// What a region that starts at `key` should have: voters first, the pickiest first.
    pub(crate) fn wanted(&self, key: &[u8], default_voters: usize) -> Vec<Wanted<'_>> {
        let matching = self.by_id.values().filter(|rule| rule.holds(key));
        let mut wanted: Vec<_> = matching
            .map(|rule| Wanted {
                role: rule.role.of_peer(),
                count: rule.count,
                constraints: &rule.constraints,
                location_labels: &rule.location_labels,
                isolation_level: rule.isolation_index(),
            })
            .collect();
        if !wanted.iter().any(|rule| rule.role == ReplicaRole::Voter) {
            wanted.push(Wanted {
                role: ReplicaRole::Voter,
                count: default_voters.max(1),
                constraints: &[],
                location_labels: &[],
                isolation_level: None,
            });
        }
        wanted.sort_by_key(|rule| (rule.role, std::cmp::Reverse(rule.constraints.len())));
        wanted
    }
}

/// Whether a key has the form of keys in the store, which all borders of regions have.
fn is_encoded(key: &Bytes) -> bool {
    EncodedKey::from_encoded(key.to_vec()).decode().is_ok()
}

/// A label of a store; an empty one counts as none.
pub(crate) fn label_of<'a>(store: &'a metapb::Store, key: &str) -> Option<&'a str> {
    let label = store.labels.iter().find(|label| label.key == key)?;
    (!label.value.is_empty()).then_some(label.value.as_str())
}
