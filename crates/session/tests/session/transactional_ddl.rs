//! Transactional DDL beside other sessions, on one server and on two SQL nodes, and in the change stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_codec::{Key, StartTs, physical_key};
use tidewater_embedded::OpenOptions;
use tidewater_embedded::changes::{ChangeStream, Event};
use tidewater_session::{Database, Session};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::harness::{Answer, account, code, root, run, text};
use crate::metadata_locks::{blocked, ok, on_each_topology};
use crate::nodes::{Cluster, calm, simulate, values};

const BEGIN: &str = "SET tidewater_transactional_ddl = ON; BEGIN";

async fn migration(database: &Arc<Database>, sql: &str) -> Session {
    let mut session = root(database);
    ok(&mut session, &format!("{BEGIN}; {sql}")).await;
    session
}

/// Starts a statement and lets it run into its wait.
async fn start(mut session: Session, sql: &'static str) -> JoinHandle<(Session, u16)> {
    let task = tokio::spawn(async move {
        let code = code(&mut session, sql).await;
        (session, code)
    });
    sleep(Duration::from_millis(300)).await;
    task
}

#[test]
fn others_read_the_old_state_and_wait_to_write() {
    on_each_topology(async |a, b| {
        let sql = "ALTER TABLE t ADD c INT DEFAULT 7, ADD KEY (v); UPDATE t SET v = v * 10; CREATE TABLE new (n INT)";
        let (mut migration, mut other) = (migration(a, sql).await, root(b));
        assert_eq!(values(&mut other, "SELECT * FROM t ORDER BY id").await, "1 1 a 2 2 b");
        assert_eq!(values(&mut other, "SELECT * FROM t WHERE id = 1").await, "1 1 a");
        assert_eq!(code(&mut other, "SELECT * FROM new").await, 1146);
        ok(&mut other, "UPDATE other SET v = 1; CREATE INDEX by_v ON other (v)").await;
        let (_, write) = blocked(b, "UPDATE t SET v = v + 1 WHERE id = 1").await;
        let (_, ddl) = blocked(b, "ALTER TABLE t ADD d INT DEFAULT 8").await;
        ok(&mut migration, "INSERT INTO new SELECT SUM(v) FROM other; COMMIT").await;
        assert_eq!(values(&mut other, "SELECT * FROM new").await, "2");
        assert_eq!((write.await.unwrap(), ddl.await.unwrap()), (0, 0));
        let rows = values(&mut other, "ADMIN CHECK TABLE t; SELECT * FROM t ORDER BY id").await;
        assert_eq!(rows, "1 11 a 7 8 2 20 b 7 8");
    });
}

#[test]
fn a_copy_has_the_rows_that_committed_before_the_lock() {
    on_each_topology(async |a, b| {
        let (migration, mut writer) = (migration(a, "SELECT * FROM t").await, root(b));
        ok(&mut writer, "BEGIN; INSERT INTO t VALUES (3, 3, 'c')").await;
        let (mut migration, timeout) =
            start(migration, "SET lock_wait_timeout = 2; DROP TABLE t").await.await.unwrap();
        assert_eq!(timeout, 1205);
        ok(&mut migration, "SET lock_wait_timeout = 100").await;
        let index = start(migration, "CREATE INDEX by_v ON t (v)").await;
        ok(&mut writer, "COMMIT").await;
        let (mut migration, indexed) = index.await.unwrap();
        assert_eq!(indexed, 0);
        let query = "SELECT v FROM t FORCE INDEX (by_v) WHERE v > 0 ORDER BY v";
        assert_eq!(values(&mut migration, query).await, "1 2 3");
        // The end of the session releases the table.
        drop(migration);
        assert_eq!(code(&mut writer, &format!("DELETE FROM t; {query}")).await, 1176);
    });
}

