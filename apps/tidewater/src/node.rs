//! A node of a self-managed cluster: `tidewater serve --new-cluster`, `--join`, `--peers`, and every later start.
//!
//! A node runs a store, a SQL node, an agent that keeps its certificate and records current, and a member of PD while
//! the agent asks for one. `node.json` makes a directory a node's. A first start writes it last, and changes no data
//! before that, so after a crash the directory is either what it was or a node that needs only `--data`.

mod addresses;
mod conversion;
mod member;
mod options;
mod peers;
mod sql;

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, ensure};
use futures::FutureExt;
use tidewater_cluster::internal::{
    Agent, Discovery, NodeDirectory, Operator, Profile, TOKEN_LIFETIME, TOKEN_USES,
};
use tidewater_daemon::internal::RememberedOptions;
use tidewater_daemon::{Size, announce};
use tidewater_disk::{DirectoryLock, create_private_directory};
use tidewater_pd_server::Settings as PdSettings;
use tidewater_rpc::Security;
use tidewater_sql_server::internal::{Founding, Startup};
use tidewater_store_server::internal::{LocalStore, serve_on};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use self::addresses::Addresses;
use self::member::MemberHost;
pub use self::options::{NodeOptions, is_node, recall};
pub use self::peers::PeerOptions;
use self::sql::serve_sql;
use crate::cluster::sql_settings;
use crate::parts::Parts;
use crate::process::Process;
use crate::serve::Options;

/// The default of `secure_file_priv`, within the data directory.
const FILES_DIRECTORY: &str = "files";
/// The label that spreads replicas and PD members.
const ZONE: &str = "zone";

/// Runs the node until `stop` is cancelled, one of its parts fails, or it has been removed.
pub async fn serve(
    mut options: Options,
    mut remembered: RememberedOptions,
    compute: Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let mut token = options.node.token()?;
    let root_password = options.root_password.clone();
    // Before the ports, so that a second start of a running node is told what is wrong.
    let existing_lock = DirectoryLock::acquire_if_exists(&options.data)?;
    let peers = match options.node.discovery.peers(options.host.as_deref())? {
        Some(peers) => Some((peers.listen().await?, Arc::new(peers))),
        None => None,
    };
    if let Some((listener, peers)) = peers.as_ref().filter(|_| !is_enrolled(&options.data)) {
        match stop.run_until_cancelled(peers.discover(listener)).await {
            Some(Discovery::NewCluster) => options.node.new_cluster = true,
            Some(Discovery::Join(given)) => token = Some(given),
            None => return Ok(()),
        }
    }
    let data = &options.data;
    let (addresses, ports) = Addresses::reserve(&options, token.as_deref()).await?;
    create_private_directory(data)?;
    let _lock = existing_lock.map_or_else(|| DirectoryLock::acquire(data), Ok)?;
    check_store_exists(data)?;
    tidewater_telemetry::watch_disk(data);

    let files = std::path::absolute(data.join(FILES_DIRECTORY))?;
    let mut place = options.sql_place();
    place.host = options.node.sql_host.clone().unwrap_or_else(|| addresses.host.clone());
    place.status_host.get_or_insert_with(|| addresses.host.clone());
    (place.port, place.status_port) = (addresses.sql, addresses.status);
    if options.secure_file_priv.is_none() {
        place.secure_file_priv = files.to_str().context("--data is not valid UTF-8")?.to_owned();
    }
    let (sql, frontend) = sql_settings(place.clone(), &[], &Security::default());
    frontend.check_files(&sql).await?;
    let mut pd = pd_settings(data, &addresses);
    if !is_enrolled(data) {
        prepare_first_start(&options, &pd, root_password.clone()).await?;
    } else if options.node.certificate_lifetime.is_some() {
        tracing::warn!("--certificate-lifetime has no effect, because the cluster already exists");
    }
    addresses.remember(&mut remembered);
    remembered.save()?;

    let zone = options.cluster.labels.iter().rev().find(|(key, _)| key == ZONE);
    let profile = addresses.profile(zone.map(|(_, zone)| zone.clone()).unwrap_or_default());
    let opening = open_directory(&options, token.as_deref(), &profile);
    let Some(directory) = stop.run_until_cancelled(opening).await.transpose()? else { return Ok(()) };
    if options.secure_file_priv.is_none() {
        create_private_directory(&files)?;
    }
    let agent = Agent::new(directory.clone(), profile)?;
    let security = directory.security();
    let endpoints = directory.pd_endpoints();
    (pd.name, pd.security) = (directory.member_name(), security.clone());
    let mut store = options.caches.store_settings();
    // Large regions, because a transaction commits in one phase only within a region.
    let regions = &mut store.coprocessor;
    (regions.region_max_size, regions.region_split_size) = (Size::b(384 << 20), Size::b(256 << 20));
    (regions.region_max_keys, regions.region_split_keys) = (3_840_000, 2_560_000);
    store.server.addr = addresses.at(addresses.store);
    store.server.advertise_addr.clone_from(&store.server.addr);
    store.server.status_addr = addresses.at(addresses.store_status);
    store.server.labels.extend(options.cluster.labels.iter().cloned().chain([directory.store_label()]));
    (store.storage.data_dir, store.storage.reserve_space) = (data.clone(), options.reserve_space);
    (store.pd.endpoints, store.security) = (endpoints.clone(), security.clone());
    let (sql, frontend) = sql_settings(place, &endpoints, &security);
    let process = Process::new(options.shortcuts());
    let local_store = process.store(&stop);
    let mut startup = process.sql(&local_store, &store);
    startup.founding = Founding::pending(data, root_password)?;

    let greeting = Greeting {
        name: directory.name(),
        is_local: addresses.is_loopback,
        startup: startup.clone(),
        store: local_store.clone(),
        operator: peers.is_none().then(|| agent.token_issuer()),
    };
    let admitting = peers.map(|(listener, peers)| peers.admit(listener, agent.token_issuer()));
    let (name, departure) = (directory.name(), agent.departure());
    let member = MemberHost::new(pd, directory, &agent, process.colocated());
    // They stop in the reverse order: clients drain, the store hands over its leaders, and PD resigns.
    let mut parts = Parts::new(stop);
    parts.add("placement driver", |stop| member.run(ports.pd, stop).boxed());
    let expelled = startup.expelled.clone();
    parts.add("node", |stop| {
        async move { Ok(agent.run(stop).await.inspect_err(|_| expelled.cancel())?) }.boxed()
    });
    parts.add("store", |stop| serve_on(store, ports.store, local_store, compute.clone(), stop));
    parts.add("SQL node", |stop| serve_sql(sql, frontend, ports.sql, startup, compute, stop).boxed());
    if let Some(admitting) = admitting {
        parts.add("peer port", |stop| stop.run_until_cancelled_owned(admitting).map(|_| Ok(())).boxed());
    }
    parts.add("first start", |stop| greeting.run(stop).boxed());
    parts.add("removal", |stop| {
        stop.run_until_cancelled_owned(departure.clone().cancelled_owned()).map(|_| Ok(())).boxed()
    });
    parts.run().await?;
    if departure.is_cancelled() {
        announce(format!("Node {name} has been removed from the cluster."));
    }
    Ok(())
}

