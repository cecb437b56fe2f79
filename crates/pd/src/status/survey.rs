//! Collects fresh reports from the stores, which wait at the leader for a survey to begin. Nothing here is stored.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::internal::{StoreReport, SurveyRequest, SurveyResponse};
use tokio::sync::watch;
use tokio::time::timeout;

use super::ClusterStatus;

/// How long a store's request waits for a survey. It also bounds the delay of a graceful shutdown.
const POLL_TIME: Duration = Duration::from_secs(1);
/// A store that takes longer to report counts as down. It must be below the attempt timeout of PD's clients.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Surveys {
    /// Surveys are numbered from the time of the election, so that reports to an earlier leader do not count.
    origin: u64,
    /// 0 before the first survey.
    latest: watch::Sender<u64>,
    /// By store: the last survey that it has answered, and its report.
    reports: watch::Sender<BTreeMap<u64, (u64, Arc<StoreReport>)>>,
    /// By store: its unavailable regions in the last two regular surveys.
    unavailable: Mutex<BTreeMap<u64, [u64; 2]>>,
}

impl Surveys {
    pub(crate) fn new(opened_micros: i64) -> Self {
        Self {
            origin: opened_micros.unsigned_abs(),
            latest: watch::Sender::default(),
            reports: watch::Sender::default(),
            unavailable: Mutex::default(),
        }
    }

    /// Returns the reports that stores have made since the call, as soon as all `awaited` stores have made one.
    pub(crate) async fn take(&self, awaited: &[u64]) -> BTreeMap<u64, Arc<StoreReport>> {
        let mut number = 0;
        self.latest.send_modify(|latest| {
            number = self.origin.max(*latest) + 1;
            *latest = number;
        });
        let mut reports = self.reports.subscribe();
        let complete = reports.wait_for(|reports| {
            awaited.iter().all(|id| reports.get(id).is_some_and(|(survey, _)| *survey >= number))
        });
        drop(timeout(REPORT_TIMEOUT, complete).await);
        let reports = self.reports.borrow();
        let fresh = reports.iter().filter(|(_, (survey, _))| *survey >= number);
        fresh.map(|(id, (_, report))| (*id, report.clone())).collect()
    }

    pub(crate) async fn poll(&self, request: SurveyRequest) -> SurveyResponse {
        let SurveyRequest { store_id, survey, report, .. } = request;
        let is_ours = survey > self.origin && survey <= *self.latest.borrow();
        if let Some(report) = report.filter(|_| is_ours) {
            self.reports.send_modify(|reports| drop(reports.insert(store_id, (survey, Arc::new(report)))));
        }
        let mut latest = self.latest.subscribe();
        drop(timeout(POLL_TIME, latest.wait_for(|latest| *latest != survey)).await);
        // One survey alone may have met an election.
        let unavailable_regions =
            self.unavailable.lock().get(&store_id).map_or(0, |[old, new]| *old.min(new));
        SurveyResponse { header: None, survey: *self.latest.borrow(), unavailable_regions }
    }

    pub(crate) fn has_reported(&self, store_id: u64) -> bool {
        self.reports.borrow().contains_key(&store_id)
    }

    /// Records the result of a regular survey, for the health checks of the stores.
    pub(crate) fn conclude(&self, status: &ClusterStatus) {
        let mut unavailable = self.unavailable.lock();
        let previous = std::mem::take(&mut *unavailable);
        for store in &status.stores {
            let old = previous.get(&store.id).map_or(0, |[_, new]| *new);
            unavailable.insert(store.id, [old, store.unavailable_regions]);
        }
    }
}
