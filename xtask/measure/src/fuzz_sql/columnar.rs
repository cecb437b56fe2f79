//! `cargo xtask fuzz-sql --columnar`: rows against columnar replicas and MPP.

use std::time::Duration;

use anyhow::{Context, ensure};
use clap::Args;
use tidewater_sqlgen::{ColumnarCase, ColumnarReport};
use tokio::time::Instant;

use super::Options;
use crate::sql_client::Client;

const ROUNDS: u32 = 12;

#[derive(Args, Default)]
pub(super) struct ColumnarOptions {
    /// Compare rows, columnar replicas and MPP instead, beside writes and schema changes.
    #[arg(long, conflicts_with_all = ["clients", "quota_mib"])]
    pub(super) columnar: bool,
    /// Rows of the largest table.
    #[arg(long, default_value_t = 20_000, requires = "columnar")]
    #[arg(value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    rows: u32,
    /// Columnar replicas of each table.
    #[arg(long = "replicas", default_value_t = 1, requires = "ports")]
    count: usize,
    /// Use the running SQL nodes at these ports of 127.0.0.1. This replaces their database `fuzz`.
    #[arg(long, value_delimiter = ',', requires = "columnar", conflicts_with = "program")]
    pub(super) ports: Vec<u16>,
}

pub(super) async fn run(options: &Options, ports: &[u16]) -> anyhow::Result<()> {
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found, mut report) = (options.seed, 0, ColumnarReport::default());
    while Instant::now() < end && found < options.differences {
        Client::in_new_database(ports[0]).await?.disconnect().await?;
        let mut clients = Client::several(ports, 3).await?;
        let sessions = clients.first_chunk_mut().context("too few connections")?;
        ColumnarCase::new(seed, options.replicas.rows, ROUNDS)
            .with_replicas(options.replicas.count)
            .run(sessions, &mut report)
            .await;
        for difference in report.differences.drain(..) {
            found += 1;
            println!("seed {seed}: {difference}\n");
        }
        for client in clients {
            client.disconnect().await?;
        }
        seed += 1;
    }
    println!("{} cases, {found} differences: {report}", seed - options.seed);
    ensure!(found == 0, "answers differ");
    ensure!(report.is_conclusive(), "too few queries used column files or MPP");
    Ok(())
}
