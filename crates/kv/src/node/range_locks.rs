//! The one handler of range lock commands, whether they arrive by a call or in a message.

use tidewater_codec::{StartTs, TimeStamp};
use tidewater_meter::current_tag;
use tidewater_proto::internal::command::Commit;
use tidewater_proto::internal::rangelockpb::request::Command;
use tidewater_proto::internal::rangelockpb::{
    AwaitKeys, Claim, Confirm, Intend, Lease, Lock, Mode, Request, Response,
};
use tidewater_proto::kvrpcpb::Context;
use tidewater_types::on_heap;
use tokio::time::{Duration, Instant};

use super::{Node, convert, metrics};
use crate::api::{self, KeyMode};
use crate::config::NodeConfig;
use crate::error::{CommandError, WireError};
use crate::lock_wait::LockMode;
use crate::meta;
use crate::mvcc::DataKey;
use crate::mvcc::changes::BranchKeys;
use crate::range_locks::{Access, Span};
use crate::region::{Region, RegionTable};
use crate::scheduler::{RangeRequest, Scheduler};
use crate::shared_locks::Holder;

/// Ranges in the response to a `List`.
const LISTED_MAX: u32 = 100_001;

/// The command of the public protocol under which a request is counted.
pub(super) fn metric_of(request: &Request) -> usize {
    match request.command {
        Some(Command::Lock(_) | Command::AwaitKeys(_) | Command::Intend(_) | Command::Confirm(_)) | None => {
            metrics::PESSIMISTIC_LOCK
        }
        Some(Command::Commit(_)) => metrics::PREWRITE,
        Some(Command::Renew(_)) => metrics::TXN_HEART_BEAT,
        Some(Command::Release(_) | Command::Withdraw(_)) => metrics::PESSIMISTIC_ROLLBACK,
        Some(Command::List(_)) => metrics::SCAN_LOCK,
    }
}

pub(super) struct RangeHandler<'n> {
    scheduler: &'n Scheduler,
    regions: &'n RegionTable,
    config: &'n NodeConfig,
    store_id: u64,
}

impl<'n> RangeHandler<'n> {
    pub(super) fn of(node: &'n Node) -> Self {
        Self {
            scheduler: &node.scheduler,
            regions: &node.regions,
            config: &node.config,
            store_id: node.store_id,
        }
    }

    pub(super) async fn handle(self, mut request: Request) -> Response {
        let (start_ts, ranges) = (StartTs::new(request.start_ts), &self.scheduler.pessimistic.ranges);
        let result = match request.command.take() {
            Some(Command::Intend(intend)) => self.intend(&request, intend).await,
            Some(Command::Lock(lock)) => on_heap(|| self.lock_ranges(&request, lock)).await,
            Some(Command::AwaitKeys(wanted)) => on_heap(|| self.await_keys(&request, wanted)).await,
            Some(Command::Confirm(confirm)) => on_heap(|| self.confirm_ranges(&request, confirm)).await,
            Some(Command::Renew(_)) => self.as_leader(&request, || {
                ranges.renew(start_ts, request.ttl_ms);
                ranges.current_lease(start_ts)
            }),
            Some(Command::Release(_)) => self.as_leader(&request, || self.scheduler.release_ranges(start_ts)),
            Some(Command::Withdraw(withdraw)) => self.as_leader(&request, || {
                ranges.withdraw(
                    start_ts,
                    &withdraw.keys.iter().map(|key| DataKey::from_raw(key)).collect::<Vec<_>>(),
                    withdraw.reservation,
                );
                self.scheduler.waits.unblock(start_ts);
                None
            }),
            Some(Command::List(list)) => {
                Ok(Response { held: ranges.list(list.limit.min(LISTED_MAX) as usize), ..Default::default() })
            }
            // A commit is a command of its own, which only travels in this message.
            Some(Command::Commit(_)) | None => {
                Err(CommandError::Invalid { reason: "unknown range lock command" })
            }
        };
        result.unwrap_or_else(|error| refusal(&error))
    }

