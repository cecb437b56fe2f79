//! Random loops of stored programs give the same values and conditions with and without cached plans.
//!
//! `TIDEWATER_LOOP_SEEDS=1000` runs that many seeds instead of a few.

use tidewater_session::Session;

use crate::generated::Choices;
use crate::harness::{Regions, open, root};
use crate::nodes::{must, values};

const SEEDS: u64 = 12;
const VARIABLES: usize = 5;

/// Types with initial values.
const TYPES: &[&str] = &[
    "INT DEFAULT 7",
    "TINYINT UNSIGNED DEFAULT 250",
    "DECIMAL(8, 3) DEFAULT 2.5",
    "DOUBLE DEFAULT 0.1",
    "VARCHAR(12) DEFAULT '12ab'",
    "VARCHAR(30) CHARSET latin1 DEFAULT '2024-03-10 01:30:00+00:00'",
    "VARBINARY(8) DEFAULT x'31ff'",
    "ENUM('b', 'a', '3') DEFAULT 'a'",
    "YEAR DEFAULT 2024",
    "DATE DEFAULT '2024-02-29'",
    "TIME DEFAULT '23:00:00'",
    "DATETIME DEFAULT '2024-11-03 01:30:00'",
    "TIMESTAMP DEFAULT '2024-11-03 00:30:00'",
    "JSON DEFAULT '[1, 2]'",
];

/// Each `#` is a variable or the counter.
const EXPRESSIONS: &[&str] = &[
    "#",
    "# + i",
    "# * # - 3",
    "# / (i - 2)",
    "1 / 3 + #",
    "# < #",
    "# = '2024-11-03 01:30:00'",
    "# IN (7, 'a')",
    "CONCAT(#, i)",
    "SUBSTRING(#, i, 3)",
    "COALESCE(NULLIF(#, #), #)",
    "IF(i % 2, #, #)",
    "CASE WHEN # THEN # WHEN i > 3 THEN # END",
    "# + INTERVAL i HOUR",
    "UNIX_TIMESTAMP(#)",
    "FROM_UNIXTIME(1730610000 + i * 1800)",
    "CAST(# AS DATETIME)",
    "NOW()",
    "WEEK(#)",
    "MONTHNAME(#)",
    "@kept",
    "@@div_precision_increment + i",
    "change_settings(i) + #",
    "(SELECT COUNT(*) FROM t WHERE n < #)",
];

/// What an expression must notice although it has run before.
const CHANGES: &[&str] = &[
    "SET time_zone = ELT(i % 3 + 1, 'America/New_York', '+05:30', '+00:00')",
    "SET div_precision_increment = i",
    "SET sql_mode = IF(i % 2, '', 'TRADITIONAL')",
    "SET default_week_format = i",
    "SET lc_time_names = IF(i % 2, 'de_DE', 'en_US')",
    "SET timestamp = 1730610000 + i * 40000",
    "SET @kept = #",
    "SET @kept = CONCAT(@kept, #)",
    "CALL describe_value(#, trace)",
    "INSERT INTO t VALUES (i)",
];

const SETUP: &str = "CREATE TABLE t (n INT);
    CREATE FUNCTION change_settings(n INT) RETURNS INT NO SQL
    BEGIN SET div_precision_increment = n, time_zone = CONCAT('+0', n, ':00'); RETURN n; END;
    CREATE PROCEDURE describe_value(value BLOB, INOUT trace BLOB) SET trace = CONCAT_WS(' ', trace, value)";

const RESET: &str = "DELETE FROM t; SET time_zone = 'America/New_York', div_precision_increment = 4,
    default_week_format = 0, lc_time_names = 'en_US', timestamp = 1730610000, @kept = 1";

fn fill(choices: &mut Choices, forms: &[&str]) -> String {
    let mut text = forms[choices.below(forms.len())].to_owned();
    while text.contains('#') {
        let number = choices.below(VARIABLES + 1);
        let name = if number == VARIABLES { "i".to_owned() } else { format!("v{number}") };
        text = text.replacen('#', &name, 1);
    }
    text
}

fn statement(choices: &mut Choices) -> String {
    let (expr, target) = (fill(choices, EXPRESSIONS), choices.below(VARIABLES));
    let note = |value: &str| format!("SET trace = CONCAT_WS(' ', trace, {value})");
    match choices.below(6) {
        // The iterations before it have prepared what it must invalidate.
        0 => format!("IF i % 3 = 0 THEN {}; END IF", fill(choices, CHANGES)),
        1 => format!("IF {expr} THEN {}; END IF", note("'if'")),
        2 => format!("CASE {expr} WHEN v{target} THEN {}; ELSE {}; END CASE", note("'when'"), note("'else'")),
        3 => note(&expr),
        _ => format!("SET v{target} = {expr}; {}", note(&format!("v{target}"))),
    }
}

fn procedure(choices: &mut Choices) -> String {
    let variables: Vec<_> =
        (0..VARIABLES).map(|number| format!("DECLARE v{number} {};", fill(choices, TYPES))).collect();
    let body: Vec<_> = (0..6).map(|_| statement(choices)).collect();
    format!(
        "CREATE PROCEDURE p(OUT trace BLOB) BEGIN
            DECLARE i INT DEFAULT 0; {}
            DECLARE CONTINUE HANDLER FOR SQLEXCEPTION SET trace = CONCAT_WS(' ', trace, 'error');
            DECLARE CONTINUE HANDLER FOR SQLWARNING SET trace = CONCAT_WS(' ', trace, 'warning');
            WHILE i < 7 DO SET i = i + 1; {}; END WHILE;
        END",
        variables.join(" "),
        body.join("; "),
    )
}

async fn trace(session: &mut Session, caches: &str) -> String {
    must(session, &format!("SET tidb_enable_prepared_plan_cache = {caches}; {RESET}; CALL p(@trace)")).await;
    values(session, "SELECT QUOTE(@trace)").await
}

#[tokio::test]
async fn cached_plans_change_no_value_or_condition_of_a_loop() {
    let mut session = root(&open(Regions::One).await);
    must(&mut session, SETUP).await;
    let seeds = std::env::var("TIDEWATER_LOOP_SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("a number"));
    for seed in 0..seeds {
        let definition = procedure(&mut Choices(seed));
        must(&mut session, &format!("DROP PROCEDURE IF EXISTS p; {definition}")).await;
        assert_eq!(
            trace(&mut session, "ON").await,
            trace(&mut session, "OFF").await,
            "seed {seed}: {definition}"
        );
    }
}

#[tokio::test]
async fn a_loop_without_statements_looks_up_its_plans_only_at_first() {
    let mut session = root(&open(Regions::One).await);
    let sum = "CREATE FUNCTION sum_to(n INT) RETURNS INT DETERMINISTIC BEGIN DECLARE s INT DEFAULT 0;
        WHILE n > 0 DO SET s = s + n, n = n - 1; END WHILE; RETURN s; END";
    must(&mut session, sum).await;
    assert_eq!(values(&mut session, "SELECT sum_to(100)").await, "5050");
    assert_eq!(values(&mut session, "SHOW STATUS LIKE 'Plan_cache_hits'").await, "Plan_cache_hits 3");
}
