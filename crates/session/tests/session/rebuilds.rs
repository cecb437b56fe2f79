//! Changes that read all rows of a table, halted half-way while a client writes.

use std::time::Duration;

use tidewater_session::Session;
use tidewater_types::SqlError;
use tokio::time::sleep;

use crate::harness::{Answer, code, run};
use crate::nodes::{Cluster, Sql, calm, must, simulate, values};

/// More than one batch.
pub(crate) const ROWS: u32 = 2_300;

/// Runs `alter` on rows with `u = id`, and `writes` when its first batch is through. Gives how it has ended, and the
/// rows in which `u` differs.
fn with_writes_half_way(before: &str, alter: &str, writes: &str) -> (Result<Answer, SqlError>, String) {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        let rows: Vec<_> = (1..=ROWS).map(|id| format!("({id}, {id})")).collect();
        must(&mut client, "CREATE TABLE t (id INT PRIMARY KEY, u INT NOT NULL)").await;
        must(&mut client, &format!("INSERT INTO t VALUES {}; {before}", rows.join(","))).await;
        let altered = node.spawn(alter);
        let job = pause_after_first_rows(&mut client).await;
        must(&mut client, writes).await;
        let expected = values(&mut client, "SELECT id, u FROM t ORDER BY id").await;
        assert!(!altered.is_finished());
        must(&mut client, &format!("ADMIN RESUME DDL JOBS {job}")).await;
        let ended = altered.await.unwrap();
        must(&mut client, "ADMIN CHECK TABLE t").await;
        assert!(values(&mut client, "SELECT id, u FROM t ORDER BY id").await == expected, "rows differ");
        (ended, values(&mut client, "SELECT id, u FROM t WHERE u <> id ORDER BY id").await)
    })
}

/// The job is paused while its first batch is under way, which then still commits.
pub(crate) async fn pause_after_first_rows(client: &mut Session) -> String {
    let jobs =
        "SELECT job_id, row_count FROM information_schema.ddl_jobs WHERE state IN ('running', 'paused')";
    let job = loop {
        if let Answer::Rows(rows) = must(client, jobs).await
            && let Some(row) = rows.first()
        {
            break row[0].clone();
        }
        sleep(Duration::from_millis(1)).await;
    };
    loop {
        run(client, &format!("ADMIN PAUSE DDL JOBS {job}")).await.unwrap();
        sleep(Duration::from_millis(300)).await;
        let paused = values(client, jobs).await;
        if paused != format!("{job} 0") {
            assert_eq!(paused, format!("{job} 2048"));
            return job;
        }
        // The job may notice this before the next pause, but has no time to finish a batch.
        run(client, &format!("ADMIN RESUME DDL JOBS {job}")).await.unwrap();
    }
}

#[test]
fn a_primary_key_changes_while_rows_come_go_and_swap_their_keys() {
    let writes = "UPDATE t SET u = -1 WHERE id = 1; UPDATE t SET u = 1 WHERE id = 2200;
        UPDATE t SET u = 5 - u WHERE id IN (2, 3); DELETE FROM t WHERE id IN (4, 2201);
        INSERT INTO t VALUES (0, 4), (9000, 2201); UPDATE t SET id = 8000 WHERE id = 5";
    for key in ["ADD PRIMARY KEY (u) CLUSTERED", "ADD PRIMARY KEY (u) NONCLUSTERED", "ADD UNIQUE KEY (u)"] {
        let (ended, rows) =
            with_writes_half_way("", &format!("ALTER TABLE t DROP PRIMARY KEY, {key}"), writes);
        ended.unwrap();
        assert_eq!(rows, "0 4 1 -1 2 3 3 2 2200 1 8000 5 9000 2201", "{key}");
    }
}

#[test]
fn a_duplicate_that_is_written_meanwhile_ends_the_change() {
    let alter = "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (u) CLUSTERED";
    let (ended, rows) = with_writes_half_way("", alter, "UPDATE t SET u = 1 WHERE id = 2");
    assert_eq!((ended.unwrap_err().code, rows.as_str()), (1062, "2 1"));
}

