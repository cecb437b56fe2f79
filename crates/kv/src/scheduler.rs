//! Runs write commands: latches, snapshot, the command itself, writes, and whom to wake.

mod commit_wait;
mod ingested_runs;
mod range_requests;
mod sorted_runs;

use std::sync::Arc;

use smallvec::SmallVec;
use tidewater_codec::{StartTs, TimeStamp, mvcc::LockType};
use tidewater_meter::{Span, Timer, current_tag};
use tidewater_types::clock::WallClock;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::time::{Duration, Instant, timeout_at};

use crate::{
    Durability, Engine, EngineError, WriteBatch,
    apply::ApplyStream,
    commands::{
        CommandContext, WriteCommand,
        pessimistic_lock::{LockedValue, PessimisticLock},
    },
    concurrency::ConcurrencyManager,
    error::CommandError,
    latch::{LatchGuard, Latches},
    lock_wait::{LockWaits, Requester, Ticket, Wake},
    mvcc::{DataKey, MvccReader, MvccTxn},
    pessimistic::PessimisticLocks,
    range_locks::{Access, Prewriting},
    raw::EarliestExpiry,
    region::{Region, Written},
    replication::{LocalReplication, Outcome, Release, Waiting, WriteError, replicate},
    row_cache::RowCache,
};

use ingested_runs::IngestedRuns;
pub(crate) use range_requests::RangeRequest;
pub(crate) use sorted_runs::run_bytes;

/// Keys that a fair request locks under one set of latches. This bounds the work that is repeated after each wait.
const LOCK_STEP_KEYS: usize = 256;
/// Well below the timeout of a request. A commit that waits this long for each part adds almost nothing to the backlog.
const COMPACTION_WAIT_MAX: Duration = Duration::from_secs(5);
const COMPACTION_POLL: Duration = Duration::from_millis(50);

pub(crate) struct Scheduler {
    pub engine: Arc<dyn Engine>,
    pub replication: LocalReplication,
    pub latches: Latches,
    pub concurrency: Arc<ConcurrencyManager>,
    pub pessimistic: Arc<PessimisticLocks>,
    pub waits: Arc<LockWaits>,
    pub rows: Arc<RowCache>,
    pub stream: Arc<ApplyStream>,
    pub raw_expiry: Arc<EarliestExpiry>,
    ingested: IngestedRuns,
    write_durations: metrics::Histogram,
    shortcuts: Shortcuts,
}

tidewater_types::internal::send_and_sync!(Scheduler {
    engine,
    replication,
    latches,
    concurrency,
    pessimistic,
    waits,
    rows,
    stream,
    raw_expiry,
    ingested,
    write_durations,
    shortcuts
});

