//! The store's process: settings, wiring, start and stop. No logic.

mod growth;
mod huge_pages;
#[doc(hidden)]
pub mod internal;
mod labels;
mod live_config;
mod pages;
mod settings;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use clap::Args;
use futures::future::BoxFuture;
use serde_json::json;
use tidewater_daemon::internal::{
    Component, EncryptionOptions, HugePageSuspension, MemoryOptions, SERVER_MEMORY_MIN, expect_components,
    report_ready, run_server,
};
use tidewater_daemon::{CommonOptions, Size, TelemetryOptions, announce, reachable, set};
use tidewater_kv::internal::{
    CacheSizes, CpuGauge, add_load_source, add_survey_source, open_engine, open_node,
    release_ballast_if_needed,
};
use tidewater_kv::{EngineError, Node, NodeError, RocksEngine, VerifiedEngine};
use tidewater_mpp::{MppConfig, MppStore};
use tidewater_proto::{PdError, PdService};
use tidewater_raft::{DeviceError, RocksDevice, Spools};
use tidewater_rpc::internal::{ClusterTlsOptions, LocalPd, recall_pd_endpoints, remember_pd_members};
use tidewater_rpc::{
    ChannelOptions, GrpcConnector, GrpcPd, RpcServer, StatusPages, StatusServer, install_metrics,
    sql_peer_routes, store_routes,
};
use tidewater_telemetry::{TelemetryService, profile_routes, start_sampling, watch_disk};
use tidewater_types::internal::Shortcuts;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

pub use labels::parse_label;
pub use live_config::live_config;
pub use settings::Settings;

use crate::internal::{LocalStore, StorePorts};

/// How long a store that stops waits for others to lead its regions.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(5);
/// Room for a few pages of a scan.
const MPP_MEMORY_MIN: Size = Size::mib(32);

/// Options of the store; the names are TiKV's.
#[derive(Debug, Clone, Args)]
pub struct Options {
    #[command(flatten)]
    common: CommonOptions,
    #[command(flatten)]
    telemetry: TelemetryOptions,
    #[command(flatten)]
    memory: MemoryOptions,
    /// Where to listen for clients; port 0 takes a free one.
    #[arg(long, short = 'A')]
    addr: Option<String>,
    /// Where clients find this store, if not there.
    #[arg(long)]
    advertise_addr: Option<String>,
    /// Where to listen for operators, over HTTP; port 20180 of the same address if absent.
    #[arg(long)]
    status_addr: Option<String>,
    /// Folder of the data; made when missing.
    #[arg(long, short = 's')]
    data_dir: Option<PathBuf>,
    /// Whether regions have more than one copy; must match the placement driver.
    #[arg(long)]
    replicated: Option<bool>,
    /// Addresses of the placement driver's members.
    #[arg(long, visible_alias = "pd", value_delimiter = ',')]
    pd_endpoints: Option<Vec<String>>,
    /// Where the store is, as `zone=a,host=b`: regions have their copies as far apart as the placement driver's
    /// `location-labels` can tell. What `tidewater ctl store N label` has set stays, but for the same keys.
    #[arg(long, value_name = "KEY=VALUE,...", value_delimiter = ',', value_parser = parse_label)]
    labels: Option<Vec<(String, String)>>,
    /// Memory for all MPP tasks together; a quarter of --memory if absent.
    #[arg(long, value_name = "SIZE")]
    mpp_memory: Option<Size>,
    #[command(flatten)]
    tls: ClusterTlsOptions,
    #[command(flatten)]
    encryption: EncryptionOptions,
}

