//! A store that records the calls and messages that concern one table.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_proto::kvrpcpb::Context;
use tidewater_proto::{
    DirectStore, KeyLock, Keys, StoreRequest, StoreResponse, StoreService, TransportError, Visitor,
};

#[derive(Clone, Default)]
pub struct Traffic {
    /// The table that is watched.
    pub table: Option<PhysicalTableId>,
    pub direct_gets: usize,
    /// The direct gets without a timestamp.
    pub latest_gets: usize,
    pub direct_get_bytes: usize,
    pub direct_scans: usize,
    pub direct_locks: usize,
    pub fragments: usize,
    pub fragment_bytes: usize,
    pub cache_hits: usize,
    pub prewrites: usize,
}

pub struct WatchedStore(pub Arc<dyn StoreService>, pub Arc<Mutex<Traffic>>);

impl WatchedStore {
    fn record(&self, key: &[u8], record: impl FnOnce(&mut Traffic)) {
        let mut traffic = self.1.lock();
        if traffic.table.is_some() && physical_key::table_of(key) == traffic.table {
            record(&mut traffic);
        }
    }
}

#[async_trait]
impl StoreService for WatchedStore {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let key = match &request {
            StoreRequest::Coprocessor(request) => request.ranges.first().map(|range| range.start.to_vec()),
            StoreRequest::Prewrite(request) => request.mutations.first().map(|first| first.key.to_vec()),
            _ => None,
        };
        let response = self.0.call(request).await?;
        self.record(&key.unwrap_or_default(), |traffic| match &response {
            StoreResponse::Coprocessor(page) => {
                traffic.fragments += 1;
                traffic.fragment_bytes += page.data.len();
                traffic.cache_hits += usize::from(page.is_cache_hit);
            }
            _ => traffic.prewrites += 1,
        });
        Ok(response)
    }

    fn direct(&self) -> Option<&dyn DirectStore> {
        Some(self)
    }
}

impl DirectStore for WatchedStore {
    fn get(&self, context: &Context, key: &[u8], version: u64) -> Option<(Option<Bytes>, Duration)> {
        let (value, elapsed) = self.0.direct()?.get(context, key, version)?;
        self.record(key, |traffic| {
            traffic.direct_gets += 1;
            traffic.latest_gets += usize::from(version == u64::MAX);
            traffic.direct_get_bytes += value.as_ref().map_or(0, Bytes::len);
        });
        Some((value, elapsed))
    }

    fn read(
        &self,
        context: &Context,
        parts: &[Keys<'_>],
        version: u64,
        visit: &mut Visitor<'_>,
    ) -> Option<(u64, Duration)> {
        self.record(parts.first()?.start(), |traffic| traffic.direct_scans += 1);
        self.0.direct()?.read(context, parts, version, visit)
    }

    fn lock(&self, context: &Context, lock: &KeyLock<'_>) -> Option<((bool, u64), Duration)> {
        self.record(lock.key, |traffic| traffic.direct_locks += 1);
        self.0.direct()?.lock(context, lock)
    }
}