impl Scheduler {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        concurrency: Arc<ConcurrencyManager>,
        rows: Arc<RowCache>,
        stream: Arc<ApplyStream>,
        clock: Arc<dyn WallClock>,
        shortcuts: Shortcuts,
    ) -> Result<Self, EngineError> {
        let pessimistic = PessimisticLocks::open(concurrency.clone(), engine.directory(), shortcuts);
        Ok(Self {
            replication: LocalReplication::new(engine.clone())?,
            engine,
            latches: Latches::new(),
            concurrency,
            waits: Arc::new(LockWaits::new(pessimistic.clone(), clock)),
            pessimistic,
            write_durations: metrics::histogram!("tidewater_kv_write_duration_seconds"),
            rows,
            stream,
            raw_expiry: Arc::default(),
            ingested: IngestedRuns::default(),
            shortcuts,
        })
    }

    /// Delays a part of a large commit while compaction is behind, so that small commits and heartbeats do not stall.
    /// The caller holds no latch and no region.
    pub(crate) async fn yield_to_compaction(&self) {
        let deadline = Instant::now() + COMPACTION_WAIT_MAX;
        while self.engine.is_compaction_behind() && Instant::now() < deadline {
            tokio::time::sleep(COMPACTION_POLL).await;
        }
    }

    /// Runs a command to its end; its writes are visible, and as durable as the command wants, when this returns.
    pub(crate) async fn run<C: WriteCommand>(
        &self,
        region: &Arc<Region>,
        command: &C,
    ) -> Result<C::Answer, CommandError> {
        self.run_across(std::slice::from_ref(region), command, Waiting::Asleep).await
    }

    /// [`Self::run`] for a command whose keys lie in these regions, in key order. One batch of the engine is atomic, so
    /// there may be several as long as none has replicas.
    pub(crate) async fn run_across<C: WriteCommand>(
        &self,
        regions: &[Arc<Region>],
        command: &C,
        waiting: Waiting,
    ) -> Result<C::Answer, CommandError> {
        assert!(
            regions.len() == 1 || regions.iter().all(|region| region.lead.is_none()),
            "each log has its own entries"
        );
        self.replication.check_writable()?;
        let latches = self.latches.acquire(command.keys().map(DataKey::as_bytes)).await;
        let (txn, answer) = self.execute(command)?;
        self.submit(regions, txn, latches, C::DURABILITY, waiting).await?;
        Ok(answer)
    }

    /// Locks keys. A fair request that may wait takes them in order and keeps those that it has, also if it fails. Any
    /// other request takes all or none.
    pub(crate) async fn pessimistic_lock(
        &self,
        region: &Arc<Region>,
        command: &PessimisticLock<'_>,
        patience: Option<Duration>,
    ) -> Result<Vec<LockedValue>, CommandError> {
        self.replication.check_writable()?;
        let begun = Instant::now();
        let in_order = command.fair_weight.is_some() && patience.is_some();
        let step_max = if in_order { LOCK_STEP_KEYS } else { usize::MAX };
        let (mut values, mut step_len) = (Vec::new(), step_max);
        let mut ticket: Option<Ticket> = None;
        loop {
            let rest = &command.keys[values.len()..];
            let step = PessimisticLock { keys: &rest[..rest.len().min(step_len)], ..*command };
            let latches = self.latches.acquire(step.keys().map(DataKey::as_bytes)).await;
            let (key, lock, patience) = match (self.lock_latched(region, &step), patience) {
                (Ok(found), _) => {
                    drop(latches);
                    if found.len() == command.keys.len() {
                        return Ok(found);
                    }
                    values.extend(found);
                    if values.len() == command.keys.len() {
                        return Ok(values);
                    }
                    (ticket, step_len) = (None, step_max);
                    continue;
                }
                (Err(CommandError::Locked { key, lock }), Some(patience)) => (key, lock, patience),
                (Err(error), _) => return Err(error),
            };
            let blocked = DataKey::from_raw(key.as_bytes());
            if in_order && let Some(free @ 1..) = step.keys.iter().position(|wanted| wanted.key == blocked) {
                step_len = free;
                continue;
            }
            // Still under the latches, so that the holder cannot leave unnoticed.
            let exclusive = (lock.lock_type != LockType::Shared).then_some(lock.start_ts);
            let entered = self.enqueue(command, values.len(), blocked, exclusive, ticket.take())?;
            drop(latches);
            let _waiting = (Span::start("store.lock_wait"), Timer::start(|usage| &mut usage.lock_wait_ns));
            match timeout_at(begun + patience, entered.wait()).await {
                Ok(Wake::TryAgain) => ticket = Some(entered),
                Ok(Wake::Deadlock(error)) => return Err(*error),
                Ok(Wake::Cancelled) => return Err(CommandError::Locked { key, lock }),
                Err(_) => {
                    // A fair client either repeats the request or rolls the key back, which frees the place.
                    if command.fair_weight.is_some() {
                        entered.park();
                    }
                    return Err(CommandError::Locked { key, lock });
                }
            }
            region.check_service().map_err(CommandError::Region)?;
        }
    }

    /// Queues a request for a key whose latch the caller holds. `locked` counts the keys that it has so far.
    fn enqueue(
        &self,
        command: &PessimisticLock<'_>,
        locked: usize,
        key: DataKey,
        exclusive: Option<StartTs>,
        previous: Option<Ticket>,
    ) -> Result<Ticket, CommandError> {
        let (ranges, mut requester) = (&self.pessimistic.ranges, command.requester(locked));
        let mut access = command.access_to_existing();
        if ranges.has_ranges() {
            access =
                command.access(&mut MvccReader::new(&*self.engine, &self.pessimistic, &self.rows), &key)?;
            let goes_first = ranges.hold_on(&key, command.start_ts).is_some();
            requester = Requester { is_insert: access == Access::Insert, goes_first, ..requester };
        }
        let range_holders = || ranges.blockers(&key, command.start_ts, access);
        Ok(self.waits.enter(key.clone(), requester, exclusive, previous, &range_holders))
    }

    /// Whether a snapshot that was taken before this call is known to have no commit or rollback in the region at or
    /// after `ts`.
    fn is_unchanged_since(&self, region: &Region, ts: TimeStamp) -> bool {
        self.shortcuts.has(Shortcut::UnchangedRegions)
            && region.version.newest_record().is_some_and(|newest| newest < ts)
            && region.is_current()
    }

    fn execute<C: WriteCommand>(&self, command: &C) -> Result<(MvccTxn, C::Answer), CommandError> {
        let mut context =
            CommandContext::new(&*self.engine, &self.pessimistic, &self.rows, &self.concurrency, &self.waits);
        context.reader.survey(command.keys())?;
        let (txn, answer) = command.execute(&mut context)?;
        if cfg!(debug_assertions) {
            let latched: std::collections::BTreeSet<_> = command.keys().collect();
            let mut changed = txn.acquired.iter().map(|(key, _)| key).chain(&txn.released);
            assert!(
                changed.all(|key| latched.contains(key)),
                "a command locks and unlocks only its latched keys"
            );
        }
        Ok((txn, answer))
    }

    /// Runs a lock command under its latches. It changes nothing that readers see, so the caches stay valid.
    fn lock_latched(
        &self,
        region: &Region,
        command: &PessimisticLock<'_>,
    ) -> Result<Vec<LockedValue>, CommandError> {
        let (locks, tag) = (&self.pessimistic, current_tag().unwrap_or_default());
        loop {
            let generation = locks.ranges.generation();
            let (txn, found) = self.execute(command)?;
            assert!(
                txn.batch.is_empty() && txn.released.is_empty(),
                "a lock command only adds locks in memory"
            );
            if region.lead.is_some() || txn.is_empty() {
                region.check_service().map_err(CommandError::Region)?;
            }
            let (access, publish) =
                (command.access_to_existing(), || locks.apply(txn.pessimistic, tag, || region.may_lock()));
            if locks.ranges.admit_locks(generation, command.start_ts, access, command.keys(), publish) {
                self.waits.acquired(&txn.acquired);
                self.waits.reshared(&txn.reshared);
                return Ok(found);
            }
        }
    }

    async fn submit(
        &self,
        regions: &[Arc<Region>],
        txn: MvccTxn,
        latches: LatchGuard,
        durability: Durability,
        waiting: Waiting,
    ) -> Result<(), CommandError> {
        if txn.is_empty() {
            // What was read while this node waited for latches may be out of date: another may lead by now, and have
            // written.
            return regions
                .iter()
                .try_for_each(|region| region.check_service())
                .map_err(CommandError::Region);
        }
        let MvccTxn {
            mut batch,
            pessimistic,
            released,
            acquired,
            reshared,
            memory_locks,
            prewriting,
            newest_ts,
        } = txn;
        let (locks, waits) = (self.pessimistic.clone(), self.waits.clone());
        let region = regions[0].clone();
        let tag = current_tag().unwrap_or_default();
        regions.iter().for_each(|region| region.version.note_timestamp(newest_ts));
        let shares: SmallVec<[_; 2]> =
            regions.iter().cloned().zip(Written::by_region(&batch, regions)).collect();
        // A replicated write is announced when its log entry is applied.
        let applying = (region.lead.is_none() && !batch.is_empty())
            .then(|| (self.stream.clone(), self.stream.before_write(&mut batch, regions)));
        let release = Box::new(move |outcome: Outcome| {
            if let Some((stream, applying)) = applying {
                stream.after(applying, outcome);
            }
            if outcome == Outcome::Visible {
                for (region, written) in shares {
                    region.note_written(written);
                }
                locks.apply(pessimistic, tag, || region.may_lock());
                waits.acquired(&acquired);
                waits.released(&released);
                waits.reshared(&reshared);
                if let Some(writer) = prewriting.and_then(Prewriting::complete) {
                    waits.unblock(writer);
                }
            } else {
                drop(prewriting);
            }
            match outcome {
                // The next leader may carry it out, at the timestamp that readers here are kept from.
                Outcome::Unknown => region.keep(memory_locks),
                Outcome::Visible | Outcome::Refused => drop(memory_locks),
            }
            // Last: whoever gets the latches sees everything above.
            drop(latches);
        });
        let started = (!batch.is_empty()).then(Instant::now);
        let written = match &regions[0].lead {
            None => self.replication.write_waiting(batch, durability, release, waiting).await,
            Some(lead) => Box::pin(replicate(lead, &regions[0], batch, release)).await,
        };
        if let Some(started) = started {
            self.write_durations.record(started.elapsed());
        }
        Ok(written?)
    }

    /// Makes a batch visible in its region, as durable as asked at least. `release` runs in any case, also when the
    /// caller goes away.
    pub(crate) async fn write(
        &self,
        region: &Region,
        batch: WriteBatch,
        durability: Durability,
        release: Release,
    ) -> Result<(), WriteError> {
        match &region.lead {
            None => self.write_local_raw(batch, durability, release).await,
            Some(lead) => replicate(lead, region, batch, release).await,
        }
    }

    /// Writes raw data on a store without replicas.
    pub(crate) async fn write_local_raw(
        &self,
        mut batch: WriteBatch,
        durability: Durability,
        release: Release,
    ) -> Result<(), WriteError> {
        let stream = self.stream.clone();
        let applying = stream.before_write(&mut batch, &[]);
        let release = Box::new(move |outcome| {
            stream.after(applying, outcome);
            release(outcome);
        });
        self.replication.write(batch, durability, release).await
    }

    /// Writes raw data, of which some expires at `expires_at` (zero is never); the latches open when it is visible.
    pub(crate) async fn write_raw(
        &self,
        region: &Arc<Region>,
        batch: WriteBatch,
        expires_at: u64,
        latches: LatchGuard,
    ) -> Result<(), WriteError> {
        let (at, region, written) = (region.clone(), region.clone(), Written::of(&batch));
        let expiry = self.raw_expiry.clone();
        let release = Box::new(move |outcome: Outcome| {
            if outcome == Outcome::Visible {
                region.note_written(written);
                expiry.note(expires_at);
            }
            drop(latches);
        });
        self.write(&at, batch, Durability::Sync, release).await
    }
}
