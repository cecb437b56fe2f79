//! The state of the cluster as metrics.

use metrics::gauge;
use tidewater_codec::TimeStamp;

use super::PlacementDriver;
use crate::{StoreInfo, StoreState};

/// Called for each store heartbeat, which only the leader receives. Queries recognize the stale values of a former
/// leader by the heartbeat timestamp.
pub(super) fn publish(pd: &PlacementDriver, reporting_store: u64) {
    gauge!("tidewater_pd_heartbeat_timestamp_seconds").set(pd.now_micros() as f64 / 1e6);
    let stores = pd.stores();
    for state in ["up", "disconnected", "down", "offline", "tombstone"] {
        let count = stores.iter().filter(|store| state_of(store) == state).count();
        gauge!("tidewater_pd_stores", "state" => state).set(count as f64);
    }
    for store in stores.iter().filter(|store| store.id == reporting_store || state_of(store) != "up") {
        gauge!("tidewater_pd_store_regions", "store" => store.id.to_string()).set(store.region_count as f64);
        gauge!("tidewater_pd_store_leaders", "store" => store.id.to_string()).set(store.leader_count as f64);
    }
    gauge!("tidewater_pd_regions").set(pd.region_count() as f64);
    let safe_point = TimeStamp::new(pd.cluster.read().safe_points.gc);
    gauge!("tidewater_pd_gc_safe_point_timestamp_seconds").set(safe_point.physical_ms() as f64 / 1e3);
}

fn state_of(store: &StoreInfo) -> &'static str {
    match store.state {
        StoreState::Tombstone => "tombstone",
        StoreState::Offline => "offline",
        StoreState::Up if store.is_lost => "down",
        StoreState::Up if !store.is_alive => "disconnected",
        StoreState::Up => "up",
    }
}
