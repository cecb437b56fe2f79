//! For people and their tools: what the cluster looks like to the driver, and changes by hand.

use std::time::Duration;

use bytes::Bytes;
use tidewater_proto::{PdError, metapb, pdpb};

use super::PlacementDriver;
use super::checks::invalid;
use super::plans::Plans;
use super::schedulers::SchedulerControl;
use crate::cluster::Update;
use crate::schedule::{self, OperatorKind, OperatorResult, ReplicaRole, SchedulerId, SchedulerKind, Step};
use crate::settings::{SettingSection, SettingValue, Settings};
use crate::{ReplicationConfig, ScheduleConfig};

/// A peer of a region.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerInfo {
    /// Its id.
    pub id: u64,
    /// Where it is.
    pub store_id: u64,
    /// What it does.
    pub role: ReplicaRole,
    /// Whether it keeps up with the leader, by the leader's word.
    pub is_caught_up: bool,
    /// For how many seconds the leader has not heard of it; 0 if it does.
    pub down_seconds: u64,
}

/// A region as the driver sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegionInfo {
    /// Its id.
    pub id: u64,
    /// Its first key, encoded.
    pub start_key: Bytes,
    /// Its end, encoded, exclusive; empty is unbounded.
    pub end_key: Bytes,
    /// Counts changes of its range.
    pub version: u64,
    /// Counts changes of its members.
    pub conf_ver: u64,
    /// Who is in it.
    pub peers: Vec<PeerInfo>,
    /// The store that leads it.
    pub leader_store: Option<u64>,
    /// Its size; 0 if not known.
    pub mebibytes: u64,
    /// Its keys, as its leader estimates.
    pub keys: u64,
    /// A mean over about a minute of what is read, in bytes per second, with 100 bytes for a key.
    pub read_load: u64,
    /// The same of what is written.
    pub write_load: u64,
    /// Bytes read between its last two reports.
    pub bytes_read: u64,
    /// Bytes written between its last two reports.
    pub bytes_written: u64,
}

/// A running operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OperatorInfo {
    /// Whom it changes.
    pub region_id: u64,
    /// Why it exists.
    pub kind: OperatorKind,
    /// Why, in words.
    pub reason: &'static str,
    /// All its steps.
    pub steps: Vec<Step>,
    /// How many of them are done.
    pub steps_done: usize,
    /// When it began, in microseconds since 1970.
    pub created_micros: i64,
    /// When it is given up, in microseconds since 1970.
    pub deadline_micros: i64,
}

/// An operator that has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FinishedOperator {
    /// What it was.
    pub operator: OperatorInfo,
    /// What became of it.
    pub result: OperatorResult,
    /// When, in microseconds since 1970.
    pub ended_micros: i64,
}

/// A scheduler that was not removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SchedulerInfo {
    /// Which.
    pub kind: SchedulerKind,
    /// Until when it is paused, in microseconds since 1970; `None` if it runs.
    pub paused_until_micros: Option<i64>,
}

/// A region that does much.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HotRegion {
    /// Its id.
    pub region_id: u64,
    /// The store that leads it.
    pub leader_store: u64,
    /// Bytes per second, with 100 bytes for a key, read and written.
    pub load: u64,
}

