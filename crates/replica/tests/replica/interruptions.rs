//! An interrupted ALTER TABLE counts as applied only if all of it is.
//!
//! The channel recognizes its jobs by their text, so a local statement stands for the part that ran.

use crate::Replica;
use crate::log::Log;

const TABLES: &str = "CREATE TABLE p (a INT PRIMARY KEY); INSERT INTO p VALUES (1); \
                      CREATE TABLE t (a INT PRIMARY KEY); INSERT INTO t VALUES (1)";
const CONSTRAINTS: &str = "SELECT CONCAT(constraint_name, ' ', enforced) FROM information_schema.table_constraints \
                           WHERE table_schema = 'd' AND table_name = 't' AND constraint_name <> 'PRIMARY'";
const ADD_CHECK: &str = "ALTER TABLE t ADD CONSTRAINT c CHECK (a > 0)";
const ADD_KEY: &str = "ALTER TABLE t ADD CONSTRAINT f FOREIGN KEY (a) REFERENCES p (a)";

/// Returns a replica that has begun the statement, and does not know what became of it.
async fn interrupted(setup: &str, statement: &str) -> Replica {
    let log = Log::mysql().answer("SHOW CREATE TABLE", &["t", "CREATE TABLE `t` (\n) ENGINE=InnoDB"]);
    let mut replica = log.run(statement).replica(setup).await;
    let mut holder = replica.database.connect().unwrap();
    for sql in ["BEGIN", "INSERT INTO d.t VALUES (2)"] {
        holder.session().query(sql).await.expect(sql);
    }
    let end = replica.log.len();
    replica.run(&format!("START REPLICA UNTIL SOURCE_LOG_FILE = 'log.1', SOURCE_LOG_POS = {end}")).await;
    let applier = "SELECT CONCAT(id) FROM information_schema.processlist WHERE info LIKE 'ALTER%'";
    let applier = replica.await_rows(applier).await;
    replica.run(&format!("KILL QUERY {applier}")).await;
    let outcome = replica.outcome().await;
    assert!(outcome.starts_with("1317"), "{outcome}");
    holder.session().query("ROLLBACK").await.unwrap();
    replica
}

#[tokio::test]
async fn a_constraint_is_added_again_only_if_it_is_missing() {
    for (statement, then, expected) in [
        (ADD_CHECK, "DO 0", "c YES"),
        (ADD_CHECK, "ALTER TABLE t DROP CHECK c", "c YES"),
        (ADD_KEY, "DO 0", "f YES"),
        (ADD_KEY, "ALTER TABLE t DROP FOREIGN KEY f", "f YES"),
    ] {
        let mut replica = interrupted(TABLES, statement).await;
        replica.run(&format!("{statement}; {then}")).await;
        assert_eq!(replica.replicate().await, "0", "{statement}; {then}");
        assert_eq!(replica.run(CONSTRAINTS).await, expected, "{statement}; {then}");
    }
}

#[tokio::test]
async fn a_check_that_is_left_unenforced_is_enforced_or_stops_the_channel() {
    let (enforce, relax) =
        ("ALTER TABLE t ALTER CHECK c ENFORCED", "ALTER TABLE t ALTER CHECK c NOT ENFORCED");
    let mut replica = interrupted(&format!("{TABLES}; {ADD_CHECK} NOT ENFORCED"), enforce).await;
    replica.run(&format!("{enforce}; {relax}")).await;
    assert_eq!(replica.replicate().await, "0");
    assert_eq!(replica.run(CONSTRAINTS).await, "c YES");

    let mut replica = interrupted(TABLES, ADD_CHECK).await;
    replica.run(&format!("{ADD_CHECK}; {relax}")).await;
    replica.assert_stops("may be partly applied").await;
    replica.run(enforce).await;
    assert_eq!(replica.replicate().await, "0");
}

#[tokio::test]
async fn a_copy_without_the_job_that_follows_it_stops_the_channel() {
    let copy = "ALTER TABLE t DROP PRIMARY KEY";
    let statement = format!("{copy}, COMMENT 'new'");
    let mut replica = interrupted(TABLES, &statement).await;
    replica.run(copy).await;
    replica.assert_stops("may be partly applied").await;

    let mut replica = interrupted(TABLES, &statement).await;
    replica.run(&statement).await;
    assert_eq!(replica.replicate().await, "0");
}
