//! The status of the cluster, which commands, the dashboard and the metrics all show.
//!
//! The leader takes a survey of the stores (`survey`) and asks the other members. `assess`, a pure function, turns the
//! responses into a [`ClusterStatus`]. Only responses given after the request count, so a store that died a moment ago
//! is never reported as up. What cannot be determined is unknown, which is neither healthy nor safe to stop.

mod assess;
mod survey;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};

pub(crate) use assess::{Condition, Facts, MemberFacts, RegionFacts, StoreFacts, assess, select};
pub(crate) use survey::Surveys;

/// The state of the stores, regions and PD members at one moment.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// Whether `problems` is empty.
    pub healthy: bool,
    /// What requires attention, the most serious first.
    pub problems: Vec<String>,
    /// What is worth knowing, but does not make the cluster unhealthy.
    pub warnings: Vec<String>,
    /// The active cluster version.
    pub cluster_version: String,
    /// The regions, by state.
    pub regions: RegionSummary,
    /// The stores that have not been removed.
    pub stores: Vec<StoreStatus>,
    /// The members of PD.
    pub members: Vec<MemberStatus>,
    /// Whether the stores and members named in the request can be stopped together.
    pub can_stop: Option<StopVerdict>,
}

/// Each region is in at most one of the sets.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegionSummary {
    /// The number of regions that PD knows.
    pub total: u64,
    /// Without a leader or a majority.
    pub unavailable: RegionSet,
    /// Available, but with fewer up-to-date voters than the placement rules require.
    pub under_replicated: RegionSet,
    /// May have a majority, but no leader has confirmed it.
    pub unknown: RegionSet,
}

/// A number of regions.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RegionSet {
    /// How many there are.
    pub count: u64,
    /// The IDs of the first few.
    pub examples: Vec<u64>,
}

/// Whether a store or member responds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Liveness {
    /// It responds.
    Up,
    /// It does not respond.
    Down,
    /// It has not yet contacted a PD leader that was elected a short time ago.
    #[default]
    Unknown,
}

impl Liveness {
    /// The name in JSON and in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Down => "down",
            Self::Unknown => "unknown",
        }
    }
}

/// One store.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoreStatus {
    /// Its ID.
    pub id: u64,
    /// Its address; empty in a standalone server.
    pub address: String,
    /// The release that it last ran.
    pub version: String,
    /// Whether it responds.
    pub state: Liveness,
    /// Whether its replicas are being moved away so that it can be removed.
    pub removing: bool,
    /// The replicas that are assigned to it.
    pub replicas: u64,
    /// For a store that the request names: its replicas that the placement rules allow on no other store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stranded_replicas: Option<u64>,
    /// The regions that it leads now.
    pub leaders: u64,
    /// The regions with a voter on it that are unavailable.
    pub unavailable_regions: u64,
    /// The size of its disk, if it responds and knows.
    pub capacity_bytes: Option<u64>,
    /// The free space on it.
    pub available_bytes: Option<u64>,
    /// Whether it can be stopped now.
    pub can_stop: StopVerdict,
}

/// One member of PD.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MemberStatus {
    /// Its name.
    pub name: String,
    /// Its first client URL; empty in a standalone server.
    pub url: String,
    /// The cluster versions that it supports, if it responds.
    pub cluster_versions: Option<String>,
    /// Whether it responds.
    pub state: Liveness,
    /// Whether it is the leader.
    pub leader: bool,
    /// Whether it can be stopped now.
    pub can_stop: StopVerdict,
}

/// Whether every region and PD keep a majority of up-to-date voters after a stop.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StopVerdict {
    /// Whether they do.
    pub safe: bool,
    /// Why, or why not.
    pub reason: String,
}
