//! An index on a prefix finds the rows that a scan of the table finds.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::harness::{Regions, open, root};
use crate::nodes::{must, values};

/// Each with whether its equal strings have equal prefixes, which an expansion such as `ß` breaks.
const TYPES: [(&str, bool); 9] = [
    ("VARBINARY(40)", true),
    ("BLOB", true),
    ("VARCHAR(9)", true),
    ("CHAR(9) COLLATE utf8mb4_general_ci", true),
    ("TEXT COLLATE utf8mb4_0900_bin", true),
    ("VARCHAR(9) COLLATE latin1_swedish_ci", true),
    ("VARCHAR(9) COLLATE utf8mb4_unicode_ci", false),
    ("TEXT COLLATE utf8mb4_0900_ai_ci", false),
    ("VARCHAR(9) COLLATE utf8mb4_0900_as_cs", false),
];

fn text(rng: &mut StdRng) -> String {
    let characters = ['a', 'a', 'A', 'á', 's', 'ß', 'z', ' ', ' ', '\t'];
    let length = rng.random_range(0..6);
    format!("'{}'", String::from_iter((0..length).filter_map(|_| characters.choose(rng))))
}

fn condition(rng: &mut StdRng, has_equality: bool) -> String {
    let (one, other) = (text(rng), text(rng));
    match rng.random_range(0..if has_equality { 7 } else { 5 }) {
        0..3 => format!("s {} {one}", ["<", "<=", ">", ">=", "<>"][rng.random_range(0..5)]),
        3 => format!("s > {one} AND s < {other}"),
        4 => format!("s NOT IN ({one}, {other})"),
        5 => format!("s IN ({one}, {other})"),
        _ => format!("s BETWEEN {one} AND {other}"),
    }
}

#[tokio::test]
async fn ranges_of_a_prefix_lose_no_rows() {
    let mut session = root(&open(Regions::One).await);
    for (seed, (field_type, has_equality)) in (0..).zip(TYPES) {
        let rng = &mut StdRng::seed_from_u64(seed);
        let rows = Vec::from_iter((0..150).map(|id| format!("({id}, {})", text(rng)))).join(", ");
        let keys = "KEY k1 (s(1)), KEY k2 (s(2)), KEY k3 (s(3)), KEY k4 (s(4))";
        let table = format!("t{seed}");
        let fill = format!("INSERT INTO {table} VALUES {rows}");
        must(&mut session, &format!("CREATE TABLE {table} (id INT KEY, s {field_type}, {keys}); {fill}"))
            .await;
        for step in 0..60 {
            let condition = condition(rng, has_equality);
            let query = |hint: &str| format!("SELECT id FROM {table} {hint} WHERE {condition} ORDER BY id");
            let expected = values(&mut session, &query("USE INDEX ()")).await;
            let query = query(&format!("FORCE INDEX (k{})", 1 + step % 4));
            assert_eq!(values(&mut session, &query).await, expected, "{field_type}: {query}");
        }
    }
}
