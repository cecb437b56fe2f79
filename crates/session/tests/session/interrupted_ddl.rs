//! A schema statement that is killed, times out or loses its node must not leave a part of its work behind.

use std::sync::Arc;
use std::time::Duration;

use tidewater_codec::meta_key;
use tidewater_ddl::internal::{NOT_ROLLED_BACK, tables_with_remainders};
use tidewater_session::{Database, RowApplier};
use tidewater_types::SqlError;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::harness::{Regions, code, open, root, run};
use crate::metadata_locks::{blocked, ok, on_each_topology};
use crate::nodes::{Cluster, calm, fill, simulate, values};

#[test]
fn lock_tables_is_not_granted_between_the_jobs_of_a_statement() {
    on_each_topology(async |a, b| {
        let mut holder = root(b);
        for (id, change, expected) in [
            (3, "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES other (id)", 1452),
            (4, "ALTER TABLE t ADD CHECK (v > 0)", 0),
        ] {
            ok(&mut holder, &format!("BEGIN; INSERT INTO t VALUES ({id}, {id}, 'c')")).await;
            let (_, alter) = blocked(a, change).await;
            let mut locker = root(a);
            let lock = tokio::spawn(async move {
                ok(&mut locker, "LOCK TABLES t READ").await;
                locker
            });
            sleep(Duration::from_millis(500)).await;
            ok(&mut holder, "COMMIT").await;
            let mut locker = lock.await.unwrap();
            assert_eq!(timeout(Duration::from_secs(10), alter).await.expect(change).unwrap(), expected);
            ok(&mut locker, "UNLOCK TABLES").await;
        }
        let definition = values(&mut holder, "SHOW CREATE TABLE t").await;
        assert!(definition.contains("CHECK") && !definition.contains("FOREIGN KEY"), "{definition}");
    });
}

const NUMBERED: &str = "CREATE TABLE n (id INT AUTO_INCREMENT PRIMARY KEY); INSERT INTO n VALUES ()";
const PREPARE: &str = "XA START 'x'; INSERT INTO n VALUES (); XA END 'x'; XA PREPARE 'x'";

#[test]
fn a_lowered_counter_stays_behind_the_rows_of_a_prepared_transaction() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut holder, NUMBERED).await;
        ok(&mut holder, PREPARE).await;
        let alter = tokio::spawn(async move { code(&mut admin, "ALTER TABLE n AUTO_INCREMENT = 1").await });
        sleep(Duration::from_secs(2)).await;
        ok(&mut holder, "XA COMMIT 'x'").await;
        assert_eq!(alter.await.unwrap(), 0);
        assert_eq!(
            values(&mut holder, "INSERT INTO n VALUES (); SELECT id FROM n ORDER BY id").await,
            "1 2 3"
        );
    });
}

#[test]
fn a_dropped_statement_releases_its_table_lock() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut holder, NUMBERED).await;
        ok(&mut holder, PREPARE).await;
        let alter = code(&mut admin, "ALTER TABLE n AUTO_INCREMENT = 1");
        assert!(timeout(Duration::from_secs(2), alter).await.is_err());
        ok(&mut holder, "XA COMMIT 'x'").await;
        ok(&mut holder, "SET lock_wait_timeout = 5; INSERT INTO n VALUES ()").await;
    });
}

async fn has_routine_grant(session: &mut tidewater_session::Session) -> bool {
    values(session, "SHOW GRANTS FOR ann").await.contains("EXECUTE")
}

#[tokio::test]
async fn a_routine_that_could_not_be_dropped_keeps_its_grants() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    for sql in ["CREATE USER ann", "CREATE PROCEDURE p() DO 1", "GRANT EXECUTE ON PROCEDURE test.p TO ann"] {
        ok(&mut admin, sql).await;
    }
    // No such checkpoint is stored, so the job is refused.
    let mut applier = RowApplier::new(&database).unwrap();
    applier.set_checkpoint(meta_key::hash_key(b"Test", b"epoch"), "1".into(), "done".into());
    assert_eq!(code(applier.session(), "DROP PROCEDURE test.p").await, 1105);
    assert!(has_routine_grant(&mut admin).await);
    ok(&mut admin, "DROP PROCEDURE p").await;
    assert!(!has_routine_grant(&mut admin).await);
}

