//! Routes analytical reads to the learners on columnar stores.
//!
//! Routing affects only speed. A learner asks the leader for a read index before it reads, and the leader serves any
//! region whose learners are missing, lagging or unreachable.

mod placement;
pub(crate) mod settle;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_codec::Key;
use tidewater_proto::{coprocessor, metapb, pdpb};
use tokio::time::{Duration, Instant};

use crate::backoff::{Backoff, Pause};
use crate::cluster::{Cluster, Sent};
use crate::{Region, RegionTask, Snapshot, TxnClient, TxnError};

const ENGINE_LABEL: &str = "engine";
/// PD treats these values of the label as equal.
const COLUMNAR_ENGINES: [&str; 2] = ["tiflash", "columnar"];
/// No region error announces a new learner, so the topology expires instead.
const TOPOLOGY_TTL: Duration = Duration::from_secs(2);
/// How long a failed store's learners are skipped.
const AVOID_TTL: Duration = Duration::from_secs(5);
/// A store that takes this long to reject a read is lagging or cut off from the leaders.
const SLOW_REJECTION: Duration = Duration::from_secs(2);
/// Regions per request to PD.
const SCAN_REGIONS_MAX: i32 = 128;
const UNAVAILABLE: &str = "no columnar replica is available, and fallback to the row stores is disabled";

/// A part of a scan and the store that should run it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ColumnarRoute {
    /// The store of a columnar learner, or else of the leader.
    pub store_id: u64,
    /// All stores that could run it equally well, including that one, in an order that is stable for the region.
    pub candidates: Vec<u64>,
    /// The region and its ranges.
    pub task: RegionTask,
}

/// What a client knows about columnar stores.
#[derive(Default)]
pub(crate) struct Learners {
    topology: Mutex<Option<Arc<Topology>>>,
    avoided_until: Mutex<BTreeMap<u64, Instant>>,
}

struct Topology {
    expires: Instant,
    stores: Vec<u64>,
    /// The columnar learners of each region, loaded on demand.
    regions: Mutex<BTreeMap<u64, Vec<metapb::Peer>>>,
}

impl TxnClient {
    /// The stores labeled `engine=tiflash` or `engine=columnar`, except those being removed. Up to two seconds old.
    pub async fn columnar_stores(&self) -> Result<Vec<u64>, TxnError> {
        Ok(self.cluster.topology().await?.stores.clone())
    }

    /// Splits sorted, disjoint ranges by region and spreads the parts evenly over the columnar learners.
    pub async fn route_columnar(
        &self,
        snapshot: &Snapshot,
        ranges: &[Range<Key>],
    ) -> Result<Vec<ColumnarRoute>, TxnError> {
        let (cluster, mut backoff) = (&self.cluster, snapshot.backoff());
        // The reads go through other clients, so this one would not notice splits and new leaders.
        if let Ok(topology) = cluster.topology().await {
            for task in cluster.split_ranges(ranges, &mut backoff).await? {
                topology.learners(cluster, &task.region).await;
            }
        }
        let (mut routes, mut counts) = (Vec::new(), BTreeMap::<u64, usize>::new());
        for task in cluster.split_ranges(ranges, &mut backoff).await? {
            let stores = cluster.usable_learners(&task.region).await.into_iter().map(|peer| peer.store_id);
            let mut candidates = Vec::from_iter(stores);
            let learner = candidates.iter().copied().min_by_key(|id| counts.get(id).copied());
            if learner.is_none()
                && !snapshot.allows_columnar_fallback()
                && cluster.has_learners(&task.region).await?
            {
                backoff.region_id = Some(task.region.id());
                return Err(backoff.refused(None, UNAVAILABLE.to_owned()));
            }
            let store_id = learner.unwrap_or(task.region.leader_store());
            *counts.entry(store_id).or_default() += 1;
            candidates.extend(learner.is_none().then_some(store_id));
            routes.push(ColumnarRoute { store_id, candidates, task });
        }
        Ok(routes)
    }

    /// Closes the connection to a failed store and skips its learners for five seconds.
    pub fn avoid_store(&self, store_id: u64) {
        self.cluster.stores.forget(store_id);
        self.cluster.learners.avoid(store_id);
    }
}

impl Learners {
    fn avoid(&self, store_id: u64) {
        self.avoided_until.lock().insert(store_id, Instant::now() + AVOID_TTL);
        *self.topology.lock() = None;
    }
}

impl Cluster {
    async fn topology(&self) -> Result<Arc<Topology>, TxnError> {
        if let Some(known) =
            self.learners.topology.lock().clone().filter(|known| known.expires > Instant::now())
        {
            return Ok(known);
        }
        let request = pdpb::GetAllStoresRequest { exclude_tombstone_stores: true, ..Default::default() };
        let mut stores = self.pd.get_all_stores(request).await.map_err(TxnError::Pd)?.stores;
        let is_columnar = |label: &metapb::StoreLabel| {
            label.key == ENGINE_LABEL && COLUMNAR_ENGINES.contains(&label.value.as_str())
        };
        stores
            .retain(|store| store.state() == metapb::StoreState::Up && store.labels.iter().any(is_columnar));
        let stores = stores.iter().map(|store| store.id).collect();
        let topology = Topology { expires: Instant::now() + TOPOLOGY_TTL, stores, regions: Mutex::default() };
        Ok(self.learners.topology.lock().insert(Arc::new(topology)).clone())
    }

