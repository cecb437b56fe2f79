//! Each tuning variable changes something observable.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_session::{Session, StateChange, StoreProtocol};
use tokio::time::Instant;

use crate::harness::{Regions, code, open, open_behind, root};
use crate::nodes::{Cluster, calm, must, simulate, values};

const FILL: &str = "
    CREATE TABLE t (id INT PRIMARY KEY, k INT, v INT, UNIQUE (k));
    INSERT INTO t WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 200) SELECT n, n, n FROM s;
    ANALYZE TABLE t";

async fn filled() -> Session {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, FILL).await;
    session
}

#[tokio::test]
async fn optimizer_settings_change_plans_but_not_results() {
    let session = &mut filled().await;
    for (name, value, query) in [
        ("tidb_opt_scan_factor", 1000, "SELECT SUM(v) FROM t WHERE k < 100"),
        ("tidb_opt_desc_factor", 100_000, "SELECT v FROM t ORDER BY id DESC LIMIT 5"),
        ("tidb_opt_seek_factor", 100_000, "SELECT SUM(v) FROM t WHERE k < 2 OR k > 199"),
        (
            "tidb_enable_outer_join_reorder",
            0,
            "SELECT b.k FROM t a LEFT JOIN t b ON b.v = a.v JOIN t c ON c.v = a.k WHERE c.id = 7",
        ),
    ] {
        let explain = format!("EXPLAIN FORMAT = 'brief' {query}");
        let (plan, result) = (values(session, &explain).await, values(session, query).await);
        must(session, &format!("SET {name} = {value}")).await;
        assert_ne!(values(session, &explain).await, plan, "{name}");
        assert_eq!(values(session, query).await, result, "{name}");
        must(session, &format!("SET {name} = DEFAULT")).await;
    }
}

#[tokio::test]
async fn plan_cache_settings_limit_reuse() {
    for (setting, is_reused) in [
        ("tidb_prepared_plan_cache_size = 2", "1"),
        ("tidb_prepared_plan_cache_size = 1", "0"),
        ("tidb_enable_prepared_plan_cache = OFF", "0"),
    ] {
        let sql = format!(
            "SET {setting};
             PREPARE a FROM 'SELECT v FROM t WHERE k > 5'; PREPARE b FROM 'SELECT k FROM t WHERE v > 5';
             EXECUTE a; EXECUTE b; EXECUTE a; SELECT @@last_plan_from_cache"
        );
        assert_eq!(values(&mut filled().await, &sql).await, is_reused, "{setting}");
    }
}

#[tokio::test]
async fn optimistic_transactions_can_check_unique_keys_in_place() {
    let session = &mut filled().await;
    must(session, "SET tidb_txn_mode = optimistic; BEGIN; INSERT INTO t VALUES (1, 0, 0)").await;
    assert_eq!(code(session, "COMMIT").await, 1062);
    must(session, "SET tidb_constraint_check_in_place = ON; BEGIN; INSERT INTO t VALUES (0, 0, 0)").await;
    for sql in ["INSERT INTO t VALUES (-1, -1, 0), (1, -2, 0)", "UPDATE t SET k = 2 WHERE id = 1"] {
        assert_eq!(code(session, sql).await, 1062, "{sql}");
    }
    must(session, "DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, 1, 7); REPLACE t VALUES (2, 2, 8)")
        .await;
    assert_eq!(values(session, "COMMIT; SELECT v FROM t WHERE id < 3 ORDER BY id").await, "0 7 8");
}

#[tokio::test]
async fn commit_protocols_can_be_disabled() {
    let session = &mut filled().await;
    for (one_phase, asynchronous, mode) in
        [(1, 1, "1pc"), (1, 0, "1pc"), (0, 1, "async_commit"), (0, 0, "2pc")]
    {
        let sql = format!(
            "SET tidb_enable_1pc = {one_phase}, tidb_enable_async_commit = {asynchronous};
             UPDATE t SET v = v + 1 WHERE id IN (1, 2);
             SELECT JSON_UNQUOTE(JSON_EXTRACT(@@tidb_last_txn_info, '$.txn_commit_mode'))"
        );
        assert_eq!(values(session, &sql).await, mode);
    }
}

#[tokio::test]
async fn recording_follows_its_switches() {
    let session = &mut filled().await;
    for value in ["0", "1"] {
        let sql = format!(
            "SET GLOBAL log_output = 'TABLE', GLOBAL tidb_general_log = {value},
                 GLOBAL tidb_enable_stmt_summary = {value};
             DO 42;
             SELECT COUNT(*) FROM mysql.general_log WHERE argument LIKE 'DO 42%' UNION ALL
             SELECT COUNT(*) FROM information_schema.statements_summary WHERE query_sample_text LIKE 'DO 42%'"
        );
        assert_eq!(values(session, &sql).await, [value; 2].join(" "));
    }
}

/// A session of a new database, each of whose store requests takes a millisecond.
pub async fn distant_session() -> Session {
    let wrap = |inner| Arc::new(Distant(inner)) as Arc<dyn StoreConnector>;
    root(&open_behind(Regions::One, StoreProtocol::default(), None, wrap).await)
}

/// Delays every request, so that the time of a query counts its sequential round trips.
struct Distant<T: ?Sized>(Arc<T>);

#[async_trait]
impl StoreConnector for Distant<dyn StoreConnector> {
    async fn connect(&self, address: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(Arc::new(Distant(self.0.connect(address).await?)))
    }
}