#[test]
fn routine_grants_end_with_their_database_after_a_late_kill_or_an_expiry() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(0).await;
        let (mut admin, mut dropper) = (node.session(), node.session());
        let grant = ["CREATE PROCEDURE d.p() DO 1", "GRANT EXECUTE ON PROCEDURE d.p TO ann"];
        for sql in ["CREATE USER ann", "CREATE DATABASE d"].into_iter().chain(grant) {
            ok(&mut admin, sql).await;
        }
        let kill = format!("KILL QUERY {}", dropper.id());
        let dropping = tokio::spawn(async move { (code(&mut dropper, "DROP DATABASE d").await, dropper) });
        while node.database.services().schema().database("d").is_some() {
            sleep(Duration::from_millis(1)).await;
        }
        ok(&mut admin, &kill).await;
        assert_eq!(dropping.await.unwrap().0, 0);
        assert!(!has_routine_grant(&mut admin).await);

        for sql in ["CREATE DATABASE d CLONE test EXPIRE AFTER 10 SECOND"].into_iter().chain(grant) {
            ok(&mut admin, sql).await;
        }
        assert!(has_routine_grant(&mut admin).await);
        sleep(Duration::from_secs(15)).await;
        assert!(!has_routine_grant(&mut admin).await);
    });
}

const CONSTRAINED: &str = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1);
    CREATE TABLE t (a INT, b INT, CONSTRAINT c CHECK (a > 0) NOT ENFORCED,
        CONSTRAINT f FOREIGN KEY (b) REFERENCES p (id))";
const ADD_KEY: &str = "ALTER TABLE t ADD CONSTRAINT g FOREIGN KEY (a) REFERENCES p (id)";
const REPLACE_KEY: &str =
    "ALTER TABLE t DROP FOREIGN KEY f, ADD CONSTRAINT f FOREIGN KEY (a) REFERENCES p (id)";
const CHECK_ON_A: &str = "CHECK ((`a` > 0))";
const KEY_ON_A: &str = "FOREIGN KEY (`a`)";
const KEY_ON_B: &str = "FOREIGN KEY (`b`)";

/// Runs a statement whose node stops while `row` is uncommitted. Returns the definition of `t` afterward, and the
/// errors of inserts with a bad `a` and with a bad `b`.
fn after_loss_of_node(statement: &str, row: &str) -> (String, [u16; 2]) {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let mut session = owner.session();
        ok(&mut session, CONSTRAINED).await;
        ok(&mut session, &format!("BEGIN; INSERT INTO t VALUES {row}")).await;
        let alter = other.spawn(statement);
        sleep(Duration::from_secs(1)).await;
        other.database.close().await;
        alter.await.unwrap().unwrap_err();
        ok(&mut session, "COMMIT").await;
        sleep(Duration::from_secs(15)).await;
        let bad_a = code(&mut session, "INSERT INTO t VALUES (0, 1)").await;
        let bad_b = code(&mut session, "INSERT INTO t VALUES (1, 0)").await;
        (values(&mut session, "SHOW CREATE TABLE t").await, [bad_a, bad_b])
    })
}

#[test]
fn a_check_whose_node_was_lost_is_enforced_only_if_the_rows_satisfy_it() {
    for (row, bad_a) in [("(0, 1)", 0), ("(1, 1)", 3819)] {
        let (definition, errors) = after_loss_of_node("ALTER TABLE t ALTER CHECK c ENFORCED", row);
        assert_eq!(errors, [bad_a, 1452], "{row}");
        assert!(definition.contains(CHECK_ON_A), "{definition}");
        assert_eq!(definition.contains("NOT ENFORCED"), bad_a == 0, "{definition}");
    }
}

#[test]
fn a_foreign_key_whose_node_was_lost_remains_only_if_the_rows_satisfy_it() {
    for (statement, row, expected) in [
        (ADD_KEY, "(0, 1)", [0, 1452]),
        (ADD_KEY, "(1, 1)", [1452, 1452]),
        (REPLACE_KEY, "(0, 1)", [0, 1452]),
        (REPLACE_KEY, "(1, 1)", [1452, 0]),
    ] {
        let (definition, errors) = after_loss_of_node(statement, row);
        assert_eq!(errors, expected, "{statement} {row}");
        let shown = [KEY_ON_A, KEY_ON_B].map(|key| definition.contains(key));
        assert_eq!(shown, expected.map(|error| error != 0), "{definition}");
    }
}

