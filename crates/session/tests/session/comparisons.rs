//! Joins and subqueries agree with the plain comparison of two columns, for every pair of types.
//!
//! The oracle evaluates the operator on a cross join, and derives the other results here. `TIDEWATER_SEED` chooses the
//! order of the values, the operators and the indexes.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root, run};

const ROWS: usize = 5;

/// Values whose order or equality depends on the type in which they are compared.
const COLUMNS: &[(&str, [&str; ROWS])] = &[
    ("BIGINT", ["-1", "9", "10", "20240229", "9007199254740993"]),
    ("BIGINT UNSIGNED", ["1", "18446744073709551615", "10", "2024", "100000"]),
    ("DECIMAL(22,2)", ["0", "9.5", "10", "20240229", "NULL"]),
    ("DOUBLE", ["9.5", "0.1", "10", "9007199254740992", "0"]),
    ("VARCHAR(30) COLLATE utf8mb4_0900_ai_ci", ["'10'", "'9'", "'2024-2-29'", "'A'", "'10.0'"]),
    ("VARCHAR(30) COLLATE utf8mb4_bin", ["'a'", "'B'", "'10 '", "'2024-10-01'", "NULL"]),
    ("DATE", ["'2024-02-29'", "'0000-00-00'", "'2024-10-01'", "'2010-00-00'", "NULL"]),
    ("DATETIME(1)", ["'2024-02-29'", "'2024-02-29 00:00:00.5'", "'2025-01-01 10:00'", "0", "'2024-10-01'"]),
    ("TIME", ["'10:00'", "'9:00'", "10", "-1", "'100:00'"]),
    ("YEAR", ["2024", "0", "2010", "2009", "1901"]),
    ("ENUM('z','10','a','9','2024-02-29')", ["1", "2", "3", "4", "5"]),
];

async fn column(session: &mut Session, sql: &str) -> Vec<String> {
    match run(session, sql).await {
        Ok(Answer::Rows(rows)) => rows.concat(),
        Ok(_) => Vec::new(),
        Err(error) => panic!("{sql}: {error}"),
    }
}

async fn create_table(session: &mut Session, random: &mut StdRng) {
    let mut definition = "id INT PRIMARY KEY".to_owned();
    let mut rows: Vec<_> = (0..ROWS).map(|id| id.to_string()).collect();
    for (at, (data_type, mut values)) in COLUMNS.iter().copied().enumerate() {
        definition += &format!(", c{at} {data_type}, KEY (c{at})");
        values.shuffle(random);
        rows.iter_mut().zip(values).for_each(|(row, value)| *row += &format!(", {value}"));
    }
    column(session, "SET sql_mode = '', time_zone = '+00:00', timestamp = 1735689600").await;
    column(session, &format!("CREATE TABLE t ({definition})")).await;
    column(session, &format!("INSERT INTO t VALUES ({})", rows.join("), ("))).await;
}

/// The first of `priorities` that is among the truth values.
fn combine(truths: &[String], priorities: [&str; 3]) -> String {
    priorities.into_iter().find(|wanted| truths.iter().any(|truth| truth == wanted)).unwrap().to_owned()
}

#[tokio::test]
async fn every_form_of_a_comparison_gives_the_same_result() {
    let seed = std::env::var("TIDEWATER_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (session, random) = (&mut root(&open(Regions::One).await), &mut StdRng::seed_from_u64(seed));
    create_table(session, random).await;
    for (left, right) in (0..COLUMNS.len().pow(2)).map(|pair| (pair / COLUMNS.len(), pair % COLUMNS.len())) {
        let op = ["=", "=", "<", ">=", "<>"].choose(random).unwrap();
        let inner = format!("t b {} INDEX (c{right})", if random.random() { "FORCE" } else { "IGNORE" });
        let condition = format!("a.c{left} {op} b.c{right}");
        let truths = column(session, &format!("SELECT {condition} FROM t a, t b ORDER BY a.id, b.id")).await;
        let per_row = |derive: fn(&[String]) -> String| truths.chunks(ROWS).map(derive).collect::<Vec<_>>();
        let counts = per_row(|row| row.iter().filter(|truth| *truth == "1").count().to_string());
        let any = per_row(|row| combine(row, ["1", "NULL", "0"]));
        let all = per_row(|row| combine(row, ["0", "NULL", "1"]));
        for (query, expected) in [
            (format!("COUNT(b.id) FROM t a LEFT JOIN {inner} ON {condition} GROUP BY a.id"), &counts),
            (format!("(SELECT COUNT(*) FROM {inner} WHERE {condition}) FROM t a"), &counts),
            (
                format!("(SELECT /*+ NO_DECORRELATE() */ COUNT(*) FROM {inner} WHERE {condition}) FROM t a"),
                &counts,
            ),
            (format!("a.c{left} {op} ANY (SELECT b.c{right} FROM {inner}) FROM t a"), &any),
            (format!("a.c{left} {op} ALL (SELECT b.c{right} FROM {inner}) FROM t a"), &all),
        ] {
            let sql = format!("SELECT {query} ORDER BY a.id");
            assert_eq!(column(session, &sql).await, *expected, "seed {seed}: {sql}");
        }
    }
}
