//! The messages from which PD computes the status of the cluster.
//!
//! Heartbeats are too rare for that, and a sleeping region knows nothing about its members. So PD takes numbered
//! surveys. It does not connect to stores: each store keeps a [`SurveyRequest`] waiting at the PD leader, which
//! responds as soon as a survey begins. The store's next request carries its report.

use crate::pdpb;

/// Delivers a store's report, if it has one, and waits up to a second for a survey other than `survey`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SurveyRequest {
    /// Names the cluster.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::RequestHeader>,
    /// The sender.
    #[prost(uint64, tag = "2")]
    pub store_id: u64,
    /// The last survey that the store has heard of.
    #[prost(uint64, tag = "3")]
    pub survey: u64,
    /// The store's state at some time after it heard of `survey`.
    #[prost(message, optional, tag = "4")]
    pub report: Option<StoreReport>,
}

/// The response to a [`SurveyRequest`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct SurveyResponse {
    /// Carries errors.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::ResponseHeader>,
    /// The latest survey; 0 if this PD takes none.
    #[prost(uint64, tag = "2")]
    pub survey: u64,
    /// How many regions with a voter on the store were unavailable in the last two regular surveys.
    #[prost(uint64, tag = "3")]
    pub unavailable_regions: u64,
}

/// The state of a store and its replicas.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StoreReport {
    /// Why the store cannot serve every request; empty if it can.
    #[prost(string, tag = "1")]
    pub problem: String,
    /// Whether free space is below the reserve.
    #[prost(bool, tag = "2")]
    pub is_full: bool,
    /// The size of the disk; 0 if it is unknown.
    #[prost(uint64, tag = "3")]
    pub capacity_bytes: u64,
    /// The free space on it.
    #[prost(uint64, tag = "4")]
    pub available_bytes: u64,
    /// The peers that are running, and lead or are in contact with a leader.
    #[prost(uint64, repeated, tag = "5")]
    pub connected_peers: Vec<u64>,
    /// The peers whose data is damaged.
    #[prost(uint64, repeated, tag = "6")]
    pub damaged_peers: Vec<u64>,
    /// The regions that the store serves.
    #[prost(message, repeated, tag = "7")]
    pub leaders: Vec<LeaderReport>,
    /// The PD member in the same process, or 0.
    #[prost(uint64, tag = "8")]
    pub member_id: u64,
    /// Whether the process has begun to shut down.
    #[prost(bool, tag = "9")]
    pub is_stopping: bool,
}

/// A leader's view of its region.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LeaderReport {
    /// The region.
    #[prost(uint64, tag = "1")]
    pub region_id: u64,
    /// The Raft term; 0 in a standalone server.
    #[prost(uint64, tag = "2")]
    pub term: u64,
    /// The version of the region's membership.
    #[prost(uint64, tag = "3")]
    pub conf_ver: u64,
    /// The peers that have nearly the whole log, including the leader.
    #[prost(uint64, repeated, tag = "4")]
    pub current_peers: Vec<u64>,
    /// The peers that do not respond to the leader.
    #[prost(uint64, repeated, tag = "5")]
    pub silent_peers: Vec<u64>,
}

/// Asks PD to take a survey and return the status of the cluster.
#[derive(Clone, PartialEq, prost::Message)]
pub struct StatusRequest {
    /// Names the cluster.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::RequestHeader>,
    /// Also asks whether these stores and PD members can be stopped together. Each is a store ID, a member name, an
    /// address or a host. One that matches nothing is an error, unless it is prefixed with `?`.
    #[prost(string, repeated, tag = "2")]
    pub stopping: Vec<String>,
}

/// The response to a [`StatusRequest`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct StatusResponse {
    /// Carries errors.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::ResponseHeader>,
    /// The status, as `tidewater ctl status --json` prints it.
    #[prost(string, tag = "2")]
    pub json: String,
}
