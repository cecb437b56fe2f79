//! The exclusive metadata locks of a transaction with schema changes.
//!
//! They are requests like those of jobs, but have an [`Owner`] and last until its end. A request is published only if
//! no other names its tables, and no job's request for these tables is granted while it stands.
//!
//! In a cluster the requests are one stored record. Any node removes the requests of a node whose lease has expired.
//! The commit removes its own requests and fails if one is missing, so it cannot succeed after a lock was lost.
//!
//! # Deadlocks
//! A wait for a table can form a cycle with metadata locks and row locks on any node. No component sees all of these
//! edges, so the rules here and in `metadata_locks::owned` can abort a transaction that is not part of a cycle.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::JobState;
use tidewater_codec::{StartTs, TableId, meta_key};
use tidewater_types::{ErrorCode, SqlError};
use tokio::time::{Instant, sleep, timeout};

use crate::error::DdlError;
use crate::members::is_gone;
use crate::meta::Meta;
use crate::metadata_locks::{Owner, Request, RequestKind};
use crate::prepared::on_tables;
use crate::runner::Reach;
use crate::signals::Topic;
use crate::worker::Ddl;

/// How long a request that is not granted keeps new transactions out. Doubles with each attempt.
const CLOSED_TIME_MIN: Duration = Duration::from_millis(500);
const CLOSED_TIME_MAX: Duration = Duration::from_secs(32);
/// How long the tables are open between two attempts.
const REOPENED_TIME: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a wait lasts before it is checked for a deadlock, and between two checks.
const DEADLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a transaction waits for a statement that has locked a definition, and runs no job on that table.
const STATEMENT_WAIT_MAX: Duration = Duration::from_secs(3);
/// Limits the delay that removing abandoned requests adds to the renewal of a lease.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ExclusiveLocks {
    ddl: Arc<Ddl>,
    owner: Owner,
    granted: Vec<RequestGuard>,
    tables: BTreeSet<TableId>,
    /// Present once the transaction may have committed: the tables whose counters this node must forget.
    unloaded: Option<Vec<TableId>>,
}

/// Withdraws a request when it is dropped.
struct RequestGuard {
    ddl: Arc<Ddl>,
    id: i64,
}

impl ExclusiveLocks {
    pub(super) fn new(ddl: &Arc<Ddl>, connection: u64, start: StartTs) -> Self {
        let owner = Owner { node: ddl.node(), connection, start_ts: start.into_inner() };
        Self { ddl: Arc::clone(ddl), owner, granted: Vec::new(), tables: BTreeSet::new(), unloaded: None }
    }

    pub(super) fn covers(&self, table: TableId) -> bool {
        self.tables.contains(&table)
    }

    pub(super) async fn acquire(&mut self, tables: &BTreeSet<TableId>) -> Result<(), DdlError> {
        let ddl = Arc::clone(&self.ddl);
        let (mut closed_time, mut check_at) = (CLOSED_TIME_MIN, Instant::now() + DEADLOCK_INTERVAL);
        loop {
            let guard = RequestGuard::new(&ddl).await?;
            let request = Request {
                id: ddl.client.current_timestamp().await?.into_inner(),
                kind: RequestKind::Exclusive,
                tables: tables.clone(),
                owner: Some(self.owner),
            };
            let mut progressed_at = Instant::now();
            loop {
                // A job has no request between a restart and its next step.
                let mut jobs = ddl.queued_jobs().await?;
                jobs.retain(|job| Reach::of(job).has_any(tables));
                if jobs.iter().any(|job| job.state != JobState::Queueing) {
                    progressed_at = Instant::now();
                } else if ddl.is_definition_locked(tables).await? {
                    // Its holder may be waiting for this transaction, which is detected only if a job waits.
                    if !jobs.is_empty() {
                        progressed_at = Instant::now();
                    } else if progressed_at.elapsed() >= STATEMENT_WAIT_MAX {
                        return Err(deadlock());
                    }
                } else if self.publish(guard.id, &request).await? {
                    break;
                } else {
                    progressed_at = Instant::now();
                }
                if ddl.is_stopped() {
                    return Err(DdlError::Stopped);
                }
                self.check_deadlock(&request, &mut check_at).await?;
                sleep(POLL_INTERVAL).await;
            }
            let (mut releases, mut progress) = (ddl.locks.releases(), ddl.signals.listen(Topic::Progress));
            let reopens_at = Instant::now() + closed_time;
            while Instant::now() < reopens_at {
                if ddl.is_granted(request.id).await? && on_tables(&ddl.client, tables).await?.is_empty() {
                    // A statement may have locked a definition since the request was published.
                    if ddl.is_definition_locked(tables).await? {
                        break;
                    }
                    ddl.catch_up().await?;
                    self.granted.push(guard);
                    self.tables.extend(tables);
                    return Ok(());
                }
                self.check_deadlock(&request, &mut check_at).await?;
                tokio::select! {
                    biased;
                    _ = releases.changed() => {}
                    () = progress.next() => {}
                    () = sleep(POLL_INTERVAL) => {}
                }
            }
            // The users of the tables may need row locks of transactions that the request has stopped.
            drop(guard);
            sleep(REOPENED_TIME).await;
            closed_time = (closed_time * 2).min(CLOSED_TIME_MAX);
        }
    }

