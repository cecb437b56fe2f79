//! Rehearsals between two servers in this process, with logs in the formats of MySQL and MariaDB.

use std::io::Write;

use clap::Parser;
use tidewater_embedded::Database;
use tidewater_migrate::Options;
use tidewater_migrate::internal::{exit_status, rehearse};
use tidewater_server::{Server, ServerOptions};
use tokio_util::sync::CancellationToken;

const SHOP: &str = "CREATE DATABASE shop; CREATE DATABASE other; CREATE TABLE other.t (id INT); USE shop;
    CREATE TABLE t (id INT PRIMARY KEY, kind INT, name VARCHAR(40), price DOUBLE);
    INSERT INTO t VALUES (1, 1, 'a', 0.1), (2, 1, 'b', 0.2), (3, 2, 'c', 0.3)";

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    options: Options,
}

struct Fixture {
    source: Database,
    target: Database,
    urls: [String; 2],
    directory: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Self {
        let ((source, from), (target, to)) = (serve().await, serve().await);
        Self { source, target, urls: [from, to], directory: tempfile::tempdir().unwrap() }
    }

    /// Returns the exit status, and the report followed by the error.
    async fn rehearse(&self, log: impl AsRef<[u8]>, arguments: &[&str]) -> (u8, String) {
        let path = self.directory.path().join("log");
        std::fs::write(&path, log).unwrap();
        let common =
            ["migrate", "--from", &self.urls[0], "--to", &self.urls[1], "--rehearse", path.to_str().unwrap()];
        // Times in a test are arbitrary.
        let margin = ["--slower-margin", "20000"];
        let command = Command::parse_from(common.iter().chain(arguments).chain(&margin));
        let mut output = Vec::new();
        let result = Box::pin(rehearse(&command.options, &mut output)).await;
        let output = String::from_utf8(output).unwrap();
        result.map_or_else(
            |error| (exit_status(&error).unwrap_or(1), format!("{output}{error}")),
            |()| (0, output.clone()),
        )
    }

    /// Rehearses each case in a connection of its own. Its last statement must be in the section, with the text.
    async fn check(&self, cases: &[(&str, &str, &str)]) {
        let log: String = cases.iter().map(|(statements, ..)| general_log(statements)).collect();
        let (_, report) = self.rehearse(log, &[]).await;
        let (same, listed): (Vec<_>, Vec<_>) = cases.iter().partition(|(_, section, _)| *section == "Same");
        assert_eq!(digests(&report, "Same"), same.len(), "{report}");
        for &&(statements, section, expected) in &listed {
            let example = format!("Example: {}", statements.rsplit("; ").next().unwrap());
            let part = report.split("== ").find(|part| part.starts_with(section)).unwrap_or_default();
            let entry = part.split("\n\n").find(|entry| entry.lines().any(|line| line.trim() == example));
            assert!(entry.is_some_and(|entry| entry.contains(expected)), "{statements}\n{report}");
        }
    }
}

async fn serve() -> (Database, String) {
    let database = Database::open_in_memory().await.unwrap();
    database.session().unwrap().execute(SHOP).await.unwrap();
    let server =
        Server::bind("127.0.0.1:0", ServerOptions::new(database.sql().clone(), [7; 32])).await.unwrap();
    let url = format!("mysql://root@{}", server.local_addr().unwrap());
    tokio::spawn(server.run(CancellationToken::new()));
    (database, url)
}

async fn execute(database: &Database, sql: &str) {
    database.session().unwrap().execute(&format!("USE shop; {sql}")).await.unwrap();
}

fn general_log(query: &str) -> String {
    let time = "2030-01-01T00:00:00.000000Z";
    format!("{time}\t    8 Connect\tapp@localhost on shop using TCP/IP\n{time}\t    8 Query\t{query}\n")
}

