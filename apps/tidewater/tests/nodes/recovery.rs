//! Two of three nodes are lost for good, and with them the majorities of the stores and of PD.

use super::*;
use crate::lost_stores::tidewater;

#[tokio::test(flavor = "multi_thread")]
async fn the_last_node_continues_after_one_command_and_others_join_it() {
    let root = tempfile::tempdir().unwrap();
    let [mut first, mut second, mut survivor, mut newcomer] =
        ["first", "second", "survivor", "newcomer"].map(|name| Node::new(root.path().join(name)));
    first.spawn_on_new_ports(&["--host", "127.0.0.1", "--new-cluster"]);
    let greeting = first.started().unwrap();
    let (password, token) = (word_after(&greeting, "password: "), word_after(&greeting, "--join "));
    first.ctl(&["config", "set", "low-space-ratio", "1.0"]);
    for node in [&mut second, &mut survivor] {
        node.spawn_on_new_ports(&["--join", token]);
        node.started().unwrap();
    }
    let mut conn = first.login("root", password).await.unwrap();
    conn.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY)").await.unwrap();
    first.await_redundancy().await;
    // Without the second node, the survivor must log every commit.
    second.kill();
    assert_eq!(first.insert(password, 1).await, [1]);
    first.kill();
    survivor.kill();

    let data = survivor.data.to_str().unwrap().to_owned();
    let plan = tidewater(&["recover", "node", "--data", &data]).unwrap();
    assert!(plan.contains("test.t (rows") && plan.contains("Nothing was changed"), "{plan}");
    for _ in 0..2 {
        tidewater(&["recover", "node", "--data", &data, "--apply"]).unwrap();
    }
    survivor.spawn(&[]);
    survivor.started().unwrap();
    tidewater(&["recover", "tables", "--data", &data, "--apply"]).unwrap();
    assert_eq!(survivor.insert(password, 2).await, [1, 2]);

    let token = tidewater(&["cluster", "token", "--data", &data]).unwrap();
    newcomer.spawn_on_new_ports(&["--join", token.split_whitespace().next().unwrap()]);
    newcomer.started().unwrap();
    assert_eq!(newcomer.insert(password, 3).await, [1, 2, 3]);

    newcomer.kill();
    std::fs::remove_dir_all(newcomer.data.join("kv")).unwrap();
    std::fs::create_dir(newcomer.data.join("kv")).unwrap();
    newcomer.spawn(&[]);
    let error = newcomer.started().unwrap_err();
    assert!(error.contains("the store of this node is missing"), "{error}");
}
