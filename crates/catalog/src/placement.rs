//! Placement policies: how many replicas the rows of a table have and on which stores, under a name.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use tidewater_codec::PhysicalTableId;

use crate::{CiName, TableInfo};

/// The options of a policy, in the order in which SHOW has them.
pub const PLACEMENT_OPTIONS: [&str; 10] = [
    "PRIMARY_REGION",
    "REGIONS",
    "SCHEDULE",
    "CONSTRAINTS",
    "LEADER_CONSTRAINTS",
    "FOLLOWERS",
    "FOLLOWER_CONSTRAINTS",
    "LEARNERS",
    "LEARNER_CONSTRAINTS",
    "SURVIVAL_PREFERENCES",
];

/// Most replicas of a region that a policy may ask for in one role.
const REPLICAS_MAX: u32 = 9;
/// Followers where a policy names no number.
const FOLLOWERS: u32 = 2;

/// A policy as it is stored.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlacementPolicy {
    /// Stays when the policy is altered.
    pub id: i64,
    /// Its name.
    pub name: CiName,
    /// Values as they were written, by the names in [`PLACEMENT_OPTIONS`].
    pub options: BTreeMap<String, String>,
}

/// Some replicas of each region that have the same demands on their stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replicas {
    /// How many they are.
    pub count: u32,
    /// They follow without a vote.
    pub are_learners: bool,
    /// Keys and values of labels that their stores have.
    pub required: Vec<(String, String)>,
    /// And of those that they have not.
    pub forbidden: Vec<(String, String)>,
}

impl PlacementPolicy {
    /// The value of an option; an empty one counts as none.
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Whether it says where the leader is to be: among the first of its [`replicas`](Self::replicas).
    pub fn places_leader(&self) -> bool {
        self.option("PRIMARY_REGION").or(self.option("LEADER_CONSTRAINTS")).is_some()
    }

    /// Keys of the labels by which replicas are kept apart, the widest first.
    pub fn location_labels(&self) -> Vec<String> {
        let list = self.option("SURVIVAL_PREFERENCES").unwrap_or_default();
        items(list.trim_matches(['[', ']'])).into_iter().map(str::to_owned).collect()
    }

    /// What it asks for, or what is wrong with it.
    pub fn replicas(&self) -> Result<Vec<Replicas>, String> {
        let followers = self.count("FOLLOWERS")?;
        let mut all =
            match self.option("PRIMARY_REGION").or(self.option("REGIONS")).or(self.option("SCHEDULE")) {
                Some(_) => self.by_regions(1 + followers.unwrap_or(FOLLOWERS))?,
                None => self.voters(followers)?,
            };
        let learners = self.count("LEARNERS")?;
        let learners = self.of_role("LEARNER_CONSTRAINTS", learners, 0)?.into_iter();
        all.extend(learners.map(|replicas| Replicas { are_learners: true, ..replicas }));
        all.retain(|replicas| replicas.count > 0);
        for are_learners in [false, true] {
            let of_role = all.iter().filter(|replicas| replicas.are_learners == are_learners);
            if of_role.fold(0u32, |sum, replicas| sum.saturating_add(replicas.count)) > REPLICAS_MAX {
                return Err(format!("at most {REPLICAS_MAX} voters and as many learners are allowed"));
            }
        }
        if all.iter().all(|replicas| replicas.are_learners) {
            return Err("it specifies no voters".to_owned());
        }
        if let Some((key, value)) =
            all.iter().find_map(|own| own.required.iter().find(|label| own.contradicts(label)))
        {
            return Err(format!("the constraint {key}={value} conflicts with another constraint"));
        }
        Ok(all)
    }

    fn count(&self, name: &str) -> Result<Option<u32>, String> {
        let parse = |text: &str| text.parse().ok().filter(|count| *count <= REPLICAS_MAX);
        self.option(name)
            .map(|text| parse(text).ok_or_else(|| format!("{name} must be at most {REPLICAS_MAX}")))
            .transpose()
    }

    fn voters(&self, followers: Option<u32>) -> Result<Vec<Replicas>, String> {
        if self.option("CONSTRAINTS").is_some_and(|text| text.starts_with('{')) {
            if ["LEADER_CONSTRAINTS", "FOLLOWERS", "FOLLOWER_CONSTRAINTS"]
                .iter()
                .any(|name| self.option(name).is_some())
            {
                return Err("CONSTRAINTS with replica counts must describe all voters".to_owned());
            }
            return self.of_role("CONSTRAINTS", None, 0);
        }
        let mut voters = self.of_role("LEADER_CONSTRAINTS", Some(1), 1)?;
        for replicas in self.of_role("FOLLOWER_CONSTRAINTS", followers, FOLLOWERS)? {
            // One rule for all that are alike, so that they are kept apart from each other.
            match voters
                .iter_mut()
                .find(|own| (&own.required, &own.forbidden) == (&replicas.required, &replicas.forbidden))
            {
                Some(alike) => alike.count = alike.count.saturating_add(replicas.count),
                None => voters.push(replicas),
            }
        }
        Ok(voters)
    }

