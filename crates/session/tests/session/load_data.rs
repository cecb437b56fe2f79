//! LOAD DATA LOCAL: rows whose keys are there already, bad values, and the counts that are told.

use bytes::Bytes;
use tidewater_session::{OkResult, Session, StatementResult};
use tidewater_types::SqlError;

use crate::harness::{Answer, Regions, open, root, run};

/// Sends a file in two pieces.
pub(crate) async fn load(session: &mut Session, sql: &str, file: &str) -> Result<OkResult, SqlError> {
    let StatementResult::LocalInfile(mut infile) = session.execute(sql).await? else {
        panic!("the server asks for the file")
    };
    let (first, second) = file.split_at(file.len() / 2);
    for piece in [first, second] {
        session.infile_data(&mut infile, Bytes::copy_from_slice(piece.as_bytes())).await?;
    }
    session.infile_finish(infile).await
}

fn lines(rows: impl Iterator<Item = (u32, &'static str)>) -> String {
    rows.map(|(id, name)| format!("{id}\t{name}\n")).collect()
}

async fn table(session: &mut Session) {
    run(session, "DROP TABLE IF EXISTS t").await.unwrap();
    run(session, "CREATE TABLE t (id INT PRIMARY KEY, name VARCHAR(5), UNIQUE KEY (name, id))")
        .await
        .unwrap();
    run(session, "INSERT INTO t VALUES (7000, 'old')").await.unwrap();
}

async fn rows(session: &mut Session, sql: &str) -> Vec<Vec<String>> {
    match run(session, sql).await.unwrap() {
        Answer::Rows(rows) => rows,
        Answer::Ok(_) => panic!("no rows"),
    }
}

#[tokio::test]
async fn a_key_that_is_there_is_skipped_or_replaced() {
    let database = open(Regions::Many).await;
    let mut session = root(&database);
    // More than a batch, so that the duplicate is met after batches without one.
    let file = lines((1..=12_000).map(|id| (id, "new")));
    for (conflict, info, kept) in [
        ("", "Records: 12000  Deleted: 0  Skipped: 1  Warnings: 1", "old"),
        ("IGNORE", "Records: 12000  Deleted: 0  Skipped: 1  Warnings: 1", "old"),
        ("REPLACE", "Records: 12000  Deleted: 1  Skipped: 0  Warnings: 0", "new"),
    ] {
        table(&mut session).await;
        let sql = format!("LOAD DATA LOCAL INFILE 'f' {conflict} INTO TABLE t");
        let ok = load(&mut session, &sql, &file).await.unwrap();
        assert_eq!(ok.info, info, "{conflict}");
        assert_eq!(rows(&mut session, "SELECT COUNT(*), SUM(id) FROM t").await, [["12000", "72006000"]]);
        assert_eq!(rows(&mut session, "SELECT name FROM t WHERE id = 7000").await, [[kept]]);
        run(&mut session, "ADMIN CHECK TABLE t").await.expect("indexes agree with rows");
    }
    database.close().await;
}

#[tokio::test]
async fn warnings_of_a_batch_that_runs_again_are_told_once() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    table(&mut session).await;
    // The second line is too long for its column, the last is the first again.
    let file = "1\tone\n2\tmuch too long\n1\tagain\n";
    let ok = load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", file).await.unwrap();
    assert_eq!(ok.info, "Records: 3  Deleted: 0  Skipped: 1  Warnings: 2");
    let told = rows(&mut session, "SHOW WARNINGS").await;
    assert_eq!(
        told.iter().map(|row| row[1].as_str()).collect::<Vec<_>>(),
        ["1265", "1062"],
        "truncated, then the duplicate: {told:?}"
    );
    assert_eq!(
        rows(&mut session, "SELECT id, name FROM t ORDER BY id").await,
        [["1", "one"], ["2", "much "], ["7000", "old"]]
    );
    database.close().await;
}

#[tokio::test]
async fn rows_that_break_a_constraint_are_left_out() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    table(&mut session).await;
    run(&mut session, "ALTER TABLE t ADD CONSTRAINT short CHECK (id < 10) NOT ENFORCED").await.unwrap();
    run(&mut session, "DELETE FROM t").await.unwrap();
    run(&mut session, "ALTER TABLE t ALTER CONSTRAINT short ENFORCED").await.unwrap();
    let file = "1\ta\n10\tb\n2\tc\n";
    let ok = load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", file).await.unwrap();
    assert_eq!((ok.affected_rows, ok.warnings), (2, 1));
    assert_eq!(
        rows(&mut session, "SHOW WARNINGS").await,
        [["Warning", "3819", "Check constraint 'short' is violated."]]
    );
    assert_eq!(rows(&mut session, "SELECT id FROM t ORDER BY id").await, [["1"], ["2"]]);
    database.close().await;
}