#[test]
fn a_copy_whose_node_was_lost_has_the_new_table_options() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let mut session = owner.session();
        ok(&mut session, "CREATE TABLE t (s VARCHAR(9), x TEXT, PRIMARY KEY (s) CLUSTERED) CHARSET latin1")
            .await;
        ok(&mut session, "BEGIN; INSERT INTO t VALUES ('a', 'b')").await;
        let alter =
            other.spawn("ALTER TABLE t CONVERT TO CHARSET utf8mb4 COLLATE utf8mb4_general_ci, COMMENT 'new'");
        sleep(Duration::from_secs(1)).await;
        other.database.close().await;
        alter.await.unwrap().unwrap_err();
        ok(&mut session, "COMMIT").await;
        sleep(Duration::from_secs(15)).await;
        let definition = values(&mut session, "SHOW CREATE TABLE t").await;
        assert!(!definition.contains("latin1") && definition.contains("COMMENT='new'"), "{definition}");
    });
}

#[test]
fn a_copy_whose_node_was_lost_is_followed_by_the_other_clauses_unless_it_fails() {
    const ALTER: &str = "ALTER TABLE t MODIFY id INT, ADD FOREIGN KEY (a) REFERENCES p (id), RENAME TO u,
        TTL = seen + INTERVAL 1 DAY";
    for (id, is_applied) in [("1", true), ("9999999999", false)] {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
            let mut session = owner.session();
            let setup = "CREATE TABLE p (id INT PRIMARY KEY); INSERT INTO p VALUES (1);
                CREATE TABLE t (id BIGINT, a INT, seen DATETIME, PRIMARY KEY (id) CLUSTERED)";
            ok(&mut session, setup).await;
            ok(&mut session, &format!("BEGIN; INSERT INTO t VALUES ({id}, 1, NULL)")).await;
            let alter = other.spawn(ALTER);
            sleep(Duration::from_secs(1)).await;
            other.database.close().await;
            alter.await.unwrap().unwrap_err();
            ok(&mut session, "COMMIT").await;
            sleep(Duration::from_secs(20)).await;
            let name = if is_applied { "u" } else { "t" };
            let definition = values(&mut session, &format!("SHOW CREATE TABLE {name}")).await;
            for clause in ["`id` int", KEY_ON_A, "TTL"] {
                assert_eq!(definition.contains(clause), is_applied, "{definition}");
            }
            assert!(tables_with_remainders(&owner.database.services().ddl).await.unwrap().is_empty());
        });
    }
}

#[test]
fn a_table_that_was_dropped_while_a_key_was_replaced_can_be_recovered() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
        let mut session = owner.session();
        ok(&mut session, CONSTRAINED).await;
        ok(&mut session, "BEGIN; INSERT INTO t VALUES (0, 1)").await;
        let alter = other.spawn(REPLACE_KEY);
        sleep(Duration::from_secs(1)).await;
        other.database.close().await;
        alter.await.unwrap().unwrap_err();
        let removal = owner.spawn("DROP TABLE t");
        sleep(Duration::from_secs(1)).await;
        ok(&mut session, "COMMIT").await;
        removal.await.unwrap().unwrap();
        ok(&mut session, "FLASHBACK TABLE t").await;
        let definition = values(&mut session, "SHOW CREATE TABLE t").await;
        assert!(definition.contains(KEY_ON_B) && !definition.contains(KEY_ON_A), "{definition}");
    });
}

#[test]
fn a_replaced_foreign_key_holds_until_its_successor_is_validated() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(0).await;
        let mut session = node.session();
        ok(&mut session, CONSTRAINED).await;
        let before = values(&mut session, "SHOW CREATE TABLE t").await;
        ok(&mut session, "BEGIN; INSERT INTO t VALUES (0, 1)").await;
        let alter = node.spawn(REPLACE_KEY);
        sleep(Duration::from_secs(1)).await;
        ok(&mut session, "COMMIT").await;
        while !alter.is_finished() {
            let schema = node.database.services().schema();
            let keys = &schema.table("test", "t").unwrap().foreign_keys;
            assert!(
                keys.iter().filter(|key| key.state.is_public()).map(|key| key.columns[0].as_str()).eq(["b"])
            );
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(alter.await.unwrap().unwrap_err().code, 1452);
        assert_eq!(values(&mut session, "SHOW CREATE TABLE t").await, before);

        ok(&mut session, "DELETE FROM t").await;
        ok(&mut session, REPLACE_KEY).await;
        ok(&mut session, "INSERT INTO t VALUES (1, 0)").await;
        let definition = values(&mut session, "SHOW CREATE TABLE t").await;
        assert!(definition.contains(KEY_ON_A) && !definition.contains(KEY_ON_B), "{definition}");
    });
}

