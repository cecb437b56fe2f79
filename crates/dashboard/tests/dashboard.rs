//! The HTTP interface, on an in-memory database. The pages have browser tests in `web/tests`.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::ConnectInfo;
use axum::http::{HeaderMap, Request, request};
use serde_json::{Value, json};
use tidewater_dashboard::Dashboard;
use tidewater_embedded::Database;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

#[derive(Clone)]
struct Browser {
    router: Router,
    token: String,
}

/// Returns a browser that is logged in as root.
async fn start() -> (Database, Browser) {
    let mut extensions = Default::default();
    tidewater_archive::register(&mut extensions);
    tidewater_replica::register(&mut extensions, Default::default());
    let database =
        Database::open_with_extensions(Default::default(), &Default::default(), extensions).await.unwrap();
    let router = Dashboard::new(database.sql().clone(), database.placement_driver().clone())
        .allow_hosts(["db.example".to_owned()])
        .router(CancellationToken::new());
    (database, Browser { router, token: String::new() }.log_in("root", "").await)
}

impl Browser {
    async fn send(&self, request: request::Builder, body: String) -> (u16, HeaderMap, String) {
        let request = request.extension(ConnectInfo(SocketAddr::from(([127, 0, 0, 1], 50000))));
        let response = self.router.clone().oneshot(request.body(Body::from(body)).unwrap()).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        (parts.status.as_u16(), parts.headers, String::from_utf8_lossy(&body).into_owned())
    }

    async fn post(&self, path: &str, body: Value) -> (u16, Value) {
        let request = Request::post(format!("/dashboard/api/{path}"))
            .header("host", "localhost")
            .header("content-type", "application/json")
            .header("x-tidewater-token", &self.token);
        let (status, _, body) = self.send(request, body.to_string()).await;
        (status, serde_json::from_str(&body).unwrap())
    }

