//! The range locks of a transaction, and its intentions: writes that have no lock of their own until the commit.
//!
//! Both exist only in the stores' memory. Each locked range leaves a *claim*, which the commit confirms once all keys
//! are prewritten: the range must still be held, or be unmodified. Async commit has no step between prewrite and
//! commit, so it is not used.

mod holdings;
mod request;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tidewater_codec::{CommitTs, Key, StartTs, TimeStamp};
use tidewater_proto::coprocessor::KeyRange;
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::internal::rangelockpb::{self, Claim, Intention, Mode};
use tidewater_types::on_heap;

pub(super) use self::holdings::Holdings;
use self::request::{Parts, RangeRequest, Reply};
pub(super) use self::request::{await_admission, confirm};
use super::heart_beat::HeartBeat;
use super::{LockWait, Transaction};
use crate::buffer::Stage;
use crate::{ConflictReason, Region, TxnError};

/// Dropping it releases the locks in the background.
#[derive(Default)]
pub(crate) struct RangeLocks {
    pub(crate) is_enabled: bool,
    /// By start and end. The mode is the strongest that is held; `Probe` stands for none.
    claims: BTreeMap<(Bytes, Bytes), (Mode, Claim)>,
    /// Present from the first request that may leave something in a store.
    holdings: Option<(Arc<Holdings>, HeartBeat)>,
    has_ranges: bool,
    /// Some intention may have no write, so that a commit would not remove it.
    has_stray_intentions: bool,
}

impl Transaction {
    /// Locks ranges that the current statement has read. After a write conflict they stay locked.
    pub(crate) async fn lock_ranges(
        &mut self,
        ranges: Vec<Range<Key>>,
        mode: Mode,
        wait: LockWait,
    ) -> Result<(), TxnError> {
        self.check_active()?;
        self.check_conflict()?;
        let mut pending = self.unclaimed(ranges, mode);
        let mut request = self.range_request(wait);
        while let Some((region, mut parts)) = pending.next(&self.cluster, &mut request.backoff).await? {
            parts.retain(|part| !self.ranges.holds(part, mode));
            if parts.is_empty() {
                continue;
            }
            if mode != Mode::Probe {
                request.holdings.insert(self.holdings()).note_ranges(&region, &parts);
                self.ranges.has_ranges = true;
            }
            let range = |part: &Claim| KeyRange { start: part.start.clone(), end: part.end.clone() };
            let read_ts = self.for_update_ts.into_inner();
            let lock = || {
                Command::Lock(rangelockpb::Lock {
                    ranges: parts.iter().map(range).collect(),
                    mode: mode.into(),
                    read_ts,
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
                    for part in parts.into_iter().filter(|_| matches!(mode, Mode::Shared | Mode::Exclusive)) {
                        self.ranges.claim(Claim { read_ts, lease, ..part }, mode);
                    }
                }
            }
        }
        self.check_conflict()
    }

    /// Makes the commit fail if another transaction has written to these ranges since this one began.
    pub(crate) fn validate_ranges(&mut self, ranges: Vec<Range<Key>>) {
        for part in self.unclaimed(ranges, Mode::Probe).into_claims() {
            self.ranges.claim(Claim { read_ts: self.start_ts.into_inner(), ..part }, Mode::Probe);
        }
    }

    /// Announces buffered writes, in key order, and waits for the range locks that exclude them.
    pub(super) async fn intend(&mut self, keys: Vec<Bytes>, wait: LockWait) -> Result<(), TxnError> {
        let had_strays = std::mem::replace(&mut self.ranges.has_stray_intentions, true);
        let mut request = self.range_request(wait);
        request.holdings = Some(self.holdings());
        let intention = |key: &Bytes| Intention {
            key: key.clone(),
            is_delete: self.buffer.get(key).is_some_and(|write| write.value.is_none()),
        };
        let intend = |keys: &[Bytes]| {
            Command::Intend(rangelockpb::Intend {
                writes: keys.iter().map(intention).collect(),
                is_probe: false,
            })
        };
        request.send_keys(&keys, &intend).await?;
        self.ranges.has_stray_intentions = had_strays;
        Ok(())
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
        let command =
            |keys: &[Bytes]| Command::AwaitKeys(rangelockpb::AwaitKeys { keys: keys.to_vec(), is_shared });
        self.range_request(wait).send_keys(&keys, &command).await
    }

    /// Like [`Self::rollback_to`], but also frees the keys whose inserts it undoes, as InnoDB does.
    pub(crate) async fn undo_and_release(&mut self, stage: Stage) {
        let mut undone = if self.ranges.is_enabled && self.is_pessimistic() {
            self.buffer.written_since(stage)
        } else {
            Vec::new()
        };
        self.rollback_to(stage);
        undone.retain(|key| self.buffer.get(key).is_none());
        if let Some((holdings, _)) = &self.ranges.holdings {
            holdings.withdraw(&undone).await;
        }
        undone.retain(|key| self.held.get(key).is_some_and(|held| held.exists == Some(false)));
        self.release_keys(undone.into_iter().collect()).await;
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
        Parts::new(claims.filter(|claim| !self.ranges.holds(claim, mode)).collect())
    }

    fn range_request(&self, wait: LockWait) -> RangeRequest {
        RangeRequest::new(&self.cluster, self.start_ts, self.begun, self.weight(), self.patience(wait))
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

impl RangeLocks {
    /// Whether the transaction has neither locked nor claimed a range.
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_ranges && self.claims.is_empty()
    }

    /// In the order of their starts.
    pub(super) fn claims(&self) -> Vec<Claim> {
        self.claims.values().map(|(_, claim)| claim.clone()).collect()
    }

    /// Whether the commit relies on a range that contains a key.
    pub(super) fn has_claim_on(&self, key: &[u8]) -> bool {
        self.claims.keys().any(|(start, end)| (&start[..]..&end[..]).contains(&key))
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
        self.holdings = None;
    }

    fn holds(&self, part: &Claim, mode: Mode) -> bool {
        let held = self.claims.get(&(part.start.clone(), part.end.clone()));
        held.is_some_and(|(held, _)| {
            *held == Mode::Exclusive || (*held == Mode::Shared && mode != Mode::Exclusive)
        })
    }

    /// A range that is claimed twice keeps its first claim, because the transaction relies on that read too.
    fn claim(&mut self, claim: Claim, mode: Mode) {
        self.claims.entry((claim.start.clone(), claim.end.clone())).or_insert((mode, claim)).0 = mode;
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