/// Runs the store until Ctrl-C or SIGTERM.
pub fn run(options: Options) -> anyhow::Result<()> {
    ensure!(
        options.mpp_memory.is_none_or(|size| size >= MPP_MEMORY_MIN),
        "--mpp-memory must be at least {MPP_MEMORY_MIN}"
    );
    let common = options.common.clone();
    let change = |settings: &mut Settings| {
        set(&mut settings.server.addr, options.addr);
        set(&mut settings.server.advertise_addr, options.advertise_addr);
        set(&mut settings.server.status_addr, options.status_addr);
        set(&mut settings.storage.data_dir, options.data_dir);
        set(&mut settings.raftstore.replicated, options.replicated);
        set(&mut settings.pd.endpoints, options.pd_endpoints);
        settings.server.labels.extend(options.labels.unwrap_or_default());
    };
    expect_components(&[Component::Store]);
    // Outlives the runtimes, whose last tasks may still close files.
    let mut unlocked = None;
    let (tls, encryption, guard) = (options.tls, options.encryption, &mut unlocked);
    let mpp_memory = options.mpp_memory;
    let serve = |mut settings: Settings, compute, stop| async move {
        release_ballast_if_needed(&settings.storage.data_dir);
        *guard = Some(encryption.unlock(&settings.storage.data_dir)?);
        tls.apply(&mut settings.security)?;
        serve_with(settings, None, LocalStore::default(), mpp_memory, compute, stop).await
    };
    run_server(
        &common,
        &options.telemetry,
        (options.memory, SERVER_MEMORY_MIN),
        |settings| &mut settings.log,
        change,
        serve,
    )
}

/// What can be done about data that no store can begin with. Damage that is met later costs single replicas, which are
/// replaced.
const DAMAGED: &str = "the data is damaged: if other stores have replicas of it, find this store's ID with \
     `tidewater ctl stores`, run `tidewater ctl store ID destroyed`, and restart it with an empty data \
     directory";
/// What can be done about a store that was emptied or written off.
const TAKEN_AWAY: &str = "this store was removed from the cluster, and its data is no longer needed: start it \
     with an empty data directory to join as a new store";

/// Says what can be done, where somebody can do something.
fn advise<E: std::error::Error + Send + Sync + 'static>(
    advice: &'static str,
    is_of_use: impl Fn(&E) -> bool,
) -> impl Fn(E) -> anyhow::Error {
    move |error| match is_of_use(&error) {
        true => anyhow::Error::new(error).context(advice),
        false => error.into(),
    }
}

/// Runs the store within a runtime until it is told to stop.
pub fn serve(
    settings: Settings,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    serve_with(settings, None, LocalStore::default(), None, compute, stop)
}

