//! Reporting waits to the store that leads the detection of deadlocks, and being that store.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;
use tidewater_proto::deadlock::{DeadlockRequest, DeadlockRequestType, DeadlockResponse, WaitForEntry};
use tidewater_proto::diagnosticspb::LockWait;
use tidewater_proto::{PdService, StoreRequest, StoreResponse, StoreService, pdpb};
use tokio::time::Instant;

use super::{Detector, Reports, edge};
use crate::{links::Links, lock_wait::LockWaits, node::Parts};

/// How long it is believed that the same store leads.
const LEADER_TRUST: Duration = Duration::from_secs(5);

/// Who leads the detection.
enum Leader {
    Myself,
    Other(Arc<dyn StoreService>),
}

/// Reports waits until the node is gone.
pub(crate) async fn report_waits(service: Weak<DeadlockService>, mut reports: Reports) {
    let mut leader: Option<(Instant, Leader)> = None;
    while let Some(mut request) = reports.next().await {
        let Some(service) = service.upgrade() else { return };
        let waits = &service.waits;
        // The victim's store records the whole cycle, but knows only its own waits.
        if request.tp() == DeadlockRequestType::Detect
            && let Some(entry) = &mut request.entry
        {
            entry.resource_group_tag = waits.describe(&edge(entry)).encode_to_vec().into();
        }
        if leader.as_ref().is_none_or(|(since, _)| since.elapsed() > LEADER_TRUST) {
            leader = service.detection_leader().await.map(|found| (Instant::now(), found));
        }
        let answer = match &leader {
            None => continue,
            Some((_, Leader::Myself)) => service.detect(&request),
            Some((_, Leader::Other(store))) => match store.call(StoreRequest::Deadlock(request)).await {
                Ok(StoreResponse::Deadlock(answer)) => answer,
                Ok(_) | Err(_) => {
                    leader = None;
                    continue;
                }
            },
        };
        if let Some(entry) = &answer.entry {
            let chain = answer.wait_chain.iter().map(edge).collect();
            let describe = |entry: &WaitForEntry| {
                let reported = LockWait::decode(&entry.resource_group_tag[..]).ok();
                reported.filter(|wait| wait.waiter.is_some()).unwrap_or_else(|| waits.describe(&edge(entry)))
            };
            waits.break_circle(edge(entry), chain, answer.wait_chain.iter().map(describe).collect());
        }
    }
}

pub(crate) struct DeadlockService {
    store_id: u64,
    pd: Arc<dyn PdService>,
    links: Arc<Links>,
    waits: Arc<LockWaits>,
    /// The waits of all stores, if this one leads their detection.
    detector: Mutex<Detector>,
}

impl DeadlockService {
    pub(crate) fn new(parts: &Parts) -> Arc<Self> {
        let Parts { store_id, pd, links, scheduler, .. } = parts.clone();
        Arc::new(Self { store_id, pd, links, waits: scheduler.waits.clone(), detector: Mutex::default() })
    }

    pub(crate) fn detect(&self, request: &DeadlockRequest) -> DeadlockResponse {
        self.detector.lock().handle(request)
    }

    /// The store of the first region.
    async fn detection_leader(&self) -> Option<Leader> {
        let found = self.pd.get_region(pdpb::GetRegionRequest::default()).await.ok()?;
        let store_id = found.leader?.store_id;
        if store_id == self.store_id {
            return Some(Leader::Myself);
        }
        self.links.connect(store_id).await.ok().map(Leader::Other)
    }
}