#[test]
fn readers_never_see_a_part_of_a_migration() {
    on_each_topology(async |a, b| {
        let done = Arc::new(AtomicBool::new(false));
        let read = |database, query: &'static str| {
            let (mut session, done) = (root(database), Arc::clone(&done));
            tokio::spawn(async move {
                while !done.load(Ordering::Relaxed) {
                    // A row of `t` counts the columns that were added to it, and so does `other`.
                    match run(&mut session, query).await {
                        Ok(Answer::Rows(rows)) => {
                            let added = rows[0].len() - 4;
                            assert_eq!(rows[0][0], added.to_string(), "{query}");
                            assert_eq!(rows[0][2], (added + 1).to_string(), "{query}");
                        }
                        result => assert_eq!(result.unwrap_err().code, 1412, "{query}"),
                    }
                    sleep(Duration::from_millis(2)).await;
                }
            })
        };
        let joined = "SELECT other.v, t.* FROM t JOIN other USING (id) WHERE id = 1";
        let readers = [read(a, joined), read(b, joined), read(b, "SELECT v - 1, t.* FROM t WHERE id = 1")];
        for round in 0..3 {
            let index = if round == 1 { ", ADD KEY (v)" } else { "" };
            let sql = format!(
                "ALTER TABLE t ADD c{round} INT{index}; UPDATE t SET v = v + 1; UPDATE other SET v = v + 1"
            );
            ok(&mut migration(a, &sql).await, "COMMIT").await;
        }
        done.store(true, Ordering::Relaxed);
        for reader in readers {
            reader.await.unwrap();
        }
    });
}

#[test]
fn deadlocks_through_tables_and_rows_abort_one_transaction() {
    const ROW: &str = "UPDATE other SET v = v + 1 WHERE id = 1";
    const TABLE: &str = "ALTER TABLE t COMMENT 'x'";
    const OTHER_TABLE: &str = "ALTER TABLE other COMMENT 'x'";
    on_each_topology(async |a, b| {
        // What each transaction holds, and what it wants next.
        for [first, second] in [
            [(TABLE, ROW), (ROW, "DELETE FROM t WHERE id = 9")],
            [(TABLE, OTHER_TABLE), ("SELECT * FROM other", "SELECT * FROM t")],
            [(TABLE, OTHER_TABLE), (OTHER_TABLE, TABLE)],
            [(TABLE, "SELECT * FROM other"), (OTHER_TABLE, "SELECT * FROM t")],
            [("SELECT * FROM t", TABLE), ("SELECT * FROM t", TABLE)],
            [("SELECT * FROM t", OTHER_TABLE), ("SELECT * FROM other", TABLE)],
            [(ROW, OTHER_TABLE), ("SELECT 1", ROW)],
        ] {
            let sessions = (migration(a, first.0).await, migration(b, second.0).await);
            let second_wait = start(sessions.1, second.1).await;
            let first_wait = start(sessions.0, first.1).await;
            let (mut one, mut other) = (first_wait.await.unwrap(), second_wait.await.unwrap());
            assert_eq!((one.1.min(other.1), one.1.max(other.1)), (0, 1213), "{first:?} {second:?}");
            ok(&mut one.0, "ROLLBACK").await;
            ok(&mut other.0, "ROLLBACK").await;
            sleep(Duration::from_millis(100)).await;
        }
        // An online job waits for the transaction, which then wants the same table.
        let mut migration = migration(a, "SELECT * FROM t").await;
        let (_, job) = blocked(b, "ALTER TABLE t ADD c INT").await;
        assert_eq!((code(&mut migration, TABLE).await, job.await.unwrap()), (1213, 0));
    });
}

#[test]
fn a_commit_fails_as_a_whole_if_a_name_or_database_is_no_longer_available() {
    on_each_topology(async |a, b| {
        let mut other = root(b);
        ok(&mut other, "CREATE DATABASE d").await;
        for (own, rival, error) in [
            ("CREATE TABLE n (a INT)", "CREATE TABLE n (b INT)", 1050),
            ("RENAME TABLE t TO m, m TO t", "CREATE VIEW m AS SELECT 1", 1050),
            ("CREATE TABLE d.n (a INT)", "DROP DATABASE d", 8028),
        ] {
            let mut migration = migration(a, &format!("DELETE FROM other; {own}")).await;
            ok(&mut other, rival).await;
            assert_eq!(code(&mut migration, "COMMIT").await, error, "{own}");
            assert_eq!(values(&mut migration, "SELECT COUNT(*) FROM other, t").await, "4");
        }
    });
}

