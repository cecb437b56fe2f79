//! Values that functions and joins make long give the results of short ones, in any operator.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Answer, Regions, open, root, run};

const ROWS: usize = 300;
/// For all rows together, this exceeds the largest column.
const LONG_BYTES: usize = 230_000;

/// `$` is a long computed value, and `~` the same for table `b`. Their order is that of their first characters.
const QUERIES: [&str; 15] = [
    "SELECT id, RIGHT($, 3) FROM t a WHERE RIGHT($, 1) > '2' ORDER BY id",
    "SELECT id FROM t a ORDER BY $, id",
    "SELECT id FROM t a ORDER BY $ DESC, id LIMIT 3, 5",
    "SELECT COUNT(*), MIN(id) FROM t a GROUP BY $ ORDER BY 2",
    "SELECT k, LEFT(MAX($), 3) FROM t a GROUP BY k WITH ROLLUP ORDER BY k",
    "SELECT COUNT(DISTINCT $) FROM t a",
    "SELECT a.id, b.id FROM t a JOIN t b ON $ = ~ AND b.id < 9 ORDER BY 1, 2",
    "SELECT a.id FROM t a LEFT JOIN t b ON b.id = a.k AND $ > ~ WHERE b.id IS NULL ORDER BY 1",
    "SELECT id FROM t a WHERE $ NOT IN (SELECT ~ FROM t b WHERE b.id < 5) ORDER BY id",
    "SELECT id, RANK() OVER (ORDER BY $) FROM t a ORDER BY id",
    "SELECT id, LEFT(LAG($) OVER (ORDER BY id), 3) FROM t a ORDER BY id",
    "SELECT id, LEFT(v, 3) FROM t a, JSON_TABLE(JSON_ARRAY($), '#[*]' COLUMNS (v LONGBLOB PATH '#')) j ORDER BY id",
    "SELECT a.id, (SELECT LEFT(~, 3) FROM t b WHERE b.id >= a.k ORDER BY b.id LIMIT 1) FROM t a ORDER BY 1",
    "SELECT COUNT(*), SUM(n) FROM (SELECT $ AS x, id FROM t a ORDER BY id LIMIT 2) d,
        LATERAL (SELECT k AS n FROM t b WHERE b.id > d.id LIMIT 280) l WHERE LEFT(x, 2) > n",
    "SELECT LEFT(GREATEST(x, '3'), 3), n FROM (SELECT $ AS x, @n := @n + 1 AS n FROM t a, (SELECT @n := 0) z) d
        ORDER BY n",
];

#[tokio::test]
async fn long_computed_values_give_the_results_of_short_ones() {
    for seed in 0..testkit::seeds(1, 10) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let session = &mut root(&open(Regions::One).await);
        let mut row = |id| match random.random_range(0..30) {
            0 => format!("({id}, NULL)"),
            _ => format!("({id}, {})", random.random_range(10..50)),
        };
        let rows = (0..ROWS).map(&mut row).collect::<Vec<_>>().join(", ");
        let table = format!("CREATE TABLE t (id INT PRIMARY KEY, k INT); INSERT INTO t VALUES {rows}");
        run(session, &table).await.unwrap();
        // Binary strings need no weights, which are slow to compute in a test build.
        run(session, "SET NAMES utf8mb4 COLLATE utf8mb4_0900_bin").await.unwrap();
        for query in QUERIES {
            let [long, short] = [LONG_BYTES, 5].map(|bytes| {
                let value = |table| format!("CONCAT({table}.k, SPACE({bytes}), {table}.k)");
                query.replace('$', &value("a")).replace('~', &value("b")).replace('#', "$")
            });
            let expected = run(session, &short).await.unwrap();
            assert!(matches!(&expected, Answer::Rows(rows) if !rows.is_empty()), "{short}");
            assert_eq!(run(session, &long).await.unwrap(), expected, "seed {seed}: {long}");
        }
    }
}

#[tokio::test]
async fn documents_from_stored_functions_are_counted_and_batched_like_strings() {
    let session = &mut root(&open(Regions::One).await);
    let rows = (0..60).map(|id| format!("({id})")).collect::<Vec<_>>().join(", ");
    let setup = format!(
        "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES {rows};
        CREATE FUNCTION f(id INT, n INT) RETURNS JSON DETERMINISTIC RETURN JSON_ARRAY(id, SPACE(n));
        SET tidb_mem_quota_query = 4 << 20"
    );
    run(session, &setup).await.unwrap();
    run(session, "SELECT SUM(JSON_LENGTH(f(id, 100000))) FROM t").await.unwrap();
    let too_long = run(session, "SELECT SUM(JSON_LENGTH(f(id, 5000000))) FROM t WHERE id < 1").await;
    assert_eq!(too_long.unwrap_err().code, 8175);
}

#[tokio::test]
async fn json_table_does_not_copy_its_document_into_its_rows() {
    let session = &mut root(&open(Regions::One).await);
    let table = "CREATE TABLE t (id INT PRIMARY KEY, j JSON);
        INSERT INTO t VALUES (1, CONCAT('[', REPEAT('1, ', 4999), '2]'));
        SET GLOBAL tidb_enable_tmp_storage_on_oom = OFF; SET tidb_mem_quota_query = 16 << 20";
    run(session, table).await.unwrap();
    // The sort would hold 325 MB of documents.
    let query = "SELECT id, v FROM t, JSON_TABLE(j, '$[*]' COLUMNS (v INT PATH '$')) e ORDER BY v DESC";
    let Answer::Rows(rows) = run(session, query).await.unwrap() else { panic!("expected rows") };
    assert_eq!((rows.len(), &rows[0][1][..], &rows[1][1][..]), (5000, "2", "1"));
}
