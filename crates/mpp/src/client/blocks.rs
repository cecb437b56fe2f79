//! Where the blocks of a region's column files start. Placement weighs regions and cuts them by these keys.
//!
//! Outdated or missing keys make the shares of the stores uneven and have no other effect.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use tidewater_distsql::columnar_block_starts;
use tidewater_txn::{ColumnarRoute, Region, TxnClient};
use tokio::time::{Instant, timeout};

const AGE_MAX: Duration = Duration::from_secs(30);
const CACHE_BYTES_MAX: usize = 16 << 20;
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// Ascending keys.
pub(super) type BlockStarts = Arc<[Bytes]>;

#[derive(Default)]
pub(super) struct BlockCache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    by_region: BTreeMap<u64, (BlockStarts, Instant)>,
    /// Includes the entries that have been replaced.
    bytes: usize,
}

impl BlockCache {
    /// Returns the keys for each route. A store that fails contributes none.
    pub(super) async fn load(&self, client: &TxnClient, routes: &[ColumnarRoute]) -> Vec<BlockStarts> {
        join_all(routes.iter().map(|route| self.of_region(client, route.store_id, &route.task.region))).await
    }

    async fn of_region(&self, client: &TxnClient, store_id: u64, region: &Region) -> BlockStarts {
        let known = self.0.lock().by_region.get(&region.id()).cloned();
        if let Some((starts, _)) = known.filter(|(_, at)| at.elapsed() < AGE_MAX) {
            return starts;
        }
        let request = columnar_block_starts(client, store_id, region);
        let Ok(Ok(starts)) = timeout(REQUEST_TIMEOUT, request).await else { return Arc::default() };
        let (starts, mut entries) = (BlockStarts::from(starts), self.0.lock());
        // Files that are being built may be complete by the next query.
        if !starts.is_empty() {
            if entries.bytes > CACHE_BYTES_MAX {
                *entries = Entries::default();
            }
            entries.bytes += starts.iter().map(|key| size_of::<Bytes>() + key.len()).sum::<usize>();
            entries.by_region.insert(region.id(), (Arc::clone(&starts), Instant::now()));
        }
        starts
    }
}
