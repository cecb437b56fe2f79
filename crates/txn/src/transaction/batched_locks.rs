//! The locks of a large statement, taken in batches so that their number does not affect memory.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use tidewater_codec::Key;

use super::Transaction;
use super::held::HeldLocks;
use super::lock::{LockOptions, LockWait, Locked, Mode};
use super::statement_locks::Need;
use crate::buffer::{Presumption, Stage, WriteKind, Writes};
use crate::{Remedy, TxnError, branch};

const BATCH_KEYS_MAX: usize = 1024;
/// A pass over writes that sends nothing lets other tasks run after this many.
const WRITES_BEFORE_YIELD: usize = 4096;

/// What one call has locked so far.
#[derive(Default)]
struct Progress {
    options: LockOptions,
    locked: Locked,
    /// The key locks that the transaction did not have before.
    taken: HeldLocks,
    /// The number of the call's reservations, from the first attempt on.
    reservation: Option<u64>,
}

/// The passes over the writes, in their order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    FirstLocks,
    OtherLocks,
    Intentions,
}

impl Transaction {
    /// The number of keys that are locked at a time. A statement with more is large.
    pub(super) fn batch_keys(&self) -> usize {
        self.spill().map_or(usize::MAX, |spill| spill.batch_keys(BATCH_KEYS_MAX))
    }

    /// Locks existing keys, except those that a range of a large transaction covers. If they have changed, they are
    /// locked all the same, and [`Self::check_conflict`] reports it.
    pub(crate) async fn lock_found(
        &mut self,
        mut keys: Vec<Key>,
        is_shared: bool,
        wait: LockWait,
    ) -> Result<(), TxnError> {
        let mode = if is_shared && !self.policy.avoids_shared { Mode::Shared } else { Mode::Exclusive };
        if keys.len() + self.held.len() + self.shared.len() >= self.batch_keys() {
            self.start_covering();
        }
        if self.ranges.is_covering() {
            self.check_active()?;
            let count = keys.len();
            keys.retain(|key| !self.is_covered(key.as_bytes(), mode));
            if mode == Mode::Exclusive {
                self.ranges.covered_keys += count - keys.len();
            }
        }
        let keys = keys.into_iter().map(|key| key.into_bytes().into()).collect();
        self.lock_batch(keys, LockOptions { wait, ..LockOptions::default() }, mode).await.map(drop)
    }

    /// [`Self::lock_written_in_order`] for any number of writes.
    pub(super) async fn lock_in_batches(
        &mut self,
        writes: Writes,
        options: LockOptions,
        goes_first: fn(&[u8]) -> bool,
    ) -> Result<Locked, TxnError> {
        self.check_active()?;
        self.check_conflict()?;
        self.start_covering();
        let mut progress = Progress { options, ..Progress::default() };
        let result = self.run_passes(&writes, goes_first, &mut progress).await;
        // As in a single request, a write conflict keeps the locks and any other failure of a key lock does not.
        if let Err((pass, error)) = &result
            && *pass != Pass::Intentions
            && error.remedy() != Remedy::RetryStatement
            && let Err(error) = self.give_back(writes, &mut progress).await
        {
            tracing::warn!(start = %self.start_ts, %error, "failed to release the locks of a failed statement");
        }
        result.map(|()| progress.locked).map_err(|(_, error)| error)
    }

    /// Stops deferring intentions, and announces those of the writes since a stage was opened.
    pub(crate) async fn intend_deferred(&mut self, stage: Stage) -> Result<(), TxnError> {
        if !(std::mem::take(&mut self.ranges.defers_intentions)
            && self.ranges.is_enabled
            && self.is_pessimistic())
        {
            return Ok(());
        }
        self.check_active()?;
        let (writes, mut progress) = (self.buffer.writes_since(stage), Progress::default());
        let Some(extent) = writes.extents().of(&[WriteKind::Unlocked]) else { return Ok(()) };
        self.run_pass(Pass::Intentions, writes.within(&extent), |_| true, &mut progress).await.map(drop)
    }

    async fn run_passes(
        &mut self,
        writes: &Writes,
        goes_first: fn(&[u8]) -> bool,
        progress: &mut Progress,
    ) -> Result<(), (Pass, TxnError)> {
        let extents = writes.extents();
        let is_held = |keys: Range<Key>| !progress.options.return_values && self.are_covered(&keys);
        let mut next = match extents.of(&[WriteKind::Existing]).is_some_and(is_held) {
            true => extents.of(&[WriteKind::New]),
            false => extents.of(&[WriteKind::Existing, WriteKind::New]),
        };
        for pass in [Pass::FirstLocks, Pass::OtherLocks, Pass::Intentions] {
            if let Some(extent) = next.take() {
                let run = self.run_pass(pass, writes.within(&extent), goes_first, progress);
                next = run.await.map_err(|error| (pass, error))?;
            }
            if pass == Pass::OtherLocks {
                self.check_conflict().map_err(|error| (pass, error))?;
                next = extents.of(&[WriteKind::Unlocked]).filter(|_| self.announces_writes());
            }
        }
        Ok(())
    }

