//! Several SQL nodes on one cluster: who is there, whose schema is how new, and who carries out the jobs.
//!
//! F1's protocol (VLDB 2013, §4) with its leases kept in the store. Any two neighboring versions of the schema may be
//! in use side by side, never more. So a step waits until every node works with the step before:
//!
//! ```text
//!  owner   step v ──> everybody at v, or out of lease ──> step v+1 ──> everybody at v+1, ... ──> backfill ──> ...
//!  node    ... commits by v-1 │ gate closed, schema swapped │ record {v, expires} ──> commits by v ...
//! ```
//!
//! Each node keeps a *record* in the store: the version it has loaded, and a timestamp until which that counts. A node
//! loads a new version when it is signaled (`signals`), and renews its record at least every [`RENEWAL_INTERVAL`]. The
//! record also lists the metadata lock requests that the node has granted. A node that finds its record removed revokes
//! the locks that jobs may have ignored, before it commits anything again.
//!
//! # Why a late commit does no harm
//! * A commit asks the gate ([`Ddl::hold_schema`]) before each request that may commit. The gate lets it through while
//!   the lease covers the *commit window* as well, and the commit's timestamp. What the stores choose a timestamp for
//!   gets none behind the window, and what commits in two phases asks again with its final request: so by the time
//!   others may think us gone, our commits are over or will be refused, however late they arrive. Backfills read at
//!   timestamps above that. The timestamps count because the driver's clock may be ahead all at once, after a change of
//!   its leader: a lease that is young by our clock has then run out by everybody else's.
//! * The lease is counted from an instant before the record's transaction began, less a margin for clocks that do not
//!   run alike; the others count from that transaction's timestamp, by timestamps of the placement driver.
//! * The new schema is swapped in under the gate's write lock: no request sent under the old one may commit any more
//!   when the record says the new one is loaded. A commit holds the gate until it is answered, or until the driver's
//!   time is past the last timestamp at which it may commit ([`CommitGate`](tidewater_txn::CommitGate)). So a region
//!   that does not answer holds a change up, and the commits behind it, for the commit window.
//! * Who takes a node for gone removes its record first. A renewal under way conflicts with that. And **a renewal
//!   counts only if it found its own record**: the first one, which a waiting worker may have missed because it was
//!   not committed yet, only makes the node known; the second reads the version again, and any later step finds the
//!   record.
//!
//! # The owner
//! One node carries out jobs, and collects garbage. Its name stands under a key that all transactions of its steps
//! write again (the *fence*). Another node takes over when the owner has no record or one out of lease, by writing
//! that key and removing the record: a step that the old owner still has under way then conflicts. A batch of its long
//! work conflicts with what the new owner does to the same job. Jobs are in the store with their positions, so the new
//! owner goes on where the old one stopped.
//!
//! Beside this the record's background task looks at [`Notices`], counters of changes that other nodes should load.
//!
//! # What we leave out
//! A lease of its own for the owner (TiDB asks etcd); a read of one key at the newest timestamp, which costs no request
//! to the placement driver, checks the lease only beforehand and by this machine's clock: a node that stalls within it
//! may answer by an old schema. All other reads wait for a lease that covers their timestamp ([`Ddl::await_schema`]).

pub(crate) mod versions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_catalog::Job;
use tidewater_codec::{CommitTs, StartTs, TimeStamp};
use tidewater_proto::internal::VersionRange;
use tidewater_txn::Transaction;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::error::DdlError;
use crate::meta::{Meta, Notices};
use crate::signals::{Signals, Topic};
use crate::worker::{Ddl, SchemaGuard, begin};

/// How long a record counts.
const LEASE: Duration = Duration::from_secs(8);
/// What a node does not use of its lease: clocks of machines may run a little differently.
const LEASE_MARGIN: Duration = Duration::from_secs(1);
/// A record is written at least so often.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// A renewal that takes longer is begun anew.
const RENEWAL_PATIENCE: Duration = Duration::from_secs(4);
/// The pause after the store could not be read or written.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a commit waits for the lease.
const COMMIT_PATIENCE: Duration = Duration::from_secs(10);
/// Numbers of nodes are below this. 0 is the number of a node that is alone.
pub const NODE_NUMBERS: u16 = 1 << 11;
/// How long a node that leaves waits for its own commits.
const LEAVE_PATIENCE: Duration = Duration::from_secs(2);

