//! Each shortcut is taken by default, and is not taken when only its switch is off.

#[path = "shortcuts/counting_engine.rs"]
mod counting_engine;
#[path = "shortcuts/watched_store.rs"]
mod watched_store;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::Mutex;
use tidewater_embedded::internal::Setup;
use tidewater_embedded::{Database, OpenOptions};
use tidewater_kv::{MemoryEngine, NodeConfig};
use tidewater_pd::MemoryStorage;
use tidewater_session::{ResultCache, Session};
use tidewater_types::internal::{Shortcut, Shortcuts};

use self::counting_engine::Counting;
use self::watched_store::{Traffic, WatchedStore};
use crate::harness::{SimulatedClock, root};
use crate::nodes::{must, values};

/// `kv` tests the switches of engines. Key lookups differ only in their allocations, which the server's tests count.
/// Values come with locks only while another shortcut is off. Local calls and own followers need a cluster node,
/// appends a Raft group, and confirming prewrites two regions. `read_ahead` counts round trips. Phases need
/// several connections.
const TESTED_ELSEWHERE: [Shortcut; 14] = [
    Shortcut::Phases,
    Shortcut::ReadAhead,
    Shortcut::OwnFollower,
    Shortcut::LocalCalls,
    Shortcut::DeadSpans,
    Shortcut::EmptyLocks,
    Shortcut::SharedSnapshots,
    Shortcut::Journal,
    Shortcut::KeyLookups,
    Shortcut::ValuesWithLocks,
    Shortcut::WritesInMemory,
    Shortcut::PipelinedAppends,
    Shortcut::DelayedAppends,
    Shortcut::ConfirmingPrewrites,
];

const TABLE: &str = "DROP TABLE IF EXISTS t;
    CREATE TABLE t (id INT PRIMARY KEY, k INT, n INT, v INT, body MEDIUMTEXT, KEY (k), KEY (n));
    INSERT INTO t WITH RECURSIVE ids (id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids WHERE id < 29)
    SELECT 30 * a.id + b.id, a.id DIV 15, 30 * a.id + b.id, 30 * a.id + b.id, NULL FROM ids a, ids b";
const ROWS: usize = 900;

