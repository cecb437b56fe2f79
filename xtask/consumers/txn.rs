//! Checks that a transaction keeps its snapshot while another commits, and that a rollback leaves nothing.

use std::sync::Arc;

use tidewater_codec::Key;
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{StoreConnector, StoreService, TransportError};
use tidewater_txn::{LockOptions, Snapshot, TxnClient, TxnConfig, TxnOptions};
use tidewater_types::clock::SystemClock;

struct InProcess(Arc<Node>);

#[async_trait::async_trait]
impl StoreConnector for InProcess {
    async fn connect(&self, _address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.0.clone())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pd =
        PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), Arc::new(SystemClock))?;
    let node = Node::open(NodeConfig::default(), Arc::new(MemoryEngine::new()), pd.clone()).await?;
    let client = TxnClient::new(pd, Arc::new(InProcess(node)), TxnConfig::default());
    let key = Key::new(*b"balance");
    let write = async |value: &'static str| -> Result<_, Box<dyn std::error::Error>> {
        let mut txn = client.begin(TxnOptions::default()).await?;
        txn.lock_keys([key.clone()], LockOptions::default()).await?;
        txn.put(key.clone(), value)?;
        Ok(txn)
    };
    write("100").await?.commit().await?;
    let reader = client.begin(TxnOptions::default()).await?;
    write("70").await?.commit().await?;
    write("0").await?.rollback().await?;

    assert_eq!(reader.get(&key).await?.as_deref(), Some(&b"100"[..]));
    assert_eq!(client.snapshot(Snapshot::LATEST).get(&key).await?.as_deref(), Some(&b"70"[..]));
    Ok(())
}
