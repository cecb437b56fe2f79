//! `cargo xtask fuzz-sql --environment`: changing zones, clocks and variables, compared with MySQL and with a server
//! that has its caches and rewrites off.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use clap::Args;
use tidewater_sqlgen::internal::{EnvironmentRunner, Script, zones};
use tokio::time::Instant;

use super::{Options, Ports};
use crate::bench::Server;
use crate::sql_client::{Client, runtime};
use crate::{command, system};

#[derive(Args, Default)]
pub(super) struct EnvironmentOptions {
    /// Vary time zones, clocks and variables instead, and compare with MySQL 8.4 and with caches and rewrites off.
    #[arg(long, conflicts_with_all = ["clients", "quota_mib", "columnar"])]
    pub(super) environment: bool,
    /// The shortcuts that the baseline server runs without. Pass '' for a release that lacks this option.
    #[arg(long, default_value = "all", requires = "environment")]
    disable_shortcuts: String,
}

pub(super) fn run(options: &Options, program: &Path, subject: &Server) -> anyhow::Result<()> {
    let (own, runtime) = (&options.environment, runtime()?);
    let baseline = match own.disable_shortcuts.as_str() {
        "" => Server::tidewater(program)?,
        names => Server::tidewater_with(program, &["--disable-shortcuts", names])?,
    };
    let (mysql, _server) = match options.mysql_port {
        Some(port) => (port, None),
        None => {
            let server = Server::mysql()?;
            runtime.block_on(load_zones(server.port))?;
            (server.port, Some(server))
        }
    };
    runtime.block_on(compare(options, Ports { subject: subject.port, baseline: Some(baseline.port), mysql }))
}

async fn compare(options: &Options, ports: Ports) -> anyhow::Result<()> {
    let mut runner = EnvironmentRunner::new(ports, &format!("generator_{}", std::process::id()));
    let end = Instant::now() + Duration::from_secs_f64(options.minutes * 60.0);
    let (mut seed, mut found) = (options.seed, 0);
    while Instant::now() < end && found < options.differences {
        let failure = |message| anyhow!("seed {seed}: {message}");
        let findings = runner.run(&Script::new(seed)).await.map_err(failure)?;
        for finding in findings.into_iter().take(options.differences - found) {
            found += 1;
            println!("-- seed {seed}\n{}\n", runner.shrink(finding).await.map_err(failure)?);
        }
        seed += 1;
    }
    println!("{} scripts, {found} differences: {}", seed - options.seed, runner.report());
    ensure!(found == 0, "results differ");
    ensure!(runner.report().is_conclusive(), "too many statements failed, found no rows or were not cached");
    Ok(())
}

/// A new MySQL has empty time zone tables. They are filled from the system's files.
async fn load_zones(port: u16) -> anyhow::Result<()> {
    let converter = system::ensure_mysql_client("mysql_tzinfo_to_sql")?;
    let mut client = Client::without_database(port).await?;
    for zone in zones() {
        let file = Path::new("/usr/share/zoneinfo").join(zone);
        let statements = command::output(Command::new(&converter).arg(file).arg(zone))?;
        client.run_all(&format!("USE mysql; {statements}")).await?;
    }
    client.disconnect().await
}