fn digests(report: &str, section: &str) -> usize {
    let row = report.lines().rev().find_map(|line| line.strip_prefix(section));
    row.and_then(|row| row.split_whitespace().next()?.parse().ok()).unwrap_or_else(|| panic!("{report}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn all_log_formats_give_each_statement_its_database() {
    let fixture = Fixture::new().await;
    let banner = "mysqld, Version: 8.4.2 (x). started with:\nTcp port: 3306\nTime  Id Command  Argument\n";
    let logs = [
        "2030-01-01T00:00:00.000000+01:00\t    8 Connect\tapp@localhost on shop using SSL/TLS\n\
         2030-01-01T00:00:00.000000+01:00\t123456 Init DB\tother\n\
         2030-01-01T00:00:00.000000+01:00\t    8 Query\tuse missing\n\
         2030-01-01T00:00:00.000000+01:00\t    8 Prepare\tSELECT name FROM t WHERE id = ?\n\
         2030-01-01T00:00:00.000000+01:00\t    8 Execute\tSELECT name\nFROM t WHERE id = 1\n\
         2030-01-01T00:00:00.000000+01:00\t123456 Query\tSELECT id FROM t\n",
        "300101  8:00:00\t     4 Connect\tapp@localhost on shop using TCP/IP\n\
         \t\t     4 Query\tDELETE FROM t; SELECT name -- it's\n\t\tFROM t WHERE id = 1; USE `other`\n\
         300101 18:00:00\t     4 Query\tSELECT id FROM t\n\t\t     4 Quit\t\n",
        "# Time: 2030-01-01T00:00:00.000000Z\n# User@Host: app[app] @ localhost []  Id:     8\n# Query_time: 1\n\
         use shop;\nSET timestamp=1;\n# administrator command: Init DB;\n\
         # User@Host: app[app] @ localhost []  Id:     9\n# Query_time: 1\nSET timestamp=1;\n\
         SELECT name\n# Time: 1\nFROM t WHERE id = 1;\n\
         # User@Host: app[app] @ localhost []  Id:     8\nuse other;\nSET timestamp=1;\nSELECT id FROM t;\n",
        "# User@Host: app[app] @ localhost []\n# Thread_id: 4  Schema: shop  QC_hit: No\n#\n# explain: id\n\
         SET last_insert_id=3,timestamp=1;\nSELECT name FROM t WHERE id = 1;\n\
         # User@Host: app[app] @ localhost []\n# Thread_id: 5  Schema: other  QC_hit: No\n\
         use `other`;\nSET timestamp=1;\nSELECT id FROM t;\n",
    ];
    execute(&fixture.target, "UPDATE t SET name = 'x' WHERE id = 1").await;
    for (log, is_compressed) in logs.into_iter().zip([true, false, false, false]) {
        let mut content = format!("{banner}{log}{banner}").into_bytes();
        if is_compressed {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(&content).unwrap();
            content = encoder.finish().unwrap();
        }
        let (status, report) = fixture.rehearse(content, &[]).await;
        assert_eq!((status, digests(&report, "Different"), digests(&report, "Same")), (3, 1, 1), "{report}");
        assert!(report.contains("2 reads, 2 replayed") && report.contains("(name = 'x')"), "{report}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_writes_locks_or_waits_is_replayed() {
    let fixture = Fixture::new().await;
    let objects = "CREATE FUNCTION take() RETURNS INT NO SQL RETURN GET_LOCK('a', 0);
        CREATE FUNCTION outer_take() RETURNS INT NO SQL RETURN take(); CREATE VIEW hidden AS SELECT outer_take() AS a;
        CREATE FUNCTION wipe() RETURNS INT DETERMINISTIC BEGIN DELETE FROM t; RETURN 1; END";
    execute(&fixture.source, objects).await;
    fixture
        .check(&[
            ("SELECT * FROM t FOR UPDATE", "Skipped", "locks rows"),
            ("SELECT * FROM (SELECT id FROM t FOR/**/SHARE) x", "Skipped", "locks rows"),
            ("SELECT * FROM t /*!50000LOCK IN SHARE MODE*/", "Skipped", "locks rows"),
            ("SELECT 1 /*! INTO OUTFILE 'out' */", "Skipped", "writes"),
            ("SELECT NEXT VALUE FOR s", "Skipped", "writes"),
            ("SELECT `get_lock` /* */ ('a', 0)", "Skipped", "GET_LOCK()"),
            ("SELECT 1--SLEEP(9)", "Skipped", "SLEEP()"),
            ("SET sql_mode = 'NO_BACKSLASH_ESCAPES'; SELECT 'a\\', SLEEP(9) -- '", "Skipped", "SLEEP()"),
            // Only the server knows this mode.
            (
                "SET sql_mode = CONCAT('NO_BACKSLASH', '_ESCAPES'); SELECT 1, 'a\\' AS a, SLEEP(9) b -- '",
                "Skipped",
                "SLEEP()",
            ),
            ("SELECT * FROM hidden", "Skipped", "shop.take"),
            ("USE other; SELECT shop.outer_take()", "Skipped", "shop.take"),
            ("SELECT wipe()", "Skipped", "writes"),
            ("CALL p()", "Skipped", "stored procedure"),
            ("SET @a = GET_LOCK('a', 0); SELECT @a", "Skipped", "user variable"),
            ("SET @b = (SELECT MAX(id) FROM t); SELECT @b", "Skipped", "user variable"),
            ("SET @c = 1; SELECT 2 INTO @c; SELECT @c", "Skipped", "user variable"),
            (
                "SET SESSION TRANSACTION READ WRITE; DELETE FROM t; SELECT 'FOR UPDATE' /*!99999 , SLEEP(9) */",
                "Same",
                "",
            ),
        ])
        .await;
    let others = [
        "SELECT 1.0into outfile 'out'",
        "SELECT 1 --/**/ 1",
        "WITH c AS (SELECT 1) DELETE FROM t",
        "CREATE PROCEDURE p() BEGIN DO 1; SELECT 1; END",
        "EXPLAIN ANALYZE DELETE FROM t",
    ];
    let (status, report) = fixture.rehearse(others.map(general_log).concat(), &[]).await;
    assert!(status == 1 && report.contains("0 reads, 0 replayed"), "{report}");
    let (_, rows) = fixture.source.session().unwrap().query("SELECT id FROM shop.t").await.unwrap();
    assert_eq!(rows.iter().map(|chunk| chunk.num_rows()).sum::<usize>(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_results_that_a_statement_determines_count_as_different() {
    let fixture = Fixture::new().await;
    let table = "CREATE TABLE u (id INT, kind INT, name VARCHAR(9) COLLATE utf8mb4_general_ci, price DOUBLE)";
    let rows = ["(1, 1, 'a', 0.1)", "(2, 1, 'A', 0.2)", "(3, 1, 'b', 0.3)"];
    execute(&fixture.source, &format!("{table}; INSERT INTO u VALUES {}", rows.join(","))).await;
    execute(&fixture.target, &format!("{table}; INSERT INTO u VALUES {},{},{}", rows[2], rows[1], rows[0]))
        .await;
    execute(&fixture.source, "CREATE TABLE absent (a INT); CREATE TABLE w (s TEXT COLLATE utf8mb4_bin)")
        .await;
    execute(&fixture.target, "CREATE TABLE w (s TEXT COLLATE utf8mb4_general_ci)").await;
    execute(&fixture.target, "UPDATE t SET price = 0.30000000000000004, name = NULL WHERE id = 3").await;
    for database in [&fixture.source, &fixture.target] {
        execute(database, "INSERT INTO w VALUES ('a'), ('B')").await;
    }
    fixture
        .check(&[
            ("SELECT NOW(6), id FROM u ORDER BY id", "Same", ""),
            ("SELECT * FROM u", "Equivalent", "no ORDER BY"),
            ("SELECT id FROM u ORDER BY kind", "Equivalent", "rows tie"),
            ("SELECT id FROM u LIMIT 1", "Equivalent", "LIMIT without ORDER BY"),
            ("SET sql_select_limit = 1; SELECT id FROM u", "Equivalent", "LIMIT without ORDER BY"),
            ("SELECT SUM(price) FROM u", "Equivalent", "rounding"),
            ("SELECT UUID()", "Unspecified", "chance"),
            ("SELECT GROUP_CONCAT(id) FROM u", "Unspecified", "another order"),
            ("SELECT DISTINCT name FROM u", "Unspecified", "stand for its group"),
            ("SELECT (SELECT id FROM u LIMIT 1)", "Unspecified", "subquery"),
            ("SET sql_mode = ''; SELECT id FROM u GROUP BY kind", "Unspecified", "neither grouped"),
            ("SELECT price FROM t", "Different", "0.30000000000000004"),
            ("SELECT id, name FROM t ORDER BY kind DESC LIMIT 1", "Different", "(id = '3', name = NULL)"),
            ("SELECT id FROM t WHERE name IS NULL", "Different", "0 on the source and 1 on the target"),
            ("SELECT s FROM w ORDER BY s", "Different", "order of the rows"),
            (
                "SET @id = 2, GLOBAL max_connections = 1; SET @id = @id + 1; SELECT name FROM t WHERE id = @id",
                "Different",
                "",
            ),
            ("SELECT * FROM absent", "Failing", "error 1146"),
            ("SELECT * FROM nowhere", "Skipped", "fails on the source"),
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_apply_to_their_own_connection() {
    let fixture = Fixture::new().await;
    execute(&fixture.source, "SET GLOBAL time_zone = '+00:00'").await;
    execute(&fixture.target, "SET GLOBAL time_zone = '+05:00'").await;
    let log = general_log("SET @@session.time_zone = '+01:00'; SELECT FROM_UNIXTIME(0) AS own")
        + &general_log("SELECT FROM_UNIXTIME(0) AS global_zone");
    let (_, report) = fixture.rehearse(log, &[]).await;
    assert_eq!((digests(&report, "Same"), digests(&report, "Different")), (1, 1), "{report}");
    assert!(report.contains("global_zone = '1970-01-01 05:00:00'"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_does_not_end_is_cut_off() {
    let fixture = Fixture::new().await;
    execute(&fixture.source, "CREATE VIEW v AS SELECT 0 AS a").await;
    execute(&fixture.target, "CREATE VIEW v AS SELECT SLEEP(2) AS a FROM t").await;
    let (status, report) =
        fixture.rehearse(general_log("SELECT a FROM v; SELECT 1"), &["--time-limit", "1"]).await;
    assert_eq!((status, digests(&report, "Same")), (5, 1), "{report}");
    assert!(report.contains("over 1000.0 ms on the target"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_show_text_as_text_and_replace_no_other_file() {
    let fixture = Fixture::new().await;
    execute(&fixture.target, "UPDATE t SET name = CONCAT('<script>', CHAR(27), '[2J')").await;
    let (page, log) = (fixture.directory.path().join("page.html"), fixture.directory.path().join("log"));
    let query = general_log("SELECT name AS `<img>` FROM t");
    let (_, report) = fixture.rehearse(&query, &["--report", page.to_str().unwrap()]).await;
    let page = std::fs::read_to_string(page).unwrap();
    assert!(report.contains("<script>\\u{1b}[2J"), "{report}");
    assert!(page.contains("&lt;script&gt;") && !page.contains("<script") && !page.contains("<img"), "{page}");
    assert!(fixture.rehearse(&query, &["--report", log.to_str().unwrap()]).await.1.contains("would replace"));
}

#[tokio::test(flavor = "multi_thread")]
async fn omissions_are_counted_and_other_files_are_refused() {
    let fixture = Fixture::new().await;
    let queries =
        [&format!("SELECT '{}'", "x".repeat(2 << 20)), "SELECT 'a", "SELECT 1; SELECT 1; SELECT 2; SELECT 3"];
    let (status, report) = fixture.rehearse(queries.map(general_log).concat(), &["--samples", "2"]).await;
    assert_eq!(status, 0, "{report}");
    for line in
        ["4 reads, 2 replayed", "over 1 MiB, not examined: 1", "ambiguous statements, not replayed: 1"]
    {
        assert!(report.contains(line), "{report}");
    }
    assert!(fixture.rehearse("SELECT 1;\n", &[]).await.1.contains("is not a general or slow query log"));
}
