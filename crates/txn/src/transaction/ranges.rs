//! The range locks of a transaction, and its intentions: writes that have no lock of their own until the commit.
//!
//! Both exist only in the stores' memory. Each locked range leaves a *claim*, which the commit confirms once all keys
//! are prewritten: the range must still be held, or be unmodified. Async commit has no step between prewrite and
//! commit, so it is not used.
//!
//! A large transaction saves key locks in two ways. An exclusive range *covers* the existing keys in it, and a batch of
//! new keys is *reserved* by intentions that also exclude key locks.

mod announced;
mod claims;
mod coverage;
mod holdings;
mod request;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tidewater_codec::{CommitTs, Key, StartTs, TimeStamp};
use tidewater_proto::coprocessor::KeyRange;
use tidewater_proto::internal::command::Mutation;
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::internal::rangelockpb::{self, Claim, Intention, Mode};
use tidewater_proto::kvrpcpb::Op;
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_types::on_heap;

use self::announced::Announced;
use self::claims::Claims;
pub(super) use self::coverage::Coverage;
pub(super) use self::holdings::Holdings;
use self::request::{Parts, RangeRequest, Reply, intend_directly};
pub(super) use self::request::{await_admission, confirm};
use super::batched_locks::next_keys;
use super::heart_beat::HeartBeat;
use super::{LockWait, Transaction, lock};
use crate::buffer::{Stage, Writes};
use crate::internal::ScanOrder;
use crate::{ConflictReason, Isolation, Region, Snapshot, TxnError, branch};

/// Exact claims may take this fraction of the spill threshold, and at least [`CLAIMS_BYTES_MIN`].
const CLAIMS_DIVISOR: usize = 4;
const CLAIMS_BYTES_MIN: usize = 4096;
/// A request for ranges of a branch table lists their keys if there are at most this many ranges, and keys.
const LISTED_RANGES_MAX: usize = 16;
const LISTED_KEYS_MAX: usize = 64;

/// Dropping it releases the locks in the background.
#[derive(Default)]
pub(crate) struct RangeLocks {
    pub(crate) is_enabled: bool,
    /// For a transaction that takes no range locks, on stores where others may.
    pub(crate) announces_at_commit: bool,
    /// A statement that locks its keys in several steps announces its other writes only at its end.
    pub(crate) defers_intentions: bool,
    claims: Claims,
    announced: Announced,
    /// Present from the first request that may leave something in a store.
    holdings: Option<(Arc<Holdings>, HeartBeat)>,
    has_ranges: bool,
    /// Some intention may have no write, so that a commit would not remove it.
    has_stray_intentions: bool,
    /// The number of statements that have tried to reserve keys.
    reservations: u64,
    /// The exclusive key locks that ranges have replaced. They count in deadlocks as those would.
    pub(super) covered_keys: usize,
}

impl Transaction {
    /// Locks ranges that the current statement has read. After a write conflict they stay locked.
    pub(crate) async fn lock_ranges(
        &mut self,
        ranges: Vec<Range<Key>>,
        mode: Mode,
        order: ScanOrder,
        wait: LockWait,
    ) -> Result<(), TxnError> {
        self.check_active()?;
        self.check_conflict()?;
        let mut pending = self.unclaimed(ranges, mode);
        let mut request = self.range_request(wait);
        while let Some((region, mut parts)) = pending.next(&self.cluster, &mut request.backoff).await? {
            parts.retain(|part| !self.ranges.claims.holds(part, mode));
            if parts.is_empty() {
                continue;
            }
            if mode != Mode::Probe {
                request.holdings.insert(self.holdings()).note_ranges(&region, &parts);
                self.ranges.has_ranges = true;
            }
            let range = |part: &Claim| KeyRange { start: part.start.clone(), end: part.end.clone() };
            let read_ts = self.for_update_ts.into_inner();
            let is_branch =
                mode != Mode::Gap && parts.iter().all(|part| branch::table_of(&part.start).is_some());
            let keys = match is_branch {
                true => {
                    // It must also show the keys of committed transactions that are still locked.
                    let snapshot = self.snapshot_at(StartTs(self.for_update_ts), Isolation::Snapshot);
                    on_heap(|| few_keys_in(snapshot, &parts)).await?
                }
                false => None,
            };
            let lock = || {
                Command::Lock(rangelockpb::Lock {
                    ranges: parts.iter().map(range).collect(),
                    mode: mode.into(),
                    read_ts,
                    is_descending: order == ScanOrder::Descending,
                    lists_keys: keys.is_some(),
                    keys: keys.clone().unwrap_or_default(),
                })
            };
            match request.send(&region, &lock).await? {
                Reply::RegionChanged => pending.put_back(parts),
                Reply::Unsupported => return Err(self.fall_back(&parts[0].start)),
                Reply::Granted(granted) => {
                    let conflict_ts = TimeStamp::new(granted.conflict_ts);
                    if conflict_ts > self.conflict.as_ref().map_or(TimeStamp::ZERO, |(newest, _)| *newest) {
                        self.conflict = Some((conflict_ts, granted.conflict_key));
                    }
                    let (read_ts, lease) = (read_ts.max(granted.conflict_ts), granted.lease);
                    let bytes_max = self.spill().map_or(usize::MAX, |spill| {
                        (spill.threshold() / CLAIMS_DIVISOR).max(CLAIMS_BYTES_MIN)
                    });
                    for part in parts.into_iter().filter(|_| matches!(mode, Mode::Shared | Mode::Exclusive)) {
                        let claim = Claim { read_ts, lease, ..part };
                        self.ranges.claims.add_locked(claim, mode, region.id(), bytes_max);
                    }
                }
            }
        }
        self.check_conflict()
    }

