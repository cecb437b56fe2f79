//! Lost stores, lost SQL nodes, cancellation and admission.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_distsql::ReadContext;
use tidewater_executor::{BoxedOperator, ExecError};
use tidewater_txn::{TxnClient, TxnConfig};
use tokio::time::sleep;

use crate::cluster::{Cluster, Network};

pub const JOIN: &str = "SELECT /*+ SHUFFLE_JOIN(a, b) */ a.id, b.id FROM t a JOIN t b ON a.g = b.id";

/// Reads the first rows of a result that is far larger than all buffers.
pub async fn begin_large_result(cluster: &Cluster, ctx: &ReadContext) -> BoxedOperator {
    ctx.exec.memory.set_quota(4 << 20);
    let mut operator = cluster.gather(ctx, "SELECT a.id, b.id FROM t a, t b");
    operator.open().await.unwrap();
    assert!(operator.next().await.unwrap().is_some());
    operator
}

async fn queries_after(cluster: &Cluster, seconds: u64) -> usize {
    sleep(Duration::from_secs(seconds)).await;
    cluster.stores.iter().map(|(_, store)| store.query_count()).sum()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_that_is_lost_at_any_moment_causes_a_retry_or_an_error() {
    let (cluster, mut retries) = (Cluster::start().await, 0);
    let ctx = cluster.context().await;
    let expected = cluster.query(&ctx, JOIN).await.unwrap();
    for delay_ms in 0..12 {
        let disconnect = async {
            sleep(Duration::from_millis(delay_ms)).await;
            cluster.network.0.lock().remove("2").unwrap()
        };
        let known = cluster.mpp.tasks().len();
        let (result, store) = tokio::join!(cluster.query(&ctx, JOIN), disconnect);
        retries += usize::from(
            result.is_ok() && cluster.mpp.tasks()[known..].iter().any(|task| task.state == "failed"),
        );
        match result {
            Ok(rows) => assert!(rows == expected, "after {delay_ms} ms"),
            Err(error) => assert_eq!(error.code(), Some(9012)),
        }
        cluster.network.0.lock().insert("2".to_owned(), store);
        assert_eq!(queries_after(&cluster, 16).await, 0);
    }
    assert!(retries > 3 && ctx.exec.eval.warnings.is_empty(), "{retries} retries");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_store_that_is_lost_after_the_first_row_causes_an_error() {
    let cluster = Cluster::start().await;
    let operator = begin_large_result(&cluster, &cluster.context().await).await;
    cluster.network.0.lock().remove("2");
    assert_fails(operator).await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_failed_store_gets_no_tasks_until_its_ttl_expires() {
    let mut cluster = Cluster::start().await;
    cluster.store_fail_ttl = Duration::from_secs(60);
    let operator = begin_large_result(&cluster, &cluster.context().await).await;
    let store = cluster.network.0.lock().remove("2").unwrap();
    assert_fails(operator).await;
    cluster.network.0.lock().insert("2".to_owned(), store);
    for expected in [2, 3] {
        sleep(Duration::from_secs(40)).await;
        let known = cluster.mpp.tasks().len();
        cluster.query(&cluster.context().await, JOIN).await.unwrap();
        let stores: std::collections::BTreeSet<_> =
            cluster.mpp.tasks()[known..].iter().map(|task| task.store_id).collect();
        assert_eq!(stores.len(), expected);
    }
}

pub async fn assert_fails(mut operator: BoxedOperator) {
    loop {
        match operator.next().await {
            Ok(chunk) => assert!(chunk.is_some(), "a short result"),
            Err(error) => break assert_eq!(error.code(), Some(9012)),
        }
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn tasks_end_with_their_statement() {
    let cluster = Cluster::start().await;
    let ctx = cluster.context().await;
    begin_large_result(&cluster, &ctx).await.close().await;
    assert_eq!(queries_after(&cluster, 0).await, 0);
    let mut operator = begin_large_result(&cluster, &ctx).await;
    ctx.exec.kill.time_out();
    assert!(matches!(operator.next().await, Err(ExecError::TimedOut)));
    drop(operator);
    assert_eq!((queries_after(&cluster, 1).await, ctx.exec.memory.consumed()), (0, 0));
    assert!(cluster.mpp.tasks().iter().all(|task| matches!(task.state, "finished" | "cancelled")));
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn tasks_outlast_a_slow_client_but_not_their_sql_node() {
    let cluster = Cluster::start().await;
    let own = Network(Arc::new(Mutex::new(cluster.network.0.lock().clone())));
    let client = TxnClient::new(cluster.client.pd().clone(), Arc::new(own.clone()), TxnConfig::default());
    let _operator = begin_large_result(&cluster, &ReadContext { client, ..cluster.context().await }).await;
    assert_eq!(queries_after(&cluster, 20).await, 3);
    own.0.lock().clear();
    assert_eq!(queries_after(&cluster, 16).await, 0);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn statements_queue_for_admission_for_a_limited_time() {
    let cluster = Cluster::start().await;
    let ctx = cluster.context().await;
    let results = futures::future::try_join_all((0..4).map(|_| cluster.query(&ctx, JOIN))).await.unwrap();
    assert!(ctx.exec.eval.warnings.is_empty());
    let _admitted = begin_large_result(&cluster, &cluster.context().await).await;
    assert_eq!(cluster.query(&ctx, JOIN).await.unwrap(), results[0]);
    assert!(ctx.exec.eval.warnings.take()[0].message.contains("too many MPP queries"));
}
