//! Commit.
//!
//! ```text
//!  all writes in one request of one region, or of a lone store:   Prewrite(try_one_pc) ──> committed
//!  few keys:   Prewrite(use_async_commit) of all regions ══ committed ══> Commit(all), in the background    (see `async_commit`)
//!  else:   Prewrite of all regions ──> commit timestamp ──> Commit(primary) ══ committed ══> Commit(others), in the background
//!  many keys:   the same as a stream, which returns when all keys are committed    (see `large`)
//! ```
//!
//! In two phases, the moment of truth is the primary's write record: before it anybody may roll the transaction back,
//! after it everybody must roll it forward. So an error before that moment rolls back. After an answer that was lost
//! *at* that moment we ask the primary, as anybody would who meets the locks; if it cannot be asked, that is neither
//! success nor failure but [`TxnError::Undetermined`]. (Percolator, Peng and Dabek 2010, §2.2.)
//!
//! A one-phase commit takes its timestamp from the store, which keeps it above every read it served. A timestamp
//! fetched before the request is its lower bound, so that the commit also comes after every transaction that committed
//! elsewhere before this one did.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use tidewater_codec::{ColumnId, CommitTs, Key, StartTs, TimeStamp};
use tidewater_meter::{Span, Timer};
use tidewater_proto::internal::command::{Claim, Commit, CommitPath, Mutation, Refusal};
use tidewater_proto::internal::rangelockpb;
use tidewater_proto::kvrpcpb::prewrite_request::PessimisticAction;
use tidewater_proto::kvrpcpb::{self, Op};
use tidewater_types::internal::Shortcut;
use tidewater_types::on_heap;
use tokio::time::Instant;

use super::async_commit::Prewritten;
use super::commit_queue::Turn;
use super::gate::{CommitAt, CommitGate};
use super::heart_beat::HeartBeat;
use super::lock::{LockPolicy, rollback_locks};
use super::prewrite::Floor;
use super::shared::{SharedLocks, confirm_all};
use super::{State, Transaction, TxnKind, ranges};
use crate::TxnError;
use crate::backoff::{Backoff, Pause};
use crate::cluster::{Cluster, Sent};
use crate::config::OnePhaseCommit;
use crate::grouping::{Batch, Done, Keyed};
use crate::key_error::{KeyFailure, locks_of, rolled_back};
use crate::metering::{CommitMode, record_failed_commit};

/// A request to a lone store crosses no network and enters no log, so it may be as large as so many others.
pub(super) const LONE_STORE_REQUESTS: usize = 16;

/// A commit under way. Shared with the background task that finishes it.
pub(super) struct TwoPhase {
    pub(super) cluster: Arc<Cluster>,
    pub(super) kind: TxnKind,
    pub(super) start: StartTs,
    pub(super) for_update_ts: TimeStamp,
    pub(super) begun: Instant,
    pub(super) primary: Bytes,
    pub(super) mutations: Vec<Mutation>,
    pub(super) bytes: usize,
    /// Of the whole transaction. A large one has only an estimate.
    pub(super) key_count: u64,
    pub(super) claims: Vec<Claim>,
    pub(super) range_claims: Vec<rangelockpb::Claim>,
    pub(super) policy: LockPolicy,
    pub(super) gate: Option<Arc<dyn CommitGate>>,
    pub(super) on_full_disk: bool,
    pub(super) kept_columns: Vec<ColumnId>,
    /// When the commit was asked for.
    pub(super) called: Instant,
    /// How long from then on it waits for locks of others.
    pub(super) lock_wait_timeout: Duration,
    /// Its locks are permanent, so garbage collection does not concern it.
    pub(super) is_prepared: bool,
    /// Where it is committed, from the moment of truth on.
    committed: OnceLock<CommitTs>,
}

/// What trying to commit in one phase led to.
enum OnePhase {
    Committed(CommitTs),
    /// The store preferred two phases: everything is locked.
    Locked,
    /// The writes turned out to belong to more than one request.
    TooWide(Vec<Batch<Mutation>>),
}

