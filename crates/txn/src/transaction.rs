//! A transaction: reads through its own writes, locks, commits.

mod async_commit;
mod attempt;
mod batched_locks;
mod commit;
pub(crate) mod commit_queue;
mod deleted_inserts;
mod gate;
mod heart_beat;
mod held;
mod large;
mod lock;
mod lock_request;
mod mutations;
mod prepared;
mod prewrite;
mod ranges;
mod scan;
mod shared;
mod statement_locks;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{Key, StartTs, TimeStamp};
use tokio::time::Instant;

pub use gate::{CommitGate, CommitPass, Refusal};
pub use lock::{LockOptions, LockWait, Locked};
pub(crate) use prepared::is_permanent;
pub use prepared::{Decision, PreparedTransaction};
pub use scan::TxnScan;

use crate::TxnError;
use crate::buffer::{Locking, Presumption, Stage, Write, WriteBuffer, Writes};
use crate::cluster::Cluster;
use crate::metering::CommitMode;
use crate::own_rows::{Borrowed, OwnRows};
use crate::resolver::Outcome;
use crate::snapshot::{Isolation, Snapshot};
use crate::spill::Spill;
use commit::TwoPhase;
use heart_beat::HeartBeat;
pub(crate) use heart_beat::PendingHeartBeats;
use held::HeldLocks;
use large::LargeLocks;
use lock::LockPolicy;
pub(crate) use ranges::RangeLocks;
use shared::SharedLocks;

/// How a transaction meets its rivals.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TxnKind {
    /// Conflicts show at commit.
    Optimistic,
    /// Statements lock what they write.
    #[default]
    Pessimistic,
}

/// How to begin a transaction.
#[derive(Debug, Clone, Default)]
pub struct TxnOptions {
    /// Optimistic or pessimistic.
    pub kind: TxnKind,
    /// Where to begin; `None` asks for a timestamp.
    pub start_ts: Option<StartTs>,
    /// What reads see of locks.
    pub isolation: Isolation,
    /// How long locks are waited for; `None` is the client's setting.
    pub lock_wait_timeout: Option<Duration>,
    /// Once this is up, a commit that waits for others in its first phase gives up and rolls back.
    pub interrupt: Option<Arc<AtomicBool>>,
}

/// A transaction under way.
///
/// Writes stay in its buffer until [`commit`](Self::commit). Dropping an unfinished transaction gives its locks back in
/// the background, if a runtime is there; otherwise they lapse.
pub struct Transaction {
    cluster: Arc<Cluster>,
    kind: TxnKind,
    start_ts: StartTs,
    /// Where the current statement of a pessimistic transaction reads and locks.
    for_update_ts: TimeStamp,
    begun: Instant,
    lock_wait_timeout: Duration,
    snapshot: Snapshot,
    buffer: WriteBuffer,
    spill: Option<Arc<Spill>>,
    /// The session's own rows, which are in the buffer, too.
    own: Option<Borrowed>,
    held: HeldLocks,
    shared: SharedLocks,
    pub(crate) ranges: RangeLocks,
    policy: LockPolicy,
    /// The newest commit in spite of which a key was locked. Until a statement reads above it, locking fails.
    conflict: Option<(TimeStamp, Bytes)>,
    /// Keys that were locked exclusively in spite of a commit and have not been asked for again.
    retained: BTreeSet<Bytes>,
    attempt: attempt::Attempt,
    /// The key whose lock decides about the transaction, once one is locked.
    primary: Option<Bytes>,
    heart_beat: Option<HeartBeat>,
    /// Present from the first prewrite of a large transaction on.
    large: Option<Box<LargeLocks>>,
    commit_gate: Option<Arc<dyn CommitGate>>,
    two_phases: bool,
    allows_one_phase: bool,
    allows_async: bool,
    on_full_disk: bool,
    /// Without both, no insert was deleted again, and the commit need not search the spilled writes for one.
    has_inserted: bool,
    has_deleted: bool,
    kept_columns: Vec<tidewater_codec::ColumnId>,
    interrupt: Option<Arc<AtomicBool>>,
    state: State,
    commit_mode: Option<CommitMode>,
    /// The modes that a commit tried and gave up.
    fallbacks: Vec<CommitMode>,
}

