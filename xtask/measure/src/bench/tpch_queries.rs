//! The TPC-H queries without columnar replicas: speed against MariaDB, and answers equal to MariaDB's.

use std::path::Path;

use anyhow::bail;

use super::{Options, geometric_mean, load, servers, servers::Server};
use crate::tpch;

/// Each query runs this often on each server; the fastest counts.
const RUNS: usize = 3;
/// Decodes four columns on one core, and gives the number of rows.
const SCAN: &str = "SET tidb_distsql_scan_concurrency = 1; SELECT SQL_NO_CACHE COUNT(*) FROM lineitem \
    WHERE l_quantity > 0 AND l_extendedprice > 0 AND l_discount >= 0 AND l_shipdate > '1990-01-01'";

/// Loads both servers, compares answers and times.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let mut servers = [Server::tidewater(program)?, Server::mariadb()?];
    servers
        .iter()
        .try_for_each(|server| prepare(server, options.scale).and_then(|()| server.wait_until_idle()))?;
    // Otherwise the server would build replicas by itself.
    servers[0].sql("tpch", "ALTER DATABASE SET TIFLASH REPLICA 0")?;
    let texts = texts()?;
    let all =
        |server: &Server| texts.iter().map(|text| fastest(server, text)).collect::<anyhow::Result<Vec<_>>>();
    let cached = all(&servers[0])?;
    servers[0].restart_with(&["--column-cache-size", "0"])?;
    let (uncached, in_mariadb) = (all(&servers[0])?, all(&servers[1])?);
    println!("| query | tidewater s | without column cache s | mariadb s | answers |");
    println!("| --- | --- | --- | --- | --- |");
    let mut different = 0;
    for (at, query) in tpch::QUERIES.enumerate() {
        let (ours, plain, (expected, theirs)) = (&cached[at], &uncached[at], &in_mariadb[at]);
        let equal = same_rows(&ours.0, expected) && same_rows(&plain.0, expected);
        different += usize::from(!equal);
        let verdict = if equal { "equal" } else { "DIFFERENT" };
        println!("| {query} | {:.3} | {:.3} | {theirs:.3} | {verdict} |", ours.1, plain.1);
    }
    let mean = |runs: &[(String, f64)]| geometric_mean(&runs.iter().map(|run| run.1).collect::<Vec<_>>());
    for (name, ours) in [("with", mean(&cached)), ("without", mean(&uncached))] {
        println!("speed {name} the column cache: {:.2} of MariaDB's", mean(&in_mariadb) / ours);
    }
    let (rows, seconds) = fastest(&servers[0], SCAN)?;
    println!(
        "scan of four columns on one core: {:.1} million rows/s",
        rows.trim().parse::<f64>()? / seconds / 1e6
    );
    if different > 0 {
        bail!("{different} queries gave other answers than MariaDB");
    }
    Ok(())
}

/// Loads and analyzes the tables, with the indexes on foreign keys without which MariaDB's nested loops never end.
pub fn prepare(server: &Server, scale: f64) -> anyhow::Result<()> {
    let indexes = std::fs::read_to_string(tpch::folder().join("foreign_key_indexes.sql"))?;
    load::tables(server, scale, tpch::TABLES)?;
    let (_, elapsed) = servers::timed(|| server.sql("tpch", &indexes))?;
    eprintln!("{}: indexes on foreign keys made in {:.1} s", server.name, elapsed.as_secs_f64());
    server.sql("tpch", &format!("ANALYZE TABLE {}", tpch::TABLES.join(", "))).map(drop)
}

/// The queries, so that every run computes its answer.
pub fn texts() -> anyhow::Result<Vec<String>> {
    let text_of = |query| {
        let text = std::fs::read_to_string(tpch::folder().join(format!("q{query}.sql")))?;
        Ok(format!("\n{text}").replacen("\nSELECT ", "\nSELECT SQL_NO_CACHE ", 1))
    };
    tpch::QUERIES.map(text_of).collect()
}

/// Seconds of the fastest run, less what the client takes for nothing.
fn fastest(server: &Server, query: &str) -> anyhow::Result<(String, f64)> {
    let mut answer = String::new();
    let (mut query_s, mut nothing_s) = (f64::INFINITY, f64::INFINITY);
    for _ in 0..RUNS {
        let (_, nothing) = servers::timed(|| server.sql("tpch", "SELECT 1"))?;
        let (rows, elapsed) = servers::timed(|| server.sql("tpch", query))?;
        nothing_s = nothing_s.min(nothing.as_secs_f64());
        query_s = query_s.min(elapsed.as_secs_f64());
        answer = rows;
    }
    // The start of a client varies by more than a short query takes.
    Ok((answer, (query_s - nothing_s).max(query_s / 4.0)))
}

/// Equal texts, but for trailing zeros of numbers: engines differ in the scale they print.
fn same_rows(a: &str, b: &str) -> bool {
    let rows = |text: &str| -> Vec<Vec<String>> {
        text.lines().map(|line| line.split('\t').map(normal).collect()).collect()
    };
    rows(a) == rows(b)
}

fn normal(value: &str) -> String {
    match value.parse::<f64>() {
        Ok(number) if value.contains('.') => format!("{number:.4}"),
        _ => value.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::same_rows;

    #[test]
    fn scale_does_not_matter_but_values_do() {
        assert!(same_rows("a\t1.50\n", "a\t1.5000\n"));
        assert!(!same_rows("a\t1.50\n", "a\t1.51\n"));
        assert!(!same_rows("a\n", "a\nb\n"));
    }
}