impl Transaction {
    /// Commits. After an error the transaction is over, whatever the error says about trying again.
    ///
    /// Returns where the writes became visible; for a transaction without writes, where it began.
    pub fn commit(&mut self) -> BoxFuture<'_, Result<CommitTs, TxnError>> {
        on_heap(move || async move {
            if let Err(error) = self.check_active().and_then(|()| self.check_complete()) {
                if !self.is_over() {
                    self.rollback().await?;
                }
                return Err(error);
            }
            if !self.has_writes_for_all() {
                // An optimistic transaction that only reads has seen one snapshot.
                let confirmed = match self.is_pessimistic() && !self.ranges.is_empty() {
                    true => on_heap(|| self.confirm_ranges_now()).await,
                    false => Ok(()),
                };
                if confirmed.is_ok() {
                    self.keep_own_rows();
                }
                let released = self.release_locks().await;
                self.state = State::Over;
                self.heart_beat = None;
                if let Err(error) = released {
                    tracing::warn!(
                        start = %self.start_ts,
                        %error,
                        "failed to release the locks of a read-only transaction"
                    );
                }
                return confirmed.map(|()| CommitTs(self.start_ts.0));
            }
            let (_turn, kept) = match self.wait_for_turn().await {
                Ok(turn) => {
                    (turn, self.cluster.check_commit_records(self.start_ts, self.begun.elapsed()).await)
                }
                Err(error) => (None, Err(error)),
            };
            let mut locked = if kept.is_ok() { self.lock_inserts_taken_back().await } else { kept };
            if locked.is_ok() && self.kind == TxnKind::Optimistic && !self.shared.is_empty() {
                locked = on_heap(|| self.lock_deferred()).await;
            }
            if let Err(error) = locked {
                if let Err(kept) = self.rollback().await {
                    tracing::warn!(
                        start = %self.start_ts,
                        error = %kept,
                        "failed to release the locks of a failed commit"
                    );
                }
                return Err(error);
            }
            if let Some((conflict_ts, _)) = self.conflict {
                self.advance_for_update_ts(conflict_ts);
            }
            if self.is_large() {
                return on_heap(|| self.commit_large()).await;
            }
            let two_phase = Arc::new(self.two_phase());
            self.two_phases |= two_phase.needs_two_phases() || !two_phase.is_protected();
            let span = Span::start("txn.commit_protocol");
            let result = span.around(std::pin::pin!(self.run(&two_phase))).await;
            let result =
                result.inspect_err(record_failed_commit).inspect(|_| self.record_commit(&two_phase, span));
            self.heart_beat = None;
            let was_prewriting =
                matches!(std::mem::replace(&mut self.state, State::Over), State::Prewriting(_));
            self.release_unsure_locks();
            self.held = Default::default();
            if let Err(error) = &result
                && was_prewriting
            {
                on_heap(|| two_phase.clean_up(error)).await;
            }
            if result.is_ok() {
                self.keep_own_rows();
            }
            match result {
                // The stores may be unreachable, so the locks are released in the background.
                Err(_) => drop((std::mem::take(&mut self.shared), std::mem::take(&mut self.ranges))),
                Ok(_) => {
                    self.shared.release().await;
                    self.ranges.release_committed().await;
                }
            }
            result
        })
    }

    /// Makes the commit keep the stored values where rows have placeholders in these columns. Such rows must come from
    /// [`Snapshot::omitting_large_values`](crate::Snapshot::omitting_large_values) and keep their keys. The
    /// transaction's own reads see the placeholders.
    pub fn keep_omitted_values(&mut self, columns: &[ColumnId]) {
        columns.clone_into(&mut self.kept_columns);
    }

    /// The protocol of the last commit attempt; `None` before a commit and for a transaction without writes.
    pub fn commit_mode(&self) -> Option<CommitMode> {
        self.commit_mode
    }

    /// Whether the commit tried this mode and then had to use another.
    pub fn fell_back_from(&self, mode: CommitMode) -> bool {
        self.fallbacks.contains(&mode)
    }

    /// Fails if a range that the transaction has locked was lost and written by now.
    pub(super) async fn confirm_ranges_now(&self) -> Result<(), TxnError> {
        let claims = self.range_claims();
        if claims.is_empty() {
            return Ok(());
        }
        let now = CommitTs(self.cluster.timestamp().await?);
        ranges::confirm(&self.cluster, self.start_ts, claims, now).await?;
        self.cluster.check_commit_records(self.start_ts, self.begun.elapsed()).await
    }

    /// Waits in the client's queue of commits, unless the transaction is small.
    pub(super) async fn wait_for_turn(&self) -> Result<Option<Turn>, TxnError> {
        let bytes = self.buffer.bytes().saturating_sub(self.own.as_ref().map_or(0, |own| own.bytes));
        if self.cluster.commit_queue.is_small(bytes) {
            return Ok(None);
        }
        on_heap(|| Arc::clone(&self.cluster.commit_queue).enter(bytes, self.interrupt.clone()))
            .await
            .map(Some)
    }

    fn enter_mode(&mut self, mode: CommitMode) {
        self.fallbacks.extend(self.commit_mode.replace(mode));
    }

    fn record_commit(&self, two_phase: &TwoPhase, mut span: Span) {
        let Some(mode) = self.commit_mode else { return };
        span.set("mode", mode.name());
        let written =
            two_phase.mutations.iter().filter(|each| matches!(each.op, Op::Put | Op::Insert | Op::Del));
        let (keys, bytes) =
            written.fold((0, 0), |(keys, bytes), each| (keys + 1, bytes + each.bytes() as u64));
        self.cluster.metrics.record_commit(mode, two_phase.called.elapsed(), keys, bytes);
    }

    async fn run(&mut self, two_phase: &Arc<TwoPhase>) -> Result<CommitTs, TxnError> {
        self.state = State::Prewriting(two_phase.clone());
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.prewrite);
        backoff.interrupt.clone_from(&self.interrupt);
        let one_phase = !self.two_phases
            && self.allows_one_phase
            && two_phase.range_claims.len() <= self.cluster.config.request_keys_max
            && match self.cluster.config.one_phase_commit {
                OnePhaseCommit::Never => false,
                OnePhaseCommit::WhenPossible | OnePhaseCommit::AcrossRegions => {
                    two_phase.claims.len() <= self.cluster.config.request_keys_max
                }
            };
        let mut batches = match one_phase {
            true => two_phase.fewest_batches(&mut backoff).await?,
            false => two_phase.cluster.batches(two_phase.mutations.clone(), &mut backoff).await?,
        };
        let mut floor = None;
        let is_lone = self.cluster.config.one_phase_commit == OnePhaseCommit::AcrossRegions;
        if one_phase
            && batches.len() == 1
            && (is_lone || two_phase.claims.is_empty() || two_phase.is_confirmed_by(&batches))
        {
            let floor = *floor.insert(two_phase.floor().await?);
            // A lost answer may be a commit: we must not roll back on our own.
            self.state = State::Undecided(two_phase.clone());
            self.enter_mode(CommitMode::OnePhase);
            let _timer = Timer::start(|usage| &mut usage.prewrite_ns);
            let ranges = match two_phase.range_claims.is_empty() {
                true => self.ranges.gaps_within(&batches[0].region).map(|claim| vec![claim]),
                false => Some(two_phase.range_claims.clone()),
            };
            match two_phase.one_phase(batches, &ranges, &floor, &mut backoff).await {
                Ok(OnePhase::Committed(commit)) => {
                    // After a lost response, the commit may have been completed by another leader.
                    if backoff.lost_answers == 0 {
                        self.shared.forget_claims();
                        self.ranges.forget_store(backoff.store_id.filter(|_| ranges.is_some()));
                    }
                    return Ok(commit);
                }
                Ok(OnePhase::Locked) if !is_lone && two_phase.doubts_fallback(&backoff) => {
                    return on_heap(|| two_phase.settle_fallback(&backoff)).await;
                }
                Ok(OnePhase::Locked) => batches = Vec::new(),
                Ok(OnePhase::TooWide(wider)) => batches = wider,
                Err(error) if backoff.lost_answers == 0 && two_phase.needs_no_rollback(&error) => {
                    return Err(error);
                }
                Err(error) => return on_heap(|| two_phase.after_failure(error, &backoff)).await,
            }
            self.state = State::Prewriting(two_phase.clone());
        }
        on_heap(move || self.run_with_locks(two_phase, batches, floor, backoff)).await
    }

    /// Commits asynchronously or in two phases. `batches` are those that are not locked yet.
    async fn run_with_locks(
        &mut self,
        two_phase: &Arc<TwoPhase>,
        batches: Vec<Batch<Mutation>>,
        floor: Option<Floor>,
        mut backoff: Backoff,
    ) -> Result<CommitTs, TxnError> {
        if batches.len() > 1 && self.ranges.announces_at_commit && self.is_pessimistic() {
            on_heap(|| self.announce(&two_phase.mutations)).await?;
        }
        if batches.len() > 1 && self.heart_beat.is_none() {
            let primary = two_phase.primary.clone();
            self.heart_beat =
                Some(HeartBeat::start(self.cluster.clone(), self.start_ts, primary, self.begun));
        }
        if !batches.is_empty()
            && !self.two_phases
            && self.allows_async
            && (!two_phase.has_claims() || two_phase.is_confirmed_by(&batches))
            && two_phase.may_commit_async()
        {
            let floor = match floor {
                Some(floor) => floor,
                None => two_phase.floor().await?,
            };
            self.state = State::Undecided(two_phase.clone());
            self.enter_mode(CommitMode::Async);
            let _timer = Timer::start(|usage| &mut usage.prewrite_ns);
            match two_phase.prewrite_async(batches, &floor, &mut backoff).await {
                Ok(Prewritten::Committed(commit)) => {
                    self.state = State::Over;
                    two_phase.commit_all(commit);
                    return Ok(commit);
                }
                Ok(Prewritten::FellBack) if two_phase.doubts_fallback(&backoff) => {
                    return on_heap(|| two_phase.settle_fallback(&backoff)).await;
                }
                Ok(Prewritten::FellBack) => self.state = State::Prewriting(two_phase.clone()),
                Err(error) => return two_phase.after_failure(error, &backoff).await,
            }
        } else {
            let _timer = Timer::start(|usage| &mut usage.prewrite_ns);
            two_phase.prewrite(batches, &mut backoff).await?;
        }
        self.enter_mode(CommitMode::TwoPhase);
        if !two_phase.mutations.iter().any(is_lockable) {
            return Ok(CommitTs(self.start_ts.0));
        }
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        let commit = two_phase.confirmed_commit_ts().await?;
        self.state = State::Undecided(two_phase.clone());
        let _timer = Timer::start(|usage| &mut usage.commit_ns);
        match two_phase.commit_primary(commit, None, &mut backoff).await {
            Ok((commit, committed)) => {
                two_phase.clone().commit_rest(commit, committed);
                Ok(commit)
            }
            Err(error) => two_phase.after_failure(error, &backoff).await,
        }
    }

    /// The commit of a transaction that is not large.
    pub(super) fn two_phase(&self) -> TwoPhase {
        let mutations = self.mutations_in_memory();
        // The primary is a key that is checked: a prewrite that comes twice must not lock it again when all is over.
        let is_checked = |mutation: &&Mutation| {
            is_lockable(mutation) && mutation.check != PessimisticAction::SkipPessimisticCheck
        };
        let first =
            mutations.iter().find(is_checked).or_else(|| mutations.iter().find(|each| is_lockable(each)));
        let first = first.or(mutations.first());
        let primary =
            self.primary.clone().or_else(|| first.map(|mutation| mutation.key.clone())).unwrap_or_default();
        let key_count = mutations.len() as u64;
        let mut two_phase = self.two_phase_of(primary, mutations, key_count);
        (two_phase.claims, two_phase.range_claims) = (self.shared.claims(), self.range_claims());
        two_phase
    }

    /// The commit of some of the transaction's keys, without claims.
    pub(super) fn two_phase_of(&self, primary: Bytes, mutations: Vec<Mutation>, key_count: u64) -> TwoPhase {
        TwoPhase {
            cluster: self.cluster.clone(),
            kind: self.kind,
            start: self.start_ts,
            for_update_ts: self.for_update_ts,
            begun: self.begun,
            primary,
            bytes: mutations.iter().map(Keyed::bytes).sum(),
            mutations,
            key_count,
            claims: Vec::new(),
            range_claims: Vec::new(),
            policy: self.policy,
            gate: self.commit_gate.clone(),
            on_full_disk: self.on_full_disk,
            kept_columns: self.kept_columns.clone(),
            called: Instant::now(),
            lock_wait_timeout: self.lock_wait_timeout,
            is_prepared: false,
            committed: OnceLock::new(),
        }
    }

    /// Releases what is left of locking that was given up half-way.
    pub(super) fn release_unsure_locks(&self) {
        let unsure = self.held.unsure();
        if !unsure.is_empty() {
            let (cluster, start, for_update_ts) = (self.cluster.clone(), self.start_ts, self.for_update_ts);
            tokio::spawn(async move { rollback_locks(&cluster, start, for_update_ts, unsure).await });
        }
    }
}

