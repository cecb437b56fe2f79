//! Which stores hold column files, and the state of those files.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tidewater_catalog::{ColumnarReplica, InfoSchema, TableInfo};
use tidewater_codec::{Key, PhysicalTableId, physical_key};
use tidewater_columnar::replica::{Declaration, Request, Response, TableStatus};
use tidewater_distsql::{columnar_specs, control_columnar};
use tidewater_planner::PushdownTarget;
use tidewater_statement::Services;
use tidewater_statement::error::{from_exec, from_txn};
use tidewater_types::{ErrorCode, SqlError};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const RETRIES_MAX: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// Stores estimate their progress, but 1 must mean that every copy is complete.
const INCOMPLETE_PROGRESS_MAX: f64 = 0.99;
/// The default number of row replicas. Each of them reports the same rows in an estimate.
const ROW_COPIES: usize = 3;

/// The column files of all stores at one moment.
#[derive(Default)]
pub struct ColumnarStatus {
    pub(super) schema: Arc<InfoSchema>,
    pub(super) topology: Topology,
    /// By physical table and store.
    tables: BTreeMap<(i64, u64), TableStatus>,
    failures: Vec<SqlError>,
}

impl ColumnarStatus {
    /// Asks all stores. One with an outdated declaration first receives the current one, because it would otherwise
    /// report files as complete that lack a new column or index.
    pub async fn load(services: &Services) -> Result<Self, SqlError> {
        let mut status = Self { schema: services.schema(), ..Self::default() };
        if !is_supported(services) {
            return Ok(status);
        }
        status.topology = Topology::load(services).await?;
        let responses =
            join_all(status.topology.all.iter().map(|store| status.declare(services, *store))).await;
        for (&store, response) in status.topology.all.iter().zip(responses) {
            match response {
                Ok(response) => status
                    .tables
                    .extend(response.tables.into_iter().map(|table| ((table.table_id, store), table))),
                Err(error) => status.failures.push(error),
            }
        }
        Ok(status)
    }

    /// The errors of the stores that did not respond.
    pub fn failures(&self) -> &[SqlError] {
        &self.failures
    }

    /// Returns an error for each dedicated store that gets no learners because it is low on disk space.
    pub async fn full_stores(services: &Services) -> Result<Vec<SqlError>, SqlError> {
        let error = |store| {
            let message = format!(
                "Disk full: store {store} is low on disk space and gets no new columnar replicas; free some space, \
                 add a store, or raise PD's low-space-ratio"
            );
            SqlError::new(ErrorCode::DiskFull, message)
        };
        let stores = services.client.full_columnar_stores().await.map_err(|error| from_txn(&error))?;
        Ok(stores.into_iter().map(error).collect())
    }

    /// The files of a table or partition on each store, with the store's id.
    pub fn files(&self, table: PhysicalTableId) -> impl Iterator<Item = (u64, &TableStatus)> {
        self.tables.range((table.0, 0)..=(table.0, u64::MAX)).map(|((_, store), status)| (*store, status))
    }

    /// The built share of the copies that serve a table's reads, from 0 to 1.
    pub async fn progress(
        &self,
        services: &Services,
        table: &TableInfo,
        replica: &ColumnarReplica,
    ) -> Result<f64, SqlError> {
        // Without dedicated stores, only leaders serve reads.
        let copies = if self.topology.dedicated.is_empty() { 1 } else { replica.count as usize };
        let (mut sum, mut expected, mut complete) = (0.0, 0, 0);
        for physical in table.physical_tables() {
            for (range, stores) in placement(services, physical).await? {
                expected += copies.max(stores.len());
                for status in stores.iter().filter_map(|store| self.tables.get(&(physical.0, *store))) {
                    sum += status.progress;
                    complete += usize::from(covers(status, &range));
                }
            }
        }
        // Clients wait for 1 and then expect the optimizer to use the replica.
        let is_complete = complete == expected && replica.available;
        Ok(if is_complete { 1.0 } else { (sum / expected.max(1) as f64).min(INCOMPLETE_PROGRESS_MAX) })
    }

