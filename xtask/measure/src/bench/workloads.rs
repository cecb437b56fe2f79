//! Application workloads beside MariaDB and MySQL: TPC-C and page views.
//!
//! They are Lua scripts for sysbench, because the client shares the processors with the server and must be cheap.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use anyhow::Context;

use super::{Options, Server};
use crate::command;

const CLIENTS: [u32; 2] = [1, 16];
/// A longer statement is shown by its start and its end.
const SHOWN_BYTES_MAX: usize = 100;

/// Measures the scripts of these names in `workloads/`, and checks their consistency conditions afterwards.
pub fn run(names: &[&str], options: &Options, program: &Path) -> anyhow::Result<()> {
    let servers = [Server::tidewater(program)?, Server::mariadb()?, Server::durable_mysql()?];
    let workloads: Vec<_> = names.iter().map(|name| Workload { name, options }).collect();
    on_each(&servers, |server| {
        workloads.iter().try_for_each(|workload| workload.prepare(server))?;
        server.wait_until_idle()
    })?;
    for workload in &workloads {
        workload.print_rates(&servers)?;
        workload.print_statements(&servers)?;
        on_each(&servers, |server| workload.call(server, &["check"]).map(drop))?;
        println!("\n{}: the consistency conditions hold on all servers\n", workload.name);
    }
    Ok(())
}

/// Does untimed work on all servers at once.
fn on_each(servers: &[Server; 3], work: impl Fn(&Server) -> anyhow::Result<()> + Sync) -> anyhow::Result<()> {
    let work = &work;
    std::thread::scope(|scope| {
        let threads = servers.each_ref().map(|server| scope.spawn(move || work(server)));
        threads.into_iter().try_for_each(|thread| thread.join().expect("the work does not panic"))
    })
}

struct Workload<'a> {
    name: &'a str,
    options: &'a Options,
}

impl Workload<'_> {
    /// Loads the tables and warms the caches.
    fn prepare(&self, server: &Server) -> anyhow::Result<()> {
        server.sql("", &format!("CREATE DATABASE {} COLLATE utf8mb4_general_ci", self.name))?;
        self.call(server, &["prepare"])?;
        self.call(server, &["--threads=4", "run"]).map(drop)
    }

    fn print_rates(&self, servers: &[Server; 3]) -> anyhow::Result<()> {
        let Options { text, clients, turns, .. } = self.options;
        println!(
            "| {} | clients | tidewater /s | mariadb /s | mysql /s | to mariadb | to mysql |",
            self.name
        );
        println!("| --- | --- | --- | --- | --- | --- | --- |");
        for protocol in if *text { &["text"][..] } else { &["text", "prepared"] } {
            for clients in if clients.is_empty() { &CLIENTS[..] } else { clients } {
                let (mode, threads) = (format!("--protocol={protocol}"), format!("--threads={clients}"));
                let mut rates = [0.0; 3];
                for _ in 0..*turns {
                    for (server, rate) in servers.iter().zip(&mut rates) {
                        let report = self.call(server, &[&mode, &threads, "run"])?;
                        *rate += events_per_second(&report)
                            .with_context(|| format!("unexpected report:\n{report}"))?;
                    }
                }
                let [ours, mariadb, mysql] = rates.map(|sum| sum / f64::from(*turns));
                let ratios = format!("{:.2} | {:.2}", ours / mariadb, ours / mysql);
                println!("| {protocol} | {clients} | {ours:.0} | {mariadb:.0} | {mysql:.0} | {ratios} |");
            }
        }
        Ok(())
    }

    /// The CPU time of the whole server process while one client sends each statement as text.
    fn print_statements(&self, servers: &[Server; 3]) -> anyhow::Result<()> {
        // Executions and microseconds on each server.
        let mut totals: BTreeMap<String, [(f64, f64); 3]> = BTreeMap::new();
        for (position, server) in servers.iter().enumerate() {
            let report = self.call(server, &[&format!("--server-pid={}", server.process_id()), "run"])?;
            for line in report.lines() {
                let ["cpu", count, micros, sql] = line.split('\t').collect::<Vec<_>>()[..] else { continue };
                for name in [sql, "all statements"] {
                    let total = &mut totals.entry(name.replace('`', "")).or_default()[position];
                    *total = (total.0 + count.parse::<f64>()?, total.1 + micros.parse::<f64>()?);
                }
            }
        }
        let mut totals: Vec<_> = totals.into_iter().collect();
        totals.sort_by(|(_, one), (_, other)| other[0].1.total_cmp(&one[0].1));
        println!(
            "\n| runs | tidewater CPU µs | mariadb | mysql | statement |\n| --- | --- | --- | --- | --- |"
        );
        for (mut sql, total) in totals {
            if sql.len() > SHOWN_BYTES_MAX {
                sql.replace_range(SHOWN_BYTES_MAX / 2..sql.len() - SHOWN_BYTES_MAX / 2, " ... ");
            }
            let [ours, mariadb, mysql] = total.map(|(count, micros)| micros / count);
            println!("| {} | {ours:.0} | {mariadb:.0} | {mysql:.0} | {sql} |", total[0].0);
        }
        Ok(())
    }

    fn call(&self, server: &Server, arguments: &[&str]) -> anyhow::Result<String> {
        let Self { name, options: Options { warehouses, seconds, .. } } = self;
        let mut sysbench = Command::new("sysbench");
        sysbench.current_dir(command::workspace_root().join("xtask/measure/src/bench/workloads"));
        sysbench.args([
            format!("./{name}.lua"),
            format!("--database={name}"),
            format!("--port={}", server.port),
        ]);
        sysbench.args([format!("--warehouses={warehouses}"), format!("--time={seconds}")]);
        let output = sysbench.args(arguments).output().context("cannot start sysbench")?;
        let report = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        // The exit status does not reflect all errors of a script.
        anyhow::ensure!(
            output.status.success() && !report.contains("FATAL"),
            "{name} failed on {}:\n{report}",
            server.name
        );
        Ok(report)
    }
}

fn events_per_second(report: &str) -> Option<f64> {
    let figure = |name: &str| {
        let text = report.lines().find_map(|line| line.trim().strip_prefix(name))?;
        text.trim().trim_end_matches('s').parse::<f64>().ok()
    };
    Some(figure("total number of events:")? / figure("total time:")?)
}
