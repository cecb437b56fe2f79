//! The links between and within nodes. They lose nothing, take a fixed time, and count what they carry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_kv::Node;
use tidewater_pd::Member;
use tidewater_proto::internal::command::{Command, EntryVisitor, Outcome, Read};
use tidewater_proto::internal::{
    GenerationRequest, GenerationResponse, Greeting, LoadReport, LoadResponse, VersionRequest,
    VersionResponse, rangelockpb,
};
use tidewater_proto::{
    KeyValues, PdError, PdPeer, PdPeerConnector, PdService, StoreConnector, StoreRequest, StoreResponse,
    StoreService, TransportError, pdpb, pdpeerpb, raftpb,
};

use super::accounts::{self, Account, charge, charged};
use super::delay;
use crate::pd::with_pd_methods;

pub(super) const PD_MEMBERS: usize = 3;
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// More than the tasks through which an acknowledgment passes before its leader counts it.
const TIE_YIELDS: usize = 64;

/// The times of a message in one direction, and of a sync.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Latency {
    pub(super) pd: Duration,
    pub(super) store: Duration,
    pub(super) raft: Duration,
    pub(super) sync: Duration,
}

impl Latency {
    /// The resolution of the simulated clock.
    pub(super) const UNIT: Duration = Duration::from_millis(1);
    pub(super) const ALL: Self =
        Self { pd: Self::UNIT, store: Self::UNIT, raft: Self::UNIT, sync: Self::UNIT };
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Calls {
    pub(super) local: u64,
    pub(super) remote: u64,
}

#[derive(Debug, Default)]
pub(super) struct Counts {
    /// Those of clients, without background jobs.
    pub(super) timestamps: Calls,
    /// All other calls of clients, to stores and PD.
    pub(super) requests: Calls,
    /// In the watched regions: appends that are the first to carry some entry.
    pub(super) rounds: u64,
    /// In the watched regions: appends with entries, and those that only announce a commit.
    pub(super) appends: u64,
    pub(super) notices: u64,
    pub(super) syncs: u64,
    /// Whether `syncs` includes some that the watched regions did not cause.
    pub(super) has_other_writes: bool,
    /// The requests that each store, SQL node and PD member sent or served over the network.
    pub(super) messages: BTreeMap<Account, u64>,
}

#[derive(Default)]
struct State {
    latency: Latency,
    counts: Counts,
    watched: BTreeSet<u64>,
    loses_ties: Option<usize>,
    /// The last index sent to any follower, by region.
    appended: BTreeMap<u64, u64>,
    /// The commit index sent to each peer.
    announced: BTreeMap<u64, u64>,
}

/// The components of all nodes, and the network between them.
pub(super) struct Links {
    pub(super) stores: Vec<OnceLock<Arc<Node>>>,
    pub(super) members: [OnceLock<Arc<Member>>; PD_MEMBERS],
    state: Mutex<State>,
}

/// The address of a node's store and PD member.
pub(super) fn address(node: usize) -> String {
    format!("http://node-{node}")
}

fn node_at(address: &str) -> Result<usize, TransportError> {
    address.rsplit('-').next().and_then(|number| number.parse().ok()).ok_or(TransportError::Closed)
}

impl Links {
    pub(super) fn new(nodes: usize) -> Arc<Self> {
        let stores = (0..nodes).map(|_| OnceLock::new()).collect();
        let state = Mutex::new(State { latency: Latency::ALL, ..State::default() });
        Arc::new(Self { stores, members: Default::default(), state })
    }

    pub(super) fn latency(&self) -> Latency {
        self.state.lock().latency
    }

    pub(super) fn set_latency(&self, latency: Latency) {
        self.state.lock().latency = latency;
    }

    pub(super) fn watch(&self, regions: BTreeSet<u64>) {
        self.state.lock().watched = regions;
    }

    /// Delivers the Raft responses of a node after all others of the same instant. Each region would otherwise choose
    /// its spare follower by chance, and regions share syncs only if they choose the same one.
    pub(super) fn lose_ties(&self, node: usize) {
        self.state.lock().loses_ties = Some(node);
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut self.state.lock().counts);
    }

    /// Returns the counts since the previous call.
    pub(super) fn take_counts(&self) -> Counts {
        std::mem::take(&mut self.state.lock().counts)
    }

