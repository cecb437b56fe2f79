//! A cluster of nodes with production settings, and the placement of its regions by hand.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use tidewater_codec::{Key, PhysicalTableId, physical_key};
use tidewater_kv::internal::{add_load_source, open_node};
use tidewater_kv::{MemoryEngine, NodeConfig, RaftSettings};
use tidewater_pd::internal::{SchedulerControl, SchedulerId};
use tidewater_pd::{Member, MemberConfig, MemoryStorage, PlacementDriver, RegionInfo, ReplicaRole};
use tidewater_proto::StoreConnector;
use tidewater_rpc::internal::{Colocated, LocalConnector, LocalPd, Registration};
use tidewater_session::{Database, DatabaseOptions, Session};
use tidewater_txn::internal::{RequestCounts, count_requests};
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::internal::Shortcuts;
use tokio::time::sleep;

use super::MeasureError;
use super::accounts::{Account, charged};
use super::links::{Links, OwnStore, PD_MEMBERS, PdCalls, Remote, address};
use super::log::CountedLog;
use crate::clock::SimClock;
use crate::pd::CLUSTER_ID;
use crate::sql::{self, connect, say};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const PLACEMENT_POLL_INTERVAL: Duration = Duration::from_millis(500);

pub(super) struct Cluster {
    pub(super) links: Arc<Links>,
    clock: Arc<SimClock>,
    nodes: Vec<ClusterNode>,
    registrations: Vec<Registration>,
}

struct ClusterNode {
    store_id: u64,
    client: TxnClient,
    /// Opened by the first connection, so that tables can be created before all nodes have to load each one.
    database: Option<Arc<Database>>,
}

/// The nodes of a region's replicas. The first is the leader.
pub(super) type Replicas = [usize; 3];

impl Cluster {
    pub(super) async fn start(size: usize) -> Result<Self, MeasureError> {
        let (links, clock) = (Links::new(size), Arc::new(SimClock::right()));
        let mut cluster = Self { links, clock, nodes: Vec::new(), registrations: Vec::new() };
        let members = (0..PD_MEMBERS).map(|node| charged(Account::Pd(node), cluster.start_member(node)));
        try_join_all(members).await?;
        for node in 0..size {
            charged(Account::Server(node), cluster.start_store(node)).await?;
        }
        Ok(cluster)
    }

    async fn start_member(&self, node: usize) -> Result<(), MeasureError> {
        let name = |node: usize| format!("pd-{node}");
        let mut config = MemberConfig::alone(name(node), address(node));
        config.initial_cluster = (0..PD_MEMBERS).map(|node| (name(node), address(node))).collect();
        config.pd.cluster_id = Some(CLUSTER_ID);
        config.pd.schedule.replicated = true;
        let log = Arc::new(CountedLog::of_pd(self.links.clone()));
        let peers = Arc::new(Remote { links: self.links.clone(), node });
        let member = Member::open(config, Arc::new(MemoryStorage::new()), log, peers, self.clock.clone());
        let member = member.await.map_err(MeasureError::of)?;
        self.links.members[node].get_or_init(|| member);
        Ok(())
    }

    async fn start_store(&mut self, node: usize) -> Result<(), MeasureError> {
        let (links, colocated) = (&self.links, Colocated::default());
        let pd_calls = |is_direct| Arc::new(PdCalls { links: links.clone(), node, is_direct });
        let member = links.members.get(node).and_then(|member| member.get()).cloned();
        let member_id = member.as_ref().map_or(0, |member| member.id());
        if let Some(member) = member {
            let leads = move |cluster_id| member.leads_cluster(cluster_id);
            self.registrations.push(colocated.register_member(pd_calls(true), leads));
        }
        let pd = Arc::new(LocalPd::new(pd_calls(false), CLUSTER_ID, colocated.clone()));
        let remote: Arc<dyn StoreConnector> = Arc::new(Remote { links: links.clone(), node });

        let config = NodeConfig {
            address: address(node),
            clock: self.clock.clone(),
            raft: Some(RaftSettings::new(Arc::new(CountedLog::of_store(links.clone())))),
            ..NodeConfig::default()
        };
        let engine = Arc::new(MemoryEngine::new());
        let store = open_node(config, engine, pd.clone(), Some(remote.clone()), Shortcuts::ALL);
        let store = store.await.map_err(MeasureError::of)?;
        links.stores[node].get_or_init(|| store.clone());
        let own = Arc::new(OwnStore { links: links.clone(), store: store.clone() });
        self.registrations.push(colocated.register_store(&address(node), own));

        let connector = Arc::new(LocalConnector::new(remote, colocated, REQUEST_TIMEOUT));
        let client = TxnClient::new(pd, connector, TxnConfig { seed: node as u64, ..TxnConfig::default() });
        let requests = Arc::new(RequestCounts::default());
        count_requests(&client, requests.clone());
        add_load_source(&store, move |report| {
            requests.drain_into(report);
            report.member_id = member_id;
        });
        self.nodes.push(ClusterNode { store_id: store.store_id(), client, database: None });
        Ok(())
    }

