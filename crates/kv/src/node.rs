//! The node: dispatches typed commands, and the messages that it decodes to them, to their handlers.

mod admin;
mod backdate;
mod claims;
mod commit;
mod convert;
mod debug;
mod direct;
mod follower;
mod lock;
mod metrics;
mod open;
mod range_locks;
mod raw;
mod read;
mod read_ahead;
mod survey;
mod version;
mod watch_disk;
mod write;

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_meter::{Span, as_store, attribute_to_store};
use tidewater_proto::internal::command::{Command, EntryVisitor, Outcome, Read};
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::internal::wire::{self, Decoded, Invalid};
use tidewater_proto::{
    Keys, PdService, StoreRequest, StoreResponse, StoreService, TransportError, command_index, context_of,
    diagnosticspb, errorpb, kvrpcpb, metapb, raftpb, tikvpb,
};
use tidewater_types::internal::Shortcuts;
use tidewater_types::on_heap;
use tokio::time::{Duration, Instant};

use self::range_locks::RangeHandler;
use crate::{
    Engine,
    columnar::ColumnStore,
    config::NodeConfig,
    detector::DeadlockService,
    diagnostics,
    error::CommandError,
    feed::ChangeFeed,
    gc::Collector,
    health::{DiskSpace, Health},
    key_traffic::KeyTraffic,
    legacy_move,
    manager::RegionManager,
    raw_sweep::RawSweeper,
    region::RegionTable,
    replicas::{self, ConsistencyError, ConsistencyReport, ReplicaInfo, Replicas, may_pass},
    safe_ts::{self, SafeTs},
    scheduler::Scheduler,
    tasks::Tasks,
};

pub use open::NodeError;
#[cfg(feature = "rocksdb")]
pub(crate) use open::check_cluster;
pub(crate) use open::{Parts, approximate_bytes, current_ts};

/// A storage node.
///
/// ```
/// # use std::sync::Arc;
/// use tidewater_kv::{MemoryEngine, Node, NodeConfig};
/// use tidewater_proto::{PdService, StoreRequest, StoreResponse, StoreService, kvrpcpb};
///
/// # async fn example(pd: Arc<dyn PdService>) -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::open(NodeConfig::default(), Arc::new(MemoryEngine::new()), pd).await?;
/// let request = kvrpcpb::GetRequest { key: "k".into(), version: 7, ..Default::default() };
/// let StoreResponse::Get(answer) = node.call(StoreRequest::Get(request)).await? else { unreachable!() };
/// assert!(answer.region_error.is_some(), "the request names no region");
/// # Ok(())
/// # }
/// ```
pub struct Node {
    config: Arc<NodeConfig>,
    shortcuts: Shortcuts,
    store_id: u64,
    pd: Arc<dyn PdService>,
    scheduler: Arc<Scheduler>,
    regions: Arc<RegionTable>,
    columns: Arc<ColumnStore>,
    compute: tokio::runtime::Handle,
    health: Arc<Health>,
    /// `None` in a standalone server.
    replicas: Option<Arc<Replicas>>,
    /// `None` in a standalone server.
    generation: Option<Arc<crate::generation::GenerationKeeper>>,
    manager: Arc<RegionManager>,
    safe_ts: SafeTs,
    feed: ChangeFeed,
    pub(crate) collector: Arc<Collector>,
    sweeper: Arc<RawSweeper>,
    deadlocks: Arc<DeadlockService>,
    metrics: metrics::CommandMetrics,
    traffic: Arc<KeyTraffic>,
    tasks: Tasks,
}

tidewater_types::internal::send_and_sync!(Node {
    config,
    shortcuts,
    store_id,
    pd,
    scheduler,
    regions,
    columns,
    compute,
    health,
    replicas,
    generation,
    manager,
    safe_ts,
    feed,
    collector,
    sweeper,
    deadlocks,
    metrics,
    traffic,
    tasks
});

impl Node {
    /// The id the placement driver gave this store.
    pub fn store_id(&self) -> u64 {
        self.store_id
    }

    /// The limits at which regions are split.
    pub fn split_thresholds(&self) -> &crate::SplitThresholds {
        &self.manager.thresholds
    }

    pub(crate) fn load_sources(&self) -> &crate::manager::LoadSources {
        &self.manager.load
    }