#[test]
fn a_failed_last_job_undoes_the_foreign_key() {
    on_each_topology(async |a, b| {
        let mut holder = root(b);
        let before = values(&mut holder, "SHOW CREATE TABLE t").await;
        ok(&mut holder, "BEGIN; UPDATE t SET s = 'c' WHERE id = 1").await;
        let (_, alter) =
            blocked(a, "ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES other (id), RENAME TO u").await;
        ok(&mut root(a), "CREATE TABLE u (a INT)").await;
        ok(&mut holder, "COMMIT").await;
        assert_eq!(alter.await.unwrap(), 1050);
        assert_eq!(values(&mut holder, "SHOW CREATE TABLE t").await, before);
    });
}

#[test]
fn a_kill_after_a_rebuild_does_not_skip_the_remaining_clauses() {
    const ALTER: &str = "ALTER TABLE t MODIFY id INT AUTO_INCREMENT, RENAME TO u";
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(0).await;
        let (mut admin, mut changer) = (node.session(), node.session());
        ok(&mut admin, "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (7)").await;
        let kill = format!("KILL QUERY {}", changer.id());
        let alter = tokio::spawn(async move { (code(&mut changer, ALTER).await, changer) });
        let is_unchanged = || {
            let schema = node.database.services().schema();
            schema.table("test", "t").is_some_and(|table| table.auto_increment_column().is_none())
        };
        while is_unchanged() {
            sleep(Duration::from_millis(1)).await;
        }
        ok(&mut admin, &kill).await;
        assert_eq!(alter.await.unwrap().0, 0);
        assert_eq!(
            values(&mut admin, "INSERT INTO u VALUES (); SELECT MIN(id), COUNT(*) FROM u").await,
            "7 2"
        );
    });
}

#[test]
fn a_counter_that_cannot_be_lowered_does_not_fail_the_changes_before_it() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut holder, NUMBERED).await;
        ok(&mut holder, "BEGIN; INSERT INTO n VALUES ()").await;
        let (id, alter) = blocked(a, "ALTER TABLE n COMMENT 'changed', AUTO_INCREMENT = 1").await;
        // This lock is granted when the statement asks for its own.
        let mut locker = root(a);
        let lock = tokio::spawn(async move {
            ok(&mut locker, "LOCK TABLES n READ").await;
            locker
        });
        sleep(Duration::from_millis(500)).await;
        ok(&mut holder, "COMMIT").await;
        let _locker = lock.await.unwrap();
        ok(&mut admin, &format!("KILL QUERY {id}")).await;
        assert_eq!(alter.await.unwrap(), 0);
        assert!(values(&mut admin, "SHOW CREATE TABLE n").await.contains("changed"));
    });
}

#[test]
fn a_delayed_ttl_batch_is_not_deleted_under_an_outdated_rule() {
    for (change, left) in [("TTL_ENABLE = 'OFF'", "1"), ("TTL = seen + INTERVAL 100 YEAR", "1"), ("", "0")] {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let (_owner, other) = (cluster.sql(0).await, cluster.sql(1).await);
            let mut session = other.session();
            for sql in [
                "SET GLOBAL tidb_ttl_job_enable = OFF",
                "CREATE TABLE t (id INT PRIMARY KEY, seen DATETIME) TTL = seen + INTERVAL 1 DAY",
                "INSERT INTO t VALUES (1, 20200101)",
                // The job finds the row, and its DELETE waits.
                "LOCK TABLES t WRITE",
            ] {
                ok(&mut session, sql).await;
            }
            ok(&mut other.session(), "SET GLOBAL tidb_ttl_job_enable = ON").await;
            sleep(Duration::from_secs(15)).await;
            if !change.is_empty() {
                ok(&mut session, &format!("ALTER TABLE t {change}")).await;
            }
            ok(&mut session, "UNLOCK TABLES").await;
            sleep(Duration::from_secs(3)).await;
            assert_eq!(values(&mut session, "SELECT COUNT(*) FROM t").await, left, "{change}");
        });
    }
}

