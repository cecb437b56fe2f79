//! Faster heartbeats while a small cluster gets its first stores.
//!
//! PD gives its orders in the responses to heartbeats, a few per store at a time. At the regular interval, the regions
//! of a new cluster would wait most of a minute for replicas that take milliseconds to copy.

use std::sync::Arc;
use std::time::Duration;

use tidewater_kv::Node;
use tidewater_proto::{PdService, pdpb};
use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_millis(500);
/// How long the heartbeats stay fast after a store has joined.
const DURATION: Duration = Duration::from_secs(15);
/// With more regions, copying dominates and the heartbeats are a load of their own.
const REGIONS_MAX: usize = 256;
/// The default number of replicas.
const STORES_ENOUGH: usize = 3;

/// Returns once the cluster has enough stores and none has joined recently.
pub(crate) async fn hasten_replication(node: Arc<Node>, pd: Arc<dyn PdService>) {
    let (mut stores, mut until) = (1, Instant::now());
    while stores < STORES_ENOUGH || Instant::now() < until {
        sleep(INTERVAL).await;
        let request = pdpb::GetAllStoresRequest { exclude_tombstone_stores: true, ..Default::default() };
        let Ok(response) = pd.get_all_stores(request).await else { continue };
        if response.stores.len() > stores {
            until = Instant::now() + DURATION;
        }
        stores = response.stores.len();
        if Instant::now() < until && node.region_count() <= REGIONS_MAX {
            node.report_now().await;
        }
    }
}