#[test]
fn a_statement_without_privileges_locks_nothing() {
    on_each_topology(async |a, b| {
        ok(&mut root(a), "CREATE USER ann; GRANT SELECT ON test.* TO ann").await;
        let mut ann = account(a, "ann");
        ok(&mut ann, BEGIN).await;
        for sql in ["ALTER TABLE t ADD c INT", "DROP TABLE t", "TRUNCATE t", "RENAME TABLE t TO u"] {
            assert_eq!(code(&mut ann, sql).await, 1142, "{sql}");
        }
        ok(&mut root(b), "SET lock_wait_timeout = 1; DELETE FROM t").await;
    });
}

#[test]
fn a_node_that_loses_its_lease_loses_its_tables_and_its_copies() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.gc = true;
        let (survivor, lost) = (cluster.sql(1).await, cluster.sql(2).await);
        let mut other = survivor.session();
        ok(&mut other, "SET GLOBAL tidb_gc_run_interval = '1m', tidb_gc_life_time = '1m'").await;
        ok(&mut other, "CREATE TABLE t (id INT PRIMARY KEY, s TEXT); INSERT INTO t VALUES (1, 'marker')")
            .await;
        let stored_rows = async || {
            let client = cluster.client();
            let snapshot = client.snapshot(StartTs(client.current_timestamp().await.unwrap()));
            let all = Key::new([physical_key::TABLE_PREFIX])..Key::new([physical_key::TABLE_PREFIX + 1]);
            let pairs = snapshot.scan(all).collect(usize::MAX).await.unwrap();
            pairs.iter().filter(|(_, value)| value.ends_with(b"marker")).count()
        };
        let mut migration =
            migration(&lost.database, "CREATE INDEX by_id ON t (id); CREATE TABLE n (a INT)").await;
        assert_eq!(stored_rows().await, 2);
        lost.plug(false);
        ok(&mut other, "INSERT INTO t VALUES (2, 'later')").await;
        lost.plug(true);
        assert_eq!(code(&mut migration, "COMMIT").await, 8027);
        assert_eq!(values(&mut migration, "SHOW TABLES").await, "t");
        assert_eq!(values(&mut migration, "ADMIN CHECK TABLE t; SELECT id FROM t ORDER BY id").await, "1 2");
        lost.database.close().await;
        sleep(Duration::from_secs(800)).await;
        assert_eq!(stored_rows().await, 1);
    });
}

/// Applies the stream as a replica would: a row must exist exactly as its previous image says.
async fn replicate(stream: &mut ChangeStream, replica: &mut Session) {
    loop {
        match stream.next_now().await.unwrap() {
            Event::Resolved(_) => return,
            Event::Schema(change) => ok(replica, &change.sql).await,
            Event::Row(change) => {
                let name = change.table.name();
                let literals = |row: &[tidewater_types::Datum]| -> Vec<String> {
                    let literal = |(value, column): (_, &tidewater_catalog::ColumnInfo)| {
                        format!("'{}'", text(value, &column.field_type)).replace("'NULL'", "NULL")
                    };
                    row.iter().zip(change.table.columns()).map(literal).collect()
                };
                if let Some(row) = &change.before {
                    let columns = change.table.columns().zip(literals(row));
                    let equal: Vec<_> =
                        columns.map(|(column, value)| format!("{} <=> {value}", column.name)).collect();
                    let sql = format!("DELETE FROM {name} WHERE {} LIMIT 1", equal.join(" AND "));
                    assert_eq!(run(replica, &sql).await, Ok(Answer::Ok(1)), "{sql}");
                }
                if let Some(row) = &change.after {
                    ok(replica, &format!("INSERT INTO {name} VALUES ({})", literals(row).join(", "))).await;
                }
            }
            _ => {}
        }
    }
}

async fn dump(session: &mut Session) -> Vec<String> {
    let mut lines = Vec::new();
    for table in values(session, "SHOW TABLES").await.split(' ') {
        lines.push(values(session, &format!("SHOW CREATE TABLE {table}")).await);
        lines.push(values(session, &format!("SELECT * FROM {table} ORDER BY 1")).await);
    }
    lines
}

