//! The status port: authentication of changes, and `/health` on every kind of process.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

use mysql_async::Conn;
use mysql_async::prelude::Queryable;

use crate::cluster_process::{ClusterProcess, accepted};
use crate::server_process::ServerProcess;

pub async fn status_address(conn: &mut Conn, kind: &str) -> String {
    let query = "SELECT status_address FROM information_schema.cluster_info WHERE type = ?";
    // A node publishes its address in the background.
    for _ in 0..1200 {
        match conn.exec_first::<Option<String>, _, _>(query, (kind,)).await.unwrap().flatten() {
            Some(address) if !address.is_empty() => return address,
            _ => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
    panic!("no {kind} has a status address");
}

pub fn request(address: &str, line: &str, headers: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "{line} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

pub async fn wait_for_health(address: &str, status: u16) -> String {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    loop {
        let response = request(address, "GET /health", "");
        if response.starts_with(&format!("HTTP/1.1 {status}")) {
            return response;
        }
        assert!(tokio::time::Instant::now() < deadline, "{address}: {response}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn changes_to_a_standalone_server_need_an_administrator() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    let address = status_address(&mut conn, "tidb").await;
    let ctl = |arguments: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        let output =
            command.args(["ctl", "--pd", &address]).args(arguments.split_whitespace()).output().unwrap();
        output.status.success().then_some(()).ok_or(String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let change = |login: &str| ctl(&format!("{login} config set max-store-silence 1s"));
    assert!(request(&address, "DELETE /pd/api/v1/store/1", "").starts_with("HTTP/1.1 401"));
    assert!(request(&address, "POST /pd/api/v1/config", "Origin: null\r\n").starts_with("HTTP/1.1 403"));
    change("").unwrap();
    assert!(ctl("store 1 destroyed").unwrap_err().contains("last store"));

    let accounts = "CREATE USER plain; CREATE USER locked ACCOUNT LOCK; CREATE USER tls REQUIRE SSL; \
                    GRANT SUPER ON *.* TO locked, tls; ALTER USER root IDENTIFIED BY 'a:b'";
    conn.query_drop(accounts).await.unwrap();
    for login in ["", "--password wrong", "--user plain", "--user locked", "--user tls", "--user nobody"] {
        assert!(change(login).unwrap_err().contains("Access denied"), "{login}");
    }
    change("--password a:b").unwrap();
    ctl("stores").unwrap();
}

#[tokio::test]
async fn a_full_disk_is_reported_at_once_and_tables_can_be_dropped() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start_with(folder.path(), &["--reserve-space", "0"]);
    let mut conn = server.connect().await;
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY)").await.unwrap();
    wait_for_health(&status_address(&mut conn, "tidb").await, 200).await;
    server.kill();

    let server = ServerProcess::start_with(folder.path(), &["--reserve-space", "1000PiB"]);
    let mut conn = server.connect().await;
    assert!(wait_for_health(&status_address(&mut conn, "tidb").await, 503).await.contains("disk full"));
    let insert =
        tokio::time::timeout(Duration::from_secs(10), conn.query_drop("INSERT INTO test.t VALUES (1)"));
    let error = insert.await.unwrap().unwrap_err();
    assert!(matches!(&error, mysql_async::Error::Server(error) if error.code == 1021), "{error}");
    conn.query_drop("DROP TABLE test.t").await.unwrap();
}

#[tokio::test]
async fn health_follows_the_state_of_a_cluster() {
    let mut cluster = ClusterProcess::start_with(1, 2);
    let mut conn = accepted(&cluster.options()).await;
    let (sql, store) = (status_address(&mut conn, "tidb").await, status_address(&mut conn, "tikv").await);
    for address in [&sql, &store, &cluster.pd_address()] {
        wait_for_health(address, 200).await;
    }
    cluster.stores[0].kill();
    wait_for_health(&sql, 503).await;
    cluster.pds[1].kill();
    assert!(wait_for_health(&cluster.pd_address(), 503).await.contains("leader"));
}
