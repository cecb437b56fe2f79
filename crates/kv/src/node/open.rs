//! Opening a node: its format, its identity, its regions, its background tasks.

use std::sync::{Arc, atomic::Ordering};

use futures::future::BoxFuture;
use tidewater_codec::{DecodeError, TimeStamp};
use tidewater_proto::internal::own_store_version;
use tidewater_proto::{
    PdError, PdService, StoreConnector, StoreRequest, StoreResponse, TransportError, kvrpcpb, metapb, pdpb,
};
use tidewater_raft::{DeviceError, StartError};
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::sync::mpsc;

use super::Node;
use crate::{
    Cf, Durability, Engine, EngineError, IteratorOptions, WriteBatch,
    apply::ApplyStream,
    columnar::{self, ColumnStore},
    concurrency::ConcurrencyManager,
    config::NodeConfig,
    default_log,
    detector::{DeadlockService, Reports, report_waits},
    feed::{ChangeFeed, CommitWindow},
    gc::{Collector, current_safe_point, follow_safe_point},
    generation::{self, GenerationKeeper},
    health::Health,
    key_traffic::KeyTraffic,
    links::Links,
    lock_holders::LockHolders,
    manager::{RegionManager, SplitError},
    meta,
    mvcc::data_range,
    raw::all_raw,
    raw_sweep::{RawSweeper, sweep_regularly},
    region::{Region, RegionTable},
    replica::{Unfinished, finish_installations},
    replicas::Replicas,
    row_cache::RowCache,
    safe_ts::SafeTs,
    scheduler::Scheduler,
    tasks::Tasks,
};

/// A clock that is further off the placement driver's is wrong, and one that is a little off is worth a word.
const CLOCK_DISTANCE_MAX: std::time::Duration = std::time::Duration::from_secs(24 * 3600);
const CLOCK_DISTANCE_FINE: std::time::Duration = std::time::Duration::from_secs(5);
/// How long a store is asked at its former address whether it runs there still. A machine that is there, without the
/// store, says so at once; for an address that no machine has, the connection times out first.
const TWIN_PATIENCE: std::time::Duration = std::time::Duration::from_secs(5);
const OWN_ADDRESS_PATIENCE: std::time::Duration = std::time::Duration::from_millis(500);
/// How long a columnar store waits for the first ordinary store.
const BOOTSTRAP_WAIT_SECONDS: u32 = 15;

/// Why a node does not open.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The data is not usable, see the message; it is left as it is.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The placement driver did not do its part.
    #[error("PD request failed: {0}")]
    Pd(#[from] PdError),
    /// The first region of a new cluster was not split as the settings say.
    #[error("initial region split failed: {0}")]
    Split(#[from] SplitError),
    /// A stored region makes no sense.
    #[error("a stored region is corrupt: {0}")]
    Region(#[from] DecodeError),
    /// The placement driver knows no cluster, but the store holds data of one: what the driver had stored is missing.
    #[error(
        "this store belongs to a cluster that PD does not know: PD's data is missing or belongs to another \
         cluster; the store's data was not modified"
    )]
    ClusterForgotten,
    /// The store and the placement driver are of different clusters.
    #[error(
        "cluster ID mismatch: this store belongs to cluster {own}, but PD belongs to cluster {theirs}; \
         specify the correct PD addresses or another data directory"
    )]
    OtherCluster {
        /// The store's.
        own: u64,
        /// The placement driver's.
        theirs: u64,
    },
    /// Leases, lifetimes and safe points would mean something else here than elsewhere.
    #[error(
        "the system clock differs from PD's by {seconds} seconds; synchronize it with NTP and restart the store"
    )]
    ClockOff {
        /// By how much it is ahead; negative if it is behind.
        seconds: i64,
    },
    /// The Raft log does not open, or a replica does not start.
    #[error("replication: {0}")]
    Raft(#[from] StartError),
    /// The Raft log cannot be read or written.
    #[error(transparent)]
    RaftLog(#[from] DeviceError),
    /// The data is there, the log is not: nobody knows what these replicas have promised.
    #[error(
        "the Raft log is missing, but region data exists; restore the log directory, or delete this store's \
         data and add it to the cluster as a new store"
    )]
    LogMissing,
    /// A log has lost its end.
    #[error(
        "the Raft log of region {region_id} is truncated: it was synced up to entry {logged} but ends at \
         entry {end}, so acknowledged entries are lost"
    )]
    LogCutShort {
        /// The region.
        region_id: u64,
        /// The last entry that has to be there.
        logged: u64,
        /// The last entry that is.
        end: u64,
    },
    /// A replica was being replaced by a snapshot, of which not all is there any more.
    #[error("the replica of region {region_id} has a partially applied snapshot: {reason}")]
    HalfInstalled {
        /// The region.
        region_id: u64,
        /// What is wrong with the snapshot.
        reason: String,
    },
    /// The regions have copies on other stores, and this store was opened as if it had the only ones.
    #[error("this store has replicated regions and must be opened with a Raft log")]
    Replicated,
}

