//! Application workloads beside MariaDB and MySQL: TPC-C, page views and a job queue.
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
        workload.print_statements(&servers, "cpu", "CPU µs")?;
        workload.print_statements(&servers, "wakeups", "wake-ups")?;
        workload.print_counters(&servers[0])?;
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

    /// A cost of the whole server process while one client sends each statement as text. `client.lua` defines them.
    fn print_statements(&self, servers: &[Server; 3], cost: &str, unit: &str) -> anyhow::Result<()> {
        // Executions and their cost on each server.
        let mut totals: BTreeMap<String, [(f64, f64); 3]> = BTreeMap::new();
        for (position, server) in servers.iter().enumerate() {
            let options = [format!("--server-pid={}", server.process_id()), format!("--cost={cost}")];
            for line in self.call(server, &[&options[0], &options[1], "run"])?.lines() {
                let ["cost", count, sum, sql] = line.split('\t').collect::<Vec<_>>()[..] else { continue };
                for name in [sql, "all statements"] {
                    let total = &mut totals.entry(name.to_owned()).or_default()[position];
                    *total = (total.0 + count.parse::<f64>()?, total.1 + sum.parse::<f64>()?);
                }
            }
        }
        let mut totals: Vec<_> = totals.into_iter().collect();
        totals.sort_by(|(_, one), (_, other)| other[0].1.total_cmp(&one[0].1));
        println!(
            "\n| runs | tidewater {unit} | mariadb | mysql | statement |\n| --- | --- | --- | --- | --- |"
        );
        for (sql, total) in totals {
            let [ours, mariadb, mysql] = total.map(|(count, sum)| sum / count);
            println!("| {} | {ours:.1} | {mariadb:.1} | {mysql:.1} | {} |", total[0].0, shortened(&sql));
        }
        Ok(())
    }

    /// What only Tidewater counts, for the statements that make up at least 0.1% of all runs.
    fn print_counters(&self, tidewater: &Server) -> anyhow::Result<()> {
        let query = "SELECT * FROM (
                SELECT SUM(exec_count) runs, ROUND(SUM(exec_count * avg_server_allocations) / SUM(exec_count)),
                    ROUND(SUM(exec_count * avg_local_engine_reads) / SUM(exec_count)),
                    SUM(exec_count) / SUM(SUM(exec_count)) OVER () share, digest_text
                FROM information_schema.statements_summary_history WHERE schema_name = DATABASE() GROUP BY digest_text
            ) totals WHERE share >= 0.001 ORDER BY runs DESC";
        println!("\n| runs | allocations | engine reads | statement |\n| --- | --- | --- | --- |");
        for line in tidewater.sql(self.name, query)?.lines() {
            let [runs, allocations, reads, _, sql] = line.split('\t').collect::<Vec<_>>()[..] else {
                anyhow::bail!("unexpected row: {line}")
            };
            println!("| {runs} | {allocations} | {reads} | {} |", shortened(sql));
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

fn shortened(sql: &str) -> String {
    let mut sql = sql.replace('`', "");
    if sql.len() > SHOWN_BYTES_MAX {
        sql.replace_range(SHOWN_BYTES_MAX / 2..sql.len() - SHOWN_BYTES_MAX / 2, " ... ");
    }
    sql
}

fn events_per_second(report: &str) -> Option<f64> {
    let figure = |name: &str| {
        let text = report.lines().find_map(|line| line.trim().strip_prefix(name))?;
        text.trim().trim_end_matches('s').parse::<f64>().ok()
    };
    Some(figure("total number of events:")? / figure("total time:")?)
}
