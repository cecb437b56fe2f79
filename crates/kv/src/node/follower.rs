//! Reads at replicas that do not lead.
//!
//! A follower that is asked for a snapshot asks its leader first how far the log had come: everything that was
//! committed before is at or below that index, and what is being committed has been told of the read and comes above it
//! (Raft, section 6.4; TiKV's follower read). A stale read does without: the leader told some time ago up to which
//! timestamp nothing can appear any more once a certain index is applied. In both cases whoever refuses answers with a
//! region error, and clients go to the leader.
//!
//! Nothing stops a follower from being removed while it reads. So after the read, and before the answer leaves, the
//! replica has to be what it was before: it stops being that before its data goes.

use std::{ops::Deref, sync::Arc, time::Duration};

use tidewater_codec::TimeStamp;
use tidewater_proto::internal::command::{EntryVisitor, Read};
use tidewater_proto::{StoreRequest, StoreResponse, coprocessor as wire, errorpb, kvrpcpb};
use tokio::time::timeout;

use super::{ErrorSlots, Node, read::bounds_of};
use crate::{
    commands::read::ReadOptions,
    mvcc::{IsolationLevel, PassableLocks},
    region::{Region, RegionError, RegionGuard, not_leader},
    replicas::{FollowerRead, not_ready},
    safe_ts::is_stale,
};

/// How long the leader delays a read index for commits in progress.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(1);

/// Where a read reads.
pub(super) enum ReadAt {
    /// At the replica that leads, or at the only one.
    Leader(RegionGuard),
    /// At another one, which has all that the read may see.
    Follower(FollowerRead),
}

impl Deref for ReadAt {
    type Target = Arc<Region>;

    fn deref(&self) -> &Arc<Region> {
        match self {
            Self::Leader(guard) => guard,
            Self::Follower(read) => &read.region,
        }
    }
}

/// What a request that a follower may serve reads: its context, timestamp and ranges.
fn demand(request: &StoreRequest) -> Option<(&kvrpcpb::Context, u64, Vec<kvrpcpb::KeyRange>)> {
    let point = |key: &bytes::Bytes| {
        let end_key = [&key[..], &[0]].concat().into();
        kvrpcpb::KeyRange { start_key: key.clone(), end_key }
    };
    let (context, read_ts, ranges) = match request {
        StoreRequest::Get(request) => (&request.context, request.version, vec![point(&request.key)]),
        StoreRequest::BatchGet(request) => {
            (&request.context, request.version, request.keys.iter().map(point).collect())
        }
        StoreRequest::Scan(request) => {
            let (start, end) = bounds_of(request);
            let range = kvrpcpb::KeyRange { start_key: start.clone(), end_key: end.clone() };
            (&request.context, request.version, vec![range])
        }
        StoreRequest::Coprocessor(request) => {
            let range = |range: &wire::KeyRange| kvrpcpb::KeyRange {
                start_key: range.start.clone(),
                end_key: range.end.clone(),
            };
            (&request.context, request.start_ts, request.ranges.iter().map(range).collect())
        }
        _ => return None,
    };
    let context = context.as_ref().filter(|context| may_follow(Some(*context)))?;
    Some((context, read_ts, ranges))
}

/// Whether a request may be served by a replica that does not lead.
pub(super) fn may_follow(context: Option<&kvrpcpb::Context>) -> bool {
    context.is_some_and(|context| context.replica_read || context.stale_read)
}

impl Node {
    pub(super) fn as_leader(&self, context: Option<&kvrpcpb::Context>) -> Result<ReadAt, RegionError> {
        self.regions.check(context).map(ReadAt::Leader)
    }

    /// Adapts the options of a read to the replica that serves it.
    pub(super) fn read_options(
        &self,
        region: &ReadAt,
        context: &kvrpcpb::Context,
        options: ReadOptions,
    ) -> Result<ReadOptions, RegionError> {
        if let ReadAt::Follower(read) = region {
            let isolation = if read.is_stale { IsolationLevel::ReadCommitted } else { options.isolation };
            return Ok(ReadOptions { isolation, is_follower: true, ..options });
        }
        if !is_stale(Some(context)) {
            return Ok(options);
        }
        let (safe_ts, version) = (self.safe_ts.get(), options.read_ts.into_inner());
        if version <= safe_ts {
            return Ok(ReadOptions { isolation: IsolationLevel::ReadCommitted, ..options });
        }
        Err(Box::new(errorpb::Error {
            message: format!("stale reads are served up to {safe_ts}, not at {version}"),
            data_is_not_ready: Some(errorpb::DataIsNotReady {
                region_id: region.id(),
                peer_id: region.peer.id,
                safe_ts,
            }),
            ..Default::default()
        }))
    }

