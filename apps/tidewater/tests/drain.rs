//! `--drain-wait` and `--drain-timeout`.

use std::time::Duration;

use mysql_async::prelude::Queryable;
use tokio::net::TcpStream;

use crate::server_process::ServerProcess;
use crate::status_port::{status_address, wait_for_health};

#[tokio::test]
async fn a_draining_server_reports_503_and_finishes_its_transactions() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start_with(folder.path(), &["--drain-wait=1h", "--drain-timeout=1h"]);
    let mut open = server.connect().await;
    let status = status_address(&mut open, "tidb").await;
    open.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY); BEGIN; INSERT INTO test.t VALUES (1)")
        .await
        .unwrap();
    wait_for_health(&status, 200).await;

    server.terminate();
    assert!(wait_for_health(&status, 503).await.contains("draining"));
    let mut late = server.connect().await;
    late.query_drop("INSERT INTO test.t VALUES (2)").await.unwrap();
    late.disconnect().await.unwrap();

    // A second signal ends the wait. It is repeated, because the server may not be listening for it yet.
    while TcpStream::connect(("127.0.0.1", server.port)).await.is_ok() {
        server.terminate();
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(wait_for_health(&status, 503).await.contains("draining"));
    open.query_drop("INSERT INTO test.t VALUES (3); COMMIT").await.unwrap();
    assert!(server.stop());

    let server = ServerProcess::start(folder.path());
    let ids: Vec<i32> = server.connect().await.query("SELECT id FROM test.t ORDER BY id").await.unwrap();
    assert_eq!(ids, [1, 2, 3]);
}

#[tokio::test]
async fn a_transaction_that_outlasts_the_timeout_is_rolled_back() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start_with(folder.path(), &["--drain-timeout=100ms"]);
    let mut open = server.connect().await;
    open.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY); BEGIN; INSERT INTO test.t VALUES (1)")
        .await
        .unwrap();
    assert!(server.stop());
    open.query_drop("COMMIT").await.unwrap_err();

    let server = ServerProcess::start(folder.path());
    assert_eq!(server.connect().await.query_first("SELECT COUNT(*) FROM test.t").await.unwrap(), Some(0));
}
