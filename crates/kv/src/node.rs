//! The node: every command of the protocol in, one answer out.
//!
//! HOT for reads of single keys: `try_get` allocates nothing for a cached row.

mod admin;
mod backdate;
mod consistency;
mod convert;
mod damage;
mod deadlocks;
mod debug;
mod follower;
mod gc;
mod hand_over;
mod measure;
mod merge;
mod merge_replicas;
mod metrics;
mod open;
mod operators;
mod raw;
mod raw_sweep;
mod read;
mod read_ahead;
mod remeasure;
mod removal;
mod replicas;
mod safe_ts;
mod serving;
mod snapshots;
mod split;
mod split_by_load;
mod watch_disk;
mod write;

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicUsize},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_codec::TimeStamp;
use tidewater_meter::{Span, as_store, attribute_to_store};
use tidewater_proto::{
    PdService, StoreRequest, StoreResponse, StoreService, TransportError, command_index, context_of,
    diagnosticspb, errorpb, kvrpcpb, metapb, raftpb, tikvpb,
};
use tidewater_types::on_heap;
use tokio::{
    sync::mpsc,
    task::AbortHandle,
    time::{Duration, Instant},
};

use crate::{
    Engine,
    columnar::ColumnStore,
    config::NodeConfig,
    detector::Detector,
    diagnostics,
    health::{DiskSpace, Health},
    key_traffic::KeyTraffic,
    legacy_move,
    links::Links,
    region::RegionTable,
    scheduler::Scheduler,
};

pub use consistency::{ConsistencyError, ConsistencyReport, Finding};
pub(crate) use follower::FollowerView;
pub use open::NodeError;
#[cfg(feature = "rocksdb")]
pub(crate) use open::check_cluster;
pub use replicas::ReplicaInfo;
pub use split::SplitError;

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
    config: NodeConfig,
    store_id: u64,
    pd: Arc<dyn PdService>,
    scheduler: Scheduler,
    regions: RegionTable,
    columns: Arc<ColumnStore>,
    compute: tokio::runtime::Handle,
    /// Splits and merges go one after the other.
    split_gate: tokio::sync::Mutex<()>,
    /// Regions that grew.
    split_checks: mpsc::UnboundedSender<u64>,
    /// Where the next round of measurements begins.
    measured_rounds: AtomicUsize,
    /// The safe point garbage was last collected for.
    gc_done: Mutex<TimeStamp>,
    safe_ts: safe_ts::SafeTs,
    /// How full and how slow the disk is.
    health: Health,
    tasks: Mutex<Vec<AbortHandle>>,
    links: Arc<Links>,
    /// This node's copies of regions; `None` in a standalone server.
    replicas: Option<replicas::Replicas>,
    /// The waits of all stores, if this one leads their detection.
    detector: Mutex<Detector>,
    /// For tasks that outlive a call.
    this: Weak<Node>,
    metrics: metrics::CommandMetrics,
    traffic: Arc<KeyTraffic>,
    consistency: consistency::Consistency,
    /// Others can reach it, or will in a moment.
    is_open: AtomicBool,
}

impl Node {
    /// The id the placement driver gave this store.
    pub fn store_id(&self) -> u64 {
        self.store_id
    }

    /// The engine below.
    pub fn engine(&self) -> &Arc<dyn Engine> {
        &self.scheduler.engine
    }

    /// How many pessimistic lock requests are waiting.
    pub fn lock_wait_count(&self) -> usize {
        self.scheduler.waits.count()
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
}

impl Drop for Node {
    fn drop(&mut self) {
        for task in self.tasks.get_mut().drain(..) {
            task.abort();
        }
        self.columns.close();
    }
}

impl StoreService for Node {
    fn try_get(
        &self,
        context: &kvrpcpb::Context,
        key: &[u8],
        version: u64,
    ) -> Option<(Option<Bytes>, Duration)> {
        if !self.is_plain_read(Some(context), version) {
            return None;
        }
        let started = Instant::now();
        let value = self.try_read_key(context, key, version)?;
        let elapsed = started.elapsed();
        attribute_to_store(elapsed);
        self.metrics.record(metrics::GET, elapsed);
        Some((value, elapsed))
    }