    pub(super) fn pd_leader(&self) -> Option<(usize, &Arc<Member>)> {
        let members = self.members.iter().enumerate();
        members
            .filter_map(|(node, member)| Some((node, member.get()?)))
            .find(|(_, member)| member.is_leading())
    }

    pub(super) async fn wait_for_pd_leader(&self) -> (usize, &Arc<Member>) {
        loop {
            match self.pd_leader() {
                Some(leader) => return leader,
                None => tokio::time::sleep(LEADER_POLL_INTERVAL).await,
            }
        }
    }

    fn count_call(&self, counter: impl FnOnce(&mut Counts) -> &mut u64) {
        if matches!(accounts::current(), Account::Client(_)) {
            self.count(|counts| *counter(counts) += 1);
        }
    }

    fn count_raft(&self, request: &raftpb::Request) {
        let Some(raftpb::request::Body::Append(append)) = &request.body else { return };
        let State { counts, watched, appended, announced, .. } = &mut *self.state.lock();
        if !watched.contains(&request.group_id) {
            counts.has_other_writes |= !append.entries.is_empty();
            return;
        }
        let advances = |known: &mut u64, id: Option<&raftpb::LogId>| {
            let index = id.map_or(0, |id| id.index);
            std::mem::replace(known, index.max(*known)) < index
        };
        let is_news = advances(announced.entry(request.to_peer).or_default(), append.leader_commit.as_ref());
        match append.entries.last() {
            Some(last) => {
                let is_first = advances(appended.entry(request.group_id).or_default(), last.log_id.as_ref());
                counts.rounds += u64::from(is_first);
                counts.appends += 1;
            }
            None => counts.notices += u64::from(is_news),
        }
    }

    /// Carries a request and its response.
    async fn exchange<T>(
        &self,
        (from, to): (Account, Account),
        latency: Duration,
        serve: impl Future<Output = T>,
    ) -> T {
        self.count(|counts| {
            [from, to].into_iter().for_each(|end| *counts.messages.entry(end).or_default() += 1)
        });
        delay(latency).await;
        let response = charged(to, serve).await;
        delay(latency).await;
        response
    }
}

/// The network as one node uses it.
#[derive(Clone)]
pub(super) struct Remote {
    pub(super) links: Arc<Links>,
    pub(super) node: usize,
}

struct Connection {
    links: Arc<Links>,
    from: usize,
    to: usize,
}

impl Remote {
    fn connection(&self, address: &str) -> Result<Arc<Connection>, TransportError> {
        Ok(Arc::new(Connection { links: self.links.clone(), from: self.node, to: node_at(address)? }))
    }
}

#[async_trait]
impl StoreConnector for Remote {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.connection(address)?)
    }
}

impl PdPeerConnector for Remote {
    fn connect(&self, url: &str) -> Result<Arc<dyn PdPeer>, TransportError> {
        Ok(self.connection(url)?)
    }
}

#[async_trait]
impl StoreService for Connection {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let links = &self.links;
        let latency = match &request {
            StoreRequest::Raft(request) => {
                links.count_raft(request);
                links.latency().raft
            }
            _ => {
                links.count_call(|counts| &mut counts.requests.remote);
                links.latency().store
            }
        };
        let is_late =
            matches!(request, StoreRequest::Raft(_)) && links.state.lock().loses_ties == Some(self.to);
        let serve = async { links.stores[self.to].get().ok_or(TransportError::Closed)?.call(request).await };
        let response =
            links.exchange((Account::Server(self.from), Account::Server(self.to)), latency, serve).await;
        for _ in 0..if is_late { TIE_YIELDS } else { 0 } {
            tokio::task::yield_now().await;
        }
        response
    }
}

impl Connection {
    async fn ask_peer<T, F>(&self, ask: impl FnOnce(Arc<Member>) -> F) -> Result<T, TransportError>
    where
        F: Future<Output = Result<T, TransportError>>,
    {
        let links = &self.links;
        let serve = async { ask(links.members[self.to].get().ok_or(TransportError::Closed)?.clone()).await };
        links.exchange((Account::Pd(self.from), Account::Pd(self.to)), links.latency().raft, serve).await
    }
}

#[async_trait]
impl PdPeer for Connection {
    async fn raft(&self, request: raftpb::Request) -> Result<raftpb::Response, TransportError> {
        self.ask_peer(async |member| member.raft(request).await).await
    }

    async fn describe(&self) -> Result<pdpeerpb::Description, TransportError> {
        self.ask_peer(async |member| member.describe().await).await
    }

