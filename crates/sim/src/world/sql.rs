//! The SQL nodes of a cluster: the tables before the work begins, and what they hold in the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tidewater_session::{Database, Session};
use tidewater_txn::TxnKind;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::{START_LOOK, WORKERS_PER_CLIENT, World};
use crate::Options;
use crate::change_feed::{FIRST_CHANGE_FEED_SEED, Follower};
use crate::check::Finding;
use crate::clock::SimClock;
use crate::columnar;
use crate::history::Value;
use crate::sql::{SchemaChanger, SqlHost, SqlWorker, calm_database, connect, insist};
use crate::store::Stores;
use crate::workload::{SqlTable, Workload, row};

/// Garbage is collected as often as can be, and many a transaction is older than the versions that are kept for nobody
/// in particular.
const GC_SETTINGS: [&str; 2] =
    ["SET GLOBAL tidb_gc_life_time = '1s'", "SET GLOBAL tidb_gc_run_interval = '10s'"];

/// How long the queued DDL jobs may take in total after the clients and the incidents have stopped.
const JOBS_TIMEOUT: Duration = Duration::from_secs(180);
const JOBS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The machines of the SQL nodes, switched on.
pub(super) fn nodes(stores: &Arc<Stores>, options: &Options) -> Vec<Arc<SqlHost>> {
    let mut clocks = SmallRng::seed_from_u64(options.seed ^ 0x5c1_c10c);
    let count = if options.workload.is_sql() { options.clients } else { 0 };
    (0..count).map(|number| SqlHost::start(stores.clone(), number, SimClock::new(&mut clocks))).collect()
}

impl World {
    /// Makes the tables, once a node runs that can.
    pub(super) async fn create_tables(&self, table: SqlTable) {
        let database = loop {
            if let Some((database, _)) = self.sql_nodes.iter().find_map(|host| host.running()) {
                break database;
            }
            sleep(START_LOOK).await;
        };
        let mut session = connect(&database).expect("nobody forbids it");
        if self.stores.seed >= FIRST_CHANGE_FEED_SEED {
            while database.binlog().enable().await.is_err() {
                sleep(START_LOOK).await;
            }
            let follower = Follower::start(self.calm_client(), self.history.clone()).await;
            self.follower.get_or_init(|| follower);
        }
        for statement in table.create().into_iter().chain(GC_SETTINGS.map(str::to_owned)) {
            insist(&mut session, &statement)
                .await
                .expect("a cluster to which nothing has happened yet makes tables");
        }
        if let Some(columnar) = self.stores.columnar {
            columnar.create(&mut session).await.expect("a healthy cluster builds columnar replicas");
        }
        drop((session, database));
        for host in &self.sql_nodes {
            host.restart().await;
        }
        while self.sql_nodes.iter().any(|host| host.running().is_none()) {
            sleep(START_LOOK).await;
        }
    }

    /// Lets clients of the SQL nodes begin to work, and somebody change the schema.
    pub(super) fn sql_workers(&self, options: &Options, table: SqlTable) -> Vec<JoinHandle<()>> {
        let rng = |number: u64| SmallRng::seed_from_u64(options.seed ^ (number << 40));
        let count = WORKERS_PER_CLIENT * self.sql_nodes.len();
        let worker = |number: usize| SqlWorker {
            hosts: self.sql_nodes.clone(),
            history: self.history.clone(),
            table,
            rng: rng(number as u64 + 1),
            number,
            has_columns: self.stores.columnar.is_some(),
        };
        let changer = SchemaChanger {
            hosts: self.sql_nodes.clone(),
            history: self.history.clone(),
            table,
            rng: rng(count as u64 + 1),
            changed: self.schema_changes.clone(),
        };
        let workers = (0..count).map(|number| tokio::spawn(worker(number).work(options.steps)));
        let mut all: Vec<_> = workers.collect();
        all.push(tokio::spawn(changer.work()));
        all
    }

    /// Reads table and ledger in the end, as one more transaction of the history, at a node that came late; and has it
    /// compare indexes and table. DDL jobs that outlived their clients must finish, and their result is checked, too.
    pub(crate) async fn last_read(&self, table: SqlTable) -> Result<(), Finding> {
        let database = self.late_node().await?;
        let mut session = connect(&database).map_err(wrong)?;
        let has_jobs = !unfinished_jobs(&mut session).await?.is_empty();
        self.read_tables(&mut session, table).await?;
        if has_jobs {
            wait_for_jobs(&mut session).await?;
            self.network.journal.note("all DDL jobs have finished");
            self.read_tables(&mut session, table).await?;
        }
        if self.stores.columnar.is_some() {
            columnar::wait_until_used(&mut session)
                .await
                .map_err(|text| Finding { text, keys: Vec::new() })?;
            // The session now reads column files by MPP.
            self.read_tables(&mut session, table).await?;
        }
        if let Some(follower) = self.follower.get() {
            follower.check_binlog(&mut session).await.map_err(|text| Finding { text, keys: Vec::new() })?;
        }
        session.close().await;
        database.close().await;
        Ok(())
    }

    async fn read_tables(&self, session: &mut Session, table: SqlTable) -> Result<(), Finding> {
        let began = self.history.tick();
        insist(session, table.admin_check()).await.map_err(wrong)?;
        for sql in table.contradictions() {
            let rows = insist(session, sql).await.map_err(wrong)?.rows;
            if !rows.is_empty() {
                return Err(Finding { text: format!("in the end: {sql}: {rows:?}"), keys: Vec::new() });
            }
        }
        let found = insist(session, table.read()).await.map_err(wrong)?.rows;
        let ledger = insist(session, "SELECT number FROM done").await.map_err(wrong)?.rows;
        let mut reads: BTreeMap<String, Value> =
            Workload::Sql(table).keys().into_iter().map(|key| (key, None)).collect();
        reads.extend(found.iter().filter_map(|columns| {
            let (id, values) = columns.split_first()?;
            Some((row(id), Some(values.join(":"))))
        }));
        let ledger: BTreeSet<usize> =
            ledger.iter().flatten().filter_map(|number| number.parse().ok()).collect();
        let number = self.history.begin(TxnKind::Optimistic, began, 0);
        self.history.note(number, |txn| (txn.reads, txn.ledger) = (reads, Some(ledger)));
        Ok(())
    }

    async fn late_node(&self) -> Result<Arc<Database>, Finding> {
        calm_database(self.calm_client()).await.map_err(wrong)
    }
}

async fn unfinished_jobs(session: &mut Session) -> Result<Vec<Vec<String>>, Finding> {
    Ok(insist(session, "ADMIN SHOW DDL JOBS 0").await.map_err(wrong)?.rows)
}

async fn wait_for_jobs(session: &mut Session) -> Result<(), Finding> {
    let deadline = Instant::now() + JOBS_TIMEOUT;
    loop {
        let jobs = unfinished_jobs(session).await?;
        if jobs.is_empty() {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(Finding { text: format!("DDL jobs do not finish: {jobs:?}"), keys: Vec::new() });
        }
        sleep(JOBS_POLL_INTERVAL).await;
    }
}

fn wrong(error: tidewater_types::SqlError) -> Finding {
    Finding { text: format!("in the end: {error}"), keys: Vec::new() }
}