    /// Returns `false` if a job or another transaction has requested one of the tables.
    async fn publish(&self, id: i64, request: &Request) -> Result<bool, DdlError> {
        let ddl = &self.ddl;
        if ddl.is_stopped() {
            return Err(DdlError::Stopped);
        }
        if !ddl.is_one_of_several() {
            return Ok(ddl.locks.install_unless_contended(id, request));
        }
        let is_stored = ddl.with_meta(|meta| {
            let request = request.clone();
            Box::pin(async move {
                let is_free =
                    !meta.lock_requests().await?.values().any(|other| request.conflicts_with(other));
                if is_free {
                    meta.put_lock_request(id, Some(&request)).await?;
                }
                Ok(is_free)
            })
        });
        let is_stored = is_stored.await?;
        ddl.catch_up().await?;
        Ok(is_stored)
    }

    async fn check_deadlock(&self, request: &Request, check_at: &mut Instant) -> Result<(), DdlError> {
        if Instant::now() < *check_at {
            return Ok(());
        }
        // A transaction that waits for this one's rows may hold the requested table, which is a deadlock.
        if self.ddl.locks.must_give_way(self.owner, request, !self.tables.is_empty())
            || !self.ddl.row_lock_waiters(self.owner.start_ts).await.is_empty()
        {
            return Err(deadlock());
        }
        *check_at = Instant::now() + DEADLOCK_INTERVAL;
        Ok(())
    }

    /// Makes the removal of the stored requests a part of the commit. Fails if one was lost.
    pub(super) async fn release_with(&self, meta: &mut Meta<'_>) -> Result<(), DdlError> {
        for guard in self.granted.iter().filter(|_| self.ddl.is_one_of_several()) {
            if !meta.lock_requests().await?.contains_key(&guard.id) {
                return Err(DdlError::OutOfDate);
            }
            meta.put_lock_request(guard.id, None).await?;
        }
        Ok(())
    }

    /// From now on the locks are released only after this node has loaded the outcome of the commit.
    pub(super) fn keep_until_loaded(&mut self, forgotten: Vec<TableId>) {
        self.unloaded = Some(forgotten);
    }

    pub(super) async fn release_after_loading(&mut self) {
        load(&self.ddl, self.unloaded.as_deref().unwrap_or_default()).await;
        self.unloaded = None;
        self.granted.clear();
    }
}

fn deadlock() -> DdlError {
    DdlError::Rejected(SqlError::with(ErrorCode::LockDeadlock, &[]))
}

impl Drop for ExclusiveLocks {
    fn drop(&mut self) {
        let (Some(forgotten), Ok(runtime)) = (self.unloaded.take(), tokio::runtime::Handle::try_current())
        else {
            return;
        };
        let (ddl, granted) = (Arc::clone(&self.ddl), std::mem::take(&mut self.granted));
        runtime.spawn(async move {
            load(&ddl, &forgotten).await;
            drop(granted);
        });
    }
}

