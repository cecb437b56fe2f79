//! Automatic columnar replicas: the background job that feeds the [`policy`] and carries out its decisions.
//!
//! All state is in the store, in one [`Record`] per table. A node that has seen reports adds them to the records and
//! decides, in one transaction. The owner of schema changes also decides when a replica changes, and as time passes. A
//! node that has neither reports nor automatic replicas sends no request.

mod policy;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::BoxFuture;
use tidewater_catalog::InfoSchema;
use tidewater_codec::TableId;
use tidewater_columnar::replica::Request;
use tidewater_ddl::DdlError;
use tidewater_ddl::internal::{AutomaticReplicas, Revision};
use tidewater_observe::internal::{SHORT_RANGE_ROWS_MAX, Scans, TableScans};
use tidewater_statement::Services;
use tidewater_statement::error::from_ddl;
use tidewater_txn::internal::branch::is_branch;
use tidewater_types::SqlError;

use self::policy::{Disk, Facts, Records, Replica, SECOND, Settings};
pub use self::record::{Action, Decision, Phase, Record};
use super::stores::{Topology, ask_all, is_supported};
use crate::lookup::SYSTEM_DATABASE;

/// How long a node keeps the reports on a table that may be about to qualify, and on other tables. Each write of the
/// records invalidates the cached results of their region.
const FIRST_REPORT_DELAY: i64 = 5 * SECOND;
const REPORT_DELAY: i64 = 60 * SECOND;
/// Each candidate costs one request to every store.
const ESTIMATES_MAX: usize = 32;
/// The space that a store without a disk is assumed to have.
const MEMORY_STORE_BYTES: u64 = 1 << 30;

type Stored = AutomaticReplicas<Record>;
type NewScans = BTreeMap<TableId, TableScans>;

/// What a node remembers between rounds, only to avoid needless ones.
#[derive(Default)]
pub struct AutoColumnar {
    observed_since: Option<i64>,
    /// The tables that further reports cannot bring closer to a replica.
    settled: BTreeSet<TableId>,
    /// The automatic replicas and their availability, the settings, and the time of the last decision.
    last: (Vec<(TableId, bool)>, Settings, i64),
}

/// The state that the system tables show.
pub struct AutoColumnarState {
    /// The records of the policy.
    pub records: BTreeMap<TableId, Record>,
    /// The tables whose replica a user has removed.
    pub declined: BTreeSet<TableId>,
    /// Why no replica is built although the feature is on.
    pub obstacle: Option<&'static str>,
}

impl AutoColumnar {
    /// The pause between rounds.
    pub const INTERVAL: Duration = Duration::from_secs(1);

    /// Runs one round, on every node.
    pub fn round<'a>(
        &'a mut self,
        services: &'a Services,
        scans: &'a Scans,
        has_older_nodes: bool,
    ) -> BoxFuture<'a, Result<(), SqlError>> {
        Box::pin(async move {
            let (now, settings) = (services.clock.now_micros(), settings(services));
            let has_passed = |since: i64, delay: i64| now.abs_diff(since) >= delay.unsigned_abs();
            let mut scans = scans.take_if(&|table, scans| {
                let delay = if self.settled.contains(&table) { REPORT_DELAY } else { FIRST_REPORT_DELAY };
                has_passed(scans.first_micros, delay)
            });
            let is_possible = is_supported(services) && !has_older_nodes;
            self.observed_since =
                self.observed_since.or(Some(now)).filter(|_| is_possible && settings.is_recording);
            if !is_possible {
                return Ok(());
            }
            let observed_since = self.observed_since.unwrap_or(now);
            let schema = services.schema();
            scans.retain(|table, scans| {
                settings.is_enabled && is_of_interest(services, &schema, *table, scans)
            });
            let replicas = automatic_replicas(&schema);
            let is_due = replicas != self.last.0
                || (!replicas.is_empty()
                    && (settings != self.last.1 || has_passed(self.last.2, REPORT_DELAY)));
            if scans.is_empty() && !(is_due && services.ddl.is_owner()) {
                return Ok(());
            }
            // A failed round is not repeated at once.
            self.last = (replicas, settings, now);
            let records = revise(services, &scans, settings, observed_since).await?;
            let is_settled =
                |table: &TableId| records.get(table).is_none_or(|own| own.phase != Phase::Watching);
            self.settled = records.keys().chain(scans.keys()).copied().filter(is_settled).collect();
            Ok(())
        })
    }

    /// Reads the state of all tables.
    pub fn state(services: &Services) -> BoxFuture<'_, Result<AutoColumnarState, SqlError>> {
        Box::pin(async move {
            let settings = settings(services);
            let Stored { records, declined, is_permitted, .. } =
                Stored::read(&services.ddl).await.map_err(from_ddl)?;
            let obstacles = [
                (!is_supported(services), "the stores are TiKV"),
                (!is_permitted, "the upgrade is not finalized"),
                (!settings.is_recording, "tidewater_recording is OFF"),
            ];
            let obstacle = obstacles.into_iter().find(|(applies, _)| *applies && settings.is_enabled);
            Ok(AutoColumnarState { records, declined, obstacle: obstacle.map(|(_, reason)| reason) })
        })
    }
}

