//! Tells PD of an applied plan, before the store starts its replicas. Every survivor does this, at its next start.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use tidewater_proto::{PdError, PdService, metapb, pdpb};
use tokio::time::{Instant, sleep};

use super::apply::{PROGRESS_KEY, Stage, load_progress};
use super::{KeyRange, Plan};
use crate::{Cf, Durability, Engine, EngineError, NodeError, WriteBatch};

/// Twice the time for which PD considers a silent store alive by default.
const SILENCE_WAIT: Duration = Duration::from_secs(60);
const SILENCE_POLL: Duration = Duration::from_secs(2);
/// PD's limit.
const IDS_PER_CALL: u64 = 1 << 20;
const REGIONS_PER_CALL: i32 = 1024;

/// Denies the lost stores and reserves the IDs of the new regions. Refuses a store whose recovery is incomplete.
pub(crate) async fn announce(engine: &dyn Engine, pd: &dyn PdService) -> Result<(), NodeError> {
    let Some(progress) = load_progress(engine)? else { return Ok(()) };
    if progress.stage != Stage::Done {
        let reason =
            "its recovery was interrupted; run the same `tidewater recover` command again".to_owned();
        return Err(EngineError::Failed { operation: "open the store", reason }.into());
    }
    let plan = progress.plan;
    let mut lost = former_holders(&plan, pd).await?;
    lost.extend(&plan.lost_stores);
    let deadline = Instant::now() + SILENCE_WAIT;
    for store_id in &lost {
        await_silence(*store_id, pd, deadline).await?;
    }
    for store_id in lost {
        deny(store_id, pd).await?;
    }
    let mut last_id = pd.alloc_id(1).await?;
    while last_id < plan.last_id {
        last_id = pd.alloc_id((plan.last_id - last_id).min(IDS_PER_CALL) as u32).await?;
    }
    tracing::warn!(lost_stores = ?plan.lost_stores, regions = plan.regions.len(), "starting after a forced recovery");
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Default, PROGRESS_KEY.to_vec());
    Ok(engine.write(batch, Durability::Sync)?)
}

async fn describe(store_id: u64, pd: &dyn PdService) -> Result<pdpb::GetStoreResponse, PdError> {
    match pd.get_store(pdpb::GetStoreRequest { store_id, ..Default::default() }).await {
        Err(PdError::StoreNotFound { .. }) => Ok(pdpb::GetStoreResponse::default()),
        answer => answer,
    }
}

/// The other stores on which PD has the old regions of rebuilt ranges. Some may have shared no region with a survivor.
async fn former_holders(plan: &Plan, pd: &dyn PdService) -> Result<BTreeSet<u64>, PdError> {
    let (mut stores, mut start_key) = (BTreeSet::new(), Bytes::new());
    loop {
        let request = pdpb::ScanRegionsRequest { start_key, limit: REGIONS_PER_CALL, ..Default::default() };
        let regions = pd.scan_regions(request).await?.region_metas;
        for region in &regions {
            let is_old = region.region_epoch.is_some_and(|epoch| epoch.version < plan.version);
            if is_old && plan.overlapping(&KeyRange::of(region)).next().is_some() {
                stores.extend(region.peers.iter().map(|peer| peer.store_id));
            }
        }
        start_key = regions.last().map(|region| region.end_key.clone()).unwrap_or_default();
        if start_key.is_empty() {
            stores.retain(|store_id| plan.survivors.iter().all(|survivor| survivor.store_id != *store_id));
            return Ok(stores);
        }
    }
}

/// A store that still runs could serve the same keys as the new regions.
async fn await_silence(store_id: u64, pd: &dyn PdService, deadline: Instant) -> Result<(), PdError> {
    while describe(store_id, pd).await?.statistics.is_some_and(|statistics| statistics.is_alive) {
        if Instant::now() >= deadline {
            let reason = format!(
                "the recovery plan treats store {store_id} as lost, but it is running; stop it, and start this \
                 store again"
            );
            return Err(PdError::InvalidValue { reason });
        }
        tracing::warn!(store = store_id, "waiting until PD considers a lost store down");
        sleep(SILENCE_POLL).await;
    }
    Ok(())
}

async fn deny(store_id: u64, pd: &dyn PdService) -> Result<(), PdError> {
    let known = describe(store_id, pd).await?.store;
    // PD replaces the remaining peers of an offline store, and then makes it a tombstone.
    let state = if known.is_some() { metapb::StoreState::Offline } else { metapb::StoreState::Tombstone };
    let store = metapb::Store {
        id: store_id,
        state: state.into(),
        physically_destroyed: true,
        ..known.unwrap_or_default()
    };
    match pd.put_store(pdpb::PutStoreRequest { store: Some(store), ..Default::default() }).await {
        // This is also the answer to the request that marks the store.
        Ok(_) | Err(PdError::StoreTombstone { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
