//! A transaction finds the rows that it has written by every index, and looks at no others.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tidewater_embedded::OpenOptions;
use tidewater_embedded::internal::Setup;
use tidewater_session::Session;
use tidewater_types::internal::{Shortcut, Shortcuts};

use crate::harness::{Answer, Regions, open, root};
use crate::nodes::{must, values};

const COLUMNS: &str =
    "id BIGINT UNSIGNED NOT NULL, a INT, b INT, s VARCHAR(9) COLLATE utf8mb4_general_ci NOT NULL,
    at TIMESTAMP NULL, v INT AS (a + b)";
const KEYS: &str = "KEY (a, b), KEY (s(2)), KEY (at), KEY (v)";
/// What stands before the name of the table, and behind its keys.
const SHAPES: [(&str, &str); 5] = [
    ("TABLE", ", PRIMARY KEY (id))"),
    ("TABLE", ")"),
    ("TABLE", ", PRIMARY KEY (s, id) CLUSTERED)"),
    ("TABLE", ", PRIMARY KEY (id), KEY (b) GLOBAL) PARTITION BY HASH (id) PARTITIONS 3"),
    ("TEMPORARY TABLE", ", PRIMARY KEY (id))"),
];

fn condition(rng: &mut StdRng) -> String {
    let n = rng.random_range(0..8);
    match rng.random_range(0..10) {
        0 => format!("a = {n}"),
        1 => format!("a IN ({n}, 3) AND b > 2"),
        2 => format!("a IS NULL OR b = {n}"),
        3 => format!("s IN ('K{n}1', 'k{n}0 ')"),
        4 => format!("s LIKE 'k{n}%'"),
        5 => format!("at = '2020-01-01 0{n}:00'"),
        6 => format!("v = {n}"),
        7 => format!("b = {n}"),
        8 => format!("id BETWEEN {n}0 AND {n}9 OR id > 18446744073709551600"),
        _ => format!("a = {n} AND b = 1 AND id > 9"),
    }
}

fn insert(rng: &mut StdRng, id: u64) -> String {
    let [a, b, s, hour] = [(); 4].map(|()| rng.random_range(0..8));
    let id = if id.is_multiple_of(5) { u64::MAX - id } else { id };
    format!(
        "INSERT INTO $ VALUES ({id}, NULLIF({a}, 7), {b}, 'k{s}{}', '2020-01-01 0{hour}:00', DEFAULT)",
        id % 2
    )
}

#[tokio::test]
async fn keys_find_what_a_table_without_keys_has() {
    for (seed, (kind, shape)) in (0..).zip(SHAPES) {
        let (mut session, rng) = (root(&open(Regions::One).await), &mut StdRng::seed_from_u64(seed));
        let tables = format!(
            "SET time_zone = '+03:00'; CREATE {kind} t ({COLUMNS}, {KEYS} {shape}; CREATE TABLE bare ({COLUMNS});
            CREATE TABLE u (n INT); INSERT INTO u VALUES (1), (4), (4), (NULL); BEGIN"
        );
        must(&mut session, &tables).await;
        for step in 0..160 {
            let change = match (step, rng.random_range(0..12)) {
                (40, _) => "COMMIT; BEGIN; SAVEPOINT p".to_owned(),
                (..40, _) | (_, 0..4) => insert(rng, step),
                (_, 4 | 5) => format!("UPDATE $ SET b = (b + 1) % 8 WHERE {}", condition(rng)),
                (_, 6) => format!("UPDATE $ SET a = b, s = CONCAT('K', b, 1) WHERE {}", condition(rng)),
                (_, 7) => format!("DELETE FROM $ WHERE id % 3 = 0 AND ({})", condition(rng)),
                (_, 8) => "ROLLBACK TO p".to_owned(),
                _ => "SAVEPOINT p".to_owned(),
            };
            let rows = match step % 16 {
                0 => "u JOIN $ x ON x.a = u.n".to_owned(),
                1 => "u JOIN $ x ON x.id = u.n".to_owned(),
                2 => "(SELECT * FROM $ ORDER BY id DESC LIMIT 40) x".to_owned(),
                3 => "(SELECT * FROM $ WHERE id > 3 ORDER BY id LIMIT 20, 50) x".to_owned(),
                4 => "(SELECT * FROM $ ORDER BY s DESC, id DESC LIMIT 40) x".to_owned(),
                5 | 6 => {
                    let (n, desc) = (rng.random_range(1..30), ["", "DESC"][rng.random_range(0..2)]);
                    let order = ["a $, b $", "at $", "v $", "b $"][rng.random_range(0..4)];
                    let order = format!("{order}, id $").replace('$', desc);
                    format!("(SELECT * FROM $ WHERE a > 1 OR b > 3 ORDER BY {order} LIMIT {n}) x")
                }
                _ => format!("$ x WHERE {}", condition(rng)),
            };
            let query = format!("SELECT /*+ INL_JOIN(x) */ id, a, b, s FROM {rows} ORDER BY id");
            must(&mut session, &["t", "bare"].map(|table| change.replace('$', table)).join("; ")).await;
            let expected = values(&mut session, &query.replace('$', "bare")).await;
            assert_eq!(
                values(&mut session, &query.replace('$', "t")).await,
                expected,
                "{shape} {step}: {query}"
            );
        }
    }
}

