//! Privileges on columns and on single routines.

use crate::harness::{Regions, account, code, open, root};
use crate::nodes::{must, values};

#[tokio::test]
async fn a_column_without_a_grant_cannot_be_reached() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    let setup = "CREATE TABLE staff (id INT PRIMARY KEY, name TEXT, pay INT, note TEXT, FULLTEXT (note));
        INSERT INTO staff VALUES (1, 'a', 10, 'word'); CREATE TABLE own (pay INT);
        CREATE SQL SECURITY INVOKER VIEW v AS SELECT pay FROM staff;
        CREATE USER clerk; GRANT ALL ON own TO clerk; GRANT SELECT ON v TO clerk;
        GRANT SELECT (id, NAME), UPDATE (name), INSERT (id, name) ON staff TO clerk";
    must(&mut admin, setup).await;
    let mut clerk = account(&database, "clerk");
    for sql in [
        "SELECT name FROM staff WHERE id = 1",
        "SELECT COUNT(*) FROM staff",
        "SELECT * FROM (SELECT id FROM staff) d, own",
        "UPDATE staff SET name = 'b' WHERE id = 1",
        "INSERT INTO staff (id, name) VALUES (2, 'c') ON DUPLICATE KEY UPDATE name = 'd'",
        "PREPARE s FROM 'SELECT name FROM staff WHERE id = 1'; EXECUTE s",
    ] {
        assert_eq!(code(&mut clerk, sql).await, 0, "{sql}");
    }
    for sql in [
        "SELECT * FROM staff",
        "SELECT pay FROM staff WHERE id = 1",
        "TABLE staff",
        "SELECT * FROM v",
        "SELECT id FROM staff WHERE pay > 5",
        "SELECT id FROM staff ORDER BY pay",
        "SELECT COUNT(*) FROM staff GROUP BY pay",
        "SELECT id FROM staff GROUP BY id HAVING MAX(pay) > 1",
        "SELECT RANK() OVER (ORDER BY pay) FROM staff",
        "SELECT id FROM staff NATURAL JOIN own",
        "SELECT id FROM own JOIN staff USING (pay)",
        "SELECT (SELECT s.pay) FROM staff s",
        "WITH c AS (SELECT * FROM staff) SELECT id FROM c",
        "SELECT id FROM staff WHERE MATCH (note) AGAINST ('word')",
        "SET @p = (SELECT MAX(pay) FROM staff)",
        "INSERT INTO own SELECT pay FROM staff",
        "UPDATE staff SET name = pay",
        "UPDATE staff SET pay = 1 WHERE id = 1",
        "UPDATE own, staff SET own.pay = staff.pay",
        "INSERT INTO staff VALUES (3, 'c', 1, '')",
        "INSERT INTO staff SET id = 3, pay = 1",
        "INSERT INTO staff (id) VALUES (1) ON DUPLICATE KEY UPDATE name = pay",
        "INSERT INTO staff (id) VALUES (1) ON DUPLICATE KEY UPDATE pay = 1",
        "REPLACE INTO staff (id) VALUES (1)",
        "DELETE FROM staff",
        "CHECKSUM TABLE staff",
    ] {
        let code = code(&mut clerk, sql).await;
        assert!(matches!(code, 1142 | 1143 | 1356), "{sql}: {code}");
    }
    assert_eq!(code(&mut clerk, "SHOW CREATE USER root").await, 1044);
    must(&mut admin, "REVOKE SELECT (name) ON staff FROM clerk").await;
    assert_eq!(code(&mut clerk, "EXECUTE s").await, 1143);
    must(&mut admin, "RENAME USER clerk TO aide").await;
    let listed = "SELECT DISTINCT User FROM mysql.columns_priv";
    assert_eq!(values(&mut admin, listed).await, "aide");
    must(&mut admin, "DROP USER aide").await;
    assert_eq!(values(&mut admin, listed).await, "");
}

#[tokio::test]
async fn a_grant_on_a_routine_is_for_that_routine_only() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    let setup =
        "CREATE PROCEDURE p() DO 1; CREATE PROCEDURE q() DO 1; CREATE FUNCTION p() RETURNS INT RETURN 1;
        CREATE USER caller; GRANT EXECUTE ON PROCEDURE test.p TO caller";
    must(&mut admin, setup).await;
    assert!(
        values(&mut admin, "SHOW GRANTS FOR caller").await.contains("GRANT EXECUTE ON PROCEDURE `test`.`p`")
    );
    let mut caller = account(&database, "caller");
    for (sql, expected) in
        [("CALL p()", 0), ("CALL q()", 1370), ("SELECT p()", 1370), ("DROP PROCEDURE p", 1370)]
    {
        assert_eq!(code(&mut caller, sql).await, expected, "{sql}");
    }
    must(&mut admin, "DROP PROCEDURE p; CREATE PROCEDURE p() DO 2").await;
    assert_eq!(code(&mut caller, "CALL p()").await, 1370);
}