/// Whether other SQL nodes may work on the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Membership {
    /// This node is the only one: no leases, nobody is waited for.
    Alone,
    /// There may be others, each of which says so, too.
    OneOfSeveral,
}

/// Where a SQL node is, and what it runs: for people, nothing follows from it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeInfo {
    /// Where MySQL clients reach it; empty if nobody has told.
    pub address: String,
    /// Where its status pages are; empty if nobody has told.
    pub status_address: String,
    /// The version it tells its clients.
    pub version: String,
    /// When it started, in microseconds since 1970; 0 if nobody has told.
    pub started_micros: i64,
}

/// What a node says of itself.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct NodeRecord {
    /// It commits under no older schema version. Owners of releases without metadata locks wait for this.
    version: i64,
    /// Absent in the records of those releases.
    #[serde(default)]
    acknowledged: Option<Acknowledged>,
    /// After this timestamp it commits nothing by that version, unless the record was renewed.
    expires_ts: u64,
    /// Small, and no other node's as long as this one is there.
    #[serde(default)]
    pub(crate) number: u16,
    #[serde(default)]
    info: NodeInfo,
    /// The range of cluster versions that it supports. Absent in the records of release 0.1.1.
    #[serde(default)]
    cluster_versions: String,
}

/// How far a node has followed the owner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Acknowledged {
    /// The schema version that new transactions use.
    loaded: i64,
    /// The ids of the metadata lock requests it has granted.
    granted: Vec<u64>,
}

impl NodeRecord {
    fn loaded_version(&self) -> i64 {
        self.acknowledged.as_ref().map_or(self.version, |acknowledged| acknowledged.loaded)
    }

    fn is_expired(&self, now: u64) -> bool {
        now > self.expires_ts
    }
}

/// This node among the others.
pub(crate) struct Members {
    node: i64,
    number: u16,
    /// Until when commits may go by the loaded schema.
    lease: watch::Sender<Lease>,
    /// A commit is beyond the lease: it should be renewed now.
    is_late: AtomicBool,
    /// What our record acknowledges.
    recorded: Mutex<Option<Acknowledged>>,
    /// Our record was found missing, and no renewal has counted since.
    was_absent: AtomicBool,
    /// Every other node is known to have loaded this schema version; a node that joins loads the newest.
    settled: AtomicI64,
    signals: Arc<Signals>,
    is_owner: AtomicBool,
    notices: watch::Sender<Notices>,
    /// Held while the record is written.
    renewing: tokio::sync::Mutex<()>,
}

/// Until when commits may go by the loaded schema: by this machine's clock, so that no request is sent when others may
/// be steps ahead; and by the placement driver's, by which they decide that. That one may run ahead all at once, when
/// its leader changes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lease {
    until: Instant,
    until_ts: u64,
}

/// What a renewal found.
struct Renewed {
    /// The record was there before: see the module's essay.
    counts: bool,
    is_owner: bool,
    acknowledged: Option<Acknowledged>,
    expires_ts: u64,
    notices: Notices,
}

impl Members {
    pub(crate) fn new(node: i64, number: u16, signals: Arc<Signals>) -> Self {
        Self {
            node,
            number,
            lease: watch::Sender::new(Lease { until: Instant::now(), until_ts: 0 }),
            is_late: AtomicBool::new(false),
            recorded: Mutex::default(),
            was_absent: AtomicBool::new(false),
            settled: AtomicI64::new(-1),
            signals,
            is_owner: AtomicBool::new(false),
            notices: watch::Sender::default(),
            renewing: tokio::sync::Mutex::default(),
        }
    }

