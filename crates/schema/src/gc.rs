//! The garbage collection worker: old versions below the safe point, and the data of dropped tables. And what keeps it
//! from taking what the sessions of this node read: every node claims that, whoever collects.

use std::ops::Range;
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use tidewater_catalog::TableInfo;
use tidewater_codec::{Key, PhysicalTableId, StartTs, TableId, TimeStamp, physical_key};
use tidewater_ddl::internal::current_pins;
use tidewater_ddl::{DeleteRange, StagedTable};
use tidewater_statement::Services;
use tidewater_statement::error::{from_ddl, from_txn};
use tidewater_sysvars::duration_secs;
use tidewater_txn::TxnError;
use tidewater_types::SqlError;
use tokio::time::Instant;

/// Shortest time between two rounds.
const INTERVAL_SECS_MIN: u64 = 10;

/// The number of destroyed ranges whose records one transaction removes.
const RANGES_BATCH: usize = 256;

/// The number of ranges that are destroyed at the same time, so that they share the stores' synced writes.
const DESTROYED_AT_ONCE: usize = 16;

/// The number of tables whose statistics one statement deletes.
const STATISTICS_BATCH: usize = 256;

/// How long a node that is closed tries to give its claim up.
const DISCLAIM_PATIENCE: Duration = Duration::from_secs(2);

/// Keeps what the sessions of this node read from garbage collection, as long as `tidb_gc_max_wait_time` allows.
pub async fn claim_versions(services: &Services) -> Result<(), TxnError> {
    let longest = services.global_variable("tidb_gc_max_wait_time").and_then(|text| text.parse().ok());
    let longest = Duration::from_secs(longest.unwrap_or(86_400));
    services.client.claim_versions(&claim_name(services), longest).await
}

/// Gives the claim up; else it would last some minutes longer.
pub async fn disclaim_versions(services: &Services) {
    let name = claim_name(services);
    let disclaimed = tokio::time::timeout(DISCLAIM_PATIENCE, services.client.disclaim_versions(&name));
    if !matches!(disclaimed.await, Ok(Ok(()))) {
        tracing::info!("failed to remove this node's GC barrier; it will expire");
    }
}

fn claim_name(services: &Services) -> String {
    // Each keyspace numbers its own nodes, but PD has one list of names.
    match services.client.config().keyspace {
        Some(keyspace) => format!("tidewater-sql-keyspace-{}-{}", keyspace.id(), services.ddl.node()),
        None => format!("tidewater-sql-{}", services.ddl.node()),
    }
}

/// Returns the pause between rounds of [`collect_garbage`].
pub fn gc_interval(services: &Services) -> Duration {
    let secs =
        services.global_variable("tidb_gc_run_interval").and_then(|text| duration_secs(&text)).unwrap_or(600);
    Duration::from_secs(secs.max(INTERVAL_SECS_MIN))
}

/// Runs one round unless `tidb_gc_enable` is off. One node of a cluster is enough.
///
/// Returns the ranges of dropped tables and indexes that were removed.
pub fn collect_garbage(services: &Services) -> BoxFuture<'_, Result<Vec<DeleteRange>, SqlError>> {
    measured_round(services, Collection::Awaited)
}

/// Like [`collect_garbage`], but the stores delete old versions afterwards, at a pace that spares their clients.
pub fn start_collection(services: &Services) -> BoxFuture<'_, Result<Vec<DeleteRange>, SqlError>> {
    measured_round(services, Collection::Deferred)
}

#[derive(Clone, Copy)]
enum Collection {
    Awaited,
    Deferred,
}

fn measured_round(
    services: &Services,
    collection: Collection,
) -> BoxFuture<'_, Result<Vec<DeleteRange>, SqlError>> {
    Box::pin(async move {
        if !services.variables.is_on("tidb_gc_enable") {
            return Ok(Vec::new());
        }
        let started = Instant::now();
        let collected = round(services, collection).await;
        metrics::histogram!("tidewater_gc_round_seconds").record(started.elapsed());
        let result = if collected.is_ok() { "ok" } else { "error" };
        metrics::counter!("tidewater_gc_rounds_total", "result" => result).increment(1);
        collected
    })
}

/// Collects the garbage of one table now, as far as a round could, and compacts the table.
pub(crate) async fn optimize_table(services: &Services, table: &TableInfo) -> Result<(), SqlError> {
    let may_collect = services.variables.is_on("tidb_gc_enable");
    let wanted = if may_collect { wanted_safe_point(services).await? } else { StartTs::default() };
    let ranges: Vec<_> = table.all_physical_tables().into_iter().map(physical_key::table_range).collect();
    services.client.reclaim_space(&ranges, wanted).await.map_err(|error| from_txn(&error))
}

async fn wanted_safe_point(services: &Services) -> Result<StartTs, SqlError> {
    // The stores read the pins too, but cannot resolve the locks that a failed node has left on them.
    current_pins(&services.ddl).await.map_err(from_ddl)?;
    // The last renewal could hold the safe point back by another minute.
    claim_versions(services).await.map_err(|error| from_txn(&error))?;
    let life_secs =
        services.global_variable("tidb_gc_life_time").and_then(|text| duration_secs(&text)).unwrap_or(600);
    let now = services.client.current_timestamp().await.map_err(|error| from_txn(&error))?;
    Ok(StartTs(TimeStamp::compose(now.physical_ms().saturating_sub(life_secs * 1000), 0)))
}