/// What the components of a node are built from. Each keeps only the parts that it uses.
#[derive(Clone)]
pub(crate) struct Parts {
    pub config: Arc<NodeConfig>,
    pub store_id: u64,
    pub pd: Arc<dyn PdService>,
    pub scheduler: Arc<Scheduler>,
    pub regions: Arc<RegionTable>,
    pub compute: tokio::runtime::Handle,
    pub health: Arc<Health>,
    pub links: Arc<Links>,
    pub holders: Arc<LockHolders>,
}

impl Node {
    /// Opens a node over an engine and joins the cluster of `pd`; the first node of a cluster makes its first region.
    ///
    /// Runs its background tasks on the current tokio runtime until it is dropped.
    pub async fn open(
        config: NodeConfig,
        engine: Arc<dyn Engine>,
        pd: Arc<dyn PdService>,
    ) -> Result<Arc<Self>, NodeError> {
        Self::open_with(config, engine, pd, None, Shortcuts::ALL).await
    }

    pub(crate) fn open_with(
        mut config: NodeConfig,
        engine: Arc<dyn Engine>,
        pd: Arc<dyn PdService>,
        peers: Option<Arc<dyn StoreConnector>>,
        shortcuts: Shortcuts,
    ) -> BoxFuture<'static, Result<Arc<Self>, NodeError>> {
        Box::pin(async move {
            meta::check_format(&*engine)?;
            let engine: Arc<dyn Engine> = Arc::new(crate::engine::TrackingEngine::start(engine, shortcuts)?);
            check_cluster(&*engine, &*pd).await?;
            if peers.is_some() {
                check_clock(&config, &*pd).await?;
                generation::check(&*engine, &*pd).await?;
                crate::forced::announce(&*engine, &*pd).await?;
                if config.is_columnar() {
                    await_bootstrap(&*pd).await?;
                }
            }
            let (store, cluster_id) = join_cluster(&config, &*engine, &*pd, peers.as_deref()).await?;
            note_cluster(&*engine, cluster_id)?;
            let store_id = store.id;
            let generation = match peers.is_some() {
                true => Some(GenerationKeeper::start(engine.clone(), pd.clone(), store).await?),
                false => None,
            };
            let has_default_log = peers.is_some() && config.raft.is_none();
            if has_default_log {
                config.raft = Some(default_log::settings(&engine)?);
            }
            let links = Arc::new(Links::new(pd.clone(), peers));
            let rows =
                RowCache::new(if shortcuts.has(Shortcut::RowCache) { config.row_cache_bytes } else { 0 });
            let columns = ColumnStore::open(&config, engine.clone())?;
            let mut stream = ApplyStream::new(rows.clone());
            stream.subscribe(columns.clone());
            let commits = CommitWindow::new();
            stream.subscribe(commits.clone());
            let holders = LockHolders::new();
            stream.subscribe(holders.clone());
            let stream = Arc::new(stream);
            let log = super::version::log_to_journal(&config, shortcuts);
            super::version::adopt(&*engine, &stream, &*pd, log).await?;
            let regions = RegionTable::new(store_id, cluster_id);
            let mut unfinished = Vec::new();
            match &config.raft {
                Some(raft) => {
                    unfinished =
                        finish_installations(&*engine, &stream, &raft.spools, raft.install_bytes_max)?
                }
                None => regions.install(load_local_regions(&*engine, store_id)?),
            }
            // Reads served before a restart are forgotten, but none was at a timestamp that did not exist yet.
            let now = current_ts(&*pd).await?;
            // A recovered PD can be behind the store's record, and a client can have requested a point in the future.
            let recorded = TimeStamp::new(meta::collected_safe_point(&*engine)?).min(now);
            let safe_point = current_safe_point(&*pd).await?.max(recorded);
            let compute = config.compute.clone().unwrap_or_else(tokio::runtime::Handle::current);
            let now = if config.flaws.forgets_reads { TimeStamp::ZERO } else { now };
            let concurrency = match config.flaws.ignores_memory_locks {
                true => ConcurrencyManager::blind(now),
                false => ConcurrencyManager::new(now),
            };
            concurrency.note_collection(safe_point);
            let scheduler =
                Scheduler::new(engine, concurrency, rows, stream, config.clock.clone(), shortcuts)?;
            let (config, scheduler, regions) = (Arc::new(config), Arc::new(scheduler), Arc::new(regions));
            let parts = Parts {
                config,
                store_id,
                pd,
                scheduler,
                regions,
                compute,
                health: Arc::default(),
                links,
                holders,
            };
            let node = Self::assemble(parts, generation, columns, commits, unfinished, shortcuts).await?;
            node.manager.split_at_bootstrap().await?;
            node.start_tasks();
            // Callers that did not ask for Raft expect the regions to be served on return.
            if has_default_log {
                node.manager.await_sole_voters().await;
            }
            node.manager.open(&node.tasks).await;
            Ok(node)
        })
    }

    async fn assemble(
        parts: Parts,
        generation: Option<Arc<GenerationKeeper>>,
        columns: Arc<ColumnStore>,
        commits: Arc<CommitWindow>,
        unfinished: Vec<Unfinished>,
        shortcuts: Shortcuts,
    ) -> Result<Arc<Self>, NodeError> {
        let (tasks, (report, reports)) = (Tasks::default(), mpsc::unbounded_channel());
        let replicas = match &parts.config.raft {
            Some(raft) => Some(Replicas::open(&parts, raft, unfinished, report, &tasks, shortcuts).await?),
            None => None,
        };
        let deadlocks = DeadlockService::new(&parts);
        if parts.links.has_peers() {
            let (listener, events) = mpsc::unbounded_channel();
            parts.scheduler.waits.listen(listener);
            tasks.spawn(report_waits(Arc::downgrade(&deadlocks), Reports::new(events)));
        }
        let Parts { config, store_id, pd, scheduler, regions, compute, health, .. } = parts.clone();
        let collector = Collector::new(&parts);
        Ok(Arc::new(Self {
            manager: RegionManager::start(&parts, replicas.clone(), reports, &tasks),
            feed: ChangeFeed::new(&parts, commits),
            safe_ts: SafeTs::new(&parts),
            sweeper: RawSweeper::new(&parts),
            traffic: Arc::new(KeyTraffic::new(config.now_unix_s())),
            metrics: super::metrics::CommandMetrics::new(collector.activity.clone()),
            collector,
            config,
            shortcuts,
            store_id,
            pd,
            scheduler,
            regions,
            compute,
            health,
            columns,
            replicas,
            generation,
            deadlocks,
            tasks,
        }))
    }

    /// [`Self::open`], for a cluster of several stores, which `peers` reaches.
    ///
    /// Regions are Raft groups. Without [`NodeConfig::raft`], their log is stored with the engine.
    pub async fn open_in_cluster(
        config: NodeConfig,
        engine: Arc<dyn Engine>,
        pd: Arc<dyn PdService>,
        peers: Arc<dyn StoreConnector>,
    ) -> Result<Arc<Self>, NodeError> {
        Self::open_with(config, engine, pd, Some(peers), Shortcuts::ALL).await
    }

    fn start_tasks(self: &Arc<Self>) {
        let tasks = &self.tasks;
        tasks.spawn(super::metrics::publish_regularly(Arc::downgrade(self)));
        let interval = self.config.heartbeat_interval;
        tasks.spawn(super::version::follow(Arc::downgrade(self), self.pd.clone(), interval));
        if let Some(keeper) = &self.generation {
            tasks.spawn(generation::keep(Arc::downgrade(keeper), self.health.clone(), interval));
        }
        let (pd, health) = (self.pd.clone(), self.health.clone());
        tasks.spawn(super::survey::answer(Arc::downgrade(self), pd, health, self.store_id));
        let (node, columns) = (Arc::downgrade(self), Arc::downgrade(&self.columns));
        let held = move || Some(node.upgrade()?.held_regions());
        tasks.spawn(columnar::maintain(columns, self.compute.clone(), held));
        if let Some(interval) = self.config.gc_poll_interval {
            tasks.spawn(follow_safe_point(Arc::downgrade(self), Arc::downgrade(&self.collector), interval));
        }
        if let Some(watched) = self.config.disk.clone() {
            tasks.spawn(super::watch_disk::watch_space(Arc::downgrade(self), watched));
        }
        if let Some(interval) = self.config.raw_sweep_interval {
            tasks.spawn(sweep_regularly(Arc::downgrade(&self.sweeper), interval));
        }
    }
}

