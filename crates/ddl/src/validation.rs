//! Tells a constraint that a statement is validating from one that a failed statement has left hidden.
//!
//! In a cluster, a named lock shows the validation to the other nodes, and ends with the lease of its node. The mark
//! only avoids repeated work: a statement that cannot get the lock continues without it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_codec::TableId;

use crate::error::DdlError;
use crate::worker::Ddl;

/// The validations of one node.
#[derive(Default)]
pub(crate) struct Validations {
    last_number: u64,
    tables: BTreeMap<u64, TableId>,
}

/// Marks the hidden constraints of a table as being validated, until it is dropped.
pub struct Validation {
    ddl: Arc<Ddl>,
    table: TableId,
    /// Stands for the connection in the named lock, so that a late release does not end the next validation.
    number: u64,
    may_hold_lock: bool,
}

impl Validation {
    /// Marks a table to which a statement is about to add constraints.
    pub async fn begin(ddl: &Arc<Ddl>, table: TableId) -> Self {
        let mut validation = Self::new(ddl, table);
        if let Err(error) = validation.lock().await {
            tracing::warn!(%error, "failed to announce the validation of a constraint");
        }
        validation
    }

    /// Marks a table, unless a live node has marked it.
    pub async fn take_over(ddl: &Arc<Ddl>, table: TableId) -> Result<Option<Self>, DdlError> {
        if ddl.validations.lock().tables.values().any(|other| *other == table) {
            return Ok(None);
        }
        let mut validation = Self::new(ddl, table);
        let is_locked = validation.lock().await?;
        Ok(is_locked.then_some(validation))
    }

    fn new(ddl: &Arc<Ddl>, table: TableId) -> Self {
        let mut validations = ddl.validations.lock();
        validations.last_number += 1;
        let number = validations.last_number;
        validations.tables.insert(number, table);
        Self { ddl: Arc::clone(ddl), table, number, may_hold_lock: false }
    }

    /// Returns false if another node has the lock. A lock that this node has failed to release is replaced.
    async fn lock(&mut self) -> Result<bool, DdlError> {
        if !self.ddl.is_one_of_several() {
            return Ok(true);
        }
        // A commit that fails may still take effect.
        self.may_hold_lock = true;
        let name = self.lock_name();
        let is_locked = self.ddl.take_named_lock(&name, self.number).await?;
        self.may_hold_lock = is_locked;
        Ok(is_locked)
    }

    /// Longer than the 64 characters that `GET_LOCK()` accepts.
    fn lock_name(&self) -> String {
        format!("validation of table {:064}", self.table.0)
    }
}

impl Drop for Validation {
    fn drop(&mut self) {
        self.ddl.validations.lock().tables.remove(&self.number);
        let Some(runtime) = tokio::runtime::Handle::try_current().ok().filter(|_| self.may_hold_lock) else {
            return;
        };
        let (ddl, names, number) = (Arc::clone(&self.ddl), [self.lock_name()], self.number);
        runtime.spawn(async move {
            if let Err(error) = ddl.release_named_locks(&names, number).await {
                tracing::warn!(%error, "failed to announce the end of a validation");
            }
        });
    }
}