#[test]
fn a_duplicate_that_is_removed_meanwhile_leaves_the_other_row_its_entry() {
    for writes in ["DELETE FROM t WHERE id = 2200", "UPDATE t SET u = 2200 WHERE id = 2200"] {
        let before = "UPDATE t SET u = 1 WHERE id = 2200";
        with_writes_half_way(before, "CREATE UNIQUE INDEX u ON t (u)", writes).0.unwrap();
    }
}

#[test]
fn a_write_is_refused_if_the_new_expression_of_a_column_fails_for_it() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        let rows = vec!["(1)"; ROWS as usize].join(",");
        must(&mut client, "CREATE TABLE t (a INT, g INT AS (a) STORED)").await;
        must(&mut client, &format!("INSERT INTO t (a) VALUES {rows}")).await;
        let altered = node.spawn("ALTER TABLE t MODIFY g INT AS (10 DIV a) STORED");
        let job = pause_after_first_rows(&mut client).await;
        assert_eq!(code(&mut client, "UPDATE t SET a = 0 LIMIT 1").await, 1365);
        must(&mut client, &format!("UPDATE t SET a = 2 LIMIT 1; ADMIN RESUME DDL JOBS {job}")).await;
        altered.await.unwrap().unwrap();
        assert_eq!(values(&mut client, "SELECT DISTINCT g FROM t ORDER BY g").await, "5 10");
    });
}

#[test]
fn numbering_continues_across_batches_and_concurrent_inserts() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        let rows = vec!["(0)"; ROWS as usize].join(",");
        must(&mut client, &format!("CREATE TABLE t (id INT); INSERT INTO t VALUES {rows}")).await;
        let altered = node.spawn("ALTER TABLE t MODIFY id INT AUTO_INCREMENT PRIMARY KEY");
        let job = pause_after_first_rows(&mut client).await;
        must(&mut client, &format!("INSERT INTO t VALUES (NULL); ADMIN RESUME DDL JOBS {job}")).await;
        altered.await.unwrap().unwrap();
        must(&mut client, "INSERT INTO t VALUES (); ADMIN CHECK TABLE t").await;
        assert_eq!(values(&mut client, "SELECT MIN(id), COUNT(*) FROM t").await, format!("1 {}", ROWS + 2));
    });
}

#[test]
fn logged_rows_that_have_become_wide_are_copied_in_smaller_batches() {
    let writes = "UPDATE t SET u = -u, c = SPACE(1000000) WHERE id % 200 = 0";
    let alter = "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (u) CLUSTERED";
    let (ended, rows) = with_writes_half_way("ALTER TABLE t ADD c MEDIUMBLOB", alter, writes);
    ended.unwrap();
    assert_eq!(rows.split(' ').count(), 2 * (ROWS as usize / 200));
}

/// Runs `ALTER TABLE t` with clauses that fail on a duplicate of `a` in the second batch, and `write` before that.
async fn fail_after_write(node: &Sql, clauses: &str, write: &str) -> (u16, SqlError) {
    let mut client = node.session();
    let altered = node.spawn(format!("ALTER TABLE t {clauses}"));
    let job = pause_after_first_rows(&mut client).await;
    let written = code(&mut client, write).await;
    must(&mut client, &format!("ADMIN RESUME DDL JOBS {job}")).await;
    let error = altered.await.unwrap().unwrap_err();
    assert_eq!(error.code, 1062, "{clauses}: {error}");
    (written, error)
}

async fn create_constrained_table(client: &mut Session) {
    let rows: Vec<_> = (1..=ROWS).map(|id| format!("({id}, {}, {id}, 1, 1, 1)", id.min(ROWS - 1))).collect();
    let tables = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1);
        CREATE TABLE t (id INT PRIMARY KEY, a INT, u INT, p INT, c INT, n INT NOT NULL, UNIQUE k (u),
            CONSTRAINT f FOREIGN KEY (p) REFERENCES p (id), CONSTRAINT small CHECK (c < 9))";
    must(client, &format!("{tables}; INSERT INTO t VALUES {}", rows.join(","))).await;
}