#[tokio::test]
async fn a_lookup_checks_only_the_written_rows_in_its_ranges() {
    let mut session = root(&open(Regions::One).await);
    let rows: Vec<_> = (0..100).map(|id| format!("({id}, {}, 'x')", id / 2)).collect();
    let fill = format!("BEGIN; INSERT INTO t VALUES {}", rows.join(", "));
    must(&mut session, &format!("CREATE TABLE t (id INT PRIMARY KEY, a INT, s CHAR, KEY (a)); {fill}")).await;
    // Each row that is checked warns that its text is no number.
    for (condition, checked) in [("a = 7", "2"), ("id BETWEEN 4 AND 5", "2"), ("CONCAT(a) = 7", "100")] {
        let query = format!("SELECT COUNT(*) FROM t WHERE s + 0 = 0 AND {condition}");
        assert_eq!(values(&mut session, &query).await, "2");
        assert_eq!(values(&mut session, "SELECT @@warning_count").await, checked, "{condition}");
    }
    assert_eq!(values(&mut session, "SELECT MAX(id) FROM t WHERE s + 0 = 0").await, "99");
    assert_eq!(values(&mut session, "SELECT @@warning_count < 100").await, "1");
    for (rest, expected) in [
        ("AND a > 3 ORDER BY a, id", "8 9 10"),
        ("ORDER BY a DESC, id DESC", "99 98 97"),
        ("AND a > 6", "14 15 16"),
    ] {
        let query = format!("SELECT id FROM t FORCE INDEX (a) WHERE s + 0 = 0 {rest} LIMIT 3");
        assert_eq!(values(&mut session, &query).await, expected);
        assert_eq!(values(&mut session, "SELECT @@warning_count").await, "3", "{rest}");
    }
}

#[tokio::test]
async fn a_changed_row_is_found_by_an_entry_that_the_snapshot_lacks() {
    let database = open(Regions::One).await;
    let (mut session, mut other) = (root(&database), root(&database));
    must(
        &mut session,
        "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, KEY (a)); INSERT INTO t VALUES (1, 1, 0)",
    )
    .await;
    must(&mut session, "BEGIN; SELECT * FROM t").await;
    must(&mut other, "UPDATE t SET a = 2").await;
    must(&mut session, "UPDATE t SET b = 5").await;
    assert_eq!(values(&mut session, "SELECT * FROM t FORCE INDEX (a) WHERE a = 2").await, "1 2 5");
    assert_eq!(values(&mut session, "SELECT COUNT(*) FROM t FORCE INDEX (a) WHERE a = 1").await, "0");
}

