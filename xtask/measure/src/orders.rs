//! `cargo xtask orders`: an application that stays online through schema changes and full-table updates.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use clap::Args;
use tidewater_sqlgen::{OrderReport, run_orders};
use tokio::time::Instant;

use crate::bench::Server;
use crate::cluster::{Cluster, Shape};
use crate::command;
use crate::sql_client::{Client, runtime};

/// The size of the workload, and where it runs.
#[derive(Args)]
pub struct Options {
    /// The minimum duration. Every kind of schema change runs at least once.
    #[arg(long, default_value_t = 10)]
    minutes: u16,
    /// The number of clients that place orders.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..))]
    clients: u16,
    /// The number of rows that the full-table update changes.
    #[arg(long, default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    products: u64,
    /// Fail if no order, no schema change or no full-table update completes for this long.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(10..))]
    stall_seconds: u64,
    /// Use two SQL nodes and three stores instead of one server.
    #[arg(long)]
    cluster: bool,
    /// A program to check instead of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
}

/// Fails if a client receives an error, if the workload stalls, or if sums or indexes are wrong afterwards.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let program = command::release_program(options.program.as_deref())?;
    if options.cluster {
        let cluster = Cluster::start(&program, "orders", Shape { stores: 3, replicas: 3, sqls: 2 }, "", "")?;
        runtime()?.block_on(run_on(options, &[cluster.sql_port_of(0)?, cluster.sql_port_of(1)?]))
    } else {
        let server = Server::tidewater(&program)?;
        runtime()?.block_on(run_on(options, &[server.port]))
    }
}

async fn run_on(options: &Options, ports: &[u16]) -> anyhow::Result<()> {
    Client::in_new_database(ports[0]).await?.disconnect().await?;
    let mut clients = Client::several(ports, usize::from(options.clients) + 2).await?;
    let duration = Duration::from_secs(u64::from(options.minutes) * 60);
    let (started, stall_limit) = (Instant::now(), Duration::from_secs(options.stall_seconds));
    println!("SQL ports: {ports:?}");
    let progress = |report: &OrderReport, phase: &str| {
        println!("{:>4} s: {}; {phase}", started.elapsed().as_secs(), totals(report));
    };
    let report = run_orders(&mut clients, options.products, duration, stall_limit, progress).await;
    for (failure, count) in &report.failures {
        println!("{count} times: {failure}");
    }
    println!("{}", totals(&report));
    ensure!(report.failures.is_empty(), "the workload failed");
    Ok(())
}

fn totals(report: &OrderReport) -> String {
    format!(
        "{} orders (slowest {:.1?}), {} schema changes, {} full-table updates, {} failures",
        report.orders,
        report.slowest_order,
        report.schema_changes,
        report.table_updates,
        report.failures.values().sum::<u64>()
    )
}