impl TwoPhase {
    /// Whether the commit relies on locks that have to be confirmed at its timestamp.
    pub(super) fn has_claims(&self) -> bool {
        !self.claims.is_empty() || !self.range_claims.is_empty()
    }

    /// Whether garbage collection cannot have reached the transaction, and will not during a request.
    pub(super) fn is_protected(&self) -> bool {
        self.is_prepared || self.cluster.kept.protects(self.start, self.begun.elapsed())
    }

    /// Whether one store leads all batches and holds all claimed locks, so that its prewrites can confirm these.
    /// This is only a forecast: a store that cannot do so asks for two phases.
    fn is_confirmed_by(&self, batches: &[Batch<Mutation>]) -> bool {
        let Cluster { regions, shortcuts, config, .. } = &*self.cluster;
        let store = batches.first().map(|batch| batch.region.leader_store());
        shortcuts.has(Shortcut::ConfirmingPrewrites)
            && self.claims.len() + self.range_claims.len() <= config.async_commit_keys_max
            && batches.iter().all(|batch| Some(batch.region.leader_store()) == store)
            && self.range_claims.iter().all(|claim| claim.lease.map(|lease| lease.store_id) == store)
            && self
                .claims
                .iter()
                .all(|claim| regions.find(&claim.key).map(|region| region.leader_store()) == store)
    }