#[test]
fn rows_never_expire_by_a_column_that_takes_the_name_of_the_ttl_column() {
    for (change, name) in [
        ("RENAME COLUMN ends TO began, RENAME COLUMN began TO ends", "began"),
        ("CHANGE ends later DATETIME, ADD ends DATETIME DEFAULT '2001-01-01'", "later"),
        ("RENAME COLUMN ends TO later", "later"),
    ] {
        simulate(1, async {
            let node = Cluster::new(1, calm()).await.sql(0).await;
            let setup = "CREATE TABLE p (k INT PRIMARY KEY); INSERT INTO p VALUES (1);
                CREATE TABLE t (k INT PRIMARY KEY, ends DATETIME, began DATETIME) TTL = ends + INTERVAL 1 DAY;
                INSERT INTO t VALUES (1, '2999-01-01', '2001-01-01')";
            ok(&mut node.session(), setup).await;
            let alter = node.spawn(format!("ALTER TABLE t {change}, ADD FOREIGN KEY (k) REFERENCES p (k)"));
            let table = || node.database.info_schema().table("test", "t").unwrap().clone();
            while !alter.is_finished() {
                let table = table();
                let column = table.public_column(table.ttl.as_ref().unwrap().column.lower());
                // The name may be missing within a job, which survives a crash, but not during the validation.
                assert!(
                    column.map_or(table.foreign_keys.is_empty(), |column| column.offset == 1),
                    "{change}"
                );
                sleep(Duration::from_millis(1)).await;
            }
            alter.await.unwrap().unwrap();
            assert_eq!(table().ttl.as_ref().unwrap().column.as_str(), name);
        });
    }
}

#[test]
fn a_failed_create_table_select_drops_no_row_that_another_session_has_committed() {
    for is_disconnected in [false, true] {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let (live, creator) = (cluster.sql(0).await, cluster.sql(1).await);
            let mut writer = live.session();
            fill(&mut writer, 2_000).await;
            let create =
                creator.spawn("CREATE TABLE u (a INT, FOREIGN KEY (a) REFERENCES t (id)) SELECT a FROM t");
            while live.database.info_schema().table("test", "u").is_none() {
                sleep(Duration::from_millis(1)).await;
            }
            creator.plug(!is_disconnected);
            let insert = live.spawn("INSERT INTO u VALUES (NULL)");
            if is_disconnected {
                sleep(Duration::from_secs(20)).await;
            }
            creator.database.processes().list().iter().for_each(|process| process.kill_query());
            creator.plug(true);
            let (_, inserted) = (create.await.unwrap(), insert.await.unwrap());
            sleep(Duration::from_secs(10)).await;
            match inserted {
                Ok(_) => assert_eq!(values(&mut writer, "SELECT COUNT(*) FROM u").await, "2001"),
                Err(error) => assert_eq!((error.code, is_disconnected), (1146, false)),
            }
        });
    }
}

/// A change that precedes a long step would be visible to writers, and could still be undone.
#[test]
fn an_undo_neither_moves_nor_rounds_what_was_written_meanwhile() {
    let key = "ADD FOREIGN KEY (k) REFERENCES p (k)";
    for change in [
        format!("RENAME COLUMN a TO b, RENAME COLUMN b TO a, {key}"),
        format!("RENAME COLUMN a TO c, ADD a INT, {key}"),
        format!("MODIFY d DATETIME(6) NOT NULL, {key}"),
        "MODIFY a INT AFTER b, MODIFY k INT NOT NULL, MODIFY d DATETIME FIRST".to_owned(),
        "MODIFY b INT NOT NULL FIRST, ADD UNIQUE (a)".to_owned(),
    ] {
        simulate(1, async {
            let node = Cluster::new(1, calm()).await.sql(0).await;
            let mut session = node.session();
            let setup = "CREATE TABLE p (k INT PRIMARY KEY); CREATE TABLE t (k INT, a INT, b INT, d DATETIME, KEY (k))";
            ok(&mut session, setup).await;
            let id = || {
                node.database.info_schema().table("test", "t").unwrap().physical_tables().collect::<Vec<_>>()
            };
            let before = id();
            ok(&mut session, &format!("ALTER TABLE t {change}")).await;
            assert_ne!(id(), before, "the table is copied: {change}");
        });
    }
}

#[test]
fn a_column_moves_only_after_the_steps_that_may_fail() {
    for change in ["ADD UNIQUE (k)", "ADD CHECK (k > 1)", "ADD FOREIGN KEY (k) REFERENCES p (k)"] {
        simulate(1, async {
            let node = Cluster::new(1, calm()).await.sql(0).await;
            let setup = "CREATE TABLE p (k INT PRIMARY KEY); CREATE TABLE t (a INT, b INT, k INT);
                INSERT INTO t (k) VALUES (1), (1)";
            ok(&mut node.session(), setup).await;
            let alter = node.spawn(format!("ALTER TABLE t MODIFY a INT AFTER b, {change}"));
            while !alter.is_finished() {
                let schema = node.database.info_schema();
                assert_eq!(schema.table("test", "t").unwrap().columns[0].name.as_str(), "a", "{change}");
                sleep(Duration::from_millis(1)).await;
            }
            assert!(alter.await.unwrap().is_err(), "{change}");
        });
    }
}