/// Loads the regions of a standalone server.
fn load_local_regions(engine: &dyn Engine, store_id: u64) -> Result<Vec<Arc<Region>>, NodeError> {
    let moves = meta::load_moves(&*engine.snapshot())?;
    let mut loaded = Vec::new();
    for meta in meta::load_regions(&*engine.snapshot())? {
        if meta::load_applied(engine, meta.id)?.is_some() {
            return Err(NodeError::Replicated);
        }
        let region = Region::new(meta, store_id)?;
        region.load.bytes.store(approximate_bytes(engine, &region), Ordering::Relaxed);
        // Another store may own it.
        if moves.iter().any(|(id, _)| *id == region.id()) {
            region.close();
        }
        loaded.push(Arc::new(region));
    }
    Ok(loaded)
}

/// A timestamp of this moment.
pub(crate) async fn current_ts(pd: &dyn PdService) -> Result<TimeStamp, PdError> {
    let now = pd.timestamps(1).await?;
    Ok(TimeStamp::compose(now.physical.unsigned_abs(), now.logical.unsigned_abs()))
}

pub(crate) fn approximate_bytes(engine: &dyn Engine, region: &Region) -> u64 {
    let size = |(lower, upper): &(Vec<u8>, Vec<u8>)| {
        [Cf::Write, Cf::Default].map(|cf| engine.approximate_size(cf, lower, upper)).iter().sum::<u64>()
    };
    region.engine_ranges().iter().map(size).sum()
}

