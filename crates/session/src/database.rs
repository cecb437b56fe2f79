//! What all sessions of one SQL node share.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use futures::future::BoxFuture;
use tidewater_accounts::Accounts;
use tidewater_analyze::Statistics;
use tidewater_binlog::Binlog;
use tidewater_catalog::InfoSchema;
use tidewater_ddl::{Ddl, Membership, NodeInfo};
use tidewater_distsql::{ResultCache, StoreProtocol};
use tidewater_executor::{MemoryTracker, SpillStore};
use tidewater_expr::Sleeper;
use tidewater_locks::NodeLocks;
use tidewater_observe::Recorders;
use tidewater_planner::PushdownTarget;
use tidewater_proto::{SqlPeerConnector, SqlPeerService};
use tidewater_resource::internal::memory::{Budget, budget};
use tidewater_statement::internal::after_commit;
use tidewater_statement::{Services, StatementContext};
use tidewater_sysviews as sysviews;
use tidewater_table::AutoIds;
use tidewater_tuning::NodePlans;
use tidewater_txn::TxnClient;
use tidewater_txn::internal::is_tikv;
use tidewater_types::clock::WallClock;
use tidewater_types::internal::{Shortcuts, reported_name};
use tidewater_types::{SqlError, TimeZone};
use tokio::runtime::Handle;

use crate::bootstrap::NewDatabase;
use crate::error::from_ddl;
use crate::extensions::{Authenticator, ConnectionEvents, Extensions, Transport};
use crate::jobs::{self, Jobs};
use crate::memory::SessionMemory;
use crate::missed_settings::MissedSettings;
use crate::planned::result_fields;
use crate::privileges::AccountCache;
use crate::processes::ProcessList;
use crate::result::ResultField;
use crate::session::{Session, SessionOptions};
use crate::stack::on_growing_stack;
use crate::transaction::TransactionSpill;
use crate::variables::GlobalVariables;
use crate::views::ViewsHost;

const RANGE_LOCKS: &str = "tidewater_range_locks";

/// How new tables are cut into regions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TableSplit {
    /// A table begins in the region that holds its keys already.
    #[default]
    Never,
    /// A table begins in a region of its own, which may be moved to another store.
    Apart,
    /// Into many, each with a few rows: for tests.
    Tiny,
}

/// What [`Database::open`] needs.
pub struct DatabaseOptions {
    /// The transactional client: where the data is.
    pub txn: Arc<TxnClient>,
    /// The calendar.
    pub clock: Arc<dyn WallClock>,
    /// Where heavy statements run; `None` runs them on the session's own runtime, as simulation needs.
    pub compute: Option<Handle>,
    /// Seed of all random numbers (`RAND()`, salts of passwords).
    pub seed: u64,
    /// `@@version`, also for the handshake. If it is empty, `tidewater_mysql_version` of the database decides.
    pub server_version: String,
    /// How new tables are cut into regions.
    pub split_tables: TableSplit,
    /// Runs the garbage collection worker.
    pub gc: bool,
    /// How one speaks to the stores; the default is for ours.
    pub protocol: StoreProtocol,
    /// Where answers of the stores are kept; `None`: in a cache of the usual limits.
    pub result_cache: Option<Arc<ResultCache>>,
    /// Other SQL nodes may work on the same cluster; all of them must say so. Schema changes then wait for all nodes.
    pub several_nodes: bool,
    /// How `SLEEP()` waits; `None`: not at all.
    pub sleeper: Option<Arc<dyn Sleeper>>,
}