#[test]
fn a_copied_definition_has_no_part_of_a_running_change() {
    for change in ["ADD KEY e ((a + 1))", "ADD PARTITION (PARTITION p1 VALUES LESS THAN (9))"] {
        simulate(1, async {
            let node = Cluster::new(1, calm()).await.sql(0).await;
            let setup = "CREATE TABLE t (a INT) PARTITION BY RANGE (a) (PARTITION p0 VALUES LESS THAN (5))";
            ok(&mut node.session(), setup).await;
            let alter = node.spawn(format!("ALTER TABLE t {change}"));
            let mut versions = 0;
            while !alter.is_finished() {
                let schema = node.database.info_schema();
                let table = schema.table("test", "t").unwrap();
                versions += usize::from(table.columns.len() + table.partitions().len() > 2);
                let copy = tidewater_ddl::define::build_table_like(table, "copy");
                assert_eq!(copy.columns.len(), 1 + copy.indices.len(), "{change}");
                assert!(copy.partitions().iter().all(|partition| !partition.is_closed), "{change}");
                sleep(Duration::from_millis(1)).await;
            }
            assert!(versions > 0, "the change was seen: {change}");
        });
    }
}

/// Starts a statement that will fail, lets it run until it is blocked, and returns its connection id.
async fn start_failing(database: &Arc<Database>, sql: &str) -> (u64, JoinHandle<SqlError>) {
    let (mut session, statement) = (root(database), sql.to_owned());
    let id = session.process().id;
    let task = tokio::spawn(async move { run(&mut session, &statement).await.expect_err("it fails") });
    sleep(Duration::from_secs(10)).await;
    (id, task)
}

#[test]
fn a_kill_after_a_rebuild_reports_that_changes_remain() {
    const ALTER: &str =
        "ALTER TABLE t MODIFY id INT AUTO_INCREMENT, ADD FOREIGN KEY (v) REFERENCES other (id)";
    on_each_topology(async |a, b| {
        let mut holder = root(b);
        // Only the job that adds the foreign key waits for the parent.
        ok(&mut holder, "BEGIN; SELECT * FROM other").await;
        let (id, alter) = start_failing(a, ALTER).await;
        ok(&mut root(a), &format!("KILL QUERY {id}")).await;
        let error = alter.await.unwrap();
        assert!(error.code == 1317 && error.message.ends_with(NOT_ROLLED_BACK), "{error}");
        assert!(values(&mut holder, "COMMIT; SHOW CREATE TABLE t").await.contains("AUTO_INCREMENT"));
        sleep(Duration::from_secs(10)).await;
        assert!(!values(&mut holder, "SHOW CREATE TABLE t").await.contains("FOREIGN KEY"));
    });
}

#[test]
fn a_job_that_completes_a_rebuild_cannot_be_cancelled() {
    const ALTER: &str =
        "ALTER TABLE t MODIFY id INT AUTO_INCREMENT, ADD FOREIGN KEY (v) REFERENCES other (id)";
    on_each_topology(async |a, b| {
        let (mut holder, mut admin, mut session) = (root(b), root(b), root(a));
        ok(&mut holder, "BEGIN; SELECT * FROM other").await;
        ok(&mut session, "SET foreign_key_checks = 0").await;
        let alter = tokio::spawn(async move { code(&mut session, ALTER).await });
        sleep(Duration::from_secs(10)).await;
        let job: String = values(&mut admin, "ADMIN SHOW DDL JOBS 0").await.split(' ').take(1).collect();
        let answer = values(&mut admin, &format!("ADMIN CANCEL DDL JOBS {job}")).await;
        assert!(answer.ends_with("cannot be cancelled"), "{answer}");
        sleep(Duration::from_secs(2)).await;
        ok(&mut holder, "COMMIT").await;
        assert_eq!(alter.await.unwrap(), 0);
        assert!(values(&mut holder, "SHOW CREATE TABLE t").await.contains("FOREIGN KEY"));
    });
}

