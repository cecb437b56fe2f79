//! DDL beside open transactions, on one server and on two SQL nodes, in paused time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_session::{Database, Session};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::harness::{Regions, account, code, open, root, run};
use crate::nodes::{Cluster, calm, simulate, values};

const SETUP: &str = "CREATE TABLE t (id INT PRIMARY KEY, v INT NOT NULL, s VARCHAR(9), KEY by_s (s));
    INSERT INTO t VALUES (1, 1, 'a'), (2, 2, 'b');
    CREATE TABLE other (id INT PRIMARY KEY, v INT); INSERT INTO other VALUES (1, 0), (2, 0)";

/// Valid in this order.
const CHANGES: [&str; 12] = [
    "ALTER TABLE t COMMENT 'x'",
    "ALTER TABLE t ADD c INT DEFAULT 7, ADD UNIQUE (id, c)",
    "CREATE INDEX by_v ON t (v)",
    "DROP INDEX by_s ON t",
    "ALTER TABLE t MODIFY v DECIMAL(9) NOT NULL",
    "ALTER TABLE t PARTITION BY HASH (id) PARTITIONS 2",
    "ALTER TABLE t REMOVE PARTITIONING",
    "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, s) CLUSTERED",
    "ALTER TABLE t ADD CHECK (v > 0)",
    "ALTER TABLE t ADD FOREIGN KEY (id) REFERENCES other (id)",
    "CREATE TRIGGER noted BEFORE UPDATE ON t FOR EACH ROW SET @v = NEW.v",
    "RENAME TABLE t TO moved, moved TO t",
];

/// Runs a test with one server as both nodes, and then with two nodes, each of them as the DDL owner.
pub(crate) fn on_each_topology(test: impl AsyncFn(&Arc<Database>, &Arc<Database>)) {
    for owner in [None, Some(0), Some(1)] {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let mut nodes = match owner {
                None => vec![open(Regions::One).await; 2],
                Some(_) => vec![cluster.sql(1).await.database, cluster.sql(2).await.database],
            };
            nodes.rotate_left(owner.unwrap_or(0));
            ok(&mut root(&nodes[0]), SETUP).await;
            timeout(Duration::from_secs(300), Box::pin(test(&nodes[0], &nodes[1])))
                .await
                .expect("no deadlock");
        });
    }
}

pub(crate) async fn ok(session: &mut Session, sql: &str) {
    run(session, sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
}

/// Starts a statement and returns its connection id once it waits for a metadata lock.
pub(crate) async fn blocked(database: &Arc<Database>, sql: &str) -> (u64, JoinHandle<u16>) {
    let (mut session, statement) = (root(database), sql.to_owned());
    let process = Arc::clone(session.process());
    let task = tokio::spawn(async move { code(&mut session, &statement).await });
    // On two nodes, a request that nothing blocks is also pending for a moment.
    sleep(Duration::from_millis(700)).await;
    assert_eq!(process.info().state, "Waiting for table metadata lock", "{sql}");
    (process.id, task)
}

#[test]
fn ddl_waits_for_a_transaction_and_blocks_nobody_else() {
    on_each_topology(async |a, b| {
        let (mut holder, mut newcomer) = (root(b), root(b));
        for change in CHANGES {
            ok(&mut holder, "BEGIN; UPDATE t SET v = v + 1 WHERE id = 1").await;
            let (_, ddl) = blocked(a, change).await;
            ok(&mut newcomer, "BEGIN; SELECT * FROM t; UPDATE t SET v = v + 1 WHERE id = 2; COMMIT").await;
            ok(&mut newcomer, "CREATE OR REPLACE VIEW unrelated AS SELECT 1").await;
            assert!(!ddl.is_finished(), "{change}");
            ok(&mut holder, "UPDATE t SET v = v + 1 WHERE id = 1; COMMIT").await;
            assert_eq!(ddl.await.unwrap(), 0, "{change}");
        }
        assert_eq!(values(&mut holder, "ADMIN CHECK TABLE t; SELECT v FROM t ORDER BY id").await, "25 14");
    });
}

#[test]
fn timeout_and_kill_leave_the_table_unchanged() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        let before = values(&mut admin, "SET lock_wait_timeout = 1; SHOW CREATE TABLE t").await;
        ok(&mut holder, "BEGIN; SELECT * FROM t LIMIT 0").await;
        for change in CHANGES[..6].iter().chain(&["DROP TABLE other, t", "TRUNCATE t", "DROP DATABASE test"])
        {
            assert_eq!(code(&mut admin, change).await, 1205, "{change}");
        }
        let (id, ddl) = blocked(a, "ALTER TABLE t DROP COLUMN v").await;
        assert_eq!(code(&mut admin, "DROP TABLE t").await, 1205, "queued behind another job");
        let blockers =
            values(&mut admin, "SELECT table_name, session_id, query FROM mysql.tidb_mdl_view").await;
        assert_eq!(blockers, format!("t {} ALTER TABLE t DROP COLUMN v", holder.id()));
        let locks = "SELECT lock_status, lock_type, owner_thread_id FROM performance_schema.metadata_locks
            WHERE object_schema = 'test' ORDER BY 1";
        let expected = format!("GRANTED SHARED_READ {} PENDING EXCLUSIVE {id}", holder.id());
        assert_eq!(values(&mut holder, locks).await, expected);
        ok(&mut admin, "CREATE USER ann; GRANT SELECT ON *.* TO ann").await;
        assert_eq!(code(&mut account(a, "ann"), "SELECT * FROM mysql.tidb_mdl_view").await, 1227);
        ok(&mut holder, &format!("KILL QUERY {id}")).await;
        assert_eq!(ddl.await.unwrap(), 1317);
        assert_eq!(values(&mut holder, "COMMIT; ADMIN SHOW DDL JOBS 0").await, "");
        assert_eq!(values(&mut admin, "TABLE other; SHOW CREATE TABLE t").await, before);
    });
}

