//! Transactions whose writes are in temporary files behave like those that keep them in memory.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tidewater_embedded::internal::Setup;
use tidewater_embedded::{Database, OpenOptions};
use tidewater_session::Session;
use tidewater_types::internal::{Shortcut, Shortcuts};

use crate::harness::{Answer, code, root, run};
use crate::nodes::{must, values};

const SPILLING: Shortcuts = Shortcuts::ALL.without(Shortcut::WritesInMemory);

async fn open(shortcuts: Shortcuts) -> Database {
    let mut setup = Setup::default();
    setup.shortcuts = shortcuts;
    crate::standalone::open(OpenOptions::default(), setup).await
}

async fn outcome(session: &mut Session, sql: &str) -> Result<Answer, u16> {
    run(session, sql).await.map_err(|error| error.code)
}

fn statement(rng: &mut StdRng) -> String {
    let (id, a) = (rng.random_range(0..150), rng.random_range(0..8));
    let table = ["t", "t", "own"][rng.random_range(0..3)];
    let rows = format!("SELECT n + {id}, n % 8, 3 * n + {id}, REPEAT('x', n * {a}) FROM numbers ORDER BY n");
    let savepoint = rng.random_range(0..3);
    match rng.random_range(0..24) {
        0 => format!("INSERT INTO {table} {rows}"),
        1..4 => format!("INSERT IGNORE INTO {table} {rows}"),
        4 => format!("INSERT INTO {table} {rows} ON DUPLICATE KEY UPDATE a = (a + 1) % 8"),
        5 => format!("REPLACE INTO {table} {rows}"),
        6 => format!("UPDATE {table} SET a = (a + 3) % 8, s = CONCAT(LEFT(s, 40), 'y') WHERE id > {id}"),
        7 => format!("UPDATE {table} SET u = u + 200 WHERE a = {a} ORDER BY id"),
        8 => format!("DELETE FROM {table} WHERE a = {a} AND id < {id}"),
        9 => format!("INSERT INTO child SELECT id FROM t WHERE a = {a} UNION ALL SELECT {id}"),
        10 | 11 => format!("SAVEPOINT p{savepoint}"),
        12 | 13 => format!("ROLLBACK TO p{savepoint}"),
        14 => format!("RELEASE SAVEPOINT p{savepoint}"),
        15 => ["COMMIT", "BEGIN", "BEGIN OPTIMISTIC", "ROLLBACK"][a % 4].to_owned(),
        16 => format!("SELECT * FROM {table} WHERE id = {id}"),
        17 => format!("SELECT * FROM {table} WHERE u IN ({id}, {a}) ORDER BY id"),
        18 => format!("SELECT id FROM {table} FORCE INDEX (a) WHERE a >= {a} ORDER BY a DESC, id DESC"),
        19 => format!("SELECT id, a FROM {table} WHERE id < {id} ORDER BY id DESC LIMIT 9"),
        20 => {
            format!("SELECT /*+ INL_JOIN(x) */ id FROM numbers JOIN {table} x ON x.u = n + {id} ORDER BY id")
        }
        21 => "SELECT COUNT(*), SUM(parent) FROM child".to_owned(),
        _ => format!("SELECT COUNT(*), SUM(CRC32(CONCAT_WS(' ', id, a, u, s))) FROM {table}"),
    }
}

#[tokio::test]
async fn statements_have_the_same_results_with_and_without_spilling() {
    const COLUMNS: &str = "(id INT PRIMARY KEY, a INT, u INT, s TEXT, KEY (a), UNIQUE (u))";
    let databases = [open(Shortcuts::ALL).await, open(SPILLING).await];
    let [mut in_memory, mut spilling] = databases.each_ref().map(|database| root(database.sql()));
    let tables = format!(
        "CREATE TABLE t {COLUMNS}; CREATE TEMPORARY TABLE own {COLUMNS}; CREATE TABLE numbers (n INT PRIMARY KEY);
        CREATE TABLE child (parent INT, FOREIGN KEY (parent) REFERENCES t (id) ON DELETE CASCADE);
        INSERT INTO numbers WITH RECURSIVE r (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM r WHERE n < 19)
        SELECT n FROM r;
        SET autocommit = 0"
    );
    must(&mut in_memory, &tables).await;
    must(&mut spilling, &tables).await;
    let rng = &mut StdRng::seed_from_u64(1);
    let checks =
        ["COMMIT", "SELECT * FROM t ORDER BY id", "SELECT * FROM own ORDER BY id", "ADMIN CHECK TABLE t"];
    for (step, sql) in (0..300).map(|_| statement(rng)).chain(checks.map(str::to_owned)).enumerate() {
        assert_eq!(outcome(&mut spilling, &sql).await, outcome(&mut in_memory, &sql).await, "{step}: {sql}");
    }
}

#[tokio::test]
async fn a_statement_beyond_the_disk_quota_fails_and_its_transaction_goes_on() {
    let rows = (1..200).map(|id| format!("({id})")).collect::<Vec<_>>().join(", ");
    let insert = format!("INSERT INTO t VALUES {rows}");
    for (shortcuts, expected) in [(Shortcuts::ALL, 0), (SPILLING, 1878)] {
        let database = open(shortcuts).await;
        let mut session = root(database.sql());
        must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY); BEGIN; INSERT INTO t VALUES (0)").await;
        must(&mut session, "SET GLOBAL tidewater_tmp_storage_quota = 2000").await;
        assert_eq!(code(&mut session, &insert).await, expected);
        must(&mut session, "SET GLOBAL tidewater_tmp_storage_quota = -1").await;
        must(&mut session, &format!("{}; COMMIT", insert.replace("INSERT", "REPLACE"))).await;
        assert_eq!(values(&mut session, "SELECT COUNT(*), MIN(id) FROM t").await, "200 0");
    }
}

#[tokio::test]
async fn a_transaction_writes_no_file_if_temporary_storage_is_disabled() {
    let database = open(SPILLING).await;
    let mut session = root(database.sql());
    must(
        &mut session,
        "CREATE TABLE t (id INT PRIMARY KEY); SET GLOBAL tidb_enable_tmp_storage_on_oom = OFF",
    )
    .await;
    database.sql().set_variable_default("tmpdir", "/dev/null/missing");
    let insert = "INSERT INTO t VALUES (1), (2), (3), (4), (5), (6), (7), (8), (9), (10), (11), (12)";
    must(&mut session, &format!("BEGIN; {insert}; ROLLBACK; SET GLOBAL tidb_enable_tmp_storage_on_oom = ON"))
        .await;
    assert_eq!(code(&mut session, insert).await, 1878);
    assert_eq!(values(&mut session, "SELECT COUNT(*) FROM t").await, "0");
}

#[tokio::test]
async fn a_savepoint_that_is_set_again_keeps_no_earlier_rows() {
    let database = open(Shortcuts::ALL).await;
    let mut session = root(database.sql());
    must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, n INT, s TEXT); BEGIN").await;
    must(&mut session, "INSERT INTO t VALUES (1, 0, '')").await;
    for _ in 0..100 {
        must(&mut session, "SAVEPOINT a; UPDATE t SET n = n + 1, s = SPACE(10000 + n) WHERE id = 1").await;
    }
    assert!(tidewater_session::internal::session_memory(&session).consumed() < 300_000);
    assert_eq!(values(&mut session, "ROLLBACK TO a; SELECT n FROM t").await, "99");
}
