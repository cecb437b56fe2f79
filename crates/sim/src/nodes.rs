//! Nodes: a store, a PD member and a client or SQL node in one process, as `tidewater serve --join` runs them.
//!
//! Components with the same number form a node. They call each other through the routing of `rpc`, and they crash,
//! pause and are partitioned together. Only the first three nodes have a PD member.

mod direct_store;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_kv::Node;
use tidewater_kv::internal::add_load_source;
use tidewater_proto::{PdService, StoreConnector};
use tidewater_rpc::internal::{Colocated, LocalConnector, LocalPd, Registration};
use tidewater_txn::TxnClient;
use tidewater_txn::internal::{RequestCounts, count_requests};
use tidewater_types::internal::Shortcut;

use self::direct_store::DirectStore;
use crate::life::Life;
use crate::network::Place;
use crate::pd::{CLUSTER_ID, PdLink, Pds};
use crate::store::{CALL_TIMEOUT, Stores};
use crate::{Incident, Options};

/// A planted bug in the calls within a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NodeBug {
    /// A direct read does not check the leader's lease.
    ReadWithoutLease,
    /// A timestamp from the node's own PD member does not check its lease.
    TimestampWithoutLease,
    /// The node's own follower serves a read although the timestamp is not closed.
    ReadAboveClosedTs,
}

/// Crashes a component, which restarts after the given time.
type Crash = Arc<dyn Fn(Duration) + Send + Sync>;

/// Which components share a process.
#[derive(Default)]
pub(crate) struct Nodes {
    pub(crate) are_colocated: bool,
    spared: Vec<Incident>,
    bug: Mutex<Option<NodeBug>>,
    crashes: Mutex<BTreeMap<Place, Crash>>,
    is_crashing: AtomicBool,
    /// The requests of each node's client since its store last reported them.
    requests: Mutex<BTreeMap<Place, Arc<RequestCounts>>>,
    /// The direct prewrites of asynchronous commits that have confirmed shared locks, and range locks.
    pub(crate) confirmations: [AtomicU64; 2],
    /// The direct reads that followers have served.
    pub(crate) follower_reads: AtomicU64,
}

impl Nodes {
    /// Two replicated runs in five have nodes. The other choices of a seed use divisors of 12.
    pub(crate) fn of(options: &Options) -> Self {
        let are_colocated = options.replicated && options.seed % 5 >= 3;
        Self { are_colocated, spared: options.spared.clone(), ..Self::default() }
    }

    #[cfg(test)]
    pub(crate) fn plant(&self, bug: Option<NodeBug>) {
        *self.bug.lock() = bug;
    }

    pub(crate) fn has(&self, bug: NodeBug) -> bool {
        *self.bug.lock() == Some(bug)
    }

    /// The process of a component. A node is named after its store.
    pub(crate) fn process(&self, place: Place) -> Place {
        match place {
            Place::Pd(index) if self.are_colocated => Place::Store(index),
            Place::Client(number) | Place::Sql(number) if self.are_colocated => Place::Store(number as usize),
            other => other,
        }
    }

    fn requests(&self, place: Place) -> Option<Arc<RequestCounts>> {
        self.are_colocated.then(|| self.requests.lock().entry(self.process(place)).or_default().clone())
    }

    /// Lets a client's requests attract leaders to its node.
    pub(crate) fn count_requests(&self, place: Place, client: &TxnClient) {
        if let Some(requests) = self.requests(place) {
            count_requests(client, requests);
        }
    }

    /// Makes the store of a node report those requests to PD.
    pub(crate) fn report_requests(&self, index: usize, store: &Node, pds: Arc<Pds>) {
        let Some(requests) = self.requests(Place::Store(index)) else { return };
        add_load_source(store, move |report| {
            requests.drain_into(report);
            report.member_id = pds.member(index).map_or(0, |member| member.id());
        });
    }

    /// Makes a component crash with its node, unless the run spares its kind.
    pub(crate) fn add(&self, place: Place, crash: impl Fn(Duration) + Send + Sync + 'static) {
        let kind = match place {
            Place::Store(_) => Incident::StoreCrash,
            Place::Pd(_) => Incident::PdCrash,
            Place::Client(_) | Place::Sql(_) | Place::Outside => Incident::ClientCrash,
        };
        if !self.spared.contains(&kind) {
            self.crashes.lock().insert(place, Arc::new(crash));
        }
    }

    /// Crashes the other components in the process of one that has crashed.
    pub(crate) fn crash_with(&self, crashed: Place, pause: Duration) {
        // Each of them reports its own crash here.
        if self.is_crashing.swap(true, Ordering::Relaxed) {
            return;
        }
        let crashes = self.crashes.lock().clone();
        for (place, crash) in crashes {
            if place != crashed && self.process(place) == self.process(crashed) {
                crash(pause);
            }
        }
        self.is_crashing.store(false, Ordering::Relaxed);
    }
}

/// The index of the node in which a component makes direct calls.
fn own_node(stores: &Stores, place: Place) -> Option<usize> {
    let nodes = &stores.network.nodes;
    match nodes.process(place) {
        Place::Store(index) if nodes.are_colocated && stores.shortcuts.has(Shortcut::LocalCalls) => {
            Some(index)
        }
        _ => None,
    }
}

/// The route of a component to PD.
pub(crate) fn pd_route(stores: &Stores, place: Place, life: &Life) -> Arc<dyn PdService> {
    let remote = PdLink::new(stores.pds.clone(), place, Some(life.clone()));
    let Some(index) = own_node(stores, place).filter(|index| *index < stores.pds.count()) else {
        return remote;
    };
    let (colocated, pds) = (Colocated::default(), stores.pds.clone());
    let direct = PdLink::direct(pds.clone(), place, life.clone(), index);
    let leads = move |cluster_id| {
        pds.network.nodes.has(NodeBug::TimestampWithoutLease)
            || pds.member(index).is_some_and(|member| member.leads_cluster(cluster_id))
    };
    keep(colocated.register_member(direct, leads), life);
    Arc::new(LocalPd::new(remote, CLUSTER_ID, colocated))
}

/// The route of a client to the stores. `remote` is the network.
pub(crate) fn store_route(
    stores: &Arc<Stores>,
    place: Place,
    life: &Life,
    remote: Arc<dyn StoreConnector>,
    seed: u64,
) -> Arc<dyn StoreConnector> {
    let Some(index) = own_node(stores, place).filter(|index| *index < stores.hosts.len()) else {
        return remote;
    };
    let colocated = Colocated::default();
    let direct = Arc::new(DirectStore::new(stores.clone(), index, place, life.clone(), seed));
    keep(colocated.register_store(&stores.hosts[index].address(), direct), life);
    Arc::new(LocalConnector::new(remote, colocated, CALL_TIMEOUT))
}

/// Each caller has its own registrations, because its tasks outlive its crash and must not reach the next process.
fn keep(registration: Registration, life: &Life) {
    let life = life.clone();
    tokio::spawn(async move {
        life.ended().await;
        drop(registration);
    });
}
