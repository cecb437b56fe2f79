//! Heartbeats of the store and its regions.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use tidewater_proto::{PdError, metapb, pdpb};
use tokio::sync::mpsc;

use super::RegionManager;
use crate::{region::Region, replica::Lead, replicas::Report};

/// A region that has nothing new to report reports itself with every so many heart beats, while nothing is planned for
/// any region.
const QUIET_ROUNDS: u32 = 6;
/// A store that is to lead nothing, and still does, reports again so soon, and then twice as late each time, until it
/// is time for a regular heart beat. After that it begins anew: what could not move may be able to by then.
const EVICTED_PAUSE_MIN: Duration = Duration::from_millis(500);

/// Reports regularly until the node is gone, and at once when the disk has become slower.
pub(super) async fn heartbeats(manager: Weak<RegionManager>, interval: Duration) {
    let Some(slower) = manager.upgrade().map(|manager| manager.health.slower()) else { return };
    let mut pause = interval;
    loop {
        let is_regular = tokio::time::timeout(pause, slower.notified()).await.is_err() && pause == interval;
        let Some(manager) = manager.upgrade() else { return };
        if is_regular {
            manager.measure_some().await;
        }
        pause = match manager.report().await {
            true if pause == interval => EVICTED_PAUSE_MIN.min(interval),
            true => (pause * 2).min(interval),
            false => interval,
        };
        if is_regular && let Some(replicas) = &manager.replicas {
            replicas.bury_damaged().await;
        }
    }
}

/// A member that is this many entries behind is not caught up.
const PENDING_LAG: u64 = 128;
/// A member that has been silent for this long is reported.
const DOWN_SILENCE: Duration = Duration::from_secs(3);

fn down_peers(region: &metapb::Region, lead: &Lead) -> Vec<pdpb::PeerStats> {
    let silent = lead.group.silent_members(DOWN_SILENCE);
    let find = |id: u64| region.peers.iter().find(|peer| peer.id == id).copied();
    let down = silent
        .into_iter()
        .map(|(id, silence)| pdpb::PeerStats { peer: find(id), down_seconds: silence.as_secs() });
    down.filter(|stats| stats.peer.is_some()).collect()
}

fn pending_peers(region: &metapb::Region, lead: &Lead) -> Vec<metapb::Peer> {
    let others = region.peers.iter().filter(|peer| peer.id != lead.group.peer_id());
    others.filter(|peer| !lead.group.is_caught_up(peer.id, PENDING_LAG)).copied().collect()
}

/// Whether a report would say what the last one has said.
fn is_quiet(region: &Region) -> bool {
    region.load.is_idle()
        && region.lead.as_ref().is_none_or(|lead| {
            down_peers(&region.meta, lead).is_empty() && pending_peers(&region.meta, lead).is_empty()
        })
}

impl RegionManager {
    /// Tells the placement driver how the store and its regions are; returns whether the store should lead none of
    /// them. Failures are left to the next report.
    pub(super) async fn report(&self) -> bool {
        let Some(answer) = self.report_store().await else { return false };
        for region in self.regions.all() {
            let silence = region.load.rounds_reported.load(Ordering::Relaxed);
            let is_quiet = is_quiet(&region);
            let may_rest = answer.is_calm && is_quiet && (1..QUIET_ROUNDS).contains(&silence);
            // That something is over is news, too.
            let silence = if may_rest { silence + 1 } else { u32::from(is_quiet) };
            region.load.rounds_reported.store(silence, Ordering::Relaxed);
            if !may_rest {
                self.report_region(&region).await;
            }
        }
        answer.is_evicted
    }

