//! `cargo xtask pgo`: a profile-guided build of the one-binary server.
//!
//! A short statement runs through much code once, and waits mostly for its instructions. With counts of what runs, the
//! compiler inlines along these paths and moves all else out of them. Code that no training reaches is compiled for
//! size, as that of clusters is.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use clap::Args;
use xtask::rocksdb::{self, Profile};

use crate::bench::oltp::{Sysbench, WORKLOADS};
use crate::bench::{Server, tpch_queries};
use crate::{command, fuzz_sql, system};

type Training = fn(&mut Server) -> anyhow::Result<()>;

/// The folder of GCC's counts, within that of rustc's.
const ROCKSDB_COUNTS: &str = "rocksdb";

/// Each with the weight of its counts. Beside the loops of scans, the steps of a statement would count as cold.
const TRAININGS: [(&str, u32, Training); 3] = [
    ("transactions", 10, transactions),
    ("random", 2, |server| fuzz_sql::exercise(server, 0.3)),
    ("analytics", 1, analytics),
];

/// Operators and statements that neither benchmark has.
const OTHERS: &str = "
    SELECT MAX(r), MAX(s) FROM (SELECT RANK() OVER w r, SUM(o_totalprice) OVER w s FROM orders
        WINDOW w AS (PARTITION BY o_custkey ORDER BY o_orderdate)) o;
    SELECT * FROM orders ORDER BY o_clerk, o_totalprice DESC;
    SELECT o_clerk, o_orderstatus, GROUP_CONCAT(DISTINCT o_orderpriority), AVG(o_totalprice * 1e0) FROM orders
        GROUP BY 1, 2 WITH ROLLUP;
    SELECT UPPER(p_name) COLLATE utf8mb4_0900_ai_ci FROM part UNION SELECT CONCAT(c_name, c_acctbal) FROM customer;
    SELECT MAX(JSON_EXTRACT(JSON_OBJECT('day', DATE_FORMAT(o_orderdate, '%d.%m.%Y')), '$.day')) FROM orders;
    CREATE TABLE copied LIKE orders; INSERT INTO copied SELECT * FROM orders;
    UPDATE copied SET o_totalprice = o_totalprice + 1; DELETE FROM copied; DROP TABLE copied";

/// Which steps to take.
#[derive(Args)]
pub struct Options {
    /// Only count, and leave the second build to a later run with `--reuse-counts`.
    #[arg(long, conflicts_with = "reuse_counts")]
    count_only: bool,
    /// Build by the counts of the last run. Functions that have changed since are compiled without.
    #[arg(long)]
    reuse_counts: bool,
}

/// Builds a program that counts, trains it, builds again, and prints the path of the result.
pub fn run(options: &Options) -> anyhow::Result<()> {
    system::ensure_build_packages()?;
    let folder = std::path::absolute(command::target_dir().join("pgo-counts"))?;
    let merged = folder.join("merged.profdata");
    if !options.reuse_counts {
        count(&folder, &merged)?;
    }
    if !options.count_only {
        // Cargo builds again when a flag changes, not when the file behind it does.
        let mut hasher = DefaultHasher::new();
        fs::read(&merged).context("there are no counts of an earlier run")?.hash(&mut hasher);
        let named = folder.join(format!("{:016x}.profdata", hasher.finish()));
        if !named.exists() {
            fs::copy(&merged, &named)?;
        }
        println!("{}", build("profile-use", &named, Profile::Use(&folder.join(ROCKSDB_COUNTS)))?.display());
    }
    Ok(())
}

fn count(folder: &Path, merged: &Path) -> anyhow::Result<()> {
    system::ensure_bench_packages()?;
    let mut merge = Command::new(profdata()?);
    merge.args(["merge", "--output"]).arg(merged);
    let program = build("profile-generate", folder, Profile::Generate(&folder.join(ROCKSDB_COUNTS)))?;
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    for (name, weight, train) in TRAININGS {
        eprintln!("training: {name}");
        let mut server = Server::tidewater(&program)?;
        train(&mut server)?;
        // Counts are written at the end of the process.
        server.stop()?;
        let own = folder.join(name);
        fs::create_dir_all(&own)?;
        for file in fs::read_dir(folder)?.flatten().filter(|file| file.path().is_file()) {
            fs::rename(file.path(), own.join(file.file_name()))?;
        }
        ensure!(fs::read_dir(&own)?.next().is_some(), "the server has written no counts");
        merge.arg(format!("--weighted-input={weight},{}", own.display()));
    }
    command::run(&mut merge)
}

fn transactions(server: &mut Server) -> anyhow::Result<()> {
    let prepared = Sysbench { tables: 2, rows: 30_000, seconds: 3, text: false };
    prepared.prepare(server)?;
    for workload in WORKLOADS.split(',') {
        for (sysbench, clients) in
            [(prepared, 1), (prepared, 8), (Sysbench { text: true, seconds: 1, ..prepared }, 2)]
        {
            sysbench.measure(server, workload, clients)?;
        }
    }
    Ok(())
}

fn analytics(server: &mut Server) -> anyhow::Result<()> {
    tpch_queries::prepare(server, 0.1)?;
    let all = tpch_queries::texts()?;
    let queries = |server: &Server| {
        all.iter().try_for_each(|text| server.sql("tpch", &[text.as_str(); 3].join(";\n")).map(drop))
    };
    queries(server)?;
    server.sql("tpch", OTHERS)?;
    server.stop()?;
    server.restart_with(&["--column-cache-size", "0"])?;
    queries(server)
}

/// With a target, build scripts and macros are compiled without the flag.
fn build(flag: &str, path: &Path, of_rocksdb: Profile<'_>) -> anyhow::Result<PathBuf> {
    ensure!(std::env::var_os("RUSTFLAGS").is_none(), "RUSTFLAGS would replace the flags of this build");
    let (host, flag) = (rustc_prints("host-tuple")?, format!("-C{flag}={}", path.display()));
    let mut cargo = command::cargo();
    cargo.args(["build", "--package", "tidewater", "--profile", "pgo", "--target", &host, "--config"]);
    command::run(
        cargo
            .arg(format!("target.{host}.rustflags=[{flag:?}]"))
            .envs(rocksdb::environment(rocksdb::Purpose::Guided(of_rocksdb))),
    )?;
    Ok(std::path::absolute(command::target_dir().join(host).join("pgo/tidewater"))?)
}

/// The `llvm-profdata` of the compiler's own LLVM.
fn profdata() -> anyhow::Result<PathBuf> {
    let program = Path::new(&rustc_prints("target-libdir")?).with_file_name("bin").join("llvm-profdata");
    if !program.exists() {
        command::run(Command::new("rustup").args(["component", "add", "llvm-tools"]))?;
    }
    Ok(program)
}

fn rustc_prints(what: &str) -> anyhow::Result<String> {
    Ok(command::output(Command::new("rustc").args(["--print", what]))?.trim().to_owned())
}
