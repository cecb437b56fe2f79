use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_codec::{ColumnId, Key, StartTs, TimeStamp};
use tidewater_proto::internal::command::{Entry, EntryVisitor, Read};
use tidewater_proto::internal::wire;
use tidewater_proto::kvrpcpb::{self, LockInfo};
use tidewater_proto::{Keys, Visitor};
use tidewater_types::internal::Shortcut;
use tidewater_types::on_heap;

use crate::backoff::Backoff;
use crate::bounded_reads::ByteLimit;
use crate::cluster::{Cluster, Sent, context};
use crate::grouping::{Batch, Done};
use crate::key_error::KeyFailure;
use crate::metering::record_request;
use crate::open_snapshots::Open;
use crate::own_store::own_follower;
use crate::resolver::Passable;
use crate::scan::{Direction, Scan};
use crate::{TxnError, branch};

/// More keys share the cost of a message well enough.
const DIRECT_KEYS_MAX: usize = 256;

/// Which committed versions a read sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// What was committed at or before the snapshot; locks of earlier transactions are resolved or waited for.
    #[default]
    Snapshot,
    /// Likewise, but locks are read around: a statement of a read-committed transaction.
    ReadCommitted,
}

/// Which peers of a region a read may ask.
///
/// A follower makes sure with its leader that it has all that was committed before the read, so the answers are the
/// same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ReplicaRead {
    /// The leader. A cluster node also reads from its own follower, if that is known to have the whole snapshot.
    #[default]
    Leader,
    /// A follower; the leader if there is none, or if it does not answer.
    Follower,
    /// Any peer.
    Mixed,
}

/// The database as of one timestamp.
///
/// Cheap to clone; clones share what they learned about locks. While one of them is there, what it sees is kept from
/// garbage collection ([`TxnClient::claim_versions`](crate::TxnClient::claim_versions)).
#[derive(Clone)]
pub struct Snapshot {
    cluster: Arc<Cluster>,
    ts: StartTs,
    isolation: Isolation,
    replica: ReplicaRead,
    stale: bool,
    pub(crate) preferred_store: Option<u64>,
    columnar_fallback: bool,
    /// The IDs of the columns whose large values are not needed.
    omitted: Option<Arc<[i64]>>,
    /// Makes lookups of several keys fail instead of returning more bytes.
    limit: Option<Arc<ByteLimit>>,
    /// False if reads return the stored keys of branch tables, with their markers and without their bases.
    pub(crate) merges: bool,
    /// The number of branch tables through which this snapshot reads a base.
    pub(crate) depth: u8,
    shared: Arc<Shared>,
}

/// What clones share.
struct Shared {
    passable: Mutex<Passable>,
    open: Arc<Open>,
    /// The timestamp that the GC safe point must not have passed. For a base, it is that of the branch's reader.
    kept_ts: StartTs,
}

impl Snapshot {
    /// The timestamp of a read that sees the latest committed version of a single key, and needs no timestamp of its
    /// own. Two such reads need not see the same state: only for one-key statements.
    pub const LATEST: StartTs = StartTs(TimeStamp::MAX);

    pub(crate) fn new(cluster: Arc<Cluster>, ts: StartTs, isolation: Isolation) -> Self {
        let open = Arc::new(Open::new(&cluster.kept, ts));
        Self::kept_by(open, cluster, ts, isolation)
    }

    /// A new snapshot of the same cluster. A later one needs no registration of its own, since this one keeps its
    /// versions from garbage collection.
    pub(crate) fn at(&self, ts: StartTs, isolation: Isolation) -> Self {
        match ts >= self.ts {
            true => Self::kept_by(Arc::clone(&self.shared.open), Arc::clone(&self.cluster), ts, isolation),
            false => Self::new(Arc::clone(&self.cluster), ts, isolation),
        }
    }

    fn kept_by(open: Arc<Open>, cluster: Arc<Cluster>, ts: StartTs, isolation: Isolation) -> Self {
        let shared = Arc::new(Shared { passable: Mutex::default(), open, kept_ts: ts });
        Self {
            cluster,
            ts,
            isolation,
            replica: ReplicaRead::Leader,
            stale: false,
            preferred_store: None,
            columnar_fallback: true,
            omitted: None,
            limit: None,
            merges: true,
            depth: 0,
            shared,
        }
    }