    /// The engine below.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.scheduler.engine
    }

    /// How many pessimistic lock requests are waiting.
    pub fn lock_wait_count(&self) -> usize {
        self.scheduler.waits.count()
    }

    /// Sends the heartbeats of the store and its regions ahead of their time.
    #[doc(hidden)]
    pub async fn report_now(&self) {
        self.manager.report_now().await;
    }

    /// How slow the store finds its disk, from 1 (well) to 100; 0 says that nobody has measured.
    pub fn slow_score(&self) -> u64 {
        self.health.slow_score()
    }

    /// How much room there is on the disk; `None` if it is not watched.
    pub fn disk_space(&self) -> Option<DiskSpace> {
        self.health.space()
    }

    /// Whether the disk is so full that nothing is taken in that makes the data larger.
    pub fn is_disk_full(&self) -> bool {
        self.health.is_full()
    }

    /// Whether regions are Raft groups, as they are in every cluster.
    pub fn is_replicated(&self) -> bool {
        self.replicas.is_some()
    }

    /// The regions the node serves: with replicas, those it leads.
    pub fn served_regions(&self) -> Vec<metapb::Region> {
        self.regions.all().iter().map(|region| region.meta.clone()).collect()
    }

    /// How many regions the node serves: with replicas, those it leads.
    pub fn region_count(&self) -> usize {
        self.regions.all().len()
    }

    /// The regions whose data is here, whether or not this store leads them.
    pub fn held_regions(&self) -> Vec<metapb::Region> {
        match &self.replicas {
            Some(replicas) => replicas.all().iter().filter_map(|replica| replica.meta()).collect(),
            None => self.served_regions(),
        }
    }

    /// How many regions have a copy here.
    pub fn replica_count(&self) -> usize {
        self.replicas.as_deref().map_or_else(|| self.region_count(), Replicas::count)
    }

    /// How the replicas of this node are, in the order of their regions.
    pub fn replica_infos(&self) -> Vec<ReplicaInfo> {
        self.replicas.as_deref().map_or_else(Vec::new, Replicas::replica_infos)
    }

    /// How many replicas here are damaged and wait to be replaced.
    pub fn damaged_count(&self) -> usize {
        self.replicas.as_deref().map_or(0, Replicas::damaged_count)
    }

    /// How many replicas here were found to differ from most others since the node was opened.
    pub fn mismatch_count(&self) -> usize {
        self.replicas.as_deref().map_or(0, Replicas::mismatch_count)
    }

    /// Compares the replicas of a region that is led here. Those that differ from the majority take themselves out of
    /// service.
    ///
    /// # Errors
    /// See [`ConsistencyError`]: nothing is known then.
    pub async fn check_consistency(&self, region_id: u64) -> Result<ConsistencyReport, ConsistencyError> {
        self.replicas.as_ref().ok_or(ConsistencyError::NotLed(region_id))?.check_consistency(region_id).await
    }

    /// Hands the regions that are led here to other members, and waits until they have them, or for as long as given.
    pub async fn hand_over(&self, patience: Duration) {
        if let Some(replicas) = &self.replicas {
            self.manager.load.note_stopping();
            replicas.hand_over(patience).await;
        }
    }

    /// Stops all replicas; the node serves nothing any more. Without replicas there is nothing to stop.
    pub async fn close(&self) {
        if let Some(replicas) = &self.replicas {
            replicas.close().await;
        }
        if let Some(generation) = &self.generation {
            generation.close(&self.health).await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.columns.close();
    }
}

impl StoreService for Node {
    #[expect(deprecated, reason = "it stays for programs that use it")]
    fn direct(&self) -> Option<&dyn tidewater_proto::DirectStore> {
        Some(self)
    }

    fn is_local(&self) -> bool {
        true
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        let command = match read.parts {
            [Keys::One(_)] => metrics::GET,
            [Keys::One(_), ..] => metrics::BATCH_GET,
            _ => metrics::SCAN,
        };
        let (_span, started, context) =
            (Span::start(metrics::SPAN_NAMES[command]), Instant::now(), Some(read.context));
        if read.context.replica_read {
            self.read_closed(read, visit)?;
        } else {
            let at = self.as_leader(context).ok().filter(|_| self.is_plain_read(context, read.ts))?;
            read::read(self, &at, read, visit).ok()?;
        }
        let elapsed = started.elapsed();
        attribute_to_store(elapsed);
        self.metrics.record(command, elapsed);
        Some(elapsed)
    }

    fn execute(&self, command: Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        self.dispatch(command, std::convert::identity)
    }

