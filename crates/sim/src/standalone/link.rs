//! The calls from the SQL layer of a standalone server to its store.

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tidewater_codec::{Key, physical_key};
use tidewater_kv::Node;
use tidewater_proto::internal::command::{Command, Commit, EntryVisitor, Mutation, Outcome, Output, Read};
use tidewater_proto::internal::wire;
use tidewater_proto::{
    COMMAND_NAMES, Keys, StoreRequest, StoreResponse, StoreService, TransportError, command_index,
};

use super::StandaloneBug;
use crate::coverage::Path;
use crate::history::History;
use crate::journal::Journal;
use crate::life::Life;
use crate::network::Place;
use crate::sabotage::ScenarioMeddler;
use crate::store::{brief, encode};

const WAY: (Place, Place) = (Place::Sql(0), Place::Store(0));
/// How often a thread is descheduled for long, and for how long.
const STALL_PROBABILITY: f64 = 0.005;
const STALL_MILLIS: std::ops::Range<u64> = 20..300;
/// How often a lock that does not wait is executed without a pause.
const AT_ONCE_PROBABILITY: f64 = 0.9;

/// Delays and records the calls of one process, and applies its planted bug.
pub(super) struct Link {
    pub(super) store: Arc<dyn StoreService>,
    /// Set when the database is open, so that the system tables are created and loaded without the bug.
    pub(super) node: Arc<OnceLock<Weak<Node>>>,
    pub(super) life: Life,
    pub(super) bug: Option<StandaloneBug>,
    pub(super) scenario_meddler: Arc<ScenarioMeddler>,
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
    fn last_region(&self, request: &Commit) -> Option<usize> {
        let is_table_data = physical_key::table_of(&request.mutations.first()?.key).is_some();
        let node = self.node.get()?.upgrade().filter(|_| request.across_regions && is_table_data)?;
        let regions = node.served_regions();
        let region_of = |mutation: &Mutation| {
            let key = Key::new(&mutation.key[..]).encode().into_bytes();
            regions.iter().filter(|region| region.start_key[..] <= key[..]).count()
        };
        let places: Vec<_> = request.mutations.iter().map(region_of).collect();
        places.iter().position(|place| Some(place) == places.last()).filter(|first| *first > 0)
    }

    /// Returns the paths that a commit uses if it takes one phase.
    fn inspect_commit(&self, commit: &mut Commit) -> Vec<Path> {
        let last_region = self.last_region(commit);
        let keeps_values = commit.large_values.as_ref().is_some_and(|values| !values.kept.is_empty());
        if let Some(bug) = self.bug() {
            bug.alter_commit(commit, last_region);
        }
        self.scenario_meddler.alter_commit(commit);
        let paths =
            [last_region.map(|_| Path::CommitAcrossRegions), keeps_values.then_some(Path::KeptLargeValue)];
        paths.into_iter().flatten().collect()
    }

    /// Delays and records a request on its way to the store.
    async fn arrive(&self, request: &mut StoreRequest) {
        self.pause().await;
        // A crashed process continues on a discarded engine, so that its tasks can end.
        if self.life.is_over() {
            return;
        }
        self.journal.message(WAY, COMMAND_NAMES[command_index(request)], &encode(request), || brief(request));
        if let Some(node) = self.node.get().and_then(Weak::upgrade) {
            self.scenario_meddler.arrival(request, &node).await;
        }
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
        self.arrive(&mut request).await;
        let cached_version = match &request {
            StoreRequest::Coprocessor(request) => request.cache_if_match_version,
            _ => 0,
        };
        let mut response = self.store.call(request).await;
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

    fn execute(&self, mut command: Command) -> BoxFuture<'_, Result<Outcome, TransportError>> {
        Box::pin(async move {
            // The client polls such a command only once, unless it is asking again.
            if let Command::Lock(lock) = &command
                && let ([wanted], None) = (&lock.keys[..], lock.wait)
                && self.rng.lock().random_bool(AT_ONCE_PROBABILITY)
            {
                let (key, ts) = (wanted.key.clone(), lock.for_update_ts);
                let outcome = self.store.execute(command).await;
                if matches!(outcome, Ok(Ok(_))) {
                    self.note_direct(Path::DirectLock, &key, ts);
                }
                return outcome;
            }
            self.arrive(&mut wire::encode(command.clone()).0).await;
            let paths = if let Command::Commit(commit) = &mut command {
                self.inspect_commit(commit)
            } else {
                Vec::new()
            };
            let outcome = self.store.execute(command).await;
            if matches!(&outcome, Ok(Ok(Output::Prewritten(prewritten))) if prewritten.commit_ts != 0) {
                paths.into_iter().for_each(|path| self.count(path));
            }
            self.pause().await;
            outcome
        })
    }

    fn is_local(&self) -> bool {
        self.store.is_local()
    }

    fn read_now(&self, read: Read<'_>, visit: &mut EntryVisitor<'_>) -> Option<Duration> {
        let first = *read.parts.first()?;
        let elapsed =
            self.store.read_now(Read { ts: self.read_version(first.start(), read.ts), ..read }, visit)?;
        let path = if matches!(first, Keys::One(_)) { Path::DirectGet } else { Path::DirectScan };
        self.note_direct(path, first.start(), read.ts);
        Some(elapsed)
    }
}
