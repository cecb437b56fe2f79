//! Named savepoints, which restore a transaction's rows, definitions and metadata locks.

use tidewater_ddl::internal::Checkpoint;
use tidewater_txn::Stage;

use super::OpenTransaction;
use crate::database::Database;

pub(super) struct Savepoint {
    name: String,
    rows: Stage,
    /// The number of metadata locks that the transaction held.
    lock_count: usize,
    schema: Checkpoint,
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
        });
    }

    /// Returns `false` if there is no such savepoint.
    pub(crate) async fn rollback_to_savepoint(&mut self, db: &Database, name: &str) -> bool {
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
