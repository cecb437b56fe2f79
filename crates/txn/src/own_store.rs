//! Finds the replica of a region in the store of this process.

use std::sync::{Arc, OnceLock};

use tidewater_proto::{StoreService, kvrpcpb, pdpb};
use tidewater_types::internal::Shortcut;

use crate::Region;
use crate::cluster::Cluster;

/// A client recognizes its own store by the connection, which it may never have needed if that store leads nothing.
#[derive(Default)]
pub(crate) struct OwnStore {
    id: OnceLock<u64>,
}

/// Addresses a read to the follower of a key in this process, if there is one and the shortcut may be taken.
pub(crate) fn own_follower(
    cluster: &Arc<Cluster>,
    context: &mut kvrpcpb::Context,
    key: &[u8],
) -> Option<Arc<dyn StoreService>> {
    let is_enabled = [Shortcut::DirectReads, Shortcut::OwnFollower].map(|each| cluster.shortcuts.has(each));
    if is_enabled.contains(&false) || cluster.counts.get().is_none() || cluster.key_form.prefix().is_some() {
        return None;
    }
    let (region, own) = (cluster.regions.find(key)?, &cluster.own_store);
    for peer in region.followers().filter(|peer| own.id.get().is_none_or(|id| *id == peer.store_id)) {
        if let Some(store) = cluster.stores.opened(peer.store_id).filter(|store| store.is_local()) {
            own.id.get_or_init(|| peer.store_id);
            region.address_to(peer, context);
            context.replica_read = true;
            return Some(store);
        }
    }
    look_for_replica(cluster, region, key);
    None
}

/// Looks for a replica in this process, in the background, because a read must not wait for PD. Stores accept requests
/// that name former members, so nothing else corrects a region that was cached before it got its replicas.
#[cold]
fn look_for_replica(cluster: &Arc<Cluster>, region: Arc<Region>, key: &[u8]) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    if !cluster.member_lookups.is_due() {
        return;
    }
    let request = pdpb::GetRegionRequest { region_key: cluster.key_form.boundary(key), ..Default::default() };
    let cluster = Arc::clone(cluster);
    runtime.spawn(async move {
        let region = newer_region(&cluster, &region, request).await.unwrap_or(region);
        for store_id in Vec::from_iter(region.followers().map(|peer| peer.store_id)) {
            if let Err(error) = cluster.stores.open(store_id).await {
                tracing::debug!(store = store_id, %error, "failed to connect to the store of a follower");
            }
        }
    });
}

/// A region of the same epoch stays in the cache, because the client may know a newer leader than PD does.
async fn newer_region(
    cluster: &Cluster,
    known: &Region,
    request: pdpb::GetRegionRequest,
) -> Option<Arc<Region>> {
    let response = cluster.pd.get_region(request).await.ok()?;
    let region = cluster.region(response.region?, response.leader.as_ref()).ok()??;
    (region.epoch() > known.epoch()).then(|| cluster.regions.insert(region))
}
