//! Runs the requests for [range locks](crate::range_locks): they take no latches, except to join a key's queue.

use tidewater_codec::mvcc::{Lock, WriteType};
use tidewater_codec::{StartTs, TimeStamp};
use tidewater_meter::{Span as TraceSpan, Timer};
use tidewater_proto::diagnosticspb::LockOwner;
use tidewater_proto::internal::rangelockpb::Mode;
use tokio::time::{Instant, timeout_at};

use super::Scheduler;
use crate::error::CommandError;
use crate::lock_wait::{LockMode, Requester, Ticket, Wake};
use crate::mvcc::{DataKey, MvccReader, changes};
use crate::range_locks::{Access, Blockers, Grant, Span};
use crate::region::Region;
use crate::shared_locks::Holder;

/// One request of a transaction, with its place in a queue.
pub(crate) struct RangeRequest<'r> {
    pub scheduler: &'r Scheduler,
    pub region: &'r Region,
    pub holder: Holder,
    pub weight: u64,
    /// `None` if the request must not wait.
    pub deadline: Option<Instant>,
    /// The client repeats the request after the deadline, so its place is kept.
    pub is_repeated: bool,
    pub ticket: Option<Ticket>,
    pub is_descending: bool,
    pub branch_keys: Option<changes::BranchKeys>,
}

/// The result of locking ranges.
#[derive(Default)]
pub(crate) struct Granted {
    /// `None` for a probe.
    pub lease: Option<u64>,
    /// The newest write that the statement has not seen.
    pub conflict: Option<(TimeStamp, DataKey)>,
}

/// What a request wants of the key at which it waits.
#[derive(Clone, Copy)]
enum Wanted {
    Range(LockMode),
    Write(Access),
}

/// What becomes of the part of a span before the key that blocks it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Partial {
    Refused,
    Kept,
}