fn settings(services: &Services) -> Settings {
    let percent = |name| services.global_variable(name).and_then(|text| text.parse().ok()).unwrap_or(0);
    Settings {
        is_enabled: services.variables.is_on("tidewater_auto_columnar"),
        is_recording: services.variables.recording().enabled,
        disk_percent: percent("tidewater_auto_columnar_disk_percent"),
        cpu_percent: percent("tidewater_auto_columnar_cpu_percent"),
    }
}

fn automatic_replicas(schema: &InfoSchema) -> Vec<(TableId, bool)> {
    let automatic = schema.columnar_replicas().filter(|(.., replica)| replica.is_automatic);
    automatic.map(|(_, table, replica)| (table.id, replica.available)).collect()
}

fn is_of_interest(services: &Services, schema: &InfoSchema, table: TableId, scans: &TableScans) -> bool {
    if let Some(replica) = schema.columnar_replica(table) {
        return replica.is_automatic;
    }
    // A small table gains nothing itself, but in a cluster its joins run on the stores only if it has a replica.
    (scans.rows_max > SHORT_RANGE_ROWS_MAX || services.ddl.is_one_of_several()) && is_eligible(schema, table)
}

fn is_eligible(schema: &InfoSchema, table: TableId) -> bool {
    schema.located_table(table).is_some_and(|(database, table)| {
        table.is_base_table()
            && !table.id.is_temporary()
            && !database.matches(SYSTEM_DATABASE)
            && !table.physical_tables().any(is_branch)
    })
}

/// Adds the scans to the records, decides, and returns the new records.
async fn revise(
    services: &Services,
    scans: &NewScans,
    settings: Settings,
    observed_since: i64,
) -> Result<Records, SqlError> {
    let mut stored = Stored::read(&services.ddl).await.map_err(from_ddl)?;
    if !stored.is_permitted {
        return Ok(Records::new());
    }
    // A trial run finds the tables whose sizes the decision needs.
    let schema = services.ddl.load_latest().await.map_err(from_ddl)?;
    let tables = replicas_of(&schema, &stored, scans);
    let facts =
        Facts { now: services.clock.now_micros(), observed_since, settings, tables: &tables, disk: None };
    policy::observe(&mut stored.records, scans, &facts);
    let candidates = policy::candidates(&stored.records, &facts);
    let is_measured =
        settings.is_enabled && (!candidates.is_empty() || tables.values().any(|own| own.is_automatic()));
    let disk = if is_measured { measure_disk(services, &schema, &candidates).await } else { None };

    let decide = |stored: &Stored| {
        if let Some(newer) = stored.records.values().find(|record| record.format != record::FORMAT) {
            return Err(DdlError::Corrupt {
                what: format!("a columnar policy record has format {}", newer.format),
            });
        }
        let tables = replicas_of(&schema, stored, scans);
        let facts = Facts { tables: &tables, disk: disk.as_ref(), ..facts.clone() };
        let mut records = stored.records.clone();
        // With an older schema, a missing table may be a new one.
        if stored.schema_version == schema.version() {
            records.retain(|table, _| tables.contains_key(table));
        }
        policy::observe(&mut records, scans, &facts);
        let changes = policy::decide(&mut records, &facts);
        let locate =
            |table: TableId| Some((schema.database(schema.located_table(table)?.0.lower())?.id, table));
        Ok(Revision {
            records,
            added: changes.added.into_iter().filter_map(locate).collect(),
            removed: changes.removed,
        })
    };
    let revision = match Stored::revise(&services.ddl, &decide).await {
        // A table was dropped or moved just now. Later reports repeat the decision.
        Err(error) if tidewater_ddl::is_outdated(&error) => return Ok(stored.records),
        result => result.map_err(from_ddl)?,
    };
    for table in revision.added.iter().map(|(_, table)| table).chain(&revision.removed) {
        if let Some(Decision { action, reason, .. }) =
            revision.records.get(table).and_then(|own| own.decisions.last())
        {
            tracing::info!(table_id = table.0, ?action, %reason, "automatic columnar replica changed");
        }
    }
    services.ddl.load_latest().await.map_err(from_ddl)?;
    Ok(revision.records)
}

