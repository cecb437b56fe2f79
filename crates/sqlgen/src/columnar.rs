//! Compares rows, columnar replicas and MPP in one snapshot, while other sessions change the rows and the schema.

mod queries;
mod tables;
mod types;

use std::fmt;
use std::time::Duration;

use rand::rngs::Xoshiro256PlusPlus;
use rand::{Rng, RngExt, SeedableRng};

use crate::compare::note;
use crate::value::{chance, pick};
use crate::{Connection, Difference, Rows};
use tables::Tables;

const QUERIES_PER_ROUND: usize = 8;
const WRITES_PER_ROUND: usize = 24;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const POLLS_MAX: usize = 2_400;

/// Without strict mode, zero dates and lossy changes of types are accepted.
const SESSION: &str = "SET sql_mode = '', cte_max_recursion_depth = 100000000, max_execution_time = 60000";
const ROWS: &str = "SET tidb_isolation_read_engines = 'tikv,tidb', tidb_enforce_mpp = OFF";
const COLUMNS: &str = "SET tidb_isolation_read_engines = 'tiflash,tidb', tidb_allow_mpp = OFF";
const MPP: &str = "SET tidb_allow_mpp = ON, tidb_enforce_mpp = ON";

/// Tables of all types and layouts with columnar replicas. The seed decides the statements, but not their interleaving.
#[derive(Debug, Clone, Copy)]
pub struct ColumnarCase {
    seed: u64,
    rows: u32,
    rounds: u32,
    replicas: usize,
}

/// What one or more [`ColumnarCase`]s have found and exercised.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct ColumnarReport {
    /// Results that differ from those of the rows, and failures of statements that must succeed.
    pub differences: Vec<Difference>,
    /// Queries that ran in all three ways.
    pub compared: usize,
    /// Queries that failed on the rows, for example after a table was rebuilt.
    pub skipped: usize,
    /// Compared queries that were repeated with `EXPLAIN ANALYZE`.
    pub explained: usize,
    /// Explained queries that read rows from column files.
    pub from_files: usize,
    /// Explained queries that read rows which had changed since their file was built.
    pub from_deltas: usize,
    /// Explained queries that ran MPP tasks.
    pub by_mpp: usize,
    /// Explained queries that ran MPP tasks on more than one store.
    pub across_stores: usize,
    /// Successful concurrent writes.
    pub writes: usize,
    /// Successful concurrent schema changes.
    pub schema_changes: usize,
}

impl ColumnarCase {
    /// The largest table has about `rows` rows. Each round runs several queries and writes beside one schema change.
    pub fn new(seed: u64, rows: u32, rounds: u32) -> Self {
        Self { seed, rows, rounds, replicas: 1 }
    }

    /// Requests this many replicas instead of one, which spreads the scans of small tables over labeled stores.
    #[must_use]
    pub fn with_replicas(self, replicas: usize) -> Self {
        Self { replicas, ..self }
    }

    /// Adds to the report, and stops after the first round with a difference. The sessions share an empty database.
    pub async fn run<C: Connection>(self, sessions: &mut [C; 3], report: &mut ColumnarReport) {
        if let Err(failure) = self.try_run(sessions, report).await {
            report.differences.push(failure);
        }
    }

    async fn try_run<C: Connection>(
        self,
        sessions: &mut [C; 3],
        report: &mut ColumnarReport,
    ) -> Result<(), Difference> {
        for session in &mut *sessions {
            require(session, SESSION).await?;
        }
        let [reader, writer, changer] = sessions;
        let random = &mut Xoshiro256PlusPlus::seed_from_u64(self.seed);
        let (tables, known) = (Tables::any(random, self.rows), report.differences.len());
        for statement in tables.setup(random, self.replicas) {
            require(changer, &statement).await?;
        }
        for _ in 0..self.rounds {
            wait_for_replicas(reader, tables.all().len()).await?;
            let probes: Vec<_> = (0..QUERIES_PER_ROUND).map(|_| Probe::any(random, &tables)).collect();
            let writes = (0..WRITES_PER_ROUND).map(|_| tables.write(random)).collect();
            let reading = async {
                for probe in &probes {
                    probe.compare(reader, report).await?;
                }
                Ok::<_, Difference>(())
            };
            let changing = count_successes(changer, vec![tables.schema_change(random)]);
            let (read, written, changed) =
                futures::future::join3(reading, count_successes(writer, writes), changing).await;
            read?;
            report.writes += written;
            report.schema_changes += changed;
            if report.differences.len() > known {
                break;
            }
        }
        Ok(())
    }
}

impl ColumnarReport {
    /// Whether equal results mean anything. Stores fall back to rows, and MPP to local execution, without an error.
    pub fn is_conclusive(&self) -> bool {
        self.compared > 4 * self.skipped
            && 2 * self.from_files.min(self.by_mpp) > self.explained
            && self.from_deltas.min(self.writes).min(self.schema_changes) > 0
    }
}

