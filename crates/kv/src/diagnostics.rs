//! Responds to diagnostics requests. They read only the store's memory.

use prost::Message;
use tidewater_proto::diagnosticspb::{HeldLock, Request, Response, request::Subject};
use tidewater_proto::{StoreResponse, coprocessor};

use crate::key_traffic::KeyTraffic;
use crate::mvcc::data_range;
use crate::scheduler::Scheduler;

/// Locks or waits in one response.
const ENTRIES_MAX: usize = 100_000;

pub(crate) fn respond(
    scheduler: &Scheduler,
    traffic: &KeyTraffic,
    now_unix_s: i64,
    request: &[u8],
) -> StoreResponse {
    let Ok(Request { subject: Some(subject) }) = Request::decode(request) else {
        let other_error = "malformed or unsupported diagnostics request".to_owned();
        return StoreResponse::Coprocessor(coprocessor::Response { other_error, ..Default::default() });
    };
    let mut response = Response::default();
    match subject {
        Subject::LockWaits(_) => {
            (response.waits, response.is_truncated) =
                limited(ENTRIES_MAX, |limit| scheduler.waits.current(limit));
        }
        Subject::HeldLocksMax(wanted) => {
            (response.locks, response.is_truncated) =
                limited(ENTRIES_MAX.min(wanted as usize), |limit| held_locks(scheduler, limit));
        }
        Subject::LockWaitHistory(_) => {
            response.waits = scheduler.waits.finished();
            // The range locks that have blocked requests, each at the key of the conflict.
            response.locks = scheduler.waits.range_conflicts();
        }
        Subject::Deadlocks(_) => response.deadlocks = scheduler.waits.deadlocks(),
        Subject::TrafficSeconds(seconds) => response.traffic = traffic.recent(now_unix_s, seconds),
        // A client in this process already has its spans. The gRPC server retains those of other clients.
        Subject::Spans(_) => {}
    }
    response.to_store_response()
}

/// At most `limit` items, and whether there are more.
fn limited<T>(limit: usize, list: impl FnOnce(usize) -> Vec<T>) -> (Vec<T>, bool) {
    let mut items = list(limit + 1);
    let has_more = items.len() > limit;
    items.truncate(limit);
    (items, has_more)
}

/// Contended keys come first, so that the limit does not hide a blocker.
fn held_locks(scheduler: &Scheduler, limit: usize) -> Vec<HeldLock> {
    let contended = scheduler.waits.contended_keys();
    let (lower, upper) = data_range(&[], &[]);
    let mut others = scheduler.pessimistic.keys(&lower, &upper, limit);
    others.retain(|key| contended.binary_search(key).is_err());
    let locks = contended.iter().chain(&others).flat_map(|key| {
        let owners = scheduler.pessimistic.owners(key).into_iter();
        owners.map(|owner| HeldLock { key: key.raw().into_bytes().into(), owner: Some(owner) })
    });
    locks.take(limit).collect()
}
