//! Where AUTO_INCREMENT goes on after ALTER TABLE. A column that becomes AUTO_INCREMENT goes on behind the numbers that
//! its rows have; dumps of phpMyAdmin make such columns last. `AUTO_INCREMENT = n` may go back as far as these.

use std::sync::Arc;

use tidewater_catalog::{CiName, DbInfo, InfoSchema, JobKind, TableInfo, quote_identifier};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_table;
use tidewater_table::AutoIdKind;
use tidewater_types::{Datum, SqlError};

use crate::check::first_value_now;
use crate::host::{SchemaHost, TableLock};
use crate::jobs::run_job;

/// The `n` of `AUTO_INCREMENT = n` in a job.
pub(crate) fn wanted_next(kind: &JobKind) -> Option<u64> {
    match kind {
        JobKind::RebaseAutoIncrement { next } => Some(*next),
        JobKind::MultiSchemaChange { changes } => changes.iter().find_map(|change| wanted_next(&change.kind)),
        JobKind::RebuildTable { changes, .. } => changes.iter().find_map(wanted_next),
        _ => None,
    }
}

/// The column that becomes AUTO_INCREMENT by a job on this table.
pub(crate) fn newly_numbered(kind: &JobKind, table: &TableInfo) -> Option<CiName> {
    match kind {
        JobKind::ModifyColumn { old_name, column, .. } if column.is_auto_increment() => {
            let was = table.column(old_name.lower()).is_some_and(|old| old.is_auto_increment());
            (!was).then(|| column.name.clone())
        }
        JobKind::MultiSchemaChange { changes } => {
            changes.iter().find_map(|change| newly_numbered(&change.kind, table))
        }
        JobKind::RebuildTable { changes, .. } => {
            changes.iter().find_map(|change| newly_numbered(change, table))
        }
        _ => None,
    }
}

pub(crate) async fn number_behind_rows(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    table: &TableInfo,
    column: &CiName,
    sql: &str,
) -> Result<(), SqlError> {
    let schema = cx.schema();
    // The same statement may have renamed the table.
    let Some((home, current)) = schema.located_table(table.id) else { return Ok(()) };
    let last = last_number(host, &schema, [home, &current.name, column]).await?;
    if last == 0 {
        return Ok(());
    }
    let next = JobKind::RebaseAutoIncrement { next: last.saturating_add(1) };
    run_job(cx, host, next, database, Some(current), sql).await
}

/// Has numbers go on at `next`, or behind the rows, if nodes have reserved larger ones; tells whether it did. The
/// table is locked meanwhile: a row that is not committed yet may have any reserved number.
pub(crate) async fn number_back(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: &TableInfo,
    next: u64,
    sql: &str,
) -> Result<bool, SqlError> {
    let schema = cx.schema();
    let Some((home, table)) = schema.located_table(table.id) else { return Ok(false) };
    let (Some(database), Some(column)) = (schema.database(home.as_str()), table.auto_increment_column())
    else {
        return Ok(false);
    };
    // Hidden row ids must not come again.
    let has_own_counter = table.is_clustered() || table.counts_apart();
    if !has_own_counter || table.id.is_temporary() || table.auto_random().is_some() {
        return Ok(false);
    }
    if host.schema_changes().is_some() {
        // The transaction has locked the table, and stores the counter when it commits.
        let last = last_number(host, &schema, [home, &table.name, &column.name]).await?;
        let last = last.max(next.saturating_sub(1));
        let job = JobKind::RebaseAutoIncrement { next: last.saturating_add(1) };
        run_job(cx, host, job, database, Some(table), sql).await?;
        if let Some(changes) = host.schema_changes() {
            changes.restart_counter(table, last);
        }
        return Ok(true);
    }
    let counter = cx.services.auto_ids.counter(database.id, table.id, AutoIdKind::of_column(table));
    if counter.reserved().await.map_err(from_table)? < next.max(1) {
        return Ok(false);
    }
    let lock = host.lock_table(home.as_str(), table.name.as_str()).await?;
    if lock == TableLock::Unavailable {
        return Ok(false);
    }
    let restart = async {
        // If this node loses its lease, and with it the lock, others take values that must not be reissued.
        let reserved = counter.reserved().await.map_err(from_table)?;
        let last = last_number(host, &schema, [home, &table.name, &column.name]).await?;
        let last = last.max(next.saturating_sub(1));
        // The job has all nodes forget their ranges.
        let job = JobKind::RebaseAutoIncrement { next: last.saturating_add(1) };
        run_job(cx, host, job, database, Some(table), sql).await?;
        counter.restart_unless_advanced(last, reserved).await.map_err(from_table)
    };
    let restarted = restart.await;
    if lock == TableLock::Acquired {
        host.unlock_table();
    }
    restarted.map(|()| true)
}

/// The largest value of a column, named with its database and table; 0 if none is positive.
async fn last_number(
    host: &mut dyn SchemaHost,
    schema: &Arc<InfoSchema>,
    names: [&CiName; 3],
) -> Result<u64, SqlError> {
    let [home, table, column] = names.map(|name| quote_identifier(name.as_str(), '`'));
    Ok(match first_value_now(host, schema, &format!("SELECT MAX({column}) FROM {home}.{table}")).await? {
        Datum::Int(last) => u64::try_from(last).unwrap_or(0),
        Datum::UInt(last) => last,
        Datum::Float(last) => last as u64,
        Datum::Double(last) => last as u64,
        _ => 0,
    })
}
