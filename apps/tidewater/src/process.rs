//! What the components of a cluster share when they run in one process.

use std::sync::Arc;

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

    /// The start of a SQL node beside a store with these settings.
    pub fn sql(&self, store: &StoreSettings) -> Startup {
        let mut startup = Startup::default();
        (startup.colocated, startup.shortcuts) = (self.colocated(), self.shortcuts);
        startup.column_cache_bytes = Some(store.storage.column_cache.as_u64());
        // Without direct calls, leaders gain little from being on this node.
        startup.requests = self.shortcuts.has(Shortcut::LocalCalls).then(|| self.requests.clone());
        startup
    }
}
