use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{Key, StartTs, TimeStamp};
use tidewater_proto::{PdService, StoreConnector, StoreService, kvrpcpb, pdpb};

use crate::cluster::{Cluster, Sent};
use crate::command::Compact;
use crate::keyspace::Mode;
use crate::resolver::earlier_end;
use crate::snapshot::{Isolation, Snapshot};
use crate::stores::ConnectError;
use crate::transaction::{Transaction, TxnKind, TxnOptions};
use crate::{Region, TxnConfig, TxnError};

/// Keys of one request to cut a region: the placement driver gives ids for four times as many.
const SPLIT_KEYS_MAX: usize = 256;

/// A client of one cluster. Cheap to clone; clones share connections, the region cache and what is known about other
/// transactions.
#[derive(Clone)]
pub struct TxnClient {
    pub(crate) cluster: Arc<Cluster>,
}

tidewater_types::internal::send_and_sync!(TxnClient { cluster });

impl TxnClient {
    /// A client that finds its cluster through `pd` and reaches the stores through `connector`. Nothing is connected
    /// yet.
    pub fn new(pd: Arc<dyn PdService>, connector: Arc<dyn StoreConnector>, config: TxnConfig) -> Self {
        Self { cluster: Arc::new(Cluster::new(pd, connector, config, Mode::Transactions)) }
    }

    /// Makes writes of this client and its clones fail immediately on a full disk. By default they wait for space.
    pub fn fail_fast_on_full_disk(&self) {
        self.cluster.reports_full_disk.store(true, std::sync::atomic::Ordering::Relaxed);
    }

    /// Returns why the placement driver, or the store that holds the schema, does not respond. Retries like any read,
    /// so callers should apply a timeout.
    pub async fn check_health(&self) -> Result<(), String> {
        self.pd().timestamps(1).await.map_err(|error| format!("PD request failed: {error}"))?;
        let read = self.snapshot(Snapshot::LATEST).get(&tidewater_codec::meta_key::bootstrap()).await;
        read.map(drop).map_err(|error| format!("cannot read the schema: {error}"))
    }

    /// The secret with which clients of this cluster authenticate to each other. The first caller's `candidate`, which
    /// must be random, is stored and returned to all.
    pub async fn peer_secret(&self, candidate: [u8; 32]) -> Result<[u8; 32], TxnError> {
        let key = tidewater_codec::meta_key::string_key(b"PeerSecret");
        loop {
            let mut txn = self.begin(TxnOptions { kind: TxnKind::Optimistic, ..Default::default() }).await?;
            if let Some(stored) = txn.get(&key).await?.and_then(|stored| stored[..].try_into().ok()) {
                return Ok(stored);
            }
            txn.put(key.clone(), candidate.to_vec())?;
            txn.commit_on_full_disk();
            match txn.commit().await {
                Err(TxnError::WriteConflict { .. }) => {}
                result => return result.map(|_| candidate),
            }
        }
    }

    /// The placement driver.
    pub fn pd(&self) -> &Arc<dyn PdService> {
        &self.cluster.pd
    }