/// One round: everything older than `tidb_gc_life_time` that no running transaction on any node needs.
async fn round(services: &Services, collection: Collection) -> Result<Vec<DeleteRange>, SqlError> {
    let wanted = wanted_safe_point(services).await?;
    let safe_point = match collection {
        Collection::Awaited => services.client.collect_garbage(wanted).await,
        Collection::Deferred => tidewater_txn::internal::start_collection(&services.client, wanted).await,
    };
    let safe_point = safe_point.map_err(|error| from_txn(&error))?;
    metrics::gauge!("tidewater_gc_safe_point_timestamp_seconds").set(safe_point.0.physical_ms() as f64 / 1e3);
    StagedTable::discard_abandoned(&services.ddl).await.map_err(from_ddl)?;
    // Read after the safe point has risen, so that no later branch can need what was dropped before it.
    let mut pins = current_pins(&services.ddl).await.map_err(from_ddl)?;
    // What was dropped as of the safe point: nobody reads as of then any more.
    let mut waiting = services.ddl.dropped_at(safe_point).await.map_err(from_ddl)?;
    let mut destroyed = Vec::new();
    // Destroying the table of a branch releases its pin, which may have kept another range.
    loop {
        let pin_count = pins.len();
        let mut due: Vec<_> = waiting
            .extract_if(.., |(_, range)| {
                let (table, keys) = (physical_key::table_of(&range.start), keys_of(range));
                !pins.iter().any(|pin| Some(pin.base) == table && pin.needs(&keys))
            })
            .collect();
        due.sort_by_cached_key(|(_, range)| range.start.clone());
        for batch in due.chunks(RANGES_BATCH) {
            let whole: Vec<_> = batch.iter().filter_map(|(_, range)| whole_table(range)).collect();
            let holders =
                pins.extract_if(.., |pin| whole.contains(&pin.holder)).map(|pin| pin.holder).collect();
            destroy(services, batch, holders).await?;
        }
        destroyed.extend(due.into_iter().map(|(_, range)| range));
        if pins.len() == pin_count {
            break;
        }
    }
    forget_statistics(services, safe_point).await?;
    Ok(destroyed)
}

/// Removes ranges, which are in key order, and then their records together with the pins that their tables held.
async fn destroy(
    services: &Services,
    batch: &[(Key, DeleteRange)],
    holders: Vec<PhysicalTableId>,
) -> Result<(), SqlError> {
    let ranges = coalesced(batch);
    for group in ranges.chunks(DESTROYED_AT_ONCE) {
        let requests: Vec<_> =
            group.iter().map(|range| services.client.destroy_range(range.clone())).collect();
        for result in join_all(requests).await {
            result.map_err(|error| from_txn(&error))?;
        }
    }
    let records: Vec<Key> = batch.iter().map(|(record, _)| record.clone()).collect();
    services
        .ddl
        .with_meta(move |meta| {
            let (records, holders) = (records.clone(), holders.clone());
            Box::pin(async move {
                holders.into_iter().try_for_each(|holder| meta.remove_pin(holder))?;
                records.into_iter().try_for_each(|record| meta.forget_delete_range(record))
            })
        })
        .await
        .map_err(from_ddl)?;
    metrics::counter!("tidewater_gc_ranges_destroyed_total").increment(batch.len() as u64);
    Ok(())
}

/// Joins the ranges that touch, as those of a table's partitions do. Each range leaves tombstones that slow all reads.
fn coalesced(sorted: &[(Key, DeleteRange)]) -> Vec<Range<Key>> {
    let mut ranges: Vec<_> = sorted.iter().map(|(_, range)| keys_of(range)).collect();
    ranges.dedup_by(|next, previous| {
        let touches = next.start == previous.end;
        if touches {
            previous.end = std::mem::take(&mut next.end);
        }
        touches
    });
    ranges
}

fn keys_of(range: &DeleteRange) -> Range<Key> {
    Key::new(range.start.clone())..Key::new(range.end.clone())
}

/// The table or partition of which a range covers all keys.
fn whole_table(range: &DeleteRange) -> Option<PhysicalTableId> {
    physical_key::table_of(&range.start).filter(|table| physical_key::table_range(*table) == keys_of(range))
}

/// Deletes the statistics of the tables that were dropped or truncated before the safe point. FLASHBACK can restore
/// the others.
async fn forget_statistics(services: &Services, safe_point: StartTs) -> Result<(), SqlError> {
    let mut session = services.system_sql()?;
    let sql = format!("SELECT table_id FROM mysql.table_stats WHERE version < {}", safe_point.into_inner());
    let mut gone: Vec<_> =
        session.query(&sql).await?.iter().filter_map(|row| row[0].parse().ok().map(TableId)).collect();
    let now = services.schema();
    gone.retain(|id| now.table_by_id(*id).is_none());
    if gone.is_empty() {
        return Ok(());
    }
    let then = services.ddl.schema_at(safe_point).await.map_err(from_ddl)?;
    let gone: Vec<String> =
        gone.iter().filter(|id| then.table_by_id(**id).is_none()).map(TableId::to_string).collect();
    if gone.is_empty() {
        return Ok(());
    }
    for ids in gone.chunks(STATISTICS_BATCH) {
        // `table_stats` comes last, so that the next round completes an interrupted one.
        for table in ["partition_stats", "stats_groups", "stats_table_locked", "table_stats"] {
            let sql = format!("DELETE FROM mysql.{table} WHERE table_id IN ({})", ids.join(", "));
            session.execute(&sql, &[]).await?;
        }
    }
    services.notify(|notices| notices.statistics += 1).await
}
