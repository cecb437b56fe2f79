//! `LOAD DATA LOCAL INFILE` and `IMPORT INTO`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;

use super::{Options, servers, servers::Server};
use crate::tpch;

/// Loads lineitem into both servers.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    println!("| server | rows | s | rows/s |");
    println!("| --- | --- | --- | --- |");
    let mut speeds = Vec::new();
    for server in [Server::tidewater(program)?, Server::mariadb()?] {
        let (rows, elapsed) = tables(&server, options.scale, &["lineitem"])?;
        let speed = rows as f64 / elapsed.as_secs_f64();
        speeds.push(speed);
        println!("| {} | {rows} | {:.2} | {speed:.0} |", server.name, elapsed.as_secs_f64());
    }
    println!("ratio: {:.2}", speeds[0] / speeds[1]);
    Ok(())
}

/// Fills all tables, with indexes on their foreign keys, from files on the server.
pub fn run_import(options: &Options, program: &Path) -> anyhow::Result<()> {
    let (folder, mut results) = (data_folder(options.scale)?, Vec::new());
    println!("| server | rows | s |\n| --- | --- | --- |");
    for (server, statement) in [
        (Server::tidewater(program)?, "IMPORT INTO {table} FROM '{file}'"),
        (
            Server::mariadb()?,
            r"LOAD DATA INFILE '{file}' INTO TABLE {table} FIELDS TERMINATED BY '|' LINES TERMINATED BY '|\n'",
        ),
    ] {
        server.sql("", "CREATE DATABASE tpch")?;
        for script in ["schema.sql", "foreign_key_indexes.sql"] {
            server.sql("tpch", &std::fs::read_to_string(tpch::folder().join(script))?)?;
        }
        let (mut rows, mut seconds) = (0, 0.0);
        for table in tpch::TABLES {
            let file = folder.join(format!("{table}.tbl"));
            let load = statement.replace("{table}", table).replace("{file}", &file.to_string_lossy());
            seconds += servers::timed(|| server.sql("tpch", &load))?.1.as_secs_f64();
            rows += server.sql("tpch", &format!("SELECT COUNT(*) FROM {table}"))?.trim().parse::<u64>()?;
        }
        println!("| {} | {rows} | {seconds:.2} |", server.name);
        results.push((rows, seconds));
    }
    anyhow::ensure!(results[0].0 == results[1].0, "the servers loaded different numbers of rows");
    println!("ratio: {:.2}", results[1].1 / results[0].1);
    Ok(())
}

/// Makes the TPC-H schema and loads some of its tables; returns the number of rows and the time of the loads.
pub fn tables(server: &Server, scale: f64, tables: &[&str]) -> anyhow::Result<(u64, Duration)> {
    let folder = data_folder(scale)?;
    let schema = std::fs::read_to_string(tpch::folder().join("schema.sql"))?;
    server.sql("", "CREATE DATABASE tpch")?;
    server.sql("tpch", &schema)?;
    let (mut rows, mut time) = (0, Duration::ZERO);
    for table in tables {
        let file = folder.join(format!("{table}.tbl"));
        let load = format!(
            "LOAD DATA LOCAL INFILE '{}' INTO TABLE {table} FIELDS TERMINATED BY '|'",
            file.display()
        );
        let (_, elapsed) = servers::timed(|| server.sql("tpch", &load))?;
        let count = server.sql("tpch", &format!("SELECT COUNT(*) FROM {table}"))?;
        rows += count.trim().parse::<u64>().with_context(|| format!("COUNT(*) answered {count}"))?;
        time += elapsed;
    }
    eprintln!("{}: {rows} rows loaded in {:.1} s", server.name, time.as_secs_f64());
    Ok((rows, time))
}

/// The generated files, kept between runs.
fn data_folder(scale: f64) -> anyhow::Result<PathBuf> {
    let folder = std::env::temp_dir().join(format!("tidewater-tpch-{scale}"));
    if !folder.join("complete").exists() {
        tpch::write_tables(scale, &folder)?;
        std::fs::write(folder.join("complete"), "")?;
    }
    Ok(folder)
}
