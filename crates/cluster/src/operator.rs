//! The commands of an operator, which run with the certificate of any node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use futures::future::BoxFuture;
use serde::Deserialize;
use tidewater_proto::internal::StatusRequest;
use tidewater_proto::{PdService, metapb, pdpb};
use tidewater_trust::internal::{NodeId, Token};
use tidewater_types::clock::SystemClock;
use tokio::time::{Instant, sleep};

use crate::directory::NodeDirectory;
use crate::error::{ClusterError, Result};
use crate::link::{GrpcLink, Link, Store, StoreState, has_emptied_store};
use crate::records;
use crate::registry::{Node, Profile, Registry, TokenRecord, now};
use crate::removal::{Facts, RemovalStep};
use crate::rotation::RotationStep;

/// How long a token is valid by default.
pub const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// How many nodes a cluster's first token admits.
pub const TOKEN_USES: u32 = 2;
const TOKEN_LIFETIME_MAX: Duration = TOKEN_LIFETIME.saturating_mul(365);
const TOKEN_ADDRESSES_MAX: usize = 5;
/// The first token is requested while PD is still starting.
const TOKEN_TIMEOUT: Duration = Duration::from_secs(30);
const TOKEN_PAUSE: Duration = Duration::from_millis(100);
const NAME_PREFIX_MIN: usize = 4;
const REGIONS_PER_PAGE: i32 = 1024;

/// Inspects and changes the nodes of a cluster. Every method can be repeated after [`ClusterError::Unavailable`].
#[derive(Clone)]
pub struct Operator {
    directory: Arc<NodeDirectory>,
    link: Arc<GrpcLink>,
}

/// The state of one node.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct NodeInfo {
    /// Its ID.
    pub id: NodeId,
    /// Its addresses and zone.
    pub profile: Profile,
    /// Whether it has sent a heartbeat in the last seconds.
    pub is_live: bool,
    /// Whether it is being removed.
    pub is_leaving: bool,
    /// `leader`, `follower` or `down`, if it has a PD member.
    pub pd_role: Option<&'static str>,
    /// The ID of its store.
    pub store: Option<u64>,
    /// When its certificate expires, once it has reported that.
    pub certificate_expires_at: Option<SystemTime>,
}

impl Operator {
    /// Connects on first use.
    pub fn new(directory: Arc<NodeDirectory>) -> Self {
        Self { link: Arc::new(GrpcLink::new(directory.clone())), directory }
    }