    /// Whether a request for two phases may conceal a commit. A store of release 0.1.1 makes it for every prewrite with
    /// shared locks, even if an earlier copy was confirmed by a newer leader whose response was lost. So does
    /// TiKV if it has collected the record of that commit.
    fn doubts_fallback(&self, backoff: &Backoff) -> bool {
        backoff.lost_answers > 0 && (!self.claims.is_empty() || !self.is_protected())
    }

    async fn settle_fallback(self: &Arc<Self>, backoff: &Backoff) -> Result<CommitTs, TxnError> {
        let error = rolled_back(self.start, "its locks were not confirmed after a response was lost");
        self.after_failure(error, backoff).await
    }

    /// Whether a refused one-phase commit has left nothing behind, and a duplicate of its request would be refused
    /// by the same stored version. A rollback record would cost a sync and conflict with other writers.
    fn needs_no_rollback(&self, refusal: &TxnError) -> bool {
        let is_permanent = match refusal {
            TxnError::KeyExists { .. } => true,
            TxnError::WriteConflict { conflict_start, conflict_commit, .. } => {
                !conflict_start.0.is_zero() && !conflict_commit.0.is_zero()
            }
            _ => false,
        };
        is_permanent
            && self.kind == TxnKind::Optimistic
            && self.cluster.config.one_phase_commit == OnePhaseCommit::AcrossRegions
    }

