//! Pessimistic locks.
//!
//! A statement locks the keys it is about to change at its `for_update_ts`. The store refuses if a key was committed
//! later than that (the statement must see the newer value first: [`TxnError::WriteConflict`]) and waits, within
//! limits, if another transaction holds the lock. The first key a transaction ever locks is its primary. It is locked
//! before any other, or together with others in one request, which locks all or none: else these would point to
//! nothing. So nothing is the primary before it is locked, and a key that is left out never is.
//!
//! With [fair locking](Transaction::use_fair_locking) the store locks a key in spite of a newer commit. The call still
//! fails with a write conflict, but the locks stay, so the statement's next attempt cannot conflict on them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use tidewater_codec::{CommitTs, Key, StartTs, TimeStamp};
use tidewater_proto::internal::command::{Command, KeyToLock, Lock, LockMode, Output};
use tidewater_proto::kvrpcpb;
use tidewater_types::internal::Shortcut;
use tidewater_types::on_heap;
use tokio::time::Instant;

use super::heart_beat::HeartBeat;
pub(super) use super::held::Held;
use super::held::HeldCursor;
use super::lock_request::{Got, Request};
use super::{Transaction, TxnKind};
use crate::backoff::Backoff;
use crate::buffer::{Presumption, Write};
use crate::cluster::{Cluster, Sent};
use crate::grouping::{Batch, Done};
use crate::key_error::KeyFailure;
use crate::metering::record_request;
use crate::{ConflictReason, Isolation, Remedy, TxnError, branch};

/// A call that skips locked keys keeps its locks after a conflict only from this size on. Smaller ones take jobs from a
/// queue, where a changed row belongs to another worker.
const SKIPPING_KEYS_KEPT_MIN: usize = 128;
/// The keys that are noted for [`Transaction::release_unused_locks`]. Further ones stay locked until the end.
const RETAINED_KEYS_MAX: usize = 1 << 16;
/// The keys that are read from temporary files for one round of requests.
pub(super) const ROUND_KEYS_MAX: usize = 8192;

/// How to lock.
#[derive(Debug, Clone, Default)]
pub struct LockOptions {
    /// What to do about locks of others.
    pub wait: LockWait,
    /// Whether to return what is stored under the keys.
    pub return_values: bool,
    /// Whether keys that do not exist stay unlocked.
    pub only_if_exists: bool,
}

impl LockOptions {
    /// Whether a key stays unlocked of which this is known.
    pub(super) fn leaves_out(&self, exists: Option<bool>) -> bool {
        self.only_if_exists && exists == Some(false)
    }
}

/// What to do about locks of others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LockWait {
    /// Wait as long as the transaction is set to.
    #[default]
    Default,
    /// Wait this long.
    For(Duration),
    /// `NOWAIT`: fail at once.
    NoWait,
    /// `SKIP LOCKED`: leave locked keys out.
    SkipLocked,
}

/// What locking found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Locked {
    /// The committed values, if asked for; `None` if the key does not exist.
    pub values: BTreeMap<Key, Option<Bytes>>,
    /// Keys left out by [`LockWait::SkipLocked`].
    pub skipped: Vec<Key>,
}

/// Settings of a transaction; see the methods that set them.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LockPolicy {
    is_fair: bool,
    pub(super) avoids_shared: bool,
    /// Every key has a lock of its own, however large the transaction is.
    pub(super) keeps_key_locks: bool,
    pub(super) is_strict: bool,
    pub(super) yields: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Shared,
    Exclusive,
}

impl Transaction {
    /// Takes locks in key order, waits for them in order of arrival, and keeps them after a
    /// [write conflict](TxnError::WriteConflict). On TiKV only the order between regions is affected.
    pub fn use_fair_locking(&mut self) {
        self.policy.is_fair = true;
    }

    /// Declares that the transaction must have seen all writes of those who held shared locks on its keys, as one that
    /// deletes a parent row must. Its commit then fails if a store has lost one of its locks, even if the key is
    /// unchanged. A pessimistic transaction also needs [fair locking](Self::use_fair_locking).
    pub fn require_unbroken_locks(&mut self) {
        self.policy.is_strict = true;
    }

