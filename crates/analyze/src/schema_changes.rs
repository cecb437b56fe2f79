//! Keeps what is recorded under the ids of a table valid when a schema change gives it other ids or other rows.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use tidewater_catalog::{InfoSchema, Job, JobKind, TableInfo};
use tidewater_codec::ColumnId;
use tidewater_ddl::StatsScope;
use tidewater_statement::Services;
use tidewater_types::SqlError;

use crate::extended::column_groups;
use crate::statistics::Statistics;

/// Follows a job that has succeeded. `before` is the schema in which it was submitted.
pub fn follow_schema_change<'a>(
    services: &'a Services,
    statistics: &'a Statistics,
    before: &'a InfoSchema,
    job: &'a Job,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        let id = if let JobKind::TruncateTable { new_id } = job.kind { new_id } else { job.table_id };
        let after = services.schema();
        let Some((old, new)) = before.table_by_id(job.table_id).zip(after.table_by_id(id)) else {
            return Ok(());
        };
        if let JobKind::ExchangePartition { table_id, .. } = job.kind
            && let Some(other) = before.table_by_id(table_id)
        {
            count_exchanged(statistics, [old, new], other);
        }
        if id.is_temporary() { Ok(()) } else { carry_groups(services, old, new).await }
    })
}

/// Counts the rows that both tables have lost and gained as changed, so that automatic analysis notices them.
fn count_exchanged(statistics: &Statistics, [old, new]: [&TableInfo; 2], other: &TableInfo) {
    let mut pairs = old.partitions().iter().zip(new.partitions());
    let Some((left, entered)) = pairs.find(|(old, new)| old.id != new.id) else { return };
    let rows = statistics.row_count(other.id).unwrap_or(0)
        + statistics.modified_rows(other.id.into())
        + statistics.partition_rows(old.id, left.id).unwrap_or(0)
        + statistics.modified_rows(StatsScope::partition(old.id, left.id));
    let scopes = [old.id.into(), StatsScope::partition(old.id, entered.id), other.id.into()];
    statistics.count_modified(&BTreeMap::from(scopes.map(|scope| (scope, rows))));
}

/// TRUNCATE and IMPORT INTO renumber the table, and a change of type renumbers the column.
async fn carry_groups(services: &Services, old: &TableInfo, new: &TableInfo) -> Result<(), SqlError> {
    let gone = old.public_columns().filter(|column| new.column_by_id(column.id).is_none());
    let renumbered: BTreeMap<ColumnId, ColumnId> =
        gone.filter_map(|column| Some((column.id, new.public_column(column.name.lower())?.id))).collect();
    if old.id == new.id && renumbered.is_empty() {
        return Ok(());
    }
    for group in column_groups(services, old.id).await? {
        let columns: Vec<_> = group.columns.iter().map(|id| renumbered.get(id).unwrap_or(id)).collect();
        // FLASHBACK can restore the old table, so it keeps its rows.
        let sql = format!(
            "REPLACE INTO mysql.stats_groups SELECT {}, name, type, ? FROM mysql.stats_groups \
             WHERE table_id = {} AND name = ?",
            new.id, old.id
        );
        let parameters = [Some(serde_json::json!(columns).to_string()), Some(group.name)];
        services.system_sql()?.execute(&sql, &parameters).await?;
    }
    Ok(())
}