    /// The ID that PD gave the cluster when it was created.
    pub async fn cluster_id(&self) -> Result<u64, TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.timestamp);
        loop {
            match self.pd().get_gc_safe_point(Default::default()).await {
                Ok(response) => return Ok(response.header.map_or(0, |header| header.cluster_id)),
                Err(error) => self.cluster.pause_for_pd(&mut backoff, error).await?,
            }
        }
    }

    /// The settings.
    pub fn config(&self) -> &TxnConfig {
        &self.cluster.config
    }

    /// A timestamp later than all that were given out before the call.
    pub async fn current_timestamp(&self) -> Result<TimeStamp, TxnError> {
        self.cluster.timestamp().await
    }

    /// A timestamp that may be a little old ([`TxnConfig::low_resolution_age_max`]), and usually costs no request. For
    /// reads that need not see what was committed a moment ago; never for writes. A fresh read of one key is cheap with
    /// [`Snapshot::LATEST`].
    pub async fn low_resolution_timestamp(&self) -> Result<StartTs, TxnError> {
        Ok(StartTs(self.cluster.low_resolution_timestamp().await?))
    }

    /// The database as of a timestamp; [`Snapshot::LATEST`] for a read of one key.
    pub fn snapshot(&self, ts: StartTs) -> Snapshot {
        Snapshot::new(self.cluster.clone(), ts, Isolation::Snapshot)
    }

    /// Begins a transaction.
    pub fn begin(&self, options: TxnOptions) -> BoxFuture<'_, Result<Transaction, TxnError>> {
        Box::pin(async move {
            let start = match options.start_ts {
                Some(start) => start,
                None => StartTs(self.cluster.timestamp().await?),
            };
            Ok(Transaction::new(self.cluster.clone(), start, &options))
        })
    }

    /// The region that holds a key.
    pub async fn locate(&self, key: &Key) -> Result<Arc<Region>, TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.read);
        self.cluster.locate(key.as_bytes(), &mut backoff).await
    }

    /// Removes a region from the cache after a store has rejected it.
    pub fn forget_region(&self, region: &Region) {
        self.cluster.regions.forget(region);
    }

    /// The stores that have not been removed, in ascending order.
    pub async fn store_ids(&self) -> Result<Vec<u64>, TxnError> {
        self.cluster.all_stores().await
    }

    /// The connection to a store, without retries. Call [`Self::avoid_store`] if it breaks.
    pub async fn connect_store(&self, store_id: u64) -> Result<Arc<dyn StoreService>, TxnError> {
        self.cluster.stores.open(store_id).await.map_err(|error| match error {
            ConnectError::Pd(error) => TxnError::Pd(error),
            error => self
                .cluster
                .backoff(std::time::Duration::ZERO)
                .refused(None, format!("cannot connect to store {store_id}: {error}")),
        })
    }

    /// How many regions the client knows.
    pub fn regions_known(&self) -> usize {
        self.cluster.regions.len()
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    /// Has the regions cut at these keys, so that each begins one. Keys that begin a region already are left alone.
    /// Gives the ids of the regions that are new, in the order of their keys.
    ///
    /// All keys of one region go in one request: a part of a replicated region takes no further cut before it has a
    /// leader.
    pub async fn split_regions(&self, keys: impl IntoIterator<Item = Key>) -> Result<Vec<u64>, TxnError> {
        let mut left: BTreeSet<Key> = keys.into_iter().collect();
        let mut asked = BTreeSet::new();
        let mut new = Vec::new();
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        while let Some(first) = left.first().cloned() {
            let region = self.cluster.locate(first.as_bytes(), &mut backoff).await?;
            if region.start()[..] == *first.as_bytes() {
                // An answer that was lost may have said so.
                if asked.contains(&first) {
                    new.push(region.id());
                }
                left.remove(&first);
                continue;
            }
            let inside = left.iter().take_while(|key| region.contains(key.as_bytes()));
            let inside: Vec<Key> = inside.take(SPLIT_KEYS_MAX).cloned().collect();
            asked.extend(inside.iter().cloned());
            let command = || kvrpcpb::SplitRegionRequest {
                split_keys: inside.iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect(),
                // Raw here means "not memcomparable": the store encodes.
                is_raw_key: false,
                ..Default::default()
            };
            let Sent::Answer(response) = self.cluster.send(&region, &mut backoff, command).await? else {
                continue;
            };
            self.cluster.regions.forget(&region);
            let leader = region.leader().store_id;
            for piece in response.regions {
                let peer = piece.peers.iter().find(|peer| peer.store_id == leader).copied();
                self.cluster.install(piece, peer.as_ref())?;
            }
            backoff = self.cluster.backoff(self.cluster.config.patience.commit);
            let mut cut = Vec::new();
            for key in &inside {
                let part = self.cluster.locate(key.as_bytes(), &mut backoff).await?;
                if part.start()[..] == *key.as_bytes() {
                    new.push(part.id());
                    cut.push(key.clone());
                }
            }
            // If somebody else was cutting the region, too, some keys are still to be asked for, elsewhere. A store
            // that cuts nowhere will not do so.
            let done = if cut.is_empty() { inside } else { cut };
            for key in &done {
                left.remove(key);
            }
        }
        Ok(new)
    }

    /// Removes all keys of a range from all stores at once, whatever transactions may be reading there: for dropped
    /// tables, after the safe point has passed the drop.
    pub async fn destroy_range(&self, range: Range<Key>) -> Result<(), TxnError> {
        let (start, end) =
            (Bytes::copy_from_slice(range.start.as_bytes()), Bytes::from(range.end.into_bytes()));
        // An empty bound would stop TiKV with a failed assertion.
        if self.cluster.is_tikv() && (start.is_empty() || end.is_empty()) {
            let reason = "TiKV cannot destroy an unbounded range".to_owned();
            return Err(self.cluster.backoff(std::time::Duration::ZERO).refused(Some(range.start), reason));
        }
        let command = kvrpcpb::UnsafeDestroyRangeRequest { context: None, start_key: start, end_key: end };
        // A store that fails must not hold up the others, whose replicas would differ for as long as it is down.
        let mut result = Ok(());
        for store_id in self.cluster.all_stores().await? {
            result = result.and(self.destroy_on(store_id, &command).await);
        }
        result
    }

    async fn destroy_on(
        &self,
        store_id: u64,
        command: &kvrpcpb::UnsafeDestroyRangeRequest,
    ) -> Result<(), TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        loop {
            // Any region serves to carry the context; the store ignores it here.
            let region = self.cluster.locate(&command.start_key, &mut backoff).await?;
            backoff.store_id = Some(store_id);
            match self.cluster.call(store_id, &region, command.clone(), &mut backoff).await? {
                Some(response) if response.error.is_empty() => return Ok(()),
                Some(response) => {
                    return Err(backoff.refused(Some(Key::new(&command.start_key[..])), response.error));
                }
                None => {}
            }
        }
    }

    /// Collects garbage: settles every lock older than `safe_point`, raises the cluster's safe point, and has each
    /// region drop the versions nobody can read any more. Returns the safe point in force, which is below the wanted
    /// one if somebody [claims](Self::claim_versions) what is older.
    ///
    /// Stores collect by themselves as soon as the safe point has risen. So the locks are settled first: what tells the
    /// end of their transactions may be garbage. And no further than the safe point will rise: their transactions may
    /// be alive.
    pub async fn collect_garbage(&self, safe_point: StartTs) -> Result<StartTs, TxnError> {
        self.collect_regions(safe_point, &kvrpcpb::Context::default()).await
    }

    pub(crate) async fn collect_regions(
        &self,
        safe_point: StartTs,
        context: &kvrpcpb::Context,
    ) -> Result<StartTs, TxnError> {
        let in_force = self.raise_safe_point(safe_point).await?;
        // TiKV has no request for this. It collects by itself, and would not even respond.
        if self.cluster.is_tikv() {
            return Ok(in_force);
        }
        let mut from = Bytes::new();
        loop {
            from = self.collect_region(&from, in_force, context).await?.end().clone();
            if from.is_empty() {
                return Ok(in_force);
            }
        }
    }

    /// Like [`Self::collect_garbage`] for the regions of some bounded ranges. Then waits while the stores compact these
    /// regions, which returns their disk space. Stores that are unreachable or cannot compact are passed over.
    pub async fn reclaim_space(&self, ranges: &[Range<Key>], safe_point: StartTs) -> Result<(), TxnError> {
        let in_force = self.raise_safe_point(safe_point).await?;
        if self.cluster.is_tikv() {
            return Ok(());
        }
        let stores = self.cluster.all_stores().await?;
        for task in self.split_ranges(ranges).await? {
            let region = self.collect_region(task.region.start(), in_force, &Default::default()).await?;
            for store_id in stores.iter().copied().filter(|store_id| region.has_peer_on(*store_id)) {
                let command =
                    Compact { context: kvrpcpb::Context { region_id: region.id(), ..Default::default() } };
                let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
                let response = self.cluster.call(store_id, &region, command, &mut backoff).await?;
                if let Some(error) = response.and_then(|outcome| outcome.err()) {
                    tracing::warn!(?error, store_id, "failed to compact a region");
                }
            }
        }
        Ok(())
    }

    async fn raise_safe_point(&self, safe_point: StartTs) -> Result<StartTs, TxnError> {
        // TiKV has one safe point for all keyspaces. Only a client that can resolve the locks of all may advance it.
        if self.cluster.is_tikv() && self.cluster.config.keyspace.is_some() {
            return Ok(StartTs(self.cluster.gc_safe_point().await?).min(safe_point));
        }
        let safe_point = StartTs(self.cluster.collectable(safe_point.0).await?);
        self.cluster.settle_old_locks(Bytes::new(), &[], safe_point).await?;
        let request =
            pdpb::UpdateGcSafePointRequest { safe_point: safe_point.into_inner(), ..Default::default() };
        let response = self.cluster.pd.update_gc_safe_point(request).await.map_err(TxnError::Pd)?;
        Ok(StartTs::new(response.new_safe_point).min(safe_point))
    }

    async fn collect_region(
        &self,
        key: &[u8],
        safe_point: StartTs,
        context: &kvrpcpb::Context,
    ) -> Result<Arc<Region>, TxnError> {
        let make =
            || kvrpcpb::GcRequest { safe_point: safe_point.into_inner(), context: Some(context.clone()) };
        loop {
            let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
            let region = self.cluster.locate(key, &mut backoff).await?;
            let Sent::Answer(response) = self.cluster.send(&region, &mut backoff, make).await? else {
                continue;
            };
            if let Some(error) = response.error {
                return Err(crate::key_error::KeyFailure::new(error, StartTs::default())
                    .into_error(StartTs::default()));
            }
            return Ok(region);
        }
    }

    /// Cuts ranges of keys along the regions, in ascending order. Ranges must be sorted and disjoint; an empty end is
    /// unbounded.
    pub async fn split_ranges(&self, ranges: &[Range<Key>]) -> Result<Vec<RegionTask>, TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.read);
        self.cluster.split_ranges(ranges, &mut backoff).await
    }
}

