//! The machine of a standalone server, and its faults.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tidewater_embedded::internal::{Setup, open_database};
use tidewater_embedded::{Database, Extensions, NewDatabase, OpenError, OpenOptions};
use tidewater_kv::{Flaws, NodeConfig};
use tidewater_session::ResultCache;
use tidewater_types::internal::{Shortcut, Shortcuts};
use tokio::time::sleep;

use super::link::Link;
use super::{Standalone, StandaloneBug};
use crate::clock::SimClock;
use crate::columnar::Columnar;
use crate::commit_journal::Files;
use crate::coverage::Path;
use crate::disk::{Disk, Trouble};
use crate::engine::SimEngine;
use crate::history::History;
use crate::incident::{
    DISK_TROUBLE_MILLIS_MAX, DISK_WRITES_MAX, Incident, OUTAGE_MILLIS_MAX, draw_clock_jump, millis,
};
use crate::journal::Journal;
use crate::life::{Death, Life};
use crate::sabotage::ScenarioMeddler;
use crate::sql::{self, SqlServer};
use crate::storage::SimStorage;
use crate::store::{GC_POLL_INTERVAL, HEARTBEAT_INTERVAL, SQL_REGION_KEYS_MAX};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const REOPEN_PAUSE: Duration = Duration::from_millis(200);
/// About the number of writes to the engine in a commit in two phases.
const COMMIT_WRITES: u64 = 12;
/// Regions that were split by hand merge again during a run.
const MERGE_INTERVAL: Duration = Duration::from_secs(8);
/// Longer than any fault lasts.
const CALM: Duration = Duration::from_secs(3);

pub(crate) struct Server {
    run: Standalone,
    pub(crate) scenario_meddler: Arc<ScenarioMeddler>,
    columnar: Option<Columnar>,
    pub(crate) clock: Arc<SimClock>,
    disk: Arc<Disk>,
    history: Arc<History>,
    journal: Arc<Journal>,
    state: Mutex<State>,
}

struct State {
    engine: Arc<SimEngine>,
    storage: Arc<SimStorage>,
    /// Counts stops, so that a delayed start can tell that it is obsolete.
    generation: u64,
    process: Option<Process>,
}

struct Process {
    /// `None` while it opens.
    database: Option<Database>,
    life: Life,
    death: Death,
}

impl Server {
    /// A machine with an empty disk, switched off.
    pub(crate) fn new(run: &Standalone, history: Arc<History>, journal: Arc<Journal>) -> Arc<Self> {
        let (seed, sabotage) = (run.options.seed, run.options.sabotage);
        let disk = Disk::new(seed ^ (1 << 44));
        let skips_sync = run.bug == Some(StandaloneBug::UnsyncedJournal);
        let files = Files::new(seed, run.shortcuts.has(Shortcut::Journal), skips_sync);
        let (engine, storage) = (
            SimEngine::standalone(disk.clone(), sabotage, files, run.bug),
            SimStorage::new(disk.clone(), sabotage),
        );
        Arc::new(Self {
            run: run.clone(),
            scenario_meddler: Arc::default(),
            columnar: Columnar::of(&run.options),
            clock: Arc::new(SimClock::new(&mut SmallRng::seed_from_u64(seed ^ 0xc10c))),
            disk,
            history,
            journal,
            state: Mutex::new(State { engine, storage, generation: 0, process: None }),
        })
    }

    pub(crate) fn start(self: &Arc<Self>) {
        tokio::spawn(self.clone().boot(0, Duration::ZERO));
    }

