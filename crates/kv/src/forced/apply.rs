//! Carries out one survivor's part of a plan. Every step can be repeated after a crash.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tidewater_proto::metapb;
use tidewater_raft::internal::remove_ops;
use tidewater_raft::{Applied, DeviceError, LogDevice, Spools, Urgency};
use tokio::sync::oneshot;

use super::replay::{Data, Replay};
use super::{ForcedError, Plan, Survivor, survey};
use crate::apply::{ApplyStream, RegionEvent};
use crate::columnar::ColumnStore;
use crate::generation::accept_directory;
use crate::region::Region;
use crate::replica::{finish_installations, members_of};
use crate::row_cache::RowCache;
use crate::{Cf, Durability, Engine, EngineError, NodeConfig, WriteBatch, meta};

/// The `1` is the format version. The record stays until PD has been told of the plan.
pub(super) const PROGRESS_KEY: &[u8] = b"\x01recovery1";
const INSTALL_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Stage {
    Replaying,
    /// The new regions have replaced the old ones.
    Cleaning,
    Done,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Progress {
    pub stage: Stage,
    pub plan: Plan,
}

fn corrupt(error: impl ToString) -> EngineError {
    EngineError::Corrupt { what: "recovery record", reason: error.to_string() }
}

pub(super) fn load_progress(engine: &dyn Engine) -> Result<Option<Progress>, EngineError> {
    let record = engine.get(Cf::Default, PROGRESS_KEY)?;
    record.map(|record| serde_json::from_slice(&record).map_err(corrupt)).transpose()
}

/// Writes `batch` together with the stage that it reaches.
fn advance(engine: &dyn Engine, mut batch: WriteBatch, plan: &Plan, stage: Stage) -> Result<(), EngineError> {
    let record = serde_json::to_vec(&Progress { stage, plan: plan.clone() }).map_err(corrupt)?;
    batch.put(Cf::Default, PROGRESS_KEY.to_vec(), record);
    engine.write(batch, Durability::Sync)
}

/// The plan that has been applied to a store, completely or not, since it last ran.
pub fn pending_plan(engine: &dyn Engine) -> Result<Option<Plan>, EngineError> {
    Ok(load_progress(engine)?.map(|progress| progress.plan))
}

/// Checks that [`apply`] would accept a store, and returns its part of the plan. Needs only the node's own records.
pub fn check_unchanged<'p>(
    plan: &'p Plan,
    engine: &dyn Engine,
    log: &Arc<dyn LogDevice>,
    spools: &Arc<Spools>,
) -> Result<&'p Survivor, ForcedError> {
    plan.validate()?;
    if meta::load_cluster_id(engine)? != Some(plan.cluster_id) {
        return Err(ForcedError::Refused("the plan is for another cluster".to_owned()));
    }
    let store_id = meta::load_store_id(engine)?.unwrap_or_default();
    let Some(own) = plan.survivors.iter().find(|survivor| survivor.store_id == store_id) else {
        return Err(ForcedError::Refused(format!(
            "the plan treats store {store_id} as lost; make a new plan that includes it"
        )));
    };
    let has_begun = load_progress(engine)?.is_some_and(|progress| progress.plan == *plan);
    if !has_begun && survey(engine, log, spools)?.fingerprint != own.fingerprint {
        return Err(ForcedError::Refused(format!(
            "store {store_id} has changed since its report; make new reports and a new plan"
        )));
    }
    Ok(own)
}