impl PlacementDriver {
    /// Regions that intersect a range of encoded keys, in key order, `limit` at most; an empty end is unbounded.
    pub fn regions(&self, start_key: &[u8], end_key: &[u8], limit: usize) -> Vec<RegionInfo> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let records = cluster.regions.scan(start_key, end_key).take(limit);
        records.map(|record| region_info(&plans, &cluster, record)).collect()
    }

    /// A region by its id.
    pub fn region(&self, region_id: u64) -> Option<RegionInfo> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        cluster.regions.by_id(region_id).map(|record| region_info(&plans, &cluster, record))
    }

    /// The region that holds an encoded key.
    pub fn region_of_key(&self, key: &[u8]) -> Option<RegionInfo> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        cluster.regions.by_key(key).map(|record| region_info(&plans, &cluster, record))
    }

    /// The regions with a peer on a store, by id, `limit` at most.
    pub fn regions_of_store(&self, store_id: u64, limit: usize) -> Vec<RegionInfo> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let ids = cluster.regions.of_store(store_id).into_iter().flat_map(|store| &store.peers);
        let records = ids.filter_map(|id| cluster.regions.by_id(*id)).take(limit);
        records.map(|record| region_info(&plans, &cluster, record)).collect()
    }

    /// The running operators, by region.
    pub fn operators(&self) -> Vec<OperatorInfo> {
        let plans = self.plans.lock();
        plans.coordinator.operators().all().map(|operator| self.operator_info(operator)).collect()
    }

    /// The operators that ended last, the latest at the end; about a thousand are remembered, and none over restarts.
    pub fn finished_operators(&self) -> Vec<FinishedOperator> {
        let plans = self.plans.lock();
        let finished = plans.coordinator.operators().finished();
        finished
            .map(|finished| FinishedOperator {
                operator: self.operator_info(&finished.operator),
                result: finished.result,
                ended_micros: self.clock.to_time_of_day(finished.ended_micros),
            })
            .collect()
    }

    fn operator_info(&self, operator: &schedule::Operator) -> OperatorInfo {
        OperatorInfo {
            region_id: operator.region_id,
            kind: operator.kind,
            reason: operator.reason,
            steps: operator.steps.clone(),
            steps_done: operator.current,
            created_micros: self.clock.to_time_of_day(operator.created_micros),
            deadline_micros: self.clock.to_time_of_day(operator.deadline_micros),
        }
    }

    /// Gives up the operator of a region; steps that were taken stay taken. Tells whether there was one.
    pub fn cancel_operator(&self, region_id: u64) -> bool {
        self.plans.lock().coordinator.cancel(region_id, self.clock.now_micros())
    }

    /// The schedulers that were not removed, of those that [`SchedulerKind`] can name.
    pub fn schedulers(&self) -> Vec<SchedulerInfo> {
        let info = |(id, paused_until_micros): (SchedulerId, _)| {
            Some(SchedulerInfo { kind: id.kind()?, paused_until_micros })
        };
        SchedulerControl(self).list().into_iter().filter_map(info).collect()
    }

    /// Brings a removed scheduler back; tells whether it was removed.
    pub async fn add_scheduler(&self, kind: SchedulerKind) -> Result<bool, PdError> {
        SchedulerControl(self).add(kind.into()).await
    }

    /// Stops a scheduler until it is added again; tells whether it was there. Its running operators go on. Kept over
    /// restarts.
    pub async fn remove_scheduler(&self, kind: SchedulerKind) -> Result<bool, PdError> {
        SchedulerControl(self).remove(kind.into()).await
    }

    /// Stops a scheduler for a while, from this moment; a pause of no length ends one. Tells whether the scheduler is
    /// there. Kept over restarts.
    pub async fn pause_scheduler(&self, kind: SchedulerKind, pause: Duration) -> Result<bool, PdError> {
        SchedulerControl(self).pause(kind.into(), pause).await
    }

    /// The hottest regions of each store, `limit` of each at most, the hottest of all first.
    pub fn hot_regions(&self, limit: usize) -> Vec<HotRegion> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let of_store = |leader_store: u64| {
            let hottest = plans.coordinator.statuses().hottest(leader_store).take(limit);
            hottest.map(move |(region_id, load)| HotRegion { region_id, leader_store, load })
        };
        let mut hot: Vec<_> = cluster.stores.keys().copied().flat_map(of_store).collect();
        hot.sort_by_key(|hot| (std::cmp::Reverse(hot.load), hot.region_id));
        hot
    }

    /// How regions are placed.
    pub fn schedule_config(&self) -> ScheduleConfig {
        self.plans.lock().config.clone()
    }

    /// Changes how regions are placed where nothing was set by [`Self::change_settings`], until the driver restarts.
    pub fn set_schedule_config(&self, config: ScheduleConfig) {
        let (mut plans, cluster) = (self.plans.lock(), self.cluster.read());
        plans.given.schedule = config;
        plans.take_settings(&cluster.settings);
    }

    pub(super) async fn answer_cluster_config(
        &self,
        _: pdpb::GetClusterConfigRequest,
    ) -> Result<pdpb::GetClusterConfigResponse, PdError> {
        Ok(self.cluster_config())
    }

    /// Who the cluster is, and how many copies its regions have.
    pub fn cluster_config(&self) -> pdpb::GetClusterConfigResponse {
        let has_single_copies = !self.schedule_config().replicated;
        let copies = if has_single_copies { 1 } else { self.replication_config().max_replicas };
        let max_peer_count = u32::try_from(copies).unwrap_or(u32::MAX);
        let cluster = Some(metapb::Cluster { id: self.cluster_id, max_peer_count });
        pdpb::GetClusterConfigResponse { header: self.header(), cluster, has_single_copies }
    }

    /// How many replicas regions have, and how far apart.
    pub fn replication_config(&self) -> ReplicationConfig {
        self.plans.lock().coordinator.replication.clone()
    }

    /// Changes how many replicas regions have, and how far apart, where nothing was set by [`Self::change_settings`],
    /// until the driver restarts.
    pub fn set_replication_config(&self, config: ReplicationConfig) {
        let (mut plans, cluster) = (self.plans.lock(), self.cluster.read());
        plans.given.replication = config;
        plans.take_settings(&cluster.settings);
    }

    /// The settings in force that can be changed by name, as PD names them.
    pub fn settings(&self) -> Vec<(SettingSection, &'static str, SettingValue)> {
        let plans = self.plans.lock();
        let (schedule, replication) = (plans.config.clone(), plans.coordinator.replication.clone());
        Settings { schedule, replication }.list()
    }

    /// Changes settings by name, all or none; kept over restarts, for all members. Without a value, what the driver was
    /// opened with comes back. The error names the setting that is not known, or the value that cannot be.
    pub async fn change_settings(&self, changes: Vec<(String, Option<String>)>) -> Result<(), PdError> {
        let given = self.plans.lock().given.clone();
        self.update(move |cluster| {
            let mut settings = given.with(&cluster.settings);
            for (name, value) in &changes {
                match value {
                    Some(value) => settings.set(name, value)?,
                    None if cluster.settings.contains_key(name) => {}
                    None => return Err(invalid(format!("{name:?} has no override to reset"))),
                }
            }
            let update = |(name, value)| Update::Setting { name, value };
            Ok((changes.into_iter().map(update).collect(), ()))
        })
        .await?;
        let (mut plans, cluster) = (self.plans.lock(), self.cluster.read());
        plans.take_settings(&cluster.settings);
        plans.coordinator.note_change(self.clock.now_micros());
        Ok(())
    }

    /// All regions are to report themselves soon: what they should be like has changed.
    pub(super) fn note_change(&self) {
        self.plans.lock().coordinator.note_change(self.clock.now_micros());
    }
}

