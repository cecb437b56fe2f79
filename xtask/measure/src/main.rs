//! What needs more than a compiler: benchmarks against MariaDB, clusters under faults, drivers of other languages.
//!
//! A program of its own, because its libraries take minutes to compile and `cargo xtask run` and `cargo xtask ci` must
//! not wait for them. `cargo xtask <task>` starts it.

mod applications;
mod bench;
mod chaos;
mod clients;
mod cluster;
mod conformance;
mod fuzz_sql;
mod orders;
mod pgo;
mod sql_client;
mod tpch;
mod usage;

use clap::{Parser, Subcommand};
use xtask::{command, system, totals};

/// Measurements and checks of whole Tidewater servers.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Install real applications, and run each against a fresh server.
    Applications(applications::Options),
    /// Check drivers of other languages against a server.
    Clients(clients::Options),
    /// Run the test suites of TiKV's own clients against a cluster of ours.
    Conformance(conformance::Options),
    /// Break a cluster of processes under load, heal it, and check what its clients saw.
    Chaos(chaos::Options),
    /// Run random statements and compare the answers: with and without indexes, prepared and plain, and with MariaDB's.
    FuzzSql(fuzz_sql::Options),
    /// Run an order workload beside schema changes and full-table updates, and check the results.
    Orders(orders::Options),
    /// Make the TPC-H tables as text files.
    TpchData(tpch::Options),
    /// Run a whole-system benchmark against MariaDB on this machine.
    Bench(bench::Options),
    /// Build the fastest server: profile-guided, trained on the benchmarks.
    Pgo(pgo::Options),
}

fn main() -> anyhow::Result<()> {
    match Arguments::parse().task {
        Task::Applications(options) => applications::run(&options),
        Task::Clients(options) => clients::run(&options),
        Task::Conformance(options) => conformance::run(&options),
        Task::Chaos(options) => chaos::run(&options),
        Task::FuzzSql(options) => fuzz_sql::run(&options),
        Task::Orders(options) => orders::run(&options),
        Task::TpchData(options) => tpch::run(&options),
        Task::Bench(options) => bench::run(options),
        Task::Pgo(options) => pgo::run(&options),
    }
}
