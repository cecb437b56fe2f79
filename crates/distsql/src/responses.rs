//! The responses of stores that a SQL node keeps, in one store with one budget.
//!
//! An entry is valid either while the data of its region has the same version, which the store confirms
//! ([`result_cache`](crate::result_cache)), or while its table is leased ([`table_cache`](crate::table_cache)).

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use moka::sync::Cache;
use tidewater_codec::StartTs;
use tidewater_resource::internal::memory::{Class, Consumer, budget};
use tidewater_txn::RegionTask;

use crate::table_cache::TableState;

/// Bytes of all requests and responses.
const CACHE_BYTES_MAX: u64 = 128 << 20;
/// What an entry takes beside them.
const ENTRY_BYTES: usize = 160;
/// Bytes of one request.
const REQUEST_BYTES_MAX: usize = 16 << 10;

/// Clones share their entries.
#[derive(Clone)]
pub(crate) struct Responses(Arc<Shared>);

struct Shared {
    entries: Cache<Request, Response>,
    /// The bound under memory pressure. The capacity of `entries` cannot change.
    allowed: AtomicU64,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Request {
    /// The lease that validates the response; `None` if its version does.
    pub(crate) lease: Option<TableState>,
    pub(crate) bytes: Bytes,
}

#[derive(Clone, Default)]
pub(crate) struct Response {
    /// `None` if a key has no value.
    pub(crate) data: Option<Bytes>,
    /// What is left of a scan.
    pub(crate) rest: Vec<RegionTask>,
    /// The version of the region's data, without a lease.
    pub(crate) version: u64,
    /// When that version was read.
    pub(crate) ts: StartTs,
    pub(crate) scanned_keys: u64,
}

impl Default for Responses {
    fn default() -> Self {
        let capacity = budget().share(32, 1 << 20, CACHE_BYTES_MAX);
        let entries = Cache::builder().max_capacity(capacity).weigher(weight).build();
        Self(budget().track("result cache", Class::Cache, Shared { entries, allowed: u64::MAX.into() }))
    }
}

impl Responses {
    pub(crate) fn get(&self, request: &Request) -> Option<Response> {
        self.0.entries.get(request)
    }

    pub(crate) fn put(&self, request: Request, response: Response) {
        if self.0.entries.weighted_size() >= self.0.allowed.load(Ordering::Relaxed) {
            return;
        }
        // A copy: the data may be a part of a greater buffer.
        let data = response.data.as_deref().map(Bytes::copy_from_slice);
        self.0.entries.insert(request, Response { data, ..response });
    }
}

impl Consumer for Shared {
    fn bytes(&self) -> u64 {
        self.entries.run_pending_tasks();
        self.entries.weighted_size()
    }

    fn capacity(&self) -> Option<u64> {
        self.entries.policy().max_capacity()
    }

    fn restrict(&self, bytes_max: u64) {
        self.allowed.store(bytes_max, Ordering::Relaxed);
        let mut excess = self.bytes().saturating_sub(bytes_max);
        for (request, response) in &self.entries {
            if excess == 0 {
                break;
            }
            excess = excess.saturating_sub(weight(&request, &response).into());
            self.entries.invalidate(&*request);
        }
        self.entries.run_pending_tasks();
    }
}

fn weight(request: &Request, response: &Response) -> u32 {
    // The rest of a scan has no more ranges than its request.
    let copies = if response.rest.is_empty() { 1 } else { 2 };
    let bytes = ENTRY_BYTES + copies * request.bytes.len() + response.data.as_ref().map_or(0, Bytes::len);
    u32::try_from(bytes).unwrap_or(u32::MAX)
}

/// Names the store, the region with its epoch, the fragment byte for byte, and the ranges. `None` if that is too long.
pub(crate) fn describe(fragment: &Bytes, task: &RegionTask) -> Option<Vec<u8>> {
    if fragment.len() > REQUEST_BYTES_MAX {
        return None;
    }
    let mut bytes = Vec::with_capacity(fragment.len() + 64);
    let (version, conf_ver) = task.region.epoch();
    for number in [task.region.leader_store(), task.region.id(), version, conf_ver, fragment.len() as u64] {
        bytes.extend_from_slice(&number.to_be_bytes());
    }
    bytes.extend_from_slice(fragment);
    for bound in task.ranges.iter().flat_map(|Range { start, end }| [start.as_bytes(), end.as_bytes()]) {
        bytes.extend_from_slice(&(bound.len() as u64).to_be_bytes());
        bytes.extend_from_slice(bound);
        if bytes.len() > REQUEST_BYTES_MAX {
            return None;
        }
    }
    Some(bytes)
}
