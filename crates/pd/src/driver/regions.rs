//! Regions: looking them up, and what they report of themselves.

use std::sync::Arc;

use tidewater_proto::{PdError, metapb, pdpb};

use super::checks::{invalid, valid_region, valid_store};
use super::plans::Plans;
use super::{PlacementDriver, admin};
use crate::cluster::{Cluster, Update};
use crate::regions::RegionRecord;

/// Most regions one split may make.
const SPLIT_COUNT_MAX: u32 = 1 << 10;

impl PlacementDriver {
    pub(super) async fn answer_region(
        &self,
        request: pdpb::GetRegionRequest,
    ) -> Result<pdpb::GetRegionResponse, PdError> {
        Ok(self.region_response(self.cluster.read().regions.by_key(&request.region_key)))
    }

    pub(super) async fn answer_region_before(
        &self,
        request: pdpb::GetRegionRequest,
    ) -> Result<pdpb::GetRegionResponse, PdError> {
        Ok(self.region_response(self.cluster.read().regions.before(&request.region_key)))
    }

    pub(super) async fn answer_region_by_id(
        &self,
        request: pdpb::GetRegionByIdRequest,
    ) -> Result<pdpb::GetRegionResponse, PdError> {
        Ok(self.region_response(self.cluster.read().regions.by_id(request.region_id)))
    }

    fn region_response(&self, record: Option<&Arc<RegionRecord>>) -> pdpb::GetRegionResponse {
        pdpb::GetRegionResponse {
            header: self.header(),
            region: record.map(|record| record.region.clone()),
            leader: record.and_then(|record| record.leader),
            ..Default::default()
        }
    }

    pub(super) async fn answer_scan(
        &self,
        request: pdpb::ScanRegionsRequest,
    ) -> Result<pdpb::ScanRegionsResponse, PdError> {
        let limit = usize::try_from(request.limit).ok().filter(|&limit| limit > 0).unwrap_or(usize::MAX);
        // Heart beats need that lock: most who ask do not.
        let plans = request.with_statistics.then(|| self.plans.lock());
        let cluster = self.cluster.read();
        let mut response = pdpb::ScanRegionsResponse { header: self.header(), ..Default::default() };
        for record in cluster.regions.scan(&request.start_key, &request.end_key).take(limit) {
            // The first two lists are what old clients read.
            response.region_metas.push(record.region.clone());
            response.leaders.push(record.leader.unwrap_or_default());
            response.regions.push(match &plans {
                Some(plans) => admin::region_with_statistics(plans, &cluster, record),
                None => pdpb::Region {
                    region: Some(record.region.clone()),
                    leader: record.leader,
                    ..Default::default()
                },
            });
        }
        Ok(response)
    }

    pub(super) async fn found_cluster(
        &self,
        request: pdpb::BootstrapRequest,
    ) -> Result<pdpb::BootstrapResponse, PdError> {
        let store = valid_store(request.store)?;
        let region = valid_region(request.region)?;
        self.update(move |cluster| {
            if cluster.bootstrapped {
                return Err(PdError::AlreadyBootstrapped);
            }
            let leader = region.peers.iter().find(|peer| peer.store_id == store.id).cloned();
            let mut updates = vec![Update::Bootstrapped, Update::Store(store)];
            updates.extend(region_update(cluster, RegionRecord { region, leader })?);
            Ok((updates, ()))
        })
        .await?;
        Ok(pdpb::BootstrapResponse { header: self.header() })
    }

    /// Regions of a cluster that was never founded here are another driver's: it knows which ids are in use, this one
    /// does not.
    fn check_bootstrapped(&self) -> Result<(), PdError> {
        match self.cluster.read().bootstrapped {
            true => Ok(()),
            false => Err(PdError::NotBootstrapped),
        }
    }

    pub(super) async fn answer_region_heartbeat(
        &self,
        request: pdpb::RegionHeartbeatRequest,
    ) -> Result<pdpb::RegionHeartbeatResponse, PdError> {
        let region = valid_region(request.region.clone())?;
        self.check_bootstrapped()?;
        let is_replicated = self.prepare_orders(&request).await?;
        let response = pdpb::RegionHeartbeatResponse {
            header: self.header(),
            region_id: region.id,
            region_epoch: region.region_epoch,
            target_peer: request.leader,
            ..Default::default()
        };
        let report = RegionRecord { region, leader: request.leader };
        // Most heart beats say nothing new and must not touch the disk.
        if self.cluster.read().regions.by_id(report.region.id).is_none_or(|known| **known != report) {
            let report = report.clone();
            let gone = self
                .update(move |cluster| {
                    let update = region_update(cluster, report)?;
                    let gone = update.iter().flat_map(Update::removed_regions).copied().collect::<Vec<_>>();
                    Ok((update.into_iter().collect(), gone))
                })
                .await?;
            self.plans.lock().note_gone(&gone, self.clock.now_micros());
        }
        self.plans.lock().merges.note_size(&request);
        match is_replicated {
            true => self.give_replica_orders(&request, &report, response).await,
            false => self.give_orders(&request, &report, response).await,
        }
    }

