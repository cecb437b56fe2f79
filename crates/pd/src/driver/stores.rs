//! Stores: how they make themselves known, their signs of life, and what people set them to.

use std::time::Duration;

use tidewater_proto::{PdError, metapb, pdpb};

use super::PlacementDriver;
use super::checks::{check_labels, invalid, is_gone, is_tombstone, valid_store};
use super::plans::Plans;
use crate::cluster::{Cluster, StoreRecord, Update};
use crate::schedule::{self, ReportWishes};
use crate::weights::{StoreWeights, WEIGHT_MAX, Weight};

/// What stores are told the cluster runs.
const CLUSTER_VERSION: &str = "8.5.0";

/// Whether a store is a part of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreState {
    /// It is.
    Up,
    /// It is being emptied.
    Offline,
    /// It was emptied and is no more.
    Tombstone,
}

/// A store as the driver sees it.
#[derive(Debug, Clone, PartialEq)]
pub struct StoreInfo {
    /// Its id.
    pub id: u64,
    /// Where it is reached.
    pub address: String,
    /// Where its status page is; empty if it has not told.
    pub status_address: String,
    /// Of its program.
    pub version: String,
    /// When it started, in seconds since 1970; 0 if it has not told.
    pub start_seconds: i64,
    /// Whether it is a part of the cluster.
    pub state: StoreState,
    /// Whether its data are lost for good, by somebody's word.
    pub is_destroyed: bool,
    /// Whether it was heard of lately.
    pub is_alive: bool,
    /// Whether it was silent so long that its peers count as lost.
    pub is_lost: bool,
    /// Keys and values.
    pub labels: Vec<(String, String)>,
    /// Peers on it, leaders too.
    pub region_count: usize,
    /// Regions it leads.
    pub leader_count: usize,
    /// Mebibytes of the regions with a peer on it.
    pub region_mebibytes: u64,
    /// Mebibytes of the regions it leads.
    pub leader_mebibytes: u64,
    /// What part of the leaders it is to have beside others, which have 1.
    pub leader_weight: f64,
    /// What part of the regions it is to have beside others, which have 1.
    pub region_weight: f64,
    /// What the balance of regions compares: peers or mebibytes, with the running operators carried out, divided by the
    /// weight.
    pub region_score: i64,
    /// What the balance of leaders compares: leaders, with the running operators carried out, divided by the weight.
    pub leader_score: i64,
    /// Bytes per second of the hot regions it leads.
    pub hot_load: u64,
    /// Bytes it can hold, as it reports; 0 if it does not.
    pub capacity: u64,
    /// Bytes it has free, as it reports.
    pub available: u64,
    /// Bytes it holds, as it reports.
    pub used: u64,
    /// How slow it finds itself, 1 to 100; 0 if it does not tell.
    pub slow_score: u64,
    /// Whether leaders are kept off it: by hand, or because it is slow.
    pub evicts_leaders: bool,
    /// Its last sign of life, in microseconds since 1970; 0 if there was none since the driver was opened.
    pub heard_micros: i64,
}

