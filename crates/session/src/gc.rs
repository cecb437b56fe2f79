//! The garbage collection worker: old versions below the safe point, and the data of dropped tables. And what keeps it
//! from taking what the sessions of this node read: every node claims that, whoever collects.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidewater_codec::{Key, StartTs, TimeStamp};
use tidewater_txn::TxnError;
use tidewater_types::SqlError;

use crate::database::Database;
use crate::error::{from_ddl, from_txn};
use crate::variables::duration_secs;

/// Shortest time between two rounds.
const INTERVAL_SECS_MIN: u64 = 10;
/// How often the claim on versions is renewed, and how soon it is tried again.
const CLAIM_INTERVAL: Duration = Duration::from_secs(60);
const CLAIM_RETRY: Duration = Duration::from_secs(5);
/// How long a node that is closed tries to give its claim up.
const DISCLAIM_PATIENCE: Duration = Duration::from_secs(2);

/// Starts the worker; it ends with the database.
pub(crate) fn spawn(database: &Arc<Database>) {
    let database = Arc::downgrade(database);
    tokio::spawn(async move {
        let mut waited = Duration::ZERO;
        while let Some(wait) = interval(&database) {
            // In steps, so that an operator who needs disk space can shorten a wait that has begun.
            if waited < wait {
                let step = (wait - waited).min(Duration::from_secs(INTERVAL_SECS_MIN));
                tokio::time::sleep(step).await;
                waited += step;
                continue;
            }
            waited = Duration::ZERO;
            let Some(database) = database.upgrade() else { return };
            // One node of a cluster is enough.
            if !database.ddl().is_owner()
                || database.global_variable("tidb_gc_enable").as_deref() != Some("ON")
            {
                continue;
            }
            if let Err(error) = round(&database).await {
                tracing::warn!(%error, "garbage collection");
            }
        }
    });
}

/// Starts to claim what sessions read; ends with the database.
pub(crate) fn spawn_claims(database: &Arc<Database>) {
    let database = Arc::downgrade(database);
    tokio::spawn(async move {
        loop {
            let Some(database) = database.upgrade() else { return };
            if database.ddl().is_stopped() {
                return;
            }
            let claimed = database.claim_versions().await;
            drop(database);
            let pause = match claimed {
                Ok(()) => CLAIM_INTERVAL,
                Err(error) => {
                    tracing::warn!(%error, "what is being read is not claimed");
                    CLAIM_RETRY
                }
            };
            tokio::time::sleep(pause).await;
        }
    });
}

impl Database {
    /// Keeps what the sessions of this node read from garbage collection, as long as `tidb_gc_max_wait_time` allows.
    pub(crate) async fn claim_versions(&self) -> Result<(), TxnError> {
        let longest = self.global_variable("tidb_gc_max_wait_time").and_then(|text| text.parse().ok());
        let longest = Duration::from_secs(longest.unwrap_or(86_400));
        self.client().claim_versions(&self.claim_name(), longest).await
    }

    /// Gives the claim up; else it would last some minutes longer.
    pub(crate) async fn disclaim_versions(&self) {
        let name = self.claim_name();
        let disclaimed = tokio::time::timeout(DISCLAIM_PATIENCE, self.client().disclaim_versions(&name));
        if !matches!(disclaimed.await, Ok(Ok(()))) {
            tracing::info!("the placement driver keeps garbage for this node a while longer");
        }
    }

    fn claim_name(&self) -> String {
        format!("tidewater-sql-{}", self.ddl().node())
    }
}

fn interval(database: &Weak<Database>) -> Option<Duration> {
    let database = database.upgrade()?;
    let secs =
        database.global_variable("tidb_gc_run_interval").and_then(|text| duration_secs(&text)).unwrap_or(600);
    Some(Duration::from_secs(secs.max(INTERVAL_SECS_MIN)))
}

/// One round: everything older than `tidb_gc_life_time` that no running transaction on any node needs.
pub(crate) async fn round(database: &Arc<Database>) -> Result<StartTs, SqlError> {
    let life_secs =
        database.global_variable("tidb_gc_life_time").and_then(|text| duration_secs(&text)).unwrap_or(600);
    let now = database.client().current_timestamp().await.map_err(|error| from_txn(&error))?;
    let wanted = StartTs(TimeStamp::compose(now.physical_ms().saturating_sub(life_secs * 1000), 0));
    let safe_point = database.client().collect_garbage(wanted).await.map_err(|error| from_txn(&error))?;
    tidewater_ddl::StagedTable::discard_abandoned(database.ddl()).await.map_err(from_ddl)?;
    // What was dropped as of the safe point: nobody reads as of then any more.
    for (key, range) in database.ddl().dropped_at(safe_point).await.map_err(from_ddl)? {
        let doomed = Key::new(range.start)..Key::new(range.end);
        database.client().destroy_range(doomed).await.map_err(|error| from_txn(&error))?;
        database
            .ddl()
            .with_meta(move |meta| {
                let key = key.clone();
                Box::pin(async move { meta.forget_delete_range(key) })
            })
            .await
            .map_err(from_ddl)?;
    }
    Ok(safe_point)
}
