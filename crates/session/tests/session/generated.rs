//! Tables with generated columns of all kinds, changed by statements of all kinds: after each, indexes and rows agree.
//!
//! Tables and statements come from a seed. `TIDEWATER_GENERATED=from..to` plays other seeds than the few that always
//! run; a failure prints its seed and all that was run.

use std::fmt::Write;

use tidewater_session::Session;
use tidewater_types::ErrorCode;

use crate::harness::{Answer, Regions, open, root, run};

const SEEDS: std::ops::Range<u64> = 0..6;
const STATEMENTS: usize = 30;

const TYPES: &[&str] = &[
    "TINYINT",
    "SMALLINT UNSIGNED",
    "INT",
    "BIGINT UNSIGNED",
    "DECIMAL(5,1)",
    "FLOAT",
    "DOUBLE",
    "BIT(6)",
    "YEAR",
    "CHAR(4)",
    "VARCHAR(5)",
    "VARCHAR(30) COLLATE utf8mb4_general_ci",
    "BINARY(3)",
    "VARBINARY(6)",
    "DATE",
    "TIME(1)",
    "DATETIME",
    "TIMESTAMP NULL",
    "ENUM('a','b','ab')",
    "SET('a','b')",
    "JSON",
];

const EXPRESSIONS: &[&str] = &[
    "n",
    "n + 100",
    "n * 1.55",
    "n / 3",
    "-n",
    "s",
    "UPPER(s)",
    "CONCAT(s, n)",
    "LEFT(s, 2)",
    "LENGTH(s)",
    "NULLIF(n, 3)",
    "IF(n > 5, s, n)",
    "d",
    "DATE(d)",
    "YEAR(d)",
    "d + INTERVAL 1 MONTH",
    "ts",
    "DATE(ts)",
    "JSON_EXTRACT(j, '$.k')",
    "j->>'$.k'",
    "JSON_LENGTH(j)",
];

const KEYS: &[&str] = &[
    "id INT PRIMARY KEY",
    "id VARCHAR(10) COLLATE utf8mb4_general_ci PRIMARY KEY",
    "id VARCHAR(10) PRIMARY KEY",
    "id INT, KEY (id)",
];

/// SplitMix64: equal seeds give equal tables on all machines.
pub(crate) struct Choices(pub(crate) u64);

impl Choices {
    pub(crate) fn below(&mut self, count: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((mixed ^ (mixed >> 31)) % count as u64) as usize
    }

    fn of<'t>(&mut self, items: &[&'t str]) -> &'t str {
        items[self.below(items.len())]
    }

    /// `AS (..) VIRTUAL` or `STORED`.
    fn generated(&mut self) -> String {
        let kind = self.of(&["VIRTUAL", "STORED"]);
        format!("{} AS ({}) {kind}", self.of(TYPES), self.of(EXPRESSIONS))
    }

    fn table(&mut self) -> String {
        let mut table = format!(
            "CREATE TABLE t ({}, n INT, s VARCHAR(20), d DATETIME, ts TIMESTAMP NULL, j JSON",
            self.of(KEYS)
        );
        for column in 0..3 {
            let definition = self.generated();
            write!(table, ", g{column} {definition}").expect("a string takes all");
            if !definition.starts_with("JSON") && self.below(4) > 0 {
                let unique = if self.below(3) == 0 { "UNIQUE " } else { "" };
                let also = self.of(&["", "", ", n", ", s"]);
                write!(table, ", {unique}KEY k{column} (g{column}{also})").expect("a string takes all");
            }
        }
        table + ")"
    }

    fn value(&mut self, column: &str) -> String {
        let values: &[&str] = match column {
            "id" => &["1", "2", "3", "4", "5", "6", "'7'"],
            "n" => &["0", "3", "12", "200", "-7", "70000", "NULL"],
            "s" => &["''", "'a'", "'Ab '", "'12x'", "'2020-02-30'", "'ä long text'", "NULL"],
            "d" => &["'2024-02-29 10:11:12'", "'1999-12-31'", "'0000-00-00'", "NULL"],
            "ts" => &["'2024-07-01 23:30:00'", "'1980-01-01 00:00:01'", "NULL"],
            _ => &["'{\"k\": 100}'", "'{\"k\": \"b\"}'", "'[1, 2]'", "NULL"],
        };
        self.of(values).to_owned()
    }

    fn statement(&mut self) -> String {
        const COLUMNS: [&str; 6] = ["id", "n", "s", "d", "ts", "j"];
        let assignment = |choices: &mut Self| {
            let column = COLUMNS[choices.below(COLUMNS.len())];
            format!("{column} = {}", choices.value(column))
        };
        match self.below(12) {
            0..=4 => {
                let verb = self.of(&["INSERT", "INSERT IGNORE", "REPLACE", "INSERT IGNORE"]);
                let rows: Vec<String> = (0..1 + self.below(3))
                    .map(|_| {
                        let values: Vec<String> = COLUMNS.iter().map(|column| self.value(column)).collect();
                        format!("({})", values.join(", "))
                    })
                    .collect();
                let update = match verb {
                    "REPLACE" => String::new(),
                    _ if self.below(3) > 0 => String::new(),
                    _ => format!(" ON DUPLICATE KEY UPDATE {}", assignment(self)),
                };
                format!("{verb} INTO t ({}) VALUES {}{update}", COLUMNS.join(", "), rows.join(", "))
            }
            5..=8 => {
                let ignore = self.of(&["", "IGNORE "]);
                let condition = self.of(&["n > 5", "id < 4", "g0 IS NOT NULL", "g1 = 12", "1"]);
                format!("UPDATE {ignore}t SET {}, {} WHERE {condition}", assignment(self), assignment(self))
            }
            9 => format!("DELETE FROM t WHERE {}", self.of(&["id = 2", "n = 12", "g0 = 103", "g2 IS NULL"])),
            10 => format!("ALTER TABLE t MODIFY g{} {}", self.below(3), self.generated()),
            _ => "ALTER TABLE t ADD COLUMN x INT AS (n + 1) STORED, ADD INDEX xs (x, s), DROP INDEX xs, DROP COLUMN x"
                .to_owned(),
        }
    }
}