#[test]
fn indirect_uses_lock_a_table_until_the_transaction_or_savepoint_ends() {
    on_each_topology(async |a, b| {
        let (mut holder, mut admin) = (root(b), root(a));
        let objects = "SET lock_wait_timeout = 1; CREATE VIEW w AS SELECT * FROM t;
            CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES t (id));
            CREATE FUNCTION f() RETURNS INT READS SQL DATA RETURN (SELECT MAX(v) FROM t);
            CREATE TRIGGER copies AFTER UPDATE ON other FOR EACH ROW UPDATE t SET v = NEW.v";
        ok(&mut admin, objects).await;
        ok(&mut holder, "PREPARE p FROM 'SELECT v FROM t WHERE id = 1'; EXECUTE p").await;
        for sql in [
            "EXECUTE p",
            "UPDATE w SET v = 3",
            "INSERT INTO child VALUES (1)",
            "DO f()",
            "UPDATE other SET v = 5",
        ] {
            ok(&mut holder, &format!("BEGIN; {sql}")).await;
            assert_eq!(code(&mut admin, CHANGES[0]).await, 1205, "{sql}");
        }
        ok(&mut holder, "BEGIN; SAVEPOINT s; SELECT * FROM t; ROLLBACK TO s").await;
        ok(&mut admin, CHANGES[0]).await;
        let unread = holder.execute("COMMIT; SELECT * FROM t").await.unwrap();
        assert_eq!(code(&mut admin, CHANGES[0]).await, 1205, "a running query");
        drop(unread);
        // The trigger's table is rebuilt after the transaction began.
        ok(&mut holder, "DROP TABLE child; BEGIN; SELECT * FROM other").await;
        ok(&mut admin, CHANGES[7]).await;
        ok(&mut holder, "UPDATE other SET v = v + 1; COMMIT").await;
        assert_eq!(values(&mut holder, "SELECT v FROM t").await, "6 6");
    });
}

/// Some transaction always uses the table, so every step happens beside one that uses the version before.
#[test]
fn online_changes_progress_through_overlapping_transactions() {
    on_each_topology(async |a, b| {
        let mut sessions = [(root(b), 1), (root(a), 2)];
        ok(&mut sessions[0].0, "BEGIN; SELECT * FROM t").await;
        let (_, ddl) = blocked(a, "ALTER TABLE t ADD c INT DEFAULT 7; CREATE INDEX by_v ON t (v)").await;
        let (mut total, mut c) = (3, 7);
        while !ddl.is_finished() {
            let [(older, id), (newer, _)] = &mut sessions;
            ok(newer, "BEGIN; SELECT * FROM t").await;
            c += u32::from(code(&mut root(a), "UPDATE t SET c = c + 1").await == 0);
            ok(older, &format!("UPDATE t SET v = v + 1 WHERE id = {id}; COMMIT")).await;
            total += 1;
            sessions.swap(0, 1);
            sleep(Duration::from_millis(300)).await;
        }
        assert_eq!(ddl.await.unwrap(), 0);
        let found = values(&mut root(a), "ADMIN CHECK TABLE t; SELECT SUM(v), MIN(c) FROM t").await;
        assert_eq!(found, format!("{total} {c}"));
    });
}