/// The placement driver's cluster has to be the store's, as far as they know.
pub(crate) async fn check_cluster(engine: &dyn Engine, pd: &dyn PdService) -> Result<(), NodeError> {
    let answer = pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await?;
    let theirs = answer.header.map_or(0, |header| header.cluster_id);
    match meta::load_cluster_id(engine)? {
        Some(own) if theirs != 0 && own != theirs => Err(NodeError::OtherCluster { own, theirs }),
        _ => Ok(()),
    }
}

fn note_cluster(engine: &dyn Engine, cluster_id: u64) -> Result<(), EngineError> {
    if cluster_id == 0 || meta::load_cluster_id(engine)?.is_some() {
        return Ok(());
    }
    let mut batch = WriteBatch::new();
    meta::put_cluster_id(&mut batch, cluster_id);
    engine.write(batch, Durability::Sync)
}

/// Whether this machine's clock is anywhere near the placement driver's.
async fn check_clock(config: &NodeConfig, pd: &dyn PdService) -> Result<(), NodeError> {
    let answer = pd.get_gc_safe_point(pdpb::GetGcSafePointRequest::default()).await?;
    let theirs = match answer.now_micros {
        // Other drivers do not tell. Timestamps never go back: they may be ahead of a clock that was wrong once.
        0 => i64::try_from(current_ts(pd).await?.physical_ms()).unwrap_or(i64::MAX),
        micros => micros / 1000,
    };
    let seconds = (config.clock.now_micros() / 1000).saturating_sub(theirs) / 1000;
    if seconds.unsigned_abs() > CLOCK_DISTANCE_MAX.as_secs() {
        return Err(NodeError::ClockOff { seconds });
    }
    if seconds.unsigned_abs() > CLOCK_DISTANCE_FINE.as_secs() {
        tracing::warn!(seconds, "the system clock differs from PD's; synchronize it with NTP");
    }
    Ok(())
}

