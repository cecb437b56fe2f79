//! A named lock or table lock ends only with its connection.
//!
//! Other nodes may take the locks of a node whose lease has expired. Until the lease is renewed, that node runs no
//! statement for a lock holder. The renewal then closes the connections that have lost a lock; the others continue.

use futures::future::BoxFuture;
use tidewater_ddl::{DdlError, LeaseRecovery};
use tidewater_locks::SessionLocks;
use tidewater_types::SqlError;

use crate::database::Database;
use crate::environment::Environment;
use crate::error::{from_ddl, from_exec};

impl LeaseRecovery for Database {
    fn recover(&self) -> BoxFuture<'_, Result<(), DdlError>> {
        self.missed_settings.require(crate::cache_reload::current_notices(self).unwrap_or_default());
        let close = |connections: Vec<u64>| {
            for process in connections.into_iter().filter_map(|id| self.processes.get(id)) {
                tracing::warn!(
                    connection = process.id,
                    "closing a connection that lost a lock while the node had no lease"
                );
                process.kill_connection();
            }
        };
        Box::pin(self.locks.recover(close))
    }
}

/// If the session holds locks, waits until the node has a lease and so knows whether they are still held.
pub(crate) async fn confirm(env: &Environment, locks: &SessionLocks) -> Result<(), SqlError> {
    let (db, process) = (&env.db, &env.process);
    if locks.is_empty() && !db.locks.named().holds_any(process.id) {
        return Ok(());
    }
    process.interrupt.interruptible(db.ddl().await_lease()).await.map_err(from_exec)?.map_err(from_ddl)?;
    process.interrupt.check().map_err(from_exec)
}

/// Whether the store still has a table lock of the session, which must have taken one. It ignores KILL, so that an undo
/// can ask.
pub(crate) async fn has_table_lock(env: &Environment) -> bool {
    let ddl = env.db.ddl();
    let is_stored = async {
        ddl.await_lease().await?;
        let mut locks = ddl.table_locks().await?.into_iter();
        Ok::<_, DdlError>(locks.any(|(_, lock)| lock.is_of(ddl.node()) && lock.connection == env.process.id))
    };
    !ddl.is_one_of_several() || is_stored.await.unwrap_or(false)
}
