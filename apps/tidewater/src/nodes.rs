//! `tidewater cluster`: administers a cluster with the certificate and the addresses in a node's directory.

mod list;
mod progress;

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, Subcommand};
use tidewater_cluster::internal::{MEMBERS, NodeDirectory, Operator};
use tidewater_daemon::announce;
use tidewater_daemon::internal::{EncryptionOptions, Unlocked, parse_duration};

use crate::ctl::status::{ReportOptions, is_rejection, show_can_stop, show_status};
use crate::node::PeerOptions;

/// Options of `tidewater cluster`.
#[derive(Args)]
pub struct Options {
    #[command(subcommand)]
    command: AnyCommand,
}

#[derive(Subcommand)]
enum AnyCommand {
    #[command(flatten)]
    OfNode(Command),
    /// Wait as `serve --peers` does at its first start, and print `new` or `existing`: the cluster that it would be in.
    Discover {
        /// The address of this node within --peers.
        #[arg(long)]
        host: String,
        #[command(flatten)]
        peers: PeerOptions,
    },
}

#[derive(Subcommand)]
enum Command {
    /// Show the state of the cluster. The exit status is 0 only if it is healthy.
    Status {
        #[command(flatten)]
        report: ReportOptions,
        #[command(flatten)]
        via: Via,
    },
    /// Check whether a node can be stopped now. The exit status is 0 only if it can.
    CanStop {
        /// The node's ID or a prefix of it, its host, or one of its addresses. The default is the node of --data.
        node: Option<String>,
        #[command(flatten)]
        report: ReportOptions,
        #[command(flatten)]
        via: Via,
    },
    /// Print a new token for `tidewater serve --join`.
    Token {
        /// How long the token is valid.
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse_duration)]
        ttl: Duration,
        /// How many nodes can join with it.
        #[arg(long, value_name = "COUNT", default_value_t = 1)]
        uses: u32,
        #[command(flatten)]
        via: Via,
    },
    /// List the nodes.
    Nodes {
        /// Print the list as JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        via: Via,
    },
    /// Remove a running or dead node for good. Repeat the command to resume an interrupted removal.
    Remove {
        /// The node's ID or a prefix of it, its host, or one of its addresses.
        node: String,
        /// Keep a node whose removal has begun.
        #[arg(long)]
        cancel: bool,
        #[command(flatten)]
        via: Via,
    },
    /// Replace the certificate authority and all certificates, and revoke all tokens. All nodes must be running.
    RotateAuthority(Via),
}

/// The node on whose behalf a command runs.
#[derive(Args)]
struct Via {
    /// The data directory of any node of the cluster. It is only read, and the node may be running.
    #[arg(long, default_value = "./tidewater-data")]
    data: PathBuf,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

impl Via {
    fn open(&self) -> anyhow::Result<(Unlocked, Arc<NodeDirectory>)> {
        let unlocked = self.encryption.unlock_existing(&self.data)?;
        Ok((unlocked, NodeDirectory::open(&self.data)?))
    }
}

/// Runs one command.
pub fn run(options: Options) -> anyhow::Result<()> {
    match options.command {
        AnyCommand::OfNode(command) => administer(command),
        AnyCommand::Discover { host, peers } => tidewater_daemon::serve("info", |_, stop| async move {
            let is_new =
                stop.run_until_cancelled(peers.would_found(&host)).await.context("interrupted")??;
            print(if is_new { "new" } else { "existing" })
        }),
    }
}

fn administer(command: Command) -> anyhow::Result<()> {
    let (Command::Status { via, .. }
    | Command::CanStop { via, .. }
    | Command::Token { via, .. }
    | Command::Nodes { via, .. }
    | Command::Remove { via, .. }
    | Command::RotateAuthority(via)) = &command;
    let (_unlocked, directory) = via.open()?;
    let (pd, security) = (directory.pd_endpoints(), directory.security());
    let operator = Operator::new(directory.clone());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    match command {
        Command::Status { report, .. } => show_status(&pd, &security, MEMBERS, &report),
        Command::CanStop { node, report, .. } => {
            let (id, profile) = match node {
                Some(name) => {
                    let (id, profile) = runtime.block_on(operator.find(&name))?;
                    (id, profile.with_context(|| format!("node {id} has been removed"))?)
                }
                None => (directory.id(), directory.profile()),
            };
            let ask = |store| show_can_stop(&pd, &security, &[store, format!("?{}", profile.pd)], &report);
            match ask(profile.store.clone()) {
                // Only then is the store optional: an outdated address must not select nothing.
                Err(error) if is_rejection(&error) && runtime.block_on(operator.has_emptied_store(id))? => {
                    ask(format!("?{}", profile.store))
                }
                answer => answer,
            }
        }
        Command::Token { ttl, uses, .. } => print(&runtime.block_on(operator.create_token(ttl, uses))?),
        Command::Nodes { json, .. } => {
            let nodes = runtime.block_on(operator.nodes())?;
            print(&if json { list::to_json(&nodes) } else { list::to_table(&nodes) })
        }
        Command::Remove { node, cancel, .. } => {
            let (id, _) = runtime.block_on(operator.find(&node))?;
            if !cancel {
                return runtime.block_on(progress::remove(&operator, &directory, id));
            }
            runtime.block_on(operator.cancel_removal(id))?;
            announce(format!("Node {id} stays in the cluster."));
            Ok(())
        }
        Command::RotateAuthority(_) => runtime.block_on(progress::rotate_authority(&operator)),
    }
}

/// Results go to standard output, and progress to standard error.
fn print(text: &str) -> anyhow::Result<()> {
    match writeln!(std::io::stdout(), "{text}") {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}
