//! Orders that include columns with a single value, against a model.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Answer, Regions, open, root, run};

const COLUMNS: [&str; 4] = ["id", "a", "b", "c"];
const KEYS: [&str; 5] = [
    "PRIMARY KEY (id), KEY k (a, b, c)",
    "PRIMARY KEY (id), KEY k (b DESC, a)",
    "PRIMARY KEY (id), KEY k (c)",
    "UNIQUE KEY k (a, id)",
    "KEY k (c, a)",
];

type Row = [Option<i64>; 4];
type Test = Box<dyn Fn(Option<i64>) -> bool>;

fn insert(random: &mut SmallRng, rows: &mut Vec<Row>, count: usize) -> String {
    let mut tuples = Vec::new();
    for _ in 0..count {
        let mut row = [(); 4].map(|()| Some(random.random_range(0..4)).filter(|value| *value > 0));
        row[0] = Some(rows.len() as i64 * 37 % 101);
        rows.push(row);
        tuples.push(row.map(|value| value.map_or("NULL".to_owned(), |value| value.to_string())).join(", "));
    }
    format!("INSERT INTO t VALUES ({})", tuples.join("), ("))
}

/// The last three leave several values.
fn condition(random: &mut SmallRng, column: &str) -> (String, Test) {
    let n = random.random_range(1..4);
    match random.random_range(0..8) {
        0 | 1 => (format!("{column} = {n}"), Box::new(move |value| value == Some(n))),
        2 => (format!("{n} <=> {column}"), Box::new(move |value| value == Some(n))),
        3 => (format!("{column} IS NULL"), Box::new(|value| value.is_none())),
        4 => ("TRUE".to_owned(), Box::new(|_| true)),
        5 => (format!("{column} >= {n}"), Box::new(move |value| value >= Some(n))),
        6 => (format!("{column} % 2 = 1"), Box::new(|value| value.is_some_and(|value| value % 2 == 1))),
        _ => (
            format!("({column} = {n} OR {column} IS NULL)"),
            Box::new(move |value| value.is_none_or(|value| value == n)),
        ),
    }
}

/// Returns a query, and the IDs that it must find.
fn query(random: &mut SmallRng, rows: &[Row]) -> (String, Vec<String>) {
    let (mut found, mut conditions) = (rows.to_vec(), Vec::new());
    for (at, column) in COLUMNS.iter().enumerate().skip(1) {
        let (text, test) = condition(random, column);
        found.retain(|row| test(row[at]));
        conditions.push(text);
    }
    let is_desc = random.random_bool(0.5);
    let mut order: Vec<_> = (0..random.random_range(1..4)).map(|_| random.random_range(1..4)).collect();
    order.push(0);
    let order: Vec<_> = order.into_iter().map(|at: usize| (at, is_desc != random.random_bool(0.2))).collect();
    for &(at, is_desc) in order.iter().rev() {
        found.sort_by(|one, other| if is_desc { other[at].cmp(&one[at]) } else { one[at].cmp(&other[at]) });
    }
    let items: Vec<_> = order
        .iter()
        .map(|&(at, is_desc)| format!("{} {}", COLUMNS[at], if is_desc { "DESC" } else { "" }))
        .collect();
    let hint = ["", "FORCE INDEX (k)", "IGNORE INDEX (k)"][random.random_range(0..3)];
    let (limit, lock) = (random.random_range(1..6), ["", "FOR UPDATE"][random.random_range(0..2)]);
    let (conditions, items) = (conditions.join(" AND "), items.join(", "));
    let sql = format!("SELECT id FROM t {hint} WHERE {conditions} ORDER BY {items} LIMIT {limit} {lock}");
    (sql, found.iter().take(limit).map(|row| row[0].unwrap().to_string()).collect())
}

#[tokio::test]
async fn rows_are_in_order_whichever_columns_are_fixed() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    for seed in 0..testkit::seeds(5, 100) {
        let (random, mut rows) = (&mut SmallRng::seed_from_u64(seed), Vec::new());
        let keys = KEYS[seed as usize % KEYS.len()];
        let create = format!("DROP TABLE IF EXISTS t; CREATE TABLE t (id INT, a INT, b INT, c INT, {keys})");
        run(session, &create).await.unwrap();
        // The second batch stays uncommitted.
        for (count, before) in [(70, "COMMIT"), (30, "BEGIN")] {
            run(session, &format!("{before}; {}", insert(random, &mut rows, count))).await.unwrap();
            for _ in 0..20 {
                let (sql, expected) = query(random, &rows);
                let Ok(Answer::Rows(found)) = run(session, &sql).await else { panic!("seed {seed}: {sql}") };
                assert_eq!(found.concat(), expected, "seed {seed}, with {keys}: {sql}");
            }
        }
    }
}
