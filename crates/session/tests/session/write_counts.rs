//! Each changed row is counted once, whichever statement, trigger or function changes it.

use tidewater_session::{Session, StatementResult};

use crate::harness::{Answer, Regions, open, root, run};
use crate::nodes::values;

const TABLES: &str = "CREATE DATABASE counts; USE counts;
    CREATE TABLE t (id INT PRIMARY KEY, n INT);
    CREATE TABLE log (id INT);
    CREATE TRIGGER audit AFTER UPDATE ON t FOR EACH ROW INSERT INTO log VALUES (NEW.id);
    CREATE FUNCTION logged(id INT) RETURNS INT BEGIN INSERT INTO log VALUES (id); RETURN id; END";

/// The rows inserted, updated and deleted in `log` and in `t`.
async fn counts(session: &mut Session) -> Vec<String> {
    let sql = "SELECT count_insert, count_update, count_delete
               FROM performance_schema.table_io_waits_summary_by_table
               WHERE object_schema = 'counts' ORDER BY object_name";
    let Answer::Rows(rows) = run(session, sql).await.unwrap() else { panic!("expected rows") };
    rows.iter().map(|row| row.join(" ")).collect()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn nested_writes_count_once() {
    let mut session = root(&open(Regions::One).await);
    run(&mut session, TABLES).await.unwrap();
    for (sql, expected) in [
        ("INSERT INTO t VALUES (1, 0), (2, 0)", ["0 0 0", "2 0 0"]),
        ("UPDATE t SET n = 1", ["2 0 0", "2 2 0"]),
        ("SELECT logged(id) FROM t", ["4 0 0", "2 2 0"]),
        ("SELECT logged(id) FROM t FOR UPDATE", ["6 0 0", "2 2 0"]),
        ("BEGIN; REPLACE INTO t VALUES (1, logged(7)); COMMIT", ["7 0 0", "3 2 1"]),
    ] {
        run(&mut session, sql).await.unwrap();
        assert_eq!(counts(&mut session).await, expected, "{sql}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_repeated_statement_counts_once() {
    let database = open(Regions::One).await;
    let (mut holder, mut waiter) = (root(&database), root(&database));
    run(&mut holder, TABLES).await.unwrap();
    run(&mut holder, "INSERT INTO t VALUES (1, 0); BEGIN; UPDATE t SET n = 1").await.unwrap();
    let update = run(&mut waiter, "UPDATE counts.t SET n = n + 1");
    let commit = async {
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        run(&mut holder, "COMMIT").await
    };
    tokio::try_join!(update, commit).unwrap();
    assert_eq!(counts(&mut holder).await, ["2 0 0", "1 2 0"]);
}

/// The expected texts are those of MySQL 8.4.
#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_summary_of_an_insert_counts_duplicates_as_mysql_does() {
    let mut session = root(&open(Regions::One).await);
    let tables =
        "CREATE TABLE p (id INT PRIMARY KEY, u INT UNIQUE); INSERT INTO p VALUES (1, 1), (2, 2), (3, 3);
        CREATE TABLE c (p INT, FOREIGN KEY (p) REFERENCES p (id))";
    run(&mut session, tables).await.unwrap();
    for (sql, duplicates, warnings) in [
        ("REPLACE INTO p VALUES (1, 2), (4, 4)", 2, 0),
        ("REPLACE INTO p VALUES (3, 3), (5, 5)", 1, 0),
        ("INSERT INTO p VALUES (3, 3), (4, 4) ON DUPLICATE KEY UPDATE u = 3 * id - 6", 1, 0),
        ("INSERT IGNORE INTO p VALUES (4, 0), (5, 0) ON DUPLICATE KEY UPDATE u = u + 10", 0, 0),
        ("INSERT IGNORE INTO c VALUES (1), (9)", 1, 1),
    ] {
        let Ok(StatementResult::Ok(ok)) = session.execute(sql).await else { panic!("{sql}") };
        assert_eq!(ok.info, format!("Records: 2  Duplicates: {duplicates}  Warnings: {warnings}"), "{sql}");
    }
}

#[tokio::test]
async fn replace_reports_the_id_of_an_identical_row() {
    let mut session = root(&open(Regions::One).await);
    run(&mut session, "CREATE TABLE t (id INT AUTO_INCREMENT PRIMARY KEY, n INT)").await.unwrap();
    for _ in 0..2 {
        let result = session.execute("REPLACE INTO t VALUES (9, 1), (7, 1)").await.unwrap();
        assert!(matches!(result, StatementResult::Ok(ok) if ok.last_insert_id == 7));
    }
}

#[tokio::test]
async fn a_call_with_result_sets_leaves_the_count_of_its_last_statement() {
    let mut session = root(&open(Regions::One).await);
    let setup = "CREATE TABLE t (n INT);
        CREATE PROCEDURE writes_last() BEGIN SELECT 1; INSERT INTO t VALUES (1), (2); END;
        CREATE PROCEDURE reads_last() BEGIN INSERT INTO t VALUES (1); SELECT 1; END";
    run(&mut session, setup).await.unwrap();
    for (procedure, count) in [("writes_last", "2"), ("reads_last", "0")] {
        run(&mut session, &format!("CALL {procedure}()")).await.unwrap();
        assert_eq!(values(&mut session, "SELECT ROW_COUNT()").await, count, "{procedure}");
    }
}
