//! A server that others can join becomes processes of their own, with three members of the placement driver, as
//! `docs/operations/scale.md` describes; and the same parts with certificates.

use std::process::{Command, Output};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use serde_json::Value;
use tokio::time::Instant;

use crate::cluster_process::{Part, accepted, free_address, free_port, root_at};
use crate::ctl::certificates;

const PATIENCE: Duration = Duration::from_secs(60);

fn ctl(pd: &str, arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    command.args(["ctl", "--json", "--pd", pd]).args(arguments).output().expect("the built program starts")
}

/// Asks for a page until it says what is expected.
async fn until(pd: &str, arguments: &[&str], holds: impl Fn(&Value) -> bool) -> Value {
    let begun = Instant::now();
    loop {
        let output = ctl(pd, arguments);
        match serde_json::from_slice(&output.stdout) {
            Ok(page) if holds(&page) => return page,
            _ => assert!(begun.elapsed() < PATIENCE, "{arguments:?}: {output:?}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_placement_driver_becomes_three() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a plain path").to_owned();
    let (data, sql_port) = (path("data"), free_port());
    let ((pd, pd_port), (store, store_port)) = (free_address(), free_address());
    let url = format!("http://{pd}");
    let mut first = Part::start_plain(
        "server",
        &[
            &["serve", "--cluster", "--data", &data, "--pd-port", &pd_port, "--store-port", &store_port][..],
            &["--port", &sql_port.to_string(), "--status-port", "0", "--log", "warn"],
        ]
        .concat(),
    );
    let mut conn = accepted(&root_at(sql_port)).await;
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY)").await.expect("a table");
    let mut endpoints = vec![pd.clone()];
    let mut joined = Vec::new();
    for name in ["pd-2", "pd-3"] {
        let (address, _) = free_address();
        let (own, data) = (format!("http://{address}"), path(name));
        let arguments = ["pd", "--name", name, "--client-urls", &own, "--join", &url, "--data-dir", &data];
        joined.push(Part::start(name, &arguments));
        endpoints.push(address);
    }
    conn.query_drop("INSERT INTO test.t VALUES (1)").await.expect("it serves on");
    drop(conn);
    first.stop();

    let endpoints = endpoints.join(",");
    let data_of_pd = format!("{data}/pd");
    let mut old_pd = Part::start("pd", &["pd", "--client-urls", &url, "--data-dir", &data_of_pd]);
    let status = ["--status-addr", "127.0.0.1:0"];
    let place = ["store", "--addr", &store, "--pd", &endpoints, "--data-dir", &data];
    let _store = Part::start("store", &[&place[..], &status].concat());
    let sql_port = free_port();
    let place = ["sql", "--path", &endpoints, "--port", &sql_port.to_string(), "--status", "0"];
    let _sql = Part::start("sql", &place);
    old_pd.kill();
    let mut conn = accepted(&root_at(sql_port)).await;
    conn.query_drop("INSERT INTO test.t VALUES (2)").await.expect("it goes on without the first");
    let count: Option<i64> = conn.query_first("SELECT COUNT(*) FROM test.t").await.expect("a count");
    assert_eq!(count, Some(2));
    let members = until(&endpoints, &["members"], |page| page["leader"]["name"].is_string()).await;
    assert_eq!(members["members"].as_array().map(Vec::len), Some(3), "{members}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_joins_with_a_certificate_and_not_without() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a plain path").to_owned();
    let [ca, cert, key] = certificates(folder.path(), "ours");
    let tls = ["--cacert", &ca, "--cert", &cert, "--cert-key", &key];
    let ((pd, pd_port), (_, store_port), sql_port) = (free_address(), free_address(), free_port());
    let ports = ["--pd-port", &pd_port, "--store-port", &store_port, "--port", "0", "--status-port", "0"];
    let _first = Part::start_plain(
        "server",
        &[&["serve", "--cluster", "--log", "warn", "--data", &path("data")], &ports[..], &tls].concat(),
    );
    let _second = Part::start_plain(
        "joined",
        &[&["join", "--pd", &pd, "--data", &path("store"), "--sql-port", &sql_port.to_string()], &tls[..]]
            .concat(),
    );
    let mut conn = accepted(&root_at(sql_port)).await;
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY)").await.expect("a table");
    until(&pd, &[&tls[..], &["stores"]].concat(), |page| page["count"] == 2).await;
    // The stores' pages are behind the same certificates.
    let regions = until(&pd, &[&tls[..], &["regions"]].concat(), |page| page["count"] != 0).await;
    let region = regions["regions"][0]["id"].to_string();
    until(&pd, &[&tls[..], &["check", &region]].concat(), |page| page[0]["findings"].is_object()).await;
    assert!(!ctl(&pd, &["stores"]).status.success(), "without a certificate");
}