    /// Creates a token that admits `uses` nodes, and returns its text.
    pub fn create_token(&self, lifetime: Duration, uses: u32) -> BoxFuture<'_, Result<String>> {
        Box::pin(async move {
            let deadline = Instant::now() + TOKEN_TIMEOUT;
            loop {
                match create_token(&*self.link, now(&SystemClock), lifetime, uses).await {
                    Err(ClusterError::Unavailable(_)) if Instant::now() < deadline => {}
                    result => return Ok(result?.to_text()),
                }
                sleep(TOKEN_PAUSE).await;
            }
        })
    }

    /// All nodes, in the order of their admission.
    pub fn nodes(&self) -> BoxFuture<'_, Result<Vec<NodeInfo>>> {
        Box::pin(async move {
            let (link, registry) = (&self.link, self.registry().await?);
            let (roster, live, stores) =
                (link.roster().await?, link.live_nodes().await?, link.stores().await?);
            let describe = |node: Node| {
                let seat = roster.iter().find(|seat| seat.name == node.member);
                let store = stores.iter().find(|store| store.node == Some(node.id) && store.can_return());
                // A recovered PD renews all leases, also those of the nodes that were lost.
                let is_lost = store.is_none() && stores.iter().any(|store| store.node == Some(node.id));
                NodeInfo {
                    id: node.id,
                    profile: node.profile,
                    is_live: live.contains(&node.id) && !is_lost,
                    is_leaving: node.is_leaving,
                    pd_role: seat.map(|seat| match (seat.is_leader, seat.is_silent) {
                        (true, _) => "leader",
                        (false, true) => "down",
                        (false, false) => "follower",
                    }),
                    store: store.map(|store| store.id),
                    certificate_expires_at: node.report.expires_at,
                }
            };
            Ok(registry.nodes.into_iter().map(describe).collect())
        })
    }

    /// Finds a node by a prefix of its ID, its host, or one of its addresses. A removed node has no profile,
    /// and only the address of its store. Without a PD leader, this node's copy of the registry is searched.
    pub fn find<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(NodeId, Option<Profile>)>> {
        Box::pin(async move {
            let registry = match self.registry().await {
                Err(ClusterError::Unavailable(_)) => self.directory.registry(),
                other => other?,
            };
            let id = match find(&registry, name) {
                Ok(id) => id,
                Err(error) => {
                    find_removed(&registry, &self.link.store_addresses().await?, name).ok_or(error)?
                }
            };
            Ok((id, registry.node(id).map(|node| node.profile.clone())))
        })
    }

    /// Whether a node's store has been emptied, after which PD's status no longer lists it.
    pub fn has_emptied_store(&self, id: NodeId) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move { Ok(has_emptied_store(&self.link.stores().await?, id)) })
    }

    /// Marks a node as leaving, unless its removal has already begun.
    pub fn begin_removal(&self, id: NodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if id == self.directory.id() {
                return Err(ClusterError::Rejected(format!(
                    "node {id} cannot remove itself; run the command with the directory of another node"
                )));
            }
            let mut facts = self.facts(id).await?;
            if facts.live.contains(&id) {
                facts.stranded = self.stranded_replicas(facts.store_of(id)).await?;
            }
            let begin = |registry: &mut Registry| -> Result<()> {
                if registry.node(id).is_some_and(|node| !node.is_leaving) {
                    facts.check(registry, id)?;
                }
                if let Some(node) = registry.node_mut(id) {
                    node.is_leaving = true;
                }
                Ok(())
            };
            records::update(&*self.link, &[], &begin).await.map(drop)
        })
    }

    /// Continues a removal. Call it until it returns [`RemovalStep::Done`]. It fails if the removal was canceled.
    pub fn continue_removal(&self, id: NodeId) -> BoxFuture<'_, Result<RemovalStep>> {
        Box::pin(async move {
            let mut facts = self.facts(id).await?;
            let needs_rules = |store: &&Store| match store.state {
                StoreState::Up => facts.live.contains(&id),
                state => state == StoreState::Destroyed,
            };
            facts.stranded = self.stranded_replicas(facts.store_of(id).filter(needs_rules)).await?;
            let step = facts.step(&self.registry_unless_canceled(id).await?, id)?;
            // Only after the member has moved, because the node stops when its store is empty.
            if let (RemovalStep::MoveReplicas(..), Some(store)) = (&step, facts.store_of(id))
                && store.state == StoreState::Up
            {
                self.set_state(store, metapb::StoreState::Offline).await?;
                self.registry_unless_canceled(id).await?;
            }
            Ok(step)
        })
    }

    /// Keeps a leaving node in the cluster, unless its store is already gone.
    pub fn cancel_removal(&self, id: NodeId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            // Before the flag is cleared, because it may be too late, and after, because a running removal may have
            // taken the store offline again.
            self.keep_store(id).await?;
            let cancel = |registry: &mut Registry| -> Result<()> {
                registry.node_mut(id).ok_or_else(|| too_late(id))?.is_leaving = false;
                Ok(())
            };
            records::update(&*self.link, &[], &cancel).await?;
            self.keep_store(id).await
        })
    }

    /// Revokes all tokens, and begins to replace the authority unless that is already in progress.
    pub fn begin_rotation(&self) -> BoxFuture<'_, Result<()>> {
        Box::pin(
            async move { begin_rotation(&*self.link, &self.directory, now(&SystemClock)).await.map(drop) },
        )
    }

    /// Returns the current step, or `None` once the cluster has an authority that no removed node could read. The
    /// nodes finish a rotation by themselves, but only this call begins another if a node was removed during it.
    pub fn continue_rotation(&self) -> BoxFuture<'_, Result<Option<RotationStep>>> {
        Box::pin(continue_rotation(&*self.link, &self.directory, now(&SystemClock)))
    }

    async fn registry(&self) -> Result<Registry> {
        Ok(records::load(&*self.link).await?.registry)
    }

    /// If the removal was canceled, also restores the store, which this command may have taken offline since.
    async fn registry_unless_canceled(&self, id: NodeId) -> Result<Registry> {
        let registry = self.registry().await?;
        if registry.node(id).is_some_and(|node| !node.is_leaving) {
            self.keep_store(id).await?;
            return Err(ClusterError::Rejected(format!("the removal of node {id} was canceled")));
        }
        Ok(registry)
    }

    async fn keep_store(&self, id: NodeId) -> Result<()> {
        let mut stores = self.link.stores().await?;
        stores.retain(|store| store.node == Some(id));
        match stores.iter().find(|store| store.can_return()) {
            Some(store) => self.set_state(store, metapb::StoreState::Up).await,
            None if stores.is_empty() => Ok(()),
            None => Err(too_late(id)),
        }
    }

    async fn set_state(&self, store: &Store, state: metapb::StoreState) -> Result<()> {
        self.link.call(self.link.pd().await?.change_store_state(store.id, state)).await
    }

    async fn facts(&self, id: NodeId) -> Result<Facts> {
        let link = &*self.link;
        let (pd, stores) = (link.pd().await?, link.stores().await?);
        let (mut heard, mut full) = (BTreeSet::new(), BTreeSet::new());
        for store in stores.iter().filter(|store| store.can_return()) {
            let request = pdpb::GetStoreRequest { store_id: store.id, ..Default::default() };
            let found = link.call(pd.get_store(request)).await?;
            if store.node.is_none() && found.statistics.is_some_and(|it| it.is_alive) {
                heard.insert(store.id);
            }
            if found.stats.is_some_and(|stats| stats.is_busy) {
                full.insert(store.id);
            }
        }
        let config = link.call(pd.get_cluster_config(pdpb::GetClusterConfigRequest::default())).await?;
        let own: Vec<_> =
            stores.iter().filter(|store| store.node == Some(id)).map(|store| store.id).collect();
        let regions = self.regions_on(&own).await?;
        let replicas_default =
            config.cluster.map(|cluster| cluster.max_peer_count as usize).ok_or_else(|| {
                ClusterError::Unreadable {
                    what: "the configuration of the cluster".to_owned(),
                    reason: "it lacks the number of replicas".to_owned(),
                }
            })?;
        let (roster, live) = (link.roster().await?, link.live_nodes().await?);
        let metas = regions.iter().filter_map(|found| found.region.as_ref());
        Ok(Facts {
            regions: metas.map(|region| (region.id, voters(region))).collect(),
            roster,
            live,
            replicas_wanted: replicas_wanted(replicas_default, &regions),
            stores,
            heard,
            full,
            stranded: 0,
        })
    }

    /// Returns the value of [`Facts::stranded`] for a store. It takes a survey of the cluster, so it is asked rarely.
    async fn stranded_replicas(&self, store: Option<&Store>) -> Result<usize> {
        let Some(store) = store else { return Ok(0) };
        let request = StatusRequest { header: None, stopping: vec![format!("?{}", store.id)] };
        let response = self.link.call(self.link.pd().await?.cluster_status(request)).await?;
        stranded_in(&response.json, store.id)
    }

    async fn regions_on(&self, stores: &[u64]) -> Result<Vec<pdpb::Region>> {
        let (pd, mut found) = (self.link.pd().await?, Vec::new());
        let mut request =
            pdpb::ScanRegionsRequest { limit: REGIONS_PER_PAGE, with_statistics: true, ..Default::default() };
        let is_there = |found: &pdpb::Region| {
            found.region.iter().flat_map(|region| &region.peers).any(|peer| stores.contains(&peer.store_id))
        };
        loop {
            let page = self.link.call(pd.scan_regions(request.clone())).await?;
            found.extend(page.regions.into_iter().filter(is_there));
            match page.region_metas.last() {
                Some(last) if !last.end_key.is_empty() => request.start_key = last.end_key.clone(),
                _ => return Ok(found),
            }
        }
    }
}

