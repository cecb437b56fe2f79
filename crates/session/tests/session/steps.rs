//! What the steps of a schema change mean to a node that is one behind, and steps that fail.

use std::time::Duration;

use tidewater_session::Session;
use tidewater_types::SqlError;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::harness::{Answer, run};
use crate::nodes::{Cluster, calm, must, simulate, values};

type Change = JoinHandle<Result<Answer, SqlError>>;

async fn version(session: &mut Session) -> String {
    let Answer::Rows(rows) = must(session, "SHOW STATUS LIKE 'ddl_schema_version'").await else {
        panic!("rows")
    };
    rows[0][1].clone()
}

/// Waits for the next step of a change, as seen by the node that makes it; `false` at the end. Others learn of it some
/// 100 ms later.
async fn next_step(session: &mut Session, known: &mut String, change: &Change) -> bool {
    while !change.is_finished() {
        let current = version(session).await;
        if current != *known {
            *known = current;
            return true;
        }
        sleep(Duration::from_millis(1)).await;
    }
    false
}

/// One node leaves a value of a unique key behind, and the other, for which the key is still there, takes it.
async fn take_keys_while_a_change_fails(create: &str, last: &str, alter: &str) {
    const ROWS: u32 = 3_000;
    let cluster = Cluster::new(1, calm()).await;
    let a = cluster.sql(1).await;
    let b = cluster.sql(2).await;
    let (mut on_a, mut on_b) = (a.session(), b.session());
    must(&mut on_a, create).await;
    for first in (0..ROWS).step_by(1_000) {
        let rows: Vec<_> = (first..first + 1_000).map(|id| format!("({id}, '{id}')")).collect();
        must(&mut on_a, &format!("INSERT INTO t VALUES {}", rows.join(","))).await;
    }
    must(&mut on_a, &format!("UPDATE t SET v = '{last}' WHERE id = {}", ROWS - 1)).await;
    let mut known = version(&mut on_a).await;
    let altered = a.spawn(alter);
    let mut steps = 0;
    while next_step(&mut on_a, &mut known, &altered).await {
        steps += 1;
        must(&mut on_a, &format!("UPDATE t SET v = '{}' WHERE id = {steps}", 10_000 + steps)).await;
        must(&mut on_b, &format!("REPLACE INTO t VALUES ({}, '{steps}')", 20_000 + steps)).await;
    }
    altered.await.expect("no panic").expect_err("one row does not fit");
    assert!(steps >= 4, "{steps}");
    for on in [&mut on_a, &mut on_b] {
        must(on, "ADMIN CHECK TABLE t").await;
        let count = must(on, "SELECT COUNT(*) FROM t").await;
        assert_eq!(count, Answer::Rows(vec![vec![(ROWS + steps).to_string()]]), "a row is gone");
    }
    a.database.close().await;
    b.database.close().await;
}

#[test]
fn an_index_that_is_taken_back_leads_nobody_astray() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20))";
    simulate(1, take_keys_while_a_change_fails(create, "100", "CREATE UNIQUE INDEX by_v ON t (v)"));
}

#[test]
fn a_change_of_a_type_that_is_taken_back_leads_nobody_astray() {
    let create = "CREATE TABLE t (id INT PRIMARY KEY, v VARCHAR(20), UNIQUE by_v (v))";
    simulate(1, take_keys_while_a_change_fails(create, "x", "ALTER TABLE t MODIFY COLUMN v INT"));
}

/// Rows that come without a value while a column goes can be changed by a node that still has it.
#[test]
fn a_column_without_nulls_has_none_while_it_is_dropped() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let a = cluster.sql(1).await;
        let b = cluster.sql(2).await;
        let (mut on_a, mut on_b) = (a.session(), b.session());
        for column in ["INT", "DATE", "VARCHAR(5)", "ENUM('x', 'y')", "VARBINARY(5)", "INT DEFAULT 7"] {
            must(&mut on_a, &format!("CREATE TABLE t (id INT PRIMARY KEY, v INT, c {column} NOT NULL)"))
                .await;
            let mut known = version(&mut on_a).await;
            let altered = a.spawn("ALTER TABLE t DROP COLUMN c");
            let mut steps = 0;
            while next_step(&mut on_a, &mut known, &altered).await {
                steps += 1;
                must(&mut on_a, &format!("INSERT INTO t (id, v) VALUES ({steps}, 0)")).await;
                run(&mut on_b, &format!("UPDATE t SET v = 1 WHERE id = {steps}")).await.expect(column);
            }
            altered.await.expect("no panic").expect("the column is dropped");
            assert!(steps >= 3, "{steps}");
            must(&mut on_b, "DROP TABLE t").await;
        }
        a.database.close().await;
        b.database.close().await;
    });
}

