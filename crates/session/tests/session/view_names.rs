//! A view returns the rows of its query, also after each of its tables has received all the names that it uses.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use crate::harness::{Regions, open, root, run};
use crate::nodes::values;

const TABLES: [(&str, &str, &str); 4] = [
    ("t", "k a b", "(1, 1, 4), (2, 2, 2), (3, NULL, 5), (4, 3, 1)"),
    ("u", "c k d", "(2, 1, 1), (3, 2, NULL), (3, 2, 4), (1, 5, 5)"),
    ("w", "x y", "(1, 2), (4, 3)"),
    ("z", "m n", "(1, 3), (2, 2), (5, 1)"),
];
/// The forms of the table `#`, under its own name or the alias `@`.
const SOURCES: [&str; 7] = [
    "#",
    "# AS @",
    "(SELECT * FROM #) @",
    "(TABLE # UNION ALL TABLE #) @",
    "(SELECT DISTINCT #.* FROM #, z) @",
    "(WITH q AS (SELECT * FROM #) SELECT * FROM q) @",
    "(WITH RECURSIVE q AS (TABLE # UNION SELECT q.* FROM q, z WHERE m > 1) TABLE q) @",
];
/// FROM clauses with their unambiguous columns.
const JOINS: [(&str, &str); 9] = [
    ("$t", "k a b"),
    ("$t, $w", "k a b x y"),
    ("$t LEFT JOIN $w ON a = x", "k a b x y"),
    ("$t NATURAL JOIN $u", "k a b c d"),
    ("$t NATURAL RIGHT JOIN $u", "k a b c d"),
    ("$u NATURAL LEFT JOIN $w", "k c d x y"),
    ("$t RIGHT JOIN $u USING (k) JOIN $w ON d >= y", "k a b c d x y"),
    ("$w JOIN ($u NATURAL LEFT JOIN $t) ON x < c", "k a b c d x y"),
    ("$t, LATERAL (SELECT * FROM w WHERE x <= b) l", "k a b x y"),
];
/// Each `$` is a column of `%`, the FROM clause.
const QUERIES: [&str; 12] = [
    "SELECT * FROM %",
    "SELECT * FROM % UNION SELECT * FROM % WHERE $ > 1",
    "SELECT $ AS p, $ + $ AS q FROM % WHERE $ <> $",
    "SELECT $ AS p, (SELECT MAX(m) FROM z WHERE n < $) AS q FROM %",
    "SELECT * FROM % WHERE EXISTS (SELECT * FROM z WHERE m = $)",
    "SELECT * FROM % WHERE ($, $) NOT IN (SELECT * FROM z WHERE n <> $)",
    "SELECT $ AS p, SUM($) AS q FROM % GROUP BY 1 HAVING q > 1 OR MAX($) > 2",
    "SELECT SUM($) AS p, (SELECT COUNT(*) FROM z WHERE m < MAX($)) AS q FROM %",
    "SELECT SUM($) OVER (PARTITION BY $) AS p, RANK() OVER o AS q FROM % WINDOW o AS (ORDER BY $)",
    "SELECT $ AS p, $ AS q FROM % ORDER BY $ + $, p, q LIMIT 3",
    "SELECT $ AS p, j FROM %, JSON_TABLE(JSON_ARRAY($), '§[*]' COLUMNS (j INT PATH '§')) e",
    "SELECT COUNT(*) AS p FROM (SELECT DISTINCT * FROM %) e",
];

fn query(random: &mut SmallRng) -> String {
    let (from, columns) = JOINS.choose(random).unwrap();
    let mut from = (*from).to_owned();
    for table in ["t", "u", "w"] {
        let source = SOURCES.choose(random).unwrap().replace('#', table).replace('@', &format!("{table}2"));
        from = from.replace(&format!("${table}"), &source);
    }
    let columns: Vec<_> = columns.split(' ').collect();
    let text = QUERIES.choose(random).unwrap().chars().map(|character| match character {
        '$' => (*columns.choose(random).unwrap()).to_owned(),
        '%' => from.clone(),
        '§' => "$".to_owned(),
        other => other.to_string(),
    });
    text.collect()
}

/// The order of the rows is the same for the query and the view.
fn sorted(source: &str, width: usize) -> String {
    let positions: Vec<_> = (1..=width).map(|position| position.to_string()).collect();
    format!("SELECT * FROM {source} ORDER BY {}", positions.join(", "))
}

#[tokio::test]
async fn new_columns_do_not_change_a_view() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    for (table, columns, rows) in TABLES {
        let columns = columns.replace(' ', " INT, ");
        let create = format!("CREATE TABLE {table} ({columns} INT); INSERT INTO {table} VALUES {rows}");
        run(session, &create).await.unwrap();
    }
    let mut views = Vec::new();
    for seed in 0..testkit::seeds(60, 1500) {
        let query = query(&mut SmallRng::seed_from_u64(seed));
        run(session, &format!("CREATE VIEW v{seed} AS {query}")).await.expect(&query);
        let count = format!("SELECT COUNT(*) FROM information_schema.columns WHERE table_name = 'v{seed}'");
        let width = values(session, &count).await.parse().unwrap();
        let expected = values(session, &sorted(&format!("({query}) q"), width)).await;
        views.push((sorted(&format!("v{seed}"), width), expected, query));
    }
    let random = &mut SmallRng::seed_from_u64(0);
    for (table, columns, _) in TABLES {
        let missing = "a b c d j k m n x y new".split(' ').filter(|name| !columns.contains(name));
        let added: Vec<_> = missing
            .map(|name| format!("ADD `{name}` INT DEFAULT {} FIRST", random.random_range(1..9)))
            .collect();
        run(session, &format!("ALTER TABLE {table} {}", added.join(", "))).await.unwrap();
    }
    for (select, expected, query) in views {
        assert_eq!(values(session, &select).await, expected, "{select}: {query}");
    }
}
