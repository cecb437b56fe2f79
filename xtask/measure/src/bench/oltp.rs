//! The sysbench workloads.

use std::path::Path;
use std::process::Command;

use anyhow::Context;

use super::{Options, geometric_mean, servers::Server};
use crate::command;

/// The scripts that run unless others are named.
pub const WORKLOADS: &str = "oltp_point_select,oltp_read_only,oltp_read_write,oltp_write_only,oltp_insert,\
    oltp_update_index,oltp_update_non_index,oltp_delete";
/// The numbers of clients unless others are named.
pub const CLIENTS: [u32; 2] = [1, 32];

/// How sysbench is run.
#[derive(Clone, Copy)]
pub struct Sysbench {
    /// Tables, which are all alike.
    pub tables: u32,
    /// Of each table.
    pub rows: u32,
    /// Of each run.
    pub seconds: u32,
    /// Whether statements are sent as text, and not prepared.
    pub text: bool,
}

/// One measurement.
#[derive(Default)]
pub struct Figures {
    /// Transactions in a second.
    pub transactions_per_second: f64,
    /// The 95th percentile of their latencies.
    pub latency_p95_ms: f64,
    /// Errors after which sysbench tried again.
    pub errors: u64,
}

/// Prepares both servers, lets them take turns, prints the table.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let servers = [
        Server::tidewater(program)?,
        options.baseline.as_deref().map_or_else(Server::mariadb, Server::tidewater)?,
    ];
    let peer = if options.baseline.is_some() { "baseline" } else { "mariadb" };
    let Options { tables, rows, seconds, text, .. } = *options;
    let sysbench = Sysbench { tables, rows, seconds, text };
    for server in &servers {
        sysbench.prepare(server)?;
        eprintln!("{}: {} tables of {} rows prepared", server.name, options.tables, options.rows);
        server.wait_until_idle()?;
    }
    println!(
        "| workload | clients | tidewater tps | p95 ms | errors | {peer} tps | p95 ms | errors | ratio |"
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- | --- |");
    let mut ratios = Vec::new();
    for workload in &options.workloads {
        for &clients in if options.clients.is_empty() { &CLIENTS[..] } else { &options.clients } {
            let mut means = [Figures::default(), Figures::default()];
            for _ in 0..options.turns {
                for (server, mean) in servers.iter().zip(&mut means) {
                    let turn = sysbench.measure(server, workload, clients)?;
                    mean.transactions_per_second += turn.transactions_per_second / f64::from(options.turns);
                    mean.latency_p95_ms += turn.latency_p95_ms / f64::from(options.turns);
                    mean.errors += turn.errors;
                }
            }
            let [ours, theirs] = means;
            let ratio = ours.transactions_per_second / theirs.transactions_per_second;
            ratios.push(ratio);
            println!(
                "| {workload} | {clients} | {:.0} | {:.2} | {} | {:.0} | {:.2} | {} | {ratio:.2} |",
                ours.transactions_per_second,
                ours.latency_p95_ms,
                ours.errors,
                theirs.transactions_per_second,
                theirs.latency_p95_ms,
                theirs.errors
            );
        }
    }
    println!("geometric mean of the ratios: {:.2}", geometric_mean(&ratios));
    Ok(())
}

impl Sysbench {
    /// Makes and fills the tables.
    pub fn prepare(self, server: &Server) -> anyhow::Result<()> {
        server.sql("", "CREATE DATABASE sbtest")?;
        self.call(server, "oltp_read_write", 4, "prepare").map(drop)
    }

    /// Runs one script.
    pub fn measure(self, server: &Server, workload: &str, clients: u32) -> anyhow::Result<Figures> {
        let report = self.call(server, workload, clients, "run")?;
        parse(&report).with_context(|| format!("cannot read sysbench's report:\n{report}"))
    }

    fn call(self, server: &Server, workload: &str, clients: u32, action: &str) -> anyhow::Result<String> {
        command::output(self.command(server, workload, clients).arg(action))
    }

    /// The command line without its action.
    pub fn command(self, server: &Server, workload: &str, clients: u32) -> Command {
        let mut sysbench = Command::new("sysbench");
        sysbench.args([workload, "--mysql-host=127.0.0.1", "--mysql-user=root", "--mysql-db=sbtest"]);
        sysbench.arg(format!("--mysql-port={}", server.port));
        sysbench.arg(format!("--tables={}", self.tables)).arg(format!("--table-size={}", self.rows));
        sysbench.arg(format!("--threads={clients}")).arg(format!("--time={}", self.seconds));
        // Write conflicts and deadlocks are for the client to retry; anything else ends the run with an error.
        sysbench.arg("--mysql-ignore-errors=1213,1205,1020,9007,8002,8022,8028");
        if self.text {
            sysbench.arg("--db-ps-mode=disable");
        }
        sysbench
    }
}

/// Reads what sysbench prints at its end.
pub fn parse(report: &str) -> Option<Figures> {
    let line = |name: &str| report.lines().map(str::trim).find(|line| line.starts_with(name));
    let per_second = line("transactions:")?.split('(').nth(1)?.split_whitespace().next()?.parse().ok()?;
    let latency_p95_ms = line("95th percentile:")?.split_whitespace().last()?.parse().ok()?;
    let errors = line("ignored errors:")?.split_whitespace().nth(2)?.parse().ok()?;
    Some(Figures { transactions_per_second: per_second, latency_p95_ms, errors })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_read() {
        let report = "    transactions:                        12345  (1234.50 per sec.)\n    ignored errors:                      3      (0.30 per sec.)\n         95th percentile:                        2.50\n";
        let figures = parse(report).expect("a whole report");
        assert_eq!(
            (figures.transactions_per_second, figures.latency_p95_ms, figures.errors),
            (1234.5, 2.5, 3)
        );
    }
}
