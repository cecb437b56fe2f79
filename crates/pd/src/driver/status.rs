//! Gathers the facts from which the status of the cluster is computed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidewater_proto::internal::{
    LeaderReport, StatusResponse, StoreReport, SurveyRequest, SurveyResponse, VersionRange,
};
use tidewater_proto::{PdError, metapb};

use super::PlacementDriver;
use super::checks::{invalid, is_gone, is_tombstone};
use crate::cluster::StoreRecord;
use crate::schedule::{Context, ReplicaRole, is_stranded, violates_rules};
use crate::status::{
    self, ClusterStatus, Condition, Facts, Liveness, MemberFacts, MemberStatus, RegionFacts, StoreFacts,
    StoreStatus,
};

/// How long a split or a leader transfer gets before the survey is repeated.
const SETTLING_TIME: Duration = Duration::from_millis(300);
/// Idle regions send a heartbeat every minute.
const REGION_SILENCE_MAX_MICROS: i64 = 150_000_000;

impl PlacementDriver {
    pub(super) async fn answer_survey_poll(&self, request: SurveyRequest) -> Result<SurveyResponse, PdError> {
        let store_id = request.store_id;
        let is_removed = self.cluster.read().stores.get(&store_id).map(|record| is_gone(&record.store));
        if is_removed.ok_or(PdError::StoreNotFound { store_id })? {
            return Err(PdError::StoreTombstone { store_id });
        }
        let response = self.surveys.poll(request).await;
        Ok(SurveyResponse { header: self.header(), ..response })
    }

    /// Takes a survey. `members` asks the members of PD meanwhile, and `stopping` is as in a status request.
    pub(crate) async fn status(
        &self,
        members: impl Future<Output = Vec<MemberFacts>>,
        stopping: &[String],
    ) -> Result<ClusterStatus, PdError> {
        let assess = |facts: &Facts| {
            let selection = (!stopping.is_empty()).then(|| status::select(facts, stopping));
            let selection = selection.transpose().map_err(invalid)?;
            let mut status = status::assess(facts, selection.as_ref());
            for store in &mut status.stores {
                let is_named = selection.as_ref().is_some_and(|it| it.stores.contains(&store.id));
                store.stranded_replicas = is_named.then(|| self.stranded_replicas(store.id));
            }
            Ok(status)
        };
        let (members, reports) = tokio::join!(members, self.survey());
        let facts = self.facts(members, &reports);
        let status: ClusterStatus = assess(&facts)?;
        // Stores do not report at the same instant, so a region may have been between two leaders.
        let is_in_doubt = status.regions.unavailable.count + status.regions.unknown.count > 0;
        if !is_in_doubt || status.stores.iter().any(|store| store.state != Liveness::Up) {
            return Ok(status);
        }
        tokio::time::sleep(SETTLING_TIME).await;
        let reports = self.survey().await;
        assess(&self.facts(facts.members, &reports))
    }

    pub(crate) fn status_response(&self, status: &ClusterStatus) -> StatusResponse {
        let json = serde_json::to_string(status).expect("the status consists of plain data");
        StatusResponse { header: self.header(), json }
    }

    /// Publishes the result of a regular survey to the metrics and the stores.
    pub(crate) fn publish_status(&self, status: &ClusterStatus) {
        super::gauges::publish_status(self, status);
        self.surveys.conclude(status);
    }

    async fn survey(&self) -> BTreeMap<u64, Arc<StoreReport>> {
        let awaited: Vec<u64> = {
            let (plans, cluster) = (self.plans.lock(), self.cluster.read());
            let ctx = plans.coordinator.context(&plans.config, &cluster, self.clock.now_micros());
            let may_respond = |record: &&StoreRecord| {
                let is_heard = record.short_silence(ctx.now_micros, ctx.config.store_silence_max).is_some();
                answers_surveys(&record.store) && !is_gone(&record.store) && (is_heard || is_new_leader(&ctx))
            };
            cluster.stores.values().filter(may_respond).map(|record| record.store.id).collect()
        };
        self.surveys.take(&awaited).await
    }

    fn facts(&self, members: Vec<MemberFacts>, reports: &BTreeMap<u64, Arc<StoreReport>>) -> Facts {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let ctx = plans.coordinator.context(&plans.config, &cluster, self.clock.now_micros());
        let stores = cluster.stores.values().filter(|record| !is_tombstone(&record.store));
        let voters = if ctx.config.replicated { ctx.replication.max_replicas } else { 1 };
        let regions = cluster.regions.scan(&[], &[]).map(|record| {
            let rules = cluster.rules.wanted(&record.region.start_key, voters);
            let count = |role: ReplicaRole| {
                rules.iter().filter(|rule| rule.role == role).map(|rule| rule.count).sum()
            };
            let holders =
                record.region.peers.iter().filter_map(|peer| Some(&ctx.store(peer.store_id)?.store));
            RegionFacts {
                record: record.clone(),
                violates_rules: violates_rules(&rules, &record.region, &Vec::from_iter(holders)),
                voters_required: count(ReplicaRole::Voter),
                learners_required: count(ReplicaRole::Learner),
            }
        });
        Facts {
            cluster_version: cluster.version.to_string(),
            stores: stores
                .map(|record| self.store_facts(&ctx, record, reports.get(&record.store.id)))
                .collect(),
            members,
            regions: regions.collect(),
        }
    }