fn replicas_of(schema: &InfoSchema, stored: &Stored, scans: &NewScans) -> BTreeMap<TableId, Replica> {
    let replica = |table: &TableId| match stored.replicas.get(table) {
        Some(replica) if !replica.is_automatic => Some(Replica::Defined),
        Some(replica) => Some(if replica.available { Replica::Available } else { Replica::Building }),
        None if stored.declined.contains(table) => Some(Replica::Declined),
        None => is_eligible(schema, *table).then_some(Replica::None),
    };
    let tables = stored.records.keys().chain(stored.replicas.keys()).chain(scans.keys());
    tables.filter_map(|table| Some((*table, replica(table)?))).collect()
}

/// Returns `None` if no store with column files responds.
async fn measure_disk(services: &Services, schema: &InfoSchema, candidates: &[TableId]) -> Option<Disk> {
    let topology = &Topology::load(services).await.ok()?;
    let ask = |estimate: Vec<i64>| async move {
        let responses = ask_all(services, &topology.all, &Request { estimate, ..Request::default() }).await;
        let responses = responses.into_iter().filter_map(|(store, response)| Some((store, response.ok()?)));
        responses.collect::<Vec<_>>()
    };
    let physical = |table: TableId| -> Vec<i64> {
        schema.table_by_id(table).iter().flat_map(|table| table.physical_tables()).map(|id| id.0).collect()
    };
    let (mut sizes, mut free_min) = (BTreeMap::<i64, u64>::new(), u64::MAX);
    let responses = ask(Vec::new()).await;
    let (is_partial, mut stores) = (responses.len() < topology.all.len(), 0);
    for (store, response) in responses {
        if topology.holders().contains(&store) {
            stores += 1;
            let used: u64 = response.tables.iter().map(|status| status.bytes).sum();
            free_min =
                free_min.min(response.available_bytes.unwrap_or(MEMORY_STORE_BYTES.saturating_sub(used)));
            response
                .tables
                .iter()
                .for_each(|status| *sizes.entry(status.table_id).or_default() += status.bytes);
        }
    }
    let mut disk =
        Disk { free_bytes: free_min.saturating_mul(stores), stores, is_partial, ..Disk::default() };
    for (table, _) in automatic_replicas(schema) {
        disk.table_bytes.insert(table, physical(table).iter().filter_map(|id| sizes.get(id)).sum());
    }
    for table in candidates.iter().take(ESTIMATES_MAX) {
        if !disk.is_partial {
            let responses = ask(physical(*table)).await;
            disk.is_partial = responses.len() < topology.all.len();
            disk.table_bytes.insert(*table, topology.required_bytes(&responses));
        }
    }
    (stores > 0).then_some(disk)
}
