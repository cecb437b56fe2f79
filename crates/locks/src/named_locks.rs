//! The locks of `GET_LOCK()` where several SQL nodes work on a cluster: the store decides ([`Ddl::take_named_lock`]).
//!
//! Requests run in background tasks, which outlive a caller that is killed or times out. The caller therefore records
//! what it wants before the task starts, and each task checks that record under the connection's latch. A late release
//! cannot remove a lock that was taken again, and a late acquisition cannot leave one behind.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_ddl::{Ddl, DdlError};
use tidewater_expr::{Answer, LockAuthority, NamedLocks};
use tokio::runtime::Handle;

/// Connections share this many latches, and so do names.
const LATCH_COUNT: usize = 32;
/// The pause before a failed release is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// This node's named locks in the store.
#[derive(Clone)]
pub(crate) struct StoredLocks(Arc<State>);

struct State {
    ddl: Arc<Ddl>,
    /// The runtime that opened the database. Callers may block a thread of another one while they wait.
    runtime: Handle,
    /// By name and connection.
    wanted: Mutex<BTreeMap<(String, u64), Progress>>,
    waiting: Mutex<BTreeSet<(String, u64)>>,
    latches: [tokio::sync::Mutex<()>; LATCH_COUNT],
    /// An acquisition replaces any record of this node, so an abandoned one must not overtake the next connection's.
    name_latches: [tokio::sync::Mutex<()>; LATCH_COUNT],
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Requested,
    Granted,
}

impl StoredLocks {
    pub(crate) fn new(ddl: &Arc<Ddl>) -> Self {
        Self(Arc::new(State {
            ddl: Arc::clone(ddl),
            runtime: Handle::current(),
            wanted: Mutex::default(),
            waiting: Mutex::default(),
            latches: Default::default(),
            name_latches: Default::default(),
        }))
    }

    /// Creates the lock table of the node's connections. A node that is alone does not use the store.
    pub(crate) fn lock_table(&self) -> Arc<NamedLocks> {
        if !self.0.ddl.is_one_of_several() {
            return Arc::default();
        }
        Arc::new(NamedLocks::shared(Arc::new(self.clone())))
    }

    /// Returns the connections that have lost a lock to another node.
    pub(crate) async fn revoke_lost(&self) -> Result<Vec<u64>, DdlError> {
        // Other latches may be held by releases that still back off from an outage, which must not delay the lease.
        let needed: BTreeSet<usize> = self.0.wanted.lock().keys().map(|lock| latch_index(lock.1)).collect();
        let mut latched = Vec::new();
        for index in &needed {
            latched.push(self.0.latches[*index].lock().await);
        }
        let mut granted = self.0.wanted.lock().clone();
        granted
            .retain(|lock, progress| *progress == Progress::Granted && needed.contains(&latch_index(lock.1)));
        if granted.is_empty() {
            return Ok(Vec::new());
        }
        let mut lost = self.0.ddl.lost_named_locks(granted.into_keys().collect()).await?;
        lost.retain(|lock| self.0.wanted.lock().remove(lock).is_some());
        Ok(lost.into_iter().map(|(_, connection)| connection).collect())
    }

    fn answer<T: Send + 'static, F: Future<Output = Result<T, DdlError>> + Send + 'static>(
        &self,
        work: impl FnOnce(Arc<State>) -> F,
    ) -> Answer<T> {
        let answer = Answer::default();
        let (slot, work) = (answer.clone(), work(Arc::clone(&self.0)));
        self.0.runtime.spawn(async move { slot.give(work.await.map_err(|error| error.to_string())) });
        answer
    }
}

impl LockAuthority for StoredLocks {
    fn acquire(&self, name: &str, connection: u64) -> Answer<bool> {
        let lock = (name.to_owned(), connection);
        self.0.wanted.lock().insert(lock.clone(), Progress::Requested);
        self.answer(|state| async move { state.acquire(lock).await })
    }

    fn release(&self, names: Vec<String>, connection: u64) -> Answer<()> {
        for name in &names {
            self.0.wanted.lock().remove(&(name.clone(), connection));
        }
        self.answer(|state| async move { state.retry(|| state.release(names.clone(), connection)).await })
    }

    fn holder(&self, name: &str) -> Answer<Option<u64>> {
        let name = name.to_owned();
        self.answer(|state| async move { state.ddl.named_lock_holder(&name).await })
    }

    fn begin_wait(&self, name: &str, connection: u64) -> Option<Answer<bool>> {
        let wait = (name.to_owned(), connection);
        self.0.waiting.lock().insert(wait.clone());
        Some(self.answer(|state| async move { state.store_wait(&wait).await }))
    }

    fn end_wait(&self, name: &str, connection: u64) -> Option<Answer<()>> {
        let wait = (name.to_owned(), connection);
        self.0.waiting.lock().remove(&wait);
        Some(self.answer(|state| async move { state.retry(|| state.store_wait(&wait)).await.map(drop) }))
    }
}

impl State {
    async fn acquire(&self, lock: (String, u64)) -> Result<bool, DdlError> {
        let name = BuildHasherDefault::<DefaultHasher>::default().hash_one(&lock.0);
        let latched = (self.latch(lock.1).await, self.name_latches[latch_index(name)].lock().await);
        let is_wanted = self.wanted.lock().contains_key(&lock);
        if !is_wanted {
            return Ok(false);
        }
        if !self.ddl.take_named_lock(&lock.0, lock.1).await? {
            self.wanted.lock().remove(&lock);
            return Ok(false);
        }
        self.wanted.lock().entry(lock.clone()).and_modify(|progress| *progress = Progress::Granted);
        drop(latched);
        // Without a lease, other nodes disregard the record.
        self.ddl.await_lease().await?;
        Ok(self.wanted.lock().contains_key(&lock))
    }

    async fn release(&self, mut names: Vec<String>, connection: u64) -> Result<(), DdlError> {
        let _latched = self.latch(connection).await;
        names.retain(|name| !self.wanted.lock().contains_key(&(name.clone(), connection)));
        self.ddl.release_named_locks(&names, connection).await
    }

    /// Adds or removes the record of a wait, whichever is current. Returns `false` on a deadlock.
    async fn store_wait(&self, wait: &(String, u64)) -> Result<bool, DdlError> {
        let (name, connection) = wait;
        let _latched = self.latch(*connection).await;
        let is_waiting = self.waiting.lock().contains(wait);
        if is_waiting {
            self.ddl.begin_named_lock_wait(name, *connection).await
        } else {
            self.ddl.end_named_lock_wait(name, *connection).await.map(|()| true)
        }
    }

    /// Repeats a cleanup until it succeeds. A record left behind would be valid for as long as this node runs.
    async fn retry<T, F: Future<Output = Result<T, DdlError>>>(
        &self,
        cleanup: impl Fn() -> F,
    ) -> Result<T, DdlError> {
        loop {
            match cleanup().await {
                Err(error) if !self.ddl.is_stopped() => {
                    tracing::warn!(%error, "failed to release a named lock; retrying")
                }
                result => return result,
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    async fn latch(&self, connection: u64) -> tokio::sync::MutexGuard<'_, ()> {
        self.latches[latch_index(connection)].lock().await
    }
}

fn latch_index(key: u64) -> usize {
    key as usize % LATCH_COUNT
}