    /// Carries a read out at a replica that does not lead, if that is asked for and there is one; else gives the
    /// request back.
    pub(super) async fn read_as_follower(
        &self,
        request: StoreRequest,
    ) -> Result<StoreResponse, StoreRequest> {
        let Some((context, read_ts, ranges)) = demand(&request) else { return Err(request) };
        let Some(replicas) = &self.replicas else { return Err(request) };
        let replica = replicas.get(context.region_id);
        let (Some(replica), None) = (replica, self.regions.get(context.region_id)) else {
            return Err(request);
        };
        let refuse = refusal_of(&request);
        let read = match replicas.admit(replica, context, read_ts, ranges).await {
            Ok(read) => read,
            Err(error) => return Ok(refuse(*error)),
        };
        metrics::counter!("tidewater_kv_follower_reads_total").increment(1);
        let check = read.clone();
        let at = Ok(ReadAt::Follower(read));
        let response = match request {
            StoreRequest::Get(request) => StoreResponse::Get(self.get(&request, at)),
            StoreRequest::BatchGet(request) => StoreResponse::BatchGet(self.batch_get(&request, at)),
            StoreRequest::Scan(request) => StoreResponse::Scan(self.scan(&request, at)),
            StoreRequest::Coprocessor(request) => {
                StoreResponse::Coprocessor(self.fragment(request, at).await)
            }
            request => return Err(request),
        };
        // A client that resolves a lock retries at once, and at the same index it would find the lock again.
        if !matches!(&response, StoreResponse::Coprocessor(page) if page.locked.is_none()) {
            check.forget_read_index(read_ts);
        }
        match check.holds() {
            true => Ok(response),
            false => Ok(refuse(*not_ready(check.region.id(), "the replica changed during the read"))),
        }
    }

    /// Reads at a follower that has closed the timestamp. After `None`, the visited entries are void.
    pub(super) fn read_closed(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<()> {
        let context = read.context;
        if context.stale_read || context.isolation_level() != kvrpcpb::IsolationLevel::Si {
            return None;
        }
        let admitted = self.replicas.as_ref()?.admit_now(context, read.ts)?;
        super::read::read(self, &ReadAt::Follower(admitted.clone()), read, visit).ok()?;
        admitted.holds().then(|| metrics::counter!("tidewater_kv_follower_reads_total").increment(1))
    }

    /// The leader's side: how far the log has come that a read has to see. With a timestamp the read is announced,
    /// without one the answer tells up to which timestamp nothing can appear any more.
    pub(super) async fn read_index(&self, request: kvrpcpb::ReadIndexRequest) -> kvrpcpb::ReadIndexResponse {
        if request.start_ts == 0 {
            self.safe_ts.refresh(self, u64::MAX).await;
        }
        // Under steady writes a large range nearly always has a commit in progress.
        let commits = async {
            for range in &request.ranges {
                self.scheduler
                    .await_writers_in(&range.start_key, &range.end_key, TimeStamp::new(request.start_ts))
                    .await;
            }
        };
        let _ = timeout(COMMIT_WAIT_MAX, commits).await;
        let refuse = |error: RegionError| kvrpcpb::ReadIndexResponse {
            region_error: Some(*error),
            ..Default::default()
        };
        let region = match self.regions.check(request.context.as_ref()) {
            Ok(region) => region,
            Err(error) => return refuse(error),
        };
        // It is void if the region came after it was found.
        let safe_ts = self.safe_ts.get();
        let concurrency = &self.scheduler.concurrency;
        let read_ts = TimeStamp::new(request.start_ts);
        concurrency.note_read(read_ts);
        for range in &request.ranges {
            let (start, end) = region.clamp(&range.start_key, &range.end_key);
            let checked = concurrency.check_range(start, end, read_ts, &PassableLocks::default());
            if checked.is_err() {
                return kvrpcpb::ReadIndexResponse {
                    locked: Some(kvrpcpb::LockInfo::default()),
                    ..Default::default()
                };
            }
        }
        let applied = region.lead.as_ref().and_then(|lead| lead.group.applied_index());
        match applied {
            Some(read_index) => kvrpcpb::ReadIndexResponse { read_index, safe_ts, ..Default::default() },
            None => refuse(not_leader(region.id(), None)),
        }
    }
}

/// Makes answers of the request's kind that refuse it.
fn refusal_of(request: &StoreRequest) -> fn(errorpb::Error) -> StoreResponse {
    match request {
        StoreRequest::Get(_) => |error| StoreResponse::Get(ErrorSlots::region(error)),
        StoreRequest::BatchGet(_) => |error| StoreResponse::BatchGet(ErrorSlots::region(error)),
        StoreRequest::Scan(_) => |error| StoreResponse::Scan(ErrorSlots::region(error)),
        _ => |error| {
            StoreResponse::Coprocessor(wire::Response { region_error: Some(error), ..Default::default() })
        },
    }
}
