//! While a transaction holds locks, its primary lock and its range locks are kept alive.
//!
//! Most transactions end before their first heartbeat is due. Until then they only have an entry in a table, which
//! saves each of them a task, a timer and two wake-ups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tidewater_codec::StartTs;
use tidewater_proto::kvrpcpb;
use tidewater_types::on_heap;
use tokio::runtime::{self, Handle};
use tokio::task::JoinHandle;
use tokio::time::Instant;

use super::lock::millis;
use super::ranges::Holdings;
use crate::cluster::Cluster;

/// With the default interval, these cover a stall of ten minutes.
const RENEWALS_IN_FLIGHT_MAX: usize = 60;

/// Keeps a primary lock, or range locks, alive until it is dropped.
pub(super) struct HeartBeat {
    id: u64,
    primary: Arc<Primary>,
}

struct Primary {
    cluster: Arc<Cluster>,
    start: StartTs,
    kept: Kept,
    begun: Instant,
    first_due: Instant,
    runtime: Handle,
    task: Mutex<Option<JoinHandle<()>>>,
    is_lost: AtomicBool,
}

enum Kept {
    Key(Bytes),
    Ranges(Arc<Holdings>),
}

/// The transactions of a client whose first heartbeat is not due yet.
#[derive(Default)]
pub(crate) struct PendingHeartBeats(Mutex<Pending>);

#[derive(Default)]
struct Pending {
    last_id: u64,
    /// In the order in which they are due.
    primaries: BTreeMap<u64, Arc<Primary>>,
    /// One for each runtime, because a transaction cannot rely on another runtime to keep running.
    timers: Vec<(runtime::Id, JoinHandle<()>)>,
    /// The large transactions that have begun to prewrite.
    large: Vec<StartTs>,
}

impl HeartBeat {
    pub(super) fn start(cluster: Arc<Cluster>, start: StartTs, key: Bytes, begun: Instant) -> Self {
        Self::keeping(cluster, start, Kept::Key(key), begun)
    }

    pub(super) fn for_ranges(
        cluster: Arc<Cluster>,
        start: StartTs,
        ranges: Arc<Holdings>,
        begun: Instant,
    ) -> Self {
        Self::keeping(cluster, start, Kept::Ranges(ranges), begun)
    }

    fn keeping(cluster: Arc<Cluster>, start: StartTs, kept: Kept, begun: Instant) -> Self {
        let primary = Arc::new(Primary {
            first_due: Instant::now() + cluster.config.heart_beat_interval,
            cluster,
            start,
            kept,
            begun,
            runtime: Handle::current(),
            task: Mutex::default(),
            is_lost: AtomicBool::new(false),
        });
        Self { id: primary.cluster.heart_beats.add(primary.clone()), primary }
    }

    /// Whether the primary lock turned out to be gone.
    pub(super) fn is_lost(&self) -> bool {
        self.primary.is_lost.load(Ordering::Relaxed)
    }
}

impl Drop for HeartBeat {
    fn drop(&mut self) {
        // In this order: the task is started while the table is locked.
        self.primary.cluster.heart_beats.0.lock().primaries.remove(&self.id);
        if let Some(task) = self.primary.task.lock().take() {
            task.abort();
        }
    }
}

impl Cluster {
    /// Whether the locks of a transaction are still renewed. A large commit may take any time.
    fn is_kept_alive(&self, start: StartTs, begun: Instant) -> bool {
        begun.elapsed() <= self.config.lifetime_max || self.heart_beats.is_committing_large(start)
    }