/// The part of some ranges that one region holds.
#[derive(Debug, Clone)]
pub struct RegionTask {
    /// The region, as known when the ranges were cut.
    pub region: Arc<Region>,
    /// Its ranges, sorted and disjoint.
    pub ranges: Vec<Range<Key>>,
}

impl Cluster {
    pub(crate) async fn split_ranges(
        &self,
        ranges: &[Range<Key>],
        backoff: &mut crate::backoff::Backoff,
    ) -> Result<Vec<RegionTask>, TxnError> {
        let mut tasks: Vec<RegionTask> = Vec::new();
        for range in ranges {
            let end = range.end.as_bytes();
            // Lookups bring thousands of ranges, and nearly all lie in the region of the one before.
            if let Some(task) = tasks.last_mut()
                && range.start < range.end
                && task.region.contains(range.start.as_bytes())
                && earlier_end(task.region.end(), end) == end
            {
                task.ranges.push(range.clone());
                continue;
            }
            let mut start = range.start.as_bytes().to_vec();
            while end.is_empty() || start[..] < *end {
                let region = match tasks.last() {
                    Some(task) if task.region.contains(&start) => task.region.clone(),
                    _ => self.locate(&start, backoff).await?,
                };
                let piece_end = earlier_end(region.end(), end).to_vec();
                let piece = Key::new(std::mem::replace(&mut start, piece_end.clone()))..Key::new(piece_end);
                let finished = region.end().is_empty() || piece.end.as_bytes() == end;
                match tasks.last_mut() {
                    Some(task) if Arc::ptr_eq(&task.region, &region) => task.ranges.push(piece),
                    _ => tasks.push(RegionTask { region, ranges: vec![piece] }),
                }
                if finished {
                    break;
                }
            }
        }
        Ok(tasks)
    }
}
