//! What a SQL node knows of the schema, and the way to change it.
//!
//! A job makes one step per schema version (F1, VLDB 2013). Two neighboring versions of a table may be in use side by
//! side; metadata locks prevent a third. A commit holds the *gate* shared while it checks that the tables it wrote are
//! unchanged or locked, and the snapshot of a new version holds it exclusively while it replaces the old one. The
//! worker begins no step before that has happened here, and on the other nodes of the cluster (`members`).
//!
//! So nobody holds the gate alone while he waits for a store.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tidewater_catalog::{InfoSchema, InfoSchemaBuilder, Job};
use tidewater_codec::{Key, StartTs};
use tidewater_meter::Meter;
use tidewater_table::AutoIds;
use tidewater_txn::{Remedy, Transaction, TxnClient, TxnError, TxnKind, TxnOptions};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, RwLockWriteGuard, Semaphore, oneshot};
use tokio::task::JoinHandle;

use crate::definition_locks::DefinitionLocks;
use crate::error::DdlError;
use crate::members::{Members, Membership, NodeInfo};
use crate::meta::{DeleteRange, Meta};
use crate::metadata_locks::MetadataLocks;
use crate::queue::Unfinished;
use crate::schema::SchemaCache;
use crate::signals::{Signals, Topic};
use crate::staged_tables::Staging;

/// Jobs that backfill at the same time.
const BACKFILLS_MAX: usize = 16;

/// The schema of a node and the way to change it.
pub struct Ddl {
    pub(crate) client: Arc<TxnClient>,
    pub(crate) schema: SchemaCache,
    pub(crate) auto_ids: Arc<AutoIds>,
    /// This node among others; `None` if it is alone.
    pub(crate) members: Option<Members>,
    pub(crate) lease_recovery: Mutex<Option<std::sync::Weak<dyn crate::LeaseRecovery>>>,
    /// Where this node is, for people.
    pub(crate) info: Mutex<NodeInfo>,
    gate: Arc<RwLock<()>>,
    pub(crate) signals: Arc<Signals>,
    pub(crate) locks: Arc<MetadataLocks>,
    pub(crate) backfills: Semaphore,
    pub(crate) backfill_meters: std::sync::OnceLock<Box<dyn Fn() -> Option<Meter> + Send + Sync>>,
    pub(crate) staging: Arc<Staging>,
    pub(crate) definition_locks: Mutex<DefinitionLocks>,
    /// The IDs of the lock requests that transactions of this node still need.
    pub(crate) owned_requests: Mutex<BTreeSet<i64>>,
    /// Sessions that wait for the end of a job, by the job's id.
    pub(crate) waiting: Mutex<HashMap<i64, oneshot::Sender<Job>>>,
    /// On a node that is alone: the jobs that may be in the queue. Unknown until the queue was read whole.
    pub(crate) unfinished: Mutex<Unfinished>,
    /// Flags of jobs; one that is up ends its job's long work, with all it did taken back.
    pub(crate) cancellations: Mutex<HashMap<i64, Arc<AtomicBool>>>,
    /// Ids that were taken from the store and not given out.
    pub(crate) ids: tokio::sync::Mutex<Range<i64>>,
    /// Held for a step: a job's next version waits until every node works with the last one, whichever job made it.
    pub(crate) stepping: tokio::sync::Mutex<()>,
    pub(crate) stopped: tokio::sync::watch::Sender<bool>,
}

tidewater_types::internal::send_and_sync!(Ddl {
    client,
    schema,
    auto_ids,
    members,
    lease_recovery,
    info,
    gate,
    signals,
    locks,
    backfills,
    backfill_meters,
    staging,
    definition_locks,
    owned_requests,
    waiting,
    unfinished,
    cancellations,
    ids,
    stepping,
    stopped
});

