//! Changes of accounts and global variables that did not wait for this node, because it had no lease.
//!
//! Loading the accounts needs the new lease, so it cannot be part of the renewal. The renewal records what the node
//! must load, and the statements that depend on it wait.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_ddl::{DdlError, Notices};
use tidewater_types::SqlError;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::environment::Environment;
use crate::error::{from_ddl, from_exec};

/// As long as a statement waits for the lease itself.
const WAIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct MissedSettings {
    counters: watch::Sender<Counters>,
    /// A copy of [`Counters::is_behind`] that every statement can afford to read.
    is_behind: AtomicBool,
}

#[derive(Default)]
struct Counters {
    /// At the end of the last gap in the lease.
    required: Notices,
    loaded: Notices,
}

impl Counters {
    fn is_behind(&self) -> bool {
        self.loaded.accounts < self.required.accounts || self.loaded.variables < self.required.variables
    }
}

impl MissedSettings {
    /// Must be called before the lease is used again.
    pub(crate) fn require(&self, notices: Notices) {
        self.update(|counters| counters.required = notices);
    }

    pub(crate) fn record_loaded(&self, notices: Notices) {
        self.update(|counters| counters.loaded = notices);
    }

    /// The number of changes of global variables that this node has loaded.
    pub(crate) fn loaded_variables(&self) -> u64 {
        self.counters.borrow().loaded.variables
    }

    /// Whether a change of global variables after this many may have returned without waiting for this node.
    pub(crate) fn has_variables_after(&self, loaded: u64) -> bool {
        self.counters.borrow().required.variables > loaded
    }

    fn update(&self, change: impl FnOnce(&mut Counters)) {
        self.counters.send_modify(|counters| {
            change(counters);
            self.is_behind.store(counters.is_behind(), Ordering::Release);
        });
    }
}

/// Whether the session can rely on this node's schema, accounts and global variables. Internal sessions load the
/// accounts, and so must not wait for them.
pub(crate) fn is_current(env: &Environment) -> bool {
    env.db.ddl().has_lease() && (env.internal || !env.db.missed_settings.is_behind.load(Ordering::Acquire))
}

/// Waits until [`is_current`]. Fails with error 8027 if that takes too long, and obeys KILL.
pub(crate) async fn until_current(env: &Environment) -> Result<(), SqlError> {
    let wait = async {
        env.db.ddl().await_lease().await?;
        let mut counters = env.db.missed_settings.counters.subscribe();
        let loaded = counters.wait_for(|counters| env.internal || !counters.is_behind());
        timeout(WAIT_MAX, loaded).await.map(drop).map_err(|_| DdlError::OutOfDate)
    };
    env.process.interrupt.interruptible(wait).await.map_err(from_exec)?.map_err(from_ddl)
}
