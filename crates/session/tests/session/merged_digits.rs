//! A column of a merged view, derived table or common table gives the results of its expression written in its place.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::harness::{Regions, open, root, run};
use crate::nodes::values;

const OPERANDS: [&str; 6] = ["a", "b", "d", "3", "0.07", "a / 7"];
const DEFINITIONS: [&str; 6] = [
    "$x / $y",
    "$x / $y * 100",
    "$x / 3 - $y",
    "IF(id % 3, $x / $y, 0)",
    "ABS($x / $y)",
    "IFNULL($x / 9, $y)",
];
/// `$q` is the column, or its expression.
const USES: [&str; 9] = [
    "$q",
    "$q * 100",
    "FLOOR($q * 1000)",
    "ROUND($q, 7)",
    "CONCAT($q)",
    "$q / b + d",
    "CAST($q AS DECIMAL(40, 9))",
    "COALESCE(-$q, 1) * 3",
    "$q * 100000 % 2 > 1",
];
const QUERIES: [&str; 7] = [
    "SELECT id, $use FROM $t ORDER BY id",
    "SELECT id FROM $t WHERE ($use) + 0 > 1 ORDER BY id",
    "SELECT b, SUM(($use) + 0), MAX($use) FROM $t GROUP BY b ORDER BY b",
    "SELECT $use, COUNT(*) FROM $t GROUP BY 1 WITH ROLLUP ORDER BY 1, 2",
    "SELECT DISTINCT $use FROM $t ORDER BY 1",
    "SELECT id, $use FROM $t RIGHT JOIN (SELECT 2 n UNION SELECT 3) n ON id = n WHERE id IS NOT NULL ORDER BY id",
    "SELECT id, LAG($use) OVER (ORDER BY id) FROM $t ORDER BY id",
];

fn pick<'a>(random: &mut SmallRng, choices: &[&'a str]) -> &'a str {
    choices[random.random_range(0..choices.len())]
}

#[tokio::test]
async fn a_merged_column_acts_as_its_expression() {
    let database = open(Regions::One).await;
    let session = &mut root(&database);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, a INT, b INT, d DECIMAL(8, 2));
        INSERT INTO t VALUES (1, 1, 3, 2.5), (2, 2, 3, -0.01), (3, 99999, 100000, 7), (4, -5, 7, 100.1),
            (5, NULL, 7, 0.33), (6, 8, 0, NULL), (7, 2, 6, 2.5)";
    run(session, setup).await.unwrap();
    for seed in 0..testkit::seeds(20, 400) {
        let random = &mut SmallRng::seed_from_u64(seed);
        let [x, y] = [(); 2].map(|()| format!("({})", pick(random, &OPERANDS)));
        let value = pick(random, &DEFINITIONS).replace("$x", &x).replace("$y", &y);
        let select = format!("SELECT *, {value} AS q FROM t");
        run(session, &format!("CREATE OR REPLACE VIEW v AS {select}")).await.unwrap();
        let common = format!("WITH c AS ({select}) ");
        let sources = [
            ("", "v".to_owned()),
            ("", format!("({select}) x")),
            ("", "(SELECT * FROM v WHERE id > 0) x".to_owned()),
            (&common, "c".to_owned()),
            // The second reference makes it a shared table.
            (&common, "c JOIN (SELECT COUNT(*) FROM c) other".to_owned()),
        ];
        for _ in 0..2 {
            let query = pick(random, &QUERIES).replace("$use", pick(random, &USES));
            let expected =
                values(session, &query.replace("$q", &format!("({value})")).replace("$t", "t")).await;
            for (with, source) in &sources {
                let sql = format!("{with}{}", query.replace("$q", "q").replace("$t", source));
                assert_eq!(values(session, &sql).await, expected, "seed {seed}: {sql}, where q is {value}");
            }
        }
    }
}