    /// Starts a renewal now and at every interval, until one returns false or the transaction is too old.
    ///
    /// A slow renewal does not delay the next. In the queue of a stalled store, each request that could expire the
    /// locks therefore follows a renewal that is at most one interval older.
    pub(super) async fn renew_periodically<'a>(
        &self,
        start: StartTs,
        begun: Instant,
        renew: &(dyn Fn() -> BoxFuture<'a, bool> + Sync),
    ) {
        let mut running = FuturesUnordered::new();
        while self.is_kept_alive(start, begun) {
            if running.len() < RENEWALS_IN_FLIGHT_MAX {
                running.push(renew());
            }
            let mut pause = std::pin::pin!(tokio::time::sleep(self.config.heart_beat_interval));
            loop {
                tokio::select! {
                    biased;
                    Some(goes_on) = running.next() => if !goes_on { return },
                    () = &mut pause => break,
                }
            }
        }
    }
}

impl PendingHeartBeats {
    pub(super) fn begin_large(&self, start: StartTs) {
        self.0.lock().large.push(start);
    }

    pub(super) fn end_large(&self, start: StartTs) {
        let large = &mut self.0.lock().large;
        if let Some(position) = large.iter().position(|other| *other == start) {
            large.swap_remove(position);
        }
    }

    pub(crate) fn is_committing_large(&self, start: StartTs) -> bool {
        self.0.lock().large.contains(&start)
    }

    pub(super) fn large_count(&self) -> usize {
        self.0.lock().large.len()
    }

    fn add(self: &Arc<Self>, primary: Arc<Primary>) -> u64 {
        let (pending, runtime) = (&mut *self.0.lock(), primary.runtime.id());
        pending.timers.retain(|(_, timer)| !timer.is_finished());
        if pending.timers.iter().all(|(other, _)| *other != runtime) {
            let (table, mut next) = (self.clone(), Some(primary.first_due));
            let timer = primary.runtime.spawn(async move {
                while let Some(due) = next {
                    tokio::time::sleep_until(due).await;
                    next = table.start_due(runtime);
                }
            });
            pending.timers.push((runtime, timer));
        }
        pending.last_id += 1;
        pending.primaries.insert(pending.last_id, primary);
        pending.last_id
    }

    /// Starts the heartbeats that are due. Returns when the next one is, or else unregisters the calling timer.
    fn start_due(&self, runtime: runtime::Id) -> Option<Instant> {
        let (mut pending, now) = (self.0.lock(), Instant::now());
        while let Some(entry) = pending.primaries.first_entry() {
            if entry.get().first_due > now {
                return Some(entry.get().first_due);
            }
            let primary = entry.remove();
            *primary.task.lock() = Some(primary.runtime.spawn(on_heap(|| beat(primary.clone()))));
        }
        pending.timers.retain(|(other, _)| *other != runtime);
        None
    }
}

async fn beat(primary: Arc<Primary>) {
    let Primary { cluster, start, kept, begun, is_lost, .. } = &*primary;
    let key = match kept {
        Kept::Key(key) => key,
        Kept::Ranges(ranges) => return ranges.clone().keep_alive(*begun).await,
    };
    let renew = || async {
        let request = || kvrpcpb::TxnHeartBeatRequest {
            primary_lock: key.clone(),
            start_version: start.into_inner(),
            // A time to live counts from the start of the transaction.
            advise_lock_ttl: millis(begun.elapsed() + cluster.config.lock_ttl),
            ..Default::default()
        };
        let (sent, mut backoff) = (Instant::now(), cluster.backoff(cluster.config.lock_ttl));
        match cluster.send_to_key(key, &mut backoff, request).await {
            Ok(response) if response.error.is_some() => is_lost.store(true, Ordering::Relaxed),
            Ok(_) if sent.elapsed() < cluster.config.heart_beat_interval => {}
            Ok(_) => tracing::warn!(%start, elapsed = ?sent.elapsed(), "slow transaction heartbeat"),
            // Silence proves nothing: the next beat may come through in time.
            Err(error) => tracing::warn!(%start, %error, "transaction heartbeat failed"),
        }
        !is_lost.load(Ordering::Relaxed)
    };
    cluster.renew_periodically(*start, *begun, &|| Box::pin(renew())).await;
}
