//! What a clone costs, and sysbench on a branch beside its parent.

use std::path::Path;

use anyhow::Context;

use super::Options;
use super::oltp::{CLIENTS, Sysbench, parse};
use super::servers::{Server, timed};
use crate::command;

const CLONES: u32 = 10;
const MIB: f64 = (1 << 20) as f64;

/// With `--seconds 0`, measures only the clones.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let server = Server::tidewater(program)?;
    let Options { tables, rows, seconds, text, .. } = *options;
    let sysbench = Sysbench { tables, rows, seconds, text };
    sysbench.prepare(&server)?;
    // A clone copies statistics.
    for number in 1..=tables {
        server.sql("sbtest", &format!("ANALYZE TABLE sbtest{number}"))?;
    }
    server.wait_until_idle()?;
    measure_clones(&server)?;
    if seconds == 0 {
        return Ok(());
    }
    println!("| workload | clients | branch tps | parent tps | ratio |\n| --- | --- | --- | --- | --- |");
    for workload in &options.workloads {
        for &clients in if options.clients.is_empty() { &CLIENTS[..] } else { &options.clients } {
            server.sql("", "ALTER DATABASE branch1 RESET")?;
            let mut rates = [Vec::new(), Vec::new()];
            for _ in 0..options.turns {
                for (database, rate) in ["branch1", "sbtest"].into_iter().zip(&mut rates) {
                    // The last value of an option counts.
                    let mut client = sysbench.command(&server, workload, clients);
                    let report = command::output(client.arg(format!("--mysql-db={database}")).arg("run"))?;
                    let figures = parse(&report)
                        .with_context(|| format!("cannot read sysbench's report:\n{report}"))?;
                    rate.push(figures.transactions_per_second);
                }
            }
            let [branch, parent] = rates;
            let ratios = branch.iter().zip(&parent).map(|(branch, parent)| branch / parent).collect();
            let (branch, parent, ratio) = (spread(branch, 0), spread(parent, 0), spread(ratios, 2));
            println!("| {workload} | {clients} | {branch} | {parent} | {ratio} |");
        }
    }
    Ok(())
}

/// The median and the range.
fn spread(mut values: Vec<f64>, digits: usize) -> String {
    values.sort_by(f64::total_cmp);
    let [least, .., most] = values[..] else { return format!("{values:.digits$?}") };
    let median = values[(values.len() - 1) / 2].midpoint(values[values.len() / 2]);
    format!("{median:.digits$} ({least:.digits$} to {most:.digits$})")
}

/// The times include starting the client. Logs are preallocated, so growth alone would understate the use of disk.
fn measure_clones(server: &Server) -> anyhow::Result<()> {
    let (disk, written) = (server.disk_bytes(), written_bytes(server)?);
    let mut times = Vec::new();
    for number in 1..=CLONES {
        times.push(timed(|| server.sql("", &format!("CREATE DATABASE branch{number} CLONE sbtest")))?.1);
    }
    times.sort();
    let per_clone = |bytes: u64| bytes as f64 / MIB / f64::from(CLONES);
    println!(
        "{CLONES} clones in a data directory of {:.0} MiB: median {:.0?}, slowest {:.0?}; each wrote {:.2} MiB and \
         grew the directory by {:.2} MiB",
        disk as f64 / MIB,
        times[times.len() / 2],
        times[times.len() - 1],
        per_clone(written_bytes(server)? - written),
        per_clone(server.disk_bytes().saturating_sub(disk)),
    );
    Ok(())
}

fn written_bytes(server: &Server) -> anyhow::Result<u64> {
    let counters = std::fs::read_to_string(format!("/proc/{}/io", server.process_id()))?;
    let written = counters.lines().find_map(|line| line.strip_prefix("wchar: "));
    Ok(written.context("the kernel does not count written bytes")?.parse()?)
}