fn serve_with(
    settings: Settings,
    ports: Option<StorePorts>,
    LocalStore { opened, colocated, shortcuts, has_sql_node, clients, process_stop, ready }: LocalStore,
    mpp_memory: Option<Size>,
    compute: Handle,
    stop: CancellationToken,
) -> BoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        let metrics = install_metrics();
        let storage = &settings.storage;
        let [block, column, row] =
            [storage.block_cache, storage.column_cache, storage.row_cache].map(|size| size.as_u64());
        CacheSizes::warn_unless_fitting(block, column, row);
        watch_disk(&storage.data_dir);
        if let Some(metrics) = metrics.clone() {
            start_sampling(&["kv", "raft"], move || metrics.render());
        }
        let ports = match ports {
            Some(ports) => ports,
            None => StorePorts::reserve(&settings).await?,
        };
        let server = RpcServer::on(ports.requests, settings.security.clone());
        let address = match settings.server.advertise_addr.is_empty() {
            true => reachable(server.local_addr()?, "--advertise-addr")?.to_string(),
            false => settings.server.advertise_addr.clone(),
        };
        let channels = ChannelOptions { security: settings.security.clone(), ..ChannelOptions::default() };
        let endpoints = recall_pd_endpoints(&storage.data_dir, &settings.pd.endpoints, &channels).await;
        let Some(remote_pd) = GrpcPd::wait_for(&endpoints, channels.clone(), &stop).await? else {
            return Ok(());
        };
        let pd = Arc::new(LocalPd::new(remote_pd.clone(), remote_pd.cluster_id().await?, colocated.clone()));
        check_copies(&*pd, settings.raftstore.replicated).await?;
        let folder = settings.storage.data_dir.clone();
        let left = || format!("cannot open the data in {}; it was not modified", folder.display());
        let is_damaged = |error: &EngineError| matches!(error, EngineError::Corrupt { .. });
        let engine = VerifiedEngine::new(folder.join("kv"));
        let engine = engine.map_err(advise(DAMAGED, is_damaged)).with_context(left)?;
        engine.check_cluster(&*pd).await.with_context(left)?;
        engine.check_raft_log(&folder.join("raft")).with_context(left)?;
        // The number of replicas is not known until they have their memory.
        let suspension = HugePageSuspension::begin();
        // The pages are there before what they tell of: the placement driver is told where they are.
        let pages = {
            let opened = opened.clone();
            let report = move || {
                let node = opened.get().and_then(Weak::upgrade);
                json!({
                    "store_id": node.as_ref().map(|node| node.store_id()),
                    "regions": node.as_ref().map(|node| node.replica_count()),
                    "leaders": node.as_ref().map(|node| node.region_count()),
                    "slow_score": node.as_ref().map(|node| node.slow_score()),
                    "disk_available": node.as_ref().and_then(|node| node.disk_space()).map(|space| space.available),
                    "is_disk_full": node.as_ref().map(|node| node.is_disk_full()),
                    "damaged_replicas": node.as_ref().map(|node| node.damaged_count()),
                    "replicas": node.as_ref().map(|node| node.replica_infos()),
                    "version": env!("CARGO_PKG_VERSION"),
                })
            };
            StatusPages::new(report, metrics)
        };
        let pages = pages.with_health_check(opened.clone(), |opened| async move {
            opened
                .get()
                .and_then(Weak::upgrade)
                .ok_or("the store is starting or stopping")?
                .check_health()
                .await
        });
        let status = StatusServer::on(ports.status, settings.security.clone(), pages);
        let http = status.local_addr()?;
        let (engine, log) = open_files(engine, &settings, shortcuts).with_context(left)?;
        let spools = Spools::in_folder(folder.join("snap")).with_context(left)?;
        let mut mpp = MppConfig::for_machine(&address);
        set(&mut mpp.memory_bytes_max, mpp_memory.map(|size| size.as_u64()));
        (mpp.spill_directory, mpp.compute) = (Some(folder.clone()), Some(compute.clone()));
        mpp.shortcuts = shortcuts;
        let raft = Some(settings.raft(Arc::new(log), spools));
        let mut config = settings.node(address.clone(), raft, compute);
        config.status_address = advertised(http, &address);
        let connector = Arc::new(GrpcConnector::new(channels));
        let is_gone = |error: &NodeError| matches!(error, NodeError::Pd(PdError::StoreTombstone { .. }));
        let node = open_node(config, Arc::new(engine), pd.clone(), Some(connector.clone()), shortcuts).await;
        let node = node.map_err(advise(TAKEN_AWAY, is_gone)).with_context(left)?;
        remember_pd_members(&remote_pd, &folder).await;
        match has_sql_node {
            true => drop(tokio::spawn(huge_pages::allow_while_small(Arc::downgrade(&node), suspension))),
            false => suspension.make_permanent(),
        }
        let (mut cpu, neighbors) = (CpuGauge::default(), colocated.clone());
        add_load_source(&node, move |report| {
            (report.cpu, report.member_id) = (cpu.measure(), neighbors.member_id().unwrap_or(0));
            if let Some(clients) = &clients {
                clients(report);
            }
        });
        let (neighbors, stops) = (colocated.clone(), [stop.clone(), process_stop]);
        add_survey_source(&node, move |report| {
            report.member_id = neighbors.member_id().unwrap_or(0);
            report.is_stopping = stops.iter().any(CancellationToken::is_cancelled);
        });
        let _ = opened.set(Arc::downgrade(&node));
        let status = status.beside(pages::pages(Arc::downgrade(&node))).beside(profile_routes());
        let status = tokio::spawn(status.run(stop.clone()));
        let serving = CancellationToken::new();
        let leaving = tokio::spawn(leave(node.clone(), stop.clone(), serving.clone()));
        if settings.raftstore.replicated {
            let hasten = growth::hasten_replication(node.clone(), pd.clone());
            tokio::spawn(stop.clone().run_until_cancelled_owned(hasten));
        }
        let service = MppStore::new(node.clone(), pd, Some(connector), mpp);
        let registration = colocated.register_store(&address, service.clone());
        let mut routes = store_routes(service);
        let items = tidewater_daemon::config_of(&settings).with(live_config(&node));
        let router = routes.axum_router_mut();
        *router = std::mem::take(router).merge(sql_peer_routes(Arc::new(items), TelemetryService::NO_SECRET));
        let server = server.run(routes, serving);
        let scheme = if settings.security.is_enabled() { "https" } else { "http" };
        announce(format!("Store {} is ready: {address} (status: {scheme}://{http}/status)", node.store_id()));
        report_ready(Component::Store);
        ready.cancel();
        tracing::info!(data = %folder.display(), "serving");
        let served = tokio::select! {
            served = server => served.map_err(anyhow::Error::from),
            // Others lead its regions as soon as it is gone.
            reason = node.failed() => Err(anyhow!("the store in {} has stopped: {reason}", folder.display())),
        };
        drop(registration);
        stop.cancel();
        let _ = leaving.await;
        if served.is_ok() {
            // The placement driver may have given it regions to lead in the meantime.
            node.hand_over(HAND_OVER_PATIENCE).await;
        }
        node.close().await;
        let _ = status.await;
        announce(format!("Store {} has stopped.", node.store_id()));
        served
    })
}

