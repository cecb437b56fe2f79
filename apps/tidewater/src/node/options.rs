//! The options that only a node has, and how a node remembers all others.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, ensure};
use clap::{Args, Command, FromArgMatches};
use tidewater_cluster::internal::NodeDirectory;
use tidewater_daemon::internal::{RememberedOptions, parse_duration};
use tidewater_sql_server::internal::given_root_password;

use super::peers::PeerOptions;
use crate::serve::Options;

const OPTIONS_FILE: &str = "options.toml";
const SECRET_BYTES_MAX: u64 = 64 << 10;

/// Options that are secret or for tests, that locate the directory, or that ask for one action whose result the cluster
/// stores.
const TRANSIENT: [&str; 14] = [
    "data",
    "new-cluster",
    "join",
    "join-file",
    "root-password-file",
    "certificate-lifetime",
    "pd",
    "mysql-defaults",
    "set-global",
    "log-bin",
    "skip-log-bin",
    "server-id",
    "skip-replica-start",
    "disable-shortcuts",
];

/// How a node founds, joins or finds its cluster.
#[derive(Args)]
pub struct NodeOptions {
    /// Make this server, new or existing, the first node of a cluster, and print a token for the others. A node
    /// remembers its options, so later starts need only --data.
    #[arg(long, conflicts_with_all = ["in_memory", "cluster", "join", "join_file", "peers"])]
    pub new_cluster: bool,
    /// Join the cluster that issued this token. Other users can see arguments; prefer --join-file on a shared machine.
    #[arg(long, value_name = "TOKEN", env = "TIDEWATER_JOIN", hide_env_values = true)]
    #[arg(conflicts_with_all = ["in_memory", "cluster", "join_file", "peers"])]
    join: Option<String>,
    /// Like --join, with the token in a file.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["in_memory", "cluster", "peers"])]
    join_file: Option<PathBuf>,
    /// File with the password of root in a new database; the default is $TIDEWATER_ROOT_PASSWORD. Without either, a
    /// cluster and --mysql-defaults generate one.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["join", "join_file"])]
    root_password_file: Option<PathBuf>,
    /// Lifetime of the certificates of a new cluster's nodes, such as `30d`. Nodes renew them at half that time.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "new_cluster")]
    pub certificate_lifetime: Option<Duration>,
    /// PD ports of other nodes, for a node that no longer finds any at the addresses that it remembers.
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub pd: Vec<String>,
    /// Port for the status of a node's store. The default is 20180, or a free one if --store-port is changed.
    #[arg(long, value_name = "PORT")]
    pub store_status_port: Option<u16>,
    /// Address on which a node listens for MySQL clients, such as 0.0.0.0. The default is that of --host.
    #[arg(long, value_name = "HOST")]
    pub sql_host: Option<String>,
    #[command(flatten)]
    pub discovery: PeerOptions,
}

impl NodeOptions {
    pub(super) fn token(&self) -> anyhow::Result<Option<String>> {
        let token = self.join_file.as_deref().map(read_secret).transpose()?.or_else(|| self.join.clone());
        Ok(token.map(|token| token.trim().to_owned()))
    }

    /// The first password of `root`, if the operator has chosen one.
    pub fn root_password(&self) -> anyhow::Result<Option<String>> {
        given_root_password(self.root_password_file.as_deref().map(read_secret).transpose()?.as_deref())
    }
}

pub(super) fn read_secret(path: &Path) -> anyhow::Result<String> {
    let mut text = String::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(SECRET_BYTES_MAX).read_to_string(&mut text))
        .with_context(|| format!("cannot read {}", path.display()))?;
    ensure!(
        (text.len() as u64) < SECRET_BYTES_MAX,
        "{} is too large for a token or password",
        path.display()
    );
    Ok(text)
}

/// Whether the options make a node, or name the directory of one.
pub fn is_node(options: &Options) -> bool {
    let NodeOptions { new_cluster, join, join_file, discovery, .. } = &options.node;
    // A server with data is not a node merely because it has a key under the same name.
    let is_joining = NodeDirectory::exists(&options.data) && !options.data.join("kv").exists();
    let has_directory = !options.in_memory && (super::is_enrolled(&options.data) || is_joining);
    *new_cluster || join.is_some() || join_file.is_some() || !discovery.peers.is_empty() || has_directory
}

/// Parses the command line of the process again, together with the options that the node in `data` remembers.
pub fn recall(data: &Path) -> anyhow::Result<(Options, RememberedOptions)> {
    let (matches, remembered) = RememberedOptions::parse(
        Options::augment_args(Command::new("serve")),
        std::env::args_os().skip(1).collect(),
        data.join(OPTIONS_FILE),
        NodeDirectory::exists(data),
        // The data directory must not say where its own key is, nor name a command to run.
        |name| TRANSIENT.contains(&name) || name.starts_with("encryption-"),
    )?;
    let options = Options::from_arg_matches(&matches)?;
    ensure!(!options.in_memory, "--peers cannot be used with --in-memory");
    ensure!(
        !options.cluster.cluster,
        "{} is a node of a cluster that was made with --new-cluster: start it without --cluster",
        data.display()
    );
    ensure!(
        !options.cluster.tls.is_given(),
        "a node uses the certificates that its cluster issues; to bring your own, use --cluster and `tidewater join`, \
         or the separate programs"
    );
    Ok((options, remembered))
}
