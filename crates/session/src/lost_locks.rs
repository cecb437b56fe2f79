//! A named lock or table lock ends only with its connection.
//!
//! Other nodes may take the locks of a node whose lease has expired. Until the lease is renewed, that node runs no
//! statement for a lock holder. The renewal then closes the connections that have lost a lock; the others continue.

use futures::future::BoxFuture;
use tidewater_ddl::{DdlError, LeaseRecovery};
use tidewater_types::SqlError;

use crate::database::Database;
use crate::error::{from_ddl, from_exec};
use crate::session::Session;

impl LeaseRecovery for Database {
    fn recover(&self) -> BoxFuture<'_, Result<(), DdlError>> {
        let close = |connections: Vec<u64>| {
            for process in connections.into_iter().filter_map(|id| self.processes.get(id)) {
                tracing::warn!(
                    connection = process.id,
                    "closing a connection that lost a lock while the node had no lease"
                );
                process.kill_connection();
            }
        };
        Box::pin(async move {
            close(self.stored_locks.revoke_lost().await?);
            self.cluster_locks.recover(close).await
        })
    }
}

/// If the session holds locks, waits until the node has a lease and so knows whether they are still held.
pub(crate) async fn confirm(session: &Session) -> Result<(), SqlError> {
    let (db, process) = (&session.env.db, &session.env.process);
    if session.locked_tables.is_none() && session.read_lock.is_none() && !db.locks.holds_any(process.id) {
        return Ok(());
    }
    process.interrupt.interruptible(db.ddl().await_lease()).await.map_err(from_exec)?.map_err(from_ddl)?;
    process.interrupt.check().map_err(from_exec)
}