    /// An option is a list, `[+disk=ssd, -zone=a]`, or has numbers: `{"+zone=a,+disk=ssd": 2, +zone=b: 1}`.
    fn of_role(&self, name: &str, count: Option<u32>, default: u32) -> Result<Vec<Replicas>, String> {
        let common = match self.option("CONSTRAINTS").filter(|text| !text.starts_with('{')) {
            Some(list) => inside(list, '[', ']')?,
            None => "",
        };
        let text = self.option(name).unwrap_or("[]");
        if !text.starts_with('{') {
            return Ok(vec![Replicas::with(count.unwrap_or(default), [common, inside(text, '[', ']')?])?]);
        }
        if count.is_some() {
            return Err(format!(
                "{name} with replica counts cannot be combined with another count for these replicas"
            ));
        }
        let entry = |entry: &str| {
            let parts =
                entry.rsplit_once(':').and_then(|(labels, count)| Some((labels, count.trim().parse().ok()?)));
            let (labels, count) =
                parts.ok_or_else(|| format!("'{entry}' does not end with a number of replicas"))?;
            Replicas::with(count, [common, unquoted(labels)])
        };
        entries(inside(text, '{', '}')?).into_iter().map(entry).collect()
    }

    /// PRIMARY_REGION and REGIONS mean the label `region`.
    fn by_regions(&self, voters: u32) -> Result<Vec<Replicas>, String> {
        if self.options.keys().any(|name| name.ends_with("CONSTRAINTS") && self.option(name).is_some()) {
            return Err("PRIMARY_REGION, REGIONS and SCHEDULE cannot be combined with constraints".to_owned());
        }
        let mut others = items(self.option("REGIONS").unwrap_or_default());
        let primary = self.option("PRIMARY_REGION").filter(|primary| others.contains(primary));
        let primary = primary.ok_or("PRIMARY_REGION must be one of REGIONS")?;
        others.retain(|region| *region != primary);
        let in_primary = match self.option("SCHEDULE").unwrap_or("EVEN").to_uppercase().as_str() {
            "EVEN" => voters.div_ceil(others.len() as u32 + 1),
            "MAJORITY_IN_PRIMARY" if others.is_empty() => voters,
            "MAJORITY_IN_PRIMARY" => voters / 2 + 1,
            _ => return Err("SCHEDULE must be EVEN or MAJORITY_IN_PRIMARY".to_owned()),
        };
        let in_region = |region: &str, count| Replicas {
            count,
            required: vec![("region".to_owned(), region.to_owned())],
            ..Replicas::default()
        };
        let (rest, regions) = (voters - in_primary, others.len() as u32);
        let spread = (0..)
            .zip(others)
            .map(|(at, region)| in_region(region, rest / regions + u32::from(at < rest % regions)));
        Ok([in_region(primary, in_primary)].into_iter().chain(spread).collect())
    }
}

/// The options, as SHOW has them.
impl fmt::Display for PlacementPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let given = PLACEMENT_OPTIONS.iter().filter_map(|name| {
            let value = self.option(name)?;
            Some(match *name {
                "FOLLOWERS" | "LEARNERS" => format!("{name}={value}"),
                _ => format!("{name}=\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")),
            })
        });
        f.write_str(&given.collect::<Vec<_>>().join(" "))
    }
}

impl Replicas {
    fn with(count: u32, lists: [&str; 2]) -> Result<Self, String> {
        let mut replicas = Replicas { count, ..Replicas::default() };
        for item in lists.into_iter().flat_map(items) {
            let label = item.get(1..).and_then(|label| label.split_once('='));
            let label = label.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
            match (item.as_bytes()[0], label.filter(|(key, value)| !key.is_empty() && !value.is_empty())) {
                (b'+', Some(label)) => replicas.required.push(label),
                (b'-', Some(label)) => replicas.forbidden.push(label),
                _ => return Err(format!("'{item}' is neither +label=value nor -label=value")),
            }
        }
        Ok(replicas)
    }

    fn contradicts(&self, label: &(String, String)) -> bool {
        self.forbidden.contains(label)
            || self.required.iter().any(|(key, value)| *key == label.0 && *value != label.1)
    }
}

