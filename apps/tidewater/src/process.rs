//! What the components of a cluster share when they run in one process.

use tidewater_rpc::internal::Colocated;
use tidewater_sql_server::internal::Startup;
use tidewater_store_server::Settings as StoreSettings;
use tidewater_store_server::internal::LocalStore;
use tidewater_types::internal::{Shortcut, Shortcuts};

/// Connects the SQL node, the store and the PD member of a process, so that they call each other directly.
pub struct Process {
    colocated: Colocated,
    shortcuts: Shortcuts,
}

impl Process {
    pub fn new(shortcuts: Shortcuts) -> Self {
        Self { colocated: Colocated::default(), shortcuts }
    }

    /// Where a component finds the others. Without the shortcut, each has its own and finds none.
    pub fn colocated(&self) -> Colocated {
        if self.shortcuts.has(Shortcut::LocalCalls) { self.colocated.clone() } else { Colocated::default() }
    }

    pub fn store(&self) -> LocalStore {
        LocalStore::new(self.colocated(), self.shortcuts)
    }

    /// The start of a SQL node beside a store with these settings.
    pub fn sql(&self, store: &StoreSettings) -> Startup {
        let mut startup = Startup::default();
        (startup.colocated, startup.shortcuts) = (self.colocated(), self.shortcuts);
        startup.column_cache_bytes = Some(store.storage.column_cache.as_u64());
        startup
    }
}