/// Unlike [`NodeDirectory::exists`], this is false after a first start that was interrupted.
fn is_enrolled(data: &Path) -> bool {
    data.join("node.json").exists()
}

fn pd_settings(data: &Path, addresses: &Addresses) -> PdSettings {
    let url = format!("https://{}", addresses.at(addresses.pd));
    let mut pd = PdSettings {
        data_dir: data.join("pd"),
        client_urls: url.clone(),
        advertise_client_urls: url,
        ..PdSettings::default()
    };
    pd.replication.location_labels = vec![ZONE.to_owned()];
    pd
}

/// A node must not create a second store: it leaves the cluster when its first one is written off.
fn check_store_exists(data: &Path) -> anyhow::Result<()> {
    let is_missing = match data.join("kv").read_dir() {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    };
    // The store writes `pd-members` once it has opened.
    anyhow::ensure!(
        !(is_missing && is_enrolled(data) && data.join("pd-members").exists()),
        "the store of this node is missing from {}: restore it, or run `tidewater cluster remove` on another \
         node and join with an empty directory",
        data.display()
    );
    Ok(())
}

/// Checks a directory that is not yet a node's, and records what a new cluster must still tell its operator.
async fn prepare_first_start(
    options: &Options,
    pd: &PdSettings,
    password: Option<String>,
) -> anyhow::Result<()> {
    let data = &options.data;
    if options.node.new_cluster {
        let has_database = conversion::check(data, pd).await?;
        conversion::check_tls_files(data, has_database)?;
        return Founding::begin(data, password, !has_database, options.mysql_defaults);
    }
    ensure!(
        ["kv", "raft", "pd"].iter().all(|part| !data.join(part).exists()),
        "{} already holds a database, which cannot be merged into another cluster: join with an empty directory, or \
         make this server the first node with --new-cluster",
        data.display()
    );
    // Left by a --new-cluster that was interrupted before it created anything.
    Founding::pending(data, None)?.map_or(Ok(()), Founding::finish)
}

async fn open_directory(
    options: &Options,
    token: Option<&str>,
    profile: &Profile,
) -> anyhow::Result<Arc<NodeDirectory>> {
    let (data, node) = (&options.data, &options.node);
    let directory = match token {
        Some(token) => NodeDirectory::join(data, token, profile).await?,
        None if node.new_cluster => NodeDirectory::create(data, profile, node.certificate_lifetime)?,
        None => NodeDirectory::open(data)?,
    };
    if !node.pd.is_empty() {
        directory.add_pd_endpoints(&node.pd)?;
    }
    Ok(directory)
}

/// What the node prints once it serves clients.
struct Greeting {
    name: String,
    is_local: bool,
    startup: Startup,
    store: LocalStore,
    /// Absent if the other nodes need no token.
    operator: Option<Operator>,
}

impl Greeting {
    async fn run(self, stop: CancellationToken) -> anyhow::Result<()> {
        stop.run_until_cancelled(self.print()).await.transpose()?;
        stop.cancelled().await;
        Ok(())
    }

    async fn print(self) -> anyhow::Result<()> {
        self.startup.ready.cancelled().await;
        if let Some(founding) = self.startup.founding {
            founding.report()?;
            if let Some(operator) = &self.operator {
                match operator.create_token(TOKEN_LIFETIME, TOKEN_USES).await {
                    Ok(token) => announce(format!("  join:     tidewater serve --data DIR --join {token}")),
                    Err(error) => {
                        tracing::warn!(%error, "cannot create a join token; run `tidewater cluster token`")
                    }
                }
            }
            if self.is_local {
                announce(
                    "  Only nodes on this machine can join. For others, restart with --host and a network address.",
                );
            }
            founding.finish()?;
        }
        // The SQL node needs only a majority of the stores, so it can be ready before its own.
        self.store.wait_until_ready().await;
        announce(format!("Node {} is ready.", self.name));
        Ok(())
    }
}