    /// Makes the commit fail if another transaction has written to these ranges since this one began.
    pub(crate) fn validate_ranges(&mut self, ranges: Vec<Range<Key>>) {
        for part in self.unclaimed(ranges, Mode::Probe).into_claims() {
            self.ranges.claims.add(Claim { read_ts: self.start_ts.into_inner(), ..part }, Mode::Probe);
        }
    }

    /// Announces writes in key order, each with whether it deletes, and waits for the range locks that exclude them.
    pub(super) async fn intend(
        &mut self,
        mut writes: Vec<(Bytes, bool)>,
        wait: LockWait,
    ) -> Result<(), TxnError> {
        // Announcing one of these again would conceal its loss.
        writes.retain(|(key, _)| !self.ranges.announced.requires(key));
        let holdings = self.holdings();
        if intend_directly(&self.cluster, self.start_ts, self.begun, &writes, Some(&holdings)).is_some() {
            self.ranges.announced.add(writes.into_iter().map(|(key, _)| key));
            return Ok(());
        }
        let had_strays = std::mem::replace(&mut self.ranges.has_stray_intentions, true);
        let mut request = self.range_request(wait);
        request.holdings = Some(holdings);
        request.backoff.interrupt.clone_from(&self.interrupt);
        let keys = on_heap(|| request.send_intentions(writes, false)).await?;
        match request.has_met_unsupported {
            true => self.ranges.announced.give_up(),
            false => self.ranges.announced.add(keys.into_iter()),
        }
        self.ranges.has_stray_intentions = had_strays;
        Ok(())
    }

    /// Waits as [`Self::intend`] does, but announces nothing.
    pub(super) async fn await_admission(
        &self,
        writes: Vec<(Bytes, bool)>,
        wait: LockWait,
    ) -> Result<(), TxnError> {
        if intend_directly(&self.cluster, self.start_ts, self.begun, &writes, None).is_some() {
            return Ok(());
        }
        let mut request = self.range_request(wait);
        request.backoff.interrupt.clone_from(&self.interrupt);
        on_heap(|| request.send_intentions(writes, true)).await.map(drop)
    }

    /// Notes a non-locking read that sees commits later than the writes and locks so far. See [`announced`].
    pub(crate) fn note_unlocked_read(&mut self) {
        let holds_any = !(self.buffer.is_empty() && self.held.is_empty() && self.ranges.claims.is_empty());
        if self.ranges.is_enabled && self.is_pessimistic() && holds_any {
            self.ranges.announced.rely();
        }
    }

    /// The ranges that the commit confirms, in the order of their starts.
    pub(super) fn range_claims(&self) -> Vec<Claim> {
        self.ranges.claims.to_vec(self.verifies_holds() && !self.buffer.is_empty())
    }

    /// Whether the commit requires that stores have kept its locks and intentions.
    pub(super) fn verifies_holds(&self) -> bool {
        self.ranges.announced.is_relied_on()
            && self.ranges.is_enabled
            && self.begun.elapsed() <= self.cluster.config.lifetime_max
    }

    /// Announces the writes of a commit that have no lock. It then waits for range locks before it has prewritten any
    /// key, and so without blocking the reads of their holders.
    pub(super) async fn announce(&mut self, mutations: &[Mutation]) -> Result<(), TxnError> {
        let unlocked = mutations.iter().filter(|each| {
            each.check != PessimisticAction::DoPessimisticCheck
                && matches!(each.op, Op::Put | Op::Insert | Op::Del)
        });
        let writes: Vec<_> = unlocked.map(|each| (each.key.clone(), each.op == Op::Del)).collect();
        if writes.is_empty() {
            return Ok(());
        }
        self.intend(writes, LockWait::Default).await
    }

    pub(super) fn may_reserve(&self) -> bool {
        self.ranges.is_enabled && !self.policy.keeps_key_locks
    }

