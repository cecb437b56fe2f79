//! Extremes, first matches and the first rows of an order are read from the end of an index, however the table and the
//! range are named. The oracle is the same data without secondary indexes.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root};
use crate::nodes::{must, values};

const ROWS: usize = 3_000;
const QUERIES: usize = 147;

/// `computed` has an unread virtual column.
const TABLES: [&str; 4] = ["plain", "computed", "shown", "(SELECT * FROM plain)"];
const RANGES: [&str; 6] = ["k = ?", "? = k", "k <=> ?", "k IS NULL", "NOT k", "e = 'b'"];
const SHAPES: [&str; 21] = [
    "SELECT MAX(n) FROM TABLE t WHERE RANGE",
    "SELECT MIN(n), MAX(n) FROM TABLE t WHERE RANGE",
    "SELECT MIN(id), MAX(id) FROM TABLE t",
    "SELECT t.n FROM owner o JOIN TABLE t ON t.k = o.k WHERE o.id = ? ORDER BY t.n DESC LIMIT 3",
    "SELECT t.id, o.id FROM TABLE t JOIN owner o USING (k) WHERE o.name = 'o?' ORDER BY t.n LIMIT 2, 3",
    "SELECT n FROM TABLE t WHERE k = (SELECT k FROM owner WHERE id = ?) ORDER BY n LIMIT 3",
    "SELECT id FROM owner o WHERE id = ? AND NOT EXISTS (SELECT * FROM TABLE t WHERE t.k = o.k)",
    "SELECT EXISTS (SELECT * FROM TABLE t WHERE t.k = o.k AND t.id > o.id) FROM owner o WHERE id = ?",
    "SELECT t.id FROM owner o JOIN TABLE t ON t.k = o.k WHERE o.id = 3 ORDER BY t.id LIMIT 2",
    "SELECT id FROM plain WHERE (k, n) IN (SELECT k, id FROM TABLE t WHERE id IN (?, 4, 8, 9)) ORDER BY id",
    "SELECT id FROM owner WHERE id <> ? AND k NOT IN (SELECT id FROM TABLE t) ORDER BY id",
    "SELECT id FROM owner WHERE id = ? AND k NOT IN (SELECT k FROM TABLE t)",
    "SELECT id FROM owner WHERE k NOT IN (SELECT id FROM TABLE t WHERE id > ? * 1000) ORDER BY id",
    "SELECT id FROM owner o WHERE id = ? AND EXISTS (SELECT * FROM TABLE t WHERE e = 'b' AND t.n = o.k + 4)",
    "SELECT o.id, t.id FROM owner o JOIN TABLE t ON e = 'b' AND t.n = o.k + 4 WHERE o.id <> ? ORDER BY 1",
    "SELECT (SELECT id FROM TABLE t WHERE e = 'c' AND n > o.k ORDER BY n LIMIT 1) FROM owner o ORDER BY id",
    "SELECT o.name FROM owner o LEFT JOIN TABLE t ON t.id = o.k + 9 ORDER BY o.id",
    "SELECT id FROM TABLE t WHERE n > (SELECT AVG(k) FROM owner WHERE id <> ?) ORDER BY id LIMIT 3",
    "SELECT id FROM TABLE t WHERE n > ALL (SELECT k FROM owner WHERE id < 4 - ?) ORDER BY id DESC LIMIT 3",
    "SELECT id FROM owner WHERE id <> ? AND (name = 'o1' OR k IN (SELECT id FROM TABLE t)) ORDER BY id",
    "SELECT id FROM owner WHERE id = ? AND k NOT IN (SELECT k FROM TABLE t WHERE k IS NOT NULL)",
];

async fn load(session: &mut Session, database: &str, keys: &str) {
    let columns = format!("id INT PRIMARY KEY, k INT, e ENUM('a', 'b', 'c'), n INT {keys}");
    // Owner 3 has no rows, owner 4 has a NULL key, and owner 5 does not exist.
    let setup = format!(
        "SET cte_max_recursion_depth = {ROWS}; CREATE DATABASE {database}; USE {database};
         CREATE TABLE plain ({columns});
         CREATE TABLE computed ({columns}, g INT AS (n % 7));
         CREATE VIEW shown AS SELECT * FROM computed;
         CREATE TABLE owner (id INT PRIMARY KEY, k INT, name CHAR(2) UNIQUE);
         INSERT INTO owner VALUES (0, 2, 'o0'), (1, 0, 'o1'), (2, 1, 'o2'), (3, 7, 'o3'), (4, NULL, 'o4');
         INSERT INTO plain WITH RECURSIVE r (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i < {ROWS})
         SELECT i, NULLIF(i % 4, 3), 1 + i % 3, NULLIF(i * 7919 % 3001, 1) FROM r;
         INSERT INTO computed (id, k, e, n) SELECT * FROM plain;
         ANALYZE TABLE plain, computed, owner"
    );
    must(session, &setup).await;
}