impl RangeRequest<'_> {
    /// Locks spans in order, and then looks for writes that a read at `read_ts` has missed.
    ///
    /// A request holds the part before the key at which it waits, as an ascending scan of InnoDB does. For a descending
    /// scan, the first wait holds no part of its span. Later ones do, so that a stream of writers cannot starve it.
    pub(crate) async fn lock(
        &mut self,
        spans: &[Span],
        mode: Mode,
        read_ts: TimeStamp,
    ) -> Result<Granted, CommandError> {
        let (ranges, start_ts) = (&self.scheduler.pessimistic.ranges, self.holder.start_ts);
        let lock_mode = if mode == Mode::Exclusive { LockMode::Exclusive } else { LockMode::Shared };
        let mut partial = if self.is_descending { Partial::Refused } else { Partial::Kept };
        'all: loop {
            for span in spans {
                let mut rest = span.clone();
                while let Some(key) = self.extend(&rest, mode, lock_mode, partial).await? {
                    Box::pin(self.wait(&key, Wanted::Range(lock_mode))).await?;
                    if std::mem::replace(&mut partial, Partial::Kept) == Partial::Kept {
                        rest.start = key;
                    }
                }
            }
            self.region.check_service().map_err(CommandError::Region)?;
            let mut granted = Granted::default();
            match mode {
                Mode::Gap => {
                    return Ok(Granted { lease: ranges.lease(start_ts, spans, mode), conflict: None });
                }
                Mode::Probe => {}
                Mode::Shared | Mode::Exclusive => match ranges.lease(start_ts, spans, mode) {
                    Some(lease) => granted.lease = Some(lease),
                    None => {
                        let reason = "the range locks expired while they were requested";
                        return Err(CommandError::Invalid { reason });
                    }
                },
            }
            // Both are read after the grant, so they show every prewrite that the table no longer lists.
            let (rows, mut snapshot) = (&self.scheduler.rows, None);
            for span in spans {
                if let Some(changed_ts) = rows.last_change_in(span) {
                    let conflict = (changed_ts > read_ts).then(|| (changed_ts, span.start.clone()));
                    granted.conflict = granted.conflict.max(conflict);
                    continue;
                }
                let snapshot = &*snapshot.get_or_insert_with(|| self.scheduler.engine.snapshot());
                if let Some(key) = changes::first_foreign_lock(snapshot, span, start_ts)? {
                    Box::pin(self.wait(&key, Wanted::Range(lock_mode))).await?;
                    continue 'all;
                }
                if !self.scheduler.is_unchanged_since(self.region, read_ts) {
                    granted.conflict =
                        granted.conflict.max(changes::newest_change(snapshot, span, read_ts).await?);
                }
            }
            self.leave_queues();
            return Ok(granted);
        }
    }

    /// Announces writes in order. A probe only waits until they would be admitted.
    pub(crate) async fn intend(
        &mut self,
        mut writes: &[(DataKey, Access)],
        is_probe: bool,
    ) -> Result<(), CommandError> {
        let (ranges, region) = (&self.scheduler.pessimistic.ranges, self.region);
        while let Some(blocked) = ranges.intend(self.holder, writes, || !is_probe && region.may_lock()) {
            writes = &writes[blocked..];
            Box::pin(self.wait(&writes[0].0, Wanted::Write(writes[0].1))).await?;
        }
        self.leave_queues();
        region.check_service().map_err(CommandError::Region)
    }

    /// Reserves sorted keys if all are free and absent, and none was written since the transaction began.
    pub(crate) async fn reserve(&self, keys: &[DataKey], reservation: u64) -> Result<bool, CommandError> {
        let (scheduler, start_ts) = (self.scheduler, self.holder.start_ts);
        let locks = &scheduler.pessimistic;
        let Some((first, last)) = keys.first().zip(keys.last()) else { return Ok(true) };
        let _latches = scheduler.latches.acquire(keys.iter().map(DataKey::as_bytes)).await;
        let span = first.clone()..DataKey::from_raw(last.raw().next().as_bytes());
        if scheduler.waits.first_queued(&span, self.requester(LockMode::Exclusive)).is_some() {
            return Ok(false);
        }
        let mut reader = MvccReader::new(&*scheduler.engine, locks, &scheduler.rows);
        reader.survey(keys.iter())?;
        for key in keys {
            let is_used = reader.load_lock(key)?.is_some()
                || !locks.shared.holders(key).is_empty()
                || locks.shared.commit_after(key, start_ts.0).is_some()
                || reader.seek_write(key, TimeStamp::MAX)?.is_some_and(|(commit_ts, write)| {
                    commit_ts.0 >= start_ts.0 || write.write_type != WriteType::Delete
                });
            if is_used {
                return Ok(false);
            }
        }
        let is_reserved = locks.ranges.reserve(self.holder, keys, reservation, || self.region.may_lock());
        self.region.check_service().map_err(CommandError::Region)?;
        Ok(is_reserved)
    }

    /// Waits for the locks in memory that exclude a lock on these existing keys.
    pub(crate) async fn await_keys(&mut self, keys: &[DataKey], mode: LockMode) -> Result<(), CommandError> {
        let (locks, start_ts) = (&self.scheduler.pessimistic, self.holder.start_ts);
        let access = if mode == LockMode::Shared { Access::Read } else { Access::Write };
        let excludes = |owner: &LockOwner| {
            owner.start_ts != start_ts.into_inner() && !(owner.shared && mode == LockMode::Shared)
        };
        for key in keys {
            while locks.owners(key).iter().any(excludes)
                || !locks.ranges.blockers(key, start_ts, access).is_empty()
            {
                Box::pin(self.wait(key, Wanted::Range(mode))).await?;
            }
        }
        self.leave_queues();
        Ok(())
    }

    /// Locks as much of a span as it can at once. Returns the key at which it has stopped.
    async fn extend(
        &self,
        span: &Span,
        mode: Mode,
        lock_mode: LockMode,
        partial: Partial,
    ) -> Result<Option<DataKey>, CommandError> {
        let (scheduler, start_ts) = (self.scheduler, self.holder.start_ts);
        let locks = &scheduler.pessimistic;
        loop {
            let (mut free, checked) = (span.clone(), locks.ranges.overlaps(span, start_ts, mode));
            if mode != Mode::Gap {
                let snapshot = scheduler.engine.snapshot();
                let queued = scheduler.waits.first_queued(span, self.requester(lock_mode));
                let stop =
                    queued.into_iter().chain(changes::first_foreign_lock(&snapshot, span, start_ts)?).min();
                free.end = stop.unwrap_or(free.end);
                let unlocked = free.clone();
                for overlap in checked.within(&unlocked).filter(|overlap| !overlap.is_empty()) {
                    if let Some(key) =
                        changes::first_existing_key(&snapshot, &overlap, self.branch_keys.as_ref()).await?
                    {
                        free.end = key;
                        break;
                    }
                }
            }
            if !free.is_empty() {
                let first_key_lock = || locks.first_blocking(&free, start_ts, lock_mode);
                let may_keep =
                    |end: &DataKey| (partial == Partial::Kept || *end == span.end) && self.region.may_lock();
                match locks.ranges.grant(self.holder, (&free, mode), &checked, first_key_lock, may_keep) {
                    Grant::Whole => {}
                    Grant::Until(key) => return Ok(Some(key)),
                    Grant::Outdated => continue,
                }
            }
            return Ok((free.end != span.end).then_some(free.end));
        }
    }

    /// Waits in the queue of a key. Returns when the request should be tried again.
    async fn wait(&mut self, key: &DataKey, wanted: Wanted) -> Result<(), CommandError> {
        let (scheduler, start_ts) = (self.scheduler, self.holder.start_ts);
        let locks = &scheduler.pessimistic;
        // A prewrite holds this latch until it is visible, and no lock on the key leaves unnoticed.
        let latches = scheduler.latches.acquire(std::iter::once(key.as_bytes())).await;
        let held = MvccReader::new(&*scheduler.engine, locks, &scheduler.rows).load_lock(key)?;
        let (mode, access) = match wanted {
            Wanted::Range(LockMode::Shared) => (LockMode::Shared, Access::Read),
            Wanted::Range(LockMode::Exclusive) => (LockMode::Exclusive, Access::Write),
            Wanted::Write(access) => (LockMode::Exclusive, access),
        };
        let range_holders = || {
            let mut holders = locks.ranges.blockers(key, start_ts, access);
            if matches!(wanted, Wanted::Range(_)) {
                holders.extend(locks.ranges.intenders(key, start_ts));
            }
            holders
        };
        let requester = Requester {
            is_insert: access == Access::Insert,
            goes_first: locks.ranges.hold_on(key, start_ts).is_some(),
            ..self.requester(mode)
        };
        let Some(blocker) = self.blocker(key, requester, held.clone(), range_holders()) else {
            drop(latches);
            // What blocked the request is about to leave the table.
            tokio::task::yield_now().await;
            return self.region.check_service().map_err(CommandError::Region);
        };
        let refusal = || CommandError::Locked { key: key.raw(), lock: Box::new(blocker) };
        let Some(deadline) = self.deadline else { return Err(refusal()) };
        let exclusive = held.map(|lock| lock.start_ts);
        let ticket =
            scheduler.waits.enter(key.clone(), requester, exclusive, self.ticket.take(), &range_holders);
        drop(latches);
        let _waiting = (TraceSpan::start("store.lock_wait"), Timer::start(|usage| &mut usage.lock_wait_ns));
        match timeout_at(deadline, ticket.wait()).await {
            Ok(Wake::TryAgain) => self.ticket = Some(ticket),
            Ok(Wake::Deadlock(error)) => return Err(*error),
            Ok(Wake::Cancelled) => return Err(refusal()),
            Err(_) => {
                if self.is_repeated {
                    ticket.park();
                }
                return Err(refusal());
            }
        }
        self.region.check_service().map_err(CommandError::Region)
    }

    /// The lock that is reported to the client, which checks whether its transaction is still alive.
    fn blocker(
        &self,
        key: &DataKey,
        requester: Requester,
        held: Option<Lock>,
        ranges: Blockers,
    ) -> Option<Lock> {
        let is_other = |start_ts: StartTs| start_ts != requester.start_ts;
        let is_own = held.as_ref().is_some_and(|lock| !is_other(lock.start_ts));
        held.filter(|_| !is_own).or_else(|| {
            let sharers = self.scheduler.pessimistic.shared.holders(key).into_iter();
            let mut sharers =
                sharers.filter(|own| requester.mode == LockMode::Exclusive && is_other(own.start_ts));
            let waiter = || self.scheduler.waits.waiter_ahead(key, requester).map(Holder::of_waiter);
            let holder = ranges.first().copied().or_else(|| sharers.next()).or_else(waiter)?;
            Some(holder.to_lock(key))
        })
    }

    fn requester(&self, mode: LockMode) -> Requester {
        Requester::new(self.holder.start_ts, mode, Some(self.weight))
    }

    /// A place that an earlier copy of the request has parked would block others.
    fn leave_queues(&mut self) {
        self.ticket = None;
        self.scheduler.waits.cancel_parked(self.holder.start_ts);
    }
}