    /// The writes in one batch, if they may be committed so.
    async fn fewest_batches(&self, backoff: &mut Backoff) -> Result<Vec<Batch<Mutation>>, TxnError> {
        let config = &self.cluster.config;
        let fits = config.one_phase_commit == OnePhaseCommit::AcrossRegions
            && self.mutations.len() <= config.request_keys_max.saturating_mul(LONE_STORE_REQUESTS)
            && self.bytes <= config.request_bytes_max.saturating_mul(LONE_STORE_REQUESTS);
        match self.mutations.first().filter(|_| fits) {
            Some(first) => {
                let region = self.cluster.locate(&first.key, backoff).await?;
                Ok(vec![Batch { region, items: self.mutations[..].into() }])
            }
            None => self.cluster.batches(self.mutations.clone(), backoff).await,
        }
    }

    /// Tries to commit in one phase. After an error, [`Backoff::lost_answers`] tells whether it may have happened all
    /// the same.
    async fn one_phase(
        &self,
        mut batches: Vec<Batch<Mutation>>,
        ranges: &Option<Vec<rangelockpb::Claim>>,
        floor: &Floor,
        backoff: &mut Backoff,
    ) -> Result<OnePhase, TxnError> {
        let mut waiting = self.waiting(backoff);
        loop {
            let [batch] = &batches[..] else {
                if backoff.lost_answers > 0 {
                    // An attempt may have committed everything before the region was cut: two phases would not find
                    // out.
                    return Err(rolled_back(self.start, "its region was split after a response was lost"));
                }
                return Ok(OnePhase::TooWide(batches));
            };
            let stored = self.stored(&batch.items).await?;
            let asked = Instant::now();
            let command = |max_commit_ts| Commit {
                path: CommitPath::OnePhase { or_async: None },
                claims: self.claims.clone(),
                ranges: ranges.clone(),
                across_regions: self.cluster.config.one_phase_commit == OnePhaseCommit::AcrossRegions,
                min_commit_ts: floor.at_least.into_inner(),
                max_commit_ts,
                ..self.prewrite_command(&stored)
            };
            let sent = self.send_to_commit(&batch.region, backoff, CommitAt::Above(floor), command).await?;
            drop(stored);
            let Sent::Answer(outcome) = sent else {
                batches = self.fewest_batches(backoff).await?;
                continue;
            };
            let refusal = match *outcome {
                Ok(prewritten) if prewritten.commit_ts == 0 => return Ok(OnePhase::Locked),
                Ok(prewritten) => return Ok(OnePhase::Committed(CommitTs::new(prewritten.commit_ts))),
                // The store has no range locks, and has executed nothing.
                Err(Refusal::Unsupported) if backoff.lost_answers == 0 => {
                    return Ok(OnePhase::TooWide(
                        self.cluster.batches(self.mutations.clone(), backoff).await?,
                    ));
                }
                // An earlier attempt may have committed on another store.
                Err(Refusal::Unsupported) => {
                    return Err(rolled_back(self.start, "its region moved after a response was lost"));
                }
                Err(refusal) => refusal,
            };
            let locks = match locks_of(refusal, self.start) {
                Ok(locks) => locks,
                // The rival is ourselves: a lost answer said "committed".
                Err(TxnError::WriteConflict { conflict_start, conflict_commit, .. })
                    if backoff.lost_answers > 0
                        && conflict_start == self.start
                        && conflict_commit > CommitTs(self.start.0) =>
                {
                    return Ok(OnePhase::Committed(conflict_commit));
                }
                // This does not make up for lost answers: the record of our commit may have been collected.
                Err(error) => return Err(error),
            };
            // Nor does this: after our commit the next transaction may have locked the key.
            Box::pin(self.clear_way(locks, &mut waiting, asked, None, backoff)).await?;
        }
    }

