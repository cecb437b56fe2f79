//! What one statement, or one user of a pooled connection, has set applies only where it is meant to.

use tidewater_session::StatusFlags;

use crate::harness::{Regions, open, root};
use crate::nodes::{must, values};

#[tokio::test]
async fn a_hint_in_a_program_ends_with_its_statement() {
    let mut session = root(&open(Regions::One).await);
    let setup = "CREATE TABLE t (a INT); SET time_zone = '+00:00', sql_mode = '';
        CREATE PROCEDURE p() BEGIN
            INSERT /*+ SET_VAR(time_zone = '+05:00') */ INTO t VALUES (1);
            IF HOUR(FROM_UNIXTIME(0)) = 0 THEN INSERT /*+ SET_VAR(sql_mode = '') */ INTO t VALUES (2); END IF;
        END;
        SET sql_mode = 'STRICT_ALL_TABLES'; CALL p()";
    must(&mut session, setup).await;
    assert_eq!(values(&mut session, "SELECT @@sql_mode, COUNT(*) FROM t").await, "STRICT_ALL_TABLES 2");
}

#[tokio::test]
async fn drivers_see_only_the_escape_mode_of_the_session() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "CREATE TABLE t (a INT)").await;
    for (own, other) in [("NO_BACKSLASH_ESCAPES", ""), ("", "NO_BACKSLASH_ESCAPES")] {
        let setup = format!(
            "SET sql_mode = '{other}'; DROP FUNCTION IF EXISTS f;
             CREATE FUNCTION f() RETURNS INT BEGIN INSERT INTO t VALUES (1); RETURN 1; END; SET sql_mode = '{own}'"
        );
        must(&mut session, &setup).await;
        for sql in [&format!("INSERT /*+ SET_VAR(sql_mode = '{other}') */ INTO t VALUES (1)"), "SELECT f()"] {
            must(&mut session, sql).await;
            let has_flag = session.status_flags().contains(StatusFlags::NO_BACKSLASH_ESCAPES);
            assert_eq!(has_flag, !own.is_empty(), "{sql}");
        }
    }
}

#[tokio::test]
async fn maintenance_statements_find_temporary_tables() {
    let mut session = root(&open(Regions::One).await);
    let fill = "INSERT INTO t VALUES (1, 'a'), (2, NULL)";
    must(&mut session, &format!("CREATE TABLE t (id INT PRIMARY KEY, s TEXT); {fill}")).await;
    let stored = values(&mut session, "CHECKSUM TABLE t").await;
    must(&mut session, "CREATE TEMPORARY TABLE t (id INT PRIMARY KEY, s TEXT)").await;
    assert_eq!(values(&mut session, "CHECKSUM TABLE t").await, "test.t 0");
    assert_eq!(values(&mut session, &format!("BEGIN; {fill}; CHECKSUM TABLE t")).await, stored);
    assert_eq!(values(&mut session, "COMMIT; CHECKSUM TABLE t").await, stored);
    must(&mut session, "CREATE TEMPORARY TABLE own (n INT)").await;
    let note = "test.own check note The storage engine for the table doesn't support check";
    assert_eq!(values(&mut session, "CHECK TABLE own").await, note);
    assert_eq!(values(&mut session, "OPTIMIZE TABLE own").await, "test.own optimize status OK");
    assert_eq!(values(&mut session, "SELECT COUNT(*) FROM t").await, "2");
}

#[tokio::test]
async fn a_reset_invalidates_handles_and_forgets_the_random_seed() {
    let mut session = root(&open(Regions::One).await);
    let seed = "SET rand_seed1 = 1, rand_seed2 = 2";
    let seeded = values(&mut session, &format!("{seed}; SELECT RAND()")).await;
    must(&mut session, seed).await;
    let old = session.prepare("SELECT 1").await.unwrap().id;
    session.reset().await.unwrap();
    session.prepare("SELECT 2").await.unwrap();
    assert_eq!(session.execute_prepared(old, Vec::new()).await.unwrap_err().code, 1243);
    assert_ne!(values(&mut session, "SELECT RAND()").await, seeded);
}

#[tokio::test]
async fn a_checksum_includes_the_open_transaction_and_does_not_commit_it() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, "CREATE TABLE t (a INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)").await;
    let change = "BEGIN; DELETE FROM t WHERE a = 1; INSERT INTO t VALUES (3)";
    let before = values(&mut session, "CHECKSUM TABLE t").await;
    let within = values(&mut session, &format!("{change}; CHECKSUM TABLE t")).await;
    assert_eq!(values(&mut session, "ROLLBACK; CHECKSUM TABLE t").await, before);
    assert_eq!(values(&mut session, &format!("{change}; COMMIT; CHECKSUM TABLE t")).await, within);
    assert_ne!(before, within);
}

#[tokio::test]
async fn internal_statements_ignore_the_defaults_for_clients() {
    let mut session = root(&open(Regions::One).await);
    must(
        &mut session,
        "CREATE TABLE t (a INT); SET GLOBAL transaction_read_only = ON, GLOBAL tidb_mem_quota_query = 1",
    )
    .await;
    must(&mut session, "ANALYZE TABLE t; CREATE GLOBAL BINDING FOR SELECT * FROM t USING SELECT * FROM t")
        .await;
}