#[test]
fn a_late_failure_reports_whether_changes_remain() {
    for (clauses, expected, changes_remain) in [
        ("DROP v, RENAME TO u", 1050, true),
        ("MODIFY v DECIMAL(5, 1), RENAME TO u", 1050, true),
        ("MODIFY v INT NOT NULL, RENAME TO u", 1050, false),
        ("MODIFY v DECIMAL(5, 1), ADD FOREIGN KEY (id) REFERENCES t (id)", 1452, true),
        ("CONVERT TO CHARACTER SET ascii, ADD FOREIGN KEY (id) REFERENCES t (id)", 1452, true),
        ("ADD w INT, ADD FOREIGN KEY (id) REFERENCES t (id)", 1452, false),
    ] {
        on_each_topology(async |a, b| {
            let mut holder = root(b);
            // The row and the table appear after the statement has made its first checks.
            ok(&mut holder, "BEGIN; INSERT INTO other VALUES (3, 0)").await;
            let (_, alter) = start_failing(a, &format!("ALTER TABLE other {clauses}")).await;
            ok(&mut root(a), "CREATE TABLE u (a INT)").await;
            ok(&mut holder, "COMMIT").await;
            let error = alter.await.unwrap();
            assert_eq!(error.code, expected, "{clauses}: {error}");
            assert_eq!(error.message.ends_with(NOT_ROLLED_BACK), changes_remain, "{clauses}: {error}");
        });
    }
}

#[test]
fn a_paused_job_does_not_keep_its_table_closed() {
    const PARTITIONED: &str = "CREATE TABLE r (id INT PRIMARY KEY, v INT)
        PARTITION BY RANGE (id) (PARTITION p VALUES LESS THAN (9))";
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut admin, PARTITIONED).await;
        ok(&mut holder, "BEGIN; SELECT * FROM r").await;
        let (_, alter) = blocked(a, "ALTER TABLE r EXCHANGE PARTITION p WITH TABLE other").await;
        let job: String = values(&mut admin, "ADMIN SHOW DDL JOBS 0").await.split(' ').take(1).collect();
        assert!(values(&mut admin, &format!("ADMIN PAUSE DDL JOBS {job}")).await.ends_with("successful"));
        ok(&mut holder, "COMMIT").await;
        assert_eq!(alter.await.unwrap(), 0);
        assert_eq!(values(&mut holder, "INSERT INTO r VALUES (3, 0); SELECT COUNT(*) FROM r").await, "3");
    });
}

#[test]
fn a_table_lock_on_a_later_table_stops_a_drop_before_the_first() {
    on_each_topology(async |a, b| {
        let (mut locker, mut admin) = (root(b), root(a));
        ok(&mut locker, "LOCK TABLES t READ").await;
        assert_eq!(code(&mut admin, "SET lock_wait_timeout = 1; DROP TABLE other, t").await, 1205);
        ok(&mut locker, "UNLOCK TABLES").await;
        ok(&mut admin, "SET lock_wait_timeout = 100; DROP TABLE other, t").await;
    });
}

#[test]
fn a_drop_that_stops_between_its_tables_says_so() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(0).await;
        let mut holder = node.session();
        ok(&mut holder, "CREATE TABLE s (a INT); CREATE TABLE t (a INT); CREATE TABLE u (a INT)").await;
        let dropping = node.spawn("SET lock_wait_timeout = 5; DROP TABLE s, t, u");
        while node.database.services().schema().table("test", "s").is_some() {
            sleep(Duration::from_millis(1)).await;
        }
        ok(&mut holder, "BEGIN; SELECT * FROM u").await;
        let error = dropping.await.unwrap().expect_err("the last table is in use");
        assert!(error.code == 1205 && error.message.ends_with(NOT_ROLLED_BACK), "{error}");
    });
}

#[test]
fn a_failed_drop_keeps_its_temporary_tables() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut admin, "CREATE TEMPORARY TABLE own (a INT); INSERT INTO own VALUES (7)").await;
        ok(&mut holder, "BEGIN; SELECT * FROM t").await;
        assert_eq!(code(&mut admin, "SET lock_wait_timeout = 1; DROP TABLE own, t").await, 1205);
        assert_eq!(values(&mut admin, "SELECT a FROM own").await, "7");
        ok(&mut holder, "COMMIT").await;
        ok(&mut admin, "SET lock_wait_timeout = 100; DROP TABLE own, t").await;
        assert_eq!(code(&mut admin, "SELECT a FROM own").await, 1146);
    });
}

