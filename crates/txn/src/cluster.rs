//! How requests find their regions: locate, address, send, and read the region errors.
//!
//! A region error means that nothing was executed, unless it says that nobody knows. Some can be cured for the same
//! region (another leader, a busy store), the others end in [`Sent::RegionChanged`]: the caller must find the region of
//! its keys anew, and there may be several by then.
//!
//! After a lost answer, and where a leader was deposed in the middle of a write, the command may have been executed. It
//! is sent again, for all commands are idempotent, and [`Backoff::lost_answers`] remembers it for those who must tell
//! "failed" from "unknown".

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_codec::{Key, TimeStamp};
use tidewater_meter::{Span, current_trace};
use tidewater_proto::{PdError, PdService, StoreConnector, StoreService, errorpb, kvrpcpb, metapb, pdpb};
use tidewater_resource::internal::memory::budget;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tidewater_types::on_heap;
use tokio::time::Instant;

use crate::backoff::{Backoff, Pause};
use crate::columnar::Learners;
use crate::command::Command;
use crate::keyspace::{KeyForm, Mode, Prefix};
use crate::metering::{TxnMetrics, record_request};
use crate::open_snapshots::OpenSnapshots;
use crate::oracle::Oracle;
use crate::own_store::OwnStore;
use crate::region_cache::MemberLookups;
use crate::request_counts::RequestCounts;
use crate::resolver::Outcomes;
use crate::store_kind::StoreKind;
use crate::stores::{ConnectError, Stores};
use crate::transaction::PendingHeartBeats;
use crate::transaction::commit_queue::CommitQueue;
use crate::wire_keys::Incoming;
use crate::{Region, RegionCache, ReplicaRead, TxnConfig, TxnError};

pub(crate) struct Cluster {
    pub(crate) pd: Arc<dyn PdService>,
    pub(crate) config: TxnConfig,
    pub(crate) shortcuts: Shortcuts,
    pub(crate) store_kind: StoreKind,
    pub(crate) regions: RegionCache,
    pub(crate) member_lookups: MemberLookups,
    pub(crate) stores: Stores,
    pub(crate) outcomes: Mutex<Outcomes>,
    pub(crate) kept: Arc<OpenSnapshots>,
    pub(crate) reports_full_disk: AtomicBool,
    pub(crate) has_reported_missing_range_locks: AtomicBool,
    pub(crate) metrics: TxnMetrics,
    pub(crate) heart_beats: Arc<PendingHeartBeats>,
    pub(crate) commit_queue: Arc<CommitQueue>,
    pub(crate) learners: Learners,
    pub(crate) key_form: KeyForm,
    pub(crate) branches: crate::branch::Records,
    /// Present on a node that has a store of its own.
    pub(crate) counts: std::sync::OnceLock<Arc<RequestCounts>>,
    pub(crate) own_store: OwnStore,
    oracle: Oracle,
    /// How many back-offs were made: each gets a seed of its own.
    backoffs: AtomicU64,
}

tidewater_types::internal::send_and_sync!(Cluster {
    pd,
    config,
    shortcuts,
    store_kind,
    regions,
    member_lookups,
    stores,
    outcomes,
    kept,
    reports_full_disk,
    has_reported_missing_range_locks,
    metrics,
    heart_beats,
    commit_queue,
    learners,
    key_form,
    branches,
    counts,
    own_store,
    oracle,
    backoffs
});

/// What became of a request.
pub(crate) enum Sent<R> {
    /// Boxed, because the error fields make a response too large to copy through every caller.
    Answer(Box<R>),
    /// The region is not what it was: group the keys anew.
    RegionChanged,
}

/// What to do after a region error.
enum Next {
    SameRegion,
    Regroup,
}