/// Reading the schema version also decides a commit whose outcome is unknown: it can no longer commit unseen.
async fn load(ddl: &Ddl, forgotten: &[TableId]) {
    while let Err(error) = ddl.catch_up().await {
        if ddl.is_stopped() {
            return;
        }
        tracing::warn!(%error, "failed to load the schema");
        sleep(REOPENED_TIME).await;
    }
    forgotten.iter().for_each(|table| ddl.auto_ids.forget(*table));
}

impl RequestGuard {
    async fn new(ddl: &Arc<Ddl>) -> Result<Self, DdlError> {
        let id = ddl.take_ids(1).await?;
        ddl.owned_requests.lock().insert(id);
        Ok(Self { ddl: Arc::clone(ddl), id })
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.ddl.owned_requests.lock().remove(&self.id);
        match self.ddl.is_one_of_several() {
            // The task that renews the lease removes it from the store, and retries.
            true => self.ddl.signals.wake(Topic::News),
            false => self.ddl.locks.install(self.id, None),
        }
    }
}

impl Ddl {
    /// Removes the stored requests of transactions that have ended on this node, and of nodes without a lease.
    pub(crate) async fn remove_abandoned_requests(&self) {
        if !self.locks.has_owned_requests() {
            return;
        }
        let (node, installed) = (self.node(), self.locks.owned_requests());
        // An ID is registered before its request is published, and never again.
        let ended: BTreeSet<i64> = {
            let live = self.owned_requests.lock();
            installed
                .into_iter()
                .filter(|(id, owner)| owner.node == node && !live.contains(id))
                .map(|own| own.0)
                .collect()
        };
        let removal = self.with_meta(|meta| {
            let ended = ended.clone();
            Box::pin(async move {
                for (id, request) in meta.lock_requests().await? {
                    let Some(owner) = request.owner else { continue };
                    if ended.contains(&id) || (owner.node != node && is_gone(meta, Some(owner.node)).await?) {
                        meta.put_lock_request(id, None).await?;
                    }
                }
                Ok(())
            })
        });
        if let Ok(Err(error)) = timeout(CLEANUP_TIMEOUT, removal).await {
            tracing::warn!(%error, "failed to release the table locks of a finished transaction; retrying");
        }
    }

    /// Loads the schema if a transaction's changes may have committed before `read`. Queries do not wait for its locks,
    /// and must not see its rows under the previous definitions.
    pub(crate) fn load_if_committed(&self, read: StartTs) -> BoxFuture<'_, Result<(), DdlError>> {
        Box::pin(async move {
            let stored = self.client.snapshot(read).get(&meta_key::schema_version()).await?;
            let version = stored.and_then(|text| std::str::from_utf8(&text).ok()?.parse::<i64>().ok());
            if version.is_none_or(|version| version > self.schema().version()) {
                self.catch_up().await?;
            }
            Ok(())
        })
    }

    /// Returns the transactions that wait for the row locks of one, directly or through others.
    async fn row_lock_waiters(&self, start_ts: u64) -> BTreeSet<u64> {
        // Without the report, a deadlock ends by a timeout.
        let waits = self.client.lock_waits().await.map(|report| report.items).unwrap_or_default();
        let mut by_holder = BTreeMap::<u64, Vec<u64>>::new();
        for (_, wait) in waits {
            if let Some((holder, waiter)) = wait.holder.zip(wait.waiter) {
                by_holder.entry(holder.start_ts).or_default().push(waiter.start_ts);
            }
        }
        let (mut waiters, mut pending) = (BTreeSet::new(), vec![start_ts]);
        while let Some(holder) = pending.pop() {
            let direct = by_holder.remove(&holder).unwrap_or_default();
            waiters.extend(&direct);
            pending.extend(direct);
        }
        waiters
    }
}

/// Returns when the transaction that has locked `table` for DDL waits for a row lock of the one that began at `start`.
pub fn until_deadlock(ddl: &Ddl, table: TableId, start: StartTs) -> BoxFuture<'_, ()> {
    Box::pin(async move {
        loop {
            sleep(DEADLOCK_INTERVAL).await;
            if let Some(owner) = ddl.locks.owner_of(table)
                && ddl.row_lock_waiters(start.into_inner()).await.contains(&owner.start_ts)
            {
                return;
            }
        }
    })
}