async fn rows_read(session: &mut Session, sql: &str) -> usize {
    let Answer::Rows(plan) = must(session, &format!("EXPLAIN ANALYZE {sql}")).await else { panic!("{sql}") };
    let scans = plan.iter().filter(|node| node[0].contains("Scan"));
    scans.map(|node| node[2].parse::<usize>().expect("a number of rows")).sum()
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn few_rows_are_read_and_equal_those_of_a_scan() {
    let database = open(Regions::One).await;
    let [mut indexed, mut scanned] = [(); 2].map(|()| root(&database));
    load(&mut indexed, "indexed", ", KEY (k, n), KEY (e, n)").await;
    load(&mut scanned, "scanned", "").await;
    let mut rng = StdRng::seed_from_u64(1);
    let mut wide = Vec::new();
    for shape in SHAPES.iter().cycle().take(QUERIES) {
        let [table, range, lock] = [&TABLES[..], &RANGES[..], &["", " FOR UPDATE"][..]]
            .map(|choices| *choices.choose(&mut rng).unwrap());
        let template = shape.replace("TABLE", table).replace("RANGE", range) + lock;
        // The later executions use a cached plan.
        for execution in 0..4 {
            let sql = template.replace('?', &rng.random_range(0..6).to_string());
            assert_eq!(values(&mut indexed, &sql).await, values(&mut scanned, &sql).await, "{sql}");
            if execution == 0 && rows_read(&mut indexed, &sql).await > ROWS / 6 {
                wide.push(sql);
            }
        }
    }
    assert!(wide.is_empty(), "these read a whole range: {wide:#?}");
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_search_without_a_match_is_not_repeated_for_each_outer_row() {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    load(&mut session, "indexed", ", KEY (k), KEY (n) INVISIBLE").await;
    for (search, is_repeated) in [
        ("plain t WHERE t.k = o.k", true),
        ("plain t IGNORE INDEX (k) WHERE t.k = o.k", false),
        ("plain t WHERE t.n = o.k", false),
        ("plain t WHERE t.k = o.k AND t.id > o.id", true),
        ("plain t WHERE t.k = o.k AND t.n < o.id", false),
    ] {
        let sql = format!("EXPLAIN DELETE FROM owner o WHERE NOT EXISTS (SELECT * FROM {search})");
        let Answer::Rows(plan) = must(&mut session, &sql).await else { panic!("{sql}") };
        assert_eq!(plan.iter().any(|node| node[0].contains("Apply")), is_repeated, "{sql}");
    }
    database.close().await;
}

#[tokio::test(crate = "testkit", start_paused = true)]
async fn a_range_between_outer_values_is_read_from_an_index() {
    let database = open(Regions::One).await;
    let [mut indexed, mut scanned] = [(); 2].map(|()| root(&database));
    load(&mut indexed, "indexed", ", KEY (n)").await;
    load(&mut scanned, "scanned", "").await;
    // Without locks, comparing all pairs of these small tables is cheaper. A derived table is not locked.
    let shapes = [
        "o.id, t.id FROM owner o JOIN TABLE t ON BAND ORDER BY 1, 2 FOR SHARE",
        "o.id, t.id FROM owner o LEFT JOIN TABLE t ON BAND AND t.k <> o.id ORDER BY 1, 2 FOR UPDATE",
        "o.id, COUNT(*) FROM TABLE t, owner o WHERE BAND GROUP BY 1 ORDER BY 1 FOR UPDATE",
    ];
    let bands = [
        "t.n BETWEEN LOW AND HIGH",
        "LOW < t.n AND HIGH > t.n",
        "t.n >= LOW AND t.n < HIGH",
        "t.n <= HIGH AND t.n > LOW",
    ];
    let bounds = ["o.k", "o.id", "o.k + ?", "o.id * ?", "o.k - ?", "o.id + o.k"];
    let mut rng = StdRng::seed_from_u64(1);
    for shape in shapes.iter().cycle().take(24) {
        let [table, band, low, high] = [&TABLES[..3], &bands[..], &bounds[..], &bounds[..]]
            .map(|choices| *choices.choose(&mut rng).unwrap());
        let band = band.replace("LOW", low).replace("HIGH", high);
        let sql = format!("SELECT {shape}").replace("TABLE", table).replace("BAND", &band);
        let sql = sql.replace('?', &rng.random_range(0..9).to_string());
        assert_eq!(values(&mut indexed, &sql).await, values(&mut scanned, &sql).await, "{sql}");
        assert!(rows_read(&mut indexed, &sql).await < ROWS / 6, "{sql}");
    }
    database.close().await;
}
