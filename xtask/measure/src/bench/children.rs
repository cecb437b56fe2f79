//! Transactions that insert children of the same parent row, and so share its lock.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use tidewater_sqlgen::Connection;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::{Options, Server};
use crate::sql_client::{Client, runtime};

const SCHEMA: [&str; 3] = [
    "CREATE TABLE parent (id INT PRIMARY KEY)",
    "CREATE TABLE child (id BIGINT AUTO_INCREMENT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES parent (id))",
    "INSERT INTO parent VALUES (1)",
];

/// Prints the rates of both servers, with and without application work before the commit.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let servers = [Server::tidewater(program)?, Server::mariadb()?];
    let duration = Duration::from_secs(options.seconds.into());
    println!("| clients | pause before COMMIT | tidewater tps | mariadb tps | ratio |");
    println!("| --- | --- | --- | --- | --- |");
    for &clients in if options.clients.is_empty() { &[32][..] } else { &options.clients } {
        for pause in [Duration::from_millis(10), Duration::ZERO] {
            let mut rates = [0.0; 2];
            for _ in 0..options.turns {
                for (server, rate) in servers.iter().zip(&mut rates) {
                    *rate += runtime()?.block_on(measure(server, clients, pause, duration))?;
                }
            }
            let [ours, theirs] = rates.map(|sum| sum / f64::from(options.turns));
            println!(
                "| {clients} | {} ms | {ours:.0} | {theirs:.0} | {:.2} |",
                pause.as_millis(),
                ours / theirs
            );
        }
    }
    Ok(())
}

async fn measure(server: &Server, clients: u32, pause: Duration, duration: Duration) -> anyhow::Result<f64> {
    let failed = |code| anyhow!("error {code} on {}", server.name);
    let mut owner = Client::in_new_database(server.port).await?;
    for sql in SCHEMA {
        owner.run(sql).await.map_err(failed)?;
    }
    let clients = Client::several(&[server.port], clients as usize).await?;
    let start = Instant::now();
    let tasks: JoinSet<_> =
        clients.into_iter().map(|client| insert(client, pause, start + duration)).collect();
    let commits = tasks.join_all().await.into_iter().sum::<Result<u32, u16>>().map_err(failed)?;
    Ok(f64::from(commits) / start.elapsed().as_secs_f64())
}

async fn insert(mut client: Client, pause: Duration, end: Instant) -> Result<u32, u16> {
    let mut commits = 0;
    while Instant::now() < end {
        client.run("BEGIN").await?;
        client.run("INSERT INTO child (parent) VALUES (1)").await?;
        if !pause.is_zero() {
            sleep(pause).await;
        }
        client.run("COMMIT").await?;
        commits += 1;
    }
    Ok(commits)
}
