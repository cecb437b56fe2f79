//! The calls from the SQL layer of a standalone server to its store.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tidewater_codec::{Key, large_value, physical_key};
use tidewater_kv::Node;
use tidewater_proto::{
    COMMAND_NAMES, DirectStore, KeyLock, Keys, StoreRequest, StoreResponse, StoreService, TransportError,
    Visitor, command_index, kvrpcpb,
};

use super::StandaloneBug;
use crate::coverage::Path;
use crate::history::History;
use crate::journal::Journal;
use crate::life::Life;
use crate::network::Place;
use crate::range_lock;
use crate::sabotage::RangeMeddler;
use crate::store::{brief, encode};

const WAY: (Place, Place) = (Place::Sql(0), Place::Store(0));
/// How often a thread is descheduled for long, and for how long.
const STALL_PROBABILITY: f64 = 0.005;
const STALL_MILLIS: std::ops::Range<u64> = 20..300;

/// Delays and records the calls of one process, and applies its planted bug.
pub(super) struct Link {
    pub(super) store: Arc<dyn StoreService>,
    /// Set when the database is open, so that the system tables are created and loaded without the bug.
    pub(super) node: Arc<OnceLock<Weak<Node>>>,
    pub(super) life: Life,
    pub(super) bug: Option<StandaloneBug>,
    pub(super) range_meddler: Arc<RangeMeddler>,
    pub(super) rng: Mutex<SmallRng>,
    pub(super) history: Arc<History>,
    pub(super) journal: Arc<Journal>,
}

impl Link {
    fn bug(&self) -> Option<StandaloneBug> {
        self.node.get().and(self.bug)
    }

    fn count(&self, path: Path) {
        if self.node.get().is_some() && !self.life.is_over() {
            self.history.coverage.count(path);
        }
    }

    /// Always yields. If the process has crashed during a request, its client thus learns of that before the response.
    async fn pause(&self) {
        let millis = {
            let mut rng = self.rng.lock();
            let range = if rng.random_bool(STALL_PROBABILITY) { STALL_MILLIS } else { 0..3 };
            rng.random_range(range)
        };
        match millis {
            0 => tokio::task::yield_now().await,
            _ => tokio::time::sleep(Duration::from_millis(millis)).await,
        }
    }

    /// The index of the first mutation in the last region, if a one-phase commit of table data has several regions.
    fn last_region(&self, request: &kvrpcpb::PrewriteRequest) -> Option<usize> {
        let is_table_data = physical_key::table_of(&request.mutations.first()?.key).is_some();
        let node = self.node.get()?.upgrade().filter(|_| request.across_regions && is_table_data)?;
        let regions = node.served_regions();
        let region_of = |mutation: &kvrpcpb::Mutation| {
            let key = Key::new(&mutation.key[..]).encode().into_bytes();
            regions.iter().filter(|region| region.start_key[..] <= key[..]).count()
        };
        // Shared locks to confirm follow the writes.
        let writes = request.mutations.iter().take_while(|mutation| mutation.op() != kvrpcpb::Op::SharedLock);
        let places: Vec<_> = writes.map(region_of).collect();
        places.iter().position(|place| Some(place) == places.last()).filter(|first| *first > 0)
    }

    /// Returns the paths that a prewrite uses if it commits.
    fn inspect_prewrite(&self, request: &mut kvrpcpb::PrewriteRequest) -> Vec<Path> {
        let last_region = self.last_region(request);
        let kept =
            request.context.as_ref().and_then(|context| large_value::parse_hint(&context.request_source));
        if let Some(bug) = self.bug() {
            bug.alter_prewrite(request, last_region);
        }
        let keeps_values = kept.is_some_and(|columns| !columns.is_empty());
        let paths =
            [last_region.map(|_| Path::CommitAcrossRegions), keeps_values.then_some(Path::KeptLargeValue)];
        paths.into_iter().flatten().collect()
    }

    fn note_direct(&self, path: Path, key: &[u8], ts: u64) {
        self.count(path);
        if !self.life.is_over() {
            let content = [key, &ts.to_be_bytes()].concat();
            self.journal
                .message(WAY, "direct", &content, || format!(" {path:?} {} at {ts}", key.escape_ascii()));
        }
    }

    fn read_version(&self, key: &[u8], version: u64) -> u64 {
        let is_affected =
            self.bug() == Some(StandaloneBug::DirectReadLatest) && physical_key::table_of(key).is_some();
        if is_affected { u64::MAX } else { version }
    }
}

#[async_trait]
impl StoreService for Link {
    async fn call(&self, mut request: StoreRequest) -> Result<StoreResponse, TransportError> {
        self.pause().await;
        // A crashed process continues on an engine that nobody reads again, so that its tasks can end.
        if !self.life.is_over() {
            self.journal
                .message(WAY, COMMAND_NAMES[command_index(&request)], &encode(&request), || brief(&request));
        }
        if let Some(node) = self.node.get().and_then(Weak::upgrade).filter(|_| !self.life.is_over()) {
            self.range_meddler.arrival(&mut request, &node).await;
        }
        let commit_paths =
            range_lock::with_prewrite(&mut request, |prewrite| self.inspect_prewrite(prewrite));
        let cached_version = match &request {
            StoreRequest::Coprocessor(request) => request.cache_if_match_version,
            _ => 0,
        };
        let mut response = self.store.call(request).await;
        if let Some(paths) = commit_paths
            && response.as_ref().is_ok_and(range_lock::has_committed)
        {
            paths.into_iter().for_each(|path| self.count(path));
        }
        match &mut response {
            Ok(StoreResponse::Coprocessor(response)) if response.is_cache_hit => {
                self.count(Path::CachedResponse)
            }
            Ok(StoreResponse::Coprocessor(response))
                if self.bug() == Some(StandaloneBug::StaleCachedResponse) =>
            {
                response.is_cache_hit = cached_version != 0;
            }
            _ => {}
        }
        self.pause().await;
        response
    }

    fn direct(&self) -> Option<&dyn DirectStore> {
        self.store.direct().map(|_| self as &dyn DirectStore)
    }
}

impl DirectStore for Link {
    fn get(&self, context: &kvrpcpb::Context, key: &[u8], version: u64) -> Option<(Option<Bytes>, Duration)> {
        let found = self.store.direct()?.get(context, key, self.read_version(key, version))?;
        self.note_direct(Path::DirectGet, key, version);
        Some(found)
    }

    fn read(
        &self,
        context: &kvrpcpb::Context,
        parts: &[Keys<'_>],
        version: u64,
        visit: &mut Visitor<'_>,
    ) -> Option<(u64, Duration)> {
        let first = *parts.first()?;
        let found =
            self.store.direct()?.read(context, parts, self.read_version(first.start(), version), visit)?;
        let path = if matches!(first, Keys::One(_)) { Path::DirectGet } else { Path::DirectScan };
        self.note_direct(path, first.start(), version);
        Some(found)
    }

    fn lock(&self, context: &kvrpcpb::Context, lock: &KeyLock<'_>) -> Option<((bool, u64), Duration)> {
        let locked = self.store.direct()?.lock(context, lock)?;
        self.note_direct(Path::DirectLock, lock.key, lock.for_update_ts);
        Some(locked)
    }
}
