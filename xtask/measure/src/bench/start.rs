//! Start-up time and the memory of an empty server; what many tables cost.

use std::path::Path;

use super::servers::{Server, timed};

/// Tables that one call of the client makes.
const TABLES_AT_ONCE: usize = 500;
const TABLES: usize = 10_000;

/// Starts each server on an empty directory, and again with many tables.
pub fn run(program: &Path) -> anyhow::Result<()> {
    println!(
        "| server | ready after ms | resident MiB | CREATE TABLE ms, first | at {TABLES} | then ready after ms |"
    );
    println!("| --- | --- | --- | --- | --- | --- |");
    for mut server in [Server::tidewater(program)?, Server::mariadb()?] {
        server.sql("", "SELECT 1")?;
        let resident = server.resident_bytes()? as f64 / (1 << 20) as f64;
        let ready = server.start_time.as_millis();
        server.sql("", "CREATE DATABASE many")?;
        let rounds = (0..TABLES).step_by(TABLES_AT_ONCE).map(|first| create_tables(&server, first));
        let each = rounds.collect::<anyhow::Result<Vec<f64>>>()?;
        let (first, last) = (each[0], each[each.len() - 1]);
        server.stop_and_start()?;
        let again = server.start_time.as_millis();
        println!("| {} | {ready} | {resident:.0} | {first:.1} | {last:.1} | {again} |", server.name);
    }
    Ok(())
}

/// Gives the milliseconds for one table.
fn create_tables(server: &Server, first: usize) -> anyhow::Result<f64> {
    let create = |number| {
        format!("CREATE TABLE t{number} (id INT PRIMARY KEY AUTO_INCREMENT, s VARCHAR(20), KEY (s));")
    };
    let text: String = (first..first + TABLES_AT_ONCE).map(create).collect();
    let (_, time) = timed(|| server.sql("many", &text))?;
    Ok(time.as_secs_f64() * 1000.0 / TABLES_AT_ONCE as f64)
}
