//! `cargo xtask fuzz-sql --clients N --ranges`: schedules that exercise range locks, compared with MySQL.

use std::time::Duration;

use anyhow::{anyhow, ensure};
use tidewater_sqlgen::internal::RangeRunner;
use tokio::time::Instant;

use super::{Options, Ports};
use crate::bench::Server;
use crate::sql_client::runtime;

pub(super) fn run(options: &Options, clients: usize, subject: &Server) -> anyhow::Result<()> {
    let (mysql, _server) = match options.mysql_port {
        Some(port) => (port, None),
        None => Server::mysql().map(|server| (server.port, Some(server)))?,
    };
    runtime()?.block_on(compare(options, clients, Ports { subject: subject.port, baseline: None, mysql }))
}

async fn compare(options: &Options, clients: usize, ports: Ports) -> anyhow::Result<()> {
    let mut runner = RangeRunner::new(ports, &format!("schedules_{}", std::process::id()), clients);
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found) = (options.seed, 0);
    while Instant::now() < end && found < options.differences {
        let (recording, differences) =
            runner.run(seed).await.map_err(|message| anyhow!("seed {seed}: {message}"))?;
        if let Some(folder) = &options.recordings {
            std::fs::create_dir_all(folder)?;
            std::fs::write(
                folder.join(format!("ranges-{clients}-clients-{seed}.jsonl")),
                recording.to_string(),
            )?;
        }
        for difference in differences {
            found += 1;
            println!("seed {seed}: {difference}\n");
        }
        seed += 1;
    }
    println!("{} schedules, {found} differences: {}", seed - options.seed, runner.report());
    ensure!(found == 0, "results or waits differ");
    Ok(())
}
