//! Items that only other Tidewater crates use. They are not part of the stable API.

use std::sync::Arc;

use tidewater_proto::{PdService, StoreConnector};
use tidewater_types::internal::Shortcuts;

use crate::cluster::Cluster;
use crate::keyspace::Mode;
use crate::{TxnClient, TxnConfig};

/// Like [`TxnClient::new`]. The shortcuts apply to the client and to the SQL node that reads through it.
pub fn new_client(
    pd: Arc<dyn PdService>,
    connector: Arc<dyn StoreConnector>,
    config: TxnConfig,
    shortcuts: Shortcuts,
) -> TxnClient {
    let mut cluster = Cluster::new(pd, connector, config, Mode::Transactions);
    cluster.shortcuts = shortcuts;
    TxnClient { cluster: Arc::new(cluster) }
}

/// Returns the shortcuts of the node that a client belongs to.
#[inline]
pub fn shortcuts(client: &TxnClient) -> Shortcuts {
    client.cluster.shortcuts
}