    /// Returns the extent of the keys that it has left for [`Pass::OtherLocks`].
    async fn run_pass(
        &mut self,
        pass: Pass,
        mut writes: Writes,
        goes_first: fn(&[u8]) -> bool,
        progress: &mut Progress,
    ) -> Result<Option<Range<Key>>, TxnError> {
        let (batch_keys, skips_held) = (self.batch_keys(), !progress.options.return_values);
        let (mut seen, mut is_done) = (0_usize, false);
        let mut others = None::<(Bytes, Bytes)>;
        while !is_done {
            // Each key with whether it is deleted, or whether it is new if it needs a lock.
            let mut batch = Vec::new();
            while batch.len() < batch_keys {
                let Some((key, write)) = writes.next().transpose()? else {
                    is_done = true;
                    break;
                };
                seen += 1;
                if seen.is_multiple_of(WRITES_BEFORE_YIELD) {
                    tokio::task::yield_now().await;
                }
                let is_new = write.presumption == Presumption::NotExists && write.value.is_some();
                let (wanted, mark) = match self.need(&key, &write, skips_held)? {
                    Need::Nothing => continue,
                    Need::Lock if goes_first(&key) => (Pass::FirstLocks, is_new),
                    Need::Lock => (Pass::OtherLocks, is_new),
                    Need::Intention => (Pass::Intentions, write.value.is_none()),
                };
                if wanted == pass {
                    // The key may share its memory with the values around it.
                    batch.push((Bytes::copy_from_slice(&key), mark));
                } else if wanted == Pass::OtherLocks {
                    others = Some((others.take().map_or_else(|| key.clone(), |(first, _)| first), key));
                }
            }
            match pass {
                _ if batch.is_empty() => {}
                Pass::Intentions => self.intend(batch, progress.options.wait).await?,
                Pass::FirstLocks | Pass::OtherLocks => self.lock_written(batch, progress).await?,
            }
        }
        Ok(others.map(|(first, last)| Key::new(&first[..])..Key::new(&last[..]).next()))
    }

    /// Reserves a full batch of new keys if nothing is in the way. Otherwise it locks each key.
    async fn lock_written(
        &mut self,
        batch: Vec<(Bytes, bool)>,
        progress: &mut Progress,
    ) -> Result<(), TxnError> {
        let are_new = batch.len() == self.batch_keys() && batch.iter().all(|(_, is_new)| *is_new);
        let keys: Vec<Bytes> = batch.into_iter().map(|(key, _)| key).collect();
        let mut fresh = Vec::with_capacity(keys.len());
        for key in &keys {
            if !self.is_own(key) && !self.held.is_sure(key)? {
                fresh.push(key.clone());
            }
        }
        let LockOptions { wait, return_values, only_if_exists } = progress.options;
        let is_plain = wait != LockWait::SkipLocked && !return_values && !only_if_exists;
        // A store reserves a key that it does not have, but the base of a branch table may have it.
        let has_no_base = || keys.iter().all(|key| branch::table_of(key).is_none());
        if are_new && is_plain && fresh.len() == keys.len() && self.may_reserve() && has_no_base() {
            let number = *progress.reservation.get_or_insert_with(|| self.ranges.next_reservation());
            if self.reserve(&keys, number).await? {
                return Ok(());
            }
        }
        progress.taken.add(fresh, self.spill())?;
        let mut locked = self.lock_batch(keys, progress.options.clone(), Mode::Exclusive).await?;
        progress.locked.values.append(&mut locked.values);
        progress.locked.skipped.append(&mut locked.skipped);
        Ok(())
    }

    /// Goes on after a write conflict, so that the statement's next attempt finds all its keys locked.
    async fn lock_batch(
        &mut self,
        keys: Vec<Bytes>,
        options: LockOptions,
        mode: Mode,
    ) -> Result<Locked, TxnError> {
        if keys.is_empty() {
            return Ok(Locked::default());
        }
        match self.lock_despite_conflict(keys, options, mode).await {
            Err(TxnError::WriteConflict { .. }) if self.check_conflict().is_err() => Ok(Locked::default()),
            result => result,
        }
    }

    async fn give_back(&mut self, writes: Writes, progress: &mut Progress) -> Result<(), TxnError> {
        let (mut taken, mut primary) = (std::mem::take(&mut progress.taken).into_cursor(), None);
        while let Some(keys) = taken.next_keys(self.batch_keys())? {
            self.release_batch(keys, &mut primary, |_| true).await?;
        }
        self.release_keys(primary.into_iter().collect()).await;
        let Some(number) = progress.reservation else { return Ok(()) };
        let mut writes = writes.within(&(Key::default()..Key::default()));
        while let Some(keys) = next_keys(&mut writes, self.batch_keys())? {
            self.ranges.withdraw(&keys, number).await;
        }
        Ok(())
    }

    /// Releases the chosen locks among the keys. The primary has to go last, so it is left in `primary`.
    pub(super) async fn release_batch(
        &mut self,
        keys: Vec<Bytes>,
        primary: &mut Option<Bytes>,
        is_chosen: fn(Option<bool>) -> bool,
    ) -> Result<(), TxnError> {
        let mut chosen = BTreeSet::new();
        for key in keys {
            if self.held.get(&key)?.is_some_and(|held| is_chosen(held.exists)) {
                chosen.insert(key);
            }
        }
        if let Some(key) = self.primary.as_ref().filter(|_| chosen.len() < self.held.len()) {
            *primary = chosen.take(key).or(primary.take());
        }
        self.release_keys(chosen).await;
        Ok(())
    }
}

/// The next keys, at most `count`; `None` at the end.
pub(super) fn next_keys(writes: &mut Writes, count: usize) -> Result<Option<Vec<Bytes>>, TxnError> {
    let keys = writes.take(count).map(|write| write.map(|(key, _)| Bytes::copy_from_slice(&key)));
    Ok(Some(keys.collect::<Result<Vec<_>, _>>()?).filter(|keys| !keys.is_empty()))
}
