//! The store of a node, as a client in the same process calls it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_codec::TimeStamp;
use tidewater_kv::{IsolationLevel, Node, PassableLocks, PointGetter};
use tidewater_proto::internal::command::{Command, CommitPath, Entry, EntryVisitor, Outcome, Output, Read};
use tidewater_proto::internal::{rangelockpb, wire};
use tidewater_proto::{
    COMMAND_NAMES, Keys, StoreRequest, StoreResponse, StoreService, TransportError, command_index,
};

use super::NodeBug;
use crate::life::Life;
use crate::network::{Place, Way};
use crate::store::{Stores, brief, encode};

/// How often the caller's thread is descheduled before a call, and for how long.
const STALL_PROBABILITY: f64 = 0.1;
const STALL_MILLIS: std::ops::Range<u64> = 1..10;

pub(super) struct DirectStore {
    stores: Arc<Stores>,
    index: usize,
    /// A store that replaces this one on its machine has another address.
    address: String,
    way: Way,
    caller: Life,
    rng: Mutex<SmallRng>,
}

impl DirectStore {
    pub(super) fn new(stores: Arc<Stores>, index: usize, from: Place, caller: Life, seed: u64) -> Self {
        let (address, rng) = (stores.hosts[index].address(), Mutex::new(SmallRng::seed_from_u64(!seed)));
        Self { stores, index, address, way: (from, Place::Store(index)), caller, rng }
    }

    fn running(&self) -> Option<(Arc<Node>, Life)> {
        let host = &self.stores.hosts[self.index];
        host.running().filter(|_| host.address() == self.address)
    }

    /// Runs a call while the process lives and is not paused. `request` describes it for the gate and the journal.
    async fn run<T, F>(
        &self,
        request: StoreRequest,
        call: impl FnOnce(Arc<dyn StoreService>) -> F,
    ) -> Result<T, TransportError>
    where
        F: Future<Output = Result<T, TransportError>>,
    {
        let Stores { network, gate, hosts, .. } = &*self.stores;
        if self.rng.lock().random_bool(STALL_PROBABILITY) {
            let stall = Duration::from_millis(self.rng.lock().random_range(STALL_MILLIS));
            tokio::time::sleep(stall).await;
        }
        gate.pass(&request).await;
        network.until_resumed(self.way.0).await;
        self.caller.must_live().await;
        let (node, life) = self.running().ok_or(TransportError::Closed)?;
        self.stores.note_arrival(&request);
        let what = COMMAND_NAMES[command_index(&request)];
        network
            .journal
            .message(self.way, what, &encode(&request), || format!(" (direct){}", brief(&request)));
        let service: Arc<dyn StoreService> = match hosts[self.index].mpp() {
            Some(mpp) => mpp,
            None => node,
        };
        let response = tokio::select! {
            biased;
            () = life.ended() => Err(TransportError::Closed),
            response = call(service) => response,
        };
        network.until_resumed(self.way.0).await;
        self.caller.must_live().await;
        // The power can fail in the middle of a poll.
        if life.is_over() { Err(TransportError::Closed) } else { response }
    }
}

#[async_trait]
impl StoreService for DirectStore {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        self.run(request.clone(), move |store| async move { store.call(request).await }).await
    }

    fn execute(&self, command: Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        let request = wire::encode(command.clone()).0;
        let claims = match &command {
            Command::Commit(commit) if matches!(commit.path, CommitPath::Async { .. }) => {
                [!commit.claims.is_empty(), commit.ranges.iter().any(|ranges| !ranges.is_empty())]
            }
            _ => [false; 2],
        };
        Box::pin(async move {
            let outcome = self.run(request, move |store| async move { store.execute(command).await }).await;
            if matches!(&outcome, Ok(Ok(Output::Prewritten(prewritten))) if prewritten.min_commit_ts != 0) {
                for (count, is_claimed) in self.stores.network.nodes.confirmations.iter().zip(claims) {
                    count.fetch_add(u64::from(is_claimed), Ordering::Relaxed);
                }
            }
            outcome
        })
    }

    fn range_lock(
        &self,
        request: rangelockpb::Request,
    ) -> BoxFuture<'_, Result<Option<rangelockpb::Response>, TransportError>> {
        let message = request.clone().into_store_request();
        Box::pin(self.run(message, move |store| async move { store.range_lock(request).await }))
    }

    fn is_local(&self) -> bool {
        self.running().is_some()
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        let network = &self.stores.network;
        let (node, _) =
            self.running().filter(|_| !self.caller.is_over() && !network.is_paused(self.way.0))?;
        let key = read.parts.first()?.start();
        let content = [key, &read.ts.to_be_bytes()].concat();
        network.journal.message(self.way, "read", &content, || format!(" (direct) {}", key.escape_ascii()));
        let is_at_follower = read.context.replica_read;
        let skips_checks = match is_at_follower {
            true => network.nodes.has(NodeBug::ReadAboveClosedTs),
            false => network.nodes.has(NodeBug::ReadWithoutLease) && lacks_only_lease(&node, read),
        };
        if skips_checks {
            return read_engine(&node, read, visit);
        }
        let elapsed = node.read_now(read, visit)?;
        network.nodes.follower_reads.fetch_add(u64::from(is_at_follower), Ordering::Relaxed);
        Some(elapsed)
    }
}

/// Whether the store believes that it leads the region, in the epoch of the read, but has no lease.
fn lacks_only_lease(node: &Node, read: Read<'_>) -> bool {
    let (id, epoch) = (read.context.region_id, read.context.region_epoch);
    node.served_regions().iter().any(|region| region.id == id && region.region_epoch == epoch)
        && node.replica_infos().iter().any(|info| info.region_id == id && !info.has_lease && !info.is_asleep)
}

/// Reads single keys without any check of the region.
fn read_engine(node: &Node, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
    let (snapshot, passable) = (node.engine().snapshot(), PassableLocks::default());
    let mut getter =
        PointGetter::new(&snapshot, TimeStamp::new(read.ts), IsolationLevel::Snapshot, &passable, true);
    for (position, part) in read.parts.iter().enumerate() {
        let Keys::One(key) = *part else { return None };
        if let Some(value) = getter.get(key).ok()?
            && !visit(position, key, Entry::Shared(value))
        {
            break;
        }
    }
    Some(Duration::ZERO)
}
