//! The cluster versions that the SQL nodes support.

use tidewater_proto::internal::{NodeVersions, VersionRange};

use crate::error::DdlError;
use crate::meta::Meta;

/// Lists the SQL nodes whose lease has not expired. A node that runs alone has no record.
pub async fn node_versions(meta: &mut Meta<'_>) -> Result<Vec<NodeVersions>, DdlError> {
    let now = meta.now();
    let mut nodes = Vec::new();
    for (id, record) in meta.nodes().await? {
        if !record.is_expired(now) {
            let address = &record.info.address;
            let name = if address.is_empty() { id.to_string() } else { format!("{id} at {address}") };
            nodes.push(NodeVersions::new(
                "SQL node",
                name,
                VersionRange::from_report(&record.cluster_versions),
            ));
        }
    }
    Ok(nodes)
}
