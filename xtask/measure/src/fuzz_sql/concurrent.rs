//! `cargo xtask fuzz-sql --clients N`: interleaved transactions, compared with MySQL for results, waits and final rows.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use tidewater_sqlgen::{Connection, Recording, Replayed};
use tokio::time::Instant;

use super::Options;
use crate::bench::Server;
use crate::sql_client::Client;

pub(super) async fn run(options: &Options, clients: usize, ours: &Server) -> anyhow::Result<()> {
    let mysql = Server::mysql()?;
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found, mut races, mut complete, mut statements, mut waits) =
        (options.seed, 0, 0, 0, 0, 0);
    while Instant::now() < end && found < options.differences {
        let recording = record(&mysql, seed, clients).await?;
        if let Some(folder) = &options.recordings {
            std::fs::create_dir_all(folder)?;
            std::fs::write(folder.join(format!("{clients}-clients-{seed}.jsonl")), recording.to_string())?;
        }
        match replay(ours, &recording).await? {
            Ok(replayed) => {
                complete += usize::from(replayed.is_complete);
                statements += replayed.statements;
                waits += replayed.waits;
            }
            // Statements that one commit unblocks race with each other.
            Err(_) if record(&mysql, seed, clients).await? != recording => races += 1,
            Err(difference) => {
                found += 1;
                println!("seed {seed}: {difference}\n");
            }
        }
        seed += 1;
    }
    println!(
        "{} cases ({complete} compared to the final rows, {races} not repeatable on MySQL), {statements} statements, \
         {waits} waits, {found} differences",
        seed - options.seed
    );
    ensure!(found == 0, "results or waits differ");
    Ok(())
}

async fn record(mysql: &Server, seed: u64, clients: usize) -> anyhow::Result<Recording> {
    let mut case = Connections::open(mysql, clients).await?;
    let recording = Recording::record(seed, &mut case.clients, &mut case.monitor).await;
    case.close().await?;
    recording.map_err(|code| anyhow!("cannot read MySQL's lock waits: error {code}"))
}

async fn replay(server: &Server, recording: &Recording) -> anyhow::Result<Result<Replayed, String>> {
    let mut case = Connections::open(server, recording.clients()).await?;
    let replayed = recording.replay(&mut case.clients).await;
    case.close().await?;
    Ok(replayed)
}

struct Connections {
    monitor: Client,
    clients: Vec<Client>,
}

impl Connections {
    async fn open(server: &Server, count: usize) -> anyhow::Result<Self> {
        let monitor = Client::in_new_database(server.port).await?;
        Ok(Self { monitor, clients: Client::several(&[server.port], count).await? })
    }

    /// Kills the clients, since their statements may still be waiting.
    async fn close(mut self) -> anyhow::Result<()> {
        for client in &self.clients {
            let kill = format!("KILL {}", client.id());
            self.monitor.run(&kill).await.map_err(|code| anyhow!("{kill}: error {code}"))?;
        }
        self.monitor.disconnect().await
    }
}