tidewater_types::internal::send_and_sync!(Transaction {
    cluster,
    kind,
    start_ts,
    for_update_ts,
    begun,
    lock_wait_timeout,
    snapshot,
    buffer,
    spill,
    own,
    held,
    shared,
    ranges,
    policy,
    conflict,
    retained,
    attempt,
    primary,
    heart_beat,
    large,
    commit_gate,
    two_phases,
    allows_one_phase,
    allows_async,
    on_full_disk,
    has_inserted,
    has_deleted,
    kept_columns,
    interrupt,
    state,
    commit_mode,
    fallbacks
});

enum State {
    Active,
    /// In the first phase: the transaction can still be rolled back by us.
    Prewriting(Arc<TwoPhase>),
    /// It may be committed by now, and only its keys can tell.
    Undecided(Arc<TwoPhase>),
    Over,
}

impl Transaction {
    pub(crate) fn new(cluster: Arc<Cluster>, start_ts: StartTs, options: &TxnOptions) -> Self {
        let snapshot = Snapshot::new(cluster.clone(), start_ts, options.isolation);
        Self {
            kind: options.kind,
            start_ts,
            for_update_ts: start_ts.0,
            begun: Instant::now(),
            lock_wait_timeout: options.lock_wait_timeout.unwrap_or(cluster.config.lock_wait_timeout),
            cluster,
            snapshot,
            buffer: WriteBuffer::new(),
            spill: None,
            own: None,
            held: HeldLocks::default(),
            shared: SharedLocks::default(),
            ranges: RangeLocks::default(),
            policy: LockPolicy::default(),
            conflict: None,
            retained: BTreeSet::new(),
            attempt: attempt::Attempt::default(),
            primary: None,
            heart_beat: None,
            large: None,
            commit_gate: None,
            two_phases: false,
            allows_one_phase: true,
            allows_async: true,
            on_full_disk: false,
            has_inserted: false,
            has_deleted: false,
            kept_columns: Vec::new(),
            interrupt: options.interrupt.clone(),
            state: State::Active,
            commit_mode: None,
            fallbacks: Vec::new(),
        }
    }

    /// Takes the rows in that its session has for itself. Before anything is written.
    pub fn borrow_rows(&mut self, rows: Arc<OwnRows>) {
        assert!(
            self.buffer.is_empty() && self.own.is_none(),
            "rows are borrowed once, before others are written"
        );
        self.own = Some(Borrowed::new(rows, &mut self.buffer));
    }

    /// The session keeps its own rows as they are now, however the transaction ends for others: it has written nothing
    /// for them.
    pub fn keep_own_rows(&mut self) {
        if let Some(own) = &mut self.own {
            own.committed = true;
        }
    }

    /// Removes keys of the session itself for good.
    pub fn forget_own_rows(&mut self, range: &Range<Key>) {
        self.buffer.forget(range);
    }

    pub(crate) fn enable_spill(&mut self, spill: &Arc<Spill>) {
        self.buffer.enable_spill(spill);
        self.spill = Some(Arc::clone(spill));
    }

    /// Where writes and locks go when they outgrow memory; `None` if they never do.
    pub(crate) fn spill(&self) -> Option<&Arc<Spill>> {
        self.spill.as_ref()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let locks = self.held.memory_bytes() + self.shared.memory_bytes() + self.ranges.memory_bytes();
        self.buffer.memory_bytes() + locks
    }

    /// A snapshot of the writes for others than the session itself, in memory or spilled.
    fn writes_to_commit(&self) -> Writes {
        let writes = self.buffer.writes(&(Key::default()..Key::default()));
        match &self.own {
            Some(own) => writes.without(own.keys()),
            None => writes,
        }
    }

    /// Whether anything is written for others than the session itself.
    #[doc(hidden)]
    pub fn has_writes_for_all(&self) -> bool {
        match &self.own {
            Some(own) if self.buffer.may_overlap(own.keys()) => {
                let Range { start, end } = own.keys().clone();
                self.buffer.has_writes(&(Key::default()..start))
                    || self.buffer.has_writes(&(end..Key::default()))
            }
            _ => !self.buffer.is_empty(),
        }
    }

    fn is_own(&self, key: &[u8]) -> bool {
        self.own.as_ref().is_some_and(|own| own.contains(key))
    }