impl PlacementDriver {
    /// All stores, with tombstones, by id.
    pub fn stores(&self) -> Vec<StoreInfo> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let ctx = plans.coordinator.context(&plans.config, &cluster, self.clock.now_micros());
        let info = |(&id, record): (&u64, &crate::cluster::StoreRecord)| {
            let (regions, stats) = (cluster.regions.of_store(id), record.stats.clone().unwrap_or_default());
            StoreInfo {
                id,
                address: record.store.address.clone(),
                status_address: record.store.status_address.clone(),
                version: record.store.version.clone(),
                start_seconds: record.store.start_timestamp,
                state: match record.store.state() {
                    metapb::StoreState::Up => StoreState::Up,
                    metapb::StoreState::Offline => StoreState::Offline,
                    metapb::StoreState::Tombstone => StoreState::Tombstone,
                },
                is_destroyed: record.store.physically_destroyed,
                is_alive: ctx.is_alive(id),
                is_lost: ctx.is_lost(id),
                labels: record
                    .store
                    .labels
                    .iter()
                    .map(|label| (label.key.clone(), label.value.clone()))
                    .collect(),
                region_count: regions.map_or(0, |regions| regions.peers.len()),
                leader_count: cluster.regions.led_by(id),
                region_mebibytes: regions.map_or(0, |regions| regions.mebibytes),
                leader_mebibytes: cluster.regions.mebibytes_led_by(id),
                leader_weight: cluster.weights_of(id).leader.as_f64(),
                region_weight: cluster.weights_of(id).region.as_f64(),
                region_score: ctx.region_score(id),
                leader_score: ctx.leader_score(id),
                hot_load: ctx.statuses.hot_load(id),
                capacity: stats.capacity,
                available: stats.available,
                used: stats.used_size,
                slow_score: stats.slow_score,
                evicts_leaders: cluster.evicting.contains(&id) || ctx.slow_store == Some(id),
                heard_micros: self.clock.to_time_of_day(record.heard_micros),
            }
        };
        cluster.stores.iter().map(info).collect()
    }

    pub(super) async fn answer_store(
        &self,
        request: pdpb::GetStoreRequest,
    ) -> Result<pdpb::GetStoreResponse, PdError> {
        let (plans, cluster) = (self.plans.lock(), self.cluster.read());
        let record = cluster
            .stores
            .get(&request.store_id)
            .ok_or(PdError::StoreNotFound { store_id: request.store_id })?;
        let ctx = plans.coordinator.context(&plans.config, &cluster, self.clock.now_micros());
        let mut stats = record.stats.clone();
        if let Some(stats) = &mut stats {
            // A store sets the flag when its disk is full. Only PD knows the lower limit for new peers.
            stats.is_busy |= !ctx.has_space(stats);
        }
        Ok(pdpb::GetStoreResponse {
            header: self.header(),
            store: Some(record.store.clone()),
            stats,
            statistics: Some(self.statistics_of(&ctx, record)),
        })
    }

    /// What is counted of a store, as the protocol tells it.
    fn statistics_of(
        &self,
        ctx: &schedule::Context<'_>,
        record: &crate::cluster::StoreRecord,
    ) -> pdpb::StoreStatistics {
        let id = record.store.id;
        let regions = ctx.cluster.regions.of_store(id);
        pdpb::StoreStatistics {
            leader_count: ctx.cluster.regions.led_by(id) as u64,
            region_count: regions.map_or(0, |regions| regions.peers.len() as u64),
            leader_size: ctx.cluster.regions.mebibytes_led_by(id),
            region_size: regions.map_or(0, |regions| regions.mebibytes),
            leader_score: ctx.leader_score(id),
            region_score: ctx.region_score(id),
            heard_micros: self.clock.to_time_of_day(record.heard_micros),
            is_alive: ctx.is_alive(id),
            is_lost: ctx.is_lost(id),
            leader_weight: ctx.cluster.weights_of(id).leader.as_f64(),
            region_weight: ctx.cluster.weights_of(id).region.as_f64(),
        }
    }

    pub(super) async fn answer_stores(
        &self,
        request: pdpb::GetAllStoresRequest,
    ) -> Result<pdpb::GetAllStoresResponse, PdError> {
        let cluster = self.cluster.read();
        let stores = cluster.stores.values().map(|record| record.store.clone());
        let wanted = stores.filter(|store| !(request.exclude_tombstone_stores && is_tombstone(store)));
        Ok(pdpb::GetAllStoresResponse { header: self.header(), stores: wanted.collect() })
    }

    pub(super) async fn take_store(
        &self,
        request: pdpb::PutStoreRequest,
    ) -> Result<pdpb::PutStoreResponse, PdError> {
        let mut store = valid_store(request.store)?;
        if store.start_timestamp == 0 {
            // It says that it is there when it starts.
            store.start_timestamp = self.clock.time_of_day() / 1_000_000;
        }
        let (store_id, stays) = (store.id, !is_tombstone(&store));
        let (now, silence_max) = (self.clock.now_micros(), self.plans.lock().config.store_silence_max);
        self.update(move |cluster| {
            let record = cluster.stores.get(&store.id);
            if let Some(known) = record.filter(|_| !request.has_moved) {
                check_twin(known, &store, now, silence_max)?;
            }
            // Labels may have been given by hand, which the store does not know.
            let given = record.map_or(&[][..], |record| &record.store.labels);
            store.labels = merge_labels(given, &store.labels);
            if record.is_some_and(|known| is_gone(&known.store)) {
                return Err(PdError::StoreTombstone { store_id: store.id });
            }
            let known = record.map(|known| known.store.state());
            // A store that is being emptied says that it is up when it starts again: it does not know.
            if known == Some(metapb::StoreState::Offline) && stays {
                store.set_state(metapb::StoreState::Offline);
            }
            let mut updates = Vec::new();
            if let Some(holder) = holder_of_address(cluster, &store) {
                // Stores that exchange addresses cannot all be the first to release one.
                if record.is_none() || !request.has_moved {
                    return Err(address_taken(&holder.store));
                }
                updates.push(Update::Store(metapb::Store { address: String::new(), ..holder.store.clone() }));
            }
            if stays {
                super::version::check_store(cluster, &store)?;
            }
            updates.push(Update::Store(store));
            Ok((updates, ()))
        })
        .await?;
        if stays {
            self.note_store_alive(store_id, None)?;
        }
        self.note_change();
        Ok(pdpb::PutStoreResponse { header: self.header() })
    }

    pub(super) async fn answer_store_heartbeat(
        &self,
        request: pdpb::StoreHeartbeatRequest,
    ) -> Result<pdpb::StoreHeartbeatResponse, PdError> {
        let stats =
            request.stats.ok_or_else(|| invalid("the store heartbeat has no statistics".to_owned()))?;
        let store_id = stats.store_id;
        self.note_store_alive(store_id, Some(stats))?;
        self.tick().await?;
        super::gauges::publish(self, store_id);
        let ReportWishes { is_calm, is_evicted } = self.wishes_of(store_id);
        Ok(pdpb::StoreHeartbeatResponse {
            header: self.header(),
            cluster_version: CLUSTER_VERSION.to_owned(),
            is_calm,
            is_evicted,
        })
    }

    /// How the regions of a store should report themselves.
    fn wishes_of(&self, store_id: u64) -> ReportWishes {
        let mut plans = self.plans.lock();
        let Plans { config, coordinator, .. } = &mut *plans;
        let cluster = self.cluster.read();
        let wishes = coordinator.on_store_report(config, &cluster, store_id, self.clock.now_micros());
        match config.replicated {
            true => wishes,
            // A sole voter cannot be evicted, and paced moves may be waiting without an operator.
            false => ReportWishes { is_calm: wishes.is_calm && cluster.stores.len() == 1, is_evicted: false },
        }
    }

    /// Takes in a sign of life of a store.
    fn note_store_alive(&self, store_id: u64, stats: Option<pdpb::StoreStats>) -> Result<(), PdError> {
        let (mut cluster, now) = (self.cluster.write(), self.clock.now_micros());
        let record = cluster.stores.get_mut(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
        if is_gone(&record.store) {
            return Err(PdError::StoreTombstone { store_id });
        }
        record.heard_micros = now;
        if stats.is_some() {
            record.store.last_heartbeat = self.clock.time_of_day().saturating_mul(1_000);
            record.stats = stats;
        }
        Ok(())
    }

    /// Sets how much of the leaders and of the regions a store is to have beside others, which have 1; kept over
    /// restarts.
    pub async fn set_store_weights(&self, store_id: u64, leader: f64, region: f64) -> Result<(), PdError> {
        let weight = |weight: f64| {
            let refusal = || invalid(format!("the weight {weight} is not between 0 and {WEIGHT_MAX}"));
            Weight::new(weight).ok_or_else(refusal)
        };
        let weights = StoreWeights { leader: weight(leader)?, region: weight(region)? };
        self.update(move |cluster| {
            let known = cluster.stores.get(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
            match is_tombstone(&known.store) {
                true => Err(PdError::StoreTombstone { store_id }),
                false => Ok((vec![Update::Weights { store_id, weights }], ())),
            }
        })
        .await
    }

    /// Has a store emptied (`Offline`), or calls that off (`Up`). When it is empty it becomes a tombstone by itself.
    pub async fn set_store_state(&self, store_id: u64, state: StoreState) -> Result<(), PdError> {
        let state = match state {
            StoreState::Up => metapb::StoreState::Up,
            StoreState::Offline => metapb::StoreState::Offline,
            StoreState::Tombstone => {
                return Err(invalid(
                    "cannot set the Tombstone state directly; an offline store becomes a \
                     tombstone when it is empty"
                        .to_owned(),
                ));
            }
        };
        self.update(move |cluster| {
            let known = cluster.stores.get(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
            if is_gone(&known.store) {
                return Err(PdError::StoreTombstone { store_id });
            }
            let store = metapb::Store { state: state.into(), ..known.store.clone() };
            Ok((vec![Update::Store(store)], ()))
        })
        .await
    }

    /// Takes somebody's word that the data of a store are lost for good: it counts as lost at once, its replicas are
    /// replaced, and its address is free for another one. It can never come back.
    pub async fn write_store_off(&self, store_id: u64) -> Result<(), PdError> {
        let now = self.clock.now_micros();
        let (silence_max, opened) = {
            let plans = self.plans.lock();
            (plans.config.store_silence_max, plans.coordinator.opened_micros)
        };
        self.update(move |cluster| {
            let known = cluster.stores.get(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
            if is_tombstone(&known.store) {
                return Err(PdError::StoreTombstone { store_id });
            }
            if cluster.stores.iter().all(|(id, other)| *id == store_id || is_gone(&other.store)) {
                return Err(invalid(format!(
                    "store {store_id} is the last store of the cluster and cannot be marked as destroyed"
                )));
            }
            // An earlier leader may have heard of it a moment before this one began.
            let (heard, words) = match known.heard_micros < opened {
                true => (opened, "may have sent a heartbeat"),
                false => (known.heard_micros, "sent a heartbeat"),
            };
            let heard = StoreRecord { heard_micros: heard, ..StoreRecord::default() };
            if let Some(silence) = heard.short_silence(now, silence_max) {
                return Err(invalid(format!(
                    "store {store_id} {words} {} seconds ago from {}: its process must be stopped for {} \
                     seconds before it can be marked as destroyed",
                    silence.as_secs(),
                    known.store.address,
                    silence_max.as_secs()
                )));
            }
            let state = metapb::StoreState::Offline.into();
            let store = metapb::Store { state, physically_destroyed: true, ..known.store.clone() };
            Ok((vec![Update::Store(store)], ()))
        })
        .await
    }

    /// Gives a store labels, beside those it has; a label without a value is taken away. Kept over restarts; what the
    /// store says of itself when it starts comes before.
    pub async fn set_store_labels(
        &self,
        store_id: u64,
        labels: Vec<(String, String)>,
    ) -> Result<(), PdError> {
        let changed = labels.into_iter().map(|(key, value)| metapb::StoreLabel { key, value });
        let changed: Vec<_> = changed.collect();
        check_labels(&changed)?;
        self.update(move |cluster| {
            let known = cluster.stores.get(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
            if is_tombstone(&known.store) {
                return Err(PdError::StoreTombstone { store_id });
            }
            let labels = merge_labels(&known.store.labels, &changed);
            if node_id_in(&labels) != node_id_in(&known.store.labels) {
                return Err(invalid(
                    "the label \"node\" ties a store to its node and cannot be changed".to_owned(),
                ));
            }
            Ok((vec![Update::Store(metapb::Store { labels, ..known.store.clone() })], ()))
        })
        .await?;
        self.note_change();
        Ok(())
    }

    /// Moves the leaders off a store and lets none come, until [`Self::stop_evicting_leaders`]; kept over restarts.
    pub async fn evict_leaders(&self, store_id: u64) -> Result<(), PdError> {
        self.update(move |cluster| {
            cluster.stores.get(&store_id).ok_or(PdError::StoreNotFound { store_id })?;
            Ok((vec![Update::Evicting { store_id, on: true }], ()))
        })
        .await
    }

    /// Lets leaders come to a store again.
    pub async fn stop_evicting_leaders(&self, store_id: u64) -> Result<(), PdError> {
        self.update(move |_| Ok((vec![Update::Evicting { store_id, on: false }], ()))).await
    }
}

/// Two processes on copies of the same data would vote as one member, so a store does not change its address while it
/// is heard of at the old one.
fn check_twin(
    known: &StoreRecord,
    store: &metapb::Store,
    now_micros: i64,
    silence_max: Duration,
) -> Result<(), PdError> {
    let silence = known.short_silence(now_micros, silence_max);
    let is_elsewhere = !known.store.address.is_empty() && known.store.address != store.address;
    let Some(silence) = silence.filter(|_| is_elsewhere) else { return Ok(()) };
    let (id, there, here) = (store.id, &known.store.address, &store.address);
    let (heard, wait) = (silence.as_secs(), (silence_max - silence).as_secs() + 1);
    Err(invalid(format!(
        "store {id} sent a heartbeat from {there} {heard} seconds ago and cannot also run at {here}: if the \
         data directory is a copy, delete it and start with an empty one; if the store has moved, restart \
         it in {wait} seconds"
    )))
}

fn holder_of_address<'a>(cluster: &'a Cluster, store: &metapb::Store) -> Option<&'a StoreRecord> {
    if store.address.is_empty() || is_gone(store) {
        return None;
    }
    let is_taken = |other: &&StoreRecord| {
        other.store.id != store.id && other.store.address == store.address && !is_gone(&other.store)
    };
    cluster.stores.values().find(is_taken)
}

fn address_taken(holder: &metapb::Store) -> PdError {
    let (id, address) = (holder.id, &holder.address);
    invalid(format!(
        "store {id} already has the address {address}: choose another one, or, if the data of store {id} is \
         lost, run `tidewater ctl store {id} destroyed` and start again"
    ))
}

/// Returns the ID of the node that a store is part of. Without it, removing the node would not move the store's
/// replicas. Other stores may use the label for other values.
fn node_id_in(labels: &[metapb::StoreLabel]) -> Option<&str> {
    let value = &labels.iter().find(|label| label.key == "node")?.value;
    (value.len() == 16 && value.bytes().all(|byte| byte.is_ascii_hexdigit())).then_some(value)
}

/// Labels with those of the same keys replaced, in the order of the keys. One without a value is taken away.
fn merge_labels(known: &[metapb::StoreLabel], changed: &[metapb::StoreLabel]) -> Vec<metapb::StoreLabel> {
    let labels = known.iter().chain(changed).map(|label| (label.key.clone(), label.value.clone()));
    let by_key: std::collections::BTreeMap<_, _> = labels.collect();
    let labels = by_key.into_iter().filter(|(_, value)| !value.is_empty());
    labels.map(|(key, value)| metapb::StoreLabel { key, value }).collect()
}