/// Opens the engine and the Raft log. An existing log comes first, because it can still refuse the
/// start. A new log comes last, because a log without an engine counts as damage.
fn open_files(
    engine: VerifiedEngine,
    settings: &Settings,
    shortcuts: Shortcuts,
) -> anyhow::Result<(RocksEngine, RocksDevice)> {
    let open_log = || {
        RocksDevice::open(settings.storage.data_dir.join("raft"))
            .map_err(advise(DAMAGED, |error: &DeviceError| matches!(error, DeviceError::Corrupt { .. })))
    };
    if engine.is_empty() {
        return Ok((open_engine(engine, &settings.engine(), shortcuts)?, open_log()?));
    }
    let log = open_log()?;
    Ok((open_engine(engine, &settings.engine(), shortcuts)?, log))
}

/// Refuses a cluster with more or less redundancy than the operator of this store expects.
async fn check_copies(pd: &dyn PdService, is_replicated: bool) -> anyhow::Result<()> {
    let config = pd.get_cluster_config(Default::default()).await?;
    ensure!(
        !(is_replicated && config.has_single_copies),
        "this cluster has one replica per region: start the store with --replicated false, or the placement \
         driver with --max-replicas above 1"
    );
    ensure!(
        is_replicated || config.has_single_copies,
        "this cluster has multiple replicas per region: start the store with --replicated true, or the \
         placement driver with --max-replicas 1"
    );
    Ok(())
}

/// Where others find what listens here: on the host that the store is known by, if it listens on all there are.
fn advertised(bound: SocketAddr, store: &str) -> String {
    match store.rsplit_once(':') {
        Some((host, _)) if bound.ip().is_unspecified() => format!("{host}:{}", bound.port()),
        _ => bound.to_string(),
    }
}

/// When the store is to stop, others are to lead its regions before it says no more: clients go on there.
async fn leave(node: Arc<Node>, stop: CancellationToken, serving: CancellationToken) {
    stop.cancelled().await;
    node.hand_over(HAND_OVER_PATIENCE).await;
    serving.cancel();
}