    /// What is written for others than the session itself, in order. The buffer must not have spilled.
    fn writes_for_all(&self) -> impl Iterator<Item = (&Bytes, &Write)> {
        // Without own rows: everything, and nothing.
        let (before, behind): (&[u8], Option<&[u8]>) = match &self.own {
            Some(own) if self.buffer.may_overlap(own.keys()) => {
                (own.keys().start.as_bytes(), Some(own.keys().end.as_bytes()))
            }
            _ => (&[], None),
        };
        let behind = behind.into_iter().flat_map(|end| self.buffer.range_bytes(end, &[]));
        self.buffer.range_bytes(&[], before).chain(behind)
    }

    /// Where the transaction began.
    pub fn start_ts(&self) -> StartTs {
        self.start_ts
    }

    /// Where the current statement of a pessimistic transaction locks, and reads what it is to change.
    pub fn for_update_ts(&self) -> TimeStamp {
        self.for_update_ts
    }

    /// How long locks are waited for from now on.
    pub fn set_lock_wait_timeout(&mut self, timeout: Duration) {
        self.lock_wait_timeout = timeout;
    }

    /// Optimistic or pessimistic.
    pub fn kind(&self) -> TxnKind {
        self.kind
    }

    /// Whether the transaction takes locks as it goes.
    pub fn is_pessimistic(&self) -> bool {
        self.kind == TxnKind::Pessimistic
    }

    /// Makes an optimistic transaction pessimistic, unless it has noted keys for a check at commit. Keys that were
    /// written before are checked at commit unless they are locked by then.
    pub fn try_make_pessimistic(&mut self) -> bool {
        if self.held.is_empty() && self.shared.is_empty() {
            self.kind = TxnKind::Pessimistic;
        }
        self.is_pessimistic()
    }

    /// Whether nothing was written or locked.
    pub fn is_readonly(&self) -> bool {
        self.held.is_empty() && self.shared.is_empty() && self.ranges.is_empty() && !self.has_writes_for_all()
    }

    /// Whether the transaction is committed or rolled back.
    pub fn is_over(&self) -> bool {
        !matches!(self.state, State::Active)
    }

    /// The committed state the transaction reads, without its own writes.
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The committed state as of the current statement, for what is locked and then changed.
    pub fn snapshot_for_update(&self) -> Snapshot {
        self.snapshot_at(StartTs(self.for_update_ts), Isolation::ReadCommitted)
    }

    /// The committed state at another time, e.g. for a read-committed statement.
    pub fn snapshot_at(&self, ts: StartTs, isolation: Isolation) -> Snapshot {
        self.snapshot.at(ts, isolation)
    }

    /// What is committed now. The statement's time does not move.
    pub(crate) async fn latest_snapshot(&self) -> Result<Snapshot, TxnError> {
        Ok(self.snapshot_at(StartTs(self.cluster.timestamp().await?), Isolation::Snapshot))
    }

    /// The writes so far.
    pub fn buffer(&self) -> &WriteBuffer {
        &self.buffer
    }

    /// Moves the current statement's time to now. Called before a statement that locks, and before it is run again
    /// after a [`WriteConflict`](TxnError::WriteConflict).
    pub async fn refresh_for_update_ts(&mut self) -> Result<TimeStamp, TxnError> {
        self.for_update_ts = self.cluster.timestamp().await?;
        Ok(self.for_update_ts)
    }

    /// Moves the current statement's time to a known timestamp; never back.
    pub fn advance_for_update_ts(&mut self, ts: TimeStamp) {
        self.for_update_ts = self.for_update_ts.max(ts);
    }

    /// The value of a key, as the transaction has it.
    pub async fn get(&self, key: &Key) -> Result<Option<Bytes>, TxnError> {
        match self.buffer.lookup(key.as_bytes())? {
            Some(write) => Ok(write.value),
            None => self.snapshot.get(key).await,
        }
    }

    /// Locks a key and returns its latest value, as the transaction has it: nobody changes it until the transaction is
    /// over.
    ///
    /// An optimistic transaction reads its snapshot, and fails at commit if the key was changed since.
    pub async fn get_for_update(&mut self, key: &Key) -> Result<Option<Bytes>, TxnError> {
        let options = LockOptions { return_values: true, ..Default::default() };
        let mut locked = self.lock_latest(std::slice::from_ref(key), &options).await?;
        match self.buffer.lookup(key.as_bytes())? {
            Some(write) => Ok(write.value),
            None => Ok(locked.values.remove(key).flatten()),
        }
    }