#[tokio::test(crate = "testkit", start_paused = true)]
async fn each_switch_disables_its_shortcut() {
    let (mut default, mut failures) = (Server::open(Shortcuts::ALL).await, Vec::new());
    for &shortcut in Shortcut::ALL.iter().filter(|shortcut| !TESTED_ELSEWHERE.contains(shortcut)) {
        if !default.takes(shortcut).await {
            failures.push(format!("{shortcut:?} is not taken by default"));
        }
        let mut server = Server::open(Shortcuts::ALL.without(shortcut)).await;
        if server.takes(shortcut).await {
            failures.push(format!("{shortcut:?} is taken although it is disabled"));
        }
        server.database.close().await;
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_switch_of_hot_ranges_applies_to_fragments_too() {
    let base = Shortcuts::ALL.without(Shortcut::DirectScans).without(Shortcut::ColumnCache);
    assert!(Server::open(base).await.takes(Shortcut::HotRanges).await);
    assert!(!Server::open(base.without(Shortcut::HotRanges)).await.takes(Shortcut::HotRanges).await);
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_lock_returns_the_row_if_a_read_would_need_a_message() {
    let remote = Shortcuts::ALL.without(Shortcut::DirectReads);
    for (shortcuts, locks) in
        [(remote, 1), (remote.without(Shortcut::ValuesWithLocks), 0), (Shortcuts::ALL, 0)]
    {
        let mut server = Server::open(shortcuts).await;
        server.run("CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1)").await;
        let twice = "BEGIN; UPDATE t SET v = v + 1 WHERE id = 1; UPDATE t SET v = v * 5 WHERE id = 1; COMMIT";
        assert_eq!(server.run(twice).await.locks_with_values, locks, "{shortcuts:?}");
        assert_eq!(server.text("SELECT v FROM t").await, "10");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_row_of_a_lock_is_reused_until_the_lock_is_released() {
    let mut server = Server::open(Shortcuts::ALL.without(Shortcut::DirectReads)).await;
    let mut other = root(server.database.sql());
    server.run("CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1), (2, 2)").await;
    server.run("SET transaction_isolation = 'READ-COMMITTED'; BEGIN").await;
    let traffic =
        server.run("SELECT v FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET v = v + 1 WHERE id = 1").await;
    assert_eq!((traffic.locks_with_values, traffic.gets), (1, 0));

    // The filter rejects the row, which releases its lock. The scan locks it again without its value.
    server.run("UPDATE t SET v = 0 WHERE id = 2 AND v = 9").await;
    must(&mut other, "UPDATE t SET v = 20 WHERE id = 2").await;
    server.run("SELECT v FROM t WHERE id > 1 FOR UPDATE; UPDATE t SET v = v + 1 WHERE id = 2; COMMIT").await;
    assert_eq!(server.text("SELECT GROUP_CONCAT(v ORDER BY id) FROM t").await, "2,21");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_prewrite_confirms_a_shared_lock_in_another_region() {
    let by_region = Shortcuts::ALL.without(Shortcut::CommitAcrossRegions);
    for (shortcuts, mode) in [(by_region, "1pc"), (by_region.without(Shortcut::ConfirmingPrewrites), "2pc")] {
        let mut server = Server::open(shortcuts).await;
        server.run("CREATE TABLE t (id INT PRIMARY KEY, v INT); INSERT INTO t VALUES (1, 1), (9, 9)").await;
        server.run("SPLIT TABLE t BY (5); SELECT * FROM t").await;
        server
            .run("BEGIN; SELECT v FROM t WHERE id = 1 FOR SHARE; UPDATE t SET v = 0 WHERE id = 9; COMMIT")
            .await;
        assert_eq!(
            server.text("SELECT JSON_UNQUOTE(JSON_EXTRACT(@@tidb_last_txn_info, '$.txn_commit_mode'))").await,
            mode
        );
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn analysis_and_traces_describe_the_direct_scan() {
    const SCAN: &str = "SELECT v FROM t WHERE id BETWEEN 1 AND 9 AND v > 5";
    let mut server = Server::open(Shortcuts::ALL).await;
    server.run(TABLE).await;
    for prefix in ["EXPLAIN ANALYZE", "TRACE"] {
        let traffic = server.run(&format!("{prefix} {SCAN}")).await;
        assert_eq!((traffic.direct_scans, traffic.fragments), (1, 0), "{prefix}");
    }
    let plan = server.text(&format!("EXPLAIN ANALYZE {SCAN}")).await;
    assert!(plan.contains(" 4 cop[tikv]") && plan.contains(" 9 cop[tikv]"), "{plan}");
    let trace = server.text(&format!("TRACE {SCAN}")).await;
    assert!(trace.contains("store.scan") && !trace.contains("store.coprocessor"), "{trace}");
}

#[tokio::test(crate = "testkit")]
async fn the_time_of_an_operator_includes_the_direct_scan_below_it() {
    let mut server = Server::open(Shortcuts::ALL).await;
    server.run(TABLE).await;
    let plan = server.text("EXPLAIN ANALYZE SELECT v FROM t WHERE id BETWEEN 1 AND 9 AND v > 5").await;
    let seconds = |text: &str| {
        let (time, _) = text.split_once("s,").unwrap();
        let units = [('n', 1e-9), ('µ', 1e-6), ('m', 1e-3)];
        let unit = units.iter().find(|(prefix, _)| time.ends_with(*prefix)).map_or(1.0, |(_, unit)| *unit);
        time.trim_end_matches(char::is_alphabetic).parse::<f64>().unwrap() * unit
    };
    let times: Vec<f64> = plan.split("time:").skip(1).map(seconds).collect();
    let [.., reader, selection, scan] = times[..] else { panic!("{plan}") };
    assert!(reader >= scan && selection >= scan && scan > 0.0, "{plan}");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_scan_takes_one_range_lock_for_any_number_of_rows() {
    let mut server = Server::open(Shortcuts::ALL).await;
    server.run(TABLE).await;
    server.run("BEGIN; SELECT v FROM t FOR SHARE").await;
    assert_eq!(server.text("SELECT lock_mode FROM performance_schema.data_locks").await, "S");
}

struct Server {
    database: Database,
    session: Session,
    traffic: Arc<Mutex<Traffic>>,
    engine_steps: Arc<AtomicUsize>,
}

impl Server {
    async fn open(shortcuts: Shortcuts) -> Self {
        let (traffic, engine_steps) = (Arc::<Mutex<Traffic>>::default(), Arc::<AtomicUsize>::default());
        let (engine, watched) = (Counting(MemoryEngine::new(), engine_steps.clone()), traffic.clone());
        let mut setup = Setup::default();
        setup.shortcuts = shortcuts;
        setup.clock = Some(Arc::new(SimulatedClock::new()));
        setup.storage = Some((Arc::new(engine), Arc::new(MemoryStorage::new())));
        setup.wrap_store = Some(Box::new(move |store| Arc::new(WatchedStore(store, watched))));
        setup.adjust_sql = Some(Box::new(|options| {
            options.result_cache = Some(Arc::new(ResultCache::keeping_from(Duration::ZERO)));
        }));
        let store = NodeConfig { column_cache_segment_rows: 64, ..NodeConfig::default() };
        let database = crate::standalone::open(OpenOptions { store, ..OpenOptions::default() }, setup).await;
        Self { session: root(database.sql()), database, traffic, engine_steps }
    }

    /// Runs statements that qualify for a shortcut on a new table, and returns whether it was taken.
    async fn takes(&mut self, shortcut: Shortcut) -> bool {
        const POINT: &str = "SELECT v FROM t WHERE id = 1";
        self.run(TABLE).await;
        match shortcut {
            Shortcut::Templates => {
                self.repeat(POINT).await;
                self.text(&format!("{POINT}; SELECT @@last_plan_from_cache")).await == "1"
            }
            Shortcut::PlanCache => {
                let twice = format!("PREPARE s FROM '{POINT}'; EXECUTE s; EXECUTE s");
                self.run(&twice).await;
                self.text("SELECT @@last_plan_from_cache").await == "1"
            }
            Shortcut::LatestReads => self.run(POINT).await.latest_gets > 0,
            Shortcut::DirectScans => {
                self.run("SELECT v FROM t WHERE id BETWEEN 1 AND 5").await.fragments == 0
            }
            Shortcut::RowsByKey => {
                self.run("SELECT v FROM t FORCE INDEX (n) WHERE n = 7").await.fragments == 0
            }
            Shortcut::DirectReads => {
                let traffic = self.run(&format!("{POINT}; SELECT v FROM t WHERE id IN (1, 3)")).await;
                traffic.direct_gets + traffic.direct_scans > 0
            }
            Shortcut::DirectLocks => {
                self.run(&format!("BEGIN; {POINT} FOR UPDATE; COMMIT")).await.direct_locks > 0
            }
            Shortcut::ResultCache => self.repeat("SELECT SUM(v) FROM t").await.cache_hits > 0,
            Shortcut::TableCache => {
                self.run("ALTER TABLE t CACHE").await;
                self.repeat(POINT).await.direct_gets == 0
            }
            Shortcut::SubqueryCache => {
                let sql = "SELECT (SELECT i.v FROM t i WHERE i.id > o.v ORDER BY i.id LIMIT 1)
                    FROM t o WHERE o.id < 20";
                self.run("UPDATE t SET v = id % 2 WHERE id < 20").await;
                let traffic = self.run(sql).await;
                traffic.direct_scans + traffic.fragments < 20
            }
            Shortcut::RuntimeFilters => {
                let sql = "EXPLAIN ANALYZE SELECT /*+ HASH_JOIN_BUILD(a) */ b.k
                    FROM t a JOIN t b ON a.v = b.v WHERE a.id < 3";
                let plan = self.text(sql).await;
                // The estimate has two decimals.
                let all_rows = format!(" {ROWS} root ");
                !plan.contains(&all_rows)
            }
            Shortcut::LargeValueHints => {
                self.run("UPDATE t SET body = REPEAT('b', 70000) WHERE id = 1").await;
                self.run(POINT).await.direct_get_bytes < 70_000
            }
            Shortcut::Handover => self.run("SELECT v FROM t").await.fragment_bytes < ROWS,
            Shortcut::CommitAcrossRegions => {
                self.run("SPLIT TABLE t BY (450)").await;
                self.repeat("UPDATE t SET v = v + 1 WHERE id IN (1, 800)").await.prewrites == 1
            }
            Shortcut::RowCache => self.steps(POINT).await == 0,
            Shortcut::HotRanges => {
                for id in 1..=20 {
                    self.run(&format!("SELECT v FROM t WHERE id = {id}")).await;
                }
                self.steps("SELECT SQL_NO_CACHE v FROM t WHERE id BETWEEN 1 AND 20").await < 20
            }
            Shortcut::ColumnCache => self.steps("SELECT SQL_NO_CACHE SUM(v) FROM t").await < ROWS,
            Shortcut::UnchangedRegions => {
                self.steps("BEGIN; SELECT SQL_NO_CACHE SUM(v) FROM t FOR SHARE; COMMIT").await < ROWS
            }
            Shortcut::LooseScans => {
                // Only the first scan is certain not to use the column cache.
                self.run("SELECT DISTINCT k FROM t FORCE INDEX (k)").await;
                self.engine_steps.load(Relaxed) < ROWS
            }
            Shortcut::ScanFilters => !self.columnar_scan("v > 890").await.contains("skipped_blocks:0"),
            Shortcut::OwnRowsByIndex => {
                // Each uncommitted row that is checked warns that the result is too long.
                let sql = "BEGIN; UPDATE t SET body = 'x' WHERE id < 50; SELECT id FROM t FORCE INDEX (n)
                    WHERE id < 50 AND REPEAT(body, IF(body = 'x', 1 << 30, 0)) IS NULL ORDER BY n LIMIT 1";
                self.run(sql).await;
                let is_taken = self.text("SELECT @@warning_count < 40").await == "1";
                self.run("ROLLBACK").await;
                is_taken
            }
            _ => panic!("{shortcut:?} needs a test"),
        }
    }

    /// Returns the requests of some statements to the table.
    async fn run(&mut self, sql: &str) -> Traffic {
        let schema = self.database.sql().info_schema();
        let table = schema.table("test", "t").map(|table| table.id.unpartitioned());
        *self.traffic.lock() = Traffic { table, ..Traffic::default() };
        self.engine_steps.store(0, Relaxed);
        must(&mut self.session, sql).await;
        self.traffic.lock().clone()
    }

    /// Like [`Self::run`], after enough executions to fill any cache.
    async fn repeat(&mut self, sql: &str) -> Traffic {
        for _ in 0..6 {
            self.run(sql).await;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        self.run(sql).await
    }

    /// Returns the seeks and steps in the engine of a repeated query.
    async fn steps(&mut self, sql: &str) -> usize {
        self.repeat(sql).await;
        self.engine_steps.load(Relaxed)
    }

    async fn text(&mut self, sql: &str) -> String {
        values(&mut self.session, sql).await
    }

    /// Returns the EXPLAIN ANALYZE of a scan that has read only column files.
    async fn columnar_scan(&mut self, condition: &str) -> String {
        self.run("ALTER TABLE t SET TIFLASH REPLICA 1").await;
        let sql =
            format!("EXPLAIN ANALYZE SELECT /*+ READ_FROM_STORAGE(TIFLASH[t]) */ v FROM t WHERE {condition}");
        for _ in 0..60 {
            tokio::time::sleep(Duration::from_secs(1)).await;
            let plan = self.text(&sql).await;
            if plan.contains("delta_rows:0, fallback_rows:0") {
                return plan;
            }
        }
        panic!("the columnar replica was not built");
    }
}