    // Written out, so that the frequent commands get small futures of their own.
    fn call<'s, 'f>(&'s self, request: StoreRequest) -> BoxFuture<'f, Result<StoreResponse, TransportError>>
    where
        's: 'f,
        Self: 'f,
    {
        let command = command_index(&request);
        match request {
            StoreRequest::Get(request) if self.is_plain_read(request.context.as_ref(), request.version) => {
                Box::pin(async move {
                    let _span = Span::start(metrics::SPAN_NAMES[command]);
                    self.scheduler.await_commit_of(&request.key, request.version).await;
                    let started = Instant::now();
                    let mut response = Some(self.get(&request));
                    // Dropped before anything is waited for: the future stays small.
                    response.take_if(|response| serving::may_pass(response.region_error.as_ref()));
                    if let Some(response) = response {
                        let elapsed = started.elapsed();
                        attribute_to_store(elapsed);
                        self.metrics.record(command, elapsed);
                        return Ok(StoreResponse::Get(response));
                    }
                    self.await_service(request.context.as_ref()).await;
                    let response = self.get(&request);
                    self.metrics.record(command, started.elapsed());
                    Ok(StoreResponse::Get(response))
                })
            }
            StoreRequest::RawGet(request) => Box::pin(async move {
                let started = Instant::now();
                let mut response = Some(self.raw_get(&request));
                response.take_if(|response| serving::may_pass(response.region_error.as_ref()));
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
                    Ok(StoreResponse::Coprocessor(self.columns.control(&request.data, &self.held_regions())))
                })
            }
            StoreRequest::PessimisticLock(request) if self.is_ready_for(request.context.as_ref()) => {
                self.measured(command, move || self.pessimistic_lock(request), StoreResponse::PessimisticLock)
            }
            StoreRequest::Prewrite(request) if self.is_ready_for(request.context.as_ref()) => {
                self.measured(command, move || self.prewrite(request), StoreResponse::Prewrite)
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
            request => self.measured(command, move || self.execute(request), std::convert::identity),
        }
    }
}

impl Node {
    /// Runs a command with its span and metrics. Its future is built in place, because each wrapper would copy it.
    fn measured<'n, F: Future + Send + 'n>(
        &'n self,
        command: usize,
        make: impl FnOnce() -> F,
        respond: impl Fn(F::Output) -> StoreResponse + Send + 'n,
    ) -> BoxFuture<'n, Result<StoreResponse, TransportError>> {
        let (mut work, mut running) = (on_heap(make), None);
        Box::pin(as_store(std::future::poll_fn(move |cx| {
            let (span, started) =
                running.get_or_insert_with(|| (Span::start(metrics::SPAN_NAMES[command]), Instant::now()));
            let response = std::task::ready!(std::pin::pin!(span.around(work.as_mut())).poll(cx));
            self.metrics.record(command, started.elapsed());
            drop(std::mem::take(span));
            std::task::Poll::Ready(Ok(respond(response)))
        })))
    }

    fn is_ready_for(&self, context: Option<&kvrpcpb::Context>) -> bool {
        context.is_none_or(|context| self.is_settled(context))
    }

    /// Whether a read is for the leader and needs no check of its timestamp.
    fn is_plain_read(&self, context: Option<&kvrpcpb::Context>, read_ts: u64) -> bool {
        !follower::may_follow(context) && !self.is_ahead(read_ts) && convert::check_isolation(context).is_ok()
    }

