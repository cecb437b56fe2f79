//! The handler of [`Commit`]: it checks the command, decides which path the store can take, and runs the prewrite.

use std::sync::Arc;

use smallvec::SmallVec;
use tidewater_codec::{ColumnId, CommitTs, Key, StartTs, TimeStamp};
use tidewater_proto::internal::command::{self, Commit, Outcome, Output, Prewritten, Refusal};
use tidewater_proto::kvrpcpb::Op;
use tidewater_types::internal::Shortcut;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::range_locks::RangeHandler;
use super::{Node, claims, convert};
use crate::api::{self, KeyMode};
use crate::commands::amend_locks::AmendLocks;
use crate::commands::prewrite::{CommitPath, Mutation, Prewrite, PrewriteAnswer};
use crate::error::CommandError;
use crate::key_traffic::Access;
use crate::mvcc::large_values::Separation;
use crate::region::Region;
use crate::replication::Waiting;
use crate::scheduler::run_bytes;

impl Node {
    pub(super) async fn commit(&self, commit: Commit) -> Outcome {
        let resolves_at_once = commit.for_update_ts != 0 && !commit.is_guarded;
        // The other paths have a deadline, and the primary of a large commit has no heartbeat yet.
        let may_wait =
            matches!(commit.path, command::CommitPath::TwoPhase { .. }) && commit.mutations.len() > 1;
        if may_wait && commit.txn_size >= command::LARGE_TXN_KEYS {
            Box::pin(self.scheduler.yield_to_compaction()).await;
        }
        let answer = self.prewrite(commit).await.map_err(|error| error.to_refusal())?;
        if answer.locked.is_empty() {
            return Ok(Output::Prewritten(Prewritten {
                min_commit_ts: answer.min_commit_ts.into_inner(),
                commit_ts: answer.one_phase_commit_ts.map_or(0, CommitTs::into_inner),
            }));
        }
        let mut errors: Vec<_> = answer.locked.iter().map(CommandError::to_key_error).collect();
        // A pessimistic transaction holds its rows, so a transaction that has locked its other keys will fail. In
        // TiKV's protocol, a time to live of zero tells the client to resolve such a lock at once.
        for lock in errors.iter_mut().filter_map(|error| error.locked.as_mut()).filter(|_| resolves_at_once) {
            lock.lock_ttl = 0;
        }
        Err(Refusal::Keys(errors))
    }