    /// The lease, if it covers a timestamp, and this span from now on.
    pub(crate) fn covering(&self, window: Duration, ts: TimeStamp) -> Option<Lease> {
        let lease = *self.lease.borrow();
        if ts.into_inner() > lease.until_ts {
            self.is_late.store(true, Ordering::Relaxed);
            self.signals.wake(Topic::News);
            return None;
        }
        (lease.until > Instant::now() + window).then_some(lease)
    }
}

impl Ddl {
    /// Whether the loaded schema is the one of this time, or the one before that.
    pub(crate) fn is_in_touch(&self, ts: StartTs) -> bool {
        self.members.as_ref().is_none_or(|members| ts.into_inner() <= members.lease.borrow().until_ts)
    }

    /// Whether other SQL nodes may change the schema.
    pub fn is_one_of_several(&self) -> bool {
        self.members.is_some()
    }

    /// Waits until rows as of this time may be read by the loaded schema: where there are several nodes, the lease has
    /// to reach so far, so that others are at most one version ahead. The error says that it was not renewed in time.
    pub async fn await_schema(&self, read: StartTs) -> Result<(), DdlError> {
        self.await_lease_until(read).await?;
        if self.locks.has_owned_requests() {
            self.load_if_committed(read).await?;
        }
        Ok(())
    }