    fn range_lock(
        &self,
        request: rangelockpb::Request,
    ) -> BoxFuture<'_, Result<Option<rangelockpb::Response>, TransportError>> {
        self.dispatch_range_lock(request, Some)
    }

    // Written out, so that the frequent commands get small futures of their own.
    fn call<'s, 'f>(&'s self, request: StoreRequest) -> BoxFuture<'f, Result<StoreResponse, TransportError>>
    where
        's: 'f,
        Self: 'f,
    {
        let request = match wire::decode(request) {
            Decoded::Command(Ok(command), form) => {
                return self.dispatch(command, move |outcome| form.encode(outcome));
            }
            Decoded::Command(Err(invalid), form) => {
                let error = match invalid {
                    Invalid::UnknownNumber(what, number) => CommandError::UnknownNumber { what, number },
                    Invalid::Fields(reason) => CommandError::Invalid { reason },
                };
                return Box::pin(std::future::ready(Ok(form.encode(Err(error.to_refusal())))));
            }
            Decoded::RangeLock(request) => {
                return self.dispatch_range_lock(request, rangelockpb::Response::into_store_response);
            }
            Decoded::Other(request) => request,
        };
        let command = command_index(&request);
        match request {
            StoreRequest::Get(request) if self.is_plain_read(request.context.as_ref(), request.version) => {
                Box::pin(async move {
                    let _span = Span::start(metrics::SPAN_NAMES[command]);
                    self.scheduler.await_commit_of(&request.key, request.version).await;
                    let started = Instant::now();
                    let mut response = Some(self.get(&request, self.as_leader(request.context.as_ref())));
                    // Dropped before anything is waited for: the future stays small.
                    response.take_if(|response| may_pass(response.region_error.as_ref()));
                    if let Some(response) = response {
                        let elapsed = started.elapsed();
                        attribute_to_store(elapsed);
                        self.metrics.record(command, elapsed);
                        return Ok(StoreResponse::Get(response));
                    }
                    self.await_service(request.context.as_ref()).await;
                    let response = self.get(&request, self.as_leader(request.context.as_ref()));
                    self.metrics.record(command, started.elapsed());
                    Ok(StoreResponse::Get(response))
                })
            }
            StoreRequest::RawGet(request) => Box::pin(async move {
                let started = Instant::now();
                let mut response = Some(self.raw_get(&request));
                response.take_if(|response| may_pass(response.region_error.as_ref()));
                if let Some(response) = response {
                    self.metrics.record(command, started.elapsed());
                    return Ok(StoreResponse::RawGet(response));
                }
                self.await_service(request.context.as_ref()).await;
                let response = self.raw_get(&request);
                self.metrics.record(command, started.elapsed());
                Ok(StoreResponse::RawGet(response))
            }),
            StoreRequest::Coprocessor(request) if request.tp == diagnosticspb::Request::TYPE => {
                Box::pin(async move {
                    Ok(diagnostics::respond(
                        &self.scheduler,
                        &self.traffic,
                        self.config.now_unix_s(),
                        &request.data,
                    ))
                })
            }
            StoreRequest::Coprocessor(request)
                if request.tp == tidewater_columnar::replica::Request::TYPE =>
            {
                Box::pin(async move {
                    if let Some(replicas) = &self.replicas {
                        replicas.catch_up(&crate::columnar::compacted_ranges(&request.data)).await;
                    }
                    Ok(StoreResponse::Coprocessor(self.columns.control(&request.data, &self.held_regions())))
                })
            }
            StoreRequest::Coprocessor(request)
                if self.is_ready_for(request.context.as_ref())
                    && self.is_plain_read(request.context.as_ref(), request.start_ts) =>
            {
                let read = move || async move {
                    self.scheduler.await_commits_in(&request.ranges, request.start_ts).await;
                    self.coprocessor(request).await
                };
                self.measured(command, read, StoreResponse::Coprocessor)
            }
            StoreRequest::InstallRegion(request) => Box::pin(async move {
                let response = legacy_move::respond(&*self.scheduler.engine, &request);
                response.map(StoreResponse::InstallRegion).map_err(|_| TransportError::Closed)
            }),
            request => self.measured(command, move || self.respond(request), std::convert::identity),
        }
    }
}

