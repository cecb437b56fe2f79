//! The cost of recording statements.

use std::path::Path;

use super::oltp::{CLIENTS, Sysbench};
use super::{Options, Server};

/// Switches recording on and off on one server, and prints the ratios of adjacent turns.
pub fn run(options: &Options, program: &Path) -> anyhow::Result<()> {
    let server = Server::tidewater(program)?;
    let Options { tables, rows, seconds, text, .. } = *options;
    let sysbench = Sysbench { tables, rows, seconds, text };
    sysbench.prepare(&server)?;
    server.wait_until_idle()?;
    println!("| workload | clients | median ratio | quartiles |\n| --- | --- | --- | --- |");
    for workload in &options.workloads {
        for &clients in if options.clients.is_empty() { &CLIENTS[..] } else { &options.clients } {
            let rate = |recording: &str| {
                server.sql("", &format!("SET GLOBAL tidewater_recording = {recording}"))?;
                anyhow::Ok(sysbench.measure(&server, workload, clients)?.transactions_per_second)
            };
            let mut ratios = Vec::new();
            for turn in 0..options.turns {
                // Alternating the order cancels a drift, such as that from accumulating row versions.
                ratios.push(match turn % 2 {
                    0 => rate("ON")? / rate("OFF")?,
                    _ => (rate("OFF")? / rate("ON")?).recip(),
                });
            }
            ratios.sort_by(f64::total_cmp);
            let [low, median, high] = [1, 2, 3].map(|quarter| ratios[ratios.len() * quarter / 4]);
            println!("| {workload} | {clients} | {median:.3} | {low:.3} to {high:.3} |");
        }
    }
    Ok(())
}
