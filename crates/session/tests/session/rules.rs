//! A rule changes cost, never results: random queries give the same rows without any rule, with each one alone, with
//! all but one, and with all.

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use tidewater_planner::RuleSet;
use tidewater_session::Session;

use crate::harness::{Answer, Regions, open, root, run};
use crate::nodes::{must, values};

const QUERIES: usize = 240;
const TABLES: [&str; 5] = ["a", "b", "c", "d", "e"];

struct Dice(StdRng);

impl Dice {
    fn of<T: Copy>(&mut self, choices: &[T]) -> T {
        *choices.choose(&mut self.0).unwrap()
    }

    fn value(&mut self, below: u32) -> String {
        if self.0.random_ratio(1, 7) { "NULL".to_owned() } else { self.0.random_range(0..below).to_string() }
    }

    fn column(&mut self, tables: &[&str]) -> String {
        format!("{}.{}", self.of(tables), self.of(&["id", "x", "x", "y", "z"]))
    }

    fn condition(&mut self, tables: &[&str]) -> String {
        let (column, other, number) = (self.column(tables), self.column(tables), self.0.random_range(0..5));
        let (inner, not) = (self.of(&TABLES), self.of(&["", "NOT "]));
        match self.0.random_range(0..10) {
            0 => format!("{column} IS {not}NULL"),
            1 => format!("({column} = {number} OR {other} > 2)"),
            2 => format!("{column} {} {other}", self.of(&["=", "<", "<=>"])),
            3 => format!("{column} {not}IN (SELECT s.x FROM {inner} s WHERE s.y < {number})"),
            4 => format!("{not}EXISTS (SELECT 1 FROM {inner} s WHERE s.x = {column} AND s.y <> {other})"),
            5 => format!(
                "{column} >= (SELECT {}(s.y) FROM {inner} s WHERE s.x = {other})",
                self.of(&["MIN", "COUNT"])
            ),
            6 => format!("COALESCE({column}, 1) {not}IN (1, {number})"),
            _ => format!("{column} {} {number}", self.of(&["=", "<", ">=", "<>"])),
        }
    }

    /// Joins of the tables, nested on either side.
    fn from(&mut self, tables: &[&str]) -> String {
        if let [table] = tables {
            return (*table).to_owned();
        }
        let (left, right) = tables.split_at(self.0.random_range(1..tables.len() + 2).min(tables.len() - 1));
        let kind = self.of(&["", "", "", "LEFT", "LEFT", "RIGHT"]);
        let more = match self.0.random_range(0..5) {
            0 => format!(" AND {} < 3", self.column(tables)),
            1 => format!(" AND {} = {}", self.column(tables), self.column(tables)),
            _ => String::new(),
        };
        let on = format!("{} = {}{more}", self.column(left), self.column(right));
        format!("({} {kind} JOIN {} ON {on})", self.from(left), self.from(right))
    }

    fn query(&mut self) -> String {
        let mut tables = TABLES;
        tables.shuffle(&mut self.0);
        let tables = &tables[..self.0.random_range(1..=TABLES.len())];
        let conditions: String =
            (0..self.of(&[0, 1, 1, 2])).map(|_| format!(" AND {}", self.condition(tables))).collect();
        let from = format!("FROM {} WHERE TRUE{conditions}", self.from(tables));
        let [first, second] = [self.column(tables), self.column(tables)];
        let (direction, limit) = (self.of(&["", "DESC"]), self.0.random_range(1..9));
        match self.0.random_range(0..8) {
            0 => {
                format!("SELECT {first}, COUNT(*), SUM({second}), COUNT(DISTINCT {second}) {from} GROUP BY 1")
            }
            1 => format!("SELECT MAX({first}), MIN({second}) {from}"),
            2 => format!("SELECT {first} p, {second} q {from} ORDER BY p {direction}, q DESC LIMIT {limit}"),
            3 => format!(
                "SELECT * FROM (SELECT {first} p, ROW_NUMBER() OVER (ORDER BY {first} {direction}) n {from}) w
                 WHERE n <= {limit}"
            ),
            4 => format!(
                "WITH w AS (SELECT {first} p, COUNT({second}) q {from} GROUP BY 1)
                 SELECT * FROM w LEFT JOIN w v ON v.p = w.q AND v.p < 3 WHERE w.p < {limit}"
            ),
            5 => format!(
                "SELECT * FROM a o JOIN (SELECT {}.x p, {first} r, COUNT({second}) q {from} GROUP BY 1, 2) g
                 ON g.p = o.x AND g.q >= o.y WHERE o.id = {limit}",
                self.of(tables)
            ),
            _ => format!("SELECT {first}, {second} {from}"),
        }
    }
}

async fn rows(session: &mut Session, disabled: &[&str], sql: &str) -> Vec<Vec<String>> {
    must(session, &format!("SET tidewater_opt_disabled_rules = '{}'", disabled.join(","))).await;
    let answer = run(session, sql).await;
    let Ok(Answer::Rows(mut rows)) = answer else { panic!("{answer:?} without {disabled:?}: {sql}") };
    rows.sort();
    rows
}

#[tokio::test]
async fn rules_keep_results() {
    let (mut session, mut dice) = (root(&open(Regions::One).await), Dice(StdRng::seed_from_u64(1)));
    let keys = [
        "PRIMARY KEY (id), KEY (x, z)",
        "KEY (y)",
        "UNIQUE KEY (id), KEY (x)",
        "PRIMARY KEY (id)",
        "KEY (z, y)",
    ];
    for ((table, keys), count) in TABLES.iter().zip(keys).zip([30, 12, 20, 5, 9]) {
        let row = |id| format!("({id}, {}, {}, {})", dice.value(6), dice.value(4), dice.value(9));
        let values = (0..count).map(row).collect::<Vec<_>>().join(", ");
        let parts = if *table == "b" { "PARTITION BY HASH (x) PARTITIONS 3" } else { "" };
        let create =
            format!("CREATE TABLE {table} (id INT NOT NULL, x INT, y INT, z BIGINT, {keys}) {parts}");
        must(&mut session, &format!("{create}; INSERT INTO {table} VALUES {values}")).await;
    }
    // Two tables are left to guesses, which choose other plans.
    must(&mut session, "ANALYZE TABLE a, b, d; SET tidb_opt_agg_push_down = ON, query_cache_type = OFF")
        .await;
    let all: Vec<&str> = RuleSet::names().collect();
    let (mut with_rows, mut pulled_up) = (0, 0);
    for rule in all.iter().cycle().take(QUERIES) {
        let sql = dice.query();
        let expected = rows(&mut session, &all, &sql).await;
        let others: Vec<&str> = all.iter().copied().filter(|own| own != rule).collect();
        for disabled in [&[][..], &[*rule], &others] {
            assert_eq!(rows(&mut session, disabled, &sql).await, expected, "without {disabled:?}: {sql}");
        }
        must(&mut session, "SET tidewater_opt_disabled_rules = ''").await;
        pulled_up +=
            usize::from(values(&mut session, &format!("TRACE PLAN {sql}")).await.contains("pull_up"));
        with_rows += usize::from(!expected.is_empty());
    }
    assert!(with_rows > QUERIES / 2 && pulled_up > 0, "{with_rows} {pulled_up}");
}