fn too_late(id: NodeId) -> ClusterError {
    ClusterError::Rejected(format!("the removal of node {id} can no longer be canceled"))
}

/// Reads the number of a store's stranded replicas from the status of the cluster.
pub(crate) fn stranded_in(status: &str, store_id: u64) -> Result<usize> {
    #[derive(Deserialize)]
    struct Status {
        stores: Vec<StoreStatus>,
    }
    #[derive(Deserialize)]
    struct StoreStatus {
        id: u64,
        /// Present for the stores that the request names.
        stranded_replicas: Option<usize>,
    }
    let unreadable =
        |reason| ClusterError::Unreadable { what: "the status of the cluster".to_owned(), reason };
    let status: Status = serde_json::from_str(status).map_err(|error| unreadable(error.to_string()))?;
    // The store may have been removed a moment ago, which the next attempt will see.
    let unlisted = || ClusterError::Unavailable(format!("its status does not list store {store_id}"));
    let store = status.stores.iter().find(|store| store.id == store_id).ok_or_else(unlisted)?;
    store.stranded_replicas.ok_or_else(|| {
        unreadable(format!(
            "it does not say whether the placement rules allow the replicas of store {store_id} on other stores; \
             run the same release as the PD leader"
        ))
    })
}

/// The stores of a region's voters.
fn voters(region: &metapb::Region) -> Vec<u64> {
    let voters = region.peers.iter().filter(|peer| peer.role() != metapb::PeerRole::Learner);
    voters.map(|peer| peer.store_id).collect()
}