    /// A store that is down counts as a place for a replica, because it may return.
    fn stranded_replicas(&self, store_id: u64) -> u64 {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let ctx = plans.coordinator.context(&plans.config, &cluster, self.clock.now_micros());
        let Some(leaving) = ctx.store(store_id) else { return 0 };
        let mut staying: Vec<&metapb::Store> = cluster.stores.values().map(|record| &record.store).collect();
        staying.retain(|store| store.id != store_id && !is_gone(store) && !ctx.is_leaving(store.id));
        let ids = cluster.regions.of_store(store_id).into_iter().flat_map(|regions| &regions.peers);
        let stranded = ids.filter_map(|id| cluster.regions.by_id(*id)).filter(|record| {
            let rules = cluster.rules.wanted(&record.region.start_key, ctx.replication.max_replicas);
            is_stranded(&rules, &record.region, &leaving.store, &staying)
        });
        stranded.count() as u64
    }

    fn store_facts(
        &self,
        ctx: &Context<'_>,
        record: &StoreRecord,
        report: Option<&Arc<StoreReport>>,
    ) -> StoreFacts {
        let store = &record.store;
        let (report, was_heard) = match answers_surveys(store) {
            true => (report.cloned(), self.surveys.has_reported(store.id) || record.heard_micros != 0),
            false => {
                (ctx.is_alive(store.id).then(|| Arc::new(self.report_from_heartbeats(ctx, record))), false)
            }
        };
        let report = report.filter(|_| !is_gone(store));
        let state = match report {
            Some(_) => Liveness::Up,
            None if is_new_leader(ctx) && !was_heard && !is_gone(store) => Liveness::Unknown,
            None => Liveness::Down,
        };
        let status = StoreStatus {
            id: store.id,
            address: store.address.clone(),
            version: store.version.split('+').next().unwrap_or_default().to_owned(),
            state,
            removing: ctx.is_leaving(store.id),
            ..StoreStatus::default()
        };
        StoreFacts { status, report }
    }

    /// Stores of release 0.1.1 answer no surveys, so their last heartbeats stand in during an upgrade.
    fn report_from_heartbeats(&self, ctx: &Context<'_>, record: &StoreRecord) -> StoreReport {
        let (store_id, stats) = (record.store.id, record.stats.clone().unwrap_or_default());
        let mut report = StoreReport {
            problem: if stats.is_busy { "disk full".to_owned() } else { String::new() },
            is_full: stats.is_busy,
            capacity_bytes: stats.capacity,
            available_bytes: stats.available,
            damaged_peers: stats.damaged_peers_id,
            ..StoreReport::default()
        };
        let ids = ctx.cluster.regions.of_store(store_id).into_iter().flat_map(|regions| &regions.peers);
        for known in ids.filter_map(|id| ctx.cluster.regions.by_id(*id)) {
            let (region, peers) = (&known.region, known.region.peers.iter());
            report
                .connected_peers
                .extend(peers.clone().filter(|peer| peer.store_id == store_id).map(|peer| peer.id));
            let Some(last) = ctx.statuses.get(region.id) else { continue };
            let is_recent = ctx.now_micros.saturating_sub(last.reported_micros) <= REGION_SILENCE_MAX_MICROS;
            if !is_recent || known.leader.is_none_or(|leader| leader.store_id != store_id) {
                continue;
            }
            // The heartbeat says nothing about a store that has restarted since.
            let reported_seconds = self.clock.to_time_of_day(last.reported_micros) / 1_000_000;
            let is_current = |peer: &&metapb::Peer| {
                last.pending_since(peer.id).is_none()
                    && !last.is_down(peer.id)
                    && ctx
                        .store(peer.store_id)
                        .is_some_and(|other| other.store.start_timestamp < reported_seconds)
            };
            report.leaders.push(LeaderReport {
                region_id: region.id,
                term: last.term,
                conf_ver: region.region_epoch.map_or(0, |epoch| epoch.conf_ver),
                current_peers: peers.filter(is_current).map(|peer| peer.id).collect(),
                silent_peers: last.down.iter().map(|(id, _)| *id).collect(),
            });
        }
        report
    }
}

/// Describes a PD that is not replicated.
pub(super) fn sole_member() -> MemberFacts {
    let status = MemberStatus {
        name: "pd".to_owned(),
        cluster_versions: Some(VersionRange::SUPPORTED.to_string()),
        state: Liveness::Up,
        leader: true,
        ..MemberStatus::default()
    };
    MemberFacts { id: 0, status, role: metapb::PeerRole::Voter, condition: Condition::Current }
}

/// Release 0.1.1 reports no range of versions.
fn answers_surveys(store: &metapb::Store) -> bool {
    VersionRange::from_store_version(&store.version) != VersionRange::default()
}

/// Whether a running store may not have found this leader yet.
fn is_new_leader(ctx: &Context<'_>) -> bool {
    let micros = u64::try_from(ctx.now_micros.saturating_sub(ctx.opened_micros)).unwrap_or_default();
    Duration::from_micros(micros) <= ctx.config.store_silence_max
}
