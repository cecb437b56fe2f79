//! Protocol counters, traces, JSON logs and the diagnostic routes of the status port.

use std::time::Duration;

use axum::{Json, Router};
use base64::prelude::{BASE64_STANDARD, Engine};
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use serde_json::Value;

use crate::cluster_process::free_port;
use crate::refusals::refused_with;
use crate::server_process::ServerProcess;
use crate::status_port::{request, status_address};

async fn counter(conn: &mut Conn, scope: &str, name: &str) -> u64 {
    conn.query_first::<(String, u64), _>(format!("SHOW {scope} STATUS LIKE '{name}'"))
        .await
        .unwrap()
        .unwrap()
        .1
}

#[tokio::test]
async fn connections_bytes_and_commands_are_counted() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let (mut conn, mut other) = (server.connect().await, server.connect().await);
    let before = counter(&mut conn, "SESSION", "Bytes_received").await;
    let packet = 5 + "SHOW SESSION STATUS LIKE 'Bytes_received'".len() as u64;
    assert_eq!(counter(&mut conn, "SESSION", "Bytes_received").await, before + packet);

    let statement = other.prep("SELECT REPEAT('x', ?)").await.unwrap();
    other.exec_drop(&statement, (1_000_000,)).await.unwrap();
    other.close(statement).await.unwrap();
    other.ping().await.unwrap();
    for name in ["Com_stmt_prepare", "Com_stmt_execute", "Com_stmt_close", "Com_admin_commands"] {
        assert_eq!(
            [counter(&mut other, "SESSION", name).await, counter(&mut conn, "SESSION", name).await],
            [1, 0],
            "{name}"
        );
    }
    other.disconnect().await.unwrap();
    assert!((1_000_000..1_010_000).contains(&counter(&mut conn, "GLOBAL", "Bytes_sent").await));
    Conn::new(mysql_async::OptsBuilder::from_opts(server.options()).user(Some("nobody"))).await.unwrap_err();
    for (name, expected) in [("Connections", 3), ("Aborted_connects", 1), ("Aborted_clients", 0)] {
        assert_eq!(counter(&mut conn, "GLOBAL", name).await, expected, "{name}");
    }
}

