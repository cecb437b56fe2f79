//! Items that only other Tidewater crates use. They are not part of the stable API.

pub mod branch;
pub mod command;
pub mod handles;
pub mod wire;

pub use crate::cluster_version::{
    ClusterVersion, NodeVersions, VersionRange, VersionRequest, VersionResponse, is_store_encrypted,
    own_store_version,
};
pub use crate::generation::{GenerationRequest, GenerationResponse, Greeting, MemberGeneration};
pub use crate::load::{CpuLoad, LoadReport, LoadResponse, RegionReads, RegionRequests};
pub use crate::packages::rangelockpb;
pub use crate::survey::{
    LeaderReport, StatusRequest, StatusResponse, StoreReport, SurveyRequest, SurveyResponse,
};