#[tokio::test]
async fn within_a_transaction_rows_can_be_rolled_back() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    table(&mut session).await;
    run(&mut session, "BEGIN").await.unwrap();
    let file = lines([(1, "a"), (7000, "b"), (2, "c")].into_iter());
    let ok = load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", &file).await.unwrap();
    assert_eq!(ok.info, "Records: 3  Deleted: 0  Skipped: 1  Warnings: 1");
    assert_eq!(rows(&mut session, "SELECT COUNT(*) FROM t").await, [["3"]]);
    run(&mut session, "ROLLBACK").await.unwrap();
    assert_eq!(rows(&mut session, "SELECT id FROM t").await, [["7000"]]);
    database.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batches_that_commit_beside_the_next_ones_lose_nothing() {
    let database = open(Regions::Alone).await;
    let mut session = root(&database);
    run(&mut session, "SET tidewater_atomic_load_data = OFF").await.unwrap();
    // The repeated key is in a batch that is committed, that is being committed, or in the same one.
    for (at, repeated) in [(11_000, 10), (5_100, 4_900), (5_200, 5_100), (15_999, 15_000)] {
        table(&mut session).await;
        let row = |id| match id {
            _ if id == at => (repeated, "again"),
            7000 => (20_000, "much too long"),
            id => (id, "new"),
        };
        let ok = load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", &lines((1..=16_000).map(row)))
            .await;
        assert_eq!(ok.unwrap().info, "Records: 16000  Deleted: 0  Skipped: 1  Warnings: 2", "{at}");
        assert_eq!(rows(&mut session, "SELECT COUNT(*), SUM(name = 'again') FROM t").await, [["16000", "0"]]);
        run(&mut session, "ADMIN CHECK TABLE t").await.expect("indexes agree with rows");
    }
    database.close().await;
}

#[tokio::test]
async fn statistics_of_tidb_are_loaded() {
    let mut session = root(&open(Regions::One).await);
    run(&mut session, "CREATE TABLE t (n INT, day DATE, other INT)").await.unwrap();
    // `n` has 300,000 times the key of 7, and the rest from "100" to "199"; `day` runs through 2024.
    let dump = r#"{"database_name": "test", "table_name": "t", "count": 1000000, "partitions": null, "indices": {},
        "columns": {
            "n": {"stats_ver": 2, "cm_sketch": {"top_n": [{"data": "A4AAAAAAAAAH", "count": 300000}]},
                "histogram": {"ndv": 101,
                    "buckets": [{"count": 700000, "lower_bound": "MTAw", "upper_bound": "MTk5", "repeats": 7000}]}},
            "day": {"null_count": 400000, "cm_sketch": null, "histogram": {"ndv": 366,
                "buckets": [{"count": 600000, "lower_bound": "MjAyNC0wMS0wMQ==", "upper_bound": "MjAyNC0xMi0zMQ=="}]}},
            "other": {"histogram": {"ndv": 1, "buckets": [{"count": 5, "lower_bound": "eA==", "upper_bound": "eA=="}]}}
        }}"#;
    assert_eq!(load(&mut session, "LOAD STATS 'f'", dump).await.unwrap().warnings, 1, "'x' is no INT");
    for (condition, expected) in [
        ("n = 7", "300000.00"),
        ("n = 150", "7000.00"),
        ("day IS NULL", "400000.00"),
        ("day > '2023-06-01'", "600000.00"),
    ] {
        let plan = rows(&mut session, &format!("EXPLAIN SELECT * FROM t WHERE {condition}")).await;
        assert_eq!(plan[0][1], expected, "{condition}");
    }
    for (file, code) in
        [("", 1105), ("[1, 2]", 1105), (r#"{"database_name": "test", "table_name": "u"}"#, 1146)]
    {
        assert_eq!(load(&mut session, "LOAD STATS 'f'", file).await.unwrap_err().code, code, "{file}");
    }
}

#[tokio::test]
async fn set_sees_the_fields_in_expressions_of_any_kind() {
    let mut session = root(&open(Regions::One).await);
    let tables = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20));
        CREATE TABLE kind (id INT PRIMARY KEY, name VARCHAR(9) UNIQUE); INSERT INTO kind VALUES (7, 'b');
        CREATE FUNCTION twice(n INT) RETURNS INT RETURN 2 * n";
    run(&mut session, tables).await.unwrap();
    for (clauses, expected) in [
        ("(id, @s) SET v = id * 10 + LENGTH(@s) - 1", ["10", "21"]),
        ("(id, @s) SET v = CONCAT(id, CONVERT(@s USING latin1))", ["1b", "2 c"]),
        ("(@n, @s) SET id = @n, v = '2000-01-01' + INTERVAL @n DAY", ["2000-01-02", "2000-01-03"]),
        ("(id, @s) SET v = CONCAT(@s IN ('a', 'b'), @s LIKE '%c', @s BETWEEN 'a' AND 'c')", ["101", "010"]),
        ("(id, @s) SET v = IF((@s := TRIM(@s)) = 'b', NULL, @s)", ["NULL", "c"]),
        ("(id, v) SET id = id + 1, v = CONCAT(v, id)", ["b2", " c3"]),
        ("(id, @s) SET v = (SELECT id FROM kind WHERE name = @s)", ["7", "NULL"]),
        ("(id, @s) SET v = (SELECT name FROM kind WHERE kind.id = t.id + 5)", ["NULL", "b"]),
        ("(id, @s) SET v = twice(id)", ["2", "4"]),
    ] {
        let sql = format!("LOAD DATA LOCAL INFILE 'f' INTO TABLE t {clauses}");
        load(&mut session, &sql, "01\tb\n02\t c\n").await.unwrap();
        assert_eq!(rows(&mut session, "SELECT v FROM t ORDER BY id").await.concat(), expected, "{clauses}");
        run(&mut session, "DELETE FROM t").await.unwrap();
    }
    assert_eq!(rows(&mut session, "SELECT @s").await, [[" c"]]);
}