    /// Makes an optimistic commit fail with a write conflict at a pessimistic lock instead of polling for its release.
    /// This is for callers that then retry pessimistically, and so join the lock's queue.
    pub fn yield_to_locks(&mut self) {
        self.policy.yields = true;
    }

    /// Locks keys, in one go. Keys held already are not asked for again.
    ///
    /// In an optimistic transaction nothing is sent: the keys are checked for conflicts at commit.
    ///
    /// After an error the keys of this call that were not held before are unlocked, except after a write conflict
    /// under [fair locking](Self::use_fair_locking).
    pub async fn lock_keys(
        &mut self,
        keys: impl IntoIterator<Item = Key>,
        options: LockOptions,
    ) -> Result<Locked, TxnError> {
        self.lock(keys.into_iter().map(|key| key.into_bytes().into()).collect(), options, Mode::Exclusive)
            .await
    }

    /// Takes shared locks, which exclude writers and exclusive locks but not each other. [`Self::lock_keys`] upgrades
    /// them. They are always [fair](Self::use_fair_locking). A store without shared locks grants exclusive ones.
    ///
    /// An optimistic transaction takes them at commit, and fails if a key was changed since its start.
    pub async fn lock_keys_shared(
        &mut self,
        keys: impl IntoIterator<Item = Key>,
        options: LockOptions,
    ) -> Result<Locked, TxnError> {
        let mode = if self.policy.avoids_shared { Mode::Exclusive } else { Mode::Shared };
        self.lock(keys.into_iter().map(|key| key.into_bytes().into()).collect(), options, mode).await
    }

    /// Takes exclusive locks in place of shared ones, which cannot be made durable by [`Self::prepare`].
    pub fn avoid_shared_locks(&mut self) {
        self.policy.avoids_shared = true;
    }

    pub(crate) fn keep_key_locks(&mut self) {
        self.policy.keeps_key_locks = true;
    }

    /// Whether the transaction holds an exclusive lock on a key.
    pub fn holds_lock(&self, key: &Key) -> bool {
        // After a read error the caller asks for the lock, and that reports the error.
        self.held.is_sure(key.as_bytes()).unwrap_or(false)
    }

    /// Releases the exclusive locks on changed keys that were kept after a write conflict and have not been asked for
    /// again. The primary stays as long as other locks refer to it.
    pub async fn release_unused_locks(&mut self) {
        let unused = std::mem::take(&mut self.retained);
        self.release_keys(unused).await;
    }

    /// Releases exclusive locks, except the primary while other locks refer to it.
    pub(super) async fn release_keys(&mut self, mut unused: BTreeSet<Bytes>) {
        if unused.is_empty() {
            return;
        }
        if let Err(error) = unused.iter().try_for_each(|key| self.held.recall(key)) {
            tracing::warn!(start = %self.start_ts, %error, "failed to release locks before the transaction ends");
            return;
        }
        if !self.held.has_spilled() && self.held.in_memory().keys().all(|key| unused.contains(key)) {
            (self.primary, self.heart_beat) = (None, None);
        } else if let Some(primary) = &self.primary {
            unused.remove(primary);
        }
        on_heap(|| self.unlock(unused.into_iter().collect(), Mode::Exclusive)).await;
    }

    fn holds(&self, key: &[u8], mode: Mode) -> Result<bool, TxnError> {
        Ok(self.held.is_sure(key)? || (mode == Mode::Shared && self.shared.holds(key)?))
    }

    pub(super) async fn lock(
        &mut self,
        keys: Vec<Bytes>,
        options: LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        self.check_active()?;
        self.check_conflict()?;
        self.lock_despite_conflict(keys, options, mode).await
    }

    /// Like [`Self::lock`], but an earlier write conflict is reported only once the keys are locked.
    pub(super) async fn lock_despite_conflict(
        &mut self,
        mut keys: Vec<Bytes>,
        options: LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        self.check_active()?;
        self.held.make_room(self.spill.as_ref())?;
        // Nobody else knows of these.
        keys.retain(|key| !self.is_own(key));
        keys.sort_unstable();
        keys.dedup();
        self.check_held(&keys)?;
        let is_plain = mode == Mode::Exclusive
            && options.wait != LockWait::SkipLocked
            && !(options.return_values || options.only_if_exists);
        if let [key] = &keys[..]
            && is_plain
            && self.is_pessimistic()
            && self.lock_directly(key).is_some()
        {
            return self.check_conflict().map(|()| Locked::default());
        }
        self.request_locks(keys, options, mode).await
    }