    pub(super) async fn wait_until_running(&self) -> Arc<tidewater_session::Database> {
        loop {
            if let Some((database, _)) = self.running() {
                return database;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the last fault to end and starts the server again, so that the final read sees only what is durable.
    pub(crate) async fn recover(self: &Arc<Self>) -> Arc<tidewater_session::Database> {
        sleep(CALM).await;
        match self.run.crashes() {
            true => self.crash(Duration::ZERO),
            false => self.restart(Duration::ZERO),
        }
        self.wait_until_running().await
    }

    async fn boot(self: Arc<Self>, generation: u64, pause: Duration) {
        sleep(pause).await;
        let (life, death) = Life::begin();
        let (engine, storage) = {
            let mut state = self.state.lock();
            if state.generation != generation {
                return;
            }
            state.process = Some(Process { database: None, life: life.clone(), death });
            (state.engine.clone(), state.storage.clone())
        };
        let opened = tokio::select! {
            biased;
            () = life.ended() => return,
            opened = self.open(engine, storage, life.clone(), generation) => opened,
        };
        match opened {
            Ok(database) => match self.state.lock().process.as_mut().filter(|_| !life.is_over()) {
                Some(process) => process.database = Some(database),
                None => drop(tokio::spawn(database.close())),
            },
            Err(_) if life.is_over() => {}
            Err(error) => {
                self.note(format_args!("failed to open: {error}"));
                assert!(!self.disk.is_healthy(), "the server failed to open on a healthy disk: {error}");
                self.crash(REOPEN_PAUSE);
            }
        }
    }

    /// Only sizes and intervals differ from the default server, so that rare events occur within seconds.
    async fn open(
        &self,
        engine: Arc<SimEngine>,
        storage: Arc<SimStorage>,
        life: Life,
        generation: u64,
    ) -> Result<Database, OpenError> {
        // Zero would take a seed from the clock.
        let seed = (self.run.options.seed ^ (generation << 26)) | (1 << 63);
        let store = NodeConfig {
            heartbeat_interval: HEARTBEAT_INTERVAL,
            gc_poll_interval: Some(GC_POLL_INTERVAL),
            region_keys_max: SQL_REGION_KEYS_MAX,
            region_keys_split: SQL_REGION_KEYS_MAX / 2,
            column_cache_segment_rows: self.columnar.map_or(4, |columnar| columnar.segment_rows),
            clock: self.clock.clone(),
            flaws: Flaws {
                ignores_memory_locks: self.run.bug == Some(StandaloneBug::SkipMemoryLocks),
                ..Flaws::default()
            },
            ..NodeConfig::default()
        };
        let node = Arc::new(OnceLock::new());
        let (bug, history, journal) = (self.run.bug, self.history.clone(), self.journal.clone());
        let (link_node, rng) = (node.clone(), Mutex::new(SmallRng::seed_from_u64(seed)));
        let scenario_meddler = self.scenario_meddler.clone();

        let mut setup = Setup::default();
        setup.shortcuts = self.run.shortcuts;
        setup.clock = Some(self.clock.clone());
        setup.storage = Some((engine, storage));
        setup.pd.schedule.split_merge_interval = MERGE_INTERVAL;
        setup.txn = sql::txn_config(seed);
        setup.wrap_store = Some(Box::new(move |store| {
            Arc::new(Link { store, node: link_node, life, bug, scenario_meddler, rng, history, journal })
        }));
        setup.adjust_sql = Some(Box::new(|options| {
            options.sleeper = None;
            options.result_cache = Some(Arc::new(ResultCache::keeping_from(Duration::ZERO)));
        }));

        let options = OpenOptions { seed, store, ..OpenOptions::default() };
        let database = open_database(options, &NewDatabase::default(), Extensions::default(), setup).await?;
        node.get_or_init(|| Arc::downgrade(database.store()));
        Ok(database)
    }

    /// Disconnects all clients. Returns the next generation, and the database if it was open.
    fn stop(&self) -> (u64, Option<Database>) {
        let mut state = self.state.lock();
        state.generation += 1;
        let database = state.process.take().and_then(|process| {
            process.death.strike();
            process.database
        });
        (state.generation, database)
    }

    /// Replaces the engine and the records by what survives a power failure. The old process keeps the originals.
    fn cut_power(&self) {
        let mut state = self.state.lock();
        let survivor = state.engine.crash();
        // A write of the old process must not crash the next one.
        std::mem::replace(&mut state.engine, survivor).clear_trap();
        state.storage = state.storage.crash();
    }

    pub(super) fn crash(self: &Arc<Self>, pause: Duration) {
        self.note(format_args!("loses power for {pause:?}"));
        self.history.coverage.count(Path::Crash);
        let (generation, database) = self.stop();
        self.cut_power();
        if let Some(database) = database {
            // This ends the tasks of the dead process.
            tokio::spawn(database.close());
        }
        tokio::spawn(self.clone().boot(generation, pause));
    }

    /// Crashes immediately after this many more writes to the engine.
    pub(super) fn crash_after(self: &Arc<Self>, writes: u64, pause: Duration) {
        let (server, engine) = (self.clone(), self.state.lock().engine.clone());
        engine.set_trap(writes, Box::new(move || server.crash(pause)));
    }

    pub(super) fn cancel_crash(&self) {
        self.state.lock().engine.clear_trap();
    }

    /// Shuts down cleanly and starts again.
    pub(super) fn restart(self: &Arc<Self>, pause: Duration) {
        self.note(format_args!("shuts down for {pause:?}"));
        let (server, (generation, database)) = (self.clone(), self.stop());
        tokio::spawn(async move {
            if let Some(database) = database {
                database.close().await;
            }
            if server.state.lock().generation == generation {
                server.cut_power();
                server.boot(generation, pause).await;
            }
        });
    }

    /// Returns `false` for the incidents that need several machines.
    pub(crate) fn inject(self: &Arc<Self>, incident: Incident, rng: &mut SmallRng) -> bool {
        match incident {
            Incident::StoreCrash => {
                let pause = millis(rng, OUTAGE_MILLIS_MAX);
                match rng.random_range(0..10) {
                    0 => self.restart(pause),
                    1..=3 => self.crash(pause),
                    4..=7 => self.crash_after(rng.random_range(1..12), pause),
                    // The second crash interrupts the recovery from the first.
                    _ => {
                        self.crash(pause);
                        self.crash_after(rng.random_range(1..6), pause);
                    }
                }
            }
            Incident::ClockJump => {
                let by = draw_clock_jump(rng);
                self.note(format_args!("the clock jumps by {by} ms"));
                self.clock.jump(by);
            }
            Incident::DiskTrouble => self.break_disk(rng),
            Incident::Split => {
                let Some((database, _)) = self.running() else { return false };
                sql::split_table(database, &self.journal, rng.random_range(1..7));
            }
            Incident::PdCrash
            | Incident::ClientCrash
            | Incident::Partition
            | Incident::Operator
            | Incident::BadNetwork => return false,
        }
        true
    }

    /// A store accepts no more writes after one has failed, so the server restarts when the disk works again.
    fn break_disk(self: &Arc<Self>, rng: &mut SmallRng) {
        let trouble = match rng.random_bool(0.3) {
            true => Trouble::Full,
            false => Trouble::FailsAfter(rng.random_range(0..DISK_WRITES_MAX)),
        };
        let (server, pause) = (self.clone(), millis(rng, DISK_TROUBLE_MILLIS_MAX));
        self.note(format_args!("the disk fails for {pause:?}: {trouble:?}"));
        self.disk.set_trouble(trouble);
        tokio::spawn(async move {
            sleep(pause).await;
            server.disk.set_trouble(Trouble::None);
            server.crash(REOPEN_PAUSE);
        });
    }
}

impl SqlServer for Server {
    fn shortcuts(&self) -> Shortcuts {
        self.run.shortcuts
    }

    fn running(&self) -> Option<(Arc<tidewater_session::Database>, Life)> {
        let state = self.state.lock();
        let process = state.process.as_ref()?;
        Some((process.database.as_ref()?.sql().clone(), process.life.clone()))
    }

    fn note(&self, event: fmt::Arguments<'_>) {
        self.journal.note(format_args!("server: {event}"));
    }

    fn crash_soon(self: Arc<Self>, rng: &mut SmallRng, spared: &[Incident]) {
        let writes = rng.random_range(1..COMMIT_WRITES);
        if !spared.contains(&Incident::StoreCrash) {
            self.crash_after(writes, REOPEN_PAUSE);
        }
    }
}
