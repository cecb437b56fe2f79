//! The background job that makes the stores and PD follow the columnar replicas of the schema.
//!
//! Every message carries the complete state, so the next round repairs a lost one.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::{ColumnarReplica, TableInfo};
use tidewater_codec::physical_key;
use tidewater_statement::Services;
use tidewater_statement::error::{from_ddl, from_txn};
use tidewater_types::SqlError;

use super::stores::{ColumnarStatus, is_supported};

const BUILD_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Declares columnar replicas to the stores and PD, and marks them available when they are built.
#[derive(Default)]
pub struct ColumnarSync {
    /// No store has files, and PD has no rules.
    is_idle: bool,
}

impl ColumnarSync {
    /// The pause after a failure, and between rounds that only look for new stores.
    pub const INTERVAL: Duration = Duration::from_secs(5);

    /// Returns the time until the next round unless the schema changes first. Without replicas, none is needed.
    pub fn pause(services: &Services) -> Option<Duration> {
        let schema = services.schema();
        let replicas = schema.columnar_replicas().filter(|_| is_supported(services));
        replicas
            .map(|(.., replica)| if replica.available { Self::INTERVAL } else { BUILD_POLL_INTERVAL })
            .min()
    }

    /// Runs one round. The owner of schema changes does the work, but every node cleans up after the last replica,
    /// because a later owner would not be woken for it.
    pub fn round<'a>(&'a mut self, services: &'a Services) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            if Self::pause(services).is_some() {
                self.is_idle = false;
                if !services.ddl.is_owner() {
                    return Ok(());
                }
            } else if self.is_idle
                || !is_supported(services)
                || !services.ddl.has_used_columnar_replicas().await.map_err(from_ddl)?
            {
                self.is_idle = true;
                return Ok(());
            }
            let status = ColumnarStatus::load(services).await?;
            let mut rules = Vec::new();
            for (_, table, replica) in status.schema.columnar_replicas() {
                let rule =
                    |id| (physical_key::row_range(id), replica.count as u32, replica.location_labels.clone());
                rules.extend(table.physical_tables().map(rule));
            }
            services.client.place_columnar_learners(&rules).await.map_err(|error| from_txn(&error))?;
            publish(services, &status).await?;
            status.failures().first().cloned().map_or(Ok(()), Err)?;
            self.is_idle = rules.is_empty();
            Ok(())
        })
    }
}

/// Records in the schema what plans depend on. It survives restarts there, and the new version drops cached plans.
pub(super) async fn publish(services: &Services, status: &ColumnarStatus) -> Result<(), SqlError> {
    let stores = (status.topology.holders().len().max(1), !status.topology.dedicated.is_empty());
    let (mut changed, mut built) = (Vec::new(), BTreeSet::new());
    let replicas: Vec<_> = status.schema.columnar_replicas().collect();
    for (database, table, replica) in replicas {
        if !replica.available && status.is_built(services, table).await? {
            built.insert(table.id);
        } else if (replica.store_count, replica.on_learners) == stores {
            continue;
        }
        changed.extend(status.schema.database(database.lower()).map(|database| (database.id, table.id)));
    }
    if changed.is_empty() {
        return Ok(());
    }
    let update = |table: &TableInfo, replica: &mut Option<ColumnarReplica>| {
        if let Some(replica) = replica {
            replica.available |= built.contains(&table.id);
            (replica.store_count, replica.on_learners) = stores;
        }
        Ok(())
    };
    match services.ddl.change_columnar_replicas(&changed, &update).await {
        // The schema change that removed a table starts another round.
        Err(error) if tidewater_ddl::is_outdated(&error) => Ok(()),
        result => result.map_err(from_ddl),
    }
}
