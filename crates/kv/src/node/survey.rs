//! Answers PD's surveys, from which it computes the status of the cluster.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};

use tidewater_proto::PdService;
use tidewater_proto::internal::{LeaderReport, StoreReport, SurveyRequest};
use tokio::time::{Duration, Instant, sleep_until, timeout};

use super::Node;
use crate::health::Health;
use crate::region::Region;

/// The shortest interval between requests that bring nothing new. A PD that takes surveys holds them for longer.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(500);
/// A stalled engine must not delay the report.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);
/// A member that lacks more log entries has not caught up.
const LAG_MAX: u64 = 128;
/// A leader and a follower that have not heard from each other for longer are disconnected.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Keeps a request waiting at PD until the node is gone.
pub(super) async fn answer(node: Weak<Node>, pd: Arc<dyn PdService>, health: Arc<Health>, store_id: u64) {
    let (mut survey, mut report) = (0, None);
    while node.strong_count() > 0 {
        let sent = Instant::now();
        let response =
            pd.poll_survey(SurveyRequest { header: None, store_id, survey, report: report.take() }).await;
        health.note_pd(response.as_ref().map(|response| response.unavailable_regions));
        // After an error, the report may be lost, so the current survey is answered again.
        let previous = std::mem::replace(&mut survey, response.map_or(0, |response| response.survey));
        if survey == previous || survey == 0 {
            sleep_until(sent + POLL_INTERVAL_MIN).await;
        } else if let Some(node) = node.upgrade() {
            report = Some(node.survey_report().await);
        }
    }
}

impl Node {
    async fn survey_report(&self) -> StoreReport {
        let (checked, unreachable) =
            tokio::join!(timeout(CHECK_TIMEOUT, self.check_own_health()), self.unreachable_stores());
        let problem = checked.unwrap_or_else(|_| Err("the storage engine does not respond".to_owned())).err();
        let regions = self.regions.all();
        let (connected_peers, damaged_peers) = match &self.replicas {
            None => (regions.iter().map(|region| region.peer.id).collect(), Vec::new()),
            Some(replicas) => {
                let groups = replicas.all().into_iter().map(|replica| replica.group.clone());
                let connected = groups.filter(|group| {
                    group.failure().is_none() && (group.is_leading() || group.hears_leader(SILENCE_MAX))
                });
                let damaged = replicas.damaged_peers().into_iter().map(|(_, peer_id)| peer_id);
                (connected.map(|group| group.peer_id()).collect(), damaged.collect())
            }
        };
        let space = self.health.space();
        let mut report = StoreReport {
            problem: problem.unwrap_or_default(),
            is_full: self.health.is_full(),
            capacity_bytes: space.map_or(0, |space| space.total),
            available_bytes: space.map_or(0, |space| space.available),
            connected_peers,
            damaged_peers,
            leaders: regions.iter().filter_map(|region| leader_report(region, &unreachable)).collect(),
            ..StoreReport::default()
        };
        self.load_sources().complete(&mut report);
        if report.is_stopping && report.problem.is_empty() {
            report.problem = "the process is shutting down".to_owned();
        }
        report
    }

    /// Probes the stores of the regions that hibernate under this leader, which sends them no heartbeats.
    async fn unreachable_stores(&self) -> BTreeSet<u64> {
        let Some(replicas) = &self.replicas else { return BTreeSet::new() };
        let mut stores = BTreeSet::new();
        for region in self.regions.all() {
            if region.lead.as_ref().is_some_and(|lead| lead.group.is_asleep()) {
                stores.extend(region.meta.peers.iter().map(|peer| peer.store_id));
            }
        }
        replicas.raft_node().unreachable_among(stores, CHECK_TIMEOUT).await
    }
}

fn leader_report(region: &Region, unreachable: &BTreeSet<u64>) -> Option<LeaderReport> {
    let mut report = LeaderReport {
        region_id: region.id(),
        conf_ver: region.meta.region_epoch.map_or(0, |epoch| epoch.conf_ver),
        current_peers: vec![region.peer.id],
        ..LeaderReport::default()
    };
    let Some(lead) = &region.lead else { return Some(report) };
    if !lead.group.is_leading() || lead.group.failure().is_some() {
        return None;
    }
    report.term = lead.term;
    // One missed probe does not prove that a store is down, but it is no longer known to be up to date.
    let is_reachable = |store_id| !lead.group.is_asleep() || !unreachable.contains(&store_id);
    let others =
        region.meta.peers.iter().filter(|peer| peer.id != region.peer.id && is_reachable(peer.store_id));
    let others = others.map(|peer| peer.id);
    report.current_peers.extend(others.filter(|id| lead.group.is_caught_up(*id, LAG_MAX)));
    report.silent_peers = lead.group.silent_members(SILENCE_MAX).into_iter().map(|(id, _)| id).collect();
    Some(report)
}
