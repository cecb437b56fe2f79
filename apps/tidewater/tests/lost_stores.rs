//! Two of three stores are lost for good, and the survivor is recovered through a report and a plan.

use std::path::Path;
use std::process::Command;

use mysql_async::prelude::Queryable;
use serde_json::Value;

use crate::cluster_process::{ClusterProcess, accepted};
use crate::ctl::{Ctl, until};

/// Runs `tidewater`. Returns its output, or its error message.
pub fn tidewater(arguments: &[&str]) -> Result<String, String> {
    let output = Command::new(env!("CARGO_BIN_EXE_tidewater")).args(arguments).output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(text) } else { Err(text) }
}

fn has_three_voters_everywhere(ctl: &Ctl) -> bool {
    let page = ctl.json(&["regions", "--limit", "0"]);
    let voters = |region: &Value| {
        region["peers"].as_array().unwrap().iter().filter(|peer| peer["role_name"] == "Voter").count()
    };
    page["regions"].as_array().unwrap().iter().all(|region| voters(region) == 3)
}

fn text(path: &Path) -> String {
    path.to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_store_of_three_continues_after_a_recovery() {
    let mut cluster = ClusterProcess::start(3);
    let ctl = Ctl(cluster.pd_address());
    ctl.text(&["config", "set", "max-store-silence", "3s"]);
    let mut conn = accepted(&cluster.options()).await;
    conn.query_drop("CREATE TABLE test.t (n INT, KEY (n)); INSERT INTO test.t VALUES (1), (2)")
        .await
        .unwrap();
    until("all regions have three replicas", || has_three_voters_everywhere(&ctl)).await;
    // A commit needs only two stores. A comparison succeeds once all three have applied it.
    until("the survivor has every commit", || {
        let page = ctl.json(&["regions", "--limit", "0"]);
        let mut regions = page["regions"].as_array().unwrap().iter();
        regions.all(|region| ctl.run(&["check", &region["id"].to_string()]).status.success())
    })
    .await;
    cluster.sql.kill();
    cluster.stores.iter_mut().skip(1).for_each(|store| store.kill());

    let files = tempfile::tempdir().unwrap();
    let (report, plan) = (text(&files.path().join("report")), text(&files.path().join("plan")));
    let data = text(&cluster.store_directory(0));
    let make_report = ["recover", "report", "--data", &data, "--to", &report];
    let make_plan = ["recover", "stores", "--report", &report, "--save", &plan];
    let apply = ["recover", "stores", "--plan", &plan, "--data", &data, "--apply"];
    assert!(tidewater(&make_report).is_err(), "the store is running");
    cluster.stores[0].kill();
    tidewater(&make_report).unwrap();
    tidewater(&make_plan).unwrap();
    cluster.stores[0].restart();
    cluster.stores[0].kill();
    assert!(tidewater(&apply).unwrap_err().contains("has changed since its report"));
    assert!(tidewater(&["recover", "stores", "--plan", &report]).unwrap_err().contains("not a plan"));

    tidewater(&make_report).unwrap();
    let shown = tidewater(&make_plan).unwrap();
    assert!(shown.contains("test.t (rows, index n): commits "), "{shown}");
    assert!(tidewater(&apply[..6]).unwrap().contains("Nothing was changed"));
    for _ in 0..2 {
        tidewater(&apply).unwrap();
    }
    cluster.stores[0].restart();
    assert!(cluster.stores[1].refused().contains("removed from the cluster"));
    for index in [1, 2] {
        cluster.wipe_store(index);
        cluster.stores[index].restart();
    }
    cluster.sql.restart();
    tidewater(&["recover", "tables", "--pd", &cluster.pd_address(), "--plan", &plan, "--apply"]).unwrap();
    let mut conn = accepted(&cluster.options()).await;
    conn.query_drop("INSERT INTO test.t VALUES (3); ADMIN CHECK TABLE test.t").await.unwrap();
    assert_eq!(conn.query::<u32, _>("SELECT n FROM test.t ORDER BY n").await.unwrap(), [1, 2, 3]);
    conn.query_drop("DELETE FROM mysql.user").await.unwrap();
    let repairs = tidewater(&["recover", "tables", "--pd", &cluster.pd_address(), "--apply"]).unwrap();
    assert!(repairs.contains("created root"), "{repairs}");
    until("the new stores have replicas", || has_three_voters_everywhere(&ctl)).await;
}
