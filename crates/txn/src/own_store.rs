//! Finds the replica of a region in the store of this process.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::{StoreService, kvrpcpb};
use tidewater_types::internal::Shortcut;
use tokio::time::Instant;

use crate::Region;
use crate::cluster::Cluster;

/// The pause between attempts to connect to the stores of a region.
const CONNECT_INTERVAL: Duration = Duration::from_secs(1);

/// A client recognizes its own store by the connection, which it may never have needed if that store leads nothing.
#[derive(Default)]
pub(crate) struct OwnStore {
    id: OnceLock<u64>,
    connected_at: Mutex<Option<Instant>>,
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
        match cluster.stores.opened(peer.store_id) {
            Some(store) if store.is_local() => {
                own.id.get_or_init(|| peer.store_id);
                region.address_to(peer, context);
                context.replica_read = true;
                return Some(store);
            }
            Some(_) => {}
            None => connect(cluster, &region),
        }
    }
    None
}

/// Connects to the followers' stores in the background, because a read must not wait for PD.
#[cold]
fn connect(cluster: &Arc<Cluster>, region: &Arc<Region>) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
    let mut connected_at = cluster.own_store.connected_at.lock();
    if connected_at.is_some_and(|at| at.elapsed() < CONNECT_INTERVAL) {
        return;
    }
    *connected_at = Some(Instant::now());
    let (cluster, stores) =
        (Arc::clone(cluster), Vec::from_iter(region.followers().map(|peer| peer.store_id)));
    runtime.spawn(async move {
        for store_id in stores {
            if let Err(error) = cluster.stores.open(store_id).await {
                tracing::debug!(store = store_id, %error, "failed to connect to the store of a follower");
            }
        }
    });
}
