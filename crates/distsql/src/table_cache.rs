//! What a SQL node has read of cached tables. While a table is known not to change, a read that was made before is
//! answered from here, without a request to a store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use tidewater_codec::{Key, PhysicalTableId, physical_key};
use tidewater_txn::RegionTask;

use crate::responses::{Request, Response, Responses, describe};
use crate::result_cache::ResultCache;

/// Answers of stores about cached tables; shared by the sessions of a SQL node.
#[derive(Default)]
pub struct TableCache {
    responses: Responses,
    hits: AtomicU64,
}

/// Names a span of time in which the rows and the description of a table stay the same.
pub type TableState = [u64; 2];

/// The cached tables that a statement reads, in the states that its snapshot sees.
pub struct CachedReads {
    /// Where the answers are.
    pub cache: Arc<TableCache>,
    /// By the places of the tables' keys.
    pub states: BTreeMap<PhysicalTableId, TableState>,
}

/// The place of one request's answer.
pub(crate) struct Slot<'c> {
    cache: &'c TableCache,
    key: Request,
}

/// A table cache that shares the entries and the budget of a result cache.
pub fn table_cache_beside(results: &ResultCache) -> TableCache {
    TableCache { responses: results.responses.clone(), hits: AtomicU64::new(0) }
}

impl TableCache {
    /// Requests that were saved so far.
    pub fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }
}

impl CachedReads {
    /// For the value of a key, if that is of a cached table.
    pub(crate) fn of_key(&self, key: &Key) -> Option<Slot<'_>> {
        self.slot(key, || Some([&b"k"[..], key.as_bytes()].concat()))
    }

    /// For a page of a scan.
    pub(crate) fn of_page(&self, fragment: &Bytes, task: &RegionTask, page_rows: u64) -> Option<Slot<'_>> {
        let request = || Some([&b"s"[..], &page_rows.to_be_bytes()[..], &describe(fragment, task)?].concat());
        self.slot(&task.ranges.first()?.start, request)
    }

    fn slot(&self, key: &Key, request: impl FnOnce() -> Option<Vec<u8>>) -> Option<Slot<'_>> {
        let state = *self.states.get(&physical_key::table_of(key.as_bytes())?)?;
        Some(Slot { cache: &self.cache, key: Request { lease: Some(state), bytes: request()?.into() } })
    }
}

impl Slot<'_> {
    pub(crate) fn get(&self) -> Option<Response> {
        self.cache.responses.get(&self.key).inspect(|_| _ = self.cache.hits.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn put(self, data: Option<&Bytes>, rest: &[RegionTask]) {
        self.cache
            .responses
            .put(self.key, Response { data: data.cloned(), rest: rest.to_vec(), ..Response::default() });
    }
}
