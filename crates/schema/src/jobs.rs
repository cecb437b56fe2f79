//! Submitting DDL jobs, and allocating the ids of new objects.

use tidewater_catalog::{DbInfo, Job, JobError, JobKind, TableInfo};
use tidewater_codec::{PhysicalTableId, TableId};
use tidewater_ddl::JobOptions;
use tidewater_parser::ast::Temporary;
use tidewater_statement::StatementContext;
use tidewater_statement::error::from_ddl;
use tidewater_statement::internal::partly_applied;
use tidewater_types::internal::outage::UNDETERMINED;
use tidewater_types::{ErrorCode, SqlError, Warning, WarningLevel};

use crate::host::SchemaHost;

pub(crate) async fn run_job(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    table: Option<&TableInfo>,
    sql: &str,
) -> Result<(), SqlError> {
    run_job_with(cx, host, kind, database, table, JobOptions::default(), sql).await
}

/// Runs a job that undoes part of a failed statement, even after KILL.
pub(crate) async fn run_undo(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    table: &TableInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let mut options = JobOptions::default();
    options.is_undo = true;
    run_job_with(cx, host, kind, database, Some(table), options, sql).await
}

/// Fails unless the table lock has kept other sessions from writing rows that the undo of a new table would remove.
pub(crate) async fn check_undo_is_safe(host: &dyn SchemaHost, table: &TableInfo) -> Result<(), SqlError> {
    if host.has_kept_table_lock().await {
        return Ok(());
    }
    let message = format!(
        "execution result undetermined: this node missed its lease; table '{}' keeps its new rows, but their foreign \
         keys may not have been validated",
        table.name
    );
    Err(tidewater_statement::error::tidb_error(UNDETERMINED, message))
}

/// Runs a job that completes a change which cannot be undone, even after KILL. Like an undo, it continues in the
/// background if its client stops waiting.
pub(crate) async fn run_to_completion(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    table: &TableInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let options = completing(host);
    run_job_with(cx, host, kind, database, Some(table), options, sql).await
}

/// The options of [`run_to_completion`].
pub(crate) fn completing<'a>(host: &mut dyn SchemaHost) -> JobOptions<'a> {
    let mut options = JobOptions::default();
    // A transaction undoes a failed statement as a whole, and skips such jobs.
    options.is_undo = host.schema_changes().is_none();
    options
}

/// Runs a short job after a change that cannot be undone. KILL stops it only if it is blocked.
pub(crate) async fn run_next_job(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let mut options = JobOptions::default();
    options.continues_statement = true;
    run_job_with(cx, host, kind, database, None, options, sql).await.map_err(partly_applied)
}

/// Runs a job that was planned by looking at its table, whose `update_ts` is told.
pub(crate) async fn run_planned_job(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    table: Option<&TableInfo>,
    planned: Option<u64>,
    sql: &str,
) -> Result<(), SqlError> {
    let mut options = JobOptions::default();
    options.planned = planned;
    run_job_with(cx, host, kind, database, table, options, sql).await
}

pub(crate) async fn run_job_with(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    kind: JobKind,
    database: &DbInfo,
    table: Option<&TableInfo>,
    options: JobOptions<'_>,
    sql: &str,
) -> Result<(), SqlError> {
    if let Some(table) = table.filter(|table| table.is_virtual()) {
        return Err(SqlError::with(
            ErrorCode::NoSystemTableAccess,
            &[&"system table", &database.name, &table.name],
        ));
    }
    for warning in host.run_job(Job::new(kind, database, table, sql), options).await?.warnings {
        let JobError { code, message } = warning;
        cx.warnings.push(Warning { level: WarningLevel::Warning, code, message });
    }
    Ok(())
}

pub(crate) async fn new_id(cx: &StatementContext) -> Result<i64, SqlError> {
    cx.services.ddl.take_ids(1).await.map_err(from_ddl)
}

/// Gives ids to a new table and its partitions.
pub(crate) async fn number_table(
    cx: &StatementContext,
    table: &mut TableInfo,
    temporary: Temporary,
) -> Result<(), SqlError> {
    let mut partitions =
        table.partition.iter_mut().flat_map(|info| &mut info.definitions).collect::<Vec<_>>();
    let first = cx.services.ddl.take_ids(1 + partitions.len()).await.map_err(from_ddl)?;
    for (id, partition) in (first + 1..).zip(&mut partitions) {
        partition.id = PhysicalTableId(id);
    }
    let id = TableId(first);
    // A definition that was copied from another table must not share its storage.
    (table.stored_as, table.global_indexes_as) = (None, None);
    (table.partition_change, table.change_log) = (None, None);
    table.id = if temporary == Temporary::Global { id.temporary() } else { id };
    Ok(())
}

/// An id that no table of this kind has.
pub(crate) async fn new_table_id(cx: &StatementContext, temporary: Temporary) -> Result<TableId, SqlError> {
    let id = TableId(new_id(cx).await?);
    Ok(if temporary == Temporary::Global { id.temporary() } else { id })
}
