//! Stores that would do harm do not start, and say why; clients do not follow who would do harm.

use std::sync::Arc;

use tidewater_kv::{MemoryEngine, Node, NodeConfig, NodeError};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_proto::PdService;
use tidewater_rpc::{ChannelOptions, GrpcConnector, GrpcPd, RpcServer, Security, store_routes};
use tidewater_types::clock::{ManualClock, SystemClock, WallClock};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use crate::cluster::{reserved_address, start_pd, start_pd_at};
use crate::waiting::crash;

async fn open(
    engine: &Arc<MemoryEngine>,
    pd: Arc<dyn PdService>,
    clock: Arc<dyn WallClock>,
) -> Result<Arc<Node>, NodeError> {
    let config = NodeConfig { clock, ..NodeConfig::default() };
    let connector = Arc::new(GrpcConnector::new(ChannelOptions::default()));
    Node::open_in_cluster(config, engine.clone(), pd, connector).await
}

#[tokio::test]
async fn a_store_stays_in_its_cluster() {
    let stop = CancellationToken::new();
    let (one, _, own) = start_pd(PdConfig { cluster_id: Some(11), ..PdConfig::default() }, &stop).await;
    let (other, ..) = start_pd(PdConfig { cluster_id: Some(12), ..PdConfig::default() }, &stop).await;
    let (engine, another) = (Arc::new(MemoryEngine::new()), Arc::new(MemoryEngine::new()));
    let clock = || Arc::new(SystemClock);
    let store_id = open(&engine, one.clone(), clock()).await.expect("a first store").store_id();
    open(&another, other.clone(), clock()).await.expect("the first store of another cluster");
    let refused = open(&engine, other, clock()).await.err().expect("it is no store of the other cluster");
    assert!(matches!(refused, NodeError::OtherCluster { own: 11, theirs: 12 }), "{refused}");
    let back = open(&engine, one, clock()).await.expect("its own cluster knows it");
    assert_eq!((back.store_id(), own), (store_id, 11));
    stop.cancel();
}

#[tokio::test]
async fn a_copy_of_a_store_that_runs_does_not_start() {
    let (stop, stop_store) = (CancellationToken::new(), CancellationToken::new());
    let (pd, ..) = start_pd(PdConfig::default(), &stop).await;
    let engine = Arc::new(MemoryEngine::new());
    let open_at = async |address: &str| {
        let config = NodeConfig { address: address.to_owned(), ..NodeConfig::default() };
        let connector = Arc::new(GrpcConnector::new(ChannelOptions::default()));
        Node::open_in_cluster(config, engine.clone(), pd.clone(), connector).await
    };
    let server = RpcServer::bind(&reserved_address(), Security::default()).await.unwrap();
    let node = open_at(&server.local_addr().unwrap().to_string()).await.unwrap();
    let serving = tokio::spawn(server.run(store_routes(node), stop_store.clone()));
    let elsewhere = reserved_address();
    let refused = open_at(&elsewhere).await.err().expect("there is one already").to_string();
    assert!(refused.contains("sent a heartbeat from 127.0.0.1:") && refused.contains("copy"), "{refused}");
    stop_store.cancel();
    serving.await.unwrap().unwrap();
    open_at(&elsewhere).await.expect("it has moved");
    stop.cancel();
}

#[tokio::test]
async fn a_clock_that_is_days_off_is_refused() {
    let stop = CancellationToken::new();
    let (pd, ..) = start_pd(PdConfig::default(), &stop).await;
    let engine = Arc::new(MemoryEngine::new());
    let now = SystemClock.now_micros();
    for (off_secs, is_refused) in [(-90_000, true), (90_000, true), (-7_200, false), (0, false)] {
        let clock = Arc::new(ManualClock::new(now + off_secs * 1_000_000));
        let opened = open(&engine, pd.clone(), clock).await;
        let refused =
            matches!(opened, Err(NodeError::ClockOff { seconds }) if (seconds - off_secs).abs() < 60);
        assert_eq!((refused, opened.is_ok()), (is_refused, !is_refused), "{off_secs}");
    }
    stop.cancel();
}

#[tokio::test]
async fn timestamps_that_are_ahead_for_days_keep_no_store_out() {
    let storage = Arc::new(MemoryStorage::new());
    let ahead = Arc::new(ManualClock::new(SystemClock.now_micros() + 2 * 86_400_000_000));
    drop(PlacementDriver::open(PdConfig::default(), storage.clone(), ahead).unwrap());
    let pd = PlacementDriver::open(PdConfig::default(), storage, Arc::new(SystemClock)).unwrap();
    open(&Arc::new(MemoryEngine::new()), pd, Arc::new(SystemClock)).await.expect("the clocks agree");
}

/// A placement driver of this cluster without data, on threads of its own: it ends with all its connections when they
/// do.
async fn start_pd_apart(address: String, cluster_id: u64) -> (String, Runtime) {
    let started = tokio::task::spawn_blocking(move || {
        let runtime = Runtime::new().unwrap();
        let config = PdConfig { cluster_id: Some(cluster_id), ..PdConfig::default() };
        let (_, address, _) = runtime.block_on(start_pd_at(&address, config, &CancellationToken::new()));
        (address, runtime)
    });
    started.await.unwrap()
}

#[tokio::test]
async fn a_client_stays_with_its_cluster() {
    let (address, first) = start_pd_apart(reserved_address(), 11).await;
    let pd = GrpcPd::connect(&[format!("http://{address}")], ChannelOptions::default()).await.unwrap();
    pd.alloc_id(1).await.unwrap();
    crash(first);
    let (_, other) = start_pd_apart(address.clone(), 12).await;
    // The first call may only find out that the connection is lost.
    let _ = pd.alloc_id(1).await;
    let refused = pd.alloc_id(1).await.unwrap_err().to_string();
    assert!(refused.contains("to cluster 12, not to cluster 11"), "{refused}");
    crash(other);
    let (_, back) = start_pd_apart(address, 11).await;
    let _ = pd.alloc_id(1).await;
    pd.alloc_id(1).await.unwrap();
    crash(back);
}
