//! ANALYZE of a table with partitions. Each that is read is stored at once with its sample, so that memory holds one
//! at a time. The table's statistics are then built from the stored samples of all.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_codec::PhysicalTableId;
use tidewater_ddl::StatsScope;
use tidewater_statement::error::{from_exec, from_expr, sql_error};
use tidewater_stats::{KeptSample, TableStats};
use tidewater_types::{ErrorCode, SqlError};

use super::{Run, chosen, rate_for, sample};
use crate::analyze::AnalyzeHost;
use crate::partition_records::{PartitionRecords, SampleRecord};

type Partitions = BTreeSet<PhysicalTableId>;

/// Gives the statistics of the table, and the partitions that were read.
pub(super) async fn analyze_partitions(
    host: &mut dyn AnalyzeHost,
    run: &Run<'_>,
    named: Option<&Partitions>,
) -> Result<(TableStats, Partitions), SqlError> {
    let mut records = PartitionRecords::of(&run.cx.services, run.table.id)?;
    let all: Partitions = run.table.physical_tables().collect();
    let mut samples = records.samples(run.builder(0).shape()).await?;
    samples.retain(|id, _| all.contains(id));
    let is_wanted = |id: &PhysicalTableId| {
        named.is_none_or(|named| named.contains(id))
            && !run.statistics.is_locked(StatsScope::partition(run.table.id, *id))
    };
    let mut read: Partitions =
        all.iter().copied().filter(|id| is_wanted(id) || !samples.contains_key(id)).collect();
    sample_partitions(host, run, &read, &mut records, &mut samples).await?;

    // A table that has shrunk needs a larger share of each partition.
    let needed = rate_for(run.options.sample_rows_max, samples.values().map(|own| own.rows).sum()) / 4.0;
    let thin = samples.iter().filter(|(_, own)| own.rate < needed && own.bytes < KeptSample::BYTES_MAX);
    let mut again: Partitions = thin.map(|(id, _)| *id).collect();
    for _ in 0..2 {
        sample_partitions(host, run, &again, &mut records, &mut samples).await?;
        read.append(&mut again);
        match merge_samples(host, run, &mut records).await? {
            Ok(stats) => return Ok((stats, read)),
            Err(unreadable) => again = unreadable,
        }
    }
    Err(sql_error(ErrorCode::UnknownError, "the table or its statistics changed while it was analyzed"))
}

async fn sample_partitions(
    host: &mut dyn AnalyzeHost,
    run: &Run<'_>,
    ids: &Partitions,
    records: &mut PartitionRecords,
    samples: &mut BTreeMap<PhysicalTableId, SampleRecord>,
) -> Result<(), SqlError> {
    let count = run.table.partitions().len();
    let (shape, version) = (run.builder(0).shape(), run.cx.services.current_ts().await?.into_inner());
    let own_wanted = run.options.of_partition(count).sample_rows_max;
    let mut total: u64 = samples.values().map(|own| own.rows).sum();
    for partition in chosen(run.table, Some(ids)).collect::<Vec<_>>() {
        let expected = samples.get(&partition.id).map(|own| own.rows);
        let others = total - expected.unwrap_or(0);
        let for_table = |rows| rate_for(run.options.sample_rows_max, others + rows);
        let for_both = |rows| rate_for(own_wanted, rows).max(for_table(rows));
        let (builder, rate) = sample(host, run, Some(partition), expected, for_both).await?;
        let rows = builder.sample().row_count;
        let (stats, kept) = builder.finish_partition(count, rate.min(for_table(rows)));
        let stats = TableStats { version, ..stats };
        let is_locked = run.statistics.is_locked(StatsScope::partition(run.table.id, partition.id));
        // Those in memory may be gone for the quota.
        let locked = if is_locked { records.get(partition.id).await? } else { None };
        records.put(partition.id, &locked.unwrap_or(stats), Some((shape, &kept))).await?;
        samples.insert(partition.id, SampleRecord { rows, rate: kept.rate, bytes: kept.bytes.len() });
        total = others + rows;
    }
    Ok(())
}

/// The statistics of the table, or the partitions whose samples cannot be read.
async fn merge_samples(
    host: &mut dyn AnalyzeHost,
    run: &Run<'_>,
    records: &mut PartitionRecords,
) -> Result<Result<TableStats, Partitions>, SqlError> {
    let (mut builder, mut memory) = (run.builder(0), host.memory().reservation());
    let (mut partition_rows, mut unreadable, mut rate) = (BTreeMap::new(), Partitions::new(), 1.0_f64);
    let shape = builder.shape();
    for id in run.table.physical_tables().collect::<Vec<_>>() {
        run.cx.eval.check_killed().map_err(|error| from_expr(&error))?;
        let before = builder.sample().row_count;
        let kept = records.sample(id, shape).await?;
        match kept.and_then(|kept| builder.merge(kept.bytes.into()).then_some(kept.rate)) {
            Some(own) => rate = rate.min(own),
            None => drop(unreadable.insert(id)),
        }
        partition_rows.insert(id, builder.sample().row_count - before);
        memory.resize(builder.sample().memory_size()).map_err(from_exec)?;
    }
    if !unreadable.is_empty() {
        return Ok(Err(unreadable));
    }
    builder.thin(rate);
    Ok(Ok(TableStats { partition_rows, ..builder.finish() }))
}