impl Cluster {
    pub(crate) fn new(
        pd: Arc<dyn PdService>,
        connector: Arc<dyn StoreConnector>,
        config: TxnConfig,
        mode: Mode,
    ) -> Self {
        Self {
            key_form: KeyForm::new(mode, config.keyspace),
            oracle: Oracle::new(pd.clone(), config.timestamps_per_call_max),
            stores: Stores::new(pd.clone(), connector),
            regions: RegionCache::new(),
            member_lookups: MemberLookups::default(),
            outcomes: Mutex::new(Outcomes::new(config.outcomes_cached_max)),
            backoffs: AtomicU64::new(0),
            counts: Default::default(),
            own_store: OwnStore::default(),
            branches: Default::default(),
            kept: Arc::default(),
            learners: Learners::default(),
            heart_beats: Arc::default(),
            commit_queue: CommitQueue::new(budget().share(32, 8 << 20, 1 << 30) as usize),
            metrics: TxnMetrics::new(),
            reports_full_disk: AtomicBool::new(false),
            has_reported_missing_range_locks: AtomicBool::new(false),
            shortcuts: Shortcuts::ALL,
            store_kind: StoreKind::Tidewater,
            pd,
            config,
        }
    }

    pub(crate) fn is_tikv(&self) -> bool {
        self.store_kind == StoreKind::Tikv
    }

    /// The stores that serve our requests, in the order of their ids.
    pub(crate) async fn all_stores(&self) -> Result<Vec<u64>, TxnError> {
        self.stores.all(self.store_kind).await.map_err(TxnError::Pd)
    }

