//! Writing commands: wire message to command, run, outcome to wire message.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use smallvec::SmallVec;
use tidewater_codec::{CommitTs, Key, StartTs, TimeStamp, large_value};
use tidewater_proto::KeyLock;
use tidewater_proto::{AMEND_LOCKS_SOURCE, LockHint, STRICT_PREWRITE_SOURCE, kvrpcpb};
use tokio::runtime::{Handle, RuntimeFlavor};

use super::{Node, convert, try_command, try_region};
use crate::{
    api::{self, KeyMode},
    commands::{
        WriteCommand,
        amend_locks::AmendLocks,
        check_secondary_locks::{CheckSecondaryLocks, SecondaryStatus},
        check_txn_status::{CheckTxnStatus, TxnStatus},
        cleanup::Cleanup,
        commit::Commit,
        confirm_shared::ConfirmShared,
        pessimistic_lock::{KeyToLock, LockedValue, PessimisticLock},
        pessimistic_rollback::PessimisticRollback,
        prewrite::{CommitPath, Prewrite},
        resolve_lock::{LockToResolve, ResolveLocks},
        rollback::Rollback,
        scan_lock::scan_locks,
        txn_heart_beat::TxnHeartBeat,
    },
    error::{CommandError, lock_info},
    key_traffic::Access,
    lock_wait::LockMode,
    mvcc::{DataKey, large_values::Separation},
    region::Region,
    replication::Waiting,
};

/// Locks resolved under one set of latches.
const RESOLVE_LOCKS_PER_BATCH: usize = 256;

impl Node {
    pub(super) async fn run<C: WriteCommand + Sync>(
        &self,
        region: &Arc<Region>,
        command: &C,
    ) -> Result<C::Answer, CommandError> {
        let answer = self.scheduler.run(region, command).await;
        self.manager.request_split_check(region);
        answer
    }

