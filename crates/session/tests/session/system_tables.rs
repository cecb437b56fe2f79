//! Lock, transaction and job tables on two SQL nodes, in paused time.

use std::sync::Arc;
use std::time::Duration;

use tidewater_proto::{SqlPeerConnector, SqlPeerService, TransportError};
use tidewater_session::{Database, Session};
use tokio::task::JoinHandle;

use crate::harness::{Regions, account, code, open, root, run};
use crate::nodes::{Cluster, calm, simulate, values};

/// Reaches one node, at the status address `up`.
struct Connector(Arc<dyn SqlPeerService>);

impl SqlPeerConnector for Connector {
    fn connect(&self, address: &str) -> Result<Arc<dyn SqlPeerService>, TransportError> {
        if address == "up" { Ok(Arc::clone(&self.0)) } else { Err(TransportError::Closed) }
    }
}

pub(crate) fn on_two_nodes(test: impl AsyncFn(&Arc<Database>, &Arc<Database>)) {
    simulate(1, async {
        let cluster = Cluster::new(1, calm()).await;
        let (a, b) = (cluster.sql(1).await.database, cluster.sql(2).await.database);
        for (node, address, other) in [(&a, "a:1", &b), (&b, "b:1", &a)] {
            node.announce(address, "up");
            node.connect_peers(Arc::new(Connector(other.peer_service())));
        }
        let mut admin = root(&a);
        let setup =
            "CREATE TABLE t (id INT PRIMARY KEY, v INT, KEY by_v (v)); INSERT INTO t VALUES (1, 0), (2, 0)";
        run(&mut admin, setup).await.unwrap();
        until(&mut admin, REACHABLE, "2").await;
        Box::pin(test(&a, &b)).await;
    });
}

const REACHABLE: &str = "SELECT COUNT(*) FROM information_schema.cluster_info WHERE status_address = 'up'";

