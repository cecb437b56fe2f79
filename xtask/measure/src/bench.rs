//! `cargo xtask bench`: whole-system benchmarks as ratios against MariaDB or DuckDB on this machine, in the same run,
//! or of our own parts against each other.
//!
//! Where MariaDB is the baseline, both servers are started on temporary directories with the same durability (every
//! commit is on disk before it is answered), get the same data over the same protocol from the same client program, and
//! take turns.

mod analytics;
mod branches;
mod children;
mod idle;
mod ladder;
mod load;
pub mod oltp;
mod operators;
mod optimizer;
mod recorded;
mod recording;
mod replica;
mod servers;
mod start;
mod steady;
pub mod tpch_queries;
mod workloads;

use std::path::PathBuf;

use clap::{Args, ValueEnum};

pub use oltp::parse as sysbench_figures;
pub use servers::Server;

use crate::{command, system};

/// Which benchmark, and how large.
#[derive(Args)]
pub struct Options {
    /// What to measure. `cluster`, beside Galera and Group Replication, has its own options; see `cluster --help`.
    what: What,
    /// Seconds for each OLTP workload.
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// How often the servers take turns at each workload. Short turns even out noise.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    turns: u32,
    /// Numbers of clients: by default 1 and 32 for `oltp`, 1 and 16 for `tpcc`, `pages` and `recorded`, 1, 16 and 128
    /// for `ladder`.
    #[arg(long, value_delimiter = ',')]
    clients: Vec<u32>,
    /// Number of OLTP tables.
    #[arg(long, default_value_t = 4)]
    tables: u32,
    /// Rows of each OLTP table.
    #[arg(long, default_value_t = 100_000)]
    rows: u32,
    /// OLTP workloads (names of sysbench scripts).
    #[arg(
        long,
        value_delimiter = ',',
        default_value = oltp::WORKLOADS
    )]
    workloads: Vec<String>,
    /// Warehouses of TPC-C.
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..))]
    warehouses: u32,
    /// Send statements only as text.
    #[arg(long)]
    text: bool,
    /// Scale factor of TPC-H, TPC-DS and `clicks`, which has ten million rows at scale 1.
    #[arg(long, default_value_t = 0.1)]
    scale: f64,
    /// A program to measure in place of a fresh release build.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Another build of Tidewater that `oltp` compares with in place of MariaDB.
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Further options of the benchmarks of columnar replicas and of `recorded`; `-- --help` lists them.
    #[arg(last = true)]
    script_options: Vec<String>,
}

/// The benchmarks.
#[derive(Clone, Copy, ValueEnum)]
enum What {
    /// sysbench workloads, transactions per second.
    Oltp,
    /// TPC-C as text and prepared, beside MariaDB and MySQL: transactions per second, CPU time of each statement, and
    /// the consistency conditions.
    Tpcc,
    /// The same for page views that are modeled on WordPress and Django.
    Pages,
    /// The same for a job queue with `FOR UPDATE SKIP LOCKED`.
    Queue,
    /// Page views that are recorded from real WordPress and Django sites, beside MariaDB and MySQL: pages per second,
    /// and the latency of each statement. Results are compared. Needs the packages php-cli and php-mysql.
    Recorded,
    /// sysbench workloads with the default recording of statements, relative to the same server without it.
    Recording,
    /// The same for the audit log.
    Audit,
    /// The same for a WebAssembly statement hook, the example `require_where`.
    Plugin,
    /// Time and disk space of cloning the sysbench tables, and sysbench on the branch relative to its parent.
    Branches,
    /// Transactions per second that insert children of one parent row.
    Children,
    /// Throughput, p99, memory and disk over `--seconds`, on five times as much data as the memory limit, with plots.
    /// For less than 1.25 GiB of data, only the block cache is limited.
    Steady,
    /// TPC-H on columnar replicas beside DuckDB: at rest, beside updates and after a restart. Results are compared.
    Tpch,
    /// The same for TPC-DS.
    Tpcds,
    /// The same for 40 web analytics queries on one wide table.
    Clicks,
    /// TPC-H at the scale and at ten times the scale, under a memory limit of 4 GiB.
    Growth,
    /// TPC-H on 1, 2 and 4 columnar stores: CPU time of the busiest store, and bytes exchanged.
    Mpp,
    /// sysbench writes with and without a columnar replica, and the latency of point selects beside a scan.
    Htap,
    /// Dashboard queries from a materialized view beside writers, against DuckDB; and what the view costs writers.
    Views,
    /// A high-priority resource group beside 32 low-priority scans, and the rate of a group over two SQL nodes.
    Groups,
    /// Nearest-neighbor searches per second over `--rows` vectors, beside pgvector.
    Vectors,
    /// TPC-H queries 6 and 1 on a Parquet file beside DuckDB, and peak memory, at the scale and at ten times the scale.
    Files,
    /// sysbench read/write and TPC-H with encryption at rest, relative to a server without it.
    Encryption,
    /// TPC-H without columnar replicas beside MariaDB. Results are compared.
    TpchRows,
    /// Microseconds that statements of many shapes take to be planned.
    Plans,
    /// Estimates and join orders on a generated film database, beside PostgreSQL and MariaDB.
    Optimizer,
    /// One query for each operator over Arrow data in memory, beside DuckDB and DataFusion.
    Operators,
    /// `LOAD DATA LOCAL INFILE` of lineitem, rows per second.
    Load,
    /// `IMPORT INTO` of all TPC-H tables with their indexes, against `LOAD DATA`.
    Import,
    /// Statements per second on one process, on one store apart, and on three stores with three replicas; syncs of the
    /// Raft logs.
    Ladder,
    /// Seconds until a region of 96 MiB has another replica.
    Replica,
    /// CPU time and memory of three stores with 10,000 regions that nobody uses.
    Idle,
    /// Time to the first answer, and memory of an empty server; CREATE TABLE and a restart with 10,000 tables.
    Start,
}