    /// With a `range_lease`, a one-phase commit requires that it is still held.
    pub(super) async fn prewrite(
        &self,
        mut request: kvrpcpb::PrewriteRequest,
        range_lease: Option<u64>,
    ) -> kvrpcpb::PrewriteResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        if !request.backdated_run.is_empty() {
            return Box::pin(self.backdate_run(region, request)).await;
        }
        let grows = |mutation: &kvrpcpb::Mutation| {
            matches!(kvrpcpb::Op::try_from(mutation.op), Ok(kvrpcpb::Op::Put | kvrpcpb::Op::Insert))
        };
        let all = request.mutations.iter().chain(&request.backdated);
        if all.clone().any(grows) {
            try_region!(self.check_room(request.context.as_ref()));
        }
        let written = all.map(|mutation| (&mutation.key[..], &mutation.value[..]));
        try_command!(api::check_keys(
            request.context.as_ref(),
            KeyMode::Txn,
            written.clone().map(|(key, _)| key)
        ));
        try_command!(self.config.limits().check(written));
        if !request.backdated.is_empty() {
            return Box::pin(self.backdate(&region, request)).await;
        }
        // Only a store without replicas can vouch for keys outside the regions that it writes.
        let may_confirm = request.across_regions && region.lead.is_none();
        let claims: Vec<_> = request.mutations.iter().rev().map_while(convert::claim).collect();
        request.mutations.truncate(request.mutations.len() - claims.len());
        let keys = request.mutations.iter().map(|mutation| &mutation.key[..]);
        let others = match request.across_regions && !keys.clone().all(|key| region.contains(key)) {
            true => try_region!(self.regions.enter_unreplicated(keys)),
            false => Vec::new(),
        };
        let regions: SmallVec<[Arc<Region>; 2]> = match others.is_empty() {
            true => [Arc::clone(&region)].into_iter().collect(),
            false => others.iter().map(|region| Arc::clone(region)).collect(),
        };
        let path =
            if claims.is_empty() || may_confirm { commit_path(&request) } else { CommitPath::TwoPhase };
        let is_pessimistic = request.for_update_ts != 0;
        let mut mutations = Vec::with_capacity(request.mutations.len());
        let assertions = try_command!(convert::assertion_level(request.assertion_level));
        for (index, mutation) in request.mutations.into_iter().enumerate() {
            let behind = regions.partition_point(|region| region.raw_start[..] <= mutation.key[..]);
            try_region!(regions[behind.saturating_sub(1)].check_key(&mutation.key));
            if !matches!(mutation.op(), kvrpcpb::Op::Lock | kvrpcpb::Op::CheckNotExists) {
                self.traffic.record_key(Access::Write, &mutation.key, mutation.value.len());
            }
            let action = request.pessimistic_actions.get(index).copied();
            let action = action.filter(|_| is_pessimistic || request.guarded);
            mutations.push(try_command!(convert::mutation(mutation, action, is_pessimistic)));
        }
        if request.context.as_ref().is_some_and(|context| context.request_source == AMEND_LOCKS_SOURCE) {
            let start_ts = StartTs::new(request.start_version);
            let command = AmendLocks { mutations, start_ts, ttl_ms: request.lock_ttl };
            try_command!(Box::pin(self.run(&region, &command)).await);
            return kvrpcpb::PrewriteResponse { min_commit_ts: request.min_commit_ts, ..Default::default() };
        }
        for constraint in &request.for_update_ts_constraints {
            if let Some(mutation) = mutations.get_mut(constraint.index as usize) {
                mutation.known_conflict_ts = TimeStamp::new(constraint.expected_for_update_ts);
            }
        }
        let source = request.context.as_ref().map_or("", |context| &context.request_source);
        let entry_bytes_max = self.config.entry_bytes_max;
        let command = Prewrite {
            claims,
            range_lease,
            is_strict: source.starts_with(STRICT_PREWRITE_SOURCE),
            separation: large_value::parse_hint(source).map(|kept| Separation { kept, entry_bytes_max }),
            refuses_pushes: request.guarded && request.min_commit_ts == 0 && path == CommitPath::TwoPhase,
            mutations,
            primary: Key::new(request.primary_lock.to_vec()),
            start_ts: StartTs::new(request.start_version),
            ttl_ms: request.lock_ttl,
            txn_size: request.txn_size,
            for_update_ts: TimeStamp::new(request.for_update_ts),
            min_commit_ts: TimeStamp::new(request.min_commit_ts),
            max_commit_ts: TimeStamp::new(request.max_commit_ts),
            path,
            skip_constraint_check: request.skip_constraint_check,
            is_retry: request.context.as_ref().is_some_and(|context| context.is_retry_request),
            assertions,
        };
        // Such a request is a whole commit of a client in this process. A runtime for computing tells of a server,
        // whose tasks are not bound to their threads.
        let may_block = request.across_regions
            && self.config.compute.is_some()
            && Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread;
        let waiting = if may_block { Waiting::MayBlock } else { Waiting::Asleep };
        let answer = self.scheduler.run_across(&regions, &command, waiting).await;
        regions.iter().for_each(|region| self.manager.request_split_check(region));
        let answer = try_command!(answer);
        let mut errors: Vec<_> = answer.locked.iter().map(CommandError::to_key_error).collect();
        if is_pessimistic && !request.guarded {
            // Who holds the rows has locked them before; what stands on other keys is in the way of nobody but those
            // who come late. By the protocol no time to live asks the client to settle such a lock at once. Ours
            // decides by itself how long it waits.
            errors.iter_mut().filter_map(|error| error.locked.as_mut()).for_each(|lock| lock.lock_ttl = 0);
        }
        kvrpcpb::PrewriteResponse {
            errors,
            min_commit_ts: answer.min_commit_ts.into_inner(),
            one_pc_commit_ts: answer.one_phase_commit_ts.map_or(0, CommitTs::into_inner),
            ..Default::default()
        }
    }

    pub(super) async fn commit(&self, request: kvrpcpb::CommitRequest) -> kvrpcpb::CommitResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_command!(convert::check_txn_keys(request.context.as_ref(), &request.keys));
        let command = Commit {
            keys: try_region!(convert::data_keys(&region, &request.keys)),
            start_ts: StartTs::new(request.start_version),
            commit_ts: CommitTs::new(request.commit_version),
        };
        try_command!(self.run(&region, &command).await);
        kvrpcpb::CommitResponse { commit_version: request.commit_version, ..Default::default() }
    }

    pub(super) async fn batch_rollback(
        &self,
        request: kvrpcpb::BatchRollbackRequest,
    ) -> kvrpcpb::BatchRollbackResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_command!(convert::check_txn_keys(request.context.as_ref(), &request.keys));
        let keys = try_region!(convert::data_keys(&region, &request.keys));
        try_command!(
            self.run(&region, &Rollback { keys, start_ts: StartTs::new(request.start_version) }).await
        );
        kvrpcpb::BatchRollbackResponse::default()
    }

    pub(super) async fn cleanup(&self, request: kvrpcpb::CleanupRequest) -> kvrpcpb::CleanupResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_region!(region.check_key(&request.key));
        try_command!(convert::check_txn_keys(request.context.as_ref(), std::slice::from_ref(&request.key)));
        let command = Cleanup {
            key: DataKey::from_raw(&request.key),
            start_ts: StartTs::new(request.start_version),
            current_ts: TimeStamp::new(request.current_ts),
        };
        match self.run(&region, &command).await {
            Ok(()) => kvrpcpb::CleanupResponse::default(),
            // Not an error to this caller: it wanted to know.
            Err(CommandError::Committed { commit_ts, .. }) => {
                kvrpcpb::CleanupResponse { commit_version: commit_ts.into_inner(), ..Default::default() }
            }
            Err(error) => super::ErrorSlots::command(&error),
        }
    }

    /// See [`tidewater_proto::DirectStore::lock`].
    pub(super) fn try_lock(&self, context: &kvrpcpb::Context, lock: &KeyLock<'_>) -> Option<(bool, u64)> {
        let region = self.regions.check(Some(context)).ok().filter(|region| region.contains(lock.key))?;
        api::check_keys(Some(context), KeyMode::Txn, std::iter::once(lock.key)).ok()?;
        self.config.limits().check_keys(std::iter::once(lock.key)).ok()?;
        let for_update_ts = TimeStamp::new(lock.for_update_ts);
        let command = PessimisticLock {
            keys: &[KeyToLock { key: DataKey::from_raw(lock.key), must_not_exist: lock.must_not_exist }],
            primary: &Key::new(lock.primary),
            mode: LockMode::Exclusive,
            // Only the weights of waiting requests are compared.
            fair_weight: Some(0),
            start_ts: StartTs::new(lock.start_ts),
            for_update_ts,
            ttl_ms: lock.ttl_ms,
            min_commit_ts: for_update_ts.next(),
            return_values: false,
            check_existence: true,
            lock_only_if_exists: false,
        };
        let found = self.scheduler.try_lock(&region, &command)?.pop()?;
        Some((found.exists, found.conflict_ts.map_or(0, TimeStamp::into_inner)))
    }

    pub(super) async fn pessimistic_lock(
        &self,
        request: kvrpcpb::PessimisticLockRequest,
    ) -> kvrpcpb::PessimisticLockResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        let to_lock = request.mutations.iter().map(|mutation| &mutation.key[..]);
        try_command!(api::check_keys(request.context.as_ref(), KeyMode::Txn, to_lock.clone()));
        try_command!(self.config.limits().check_keys(to_lock));
        let mut keys = Vec::with_capacity(request.mutations.len());
        for mutation in &request.mutations {
            try_region!(region.check_key(&mutation.key));
            keys.push(try_command!(convert::key_to_lock(mutation)));
        }
        let wake_up_mode: kvrpcpb::PessimisticLockWakeUpMode =
            try_command!(convert::known("wake-up mode", request.wake_up_mode));
        let (mode, fair_weight) =
            match request.mutations.first().and_then(|first| LockHint::decode(&first.value)) {
                Some(LockHint::Confirm { .. }) => {
                    return Box::pin(self.confirm_shared(&region, &request)).await;
                }
                Some(LockHint::Shared { weight }) => (LockMode::Shared, Some(weight)),
                Some(LockHint::Exclusive { weight }) => (LockMode::Exclusive, Some(weight)),
                _ => (LockMode::Exclusive, None),
            };
        let command = PessimisticLock {
            keys: &keys,
            primary: &Key::new(request.primary_lock.to_vec()),
            mode,
            fair_weight,
            start_ts: StartTs::new(request.start_version),
            for_update_ts: TimeStamp::new(request.for_update_ts),
            ttl_ms: request.lock_ttl,
            min_commit_ts: TimeStamp::new(request.min_commit_ts),
            return_values: request.return_values,
            check_existence: request.check_existence && mode == LockMode::Exclusive,
            lock_only_if_exists: request.lock_only_if_exists,
        };
        let max = self.config.lock_wait_max;
        let wanted = u64::try_from(request.wait_timeout).ok().map(Duration::from_millis);
        let wait = wanted.map(|wanted| if wanted.is_zero() { max } else { wanted.min(max) });
        let values = try_command!(self.scheduler.pessimistic_lock(&region, &command, wait).await);
        let mut response = kvrpcpb::PessimisticLockResponse::default();
        if fair_weight.is_some() || wake_up_mode == kvrpcpb::PessimisticLockWakeUpMode::WakeUpModeForceLock {
            response.results = values.into_iter().map(lock_result).collect();
        } else {
            if request.return_values || request.check_existence {
                response.not_founds = values.iter().map(|value| !value.exists).collect();
            }
            if request.return_values {
                response.values = values.into_iter().map(|value| value.value.unwrap_or_default()).collect();
            }
        }
        response
    }

    async fn confirm_shared(
        &self,
        region: &Arc<Region>,
        request: &kvrpcpb::PessimisticLockRequest,
    ) -> kvrpcpb::PessimisticLockResponse {
        let claims: Option<Vec<_>> = request.mutations.iter().map(convert::claim).collect();
        let claims =
            claims.ok_or(CommandError::Invalid { reason: "a request cannot both confirm and take locks" });
        let command = ConfirmShared {
            claims: try_command!(claims),
            start_ts: StartTs::new(request.start_version),
            commit_ts: TimeStamp::new(request.min_commit_ts),
        };
        try_command!(self.scheduler.run(region, &command).await);
        let results = vec![lock_result(LockedValue::default()); command.claims.len()];
        kvrpcpb::PessimisticLockResponse { results, ..Default::default() }
    }

    pub(super) async fn pessimistic_rollback(
        &self,
        request: kvrpcpb::PessimisticRollbackRequest,
    ) -> kvrpcpb::PessimisticRollbackResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_command!(convert::check_txn_keys(request.context.as_ref(), &request.keys));
        let command = PessimisticRollback {
            keys: try_region!(convert::data_keys(&region, &request.keys)),
            start_ts: StartTs::new(request.start_version),
            for_update_ts: TimeStamp::new(request.for_update_ts),
        };
        self.scheduler.waits.cancel(&command.keys, command.start_ts);
        try_command!(self.run(&region, &command).await);
        kvrpcpb::PessimisticRollbackResponse::default()
    }

    pub(super) async fn txn_heart_beat(
        &self,
        request: kvrpcpb::TxnHeartBeatRequest,
    ) -> kvrpcpb::TxnHeartBeatResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_region!(region.check_key(&request.primary_lock));
        try_command!(convert::check_txn_keys(
            request.context.as_ref(),
            std::slice::from_ref(&request.primary_lock)
        ));
        let command = TxnHeartBeat {
            primary: DataKey::from_raw(&request.primary_lock),
            start_ts: StartTs::new(request.start_version),
            advised_ttl_ms: request.advise_lock_ttl,
        };
        let (lower, upper) = region.data_range();
        let (lower, upper) = (DataKey::from_engine(&lower), DataKey::from_engine(&upper));
        self.scheduler.pessimistic.shared.renew(&lower..&upper, command.start_ts, command.advised_ttl_ms);
        let lock_ttl = try_command!(self.run(&region, &command).await);
        kvrpcpb::TxnHeartBeatResponse { lock_ttl, ..Default::default() }
    }

    pub(super) async fn check_txn_status(
        &self,
        request: kvrpcpb::CheckTxnStatusRequest,
    ) -> kvrpcpb::CheckTxnStatusResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_region!(region.check_key(&request.primary_key));
        try_command!(convert::check_txn_keys(
            request.context.as_ref(),
            std::slice::from_ref(&request.primary_key)
        ));
        let command = CheckTxnStatus {
            primary: DataKey::from_raw(&request.primary_key),
            lock_ts: StartTs::new(request.lock_ts),
            caller_start_ts: TimeStamp::new(request.caller_start_ts),
            current_ts: TimeStamp::new(request.current_ts),
            rollback_if_not_exist: request.rollback_if_not_exist,
            force_sync_commit: request.force_sync_commit,
            resolving_pessimistic_lock: request.resolving_pessimistic_lock,
            verify_is_primary: request.verify_is_primary,
        };
        let status = try_command!(self.run(&region, &command).await);
        let mut response = kvrpcpb::CheckTxnStatusResponse::default();
        let action = match status {
            TxnStatus::Committed { commit_ts } => {
                response.commit_version = commit_ts.into_inner();
                kvrpcpb::Action::NoAction
            }
            TxnStatus::RolledBack => kvrpcpb::Action::NoAction,
            TxnStatus::Expired => kvrpcpb::Action::TtlExpireRollback,
            TxnStatus::ExpiredPessimistic => kvrpcpb::Action::TtlExpirePessimisticRollback,
            TxnStatus::NotFoundRolledBack => kvrpcpb::Action::LockNotExistRollback,
            TxnStatus::NotFound => kvrpcpb::Action::LockNotExistDoNothing,
            TxnStatus::Alive { lock, min_commit_ts_pushed } => {
                // Zero would say "not alive".
                response.lock_ttl = lock.ttl_ms.max(1);
                response.lock_info = Some(lock_info(&command.primary.raw(), &lock));
                if min_commit_ts_pushed {
                    kvrpcpb::Action::MinCommitTsPushed
                } else {
                    kvrpcpb::Action::NoAction
                }
            }
        };
        response.set_action(action);
        response
    }

    pub(super) async fn check_secondary_locks(
        &self,
        request: kvrpcpb::CheckSecondaryLocksRequest,
    ) -> kvrpcpb::CheckSecondaryLocksResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        try_command!(convert::check_txn_keys(request.context.as_ref(), &request.keys));
        let command = CheckSecondaryLocks {
            keys: try_region!(convert::data_keys(&region, &request.keys)),
            start_ts: StartTs::new(request.start_version),
        };
        let mut response = kvrpcpb::CheckSecondaryLocksResponse::default();
        match try_command!(self.run(&region, &command).await) {
            SecondaryStatus::Locked(locks) => {
                response.locks = locks.iter().map(|(key, lock)| lock_info(key, lock)).collect()
            }
            SecondaryStatus::Committed(commit_ts) => response.commit_ts = commit_ts.into_inner(),
            SecondaryStatus::RolledBack => {}
        }
        response
    }

    pub(super) async fn resolve_lock(
        &self,
        request: kvrpcpb::ResolveLockRequest,
    ) -> kvrpcpb::ResolveLockResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        let fate = |commit_ts: u64| (commit_ts != 0).then(|| CommitTs::new(commit_ts));
        let result = if request.keys.is_empty() {
            let mut fates = BTreeMap::new();
            if request.txn_infos.is_empty() {
                fates.insert(StartTs::new(request.start_version), fate(request.commit_version));
            } else {
                fates.extend(request.txn_infos.iter().map(|txn| (StartTs::new(txn.txn), fate(txn.status))));
            }
            self.resolve_region(&region, &fates).await
        } else {
            try_command!(convert::check_txn_keys(request.context.as_ref(), &request.keys));
            let keys = try_region!(convert::data_keys(&region, &request.keys));
            let (start_ts, commit_ts) = (StartTs::new(request.start_version), fate(request.commit_version));
            let locks = keys.into_iter().map(|key| LockToResolve { key, start_ts, commit_ts }).collect();
            self.run(&region, &ResolveLocks { locks }).await
        };
        try_command!(result);
        kvrpcpb::ResolveLockResponse::default()
    }

    /// Resolves all locks of finished transactions in a region, a batch at a time.
    async fn resolve_region(
        &self,
        region: &Arc<Region>,
        fates: &BTreeMap<StartTs, Option<CommitTs>>,
    ) -> Result<(), CommandError> {
        let mut start = region.raw_start.clone();
        loop {
            let found = scan_locks(
                &self.scheduler.engine.snapshot(),
                &self.scheduler.pessimistic,
                &start,
                &region.raw_end,
                RESOLVE_LOCKS_PER_BATCH,
                |lock| fates.contains_key(&lock.start_ts),
            )?;
            let Some((last, _)) = found.last() else { return Ok(()) };
            start = last.raw().next().into_bytes();
            let is_last = found.len() < RESOLVE_LOCKS_PER_BATCH;
            let resolve = |(key, lock): (DataKey, tidewater_codec::mvcc::Lock)| {
                let commit_ts = *fates.get(&lock.start_ts)?;
                Some(LockToResolve { key, start_ts: lock.start_ts, commit_ts })
            };
            let locks = found.into_iter().filter_map(resolve).collect();
            self.run(region, &ResolveLocks { locks }).await?;
            if is_last {
                return Ok(());
            }
        }
    }
}

