//! Applies one batch in one transaction.
//!
//! A worker prepares its transaction while earlier batches are still uncommitted, and commits after them. If they wrote
//! the same rows, that attempt fails and is repeated on a new snapshot. Such failures make the following batches wait
//! before they read, so that a workload with hot rows only decodes in parallel.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_rows::OnMismatch;
use tidewater_session::RowApplier;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::decode::Changes;
use crate::failure::{Failure, fatal, is_conflict};
use crate::progress::{Progress, Unit};
use crate::run::{Context, setting};
use crate::store;

/// A prepared batch holds table locks, which an earlier batch may indirectly be waiting for.
const TURN_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(50);
const SERIAL_BATCHES_MAX: u32 = 256;

/// What the workers of a run share.
pub(crate) struct CommitOrder {
    /// The committed [`Progress::sequence`].
    committed: watch::Sender<u64>,
    backoff: Mutex<Backoff>,
}

/// The number of batches that wait for their turn after a failed early attempt.
#[derive(Default)]
struct Backoff {
    remaining: u32,
    length: u32,
}

pub(crate) struct Worker {
    cx: Arc<Context>,
    order: Arc<CommitOrder>,
    number: u8,
    applier: RowApplier,
}

impl Worker {
    pub(crate) fn new(cx: &Arc<Context>, order: &Arc<CommitOrder>, number: u8) -> Result<Self, Failure> {
        Ok(Self { cx: Arc::clone(cx), order: Arc::clone(order), number, applier: RowApplier::new(&cx.db)? })
    }

    /// Applies the units that follow `before`. After an error, those before the failing one have committed.
    pub(crate) async fn apply(&mut self, mut before: Progress, units: &[Unit]) -> Result<(), Failure> {
        let mut after = before.clone();
        units.iter().for_each(|unit| after.advance(unit));
        let mut decoded = Changes::decode(&self.cx, units).ok();
        let is_early =
            *self.order.committed.borrow() != before.sequence && self.on_mismatch() == OnMismatch::Fail;
        // What foreign keys read is not protected by write conflicts.
        if let Some(changes) =
            decoded.take_if(|changes| is_early && !changes.uses_foreign_keys && self.order.may_overlap())
        {
            let result = self.attempt(changes, units, before.sequence, &after).await;
            self.order.note_overlap(&result);
            if !matches!(result, Err(Failure::Apply(_))) {
                return result;
            }
        }
        self.order.turn(before.sequence).await;
        match (self.commit(decoded, units, &after).await, units) {
            (Err(failure), [unit]) => Err(failure.at(&unit.origin)),
            (Err(Failure::Apply(_)), _) => {
                for unit in units {
                    before.advance(unit);
                    let result = self.commit(None, std::slice::from_ref(unit), &before).await;
                    result.map_err(|failure| failure.at(&unit.origin))?;
                }
                Ok(())
            }
            (result, _) => result,
        }
    }

    /// Commits the rows of `units` with `after`, when no earlier batch is outstanding.
    pub(crate) async fn commit(
        &mut self,
        mut decoded: Option<Changes>,
        units: &[Unit],
        after: &Progress,
    ) -> Result<(), Failure> {
        let (turn, mut retries) = (*self.order.committed.borrow(), 0u32);
        loop {
            let changes = decoded.take().map_or_else(|| Changes::decode(&self.cx, units), Ok)?;
            match self.attempt(changes, units, turn, after).await {
                Err(Failure::Apply(error))
                    if is_conflict(&error)
                        && u64::from(retries)
                            < setting(self.cx.db.services(), "replica_transaction_retries") =>
                {
                    sleep(RETRY_DELAY * retries.min(100)).await;
                    retries = retries.saturating_add(1);
                }
                result => return result,
            }
        }
    }

    async fn attempt(
        &mut self,
        changes: Changes,
        units: &[Unit],
        turn: u64,
        after: &Progress,
    ) -> Result<(), Failure> {
        if let Err(failure) = Box::pin(self.write(changes, units, turn, after)).await {
            self.applier.rollback().await;
            return Err(failure);
        }
        self.cx.control.activity.lock().note_committed(units.len());
        self.order.committed.send_replace(after.sequence);
        Ok(())
    }

    async fn write(
        &mut self,
        changes: Changes,
        units: &[Unit],
        turn: u64,
        after: &Progress,
    ) -> Result<(), Failure> {
        let (key, on_mismatch) = (self.progress_key(), self.on_mismatch());
        let txn = self.applier.transaction().await?;
        // A higher sequence would mean that an attempt committed although it reported an error.
        let stored: Option<Progress> = store::get(txn, &key).await?;
        if stored.is_none_or(|stored| stored.epoch != after.epoch || stored.sequence > turn) {
            return Err(Failure::Superseded);
        }
        store::put(txn, key, after)?;
        units.iter().flat_map(|unit| &unit.xa).try_for_each(|step| step.write(txn, &self.cx.channel.name))?;
        self.applier.apply(&changes.tables, changes.rows, on_mismatch).await?;
        for spool in units.iter().filter_map(|unit| unit.spool.as_ref()) {
            assert_eq!(units.len(), 1, "a spooled transaction is not batched");
            for segment in 0..spool.segment_count() {
                let changes =
                    Changes::of_events(&self.cx, &mut spool.read(segment)?.iter().map(|step| &step.rows))?;
                self.applier.apply(&changes.tables, changes.rows, on_mismatch).await?;
                // A stop must take effect even if nothing here has to wait.
                tokio::task::yield_now().await;
            }
        }
        timeout(TURN_TIMEOUT, self.order.turn(turn)).await.map_err(fatal)?;
        Ok(self.applier.commit().await?)
    }

    pub(crate) fn progress_key(&self) -> tidewater_codec::Key {
        store::progress_key(&self.cx.channel.name, self.number)
    }

    fn on_mismatch(&self) -> OnMismatch {
        match self.cx.db.global_variable("replica_exec_mode").as_deref() {
            Some("IDEMPOTENT") => OnMismatch::Overwrite,
            _ => OnMismatch::Fail,
        }
    }
}

impl CommitOrder {
    pub(crate) fn new(sequence: u64) -> Self {
        Self { committed: watch::Sender::new(sequence), backoff: Mutex::default() }
    }

    /// Never returns if an earlier batch fails. The pipeline then drops the later ones.
    async fn turn(&self, sequence: u64) {
        if *self.committed.borrow() != sequence {
            let mut committed = self.committed.subscribe();
            _ = committed.wait_for(|committed| *committed == sequence).await;
        }
    }

    fn may_overlap(&self) -> bool {
        let mut backoff = self.backoff.lock();
        backoff.remaining = backoff.remaining.saturating_sub(1);
        backoff.remaining == 0
    }

    fn note_overlap(&self, result: &Result<(), Failure>) {
        let mut backoff = self.backoff.lock();
        if result.is_ok() {
            backoff.length /= 2;
        } else {
            backoff.length = (backoff.length * 4).clamp(4, SERIAL_BATCHES_MAX);
            backoff.remaining = backoff.length;
        }
    }
}