    /// Boxed, so that the crates that lock keys do not each compile the requests and their retries.
    fn request_locks(
        &mut self,
        keys: Vec<Bytes>,
        options: LockOptions,
        mode: Mode,
    ) -> BoxFuture<'_, Result<Locked, TxnError>> {
        on_heap(move || async move {
            let is_conditional = options.only_if_exists && self.is_pessimistic();
            let locked = match is_conditional && keys.iter().any(|key| branch::table_of(key).is_some()) {
                true => on_heap(|| self.lock_existing_in_branch(keys, options, mode)).await,
                false => self.lock_sorted(keys, options, mode).await,
            };
            // The transaction may have seen that the key is missing. Then the error is that it has lost the range.
            if matches!(&locked, Err(TxnError::KeyExists { key }) if self.ranges.has_claim_on(key.as_bytes()))
            {
                on_heap(|| self.confirm_ranges_now()).await?;
            }
            locked
        })
    }

    /// A store would leave out the keys that only the base of a branch table has. So all keys are locked if there are
    /// such, and the exclusive locks of those that do not exist are released.
    async fn lock_existing_in_branch(
        &mut self,
        keys: Vec<Bytes>,
        mut options: LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        options.only_if_exists = branch::base_values(&self.snapshot, keys.clone()).await?.is_empty();
        let fresh = keys.iter().map(|key| Key::new(&key[..])).filter(|key| !self.holds_lock(key)).collect();
        let locked = on_heap(|| self.lock_sorted(keys, options, mode)).await?;
        self.release_vacant(fresh).await;
        Ok(locked)
    }

    /// Takes an exclusive lock if a store in this process grants it at once. Otherwise the caller asks again, with all
    /// that waits and retries need.
    fn lock_directly(&mut self, key: &Bytes) -> Option<()> {
        if self.held.is_sure(key).ok()? {
            self.retained.remove(key);
            return Some(());
        }
        if !self.policy.is_fair || (self.primary.is_none() && !self.held.is_empty()) {
            return None;
        }
        let (mut context, asked) = (kvrpcpb::Context::default(), Instant::now());
        let store = self.cluster.local_leader(Shortcut::DirectLocks, &mut context, key)?;
        let lock = Lock {
            context,
            keys: vec![self.wanted(key, Mode::Exclusive).ok()?],
            primary: self.primary.as_ref().unwrap_or(key).clone(),
            is_first: self.primary.is_none(),
            start_ts: self.start_ts.into_inner(),
            for_update_ts: self.for_update_ts.into_inner(),
            min_commit_ts: self.for_update_ts.next().into_inner(),
            ttl_ms: millis(asked - self.begun + self.cluster.config.lock_ttl),
            mode: LockMode::Exclusive { weight: self.weight() },
            checks_existence: true,
            ..Lock::default()
        };
        let outcome = store.execute(Command::Lock(lock)).now_or_never()?;
        record_request(None, asked.elapsed());
        let Ok(Ok(Output::Locked(mut locked))) = outcome else { return None };
        let (mut exists, conflict_ts) =
            locked.pop().map(|locked| (locked.exists, TimeStamp::new(locked.conflict_ts)))?;
        if exists == Some(false) && branch::table_of(key).is_some() {
            let locked_at = StartTs(self.for_update_ts.max(conflict_ts));
            exists = Some(self.snapshot_at(locked_at, Isolation::ReadCommitted).try_get(key)?.is_some());
            // The caller's request finds the lock, reports the duplicate and releases it.
            if exists == Some(true) && self.is_presumed_absent(key).ok()? {
                return None;
            }
        }
        tidewater_meter::record(|usage| usage.keys_locked += 1);
        if self.primary.is_none() {
            self.take_primary(key, Held { exists, sure: true, conflict_ts });
        }
        let got = Got::Locked { key: key.clone(), exists, value: None, is_shared: false, conflict_ts };
        self.note_conflict(&got);
        self.take_in([got], &LockOptions::default(), Mode::Exclusive);
        Some(())
    }

    async fn lock_sorted(
        &mut self,
        keys: Vec<Bytes>,
        options: LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        if self.kind == TxnKind::Optimistic {
            return self.lock_at_commit(keys, &options, mode).await;
        }
        let (mut held, mut fresh) = (Vec::new(), Vec::new());
        for key in keys {
            if self.holds(&key, mode)? {
                self.retained.remove(&key);
                held.push(key);
            } else {
                fresh.push(key);
            }
        }
        let mut locked = match self.has_keys_to_shed(&options) {
            true => on_heap(|| self.lock_or_shed(fresh, &options, mode)).await?,
            false => self.lock_fresh(fresh, &options, mode).await?,
        };
        if options.return_values && !held.is_empty() {
            // No one can have changed what we hold.
            let found: BTreeMap<_, _> =
                self.snapshot_for_update().batch_get_bytes(held.clone()).await?.into_iter().collect();
            let values = held.into_iter().map(|key| (Key::new(&key[..]), found.get(&key).cloned()));
            locked.values.extend(values);
        }
        Ok(locked)
    }

    /// Locks keys as they are now, whatever was committed since the statement began.
    pub(super) async fn lock_latest(
        &mut self,
        keys: &[Key],
        options: &LockOptions,
    ) -> Result<Locked, TxnError> {
        let deadline = Instant::now() + self.lock_wait_timeout;
        loop {
            match self.lock_keys(keys.iter().cloned(), options.clone()).await {
                // Somebody committed a key after the statement began: see that, and lock again.
                Err(error) if error.remedy() == Remedy::RetryStatement && Instant::now() < deadline => {
                    self.refresh_for_update_ts().await?;
                }
                result => return result,
            }
        }
    }

    /// Takes the shared locks that an optimistic transaction has deferred to its commit.
    pub(super) async fn lock_deferred(&mut self) -> Result<(), TxnError> {
        let mut deferred = self.shared.take_deferred();
        while let Some(batch) = deferred.next_keys(self.batch_keys())? {
            let mut keys = Vec::new();
            for key in batch {
                if self.buffer.lookup(&key)?.is_none() && self.held.get(&key)?.is_none() {
                    keys.push(key);
                }
            }
            self.lock_deferred_keys(keys).await?;
        }
        Ok(())
    }

    async fn lock_deferred_keys(&mut self, keys: Vec<Bytes>) -> Result<(), TxnError> {
        if keys.is_empty() {
            return Ok(());
        }
        let checked = std::mem::take(&mut self.held);
        self.for_update_ts = self.start_ts.0;
        let mut result = self.lock_fresh(keys, &LockOptions::default(), Mode::Shared).await;
        // An optimistic prewrite cannot take over the exclusive locks of a store that has no shared ones. It checks
        // and locks those keys itself.
        let exclusive = std::mem::replace(&mut self.held, checked);
        (self.primary, self.heart_beat) = (None, None);
        rollback_all(&self.cluster, self.start_ts, self.for_update_ts, exclusive.cursor()).await?;
        exclusive.in_memory().iter().for_each(|(key, held)| self.held.insert(key.clone(), *held));
        if let Err(TxnError::WriteConflict { reason, .. }) = &mut result {
            *reason = ConflictReason::Optimistic;
        }
        result.map(drop)
    }

    /// Fails if a key is locked over a commit that the current statement does not see.
    pub(crate) fn check_conflict(&self) -> Result<(), TxnError> {
        match &self.conflict {
            Some((commit_ts, key)) if *commit_ts > self.for_update_ts => Err(TxnError::WriteConflict {
                key: Key::new(&key[..]),
                start: self.start_ts,
                conflict_start: StartTs::default(),
                conflict_commit: CommitTs(*commit_ts),
                reason: ConflictReason::PessimisticRetry,
            }),
            _ => Ok(()),
        }
    }

    /// How many keys are locked exclusively.
    pub fn locks_held(&self) -> usize {
        self.held.len() - self.held.unsure().len()
    }

    fn check_held(&mut self, keys: &[Bytes]) -> Result<(), TxnError> {
        for key in keys {
            let Some(Held { exists: Some(exists), sure: true, .. }) = self.held.get(key)? else {
                continue;
            };
            if self.is_presumed_absent(key)? {
                if exists {
                    return Err(TxnError::KeyExists { key: Key::new(&key[..]) });
                }
                self.presumption_checked(key);
            }
        }
        Ok(())
    }

    fn is_presumed_absent(&self, key: &[u8]) -> Result<bool, TxnError> {
        let is_presumed = |write: &Write| write.presumption == Presumption::NotExists;
        match self.buffer.has_spilled() {
            true => Ok(self.buffer.lookup(key)?.as_ref().is_some_and(is_presumed)),
            false => Ok(self.buffer.get(key).is_some_and(is_presumed)),
        }
    }

    /// A spilled write keeps its presumption, which saves a copy of its value. The lock records that it is true.
    fn presumption_checked(&mut self, key: &[u8]) {
        if !self.buffer.has_spilled() {
            self.buffer.presumption_checked(key);
        }
    }

    async fn lock_at_commit(
        &mut self,
        keys: Vec<Bytes>,
        options: &LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        let mut locked = Locked::default();
        if options.return_values {
            let found: BTreeMap<_, _> =
                self.snapshot.batch_get_bytes(keys.clone()).await?.into_iter().collect();
            locked.values = keys.iter().map(|key| (Key::new(&key[..]), found.get(key).cloned())).collect();
        }
        match mode {
            Mode::Shared => self.shared.defer(keys, self.spill.as_ref())?,
            Mode::Exclusive => self.held.add(keys, self.spill.as_ref())?,
        }
        Ok(locked)
    }

    pub(super) async fn lock_fresh(
        &mut self,
        keys: Vec<Bytes>,
        options: &LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        if keys.is_empty() {
            return Ok(Locked::default());
        }
        let is_first = self.primary.is_none();
        if is_first && !self.held.is_empty() {
            // Left over from a call that was given up half-way: these locks name a primary that is none.
            let keys = self.held.in_memory().keys().cloned().collect();
            on_heap(|| self.unlock(keys, Mode::Exclusive)).await;
        }
        let wanted = keys.iter().map(|key| self.wanted(key, mode)).collect::<Result<Vec<_>, _>>()?;
        let weight = self.weight();
        let lock_mode = match mode {
            Mode::Shared => {
                self.shared.make_room(self.spill.as_ref())?;
                self.shared.request(&self.cluster, self.start_ts, self.begun, &keys);
                LockMode::Shared { weight }
            }
            Mode::Exclusive if self.policy.is_fair => LockMode::Exclusive { weight },
            Mode::Exclusive => LockMode::Plain,
        };
        // Noted before they are sent for: whoever drops this future half-way still gives them back.
        keys.iter().for_each(|key| self.held.insert(key.clone(), Held::default()));
        let called = Instant::now();
        let wait = self.patience(options.wait);
        let request = Request {
            cluster: self.cluster.clone(),
            start: self.start_ts,
            for_update_ts: self.for_update_ts,
            primary: self.primary.clone(),
            begun: self.begun,
            deadline: wait.map(|wait| called + wait),
            called,
            options: options.clone(),
            mode: lock_mode,
            waits: self.attempt.waits.clone(),
        };
        let keeps = options.wait != LockWait::SkipLocked || keys.len() >= SKIPPING_KEYS_KEPT_MIN;
        let error = match self.lock_all(request, wanted).await {
            Ok(got) => {
                let locked = self.take_in(got, options, mode);
                // After a conflict it is the newest value too, which the statement's next attempt needs.
                if let ([key], Some(Some(value))) = (&keys[..], locked.values.values().next()) {
                    self.held.keep_value(key, value);
                }
                match self.check_conflict() {
                    Err(error) if !keeps => error,
                    checked => return checked.map(|()| locked),
                }
            }
            Err(error) => error,
        };
        if is_first {
            self.primary = None;
            self.heart_beat = None;
        }
        on_heap(|| self.unlock(keys, mode)).await;
        Err(error)
    }

    /// Locks one batch after the other until a key is ours, which is the primary. The rest is locked concurrently,
    /// unless the request is fair and may wait: two statements could then deadlock on the same range.
    fn lock_all(
        &mut self,
        mut request: Request,
        wanted: Vec<KeyToLock>,
    ) -> BoxFuture<'_, Result<Vec<Got>, TxnError>> {
        on_heap(move || async move {
            let mut backoff = self.cluster.backoff(self.cluster.config.patience.lock);
            // The next is the last.
            let mut rest = self.cluster.batches(wanted, &mut backoff).await?;
            rest.reverse();
            let mut got = Vec::new();
            let in_order = request.mode != LockMode::Plain && request.deadline.is_some();
            while (request.primary.is_none() || in_order || rest.len() == 1)
                && let Some(batch) = rest.pop()
            {
                let (batch, later) =
                    if request.primary.is_none() { request.cut_first(batch) } else { (batch, None) };
                rest.extend(later);
                match request.lock_batch(batch, &mut backoff).await? {
                    Done::Answer(found) => {
                        found.iter().for_each(|got| self.note_conflict(got));
                        if request.primary.is_none()
                            && let Some(Got::Locked { key, exists, conflict_ts, .. }) =
                                found.iter().find(|got| got.locked(&request.options).is_some())
                        {
                            request.primary = Some(key.clone());
                            self.take_primary(
                                key,
                                Held { exists: *exists, sure: true, conflict_ts: *conflict_ts },
                            );
                        }
                        if let LockMode::Exclusive { weight } = &mut request.mode {
                            *weight += found.len() as u64;
                        }
                        got.extend(found);
                    }
                    Done::Again(items) => {
                        let batches = self.cluster.batches(items.to_vec(), &mut backoff).await?;
                        rest.extend(batches.into_iter().rev());
                    }
                }
            }
            if !rest.is_empty() {
                let work = |batch, patience| request.lock(batch, patience);
                let others = on_heap(|| self.cluster.for_each_batch(rest, &mut backoff, work)).await?;
                others.iter().flatten().for_each(|got| self.note_conflict(got));
                got.extend(others.into_iter().flatten());
            }
            Ok(got)
        })
    }

    /// The work that a rollback would discard.
    pub(super) fn weight(&self) -> u64 {
        (self.held.len()
            + self.ranges.covered_keys
            + self.buffer.len()
            + usize::from(!self.shared.is_empty() || !self.ranges.is_empty())) as u64
    }

    pub(crate) fn lock_counts(&self) -> (usize, bool) {
        (self.held.len() + self.ranges.covered_keys + self.shared.len(), !self.ranges.is_empty())
    }

    /// How long a lock is waited for, if at all.
    pub(super) fn patience(&self, wait: LockWait) -> Option<Duration> {
        match wait {
            LockWait::Default => Some(self.lock_wait_timeout),
            // MySQL's longest `innodb_lock_wait_timeout`. A much later deadline would overflow.
            LockWait::For(wait) => Some(wait.min(Duration::from_secs(1 << 30))),
            LockWait::NoWait | LockWait::SkipLocked => None,
        }
    }

    fn note_conflict(&mut self, got: &Got) {
        if let Got::Locked { key, conflict_ts, .. } = got
            && *conflict_ts > self.conflict.as_ref().map_or(TimeStamp::ZERO, |(newest, _)| *newest)
        {
            self.conflict = Some((*conflict_ts, key.clone()));
        }
    }

    /// Should the call that has locked it be given up half-way, the transaction has its primary all the same.
    fn take_primary(&mut self, primary: &Bytes, held: Held) {
        self.held.insert(primary.clone(), held);
        self.primary = Some(primary.clone());
        self.heart_beat =
            Some(HeartBeat::start(self.cluster.clone(), self.start_ts, primary.clone(), self.begun));
    }

    fn wanted(&self, key: &Bytes, mode: Mode) -> Result<KeyToLock, TxnError> {
        let must_not_exist = mode == Mode::Exclusive && self.is_presumed_absent(key)?;
        Ok(KeyToLock { key: key.clone(), must_not_exist })
    }

    fn take_in(&mut self, got: impl IntoIterator<Item = Got>, options: &LockOptions, mode: Mode) -> Locked {
        let mut locked = Locked::default();
        for got in got {
            let (key, shared_ts) = match got {
                Got::Locked { key, exists, value, is_shared, conflict_ts } => {
                    if mode == Mode::Exclusive && exists != Some(true) {
                        self.presumption_checked(&key);
                    }
                    if options.return_values {
                        locked.values.insert(Key::new(&key[..]), value);
                    }
                    let is_locked = !options.leaves_out(exists);
                    if is_locked && !is_shared {
                        self.held.insert(key.clone(), Held { exists, sure: true, conflict_ts });
                        if !conflict_ts.is_zero() && self.retained.len() < RETAINED_KEYS_MAX {
                            self.retained.insert(key.clone());
                        }
                    } else {
                        self.held.remove(&key);
                    }
                    (key, (is_locked && is_shared).then_some(conflict_ts.max(self.for_update_ts)))
                }
                Got::Skipped(key) => {
                    locked.skipped.push(Key::new(&key[..]));
                    self.held.remove(&key);
                    (key, None)
                }
            };
            if mode == Mode::Shared {
                self.shared.settle(key, shared_ts);
            }
        }
        locked
    }

    /// Gives back keys that were asked for in vain, and have not spilled. A failed upgrade keeps its shared lock.
    async fn unlock(&mut self, keys: Vec<Bytes>, mode: Mode) {
        // Marked first, because this future may be dropped after the store has released the keys.
        for key in &keys {
            self.held.insert(key.clone(), Held::default());
            self.retained.remove(key);
        }
        let up_to = match mode {
            Mode::Shared => {
                self.shared.request(&self.cluster, self.start_ts, self.begun, &keys);
                TimeStamp::MAX
            }
            Mode::Exclusive => self.for_update_ts,
        };
        let rolled_back = rollback_locks(&self.cluster, self.start_ts, up_to, keys.clone()).await;
        if let Err(error) = rolled_back {
            // They lapse at the latest.
            tracing::warn!(start = %self.start_ts, %error, "failed to release locks");
            return;
        }
        for key in keys {
            self.held.remove(&key);
            if mode == Mode::Shared {
                self.shared.settle(key, None);
            }
        }
    }

    /// Gives all locks back.
    pub(super) async fn release_locks(&mut self) -> Result<(), TxnError> {
        self.shared.release().await;
        self.ranges.release().await;
        let held = std::mem::take(&mut self.held);
        if held.is_empty() || self.kind == TxnKind::Optimistic {
            return Ok(());
        }
        on_heap(|| rollback_all(&self.cluster, self.start_ts, self.for_update_ts, held.into_cursor())).await
    }
}