#[test]
fn a_drop_is_finished_however_long_the_store_is_away() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let sql = cluster.sql(1).await;
        let mut session = sql.session();
        must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, KEY by_b (b))").await;
        must(&mut session, "INSERT INTO t VALUES (1, 1, 1)").await;
        let drops = [
            ("ALTER TABLE t DROP COLUMN a", "ALTER TABLE t ADD COLUMN a INT"),
            ("DROP INDEX by_b ON t", "CREATE INDEX by_b ON t (b)"),
        ];
        for (drop, add) in drops {
            let mut known = version(&mut session).await;
            let dropped = sql.spawn(drop);
            assert!(next_step(&mut session, &mut known, &dropped).await);
            sql.plug(false);
            sleep(Duration::from_secs(3_600)).await;
            sql.plug(true);
            dropped.await.expect("no panic").expect("the store came back");
            must(&mut session, add).await;
        }
        sql.database.close().await;
    });
}

#[test]
fn the_columns_of_one_statement_share_their_steps() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let a = cluster.sql(1).await;
        let b = cluster.sql(2).await;
        let (mut on_a, mut on_b) = (a.session(), b.session());
        must(&mut on_a, "CREATE TABLE t (id INT PRIMARY KEY, v INT)").await;
        let added = "ADD p INT NOT NULL DEFAULT 11 FIRST, ADD q INT DEFAULT 12 AFTER p, ADD r INT DEFAULT 13, \
                     ADD s INT NOT NULL AFTER id";
        let mut id = 0;
        for (clauses, row) in [(added, "11 12 1 0 1 13"), ("DROP s, DROP p, DROP r", "12 1 1")] {
            let mut known = version(&mut on_a).await;
            let before: i64 = known.parse().unwrap();
            let altered = a.spawn(format!("ALTER TABLE t {clauses}"));
            while next_step(&mut on_a, &mut known, &altered).await {
                id += 1;
                must(&mut on_a, &format!("INSERT IGNORE INTO t (id, v) VALUES ({id}, 0)")).await;
                run(&mut on_b, &format!("UPDATE t SET v = 1 WHERE id = {id}")).await.unwrap();
            }
            altered.await.unwrap().unwrap();
            assert_eq!(version(&mut on_a).await, (before + 3).to_string());
            assert_eq!(values(&mut on_a, "SELECT * FROM t WHERE id = 1").await, row);
        }
        a.database.close().await;
        b.database.close().await;
    });
}

#[test]
fn a_cancelled_change_restores_the_index_that_it_has_dropped() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let a = cluster.sql(1).await;
        let b = cluster.sql(2).await;
        let mut session = a.session();
        for kind in ["KEY", "UNIQUE"] {
            for steps in 1..=6 {
                let create = format!("CREATE TABLE t (id INT PRIMARY KEY, x INT, y INT, {kind} k (x, y))");
                must(&mut session, &create).await;
                must(&mut session, "INSERT INTO t VALUES (1, 1, 1), (2, 2, 2)").await;
                let before = must(&mut session, "SHOW CREATE TABLE t").await;
                let mut known = version(&mut session).await;
                // The index is built again on `x` before the first column is dropped.
                let altered = a.spawn("ALTER TABLE t DROP y, DROP x");
                for _ in 0..steps {
                    next_step(&mut session, &mut known, &altered).await;
                }
                let Answer::Rows(jobs) = must(&mut session, "ADMIN SHOW DDL JOBS 1").await else {
                    panic!("rows")
                };
                // The job may have ended.
                let _ = run(&mut session, &format!("ADMIN CANCEL DDL JOBS {}", jobs[0][0])).await;
                if let Err(error) = altered.await.unwrap() {
                    assert_eq!(error.code, 1317, "{error}");
                    assert_eq!(must(&mut session, "SHOW CREATE TABLE t").await, before, "{kind} {steps}");
                }
                must(&mut session, "ADMIN CHECK TABLE t; DROP TABLE t").await;
            }
        }
        a.database.close().await;
        b.database.close().await;
    });
}
