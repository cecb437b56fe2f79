//! The memory for what a server receives from and sends to the client of a session.

use futures::future::BoxFuture;
use tidewater_executor::MemoryTracker;
use tidewater_executor::internal::Spool;
use tidewater_types::SqlError;

use super::Session;
use crate::memory::{CommandCost, Grant};

/// The tracker of everything that the session holds.
pub fn session_memory(session: &Session) -> &MemoryTracker {
    &session.env.process.memory
}

/// An empty buffer that is charged to the session.
pub fn command_spool(session: &Session) -> Spool {
    Spool::new(session_memory(session), session.env.db.spill_store())
}

/// Waits until there is memory for a command whose bytes are in `spools`, which move to disk meanwhile. Administrators
/// wait too: a command of this size is not needed to administer the server.
pub fn reserve_command<'a>(
    session: &'a mut Session,
    cost: &'a CommandCost,
    spools: Vec<&'a mut Spool>,
) -> BoxFuture<'a, Result<Grant, SqlError>> {
    Box::pin(async move {
        session.begin_command().await;
        let env = &session.env;
        env.db.memory.queue.admit_command(env, cost, spools).await
    })
}