/// The store that bootstraps a cluster becomes its first voter, so a columnar store leaves that to another.
async fn await_bootstrap(pd: &dyn PdService) -> Result<(), PdError> {
    for _ in 0..BOOTSTRAP_WAIT_SECONDS {
        if pd.is_bootstrapped().await? {
            return Ok(());
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
    let reason =
        "a columnar store cannot be the first store of a cluster: start one without the engine label";
    Err(PdError::InvalidValue { reason: reason.to_owned() })
}

/// Finds out who this store is and in which cluster; gets an id, and the first region if the cluster is new.
///
/// Returns the store as registered, and the cluster's ID, which is zero if the placement driver does not tell.
async fn join_cluster(
    config: &NodeConfig,
    engine: &dyn Engine,
    pd: &dyn PdService,
    peers: Option<&dyn StoreConnector>,
) -> Result<(metapb::Store, u64), NodeError> {
    let known = meta::load_store_id(engine)?;
    let store_id = match known {
        Some(store_id) => store_id,
        None => pd.alloc_id(1).await?,
    };
    let labels = config.labels.clone().into_iter().map(|(key, value)| metapb::StoreLabel { key, value });
    let keyring = |path| tidewater_disk::internal::encryption::keyring(path).ok().flatten();
    let is_encrypted = engine.directory().and_then(keyring).is_some();
    let store = metapb::Store {
        id: store_id,
        address: config.address.clone(),
        status_address: config.status_address.clone(),
        version: own_store_version(env!("CARGO_PKG_VERSION"), is_encrypted),
        node_state: metapb::NodeState::Serving.into(),
        labels: labels.collect(),
        ..Default::default()
    };
    if known.is_none() {
        let mut batch = WriteBatch::new();
        meta::put_store_id(&mut batch, store_id);
        engine.write(batch, Durability::Sync)?;
    }
    if pd.is_bootstrapped().await? {
        forget_unfounded(engine, pd).await?;
    } else {
        // Timestamps and ids would begin anew, below those in the data.
        if has_data(engine)? {
            return Err(NodeError::ClusterForgotten);
        }
        bootstrap(engine, pd, &store).await?;
    }
    let has_moved = match peers {
        Some(peers) if known.is_some() => has_moved(pd, peers, &store).await,
        _ => false,
    };
    let request = pdpb::PutStoreRequest { store: Some(store.clone()), has_moved, ..Default::default() };
    let answer = pd.put_store(request).await?;
    Ok((store, answer.header.map_or(0, |header| header.cluster_id)))
}

/// Whether it is certain that this store does not run at the address that is known of it, and that no other runs at its
/// new one: two processes on copies of the same data would do harm.
async fn has_moved(pd: &dyn PdService, peers: &dyn StoreConnector, store: &metapb::Store) -> bool {
    let request = pdpb::GetStoreRequest { store_id: store.id, ..Default::default() };
    let Some(known) = pd.get_store(request).await.ok().and_then(|answer| answer.store) else { return false };
    if known.address == store.address {
        return false;
    }
    // PD has cleared the address if another store has taken it.
    let has_left = known.address.is_empty()
        || matches!(
            occupant(peers, &known.address, store.id, TWIN_PATIENCE).await,
            Occupant::Vacant | Occupant::Other
        );
    // This store may have bound its port, but does not respond yet.
    has_left
        && !matches!(occupant(peers, &store.address, store.id, OWN_ADDRESS_PATIENCE).await, Occupant::Other)
}

/// The result of probing an address.
enum Occupant {
    Vacant,
    Other,
    /// A store with the same ID, or one that does not respond in time.
    MaybeTwin,
}

async fn occupant(
    peers: &dyn StoreConnector,
    address: &str,
    store_id: u64,
    patience: std::time::Duration,
) -> Occupant {
    // No store serves region 0: who answers says whether it is another store.
    let peer = Some(metapb::Peer { store_id, ..Default::default() });
    let context = Some(kvrpcpb::Context { peer, ..Default::default() });
    let question = StoreRequest::MvccGetByKey(kvrpcpb::MvccGetByKeyRequest { context, ..Default::default() });
    let ask = async { peers.connect(address).await?.call(question).await };
    match tokio::time::timeout(patience, ask).await {
        Ok(Ok(StoreResponse::MvccGetByKey(answer)))
            if answer.region_error.as_ref().is_some_and(|error| error.store_not_match.is_some()) =>
        {
            Occupant::Other
        }
        Ok(Err(TransportError::Unreachable { .. })) => Occupant::Vacant,
        _ => Occupant::MaybeTwin,
    }
}

/// A first region that never became the cluster's goes: the store stopped before it heard that another had founded the
/// cluster.
async fn forget_unfounded(engine: &dyn Engine, pd: &dyn PdService) -> Result<(), NodeError> {
    if !meta::is_split_pending(engine)? {
        return Ok(());
    }
    // More than one are the parts of a region that was founded, and whose split the driver may not have heard of.
    let [region] = &meta::load_regions(&*engine.snapshot())?[..] else { return Ok(()) };
    let request = pdpb::GetRegionByIdRequest { region_id: region.id, ..Default::default() };
    if pd.get_region_by_id(request).await?.region.is_some() {
        return Ok(());
    }
    forget_first_region(engine, region.id)
}

fn forget_first_region(engine: &dyn Engine, region_id: u64) -> Result<(), NodeError> {
    let mut batch = WriteBatch::new();
    meta::delete_region(&mut batch, region_id);
    meta::delete_split_pending(&mut batch);
    Ok(engine.write(batch, Durability::Sync)?)
}

/// Whether anything was ever written for a client.
fn has_data(engine: &dyn Engine) -> Result<bool, EngineError> {
    let (lower, upper) = data_range(&[], &[]);
    for (cf, (lower, upper)) in [(Cf::Write, (lower, upper)), (Cf::Default, all_raw())] {
        let mut cursor = engine.snapshot().iterator(cf, IteratorOptions::range(lower.clone(), Some(upper)));
        if cursor.seek(&lower)? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn bootstrap(engine: &dyn Engine, pd: &dyn PdService, store: &metapb::Store) -> Result<(), NodeError> {
    // A region may be there from an attempt that did not reach the placement driver.
    let region = match meta::load_regions(&*engine.snapshot())?.into_iter().next() {
        Some(region) => region,
        None => {
            let region = metapb::Region {
                id: pd.alloc_id(1).await?,
                region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version: 1 }),
                peers: vec![metapb::Peer {
                    id: pd.alloc_id(1).await?,
                    store_id: store.id,
                    ..Default::default()
                }],
                ..Default::default()
            };
            // Local first: the placement driver must not point to a region that does not exist.
            let mut batch = WriteBatch::new();
            meta::put_region(&mut batch, &region);
            meta::put_split_pending(&mut batch);
            engine.write(batch, Durability::Sync)?;
            region
        }
    };
    let region_id = region.id;
    let request =
        pdpb::BootstrapRequest { store: Some(store.clone()), region: Some(region), ..Default::default() };
    match pd.bootstrap(request).await {
        Ok(_) => Ok(()),
        Err(PdError::AlreadyBootstrapped) => {
            // Another store was faster; its region is the cluster's.
            forget_first_region(engine, region_id)
        }
        Err(error) => Err(error.into()),
    }
}
