//! The binary log over the protocol, read by `tidewater changes`.

use std::process::Command;
use std::time::Duration;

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

#[tokio::test]
async fn closed_files_are_purged_by_size_and_by_age() {
    let data = tempfile::tempdir().unwrap();
    let server = ServerProcess::start_with(data.path(), &["--log-bin"]);
    let mut sql = server.connect().await;
    let fill = "INSERT INTO test.t VALUES (REPEAT('x', 400000)); FLUSH BINARY LOGS";
    run(&server, &["CREATE TABLE test.t (t LONGTEXT)", fill, fill, fill]).await;
    for (setting, expected) in [("binlog_space_limit = 1000000", 2), ("binlog_expire_logs_seconds = 1", 0)] {
        sql.query_drop(format!("SET GLOBAL {setting}")).await.unwrap();
        let purged = async {
            loop {
                // The limits are applied when a file is closed.
                sql.query_drop("FLUSH BINARY LOGS").await.unwrap();
                let files: Vec<(String, u64, String)> = sql.query("SHOW BINARY LOGS").await.unwrap();
                let filled = files.iter().filter(|(_, size, _)| *size > 400_000).count();
                if filled <= expected {
                    return filled;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        assert_eq!(tokio::time::timeout(Duration::from_secs(120), purged).await, Ok(expected), "{setting}");
    }
    let purged: String = sql.query_first("SELECT @@gtid_purged").await.unwrap().unwrap();
    assert!(purged.ends_with(":1-4"), "{purged}");
}

/// A running log backup also makes the import fall back to ordinary transactions.
#[tokio::test]
async fn imports_xa_vectors_and_large_values_reach_consumers_and_log_backups() {
    let directory = tempfile::tempdir().unwrap();
    let [data, archive, file] = ["data", "archive", "rows.csv"].map(|name| directory.path().join(name));
    let (server, long) = (ServerProcess::start_with(&data, &["--log-bin"]), "x".repeat(100_000));
    std::fs::write(&file, format!("id,n,v,t\n1,10,[1],{long}\n2,20,[2],short\n")).unwrap();
    run(
        &server,
        &[
            &format!("BACKUP LOGS TO '{}'", archive.display()),
            "USE test; CREATE TABLE t (id INT PRIMARY KEY, n INT UNIQUE, v VECTOR(1), t LONGTEXT)",
            &format!("IMPORT INTO t FROM '{}'", file.display()),
            "UPDATE t SET n = 11 WHERE id = 1",
            "XA START 'a'; DELETE FROM t; XA END 'a'; XA PREPARE 'a'; XA ROLLBACK 'a'",
            "XA START 'b'; UPDATE t SET n = 12 WHERE id = 1; XA END 'b'; XA PREPARE 'b'",
        ],
    )
    .await;
    let rows = || {
        let lines = changes(&server, "root", "oldest").unwrap();
        Vec::from_iter(lines.into_iter().filter(|line| line["table"] == "t"))
    };
    // A prepared transaction is not logged, and holds up neither log.
    assert_eq!(rows().len(), 3);
    run(
        &server,
        &[
            "FLUSH BACKUP LOGS; XA COMMIT 'b'; STOP BACKUP LOGS",
            &format!("RESTORE TABLE test.t AS r FROM '{}'", archive.display()),
            "ADMIN CHECK TABLE test.t, test.r",
        ],
    )
    .await;
    let (rows, image) = (rows(), |n: u8| json!({"id": 1, "n": n, "v": "AACAPw==", "t": long}));
    assert!(rows.len() == 4 && rows[0]["after"] == image(10));
    assert!(
        rows[2..].iter().zip(10..).all(|(row, n)| row["before"] == image(n) && row["after"] == image(n + 1))
    );
    let equal = "SELECT COUNT(*) FROM test.t NATURAL JOIN test.r";
    assert_eq!(server.connect().await.query_first(equal).await.unwrap(), Some(2));
}