    /// Tells the placement driver how the store is; `None` if it was not heard.
    pub(super) async fn report_store(&self) -> Option<pdpb::StoreHeartbeatResponse> {
        let regions = self.regions.all();
        let space = self.health.space();
        let snapshots = self.replicas.as_ref().map(|replicas| replicas.snapshot_counts()).unwrap_or_default();
        let damaged = self.replicas.as_ref().map(|replicas| replicas.damaged_peers());
        let (damaged_regions_id, damaged_peers_id) = damaged.into_iter().flatten().unzip();
        let stats = pdpb::StoreStats {
            store_id: self.store_id,
            region_count: self.replicas.as_ref().map_or(regions.len(), |replicas| replicas.count()) as u32,
            used_size: regions.iter().map(|region| region.load.bytes.load(Ordering::Relaxed)).sum(),
            capacity: space.map_or(0, |space| space.total),
            available: space.map_or(0, |space| space.available),
            slow_score: self.health.slow_score(),
            is_busy: self.health.is_full(),
            sending_snap_count: snapshots.sending as u32,
            receiving_snap_count: snapshots.receiving as u32,
            applying_snap_count: snapshots.installing as u32,
            damaged_regions_id,
            damaged_peers_id,
            ..Default::default()
        };
        let heartbeat = pdpb::StoreHeartbeatRequest { stats: Some(stats), ..Default::default() };
        let answer = self.pd.store_heartbeat(heartbeat).await;
        match &answer {
            // A removed store runs until its node has drained, and its health check reports the removal.
            Err(error @ PdError::StoreTombstone { .. }) => tracing::debug!(%error, "store heartbeat failed"),
            Err(error) => tracing::warn!(%error, "store heartbeat failed"),
            Ok(_) => {}
        }
        answer.ok()
    }

    /// Reports a region, and does what it is told to; but not before others can reach this node. The first region of a
    /// cluster would get a second member that nobody hears, and could not be cut any more. The next report is told the
    /// same.
    pub(super) async fn report_region(&self, region: &Arc<Region>) {
        if let Some(order) = self.heartbeat_of(region).await
            && self.is_open.load(Ordering::Acquire)
        {
            self.obey(region, &order);
        }
    }

    /// Reports a region; returns what the placement driver says to it.
    pub(super) async fn heartbeat_of(&self, region: &Region) -> Option<pdpb::RegionHeartbeatResponse> {
        let load = &region.load;
        let (bytes_read, keys_read) = load.reads.news();
        let heartbeat = pdpb::RegionHeartbeatRequest {
            region: Some(region.meta.clone()),
            leader: Some(region.peer),
            bytes_written: load.bytes_written.swap(0, Ordering::Relaxed),
            keys_written: load.keys_written.swap(0, Ordering::Relaxed),
            bytes_read,
            keys_read,
            approximate_size: match load.is_measured.load(Ordering::SeqCst) {
                true => (load.bytes.load(Ordering::Relaxed) >> 20).max(1),
                // Nobody knows, which the placement driver must not take for little.
                false => load.bytes.load(Ordering::Relaxed) >> 20,
            },
            approximate_keys: load.keys.load(Ordering::Relaxed),
            term: region.lead.as_ref().map_or(0, |lead| lead.term),
            down_peers: region.lead.as_ref().map_or_else(Vec::new, |lead| down_peers(&region.meta, lead)),
            pending_peers: region
                .lead
                .as_ref()
                .map_or_else(Vec::new, |lead| pending_peers(&region.meta, lead)),
            ..Default::default()
        };
        match self.pd.region_heartbeat(heartbeat).await {
            Ok(order) => return Some(order),
            // Overtaken by the report of a split or a move.
            Err(PdError::InvalidValue { reason }) => {
                tracing::debug!(reason, region = region.id(), "PD rejected a stale region heartbeat")
            }
            Err(error) => tracing::warn!(%error, region = region.id(), "region heartbeat failed"),
        }
        None
    }
}

/// Sends the heartbeats that replicas ask for, each in its own task because PD may be slow.
pub(super) async fn report_on_request(
    manager: Weak<RegionManager>,
    mut requests: mpsc::UnboundedReceiver<Report>,
) {
    while let Some((report, manager)) = requests.recv().await.zip(manager.upgrade()) {
        tokio::spawn(async move {
            match report {
                Report::Store => drop(manager.report_store().await),
                Report::Region(id) => {
                    if let Some(region) = manager.regions.get(id) {
                        manager.report_region(&region).await;
                    }
                }
            }
        });
    }
}
