//! The locks of a locking read: which keys it has seen, and when they are taken.

mod points;
mod serializable;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::BooleanArray;
use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_chunk::Chunk;
use tidewater_codec::{Key, physical_key};
use tidewater_distsql::{HandleReader, KeyLocker, ReadContext};
use tidewater_executor::{BoxedOperator, ExecError, Operator};
use tidewater_planner::{LockTarget, LockWait, PhysicalPlan, SelectLock};
use tidewater_txn::{LockOptions, TxnError};
use tidewater_types::{FieldType, TimeZone};
use tokio::sync::{mpsc, oneshot};

use crate::error::DmlError;
use crate::transaction::WriteTransaction;

pub(crate) use points::PointLocks;
pub(crate) use serializable::lock_tables;

/// How rows are locked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LockKind {
    pub(crate) shared: bool,
    pub(crate) wait: LockWait,
}

impl LockKind {
    const SHARED: Self = Self { shared: true, wait: LockWait::Default };

    fn of(node: &SelectLock) -> Self {
        Self { shared: node.shared, wait: node.wait }
    }

    /// Locks keys, and returns those that were skipped.
    pub(crate) async fn lock(
        self,
        open: &mut WriteTransaction,
        keys: Vec<Key>,
    ) -> Result<Vec<Key>, DmlError> {
        let options = LockOptions { wait: lock_wait(self.wait), ..LockOptions::default() };
        let locked = match self.shared {
            true => open.lock_keys_shared(keys, options).await?,
            false => open.lock_keys(keys, options).await?,
        };
        Ok(locked.skipped)
    }
}

fn lock_wait(wait: LockWait) -> tidewater_txn::LockWait {
    match wait {
        LockWait::Default => tidewater_txn::LockWait::Default,
        LockWait::NoWait => tidewater_txn::LockWait::NoWait,
        LockWait::SkipLocked => tidewater_txn::LockWait::SkipLocked,
        LockWait::Seconds(secs) => tidewater_txn::LockWait::For(std::time::Duration::from_secs(secs)),
    }
}

/// Keys to be locked once the statement's rows are known. Where locked rows are to be left out that is too late: then
/// the statement waits until they are locked, if its session takes such requests.
#[derive(Default)]
pub struct LockList {
    noted: Mutex<Vec<(Key, LockKind)>>,
    points: PointLocks,
    at_once: Option<mpsc::UnboundedSender<LockAtOnce>>,
}

/// Keys to be locked before the statement goes on.
pub(crate) struct LockAtOnce {
    pub(crate) keys: Vec<Key>,
    pub(crate) kind: LockKind,
    /// Wants those that were left out.
    pub(crate) skipped: oneshot::Sender<Vec<Key>>,
}

impl LockList {
    /// Creates a list whose keys that cannot wait go to `at_once`.
    pub(crate) fn new(points: PointLocks, at_once: Option<mpsc::UnboundedSender<LockAtOnce>>) -> Self {
        Self { noted: Mutex::default(), points, at_once }
    }

    pub(crate) fn take(&self) -> Vec<(Key, LockKind)> {
        std::mem::take(&mut self.noted.lock())
    }

    /// The context for a point read that takes other locks than `read` would give it.
    pub fn point_context(self: &Arc<Self>, read: &ReadContext, plan: &PhysicalPlan) -> Option<ReadContext> {
        let kind = self.points.get(plan).filter(|_| read.locker.is_some())?;
        let mut read = read.clone();
        read.lock_points = Some(kind.wait);
        if kind.shared {
            read.locker = Some(Arc::new(SharedLocker(Arc::clone(self))));
        }
        Some(read)
    }

    /// Returns the keys that were skipped.
    async fn add(&self, keys: Vec<Key>, kind: LockKind) -> Result<Vec<Key>, TxnError> {
        let Some(at_once) = self.at_once.as_ref().filter(|_| kind.wait == LockWait::SkipLocked) else {
            self.noted.lock().extend(keys.into_iter().map(|key| (key, kind)));
            return Ok(Vec::new());
        };
        let (skipped, answer) = oneshot::channel();
        // Who does not answer has ended the statement.
        at_once.send(LockAtOnce { keys, kind, skipped }).map_err(|_| TxnError::Interrupted)?;
        answer.await.map_err(|_| TxnError::Interrupted)
    }
}