#[test]
fn the_old_definition_holds_until_no_clause_can_fail() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        create_constrained_table(&mut client).await;
        let before = values(&mut client, "SHOW CREATE TABLE t").await;
        for (clauses, assignment, refusal) in [
            ("DROP KEY k, ADD UNIQUE k (a)", "u = 2", 1062),
            ("DROP KEY k, MODIFY u BIGINT, ADD UNIQUE (a)", "u = 2", 1062),
            ("DROP FOREIGN KEY f, ADD UNIQUE (a)", "p = 2", 1452),
            (
                "DROP FOREIGN KEY f, ADD UNIQUE (a), ADD CONSTRAINT f FOREIGN KEY (c) REFERENCES p (id)",
                "p = 2",
                1452,
            ),
            ("DROP CHECK small, ADD UNIQUE (a)", "c = 9", 3819),
            ("ALTER CHECK small NOT ENFORCED, ADD UNIQUE (a)", "c = 9", 3819),
            ("RENAME COLUMN a TO b, MODIFY n INT NULL, ADD UNIQUE (b)", "n = NULL", 1048),
            ("MODIFY n BIGINT NOT NULL, ADD UNIQUE (a, n)", "n = 5000000000", 1264),
        ] {
            let write = format!("UPDATE t SET {assignment} WHERE id = 1");
            assert_eq!(fail_after_write(&node, clauses, &write).await.0, refusal, "{clauses}");
            assert_eq!(values(&mut client, "SHOW CREATE TABLE t").await, before, "{clauses}");
        }
        must(&mut client, "ADMIN CHECK TABLE t").await;
    });
}

#[test]
fn no_row_is_replaced_or_skipped_because_of_an_unfinished_index() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        create_constrained_table(&mut client).await;
        let before = values(&mut client, "SELECT * FROM t ORDER BY id").await;
        for write in [
            "REPLACE INTO t (id, a, n) VALUES (0, 5, 0)",
            "INSERT INTO t (id, a, n) VALUES (0, 5, 0) ON DUPLICATE KEY UPDATE n = 9",
            "INSERT IGNORE INTO t (id, a, n) VALUES (0, 5, 0)",
            "UPDATE IGNORE t SET a = 5 WHERE id = 1",
        ] {
            assert_eq!(fail_after_write(&node, "ADD UNIQUE (a)", write).await.0, 1062, "{write}");
        }
        // A finished key finds the row first.
        let write = "REPLACE INTO t VALUES (5, 5, 5, 1, 1, 1)";
        assert_eq!(fail_after_write(&node, "ADD UNIQUE (a)", write).await.0, 0);
        assert!(values(&mut client, "SELECT * FROM t ORDER BY id").await == before, "rows differ");
    });
}

#[test]
fn a_write_reaches_the_old_column_until_its_name_is_reused_for_good() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        create_constrained_table(&mut client).await;
        for (value, clauses) in [
            (7, "RENAME COLUMN n TO old, ADD n BIGINT, ADD UNIQUE (a)"),
            (8, "RENAME COLUMN n TO p, RENAME COLUMN p TO n, ADD UNIQUE (a)"),
        ] {
            let write = format!("UPDATE t SET n = {value} WHERE id = 1");
            assert_eq!(fail_after_write(&node, clauses, &write).await.0, 0, "{clauses}");
            assert_eq!(values(&mut client, "SELECT n, p FROM t WHERE id = 1").await, format!("{value} 1"));
        }
    });
}

#[test]
fn a_failed_rollback_is_reported_and_leaves_no_unfinished_index() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(1).await;
        let mut client = node.session();
        create_constrained_table(&mut client).await;
        // A foreign key on a new column rules out a copy.
        let clauses = "DROP KEY k, ADD UNIQUE k (a), ADD q INT, ADD FOREIGN KEY (q) REFERENCES p (id)";
        let (written, error) = fail_after_write(&node, clauses, "UPDATE t SET u = 2 WHERE id = 1").await;
        assert_eq!(written, 0);
        assert!(error.message.contains("could not be rolled back"), "{error}");
        must(&mut client, "ALTER TABLE t ADD KEY k (u); ADMIN CHECK TABLE t").await;
    });
}
