//! Writes to a table with several unique keys, against a model that checks them row by row as InnoDB does.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Answer, Regions, open, root, run};

/// `id`, `a` and `b`. Each is unique.
type Row = [i64; 3];

/// In the order in which they are checked: `b` is NOT NULL, and `a` is not.
const KEYS: [(usize, &str); 3] = [(0, "PRIMARY"), (2, "b"), (1, "a")];

/// The first key of `row` that another row has, and that row's position.
fn duplicate(rows: &[Row], row: Row, own: Option<usize>) -> Option<(String, usize)> {
    KEYS.iter().find_map(|&(column, name)| {
        let other = (0..rows.len()).find(|&at| Some(at) != own && rows[at][column] == row[column])?;
        Some((format!("Duplicate entry '{}' for key 't.{name}'", row[column]), other))
    })
}

/// Adds `step` to a column from its lowest value above `bound`. Returns whether no row met a duplicate.
fn shift(rows: &mut Vec<Row>, column: usize, bound: i64, step: i64) -> bool {
    let mut changed = rows.clone();
    changed.sort_by_key(|row| row[column]);
    for at in changed.partition_point(|row| row[column] <= bound)..changed.len() {
        changed[at][column] += step;
        if duplicate(&changed, changed[at], Some(at)).is_some() {
            return false;
        }
    }
    *rows = changed;
    true
}

/// Applies a random statement to the model, and returns it with the text that its error must contain.
fn write(random: &mut SmallRng, rows: &mut Vec<Row>) -> (String, Option<String>) {
    let row = [(); 3].map(|()| random.random_range(1..12));
    let insert = format!("INSERT INTO t VALUES ({}, {}, {})", row[0], row[1], row[2]);
    match (random.random_range(0..5), duplicate(rows, row, None)) {
        (0..=2, None) => {
            rows.push(row);
            (insert, None)
        }
        (0 | 1, Some((message, _))) => (insert, Some(message)),
        (2, Some((_, other))) => {
            rows[other][1] = rows.iter().map(|row| row[1]).max().unwrap() + 1;
            (format!("{insert} ON DUPLICATE KEY UPDATE a = {}", rows[other][1]), None)
        }
        _ => {
            let ((column, key), step) =
                (KEYS[random.random_range(0..3)], [-1, -1, 1][random.random_range(0..3)]);
            let (name, bound) = (["id", "a", "b"][column], row[0] - 2);
            let sql =
                format!("UPDATE t FORCE INDEX ({key}) SET {name} = {name} + {step} WHERE {name} > {bound}");
            (sql, (!shift(rows, column, bound, step)).then(|| format!("for key 't.{key}'")))
        }
    }
}

#[tokio::test]
async fn duplicates_are_found_in_the_order_of_innodb() {
    let database = open(Regions::Many).await;
    let session = &mut root(&database);
    for seed in 0..testkit::seeds(4, 200) {
        let (random, mut rows) = (&mut SmallRng::seed_from_u64(seed), Vec::new());
        let kind = ["CLUSTERED", "NONCLUSTERED"][seed as usize % 2];
        let columns = format!("id INT, a INT UNIQUE, b INT NOT NULL UNIQUE, PRIMARY KEY (id) {kind}");
        run(session, &format!("DROP TABLE IF EXISTS t; CREATE TABLE t ({columns})")).await.unwrap();
        for number in 0..40 {
            if number % 5 == 0 {
                run(session, ["BEGIN", "COMMIT"][random.random_range(0..2)]).await.unwrap();
            }
            let (sql, expected) = write(random, &mut rows);
            match (run(session, &sql).await, expected) {
                (Ok(_), None) => {}
                (Err(error), Some(text)) if error.message.contains(&text) => {}
                (result, expected) => {
                    panic!("seed {seed}: {sql}: {:?} instead of {expected:?}", result.err())
                }
            }
            let Ok(Answer::Rows(found)) = run(session, "SELECT * FROM t ORDER BY id").await else { panic!() };
            rows.sort_unstable();
            let expected: Vec<_> = rows.concat().iter().map(i64::to_string).collect();
            assert_eq!(found.concat(), expected, "seed {seed}: after {sql}");
        }
    }
}