pub(crate) async fn until(session: &mut Session, sql: &str, expected: &str) {
    for _ in 0..100 {
        if values(session, sql).await == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(values(session, sql).await, expected, "{sql}");
}

/// Starts a transaction that locks row 2 and then waits for row 1.
async fn waiter(node: &Arc<Database>) -> (u64, JoinHandle<u16>) {
    let mut session = root(node);
    let id = session.id();
    run(&mut session, "BEGIN; UPDATE t SET v = 2 WHERE id = 2").await.unwrap();
    let task = tokio::spawn(async move { code(&mut session, "DELETE FROM t WHERE id = 1").await });
    until(&mut root(node), "SELECT session_id FROM information_schema.data_lock_waits", &id.to_string())
        .await;
    (id, task)
}

#[test]
fn a_blocker_on_another_node_can_be_found() {
    on_two_nodes(async |a, b| {
        let (mut admin, mut holder) = (root(a), root(b));
        run(&mut holder, "BEGIN; UPDATE t SET v = v + 1 WHERE id = 1").await.unwrap();
        let (waiter, task) = waiter(a).await;
        let waits = "SELECT waiting_pid, waiting_query, locked_table, blocking_trx_rows_modified,
            blocking_trx_rows_locked, sql_kill_blocking_connection FROM sys.innodb_lock_waits";
        let expected = format!("{waiter} DELETE FROM t WHERE id = 1 `test`.`t` 1 1 KILL {}", holder.id());
        assert_eq!(values(&mut admin, waits).await, expected);
        let holders = "SELECT instance, state, key_info->>'$.handle_value', LEFT(holding_sql_digest_text, 6)
            FROM information_schema.data_lock_waits
            JOIN information_schema.cluster_tidb_trx ON id = current_holding_trx_id";
        assert_eq!(values(&mut admin, holders).await, "b:1 Idle 1 update");
        let locks = "SELECT lock_data, lock_status FROM performance_schema.data_locks
            JOIN performance_schema.threads USING (thread_id) WHERE index_name = 'PRIMARY' ORDER BY 1, 2";
        assert_eq!(values(&mut admin, locks).await, "1 GRANTED 1 WAITING 2 GRANTED");
        assert_eq!(values(&mut admin, "SELECT state FROM information_schema.tidb_trx").await, "LockWaiting");

        run(&mut holder, "COMMIT").await.unwrap();
        assert_eq!(task.await.unwrap(), 0);
        until(&mut admin, "SELECT COUNT(*) FROM information_schema.innodb_trx", "0").await;
    });
}

#[test]
fn a_deadlock_shows_the_statements_of_both_nodes() {
    on_two_nodes(async |a, b| {
        let mut victim = root(b);
        run(&mut victim, "BEGIN; UPDATE t SET v = 1 WHERE id = 1").await.unwrap();
        let (_, survivor) = waiter(a).await;
        assert_eq!(code(&mut victim, "SELECT v FROM t WHERE id = 2 FOR UPDATE").await, 1213);
        assert_eq!(survivor.await.unwrap(), 0);
        let cycle =
            "SELECT instance, LEFT(current_sql_digest_text, 6) FROM information_schema.cluster_deadlocks";
        assert_eq!(values(&mut root(a), cycle).await, "a:1 delete b:1 select");
        let status = values(&mut root(a), "SHOW ENGINE INNODB STATUS").await;
        for part in ["LATEST DETECTED DEADLOCK", "delete from", "for update", "WE ROLL BACK TRANSACTION (2)"]
        {
            assert!(status.contains(part), "{part} in {status}");
        }
    });
}

#[test]
fn other_nodes_apply_the_privileges_and_roles_of_the_reader() {
    on_two_nodes(async |a, b| {
        let mut admin = root(b);
        let setup =
            "CREATE USER ann; CREATE ROLE watcher; GRANT PROCESS ON *.* TO watcher; GRANT watcher TO ann;
            GRANT SELECT ON test.* TO ann; GRANT SELECT ON sys.* TO ann; BEGIN; DELETE FROM t";
        run(&mut admin, setup).await.unwrap();
        let mut ann = account(a, "ann");
        for (table, error) in [
            ("information_schema.deadlocks", 1227),
            ("information_schema.cluster_background_jobs", 1227),
            ("performance_schema.threads", 1142),
            ("sys.session", 1142),
            ("mysql.tidb", 1142),
        ] {
            assert_eq!(code(&mut ann, &format!("TABLE {table}")).await, error, "{table}");
        }
        let transactions = "SELECT instance, user FROM information_schema.cluster_tidb_trx";
        assert_eq!(values(&mut ann, transactions).await, "");
        run(&mut ann, "SET ROLE watcher").await.unwrap();
        assert_eq!(values(&mut ann, transactions).await, "b:1 root");
    });
}

#[test]
fn an_unreachable_node_causes_a_warning() {
    on_two_nodes(async |a, b| {
        let (mut admin, _other) = (root(a), root(b));
        let jobs = "SELECT DISTINCT instance FROM information_schema.cluster_background_jobs ORDER BY 1";
        assert_eq!(values(&mut admin, jobs).await, "a:1 b:1");
        b.announce("b:1", "down");
        until(&mut admin, jobs, "a:1").await;
        let warning = values(&mut admin, "SHOW WARNINGS").await;
        assert!(warning.starts_with("Warning 1105 Rows of SQL node b:1 are missing"), "{warning}");
        let through_store = "SELECT user FROM information_schema.cluster_processlist WHERE instance = 'b:1'";
        assert_eq!(values(&mut admin, through_store).await, "root");
    });
}

#[test]
fn an_index_is_unused_only_if_no_node_reads_it() {
    on_two_nodes(async |a, b| {
        let unused = "TABLE sys.schema_unused_indexes";
        assert_eq!(values(&mut root(a), unused).await, "test t by_v");
        run(&mut root(b), "SELECT id FROM t WHERE v = 0").await.unwrap();
        until(&mut root(a), unused, "").await;
    });
}

#[test]
fn every_listed_table_can_be_read_without_warnings() {
    on_two_nodes(async |a, _| {
        let mut admin = root(a);
        // Log, load, memory and configuration come from the listeners of stores, which this cluster lacks.
        let list = "SELECT CONCAT(table_schema, '.', table_name) FROM information_schema.tables
            WHERE table_type <> 'BASE TABLE'
            AND table_name NOT IN ('cluster_log', 'cluster_load_history', 'cluster_config',
                'cluster_memory_consumers')";
        for table in values(&mut admin, list).await.split(' ') {
            values(&mut admin, &format!("TABLE {table}")).await;
            assert_eq!(values(&mut admin, "SHOW WARNINGS").await, "", "{table}");
        }
    });
}

#[test]
fn failed_rounds_of_background_jobs_are_counted() {
    simulate(1, async {
        let mut cluster = Cluster::new(1, calm()).await;
        cluster.compute = Some(tokio::runtime::Handle::current());
        let mut session = root(&cluster.sql(1).await.database);
        // An unreplicated store takes no placement rules, and the constraint rejects all statistics.
        let setup = "CREATE PLACEMENT POLICY p FOLLOWERS = 2; CREATE TABLE t (n INT) PLACEMENT POLICY = p; \
            ALTER TABLE mysql.table_stats ADD CHECK (table_id < 0); INSERT INTO t VALUES (0)";
        run(&mut session, &format!("{setup}{}", ", (1)".repeat(1000))).await.unwrap();
        for job in ["placement_rules", "auto_analyze"] {
            let status = format!(
                "SELECT failures > 0 AND last_error LIKE 'failed to %' FROM information_schema.background_jobs \
                 WHERE name = '{job}'"
            );
            until(&mut session, &status, "1").await;
        }
    });
}

#[tokio::test]
async fn top_sql_names_the_store_of_a_standalone_server() {
    let mut session = root(&open(Regions::One).await);
    // A statement whose thread is preempted may be charged no store time at all.
    let inserts = "INSERT INTO t VALUES (1);".repeat(50);
    run(&mut session, &format!("CREATE TABLE t (a INT); {inserts}")).await.unwrap();
    let sql = "SELECT SUM(own.store_cpu_time) > 0, MIN(own.store_cpu_time = total.store_cpu_time)
        FROM information_schema.cluster_top_sql_by_store own
        JOIN information_schema.tikv_store_status USING (store_id)
        JOIN information_schema.top_sql total USING (begin_time, digest)
        WHERE own.digest_text LIKE 'insert%'";
    assert_eq!(values(&mut session, sql).await, "1 1");
}

#[tokio::test]
async fn an_old_schema_shares_its_unchanged_tables_and_jobs_are_found_by_id() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    run(&mut session, "CREATE TABLE same (a INT); CREATE TABLE changed (a INT)").await.unwrap();
    let before = database.services().current_ts().await.unwrap();
    // More versions than a node keeps.
    for number in 0..34 {
        run(&mut session, &format!("ALTER TABLE changed COMMENT '{number}'")).await.unwrap();
    }
    let past = database.services().ddl.schema_at(tidewater_codec::StartTs(before)).await.unwrap();
    let now = database.services().schema();
    let is_shared = |name| Arc::ptr_eq(past.table("test", name).unwrap(), now.table("test", name).unwrap());
    assert!(is_shared("same") && !is_shared("changed"));

    let id = values(&mut session, "SELECT MAX(job_id) FROM information_schema.ddl_jobs").await;
    let query = values(&mut session, &format!("ADMIN SHOW DDL JOB QUERIES {id}, 999999")).await;
    assert_eq!(query, "ALTER TABLE changed COMMENT '33'");
    database.close().await;
}

#[tokio::test]
async fn the_history_of_schema_changes_is_complete_across_batches() {
    let mut session = root(&open(Regions::One).await);
    for number in 0..70 {
        assert_eq!(code(&mut session, &format!("CREATE TABLE paged{number} (a INT)")).await, 0);
    }
    let jobs = "SELECT COUNT(*), COUNT(DISTINCT job_id) FROM information_schema.ddl_jobs
        WHERE table_name LIKE 'paged%'";
    assert_eq!(values(&mut session, jobs).await, "70 70");
}
