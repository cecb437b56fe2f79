//! Items for other Tidewater crates. They are not part of the stable API.

pub use crate::cluster_version::{
    ClusterVersion, NodeVersions, VersionRange, VersionRequest, VersionResponse,
};