    pub(super) async fn connect(&mut self, node: usize) -> Result<Session, MeasureError> {
        let ClusterNode { client, database, .. } = &mut self.nodes[node];
        let database = match database {
            Some(database) => database,
            None => {
                let options = sql::options(client.clone(), node as u64);
                let options = DatabaseOptions { clock: self.clock.clone(), ..options };
                let opened = charged(Account::Server(node), Database::open(options)).await;
                database.insert(opened.map_err(MeasureError::of)?)
            }
        };
        connect(database).map_err(MeasureError::of)
    }

    pub(super) async fn driver(&self) -> Arc<PlacementDriver> {
        loop {
            if let Some(driver) = self.links.wait_for_pd_leader().await.1.driver() {
                return driver;
            }
        }
    }

    /// Keeps regions and leaders where [`Self::place`] puts them.
    pub(super) async fn remove_schedulers(&self) -> Result<(), MeasureError> {
        let driver = self.driver().await;
        for scheduler in SchedulerId::all() {
            SchedulerControl(&driver).remove(scheduler).await.map_err(MeasureError::of)?;
        }
        Ok(())
    }

    pub(super) async fn split(&self, keys: impl IntoIterator<Item = Key>) -> Result<(), MeasureError> {
        let splitting = charged(Account::Server(0), self.nodes[0].client.split_regions(keys));
        splitting.await.map(drop).map_err(MeasureError::of)
    }

    /// The regions from a table on.
    pub(super) async fn regions_from(&self, table: PhysicalTableId) -> Vec<RegionInfo> {
        self.driver().await.regions(physical_key::table_prefix(table).encode().as_bytes(), &[], usize::MAX)
    }

    /// Moves the replicas and the leader of every region, and waits until no operator runs.
    pub(super) async fn place(&self, wanted: impl Fn(&RegionInfo) -> Replicas) {
        loop {
            let driver = self.driver().await;
            let mut is_done = driver.operators().is_empty();
            for region in driver.regions(&[], &[], usize::MAX) {
                let stores = wanted(&region).map(|node| self.nodes[node].store_id);
                let present: BTreeSet<u64> = region.peers.iter().map(|peer| peer.store_id).collect();
                let missing = stores.into_iter().find(|store| !present.contains(store));
                let surplus = present.into_iter().find(|store| !stores.contains(store));
                // An operator is refused while another one runs, and is then ordered again.
                let _ = match (missing, surplus) {
                    (Some(to), Some(from)) => driver.transfer_peer(region.id, from, to).await,
                    (Some(to), None) => driver.add_peer(region.id, to, ReplicaRole::Voter).await,
                    (None, Some(from)) => driver.remove_peer(region.id, from).await,
                    (None, None) if region.leader_store == Some(stores[0]) => continue,
                    (None, None) => driver.transfer_leader(region.id, stores[0]).await,
                };
                is_done = false;
            }
            if is_done {
                return;
            }
            sleep(PLACEMENT_POLL_INTERVAL).await;
        }
    }
}

pub(super) async fn table_id(session: &mut Session, name: &str) -> Result<PhysicalTableId, MeasureError> {
    let sql = format!(
        "SELECT tidb_table_id FROM information_schema.tables WHERE table_schema = 'test' AND table_name = '{name}'"
    );
    let rows = say(session, &sql).await.map_err(MeasureError::of)?.rows;
    rows.concat().concat().parse().map(PhysicalTableId).map_err(MeasureError::of)
}
