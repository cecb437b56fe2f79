//! The messages that detect a data directory that was replaced by an older copy of itself.
//!
//! Raft assumes that a member never forgets a vote or an entry, which a restored disk snapshot does. Every store and PD
//! member therefore keeps a *generation*: a number that rises at each start and every few seconds, and is durable
//! before it is reported. A crash can leave the directory ahead of the reported generation, but never behind.

use crate::pdpb;

/// Reports the generation of a store to PD.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GenerationRequest {
    /// Names the cluster.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::RequestHeader>,
    /// The store.
    #[prost(uint64, tag = "2")]
    pub store_id: u64,
    /// The generation that is durable in its directory.
    #[prost(uint64, tag = "3")]
    pub current: u64,
    /// The highest generation that PD is known to have recorded.
    #[prost(uint64, tag = "4")]
    pub confirmed: u64,
}

/// The response to a [`GenerationRequest`]. A PD that records no generations leaves it empty.
#[derive(Clone, PartialEq, prost::Message)]
pub struct GenerationResponse {
    /// Carries errors.
    #[prost(message, optional, tag = "1")]
    pub header: Option<pdpb::ResponseHeader>,
    /// The generation that is durable in PD. If it is higher than the store's, the store's directory is an older copy.
    #[prost(uint64, tag = "2")]
    pub recorded: u64,
    /// PD has lost a generation that it had confirmed, so its own data is an older copy.
    #[prost(bool, tag = "3")]
    pub is_pd_behind: bool,
    /// The store is not registered.
    #[prost(bool, tag = "4")]
    pub is_store_unknown: bool,
}

/// The generation of a PD member.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub struct MemberGeneration {
    /// The member.
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    /// Identifies its data directory, including copies of it.
    #[prost(uint64, tag = "2")]
    pub instance: u64,
    /// The generation of that directory.
    #[prost(uint64, tag = "3")]
    pub number: u64,
}

/// What PD members tell each other at intervals, as both request and response.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Greeting {
    /// The sender's Raft group, which a forced recovery replaces.
    #[prost(uint64, tag = "1")]
    pub group_id: u64,
    /// Zero while it is not known.
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
    /// The sender.
    #[prost(message, optional, tag = "3")]
    pub sender: Option<MemberGeneration>,
    /// Where the sender listens now.
    #[prost(string, repeated, tag = "4")]
    pub peer_urls: Vec<String>,
    /// The highest generations that the sender has seen of other members.
    #[prost(message, repeated, tag = "5")]
    pub seen: Vec<MemberGeneration>,
    /// The time of the last forced recovery, in microseconds since 1970; zero if there was none.
    #[prost(uint64, tag = "6")]
    pub recovered_micros: u64,
    /// Whether the sender holds the leader's lease.
    #[prost(bool, tag = "7")]
    pub is_leader: bool,
}