    async fn greet(&self, greeting: Greeting) -> Result<Option<Greeting>, TransportError> {
        self.ask_peer(async |member| member.greet(greeting).await).await
    }

    async fn supported_versions(&self) -> Result<String, TransportError> {
        self.ask_peer(async |member| member.supported_versions().await).await
    }

    async fn change(
        &self,
        request: pdpeerpb::ChangeRequest,
    ) -> Result<pdpeerpb::ChangeResponse, TransportError> {
        self.ask_peer(async |member| member.change(request).await).await
    }
}

/// A node's own store.
pub(super) struct OwnStore {
    pub(super) links: Arc<Links>,
    pub(super) store: Arc<Node>,
}

impl OwnStore {
    fn counted(&self) -> &Node {
        self.links.count_call(|counts| &mut counts.requests.local);
        &self.store
    }
}

#[async_trait]
impl StoreService for OwnStore {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        self.counted().call(request).await
    }

    fn execute(&self, command: Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        self.counted().execute(command)
    }

    fn range_lock(
        &self,
        request: rangelockpb::Request,
    ) -> BoxFuture<'_, Result<Option<rangelockpb::Response>, TransportError>> {
        self.counted().range_lock(request)
    }

    fn is_local(&self) -> bool {
        true
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        self.store
            .read_now(read, visit)
            .inspect(|_| self.links.count_call(|counts| &mut counts.requests.local))
    }
}

/// PD as a node calls it: its leader over the network, or the node's own member.
pub(super) struct PdCalls {
    pub(super) links: Arc<Links>,
    pub(super) node: usize,
    pub(super) is_direct: bool,
}

impl PdCalls {
    async fn ask<T, F>(
        &self,
        calls: fn(&mut Counts) -> &mut Calls,
        ask: impl Fn(Arc<dyn PdService>) -> F,
    ) -> Result<T, PdError>
    where
        F: Future<Output = Result<T, PdError>>,
    {
        let links = &self.links;
        if self.is_direct {
            links.count_call(|counts| &mut calls(counts).local);
            let member: Arc<dyn PdService> =
                links.members[self.node].get().ok_or(PdError::NotLeader)?.clone();
            return charged(Account::Pd(self.node), ask(member)).await;
        }
        loop {
            let (node, leader) = links.wait_for_pd_leader().await;
            let leader: Arc<dyn PdService> = leader.clone();
            links.count_call(|counts| &mut calls(counts).remote);
            let ends = (Account::Server(self.node), Account::Pd(node));
            match links.exchange(ends, links.latency().pd, ask(leader)).await {
                Err(PdError::NotLeader | PdError::LeadershipLost) => {}
                response => return response,
            }
        }
    }
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty)?) -> $response:ty, $repeat:expr;)*) => {
        #[async_trait]
        impl PdService for PdCalls {
            async fn timestamps(&self, count: u32) -> Result<pdpb::Timestamp, PdError> {
                self.ask(|counts| &mut counts.timestamps, async |pd: Arc<dyn PdService>| {
                    let Account::Pd(node) = accounts::current() else {
                        unreachable!("calls to PD run on its account")
                    };
                    charged(Account::Oracle(node), pd.timestamps(count)).await
                }).await
            }

            fn try_timestamp(&self) -> Option<pdpb::Timestamp> {
                let member = self.links.members.get(self.node).filter(|_| self.is_direct)?.get()?;
                let timestamp = charge(Account::Oracle(self.node), || member.try_timestamp())?;
                self.links.count_call(|counts| &mut counts.timestamps.local);
                Some(timestamp)
            }

            // SQL nodes watch one key, which only schema changes write. Without the watch they would poll the stores.
            fn key_values(&self) -> Option<&dyn KeyValues> {
                self.links.pd_leader()?.1.key_values()
            }

            async fn note_generation(&self, request: GenerationRequest) -> Result<GenerationResponse, PdError> {
                self.ask(|counts| &mut counts.requests, async |pd: Arc<dyn PdService>| {
                    pd.note_generation(request.clone()).await
                }).await
            }

            $(async fn $name(&self $(, $argument: $type)?) -> Result<$response, PdError> {
                self.ask(|counts| &mut counts.requests, async |pd: Arc<dyn PdService>| {
                    pd.$name($($argument.clone())?).await
                }).await
            })*
        }
    };
}

with_pd_methods!(forward);
