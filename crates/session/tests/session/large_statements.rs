//! Random writes and locking reads give the same results when their rows, keys and writes spill after a few rows.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tidewater_embedded::OpenOptions;
use tidewater_embedded::internal::Setup;
use tidewater_session::{Session, StatementResult};
use tidewater_types::internal::{Shortcut, Shortcuts};

use crate::harness::{root, run};
use crate::nodes::{must, values};

const TABLES: &[&str] = &[
    "CREATE TABLE numbers (n INT PRIMARY KEY)",
    "INSERT INTO numbers WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 70) TABLE r",
    "CREATE TABLE plain (id INT PRIMARY KEY, k SMALLINT, u INT, c VARCHAR(6), KEY (k), UNIQUE (u))",
    "CREATE TABLE watched LIKE plain",
    "CREATE TABLE parent LIKE plain",
    "CREATE TABLE child (id INT PRIMARY KEY, k SMALLINT, u INT, c VARCHAR(6),
        FOREIGN KEY (u) REFERENCES parent (id) ON DELETE CASCADE ON UPDATE CASCADE)",
    "CREATE TABLE grandchild (id INT, k SMALLINT, u INT, c VARCHAR(6),
        FOREIGN KEY (u) REFERENCES child (id) ON DELETE SET NULL)",
    "CREATE TABLE docs (id INT PRIMARY KEY, k SMALLINT, body LONGTEXT)",
    "INSERT INTO docs SELECT n, 0, REPEAT(n, 66000) FROM numbers WHERE n < 5",
    "CREATE TABLE log (seq INT AUTO_INCREMENT PRIMARY KEY, id INT, seen INT)",
    "CREATE TRIGGER added BEFORE INSERT ON watched FOR EACH ROW SET NEW.k = NEW.k + (SELECT COUNT(*) FROM log) % 3",
    "CREATE TRIGGER changed AFTER UPDATE ON watched FOR EACH ROW
        INSERT INTO log (id, seen) SELECT NEW.id, SUM(k) FROM watched WHERE id < 9",
    "CREATE TRIGGER removed AFTER DELETE ON watched FOR EACH ROW DELETE FROM log WHERE id = OLD.id",
    "CREATE FUNCTION logged (n INT) RETURNS INT DETERMINISTIC RETURN n + (SELECT COUNT(*) FROM log) % 2",
];
/// They have the same columns.
const TARGETS: [&str; 5] = ["parent", "child", "grandchild", "plain", "watched"];

fn condition(rng: &mut StdRng) -> String {
    let n = rng.random_range(1..8);
    match rng.random_range(0..6) {
        0 => "TRUE".to_owned(),
        1 => format!("t.id % {n} = 0"),
        2 => format!("t.id > {n}0"),
        3 => format!("t.k BETWEEN {n} AND {n} + 3"),
        4 => format!("t.id IN (SELECT n * {n} FROM numbers)"),
        _ => format!("t.id IN ({n}, 1{n}, 2{n}, 3{n})"),
    }
}

fn fill(table: &str, step: u32) -> String {
    // A parent has many children, so that a cascade takes several pages.
    let u = if table.ends_with("child") { "1 + n % 5" } else { "n" };
    format!(
        "INSERT IGNORE INTO {table} SELECT n, n * {step} % 10, {u}, CONCAT('c', n) FROM numbers ORDER BY n"
    )
}