#[tokio::test]
async fn routes_with_user_data_require_privileges() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    let setup = "USE test; CREATE TABLE `a``b` (n INT); INSERT INTO `a``b` VALUES (1); \
        ANALYZE TABLE `a``b`; CREATE USER plain";
    conn.query_drop(setup).await.unwrap();
    let address = status_address(&mut conn, "tidb").await;
    let login = |user| format!("Authorization: Basic {}\r\n", BASE64_STANDARD.encode(user));
    let expect = |path: &str, headers: &str, status: u16, text: &str| {
        let response = request(&address, &format!("GET {path}"), headers);
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text),
            "{path}: {response}"
        );
    };
    for path in ["/schema/test", "/schema/test/a%60b", "/stats/dump/test/a%60b", "/ddl/history?limit=1"] {
        expect(path, "", 401, "log in");
        expect(path, &login("root:wrong"), 401, "denied");
        expect(path, &login("plain:"), 403, "denied");
        expect(path, &(login("root:") + "Origin: null\r\n"), 403, "");
        expect(path, &login("root:"), 200, "a`b");
    }
    expect("/schema/test/absent", &login("root:"), 404, "no such table");
    for path in ["/debug/pprof/heap", "/debug/pprof/profile"] {
        expect(path, "", 401, "log in");
        expect(path, &login("plain:"), 403, "PROCESS");
    }
    expect("/debug/pprof/heap?format=folded", &login("root:"), 200, "tidewater");
    expect("/debug/pprof/profile?seconds=999", &login("root:"), 400, "between 1 and 120");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trace_reaches_from_the_statement_to_raft() {
    let (sender, mut batches) = tokio::sync::mpsc::unbounded_channel();
    let receive =
        move |Json(batch): Json<Value>| std::future::ready(sender.send(batch).map_or("", |()| "{}"));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("--otlp-endpoint=http://{}", listener.local_addr().unwrap());
    tokio::spawn(
        axum::serve(listener, Router::new().route("/v1/traces", axum::routing::post(receive))).into_future(),
    );
    let folder = tempfile::tempdir().unwrap();
    let options = [
        "--cluster",
        "--pd-port",
        &free_port().to_string(),
        "--store-port=0",
        &endpoint,
        "--otlp-sample-ratio=1",
    ];
    let server = ServerProcess::start_with(folder.path(), &options);
    let sql =
        "CREATE USER u IDENTIFIED BY 'hunter2'; CREATE TABLE test.t (n INT); INSERT INTO test.t VALUES (1)";
    server.connect().await.query_drop(sql).await.unwrap();

    let reaches_insert = |spans: &[Value], span: &Value| {
        let parent = |child: &&Value| {
            spans
                .iter()
                .find(|span| span["spanId"] == child["parentSpanId"] && span["traceId"] == child["traceId"])
        };
        let root = std::iter::successors(parent(&span), parent).last();
        root.is_some_and(|root| {
            root["parentSpanId"] == "" && root.to_string().to_lowercase().contains("insert")
        })
    };
    let mut spans: Vec<Value> = Vec::new();
    while !spans.iter().any(|span| span["name"] == "raft.replicate" && reaches_insert(&spans, span)) {
        let Ok(Some(batch)) = tokio::time::timeout(Duration::from_secs(30), batches.recv()).await else {
            panic!("no complete trace in {}", Value::from(spans));
        };
        assert!(!batch.to_string().contains("hunter2"));
        spans.extend_from_slice(batch["resourceSpans"][0]["scopeSpans"][0]["spans"].as_array().unwrap());
    }
}

#[test]
fn every_line_of_a_json_log_is_an_object() {
    let folder = tempfile::tempdir().unwrap();
    let config = format!("{}/two\nlines\".toml", folder.path().display());
    std::fs::write(&config, "log-format = 'json'\nin-memory = true\ntls-ca = 'absent.pem'").unwrap();
    let log = refused_with(&["serve", "--config", &config, "--log=info", "--port=0", "--status-port=0"]);
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(lines[0]["message"], "memory limit");
    assert_eq!(lines[1]["fields"]["file"], *config);
    assert_eq!(lines[2]["level"], "ERROR");
}

#[tokio::test]
async fn summaries_and_the_slow_log_count_allocations_and_engine_reads() {
    let folder = tempfile::tempdir().unwrap();
    let server = ServerProcess::start(folder.path());
    let mut root = server.connect().await;
    root.query_drop("SET long_query_time = 0").await.unwrap();
    let mut lines = Vec::new();
    // The scan runs on another thread, so one query rarely shows that its work is counted too late.
    for table in 0..20 {
        root.query_drop(format!("CREATE TABLE test.t{table} (id INT PRIMARY KEY)")).await.unwrap();
        root.query_drop(format!("SELECT id FROM test.t{table}")).await.unwrap();
        let summary = format!(
            "SELECT max_server_allocations, max_local_engine_reads
            FROM information_schema.statements_summary_history WHERE digest_text = 'select id from test.t{table}'"
        );
        let (allocations, reads): (u64, u64) = root.query_first(summary).await.unwrap().unwrap();
        assert!(allocations > 0 && reads > 0, "{allocations} allocations and {reads} reads");
        lines.push(format!("# Server_allocations: {allocations}  Local_engine_reads: {reads} "));
    }
    root.query_drop("FLUSH SLOW LOGS").await.unwrap();
    let file: String = root.query_first("SELECT @@slow_query_log_file").await.unwrap().unwrap();
    let log = std::fs::read_to_string(file).unwrap();
    assert!(lines.iter().all(|line| log.contains(line)));
}