impl TableInfo {
    /// Where its keys are stored, with the name of the policy of each place. A partition without one follows its table.
    pub fn placed_parts(&self) -> impl Iterator<Item = (PhysicalTableId, &CiName)> {
        let partitions = self.partitions().iter();
        let mut parts = BTreeMap::new();
        if let Some(policy) = &self.placement_policy {
            parts.extend(self.all_physical_tables().into_iter().map(|id| (id, policy)));
        }
        parts.extend(
            partitions.filter_map(|definition| Some((definition.id, definition.placement_policy.as_ref()?))),
        );
        parts.into_iter()
    }

    /// The policies that it and its partitions name.
    pub fn placement_policies(&self) -> impl Iterator<Item = &CiName> {
        let partitions = self.partitions().iter();
        self.placement_policy
            .iter()
            .chain(partitions.filter_map(|definition| definition.placement_policy.as_ref()))
    }
}

/// The policy that `PLACEMENT POLICY = name` means: DEFAULT is none.
pub fn named_policy(name: &str) -> Option<CiName> {
    (!name.eq_ignore_ascii_case("default")).then(|| CiName::new(name))
}

fn inside(text: &str, open: char, close: char) -> Result<&str, String> {
    let inner = text.strip_prefix(open).and_then(|text| text.strip_suffix(close));
    inner.ok_or_else(|| format!("'{text}' must be enclosed in {open} and {close}"))
}

fn unquoted(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}

fn items(list: &str) -> Vec<&str> {
    list.split(',').map(unquoted).filter(|item| !item.is_empty()).collect()
}

/// The parts between commas that stand outside of quotes.
fn entries(text: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let ends_entry = |character| {
        is_quoted ^= matches!(character, '"' | '\'');
        character == ',' && !is_quoted
    };
    text.split(ends_entry).map(str::trim).filter(|entry| !entry.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replicas(options: &[(&str, &str)]) -> Result<String, String> {
        let options = options.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let text = |own: &Replicas| {
            let signed = own
                .required
                .iter()
                .map(|label| ('+', label))
                .chain(own.forbidden.iter().map(|label| ('-', label)));
            let labels: String = signed.map(|(sign, (key, value))| format!("{sign}{key}={value}")).collect();
            format!("{}{}{labels}", own.count, if own.are_learners { "L" } else { "" })
        };
        let all = PlacementPolicy { id: 1, name: "p".into(), options }.replicas()?;
        Ok(all.iter().map(text).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn options_become_replicas() {
        let regions = [("PRIMARY_REGION", "b"), ("REGIONS", "a, b,c"), ("FOLLOWERS", "4")];
        let majority = [&regions[..], &[("SCHEDULE", "majority_in_primary")]].concat();
        for (options, expected) in [
            (&[("FOLLOWERS", "4")][..], "5"),
            (
                &[("CONSTRAINTS", "[+disk=ssd, -zone=a]"), ("LEARNERS", "1")],
                "3+disk=ssd-zone=a 1L+disk=ssd-zone=a",
            ),
            (&[("CONSTRAINTS", r#"{"+zone=a,+disk=ssd": 2, +zone=b: 1}"#)], "2+zone=a+disk=ssd 1+zone=b"),
            (
                &[("LEADER_CONSTRAINTS", "[+zone=a]"), ("FOLLOWER_CONSTRAINTS", "{+zone=a: 1, +zone=b: 1}")],
                "2+zone=a 1+zone=b",
            ),
            (&regions, "2+region=b 2+region=a 1+region=c"),
            (&majority, "3+region=b 1+region=a 1+region=c"),
        ] {
            assert_eq!(replicas(options).as_deref(), Ok(expected));
        }
    }

    #[test]
    fn what_no_cluster_can_do_is_refused() {
        for options in [
            &[("FOLLOWERS", "9")][..],
            &[("CONSTRAINTS", "+disk=ssd")],
            &[("CONSTRAINTS", "[disk=ssd]")],
            &[("CONSTRAINTS", "[é]")],
            &[("CONSTRAINTS", "[+disk=ssd,-disk=ssd]")],
            &[("CONSTRAINTS", "{+zone=a: 0}")],
            &[("CONSTRAINTS", "{+zone=a: 4294967295, +zone=b: 1}")],
            &[("FOLLOWER_CONSTRAINTS", "{+zone=a: 1}"), ("FOLLOWERS", "2")],
            &[("PRIMARY_REGION", "a"), ("REGIONS", "b")],
            &[("PRIMARY_REGION", "a"), ("REGIONS", "a"), ("CONSTRAINTS", "[+disk=ssd]")],
        ] {
            assert!(replicas(options).is_err(), "{options:?}");
        }
    }
}
