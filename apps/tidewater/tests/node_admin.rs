//! `tidewater cluster` against running nodes: tokens, renewal, rotation of the authority, and removal.

use std::process::{Child, Command, Stdio};
use std::time::Duration;

use mysql_async::prelude::Queryable;
use serde_json::Value;
use tidewater_types::clock::{SystemClock, WallClock};
use tokio::time::{Instant, sleep};

use crate::ctl::until;
use crate::nodes::{Node, word_after};

/// The output of `tidewater cluster` on a node's directory, or its error.
fn cluster(node: &Node, arguments: &[&str]) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    let output = command.arg("cluster").args(arguments).arg("--data").arg(&node.data).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

fn start_removal(via: &Node, id: &str) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    command.args(["cluster", "remove", id, "--data"]).arg(&via.data).stderr(Stdio::piped()).spawn().unwrap()
}

/// Waits until the list of nodes satisfies a condition, and returns it.
async fn await_nodes(node: &Node, condition: impl Fn(&[Value]) -> bool) -> Vec<Value> {
    let begun = Instant::now();
    loop {
        let list = cluster(node, &["nodes", "--json"]);
        let nodes: Option<Vec<Value>> = list.as_ref().ok().map(|list| serde_json::from_str(list).unwrap());
        if let Some(nodes) = nodes.filter(|nodes| condition(nodes)) {
            return nodes;
        }
        assert!(begun.elapsed() < Duration::from_secs(120), "{list:?}");
        sleep(Duration::from_millis(300)).await;
    }
}

fn member_count(nodes: &[Value]) -> usize {
    nodes.iter().filter(|node| node["pd_role"] == "leader" || node["pd_role"] == "follower").count()
}

fn join(node: &mut Node, token: &str) -> Result<String, String> {
    node.spawn_on_new_ports(&["--join", token]);
    node.started()
}

/// Starts a cluster with one table, and returns the password of root and the first token.
async fn found(node: &mut Node, options: &[&str]) -> (String, String) {
    node.spawn_on_new_ports(&[&["--new-cluster"], options].concat());
    let greeting = node.started().unwrap();
    let password = word_after(&greeting, "password: ");
    node.ctl(&["config", "set", "low-space-ratio", "1.0"]);
    let mut conn = node.login("root", password).await.unwrap();
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY)").await.unwrap();
    (password.to_owned(), word_after(&greeting, "--join ").to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn running_and_dead_nodes_are_removed_for_good() {
    let root = tempfile::tempdir().unwrap();
    let [mut a, mut b, mut c, mut d] = ["a", "b", "c", "d"].map(|name| Node::new(root.path().join(name)));
    let (password, token) = found(&mut a, &["--drain-timeout", "2m"]).await;
    join(&mut b, &token).unwrap();
    join(&mut c, &token).unwrap();
    assert!(join(&mut d, &token).unwrap_err().contains("used up"));
    let expired = cluster(&b, &["token", "--ttl", "1ns"]).unwrap();
    assert!(join(&mut d, &expired).unwrap_err().contains("expired"));
    assert_eq!(a.insert(&password, 1).await, [1]);

    let nodes = await_nodes(&b, |nodes| member_count(nodes) == 3).await;
    let id = |index: usize| nodes[index]["id"].as_str().unwrap();
    assert!(cluster(&b, &["remove", id(0)]).unwrap_err().contains("add a node first"));
    join(&mut d, &cluster(&c, &["token"]).unwrap()).unwrap();
    let mut client = a.login("root", &password).await.unwrap();
    client.query_drop("BEGIN").await.unwrap();
    let mut removal = start_removal(&b, id(0));
    until("the node drains", || a.is_draining()).await;
    // An early denial would have reached all nodes by now.
    sleep(Duration::from_secs(3)).await;
    cluster(&b, &["can-stop", id(0), "--wait", "1m"]).unwrap();
    assert!(removal.try_wait().unwrap().is_none());
    client.query_drop("INSERT INTO test.t VALUES (3); COMMIT").await.unwrap();
    assert!(a.exited().contains("has been removed"));
    assert!(removal.wait().unwrap().success());
    a.spawn(&[]);
    assert!(a.started().unwrap_err().contains("removed"));
    await_nodes(&b, |nodes| nodes.len() == 3 && member_count(nodes) == 3).await;

    c.await_redundancy().await;
    // The first removal waits for this silence until it is canceled.
    b.ctl(&["config", "set", "max-store-silence", "600s"]);
    c.kill();
    await_nodes(&b, |nodes| nodes[1]["state"] == "down").await;
    let removal = start_removal(&b, id(2));
    await_nodes(&b, |nodes| nodes[1]["state"] == "leaving").await;
    cluster(&d, &["remove", id(2), "--cancel"]).unwrap();
    let output = removal.wait_with_output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("was canceled"), "{output:?}");
    await_nodes(&b, |nodes| nodes[1]["state"] == "down").await;

    b.ctl(&["config", "set", "max-store-silence", "30s"]);
    cluster(&b, &["remove", id(2)]).unwrap();
    await_nodes(&b, |nodes| nodes.len() == 2).await;
    assert_eq!(d.insert(&password, 2).await, [1, 2, 3]);
    c.spawn(&[]);
    assert!(c.started().unwrap_err().contains("removed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_renewed_rotated_and_reissued_after_their_expiry() {
    let root = tempfile::tempdir().unwrap();
    let [mut a, mut b, mut c] = ["a", "b", "c"].map(|name| Node::new(root.path().join(name)));
    let (password, token) = found(&mut a, &["--certificate-lifetime", "20s"]).await;
    join(&mut b, &token).unwrap();
    let expiry = |node: &Value| node["certificate_expires_at"].as_i64().unwrap_or(0);
    let before = await_nodes(&a, |nodes| member_count(nodes) == 2).await;
    await_nodes(&a, |nodes| nodes.iter().zip(&before).all(|(new, old)| expiry(new) > expiry(old))).await;

    let authority = |node: &Node| std::fs::read_to_string(node.data.join("tls/ca.pem")).unwrap();
    let old = authority(&a);
    cluster(&b, &["rotate-authority"]).unwrap();
    assert!(!authority(&a).contains(&old) && authority(&a) == authority(&b));
    assert!(join(&mut c, &token).unwrap_err().contains("rotated"));
    assert_eq!(b.insert(&password, 1).await, [1]);

    a.kill();
    b.kill();
    let expired_at = SystemClock.now_micros() + 21_000_000;
    while SystemClock.now_micros() < expired_at {
        sleep(Duration::from_millis(300)).await;
    }
    a.spawn(&[]);
    b.spawn(&[]);
    a.started().unwrap();
    b.started().unwrap();
    assert_eq!(a.insert(&password, 2).await, [1, 2]);
}