    async fn lock_ranges(&self, request: &Request, lock: Lock) -> Result<Response, CommandError> {
        let context = request.context.as_ref();
        let region = self.regions.check(context).map_err(CommandError::Region)?;
        self.scheduler.replication.check_writable()?;
        self.scheduler.pessimistic.check_room(StartTs::new(request.start_ts))?;
        let mode: Mode = convert::known("range lock mode", lock.mode)?;
        let spans = lock.ranges.iter().map(|range| span_in(&region, context, &range.start, &range.end));
        let spans = spans.collect::<Result<Vec<_>, _>>()?;
        if spans.is_empty() {
            return Err(CommandError::Invalid { reason: "a range lock request needs a range" });
        }
        let read_ts = TimeStamp::new(lock.read_ts);
        let keys = lock.keys.iter().map(|key| DataKey::from_raw(key)).collect();
        let branch_keys = lock.lists_keys.then_some(BranchKeys { keys, read_ts });
        let granted = RangeRequest {
            is_descending: lock.is_descending,
            branch_keys,
            ..self.range_request(&region, request)
        }
        .lock(&spans, mode, read_ts)
        .await?;
        let mut response =
            Response { lease: granted.lease.map(|number| self.lease(number)), ..Default::default() };
        if let Some((commit_ts, key)) = granted.conflict {
            (response.conflict_ts, response.conflict_key) =
                (commit_ts.into_inner(), key.raw().into_bytes().into());
        }
        Ok(response)
    }

    async fn await_keys(&self, request: &Request, wanted: AwaitKeys) -> Result<Response, CommandError> {
        let region = self.regions.check(request.context.as_ref()).map_err(CommandError::Region)?;
        api::check_keys(request.context.as_ref(), KeyMode::Txn, wanted.keys.iter().map(|key| &key[..]))?;
        let keys = convert::data_keys(&region, &wanted.keys).map_err(CommandError::Region)?;
        let mode = if wanted.is_shared { LockMode::Shared } else { LockMode::Exclusive };
        self.range_request(&region, request).await_keys(&keys, mode).await?;
        Ok(Response::default())
    }

    async fn intend(&self, request: &Request, intend: Intend) -> Result<Response, CommandError> {
        let context = request.context.as_ref();
        let region = self.regions.check(context).map_err(CommandError::Region)?;
        let keys = intend.writes.iter().map(|write| &write.key[..]);
        api::check_keys(context, KeyMode::Txn, keys.clone())?;
        self.config.limits().check_keys(keys)?;
        if !intend.is_probe {
            self.scheduler.pessimistic.check_room(StartTs::new(request.start_ts))?;
        }
        let mut writes = Vec::with_capacity(intend.writes.len());
        for write in &intend.writes {
            region.check_key(&write.key).map_err(CommandError::Region)?;
            writes.push((
                DataKey::from_raw(&write.key),
                if write.is_delete { Access::Write } else { Access::Insert },
            ));
        }
        if intend.reservation != 0 {
            let keys: Vec<DataKey> = writes.into_iter().map(|(key, _)| key).collect();
            if intend.is_probe || !keys.is_sorted() {
                return Err(CommandError::Invalid {
                    reason: "a reservation needs sorted keys, and is no probe",
                });
            }
            let request = self.range_request(&region, request);
            let is_reserved = on_heap(|| request.reserve(&keys, intend.reservation)).await?;
            return Ok(Response { is_reserved, ..Default::default() });
        }
        self.range_request(&region, request).intend(&writes, intend.is_probe).await?;
        Ok(Response::default())
    }