impl fmt::Display for ColumnarReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            compared,
            skipped,
            explained,
            from_files,
            from_deltas,
            by_mpp,
            writes,
            schema_changes,
            ..
        } = self;
        write!(
            f,
            "{compared} queries compared and {skipped} skipped beside {writes} writes and {schema_changes} schema \
             changes; of {explained} explained, {from_files} read files, {from_deltas} read deltas, {by_mpp} used MPP \
             ({} on several stores)",
            self.across_stores
        )?;
        self.differences.iter().try_for_each(|difference| write!(f, "\n{difference}"))
    }
}

/// One transaction of the reader.
struct Probe {
    settings: String,
    own_write: Option<String>,
    query: String,
    is_explained: bool,
}

impl Probe {
    fn any(random: &mut impl Rng, tables: &Tables) -> Self {
        let broadcast_max = pick(random, &[0, 100_000_000]);
        let settings = format!(
            "SET time_zone = '{}', tidb_executor_concurrency = {}, tidb_max_chunk_size = {}, \
             tidb_broadcast_join_threshold_count = {broadcast_max}, \
             tidb_broadcast_join_threshold_size = {broadcast_max}",
            pick(random, &["+00:00", "+05:30", "-08:00"]),
            random.random_range(1..=3),
            pick(random, &[32, 1024, 1024]),
        );
        let own_write = chance(random, 15).then(|| tables.write(random));
        Self { settings, own_write, query: queries::any(random, tables), is_explained: chance(random, 30) }
    }

    async fn compare(
        &self,
        session: &mut impl Connection,
        report: &mut ColumnarReport,
    ) -> Result<(), Difference> {
        let compared = self.compare_in_transaction(session, report).await;
        // A schema change may be waiting for this transaction.
        compared.and(require(session, "ROLLBACK").await.map(drop))
    }

    async fn compare_in_transaction(
        &self,
        session: &mut impl Connection,
        report: &mut ColumnarReport,
    ) -> Result<(), Difference> {
        let Self { settings, own_write, query, is_explained } = self;
        for statement in [settings.as_str(), ROWS, "BEGIN OPTIMISTIC"] {
            require(session, statement).await?;
        }
        let mut script = format!("{settings}; ");
        if let Some(write) = own_write
            && session.run(write).await.is_ok()
        {
            script += &format!("BEGIN OPTIMISTIC; {write}; ");
        }
        script += query;
        let Ok(expected) = session.run(query).await else {
            report.skipped += 1;
            return Ok(());
        };
        for (way, between) in [(COLUMNS, "rows and columns"), (MPP, "rows and MPP")] {
            require(session, way).await?;
            let found = session.run(query).await;
            note(&mut report.differences, &script, between, Ok(expected.clone()), found);
        }
        report.compared += 1;
        if *is_explained {
            let plan = require(session, &format!("EXPLAIN ANALYZE {query}")).await?;
            report.explained += 1;
            report.from_files += usize::from(has_positive(&plan, "columnar_rows:"));
            report.from_deltas += usize::from(has_positive(&plan, "delta_rows:"));
            let tasks =
                plan.iter().flatten().flatten().map(|cell| cell.matches("task:{store:").count()).max();
            report.by_mpp += usize::from(tasks > Some(0));
            report.across_stores += usize::from(tasks > Some(1));
        }
        Ok(())
    }
}

fn has_positive(plan: &Rows, counter: &str) -> bool {
    plan.iter()
        .flatten()
        .flatten()
        .flat_map(|cell| cell.split(counter).skip(1))
        .any(|rest| !rest.starts_with('0'))
}

async fn require(session: &mut impl Connection, statement: &str) -> Result<Rows, Difference> {
    session.run(statement).await.map_err(|code| Difference {
        statement: statement.to_owned(),
        between: "the expected success and the outcome",
        first: Ok(Rows::new()),
        second: Err(code),
    })
}

/// Random changes may be invalid, or conflict with each other.
async fn count_successes(session: &mut impl Connection, statements: Vec<String>) -> usize {
    let mut count = 0;
    for statement in statements {
        count += usize::from(session.run(&statement).await.is_ok());
    }
    count
}

async fn wait_for_replicas(session: &mut impl Connection, count: usize) -> Result<(), Difference> {
    let statement = "SELECT COUNT(*) FROM information_schema.tiflash_replica \
                     WHERE table_schema = DATABASE() AND available AND progress = 1";
    let (expected, mut found) = (vec![vec![Some(count.to_string())]], Rows::new());
    for _ in 0..POLLS_MAX {
        found = require(session, statement).await?;
        if found == expected {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let between = "requested and complete replicas";
    Err(Difference { statement: statement.to_owned(), between, first: Ok(expected), second: Ok(found) })
}
