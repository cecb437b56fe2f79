//! The chores of the workspace, as `cargo xtask <task>`. One file per task; nothing here ships.
//!
//! This program has few libraries, so that a fresh clone gets to the server's build within seconds. Tasks that need
//! more belong to `xtask/measure`, which is compiled when one of them is asked for.

mod api;
mod ci;
mod cluster;
mod crates;
mod cross;
mod dashboard;
mod dist;
mod isolation;
mod measure;
mod memory;
mod metrics;
mod monitoring;
mod programs;
mod publish;
mod python;
mod replication;
mod run;
mod sim;
mod sources;
mod suites;
mod tidy;
mod tikv;
mod upgrade;
mod warnings;

use clap::{Parser, Subcommand};
use xtask::{command, rocksdb, system, totals};

/// Chores of the Tidewater workspace.
#[derive(Parser)]
#[command(name = "cargo xtask", bin_name = "cargo xtask")]
struct Arguments {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Build the one-binary server and start it (installs missing system packages).
    Run(run::Options),
    /// Format check, clippy, tidy, build, all tests and docs: what must be green before a change lands.
    Ci(ci::Options),
    /// Check that the Rust API is compatible with the releases, and that changed crates have new versions.
    Api(api::Options),
    /// Package the crates, and build and run an outside program for each subsystem against the packages.
    Crates(crates::Options),
    /// Run `cargo check` on the program and the library for AArch64 Linux and macOS.
    Cross(cross::Options),
    /// List the crates that crates.io lacks, or upload them. Repeat the command to resume.
    Publish(publish::Options),
    /// Build, check or measure the packages of a release: tarball, Debian package, image, chart and wheel.
    Dist(dist::Options),
    /// Compile RocksDB in a few large units, and print the folder for `ROCKSDB_LIB_DIR` (with `ROCKSDB_STATIC=1`).
    Rocksdb,
    /// Build the example plugins, and print the directory for `--plugin-dir`.
    Plugins,
    /// Check the floor plan, READMEs, licences, banned calls and links.
    Tidy,
    /// Check the format, lints and types of the Python scripts.
    Python,
    /// Print the size and test figures of this code base, or of another one.
    Metrics(metrics::Options),
    /// Build, check or test the dashboard's web pages.
    Dashboard(dashboard::Options),
    /// Run Prometheus, the MySQL exporter, Percona Toolkit, mytop, mycli and pprof against a server.
    Monitoring(monitoring::Options),
    /// Replicate and migrate between MySQL, MariaDB and Tidewater, with kills; or time a replica.
    Replication(replication::Options),
    /// Run release 0.1.1 and this build mixed, rolled back and finalized, under a checked load.
    Upgrade(upgrade::Options),
    /// Run the test suites of PHP, Sequel, Alembic and Active Record on Tidewater and MySQL, and compare them.
    Suites(suites::Options),
    /// Compare isolation with MySQL's: run Hermitage's cases, or application patterns that need range locks.
    Isolation(isolation::Options),
    /// Commit, kill and time transactions that are larger than memory, or run mixed work under a memory limit.
    Memory(memory::Options),
    /// Form a cluster in network namespaces; partition, restart, replace and recover its nodes under a checked load.
    Cluster(cluster::Options),
    /// Run the SQL files, kills, schema changes and garbage collection on TiKV's PD with TiKV or unistore.
    Tikv(tikv::Options),
    /// Play seeds of the simulated cluster, and check what its clients saw.
    Sim(sim::Options),
    /// Install real applications, and run each against a fresh server.
    Applications(measure::Options),
    /// Check drivers of other languages against a server.
    Clients(measure::Options),
    /// Run the test suites of TiKV's own clients against a cluster of ours.
    Conformance(measure::Options),
    /// Break a cluster of processes under load, heal it, and check what its clients saw.
    Chaos(measure::Options),
    /// Run random statements and compare the answers: with and without indexes, prepared and plain, and with MariaDB's.
    FuzzSql(measure::Options),
    /// Run random stored procedures on Tidewater and MySQL, and compare their control flow, variables and writes.
    FuzzPrograms(programs::Options),
    /// Run an order workload beside schema changes and full-table updates, and check the results.
    Orders(measure::Options),
    /// Make the TPC-H tables as text files.
    TpchData(measure::Options),
    /// Run a whole-system benchmark against MariaDB on this machine; `bench cluster` compares clusters.
    Bench(measure::Options),
    /// Build the fastest server: profile-guided, trained on the benchmarks.
    Pgo(measure::Options),
}

fn main() -> anyhow::Result<()> {
    match Arguments::parse().task {
        Task::Run(options) => run::run(options),
        Task::Ci(options) => ci::run(&options),
        Task::Api(options) => api::run(&options),
        Task::Crates(options) => crates::run(&options),
        Task::Cross(options) => cross::run(&options),
        Task::Publish(options) => publish::run(&options),
        Task::Dist(options) => dist::run(&options),
        Task::Rocksdb => {
            rocksdb::build(rocksdb::Purpose::Server).map(|folder| println!("{}", folder.display()))
        }
        Task::Plugins => xtask::plugins::build().map(|folder| println!("{}", folder.display())),
        Task::Python => python::check(),
        Task::Tidy => tidy::run(),
        Task::Metrics(options) => metrics::run(&options),
        Task::Dashboard(options) => dashboard::run(&options),
        Task::Monitoring(options) => monitoring::run(&options),
        Task::Replication(options) => replication::run(&options),
        Task::Upgrade(options) => upgrade::run(&options),
        Task::Suites(options) => suites::run(&options),
        Task::Isolation(options) => isolation::run(&options),
        Task::Memory(options) => memory::run(&options),
        Task::Cluster(options) => cluster::run(&options),
        Task::Tikv(options) => tikv::run(&options),
        Task::Sim(options) => sim::run(&options),
        Task::Applications(options) => measure::run("applications", &options),
        Task::Clients(options) => measure::run("clients", &options),
        Task::Conformance(options) => measure::run("conformance", &options),
        Task::Chaos(options) => measure::run("chaos", &options),
        Task::FuzzSql(options) => measure::run("fuzz-sql", &options),
        Task::FuzzPrograms(options) => programs::run(&options),
        Task::Orders(options) => measure::run("orders", &options),
        Task::TpchData(options) => measure::run("tpch-data", &options),
        Task::Bench(options) => match options.after("cluster") {
            Some(arguments) => cluster::bench(arguments),
            None => measure::run("bench", &options),
        },
        Task::Pgo(options) => measure::run("pgo", &options),
    }
}