/// [`rollback_locks`] for any number of locks.
pub(super) async fn rollback_all(
    cluster: &Arc<Cluster>,
    start: StartTs,
    for_update_ts: TimeStamp,
    mut locks: HeldCursor,
) -> Result<(), TxnError> {
    while let Some(keys) = locks.next_keys(ROUND_KEYS_MAX)? {
        rollback_locks(cluster, start, for_update_ts, keys).await?;
    }
    Ok(())
}

/// Removes pessimistic locks of a transaction. The maximum `for_update_ts` includes its shared locks.
pub(super) async fn rollback_locks(
    cluster: &Arc<Cluster>,
    start: StartTs,
    for_update_ts: TimeStamp,
    mut keys: Vec<Bytes>,
) -> Result<(), TxnError> {
    keys.sort_unstable();
    let mut backoff = cluster.backoff(cluster.config.patience.commit);
    let batches = cluster.batches(keys, &mut backoff).await?;
    let roll_back = |batch: Batch<Bytes>, mut backoff: Backoff| async move {
        let make = || kvrpcpb::PessimisticRollbackRequest {
            start_version: start.into_inner(),
            for_update_ts: for_update_ts.into_inner(),
            keys: batch.items.to_vec(),
            ..Default::default()
        };
        let result = match cluster.send(&batch.region, &mut backoff, make).await {
            Ok(Sent::RegionChanged) => Ok(Done::Again(batch.items)),
            Ok(Sent::Answer(response)) => match response.errors.into_iter().next() {
                None => Ok(Done::Answer(())),
                Some(error) => Err(KeyFailure::new(error, start).into_error(start)),
            },
            Err(error) => Err(error),
        };
        (result, backoff)
    };
    cluster.for_each_batch(batches, &mut backoff, roll_back).await.map(drop)
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