    /// The values of many keys, as the transaction has them; absent keys are absent from the map.
    pub async fn batch_get(
        &self,
        keys: impl IntoIterator<Item = &Key>,
    ) -> Result<BTreeMap<Key, Bytes>, TxnError> {
        let mut found = BTreeMap::new();
        let mut unwritten = Vec::new();
        for key in keys {
            match self.buffer.lookup(key.as_bytes())? {
                Some(write) => found.extend(write.value.map(|value| (key.clone(), value))),
                None => unwritten.push(key),
            }
        }
        if !unwritten.is_empty() {
            found.extend(self.snapshot.batch_get(unwritten).await?);
        }
        Ok(found)
    }

    /// The pairs of a range in ascending order, as the transaction has them; an empty end is unbounded.
    pub fn scan(&self, range: Range<Key>) -> TxnScan<'_> {
        self.scan_over(&self.snapshot, range)
    }

    /// As [`scan`](Self::scan), with the transaction's writes over another snapshot than its own.
    pub fn scan_over(&self, snapshot: &Snapshot, range: Range<Key>) -> TxnScan<'_> {
        TxnScan::forward(self, snapshot, range)
    }

    /// The pairs of a range in descending order, as the transaction has them; an empty end is unbounded.
    pub fn scan_reverse(&self, range: Range<Key>) -> TxnScan<'_> {
        TxnScan::backward(self, range)
    }

    /// Writes a value.
    pub fn put(&mut self, key: Key, value: impl Into<Bytes>) -> Result<(), TxnError> {
        self.put_with(key, value, Locking::WithStatement)
    }

    /// Writes a value, saying when its key is locked.
    pub fn put_with(&mut self, key: Key, value: impl Into<Bytes>, locking: Locking) -> Result<(), TxnError> {
        let value = value.into();
        crate::branch::check_write(&key, &value)?;
        self.put_unchecked(key, value, locking)
    }

    /// Like [`Self::put_with`], also for values that are reserved for branches.
    #[inline]
    pub(crate) fn put_unchecked(&mut self, key: Key, value: Bytes, locking: Locking) -> Result<(), TxnError> {
        let (key, value) = self.fitting(key, value)?;
        self.buffer.write(key, Write { value: Some(value), presumption: Presumption::None, locking })
    }

    /// Writes a value to a key that must not exist. The check is made when the key is locked, or else at commit, and
    /// fails with [`TxnError::KeyExists`].
    pub fn insert(&mut self, key: Key, value: impl Into<Bytes>) -> Result<(), TxnError> {
        let value = value.into();
        crate::branch::check_write(&key, &value)?;
        let (key, value) = self.fitting(key, value)?;
        let locking = Locking::WithStatement;
        self.has_inserted = true;
        self.buffer.write(key, Write { value: Some(value), presumption: Presumption::NotExists, locking })
    }

    /// Deletes a key.
    pub fn delete(&mut self, key: Key) -> Result<(), TxnError> {
        self.delete_with(key, Locking::WithStatement)
    }

    /// Deletes a key, saying when it is locked.
    pub fn delete_with(&mut self, key: Key, locking: Locking) -> Result<(), TxnError> {
        let (key, _) = self.fitting(key, Bytes::new())?;
        self.has_deleted = true;
        self.buffer.write(key, Write { value: None, presumption: Presumption::None, locking })
    }

    /// Opens a stage: a point to go back to, for a statement or a savepoint.
    pub fn savepoint(&mut self) -> Stage {
        self.buffer.stage()
    }

    /// Keeps what was written since, and forgets the point.
    pub fn release(&mut self, stage: Stage) {
        self.buffer.release(stage);
    }

    pub(crate) fn dissolve(&mut self, stage: Stage) {
        self.buffer.dissolve(stage);
    }

    /// Undoes what was written since, and forgets the point. Locks stay, as in MySQL.
    pub fn rollback_to(&mut self, stage: Stage) {
        self.ranges.note_undo();
        self.buffer.rollback_to(stage);
    }

    /// Has the transaction commit in two phases, at a timestamp of the placement driver. Where that is noted by a
    /// store, nothing commits below it any more; a commit whose timestamp the stores choose makes no such promise to
    /// those who write the same keys unchecked ([`Locking::Guarded`]).
    pub fn commit_in_two_phases(&mut self) {
        self.two_phases = true;
    }

    /// Rules out the one-phase commit for this transaction.
    pub fn disable_one_phase_commit(&mut self) {
        self.allows_one_phase = false;
    }

    /// Rules out the asynchronous commit for this transaction.
    pub fn disable_async_commit(&mut self) {
        self.allows_async = false;
    }

    /// Has stores carry the commit out though their disks are nearly full: for transactions that lead to more room, and
    /// for small ones that must be.
    pub fn commit_on_full_disk(&mut self) {
        self.on_full_disk = true;
    }

    /// Has the commit go through a gate.
    pub fn set_commit_gate(&mut self, gate: Arc<dyn CommitGate>) {
        self.commit_gate = Some(gate);
    }

    /// Gives everything back. After a commit that was given up half-way this may find that it was through: that is
    /// [`TxnError::Finished`].
    pub fn rollback(&mut self) -> BoxFuture<'_, Result<(), TxnError>> {
        Box::pin(async move {
            if let Some(locks) = self.large.take() {
                locks.resolve(None).await;
            }
            self.shared.release().await;
            self.ranges.release().await;
            match std::mem::replace(&mut self.state, State::Over) {
                State::Over => Err(TxnError::Finished { start: self.start_ts }),
                State::Prewriting(two_phase) => {
                    self.heart_beat = None;
                    two_phase.rollback().await
                }
                State::Undecided(two_phase) => {
                    self.heart_beat = None;
                    match two_phase.settle(None).await? {
                        Outcome::RolledBack => Ok(()),
                        Outcome::Committed(_) => Err(TxnError::Finished { start: self.start_ts }),
                    }
                }
                State::Active => {
                    self.heart_beat = None;
                    self.release_locks().await
                }
            }
        })
    }

    fn check_active(&self) -> Result<(), TxnError> {
        if self.is_over() {
            return Err(TxnError::Finished { start: self.start_ts });
        }
        match &self.heart_beat {
            Some(heart_beat) if heart_beat.is_lost() => {
                Err(TxnError::RolledBack { start: self.start_ts, reason: "its locks expired".to_owned() })
            }
            _ => Ok(()),
        }
    }

    fn fitting(&self, key: Key, value: Bytes) -> Result<(Bytes, Bytes), TxnError> {
        self.check_active()?;
        let config = &self.cluster.config;
        let bytes = key.as_bytes().len() + value.len();
        if bytes > config.entry_bytes_max {
            return Err(TxnError::EntryTooLarge { key, bytes, limit: config.entry_bytes_max });
        }
        if self.spill().is_none() {
            let total =
                (self.buffer.bytes() + bytes).saturating_sub(self.own.as_ref().map_or(0, |own| own.bytes));
            if total > config.txn_bytes_max {
                return Err(TxnError::TooLarge { bytes: total, limit: config.txn_bytes_max });
            }
        }
        Ok((Bytes::from(key.into_bytes()), value))
    }
}

impl Drop for Transaction {
    fn drop(&mut self) {
        if let Some(own) = self.own.take() {
            own.give_back(&mut self.buffer);
        }
        self.heart_beat = None;
        if !matches!(self.state, State::Over) {
            self.abandon();
        }
    }
}

impl Transaction {
    /// Releases the locks of an unfinished transaction in the background.
    #[cold]
    fn abandon(&mut self) {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        if let Some(locks) = self.large.take() {
            drop(locks.resolve(None));
        }
        match std::mem::replace(&mut self.state, State::Over) {
            State::Over => {}
            State::Prewriting(two_phase) => drop(runtime.spawn(async move { two_phase.rollback().await })),
            State::Undecided(two_phase) => {
                drop(runtime.spawn(async move { two_phase.settle(None).await }));
            }
            State::Active if self.held.is_empty() || self.kind == TxnKind::Optimistic => {}
            State::Active => {
                let keys = std::mem::take(&mut self.held).into_cursor();
                let (cluster, start, for_update_ts) =
                    (self.cluster.clone(), self.start_ts, self.for_update_ts);
                drop(
                    runtime
                        .spawn(async move { lock::rollback_all(&cluster, start, for_update_ts, keys).await }),
                );
            }
        }
    }
}
