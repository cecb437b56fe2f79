//! `cargo xtask fuzz-sql`: random cases against a server of ours, compared with itself and, where it is installed,
//! MariaDB.

mod columnar;
mod concurrent;
mod environment;
mod features;
mod ranges;

use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use tidewater_sqlgen::internal::{Role, Servers};
use tidewater_sqlgen::{Case, Pressed, Pressure, differences};
use tokio::time::Instant;

use crate::bench::Server;
use crate::command;
use crate::sql_client::{Client, runtime};

/// What to play.
#[derive(Args, Default)]
#[command(group(ArgGroup::new("with_mysql_port").args(["environment", "ranges"])))]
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
    /// Interleave the transactions of this many clients instead, and compare them with MySQL 8.4.
    #[arg(long, value_parser = clap::value_parser!(u8).range(2..=64), conflicts_with = "quota_mib")]
    clients: Option<u8>,
    /// Generate schedules that exercise range locks, and shrink their differences.
    #[arg(long, requires = "clients")]
    ranges: bool,
    /// Use the running MySQL at this port of 127.0.0.1. For `--environment`, its time zone tables must be loaded.
    #[arg(long, requires = "with_mysql_port")]
    mysql_port: Option<u16>,
    /// Save MySQL's results for each seed in this directory, for use as regression tests.
    #[arg(long, requires = "clients")]
    recordings: Option<PathBuf>,
    /// Compare this feature with ordinary statements instead, and shrink the differences.
    #[arg(long, conflicts_with_all = ["clients", "quota_mib", "columnar", "environment"])]
    feature: Option<features::FeatureName>,
    #[command(flatten)]
    pressure: PressureOptions,
    #[command(flatten)]
    replicas: columnar::ColumnarOptions,
    #[command(flatten)]
    environment: environment::EnvironmentOptions,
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

struct Ports {
    subject: u16,
    baseline: Option<u16>,
    mysql: u16,
}

impl Servers for Ports {
    type Connection = Client;

    async fn connect(&self, role: Role) -> Result<Client, String> {
        let port = match role {
            Role::Subject => self.subject,
            Role::Baseline => self.baseline.ok_or("no baseline server is running")?,
            _ => self.mysql,
        };
        Client::without_database(port).await.map_err(|error| format!("{error:#}"))
    }

    fn has_mysql(&self) -> bool {
        true
    }
}

/// Plays seed after seed; differences are printed and make an error at the end.
pub fn run(options: &Options) -> anyhow::Result<()> {
    if !options.replicas.ports.is_empty() {
        return runtime()?.block_on(columnar::run(options, &options.replicas.ports));
    }
    let program = command::release_program(options.program.as_deref())?;
    let mut servers = vec![Server::tidewater(&program)?];
    if options.replicas.columnar {
        return runtime()?.block_on(columnar::run(options, &[servers[0].port]));
    }
    if let Some(feature) = options.feature {
        return runtime()?.block_on(features::run(options, feature, servers[0].port));
    }
    if options.environment.environment {
        return environment::run(options, &program, &servers[0]);
    }
    if let Some(clients) = options.clients {
        if options.ranges {
            return ranges::run(options, clients.into(), &servers[0]);
        }
        return runtime()?.block_on(concurrent::run(options, clients.into(), &servers[0]));
    }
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
    let options = Options { minutes, seed: 1, differences: 1, ..Options::default() };
    runtime()?.block_on(play(&options, std::slice::from_ref(server)))
}

async fn play(options: &Options, servers: &[Server]) -> anyhow::Result<()> {
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found) = (options.seed, 0);
    while Instant::now() < end && found < options.differences {
        let mut clients = Vec::new();
        for server in servers {
            clients.push(Client::in_new_database(server.port).await?);
        }
        for difference in differences(&Case::new(seed), &mut clients).await {
            found += 1;
            println!("seed {seed}: {difference}\n");
        }
        for client in clients {
            client.disconnect().await?;
        }
        seed += 1;
    }
    println!("{} cases, {found} differences", seed - options.seed);
    anyhow::ensure!(found == 0, "answers differ");
    Ok(())
}

async fn press(options: &Options, pressure: Pressure, server: &Server) -> anyhow::Result<()> {
    let mut client = Client::in_new_database(server.port).await?;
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
    client.disconnect().await
}
