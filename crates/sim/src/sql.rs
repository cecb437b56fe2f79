//! SQL nodes: the machines they run on, and what their clients say to them.
//!
//! A node is the real one, with all that it keeps going by itself: its lease on the schema, the jobs it carries out if
//! it owns them, its background work. A crash ends it between two messages; another one starts in its place, with
//! another name. Its clients are connected directly, and lose their connection with it.

mod connection;
mod ddl;
mod features;
mod large;
mod predicates;
mod run;
mod snapshot;
mod worker;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;
use tidewater_session::internal::counted;
use tidewater_session::{
    Database, DatabaseOptions, ResultCache, Session, SessionOptions, StatementResult, TableSplit,
};
use tidewater_txn::fault::{FaultyConnector, Trace};
use tidewater_txn::internal::new_client;
use tidewater_txn::{TxnClient, TxnConfig};
use tidewater_types::SqlError;
use tidewater_types::internal::Shortcuts;
use tokio::task::JoinHandle;

use crate::clock::SimClock;
use crate::features::Features;
use crate::incident::Incident;
use crate::journal::Journal;
use crate::life::{Death, Life};
use crate::network::Place;
use crate::nodes::{pd_route, store_route};
use crate::store::Stores;

pub(crate) use features::{Feature, FeatureRun};
pub(crate) use large::LargeRun;
pub(crate) use predicates::PredicateRun;
pub(crate) use run::{SqlRun, failed_at_end};

const SERVER_VERSION: &str = "8.0.11-Tidewater-simulated";
/// How long a machine takes to start its node again.
const START_PAUSE: Duration = Duration::from_millis(200);
/// Later starts of a node have the default retry limits, so that a long run with many crashes makes progress.
const IMPATIENT_STARTS: u64 = 4;
/// Between looks for a node that runs.
const LOOK: Duration = Duration::from_millis(50);
/// About the duration of a commit in two phases.
const COMMIT_MILLIS: u64 = 50;
/// Of calm work: a statement that fails again and again will fail for ever.
const CALM_TRIES: usize = 60;

/// A machine that clients connect to: a SQL node of a cluster, or a standalone server.
pub(crate) trait SqlServer: Send + Sync {
    /// The database and its process, if it is open.
    fn running(&self) -> Option<(Arc<Database>, Life)>;

    /// Adds an event to the journal, after the name of the machine.
    fn note(&self, event: fmt::Arguments<'_>);

    /// Makes the process crash at some point of a commit that begins now, unless such crashes are spared.
    fn crash_soon(self: Arc<Self>, rng: &mut SmallRng, spared: &[Incident]);

    /// The shortcuts that its processes take.
    fn shortcuts(&self) -> Shortcuts;
}

/// Starts a client as a server starts a connection, so that its statements yield between their phases.
fn start_client(
    servers: &[Arc<dyn SqlServer>],
    client: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    let (shortcuts, mut client) = (servers[0].shortcuts(), Box::pin(client));
    tokio::spawn(async move { counted(shortcuts, client.as_mut()).await })
}

/// The machine a SQL node runs on.
pub(crate) struct SqlHost {
    stores: Arc<Stores>,
    pub(crate) place: Place,
    number: u64,
    clock: Arc<SimClock>,
    running: Mutex<Running>,
    pub(crate) traces: Mutex<Vec<Arc<Trace>>>,
}

struct Running {
    database: Option<Arc<Database>>,
    life: Life,
    death: Death,
    runs: u64,
}

impl Running {
    fn new(runs: u64) -> Self {
        let (life, death) = Life::begin();
        Self { database: None, life, death, runs }
    }
}

impl SqlHost {
    pub(crate) fn start(stores: Arc<Stores>, number: u64, clock: SimClock) -> Arc<Self> {
        let place = Place::Sql(number);
        let running = Mutex::new(Running::new(0));
        let host = Self { stores, place, number, clock: Arc::new(clock), running, traces: Mutex::default() };
        let host = Arc::new(host);
        host.boot(Duration::ZERO);
        host
    }

    /// The node says good-bye, and another one starts: what is read at the start only is read again.
    pub(crate) async fn restart(self: &Arc<Self>) {
        if let Some((database, _)) = self.running() {
            database.close().await;
        }
        self.replace(START_PAUSE);
    }

    /// The whole process crashes.
    pub(crate) fn crash(self: &Arc<Self>) {
        self.replace(START_PAUSE);
        self.stores.network.nodes.crash_with(self.place, START_PAUSE);
    }