fn statement(rng: &mut StdRng) -> String {
    let [table, other] = [(); 2].map(|()| TARGETS[rng.random_range(0..TARGETS.len())]);
    let (filter, n) = (condition(rng), rng.random_range(1..6));
    let ignore = if rng.random_bool(0.3) { "IGNORE" } else { "" };
    let source = format!("FROM {other} t WHERE {filter} ORDER BY id, k, u, c");
    match rng.random_range(0..25) {
        0..3 => fill(table, n),
        3 | 4 => format!("UPDATE {table} t SET k = (k + {n}) % 10, c = k WHERE {filter}"),
        5 => format!(
            "UPDATE {ignore} {table} t SET k = LEAST(k, 5), u = u + {n} WHERE {filter} ORDER BY id DESC"
        ),
        6 => format!("UPDATE {ignore} {table} t SET id = id + {n}0 WHERE {filter} ORDER BY id DESC LIMIT 40"),
        7 => format!(
            "UPDATE {ignore} plain t SET k = k * 5000 % 40000, c = CONCAT(c, 'xx') WHERE id % {n} = 0"
        ),
        8 => format!("UPDATE {table} t JOIN numbers ON n % 7 = t.k SET t.k = (t.k + 1) % 10 WHERE {filter}"),
        9 => format!("UPDATE plain t JOIN parent p USING (k) SET t.c = t.id, p.c = -p.id WHERE {filter}"),
        10 => format!("UPDATE plain t SET k = logged(k) % 10 WHERE {filter}"),
        11 | 12 => format!("DELETE {ignore} FROM {table} t WHERE {filter}"),
        13 => {
            format!("DELETE t, p FROM plain t JOIN parent p ON p.k = t.k AND p.id % 9 = {n} WHERE {filter}")
        }
        14 => format!("INSERT {ignore} INTO plain SELECT id + {n}00, k, NULL, c FROM plain WHERE id < 100"),
        15 => format!("INSERT {ignore} INTO {table} SELECT id + {n}0, k, u, c {source} LIMIT 50"),
        16 => format!("REPLACE INTO {table} SELECT id, k, u + {n}, c {source} LIMIT 50"),
        17 => format!(
            "INSERT INTO plain SELECT * {source} ON DUPLICATE KEY UPDATE plain.k = (plain.k + t.k) % 10"
        ),
        18 => format!("SELECT * {source} FOR UPDATE"),
        19 => format!("UPDATE docs SET k = k + 1 WHERE id <> {n}"),
        20 => format!("SELECT id, k, CRC32(body) FROM docs WHERE id <> {n} ORDER BY id"),
        21 => "SAVEPOINT p".to_owned(),
        22 => "ROLLBACK TO p".to_owned(),
        23 => "COMMIT".to_owned(),
        _ => "BEGIN".to_owned(),
    }
}

/// What a client learns from a statement. Of several duplicates, the error may name any.
async fn outcome(session: &mut Session, sql: &str) -> String {
    if sql.starts_with("SELECT") {
        return format!("{:?}", run(session, sql).await.expect(sql));
    }
    match session.execute(sql).await {
        Ok(StatementResult::Ok(ok)) => {
            let warnings = values(session, "SHOW WARNINGS").await;
            format!("{} {} {warnings}", ok.affected_rows, ok.info)
        }
        Ok(_) => panic!("{sql} returns rows"),
        Err(error) => {
            assert!([1062, 1264, 1305, 1406, 1451, 1452].contains(&error.code), "{sql}: {error}");
            error.code.to_string()
        }
    }
}

/// Returns each statement with its outcome, and the number of temporary files.
async fn transcript(seed: u64, shortcuts: Shortcuts) -> (Vec<(String, String)>, String) {
    let mut setup = Setup::default();
    setup.shortcuts = shortcuts;
    let database = crate::standalone::open(OpenOptions::default(), setup).await;
    let (mut session, rng) = (root(database.sql()), &mut StdRng::seed_from_u64(seed));
    let setting = match seed % 3 {
        0 => "transaction_isolation = 'REPEATABLE-READ'",
        1 => "transaction_isolation = 'READ-COMMITTED'",
        _ => "transaction_isolation = 'SERIALIZABLE'",
    };
    must(&mut session, &format!("SET {setting}, tidb_max_chunk_size = 32, tidb_executor_concurrency = 1"))
        .await;
    for sql in TABLES.iter().map(ToString::to_string).chain(TARGETS.map(|table| fill(table, 1))) {
        must(&mut session, &sql).await;
    }
    let mut statements: Vec<_> = (0..60).map(|_| statement(rng)).collect();
    let contents = TARGETS.map(|table| format!("SELECT * FROM {table} ORDER BY 1, 2, 3, 4"));
    statements.extend(contents.clone());
    statements.push("COMMIT".to_owned());
    statements.extend(contents);
    statements.push("SELECT * FROM log ORDER BY seq".to_owned());
    statements.push("SELECT id, k, CRC32(body) FROM docs ORDER BY id".to_owned());
    let mut transcript = Vec::new();
    for sql in statements {
        let outcome = outcome(&mut session, &sql).await;
        transcript.push((sql, outcome));
    }
    must(&mut session, &format!("ADMIN CHECK TABLE {}", TARGETS.join(", "))).await;
    let files = values(&mut session, "SHOW GLOBAL STATUS LIKE 'Created_tmp_files'").await;
    database.sql().close().await;
    (transcript, files)
}

#[tokio::test]
async fn spilling_changes_no_result() {
    let seeds = if std::env::var_os("TIDEWATER_FULL_TESTS").is_some() { 24 } else { 3 };
    for seed in 0..seeds {
        let (expected, no_files) = transcript(seed, Shortcuts::ALL).await;
        let (spilled, files) = transcript(seed, Shortcuts::ALL.without(Shortcut::WritesInMemory)).await;
        for (number, (expected, spilled)) in expected.iter().zip(&spilled).enumerate() {
            assert_eq!(expected, spilled, "seed {seed}, statement {number}");
        }
        assert_eq!(no_files, "Created_tmp_files 0");
        assert_ne!(files, no_files);
    }
}
