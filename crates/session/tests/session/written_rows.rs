//! A transaction finds the rows that it has written by every index, and looks at no others.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Regions, open, root};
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
    must(&mut session, &format!("CREATE TABLE t (id INT PRIMARY KEY, a INT, s TEXT, KEY (a)); {fill}")).await;
    // Each row that is checked warns that its text is no number.
    for (condition, checked) in [("a = 7", "2"), ("id BETWEEN 4 AND 5", "2"), ("a + 0 = 7", "100")] {
        let query = format!("SELECT COUNT(*) FROM t WHERE s + 0 = 0 AND {condition}");
        assert_eq!(values(&mut session, &query).await, "2");
        assert_eq!(values(&mut session, "SELECT @@warning_count").await, checked, "{condition}");
    }
    assert_eq!(values(&mut session, "SELECT MAX(id) FROM t WHERE s + 0 = 0").await, "99");
    assert_eq!(values(&mut session, "SELECT @@warning_count < 100").await, "1");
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