/// Everything sessions share: catalog, statistics, global variables, accounts, the process list.
pub struct Database {
    pub(crate) options: DatabaseOptions,
    pub(crate) shortcuts: Shortcuts,
    pub(crate) extensions: Extensions,
    pub(crate) processes: ProcessList,
    pub(crate) services: Arc<Services>,
    /// What all sessions hold.
    pub(crate) memory: SessionMemory,
    /// The files of spilled rows.
    disk: MemoryTracker,
    pub(crate) transaction_spill: TransactionSpill,
    pub(crate) watches_memory: AtomicBool,
    pub(crate) locks: Arc<NodeLocks>,
    /// Answers of stores that may be given again.
    pub(crate) results: Arc<ResultCache>,
    pub(crate) plans: Arc<NodePlans<Arc<[ResultField]>>>,
    pub(crate) recent_commits: tidewater_cdc::internal::RecentCommits,
    pub(crate) views: Arc<sysviews::Node>,
    pub(crate) recorders: Arc<Recorders>,
    pub(crate) jobs: Jobs,
    pub(crate) update_times: crate::update_times::UpdateTimes,
    pub(crate) program_bodies: crate::programs::Bodies,
    pub(crate) account_cache: AccountCache,
    pub(crate) missed_settings: MissedSettings,
    pub(crate) stats: Arc<Statistics>,
    binlog: Arc<Binlog>,
    seeds: AtomicU64,
    /// `@@version` if the options name none. It is set once the global variables are loaded.
    default_version: OnceLock<String>,
    was_made: AtomicBool,
    /// See [`Self::may_have_older_nodes`].
    pub(crate) has_older_nodes: AtomicBool,
    is_closed: AtomicBool,
    has_started_services: AtomicBool,
    pub(crate) column_cache_bytes: OnceLock<u64>,
    /// Held while global variables are loaded, so that older values never replace newer ones.
    loading_variables: tokio::sync::Mutex<()>,
    started_micros: i64,
}

tidewater_types::internal::send_and_sync!(Database {
    options,
    shortcuts,
    extensions,
    processes,
    services,
    memory,
    disk,
    transaction_spill,
    watches_memory,
    locks,
    results,
    plans,
    recent_commits,
    views,
    recorders,
    jobs,
    update_times,
    program_bodies,
    account_cache,
    missed_settings,
    stats,
    binlog,
    seeds,
    default_version,
    was_made,
    has_older_nodes,
    is_closed,
    has_started_services,
    column_cache_bytes,
    loading_variables,
    started_micros
});

impl Database {
    /// Opens the database behind a transactional client. The first time the system schema is made.
    pub async fn open(options: DatabaseOptions) -> Result<Arc<Self>, SqlError> {
        Self::open_or_make(options, &NewDatabase::default()).await
    }

    /// Opens the database, and says what it begins with if it has to be made.
    pub async fn open_or_make(options: DatabaseOptions, new: &NewDatabase) -> Result<Arc<Self>, SqlError> {
        Self::open_with_extensions(options, new, Extensions::default()).await
    }