/// Applies a plan to a stopped store, or finishes doing so.
pub async fn apply(
    plan: &Plan,
    engine: Arc<dyn Engine>,
    log: Arc<dyn LogDevice>,
    spools: Arc<Spools>,
) -> Result<(), ForcedError> {
    let own = check_unchanged(plan, &*engine, &log, &spools)?;
    let stage =
        load_progress(&*engine)?.filter(|progress| progress.plan == *plan).map(|progress| progress.stage);
    if plan.regions.is_empty() || stage == Some(Stage::Done) {
        return Ok(());
    }
    if stage.is_none() {
        advance(&*engine, WriteBatch::new(), plan, Stage::Replaying)?;
    }
    let stream = Arc::new(open_stream(&engine)?);
    if stage != Some(Stage::Cleaning) {
        // The survey has reported a snapshot that cannot be finished as damage.
        finish_installations(&*engine, &stream, &spools, INSTALL_BYTES_MAX)?;
        Replay::new(engine.clone(), stream.clone(), &log, own.store_id, Data::InPlace)
            .run(&|region_id| own.retired.contains_key(&region_id))?;
        advance(&*engine, replace_regions(plan, own), plan, Stage::Cleaning)?;
    }
    delete_other_data(plan, own, &*engine, &stream)?;
    remove_logs(own, &*log).await?;
    accept_directory(&*engine)?;
    Ok(advance(&*engine, WriteBatch::new(), plan, Stage::Done)?)
}

/// Column files must follow every change, as they do in a running store.
fn open_stream(engine: &Arc<dyn Engine>) -> Result<ApplyStream, EngineError> {
    let mut stream = ApplyStream::new(RowCache::new(0));
    stream.subscribe(ColumnStore::open(&NodeConfig::default(), engine.clone())?);
    if meta::is_finalized(&**engine)? {
        stream.keep_format();
    }
    Ok(stream)
}

fn replace_regions(plan: &Plan, own: &Survivor) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for (&region_id, &peer_id) in &own.retired {
        meta::delete_region(&mut batch, region_id);
        meta::delete_applied(&mut batch, region_id);
        meta::delete_installation(&mut batch, region_id);
        meta::delete_damage(&mut batch, region_id);
        meta::set_merging(&mut batch, region_id, None);
        meta::put_tombstone(&mut batch, region_id, peer_id);
    }
    for new in plan.regions.iter().filter(|region| region.store_id == own.store_id) {
        let region = plan.region(new);
        meta::put_region(&mut batch, &region);
        meta::put_applied(
            &mut batch,
            region.id,
            region.peers[0].id,
            &Applied::origin(members_of(&region)),
            0,
        );
    }
    // The next start would delete a first region that PD does not know.
    meta::delete_split_pending(&mut batch);
    batch
}

/// Clears the ranges that other stores keep, and those that begin empty: an interrupted removal can leave keys there.
fn delete_other_data(
    plan: &Plan,
    own: &Survivor,
    engine: &dyn Engine,
    stream: &ApplyStream,
) -> Result<(), EngineError> {
    // The loss does not decide this: one that comes from an earlier plan may concern only a part of the region.
    let others = plan.regions.iter().filter(|new| new.store_id != own.store_id || new.source_id.is_none());
    let mut spans: Vec<metapb::Region> = others.map(|new| plan.region(new)).collect();
    spans.dedup_by(|next, span| {
        let is_adjacent = span.end_key == next.start_key;
        if is_adjacent {
            span.end_key = next.end_key.clone();
        }
        is_adjacent
    });
    for span in spans {
        let store_id = span.peers[0].store_id;
        for (lower, upper) in Region::new(span, store_id).map_err(corrupt)?.engine_ranges() {
            let delete = || Cf::ALL.into_iter().try_for_each(|cf| engine.delete_range(cf, &lower, &upper));
            stream.apply(&RegionEvent::DeleteRange { lower: &lower, upper: &upper, served: &[] }, delete)?;
        }
    }
    Ok(())
}

async fn remove_logs(own: &Survivor, log: &dyn LogDevice) -> Result<(), DeviceError> {
    let ops = own.retired.keys().flat_map(|region_id| remove_ops(*region_id)).collect();
    let (done, result) = oneshot::channel();
    log.submit(ops, Urgency::Now, Box::new(move |result| drop(done.send(result))));
    let closed = |_| DeviceError::Failed { operation: "write", reason: "it has been closed".to_owned() };
    result.await.map_err(closed)?
}
