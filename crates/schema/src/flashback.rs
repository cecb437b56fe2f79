//! FLASHBACK TABLE, FLASHBACK DATABASE and RECOVER TABLE.

use futures::future::BoxFuture;
use tidewater_accounts::Rights;
use tidewater_catalog::{
    CheckInfo, CiName, DbInfo, ForeignKeyInfo, InfoSchema, Job, JobKind, ProgramInfo, TableInfo,
    quote_identifier,
};
use tidewater_codec::{DbId, TableId};
use tidewater_ddl::internal::omit_hidden_keys;
use tidewater_ddl::{DdlError, Dropped, JobOptions, foreign_keys};
use tidewater_parser::ast::{Flashback, Ident};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, sql_error, unsupported};
use tidewater_statement::internal::partly_applied;
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::bulk_target::IMPORT_JOB_PREFIX;
use crate::check::verify_foreign_key;
use crate::columnar::copy_replica;
use crate::host::SchemaHost;
use crate::jobs::{new_id, run_job_with, run_next_job};
use crate::lookup::{check_right, writable_database};
use crate::policy::check_policies;
use crate::view_text::check_name;

/// The number of recent DDL jobs that are searched.
const HISTORY_JOBS_MAX: usize = 10_000;

/// Restores a dropped or truncated table, or a dropped database.
pub fn flashback<'a>(
    cx: &'a StatementContext,
    host: &'a mut dyn SchemaHost,
    command: &'a Flashback,
    sql: &'a str,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        cx.require_admin("SUPER or RESTORE_ADMIN")?;
        let history = cx.services.ddl.with_meta(|meta| Box::pin(meta.history(HISTORY_JOBS_MAX))).await;
        let mut history = history.map_err(from_ddl)?;
        history.retain(|job| job.error.is_none());
        // Each node takes job ids from its own batch, so they are not in order of time.
        history.sort_by_key(|job| std::cmp::Reverse(job.finish_ts));
        let (mut dropped, later) = find(cx, &history, command).await?;
        // A table that has returned before may have been altered since, so that this definition does not fit its rows.
        let has_returned = |table: &TableInfo| later.iter().any(|job| job.table_id == table.id);
        if let Some((table, _)) = dropped.tables.iter().find(|(table, _)| has_returned(table)) {
            let message = format!("Table '{}' has already been recovered", table.name);
            return Err(sql_error(ErrorCode::TableExistsError, message));
        }
        let mut tables = std::mem::take(&mut dropped.tables);
        let target = target_database(cx, &dropped.database, command).await?;
        let new_name = if let Flashback::Table(_, name) = command { name.as_ref() } else { None };
        let is_database = matches!(command, Flashback::Database(..));
        for (table, _) in &mut tables {
            check_right(cx, &dropped.database, table.name.as_str(), Rights::SELECT, "SELECT")?;
            omit_hidden_keys(table);
            let own_name = table.name.clone();
            table.foreign_keys.retain_mut(|key| {
                let returns_too =
                    key.ref_schema == dropped.database.name && (is_database || key.ref_table == own_name);
                returns_too || follow_parent(cx, later, &own_name, key)
            });
            adapt_table(cx, table, &dropped.database, &target, new_name)?;
        }

        // A replica can create a view only after its tables.
        tables.sort_by_key(|(table, _)| (table.is_view(), table.id));
        dropped.tables = tables;
        if is_database {
            let parents =
                existing_parents(&cx.services.schema(), dropped.tables.iter().map(|(table, _)| table));
            let mut options = JobOptions::default();
            options.later_tables = &parents[..];
            let kind = JobKind::CreateDatabase { database: target.clone() };
            run_job_with(cx, host, kind, &target, None, options, sql).await?;
            recreate_objects(cx, host, &dropped, &target, true, sql).await.map_err(partly_applied)?;
        } else {
            recreate_objects(cx, host, &dropped, &target, false, sql).await?;
        }
        for (table, _) in dropped.tables.iter().filter(|_| cx.vars.hot.foreign_key_checks) {
            for key in table.foreign_keys.iter().filter(|key| !is_database || key.ref_schema != target.name) {
                // Parents may have been deleted meanwhile. That is no reason to withhold the rows.
                if let Err(error) = verify_foreign_key(cx, host, table.id, key).await {
                    cx.warnings.push(Warning::from(error));
                }
            }
        }
        Ok(())
    })
}