/// Held by a commit: the schema does not change meanwhile.
pub struct SchemaGuard(#[expect(dead_code, reason = "held, not read")] OwnedRwLockReadGuard<()>);

impl Ddl {
    /// Loads the schema. The worker is started apart, by [`Ddl::spawn`].
    pub fn open(
        client: Arc<TxnClient>,
        auto_ids: Arc<AutoIds>,
        membership: Membership,
        extend: fn(&mut InfoSchemaBuilder),
    ) -> BoxFuture<'static, Result<Arc<Self>, DdlError>> {
        Self::open_with(client, auto_ids, membership, Box::new(extend))
    }

    /// Like [`Ddl::open`], for virtual tables that are known only at run time.
    pub fn open_with(
        client: Arc<TxnClient>,
        auto_ids: Arc<AutoIds>,
        membership: Membership,
        extend: Box<dyn Fn(&mut InfoSchemaBuilder) + Send + Sync>,
    ) -> BoxFuture<'static, Result<Arc<Self>, DdlError>> {
        Box::pin(async move {
            let mut txn = begin(&client).await?;
            let schema = SchemaCache::load_with(&mut txn, extend).await?;
            txn.rollback().await?;
            let mut ddl = Self {
                client,
                schema,
                auto_ids,
                members: None,
                lease_recovery: Mutex::default(),
                info: Mutex::default(),
                gate: Arc::default(),
                signals: Arc::default(),
                locks: MetadataLocks::new(),
                backfills: Semaphore::new(BACKFILLS_MAX),
                backfill_meters: Default::default(),
                staging: Arc::default(),
                definition_locks: Mutex::default(),
                owned_requests: Mutex::default(),
                waiting: Mutex::default(),
                unfinished: Mutex::default(),
                cancellations: Mutex::default(),
                ids: tokio::sync::Mutex::new(0..0),
                stepping: tokio::sync::Mutex::default(),
                stopped: tokio::sync::watch::Sender::new(false),
            };
            if membership == Membership::OneOfSeveral {
                let node = ddl.take_ids(1).await?;
                let number = ddl.with_meta(|meta| Box::pin(meta.take_node_number())).await?;
                ddl.members = Some(Members::new(node, number, Arc::clone(&ddl.signals)));
            }
            Ok(Arc::new(ddl))
        })
    }

    /// Runs each backfill under a meter from `source`, whose governor can slow it down. Only the first call counts.
    pub fn meter_backfills(&self, source: impl Fn() -> Option<Meter> + Send + Sync + 'static) {
        self.backfill_meters.get_or_init(|| Box::new(source));
    }

    /// The newest snapshot of the schema.
    #[inline]
    pub fn schema(&self) -> Arc<InfoSchema> {
        self.schema.get()
    }

    /// Loads any schema changes that this node has not seen yet, and returns the result.
    pub async fn load_latest(&self) -> Result<Arc<InfoSchema>, DdlError> {
        self.catch_up().await?;
        Ok(self.schema())
    }

    /// The metadata locks of this node.
    pub fn metadata_locks(&self) -> &Arc<MetadataLocks> {
        &self.locks
    }

    /// The schema as of a time in the past: the one that statements went by on this node, or, if that is not kept any
    /// more, what is stored as of then.
    pub async fn schema_at(&self, ts: StartTs) -> Result<Arc<InfoSchema>, DdlError> {
        // Out of touch we do not know what has become of the schema since.
        // A transaction that holds tables for DDL may have committed, too.
        if self.is_in_touch(ts)
            && !self.locks.has_owned_requests()
            && let Some(schema) = self.schema.at(ts)
        {
            return Ok(schema);
        }
        let mut txn = self.begin_at(ts).await?;
        let schema = self.schema.load_past(&mut txn).await;
        txn.rollback().await?;
        schema
    }

    /// The ranges of data that was dropped at a time and is still to be removed, each with the key that notes it.
    pub async fn dropped_at(&self, ts: StartTs) -> Result<Vec<(Key, DeleteRange)>, DdlError> {
        let mut txn = self.begin_at(ts).await?;
        let then = Meta::new(&mut txn).delete_ranges().await;
        txn.rollback().await?;
        let then: BTreeSet<Key> = then?.into_iter().map(|(key, _)| key).collect();
        let mut ranges = self.with_meta(|meta| Box::pin(async move { meta.delete_ranges().await })).await?;
        ranges.retain(|(key, _)| then.contains(key));
        if !ranges.is_empty() {
            crate::staged_tables::spare_published(self, &mut ranges).await?;
        }
        Ok(ranges)
    }

    async fn begin_at(&self, ts: StartTs) -> Result<Transaction, TxnError> {
        let options = TxnOptions { kind: TxnKind::Optimistic, start_ts: Some(ts), ..TxnOptions::default() };
        self.client.begin(options).await
    }

    /// Waits until no step is under way, and lets none begin.
    pub(crate) async fn enter_gate(&self) -> SchemaGuard {
        SchemaGuard(self.gate.clone().read_owned().await)
    }

    /// Waits until no commit is under way, and lets none begin.
    pub(crate) async fn close_gate(&self) -> RwLockWriteGuard<'_, ()> {
        self.gate.write().await
    }

    /// Starts the worker on the current runtime.
    pub fn spawn(self: &Arc<Self>) -> JoinHandle<()> {
        drop(self.spawn_membership());
        let ddl = Arc::clone(self);
        tokio::spawn(ddl.work())
    }

    /// Stops the worker after its current step. Jobs go on at the next start.
    pub fn stop(&self) {
        self.stopped.send_replace(true);
        self.signals.wake(Topic::Progress);
    }

    /// Whether the node is on its way out.
    pub fn is_stopped(&self) -> bool {
        *self.stopped.borrow()
    }
}

/// An optimistic transaction. It writes little, and who drops a table makes room: a full disk does not stop it.
pub(crate) async fn begin(client: &TxnClient) -> Result<Transaction, TxnError> {
    let mut txn = client.begin(TxnOptions { kind: TxnKind::Optimistic, ..TxnOptions::default() }).await?;
    txn.commit_on_full_disk();
    Ok(txn)
}

/// Begins a transaction of long work, whose waits end with the job's cancellation.
pub(crate) async fn begin_unless(
    client: &TxnClient,
    cancelled: &Arc<AtomicBool>,
    kind: TxnKind,
) -> Result<Transaction, TxnError> {
    let interrupt = Some(Arc::clone(cancelled));
    client.begin(TxnOptions { kind, interrupt, ..TxnOptions::default() }).await
}

/// Whether a transaction of ours may simply be run again.
pub(crate) fn may_retry(error: &TxnError) -> bool {
    matches!(error.remedy(), Remedy::RestartTransaction | Remedy::RetryStatement)
}
