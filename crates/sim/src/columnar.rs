//! Runs of SQL workloads in which the tables have columnar replicas, and the comparison of these with the rows.

use std::time::Duration;

use tidewater_session::Session;
use tidewater_types::SqlError;
use tokio::time::{Instant, sleep};

use crate::Options;
use crate::sql::{insist, say};

const READY_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

const ROWS: &str = "SET tidb_isolation_read_engines = 'tikv,tidb', tidb_enforce_mpp = OFF";
const COLUMNS: &str = "SET tidb_isolation_read_engines = 'tiflash,tidb', tidb_allow_mpp = OFF";
const MPP: &str =
    "SET tidb_isolation_read_engines = 'tikv,tiflash,tidb', tidb_allow_mpp = ON, tidb_enforce_mpp = ON";
/// The optimizer finds no access path, because the SQL node does not know that the replica is available.
const UNAVAILABLE: u16 = 1815;

/// Reads both tables, and sends their rows through hash exchanges.
const JOIN: &str = "SELECT /*+ SHUFFLE_JOIN(t, done) */ SQL_NO_CACHE t.id, MAX(t.v), COUNT(*), SUM(done.number) \
                    FROM done LEFT JOIN t ON t.id = done.number % 8 GROUP BY t.id";
const SCAN: &str = "SELECT SQL_NO_CACHE * FROM t";

/// How the replicas of a run are kept.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Columnar {
    /// Additional stores that hold only learners. Without them, the ordinary replicas hold the files.
    pub(crate) labeled_stores: usize,
    /// With few rows a table has several files, rebuilt after each change. With many, changes stay in the delta.
    pub(crate) segment_rows: usize,
}

impl Columnar {
    /// Every third seed of a SQL workload has replicas. Four consecutive ones of these cover all configurations.
    pub(crate) fn of(options: &Options) -> Option<Self> {
        let variant = options.seed / 3 % 4;
        (options.workload.is_sql() && options.seed % 3 == 2).then_some(Self {
            labeled_stores: if options.replicated && variant < 2 { 2 } else { 0 },
            segment_rows: if variant.is_multiple_of(2) { 1 } else { 256 },
        })
    }

    pub(crate) async fn create(self, session: &mut Session) -> Result<(), String> {
        for table in ["t", "done"] {
            let sql = format!("ALTER TABLE {table} SET COLUMNAR REPLICA {}", self.labeled_stores.max(1));
            insist(session, &sql).await.map_err(|error| format!("{sql}: {error}"))?;
        }
        let sql = "SELECT IF(available, 'ready', 'building') FROM information_schema.tiflash_replica";
        poll(session, ROWS, sql, |states| states.matches("ready").count() == 2).await
    }
}

/// Returns how columns or MPP differ from the rows in the session's transaction. Afterwards the session prefers MPP, so
/// that its other reads, including stale ones, are checked against the ledger.
pub(crate) async fn difference(session: &mut Session) -> Result<Option<String>, SqlError> {
    for query in [SCAN, JOIN] {
        let rows = read(session, ROWS, query).await;
        let columns = read(session, COLUMNS, query).await;
        let mpp = read(session, MPP, query).await;
        let rows = rows?;
        for (way, found) in [("columns", columns), ("MPP", mpp)] {
            match found {
                Ok(found) if found != rows => {
                    return Ok(Some(format!("{query}: rows {rows:?}, but {way} {found:?}")));
                }
                Err(error) if error.code != UNAVAILABLE => return Err(error),
                _ => {}
            }
        }
    }
    Ok(None)
}

/// Stores fall back to rows, and MPP to local execution, without an error. On a healthy cluster that must end.
pub(crate) async fn wait_until_used(session: &mut Session) -> Result<(), String> {
    // The scan of an empty table reports no counters.
    let ledger = insist(session, "SELECT 1 FROM done LIMIT 1").await.map_err(|error| error.to_string())?;
    let is_used = |plan: &str| {
        plan.contains("sent_bytes:")
            && (ledger.rows.is_empty() || plan.contains("columnar_rows:"))
            && plan.split("fallback_rows:").skip(1).all(|rest| rest.starts_with('0'))
    };
    poll(session, MPP, &format!("EXPLAIN ANALYZE {JOIN}"), is_used).await
}

async fn poll(
    session: &mut Session,
    settings: &str,
    query: &str,
    is_done: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        let result = format!("{:?}", read(session, settings, query).await);
        if is_done(&result) {
            return Ok(());
        }
        if Instant::now() > deadline {
            return Err(format!("column files or MPP are not used: {query}: {result}"));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn read(session: &mut Session, settings: &str, query: &str) -> Result<Vec<Vec<String>>, SqlError> {
    say(session, settings).await?;
    let mut rows = say(session, query).await?.rows;
    rows.sort();
    Ok(rows)
}