#[tokio::test]
async fn an_account_sees_its_roles() {
    let database = open(Regions::One).await;
    must(
        &mut root(&database),
        "CREATE USER u; CREATE ROLE a, b, c; GRANT SELECT ON test.* TO u; GRANT a, b TO u; GRANT c TO b",
    )
    .await;
    let mut user = account(&database, "u");
    let applicable = "SELECT grantee, role_name FROM information_schema.applicable_roles ORDER BY 2";
    assert_eq!(values(&mut user, applicable).await, "u a u b b c");
    assert_eq!(
        values(&mut user, "SET ROLE b; SELECT role_name FROM information_schema.enabled_roles").await,
        "b"
    );
}

#[tokio::test]
async fn replacing_a_view_and_making_a_policy_take_their_own_rights() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    for sql in ["CREATE USER viewer", "GRANT CREATE VIEW ON test.* TO viewer"] {
        assert_eq!(code(&mut admin, sql).await, 0, "{sql}");
    }
    for (sql, refusal, grant) in [
        ("CREATE OR REPLACE VIEW v AS SELECT 1", 1142, "GRANT DROP ON test.* TO viewer"),
        ("CREATE PLACEMENT POLICY p FOLLOWERS = 1", 1227, "GRANT PLACEMENT_ADMIN ON *.* TO viewer"),
    ] {
        assert_eq!(code(&mut account(&database, "viewer"), sql).await, refusal, "{sql}");
        assert_eq!(code(&mut admin, grant).await, 0, "{grant}");
        assert_eq!(code(&mut account(&database, "viewer"), sql).await, 0, "{sql}");
    }
}

#[tokio::test]
async fn other_tables_and_functions_need_their_own_privileges() {
    let database = open(Regions::One).await;
    let setup =
        "CREATE TABLE own (n INT); CREATE TABLE hidden (n INT); CREATE FUNCTION f() RETURNS INT RETURN 7;
        CREATE VIEW v AS SELECT f() n; CREATE SQL SECURITY INVOKER VIEW w AS SELECT f() n;
        CREATE USER clerk; GRANT ALL ON own TO clerk; GRANT CREATE ON test.* TO clerk;
        GRANT SELECT ON v TO clerk; GRANT SELECT ON w TO clerk";
    must(&mut root(&database), setup).await;
    let mut clerk = account(&database, "clerk");
    for (sql, expected) in [
        ("ALTER TABLE own RENAME TO other", 1142),
        ("CREATE TABLE other LIKE hidden", 1142),
        ("CREATE TABLE other LIKE own", 0),
        ("SELECT n FROM v", 0),
        ("SELECT n FROM w", 1370),
        ("SELECT f() FROM v", 1370),
    ] {
        assert_eq!(code(&mut clerk, sql).await, expected, "{sql}");
    }
}

#[tokio::test]
async fn a_denied_schema_change_does_not_reveal_whether_the_table_exists() {
    let database = open(Regions::One).await;
    let setup =
        "CREATE TABLE secret (a INT); CREATE TABLE own (a INT); CREATE USER clerk; GRANT ALL ON own TO clerk";
    must(&mut root(&database), setup).await;
    let mut clerk = account(&database, "clerk");
    for table in ["secret", "absent"] {
        for sql in [
            format!("ALTER TABLE {table} ADD b INT"),
            format!("CREATE INDEX i ON {table} (a)"),
            format!("TRUNCATE TABLE {table}"),
            format!("RENAME TABLE {table} TO other"),
            format!("DROP TABLE IF EXISTS {table}"),
            format!("DROP VIEW {table}"),
        ] {
            assert_eq!(code(&mut clerk, &sql).await, 1142, "{sql}");
        }
    }
}

#[tokio::test]
async fn only_table_privileges_reveal_the_tables_of_a_database() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, "CREATE TABLE t (id INT); CREATE USER u; GRANT EXECUTE, EVENT ON test.* TO u").await;
    let listed = "SELECT COUNT(*) FROM information_schema.tables WHERE table_schema = 'test'";
    assert_eq!(values(&mut account(&database, "u"), listed).await, "0");
    must(&mut admin, "GRANT TRIGGER ON test.* TO u").await;
    assert_eq!(values(&mut account(&database, "u"), listed).await, "1");
    database.close().await;
}

#[tokio::test]
async fn truncating_a_partition_takes_only_the_drop_privilege() {
    let database = open(Regions::One).await;
    let setup = "CREATE TABLE t (id INT) PARTITION BY HASH (id) PARTITIONS 2;
        CREATE USER dropper, alterer; GRANT DROP ON t TO dropper; GRANT ALTER ON t TO alterer";
    must(&mut root(&database), setup).await;
    for (user, expected) in [("dropper", 0), ("alterer", 1142)] {
        assert_eq!(
            code(&mut account(&database, user), "ALTER TABLE t TRUNCATE PARTITION p0").await,
            expected
        );
    }
    database.close().await;
}

#[tokio::test]
async fn show_events_requires_the_event_privilege() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    must(&mut admin, "CREATE USER u; GRANT SELECT ON test.* TO u").await;
    let mut user = account(&database, "u");
    assert_eq!(code(&mut user, "SHOW EVENTS").await, 1044);
    assert_eq!(code(&mut user, "SHOW EVENTS FROM information_schema").await, 0);
    must(&mut admin, "GRANT EVENT ON test.* TO u").await;
    assert_eq!(code(&mut user, "SHOW EVENTS").await, 0);
}