/// How the client wants to commit. One phase is possible only with the whole transaction in one request.
fn commit_path(request: &kvrpcpb::PrewriteRequest) -> CommitPath {
    let is_whole = || {
        let here = request.mutations.iter().map(|mutation| &mutation.key).collect::<BTreeSet<_>>();
        request.secondaries.iter().all(|key| here.contains(key))
    };
    let secondaries = request
        .use_async_commit
        .then(|| request.secondaries.iter().map(|key| Key::new(key.to_vec())).collect::<Vec<_>>());
    match secondaries {
        or_async if request.try_one_pc && (request.secondaries.is_empty() || is_whole()) => {
            CommitPath::OnePhase { or_async }
        }
        Some(secondaries) => CommitPath::Async { secondaries },
        None => CommitPath::TwoPhase,
    }
}

fn lock_result(value: LockedValue) -> kvrpcpb::PessimisticLockKeyResult {
    let kind = match value.conflict_ts {
        Some(_) => kvrpcpb::PessimisticLockKeyResultType::LockResultLockedWithConflict,
        None => kvrpcpb::PessimisticLockKeyResultType::LockResultNormal,
    };
    kvrpcpb::PessimisticLockKeyResult {
        r#type: kind.into(),
        locked_with_conflict_ts: value.conflict_ts.map_or(0, TimeStamp::into_inner),
        existence: value.exists,
        value: value.value.unwrap_or_default(),
        ..Default::default()
    }
}
