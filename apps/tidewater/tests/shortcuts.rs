//! The hidden option `--disable-shortcuts`.

use std::process::Command;

use mysql_async::prelude::Queryable;

use crate::server_process::ServerProcess;

/// Each in the form of its digest.
const LOOKUPS: [&str; 4] = [
    "select n from test.t where id = ?",
    "select n from test.t where id = ? for update",
    "update test.t set n = id where id = ?",
    "delete from test.t where id = ?",
];

/// Returns the average allocations of each of [`LOOKUPS`].
async fn allocations(options: &[&str]) -> Vec<u64> {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start_with(folder.path(), options);
    let mut root = server.connect().await;
    root.query_drop("CREATE TABLE test.t (id INT PRIMARY KEY, n INT); BEGIN").await.unwrap();
    for id in 0..50 {
        root.query_drop(format!("INSERT INTO test.t VALUES ({id}, NULL)")).await.unwrap();
        for sql in LOOKUPS {
            root.query_drop(sql.replace('?', &id.to_string())).await.unwrap();
        }
    }
    let (summary, mut found) =
        ("SELECT avg_server_allocations FROM information_schema.statements_summary_history", Vec::new());
    for sql in LOOKUPS {
        let query = format!("{summary} WHERE digest_text = '{sql}' ORDER BY exec_count DESC");
        found.push(root.query_first(query).await.unwrap().expect(sql));
    }
    found
}

#[tokio::test]
async fn without_key_lookups_each_kind_of_statement_builds_operators() {
    let (with, without) =
        (allocations(&[]).await, allocations(&["--disable-shortcuts", "key-lookups"]).await);
    assert!(with.iter().zip(&without).all(|(with, without)| with < without), "{with:?}, {without:?}");
}

#[test]
fn unknown_names_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_tidewater"));
    command.args(["serve", "--port", "0", "--status-port", "0", "--data"]).arg(folder.path());
    let output = command.args(["--disable-shortcuts", "row_cache"]).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && message.contains("row-cache"), "{message}");
}
