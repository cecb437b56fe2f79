//! The state of the cluster as metrics.

use std::collections::BTreeSet;

use metrics::gauge;
use tidewater_codec::TimeStamp;

use super::PlacementDriver;
use crate::status::{ClusterStatus, Liveness};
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
        let leaders = if store.is_alive { store.leader_count } else { 0 };
        gauge!("tidewater_pd_store_leaders", "store" => store.id.to_string()).set(leaders as f64);
    }
    gauge!("tidewater_pd_regions").set(pd.region_count() as f64);
    let safe_point = TimeStamp::new(pd.cluster.read().safe_points.gc);
    gauge!("tidewater_pd_gc_safe_point_timestamp_seconds").set(safe_point.physical_ms() as f64 / 1e3);
}

/// Called after each regular survey. The timestamp is 0 on members that do not lead.
pub(super) fn publish_status(pd: &PlacementDriver, status: &ClusterStatus) {
    gauge!("tidewater_pd_status_timestamp_seconds").set(pd.now_micros() as f64 / 1e6);
    gauge!("tidewater_pd_cluster_healthy").set(u8::from(status.healthy));
    gauge!("tidewater_pd_unavailable_regions").set(status.regions.unavailable.count as f64);
    gauge!("tidewater_pd_under_replicated_regions").set(status.regions.under_replicated.count as f64);
    gauge!("tidewater_pd_unknown_regions").set(status.regions.unknown.count as f64);
    let stores = status.stores.iter();
    gauge!("tidewater_pd_down_stores")
        .set(stores.clone().filter(|store| store.state != Liveness::Up).count() as f64);
    let members = status.members.iter();
    gauge!("tidewater_pd_down_members")
        .set(members.clone().filter(|member| member.state != Liveness::Up).count() as f64);
    let verdicts = stores.clone().map(|store| &store.can_stop).chain(members.map(|member| &member.can_stop));
    gauge!("tidewater_pd_unsafe_to_stop").set(verdicts.filter(|verdict| !verdict.safe).count() as f64);
    let releases: BTreeSet<&String> = stores.map(|store| &store.version).collect();
    gauge!("tidewater_pd_store_releases").set(releases.len() as f64);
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
