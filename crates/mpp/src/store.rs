//! The service that runs MPP tasks on a store.

mod admission;
mod query;
mod task;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use tidewater_executor::ExecContext;
use tidewater_proto::internal::command::{self, EntryVisitor, Outcome, Read};
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::{
    PdService, StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, coprocessor,
};
use tidewater_resource::internal::memory::budget;
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::internal::Shortcuts;
use tokio::runtime::Handle;

use self::admission::Admission;
use self::query::Query;
use crate::error::MppError;
use crate::wire::{self, Command, Response};

tokio::task_local! {
    /// The context of the dispatching statement, which a store in the same process can see.
    pub(crate) static CALLER: ExecContext;
}

type Queries = Mutex<BTreeMap<u64, Query>>;

/// The resources for MPP on one store.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MppConfig {
    /// The address under which PD knows the store.
    pub address: String,
    /// The memory of all tasks together. It also determines how many statements are admitted at a time.
    pub memory_bytes_max: u64,
    /// Where tasks spill. Without it they fail at their quota.
    pub spill_directory: Option<PathBuf>,
    /// The runtime of the tasks, with timers enabled. `None` means that of the request.
    pub compute: Option<Handle>,
    /// The shortcuts of the tasks, for tests.
    #[doc(hidden)]
    pub shortcuts: Shortcuts,
}

impl MppConfig {
    /// Allows 4 GiB of memory and no files.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            memory_bytes_max: 4 << 30,
            spill_directory: None,
            compute: None,
            shortcuts: Shortcuts::ALL,
        }
    }

    /// Allows a quarter of the memory limit of the process, or else of the machine's memory, if that is known.
    pub fn for_machine(address: impl Into<String>) -> Self {
        let config = Self::new(address);
        let quarter = budget().limit().or_else(tidewater_types::machine::memory_bytes).map(|bytes| bytes / 4);
        Self { memory_bytes_max: quarter.unwrap_or(config.memory_bytes_max), ..config }
    }
}

/// Adds MPP to a store and forwards all other requests. Dropping it stops its tasks.
pub struct MppStore {
    store: Arc<dyn StoreService>,
    client: TxnClient,
    compute: Option<Handle>,
    is_standalone: bool,
    admission: Admission,
    queries: Arc<Queries>,
}

impl MppStore {
    /// Wraps a store. Without `peers` it is the only one, and the tasks of statements in its own process use the memory
    /// and the temporary files of these statements.
    pub fn new(
        store: Arc<dyn StoreService>,
        pd: Arc<dyn PdService>,
        peers: Option<Arc<dyn StoreConnector>>,
        config: MppConfig,
    ) -> Arc<Self> {
        let is_standalone = peers.is_none();
        let connector = Arc::new(Connector { address: config.address, store: Arc::clone(&store), peers });
        Arc::new(Self {
            store,
            client: tidewater_txn::internal::new_client(
                pd,
                connector,
                TxnConfig::default(),
                config.shortcuts,
            ),
            compute: config.compute,
            is_standalone,
            admission: Admission::new(config.memory_bytes_max, config.spill_directory, budget()),
            queries: Arc::default(),
        })
    }

    /// The number of queries that have tasks here.
    pub fn query_count(&self) -> usize {
        self.queries.lock().len()
    }

    async fn handle(&self, data: Bytes) -> Result<Response, MppError> {
        let wire::Request { command, version, query_id } =
            Message::decode(data).map_err(MppError::invalid)?;
        let command = command.filter(|_| version == wire::VERSION);
        let unknown = || MppError::lost_here("the query has expired or the store has restarted");
        let task = |fragment| {
            self.queries.lock().get(&query_id).and_then(|query| query.task(fragment)).ok_or_else(unknown)
        };
        let mut response = Response::default();
        match command.ok_or_else(|| MppError::invalid(format_args!("protocol version {version}")))? {
            Command::Dispatch(dispatch) => self.dispatch(query_id, &dispatch).await?,
            Command::Pull(pull) => return task(pull.stream.fragment)?.serve(pull).await,
            Command::Close(stream) => task(stream.fragment)?.outbox.close(stream.receiver),
            Command::Renew(()) => {
                response.report = self.queries.lock().get_mut(&query_id).ok_or_else(unknown)?.renew()
            }
            Command::Finish(()) => {
                let query = self.queries.lock().remove(&query_id);
                response.report = query.ok_or_else(unknown)?.finish();
            }
        }
        Ok(response)
    }

    async fn dispatch(&self, query_id: u64, dispatch: &wire::Dispatch) -> Result<(), MppError> {
        let ticket = match CALLER.try_with(admission::Ticket::within) {
            Ok(ticket) if self.is_standalone => Arc::new(ticket),
            _ => self.admission.admit(dispatch).await?,
        };
        let (mut query, work) = Query::new(&self.client, query_id, dispatch, ticket)?;
        let runtime = self.compute.clone().unwrap_or_else(Handle::current);
        if let Entry::Vacant(entry) = self.queries.lock().entry(query_id) {
            query.spawn(&runtime, Box::pin(expire(Arc::downgrade(&self.queries), query_id)));
            work.into_iter().for_each(|task| query.spawn(&runtime, task));
            entry.insert(query);
        }
        Ok(())
    }
}

/// Removes a query when its lease ends.
async fn expire(queries: Weak<Queries>, query_id: u64) {
    while let Some(left) = queries.upgrade().and_then(|queries| queries.lock().get(&query_id)?.lease_left()) {
        tokio::time::sleep(left).await;
    }
    if queries.upgrade().and_then(|queries| queries.lock().remove(&query_id)).is_some() {
        tracing::warn!(query_id, "cancelled an MPP query whose SQL node stopped responding");
    }
}

impl StoreService for MppStore {
    // Written out so that other requests are not boxed twice.
    fn call<'s: 'f, 'f>(
        &'s self,
        request: StoreRequest,
    ) -> BoxFuture<'f, Result<StoreResponse, TransportError>> {
        let data = match &request {
            StoreRequest::Coprocessor(request) if request.tp == wire::REQUEST_TYPE => request.data.clone(),
            _ => return self.store.call(request),
        };
        Box::pin(async move {
            let failed = |error: MppError| Response { error: Some(error.into_wire()), ..Response::default() };
            let data = self.handle(data).await.unwrap_or_else(failed).encode_to_vec().into();
            Ok(StoreResponse::Coprocessor(coprocessor::Response { data, ..Default::default() }))
        })
    }

    #[expect(deprecated, reason = "it stays for programs that use it")]
    fn direct(&self) -> Option<&dyn tidewater_proto::DirectStore> {
        self.store.direct()
    }

    fn execute(&self, command: command::Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        self.store.execute(command)
    }

    fn is_local(&self) -> bool {
        self.store.is_local()
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        self.store.read_now(read, visit)
    }

    fn range_lock(
        &self,
        request: rangelockpb::Request,
    ) -> BoxFuture<'_, Result<Option<rangelockpb::Response>, TransportError>> {
        self.store.range_lock(request)
    }
}

/// Calls the own store directly, so that scans hand their chunks over without encoding them.
struct Connector {
    address: String,
    store: Arc<dyn StoreService>,
    peers: Option<Arc<dyn StoreConnector>>,
}

#[async_trait]
impl StoreConnector for Connector {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        match &self.peers {
            Some(peers) if address != self.address => peers.connect(address).await,
            _ => Ok(Arc::clone(&self.store)),
        }
    }
}