impl Node {
    fn dispatch<'n, R>(
        &'n self,
        command: Command,
        respond: impl Fn(Outcome) -> R + Send + 'n,
    ) -> BoxFuture<'n, Result<R, TransportError>> {
        let refuse = |error: CommandError| error.to_refusal();
        let served = self.until_served(Some(command.context()));
        match command {
            Command::Lock(lock) => {
                let run = move || async move {
                    after(served).await;
                    self.lock(lock).await.map_err(refuse)
                };
                self.measured(metrics::PESSIMISTIC_LOCK, run, respond)
            }
            Command::Confirm(confirm) => {
                let run = move || async move {
                    after(served).await;
                    self.confirm(confirm).await.map_err(refuse)
                };
                self.measured(metrics::PESSIMISTIC_LOCK, run, respond)
            }
            Command::Commit(commit) => {
                let run = move || async move {
                    after(served).await;
                    self.commit(commit).await
                };
                self.measured(metrics::PREWRITE, run, respond)
            }
            Command::Compact(context) => {
                let run = move || async move { self.compact(context).await.map_err(refuse) };
                self.measured(metrics::GC, run, respond)
            }
        }
    }

    fn dispatch_range_lock<'n, R>(
        &'n self,
        request: rangelockpb::Request,
        respond: fn(rangelockpb::Response) -> R,
    ) -> BoxFuture<'n, Result<R, TransportError>>
    where
        R: 'n,
    {
        let (command, served) =
            (range_locks::metric_of(&request), self.until_served(request.context.as_ref()));
        self.measured(
            command,
            move || async move {
                after(served).await;
                RangeHandler::of(self).handle(request).await
            },
            respond,
        )
    }

    /// The wait for a region that this store is about to serve, if there is one.
    fn until_served(&self, context: Option<&kvrpcpb::Context>) -> Option<BoxFuture<'_, ()>> {
        let context = context.filter(|context| !self.is_ready_for(Some(context)))?.clone();
        Some(Box::pin(async move { self.await_service(Some(&context)).await }))
    }

    /// Runs a command with its span and metrics. Its future is built in place, because each wrapper would copy it.
    fn measured<'n, F: Future + Send + 'n, R>(
        &'n self,
        command: usize,
        make: impl FnOnce() -> F,
        respond: impl Fn(F::Output) -> R + Send + 'n,
    ) -> BoxFuture<'n, Result<R, TransportError>> {
        let (mut work, mut running) = (on_heap(make), None);
        Box::pin(std::future::poll_fn(move |cx| {
            let now = Instant::now();
            let (poll, ended) = as_store(now, || {
                let (span, _) =
                    running.get_or_insert_with(|| (Span::start(metrics::SPAN_NAMES[command]), now));
                std::pin::pin!(span.around(work.as_mut())).poll(cx)
            });
            let response = std::task::ready!(poll);
            if let Some((_span, started)) = running.take() {
                self.metrics.record(command, ended - started);
            }
            std::task::Poll::Ready(Ok(respond(response)))
        }))
    }

    fn is_ready_for(&self, context: Option<&kvrpcpb::Context>) -> bool {
        context.zip(self.replicas.as_ref()).is_none_or(|(context, replicas)| replicas.is_settled(context))
    }

    /// Whether a read is for the leader and needs no check of its timestamp.
    fn is_plain_read(&self, context: Option<&kvrpcpb::Context>, read_ts: u64) -> bool {
        !follower::may_follow(context) && !self.is_ahead(read_ts) && convert::check_isolation(context).is_ok()
    }

    /// See [`Replicas::until_served`]. Boxed, for it is seldom needed, and the futures of reads are to stay small.
    fn await_service<'n>(&'n self, context: Option<&'n kvrpcpb::Context>) -> BoxFuture<'n, ()> {
        match context.zip(self.replicas.as_ref()) {
            Some((context, replicas)) => Box::pin(replicas.until_served(context)),
            None => Box::pin(std::future::ready(())),
        }
    }

    async fn respond(&self, mut request: StoreRequest) -> StoreResponse {
        let context = context_of(&request);
        // Who asks for the past at a follower holds others up while the leader is asked, and had better come again.
        let is_hurried = matches!(&request, StoreRequest::ReadIndex(request) if request.start_ts == 0);
        let waits = |context: &kvrpcpb::Context| {
            !is_hurried && !follower::may_follow(Some(context)) && !self.is_ready_for(Some(context))
        };
        if context.is_some_and(waits) {
            self.await_service(context).await;
        }
        if let Err(error) = convert::check_isolation(context)
            && let Some(refusal) = read_ahead::refusal(&request, &error)
        {
            return refusal;
        }
        if self.reads_ahead(&request)
            && let Some(refusal) = Box::pin(self.refuse_read_ahead(&request)).await
        {
            return refusal;
        }
        if follower::may_follow(context) {
            request = match on_heap(|| self.read_as_follower(request)).await {
                Ok(response) => return response,
                Err(request) => request,
            };
        }
        if let Some(read_ts) = safe_ts::stale_read_ts(&request) {
            self.safe_ts.refresh(self, read_ts).await;
        }
        match request {
            StoreRequest::Get(request) => {
                StoreResponse::Get(self.get(&request, self.as_leader(request.context.as_ref())))
            }
            StoreRequest::BatchGet(request) => {
                StoreResponse::BatchGet(self.batch_get(&request, self.as_leader(request.context.as_ref())))
            }
            StoreRequest::Scan(request) => {
                let (start, end) = read::bounds_of(&request);
                let range = tidewater_proto::coprocessor::KeyRange { start: start.clone(), end: end.clone() };
                self.scheduler.await_commits_in(&[range], request.version).await;
                StoreResponse::Scan(self.scan(&request, self.as_leader(request.context.as_ref())))
            }
            StoreRequest::Coprocessor(request) => StoreResponse::Coprocessor(self.coprocessor(request).await),
            StoreRequest::Prewrite(request) => {
                StoreResponse::Prewrite(Box::pin(self.backdate(request)).await)
            }
            StoreRequest::Commit(request) => StoreResponse::Commit(self.commit_keys(request).await),
            StoreRequest::BatchRollback(request) => {
                StoreResponse::BatchRollback(self.batch_rollback(request).await)
            }
            StoreRequest::Cleanup(request) => StoreResponse::Cleanup(self.cleanup(request).await),
            StoreRequest::PessimisticRollback(request) => {
                StoreResponse::PessimisticRollback(self.pessimistic_rollback(request).await)
            }
            StoreRequest::TxnHeartBeat(request) => {
                StoreResponse::TxnHeartBeat(self.txn_heart_beat(request).await)
            }
            StoreRequest::CheckTxnStatus(request) => {
                StoreResponse::CheckTxnStatus(self.check_txn_status(request).await)
            }
            StoreRequest::CheckSecondaryLocks(request) => {
                StoreResponse::CheckSecondaryLocks(self.check_secondary_locks(request).await)
            }
            StoreRequest::ScanLock(request) => StoreResponse::ScanLock(self.scan_lock(&request)),
            StoreRequest::ResolveLock(request) => {
                StoreResponse::ResolveLock(self.resolve_lock(request).await)
            }
            StoreRequest::Gc(request) => StoreResponse::Gc(self.gc_region(request).await),
            StoreRequest::DeleteRange(request) => {
                StoreResponse::DeleteRange(self.delete_range(request).await)
            }
            StoreRequest::UnsafeDestroyRange(request) => {
                StoreResponse::UnsafeDestroyRange(self.unsafe_destroy_range(request).await)
            }
            StoreRequest::SplitRegion(request) => {
                StoreResponse::SplitRegion(self.manager.split_region(request).await)
            }
            StoreRequest::RawGet(request) => StoreResponse::RawGet(self.raw_get(&request)),
            StoreRequest::RawBatchGet(request) => {
                StoreResponse::RawBatchGet(raw::answer(self.raw_batch_get(&request)))
            }
            StoreRequest::RawPut(request) => StoreResponse::RawPut(raw::answer(self.raw_put(&request).await)),
            StoreRequest::RawBatchPut(request) => {
                StoreResponse::RawBatchPut(raw::answer(self.raw_batch_put(&request).await))
            }
            StoreRequest::RawDelete(request) => {
                StoreResponse::RawDelete(raw::answer(self.raw_delete(request).await))
            }
            StoreRequest::RawBatchDelete(request) => {
                StoreResponse::RawBatchDelete(raw::answer(self.raw_batch_delete(request).await))
            }
            StoreRequest::RawDeleteRange(request) => {
                StoreResponse::RawDeleteRange(raw::answer(self.raw_delete_range(request).await))
            }
            StoreRequest::RawScan(request) => StoreResponse::RawScan(raw::answer(self.raw_scan(&request))),
            StoreRequest::RawBatchScan(request) => {
                StoreResponse::RawBatchScan(raw::answer(self.raw_batch_scan(&request)))
            }
            StoreRequest::RawGetKeyTtl(request) => {
                StoreResponse::RawGetKeyTtl(raw::answer(self.raw_get_key_ttl(&request)))
            }
            StoreRequest::RawCas(request) => StoreResponse::RawCas(raw::answer(self.raw_cas(&request).await)),
            StoreRequest::RawChecksum(request) => {
                StoreResponse::RawChecksum(raw::answer(self.raw_checksum(&request)))
            }
            StoreRequest::StoreSafeTs(_) => {
                StoreResponse::StoreSafeTs(self.safe_ts.store_safe_ts(self).await)
            }
            StoreRequest::MvccGetByKey(request) => {
                StoreResponse::MvccGetByKey(self.mvcc_get_by_key(&request))
            }
            StoreRequest::GetLockWaitInfo(_) => StoreResponse::GetLockWaitInfo(self.lock_wait_info()),
            StoreRequest::InstallRegion(_) | StoreRequest::PessimisticLock(_) => {
                unreachable!("`call` responds to it")
            }
            StoreRequest::ReadIndex(request) => StoreResponse::ReadIndex(self.read_index(request).await),
            StoreRequest::CheckMerge(request) => StoreResponse::CheckMerge(match &self.replicas {
                Some(replicas) => replicas.check_merge(&request).await,
                None => Default::default(),
            }),
            StoreRequest::CheckHash(request) => StoreResponse::CheckHash(
                self.replicas.as_ref().map(|replicas| replicas.check_hash(&request)).unwrap_or_default(),
            ),
            StoreRequest::Raft(request) => {
                let response = match &self.replicas {
                    Some(replicas) => replicas.raft(request).await,
                    None => {
                        let message = "replication is disabled on this store".to_owned();
                        replicas::refusal(raftpb::refusal::Reason::Malformed, message)
                    }
                };
                StoreResponse::Raft(raftpb::Response { is_full: self.health.is_full(), ..response })
            }
            StoreRequest::Deadlock(request) => StoreResponse::Deadlock(self.deadlocks.detect(&request)),
            StoreRequest::Empty(request) => {
                StoreResponse::Empty(tikvpb::BatchCommandsEmptyResponse { test_id: request.test_id })
            }
        }
    }
}

