//! Manages the regions that this store serves: measures and splits them, reports them to PD, and carries out PD's
//! commands.

mod load;
mod measure;
mod merge;
mod operators;
mod remeasure;
mod report;
mod split;
mod split_by_load;
mod thresholds;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use tidewater_proto::PdService;
use tokio::sync::mpsc;
use tokio::time::{Duration, Instant};

use crate::{
    Durability, NodeConfig, NodeError, WriteBatch,
    health::Health,
    meta,
    node::Parts,
    region::RegionTable,
    replicas::{Replicas, Report},
    scheduler::Scheduler,
    tasks::Tasks,
};

pub(crate) use load::LoadSources;
pub use split::SplitError;
pub use thresholds::{SplitThreshold, SplitThresholds};

/// Between checks whether a region has elected its only member, and the longest wait for that.
const ELECTION_LOOK: Duration = Duration::from_millis(5);
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(5);

pub(crate) struct RegionManager {
    config: Arc<NodeConfig>,
    pub(crate) thresholds: SplitThresholds,
    pub(crate) load: LoadSources,
    store_id: u64,
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    compute: tokio::runtime::Handle,
    health: Arc<Health>,
    replicas: Option<Arc<Replicas>>,
    /// Serializes splits and merges.
    split_gate: tokio::sync::Mutex<()>,
    /// Regions that grew.
    split_checks: mpsc::UnboundedSender<u64>,
    /// Where the next round of measurements begins.
    measured_rounds: AtomicUsize,
    /// Whether other stores can reach this one, or will in a moment.
    is_open: AtomicBool,
    this: Weak<Self>,
}

tidewater_types::internal::send_and_sync!(RegionManager {
    config,
    thresholds,
    load,
    store_id,
    pd,
    scheduler,
    regions,
    compute,
    health,
    replicas,
    split_gate,
    split_checks,
    measured_rounds,
    is_open,
    this
});

impl RegionManager {
    pub(crate) fn start(
        parts: &Parts,
        replicas: Option<Arc<Replicas>>,
        reports: mpsc::UnboundedReceiver<Report>,
        tasks: &Tasks,
    ) -> Arc<Self> {
        let Parts { config, store_id, pd, scheduler, regions, compute, health, .. } = parts.clone();
        let (split_checks, grown) = mpsc::unbounded_channel();
        let (split_gate, measured_rounds, is_open) = Default::default();
        let manager = Arc::new_cyclic(|this| Self {
            thresholds: SplitThresholds::new(&config, regions.clone()),
            load: LoadSources::default(),
            config,
            store_id,
            pd,
            scheduler,
            regions,
            compute,
            health,
            replicas,
            split_gate,
            split_checks,
            measured_rounds,
            is_open,
            this: this.clone(),
        });
        tasks.spawn(split::check_splits(manager.this.clone(), grown, parts.config.split_check_delay));
        tasks.spawn(report::report_on_request(manager.this.clone(), reports));
        manager
    }

    /// Splits the first region of a new cluster as the settings say; after a crash in between, when the node opens
    /// again.
    pub(crate) async fn split_at_bootstrap(&self) -> Result<(), NodeError> {
        let engine = &self.scheduler.engine;
        if !meta::is_split_pending(&**engine)? {
            return Ok(());
        }
        if !self.config.bootstrap_split_keys.is_empty() {
            // The first region has one member, which elects itself.
            while self.regions.all().is_empty() {
                tokio::time::sleep(ELECTION_LOOK).await;
            }
            self.split_everywhere(&self.config.bootstrap_split_keys).await?;
        }
        let mut batch = WriteBatch::new();
        meta::delete_split_pending(&mut batch);
        Ok(engine.write(batch, Durability::Sync)?)
    }

    /// Waits until the regions with a single member are served.
    pub(crate) async fn await_sole_voters(&self) {
        let Some(replicas) = &self.replicas else { return };
        let deadline = Instant::now() + ELECTION_WAIT_MAX;
        for region in replicas.all().iter().filter_map(|replica| replica.meta()).collect::<Vec<_>>() {
            while region.peers.len() == 1
                && self.regions.get(region.id).is_none()
                && Instant::now() < deadline
            {
                tokio::time::sleep(ELECTION_LOOK).await;
            }
        }
    }

    /// Sends the heartbeats of the store and its regions ahead of their time.
    pub(crate) async fn report_now(&self) {
        self.report().await;
    }

    /// Starts the regular heartbeats and accepts PD's commands from now on.
    pub(crate) async fn open(&self, tasks: &Tasks) {
        tasks.spawn(report::heartbeats(self.this.clone(), self.config.heartbeat_interval));
        let limits = self.thresholds.read_limits();
        if limits.requests > 0 || limits.bytes > 0 || self.replicas.is_some() {
            tasks.spawn(split_by_load::watch_reads(self.this.clone()));
        }
        if self.replicas.is_some() {
            tasks.spawn(load::report_regularly(self.this.clone()));
        }
        self.is_open.store(true, Ordering::Release);
        self.report().await;
    }
}