    /// A timestamp to commit at.
    pub(super) async fn next_commit_ts(&self) -> Result<CommitTs, TxnError> {
        let _timer = Timer::start(|usage| &mut usage.commit_ts_ns);
        Ok(CommitTs(self.cluster.timestamp().await?))
    }

    /// [`Self::confirmed_commit_ts`] for a transaction whose shared locks may have spilled.
    pub(super) async fn confirm_all_claims(
        &self,
        spilled: Option<&SharedLocks>,
    ) -> Result<CommitTs, TxnError> {
        let commit = self.confirmed_commit_ts().await?;
        if let Some(shared) = spilled {
            on_heap(|| confirm_all(self, shared.claim_cursor(), commit)).await?;
        }
        Ok(commit)
    }

    /// Commits the primary with the keys that share its request, and returns these. After an error,
    /// [`Backoff::lost_answers`] tells whether it may have happened all the same.
    pub(super) async fn commit_primary(
        &self,
        mut commit: CommitTs,
        spilled: Option<&SharedLocks>,
        backoff: &mut Backoff,
    ) -> Result<(CommitTs, Arc<[Bytes]>), TxnError> {
        loop {
            let batches = self.cluster.batches(self.lockable_keys(), backoff).await?;
            let Some(batch) = batches.into_iter().find(|batch| batch.items.contains(&self.primary)) else {
                let primary = Key::new(&self.primary[..]);
                return Err(TxnError::Protocol {
                    reason: format!("the primary {primary} is not among the writes"),
                });
            };
            let command = |_| self.commit_command(&batch.items, commit);
            let sent = self.send_to_commit(&batch.region, backoff, CommitAt::Known(commit), command).await?;
            let Sent::Answer(response) = sent else { continue };
            match response.error.map(|error| KeyFailure::new(error, self.start)) {
                None => return Ok((commit, batch.items)),
                // An answer of one who has looked at the lock makes up for those that were lost: to commit twice is to
                // commit once. A reader pushed the commit ahead of its snapshot.
                Some(KeyFailure::CommitTsExpired) => {
                    backoff.lost_answers = 0;
                    // Once is as good as never; a crowd of readers may do it again and again.
                    match backoff.attempts(Pause::CommitPushed) {
                        0 => backoff.note(Pause::CommitPushed),
                        _ => {
                            backoff
                                .pause(
                                    Pause::CommitPushed,
                                    "concurrent readers advanced the minimum commit timestamp",
                                )
                                .await?
                        }
                    }
                    commit = self.confirm_all_claims(spilled).await?;
                }
                Some(KeyFailure::LockNotFound | KeyFailure::TxnNotFound) => {
                    return Err(rolled_back(self.start, "primary lock not found"));
                }
                // It may not have looked, say because its disk failed under the attempt before.
                Some(failure) => {
                    let error = failure.into_error(self.start);
                    return Err(backoff.locate_refusal(error, Some(&self.primary)));
                }
            }
        }
    }