async fn check(session: &mut Session, seed: u64, script: &str) {
    if let Err(error) = run(session, "ADMIN CHECK TABLE t").await {
        panic!("seed {seed}: {}\n{script}", error.message);
    }
    // What readers compute is what the index has.
    for column in ["g0", "g1", "g2"] {
        let count = |condition: &str| format!("SELECT COUNT(*) FROM t WHERE {condition}");
        let all = run(session, &count("1")).await;
        let both = run(session, &count(&format!("{column} IS NULL OR {column} = {column}"))).await;
        assert_eq!(both, all, "seed {seed}, {column}\n{script}");
    }
}

async fn play(seed: u64) -> usize {
    let database = open(Regions::One).await;
    let mut session = root(&database);
    let mut choices = Choices(seed);
    let mut script = loop {
        let table = choices.table();
        if run(&mut session, &table).await.is_ok() {
            break format!("{table};\n");
        }
    };
    let mut done = 0;
    for _ in 0..STATEMENTS {
        if choices.below(4) == 0 {
            let mode = choices.of(&["''", "DEFAULT", "'STRICT_ALL_TABLES'", "'NO_UNSIGNED_SUBTRACTION'"]);
            let settings = [
                format!("SET sql_mode = {mode}"),
                format!("SET time_zone = {}", choices.of(&["'+00:00'", "'+09:00'"])),
            ];
            for setting in settings {
                run(&mut session, &setting).await.expect("a setting");
                writeln!(script, "{setting};").expect("a string takes all");
            }
        }
        let statement = choices.statement();
        let result = run(&mut session, &statement).await;
        writeln!(script, "{statement};").expect("a string takes all");
        match result {
            Ok(answer) => done += usize::from(answer != Answer::Ok(0)),
            Err(error) => {
                let codes = [ErrorCode::UnknownError, ErrorCode::AdminCheckTable].map(|code| code.number());
                assert!(!codes.contains(&error.code), "seed {seed}: {}\n{script}", error.message);
                writeln!(script, "-- {} {}", error.code, error.message).expect("a string takes all");
            }
        }
        check(&mut session, seed, &script).await;
    }
    database.close().await;
    done
}

#[tokio::test]
async fn indexes_agree_with_rows_whatever_is_written() {
    let seeds = std::env::var("TIDEWATER_GENERATED").ok().and_then(|range| {
        let (from, to) = range.split_once("..")?;
        Some(from.parse().ok()?..to.parse().ok()?)
    });
    let mut done = 0;
    for seed in seeds.unwrap_or(SEEDS) {
        done += play(seed).await;
    }
    assert!(done > 40, "most statements are refused: {done} changed something");
}