    /// See [`Self::until_served`]. Boxed, for it is seldom needed, and the futures of reads are to stay small.
    fn await_service<'n>(&'n self, context: Option<&'n kvrpcpb::Context>) -> BoxFuture<'n, ()> {
        match context {
            Some(context) => Box::pin(self.until_served(context)),
            None => Box::pin(std::future::ready(())),
        }
    }

    async fn execute(&self, mut request: StoreRequest) -> StoreResponse {
        let context = context_of(&request);
        // Who asks for the past at a follower holds others up while the leader is asked, and had better come again.
        let is_hurried = matches!(&request, StoreRequest::ReadIndex(request) if request.start_ts == 0);
        let waits = |context: &kvrpcpb::Context| {
            !is_hurried && !follower::may_follow(Some(context)) && !self.is_settled(context)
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
            self.refresh_safe_ts(read_ts).await;
        }
        match request {
            StoreRequest::Get(request) => StoreResponse::Get(self.get(&request)),
            StoreRequest::BatchGet(request) => StoreResponse::BatchGet(self.batch_get(&request)),
            StoreRequest::Scan(request) => StoreResponse::Scan(self.scan(&request)),
            StoreRequest::Coprocessor(request) => StoreResponse::Coprocessor(self.coprocessor(request).await),
            StoreRequest::Prewrite(request) => StoreResponse::Prewrite(self.prewrite(request).await),
            StoreRequest::Commit(request) => StoreResponse::Commit(self.commit(request).await),
            StoreRequest::BatchRollback(request) => {
                StoreResponse::BatchRollback(self.batch_rollback(request).await)
            }
            StoreRequest::Cleanup(request) => StoreResponse::Cleanup(self.cleanup(request).await),
            StoreRequest::PessimisticLock(request) => {
                StoreResponse::PessimisticLock(self.pessimistic_lock(request).await)
            }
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
                StoreResponse::SplitRegion(self.split_region(request).await)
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
            StoreRequest::StoreSafeTs(_) => StoreResponse::StoreSafeTs(self.store_safe_ts().await),
            StoreRequest::MvccGetByKey(request) => {
                StoreResponse::MvccGetByKey(self.mvcc_get_by_key(&request))
            }
            StoreRequest::GetLockWaitInfo(_) => StoreResponse::GetLockWaitInfo(self.lock_wait_info()),
            StoreRequest::InstallRegion(_) => unreachable!("`call` responds to it"),
            StoreRequest::ReadIndex(request) => StoreResponse::ReadIndex(self.read_index(request).await),
            StoreRequest::CheckMerge(request) => StoreResponse::CheckMerge(self.check_merge(&request).await),
            StoreRequest::CheckHash(request) => StoreResponse::CheckHash(self.check_hash(&request)),
            StoreRequest::Raft(request) => {
                let response = self.raft(request).await;
                StoreResponse::Raft(raftpb::Response { is_full: self.health.is_full(), ..response })
            }
            StoreRequest::Deadlock(request) => StoreResponse::Deadlock(self.detect(&request)),
            StoreRequest::Empty(request) => {
                StoreResponse::Empty(tikvpb::BatchCommandsEmptyResponse { test_id: request.test_id })
            }
        }
    }
}

/// A response has a place for each kind of error.
trait ErrorSlots: Default {
    fn region(error: errorpb::Error) -> Self;
    fn key(error: kvrpcpb::KeyError) -> Self;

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
            fn region(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Self::default() }
            }
            fn key(error: kvrpcpb::KeyError) -> Self {
                Self { error: Some(error), ..Self::default() }
            }
        })*
        $(impl ErrorSlots for kvrpcpb::$many {
            fn region(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Self::default() }
            }
            fn key(error: kvrpcpb::KeyError) -> Self {
                Self { errors: vec![error], ..Self::default() }
            }
        })*
        $(impl ErrorSlots for kvrpcpb::$text {
            fn region(error: errorpb::Error) -> Self {
                Self { region_error: Some(error), ..Self::default() }
            }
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
