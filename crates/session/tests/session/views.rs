//! Locks, privileges and column names of views.

use crate::harness::{Regions, account, code, open, root};
use crate::nodes::{must, values};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, n INT, twice INT AS (2 * n));
    INSERT INTO t (id, n) VALUES (1, 10), (2, 20)";

#[tokio::test]
async fn a_locking_clause_reaches_the_tables_of_mergeable_views() {
    let database = open(Regions::One).await;
    let (mut locker, mut other) = (root(&database), root(&database));
    must(&mut locker, TABLE).await;
    let views = "CREATE VIEW v AS SELECT n FROM t; CREATE VIEW nested AS (SELECT n + 1 m FROM v ORDER BY m);
        CREATE VIEW joined AS SELECT a.n FROM t a JOIN t b ON b.id = a.id + 1;
        CREATE VIEW grouped AS SELECT n FROM t GROUP BY n";
    must(&mut locker, views).await;
    for (sql, unlocked) in [
        ("SELECT n FROM t WHERE id = 1 FOR UPDATE", "2"),
        ("SELECT n FROM v WHERE n = 10 FOR UPDATE", ""),
        ("SELECT n FROM v WHERE n = 10 FOR SHARE", ""),
        ("SELECT n FROM v ORDER BY n DESC LIMIT 1 FOR UPDATE SKIP LOCKED", "1"),
        ("SELECT m FROM nested WHERE m = 21 FOR UPDATE", ""),
        ("SELECT n FROM joined FOR UPDATE", ""),
        ("SELECT 1 FROM v x, t WHERE x.n = 10 FOR UPDATE OF x", ""),
        ("TABLE t FOR UPDATE", ""),
        ("(SELECT n FROM t ORDER BY id LIMIT 1) FOR UPDATE", "2"),
        ("SELECT n FROM t UNION SELECT n FROM t WHERE id = 2 FOR UPDATE", "1"),
        ("SELECT n FROM grouped FOR UPDATE", "1 2"),
        ("SELECT n FROM (SELECT n FROM t) d FOR UPDATE", "1 2"),
    ] {
        must(&mut locker, "BEGIN").await;
        must(&mut locker, sql).await;
        assert_eq!(
            values(&mut other, "SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED").await,
            unlocked,
            "{sql}"
        );
        must(&mut locker, "ROLLBACK").await;
    }
}

#[tokio::test]
async fn only_the_definer_counts_inside_a_view() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, TABLE).await;
    let setup = "CREATE USER ann; CREATE SEQUENCE s; CREATE DEFINER = ann VIEW v AS SELECT id, n FROM t;
        CREATE FUNCTION who() RETURNS TEXT SQL SECURITY INVOKER RETURN CURRENT_USER();
        CREATE DEFINER = ann VIEW called AS SELECT who(), CURRENT_USER();
        CREATE DEFINER = ann VIEW counted AS SELECT NEXTVAL(s)";
    must(&mut admin, setup).await;
    for (sql, privilege) in [
        ("TABLE v", "SELECT ON t"),
        ("UPDATE v SET n = 1", "UPDATE (n) ON t"),
        ("INSERT INTO v VALUES (3, 3)", "INSERT ON t"),
        ("REPLACE INTO v VALUES (3, 4)", "DELETE ON t"),
        ("TABLE called", "EXECUTE ON test.*"),
        ("TABLE counted", "SELECT, INSERT ON s"),
    ] {
        assert_eq!(code(&mut admin, sql).await, 1356, "{sql}");
        must(&mut admin, &format!("GRANT {privilege} TO ann")).await;
        assert_eq!(code(&mut admin, sql).await, 0, "{sql}");
    }
    assert_eq!(values(&mut admin, "TABLE called").await, "ann@% ann@%");
    must(&mut admin, "DROP USER ann").await;
    assert_eq!(code(&mut admin, "TABLE v").await, 1449);
}

#[tokio::test]
async fn each_use_of_a_view_needs_its_own_privilege() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, TABLE).await;
    must(&mut admin, "CREATE USER ann; CREATE VIEW v AS SELECT id, n amount FROM t WHERE n <> 4711").await;
    must(&mut admin, "GRANT CREATE ON test.* TO ann").await;
    for (sql, error, privilege) in [
        ("INSERT INTO v VALUES (3, 3)", 1142, "INSERT ON v"),
        ("UPDATE v SET amount = 1", 1142, "UPDATE (amount) ON v"),
        ("UPDATE v SET id = 9 LIMIT 1", 1143, "UPDATE ON v"),
        (
            "INSERT INTO v VALUES (3, 3) ON DUPLICATE KEY UPDATE amount = amount + 1",
            1143,
            "SELECT (amount) ON v",
        ),
        ("DELETE FROM v", 1142, "DELETE ON v"),
        ("DELETE FROM v WHERE id = 1", 1143, "SELECT ON v"),
        ("SHOW CREATE VIEW v", 1142, "SHOW VIEW ON v"),
        ("EXPLAIN SELECT * FROM v", 1345, "SELECT ON t"),
    ] {
        assert_eq!(code(&mut account(&database, "ann"), sql).await, error, "{sql}");
        must(&mut admin, &format!("GRANT {privilege} TO ann")).await;
        assert_eq!(code(&mut account(&database, "ann"), sql).await, 0, "{sql}");
    }
    let definition =
        "SELECT view_definition LIKE '%4711%' FROM information_schema.views WHERE table_name = 'v'";
    assert_eq!(values(&mut account(&database, "ann"), definition).await, "1");
    must(&mut admin, "REVOKE SHOW VIEW ON v FROM ann").await;
    assert_eq!(values(&mut account(&database, "ann"), definition).await, "0");
    assert_eq!(code(&mut account(&database, "ann"), "TRACE PLAN SELECT * FROM v").await, 1345);
}

#[tokio::test]
async fn dictionary_views_name_their_own_columns() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let sql = "SELECT table_name, column_name AS column_name FROM information_schema.key_column_usage";
    for expected in [["TABLE_NAME", "column_name"], ["table_name", "column_name"]] {
        let (fields, _) = session.query(sql).await.expect("the query runs");
        assert_eq!(fields.iter().map(|field| field.name.as_str()).collect::<Vec<_>>(), expected);
        must(&mut session, "SET tidewater_upper_case_metadata = OFF").await;
    }
}

#[tokio::test]
async fn check_table_reports_an_invalid_view() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    must(session, TABLE).await;
    must(session, "CREATE VIEW v AS SELECT twice FROM t; CREATE VIEW above AS SELECT * FROM v").await;
    assert!(values(session, "CHECK TABLE above").await.ends_with("check status OK"));
    must(session, "ALTER TABLE t DROP twice").await;
    for view in ["v", "above"] {
        let report = values(session, &format!("CHECK TABLE {view}")).await;
        assert!(report.contains(&format!(".{view}' references invalid table(s)")), "{report}");
        assert!(report.ends_with("check error Corrupt"), "{report}");
    }
}
