//! Stores say where they are when they start, and keep what was said of them meanwhile. Policies go by it.

use std::process::Command;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use serde_json::json;
use tokio::time::Instant;

use crate::cluster_process::{Part, free_address};
use crate::ctl::{Ctl, until};
use crate::server_process::ServerProcess;

#[tokio::test(flavor = "multi_thread")]
async fn stores_say_where_they_are() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("a plain path").to_owned();
    let ((pd, pd_port), (first, first_port), (second, _)) = (free_address(), free_address(), free_address());
    let ports = ["--pd-port", &pd_port, "--store-port", &first_port, "--port", "0", "--status-port", "0"];
    let place =
        ["serve", "--cluster", "--log", "warn", "--data", &path("data"), "--labels", "zone=a,host=one"];
    let _first = Part::start_plain("server", &[&place[..], &ports].concat());
    let settings = path("store.toml");
    std::fs::write(&settings, "[server]\nlabels = { zone = \"b\", host = \"two\" }\n").expect("settings");
    let (data, status) = (path("store"), "127.0.0.1:0");
    let place = ["store", "--pd", &pd, "--addr", &second, "--status-addr", status, "--data-dir", &data];
    let mut store =
        Part::start("store", &[&place[..], &["-C", &settings, "--labels", "host=three"]].concat());

    let ctl = Ctl(pd.clone());
    let labels_at = |address: &str| {
        let page = ctl.json(&["stores"]);
        let stores = page["stores"].as_array().expect("stores");
        let found = stores.iter().find(|store| store["store"]["address"] == address);
        let store = found.map(|found| found["store"].clone()).unwrap_or_default();
        let labels = store["labels"].as_array().cloned().unwrap_or_default();
        let text =
            |label: &serde_json::Value| format!("{}={}", label["key"], label["value"]).replace('"', "");
        (store["id"].to_string(), labels.iter().map(text).collect::<Vec<_>>())
    };
    // Of a server's parts the placement driver is ready first.
    until("the first store has said it", || labels_at(&first).1 == ["host=one", "zone=a"]).await;
    let (id, labels) = labels_at(&second);
    assert_eq!(labels, ["host=three", "zone=b"]);
    ctl.text(&["store", &id, "label", "zone=c", "rack=7"]);
    assert_eq!(labels_at(&second).1, ["host=three", "rack=7", "zone=c"]);
    store.stop();
    store.restart();
    assert_eq!(labels_at(&second).1, ["host=three", "rack=7", "zone=b"], "what it says itself comes before");
    assert_eq!(ctl.json(&["store", &id])["store"]["state_name"], json!("Up"));

    let join = |labels: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
        let output =
            command.args(["join", "--pd", &pd, "--data", &path("third"), "--labels", labels]).output();
        let output = output.expect("the program runs");
        assert!(!output.status.success(), "{labels}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert!(join("zone").contains("expected KEY=VALUE"));
    let refusal = join("zone=a b");
    assert!(refusal.contains("invalid label \"zone\" = \"a b\""), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_placement_policy_moves_a_table() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let ((pd, pd_port), (_, store_port)) = (free_address(), free_address());
    let options = ["--cluster", "--pd-port", &pd_port, "--store-port", &store_port, "--labels", "disk=hdd"];
    let server = ServerProcess::start_with(&folder.path().join("data"), &options);
    let data = folder.path().join("second");
    let join = ["join", "--pd", &pd, "--data", data.to_str().expect("a plain path"), "--labels", "disk=ssd"];
    let _second = Part::start_plain("second", &join);
    let ctl = Ctl(pd.clone());
    // However full the disk of this machine is.
    ctl.text(&["config", "set", "low-space-ratio", "1.0"]);
    let mut conn = server.connect().await;
    for sql in [
        "CREATE PLACEMENT POLICY fast CONSTRAINTS = '[+disk=ssd]' FOLLOWERS = 0",
        "CREATE TABLE test.t (id INT PRIMARY KEY) PLACEMENT POLICY = fast",
        "INSERT INTO test.t VALUES (1), (2)",
    ] {
        conn.query_drop(sql).await.expect(sql);
    }
    let begun = Instant::now();
    loop {
        let row: Option<(String, String, String)> =
            conn.query_first("SHOW PLACEMENT FOR TABLE test.t").await.expect("its placement");
        if row.is_some_and(|(.., state)| state == "SCHEDULED") {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(90), "{}", ctl.text(&["regions"]));
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(conn.query_first("SELECT COUNT(*) FROM test.t").await.expect("its rows"), Some(2));
    assert!(ctl.text(&["rules"]).contains("sql-"));
    conn.query_drop("DROP TABLE test.t").await.expect("it is dropped");
    until("its rule is gone", || !ctl.text(&["rules"]).contains("sql-")).await;
}