/// Hands the table from one transaction to the next until the waiting job has made its first step. Returns the open
/// transaction, which still uses the version before that.
async fn outlive_first_step(mut holder: Session, database: &Arc<Database>) -> Session {
    while !values(&mut holder, "ADMIN SHOW DDL JOBS 0").await.contains("running") {
        let mut next = root(database);
        ok(&mut next, "BEGIN OPTIMISTIC; UPDATE t SET v = 9 WHERE id = 1").await;
        holder = next;
        sleep(Duration::from_millis(300)).await;
    }
    holder
}

#[test]
fn a_job_killed_between_steps_is_rolled_back_in_the_background() {
    on_each_topology(async |a, b| {
        let mut holder = root(b);
        ok(&mut holder, "BEGIN; SELECT * FROM t").await;
        let (id, ddl) = blocked(a, CHANGES[2]).await;
        let mut holder = outlive_first_step(holder, b).await;
        ok(&mut holder, &format!("KILL QUERY {id}")).await;
        assert_eq!(ddl.await.unwrap(), 1317);
        let (_, again) = blocked(a, CHANGES[2]).await;
        ok(&mut holder, "COMMIT").await;
        assert_eq!(again.await.unwrap(), 0);
        ok(&mut holder, "ADMIN CHECK TABLE t").await;
    });
}

#[test]
fn a_node_that_outlives_its_lease_loses_its_locks() {
    for lost in 0..2 {
        simulate(1, async {
            let cluster = Cluster::new(1, calm()).await;
            let nodes = [cluster.sql(1).await, cluster.sql(2).await];
            let mut holder = nodes[lost].session();
            ok(&mut holder, &format!("{SETUP}; BEGIN; SELECT * FROM t")).await;
            let (_, ddl) = blocked(&nodes[1 - lost].database, CHANGES[2]).await;
            let mut holder = outlive_first_step(holder, &nodes[lost].database).await;
            nodes[lost].plug(false);
            assert_eq!(ddl.await.unwrap(), 0);
            nodes[lost].plug(true);
            assert_eq!(code(&mut holder, "COMMIT").await, 8028);
            ok(&mut holder, "ADMIN CHECK TABLE t").await;
        });
    }
}

/// The clients queue for a row of another table, some before and some after they first use the table that changes.
#[test]
fn exclusive_steps_do_not_deadlock_with_row_locks() {
    on_each_topology(async |a, b| {
        let done = Arc::new(AtomicBool::new(false));
        let clients = [(a, "DO 1"), (a, "DO 1"), (b, "SELECT * FROM t"), (b, "SELECT * FROM t")].map(
            |(node, first)| {
                let (mut session, done) = (root(node), Arc::clone(&done));
                tokio::spawn(async move {
                    while !done.load(Ordering::Relaxed) {
                        ok(&mut session, &format!("BEGIN; {first}; UPDATE other SET v = v + 1 WHERE id = 1"))
                            .await;
                        sleep(Duration::from_millis(50)).await;
                        ok(&mut session, "UPDATE t SET v = v + 1 WHERE id = 1; COMMIT").await;
                    }
                })
            },
        );
        let mut admin = root(a);
        ok(
            &mut admin,
            &[CHANGES[4], CHANGES[7], CHANGES[9], "ALTER TABLE other ADD UNIQUE (id, v)"].join(";"),
        )
        .await;
        done.store(true, Ordering::Relaxed);
        futures::future::try_join_all(clients).await.unwrap();
        assert_eq!(
            values(&mut admin, "SELECT t.v - other.v FROM t JOIN other USING (id) WHERE id = 1").await,
            "1"
        );
    });
}

