//! Exchanges over sockets, between stores that have threads of their own.

use std::sync::Arc;

use tidewater_executor::collect;
use tidewater_mpp::MppStore;
use tidewater_proto::StoreConnector;
use tidewater_rpc::{GrpcConnector, RpcServer, store_routes};
use tokio::runtime::{Builder, Runtime};

use crate::cluster::{Cluster, ROWS};
use crate::failures::{JOIN, assert_fails, begin_large_result};

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap()
}

async fn serve(store: Arc<MppStore>) -> String {
    let server = RpcServer::bind("127.0.0.1:0", Default::default()).await.unwrap();
    let address = server.local_addr().unwrap().to_string();
    tokio::spawn(server.run(store_routes(store), Default::default()));
    address
}

#[test]
fn queries_run_over_grpc_and_survive_a_store_that_stops() {
    let mut servers = vec![runtime(), runtime(), runtime()];
    runtime().block_on(async {
        let (cluster, connector) = (Cluster::start().await, GrpcConnector::new(Default::default()));
        let ctx = cluster.context().await;
        let expected = cluster.query(&ctx, JOIN).await.unwrap();
        for (position, server) in (1..).zip(&servers) {
            let address = server.spawn(serve(Arc::clone(&cluster.stores[position].1))).await.unwrap();
            let connection = connector.connect(&address).await.unwrap();
            cluster.network.0.lock().insert(position.to_string(), connection);
        }
        assert_eq!(cluster.query(&ctx, JOIN).await.unwrap(), expected);
        let large = "SELECT /*+ MPP_1PHASE_AGG() */ COUNT(*) FROM t a, t b GROUP BY a.id * 1000 + b.id";
        let chunks = collect(&mut *cluster.gather(&ctx, large)).await.unwrap();
        assert_eq!(chunks.iter().map(|chunk| chunk.num_rows() as i64).sum::<i64>(), ROWS * ROWS);

        let interrupted = begin_large_result(&cluster, &ctx).await;
        servers.remove(1).shutdown_background();
        assert_fails(interrupted).await;
        assert_eq!(cluster.query(&ctx, JOIN).await.unwrap(), expected);
        assert_eq!(ctx.exec.eval.warnings.take(), []);
    });
}