#[tokio::test]
async fn a_unique_key_follows_a_row_that_changed_after_the_snapshot() {
    let database = open(Regions::One).await;
    let (mut session, mut other) = (root(&database), root(&database));
    must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, u INT UNIQUE, n INT)").await;
    let (renamed, replaced) = ("UPDATE t SET u = 8", "UPDATE t SET u = 8; INSERT INTO t VALUES (2, 7, 0)");
    let upsert = "INSERT INTO t VALUES (3, 8, 0) ON DUPLICATE KEY UPDATE n = 5";
    for (committed, own, expected) in [
        ("INSERT INTO t VALUES (2, 8, 0)", upsert, ["1 7 0", "2 8 5"]),
        (renamed, "UPDATE t SET n = 5", ["", "1 8 5"]),
        (renamed, "DELETE FROM t", ["", ""]),
        (replaced, "DELETE FROM t WHERE id = 2", ["1 7 0", ""]),
        (replaced, "UPDATE t SET n = 5 WHERE id = 2", ["2 7 5", ""]),
    ] {
        must(&mut session, "DELETE FROM t; INSERT INTO t VALUES (1, 7, 0); BEGIN; SELECT * FROM t").await;
        must(&mut other, committed).await;
        must(&mut session, own).await;
        for (key, expected) in [7, 8].into_iter().zip(expected) {
            for condition in [format!("u = {key}"), format!("u IN ({key}, 9)")] {
                let found = values(&mut session, &format!("SELECT * FROM t WHERE {condition}")).await;
                assert_eq!(found, expected, "{committed}; {own}; {condition}");
            }
        }
        must(&mut session, "COMMIT").await;
    }
}

const UNIQUE_COLUMNS: &str =
    "id INT NOT NULL, u INT NOT NULL, s VARCHAR(9) COLLATE utf8mb4_general_ci, a INT,
    n INT DEFAULT 0, j JSON, v INT AS (u + 1), KEY (a, n), KEY ((CAST(j AS UNSIGNED ARRAY)))";
const UNIQUE_SHAPES: [&str; 5] = [
    "PRIMARY KEY (id), UNIQUE (u), UNIQUE (s), UNIQUE (v))",
    "PRIMARY KEY (id) NONCLUSTERED, UNIQUE (u), UNIQUE (s(3)), UNIQUE ((u * 2)))",
    "PRIMARY KEY (s, id) CLUSTERED, UNIQUE (u))",
    "PRIMARY KEY (id), UNIQUE (u) GLOBAL, UNIQUE (s) GLOBAL) PARTITION BY HASH (id) PARTITIONS 3",
    "KEY (id), UNIQUE (u)) PARTITION BY HASH (u) PARTITIONS 3",
];
/// Queries for a number `#`, which may look up a unique key. The first column is that key.
const LOOKUPS: [&str; 9] = [
    "SELECT id, u, n FROM $ WHERE id = #",
    "SELECT u, id, n FROM $ WHERE u = #",
    "SELECT u, id, n + 1 FROM $ WHERE u = #",
    "SELECT u, id, n FROM $ WHERE u IN (#, 1, 3, 5, 7)",
    "SELECT u FROM $ WHERE u IN (#, 0, 2, 4, 6) ORDER BY u DESC",
    "SELECT LOWER(s), id, n FROM $ WHERE s = 'K#'",
    "SELECT LOWER(s), id, n FROM $ WHERE s IN ('K#', 'k1', 'k2')",
    "SELECT v, id, n FROM $ WHERE v = #",
    "SELECT u, id, n FROM $ WHERE u * 2 = 2 * #",
];
const SCANS: [&str; 8] = [
    "SELECT u FROM $ WHERE u BETWEEN # AND # + 3",
    "SELECT u FROM $ WHERE u > # ORDER BY u LIMIT 1, 2",
    "SELECT id, u, n FROM $ WHERE a = # % 3",
    "SELECT id, u, n FROM $ WHERE # MEMBER OF (j)",
    "SELECT MAX(u) FROM $ WHERE u < #",
    "SELECT COUNT(*) FROM $",
    "SELECT /*+ INL_JOIN(t) */ id, u, n FROM numbers JOIN $ ON u = k",
    "SELECT /*+ INL_JOIN(t) */ u FROM numbers JOIN $ ON u = k",
];

fn unique_change(rng: &mut StdRng) -> String {
    let [id, u, s, a] = [(); 4].map(|()| rng.random_range(0..10));
    let row = format!("INTO t (id, u, s, a, j) VALUES ({id}, {u}, 'k{s}', {a} % 3, '[{a}, {s}]')");
    match rng.random_range(0..10) {
        0 | 1 => format!("INSERT {row} ON DUPLICATE KEY UPDATE n = n + 1"),
        2 => format!("REPLACE {row}"),
        3 => format!("DELETE FROM t WHERE id = {id}"),
        4 | 5 => format!("UPDATE t SET n = n + 1 WHERE a = {a} % 3"),
        6 => format!("UPDATE IGNORE t SET id = {id} WHERE u = {u}"),
        7 => format!("UPDATE IGNORE t SET s = 'K{s}', j = '[{a}]' WHERE u = {u}"),
        _ => format!("UPDATE IGNORE t SET u = {u}, a = {a} % 3 WHERE id = {id}"),
    }
}

