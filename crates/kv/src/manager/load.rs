//! Reports the load of the store and of the rest of its node, from which PD decides where leaders belong.

use std::cmp::Reverse;
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_proto::internal::{LoadReport, StoreReport};
use tokio::time::sleep;

use super::RegionManager;

const INTERVAL: Duration = Duration::from_millis(500);
/// The interval while PD does not use the reports. It may be upgraded.
const UNUSED_INTERVAL: Duration = Duration::from_secs(10);

type Source = Box<dyn FnMut(&mut LoadReport) + Send>;
type SurveySource = Box<dyn Fn(&mut StoreReport) + Send>;

/// What the rest of the process adds to the store's reports.
#[derive(Default)]
pub(crate) struct LoadSources {
    sources: Mutex<Vec<Source>>,
    survey_sources: Mutex<Vec<SurveySource>>,
    is_stopping: AtomicBool,
}

impl LoadSources {
    pub(crate) fn add(&self, source: Source) {
        self.sources.lock().push(source);
    }

    pub(crate) fn add_to_surveys(&self, source: SurveySource) {
        self.survey_sources.lock().push(source);
    }

    pub(crate) fn complete(&self, report: &mut StoreReport) {
        self.survey_sources.lock().iter().for_each(|source| source(report));
    }

    /// Keeps PD from gathering leaders on this store from now on.
    pub(crate) fn note_stopping(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }
}

/// Reports regularly until the node is gone.
pub(super) async fn report_regularly(manager: Weak<RegionManager>) {
    let mut interval = INTERVAL;
    loop {
        sleep(interval).await;
        let Some((pd, report)) = manager.upgrade().map(|manager| (manager.pd.clone(), collect(&manager)))
        else {
            return;
        };
        // Heartbeats log it if PD is unreachable.
        let Ok(response) = pd.report_load(report).await else { continue };
        let Some(manager) = manager.upgrade() else { return };
        interval = if response.is_accepted { INTERVAL } else { UNUSED_INTERVAL };
        if response.wants_store_heartbeat {
            manager.report_store().await;
        }
        for region in response.unsplit_regions.iter().filter_map(|id| manager.regions.get(*id)) {
            region.load.reads.postpone_split();
        }
        if let Some(replicas) = &manager.replicas {
            let led = response.wanted_heartbeats.into_iter().filter(|id| manager.regions.get(*id).is_some());
            led.for_each(|id| replicas.note_changed(id));
        }
    }
}

fn collect(manager: &RegionManager) -> LoadReport {
    let mut served = manager.regions.find_all(|region| region.load.reads.take_served(region.id()));
    served.sort_by_key(|reads| Reverse(reads.requests + reads.keys));
    served.truncate(LoadReport::REGIONS_MAX);
    let is_stopping = manager.load.is_stopping.load(Ordering::Relaxed);
    let mut report = LoadReport { store_id: manager.store_id, is_stopping, served, ..LoadReport::default() };
    manager.load.sources.lock().iter_mut().for_each(|source| source(&mut report));
    report
}