/// The most voters that one of the regions needs. A placement rule can ask for more than the default, which shows in
/// the regions that PD is not changing; one that is moving has a spare voter.
pub(crate) fn replicas_wanted(default: usize, regions: &[pdpb::Region]) -> usize {
    let settled = regions.iter().filter(|found| found.statistics.as_ref().is_some_and(|it| !it.is_scheduled));
    settled
        .filter_map(|found| found.region.as_ref())
        .map(|region| voters(region).len())
        .fold(default, usize::max)
}

pub(crate) async fn create_token(
    link: &dyn Link,
    now: SystemTime,
    lifetime: Duration,
    uses: u32,
) -> Result<Token> {
    if uses == 0 || lifetime.is_zero() || lifetime > TOKEN_LIFETIME_MAX {
        let range = "a token needs at least one use, and a positive lifetime of at most 365 days";
        return Err(ClusterError::Rejected(range.to_owned()));
    }
    let rotating = || {
        let advice =
            "the authority is being replaced; run `tidewater cluster rotate-authority` to wait for that";
        ClusterError::Rejected(advice.to_owned())
    };
    let current = records::load(link).await?.registry;
    let mut addresses = current.pd_addresses();
    addresses.truncate(TOKEN_ADDRESSES_MAX);
    let token = Token::generate(addresses, current.trust.settled().ok_or_else(rotating)?)?;
    let add = |registry: &mut Registry| -> Result<()> {
        if registry.trust.settled() != Some(token.authority()) {
            return Err(rotating());
        }
        registry.add_token(
            TokenRecord { hash: token.secret_hash(), expires_at: now + lifetime, uses_left: uses },
            now,
        )
    };
    records::update(link, &[], &add).await?;
    Ok(token)
}

pub(crate) async fn begin_rotation(
    link: &dyn Link,
    directory: &NodeDirectory,
    now: SystemTime,
) -> Result<Registry> {
    let authority = directory.new_authority(now)?;
    let begin = |registry: &mut Registry| -> Result<()> {
        if registry.trust.step(&registry.nodes).is_none() {
            registry.begin_rotation(&authority);
        } else {
            // The last step of a rotation allows new tokens.
            registry.tokens.clear();
        }
        Ok(())
    };
    records::update(link, &[&authority], &begin).await
}

pub(crate) async fn continue_rotation(
    link: &dyn Link,
    directory: &NodeDirectory,
    now: SystemTime,
) -> Result<Option<RotationStep>> {
    let mut registry = records::load(link).await?.registry;
    if registry.trust.is_exposed && registry.trust.step(&registry.nodes).is_none() {
        registry = begin_rotation(link, directory, now).await?;
    }
    Ok(registry.trust.step(&registry.nodes))
}

pub(crate) fn find(registry: &Registry, name: &str) -> Result<NodeId> {
    let prefix = name.strip_prefix("node-").unwrap_or(name);
    let has_prefix = |id: &NodeId| prefix.len() >= NAME_PREFIX_MIN && id.to_string().starts_with(prefix);
    let is_named = |node: &&Node| {
        let Profile { pd, store, sql, status, .. } = &node.profile;
        has_prefix(&node.id) || [pd, store, sql, status].iter().any(|address| is_at(address, name))
    };
    let nodes = registry.nodes.iter().filter(is_named).map(|node| node.id);
    let found: Vec<_> = nodes.chain(registry.denied.keys().copied().filter(has_prefix)).collect();
    let problem = match found[..] {
        [id] => return Ok(id),
        [] => "no node",
        _ => "more than one node",
    };
    Err(ClusterError::Rejected(format!(
        "{problem} matches {name:?}; use an ID from `tidewater cluster nodes`"
    )))
}

/// The registry keeps no address of a removed node, but PD keeps that of its store. A name that also matches
/// another store finds nothing.
pub(crate) fn find_removed(
    registry: &Registry,
    stores: &[(String, Option<NodeId>)],
    name: &str,
) -> Option<NodeId> {
    let mut owners = stores.iter().filter(|(address, _)| is_at(address, name)).map(|(_, node)| *node);
    let id = owners.next().flatten()?;
    (registry.denied.contains_key(&id) && owners.all(|other| other == Some(id))).then_some(id)
}

/// Whether `name` is the address or its host.
fn is_at(address: &str, name: &str) -> bool {
    address == name || address.rsplit_once(':').is_some_and(|(host, _)| host.trim_matches(['[', ']']) == name)
}
