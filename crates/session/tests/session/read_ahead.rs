//! The rows of a statement share round trips, and have the same effects as if they were read one by one.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tidewater_embedded::internal::Setup;
use tidewater_embedded::{Database, OpenOptions};
use tidewater_kv::MemoryEngine;
use tidewater_pd::MemoryStorage;
use tidewater_proto::{StoreRequest, StoreResponse, StoreService, TransportError};
use tidewater_session::Session;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::time::{Instant, sleep};

use crate::harness::{SimulatedClock, code, root, run};
use crate::nodes::{must, values};

const ROUND_TRIP: Duration = Duration::from_millis(1);
const ROW_BY_ROW: Shortcuts = Shortcuts::ALL.without(Shortcut::ReadAhead);
const ROWS: u32 = 100;
const TABLES: usize = 4;

/// A store that takes only messages, each of which takes a round trip.
struct DistantStore(Arc<dyn StoreService>);

#[async_trait]
impl StoreService for DistantStore {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        sleep(ROUND_TRIP).await;
        self.0.call(request).await
    }
}

async fn open(shortcuts: Shortcuts, is_distant: bool) -> (Database, Session) {
    let mut setup = Setup::default();
    setup.shortcuts = shortcuts;
    setup.clock = Some(Arc::new(SimulatedClock::new()));
    setup.storage = Some((Arc::new(MemoryEngine::new()), Arc::new(MemoryStorage::new())));
    if is_distant {
        setup.wrap_store = Some(Box::new(|store| Arc::new(DistantStore(store))));
    }
    let database = crate::standalone::open(OpenOptions::default(), setup).await;
    let mut session = root(database.sql());
    let numbers = Vec::from_iter((1..=ROWS).map(|n| format!("({n})"))).join(", ");
    must(
        &mut session,
        &format!("CREATE TABLE numbers (n INT PRIMARY KEY); INSERT INTO numbers VALUES {numbers}"),
    )
    .await;
    (database, session)
}