    pub(crate) async fn await_lease_until(&self, read: StartTs) -> Result<(), DdlError> {
        let Some(members) = &self.members else { return Ok(()) };
        if members.covering(Duration::ZERO, read.0).is_some() {
            return Ok(());
        }
        let mut lease = members.lease.subscribe();
        let wait = async {
            while members.covering(Duration::ZERO, read.0).is_none() {
                if lease.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        timeout(COMMIT_PATIENCE, wait).await.map_err(|_| DdlError::OutOfDate)
    }

    /// Keeps the schema as it is until the guard is dropped: for the check and the commit of a transaction, which gets
    /// a timestamp not below this one, and not above the one that is given. Where there are several nodes, waits for
    /// the lease, if it has run out; the error says that it was not renewed in time.
    pub async fn hold_schema(&self, commit: CommitTs) -> Result<(SchemaGuard, CommitTs), DdlError> {
        let Some(members) = &self.members else {
            return Ok((self.enter_gate().await, CommitTs(TimeStamp::MAX)));
        };
        let window = self.client.config().commit_window;
        let mut lease = members.lease.subscribe();
        let wait = async {
            loop {
                let guard = self.enter_gate().await;
                if let Some(lease) = members.covering(window, commit.0) {
                    return (guard, CommitTs::new(lease.until_ts));
                }
                drop(guard);
                if lease.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        timeout(COMMIT_PATIENCE, wait).await.map_err(|_| DdlError::OutOfDate)
    }

    /// Whether this node carries out the jobs, and whatever else only one node should do.
    ///
    /// This ends with the lease, before another node can take over. A caller can stall after asking, so a write that
    /// must not be repeated still needs a check within its transaction.
    pub fn is_owner(&self) -> bool {
        self.members.as_ref().is_none_or(|members| members.is_owner.load(Ordering::Relaxed))
            && self.has_lease()
    }

    /// The id of the node that carries out the jobs, if there is one.
    pub async fn owner(&self) -> Result<Option<i64>, DdlError> {
        match self.members {
            None => Ok(Some(self.node())),
            Some(_) => self.with_meta(|meta| Box::pin(meta.owner())).await,
        }
    }

    /// The id of this node, which no other ever had; 0 if it is alone.
    pub fn node(&self) -> i64 {
        self.members.as_ref().map_or(0, |members| members.node)
    }

    /// The number of this node: below [`NODE_NUMBERS`], and no other node's as long as this one is there.
    pub fn number(&self) -> u16 {
        self.members.as_ref().map_or(0, |members| members.number)
    }

    /// The id of the node that has a number, if it is there.
    pub async fn node_with(&self, number: u16) -> Result<Option<i64>, DdlError> {
        let nodes = self.live_nodes().await?;
        Ok(nodes.into_iter().find(|(_, record)| record.number == number).map(|(id, _)| id))
    }

    /// Tells where this node is; the others can see it with the next renewal of its record.
    pub fn announce(&self, info: NodeInfo) {
        *self.info.lock() = info;
    }

    /// The SQL nodes whose lease runs, each with its id; of a node that is alone, itself with the id 0.
    pub async fn nodes(&self) -> Result<Vec<(i64, NodeInfo)>, DdlError> {
        let own = self.info.lock().clone();
        let Some(members) = &self.members else { return Ok(vec![(0, own)]) };
        let node = members.node;
        let mut known = self.live_nodes().await?;
        known.sort_by_key(|(id, _)| *id);
        // What was announced a moment ago is not in our record yet.
        Ok(known
            .into_iter()
            .map(|(id, record)| (id, if id == node { own.clone() } else { record.info }))
            .collect())
    }

    /// The records whose lease runs, each with its node's id.
    pub(crate) async fn live_nodes(&self) -> Result<Vec<(i64, NodeRecord)>, DdlError> {
        self.with_meta(|meta| {
            Box::pin(async move {
                let now = meta.now();
                let mut nodes = meta.nodes().await?;
                nodes.retain(|(_, record)| !record.is_expired(now));
                Ok(nodes)
            })
        })
        .await
    }

    /// Counters of changes that other nodes should load; `None` where there are no other nodes.
    pub fn notices(&self) -> Option<watch::Receiver<Notices>> {
        self.members.as_ref().map(|members| members.notices.subscribe())
    }

    /// Counts a notice up, if there may be others to read it.
    pub async fn notify(&self, bump: fn(&mut Notices)) -> Result<(), DdlError> {
        if self.members.is_none() {
            return Ok(());
        }
        self.with_meta(move |meta| Box::pin(meta.bump_notice(bump))).await
    }

    /// Leaves the cluster in order, so that nobody waits for this node's lease. The node must have been stopped.
    pub async fn leave(&self) {
        let Some(members) = &self.members else { return };
        members.lease.send_replace(Lease { until: Instant::now(), until_ts: 0 });
        let last_commits = async {
            let renewing = members.renewing.lock().await;
            drop(self.close_gate().await);
            renewing
        };
        // Whoever is still in a commit may need the lease.
        let Ok(_renewing) = timeout(LEAVE_PATIENCE, last_commits).await else { return };
        let node = members.node;
        let removed = self.with_meta(move |meta| {
            Box::pin(async move {
                meta.remove_node(node)?;
                if meta.owner().await? == Some(node) {
                    meta.put_owner(None)?;
                }
                Ok(())
            })
        });
        if !matches!(timeout(LEAVE_PATIENCE, removed).await, Ok(Ok(()))) {
            tracing::warn!(node, "failed to deregister the SQL node; its record will expire with its lease");
        }
    }

    /// Starts to keep this node's record, if there may be others.
    pub(crate) fn spawn_membership(self: &Arc<Self>) -> Option<JoinHandle<()>> {
        self.members.as_ref()?;
        let ddl = Arc::clone(self);
        Some(tokio::spawn(async move {
            futures::future::join(ddl.keep_record(), ddl.exchange_signals()).await;
        }))
    }

    async fn exchange_signals(&self) {
        let Some(keys) = self.client.pd().key_values() else { return };
        let mut stopped = self.stopped.subscribe();
        tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => {}
            () = self.signals.exchange(keys, self.client.config().keyspace, self.node()) => {}
        }
    }

    async fn keep_record(&self) {
        let Some(members) = &self.members else { return };
        let mut due = Instant::now();
        let (mut news, mut releases) = (self.signals.listen(Topic::News), self.locks.releases());
        let mut stopped = self.stopped.subscribe();
        loop {
            if *stopped.borrow() {
                return;
            }
            match self.look(members, due).await {
                Ok(true) => due = Instant::now() + RENEWAL_INTERVAL,
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(%error, node = members.node, "failed to renew the SQL node's lease");
                    due = Instant::now() + RETRY_PAUSE;
                }
            }
            self.remove_abandoned_requests().await;
            let has_grants = async { while releases.changed().await.is_ok() && self.is_recorded(members) {} };
            tokio::select! {
                biased;
                _ = stopped.wait_for(|stopped| *stopped) => {}
                _ = timeout_at(due, news.next()) => {}
                () = has_grants => {}
            }
        }
    }

    fn acknowledged(&self) -> Acknowledged {
        Acknowledged { loaded: self.schema.get().version(), granted: self.locks.grant() }
    }

    fn is_recorded(&self, members: &Members) -> bool {
        Some(self.acknowledged()) == *members.recorded.lock()
    }

    /// Looks what is new, and renews the record if it is due or tells too old a version. Gives whether it was renewed.
    async fn look(&self, members: &Members, due: Instant) -> Result<bool, DdlError> {
        let deadline = Instant::now() + RENEWAL_PATIENCE;
        let late = |_| DdlError::OutOfDate;
        if Instant::now() < due
            && !members.is_late.swap(false, Ordering::Relaxed)
            && self.is_recorded(members)
        {
            let load_news = async {
                let mut txn = begin(&self.client).await?;
                self.load(&mut txn).await?;
                // Otherwise the owner is waiting for the renewal, which reads the notices, too.
                if self.is_recorded(members) {
                    members.tell(Meta::new(&mut txn).news().await?.1);
                }
                Ok::<(), DdlError>(())
            };
            timeout_at(deadline, load_news).await.map_err(late)??;
            if self.is_recorded(members) {
                return Ok(false);
            }
        }
        while !timeout_at(deadline, self.renew(members)).await.map_err(late)?? {}
        Ok(true)
    }

    /// Writes the record; gives whether it counts.
    async fn renew(&self, members: &Members) -> Result<bool, DdlError> {
        let _renewing = members.renewing.lock().await;
        if *self.stopped.borrow() {
            return Ok(true);
        }
        let begun = Instant::now();
        let mut txn = begin(&self.client).await?;
        self.load(&mut txn).await?;
        let renewed = self.write_record(members, &mut Meta::new(&mut txn)).await;
        let renewed = match renewed {
            Ok(renewed) => renewed,
            Err(error) => {
                txn.rollback().await?;
                return Err(error);
            }
        };
        txn.commit().await?;
        members.tell(renewed.notices);
        let previous = std::mem::replace(&mut *members.recorded.lock(), renewed.acknowledged.clone());
        if previous != renewed.acknowledged {
            self.signals.broadcast(Topic::Progress.bit());
        }
        let was_owner = self.is_owner();
        if members.is_owner.swap(renewed.is_owner, Ordering::Relaxed) != renewed.is_owner {
            tracing::info!(node = members.node, is_owner = renewed.is_owner, "DDL ownership changed");
        }
        if renewed.counts {
            members.was_absent.store(false, Ordering::Relaxed);
            let until = begun + LEASE - LEASE_MARGIN;
            if !self.is_in_touch(txn.start_ts()) {
                // A change that committed during this renewal has not waited for the node either.
                members.tell(self.with_meta(|meta| Box::pin(meta.news())).await?.1);
                self.recover_lease().await?;
            }
            members.lease.send_replace(Lease { until, until_ts: renewed.expires_ts });
        }
        if self.is_owner() != was_owner {
            self.signals.wake(Topic::Jobs);
        }
        Ok(renewed.counts)
    }

    async fn write_record(&self, members: &Members, meta: &mut Meta<'_>) -> Result<Renewed, DdlError> {
        let node = members.node;
        let counts = meta.node(node).await?.is_some();
        if members.was_absent.fetch_or(!counts, Ordering::Relaxed) || !counts {
            self.locks.revoke_outdated(&self.schema.get());
        }
        // At least what the transaction sees: a step of our own may have gone further.
        let acknowledged = Some(self.acknowledged());
        let version = self.locks.oldest_version(&self.schema.get());
        let now = TimeStamp::new(meta.now());
        let lease_ms = u64::try_from(LEASE.as_millis()).unwrap_or(u64::MAX);
        let expires_ts = TimeStamp::compose(now.physical_ms().saturating_add(lease_ms), 0).into_inner();
        let info = self.info.lock().clone();
        meta.put_node(
            node,
            &NodeRecord {
                version,
                acknowledged: acknowledged.clone(),
                expires_ts,
                number: members.number,
                info,
                cluster_versions: VersionRange::SUPPORTED.to_string(),
            },
        )?;
        let mut owner = meta.owner().await?;
        if counts && owner != Some(node) && is_gone(meta, owner).await? {
            if let Some(gone) = owner {
                meta.remove_node(gone)?;
            }
            owner = Some(node);
            meta.put_owner(owner)?;
        }
        let (_, notices) = meta.news().await?;
        Ok(Renewed { counts, is_owner: owner == Some(node), acknowledged, expires_ts, notices })
    }

    /// Makes a step of a job conflict with a change of owners.
    pub(crate) async fn fence(&self, meta: &mut Meta<'_>) -> Result<(), DdlError> {
        self.check_owner(meta).await?;
        match &self.members {
            Some(members) => meta.put_owner(Some(members.node)),
            None => Ok(()),
        }
    }

    /// Whether this node still carries out the jobs. A batch of long work that asks this may commit after a change of
    /// owners, which does no harm: it writes the job's record, as all do that go on with the job.
    pub(crate) async fn check_owner(&self, meta: &mut Meta<'_>) -> Result<(), DdlError> {
        let Some(members) = &self.members else { return Ok(()) };
        if meta.owner().await? != Some(members.node) {
            members.is_owner.store(false, Ordering::Relaxed);
            return Err(DdlError::NotOwner);
        }
        Ok(())
    }

    /// Before a step or long work: waits until every node works with the newest version.
    pub(crate) async fn settle(&self) -> Result<(), DdlError> {
        self.catch_up().await?;
        if self.members.is_none() {
            return Ok(());
        }
        self.wait_for_all(self.schema.get().version(), || self.is_owner()).await
    }

    /// Waits until a job of ours has ended, whoever carries it out, and gives it.
    pub(crate) async fn wait_for_end(&self, id: i64) -> Job {
        let mut finished = self.signals.listen(Topic::Finished);
        loop {
            let ended = self.with_meta(move |meta| Box::pin(meta.finished_job(id))).await;
            match ended {
                Ok(Some(job)) => return job,
                Ok(None) => {}
                Err(error) => tracing::warn!(%error, job = id, "failed to read the result of a DDL job"),
            }
            finished.next().await;
        }
    }

    /// Waits until every node has loaded a schema version.
    pub(crate) async fn wait_until_visible(&self, version: i64) -> Result<(), DdlError> {
        while let Err(error) = self.catch_up().await {
            if *self.stopped.borrow() {
                return Err(DdlError::Stopped);
            }
            tracing::warn!(%error, "failed to load the schema");
            sleep(RETRY_PAUSE).await;
        }
        if self.members.is_none() {
            return Ok(());
        }
        self.wait_for_all(version, || true).await
    }

    /// [`Self::wait_until_visible`] for a change that was committed without a job. A shutdown does not undo it.
    pub(crate) async fn wait_after_commit(&self, version: i64) -> Result<(), DdlError> {
        match self.wait_until_visible(version).await {
            Err(DdlError::Stopped) => Err(crate::error::stopped_after_commit()),
            result => result,
        }
    }

    /// Waits until every node has loaded the schema that this node has.
    #[doc(hidden)]
    pub async fn wait_for_peers(&self) -> Result<(), DdlError> {
        if self.members.is_none() {
            return Ok(());
        }
        self.wait_for_all(self.schema.get().version(), || true).await
    }

    /// Asks for the end of a job that another node carries out.
    pub(crate) async fn cancel_elsewhere(&self, id: i64) -> Result<(), DdlError> {
        if self.members.is_none() {
            return Ok(());
        }
        let asked = self.with_meta(move |meta| {
            Box::pin(async move {
                // Of a job that is over nothing is left to be cleaned up.
                if meta.job(id).await?.is_some() { meta.put_cancellation(id) } else { Ok(()) }
            })
        });
        asked.await
    }

    /// Loads the newest version.
    pub(crate) fn catch_up(&self) -> BoxFuture<'_, Result<(), DdlError>> {
        Box::pin(async move {
            let mut txn = begin(&self.client).await?;
            let loaded = self.load(&mut txn).await;
            txn.rollback().await?;
            loaded
        })
    }

    /// Loads the schema and then the lock requests, both as `txn` sees them.
    async fn load(&self, txn: &mut Transaction) -> Result<(), DdlError> {
        self.load_schema(txn).await?;
        if self.members.is_some() {
            let mut meta = Meta::new(txn);
            self.locks.install_all(meta.lock_requests().await?, meta.now());
        }
        Ok(())
    }

    /// Loads the version that `txn` sees, if it is newer than ours. It takes the place of the old one while no commit
    /// is under way.
    async fn load_schema(&self, txn: &mut Transaction) -> Result<(), DdlError> {
        let Some(newer) = self.schema.read_newer(txn).await? else { return Ok(()) };
        let _gate = self.close_gate().await;
        let changed = self.schema.put(newer);
        if self.members.is_some() {
            // Another node may have given a table new numbers, or moved its counters.
            changed.into_iter().for_each(|table| self.auto_ids.forget(table));
        }
        self.locks.schema_changed();
        Ok(())
    }

    async fn wait_for_all(&self, version: i64, still: impl Fn() -> bool) -> Result<(), DdlError> {
        let mut progress = self.signals.listen(Topic::Progress);
        loop {
            if *self.stopped.borrow() {
                return Err(DdlError::Stopped);
            }
            if !still() {
                return Err(DdlError::NotOwner);
            }
            if self.members.as_ref().is_some_and(|members| members.settled.load(Ordering::Relaxed) >= version)
            {
                return Ok(());
            }
            match self.count_behind(move |record| record.loaded_version() >= version).await {
                Ok(0) => return Ok(()),
                Ok(_) => {}
                Err(error) => tracing::warn!(%error, "failed to read the list of SQL nodes"),
            }
            progress.next().await;
        }
    }

    /// Whether every live node has granted a metadata lock request.
    pub(crate) async fn is_granted(&self, request: u64) -> Result<bool, DdlError> {
        let has_granted = move |record: &NodeRecord| {
            record.acknowledged.as_ref().is_none_or(|acknowledged| acknowledged.granted.contains(&request))
        };
        Ok(self.locks.grant().contains(&request)
            && (self.members.is_none() || self.count_behind(has_granted).await? == 0))
    }

    /// Counts the other nodes that have not acknowledged something. Their records are removed if they are out of lease.
    async fn count_behind(
        &self,
        has_acknowledged: impl Fn(&NodeRecord) -> bool + Copy + Send + Sync + 'static,
    ) -> Result<usize, DdlError> {
        let own = self.members.as_ref().map(|members| members.node);
        let known = self.schema.get().version();
        let (behind, loaded) = self
            .with_meta(move |meta| {
                Box::pin(async move {
                    let now = meta.now();
                    let (mut behind, mut loaded) = (0, known);
                    for (node, record) in meta.nodes().await? {
                        if Some(node) != own {
                            loaded = loaded.min(record.loaded_version());
                        }
                        // Our own schema was waited for before.
                        if has_acknowledged(&record) || Some(node) == own {
                            continue;
                        }
                        if record.is_expired(now) {
                            meta.remove_node(node)?;
                        } else {
                            behind += 1;
                        }
                    }
                    Ok((behind, loaded))
                })
            })
            .await?;
        if let Some(members) = &self.members {
            members.settled.fetch_max(loaded, Ordering::Relaxed);
        }
        Ok(behind)
    }
}

impl Members {
    fn tell(&self, notices: Notices) {
        self.notices.send_if_modified(|told| std::mem::replace(told, notices) != notices);
    }
}

/// Whether a node has no record, or one out of lease.
pub(crate) async fn is_gone(meta: &mut Meta<'_>, node: Option<i64>) -> Result<bool, DdlError> {
    let Some(node) = node else { return Ok(true) };
    let now = meta.now();
    Ok(meta.node(node).await?.is_none_or(|record| record.is_expired(now)))
}
