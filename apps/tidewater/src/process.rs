//! What the components of a cluster share when they run in one process.

use std::sync::Arc;

use futures::FutureExt;
use tidewater_rpc::internal::Colocated;
use tidewater_sql_server::internal::Startup;
use tidewater_store_server::Settings as StoreSettings;
use tidewater_store_server::internal::LocalStore;
use tidewater_txn::internal::RequestCounts;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio_util::sync::CancellationToken;

/// Connects the SQL node, the store and the PD member of a process, so that they call each other directly.
pub struct Process {
    colocated: Colocated,
    shortcuts: Shortcuts,
    requests: Arc<RequestCounts>,
}

impl Process {
    pub fn new(shortcuts: Shortcuts) -> Self {
        Self { colocated: Colocated::default(), shortcuts, requests: Arc::default() }
    }

    /// Where a component finds the others. Without the shortcut, each has its own and finds none.
    pub fn colocated(&self) -> Colocated {
        if self.shortcuts.has(Shortcut::LocalCalls) { self.colocated.clone() } else { Colocated::default() }
    }

    pub fn store(&self, stop: &CancellationToken) -> LocalStore {
        let requests = self.requests.clone();
        LocalStore::new(self.colocated(), self.shortcuts)
            .with_clients(move |report| requests.drain_into(report))
            .with_process_stop(stop.clone())
    }

    /// The start of a SQL node beside `store`, whose own faults also fail the node's `/health`.
    pub fn sql(&self, store: &LocalStore, settings: &StoreSettings) -> Startup {
        let mut startup = Startup::default();
        (startup.colocated, startup.shortcuts) = (self.colocated(), self.shortcuts);
        startup.column_cache_bytes = Some(settings.storage.column_cache.as_u64());
        // Without direct calls, leaders gain little from being on this node.
        startup.requests = self.shortcuts.has(Shortcut::LocalCalls).then(|| self.requests.clone());
        let store = store.clone();
        startup.health_checks.push(Arc::new(move || store.clone().check_health().boxed()));
        startup
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_sql_node_is_not_healthy_without_its_store() {
        let process = Process::new(Shortcuts::ALL);
        let startup = process.sql(&process.store(&CancellationToken::new()), &StoreSettings::default());
        let reason = startup.health_checks[0]().await.unwrap_err();
        assert_eq!(reason, "the store is starting or stopping");
    }
}
