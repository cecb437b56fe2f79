//! The commit of an open transaction, and the check that the tables that it wrote are unchanged or still protected by
//! its metadata locks.

use std::sync::{Arc, Weak};

use async_trait::async_trait;
use tidewater_catalog::TableInfo;
use tidewater_codec::{CommitTs, TableId, TimeStamp};
use tidewater_ddl::LockSet;
use tidewater_executor::begin_long_computation;
use tidewater_observe::Counter;
use tidewater_rows::DmlError;
use tidewater_sysviews::internal::Ending;
use tidewater_txn::{CommitGate, CommitPass, Refusal, TxnError};
use tidewater_types::{SqlError, on_heap};

use super::{LastCommit, OpenTransaction, are_unchanged};
use crate::database::Database;
use crate::error::{SCHEMA_CHANGED, SCHEMA_OUT_OF_DATE};
use crate::processes::Process;

/// To sort so many keys by their regions takes longer than a connection may keep a thread.
const LONG_COMMIT_KEYS: usize = 4096;

impl OpenTransaction {
    /// Commits, unless the schema has changed under the transaction.
    pub(crate) async fn commit(
        &mut self,
        db: &Arc<Database>,
        process: &Arc<Process>,
    ) -> Result<(), TxnError> {
        process.count(Counter::HandlerCommit);
        if self.txn.is_readonly() {
            self.listed.ending = Ending::Committed;
            self.txn.keep_own_rows();
            return self.txn.rollback().await;
        }
        self.listed.ending = Ending::CommitFailed;
        if self.has_omitted_values() {
            on_heap(|| self.keep_omitted_values()).await.map_err(|error| match error {
                DmlError::Txn(error) => error,
                _ if process.interrupt.check().is_err() => TxnError::Interrupted,
                error => TxnError::Protocol { reason: SqlError::from(error).message },
            })?;
        }
        let cached = self.touched.values().filter(|table| !table.caching.is_off() && self.is_dirty(table.id));
        let cached: Vec<TableId> = cached.map(|table| table.id).collect();
        let mut latest = CommitTs(TimeStamp::MAX);
        if !cached.is_empty() {
            // The stores have not seen the reads that caches have answered, and could choose a timestamp below them.
            self.txn.commit_in_two_phases();
            latest = tokio::select! {
                biased;
                () = process.interrupt.query_killed() => return Err(TxnError::Interrupted),
                latest = Box::pin(db.locks.cached_tables().outlast_readers(db.client(), &cached)) => latest?,
            };
        }
        self.guard_schema(db, process, latest);
        let committed = self.txn.commit().await?;
        self.listed.ending = Ending::Committed;
        *self.listed.process().last_commit.lock() = LastCommit::of(&self.txn, committed);
        db.stats.count_modified(&self.modified);
        db.update_times.record(self.modified.keys().map(|scope| scope.table), db.options.clock.now_micros());
        Ok(())
    }

    /// The last step before the transaction becomes durable.
    pub(super) fn guard_schema(&mut self, db: &Arc<Database>, process: &Arc<Process>, latest: CommitTs) {
        let is_shared =
            |table: &&Arc<TableInfo>| self.private_schema().is_none_or(|own| !own.contains(table.id));
        let (touched, process) =
            (self.touched.values().filter(is_shared).cloned().collect(), Arc::clone(process));
        let gate =
            SchemaGate { db: Arc::clone(db), touched, locks: Arc::downgrade(&self.locks), process, latest };
        self.txn.set_commit_gate(Arc::new(gate));
        if self.txn.buffer().len() > LONG_COMMIT_KEYS {
            begin_long_computation();
        }
    }

    pub(crate) async fn rollback(&mut self) {
        self.listed.process().count(Counter::HandlerRollback);
        if let Err(error) = self.txn.rollback().await {
            // Locks that cannot be given back lapse.
            tracing::debug!(%error, "failed to roll back a transaction");
        }
    }
}

/// Lets a commit through while the tables it writes to are as the transaction saw them, and keeps them so until it is
/// through.
struct SchemaGate {
    db: Arc<Database>,
    touched: Vec<Arc<TableInfo>>,
    /// Weak, because the gate outlives the commit while secondary keys are committed.
    locks: Weak<LockSet>,
    /// Whose KILL ends a wait for the lease.
    process: Arc<Process>,
    /// After this, caches of the tables that are written may hold again.
    latest: CommitTs,
}

#[async_trait]
impl CommitGate for SchemaGate {
    async fn enter(&self, commit: CommitTs) -> Result<CommitPass, Refusal> {
        let held = tokio::select! {
            biased;
            held = self.db.ddl().hold_schema(commit) => held,
            () = self.process.interrupt.query_killed() => return Err(Refusal::Interrupted),
        };
        let (guard, latest) = held.map_err(|_| Refusal::Unsure(SCHEMA_OUT_OF_DATE.to_owned()))?;
        let locks = self.locks.upgrade().ok_or(Refusal::Interrupted)?;
        // The renewal of the lease may have found that the connection has lost a lock.
        if self.process.is_connection_killed() {
            return Err(Refusal::Interrupted);
        }
        if self.process.permits.are_outdated(&self.db) {
            return Err(Refusal::Changed("global variables changed while the node had no lease".to_owned()));
        }
        // In this order, because a node loads a transaction's schema changes before it forgets their locks.
        if locks.is_excluded_from(self.touched.iter().map(|table| table.id))
            || !are_unchanged(self.touched.iter(), &locks.schema(self.db.schema()))
        {
            return Err(Refusal::Changed(SCHEMA_CHANGED.to_owned()));
        }
        if commit > self.latest {
            return Err(Refusal::Changed(
                "the commit outlasted the write lease of a cached table".to_owned(),
            ));
        }
        // A request without a response may still commit, so DDL keeps waiting until it is too late for that.
        Ok(CommitPass { latest: latest.min(self.latest), held: Box::new((guard, locks)) })
    }
}
