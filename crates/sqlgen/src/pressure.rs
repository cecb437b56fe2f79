//! Stacks of operators that hold their input, over a table that is larger than a statement's memory quota.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, RngExt, SeedableRng};

use crate::value::{chance, pick};
use crate::{Connection, Difference};

const QUOTA_PASSED: u16 = 8175;

/// Each makes columns `k`, `g` and `s` out of those of `$a`, any of them, and of `$b`, a part of the table. Rows that
/// tie in an order are equal, so no answer is left to the server's choice.
const OPERATORS: &[&str] = &[
    "SELECT k, SUM(g) g, MAX(s) s FROM $a GROUP BY k",
    "SELECT MIN(k) k, COUNT(*) g, s FROM $a GROUP BY s",
    "SELECT MAX(k) k, COUNT(DISTINCT s) g, MIN(s) s FROM $a GROUP BY $group",
    "SELECT k, COUNT(*) g, LEFT(GROUP_CONCAT(s ORDER BY s), 200) s FROM $a GROUP BY k",
    "SELECT k, SUM(g) g, s FROM $a GROUP BY k, s WITH ROLLUP",
    "SELECT DISTINCT k, g % 2 g, s FROM $a",
    "SELECT * FROM $a $set SELECT * FROM $b",
    "SELECT * FROM $a ORDER BY s DESC, k, g LIMIT $rows OFFSET 3",
    "SELECT k, $window OVER (PARTITION BY $group ORDER BY s, k, g) g, s FROM $a",
    "SELECT k, g, MAX(s) OVER (PARTITION BY $group ORDER BY g, k, s ROWS BETWEEN 2 PRECEDING AND 1 FOLLOWING) s FROM $a",
    "SELECT $hint a.k, b.g, GREATEST(a.s, IFNULL(b.s, '')) s FROM $a $join $b ON a.$key = b.$key AND a.g <= b.g",
    "SELECT * FROM $a WHERE $not EXISTS (SELECT 1 FROM $b WHERE a.$key = b.$key AND a.s <= b.s AND a.g <> b.g)",
    "SELECT * FROM $a WHERE s $not IN (SELECT s FROM $b)",
    "WITH c AS (SELECT * FROM $a) SELECT * FROM c WHERE s > (SELECT MIN(s) FROM c)",
    "WITH RECURSIVE r AS (SELECT * FROM $a UNION SELECT k, g DIV 30, s FROM r WHERE g > 70) SELECT * FROM r",
];

const CHOICES: &[(&str, &[&str])] = &[
    ("$group", &["a.k", "a.k % 100", "a.g % 2"]),
    ("$set", &["UNION", "UNION ALL", "EXCEPT", "INTERSECT"]),
    ("$window", &["ROW_NUMBER()", "RANK()", "NTILE(7)", "LAG(g, 2)", "SUM(g)"]),
    ("$hint", &["", "/*+ HASH_JOIN_BUILD(a) */", "/*+ HASH_JOIN_BUILD(b) */", "/*+ MERGE_JOIN(a, b) */"]),
    ("$join", &["JOIN", "LEFT JOIN", "RIGHT JOIN"]),
    ("$key", &["k", "s"]),
    ("$not", &["", "NOT"]),
];

/// Queries for Tidewater alone, whose answers must not depend on memory, workers or the size of chunks.
#[derive(Debug, Clone, Copy)]
pub struct Pressure {
    /// A statement's quota in bytes, up to 1 GiB. The table is half as large again.
    pub quota: u64,
    /// One of so many queries reads the whole table; the others read a quarter, a ninth and so on.
    pub one_in: u64,
}

/// How a query has ended under the quota.
#[derive(Debug)]
pub enum Pressed {
    /// With the answer that it has without quota.
    Right,
    /// With error 8175; this is the query.
    Cancelled(String),
    /// In any other way.
    Wrong(Difference),
}

impl Pressure {
    fn rows(self) -> u64 {
        8 * self.quota.isqrt()
    }

    /// Makes and fills the table, or gives MySQL's error number.
    pub async fn prepare(self, server: &mut impl Connection) -> Result<(), u16> {
        let (rows, width) = (self.rows(), self.quota * 3 / 2 / self.rows().max(1));
        server
            .run("CREATE TABLE wide (id INT PRIMARY KEY, k INT, g INT, s VARCHAR(8000) COLLATE utf8mb4_bin, KEY (k))")
            .await?;
        for first in (0..rows).step_by(1000) {
            let row = |id| {
                format!("({id}, NULLIF({id} DIV 2, 7), {id} % 97, RPAD(MD5({id} * 2 DIV 3), {width}, 'x'))")
            };
            let values: Vec<_> = (first..rows.min(first + 1000)).map(row).collect();
            server.run(&format!("INSERT INTO wide VALUES {}", values.join(", "))).await?;
        }
        server.run("ANALYZE TABLE wide").await.map(drop)
    }

    /// Runs the query of a seed in one worker without quota, and then under the quota with random settings.
    pub async fn play(self, seed: u64, server: &mut impl Connection) -> Pressed {
        let random = &mut Xoshiro256PlusPlus::seed_from_u64(seed);
        let rows = self.rows() / random.random_range(1..=self.one_in.max(1)).saturating_pow(2);
        let query = format!(
            "SELECT SQL_NO_CACHE COUNT(*), SUM(CRC32(CONCAT_WS(' ', k, g, s))) FROM ({}) q",
            stack(random, rows)
        );
        let pressed = settings(self.quota, *pick(random, &[1, 2, 5]), *pick(random, &[32, 100, 1024]));
        let mut run = async |settings: &str| server.run(settings).await.and(server.run(&query).await);
        let (first, second) = (run(&settings(0, 1, 1024)).await, run(&pressed).await);
        let statement = format!("{pressed}; {query}");
        match second {
            Ok(_) if first == second => Pressed::Right,
            Err(QUOTA_PASSED) if first.is_ok() => Pressed::Cancelled(statement),
            _ => Pressed::Wrong(Difference {
                statement,
                between: "no quota and these settings",
                first,
                second,
            }),
        }
    }
}

fn settings(quota: u64, workers: u32, chunk_rows: u32) -> String {
    format!(
        "SET tidb_mem_quota_query = {quota}, tidb_executor_concurrency = {workers}, tidb_max_chunk_size = {chunk_rows}, \
         tidb_init_chunk_size = {}",
        chunk_rows / 32
    )
}

/// Up to three operators over so many rows of the table.
fn stack(random: &mut impl Rng, rows: u64) -> String {
    let by_index = chance(random, 20);
    let part = |first: u64| match by_index {
        true => format!(
            "SELECT k, g, s FROM wide FORCE INDEX (k) WHERE k BETWEEN {} AND {}",
            first / 2,
            (first + rows) / 2
        ),
        false => format!("SELECT k, g, s FROM wide WHERE id BETWEEN {first} AND {}", first + rows),
    };
    (0..random.random_range(1..=3)).fold(part(0), |input, _| {
        let operator = (*pick(random, OPERATORS)).to_owned();
        let chosen = CHOICES
            .iter()
            .fold(operator, |text, (name, choices)| text.replace(name, pick::<&str>(random, choices)));
        chosen
            .replace("$rows", &random.random_range(1..=rows + 1).to_string())
            .replace("$b", &format!("({}) b", part(rows / 5)))
            .replace("$a", &format!("({input}) a"))
    })
}