    pub(crate) fn backoff(&self, budget: Duration) -> Backoff {
        let number = self.backoffs.fetch_add(1, Ordering::Relaxed);
        let mut backoff = Backoff::new(budget, self.config.seed ^ number.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        backoff.reports_full_disk = self.reports_full_disk.load(Ordering::Relaxed);
        backoff
    }

    pub(crate) async fn timestamp(&self) -> Result<TimeStamp, TxnError> {
        match self.local_timestamp() {
            Some(timestamp) => Ok(timestamp),
            None => on_heap(|| self.request_timestamp()).await,
        }
    }

    /// A timestamp, if it needs no message. The demand is counted in either case, so that it attracts PD's leader.
    pub(crate) fn local_timestamp(&self) -> Option<TimeStamp> {
        if let Some(counts) = self.counts.get() {
            counts.note_timestamp();
        }
        // A trace shows each request for a timestamp.
        current_trace().is_none().then(|| self.oracle.try_timestamp()).flatten()
    }

    async fn request_timestamp(&self) -> Result<TimeStamp, TxnError> {
        let mut backoff = None;
        let (_span, started) = (Span::start("pd.timestamp"), Instant::now());
        loop {
            match self.oracle.timestamp().await {
                Ok(timestamp) => {
                    self.metrics.record_timestamp(started.elapsed());
                    self.kept.observe(timestamp);
                    return Ok(timestamp);
                }
                Err(error) => {
                    let backoff = backoff.get_or_insert_with(|| {
                        Box::new(
                            self.backoff(self.config.patience.timestamp).having_waited(started.elapsed()),
                        )
                    });
                    self.pause_for_pd(backoff, error).await?;
                }
            }
        }
    }

    /// A timestamp of late: as old as the settings allow.
    pub(crate) async fn low_resolution_timestamp(&self) -> Result<TimeStamp, TxnError> {
        match self.oracle.recent(self.config.low_resolution_age_max) {
            Some(timestamp) => Ok(timestamp),
            None => self.timestamp().await,
        }
    }

    pub(crate) fn pause_for_pd<'a>(
        &'a self,
        backoff: &'a mut Backoff,
        error: PdError,
    ) -> BoxFuture<'a, Result<(), TxnError>> {
        Box::pin(async move {
            match error {
                PdError::InvalidValue { .. }
                | PdError::AlreadyBootstrapped
                | PdError::KeyspaceNotFound { .. } => Err(TxnError::Pd(error)),
                PdError::NotBootstrapped
                | PdError::StoreTombstone { .. }
                | PdError::RegionNotFound { .. }
                | PdError::StoreNotFound { .. }
                | PdError::Storage { .. }
                | PdError::NotLeader
                | PdError::LeadershipLost
                | PdError::Transport(_) => backoff.pause(Pause::Pd, error).await,
            }
        })
    }

    /// The region that holds a raw key.
    pub(crate) async fn locate(&self, key: &[u8], backoff: &mut Backoff) -> Result<Arc<Region>, TxnError> {
        match self.regions.find(key) {
            Some(region) => Ok(region),
            None => self.load_region(key, backoff).await,
        }
    }

    fn load_region<'a>(
        &'a self,
        key: &'a [u8],
        backoff: &'a mut Backoff,
    ) -> BoxFuture<'a, Result<Arc<Region>, TxnError>> {
        Box::pin(async move {
            let region_key = self.key_form.boundary(key);
            loop {
                let request = pdpb::GetRegionRequest { region_key: region_key.clone(), ..Default::default() };
                if let Some(region) = self.learn(self.pd.get_region(request).await, backoff).await? {
                    if region.contains(key) {
                        return Ok(region);
                    }
                    return Err(TxnError::Protocol {
                        reason: format!(
                            "PD returned region {}, which does not contain the requested key",
                            region.id()
                        ),
                    });
                }
            }
        })
    }

    /// The region that holds the keys just below `end`; an empty `end` is unbounded.
    pub(crate) async fn locate_before(
        &self,
        end: &[u8],
        backoff: &mut Backoff,
    ) -> Result<Arc<Region>, TxnError> {
        if let Some(region) = self.regions.find_before(end) {
            return Ok(region);
        }
        let region_key = match end.is_empty() {
            true => self.key_form.last_boundary(),
            false => self.key_form.boundary(end),
        };
        loop {
            let request = pdpb::GetRegionRequest { region_key: region_key.clone(), ..Default::default() };
            let Some(region) = self.learn(self.pd.get_region(request.clone()).await, backoff).await? else {
                continue;
            };
            if end.is_empty() || region.start()[..] < *end {
                return Ok(region);
            }
            if let Some(region) = self.learn(self.pd.get_prev_region(request).await, backoff).await? {
                return Ok(region);
            }
        }
    }

    /// Takes in what the placement driver says; `None` means ask again.
    async fn learn(
        &self,
        answer: Result<pdpb::GetRegionResponse, PdError>,
        backoff: &mut Backoff,
    ) -> Result<Option<Arc<Region>>, TxnError> {
        match answer {
            Ok(pdpb::GetRegionResponse { region: Some(region), leader, .. }) => {
                let Some(region) = self.region(region, leader.as_ref())? else {
                    return Err(TxnError::Protocol {
                        reason: "the region belongs to another keyspace".to_owned(),
                    });
                };
                Ok(Some(self.regions.insert(region)))
            }
            Ok(_) => {
                backoff.pause(Pause::RegionChanged, "PD has no region for the key").await?;
                Ok(None)
            }
            Err(error) => {
                self.pause_for_pd(backoff, error).await?;
                Ok(None)
            }
        }
    }

    /// Sends a command to a region until it is answered or the region has changed. `make` builds it anew for each
    /// attempt.
    pub(crate) async fn send<C: Command>(
        &self,
        region: &Region,
        backoff: &mut Backoff,
        make: impl Fn() -> C,
    ) -> Result<Sent<C::Response>, TxnError> {
        let (mut retry, mut stale) = (false, true);
        loop {
            let mut command = make();
            let context = command.context_mut();
            context.is_retry_request = retry || backoff.lost_answers > 0;
            let store_id = match backoff.replica {
                ReplicaRead::Leader => region.address(context),
                replica => {
                    // The region may have been cached before it got its replicas.
                    if region.followers().next().is_none() && self.member_lookups.is_due() {
                        self.regions.forget(region);
                    }
                    region.address_read(replica, context, |count| backoff.pick(count))
                }
            };
            if !stale {
                context.stale_read = false;
            }
            let is_leaders = !context.stale_read && !context.replica_read;
            if is_leaders {
                self.count_request(region.id());
            }
            backoff.region_id = Some(region.id());
            backoff.store_id = Some(store_id);
            let Some(mut response) = self.call(store_id, region, command, backoff).await? else {
                backoff.replica = ReplicaRead::Leader;
                return Ok(Sent::RegionChanged);
            };
            let Some(error) = C::take_region_error(&mut response) else {
                return Ok(Sent::Answer(response));
            };
            // Who asked for less than the leader's word gets that, if nothing less will do.
            if !is_leaders && error.epoch_not_match.is_none() {
                (stale, backoff.replica) = (false, ReplicaRead::Leader);
                continue;
            }
            match self.handle(region, error, backoff).await? {
                Next::SameRegion => retry = true,
                Next::Regroup => return Ok(Sent::RegionChanged),
            }
        }
    }

    /// Sends a command to a store as it is, region errors and all; `None` if no answer came.
    pub(crate) async fn call<C: Command>(
        &self,
        store_id: u64,
        region: &Region,
        mut command: C,
        backoff: &mut Backoff,
    ) -> Result<Option<Box<C::Response>>, TxnError> {
        if let Some(prefix) = self.key_form.prefix() {
            command.context_mut().api_version = Prefix::API_VERSION;
            command.add(prefix);
        }
        let connection = match self.stores.opened(store_id) {
            Some(connection) => connection,
            None => match (Instant::now(), on_heap(|| self.stores.open(store_id)).await) {
                (_, Ok(connection)) => connection,
                (started, Err(error)) => {
                    self.regions.forget(region);
                    match error {
                        ConnectError::Pd(_) => Box::pin(backoff.pause(Pause::Pd, error)).await?,
                        _ => Box::pin(backoff.pause_after_silence(started, error)).await?,
                    }
                    return Ok(None);
                }
            },
        };
        let (mut span, started) = (Span::start(C::SPAN), Instant::now());
        span.set("store", store_id);
        span.set("region", region.id());
        let mut call = command.send(&*connection);
        // The response is boxed where it arrives, instead of being moved through this future.
        let response = std::future::poll_fn(|cx| match call.as_mut().poll(cx) {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(response)) => {
                record_request(C::as_message(&response), started.elapsed());
                Poll::Ready(Ok(C::from_reply(response)))
            }
            Poll::Ready(Err(error)) => {
                record_request(None, started.elapsed());
                Poll::Ready(Err(error))
            }
        });
        let result = span.around(response).await;
        match result {
            Ok(response) => {
                let Some(mut response) = response else {
                    // It did something, and we do not know what.
                    backoff.lost_answers += 1;
                    return Err(TxnError::Protocol {
                        reason: format!(
                            "store {store_id} sent an unexpected response to a {} request",
                            C::NAME
                        ),
                    });
                };
                if let Some(prefix) = self.key_form.prefix() {
                    response.strip(prefix);
                }
                Ok(Some(response))
            }
            Err(error) => {
                backoff.lost_answers += 1;
                drop(span);
                self.stores.forget(store_id);
                self.regions.forget(region);
                Box::pin(backoff.pause_after_silence(started, error)).await?;
                Ok(None)
            }
        }
    }

    /// Addresses the leader of a key, if it is in this process and the shortcut may be taken. The keys of a keyspace
    /// get their prefix only in [`Self::call`].
    pub(crate) fn local_leader(
        &self,
        shortcut: Shortcut,
        context: &mut kvrpcpb::Context,
        key: &[u8],
    ) -> Option<Arc<dyn StoreService>> {
        if !self.shortcuts.has(shortcut) || self.key_form.prefix().is_some() {
            return None;
        }
        let store = self.stores.opened(self.regions.find(key)?.address(context))?;
        store.is_local().then(|| {
            self.count_request(context.region_id);
            store
        })
    }

    pub(crate) fn count_request(&self, region_id: u64) {
        if let Some(counts) = self.counts.get() {
            counts.note_request(region_id);
        }
    }

    fn handle<'a>(
        &'a self,
        region: &'a Region,
        error: Box<errorpb::Error>,
        backoff: &'a mut Backoff,
    ) -> BoxFuture<'a, Result<Next, TxnError>> {
        Box::pin(async move {
            metrics::counter!("tidewater_txn_region_errors_total").increment(1);
            let message = error.message;
            // Whatever else the error says: who was deposed is no leader, and may have written all the same.
            if error.undetermined_result.is_some() {
                backoff.lost_answers += 1;
            }
            if let Some(not_leader) = error.not_leader {
                return self.handle_not_leader(region, not_leader, &message, backoff).await;
            }
            if let Some(mismatch) = error.epoch_not_match {
                return self.handle_epoch(region, mismatch, &message, backoff).await;
            }
            if let Some(busy) = error.server_is_busy {
                backoff
                    .pause_as_told(Pause::StoreBusy, Duration::from_millis(busy.backoff_ms), busy.reason)
                    .await?;
                return Ok(Next::SameRegion);
            }
            if let Some(too_large) = error.raft_entry_too_large {
                let bytes = usize::try_from(too_large.entry_size).unwrap_or(usize::MAX);
                return Err(TxnError::EntryTooLarge { key: Key::default(), bytes, limit: 0 });
            }
            if error.disk_full.is_some() {
                backoff.pause(Pause::DiskFull, message).await?;
                return Ok(Next::SameRegion);
            }
            let not_ready = error.max_timestamp_not_synced.is_some()
                || error.read_index_not_ready.is_some()
                || error.proposal_in_merging_mode.is_some()
                || error.data_is_not_ready.is_some()
                || error.stale_command.is_some();
            if not_ready {
                backoff.pause(Pause::StoreNotReady, message).await?;
                return Ok(Next::SameRegion);
            }
            if error.store_not_match.is_some() {
                self.stores.forget(region.leader().store_id);
            }
            // Region not found, key not in region, wrong peer, or something newer than this client.
            self.regions.forget(region);
            backoff.pause(Pause::RegionChanged, message).await?;
            Ok(Next::Regroup)
        })
    }

    async fn handle_not_leader(
        &self,
        region: &Region,
        not_leader: errorpb::NotLeader,
        message: &str,
        backoff: &mut Backoff,
    ) -> Result<Next, TxnError> {
        let known = not_leader.leader.as_ref().filter(|leader| region.follow(leader));
        if known.is_none() {
            self.regions.forget(region);
            backoff.pause(Pause::NoLeader, message).await?;
            return Ok(Next::Regroup);
        }
        // The first time the answer is as good as new; then two peers may be naming each other.
        if backoff.attempts(Pause::LeaderMoved) > 0 {
            backoff.pause(Pause::LeaderMoved, message).await?;
        } else {
            backoff.note(Pause::LeaderMoved);
        }
        Ok(Next::SameRegion)
    }

    async fn handle_epoch(
        &self,
        region: &Region,
        mismatch: errorpb::EpochNotMatch,
        message: &str,
        backoff: &mut Backoff,
    ) -> Result<Next, TxnError> {
        let current = mismatch.current_regions;
        let behind = current.iter().any(|now| {
            now.id == region.id() && now.region_epoch.as_ref().is_some_and(|now| !region.is_older_than(now))
        });
        if behind {
            // The store has not caught up with what we know.
            backoff.pause(Pause::StoreNotReady, message).await?;
            return Ok(Next::SameRegion);
        }
        self.regions.forget(region);
        let store_id = region.leader().store_id;
        for now in current {
            let leader = now.peers.iter().find(|peer| peer.store_id == store_id).copied();
            self.install(now, leader.as_ref())?;
        }
        if backoff.attempts(Pause::RegionChanged) > 0 {
            backoff.pause(Pause::RegionChanged, message).await?;
        } else {
            backoff.note(Pause::RegionChanged);
        }
        Ok(Next::Regroup)
    }

    pub(crate) fn install(
        &self,
        region: metapb::Region,
        leader: Option<&metapb::Peer>,
    ) -> Result<(), TxnError> {
        // Neighbors may belong to another keyspace.
        if let Some(region) = self.region(region, leader)? {
            self.regions.insert(region);
        }
        Ok(())
    }

    pub(crate) fn region(
        &self,
        region: metapb::Region,
        leader: Option<&metapb::Peer>,
    ) -> Result<Option<Arc<Region>>, TxnError> {
        let Some((start, end)) = self.key_form.range_of(&region)? else { return Ok(None) };
        Ok(Some(Arc::new(Region::new(region, start, end, leader)?)))
    }

    /// Locates and sends until the region holds still: for commands about one key.
    pub(crate) async fn send_to_key<C: Command>(
        &self,
        key: &[u8],
        backoff: &mut Backoff,
        make: impl Fn() -> C,
    ) -> Result<C::Response, TxnError> {
        loop {
            let region = self.locate(key, backoff).await?;
            if let Sent::Answer(response) = self.send(&region, backoff, &make).await? {
                return Ok(*response);
            }
        }
    }
}

/// A context with nothing but the isolation level.
pub(crate) fn context(isolation: kvrpcpb::IsolationLevel) -> kvrpcpb::Context {
    kvrpcpb::Context { isolation_level: isolation as i32, ..Default::default() }
}