    async fn has_learners(&self, region: &Region) -> Result<bool, TxnError> {
        // The caller's copy may predate a change of members.
        let current = self.regions.find(region.start());
        Ok(self
            .topology()
            .await?
            .stores
            .iter()
            .any(|id| current.as_deref().unwrap_or(region).has_peer_on(*id)))
    }

    /// The learners to try, in an order that differs between regions and is stable for each.
    async fn usable_learners(&self, region: &Region) -> Vec<metapb::Peer> {
        let mut learners = match self.topology().await {
            Ok(topology) if !topology.stores.is_empty() => topology.learners(self, region).await,
            _ => return Vec::new(),
        };
        let mut avoided = self.learners.avoided_until.lock();
        avoided.retain(|_, until| *until > Instant::now());
        learners.retain(|peer| !avoided.contains_key(&peer.store_id));
        learners.sort_by_key(|peer| peer.id.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        learners
    }

    /// Loads consecutive regions with the state of their peers, and updates the region cache.
    async fn scan_regions(&self, start: &[u8]) -> Result<Vec<pdpb::Region>, TxnError> {
        let request = pdpb::ScanRegionsRequest {
            start_key: self.key_form.boundary(start),
            limit: SCAN_REGIONS_MAX,
            with_statistics: true,
            ..Default::default()
        };
        let regions = self.pd.scan_regions(request).await.map_err(TxnError::Pd)?.regions;
        for region in &regions {
            if let (Some(meta), Some(leader)) = (&region.region, &region.leader) {
                self.install(meta.clone(), Some(leader))?;
            }
        }
        Ok(regions)
    }
}

impl Topology {
    async fn learners(&self, cluster: &Cluster, region: &Region) -> Vec<metapb::Peer> {
        if let Some(known) = self.regions.lock().get(&region.id()) {
            return known.clone();
        }
        let found = cluster.scan_regions(region.start()).await.unwrap_or_default();
        let mut regions = self.regions.lock();
        regions.extend(
            found.iter().filter_map(|found| Some((found.region.as_ref()?.id, self.caught_up(found)))),
        );
        regions.entry(region.id()).or_default().clone()
    }

    fn caught_up(&self, region: &pdpb::Region) -> Vec<metapb::Peer> {
        let down = region.down_peers.iter().filter_map(|stats| stats.peer.as_ref());
        let behind = down.chain(&region.pending_peers);
        let peers = region.region.iter().flat_map(|region| &region.peers);
        peers
            .filter(|peer| {
                self.stores.contains(&peer.store_id) && behind.clone().all(|other| other.id != peer.id)
            })
            .copied()
            .collect()
    }
}

/// The attempts of one request.
pub(crate) struct LearnerRead {
    preferred_store: Option<u64>,
    may_fall_back: bool,
    /// Peers that have failed, with the region's epoch at the time. Each gets one attempt per epoch.
    failed: Vec<(u64, (u64, u64))>,
}

impl LearnerRead {
    pub(crate) fn new(snapshot: &Snapshot) -> Self {
        Self {
            preferred_store: snapshot.preferred_store,
            may_fall_back: snapshot.allows_columnar_fallback(),
            failed: Vec::new(),
        }
    }

    pub(crate) async fn send(
        &mut self,
        cluster: &Cluster,
        region: &Region,
        backoff: &mut Backoff,
        make: impl Fn() -> coprocessor::Request,
    ) -> Result<Sent<coprocessor::Response>, TxnError> {
        let mut learners = cluster.usable_learners(region).await;
        learners.retain(|peer| !self.failed.contains(&(peer.id, region.epoch())));
        learners.sort_by_key(|peer| Some(peer.store_id) != self.preferred_store);
        for peer in learners {
            let (mut request, started) = (make(), Instant::now());
            let context = request.context.get_or_insert_default();
            (context.replica_read, context.stale_read) = (true, false);
            (backoff.region_id, backoff.store_id) =
                (Some(region.id()), Some(region.address_to(&peer, context)));
            let error = match cluster.call(peer.store_id, region, request, backoff).await? {
                Some(response) if response.region_error.is_none() => return Ok(Sent::Answer(response)),
                response => response.and_then(|response| response.region_error),
            };
            tracing::debug!(region = region.id(), store = peer.store_id, ?error, "learner read failed");
            self.failed.push((peer.id, region.epoch()));
            if error.is_none() || started.elapsed() >= SLOW_REJECTION {
                cluster.learners.avoid(peer.store_id);
            }
            if error.is_some_and(|error| error.epoch_not_match.is_some() || error.region_not_found.is_some())
            {
                cluster.regions.forget(region);
                *cluster.learners.topology.lock() = None;
                return Ok(Sent::RegionChanged);
            }
        }
        if !self.may_fall_back && cluster.has_learners(region).await? {
            // Splits and elections cause brief rejections, so retry as for an unavailable leader.
            backoff.pause(Pause::NoLeader, UNAVAILABLE).await?;
            self.failed.clear();
            return Ok(Sent::RegionChanged);
        }
        cluster.send(region, backoff, make).await
    }
}