/// Returns the parents of tables that are about to be created. Creating a child needs a lock on them, so the first job
/// of a statement waits for them all, while a timeout still leaves nothing behind.
pub fn existing_parents<'t>(
    schema: &InfoSchema,
    tables: impl Iterator<Item = &'t TableInfo>,
) -> Vec<TableId> {
    let keys = tables.flat_map(|table| &table.foreign_keys);
    let parents = keys.filter_map(|key| schema.table(key.ref_schema.lower(), key.ref_table.lower()));
    parents.map(|parent| parent.id).collect()
}

/// If `is_database`, the statement has created `target`, and could not be repeated to recover the remaining objects.
async fn recreate_objects(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    dropped: &Dropped,
    target: &DbInfo,
    is_database: bool,
    sql: &str,
) -> Result<(), SqlError> {
    let programs = dropped.programs.iter().filter(|_| is_database);
    let (events, routines): (Vec<_>, Vec<_>) = programs.partition(|program| program.schedule.is_some());
    for routine in routines {
        recreate_program(cx, host, target, routine.clone(), sql).await?;
    }
    for (table, replica) in &dropped.tables {
        let _staged = dropped.stage(&cx.services.ddl, target.id, table).await.map_err(explained)?;
        let mut options = JobOptions::default();
        (options.is_staged, options.continues_statement) = (true, is_database);
        let kind = JobKind::CreateTable { table: Box::new(table.clone()) };
        run_job_with(cx, host, kind, target, Some(table), options, sql).await?;
        if let Some(replica) = replica {
            copy_replica(cx, target, table.id, replica).await?;
        }
    }
    for event in events {
        // Its last run is no longer recorded, and would be repeated unless it precedes the definition.
        let altered = cx.services.clock.now_micros();
        recreate_program(cx, host, target, ProgramInfo { altered, ..event.clone() }, sql).await?;
    }
    Ok(())
}

async fn recreate_program(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    program: ProgramInfo,
    sql: &str,
) -> Result<(), SqlError> {
    let new = Some(Box::new(ProgramInfo { id: new_id(cx).await?, ..program }));
    run_next_job(cx, host, JobKind::ChangeProgram { old: None, new, position: 0 }, database, sql).await
}

/// Returns the objects that the command names as their latest removal left them, and the jobs after it.
async fn find<'h>(
    cx: &StatementContext,
    history: &'h [Job],
    command: &Flashback,
) -> Result<(Dropped, &'h [Job]), SqlError> {
    let (database, table, wanted) = match command {
        Flashback::Table(name, _) => {
            let database = cx.database_name(name.schema.as_deref())?.to_lowercase();
            (database, Some(name.name.lower()), format!("dropped/truncated table '{}'", name.name.as_str()))
        }
        Flashback::Database(name, _) => (name.lower(), None, format!("dropped database '{}'", name.as_str())),
        Flashback::Job(id) => (String::new(), None, format!("a table dropped or truncated by job {id}")),
        _ => return Err(unsupported("this command")),
    };
    for (position, job) in history.iter().enumerate() {
        let removes_table = matches!(job.kind, JobKind::DropTable | JobKind::TruncateTable { .. });
        let is_candidate = match command {
            Flashback::Job(id) => removes_table && job.id.unsigned_abs() == *id,
            _ if job.schema_name.to_lowercase() != database => false,
            // An import replaces a table only if it is empty.
            _ if job.query.starts_with(IMPORT_JOB_PREFIX) => false,
            _ if removes_table => table == Some(job.table_name.to_lowercase()),
            _ => matches!(job.kind, JobKind::DropDatabase),
        };
        if !is_candidate {
            continue;
        }
        let mut dropped = Dropped::by(&cx.services.ddl, job).await.map_err(explained)?;
        dropped.tables.retain(|(found, _)| table.as_ref().is_none_or(|name| found.name.matches(name)));
        if table.is_none() || !dropped.tables.is_empty() {
            return Ok((dropped, &history[..position]));
        }
    }
    Err(sql_error(
        ErrorCode::UnknownError,
        format!("Can't find {wanted} in the last {HISTORY_JOBS_MAX} DDL jobs"),
    ))
}

