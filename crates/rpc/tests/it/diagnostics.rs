//! Metering, lock diagnostics and calls between SQL nodes over gRPC.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use tidewater_codec::Key;
use tidewater_kv::NodeConfig;
use tidewater_meter::{Destination, Meter, RequestTag, Trace};
use tidewater_proto::diagnosticspb::{LockWait, WaitOutcome};
use tidewater_proto::{
    PdError, PdService, PeerError, PeerStream, SqlPeerConnector, SqlPeerService, metapb, pdpb,
};
use tidewater_rpc::{GrpcSqlPeerConnector, StatusPages, StatusServer, sql_peer_routes};
use tidewater_txn::{LockOptions, Transaction, TxnError, TxnKind, TxnOptions};
use tokio_util::sync::CancellationToken;

use super::cluster::{Cluster, put_accounts, total};

/// Locks a key in a statement with this fingerprint, and returns the nanoseconds that it waited.
pub async fn lock_as(fingerprint: u64, txn: &mut Transaction, key: &Key) -> Result<u64, TxnError> {
    let meter = Meter::default();
    meter.begin(RequestTag::new(fingerprint, 1));
    meter.run(txn.lock_keys([key.clone()], LockOptions::default())).await?;
    Ok(meter.usage().lock_wait_ns)
}

/// The fingerprints of the waiter and the holder.
pub fn statements(wait: &LockWait) -> (u64, u64) {
    (wait.waiter.unwrap().fingerprint, wait.holder.unwrap().fingerprint)
}

#[tokio::test]
async fn a_remote_store_reports_cpu_spans_and_traffic() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let (client, meter) = (cluster.client(), Meter::default());
    meter.start_trace(Trace::new(u128::MAX - 1, 0, 0, Destination::Caller));
    meter.run(put_accounts(&client, 5)).await;
    let (local, remote) = (meter.finish_trace(), client.store_spans(u128::MAX - 1).await);
    let request = local.iter().find(|span| span.name == "txn.Prewrite").unwrap();
    assert!(remote.iter().any(|span| span.name == "store.prewrite" && span.parent_id == request.span_id));
    assert!(client.store_spans(u128::MAX - 1).await.is_empty());

    meter.run(total(&client, 3)).await;
    let usage = meter.usage();
    assert_eq!((usage.requests, usage.keys_written, usage.keys_read), (4, 5, 3));
    assert!(usage.store_cpu_ns > 0 && usage.store_cpu_ns < usage.request_ns, "{usage:?}");
    let stores = meter.read_at(tokio::time::Instant::now(), |_, _, stores| Vec::from_iter(stores.iter()));

    let slices = client.key_traffic(Duration::from_secs(600)).await.unwrap().items;
    assert_eq!(stores, [(slices[0].0, usage.store_cpu_ns)]);
    let ranges = slices.iter().flat_map(|(_, slice)| &slice.ranges);
    assert_eq!(
        ranges.fold((0, 0), |sum, range| (sum.0 + range.written_keys, sum.1 + range.read_keys)),
        (5, 3)
    );
}

#[tokio::test]
async fn a_wait_names_the_statement_that_took_the_lock() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let (client, key) = (cluster.client(), Key::new("k"));
    let begin = || client.begin(TxnOptions { kind: TxnKind::Pessimistic, ..TxnOptions::default() });
    let (mut holder, mut waiter) = (begin().await.unwrap(), begin().await.unwrap());
    waiter.use_fair_locking();
    lock_as(1, &mut holder, &key).await.unwrap();
    lock_as(2, &mut holder, &Key::new("a")).await.unwrap();
    let observe = async {
        let is_expected =
            |(_, wait): &(u64, LockWait)| statements(wait) == (3, 1) && wait.duration_us > 20_000;
        while !client.lock_waits().await.unwrap().items.iter().any(is_expected) {}
        let held = client.held_locks(1).await.unwrap();
        assert_eq!((&held.items[0].1.key[..], held.warnings.len()), (key.as_bytes(), 1));
        holder.rollback().await
    };
    let (waited_ns, ()) = tokio::try_join!(lock_as(3, &mut waiter, &key), observe).unwrap();
    assert!(waited_ns > 10_000_000, "{waited_ns}");
    let (_, finished) = client.lock_wait_history().await.unwrap().items.pop().unwrap();
    assert_eq!((statements(&finished), finished.outcome()), ((3, 1), WaitOutcome::Granted));
}

#[tokio::test]
async fn a_client_starts_and_cancels_the_removal_of_a_store() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let store_id = cluster.nodes[0].store_id();
    for state in [metapb::StoreState::Offline, metapb::StoreState::Up] {
        cluster.pd.change_store_state(store_id, state).await.unwrap();
        let found = cluster.pd.get_store(pdpb::GetStoreRequest { store_id, ..Default::default() }).await;
        assert_eq!(found.unwrap().store.unwrap().state(), state);
    }
    let refused = cluster.pd.change_store_state(999, metapb::StoreState::Offline).await;
    assert!(
        matches!(&refused, Err(PdError::InvalidValue { reason }) if reason.contains("999")),
        "{refused:?}"
    );
}

struct Echo;

#[async_trait::async_trait]
impl SqlPeerService for Echo {
    async fn call(&self, method: &str, payload: Bytes) -> Result<PeerStream, PeerError> {
        Ok(futures::stream::iter([Ok(payload), Err(PeerError::Failed(method.to_owned()))]).boxed())
    }
}

#[tokio::test]
async fn sql_peers_need_the_secret_of_the_cluster() {
    let cluster = Cluster::start(1, NodeConfig::default()).await;
    let client = cluster.client();
    let (first, second) = tokio::try_join!(client.peer_secret([1; 32]), client.peer_secret([2; 32])).unwrap();
    let pages = StatusPages::new(serde_json::Value::default, None);
    let server = StatusServer::bind("127.0.0.1:0", Default::default(), pages).await.unwrap();
    let address = server.local_addr().unwrap().to_string();
    tokio::spawn(server.beside(sql_peer_routes(Arc::new(Echo), first)).run(CancellationToken::new()));
    let call = async |address: &str, secret| {
        let connector = GrpcSqlPeerConnector::new(Default::default(), secret);
        // Queries connect from threads that cannot drive sockets.
        let peer = std::thread::scope(|threads| threads.spawn(|| connector.connect(address)).join())
            .unwrap()
            .unwrap();
        peer.call("echo", "text".into()).await
    };
    let messages: Vec<_> = call(&address, second).await.unwrap().collect().await;
    assert_eq!(messages, [Ok("text".into()), Err(PeerError::Failed("echo".to_owned()))]);
    assert_eq!(call(&address, [3; 32]).await.err(), Some(PeerError::Unauthenticated));
    assert_eq!(call(&cluster.pd_address, first).await.err(), Some(PeerError::Unsupported));
}