#[async_trait]
impl StoreService for Distant<dyn StoreService> {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        tokio::time::sleep(Duration::from_millis(1)).await;
        self.0.call(request).await
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn read_settings_save_round_trips() {
    let session = &mut distant_session().await;
    must(session, FILL).await;
    must(session, "SPLIT TABLE t BY (25), (50), (75), (100), (125), (150), (175); SELECT SUM(v) FROM t")
        .await;
    for (name, from) in [
        ("tidb_distsql_scan_concurrency", "t"),
        ("tidb_index_lookup_size", "t FORCE INDEX (k) WHERE k > 0"),
        ("tidb_index_lookup_concurrency", "t FORCE INDEX (k) WHERE k > 0"),
        ("tidb_index_lookup_join_concurrency", "t u JOIN t ON t.id = u.k"),
    ] {
        let mut times = Vec::new();
        for value in [1, 8] {
            let sql =
                format!("SET {name} = {value}; SELECT /*+ INL_JOIN(t) */ SQL_NO_CACHE SUM(t.v) FROM {from}");
            let started = Instant::now();
            assert_eq!(values(session, &sql).await, "20100");
            times.push(started.elapsed());
        }
        assert!(times[0] > 2 * times[1], "{name}: {times:?}");
    }
}

#[tokio::test]
async fn absent_features_stay_off() {
    let session = &mut root(&open(Regions::One).await);
    let warning = values(session, "SET tidb_skip_utf8_check = ON; SHOW WARNINGS").await;
    assert!(warning.contains("8144") && warning.contains("binary column"), "{warning}");
    let sql = "SET GLOBAL tidb_enable_telemetry = ON; SELECT @@tidb_enable_telemetry, @@tidb_skip_utf8_check";
    assert_eq!(values(session, sql).await, "0 0");
    for name in ["tidb_enable_cascades_planner", "tidb_opt_use_invisible_indexes", "sql_log_off"] {
        assert_eq!(values(session, &format!("SET {name} = ON; SELECT @@{name}")).await, "0", "{name}");
    }
}

/// The expected changes are those of MySQL 8.4, apart from the synonym.
#[tokio::test]
async fn state_changes_are_tracked() {
    let script = "
        SET autocommit = 1, sql_mode = '' => autocommit=ON
        USE test => test
        SET session_track_schema = OFF; USE test =>
        SET session_track_system_variables = 'TX_ISOLATION, sql_mode', autocommit = 1 =>
        SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ => tx_isolation=REPEATABLE-READ
        SELECT /*+ SET_VAR(sql_mode = 'ANSI') */ 1 =>
        SET session_track_state_change = ON =>
        SET @a = 1 => State
        PREPARE s FROM 'DO 1' => State
        CREATE TEMPORARY TABLE u (a INT) => State
        SET session_track_state_change = OFF, session_track_transaction_info = STATE; SELECT * FROM t =>
        BEGIN => T_______
        SELECT 1 => T_____S_
        SELECT v FROM t WHERE id = 1 => T_R___S_
        DELETE FROM t WHERE id = 1 => T_R_W_S_
        LOCK TABLES t READ => _______L
        UNLOCK TABLES; SET autocommit = 0; SELECT * FROM t => I_R___S_
        SET autocommit = 1 => ________
        SET session_track_transaction_info = CHARACTERISTICS; SET TRANSACTION READ ONLY => SET TRANSACTION READ ONLY;
        BEGIN => T_______|START TRANSACTION READ ONLY;
        COMMIT AND CHAIN => START TRANSACTION READ ONLY;
        COMMIT => ________|
        SET TRANSACTION ISOLATION LEVEL READ COMMITTED => SET TRANSACTION ISOLATION LEVEL READ COMMITTED;";
    let session = &mut filled().await;
    session.take_state_changes();
    for (sql, expected) in script.lines().filter_map(|line| line.split_once("=>")) {
        must(session, sql).await;
        let changes = session.take_state_changes().into_iter().map(|change| match change {
            StateChange::Variable(name, value) => format!("{name}={value}"),
            StateChange::Schema(text) | StateChange::TransactionCharacteristics(text) => text,
            StateChange::TransactionState(flags) => flags.escape_ascii().to_string(),
            other => format!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(changes).join("|"), expected.trim(), "{sql}");
    }
}

#[test]
fn staleness_does_not_apply_to_a_query_that_locks_or_may_write() {
    simulate(1, async {
        let node = Cluster::new(1, calm()).await.sql(0).await;
        let mut session = node.session();
        let setup = "CREATE TABLE t (n INT); INSERT INTO t VALUES (0); CREATE FUNCTION next_n() RETURNS INT
            BEGIN DECLARE v INT; SELECT n INTO v FROM t; UPDATE t SET n = v + 1; RETURN v + 1; END";
        must(&mut session, setup).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        let calls = "SET tidb_read_staleness = -30; DO next_n(); SELECT next_n() INTO @n; SET @n = next_n()";
        must(&mut session, calls).await;
        for (query, expected) in [
            ("SELECT n FROM t", "0"),
            ("SELECT next_n()", "4"),
            ("SELECT n FROM t FOR UPDATE", "4"),
            ("SELECT n FROM t FOR SHARE", "4"),
            ("LOCK TABLES t READ; SELECT n FROM t", "4"),
        ] {
            assert_eq!(values(&mut session, query).await, expected, "{query}");
        }
    });
}