    /// Like [`Self::open_or_make`], with additional functions, tables, hooks and services.
    pub async fn open_with_extensions(
        mut options: DatabaseOptions,
        new: &NewDatabase,
        extensions: Extensions,
    ) -> Result<Arc<Self>, SqlError> {
        extensions.check()?;
        let client = options.txn.clone();
        if is_tikv(&client) {
            options.protocol.target = PushdownTarget::Tikv;
        }
        crate::bootstrap::take_data(&client).await?;
        let auto_ids = Arc::new(AutoIds::new(Arc::clone(&client)));
        let membership = if options.several_nodes { Membership::OneOfSeveral } else { Membership::Alone };
        let tables = Arc::clone(&extensions.tables);
        let ddl = Ddl::open_with(
            client,
            Arc::clone(&auto_ids),
            membership,
            Box::new(move |schema| tables.add_to(schema)),
        )
        .await
        .map_err(from_ddl)?;
        let results = options.result_cache.clone().unwrap_or_default();
        let locks = NodeLocks::with_cache(&ddl, tidewater_distsql::internal::table_cache_beside(&results));
        let shortcuts = tidewater_txn::internal::shortcuts(&options.txn);
        // Tests provide a budget of their own.
        let budget = extensions.get::<&'static Budget>().map_or(budget(), |own| *own);
        let database = Arc::new_cyclic(|database| {
            let (services, stats) =
                (services(&options, ddl, auto_ids, database), Arc::<Statistics>::default());
            let recorders = Recorders::new(Arc::clone(&services.variables), Arc::clone(&services.clock));
            let host = Box::new(ViewsHost(Weak::clone(database)));
            let views = sysviews::Node::new(
                Arc::clone(&extensions.tables),
                Arc::clone(&services),
                Arc::clone(&stats),
                Arc::clone(&locks),
                Arc::clone(&recorders),
                host,
            );
            let disk = MemoryTracker::unlimited("disk");
            Self {
                processes: ProcessList::new(&services, locks.metadata_waits().clone()),
                memory: SessionMemory::new(budget),
                transaction_spill: TransactionSpill::new(&services.variables, &disk, shortcuts),
                disk,
                watches_memory: AtomicBool::new(false),
                locks,
                binlog: Binlog::new(Arc::clone(&services)),
                results,
                services,
                plans: Arc::new(tidewater_tuning::internal::new_node_plans(result_fields, shortcuts)),
                recent_commits: Default::default(),
                views,
                recorders,
                jobs: Jobs::default(),
                update_times: Default::default(),
                program_bodies: Default::default(),
                account_cache: AccountCache::default(),
                missed_settings: MissedSettings::default(),
                stats,
                seeds: AtomicU64::new(options.seed),
                default_version: OnceLock::new(),
                was_made: AtomicBool::new(false),
                has_older_nodes: AtomicBool::new(options.several_nodes),
                is_closed: AtomicBool::new(false),
                has_started_services: AtomicBool::new(false),
                shortcuts,
                extensions,
                column_cache_bytes: OnceLock::new(),
                loading_variables: Default::default(),
                started_micros: options.clock.now_micros(),
                options,
            }
        });
        if budget.limit().is_some() {
            database.watch_memory();
        }
        database.set_variable_default("tmpdir", &std::env::temp_dir().to_string_lossy());
        // Drivers convert TIMESTAMP values by this name when `time_zone` is SYSTEM.
        let system_zone = reported_name(&TimeZone::system(), database.started_micros);
        database.set_variable_default("system_time_zone", &system_zone);
        if is_tikv(database.client()) {
            database.set_variable_default(RANGE_LOCKS, "OFF");
        }
        if let Err(error) = on_growing_stack(database.start(new)).await {
            // Other nodes need not wait for one that never was.
            database.close().await;
            return Err(error);
        }
        Ok(database)
    }