    async fn ok(&self, path: &str, body: Value) -> Value {
        let (status, body) = self.post(path, body).await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    async fn refused(&self, path: &str, body: Value, expected: u16, reason: &str) {
        let (status, body) = self.post(path, body).await;
        assert_eq!(status, expected, "{path}: {body}");
        assert!(body["message"].as_str().unwrap().contains(reason), "{path}: {body}");
    }

    async fn log_in(&self, user: &str, password: &str) -> Self {
        let token = self.ok("login", json!({ "user": user, "password": password })).await;
        Self { router: self.router.clone(), token: token.as_str().unwrap().to_owned() }
    }

    async fn is_logged_in(&self) -> bool {
        self.post("privileges", Value::Null).await.0 == 200
    }

    async fn editor(&self) -> String {
        self.ok("editors", Value::Null).await.as_str().unwrap().to_owned()
    }

    async fn run(&self, editor: &str, sql: &str) -> Value {
        self.ok(&format!("editors/{editor}/run"), json!(sql)).await
    }

    /// Runs a script that must succeed in a session of its own, and returns its last result.
    async fn sql(&self, sql: &str) -> Value {
        let editor = self.editor().await;
        let response = self.run(&editor, sql).await;
        self.ok(&format!("editors/{editor}/close"), Value::Null).await;
        assert_eq!(response["error"], Value::Null, "{sql}");
        response["results"].as_array().unwrap().last().unwrap().clone()
    }

    async fn wait_for_sleepers(&self, count: &str) {
        let sql = "SELECT COUNT(*) FROM information_schema.processlist WHERE info LIKE 'SELECT SLEEP%'";
        let wait = async {
            while self.sql(sql).await["rows"][0][0] != count {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait).await.unwrap();
    }
}

#[tokio::test]
async fn serves_the_pages_with_a_content_security_policy() {
    let (_database, browser) = start().await;
    let get = |path: &str| Request::get(path).header("host", "localhost");
    let (status, headers, _) = browser.send(get("/"), String::new()).await;
    assert_eq!((status, headers["location"].to_str().unwrap()), (307, "dashboard/"));

    let (_, headers, page) = browser.send(get("/dashboard/"), String::new()).await;
    let policy = headers["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
    assert!(page.contains(&policy.split_once("nonce-").unwrap().1[..64]));

    let (_, headers, script) = browser.send(get("/dashboard/app.js"), String::new()).await;
    assert!(!headers.contains_key("content-encoding") && script.contains("Tidewater"));
    let compressed = get("/dashboard/app.js").header("accept-encoding", "br, gzip");
    assert_eq!(browser.send(compressed, String::new()).await.1["content-encoding"], "gzip");
    assert_eq!(browser.send(get("/dashboard/absent.js"), String::new()).await.0, 404);
}

#[tokio::test]
async fn refuses_foreign_hosts_and_origins() {
    let (_database, browser) = start().await;
    for (host, origin, reason) in [
        ("127.0.0.1:10080", "http://127.0.0.1:10080", None),
        ("[::1]:10080", "http://[::1]:10080", None),
        ("DB.example", "https://db.example", None),
        ("other.example", "http://other.example", Some("host name")),
        ("localhost.other.example", "http://localhost.other.example", Some("host name")),
        ("", "http://", Some("host name")),
        ("localhost:10080", "http://localhost:3000", Some("origin")),
        ("localhost", "http://other.example", Some("origin")),
        ("localhost", "null", Some("origin")),
    ] {
        for request in [Request::get("/dashboard/"), Request::post("/dashboard/api/privileges")] {
            let request = request
                .header("host", host)
                .header("origin", origin)
                .header("x-tidewater-token", &browser.token);
            let (status, _, body) = browser.send(request, String::new()).await;
            assert_eq!(status, if reason.is_some() { 403 } else { 200 }, "{host} from {origin}");
            assert!(reason.is_none_or(|reason| body.contains(reason)), "{body}");
        }
    }
}

#[tokio::test]
async fn refuses_bad_requests_with_the_reason() {
    let (_database, root) = start().await;
    root.refused("login", json!({ "user": "root", "password": "wrong" }), 401, "Access denied").await;
    root.refused("login", json!({ "user": "root" }), 400, "password").await;
    root.refused("login", json!({ "user": "root", "password": "x".repeat(9000) }), 413, "8192").await;
    root.refused("editors/1/run", json!("x".repeat(2 << 20)), 413, "1048576").await;
    root.refused("queries/absent", json!([]), 404, "absent").await;
    root.refused("queries/tables", json!([]), 400, "parameters").await;
    root.refused("queries/tables", json!([{}]), 400, "strings or integers").await;
    root.refused("stores/999", json!("drain"), 422, "999").await;
    root.ok("logout", Value::Null).await;
    for path in
        ["queries/server", "editors", "editors/1/run", "editors/1/cancel", "stores/1", "profiles/heap"]
    {
        root.refused(path, json!([]), 401, "not logged in").await;
    }
}

#[tokio::test]
async fn requests_have_the_privileges_of_the_account() {
    let (_database, root) = start().await;
    root.sql("CREATE USER u; CREATE DATABASE d; CREATE TABLE d.t (a INT)").await;
    let user = root.log_in("u", "").await;
    user.refused("stores/1", json!("drain"), 403, "SUPER").await;
    user.refused("profiles/cpu", json!(1), 403, "PROCESS").await;
    user.refused("status", Value::Null, 403, "PROCESS").await;
    assert_eq!(root.ok("status", Value::Null).await["problems"], json!([]));
    user.refused("queries/stores", json!([]), 422, "PROCESS").await;
    user.refused(&format!("editors/{}/run", root.editor().await), json!("SELECT 1"), 410, "ended").await;
    assert_eq!(user.ok("queries/tables", json!(["d"])).await["rows"], json!([]));
    assert_eq!(user.run(&user.editor().await, "SELECT * FROM d.t").await["error"]["code"], 1142);

    root.sql("GRANT PROCESS ON *.* TO u; ALTER USER u WITH MAX_USER_CONNECTIONS 1").await;
    assert_eq!(
        user.ok("privileges", Value::Null).await,
        json!({ "process": true, "super": false, "kill": false })
    );
    user.refused("editors", Value::Null, 422, "max_user_connections").await;
}

#[tokio::test]
async fn account_changes_end_logins() {
    let (_database, root) = start().await;
    for change in [
        "DROP USER u",
        "ALTER USER u ACCOUNT LOCK",
        "ALTER USER u IDENTIFIED BY 'new'",
        "ALTER USER u PASSWORD EXPIRE",
        "ALTER USER u REQUIRE SSL",
    ] {
        root.sql("DROP USER IF EXISTS u; CREATE USER u IDENTIFIED WITH mysql_native_password BY 'old'").await;
        let user = root.log_in("u", "old").await;
        root.sql(change).await;
        assert!(!user.is_logged_in().await, "{change}");
        assert_eq!(user.post("login", json!({ "user": "u", "password": "old" })).await.0, 401, "{change}");
    }
}

#[tokio::test]
async fn logins_and_editors_are_bounded_and_expire() {
    let (_database, first) = start().await;
    first.sql("CREATE USER u").await;
    let other = first.log_in("u", "").await;
    for _ in 0..16 {
        first.log_in("root", "").await;
    }
    assert!(!first.is_logged_in().await);
    for _ in 0..8 {
        other.editor().await;
    }
    other.refused("editors", Value::Null, 429, "limit is 8").await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(3601)).await;
    assert!(!other.is_logged_in().await);
}

#[tokio::test]
async fn every_page_query_runs_and_is_not_recorded() {
    let (_database, root) = start().await;
    root.sql("SET GLOBAL sql_mode = 'ANSI', GLOBAL sql_select_limit = 1").await;
    for block in include_str!("../src/queries.sql").split("\n-- name: ").skip(1) {
        let (name, sql) = block.split_once('\n').unwrap();
        let parameters = match name {
            "statementCauses" => json!(["SELECT '\\'', \"?\" FROM user", "mysql"]),
            "tableDefinition" => json!(["mysql", "user"]),
            _ => json!(vec!["60"; sql.matches('?').count()]),
        };
        root.ok(&format!("queries/{name}"), parameters).await;
    }
    assert!(root.ok("queries/databases", json!([])).await["rows"].as_array().unwrap().len() > 1);
    let recorded = root.ok("queries/statements", json!([3600, "", 5])).await["rows"].clone();
    assert_eq!(recorded.as_array().unwrap().len(), 1, "only the SET: {recorded}");
}

#[tokio::test]
async fn scripts_keep_session_state_and_stop_at_the_first_error() {
    let (_database, root) = start().await;
    let editor = root.editor().await;
    root.run(&editor, "USE test; CREATE PROCEDURE p() BEGIN SELECT 1; SELECT 2; END; BEGIN").await;
    let response = root.run(&editor, "CALL p(); SELECT absent; SET @ran = 1").await;
    assert_eq!(response["results"][1]["rows"], json!([["2"]]));
    assert_eq!(response["error"]["code"], 1054);
    assert_eq!(response["error"]["statement"], json!({ "number": 2, "line": 1, "text": "SELECT absent" }));
    assert_eq!((&response["database"], &response["inTransaction"]), (&json!("test"), &json!(true)));
    let response = root.run(&editor, "SELECT @ran, 18446744073709551615, x'00ff', 'é', 1 / 0").await;
    assert_eq!(response["results"][0]["rows"], json!([[null, "18446744073709551615", "0x00FF", "é", null]]));
    assert_eq!(response["warnings"], json!(["Division by 0"]));
}

#[tokio::test]
async fn large_results_are_truncated() {
    let (_database, root) = start().await;
    let numbers = "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 101)";
    for (sql, rows, truncated) in [
        (format!("{numbers} SELECT a.i FROM n a, n b LIMIT 10000"), 10_000, false),
        (format!("{numbers} SELECT a.i FROM n a, n b"), 10_000, true),
        ("SELECT REPEAT('0123456789abcdef', 2100000) AS v".to_owned(), 0, true),
    ] {
        let result = root.sql(&sql).await;
        assert_eq!(
            (result["rows"].as_array().unwrap().len(), &result["truncated"]),
            (rows, &json!(truncated))
        );
    }
}

// SLEEP() blocks its thread, which would stall a single-threaded runtime.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_and_abandoned_scripts_stop() {
    let (_database, root) = start().await;
    let editor = root.editor().await;
    let sleep = || {
        let (root, editor) = (root.clone(), editor.clone());
        tokio::spawn(async move { root.run(&editor, "SELECT SLEEP(90); SET @ran = 1").await })
    };
    let running = sleep();
    root.wait_for_sleepers("1").await;
    root.refused(&format!("editors/{editor}/run"), json!("SELECT 1"), 409, "still running").await;
    root.ok(&format!("editors/{editor}/cancel"), Value::Null).await;
    assert_eq!(running.await.unwrap()["error"]["code"], 1317);
    assert_eq!(root.run(&editor, "SELECT @ran").await["results"][0]["rows"], json!([[null]]));

    let abandoned = sleep();
    root.wait_for_sleepers("1").await;
    abandoned.abort();
    root.wait_for_sleepers("0").await;
}

#[tokio::test]
async fn kill_logout_and_drop_user_roll_back_the_editor() {
    let (_database, root) = start().await;
    root.sql("CREATE TABLE test.t (id INT PRIMARY KEY, v INT); INSERT INTO test.t VALUES (1, 0)").await;
    let (update, read) = ("BEGIN; UPDATE test.t SET v = 1", "SELECT v FROM test.t FOR UPDATE");
    let other = root.log_in("root", "").await;
    let editor = other.editor().await;
    other.run(&editor, update).await;
    assert_eq!(root.sql(&format!("KILL {editor}; {read}")).await["rows"], json!([["0"]]));
    other.refused(&format!("editors/{editor}/run"), json!("COMMIT"), 410, "rolled back").await;

    other.run(&other.editor().await, update).await;
    other.ok("logout", Value::Null).await;
    assert_eq!(root.sql(read).await["rows"], json!([["0"]]));

    root.sql("CREATE USER u; GRANT ALL ON test.* TO u").await;
    let user = root.log_in("u", "").await;
    assert_eq!(user.run(&user.editor().await, update).await["error"], Value::Null);
    assert_eq!(root.sql(&format!("DROP USER u; {read}")).await["rows"], json!([["0"]]));
}
