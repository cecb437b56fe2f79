//! `ctl status`, `ctl can-stop`, the metrics and `/health` while a cluster fails, and a server below its disk reserve.

use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use serde_json::Value;

use crate::cluster_process::{ClusterProcess, accepted};
use crate::ctl::{Ctl, until};
use crate::server_process::ServerProcess;
use crate::status_port::{request, status_address, wait_for_health};

/// Returns the JSON output of a command that must fail.
fn failure(ctl: &Ctl, arguments: &[&str]) -> Value {
    let output = ctl.run(&[&["--json"], arguments].concat());
    assert_eq!(output.status.code(), Some(1), "{arguments:?}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{arguments:?}: {output:?}"))
}

async fn error_code(conn: &mut Conn, sql: &str) -> u16 {
    match conn.query_drop(sql).await {
        Err(mysql_async::Error::Server(error)) => error.code,
        other => panic!("{sql}: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_follows_the_loss_of_stores_and_members() {
    let mut cluster = ClusterProcess::start_with(3, 3);
    let members: Vec<String> = (0..3).map(|index| cluster.pd_address_of(index)).collect();
    let ctl = Ctl(members.join(","));
    drop(accepted(&cluster.options()).await);
    let status = ctl.json(&["status", "--wait", "2m"]);
    // The stores were started in the order of their IDs.
    let ids: Vec<String> = (0..3).map(|index| status["stores"][index]["id"].to_string()).collect();
    let survivor = ctl.json(&["store", &ids[0]])["store"]["status_address"].as_str().unwrap().to_owned();
    ctl.text(&["can-stop", &ids[2], "pd-2", "--wait", "1m"]);
    assert_eq!(failure(&ctl, &["can-stop", &ids[1], &ids[2]])["safe"], false);
    assert_eq!(failure(&ctl, &["can-stop", "pd-0", "pd-1"])["safe"], false);
    assert!(!ctl.run(&["can-stop", "pd-9"]).status.success());

    // No heartbeat has been missed yet.
    cluster.stores[2].kill();
    // A stall of the machine can cause an election in PD, after which it has no reports.
    let mut reason = String::new();
    until("a settled PD leader answers", || {
        reason = failure(&ctl, &["can-stop", &ids[1]])["reason"].to_string();
        !reason.contains("no reachable leader") && !reason.contains("has not reported yet")
    })
    .await;
    assert!(reason.contains(&format!("store {} is down", ids[2])), "{reason}");
    until("the status shows the store as down", || {
        let store = &failure(&ctl, &["status"])["stores"][2];
        store["state"] == "down" && store["leaders"] == 0
    })
    .await;
    until("the list shows it as disconnected", || {
        let listed = &ctl.json(&["stores"])["stores"][2];
        listed["store"]["state_name"] == "Disconnected" && listed["status"]["leader_count"] == 0
    })
    .await;
    until("every region is available but under-replicated", || {
        let regions = &failure(&ctl, &["status"])["regions"];
        regions["under_replicated"]["count"] == regions["total"]
    })
    .await;

    cluster.stores[1].kill();
    let regions = &failure(&ctl, &["status"])["regions"];
    assert_eq!(regions["unavailable"]["count"], regions["total"]);
    while !wait_for_health(&survivor, 503).await.contains("without a leader or a majority") {
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert!(request(&survivor, "GET /live", "").starts_with("HTTP/1.1 200"));
    until("the metrics count both stores", || {
        members
            .iter()
            .any(|member| request(member, "GET /metrics", "").contains("\ntidewater_pd_down_stores 2\n"))
    })
    .await;
    cluster.stores[1..].iter_mut().for_each(|store| store.restart());
    ctl.text(&["status", "--wait", "2m"]);
    wait_for_health(&survivor, 200).await;

    cluster.pds[1..].iter_mut().for_each(|member| member.kill());
    wait_for_health(&members[0], 503).await;
    assert!(wait_for_health(&survivor, 503).await.contains("no contact with the PD leader"));
    let status = failure(&ctl, &["status"]);
    assert_eq!([0, 1, 2].map(|index| &status["members"][index]["state"]), ["up", "down", "down"], "{status}");
    assert_eq!(failure(&ctl, &["can-stop", &ids[0]])["safe"], false);
    let listed = failure(&ctl, &["members"]);
    assert_eq!([0, 1, 2].map(|index| &listed["members"][index]["health"]), [true, false, false], "{listed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn binary_logs_are_flushed_and_purged_below_the_reserve() {
    let data = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start_with(data.path(), &["--log-bin", "--reserve-space", "8MiB"]);
    let mut conn = server.connect().await;
    conn.query_drop("CREATE TABLE test.t (a INT PRIMARY KEY); INSERT INTO test.t VALUES (1), (2)")
        .await
        .unwrap();
    until("the ballast is allocated", || data.path().join("BALLAST").exists()).await;
    drop(conn);
    assert!(server.stop());

    let server = ServerProcess::start_with(data.path(), &["--log-bin", "--reserve-space", "1000000GiB"]);
    let mut conn = server.connect().await;
    let address = status_address(&mut conn, "tidb").await;
    wait_for_health(&address, 503).await;
    let status = failure(&Ctl(address), &["status"]);
    assert!(status["problems"].to_string().contains("disk full"), "{status}");
    assert_eq!(error_code(&mut conn, "INSERT INTO test.t VALUES (3)").await, 1021);
    for sql in ["DELETE FROM test.t", "FLUSH BINARY LOGS", "PURGE BINARY LOGS TO 'binlog.000002'"] {
        conn.query_drop(sql).await.expect(sql);
    }
    let files: Vec<Row> = conn.query("SHOW BINARY LOGS").await.unwrap();
    assert_eq!(files[0].get::<String, _>(0).unwrap(), "binlog.000002");
}

#[test]
fn every_alert_links_to_its_runbook() {
    let root = std::path::Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("../..");
    let read = |path: &str| std::fs::read_to_string(root.join(path)).unwrap();
    let (alerts, runbooks) = (read("monitoring/alerts.yml"), read("docs/operations/runbooks.md"));
    let rules: Vec<_> =
        alerts.split("- alert: ").skip(1).map(|rule| rule.split_once('\n').unwrap()).collect();
    let headings: Vec<_> = runbooks.lines().filter_map(|line| line.strip_prefix("## ")).collect();
    assert_eq!(headings, rules.iter().map(|(name, _)| *name).collect::<Vec<_>>());
    let tests = read("monitoring/alerts.test.yml");
    for (name, rule) in rules {
        assert!(
            rule.contains(&format!("runbook: docs/operations/runbooks.md#{}\n", name.to_lowercase())),
            "{name}"
        );
        assert!(tests.contains(&format!("alertname=\"{name}\"")), "{name} has no test");
    }
}