const FAMILY: &str = "CREATE TABLE parent (id INT PRIMARY KEY, u INT UNIQUE, v INT);
    CREATE TABLE child (id INT PRIMARY KEY, p INT,
        FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE part (p INT, n INT, PRIMARY KEY (p, n) CLUSTERED,
        FOREIGN KEY (p) REFERENCES child (id) ON DELETE CASCADE);
    CREATE TABLE twin (id INT PRIMARY KEY, FOREIGN KEY (id) REFERENCES child (id) ON DELETE CASCADE);
    CREATE TABLE user (u INT, FOREIGN KEY (u) REFERENCES parent (u));
    CREATE TABLE tree (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES tree (id) ON DELETE CASCADE);
    CREATE TABLE watched (id INT PRIMARY KEY, v INT);
    CREATE TABLE log (id INT AUTO_INCREMENT PRIMARY KEY, x INT);
    INSERT INTO parent SELECT n, n, 0 FROM numbers;
    INSERT INTO child SELECT n, n FROM numbers;
    INSERT INTO part SELECT n, 1 FROM numbers;
    INSERT INTO twin SELECT n FROM numbers;
    INSERT INTO tree SELECT n, NULLIF(n DIV 2, 0) FROM numbers ORDER BY n;
    INSERT INTO watched SELECT n, 0 FROM numbers;
    CREATE TRIGGER audit AFTER UPDATE ON watched FOR EACH ROW INSERT INTO log VALUES (NULL, NEW.id)";

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_rows_of_a_statement_share_round_trips() {
    let mut servers = [open(Shortcuts::ALL, true).await, open(ROW_BY_ROW, true).await];
    for (_, session) in &mut servers {
        must(session, FAMILY).await;
    }
    for sql in [
        "INSERT IGNORE INTO parent SELECT n + 500, n, 1 FROM numbers",
        "INSERT INTO parent SELECT n + 500, n, 1 FROM numbers ON DUPLICATE KEY UPDATE v = v + 1",
        "REPLACE INTO parent SELECT n, n, 1 FROM numbers",
        "UPDATE parent SET id = id + 500",
        "UPDATE parent SET u = u + 500",
        "UPDATE child SET p = 101 - p",
        "UPDATE child JOIN numbers ON n = 101 - id SET p = n",
        "DELETE FROM parent",
        "DELETE FROM tree WHERE id = 1",
        "UPDATE watched SET v = 1",
        "SELECT (SELECT v FROM parent WHERE u = n LIMIT 1) FROM numbers",
        "SELECT * FROM numbers LEFT JOIN LATERAL (SELECT JSON_ARRAYAGG(id) AS ids FROM child WHERE p = n) AS c ON TRUE",
    ] {
        let mut round_trips = Vec::new();
        for (_, session) in &mut servers {
            must(session, "BEGIN").await;
            let started = Instant::now();
            must(session, sql).await;
            round_trips.push(started.elapsed().div_duration_f64(ROUND_TRIP) as u32);
            must(session, "ROLLBACK").await;
        }
        assert!(round_trips[0] <= 25 && round_trips[1] >= ROWS, "{sql}: {round_trips:?}");
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn the_insert_of_a_trigger_waits_for_a_range_lock() {
    let (database, mut writer) = open(Shortcuts::ALL, false).await;
    let mut reader = root(database.sql());
    must(&mut writer, &format!("{FAMILY}; SET innodb_lock_wait_timeout = 1")).await;
    must(&mut reader, "BEGIN; SELECT * FROM log FOR SHARE").await;
    for begin in ["DO 0", "BEGIN"] {
        assert_eq!(code(&mut writer, &format!("{begin}; UPDATE watched SET v = 1")).await, 1205, "{begin}");
    }
    must(&mut reader, "COMMIT; SET innodb_lock_wait_timeout = 1").await;
    must(&mut writer, "UPDATE watched SET v = 1").await;
    assert_eq!(code(&mut reader, "BEGIN; SELECT * FROM log FOR SHARE").await, 1205);
    must(&mut writer, "COMMIT").await;
    assert_eq!(values(&mut reader, "SELECT COUNT(*) FROM log FOR SHARE").await, ROWS.to_string());
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn an_upsert_locks_only_the_row_of_the_first_duplicate() {
    let (database, mut writer) = open(Shortcuts::ALL, false).await;
    let mut other = root(database.sql());
    let create = "CREATE TABLE t (id INT PRIMARY KEY, a INT UNIQUE, b INT UNIQUE, v INT);
        INSERT INTO t SELECT n, n, n, 0 FROM numbers WHERE n <= 4";
    must(&mut writer, create).await;
    must(&mut writer, "BEGIN; INSERT INTO t VALUES (8, 1, 2, 0), (9, 3, 4, 0) ON DUPLICATE KEY UPDATE v = 1")
        .await;
    let free = values(&mut other, "SELECT GROUP_CONCAT(id ORDER BY id) FROM t FOR UPDATE SKIP LOCKED").await;
    assert_eq!(free, "2,4");
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn subqueries_that_overlap_keep_their_rows_warnings_and_errors() {
    let mut servers = [open(Shortcuts::ALL, true).await, open(ROW_BY_ROW, true).await];
    for (_, session) in &mut servers {
        must(session, FAMILY).await;
    }
    for subquery in [
        "SELECT GROUP_CONCAT(id ORDER BY id) FROM tree WHERE p = n DIV 3",
        "EXISTS (SELECT /*+ NO_DECORRELATE() */ 1 FROM tree WHERE p = n)",
        "SELECT SUM((SELECT id FROM tree AS b WHERE b.p = a.id ORDER BY id LIMIT 1) + n) FROM tree AS a WHERE p = n",
        "SELECT n / (id % 9) FROM child WHERE p = n LIMIT 1",
        "SELECT REPEAT('x', IF(id = 20, 300000, 1)) FROM child WHERE p = n LIMIT 1",
        "SELECT id FROM tree WHERE p = 101 - n LIMIT 2",
        "SELECT EXP(id * 20) FROM child WHERE p = n LIMIT 1",
    ] {
        let mut outcomes = Vec::new();
        for (_, session) in &mut servers {
            let rows = run(session, &format!("SELECT n, MD5(({subquery})) FROM numbers ORDER BY n")).await;
            outcomes.push((rows.map_err(|error| error.message), must(session, "SHOW WARNINGS").await));
        }
        assert_eq!(outcomes[0], outcomes[1], "{subquery}");
    }
}

/// Tables that refer to themselves or to earlier ones. A few parents have most of the children in some of them.
fn schema(rng: &mut SmallRng) -> String {
    let mut sql =
        "CREATE TABLE log (id INT AUTO_INCREMENT PRIMARY KEY, x INT); SET foreign_key_checks = 0".to_owned();
    for table in 0..TABLES {
        let (keys, actions): (_, &[_]) = match rng.random_range(0..4) {
            0 => ("PRIMARY KEY (p, id) CLUSTERED, UNIQUE (id)", &["CASCADE", "CASCADE", "RESTRICT"]),
            1 => ("UNIQUE (id)", &["CASCADE", "SET NULL"]),
            _ => ("PRIMARY KEY (id)", &["CASCADE", "CASCADE", "SET NULL", "RESTRICT"]),
        };
        let mut reference = |column: &str, actions: &[&str]| {
            let (parent, key) = (rng.random_range(0..=table), ["id", "u"].choose(rng).unwrap());
            let [delete, update] = [(); 2].map(|()| actions.choose(rng).unwrap());
            format!(
                ", FOREIGN KEY ({column}) REFERENCES t{parent} ({key}) ON DELETE {delete} ON UPDATE {update}"
            )
        };
        let references = [reference("p", actions), reference("id", &["CASCADE"])];
        let references = references[..if rng.random_bool(0.25) { 2 } else { 1 }].concat();
        let parent = ["n DIV 3 + 1", "n DIV 70 + 1", "n * 7 % 31 + 1", "101 - n"].choose(rng).unwrap();
        sql += &format!(
            "; CREATE TABLE t{table} (id INT NOT NULL, u INT, p INT, v INT, {keys}, UNIQUE (u){references});
            INSERT INTO t{table} SELECT n, n, {parent}, 0 FROM numbers ORDER BY n"
        );
        if rng.random_bool(0.3) {
            let event = ["UPDATE", "DELETE"].choose(rng).unwrap();
            // The second action adds children to parents that the statement has yet to change.
            let add = "INSERT IGNORE INTO t3 VALUES (OLD.id + 1000, NULL, OLD.id + 1, 0)";
            let action = if table < 3 && rng.random() { add } else { "INSERT INTO log (x) VALUES (OLD.id)" };
            sql += &format!("; CREATE TRIGGER g{table} AFTER {event} ON t{table} FOR EACH ROW {action}");
        }
    }
    sql + "; SET foreign_key_checks = 1"
}

fn statement(rng: &mut SmallRng) -> String {
    let (table, first) = (rng.random_range(0..TABLES), rng.random_range(1..ROWS));
    let last = first + [0, 2, 10, 40].choose(rng).unwrap();
    let ignore = ["", "IGNORE"].choose(rng).unwrap();
    let rows =
        format!("WHERE id BETWEEN {first} AND {last} ORDER BY id {}", ["ASC", "DESC"].choose(rng).unwrap());
    let [id, unique] = [(); 2].map(|()| ["n", "n + 1", "n + 200", "n DIV 2"].choose(rng).unwrap());
    let new = format!(
        "INTO t{table} SELECT {id}, {unique}, n DIV 2, 1 FROM numbers WHERE n BETWEEN {first} AND {last} ORDER BY n"
    );
    let change =
        ["id = id + 300", "u = u + 300", "p = p + 1", "p = id", "v = v + 1, p = v"].choose(rng).unwrap();
    match rng.random_range(0..7) {
        0 | 1 => format!("DELETE {ignore} FROM t{table} {rows}"),
        2 | 3 => format!("UPDATE {ignore} t{table} SET {change} {rows}"),
        4 => format!("INSERT {ignore} {new} ON DUPLICATE KEY UPDATE {change}"),
        5 => format!("INSERT IGNORE {new}"),
        _ => format!("REPLACE {new}"),
    }
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn random_writes_have_the_effects_of_reading_row_by_row() {
    let seeds = if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { 200 } else { 6 };
    // With small pages, most of what is read ahead does not fit.
    let small_pages = Shortcuts::ALL.without(Shortcut::WritesInMemory);
    let mut servers =
        [open(ROW_BY_ROW, false).await, open(Shortcuts::ALL, false).await, open(small_pages, true).await];
    let digest = |table| format!("(SELECT SUM(CRC32(JSON_ARRAY(id, u, p, v))) FROM t{table})");
    let content = Vec::from_iter((0..TABLES).map(digest)).join(", ");
    let content = format!("SELECT {content}, (SELECT GROUP_CONCAT(x ORDER BY id) FROM log)");
    let mut changes = 0;
    for seed in 0..seeds {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let create = format!("DROP TABLE IF EXISTS log, t0, t1, t2, t3; {}", schema(rng));
        for (_, session) in &mut servers {
            must(session, &create).await;
        }
        let mut history = create;
        for step in 0..16 {
            let begin = match step {
                4 | 8 => "ROLLBACK; BEGIN",
                0 => "BEGIN",
                12 => "COMMIT",
                _ => "DO 0",
            };
            let sql = format!("{begin}; {}", statement(rng));
            history += &format!(";\n{sql}");
            let mut outcomes = Vec::new();
            for (_, session) in &mut servers {
                let result = run(session, &sql).await.map_err(|error| error.code);
                outcomes.push((
                    result,
                    values(session, "SELECT @@warning_count").await,
                    values(session, &content).await,
                ));
            }
            assert!(
                outcomes.iter().all(|each| *each == outcomes[0]),
                "seed {seed}: {outcomes:#?}\n{history}"
            );
            changes += u64::from(outcomes[0].0.is_ok());
        }
        must(&mut servers[1].1, "ADMIN CHECK TABLE t0, t1, t2, t3").await;
    }
    assert!(changes >= 6 * seeds, "only {changes} statements succeeded");
}
