//! Commits a key in two phases to a store on RocksDB, and reads it at several timestamps.

use std::sync::Arc;

use tidewater_kv::{Node, NodeConfig, RocksEngine};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::{PdService, StoreRequest, StoreResponse, StoreService, kvrpcpb, pdpb};
use tidewater_types::clock::SystemClock;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let pd =
        PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), Arc::new(SystemClock))?;
    let node = Node::open(NodeConfig::default(), Arc::new(RocksEngine::open("store")?), pd.clone()).await?;
    let region = pd.get_region(pdpb::GetRegionRequest::default()).await?.region.ok_or("no region")?;
    let context = Some(kvrpcpb::Context {
        region_id: region.id,
        region_epoch: region.region_epoch,
        peer: region.peers.first().cloned(),
        ..Default::default()
    });
    let get = async |version| {
        let request = kvrpcpb::GetRequest { context: context.clone(), key: "alice".into(), version };
        match node.call(StoreRequest::Get(request)).await {
            Ok(StoreResponse::Get(response)) => response,
            other => panic!("{other:?}"),
        }
    };

    let prewrite = kvrpcpb::PrewriteRequest {
        context: context.clone(),
        mutations: vec![kvrpcpb::Mutation { key: "alice".into(), value: "100".into(), ..Default::default() }],
        primary_lock: "alice".into(),
        start_version: 10,
        lock_ttl: 3000,
        ..Default::default()
    };
    node.call(StoreRequest::Prewrite(prewrite)).await?;
    assert_eq!(get(15).await.error.and_then(|error| error.locked).map(|lock| lock.lock_version), Some(10));

    let commit = kvrpcpb::CommitRequest {
        context: context.clone(),
        keys: vec!["alice".into()],
        start_version: 10,
        commit_version: 20,
        ..Default::default()
    };
    node.call(StoreRequest::Commit(commit)).await?;
    assert!(get(15).await.not_found);
    assert_eq!(get(25).await.value, "100");
    Ok(())
}
