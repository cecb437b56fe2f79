//! Connections to the other stores of the cluster.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidewater_proto::{PdError, PdService, StoreConnector, StoreService, pdpb};

pub(crate) struct Links {
    pd: Arc<dyn PdService>,
    /// `None` in a standalone server.
    connector: Option<Arc<dyn StoreConnector>>,
    open: Mutex<BTreeMap<u64, Arc<dyn StoreService>>>,
}

impl Links {
    pub(crate) fn new(pd: Arc<dyn PdService>, connector: Option<Arc<dyn StoreConnector>>) -> Self {
        Self { pd, connector, open: Mutex::default() }
    }

    pub(crate) fn has_peers(&self) -> bool {
        self.connector.is_some()
    }

    /// The cached connection to a store.
    pub(crate) async fn get(&self, store_id: u64) -> Result<Arc<dyn StoreService>, PdError> {
        if let Some(link) = self.open.lock().get(&store_id) {
            return Ok(link.clone());
        }
        let link = self.connect(store_id).await?;
        self.open.lock().insert(store_id, link.clone());
        Ok(link)
    }

    /// Connects to the address that PD knows now.
    pub(crate) async fn connect(&self, store_id: u64) -> Result<Arc<dyn StoreService>, PdError> {
        let found = self.pd.get_store(pdpb::GetStoreRequest { store_id, ..Default::default() }).await?;
        // A store has no address from the time that another takes it until it registers again.
        let store = found.store.filter(|store| !store.address.is_empty());
        let (store, connector) =
            store.zip(self.connector.as_ref()).ok_or(PdError::StoreNotFound { store_id })?;
        Ok(connector.connect(&store.address).await?)
    }

    /// Drops a failed connection. The store may return at another address.
    pub(crate) fn forget(&self, store_id: u64) {
        self.open.lock().remove(&store_id);
    }
}