    pub(super) async fn answer_ask_split(
        &self,
        request: pdpb::AskBatchSplitRequest,
    ) -> Result<pdpb::AskBatchSplitResponse, PdError> {
        let region = valid_region(request.region)?;
        self.check_bootstrapped()?;
        if request.split_count == 0 || request.split_count > SPLIT_COUNT_MAX {
            return Err(invalid(format!(
                "cannot split into {} regions: the count must be between 1 and {SPLIT_COUNT_MAX}",
                request.split_count
            )));
        }
        if self.cluster.read().regions.by_id(region.id).is_none() {
            return Err(PdError::RegionNotFound { region_id: region.id });
        }
        let peer_count = u32::try_from(region.peers.len()).unwrap_or(u32::MAX);
        let total = peer_count
            .checked_add(1)
            .and_then(|each| each.checked_mul(request.split_count))
            .ok_or_else(|| invalid(format!("too many peers: {peer_count}")))?;
        let last = self.take_ids(total).await?;
        let mut fresh = last + 1 - u64::from(total)..=last;
        let ids = (0..request.split_count)
            .map(|_| pdpb::SplitId {
                new_region_id: fresh.next().unwrap_or_default(),
                new_peer_ids: fresh.by_ref().take(peer_count as usize).collect(),
            })
            .collect();
        Ok(pdpb::AskBatchSplitResponse { header: self.header(), ids })
    }

    pub(super) async fn take_split(
        &self,
        request: pdpb::ReportBatchSplitRequest,
    ) -> Result<pdpb::ReportBatchSplitResponse, PdError> {
        let regions: Vec<_> =
            request.regions.into_iter().map(|region| valid_region(Some(region))).collect::<Result<_, _>>()?;
        self.check_bootstrapped()?;
        let region_ids: Vec<_> = regions.iter().map(|region| region.id).collect();
        let kept = region_ids.clone();
        // All at once: in between, keys would belong to no region.
        let gone = self
            .update(move |cluster| {
                let mut updates = Vec::with_capacity(regions.len());
                // What has the old id comes last: the others take the whole away.
                let (old, new): (Vec<_>, Vec<_>) =
                    regions.into_iter().partition(|region| cluster.regions.by_id(region.id).is_some());
                for region in new.into_iter().chain(old) {
                    let leader = split_leader(cluster, &region);
                    updates.extend(region_update(cluster, RegionRecord { region, leader })?);
                }
                let gone = updates.iter().flat_map(Update::removed_regions).filter(|id| !kept.contains(id));
                let gone: Vec<_> = gone.copied().collect();
                Ok((updates, gone))
            })
            .await?;
        let (mut plans, now) = (self.plans.lock(), self.clock.now_micros());
        let Plans { config, merges, coordinator, .. } = &mut *plans;
        merges.note_split(config, region_ids, now);
        coordinator.note_gone(&gone, now);
        Ok(pdpb::ReportBatchSplitResponse { header: self.header() })
    }
}

/// Until the parts of a split report themselves, each is led from the store that led the whole.
fn split_leader(cluster: &Cluster, part: &metapb::Region) -> Option<metapb::Peer> {
    if let Some(known) = cluster.regions.by_id(part.id).and_then(|known| known.leader) {
        return Some(known);
    }
    let whole = cluster.regions.by_key(&part.start_key).and_then(|whole| whole.leader)?;
    part.peers.iter().find(|peer| peer.store_id == whole.store_id).copied()
}

fn region_update(cluster: &Cluster, report: RegionRecord) -> Result<Option<Update>, PdError> {
    let id = report.region.id;
    match cluster.regions.check(report) {
        Ok(change) => Ok(change.map(Update::Region)),
        Err(stale) => Err(invalid(format!(
            "stale region heartbeat: region {id} is older than the known region {}",
            stale.newer_id
        ))),
    }
}