/// A region as the protocol tells of it, with what its leader has reported beside.
pub(super) fn region_with_statistics(
    plans: &Plans,
    cluster: &crate::cluster::Cluster,
    record: &crate::regions::RegionRecord,
) -> pdpb::Region {
    let region = &record.region;
    let status = plans.coordinator.statuses().get(region.id).cloned().unwrap_or_default();
    let peer = |id: u64| region.peers.iter().find(|peer| peer.id == id).copied();
    let down = status.down.iter().filter_map(|(id, down_seconds)| {
        Some(pdpb::PeerStats { peer: Some(peer(*id)?), down_seconds: *down_seconds })
    });
    pdpb::Region {
        region: Some(region.clone()),
        leader: record.leader,
        down_peers: down.collect(),
        pending_peers: status.pending.iter().filter_map(|(id, _)| peer(*id)).collect(),
        statistics: Some(pdpb::RegionStatistics {
            approximate_size: cluster.regions.size_of(region.id),
            approximate_keys: status.keys,
            bytes_written: status.bytes_written,
            bytes_read: status.bytes_read,
            is_scheduled: plans.coordinator.is_scheduled(region.id),
        }),
    }
}

fn region_info(
    plans: &Plans,
    cluster: &crate::cluster::Cluster,
    record: &crate::regions::RegionRecord,
) -> RegionInfo {
    let region = &record.region;
    let status = plans.coordinator.statuses().get(region.id).cloned().unwrap_or_default();
    let peer = |peer: &metapb::Peer| PeerInfo {
        id: peer.id,
        store_id: peer.store_id,
        role: match peer.role() {
            metapb::PeerRole::Learner => ReplicaRole::Learner,
            _ => ReplicaRole::Voter,
        },
        is_caught_up: status.pending_since(peer.id).is_none() && !status.is_down(peer.id),
        down_seconds: status.down.iter().find(|(id, _)| *id == peer.id).map_or(0, |(_, seconds)| *seconds),
    };
    let epoch = region.region_epoch.unwrap_or_default();
    RegionInfo {
        id: region.id,
        start_key: region.start_key.clone(),
        end_key: region.end_key.clone(),
        version: epoch.version,
        conf_ver: epoch.conf_ver,
        peers: region.peers.iter().map(peer).collect(),
        leader_store: record.leader.map(|leader| leader.store_id),
        mebibytes: cluster.regions.size_of(region.id),
        keys: status.keys,
        read_load: status.read_load,
        write_load: status.write_load,
        bytes_read: status.bytes_read,
        bytes_written: status.bytes_written,
    }
}
