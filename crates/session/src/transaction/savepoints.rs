//! Named savepoints, which restore a transaction's rows, definitions and metadata locks.
//!
//! As in MySQL, each call of a function or trigger has a *level* of its own: it sees only the savepoints that it and
//! its procedures have set, and they end with it. The level of all other statements is 0.

use tidewater_ddl::internal::Checkpoint;
use tidewater_txn::Stage;
use tidewater_types::SqlError;

use super::{OpenTransaction, TransactionState};
use crate::database::Database;
use crate::environment::Environment;

pub(super) struct Savepoint {
    name: String,
    level: u32,
    rows: Stage,
    /// The number of metadata locks that the transaction held.
    lock_count: usize,
    schema: Checkpoint,
    /// The transaction had not yet read, written or locked anything.
    is_at_start: bool,
}

impl Savepoint {
    fn is_named(&self, level: u32, name: &str) -> bool {
        self.level == level && self.name.eq_ignore_ascii_case(name)
    }
}

impl TransactionState {
    /// Returns `false` if there is no such savepoint. As in MySQL, one that precedes all reads and writes also discards
    /// the locks and the snapshot: a new transaction with the same settings and savepoints takes over.
    pub(crate) async fn rollback_to_savepoint(
        &mut self,
        env: &Environment,
        level: u32,
        name: &str,
    ) -> Result<bool, SqlError> {
        let Some(open) = self.current.as_deref_mut() else { return Ok(false) };
        if !open.rollback_to_savepoint(&env.db, level, name).await {
            return Ok(false);
        }
        let is_at_start = open.savepoints.last().is_some_and(|savepoint| savepoint.is_at_start);
        if is_at_start && open.schema_changes.is_none() && self.xa.is_none() {
            let savepoints = std::mem::take(&mut open.savepoints);
            open.rollback().await;
            self.next = self.chained_settings();
            self.current = None;
            let reopened = self.open(env).await.map(|open| {
                savepoints.iter().for_each(|savepoint| open.set_savepoint(level, &savepoint.name));
            });
            self.refresh_status(env);
            reopened?;
        }
        Ok(true)
    }

    /// Releases the savepoints of the functions and triggers that have returned to `level`.
    pub(crate) fn release_savepoints_above(&mut self, level: u32) {
        let Some(open) = self.current.as_deref_mut() else { return };
        while let Some(savepoint) = open.savepoints.pop_if(|savepoint| savepoint.level > level) {
            open.txn.release(savepoint.rows);
        }
    }
}

impl OpenTransaction {
    pub(crate) fn set_savepoint(&mut self, level: u32, name: &str) {
        // MySQL replaces a savepoint of the same name. An open stage would keep old versions of its rows.
        if let Some(position) = self.savepoints.iter().rposition(|known| known.is_named(level, name)) {
            let replaced = self.savepoints.remove(position);
            tidewater_txn::internal::dissolve(&mut self.txn, replaced.rows);
        }
        let (rows, schema) = (self.txn.savepoint(), self.schema_checkpoint());
        self.savepoints.push(Savepoint {
            name: name.to_owned(),
            level,
            rows,
            lock_count: self.locks.count(),
            schema,
            is_at_start: level == 0 && self.is_unused(),
        });
    }

    /// Whether nothing but SAVEPOINT has used the transaction.
    pub(super) fn has_only_savepoints(&self) -> bool {
        !self.savepoints.is_empty() && self.schema_changes.is_none() && self.is_unused()
    }

    fn is_unused(&self) -> bool {
        self.view.is_none() && self.touched.is_empty() && self.locks.count() == 0 && !self.has_changes()
    }

    /// Returns `false` if there is no such savepoint.
    async fn rollback_to_savepoint(&mut self, db: &Database, level: u32, name: &str) -> bool {
        let Some(mut savepoint) = self.take_savepoint(level, name) else { return false };
        if level > 0 {
            // The calling statement is still running and relies on its locks. No definition can have changed.
            self.txn.rollback_to(savepoint.rows);
        } else {
            self.restore_schema(db, savepoint.schema.clone());
            tidewater_txn::internal::undo_and_release(&mut self.txn, savepoint.rows).await;
            // mysqldump relies on this to release each table after reading it. Row locks stay, and so do their tables.
            self.locks.release_after(savepoint.lock_count, |table| self.rows.touched.contains_key(&table));
        }
        savepoint.rows = self.txn.savepoint();
        self.savepoints.push(savepoint);
        true
    }

    /// Returns `false` if there is no such savepoint.
    pub(crate) fn release_savepoint(&mut self, level: u32, name: &str) -> bool {
        let Some(savepoint) = self.take_savepoint(level, name) else { return false };
        self.txn.release(savepoint.rows);
        true
    }

    /// Removes a savepoint and all later ones.
    fn take_savepoint(&mut self, level: u32, name: &str) -> Option<Savepoint> {
        let position = self.savepoints.iter().rposition(|known| known.is_named(level, name))?;
        self.savepoints.drain(position..).next()
    }
}