#[tokio::test]
async fn fields_of_generated_columns_are_passed_over() {
    let mut session = root(&open(Regions::One).await);
    run(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, twice INT AS (id * 2), s CHAR(1))").await.unwrap();
    for (columns, file) in [("", "1\t9\tx\n"), ("(twice, id, s)", "9\t1\tx\n"), ("", "1\tx\n")] {
        let sql = format!("LOAD DATA LOCAL INFILE 'f' REPLACE INTO TABLE t {columns}");
        assert_eq!(load(&mut session, &sql, file).await.unwrap().warnings, 0, "{file}");
        assert_eq!(rows(&mut session, "SELECT * FROM t").await, [["1", "2", "x"]], "{file}");
    }
}

#[tokio::test]
async fn a_load_does_not_replace_a_row_that_its_view_hides() {
    let mut session = root(&open(Regions::One).await);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 1), (2, 9);
        CREATE VIEW v AS SELECT * FROM t WHERE n < 5";
    run(&mut session, setup).await.unwrap();
    let sql = "LOAD DATA LOCAL INFILE 'f' REPLACE INTO TABLE v";
    load(&mut session, sql, "1\t2\n").await.unwrap();
    assert_eq!(load(&mut session, sql, "2\t2\n").await.err().map(|error| error.code), Some(3059));
    assert_eq!(rows(&mut session, "SELECT n FROM t").await, [["2"], ["9"]]);
}

#[tokio::test]
async fn a_line_without_an_end_stops_at_the_memory_quota() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    table(&mut session).await;
    run(&mut session, "SET tidb_mem_quota_query = 1048576").await.unwrap();
    let file = "1\tname;".repeat(500_000);
    let error = load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", &file).await.unwrap_err();
    assert_eq!(error.code, 8175, "{error}");
    database.close().await;
}

#[tokio::test]
async fn a_distance_reads_the_variables_of_each_line() {
    let mut session = root(&open(Regions::One).await);
    run(&mut session, "CREATE TABLE t (a DOUBLE, b DOUBLE)").await.unwrap();
    let sql = "LOAD DATA LOCAL INFILE 'f' INTO TABLE t (@x)
        SET a = VEC_L2_DISTANCE(CONCAT('[', @x, ']'), '[0]'), b = ST_Distance(POINT(@x, 0), POINT(0, 0))";
    load(&mut session, sql, "1\n2\n").await.unwrap();
    assert_eq!(rows(&mut session, "SELECT a, b FROM t ORDER BY a").await, [["1", "1"], ["2", "2"]]);
}

#[tokio::test]
async fn a_bad_line_fails_a_replace_and_counts_as_skipped_otherwise() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let setup = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1), (2);
        CREATE TABLE t (id INT PRIMARY KEY, p INT CHECK (p <> 2), FOREIGN KEY (p) REFERENCES p (id));
        INSERT INTO t VALUES (1, 1)";
    run(&mut session, setup).await.unwrap();
    for (file, code) in [("1\t9\n", 1452), ("1\t2\n", 3819), ("1\tnone\n", 1366), ("1\n", 1261)] {
        let result = load(&mut session, "LOAD DATA LOCAL INFILE 'f' REPLACE INTO TABLE t", file).await;
        assert_eq!(result.err().map(|error| error.code), Some(code), "{file}");
        assert_eq!(rows(&mut session, "SELECT * FROM t").await, [["1", "1"]]);
    }
    let file = "1\t1\n2\t2\n3\t9\n4\t1\n";
    let ok = load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", file).await.unwrap();
    assert_eq!(ok.info, "Records: 4  Deleted: 0  Skipped: 3  Warnings: 3");
    database.close().await;
}

#[tokio::test]
async fn null_for_a_timestamp_is_the_current_time() {
    let mut session = root(&open(Regions::One).await);
    let setup = "CREATE TABLE t (a TIMESTAMP NOT NULL, b TIMESTAMP NULL); SET time_zone = '+00:00', timestamp = 86400";
    run(&mut session, setup).await.unwrap();
    load(&mut session, "LOAD DATA LOCAL INFILE 'f' INTO TABLE t", "\\N\t\\N\n").await.unwrap();
    assert_eq!(rows(&mut session, "SELECT a, b IS NULL FROM t").await, [["1970-01-02 00:00:00", "1"]]);
}