async fn after(wait: Option<BoxFuture<'_, ()>>) {
    if let Some(wait) = wait {
        wait.await;
    }
}

/// A response has a place for each kind of error.
trait ErrorSlots: Default {
    fn region(error: errorpb::Error) -> Self;
    fn key(error: kvrpcpb::KeyError) -> Self;

    #[cold]
    fn command(error: &crate::error::CommandError) -> Self {
        match error.to_wire() {
            crate::error::WireError::Region(error) => Self::region(*error),
            crate::error::WireError::Key(error) => Self::key(*error),
        }
    }
}

/// Responses with `error`, and those with `errors`.
macro_rules! error_slots {
    (one: $($one:ident)*; many: $($many:ident)*; text: $($text:ident)*) => {
        $(impl ErrorSlots for kvrpcpb::$one {
            #[cold]
            fn region(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Self::default() }
            }
            #[cold]
            fn key(error: kvrpcpb::KeyError) -> Self {
                Self { error: Some(error), ..Self::default() }
            }
        })*
        $(impl ErrorSlots for kvrpcpb::$many {
            #[cold]
            fn region(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Self::default() }
            }
            #[cold]
            fn key(error: kvrpcpb::KeyError) -> Self {
                Self { errors: vec![error], ..Self::default() }
            }
        })*
        $(impl ErrorSlots for kvrpcpb::$text {
            #[cold]
            fn region(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Self::default() }
            }
            #[cold]
            fn key(error: kvrpcpb::KeyError) -> Self {
                Self { error: error.abort, ..Self::default() }
            }
        })*
    };
}

error_slots! {
    one: GetResponse BatchGetResponse ScanResponse CommitResponse BatchRollbackResponse CleanupResponse TxnHeartBeatResponse
        CheckTxnStatusResponse CheckSecondaryLocksResponse ScanLockResponse ResolveLockResponse GcResponse;
    many: PrewriteResponse PessimisticLockResponse PessimisticRollbackResponse;
    text: DeleteRangeResponse UnsafeDestroyRangeResponse
}

/// Unwraps a region check, or answers with its error.
macro_rules! try_region {
    ($check:expr) => {
        match $check {
            Ok(value) => value,
            Err(error) => return super::ErrorSlots::region(*error),
        }
    };
}

/// Unwraps a command's result, or answers with its error.
macro_rules! try_command {
    ($result:expr) => {
        match $result {
            Ok(value) => value,
            Err(error) => return super::ErrorSlots::command(&crate::error::CommandError::from(error)),
        }
    };
}

use {try_command, try_region};