/// Runs `change` while six staggered clients repeat a transaction that stays open for `held` after `statement`.
/// Returns the duration of the change and the number of commits.
async fn beside_clients(
    [a, b]: [&Arc<Database>; 2],
    change: &str,
    statement: &str,
    held: Duration,
) -> (Duration, u32) {
    let done = &AtomicBool::new(false);
    let clients = (0..6).map(|client| async move {
        let (mut session, mut commits) = (root(b), 0);
        sleep(held * client / 6).await;
        while !done.load(Ordering::Relaxed) {
            ok(&mut session, &format!("BEGIN; {statement}")).await;
            sleep(held).await;
            ok(&mut session, "COMMIT").await;
            commits += 1;
        }
        commits
    });
    let ddl = async {
        sleep(held).await;
        let started = Instant::now();
        ok(&mut root(a), change).await;
        done.store(true, Ordering::Relaxed);
        started.elapsed()
    };
    let (commits, duration) = tokio::join!(futures::future::join_all(clients), ddl);
    (duration, commits.into_iter().sum::<u32>())
}

#[test]
fn a_step_waits_for_few_generations_of_long_transactions() {
    on_each_topology(async |a, b| {
        let held = Duration::from_secs(4);
        for (change, generations) in [(CHANGES[0], 2), (CHANGES[10], 9)] {
            let (duration, _) = beside_clients([a, b], change, "SELECT * FROM t", held).await;
            assert!(duration < held * generations, "{change}: {duration:?}");
        }
    });
}

#[test]
fn backfills_pass_a_row_that_is_never_unlocked() {
    on_each_topology(async |a, b| {
        let share = "SELECT * FROM t WHERE id = 1 FOR SHARE; INSERT INTO log VALUES (1)";
        ok(&mut root(a), "CREATE TABLE log (n INT)").await;
        beside_clients([a, b], CHANGES[4], share, Duration::from_secs(3)).await;
        let update = "UPDATE t SET v = v + 1 WHERE id = 1";
        let (_, commits) = beside_clients([a, b], CHANGES[5], update, Duration::from_millis(200)).await;
        let found = values(&mut root(a), "ADMIN CHECK TABLE t; SELECT v FROM t ORDER BY id").await;
        assert_eq!(found, format!("{} 2", commits + 1));
    });
}

#[test]
fn a_deadlock_with_ddl_under_lock_tables_rolls_the_transaction_back() {
    on_each_topology(async |a, b| {
        let mut holder = root(b);
        ok(&mut holder, "BEGIN; SELECT * FROM t").await;
        let (_, ddl) = blocked(a, "LOCK TABLES t WRITE; TRUNCATE t; UNLOCK TABLES").await;
        assert_eq!(code(&mut holder, "DELETE FROM t").await, 1213);
        assert_eq!(ddl.await.unwrap(), 0);
    });
}

#[test]
fn ddl_queued_behind_a_rename_does_not_follow_the_table() {
    simulate(1, async {
        let database = open(Regions::One).await;
        let mut holder = root(&database);
        ok(&mut holder, &format!("{SETUP}; BEGIN; SELECT * FROM t")).await;
        let mut queued = Vec::new();
        for sql in ["RENAME TABLE t TO kept", "DROP TABLE t", "TRUNCATE t", "RENAME TABLE t TO lost"] {
            queued.push(blocked(&database, sql).await.1);
        }
        ok(&mut holder, "COMMIT").await;
        assert_eq!(futures::future::try_join_all(queued).await.unwrap(), [0, 1051, 1146, 1146]);
        assert_eq!(values(&mut holder, "SELECT COUNT(*) FROM kept").await, "2");
    });
}

#[test]
fn nodes_are_signaled_instead_of_polling() {
    on_each_topology(async |a, _| {
        let started = Instant::now();
        ok(&mut root(a), CHANGES[2]).await;
        assert!(started.elapsed() < Duration::from_millis(700), "{:?}", started.elapsed());
    });
}

#[test]
fn create_select_shows_the_table_only_with_its_rows() {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let node = cluster.sql(1).await;
        let mut observer = node.session();
        ok(&mut observer, SETUP).await;
        let created = node.spawn("CREATE TABLE copied SELECT * FROM t");
        while code(&mut observer, "SHOW CREATE TABLE copied").await == 1146 {
            sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(values(&mut observer, "SELECT COUNT(*) FROM copied").await, "2");
        created.await.unwrap().unwrap();
    });
}