/// Builds what is to be measured, and measures it.
pub fn run(options: Options) -> anyhow::Result<()> {
    anyhow::ensure!(
        options.baseline.is_none() || matches!(options.what, What::Oltp),
        "only `bench oltp` takes --baseline"
    );
    system::ensure_build_packages()?;
    if !matches!(options.what, What::Idle | What::Ladder | What::Replica | What::Operators | What::Plans) {
        system::ensure_bench_packages()?;
    }
    let program = || command::release_program(options.program.as_deref());
    match options.what {
        What::Tpch => analytics::run("tpch", &options, &program()?),
        What::Tpcds => analytics::run("tpcds", &options, &program()?),
        What::Clicks => analytics::run("clicks", &options, &program()?),
        What::Growth => analytics::run("growth", &options, &program()?),
        What::Mpp => analytics::run("mpp", &options, &program()?),
        What::Htap => analytics::run("htap", &options, &program()?),
        What::Views => analytics::run("views", &options, &program()?),
        What::Groups => analytics::run("groups", &options, &program()?),
        What::Vectors => analytics::run("vectors", &options, &program()?),
        What::Files => analytics::run("files", &options, &program()?),
        What::Encryption => analytics::run("encryption", &options, &program()?),
        What::Recorded => recorded::run(&options, &program()?),
        _ if !options.script_options.is_empty() => {
            anyhow::bail!("this benchmark takes no options after `--`")
        }
        What::Oltp => oltp::run(&options, &program()?),
        What::Tpcc => workloads::run(&["tpcc"], &options, &program()?),
        What::Queue => workloads::run(&["queue"], &options, &program()?),
        What::Pages => workloads::run(&["blog", "shop"], &options, &program()?),
        What::Recording => recording::run(&options, &program()?),
        What::Audit => recording::run_audit(&options, &program()?),
        What::Plugin => recording::run_plugin(&options, &program()?),
        What::Steady => steady::run(&options, &program()?),
        What::Branches => branches::run(&options, &program()?),
        What::Children => children::run(&options, &program()?),
        What::TpchRows => tpch_queries::run(&options, &program()?),
        What::Plans if options.program.is_some() => {
            anyhow::bail!("`bench plans` measures the planner's crate, and takes no --program")
        }
        What::Plans => command::run(command::cargo().args([
            "bench",
            "--package",
            "tidewater-planner",
            "--bench",
            "planning",
        ])),
        What::Optimizer => optimizer::run(&program()?),
        What::Operators => operators::run(options.program.as_deref()),
        What::Import => load::run_import(&options, &program()?),
        What::Load => load::run(&options, &program()?),
        What::Ladder => ladder::run(&options, &program()?),
        What::Replica => replica::run(&program()?),
        What::Idle => idle::run(&program()?),
        What::Start => start::run(&program()?),
    }
}

/// The geometric mean.
fn geometric_mean(values: &[f64]) -> f64 {
    if values.is_empty() {
        return f64::NAN;
    }
    (values.iter().map(|value| value.ln()).sum::<f64>() / values.len() as f64).exp()
}