    fn start<'a>(self: &'a Arc<Self>, new: &'a NewDatabase) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            drop(self.services.ddl.spawn());
            let made = crate::bootstrap::run(self, new).await?;
            // Other nodes wait for this one once it has an acknowledgement and a lease. Reading the accounts waits
            // for the lease, so it comes before the variables.
            self.services.ddl.acknowledge(Default::default()).await.map_err(from_ddl)?;
            crate::privileges::reload(self).await?;
            let made = made || crate::bootstrap::restore_root(self, new).await?;
            self.was_made.store(made, Ordering::Relaxed);
            self.load_global_variables().await?;
            self.choose_version();
            crate::upgrade::resume(self).await?;
            crate::encryption::refresh(self).await?;
            if self.options.protocol.target == PushdownTarget::Tikv {
                tracing::warn!(
                    "TiKV has no range locks: locking reads at REPEATABLE READ do not prevent phantoms"
                );
                let schema = self.schema();
                if schema.policies().next().is_some() || schema.columnar_replicas().next().is_some() {
                    tracing::warn!(
                        "placement policies, columnar replicas and vector indexes have no effect on TiKV"
                    );
                }
            }
            self.plans.bindings().reload(&self.services).await?;
            self.stats.reload(&self.services).await?;
            self.services.ddl.set_lease_recovery(Arc::<Self>::downgrade(self));
            self.locks.start().await?;
            jobs::built_in::start(self);
            for service in &self.extensions.services {
                service.start(self).await?;
            }
            self.has_started_services.store(true, Ordering::Release);
            self.load_global_variables().await?;
            self.extensions.jobs.iter().for_each(|job| job.start(self));
            Ok(())
        })
    }

    /// A session for a client that has proved who it is.
    pub fn session(self: &Arc<Self>, options: SessionOptions) -> Result<Session, SqlError> {
        let session = Session::new(self.clone(), options, Some(self.recorders.session()))?;
        self.recorders.note_connections(self.processes.count() as u64);
        Ok(session)
    }

    /// Returns the node's storage client, catalog, variables and clock.
    pub fn services(&self) -> &Arc<Services> {
        &self.services
    }

    /// Returns a value that was passed to [`Extensions::provide`].
    pub fn extension<T: std::any::Any + Send + Sync>(&self) -> Option<Arc<T>> {
        self.extensions.get()
    }

    /// Calls [`Service::reload`](crate::extensions::Service::reload) on all nodes and waits for them.
    pub async fn reload_services(self: &Arc<Self>, cx: &StatementContext) -> Result<(), SqlError> {
        self.services.notify(|notices| notices.variables += 1).await?;
        self.load_global_variables().await.map_err(after_commit)?;
        crate::cache_reload::wait_for_acknowledgements(self, &cx.interrupt, &cx.warnings).await;
        Ok(())
    }

    /// Returns the authenticator for an account's plugin, or `None` if the account has a password hash. A plugin that
    /// is not loaded denies every login.
    pub fn authenticator(&self, plugin: &str) -> Option<Arc<dyn Authenticator>> {
        self.extensions.authenticator(plugin)
    }

    /// Reports a new connection to the connection hooks, which may refuse it.
    pub fn connection_events(
        &self,
        id: u64,
        host: &str,
        transport: Transport,
    ) -> Result<ConnectionEvents, SqlError> {
        ConnectionEvents::begin(&self.extensions, id, host, transport)
    }

    /// Tells the planner the size of the store's column cache. Only the first call counts.
    pub fn set_column_cache_size(&self, bytes: u64) {
        self.column_cache_bytes.get_or_init(|| bytes);
    }

    /// Whether this node made the database when it opened it, or created `root` because there was no account.
    pub fn was_made(&self) -> bool {
        self.was_made.load(Ordering::Relaxed)
    }

    /// Statements that give a password to each account that has rights, has none, and is open to other machines.
    pub fn missing_passwords(&self) -> Vec<String> {
        self.accounts().without_password()
    }

    /// Where statements put rows that their quota has no room for.
    pub(crate) fn spill_store(&self) -> Option<SpillStore> {
        let (folder, quota) = self.services.variables.spilling()?;
        self.disk.set_quota(quota);
        Some(SpillStore { folder, disk: self.disk.clone() })
    }

    /// Tells where this node is reached: `information_schema.cluster_info` shows it on all nodes.
    pub fn announce(&self, address: &str, status_address: &str) {
        self.ddl().announce(NodeInfo {
            address: address.to_owned(),
            status_address: status_address.to_owned(),
            version: self.server_version().to_owned(),
            started_micros: self.started_micros,
        });
    }

    /// Returns the service through which other SQL nodes read this node's part of the `cluster_*` tables.
    pub fn peer_service(&self) -> Arc<dyn SqlPeerService> {
        self.views.peer_service()
    }

    /// Sets how this node reaches the [`Self::peer_service`] of the others.
    pub fn connect_peers(&self, connector: Arc<dyn SqlPeerConnector>) {
        self.views.connect_peers(connector);
    }

    /// Returns the newest schema, regardless of privileges.
    pub fn info_schema(&self) -> Arc<InfoSchema> {
        self.schema()
    }

    /// Waits for the lease without which this node runs no statement. Returns false if it is not renewed in time.
    #[doc(hidden)]
    pub async fn await_lease(&self) -> bool {
        self.ddl().await_lease().await.is_ok()
    }

    /// Returns the slow log, statement summaries and status counters of this node.
    pub fn recorders(&self) -> &Arc<Recorders> {
        &self.recorders
    }

    /// Keeps the logs and the history of statement summaries in a directory, instead of only in memory.
    pub fn record_to(&self, directory: &std::path::Path) -> std::io::Result<()> {
        self.recorders.record_to(directory)
    }

    /// The binary log, whether or not it is enabled.
    pub fn binlog(&self) -> &Arc<Binlog> {
        &self.binlog
    }

    /// The running sessions.
    pub fn processes(&self) -> &ProcessList {
        &self.processes
    }

    /// A global system variable's value.
    pub fn global_variable(&self, name: &str) -> Option<String> {
        let id = crate::variables::find(name)?;
        Some(self.services.variables.get(id).to_string())
    }

    /// Tells what a global variable is on this server unless it is set, such as its port. A name that is not known does
    /// nothing.
    pub fn set_variable_default(&self, name: &str, value: &str) {
        if let Some(id) = crate::variables::find(name) {
            self.services.variables.set_default(id, value);
        }
    }

    /// Stores validated values of global variables, and the notice to other nodes, in one transaction.
    pub(crate) async fn set_global_variables(
        self: &Arc<Self>,
        values: &[(&str, &str)],
    ) -> Result<(), SqlError> {
        let (mut changes, mut pending) =
            (Vec::new(), crate::variables::SessionVariables::new(&self.services.variables));
        for &(name, value) in values {
            let Some(id) = crate::variables::find(name) else {
                // It belongs to an extension.
                changes.push((name.to_owned(), value.to_owned()));
                continue;
            };
            for (id, value) in [(id, value)].into_iter().chain(pending.values().companion(id, value)) {
                changes.push((id.definition().name.to_owned(), value.to_owned()));
            }
            pending.set(id, value);
        }
        self.services
            .ddl
            .with_meta(move |meta| {
                let changes = changes.clone();
                Box::pin(async move {
                    meta.bump_notice(|notices| notices.variables += 1).await?;
                    changes.iter().try_for_each(|(name, value)| meta.put_global_variable(name, value))
                })
            })
            .await
            .map_err(from_ddl)?;
        self.load_global_variables().await.map_err(after_commit)
    }

    /// `@@version`.
    pub fn server_version(&self) -> &str {
        self.default_version.get().unwrap_or(&self.options.server_version)
    }

    /// Libraries choose their SQL by the version, so an upgraded database keeps the one that it was created with.
    fn choose_version(&self) {
        let mysql = self.global_variable("tidewater_mysql_version").unwrap_or_default();
        if self.options.server_version.is_empty() {
            self.default_version.get_or_init(|| format!("{mysql}-Tidewater-v{}", env!("CARGO_PKG_VERSION")));
        }
        let version = self.server_version();
        self.set_variable_default("version", version);
        self.set_variable_default("innodb_version", version.split('-').next().unwrap_or(version));
    }

    /// Adds to a counter that `SHOW STATUS` lists, such as `Bytes_sent` or `Aborted_clients`; the server counts these.
    pub fn count_status(&self, name: &'static str, by: u64) {
        self.recorders.count_named(name, by);
    }

    /// How long the database has been open.
    pub fn uptime_secs(&self) -> u64 {
        u64::try_from((self.options.clock.now_micros() - self.started_micros) / 1_000_000).unwrap_or(0)
    }

    /// Statements run so far.
    pub fn questions(&self) -> u64 {
        let questions = self.recorders.status(None).into_iter().find(|(name, _)| name == "Questions");
        questions.and_then(|(_, count)| count.parse().ok()).unwrap_or(0)
    }

    /// Stops the background workers and kills all sessions. The store is closed by who opened it.
    pub fn close(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.jobs.stop();
            if !self.is_closed.swap(true, Ordering::Relaxed) {
                for service in self.extensions.services.iter().rev() {
                    service.stop().await;
                }
            }
            for process in self.processes.list() {
                process.kill_connection();
            }
            // A failure loses only the last seconds of `update_time`.
            let _ = tokio::time::timeout(
                crate::update_times::LAST_PUBLICATION_TIMEOUT,
                self.update_times.publish(self.ddl()),
            )
            .await;
            self.services.ddl.stop();
            if !self.ddl().is_one_of_several() {
                self.services.auto_ids.give_back().await;
            }
            tidewater_schema::disclaim_versions(&self.services).await;
            self.services.ddl.leave().await;
            self.recorders.close();
        })
    }

    pub(crate) fn client(&self) -> &TxnClient {
        &self.options.txn
    }

    pub(crate) fn ddl(&self) -> &Arc<Ddl> {
        &self.services.ddl
    }

    pub(crate) fn auto_ids(&self) -> &Arc<AutoIds> {
        &self.services.auto_ids
    }

    pub(crate) fn schema(&self) -> Arc<InfoSchema> {
        self.services.ddl.schema()
    }

    pub(crate) fn stats(&self) -> Arc<Statistics> {
        Arc::clone(&self.stats)
    }

    /// Returns the accounts as this node last loaded them.
    pub fn accounts(&self) -> Arc<Accounts> {
        self.account_cache.current()
    }

    /// A seed that no other session has.
    pub(crate) fn next_seed(&self) -> u64 {
        self.seeds.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed)
    }

    /// Reads the global variables that were set, and reloads the services.
    pub(crate) async fn load_global_variables(self: &Arc<Self>) -> Result<(), SqlError> {
        self.load_global_variables_and(|| {}).await
    }

    /// Calls `on_read` before it reloads the services, which may fail or wait for statements.
    pub(crate) async fn load_global_variables_and(
        self: &Arc<Self>,
        on_read: impl FnOnce(),
    ) -> Result<(), SqlError> {
        let _loading = self.loading_variables.lock().await;
        let stored = self
            .services
            .ddl
            .with_meta(|meta| Box::pin(async move { meta.global_variables().await }))
            .await
            .map_err(from_ddl)?;
        for (name, value) in &stored {
            self.extensions.load_variable(name, value);
            let Some(id) = crate::variables::find(name) else { continue };
            // Earlier releases stored some synonyms under their own names.
            let current_name = id.definition().name;
            let is_superseded = name != current_name && stored.iter().any(|(other, _)| other == current_name);
            // A restored backup can hold a value that TiKV cannot honor.
            let is_unsupported = name == RANGE_LOCKS && is_tikv(self.client());
            if !is_superseded && !is_unsupported && *self.services.variables.get(id) != **value {
                self.services.variables.set(id, value);
            }
        }
        on_read();
        let mut result = Ok(());
        if self.has_started_services.load(Ordering::Acquire) && !self.is_closed.load(Ordering::Relaxed) {
            for service in &self.extensions.services {
                result = result.and(service.reload(self).await);
            }
        }
        result
    }
}

fn services(
    options: &DatabaseOptions,
    ddl: Arc<Ddl>,
    auto_ids: Arc<AutoIds>,
    database: &Weak<Database>,
) -> Arc<Services> {
    let variables = Arc::new(GlobalVariables::new(&options.server_version));
    let sessions = Box::new(crate::session::system_sql::InternalSessions(Weak::clone(database)));
    let mut services = Services::new(
        Arc::clone(&options.txn),
        ddl,
        auto_ids,
        variables,
        Arc::clone(&options.clock),
        sessions,
    );
    services.compute = options.compute.clone();
    services.protocol = options.protocol;
    Arc::new(services)
}

impl std::fmt::Debug for Database {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Database")
            .field("server_version", &self.server_version())
            .field("sessions", &self.processes.count())
            .finish_non_exhaustive()
    }
}

impl Drop for Database {
    /// The workers hold the store open, not the database: without a word they would never end.
    fn drop(&mut self) {
        self.services.ddl.stop();
    }
}