    /// Reserves sorted keys that must not exist, without waiting. Returns whether the stores have reserved all.
    pub(super) async fn reserve(&mut self, keys: &[Bytes], reservation: u64) -> Result<bool, TxnError> {
        self.ranges.announced.give_up();
        // A statement that fails later leaves its reservations.
        self.ranges.has_stray_intentions = true;
        let mut request = self.range_request(LockWait::NoWait);
        request.holdings = Some(self.holdings());
        let reserve = |batch: Range<usize>| {
            let writes =
                keys[batch].iter().map(|key| Intention { key: key.clone(), is_delete: false }).collect();
            Command::Intend(rangelockpb::Intend { writes, is_probe: false, reservation })
        };
        match request.send_keys(keys, &reserve).await {
            // A store without reservations takes the keys for ordinary intentions.
            Err(TxnError::LockNotAvailable { .. }) => Ok(false),
            result => result,
        }
    }

    /// Lets ranges stand in for key locks from now on.
    pub(super) fn start_covering(&mut self) {
        if self.ranges.has_ranges && !self.policy.keeps_key_locks {
            self.ranges.claims.start_covering();
        }
    }

    /// Whether a range stands in for the lock of an existing key. A range does not notice the commits of those who had
    /// shared locks, so it does not suffice for a transaction that depends on them.
    pub(super) fn is_covered(&self, key: &[u8], mode: lock::Mode) -> bool {
        !self.policy.is_strict && self.ranges.claims.covers(key, mode == lock::Mode::Shared)
    }

    /// [`Self::is_covered`] for the exclusive locks of all keys in a bounded range.
    pub(super) fn are_covered(&self, keys: &Range<Key>) -> bool {
        !self.policy.is_strict && self.ranges.claims.covers_all(keys)
    }

    /// It is empty for a small transaction.
    pub(super) fn coverage(&self) -> Coverage {
        let uses_ranges = match self.is_pessimistic() {
            true => self.ranges.is_covering(),
            false => !self.policy.is_strict && self.buffer.len() > self.batch_keys(),
        };
        Coverage {
            ranges: if uses_ranges { self.ranges.claims.exclusive() } else { Default::default() },
            has_reservations: self.ranges.reservations > 0,
        }
    }

    /// Waits until each key has been free for a lock, without taking any.
    pub(crate) async fn await_keys(
        &self,
        keys: &[Key],
        is_shared: bool,
        wait: LockWait,
    ) -> Result<(), TxnError> {
        let wanted = keys.iter().filter(|key| !self.holds_lock(key));
        let mut keys: Vec<Bytes> = wanted.map(|key| Bytes::copy_from_slice(key.as_bytes())).collect();
        keys.sort_unstable();
        let command = |batch: Range<usize>| {
            Command::AwaitKeys(rangelockpb::AwaitKeys { keys: keys[batch].to_vec(), is_shared })
        };
        self.range_request(wait).send_keys(&keys, &command).await.map(drop)
    }

    /// Like [`Self::rollback_to`], but also frees the keys whose inserts it undoes, as InnoDB does.
    pub(crate) async fn undo_and_release(&mut self, stage: Stage) {
        let undone =
            (self.ranges.is_enabled && self.is_pessimistic()).then(|| self.buffer.writes_since(stage));
        self.rollback_to(stage);
        if let Some(undone) = undone
            && let Err(error) = self.release_undone(undone).await
        {
            tracing::warn!(start = %self.start_ts, %error, "failed to release the locks of undone inserts");
        }
    }

    async fn release_undone(&mut self, mut undone: Writes) -> Result<(), TxnError> {
        let mut primary = None;
        while let Some(mut keys) = next_keys(&mut undone, self.batch_keys())? {
            keys.retain(|key| self.is_unwritten(key));
            self.ranges.withdraw(&keys, 0).await;
            self.release_batch(keys, &mut primary, |exists| exists == Some(false)).await?;
        }
        self.release_keys(primary.into_iter().collect()).await;
        Ok(())
    }

    /// Joins overlapping ranges, and leaves out those that only this session sees or that it already holds.
    fn unclaimed(&self, mut ranges: Vec<Range<Key>>, mode: Mode) -> Parts {
        ranges.retain(|range| range.start < range.end && !self.is_own(range.start.as_bytes()));
        ranges.sort_unstable_by(|a, b| a.start.cmp(&b.start));
        ranges.dedup_by(|later, earlier| {
            let touches = later.start <= earlier.end;
            if touches && earlier.end < later.end {
                std::mem::swap(&mut earlier.end, &mut later.end);
            }
            touches
        });
        let claims = ranges.into_iter().map(|range| Claim {
            start: range.start.into_bytes().into(),
            end: range.end.into_bytes().into(),
            ..Default::default()
        });
        Parts::new(claims.filter(|claim| !self.ranges.claims.holds(claim, mode)).collect())
    }

