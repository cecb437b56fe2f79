//! The binary log over the protocol, read by `tidewater changes`.

use std::process::Command;
use std::time::Duration;

use mysql_async::prelude::Queryable;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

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

/// A connection that has sent `COM_BINLOG_DUMP_GTID` with an empty GTID set.
struct RawDump(TcpStream);

impl RawDump {
    /// With a `server_id` of 0, the dump ends at the end of the log.
    async fn open(server: &ServerProcess, server_id: u32, uuid: &str, file: &str) -> Self {
        let mut dump = Self(TcpStream::connect(("127.0.0.1", server.port)).await.unwrap());
        dump.read().await;
        // CLIENT_PROTOCOL_41 and CLIENT_SECURE_CONNECTION, and an empty password.
        dump.write(1, &[&[0, 0x82, 0, 0, 0, 0, 0, 1, 45][..], &[0; 23], b"root\0\0"].concat()).await;
        assert_eq!(dump.read().await[0], 0);
        let settings = format!("\x03SET @source_binlog_checksum = 'CRC32', @replica_uuid = '{uuid}'");
        dump.write(0, settings.as_bytes()).await;
        assert_eq!(dump.read().await[0], 0);
        let (id, length, position) =
            (server_id.to_le_bytes(), (file.len() as u32).to_le_bytes(), 4u64.to_le_bytes());
        dump.write(0, &[&[0x1e, 0, 0][..], &id, &length, file.as_bytes(), &position].concat()).await;
        dump
    }

    async fn write(&mut self, sequence: u8, payload: &[u8]) {
        let header = (payload.len() as u32 | u32::from(sequence) << 24).to_le_bytes();
        self.0.write_all(&[&header[..], payload].concat()).await.unwrap();
    }

    async fn read(&mut self) -> Vec<u8> {
        let mut payload = vec![0; (self.0.read_u32_le().await.unwrap() & 0xff_ffff) as usize];
        self.0.read_exact(&mut payload).await.unwrap();
        payload
    }

    /// Returns the events and any error as text, up to the end of the dump or an event that contains `marker`.
    async fn read_until(&mut self, marker: &str) -> String {
        let mut text = String::new();
        loop {
            let packet = self.read().await;
            text += &String::from_utf8_lossy(&packet);
            if packet[0] != 0 || text.contains(marker) {
                return text;
            }
        }
    }
}

#[tokio::test]
async fn dumps_start_at_a_named_file_and_replace_those_of_the_same_replica() {
    let data = tempfile::tempdir().unwrap();
    let server = ServerProcess::start_with(data.path(), &["--log-bin"]);
    run(&server, &["CREATE DATABASE in_first", "FLUSH BINARY LOGS", "CREATE DATABASE in_second"]).await;
    let text = RawDump::open(&server, 0, "", "binlog.000002").await.read_until("in_second").await;
    assert!(text.contains("in_second") && !text.contains("in_first"), "{text}");
    let text = RawDump::open(&server, 0, "", "binlog.000009").await.read_until("in_second").await;
    assert!(text.contains("Could not find first log file name"), "{text}");

    let mut dumps = Vec::new();
    for (server_id, uuid) in [(7, "a"), (7, ""), (7, "b"), (8, "a"), (7, "")] {
        let mut dump = RawDump::open(&server, server_id, uuid, "").await;
        assert!(dump.read_until("in_second").await.contains("in_first"));
        dumps.push(dump);
    }
    for superseded in &mut dumps[..2] {
        assert!(superseded.read_until("in_third").await.contains("same server_uuid/server_id"));
    }
    run(&server, &["CREATE DATABASE in_third"]).await;
    for current in &mut dumps[2..] {
        assert!(current.read_until("in_third").await.contains("in_third"));
    }
}

#[tokio::test]
async fn definitions_that_mysql_cannot_hold_raise_one_warning_and_are_listed() {
    let (data, files) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let directory = files.path().to_str().unwrap();
    std::fs::write(files.path().join("u.csv"), "id,DB_ROW_ID\n1,2\n").unwrap();
    let import = format!("IMPORT INTO test.u FROM '{directory}/u.csv' WITH create_table");
    let server = ServerProcess::start_with(data.path(), &["--log-bin", "--secure-file-priv", directory]);
    let mut sql = server.connect().await;
    for (statement, expected) in [
        ("CREATE TABLE test.t (a INT, s TEXT) PARTITION BY HASH (a)", &[][..]),
        ("ALTER TABLE test.t ADD FULLTEXT (s)", &[8901]),
        ("ALTER TABLE test.t ADD b INT", &[]),
        ("CREATE VIEW test.v AS SELECT SM3(s) FROM test.t", &[8900]),
        (import.as_str(), &[8900]),
    ] {
        sql.query_drop(statement).await.unwrap();
        let warnings: Vec<(String, u16, String)> = sql.query("SHOW WARNINGS").await.unwrap();
        assert!(warnings.iter().map(|(_, code, _)| code).eq(expected), "{statement}: {warnings:?}");
    }
    let listed =
        "SELECT CONCAT(object_name, ' ', effect) FROM information_schema.mysql_incompatibilities ORDER BY 1";
    assert_eq!(sql.query::<String, _>(listed).await.unwrap(), ["t differs", "u stops", "v stops"]);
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