    /// The snapshot at which a reader of a branch table reads its base.
    ///
    /// It omits no large values: a commit could not take them from a key that the branch table does not store.
    pub(crate) fn of_base(&self, ts: StartTs) -> Self {
        let (open, kept_ts) = (Arc::clone(&self.shared.open), self.shared.kept_ts);
        Self {
            cluster: Arc::clone(&self.cluster),
            ts,
            isolation: Isolation::Snapshot,
            omitted: None,
            limit: self.limit.clone(),
            merges: true,
            depth: self.depth + 1,
            shared: Arc::new(Shared { passable: Mutex::default(), open, kept_ts }),
            ..*self
        }
    }

    /// The same snapshot, which does not merge branch tables with their bases.
    pub(crate) fn unmerged(&self) -> Self {
        Self { merges: false, ..self.clone() }
    }

    pub(crate) fn limited_to(&self, limit: Arc<ByteLimit>) -> Self {
        Self { limit: Some(limit), ..self.clone() }
    }

    fn charge(&self, bytes: usize) -> Result<(), TxnError> {
        self.limit.as_ref().map_or(Ok(()), |limit| limit.charge(bytes))
    }

    /// The timestamp of the snapshot.
    pub fn ts(&self) -> StartTs {
        self.ts
    }

    /// The same timestamp under another isolation.
    #[must_use]
    pub fn with_isolation(mut self, isolation: Isolation) -> Self {
        self.isolation = isolation;
        self
    }

    /// The same snapshot, read from other peers.
    #[must_use]
    pub fn with_replica_read(mut self, replica: ReplicaRead) -> Self {
        self.replica = replica;
        self
    }

    /// The same snapshot, read from whoever has everything up to its timestamp, without asking a leader. For timestamps
    /// some seconds in the past, with [`ReplicaRead::Mixed`]; a peer that is not that far refuses, and the leader is
    /// asked as usual.
    #[must_use]
    pub fn with_stale_read(mut self) -> Self {
        self.stale = true;
        self
    }

    /// The same snapshot, whose columnar reads try the learners of one store first.
    #[must_use]
    pub fn with_preferred_store(mut self, store_id: u64) -> Self {
        self.preferred_store = Some(store_id);
        self
    }

    /// The same snapshot, whose columnar reads fail if a region has columnar learners and none of them responds.
    #[must_use]
    pub fn without_columnar_fallback(mut self) -> Self {
        self.columnar_fallback = false;
        self
    }

    /// The same snapshot, whose reads may return [placeholders](tidewater_codec::large_value::PLACEHOLDER) for large values of these columns.
    #[must_use]
    pub fn omitting_large_values(mut self, columns: &[ColumnId]) -> Self {
        let omits = !columns.is_empty()
            && self.cluster.shortcuts.has(Shortcut::LargeValueHints)
            && !self.cluster.is_tikv();
        self.omitted = omits.then(|| columns.iter().map(|column| column.0).collect());
        self
    }

    /// Whether the leader serves a columnar read that the region's learners cannot.
    pub fn allows_columnar_fallback(&self) -> bool {
        self.columnar_fallback
    }

    /// The value of a key.
    pub async fn get(&self, key: &Key) -> Result<Option<Bytes>, TxnError> {
        match self.try_get(key.as_bytes()) {
            Some(value) => Ok(value),
            None => self.get_bytes(Bytes::copy_from_slice(key.as_bytes())).await,
        }
    }