    /// Commits everything else in the background: who meets one of these locks before that asks the primary.
    pub(super) fn commit_rest(self: Arc<Self>, commit: CommitTs, committed: Arc<[Bytes]>) {
        let decided = *self.committed.get_or_init(|| commit);
        assert_eq!(decided, commit, "the transaction of {} is committed at two moments", self.start);
        let mut rest = self.lockable_keys();
        // Both are sorted.
        rest.retain(|key| committed.binary_search(key).is_err());
        if rest.is_empty() {
            return;
        }
        tokio::spawn(async move {
            if let Err(error) = self.commit_keys(rest, commit).await {
                tracing::warn!(
                    start = %self.start,
                    %commit,
                    %error,
                    "failed to commit secondary keys; readers will resolve them"
                );
            }
        });
    }

    pub(super) async fn commit_keys(&self, keys: Vec<Bytes>, commit: CommitTs) -> Result<(), TxnError> {
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        let batches = self.cluster.batches(keys, &mut backoff).await?;
        let commit_batch = |batch: Batch<Bytes>, mut backoff: Backoff| async move {
            let command = || self.commit_command(&batch.items, commit);
            let result = match self.cluster.send(&batch.region, &mut backoff, command).await {
                Ok(Sent::RegionChanged) => Ok(Done::Again(batch.items)),
                Ok(Sent::Answer(response)) => match response.error {
                    None => Ok(Done::Answer(())),
                    Some(error) => Err(KeyFailure::new(error, self.start).into_error(self.start)),
                },
                Err(error) => Err(error),
            };
            (result, backoff)
        };
        self.cluster.for_each_batch(batches, &mut backoff, commit_batch).await.map(drop)
    }

