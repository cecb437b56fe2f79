//! The cost of recording statements, of the audit log and of a plugin.
//!
//! The speed of a shared machine changes by more from second to second than recording costs. So recording is switched
//! many times during one run of sysbench, and neighboring intervals are compared.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use tidewater_sqlgen::Connection;
use tokio::time::{Instant, sleep};

use super::oltp::{CLIENTS, Sysbench};
use super::{Options, Server};
use crate::sql_client::{Client, runtime};

const INTERVAL: Duration = Duration::from_millis(60);
/// A switch empties the buffers of the recorders, which otherwise happens once a second. This lets them fill again.
const SETTLING: Duration = Duration::from_millis(40);
/// The start and the end of a run are not measured.
const MARGIN: Duration = Duration::from_millis(500);

/// Prints the rate of statements with recording over that without.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let switches = ["ON", "OFF"].map(|state| format!("SET GLOBAL tidewater_recording = {state}"));
    compare(options, Server::tidewater(program)?, &switches)
}

/// The same for the audit log with its default filters.
pub fn run_audit(options: &Options, program: &Path) -> anyhow::Result<()> {
    compare(options, Server::tidewater_with(program, &["--plugin-load=audit"])?, &plugin_switches("audit"))
}

/// The same for a WebAssembly hook that examines every statement.
pub fn run_plugin(options: &Options, program: &Path) -> anyhow::Result<()> {
    let directory = format!("--plugin-dir={}", xtask::plugins::build()?.display());
    let server = Server::tidewater_with(program, &[&directory, "--plugin-load=require_where"])?;
    compare(options, server, &plugin_switches("require_where"))
}

fn plugin_switches(name: &str) -> [String; 2] {
    ["ENABLE", "DISABLE"].map(|verb| format!("ADMIN PLUGINS {verb} {name}"))
}

/// `switches` are the statements that turn a feature on and off.
fn compare(options: &Options, server: Server, switches: &[String; 2]) -> anyhow::Result<()> {
    let Options { tables, rows, seconds, text, .. } = *options;
    let sysbench = Sysbench { tables, rows, seconds: seconds * options.turns, text };
    ensure!(sysbench.seconds >= 3, "the comparison needs at least 3 seconds for each workload");
    let duration = Duration::from_secs(sysbench.seconds.into()) - MARGIN;
    sysbench.prepare(&server)?;
    server.wait_until_idle()?;
    println!("| workload | clients | ratio | standard error |\n| --- | --- | --- | --- |");
    for workload in &options.workloads {
        for &clients in if options.clients.is_empty() { &CLIENTS[..] } else { &options.clients } {
            let (port, switches) = (server.port, switches.clone());
            let switching =
                std::thread::spawn(move || runtime()?.block_on(alternate(port, duration, switches)));
            sysbench.measure(&server, workload, clients)?;
            let pairs = switching.join().map_err(|_| anyhow!("the measuring thread panicked"))??;
            let (on, off) = pairs.iter().fold((0.0, 0.0), |sums, (on, off)| (sums.0 + on, sums.1 + off));
            let ratio = on / off;
            let squares: f64 = pairs.iter().map(|(on, off)| (on - ratio * off).powi(2)).sum();
            println!("| {workload} | {clients} | {ratio:.3} | {:.3} |", squares.sqrt() / off);
        }
    }
    Ok(())
}

/// Returns pairs of rates, with the feature and without.
async fn alternate(port: u16, duration: Duration, [on, off]: [String; 2]) -> anyhow::Result<Vec<(f64, f64)>> {
    let (end, mut pairs) = (Instant::now() + duration, Vec::new());
    let client = &mut Client::in_new_database(port).await?;
    sleep(MARGIN).await;
    while Instant::now() < end {
        pairs.push((rate(client, &on).await?, rate(client, &off).await?));
    }
    Ok(pairs)
}

async fn rate(client: &mut Client, switch: &str) -> anyhow::Result<f64> {
    client.run(switch).await.map_err(|code| anyhow!("{switch} failed with error {code}"))?;
    sleep(SETTLING).await;
    let (before, started) = (questions(client).await?, Instant::now());
    sleep(INTERVAL).await;
    Ok((questions(client).await? - before) / started.elapsed().as_secs_f64())
}

async fn questions(client: &mut Client) -> anyhow::Result<f64> {
    let rows = client.run("SHOW GLOBAL STATUS LIKE 'Questions'").await.ok();
    rows.and_then(|rows| rows.first()?.get(1)?.as_ref()?.parse().ok()).context("cannot read Questions")
}
