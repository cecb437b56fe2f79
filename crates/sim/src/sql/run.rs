//! A SQL workload from the creation of its tables to the final read, in any topology.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::SmallRng;
use tidewater_session::Session;
use tidewater_txn::TxnKind;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::ddl::SchemaChanger;
use super::worker::SqlWorker;
use super::{SqlServer, insist, snapshot, start_client};
use crate::Options;
use crate::check::Finding;
use crate::columnar::{self, Columnar};
use crate::features::Features;
use crate::history::{History, Value};
use crate::journal::Journal;
use crate::workload::{SqlTable, Workload, documents, row};

/// Garbage is collected as often as can be, and many a transaction is older than the versions that are kept for nobody
/// in particular.
pub(super) const GC_SETTINGS: [&str; 2] =
    ["SET GLOBAL tidb_gc_life_time = '1s'", "SET GLOBAL tidb_gc_run_interval = '10s'"];

/// How long the queued DDL jobs may take in total after the clients and the incidents have stopped.
const JOBS_TIMEOUT: Duration = Duration::from_secs(180);
const JOBS_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct SqlRun {
    pub(crate) table: SqlTable,
    pub(crate) features: Features,
    pub(crate) columnar: Option<Columnar>,
    pub(crate) history: Arc<History>,
    pub(crate) journal: Arc<Journal>,
    /// The number of acknowledged schema changes.
    pub(crate) schema_changes: Arc<AtomicUsize>,
}

impl SqlRun {
    pub(crate) async fn create_tables(&self, session: &mut Session) {
        let mut statements = self.table.create();
        if self.features.extended {
            statements.extend(documents::create());
        }
        for statement in statements.into_iter().chain(GC_SETTINGS.map(str::to_owned)) {
            insist(session, &statement).await.expect("a healthy database creates tables");
        }
        if let Some(columnar) = self.columnar {
            columnar.create(session).await.expect("a healthy database builds columnar replicas");
        }
    }

    /// Starts `count` clients that run transactions, and one that changes the schema.
    pub(crate) fn start_clients(
        &self,
        servers: Vec<Arc<dyn SqlServer>>,
        count: usize,
        options: &Options,
    ) -> Vec<JoinHandle<()>> {
        let rng = |number: usize| SmallRng::seed_from_u64(options.seed ^ ((number as u64 + 1) << 40));
        let worker = |number: usize| SqlWorker::new(self, servers.clone(), number, rng(number));
        let workers = (0..count).map(|number| start_client(&servers, worker(number).work(options.steps)));
        let mut all: Vec<_> = workers.collect();
        let changer = SchemaChanger {
            hosts: servers,
            history: self.history.clone(),
            table: self.table,
            rng: rng(count),
            changed: self.schema_changes.clone(),
        };
        all.push(tokio::spawn(changer.work()));
        all
    }

    /// Reads the table and the ledger as one more transaction of the history, and compares the table with its indexes.
    /// DDL jobs that outlived their clients must finish, and their result is checked, too.
    pub(crate) async fn read_at_end(&self, session: &mut Session) -> Result<(), Finding> {
        let has_jobs = !unfinished_jobs(session).await?.is_empty();
        self.read_tables(session).await?;
        if has_jobs {
            wait_for_jobs(session).await?;
            self.journal.note("all DDL jobs have finished");
            self.read_tables(session).await?;
        }
        if self.columnar.is_some() {
            columnar::wait_until_used(session).await.map_err(|text| Finding { text, keys: Vec::new() })?;
            // The session now reads column files by MPP.
            self.read_tables(session).await?;
        }
        if self.features.xa {
            expect_no_rows(session, "XA RECOVER").await?;
        }
        Ok(())
    }

    async fn read_tables(&self, session: &mut Session) -> Result<(), Finding> {
        let (table, began) = (self.table, self.history.tick());
        rows(session, table.admin_check()).await?;
        for sql in table.contradictions() {
            expect_no_rows(session, sql).await?;
        }
        let found = rows(session, table.read()).await?;
        let ledger = snapshot::ledger(&rows(session, snapshot::LEDGER).await?);
        let mut reads: BTreeMap<String, Value> =
            Workload::Sql(table).keys().into_iter().map(|key| (key, None)).collect();
        reads.extend(found.iter().filter_map(|columns| {
            let (id, values) = columns.split_first()?;
            Some((row(id), Some(values.join(":"))))
        }));
        let number = self.history.begin(TxnKind::Optimistic, began, 0);
        if self.features.extended {
            snapshot::check_aggregate(&self.history, &ledger, &rows(session, snapshot::AGGREGATE).await?);
            snapshot::note_documents(&self.history, number, &rows(session, documents::READ).await?);
        }
        self.history.note(number, |txn| (txn.reads, txn.ledger) = (reads, Some(ledger)));
        self.history.accusation().map_or(Ok(()), |text| Err(Finding { text, keys: Vec::new() }))
    }
}

async fn rows(session: &mut Session, sql: &str) -> Result<Vec<Vec<String>>, Finding> {
    Ok(insist(session, sql).await.map_err(failed_at_end)?.rows)
}

async fn expect_no_rows(session: &mut Session, sql: &str) -> Result<(), Finding> {
    let found = rows(session, sql).await?;
    match found.is_empty() {
        true => Ok(()),
        false => Err(Finding { text: format!("in the end: {sql}: {found:?}"), keys: Vec::new() }),
    }
}

async fn unfinished_jobs(session: &mut Session) -> Result<Vec<Vec<String>>, Finding> {
    rows(session, "ADMIN SHOW DDL JOBS 0").await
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

pub(crate) fn failed_at_end(error: tidewater_types::SqlError) -> Finding {
    Finding { text: format!("in the end: {error}"), keys: Vec::new() }
}