    fn commit_command(&self, keys: &[Bytes], commit: CommitTs) -> kvrpcpb::CommitRequest {
        kvrpcpb::CommitRequest {
            start_version: self.start.into_inner(),
            keys: keys.to_vec(),
            commit_version: commit.into_inner(),
            ..Default::default()
        }
    }

    /// The keys that have locks, in order.
    pub(super) fn lockable_keys(&self) -> Vec<Bytes> {
        self.mutations
            .iter()
            .filter(|mutation| is_lockable(mutation))
            .map(|mutation| mutation.key.clone())
            .collect()
    }

    /// Rolls everything back; only before the moment of truth.
    pub(super) async fn rollback(&self) -> Result<(), TxnError> {
        let committed = self.committed.get();
        assert!(
            committed.is_none(),
            "the transaction of {} is rolled back after its commit at {committed:?}",
            self.start
        );
        let mut backoff = self.cluster.backoff(self.cluster.config.patience.commit);
        let batches = self.cluster.batches(self.lockable_keys(), &mut backoff).await?;
        let roll_back = |batch: Batch<Bytes>, mut backoff: Backoff| async move {
            let command = || kvrpcpb::BatchRollbackRequest {
                start_version: self.start.into_inner(),
                keys: batch.items.to_vec(),
                ..Default::default()
            };
            let result = match self.cluster.send(&batch.region, &mut backoff, command).await {
                Ok(Sent::RegionChanged) => Ok(Done::Again(batch.items)),
                Ok(Sent::Answer(response)) => match response.error {
                    None => Ok(Done::Answer(())),
                    Some(error) => Err(KeyFailure::new(error, self.start).into_error(self.start)),
                },
                Err(error) => Err(error),
            };
            (result, backoff)
        };
        self.cluster.for_each_batch(batches, &mut backoff, roll_back).await.map(drop)
    }

    /// Rolls back what a failed commit may have left. Then nobody meets its locks; but who is interrupted does not wait
    /// for that.
    pub(super) async fn clean_up(self: &Arc<Self>, failure: &TxnError) {
        match failure {
            TxnError::Interrupted => {
                let two_phase = self.clone();
                tokio::spawn(async move { two_phase.rollback_quietly().await });
            }
            _ => self.rollback_quietly().await,
        }
    }

    pub(super) async fn rollback_quietly(&self) {
        if let Err(error) = self.rollback().await {
            tracing::warn!(start = %self.start, %error, "failed to roll back a failed commit");
        }
    }

    /// An error after lost answers says nothing about what the stores did.
    pub(super) fn undetermined(&self, error: TxnError, backoff: &Backoff) -> TxnError {
        let gave_up = match error {
            TxnError::Unavailable { gave_up } => gave_up,
            other => Box::new(backoff.gave_up(Pause::Transport, other)),
        };
        TxnError::Undetermined { start: self.start, gave_up }
    }
}

pub(super) fn is_lockable(mutation: &Mutation) -> bool {
    mutation.op != Op::CheckNotExists
}