impl Scheduler {
    /// Removes a transaction's ranges and intentions, and wakes the requests that they blocked.
    pub(crate) fn release_ranges(&self, start_ts: StartTs) -> Option<u64> {
        let lease = self.pessimistic.ranges.release(start_ts);
        self.waits.cancel_parked(start_ts);
        self.waits.unblock(start_ts);
        lease
    }

    /// Returns a key in a lost range that another transaction has locked or intends to write. That transaction should
    /// have waited, and may since have read without seeing the holder's writes. One that has ended leaves no trace, so
    /// with `must_be_held` any key counts, unless this store has inherited the range.
    pub(crate) async fn first_intruder(
        &self,
        span: &Span,
        start_ts: StartTs,
        must_be_held: bool,
    ) -> Result<Option<DataKey>, CommandError> {
        let locks = &self.pessimistic;
        let intended = locks.ranges.first_intended(span, start_ts);
        if let Some(key) = intended.or_else(|| locks.first_blocking(span, start_ts, LockMode::Shared)) {
            return Ok(Some(key));
        }
        let holds = |mode| locks.ranges.lease(start_ts, std::slice::from_ref(span), mode).is_some();
        let contested: Vec<Span> = match must_be_held && !holds(Mode::Shared) && !holds(Mode::Exclusive) {
            true => vec![span.clone()],
            false => locks.ranges.overlaps(span, start_ts, Mode::Shared).within(span).collect(),
        };
        for part in &contested {
            if let Some(key) = changes::first_existing_key(&self.engine.snapshot(), part, None).await? {
                return Ok(Some(key));
            }
        }
        Ok(None)
    }

    /// Returns a key that another transaction has written since `read_ts`, or is committing. The caller has raised
    /// `max_ts`, so all other writes commit later.
    pub(crate) async fn first_violation(
        &self,
        span: &Span,
        start_ts: StartTs,
        read_ts: TimeStamp,
    ) -> Result<Option<DataKey>, CommandError> {
        if let Some(key) = self.pessimistic.ranges.first_prewrite(span, start_ts) {
            return Ok(Some(key));
        }
        let snapshot = self.engine.snapshot();
        match changes::first_foreign_lock(&snapshot, span, start_ts)? {
            Some(key) => Ok(Some(key)),
            None => Ok(changes::newest_change(&snapshot, span, read_ts).await?.map(|(_, key)| key)),
        }
    }
}
