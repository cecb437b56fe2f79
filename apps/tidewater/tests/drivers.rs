//! What drivers read besides rows: the version, column definitions, status flags and insert IDs.

use mysql_async::Conn;
use mysql_async::consts::StatusFlags;
use mysql_async::prelude::Queryable;

use crate::server_process::ServerProcess;

const SCHEMA: &str = "USE test; CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, k INT, l INT, \
    v VARCHAR(5), b VARCHAR(5) COLLATE utf8mb4_bin, ts TIMESTAMP NULL DEFAULT NOW(), KEY (k, l)) \
    COLLATE utf8mb4_0900_ai_ci";

#[tokio::test]
async fn the_database_decides_the_version() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    for expected in [(8, 4, 0), (8, 0, 11)] {
        let mut server = ServerProcess::start(folder.path());
        let mut conn = server.connect().await;
        assert_eq!(conn.server_version(), expected);
        let (function, variable): (String, String) =
            conn.query_first("SELECT VERSION(), @@version").await.expect("a query").expect("a row");
        assert!(function == variable && function.starts_with(&format!("8.{}.", expected.1)), "{function}");
        // The default is what a database of an earlier release has.
        conn.query_drop("SET GLOBAL tidewater_mysql_version = DEFAULT").await.expect("a setting");
        drop(conn);
        server.kill();
    }
}

#[tokio::test]
async fn a_statement_that_reads_warnings_does_not_report_them_as_its_own() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    conn.query_drop("SELECT 'a' + 0").await.expect("a query");
    assert_eq!(conn.get_warnings(), 1);
    for sql in ["SHOW WARNINGS", "SHOW ERRORS", "SHOW COUNT(*) WARNINGS", "GET DIAGNOSTICS @n = NUMBER"] {
        conn.query_drop(sql).await.expect(sql);
        assert_eq!(conn.get_warnings(), 0, "{sql}");
    }
    assert_eq!(conn.query_first::<u16, _>("SHOW COUNT(*) WARNINGS").await.expect("a query"), Some(1));
}

#[tokio::test]
async fn results_are_described_as_in_mysql() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start(folder.path());
    let mut conn = server.connect().await;
    conn.query_drop(SCHEMA).await.expect("a table");
    conn.query_drop("SET NAMES utf8").await.expect("a character set");
    let sql = "SELECT id, k, l, v, b, ts, k + 1, CONCAT(v, '_') FROM t";
    // Collation, flags and decimals.
    let expected = [
        (63, 16899, 0),
        (63, 16392, 0),
        (63, 16384, 0),
        (33, 0, 0),
        (33, 128, 0),
        (63, 1152, 0),
        (63, 128, 0),
        (33, 0, 31),
    ];
    let prepared = conn.prep(sql).await.expect("a statement").columns().to_vec();
    let result = conn.query_iter(sql).await.expect("a query");
    for columns in [&prepared[..], result.columns_ref()] {
        let described = columns.iter().map(|own| (own.character_set(), own.flags().bits(), own.decimals()));
        assert_eq!(described.collect::<Vec<_>>(), expected);
    }
    result.drop_result().await.expect("the rows");

    conn.query_drop("INSERT INTO t (id) VALUES (-5)").await.expect("a row");
    assert_eq!(conn.last_insert_id(), Some((-5_i64).cast_unsigned()));

    for (sql, expected) in [
        ("SELECT * FROM t WHERE v = 'a'", StatusFlags::SERVER_STATUS_NO_INDEX_USED),
        ("SELECT * FROM t WHERE id > 1", StatusFlags::empty()),
        ("SELECT id FROM t", StatusFlags::empty()),
        ("DELETE FROM t WHERE v = 'a'", StatusFlags::SERVER_STATUS_NO_INDEX_USED),
        ("DROP DATABASE test", StatusFlags::SERVER_STATUS_DB_DROPPED),
    ] {
        assert_eq!(status(&mut conn, sql).await, expected, "{sql}");
    }
    conn.query_drop("SET long_query_time = 0").await.expect("a setting");
    assert_eq!(status(&mut conn, "SELECT 1").await, StatusFlags::SERVER_QUERY_WAS_SLOW);
}

#[tokio::test]
async fn a_session_sees_its_own_commits_in_gtid_executed() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let server = ServerProcess::start_with(folder.path(), &["--log-bin"]);
    let mut conn = server.connect().await;
    conn.query_drop(SCHEMA).await.expect("a table");
    let mut earlier = String::new();
    for _ in 0..3 {
        conn.query_drop("INSERT INTO t () VALUES ()").await.expect("a row");
        let sets = conn.query_first("SELECT @@gtid_executed, @@global.gtid_executed").await;
        let (own, global): (String, String) = sets.expect("a query").expect("a row");
        assert!(own == global && own != earlier, "{earlier}, {own}, {global}");
        earlier = own;
    }
}

async fn status(conn: &mut Conn, sql: &str) -> StatusFlags {
    conn.query_drop(sql).await.expect(sql);
    conn.last_ok_packet().expect("an OK packet").status_flags() - StatusFlags::SERVER_STATUS_AUTOCOMMIT
}
