//! Named savepoints, which restore a transaction's rows, definitions and metadata locks.

use tidewater_ddl::internal::Checkpoint;
use tidewater_txn::Stage;
use tidewater_types::SqlError;

use super::{OpenTransaction, TransactionState};
use crate::database::Database;
use crate::environment::Environment;

pub(super) struct Savepoint {
    name: String,
    rows: Stage,
    /// The number of metadata locks that the transaction held.
    lock_count: usize,
    schema: Checkpoint,
    /// The transaction had not yet read, written or locked anything.
    is_at_start: bool,
}

impl TransactionState {
    /// Returns `false` if there is no such savepoint. As in MySQL, one that precedes all reads and writes also discards
    /// the locks and the snapshot: a new transaction with the same settings and savepoints takes over.
    pub(crate) async fn rollback_to_savepoint(
        &mut self,
        env: &Environment,
        name: &str,
    ) -> Result<bool, SqlError> {
        let Some(open) = self.current.as_deref_mut() else { return Ok(false) };
        if !open.rollback_to_savepoint(&env.db, name).await {
            return Ok(false);
        }
        let is_at_start = open.savepoints.last().is_some_and(|savepoint| savepoint.is_at_start);
        if is_at_start && open.schema_changes.is_none() && self.xa.is_none() {
            let savepoints = std::mem::take(&mut open.savepoints);
            open.rollback().await;
            self.next = self.chained_settings();
            self.current = None;
            let reopened = self.open(env).await.map(|open| {
                savepoints.iter().for_each(|savepoint| open.set_savepoint(&savepoint.name));
            });
            self.refresh_status(env);
            reopened?;
        }
        Ok(true)
    }
}

impl OpenTransaction {
    pub(crate) fn set_savepoint(&mut self, name: &str) {
        // MySQL replaces a savepoint of the same name. Its stage stays open below, which does no harm.
        self.savepoints.retain(|known| !known.name.eq_ignore_ascii_case(name));
        let (rows, schema) = (self.txn.savepoint(), self.schema_checkpoint());
        self.savepoints.push(Savepoint {
            name: name.to_owned(),
            rows,
            lock_count: self.locks.count(),
            schema,
            is_at_start: self.is_unused(),
        });
    }

    fn is_unused(&self) -> bool {
        self.view.is_none() && self.touched.is_empty() && self.locks.count() == 0 && !self.has_changes()
    }

    /// Returns `false` if there is no such savepoint.
    async fn rollback_to_savepoint(&mut self, db: &Database, name: &str) -> bool {
        let Some(mut savepoint) = self.take_savepoint(name) else { return false };
        self.restore_schema(db, savepoint.schema.clone());
        tidewater_txn::internal::undo_and_release(&mut self.txn, savepoint.rows).await;
        // mysqldump relies on this to release each table after reading it. Row locks stay, and so do their tables.
        self.locks.release_after(savepoint.lock_count, |table| self.rows.touched.contains_key(&table));
        savepoint.rows = self.txn.savepoint();
        self.savepoints.push(savepoint);
        true
    }

    /// Returns `false` if there is no such savepoint.
    pub(crate) fn release_savepoint(&mut self, name: &str) -> bool {
        let Some(savepoint) = self.take_savepoint(name) else { return false };
        self.txn.release(savepoint.rows);
        true
    }

    /// Removes a savepoint and all later ones.
    fn take_savepoint(&mut self, name: &str) -> Option<Savepoint> {
        let position = self.savepoints.iter().position(|known| known.name.eq_ignore_ascii_case(name))?;
        self.savepoints.drain(position..).next()
    }
}