async fn target_database(
    cx: &StatementContext,
    old: &DbInfo,
    command: &Flashback,
) -> Result<DbInfo, SqlError> {
    let schema = cx.services.schema();
    let Flashback::Database(_, new_name) = command else {
        return writable_database(cx, &schema, Some(old.name.as_str())).map(|found| DbInfo::clone(&found));
    };
    let name = new_name.as_ref().map_or(old.name.as_str(), Ident::as_str);
    let database = adapt_database(cx, old, name)?;
    Ok(DbInfo { id: DbId(new_id(cx).await?), ..database })
}

/// Checks that an old database can be created again under a name. The caller assigns a new ID.
pub fn adapt_database(cx: &StatementContext, old: &DbInfo, name: &str) -> Result<DbInfo, SqlError> {
    cx.privileges.check_database(&name.to_lowercase(), Rights::CREATE)?;
    check_name(name, ErrorCode::WrongDbName)?;
    if cx.services.schema().database(name).is_some() {
        return Err(SqlError::with(ErrorCode::DbCreateExists, &[&name]));
    }
    check_policies(cx, old.placement_policy.iter())?;
    Ok(DbInfo { name: name.into(), ..old.clone() })
}

/// Gives a foreign key the names that its parent has got from the `later` jobs, which are listed newest first. Returns
/// false, with a warning, if a parent column is gone.
fn follow_parent(cx: &StatementContext, later: &[Job], child: &CiName, key: &mut ForeignKeyInfo) -> bool {
    let (schema, mut followed) = (cx.services.schema(), key.clone());
    if !later.iter().rev().all(|job| follow_change(&schema, job, &job.kind, &mut followed)) {
        warn(cx, format!("Foreign key '{}' was not recovered: a parent column was dropped", key.name));
        return false;
    }
    // If the parent was renamed and dropped, another table may have replaced it. Under the child's old name, it would
    // be taken for the child itself.
    let (home, parent) = (&followed.ref_schema, &followed.ref_table);
    if (home, parent) == (&key.ref_schema, &key.ref_table)
        || (schema.table(home.lower(), parent.lower()).is_some() && parent != child)
    {
        *key = followed;
    }
    true
}

fn follow_change(schema: &InfoSchema, job: &Job, kind: &JobKind, key: &mut ForeignKeyInfo) -> bool {
    let is_parent = key.ref_schema.matches(&job.schema_name) && key.ref_table.matches(&job.table_name);
    match kind {
        JobKind::MultiSchemaChange { changes } => {
            return changes.iter().all(|change| follow_change(schema, job, &change.kind, key));
        }
        JobKind::RebuildTable { changes, .. } => {
            return changes.iter().all(|kind| follow_change(schema, job, kind, key));
        }
        JobKind::DropColumn { name } if is_parent => return !key.ref_columns.contains(name),
        JobKind::ModifyColumn { old_name, column, .. } if is_parent => {
            for name in key.ref_columns.iter_mut().filter(|name| **name == *old_name) {
                *name = column.name.clone();
            }
        }
        JobKind::RenameTables { renames } => {
            for rename in renames {
                let homes = [rename.old_schema_id, rename.new_schema_id].map(|id| schema.database_by_id(id));
                if let [Some(from), Some(to)] = homes
                    && (&from.name, &rename.old_name) == (&key.ref_schema, &key.ref_table)
                {
                    (key.ref_schema, key.ref_table) = (to.name.clone(), rename.new_name.clone());
                }
            }
        }
        _ => {}
    }
    true
}

