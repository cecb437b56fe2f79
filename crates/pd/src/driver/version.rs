//! The active cluster version: raising it, and refusing stores that do not support it.

use std::time::Duration;

use tidewater_proto::internal::{
    ClusterVersion, NodeVersions, VersionRange, VersionRequest, VersionResponse, is_store_encrypted,
};
use tidewater_proto::{PdError, metapb};

use super::PlacementDriver;
use super::checks::{invalid, is_gone};
use crate::cluster::{Cluster, Update};

impl PlacementDriver {
    pub(crate) fn active_version(&self) -> ClusterVersion {
        self.cluster.read().version
    }

    /// Serves a request for the cluster version. `members` describes the members of PD.
    pub(crate) async fn answer_version(
        &self,
        request: VersionRequest,
        members: Vec<NodeVersions>,
    ) -> Result<VersionResponse, PdError> {
        let silence_max = self.plans.lock().config.store_silence_max;
        let now = self.clock.now_micros();
        if !request.raise_to.is_empty() {
            let target = ClusterVersion::parse(&request.raise_to)
                .ok_or_else(|| invalid(format!("{:?} is not a cluster version", request.raise_to)))?;
            let (members, ignores_down_nodes) = (members.clone(), request.ignores_down_nodes);
            // Stores register under the same lock, so none can slip in between the check and the change.
            self.update(move |cluster| {
                if cluster.version >= target {
                    return Ok((Vec::new(), ()));
                }
                let obstacle = |node: &NodeVersions| {
                    let is_awaited = node.is_down && !ignores_down_nodes;
                    node.objection_to(target)
                        .or_else(|| is_awaited.then(|| format!("{} {} is down", node.kind, node.name)))
                };
                let nodes = with_stores(members, cluster, now, silence_max);
                let obstacles: Vec<String> = nodes.iter().filter_map(obstacle).collect();
                if !obstacles.is_empty() {
                    return Err(invalid(obstacles.join("; ")));
                }
                tracing::info!(version = %target, "raising the cluster version");
                Ok((vec![Update::Version(target)], ()))
            })
            .await?;
        }
        let cluster = self.cluster.read();
        let nodes =
            if request.lists_nodes { with_stores(members, &cluster, now, silence_max) } else { Vec::new() };
        Ok(VersionResponse { header: self.header(), active: cluster.version.to_string(), nodes })
    }
}

/// Refuses a store that cannot run at the active version, and a new one that would store encrypted data in plain text.
pub(super) fn check_store(cluster: &Cluster, store: &metapb::Store) -> Result<(), PdError> {
    if !cluster.stores.contains_key(&store.id) && !is_store_encrypted(store) {
        let mut others = cluster.stores.values().map(|record| &record.store).filter(|other| !is_gone(other));
        if others.next().is_some_and(is_store_encrypted) && others.all(is_store_encrypted) {
            let reason = "every store of the cluster is encrypted: start the new store in an empty directory, with \
                          --encryption-key-file or --encryption-key-command";
            return Err(invalid(reason.to_owned()));
        }
    }
    match describe(store).objection_to(cluster.version) {
        Some(objection) => Err(invalid(format!("{objection}, which is active: start a release that does"))),
        None => Ok(()),
    }
}

fn with_stores(
    mut nodes: Vec<NodeVersions>,
    cluster: &Cluster,
    now_micros: i64,
    silence_max: Duration,
) -> Vec<NodeVersions> {
    for record in cluster.stores.values().filter(|record| !is_gone(&record.store)) {
        let is_down = record.short_silence(now_micros, silence_max).is_none();
        nodes.push(NodeVersions { is_down, ..describe(&record.store) });
    }
    nodes
}

fn describe(store: &metapb::Store) -> NodeVersions {
    let name = format!("{} at {}", store.id, store.address);
    NodeVersions::new("store", name, VersionRange::from_store_version(&store.version))
}
