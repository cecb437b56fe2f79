//! The messages from which PD learns which node uses which regions, so that it can move their leaders there.
//!
//! A node is identified by its store. All counts cover the time since the store's previous report.

use crate::pdpb;

/// The load of one node. Its store sends it twice a second.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadReport {
    /// Names the cluster.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::RequestHeader>,
    /// The node's store.
    #[prost(uint64, tag = "2")]
    pub store_id: u64,
    /// The node's PD member; zero if it has none.
    #[prost(uint64, tag = "3")]
    pub member_id: u64,
    /// The store is handing its leaders over.
    #[prost(bool, tag = "4")]
    pub is_stopping: bool,
    /// The timestamps that the node's clients took.
    #[prost(uint64, tag = "5")]
    pub timestamps: u64,
    /// The requests that the node's clients sent, to whichever store.
    #[prost(message, repeated, tag = "6")]
    pub sent: Vec<RegionRequests>,
    /// The reads that the store served, for whichever client.
    #[prost(message, repeated, tag = "7")]
    pub served: Vec<RegionReads>,
    /// Absent if it is not measured.
    #[prost(message, optional, tag = "8")]
    pub cpu: Option<CpuLoad>,
}

impl LoadReport {
    /// The length of each list. A node that uses more regions reports the busiest.
    pub const REGIONS_MAX: usize = 1_024;
}

/// The requests that a node sent to one region.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RegionRequests {
    /// The region.
    #[prost(uint64, tag = "1")]
    pub region_id: u64,
    /// Messages and direct calls.
    #[prost(uint64, tag = "2")]
    pub requests: u64,
}

/// The reads that a store served from one region.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct RegionReads {
    /// The region.
    #[prost(uint64, tag = "1")]
    pub region_id: u64,
    /// Messages and direct calls.
    #[prost(uint64, tag = "2")]
    pub requests: u64,
    /// The keys that plan fragments examined.
    #[prost(uint64, tag = "3")]
    pub keys: u64,
    /// The bytes that they returned.
    #[prost(uint64, tag = "4")]
    pub bytes: u64,
}

/// The CPU load of a process, in thousandths of a core.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct CpuLoad {
    /// What the process used.
    #[prost(uint32, tag = "1")]
    pub used: u32,
    /// What it could have used in addition, within both its limit and the machine's idle time.
    #[prost(uint32, tag = "2")]
    pub spare: u32,
    /// What it may use on an otherwise idle machine.
    #[prost(uint32, tag = "3")]
    pub limit: u32,
}

/// The response to a [`LoadReport`]. A PD that takes no such reports leaves it empty.
#[derive(Clone, PartialEq, prost::Message)]
pub struct LoadResponse {
    /// Carries errors.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::ResponseHeader>,
    /// Whether PD uses the reports.
    #[prost(bool, tag = "2")]
    pub is_accepted: bool,
    /// The store should send its heartbeat now, because this PD leader has not received one.
    #[prost(bool, tag = "3")]
    pub wants_store_heartbeat: bool,
    /// Regions that should send their heartbeats now, because PD has a command for them or lacks their status.
    #[prost(uint64, repeated, tag = "4")]
    pub wanted_heartbeats: Vec<u64>,
    /// Regions that should not be split by load, because both parts would stay on this store.
    #[prost(uint64, repeated, tag = "5")]
    pub unsplit_regions: Vec<u64>,
}