#[async_trait]
impl KeyLocker for LockList {
    async fn lock(&self, keys: Vec<Key>, wait: LockWait) -> Result<Vec<Key>, TxnError> {
        self.add(keys, LockKind { shared: false, wait }).await
    }
}

struct SharedLocker(Arc<LockList>);

#[async_trait]
impl KeyLocker for SharedLocker {
    async fn lock(&self, keys: Vec<Key>, wait: LockWait) -> Result<Vec<Key>, TxnError> {
        self.0.add(keys, LockKind { shared: true, wait }).await
    }
}

/// Locks the rows that pass. Those that others have locked do not pass if they are to be left out; then no more are
/// locked than are wanted.
pub struct LockRows {
    child: BoxedOperator,
    schema: Vec<FieldType>,
    targets: Vec<HandleReader>,
    kind: LockKind,
    locks: Arc<LockList>,
    /// Rows that are wanted still.
    left: u64,
    /// Rows behind those that were wanted when they were read.
    unseen: Option<Chunk>,
}

impl LockRows {
    /// Creates the operator of a locking clause, which returns at most `wanted` rows.
    pub fn new(
        node: &SelectLock,
        mut child: BoxedOperator,
        wanted: u64,
        locks: Arc<LockList>,
        zone: &TimeZone,
    ) -> Self {
        child.expect_rows(wanted);
        let reader = |target: &LockTarget| HandleReader::new(&target.table.info, target.handle.clone(), zone);
        let (schema, targets) = (node.base.field_types(), node.targets.iter().map(reader).collect());
        LockRows { child, schema, targets, kind: LockKind::of(node), locks, left: wanted, unseen: None }
    }

    /// The next rows that may be wanted.
    async fn candidates(&mut self) -> Result<Option<Chunk>, ExecError> {
        let chunk = match self.unseen.take() {
            Some(chunk) => chunk,
            None => match self.child.next().await? {
                Some(chunk) => chunk,
                None => return Ok(None),
            },
        };
        let rows = chunk.num_rows();
        let wanted = usize::try_from(self.left).map_or(rows, |left| left.min(rows));
        if wanted < rows {
            self.unseen = Some(chunk.slice(wanted, rows - wanted));
        }
        Ok(Some(chunk.slice(0, wanted)))
    }

    /// The rows that no other transaction has locked.
    async fn lock(&mut self, chunk: Chunk) -> Result<Chunk, ExecError> {
        let mut keys = Vec::with_capacity(chunk.num_rows() * self.targets.len());
        for reader in &self.targets {
            for row in 0..chunk.num_rows() {
                let place = reader.place(&chunk, row, self.child.schema())?;
                keys.extend(place.map(|place| (row, physical_key::row_key(place.table, &place.handle))));
            }
        }
        let wanted = keys.iter().map(|(_, key)| key.clone()).collect();
        let skipped = self.locks.add(wanted, self.kind).await.map_err(ExecError::leaf)?;
        if skipped.is_empty() {
            return Ok(chunk);
        }
        let skipped: BTreeSet<Key> = skipped.into_iter().collect();
        let mut is_free = vec![true; chunk.num_rows()];
        for (row, key) in &keys {
            is_free[*row] &= !skipped.contains(key);
        }
        Ok(chunk.filter(&BooleanArray::from(is_free)))
    }
}

#[async_trait]
impl Operator for LockRows {
    fn schema(&self) -> &[FieldType] {
        &self.schema
    }

    async fn open(&mut self) -> Result<(), ExecError> {
        self.child.open().await
    }

    async fn next(&mut self) -> Result<Option<Chunk>, ExecError> {
        while self.left > 0
            && let Some(chunk) = self.candidates().await?
        {
            let locked = self.lock(chunk).await?;
            self.left -= locked.num_rows() as u64;
            if locked.num_rows() > 0 {
                return Ok(Some(locked));
            }
        }
        Ok(None)
    }

    async fn close(&mut self) {
        self.child.close().await;
    }
}