    async fn confirm_ranges(&self, request: &Request, confirm: Confirm) -> Result<Response, CommandError> {
        let (context, start_ts) = (request.context.as_ref(), StartTs::new(request.start_ts));
        let region = self.regions.check(context).map_err(CommandError::Region)?;
        let commit_ts = TimeStamp::new(confirm.commit_ts);
        if commit_ts <= start_ts.0 || commit_ts.is_max() {
            return Err(CommandError::Invalid { reason: "confirming range locks needs a commit timestamp" });
        }
        self.scheduler.concurrency.note_read(commit_ts);
        for claim in &confirm.claims {
            let span = span_in(&region, context, &claim.start, &claim.end)?;
            if self
                .lease_of(claim)
                .is_some_and(|lease| self.scheduler.pessimistic.ranges.is_held(start_ts, lease))
            {
                continue;
            }
            // In the order in which a write advances, so that none is missed.
            let mut violation = None;
            if claim.lease.is_some() {
                // Before an upgrade is finalized, leader transfers do not pass ranges on.
                let must_be_held = claim.must_be_held && meta::is_finalized(&*self.scheduler.engine)?;
                violation = self.scheduler.first_intruder(&span, start_ts, must_be_held).await?;
            }
            if violation.is_none() {
                violation =
                    self.scheduler.first_violation(&span, start_ts, TimeStamp::new(claim.read_ts)).await?;
            }
            if let Some(key) = violation {
                return Err(CommandError::PessimisticLockNotFound { key: key.raw(), start_ts });
            }
        }
        // Another store may have begun to lead while the data was read.
        region.check_service().map_err(CommandError::Region)?;
        Ok(Response::default())
    }

    /// The lease under which the store holds all ranges that a commit claims.
    pub(super) fn common_lease(&self, commit: &Commit) -> Option<u64> {
        let claims = commit.ranges.as_ref()?;
        let lease = self.lease_of(claims.first()?);
        lease.filter(|_| claims.iter().all(|claim| self.lease_of(claim) == lease))
    }

    /// Runs a command for the whole store, which returns a lease. If the request names a region, the store must lead it
    /// throughout, so that the command cannot miss ranges that are on their way between leaders.
    fn as_leader(
        &self,
        request: &Request,
        run: impl FnOnce() -> Option<u64>,
    ) -> Result<Response, CommandError> {
        let context = request.context.as_ref().filter(|context| context.region_id != 0);
        let region = context
            .map(|context| self.regions.check(Some(context)))
            .transpose()
            .map_err(CommandError::Region)?;
        let lease = run().map(|number| self.lease(number));
        region.map_or(Ok(()), |region| region.check_service()).map_err(CommandError::Region)?;
        Ok(Response { lease, ..Default::default() })
    }

    fn range_request<'r>(&'r self, region: &'r Region, request: &Request) -> RangeRequest<'r> {
        let (start_ts, wait) = (StartTs::new(request.start_ts), Duration::from_millis(request.wait_ms));
        let tag = current_tag().unwrap_or_default();
        RangeRequest {
            scheduler: self.scheduler,
            region,
            holder: Holder { start_ts, ttl_ms: request.ttl_ms, locked_ts: start_ts.0, tag },
            weight: request.weight,
            deadline: (!wait.is_zero()).then(|| Instant::now() + wait.min(self.config.lock_wait_max)),
            is_repeated: wait > self.config.lock_wait_max,
            ticket: None,
            is_descending: false,
            branch_keys: None,
        }
    }

    fn lease(&self, number: u64) -> Lease {
        let store_opened_ts = self.scheduler.pessimistic.ranges.opened_ts.into_inner();
        Lease { store_id: self.store_id, store_opened_ts, number }
    }

    /// The number of a claim's lease, if this process has issued it.
    fn lease_of(&self, claim: &Claim) -> Option<u64> {
        claim.lease.filter(|lease| *lease == self.lease(lease.number)).map(|lease| lease.number)
    }
}

/// Converts a range, which must be bounded, not empty, and inside the region.
fn span_in(
    region: &Region,
    context: Option<&Context>,
    start: &[u8],
    end: &[u8],
) -> Result<Span, CommandError> {
    if start >= end {
        return Err(CommandError::Invalid { reason: "a locked range must end after its start" });
    }
    api::check_range(context, KeyMode::Txn, start, end)?;
    region.check_key(start).map_err(CommandError::Region)?;
    if *end != region.raw_end[..] {
        region.check_key(end).map_err(CommandError::Region)?;
    }
    Ok(DataKey::from_raw(start)..DataKey::from_raw(end))
}

#[cold]
fn refusal(error: &CommandError) -> Response {
    match error.to_wire() {
        WireError::Region(error) => Response { region_error: Some(error), ..Default::default() },
        WireError::Key(error) => Response { error: Some(error), ..Default::default() },
    }
}
