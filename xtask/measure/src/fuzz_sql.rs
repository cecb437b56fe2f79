//! `cargo xtask fuzz-sql`: random cases against a server of ours, compared with itself and, where it is installed,
//! MariaDB.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use mysql_async::consts::ColumnType;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, OptsBuilder, Params, QueryResult, Row};
use tidewater_sqlgen::{Case, Connection, Outcome, Pressed, Pressure, Value, differences};
use tokio::time::Instant;

use crate::bench::Server;
use crate::command;

/// What to play.
#[derive(Args)]
pub struct Options {
    /// How long to go on.
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// The first seed; the others follow.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// A program to check in place of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Stop after so many differences.
    #[arg(long, default_value_t = 20)]
    differences: usize,
    #[command(flatten)]
    pressure: PressureOptions,
}

#[derive(Args, Default)]
struct PressureOptions {
    /// Play large queries under a memory quota of so many MiB instead, compared with their answers without one.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1024))]
    quota_mib: Option<u64>,
    /// One of so many of these queries reads more than the quota holds.
    #[arg(long, default_value_t = 2, requires = "quota_mib")]
    one_in: u64,
}

/// Plays seed after seed; differences are printed and make an error at the end.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let program = command::release_program(options.program.as_deref())?;
    let mut servers = vec![Server::tidewater(&program)?];
    if let PressureOptions { quota_mib: Some(mib), one_in } = options.pressure {
        return runtime()?.block_on(press(options, Pressure { quota: mib << 20, one_in }, &servers[0]));
    }
    if command::exists("mariadb-install-db") {
        servers.push(Server::mariadb()?);
    } else {
        println!("without MariaDB, which is not installed here");
    }
    runtime()?.block_on(play(options, &servers))
}

/// Plays the first seeds on one server, compared with itself.
pub fn exercise(server: &Server, minutes: f64) -> anyhow::Result<()> {
    let options =
        Options { minutes, seed: 1, program: None, differences: 1, pressure: PressureOptions::default() };
    runtime()?.block_on(play(&options, std::slice::from_ref(server)))
}

fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}

async fn play(options: &Options, servers: &[Server]) -> anyhow::Result<()> {
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found) = (options.seed, 0);
    while Instant::now() < end && found < options.differences {
        let mut clients = Vec::new();
        for server in servers {
            clients.push(Client::in_new_database(server).await?);
        }
        for difference in differences(&Case::new(seed), &mut clients).await {
            found += 1;
            println!("seed {seed}: {difference}\n");
        }
        for client in clients {
            client.0.disconnect().await?;
        }
        seed += 1;
    }
    println!("{} cases, {found} differences", seed - options.seed);
    anyhow::ensure!(found == 0, "answers differ");
    Ok(())
}

async fn press(options: &Options, pressure: Pressure, server: &Server) -> anyhow::Result<()> {
    let mut client = Client::in_new_database(server).await?;
    pressure
        .prepare(&mut client)
        .await
        .map_err(|code| anyhow::anyhow!("error {code} in filling the table"))?;
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut cancelled, mut found) = (options.seed, 0, 0);
    while Instant::now() < end && found < options.differences {
        match pressure.play(seed, &mut client).await {
            Pressed::Right => {}
            Pressed::Cancelled(query) => {
                cancelled += 1;
                eprintln!("seed {seed} ends in 8175: {query}");
            }
            Pressed::Wrong(difference) => {
                found += 1;
                println!("seed {seed}: {difference}\n");
            }
        }
        seed += 1;
    }
    let files = server.unnamed_files()?;
    println!(
        "{} queries, {cancelled} cancelled, {found} differences, {files} files left",
        seed - options.seed
    );
    anyhow::ensure!(found == 0, "answers differ");
    anyhow::ensure!(files == 0, "spilled files are still open");
    Ok(client.0.disconnect().await?)
}

struct Client(Conn);

impl Client {
    async fn in_new_database(server: &Server) -> anyhow::Result<Self> {
        let address =
            OptsBuilder::default().ip_or_hostname("127.0.0.1").tcp_port(server.port).user(Some("root"));
        let mut connection =
            Conn::new(address).await.with_context(|| format!("cannot connect to {}", server.name))?;
        // MariaDB's defaults differ from MySQL's.
        connection
            .query_drop("SET sql_mode = 'ONLY_FULL_GROUP_BY,STRICT_TRANS_TABLES,ERROR_FOR_DIVISION_BY_ZERO'")
            .await?;
        connection.query_drop("SET NAMES utf8mb4 COLLATE utf8mb4_general_ci").await?;
        connection.query_drop("DROP DATABASE IF EXISTS fuzz").await?;
        connection.query_drop("CREATE DATABASE fuzz").await?;
        connection.query_drop("USE fuzz").await?;
        Ok(Self(connection))
    }
}

/// MySQL's number of an error; 0 for those of the connection.
fn code(error: &mysql_async::Error) -> u16 {
    match error {
        mysql_async::Error::Server(error) => error.code,
        _ => 0,
    }
}

async fn rows<P>(result: mysql_async::Result<QueryResult<'_, '_, P>>) -> Outcome
where
    P: mysql_async::prelude::Protocol,
{
    let mut result = result.map_err(|error| code(&error))?;
    let rows: Vec<Row> = result.collect().await.map_err(|error| code(&error))?;
    Ok(rows.iter().map(texts).collect())
}

/// The values as the text protocol has them, for rows of both protocols.
fn texts(row: &Row) -> Vec<Option<String>> {
    let text = |at: usize| match row.as_ref(at)? {
        mysql_async::Value::NULL => None,
        mysql_async::Value::Bytes(bytes) => Some(String::from_utf8_lossy(bytes).into_owned()),
        mysql_async::Value::Int(value) => Some(value.to_string()),
        mysql_async::Value::UInt(value) => Some(value.to_string()),
        mysql_async::Value::Date(year, month, day, hour, minute, second, _) => {
            let date = format!("{year:04}-{month:02}-{day:02}");
            let is_date = row.columns_ref()[at].column_type() == ColumnType::MYSQL_TYPE_DATE;
            Some(if is_date { date } else { format!("{date} {hour:02}:{minute:02}:{second:02}") })
        }
        other => Some(format!("{other:?}")),
    };
    (0..row.len()).map(text).collect()
}

impl Connection for Client {
    async fn run(&mut self, sql: &str) -> Outcome {
        rows(self.0.query_iter(sql).await).await
    }

    async fn run_prepared(&mut self, sql: &str, values: &[Value]) -> Outcome {
        let values: Vec<mysql_async::Value> = values
            .iter()
            .map(|value| match value {
                Value::Null => mysql_async::Value::NULL,
                Value::Int(value) => (*value).into(),
                Value::Text(text) => text.as_str().into(),
            })
            .collect();
        let statement = self.0.prep(sql).await.map_err(|error| code(&error))?;
        let parameters = if values.is_empty() { Params::Empty } else { Params::Positional(values) };
        let outcome = rows(self.0.exec_iter(&statement, parameters).await).await;
        self.0.close(statement).await.map_err(|error| code(&error))?;
        outcome
    }
}