    async fn prewrite(&self, mut commit: Commit) -> Result<PrewriteAnswer, CommandError> {
        let context = Some(&commit.context);
        let region = self.regions.check(context).map_err(CommandError::Region)?;
        if commit.mutations.iter().any(|mutation| matches!(mutation.op, Op::Put | Op::Insert)) {
            self.check_room(context).map_err(CommandError::Region)?;
        }
        self.check_room_for_bulk(&commit.mutations).map_err(CommandError::Region)?;
        let keys = commit.mutations.iter().map(|mutation| &mutation.key[..]);
        let claimed = commit.claims.iter().map(|claim| &claim.key[..]);
        api::check_keys(context, KeyMode::Txn, keys.clone().chain(claimed))?;
        self.config
            .limits()
            .check(commit.mutations.iter().map(|write| (&write.key[..], &write.value[..])))?;
        let others = match commit.across_regions && !keys.clone().all(|key| region.contains(key)) {
            true => self.regions.enter_unreplicated(keys).map_err(CommandError::Region)?,
            false => Vec::new(),
        };
        let regions: SmallVec<[Arc<Region>; 2]> = match others.is_empty() {
            true => [Arc::clone(&region)].into_iter().collect(),
            false => others.iter().map(|region| Arc::clone(region)).collect(),
        };
        let (start_ts, floor) = (StartTs::new(commit.start_ts), TimeStamp::new(commit.min_commit_ts));
        let mutations = self.take_mutations(&mut commit, &regions)?;
        let range_lease = RangeHandler::of(self).common_lease(&commit);
        let claimed_regions = match region.lead {
            None if commit.across_regions => Some(Vec::new()),
            _ => claims::other_regions(&self.regions, &region, &commit)
                .filter(|others| others.is_empty() || self.shortcuts.has(Shortcut::ConfirmingPrewrites)),
        };
        let claims_ranges = commit.ranges.as_ref().is_some_and(|claims| !claims.is_empty());
        let claimed_regions = claimed_regions.filter(|_| !claims_ranges || range_lease.is_some());
        let Some(path) = path_of(&commit) else {
            let amend =
                AmendLocks { mutations, start_ts, ttl_ms: commit.ttl_ms, refuses_pushes: floor.is_zero() };
            Box::pin(self.run(&region, &amend)).await?;
            return Ok(PrewriteAnswer {
                locked: Vec::new(),
                min_commit_ts: floor.max(start_ts.0),
                one_phase_commit_ts: None,
            });
        };
        let refuses_pushes = commit.path == command::CommitPath::TwoPhase { refuses_pushes: true };
        let confirms_ranges = claims_ranges && path != CommitPath::TwoPhase;
        if confirms_ranges
            && let Some(others) = &claimed_regions
            && (matches!(path, CommitPath::Async { .. }) || !others.is_empty())
        {
            // The client may be the one to release the ranges, and their next writers must not commit below it.
            self.scheduler.concurrency.note_read(floor);
        }
        let prewrite = Prewrite {
            mutations,
            primary: Key::new(&commit.primary[..]),
            start_ts,
            ttl_ms: commit.ttl_ms,
            txn_size: commit.txn_size,
            for_update_ts: TimeStamp::new(commit.for_update_ts),
            min_commit_ts: if refuses_pushes { TimeStamp::ZERO } else { floor },
            max_commit_ts: TimeStamp::new(commit.max_commit_ts),
            path,
            skip_constraint_check: commit.skips_constraint_check,
            is_retry: commit.context.is_retry_request,
            assertions: commit.assertions,
            claims: commit.claims.iter().map(convert::claim).collect(),
            range_lease,
            claimed_regions,
            is_strict: commit.is_strict,
            refuses_pushes,
            separation: commit.large_values.map(|values| Separation {
                kept: values.kept.into_iter().map(ColumnId).collect(),
                entry_bytes_max: self.config.entry_bytes_max,
            }),
        };
        if prewrite.is_large() && others.is_empty() && self.is_worth_a_run(&region, &prewrite) {
            let answer = Box::pin(Arc::clone(&self.scheduler).prewrite_run(region, prewrite)).await;
            self.manager.request_split_check(&regions[0]);
            return answer;
        }
        // Such a command is a whole commit of a client in this process. A runtime for computing indicates a server,
        // whose tasks are not bound to their threads.
        let may_block = commit.across_regions
            && self.config.compute.is_some()
            && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        let waiting = if may_block { Waiting::MayBlock } else { Waiting::Asleep };
        let answer = self.scheduler.run_across(&regions, &prewrite, waiting).await;
        regions.iter().for_each(|region| self.manager.request_split_check(region));
        if commit.ranges.is_some() && answer.as_ref().is_ok_and(|answer| answer.one_phase_commit_ts.is_some())
        {
            // The writers that have waited must not commit below this transaction.
            self.scheduler.concurrency.note_read(floor);
            self.scheduler.release_ranges(start_ts);
        }
        answer
    }

    fn is_worth_a_run(&self, region: &Region, prewrite: &Prewrite) -> bool {
        region.lead.is_none()
            && prewrite.lock_bytes() >= run_bytes(self.shortcuts).start
            && prewrite.is_sorted()
    }

    /// `regions` are in key order.
    fn take_mutations(
        &self,
        commit: &mut Commit,
        regions: &[Arc<Region>],
    ) -> Result<Vec<Mutation>, CommandError> {
        let mut mutations = Vec::with_capacity(commit.mutations.len());
        for mutation in commit.mutations.drain(..) {
            let after = regions.partition_point(|region| region.raw_start[..] <= mutation.key[..]);
            regions[after.saturating_sub(1)].check_key(&mutation.key).map_err(CommandError::Region)?;
            if !matches!(mutation.op, Op::Lock | Op::CheckNotExists) {
                self.traffic.record_key(Access::Write, &mutation.key, mutation.value.len());
            }
            mutations.push(convert::mutation(mutation, commit.for_update_ts != 0)?);
        }
        Ok(mutations)
    }
}

/// `None` stands for amending.
fn path_of(commit: &Commit) -> Option<CommitPath> {
    let keys = |keys: &Vec<bytes::Bytes>| keys.iter().map(|key| Key::new(&key[..])).collect();
    Some(match &commit.path {
        command::CommitPath::Amend => return None,
        command::CommitPath::OnePhase { or_async } => {
            CommitPath::OnePhase { or_async: or_async.as_ref().map(keys) }
        }
        command::CommitPath::Async { secondaries } => CommitPath::Async { secondaries: keys(secondaries) },
        command::CommitPath::TwoPhase { .. } => CommitPath::TwoPhase,
    })
}
