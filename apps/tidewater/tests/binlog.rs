//! The binary log over the protocol, read by `tidewater changes`.

use std::process::Command;

use mysql_async::prelude::Queryable;
use serde_json::{Value, json};

use crate::server_process::ServerProcess;

fn changes(server: &ServerProcess, user: &str, from: &str) -> Result<Vec<Value>, String> {
    let arguments =
        ["changes", "--no-follow", "--port", &server.port.to_string(), "--user", user, "--from", from];
    let output = Command::new(env!("CARGO_BIN_EXE_tidewater"))
        .args(arguments)
        .env_remove("MYSQL_PWD")
        .output()
        .unwrap();
    if !output.status.success() {
        return Err(String::from_utf8(output.stderr).unwrap());
    }
    Ok(serde_json::Deserializer::from_slice(&output.stdout).into_iter().map(Result::unwrap).collect())
}

async fn run(server: &ServerProcess, statements: &[&str]) {
    let mut connection = server.connect().await;
    for statement in statements {
        connection.query_drop(*statement).await.unwrap();
    }
}

#[tokio::test]
async fn the_log_survives_a_kill_and_refuses_positions_that_it_lacks() {
    let data = tempfile::tempdir().unwrap();
    let mut server = ServerProcess::start_with(data.path(), &["--log-bin"]);
    run(&server, &[
        "CREATE USER nobody",
        "CREATE TABLE test.t (id INT PRIMARY KEY, e ENUM('x', 'y'), d DECIMAL(4, 2), b BLOB, j JSON, t LONGTEXT)",
        "INSERT INTO test.t VALUES (1, 'y', 1.5, x'ff', '[1]', 'é')",
    ]).await;
    let first = changes(&server, "root", "oldest").unwrap();
    assert_eq!(first[1]["after"], json!({"id": 1, "e": "y", "d": "1.50", "b": "/w==", "j": [1], "t": "é"}));
    run(&server, &["FLUSH BINARY LOGS", "UPDATE test.t SET t = REPEAT('x', 1000000)"]).await;
    server.kill();

    let server = ServerProcess::start(data.path());
    run(&server, &["DELETE FROM test.t"]).await;
    let all = changes(&server, "root", "oldest").unwrap();
    assert_eq!(all[..3], first);
    assert!(all[3..].iter().map(|line| &line["type"]).eq(["update", "commit", "delete", "commit"]));
    let after = |line: usize| changes(&server, "root", all[line]["position"].as_str().unwrap());
    assert!(after(4).unwrap() == all[5..]);
    assert!(changes(&server, "nobody", "oldest").unwrap_err().contains("REPLICATION SLAVE"));

    run(&server, &["PURGE BINARY LOGS TO 'binlog.000002'"]).await;
    assert!(server.connect().await.query_drop("SET sql_log_bin = 0").await.is_err());
    assert!(changes(&server, "root", "oldest").unwrap() == all[3..]);
    assert!(after(0).unwrap_err().contains("1236"));
    assert!(after(2).unwrap() == all[3..]);
    run(&server, &["RESET BINARY LOGS AND GTIDS"]).await;
    assert!(after(6).unwrap_err().contains("has been reset"));
}