/// Fits an old definition into the present schema.
pub fn adapt_table(
    cx: &StatementContext,
    table: &mut TableInfo,
    source: &DbInfo,
    target: &DbInfo,
    new_name: Option<&Ident>,
) -> Result<(), SqlError> {
    let (schema, old_name) = (cx.services.schema(), table.name.clone());
    if let Some(name) = new_name {
        check_name(name, ErrorCode::WrongTableName)?;
        table.name = name.as_str().into();
    }
    check_right(cx, target, table.name.as_str(), Rights::CREATE, "CREATE")?;
    if schema.table(target.name.lower(), table.name.lower()).is_some() {
        return Err(SqlError::with(ErrorCode::TableExistsError, &[&table.name]));
    }
    for check in &mut table.checks {
        if let Some(number) = check.generated_number(old_name.as_str()) {
            check.name = CheckInfo::generated_name(table.name.as_str(), number);
        }
    }
    for key in table.foreign_keys.iter_mut().filter(|key| key.ref_schema == source.name) {
        key.ref_schema = target.name.clone();
        if key.ref_table == old_name {
            key.ref_table = table.name.clone();
        }
    }
    move_sequence_defaults(table, &source.name, &target.name);
    omit_taken_names(cx, &schema, target, table);
    if let Some(ttl) = table.ttl.as_mut().filter(|ttl| ttl.enabled) {
        ttl.enabled = false;
        warn(
            cx,
            format!(
                "TTL of table '{}' is disabled, so that it does not delete the recovered rows",
                table.name
            ),
        );
    }
    check_policies(cx, table.placement_policies())?;
    foreign_keys::check_new_table_with(foreign_keys::Checks::Off, &schema, target, table).map_err(from_ddl)
}

/// A default records the database of its sequence even if the user named none, so it must follow its table.
pub(crate) fn move_sequence_defaults(table: &mut TableInfo, source: &CiName, target: &CiName) {
    let quoted = |name: &CiName| quote_identifier(name.as_str(), '`');
    for column in &mut table.columns {
        if let Some((home, name)) = column.default_sequence.as_deref_mut().filter(|own| own.0 == *source) {
            *home = target.clone();
            column.default_value = Some(format!("nextval({}.{})", quoted(target), quoted(name)));
        }
    }
}

/// After TRUNCATE, the emptied table has kept the names of constraints and triggers.
fn omit_taken_names(cx: &StatementContext, schema: &InfoSchema, database: &DbInfo, table: &mut TableInfo) {
    let is_free = |kind: &str, name: &CiName, uses: fn(&TableInfo, &CiName) -> bool| {
        let Some(other) = schema.tables(database.name.lower()).find(|other| uses(other, name)) else {
            return true;
        };
        warn(cx, format!("{kind} '{name}' was not recovered: table '{}' uses that name", other.name));
        false
    };
    table.checks.retain(|own| {
        is_free("Check constraint", &own.name, |other, name| {
            other.checks.iter().any(|check| check.name == *name)
        })
    });
    table.foreign_keys.retain(|own| {
        is_free("Foreign key", &own.name, |other, name| {
            other.foreign_keys.iter().any(|key| key.name == *name)
        })
    });
    table.triggers.retain(|own| {
        is_free("Trigger", &own.name, |other, name| {
            other.triggers.iter().any(|trigger| trigger.name == *name)
        })
    });
}

fn warn(cx: &StatementContext, message: String) {
    cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
}

fn explained(error: DdlError) -> SqlError {
    let is_collected = matches!(error, DdlError::Txn(TxnError::Collected { .. }));
    let mut error = from_ddl(error);
    if is_collected {
        error.message =
            "Cannot recover data that was dropped before the GC safe point; restore a backup".to_owned();
    }
    error
}