async fn sorted_rows(session: &mut Session, query: &str) -> Vec<Vec<String>> {
    let Answer::Rows(mut rows) = must(session, query).await else { panic!("{query} gives no rows") };
    rows.sort();
    rows
}

#[tokio::test]
async fn keys_find_what_a_scan_finds_when_written_rows_are_newer_than_the_snapshot() {
    for (seed, shape) in (0_u64..).zip(UNIQUE_SHAPES) {
        let (mut setup, rng) = (Setup::default(), &mut StdRng::seed_from_u64(seed));
        setup.shortcuts = if seed.is_multiple_of(3) {
            Shortcuts::ALL.without(Shortcut::WritesInMemory)
        } else {
            Shortcuts::ALL
        };
        let database = crate::standalone::open(OpenOptions::default(), setup).await;
        let (mut session, mut other) = (root(database.sql()), root(database.sql()));
        must(&mut session, &format!("CREATE TABLE t ({UNIQUE_COLUMNS}, {shape}")).await;
        must(&mut session, "CREATE TABLE numbers (k INT); INSERT INTO numbers VALUES (1), (4), (5), (8)")
            .await;
        for step in 0..36_u32 {
            if step.is_multiple_of(4) {
                must(&mut session, "COMMIT; BEGIN; SELECT * FROM t; SAVEPOINT p").await;
                for _ in 0..10 {
                    must(&mut other, &unique_change(rng)).await;
                }
            }
            let before = ["SAVEPOINT p", "ROLLBACK TO p", "DO 0", "DO 0"][rng.random_range(0..4)];
            must(&mut session, &format!("{before}; {}; {}", unique_change(rng), unique_change(rng))).await;
            for template in LOOKUPS.into_iter().chain(SCANS) {
                let query = template.replace('#', &rng.random_range(0..10_u8).to_string());
                let found = sorted_rows(&mut session, &query.replace('$', "t")).await;
                let mut expected = sorted_rows(&mut session, &query.replace('$', "t USE INDEX ()")).await;
                // A written row and one of the snapshot can have the same key, and a lookup returns only one.
                if LOOKUPS.contains(&template) {
                    expected.retain(|row| found.contains(row) || found.iter().all(|own| own[0] != row[0]));
                    expected.dedup_by(|row, before| {
                        row == before && found.iter().filter(|own| *own == row).count() == 1
                    });
                }
                assert_eq!(found, expected, "{shape} {step}: {query}");
            }
        }
    }
}

#[tokio::test]
async fn a_locking_scan_fetches_no_row_for_the_entries_that_its_transaction_has_deleted() {
    let mut session = root(&open(Regions::One).await);
    let rows: Vec<_> = (0..100).map(|id| format!("({id}, 0, 'x')")).collect();
    must(&mut session, "CREATE TABLE t (id INT PRIMARY KEY, state INT, s TEXT, KEY (state))").await;
    must(&mut session, &format!("INSERT INTO t VALUES {}; BEGIN", rows.join(", "))).await;
    must(&mut session, "UPDATE t SET state = 1 WHERE id < 40 OR id >= 60").await;
    for (direction, expected) in [("ASC", "40 x 41 x"), ("DESC", "59 x 58 x")] {
        let query =
            format!("SELECT id, s FROM t FORCE INDEX (state) WHERE state = 0 ORDER BY id {direction}");
        let before = seeks(&mut session).await;
        assert_eq!(values(&mut session, &format!("{query} LIMIT 2 FOR UPDATE")).await, expected);
        assert!(seeks(&mut session).await - before < 5, "{direction}");
    }
}

async fn seeks(session: &mut Session) -> u64 {
    let status = values(session, "SHOW STATUS LIKE 'Handler_read_key'").await;
    status.trim_start_matches("Handler_read_key ").parse().unwrap()
}