    pub(crate) fn try_get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let mut value = None;
        self.read_locally(&[Keys::One(key)], |_, _, entry| {
            value = entry.into_value().ok();
            true
        })?;
        Some(value)
    }

    /// Reads from one region of a store in this process, without waiting. If this returns `None`, any visited rows must
    /// be discarded and read in another way.
    pub fn try_read(&self, parts: &[Keys<'_>], visit: &mut Visitor<'_>) -> Option<()> {
        self.read_locally(parts, |position, key, entry| {
            entry.value().is_some_and(|value| visit(position, key, value))
        })
    }

    /// Gives up at a lock, so `visit` receives only values.
    pub(crate) fn read_locally(
        &self,
        parts: &[Keys<'_>],
        mut visit: impl FnMut(usize, &[u8], Entry<'_>) -> bool,
    ) -> Option<()> {
        match self.merges && parts.iter().any(branch::is_needed_for) {
            true => branch::read_locally(self, parts, &mut visit),
            false => self.read_stored_locally(parts, visit),
        }
    }

    pub(crate) fn read_stored_locally(
        &self,
        parts: &[Keys<'_>],
        mut visit: impl FnMut(usize, &[u8], Entry<'_>) -> bool,
    ) -> Option<()> {
        if self.replica != ReplicaRead::Leader {
            return None;
        }
        let (mut context, key) = (self.read_context(), parts.first()?.start());
        let store = match self.cluster.local_leader(Shortcut::DirectReads, &mut context, key) {
            Some(store) => store,
            // A follower may still have the lock of a commit that the leader has completed, so it must not be passed.
            None if self.isolation != Isolation::Snapshot || self.stale || self.ts == Self::LATEST => {
                return None;
            }
            None => own_follower(&self.cluster, &mut context, key)?,
        };
        let omitted = self.omitted.as_deref().unwrap_or_default();
        let read = Read { context: &context, ts: self.ts.into_inner(), parts, omitted, keys_only: false };
        let (mut count, mut is_locked) = (0, false);
        let visit: &mut EntryVisitor<'_> = &mut |position, key, entry| {
            (count, is_locked) = (count + 1, matches!(entry, Entry::Locked(_)));
            !is_locked && visit(position, key, entry)
        };
        record_request(None, store.read_now(read, visit)?);
        if context.replica_read {
            // The leader should still move here.
            self.cluster.count_request(context.region_id);
        }
        (!is_locked && self.is_claimed()).then(|| tidewater_meter::record(|usage| usage.keys_read += count))
    }

    /// The value of each key, in the order of the keys.
    pub async fn get_each(&self, keys: &[&Key]) -> Result<Vec<Option<Bytes>>, TxnError> {
        if let [key] = keys {
            return Ok(vec![self.get(key).await?]);
        }
        if keys.len() <= DIRECT_KEYS_MAX {
            let parts: Vec<_> = keys.iter().map(|key| Keys::One(key.as_bytes())).collect();
            let mut values = vec![None; keys.len()];
            let (mut bytes, bytes_max) = (0, self.limit.as_ref().map_or(usize::MAX, |limit| limit.max));
            let keep = |position: usize, _: &[u8], entry: Entry<'_>| {
                bytes += entry.value().map_or(0, <[u8]>::len);
                values[position] = entry.into_value().ok();
                bytes < bytes_max
            };
            if keys.is_empty() || self.read_locally(&parts, keep).is_some() {
                return self.charge(bytes).map(|()| values);
            }
        }
        let found = self.batch_get(keys.to_vec()).await?;
        Ok(keys.iter().map(|key| found.get(*key).cloned()).collect())
    }

    pub(crate) fn get_bytes(&self, key: Bytes) -> BoxFuture<'_, Result<Option<Bytes>, TxnError>> {
        if let Some(table) = branch::table_of(&key).filter(|_| self.merges) {
            return branch::get(self, table, key);
        }
        on_heap(move || async move {
            let mut backoff = self.backoff();
            loop {
                let response = self
                    .cluster
                    .send_to_key(&key, &mut backoff, || kvrpcpb::GetRequest {
                        context: Some(self.context()),
                        key: key.clone(),
                        version: self.ts.into_inner(),
                    })
                    .await?;
                match response.error {
                    None => {
                        self.check_kept().await?;
                        return Ok((!response.not_found).then_some(response.value));
                    }
                    Some(error) => {
                        let locks = vec![self.locked(error)?];
                        on_heap(|| self.clear(locks, &mut backoff)).await?;
                    }
                }
            }
        })
    }

    /// The values of many keys; absent keys are absent from the map.
    pub async fn batch_get(
        &self,
        keys: impl IntoIterator<Item = &Key>,
    ) -> Result<BTreeMap<Key, Bytes>, TxnError> {
        let keys = keys.into_iter().map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
        let found = self.batch_get_bytes(keys).await?;
        Ok(found.into_iter().map(|(key, value)| (Key::new(Vec::from(key)), value)).collect())
    }

    pub(crate) fn batch_get_bytes(
        &self,
        mut keys: Vec<Bytes>,
    ) -> BoxFuture<'_, Result<Vec<(Bytes, Bytes)>, TxnError>> {
        keys.sort_unstable();
        keys.dedup();
        if self.merges && keys.iter().any(|key| branch::table_of(key).is_some()) {
            return branch::get_many(self, keys);
        }
        on_heap(move || async move {
            let mut backoff = self.backoff();
            let batches = self.cluster.batches(keys, &mut backoff).await?;
            let answers = self
                .cluster
                .for_each_batch(batches, &mut backoff, |batch, patience| self.get_batch(batch, patience))
                .await?;
            Ok(answers.into_iter().flatten().collect())
        })
    }

    async fn get_batch(
        &self,
        batch: Batch<Bytes>,
        mut backoff: Backoff,
    ) -> (Result<Done<Vec<(Bytes, Bytes)>, Bytes>, TxnError>, Backoff) {
        let result = self.try_get_batch(batch, &mut backoff).await;
        (result, backoff)
    }

    async fn try_get_batch(
        &self,
        batch: Batch<Bytes>,
        backoff: &mut Backoff,
    ) -> Result<Done<Vec<(Bytes, Bytes)>, Bytes>, TxnError> {
        loop {
            // Another batch may have reached the limit.
            self.charge(0)?;
            let context = || match &self.limit {
                Some(limit) => self.page_context(limit.max),
                None => self.context(),
            };
            let make = || kvrpcpb::BatchGetRequest {
                context: Some(context()),
                keys: batch.items.to_vec(),
                version: self.ts.into_inner(),
            };
            let Sent::Answer(response) = self.cluster.send(&batch.region, backoff, make).await? else {
                return Ok(Done::Again(batch.items));
            };
            let mut found = Vec::with_capacity(response.pairs.len());
            let mut locks = Vec::new();
            if let Some(error) = response.error {
                locks.push(self.locked(error)?);
            }
            for pair in response.pairs {
                match pair.error {
                    None => found.push((pair.key, pair.value)),
                    Some(error) => locks.push(self.locked(error)?),
                }
            }
            if locks.is_empty() {
                self.charge(found.iter().map(|(_, value)| value.len()).sum())?;
                self.check_kept().await?;
                return Ok(Done::Answer(found));
            }
            self.clear(locks, backoff).await?;
        }
    }

    /// The pairs of a range of keys in ascending order; an empty end is unbounded.
    pub fn scan(&self, range: Range<Key>) -> Scan {
        Scan::new(self.clone(), range, Direction::Forward)
    }

    /// The pairs of a range of keys in descending order; an empty end is unbounded.
    pub fn scan_reverse(&self, range: Range<Key>) -> Scan {
        Scan::new(self.clone(), range, Direction::Backward)
    }

    pub(crate) fn cluster(&self) -> &Arc<Cluster> {
        &self.cluster
    }

    pub(crate) fn backoff(&self) -> Backoff {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.read);
        backoff.replica = self.replica;
        backoff
    }

    /// The context of a read that is sent as a message.
    pub(crate) fn context(&self) -> kvrpcpb::Context {
        let mut context = self.read_context();
        wire::set_omitted(&mut context, self.omitted.as_deref().unwrap_or_default());
        context
    }

    /// The context of a read whose response may end at this size.
    pub(crate) fn page_context(&self, bytes: usize) -> kvrpcpb::Context {
        let mut context = self.context();
        if !self.cluster.is_tikv() {
            wire::set_bytes_max(&mut context, bytes);
        }
        context
    }

    fn read_context(&self) -> kvrpcpb::Context {
        let mut context = context(match self.isolation {
            Isolation::Snapshot => kvrpcpb::IsolationLevel::Si,
            Isolation::ReadCommitted => kvrpcpb::IsolationLevel::Rc,
        });
        context.stale_read = self.stale;
        let passable = self.shared.passable.lock();
        context.resolved_locks.clone_from(&passable.ignored);
        context.committed_locks.clone_from(&passable.committed);
        context
    }

    /// Whether what the snapshot sees is known to be kept, and no request is needed to say so.
    pub fn is_claimed(&self) -> bool {
        self.cluster.kept.covers(self.shared.kept_ts)
    }

    /// Error [`TxnError::Collected`] if what was read by this snapshot may lack what garbage collection has taken. To
    /// be asked after an answer: all reads do. It costs a request only where nobody claims the versions.
    pub async fn check_kept(&self) -> Result<(), TxnError> {
        self.cluster.check_kept(self.shared.kept_ts).await
    }

    /// The lock a read met; other key errors fail it.
    pub(crate) fn locked(&self, error: kvrpcpb::KeyError) -> Result<LockInfo, TxnError> {
        match KeyFailure::new(error, self.ts) {
            KeyFailure::Locked(lock) => Ok(*lock),
            failure => Err(failure.into_error(self.ts)),
        }
    }

    /// Clears the way for another attempt.
    pub(crate) async fn clear(&self, locks: Vec<LockInfo>, backoff: &mut Backoff) -> Result<(), TxnError> {
        // Only leaders write.
        let replica = std::mem::take(&mut backoff.replica);
        let passable = self.cluster.clear_for_read(locks, self.ts, backoff).await?;
        backoff.replica = replica;
        self.shared.passable.lock().extend(passable);
        Ok(())
    }
}
