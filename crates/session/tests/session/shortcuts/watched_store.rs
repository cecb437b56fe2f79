//! A store that records the calls and messages that concern one table.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_codec::{PhysicalTableId, physical_key};
use tidewater_proto::internal::command::{Command, EntryVisitor, Outcome, Read};
use tidewater_proto::{Keys, StoreRequest, StoreResponse, StoreService, TransportError};

#[derive(Clone, Default)]
pub struct Traffic {
    /// The table that is watched.
    pub table: Option<PhysicalTableId>,
    pub gets: usize,
    pub direct_gets: usize,
    /// The direct gets without a timestamp.
    pub latest_gets: usize,
    pub direct_get_bytes: usize,
    pub direct_scans: usize,
    /// Locks of one key that do not wait.
    pub direct_locks: usize,
    pub locks_with_values: usize,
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
        if let StoreRequest::Get(get) = &request {
            self.record(&get.key, |traffic| traffic.gets += 1);
        }
        let key = match &request {
            StoreRequest::Coprocessor(request) => request.ranges.first().map(|range| range.start.to_vec()),
            _ => None,
        };
        let response = self.0.call(request).await?;
        if let StoreResponse::Coprocessor(page) = &response {
            self.record(&key.unwrap_or_default(), |traffic| {
                traffic.fragments += 1;
                traffic.fragment_bytes += page.data.len();
                traffic.cache_hits += usize::from(page.is_cache_hit);
            });
        }
        Ok(response)
    }

    fn execute(&self, command: Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        match &command {
            Command::Lock(lock) => self.record(&lock.keys[0].key, |traffic| {
                traffic.direct_locks += usize::from(lock.wait.is_none());
                traffic.locks_with_values += usize::from(lock.returns_values);
            }),
            Command::Commit(commit) => {
                self.record(&commit.mutations[0].key, |traffic| traffic.prewrites += 1)
            }
            Command::Confirm(_) | Command::Compact(_) => {}
        }
        self.0.execute(command)
    }

    fn is_local(&self) -> bool {
        true
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        let mut bytes = 0;
        let elapsed = self.0.read_now(read, &mut |position, key, entry| {
            bytes += entry.value().map_or(0, <[u8]>::len);
            visit(position, key, entry)
        });
        self.record(read.parts.first()?.start(), |traffic| match read.parts {
            [Keys::One(_)] => {
                traffic.direct_gets += 1;
                traffic.latest_gets += usize::from(read.ts == u64::MAX);
                traffic.direct_get_bytes += bytes;
            }
            _ => traffic.direct_scans += 1,
        });
        elapsed
    }
}