    /// Whether every region of a table has at least one complete copy.
    pub(super) async fn is_built(&self, services: &Services, table: &TableInfo) -> Result<bool, SqlError> {
        for physical in table.physical_tables() {
            for (range, stores) in placement(services, physical).await? {
                if !self
                    .files(physical)
                    .any(|(store, status)| stores.contains(&store) && covers(status, &range))
                {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    async fn declare(&self, services: &Services, store: u64) -> Result<Response, SqlError> {
        let response = ask(services, store, &Request::default()).await?;
        let version = self.schema.version() as u64;
        let has_files =
            self.topology.holders().contains(&store) && self.schema.columnar_replicas().next().is_some();
        // The role of a store changes without a schema version when dedicated stores come or go.
        if response.version > version
            || (response.version == version && has_files != response.tables.is_empty())
        {
            return Ok(response);
        }
        let mut tables = Vec::new();
        for (_, table, _) in self.schema.columnar_replicas().filter(|_| has_files) {
            tables.extend(columnar_specs(table).map_err(|error| from_exec(error.into()))?);
        }
        ask(
            services,
            store,
            &Request { declaration: Some(Declaration { version, tables }), ..Request::default() },
        )
        .await
    }
}

/// The ids of the stores that have not been removed.
#[derive(Default)]
pub(super) struct Topology {
    pub(super) all: Vec<u64>,
    /// Those labelled `engine=tiflash` or `engine=columnar`.
    pub(super) dedicated: Vec<u64>,
}

impl Topology {
    pub(super) async fn load(services: &Services) -> Result<Self, SqlError> {
        let all = services.client.store_ids().await.map_err(|error| from_txn(&error))?;
        Ok(Self {
            all,
            dedicated: services.client.columnar_stores().await.map_err(|error| from_txn(&error))?,
        })
    }

    pub(super) fn holders(&self) -> &[u64] {
        if self.dedicated.is_empty() { &self.all } else { &self.dedicated }
    }

    /// Estimates the space that one replica takes on all stores together.
    pub(super) fn required_bytes(&self, responses: &[(u64, Response)]) -> u64 {
        if self.dedicated.is_empty() {
            return responses.iter().map(|(_, response)| response.required_bytes).sum();
        }
        // A learner has nothing to estimate from yet, and stores the rows as well as the files.
        let row_stores = responses.iter().filter(|(store, _)| !self.dedicated.contains(store));
        let total: u64 = row_stores.clone().map(|(_, response)| response.required_bytes).sum();
        2 * (total / row_stores.count().clamp(1, ROW_COPIES) as u64)
    }

    /// Fails if, by the stores' estimates, one of them has no room for its share of `count` copies.
    pub(super) fn check_space(&self, responses: &[(u64, Response)], count: u64) -> Result<(), SqlError> {
        let learner_share = (self.required_bytes(responses) * count).checked_div(self.dedicated.len() as u64);
        for (store, response) in responses.iter().filter(|(store, _)| self.holders().contains(store)) {
            let required = learner_share.unwrap_or(response.required_bytes);
            if let Some(available) = response.available_bytes.filter(|available| *available < required.max(1))
            {
                let message = format!(
                    "Disk full: the columnar replica needs about {required} bytes on store {store}, which has \
                     {available} available; free some space or add a store"
                );
                return Err(SqlError::new(ErrorCode::DiskFull, message));
            }
        }
        Ok(())
    }
}

pub(super) fn is_supported(services: &Services) -> bool {
    services.protocol.target == PushdownTarget::Tidewater
}

pub(super) async fn ask_all(
    services: &Services,
    stores: &[u64],
    request: &Request,
) -> Vec<(u64, Result<Response, SqlError>)> {
    let responses = join_all(stores.iter().map(|store| ask(services, *store, request))).await;
    stores.iter().copied().zip(responses).collect()
}

/// Like [`ask_all`], but repeats the requests that fail.
pub(super) async fn ask_all_with_retries(
    services: &Services,
    stores: &[u64],
    request: &Request,
) -> Vec<(u64, Result<Response, SqlError>)> {
    let mut responses = ask_all(services, stores, request).await;
    for (store, response) in &mut responses {
        for _ in 0..RETRIES_MAX {
            if response.is_ok() {
                break;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            *response = ask(services, *store, request).await;
        }
    }
    responses
}

async fn ask(services: &Services, store: u64, request: &Request) -> Result<Response, SqlError> {
    let reason =
        match tokio::time::timeout(REQUEST_TIMEOUT, control_columnar(&services.client, store, request)).await
        {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(tidewater_distsql::ReadError::Answer { reason })) => reason,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "timed out".to_owned(),
        };
    Err(SqlError::new(ErrorCode::UnknownError, format!("columnar request to store {store} failed: {reason}")))
}

async fn placement(
    services: &Services,
    table: PhysicalTableId,
) -> Result<Vec<(Range<Key>, Vec<u64>)>, SqlError> {
    services.client.columnar_placement(physical_key::row_range(table)).await.map_err(|error| from_txn(&error))
}

fn covers(status: &TableStatus, range: &Range<Key>) -> bool {
    status
        .ready
        .iter()
        .any(|ready| ready.start <= range.start.as_bytes() && ready.end >= range.end.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_checked_where_the_files_will_be() {
        let check = |dedicated: &[u64], count, available: [u64; 3]| {
            let response = |(required_bytes, available)| Response {
                required_bytes,
                available_bytes: Some(available),
                ..Response::default()
            };
            let responses: Vec<_> = (1..).zip([100, 0, 0].into_iter().zip(available).map(response)).collect();
            let topology = Topology { all: vec![1, 2, 3], dedicated: dedicated.to_vec() };
            topology.check_space(&responses, count).map_err(|error| error.code)
        };
        assert_eq!(check(&[], 1, [100, 1, 1]), Ok(()));
        assert_eq!(check(&[], 1, [99, 500, 500]), Err(1021));
        assert_eq!(check(&[2, 3], 1, [0, 100, 100]), Ok(()));
        assert_eq!(check(&[2, 3], 2, [0, 200, 100]), Err(1021));
    }
}