    fn range_request(&self, wait: LockWait) -> RangeRequest {
        let mut request =
            RangeRequest::new(&self.cluster, self.start_ts, self.begun, self.weight(), self.patience(wait));
        request.waits = self.attempt.waits.clone();
        request
    }

    fn holdings(&mut self) -> Arc<Holdings> {
        let (holdings, _) = self.ranges.holdings.get_or_insert_with(|| {
            let (cluster, start) = (self.cluster.clone(), self.start_ts);
            let holdings = Arc::new(Holdings::new(cluster.clone(), start));
            (holdings.clone(), HeartBeat::for_ranges(cluster, start, holdings, self.begun))
        });
        holdings.clone()
    }

    /// Stops taking range locks. The conflict makes the statement run again with the locks that replace them.
    #[cold]
    fn fall_back(&mut self, key: &[u8]) -> TxnError {
        self.ranges.is_enabled = false;
        if !self.cluster.has_reported_missing_range_locks.swap(true, Ordering::Relaxed) {
            tracing::warn!("a store does not support range locks; transactions that use it lock only rows");
        }
        TxnError::WriteConflict {
            key: Key::new(key),
            start: self.start_ts,
            conflict_start: StartTs::default(),
            conflict_commit: CommitTs::default(),
            reason: ConflictReason::PessimisticRetry,
        }
    }
}

/// The keys in some ranges, unless they are many. Without them, a store has to assume that ranges of a branch table
/// which overlap have a row in common.
async fn few_keys_in(snapshot: Snapshot, parts: &[Claim]) -> Result<Option<Vec<Bytes>>, TxnError> {
    if parts.len() > LISTED_RANGES_MAX {
        return Ok(None);
    }
    let mut keys = Vec::new();
    for part in parts {
        let scan = snapshot.scan(Key::new(&part.start[..])..Key::new(&part.end[..])).key_only();
        let pairs = scan.expecting(LISTED_KEYS_MAX as u32 + 1).collect(LISTED_KEYS_MAX + 1).await?;
        keys.extend(pairs.into_iter().map(|(key, _)| Bytes::from(key.into_bytes())));
        if keys.len() > LISTED_KEYS_MAX {
            return Ok(None);
        }
    }
    Ok(Some(keys))
}

impl RangeLocks {
    /// Whether the transaction has neither locked nor claimed a range.
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_ranges && self.claims.is_empty()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.claims.memory_bytes()
    }

    /// Whether ranges may have stood in for key locks.
    pub(super) fn is_covering(&self) -> bool {
        self.claims.is_covering()
    }

    pub(super) fn next_reservation(&mut self) -> u64 {
        self.reservations += 1;
        self.reservations
    }

    /// Removes the intentions on these keys: all of them, or those of one reservation if that is not zero.
    pub(super) async fn withdraw(&mut self, keys: &[Bytes], reservation: u64) {
        self.announced.remove(keys);
        if let Some((holdings, _)) = &self.holdings {
            holdings.withdraw(keys, reservation).await;
        }
    }

    pub(super) fn requires_intention(&self, key: &[u8]) -> bool {
        self.announced.requires(key)
    }

    /// Whether the commit relies on a range that contains a key.
    pub(super) fn has_claim_on(&self, key: &[u8]) -> bool {
        self.claims.iter().any(|claim| (&claim.start[..]..&claim.end[..]).contains(&key))
    }

    /// A claim with which a one-phase commit in this region can release gap locks, which need none otherwise.
    pub(super) fn gaps_within(&self, region: &Region) -> Option<Claim> {
        self.holdings.as_ref()?.0.extent_within(region)
    }

    /// Buffered writes were undone.
    pub(super) fn note_undo(&mut self) {
        self.has_stray_intentions |= self.holdings.is_some();
    }

    /// A one-phase commit has released the transaction's entries on this store.
    pub(super) fn forget_store(&mut self, store_id: Option<u64>) {
        if let Some(((holdings, _), store_id)) = self.holdings.as_ref().zip(store_id) {
            holdings.forget_store(store_id);
        }
    }

    /// Releases what the prewrites of a commit have not.
    pub(super) async fn release_committed(&mut self) {
        if self.has_ranges || self.has_stray_intentions {
            self.release().await;
        }
        self.holdings = None;
    }

    pub(crate) async fn release(&mut self) {
        if let Some((holdings, _)) = self.holdings.as_ref().filter(|(holdings, _)| !holdings.is_empty()) {
            on_heap(|| holdings.release()).await;
        }
        self.announced = Announced::default();
        self.holdings = None;
    }
}

impl Drop for RangeLocks {
    fn drop(&mut self) {
        if let Some((holdings, _)) = self.holdings.take()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(async move { holdings.release().await });
        }
    }
}