#[tokio::test]
async fn the_change_stream_takes_a_replica_to_the_same_state() {
    let open = || tidewater_embedded::Database::open_with(OpenOptions::default());
    let (source, target) = (open().await.unwrap(), open().await.unwrap());
    let (mut session, mut replica) = (root(source.sql()), root(target.sql()));
    let mut stream = source.changes(None).await.unwrap();
    ok(&mut replica, "SET foreign_key_checks = 0").await;
    for sql in [
        "CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1), (2, 1), (3, -3);
         CREATE TABLE log (n INT); INSERT INTO log VALUES (1)",
        // Rows before and after changes that leave the stored rows alone.
        "UPDATE t SET v = -4 WHERE id = 3; ALTER TABLE t ADD c INT NOT NULL DEFAULT 5;
         ALTER TABLE t ALTER c DROP DEFAULT; INSERT INTO t VALUES (4, 4, 6); INSERT INTO log VALUES (2)",
        // Changes that would fail on the rows of the replica.
        "DELETE FROM t WHERE id = 2; CREATE UNIQUE INDEX by_v ON t (v); UPDATE t SET c = 7 WHERE id = 1",
        "UPDATE t SET v = 3 WHERE id = 3; ALTER TABLE t ADD CHECK (v > 0)",
        // A copy that the replica can repeat.
        "ALTER TABLE t MODIFY c VARCHAR(5), RENAME COLUMN id TO k; ALTER TABLE t RENAME COLUMN k TO id;
         UPDATE t SET c = 'x' WHERE id = 4",
        "CREATE TABLE u SELECT id, c FROM t; DROP TABLE t; RENAME TABLE u TO t; INSERT INTO t VALUES (9, 'y');
         INSERT INTO log VALUES (3); TRUNCATE log; INSERT INTO log VALUES (4)",
        "DROP TABLE log; CREATE TABLE log (a INT, b INT); SAVEPOINT s; DROP TABLE t; ROLLBACK TO s;
         CREATE VIEW seen AS SELECT id FROM t; INSERT INTO log VALUES (1, 2)",
        "ALTER TABLE t ADD KEY (c); DELETE FROM t; ROLLBACK",
    ] {
        ok(&mut session, &format!("{BEGIN}; {sql}; COMMIT")).await;
        replicate(&mut stream, &mut replica).await;
        assert_eq!(dump(&mut replica).await, dump(&mut session).await, "{sql}");
    }
}

#[test]
fn definitions_count_as_memory_of_their_session() {
    on_each_topology(async |a, _| {
        let (mut session, mut observer) = (migration(a, "SAVEPOINT first_one").await, root(a));
        let id = session.process().id;
        let memory = format!(
            "SELECT controlled_memory > 20000 FROM performance_schema.threads WHERE processlist_id = {id}"
        );
        let columns = (0..40).map(|number| format!("c{number} INT")).collect::<Vec<_>>().join(", ");
        for end in ["ROLLBACK TO first_one", "COMMIT"] {
            ok(&mut session, &format!("CREATE TABLE wide ({columns})")).await;
            assert_eq!(values(&mut observer, &memory).await, "1");
            ok(&mut session, end).await;
            assert_eq!(values(&mut observer, &memory).await, "0", "{end}");
        }
    });
}

#[test]
fn a_denied_drop_names_no_foreign_key() {
    on_each_topology(async |a, _| {
        let setup = "CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES t (id)); CREATE USER reader; \
            GRANT SELECT ON t TO reader";
        ok(&mut root(a), setup).await;
        let mut reader = account(a, "reader");
        assert_eq!(code(&mut reader, "DROP TABLE t").await, 1142);
        assert_eq!(code(&mut reader, &format!("{BEGIN}; DROP TABLE t")).await, 1142);
    });
}

#[test]
fn a_migration_requires_a_finalized_upgrade() {
    on_each_topology(async |a, _| {
        let ddl = &a.services().ddl;
        ddl.with_meta(|meta| Box::pin(async move { meta.put_bootstrap_version(6) })).await.unwrap();
        let mut session = migration(a, "DELETE FROM t").await;
        assert_eq!(code(&mut session, "DROP TABLE t").await, 1235);
        assert_eq!(values(&mut session, "ROLLBACK; SELECT COUNT(*) FROM t").await, "2");
    });
}
