//! Gives the tables of a new branch the statistics of their origins.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tidewater_ddl::internal::DatabaseClone;
use tidewater_statement::Services;
use tidewater_stats::{StatsProvider, TableStats};
use tidewater_types::SqlError;

use crate::partition_records::PartitionRecords;
use crate::statistics::{LOADED_AT_ONCE, Statistics};

/// Copies the present statistics, also for a clone of the past. The samples of partitions are not copied.
pub fn copy_statistics<'a>(
    services: &'a Services,
    statistics: &'a Statistics,
    clone: &'a DatabaseClone,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        let version = services.current_ts().await?.into_inner();
        let (mut session, mut has_any) = (services.system_sql()?, false);
        for tables in clone.tables.chunks(LOADED_AT_ONCE) {
            let (mut rows, mut parameters, mut copies) = (Vec::new(), Vec::new(), Vec::new());
            for cloned in tables {
                let (id, original) = (cloned.table.id, statistics.table_stats(cloned.origin));
                if let modified @ 1.. = statistics.modified_rows(cloned.origin.into()) {
                    statistics.count_modified(&BTreeMap::from([(id.into(), modified)]));
                }
                if original.pseudo {
                    continue;
                }
                let mut stats = TableStats { version, ..TableStats::clone(&original) };
                (stats.partition_rows, stats.partitions) = Default::default();
                for pin in &cloned.pins {
                    stats
                        .partition_rows
                        .extend(original.partition_rows.get(&pin.base).map(|rows| (pin.holder, *rows)));
                    if let Some(partition) = original.partitions.get(&pin.base) {
                        PartitionRecords::of(services, id)?.put(pin.holder, partition, None).await?;
                    }
                }
                if !stats.extended.is_empty() {
                    let sql = format!(
                        "INSERT INTO mysql.stats_groups SELECT {id}, name, type, column_ids FROM mysql.stats_groups \
                         WHERE table_id = {}",
                        cloned.origin
                    );
                    session.execute(&sql, &[]).await?;
                }
                rows.push(format!("({id}, {version}, ?)"));
                parameters.push(Some(stats.to_json()));
                copies.push((id, stats));
            }
            if !rows.is_empty() {
                has_any = true;
                session
                    .execute(
                        &format!("REPLACE INTO mysql.table_stats VALUES {}", rows.join(", ")),
                        &parameters,
                    )
                    .await?;
            }
            for (id, stats) in copies {
                statistics.take_stats(services, id, stats).await?;
            }
        }
        if !has_any {
            return Ok(());
        }
        statistics.fit_statistics(services);
        services.notify(|notices| notices.statistics += 1).await
    })
}
