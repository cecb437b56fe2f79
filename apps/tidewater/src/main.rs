//! All of Tidewater in one program: the one-binary server, the parts of a cluster, and a cluster to play with.

mod backup;
mod caches;
mod changes;
mod cluster;
mod control;
mod ctl;
mod demo;
mod encryption;
#[cfg(feature = "manuals")]
mod manuals;
mod node;
mod nodes;
mod parts;
mod playground;
mod process;
mod recovery;
mod serve;
mod status;
mod tls;

use clap::{Parser, Subcommand};
use tidewater_daemon::Allocator;

/// Small, short-lived allocations on many threads are most of what a server asks for.
#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

/// Tidewater, a distributed SQL database that MySQL clients use unchanged.
#[derive(Parser)]
#[command(version, propagate_version = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a standalone server, or a node of a cluster: SQL layer, store and placement driver in one process.
    Serve(Box<serve::Options>),
    /// Run SQL interactively or from a script.
    Shell(tidewater_shell::Options),
    /// Load a CSV, JSON Lines or Parquet file into a table.
    Import(tidewater_shell::ImportOptions),
    /// Write a table or the result of a query to a CSV, JSON Lines or Parquet file.
    Export(tidewater_shell::ExportOptions),
    /// Start a temporary server with sample data and a running workload.
    Demo(demo::Options),
    /// Start a cluster of processes on this machine, and stop it with Ctrl-C.
    Playground(playground::Options),
    /// Inspect a cluster that was formed with `serve --new-cluster`, and add or remove its nodes.
    Cluster(nodes::Options),
    /// Add a store to a cluster, or to a server that was started with --cluster.
    Join(Box<cluster::Join>),
    /// Move a running MySQL or MariaDB database to a Tidewater server.
    Migrate(tidewater_migrate::Options),
    /// Write everything that a cluster or a server holds into a directory.
    Backup(backup::Backup),
    /// Restore a backup into an empty database.
    Restore(backup::Restore),
    /// Print the changes in the binary log of a server as JSON lines.
    Changes(changes::Options),
    /// Verify the data directory of a stopped server, or a backup, without changing it.
    Check(recovery::Check),
    /// Copy what is readable in a damaged data directory or backup into a new one, and list what is not.
    Salvage(recovery::Salvage),
    /// Inspect an encrypted data directory, rotate its master key, or make an encrypted copy of a directory.
    Encryption(encryption::Options),
    /// Continue after the permanent loss of a majority of nodes, stores or PD members.
    #[command(subcommand)]
    Recover(recovery::Recover),
    /// Look at a cluster and change it, through its placement driver.
    Ctl(ctl::Options),
    /// Run a placement driver, as the program tidewater-pd does.
    Pd(tidewater_pd_server::Options),
    /// Run a store, as the program tidewater-store does.
    Store(tidewater_store_server::Options),
    /// Run a SQL node, as the program tidewater-sql does.
    Sql(Box<tidewater_sql_server::Options>),
    /// Write manual pages and shell completions.
    #[cfg(feature = "manuals")]
    #[command(hide = true)]
    Manuals { share: std::path::PathBuf },
}

fn main() -> std::process::ExitCode {
    tidewater_daemon::give_memory_back();
    let arguments = tidewater_daemon::parse_with_option_file(
        tidewater_shell::internal::program_arguments(std::env::args_os().collect()),
        "serve",
    );
    let outcome = arguments.and_then(run);
    let failure = outcome.as_ref().err().and_then(anyhow::Error::downcast_ref);
    let rehearsal_status = failure.and_then(tidewater_migrate::internal::exit_status);
    let status = tidewater_daemon::exit("tidewater", outcome);
    rehearsal_status.map_or(status, Into::into)
}

fn run(arguments: Arguments) -> anyhow::Result<()> {
    match arguments.command {
        Command::Serve(options) => serve::run(*options),
        Command::Shell(options) => Ok(tidewater_shell::run(&options)?),
        Command::Import(options) => Ok(tidewater_shell::import(&options)?),
        Command::Export(options) => Ok(tidewater_shell::export(&options)?),
        Command::Demo(options) => demo::run(&options),
        Command::Playground(options) => playground::run(&options),
        Command::Cluster(options) => nodes::run(options),
        Command::Join(options) => cluster::run_join(*options),
        Command::Migrate(options) => Ok(tidewater_migrate::run(&options)?),
        Command::Backup(options) => backup::run_backup(options),
        Command::Restore(options) => backup::run_restore(options),
        Command::Changes(options) => changes::run(options),
        Command::Check(options) => recovery::run_check(options),
        Command::Salvage(options) => recovery::run_salvage(options),
        Command::Encryption(options) => encryption::run(options),
        Command::Recover(command) => recovery::run_recover(command),
        Command::Ctl(options) => ctl::run(options),
        Command::Pd(options) => tidewater_pd_server::run(options),
        Command::Store(options) => tidewater_store_server::run(options),
        Command::Sql(options) => tidewater_sql_server::run(*options),
        #[cfg(feature = "manuals")]
        Command::Manuals { share } => manuals::write(&<Arguments as clap::CommandFactory>::command(), &share),
    }
}