    /// Everything under way is gone; another node starts after a pause.
    pub(crate) fn replace(self: &Arc<Self>, pause: Duration) {
        let database = {
            let mut running = self.running.lock();
            running.death.strike();
            let runs = running.runs + 1;
            std::mem::replace(&mut *running, Running::new(runs)).database
        };
        if let Some(database) = database {
            // The dead process has nothing to say; this ends its tasks.
            tokio::spawn(async move { database.close().await });
        }
        self.boot(pause);
    }

    fn boot(self: &Arc<Self>, pause: Duration) {
        let (life, runs) = {
            let running = self.running.lock();
            (running.life.clone(), running.runs)
        };
        let host = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            // With one seed, every attempt would lose the same messages.
            for start in runs.. {
                let opened = tokio::select! {
                    biased;
                    () = life.ended() => return,
                    opened = Database::open(host.options(&life, start)) => opened,
                };
                match opened {
                    Ok(database) => {
                        let mut running = host.running.lock();
                        match running.runs == runs {
                            true => running.database = Some(database),
                            false => drop(tokio::spawn(async move { database.close().await })),
                        }
                        return;
                    }
                    Err(error) => {
                        host.note(format_args!("failed to open: {error}"));
                    }
                }
                tokio::time::sleep(START_PAUSE).await;
            }
        });
    }

    fn options(&self, life: &Life, runs: u64) -> DatabaseOptions {
        let seed = self.stores.seed ^ ((self.number + 1) << 18) ^ (runs << 26);
        let pd = pd_route(&self.stores, self.place, life);
        let wire = self.stores.wire(self.place, Some(life.clone()));
        let network = FaultyConnector::new(wire, self.stores.faults.clone(), seed);
        self.traces.lock().push(network.trace());
        let connector = store_route(&self.stores, self.place, life, Arc::new(network), seed);
        let mut config = txn_config(seed);
        if runs < IMPATIENT_STARTS {
            config.patience = crate::client::patience(seed);
        }
        let client = new_client(pd, connector, config, self.stores.shortcuts);
        self.stores.network.nodes.count_requests(self.place, &client);
        let caches_all = Features::of_cluster(self.stores.seed).extended;
        DatabaseOptions {
            clock: self.clock.clone(),
            result_cache: caches_all.then(|| Arc::new(ResultCache::keeping_from(Duration::ZERO))),
            ..options(client, seed)
        }
    }
}

impl SqlServer for SqlHost {
    fn shortcuts(&self) -> Shortcuts {
        self.stores.shortcuts
    }

    fn running(&self) -> Option<(Arc<Database>, Life)> {
        let running = self.running.lock();
        Some((running.database.clone()?, running.life.clone()))
    }

    fn note(&self, event: fmt::Arguments<'_>) {
        self.stores.network.journal.note(format_args!("{}: {event}", self.place));
    }

    fn crash_soon(self: Arc<Self>, rng: &mut SmallRng, spared: &[Incident]) {
        let delay = Duration::from_millis(rng.random_range(0..COMMIT_MILLIS));
        if !spared.contains(&Incident::ClientCrash) {
            tokio::spawn(async move {
                tokio::time::sleep(delay).await;
                self.note(format_args!("crashes"));
                self.crash();
            });
        }
    }
}

pub(crate) fn txn_config(seed: u64) -> TxnConfig {
    TxnConfig {
        seed,
        lock_ttl: Duration::from_millis(1_500),
        heart_beat_interval: Duration::from_millis(500),
        ..TxnConfig::default()
    }
}

/// What every node is opened with.
pub(crate) fn options(txn: TxnClient, seed: u64) -> DatabaseOptions {
    DatabaseOptions {
        txn: Arc::new(txn),
        clock: Arc::new(SimClock::right()),
        compute: None,
        seed,
        server_version: SERVER_VERSION.to_owned(),
        split_tables: TableSplit::Never,
        gc: true,
        protocol: Default::default(),
        result_cache: None,
        several_nodes: true,
        sleeper: None,
    }
}

/// A node that no partition cuts off and no fault hits, to look at the end of it all.
pub(crate) async fn calm_database(txn: TxnClient) -> Result<Arc<Database>, SqlError> {
    // The link to PD loses messages even here, and a node that is opening does not repeat all of them.
    for _ in 1..CALM_TRIES {
        match Database::open(options(txn.clone(), 0)).await {
            Err(error) if error.code == PD_TIMEOUT => tokio::time::sleep(LOOK).await,
            opened => return opened,
        }
    }
    Database::open(options(txn, 0)).await
}

