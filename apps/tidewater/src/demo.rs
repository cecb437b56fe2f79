//! `tidewater demo`: a temporary server or cluster with sample data and a running workload.

use std::net::SocketAddr;

use anyhow::Context;
use clap::{Args, Command, FromArgMatches, value_parser};
use tidewater_daemon::internal::{MemoryOptions, SERVER_MEMORY_MIN};
use tidewater_demo::Shop;
use tidewater_demo::internal::TOUR;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::playground::{self, Cluster, free_or_any};
use crate::serve;

/// The usual reserve would refuse writes on a small temporary file system.
const RESERVE: &str = "32MiB";

/// Options of the demo.
#[derive(Args)]
pub struct Options {
    /// Stores. More than one makes a cluster of processes.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Orders in the sample database.
    #[arg(long, default_value_t = 200_000, value_parser = value_parser!(u32).range(1..=100_000_000))]
    orders: u32,
    /// Port for MySQL clients; a free one if this is 0 or in use.
    #[arg(long, default_value_t = 4000)]
    port: u16,
    /// Port for the dashboard; a free one if this is 0 or in use.
    #[arg(long, default_value_t = 10080)]
    status_port: u16,
}

/// Runs the demo until Ctrl-C or SIGTERM, and deletes its data.
pub fn run(options: &Options) -> anyhow::Result<()> {
    let directory = tempfile::Builder::new()
        .prefix("tidewater-demo-")
        .tempdir()
        .context("cannot create a temporary directory")?;
    let path = directory.path().to_str().context("TMPDIR is not valid UTF-8")?;
    let [port, status_port] = [options.port, options.status_port].map(|port| free_or_any(port).to_string());
    let ports = ["--port", &port, "--status-port", &status_port];
    MemoryOptions::default().apply(SERVER_MEMORY_MIN)?;
    tidewater_daemon::serve("warn", |compute, stop| async move {
        if options.nodes > 1 {
            let (stores, config) = (options.nodes.to_string(), format!("{path}/store.toml"));
            std::fs::write(&config, format!("storage.reserve-space = '{RESERVE}'"))?;
            let own = ["--dir", path, "--stores", &stores, "--store-config", &config, "--log-level", "warn"];
            let playground: playground::Options = parse(&ports, &own)?;
            let cluster = Cluster::start(&playground)?;
            let (sql, http) = cluster.sql_node().context("the SQL node did not report its address")?;
            return run_shop(options.orders, sql, http, &stop).await;
        }
        let (ready, addresses) = oneshot::channel();
        let shop = async {
            let _stop = stop.clone().drop_guard();
            let Ok((sql, http)) = addresses.await else { return Ok(()) };
            run_shop(options.orders, sql, http, &stop).await
        };
        let mut server: serve::Options = parse(&ports, &["--data", path, "--reserve-space", RESERVE])?;
        // Even if the environment asks for them: the workload logs in without a password.
        server.mysql_defaults = false;
        let server = async {
            let _stop = stop.clone().drop_guard();
            serve::serve(server, compute, stop.clone(), Some(ready)).await
        };
        let (served, shopped) = tokio::join!(server, shop);
        served.and(shopped)
    })
}

fn parse<T: Args + FromArgMatches>(ports: &[&str], others: &[&str]) -> Result<T, clap::Error> {
    let command = T::augment_args(Command::new("demo").no_binary_name(true));
    T::from_arg_matches(&command.try_get_matches_from([ports, others].concat())?)
}

async fn run_shop(
    orders: u32,
    sql: SocketAddr,
    http: SocketAddr,
    stop: &CancellationToken,
) -> anyhow::Result<()> {
    let shop = async {
        eprintln!("\nLoading a sample shop with {orders} orders...");
        let shop = Shop::create(sql, orders).await.context("cannot load the sample data")?;
        eprintln!("\nStatements to try in the shell:\n\n{TOUR}");
        eprintln!(
            "The demo workload is running. One of its queries needs an index, and some wait for locks."
        );
        eprintln!("  Open http://{http}/dashboard/ and log in as root, without a password.");
        eprintln!("  Run SQL with: tidewater shell --port {} shop", sql.port());
        eprintln!("  Ctrl-C stops the demo and deletes its data.");
        shop.run_workload().await;
        Ok(())
    };
    tokio::select! {
        biased;
        () = stop.cancelled() => Ok(()),
        outcome = shop => outcome,
    }
}