#[tokio::test]
async fn dropping_a_temporary_table_does_not_involve_the_table_that_it_hides() {
    let database = open(Regions::One).await;
    let mut admin = root(&database);
    ok(&mut admin, "CREATE TABLE p (a INT PRIMARY KEY); INSERT INTO p VALUES (7)").await;
    ok(&mut admin, "CREATE TEMPORARY TABLE p (b INT); DROP TABLE IF EXISTS p, p").await;
    ok(&mut admin, "CREATE TABLE c (a INT, FOREIGN KEY (a) REFERENCES p (a))").await;
    ok(&mut admin, "CREATE TEMPORARY TABLE p (b INT); DROP TABLE p").await;
    assert_eq!(values(&mut admin, "SELECT a FROM p").await, "7");
}

/// Kills a statement as soon as `has_begun` is true, and expects it to finish.
async fn kill_halfway(database: &Arc<Database>, sql: &'static str, has_begun: impl Fn() -> bool) {
    let mut session = root(database);
    let kill = format!("KILL QUERY {}", session.id());
    let statement = tokio::spawn(async move { code(&mut session, sql).await });
    while !has_begun() {
        sleep(Duration::from_millis(1)).await;
    }
    // The statement may have ended, and its session with it.
    code(&mut root(database), &kill).await;
    assert_eq!(statement.await.unwrap(), 0, "{sql}");
}

#[test]
fn a_kill_does_not_split_a_drop_of_several_objects() {
    for (kind, columns, sql) in
        [("TABLE", "(a INT)", "DROP TABLE s, t, u"), ("SEQUENCE", "", "DROP SEQUENCE s, t, u")]
    {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let node = cluster.sql(0).await;
            for name in ["s", "t", "u"] {
                ok(&mut node.session(), &format!("CREATE {kind} {name} {columns}")).await;
            }
            let is_gone = |name: &str| node.database.services().schema().table("test", name).is_none();
            kill_halfway(&node.database, sql, || is_gone("s")).await;
            assert!(is_gone("t") && is_gone("u"), "{sql}");
        });
    }
}

#[test]
fn a_refused_drop_of_sequences_drops_none() {
    on_each_topology(async |a, b| {
        let (mut locker, mut admin) = (root(b), root(a));
        ok(&mut admin, "CREATE SEQUENCE s1; CREATE SEQUENCE s2").await;
        assert_eq!(code(&mut admin, "DROP SEQUENCE s1, s1").await, 1066);
        ok(&mut locker, "LOCK TABLES s2 WRITE").await;
        assert_eq!(code(&mut admin, "SET lock_wait_timeout = 1; DROP SEQUENCE s1, s2").await, 1205);
        ok(&mut locker, "UNLOCK TABLES").await;
        ok(&mut admin, "SET lock_wait_timeout = 100; DROP SEQUENCE s1, s2").await;
    });
}

const DROPPED: &str = "CREATE DATABASE d; CREATE TABLE d.a (a INT); CREATE PROCEDURE d.p() DO 1;
    CREATE TABLE d.c (a INT, FOREIGN KEY (a) REFERENCES test.other (id)); DROP DATABASE d";

#[test]
fn a_kill_does_not_leave_a_database_half_recovered() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(0).await;
        let mut admin = node.session();
        ok(&mut admin, &format!("CREATE TABLE other (id INT PRIMARY KEY); {DROPPED}")).await;
        let exists = || node.database.services().schema().database("d").is_some();
        kill_halfway(&node.database, "FLASHBACK DATABASE d", exists).await;
        ok(&mut admin, "CALL d.p(); SELECT * FROM d.a, d.c").await;
    });
}

#[test]
fn a_timeout_behind_a_parent_table_recovers_nothing() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut admin, DROPPED).await;
        ok(&mut holder, "BEGIN; INSERT INTO other VALUES (3, 0)").await;
        assert_eq!(code(&mut admin, "SET lock_wait_timeout = 1; FLASHBACK DATABASE d").await, 1205);
        assert_eq!(code(&mut admin, "USE d").await, 1049);
        ok(&mut holder, "COMMIT").await;
        ok(&mut admin, "SET lock_wait_timeout = 100; FLASHBACK DATABASE d; SELECT * FROM d.a, d.c").await;
    });
}

#[test]
fn a_stopped_detach_says_that_changes_remain() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        ok(&mut admin, "CREATE DATABASE trial CLONE test EXPIRE AFTER 1 DAY").await;
        ok(&mut holder, "BEGIN; SELECT * FROM trial.t").await;
        ok(&mut admin, "SET lock_wait_timeout = 1").await;
        let error = run(&mut admin, "ALTER DATABASE trial DETACH").await.expect_err("a table is in use");
        assert!(error.code == 1205 && error.message.ends_with(NOT_ROLLED_BACK), "{error}");
    });
}