/// A connection of the user `root`.
pub(crate) fn connect(database: &Arc<Database>) -> Result<Session, SqlError> {
    database.session(SessionOptions {
        user: "root".to_owned(),
        client_host: "127.0.0.1".to_owned(),
        client_address: "127.0.0.1:1".to_owned(),
        account: Some(("root".to_owned(), "%".to_owned())),
        database: Some("test".to_owned()),
        ..SessionOptions::default()
    })
}

/// What a statement gave.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) affected: u64,
    /// Values as text; NULL is the word.
    pub(crate) rows: Vec<Vec<String>>,
}

/// Says a statement and waits for all of its answer.
pub(crate) async fn say(session: &mut Session, sql: &str) -> Result<Answer, SqlError> {
    collect(session.execute(sql).await?).await
}

async fn collect(result: StatementResult) -> Result<Answer, SqlError> {
    match result {
        StatementResult::Ok(ok) => Ok(Answer { affected: ok.affected_rows, rows: Vec::new() }),
        StatementResult::LocalInfile(_) => Ok(Answer { affected: 0, rows: Vec::new() }),
        StatementResult::Rows(mut set) => {
            let fields = set.fields().clone();
            let mut rows = Vec::new();
            while let Some(chunk) = set.next().await? {
                for row in 0..chunk.num_rows() {
                    let values = fields.iter().enumerate();
                    rows.push(
                        values
                            .map(|(column, field)| chunk.datum(row, column, &field.field_type).to_string())
                            .collect(),
                    );
                }
            }
            Ok(Answer { affected: 0, rows })
        }
    }
}

/// Splits the table in the background. It does not matter whether that succeeds.
pub(crate) fn split_table(database: Arc<Database>, journal: &Journal, id: i32) {
    journal.note(format_args!("somebody splits the table at {id}"));
    tokio::spawn(async move {
        let Ok(mut session) = connect(&database) else { return };
        let _ = say(&mut session, &format!("SPLIT TABLE t BY ({id})")).await;
    });
}

/// Runs statements that may be repeated on each server, once it has started.
async fn run_on_all(servers: &[Arc<dyn SqlServer>], statements: &[String]) {
    for server in servers {
        let database = loop {
            if let Some((database, _)) = server.running() {
                break database;
            }
            tokio::time::sleep(LOOK).await;
        };
        let mut session = connect(&database).expect("root can connect");
        for sql in statements {
            insist(&mut session, sql).await.expect("a healthy database creates tables");
        }
    }
}

/// Says a statement until it is carried out. For what may be said twice.
pub(crate) async fn insist(session: &mut Session, sql: &str) -> Result<Answer, SqlError> {
    let mut tries = 0;
    loop {
        match say(session, sql).await {
            Err(error) if tries == CALM_TRIES || error.code == INCONSISTENT => return Err(error),
            Err(_) => {
                tries += 1;
                tokio::time::sleep(LOOK).await;
            }
            Ok(answer) => return Ok(answer),
        }
    }
}

/// `ADMIN CHECK TABLE` has found that an index does not have what its table has.
pub(crate) const INCONSISTENT: u16 = 8003;
/// Nobody knows whether a commit has happened.
const UNDETERMINED: u16 = 8501;
const PD_TIMEOUT: u16 = 9001;
/// What a client is told that nothing is wrong with: to try again, or that a schema change was quicker.
const HARMLESS: [u16; 20] = [
    9007, // a write conflict
    1213, // a deadlock
    1205, // a lock was waited for too long
    9004, // a lock could not be resolved
    8022, // a commit that was rolled back by others
    1412, // the table was rewritten after the snapshot was taken
    8027, // the lease on the schema has run out
    8028, // the schema was changed under a transaction
    9005, // a region is not served
    9001, // the placement driver does not answer
    9006, // a node out of touch could not keep a snapshot from garbage collection
    9012, // an MPP query lost a store after it had returned rows
    UNDETERMINED,
    1317, // killed
    1054, // no such column
    1060, // such a column is there already
    1061, // such an index is there already
    1072, // no such column for an index
    1091, // no such index or column
    1176, // an index that is to be used does not exist
];

/// Whether an error tells that something is wrong with the database, and not only with the weather.
pub(crate) fn is_wrong(error: &SqlError) -> bool {
    // A store whose disk is broken says what is wrong with it, for which there is no number.
    !HARMLESS.contains(&error.code) && !error.message.starts_with("the store refused")
}
