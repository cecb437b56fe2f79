//! Where AUTO_INCREMENT goes on after ALTER TABLE. A column that becomes AUTO_INCREMENT goes on behind the numbers that
//! its rows have; dumps of phpMyAdmin make such columns last. `AUTO_INCREMENT = n` may go back as far as these.

use std::sync::Arc;

use tidewater_catalog::{CiName, DbInfo, InfoSchema, JobKind, TableInfo, quote_identifier};
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_table;
use tidewater_table::AutoIdKind;
use tidewater_types::{Datum, ErrorCode, SqlError, Warning, WarningLevel};

use crate::host::{SchemaHost, TableLock};
use crate::jobs::{run_job, run_to_completion};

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
    // The rebuild is committed. Stopping here would leave a counter that repeats the numbers of its rows.
    let query = last_number_query([home, &current.name, column])?;
    let last = positive(host.first_value_despite_kill(&schema, &query).await?);
    if last == 0 {
        return Ok(());
    }
    let next = JobKind::RebaseAutoIncrement { next: last.saturating_add(1) };
    run_to_completion(cx, host, next, database, current, sql).await
}

/// [`number_back`] for a statement that has changed the table already. A gap in the numbers is no reason to fail it.
pub(crate) async fn number_back_or_warn(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    table: &TableInfo,
    next: u64,
    sql: &str,
) -> Result<bool, SqlError> {
    let is_committed = host.schema_changes().is_none();
    match number_back(cx, host, table, next, sql).await {
        Err(error)
            if is_committed
                && (error.is(ErrorCode::QueryInterrupted) || error.is(ErrorCode::LockWaitTimeout)) =>
        {
            let message = format!("AUTO_INCREMENT was not lowered: {}", error.message);
            cx.warnings.push(Warning { level: WarningLevel::Warning, code: error.code, message });
            Ok(false)
        }
        result => result,
    }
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
    let query = last_number_query(names)?;
    host.first_value(schema, &query).await.map(positive)
}

fn last_number_query(names: [&CiName; 3]) -> Result<Statement, SqlError> {
    let [home, table, column] = names.map(|name| quote_identifier(name.as_str(), '`'));
    let text = format!("SELECT MAX({column}) FROM {home}.{table}");
    let parsed = parse_one(&text, &ParserOptions::default()).map_err(|error| error.to_sql_error())?;
    Ok(parsed.statement)
}

fn positive(value: Datum) -> u64 {
    match value {
        Datum::Int(last) => u64::try_from(last).unwrap_or(0),
        Datum::UInt(last) => last,
        Datum::Float(last) => last as u64,
        Datum::Double(last) => last as u64,
        _ => 0,
    }
}
