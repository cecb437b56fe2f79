//! The commands that end transactions, or that inspect and resolve their locks. Their messages are the commands.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidewater_codec::{CommitTs, StartTs, TimeStamp, mvcc::Lock};
use tidewater_proto::internal::command::LARGE_TXN_KEYS;
use tidewater_proto::kvrpcpb;

use super::{Node, convert, try_command, try_region};
use crate::{
    api::{self, KeyMode},
    commands::{
        WriteCommand,
        check_secondary_locks::{CheckSecondaryLocks, SecondaryStatus},
        check_txn_status::{CheckTxnStatus, TxnStatus},
        cleanup::Cleanup,
        commit::Commit,
        pessimistic_rollback::PessimisticRollback,
        resolve_lock::{LockToResolve, ResolveLocks},
        rollback::Rollback,
        scan_lock::{scan_lock, scan_locks},
        txn_heart_beat::TxnHeartBeat,
    },
    error::{CommandError, lock_info},
    mvcc::DataKey,
    region::Region,
    scheduler::run_bytes,
};

/// Locks resolved under one set of latches.
const RESOLVE_LOCKS_PER_BATCH: usize = 256;
/// The same for a large transaction, and the bytes of their keys.
const LARGE_BATCH_LOCKS: usize = 4_096;
const LARGE_BATCH_KEY_BYTES: usize = 1 << 20;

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

    pub(super) async fn commit_keys(&self, request: kvrpcpb::CommitRequest) -> kvrpcpb::CommitResponse {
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

    pub(super) fn scan_lock(&self, request: &kvrpcpb::ScanLockRequest) -> kvrpcpb::ScanLockResponse {
        let region = try_region!(self.regions.check(request.context.as_ref()));
        let (start, end) = (&request.start_key, &request.end_key);
        try_command!(api::check_range(request.context.as_ref(), KeyMode::Txn, start, end));
        let (start, end) = region.clamp(start, end);
        let max_ts = TimeStamp::new(request.max_version);
        // Who looks for the locks up to `max_ts` must see those that are just being made.
        self.scheduler.concurrency.note_read(max_ts);
        let all = crate::mvcc::PassableLocks::default();
        try_command!(self.scheduler.concurrency.check_range(start, end, max_ts, &all));
        let limit = if request.limit == 0 { usize::MAX } else { request.limit as usize };
        let snapshot = self.scheduler.engine.snapshot();
        let locks =
            try_command!(scan_lock(&snapshot, &self.scheduler.pessimistic, start, end, limit, max_ts));
        let locks = locks.iter().map(|(key, lock)| lock_info(key, lock)).collect();
        kvrpcpb::ScanLockResponse { locks, ..Default::default() }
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
            drop(region);
            Box::pin(self.resolve_region(request.context.as_ref(), &fates)).await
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

    /// Resolves all locks of finished transactions in a region, a batch at a time. The region is entered for each
    /// batch, so that it can be split meanwhile.
    async fn resolve_region(
        &self,
        context: Option<&kvrpcpb::Context>,
        fates: &BTreeMap<StartTs, Option<CommitTs>>,
    ) -> Result<(), CommandError> {
        let (mut start, mut limit, mut large) = (None::<Vec<u8>>, RESOLVE_LOCKS_PER_BATCH, BTreeSet::new());
        let mut yields = false;
        loop {
            if yields {
                self.scheduler.yield_to_compaction().await;
            }
            let region = self.regions.check(context).map_err(CommandError::Region)?;
            let mut found = scan_locks(
                &self.scheduler.engine.snapshot(),
                &self.scheduler.pessimistic,
                start.as_deref().unwrap_or(&region.raw_start),
                &region.raw_end,
                limit,
                |lock| fates.contains_key(&lock.start_ts),
            )?;
            let is_new = |lock: &&Lock| lock.txn_size >= LARGE_TXN_KEYS && !large.contains(&lock.start_ts);
            if let Some(start_ts) = found.iter().map(|(_, lock)| lock).find(is_new).map(|lock| lock.start_ts)
            {
                large.insert(start_ts);
                limit = LARGE_BATCH_LOCKS;
                if region.lead.is_none() {
                    // Only without replicas: in a cluster, these waits could exceed the timeout of the request.
                    yields = true;
                    drop(region);
                    let (fate, bytes) = ((start_ts, fates[&start_ts]), run_bytes(self.shortcuts));
                    let check_size = |region: &Arc<Region>| self.manager.request_split_check(region);
                    self.scheduler.resolve_runs(&self.regions, context, fate, bytes, check_size).await?;
                }
                continue;
            }
            let (mut is_last, mut bytes) = (found.len() < limit, 0);
            let is_full = |(key, _): &(DataKey, Lock)| {
                bytes += key.as_bytes().len();
                bytes > LARGE_BATCH_KEY_BYTES
            };
            if let Some(position) = found.iter().position(is_full) {
                found.truncate(position + 1);
                is_last = false;
            }
            let Some((last, _)) = found.last() else { return Ok(()) };
            start = Some(last.raw().next().into_bytes());
            let resolve = |(key, lock): (DataKey, Lock)| {
                let commit_ts = *fates.get(&lock.start_ts)?;
                Some(LockToResolve { key, start_ts: lock.start_ts, commit_ts })
            };
            let locks = found.into_iter().filter_map(resolve).collect();
            self.run(&region, &ResolveLocks { locks }).await?;
            if is_last {
                return Ok(());
            }
        }
    }
}
