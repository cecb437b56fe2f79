//! DROP TABLE, DROP VIEW and TRUNCATE TABLE.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_accounts::{Rights, is_virtual_database};
use tidewater_catalog::{DbInfo, JobKind, TableInfo};
use tidewater_ddl::foreign_keys;
use tidewater_parser::ast::{self, ObjectName, Temporary};
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, no_such_table, sql_error, tidb_error, wrong_object};
use tidewater_statement::internal::partly_applied;
use tidewater_types::{ErrorCode, SqlError};

use crate::built_in::warn_kept;
use crate::define::{Outcome, Plans};
use crate::host::SchemaHost;
use crate::jobs::{new_table_id, run_job_with, run_planned_job};
use crate::lookup::{base_table, check_not_system, writable_database};
use crate::presplit::split_new_table;
use crate::temporary::{drop_temporary_table, truncate_temporary_table};

type Located = (Arc<DbInfo>, Arc<TableInfo>);

pub(crate) async fn drop_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &ast::DropTable,
    sql: &str,
) -> Result<Outcome, SqlError> {
    match drop.scope() {
        Temporary::Local => return drop_temporary_tables(cx, host, drop),
        Temporary::Global => check_global_temporary(cx, host, &drop.tables)?,
        Temporary::No => {}
    }
    drop_objects(cx, host, &drop.tables, drop.if_exists, false, sql).await
}

/// DROP TEMPORARY TABLE: all of them or, where one is missing, none.
fn drop_temporary_tables(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &ast::DropTable,
) -> Result<Outcome, SqlError> {
    let mut missing = Vec::new();
    for name in &drop.tables {
        let database = cx.database_name(name.schema.as_deref())?;
        if host.temporary_table(&database, &name.name).is_none() {
            missing.push(format!("{database}.{}", name.name.as_str()));
        }
    }
    report_missing(cx, &missing, drop.if_exists)?;
    for name in &drop.tables {
        drop_temporary_table(cx, host, name)?;
    }
    Ok(Outcome::default())
}

/// Error 8007 if DROP GLOBAL TEMPORARY TABLE names a table of another kind.
fn check_global_temporary(
    cx: &StatementContext,
    host: &dyn SchemaHost,
    names: &[ObjectName],
) -> Result<(), SqlError> {
    let schema = host.schema();
    for name in names {
        let database = cx.database_name(name.schema.as_deref())?;
        let is_global = |table: &TableInfo| table.id.is_temporary() && !table.id.is_of_session();
        if schema.table(&database, &name.name).is_some_and(|table| !is_global(table)) {
            return Err(tidb_error(
                8007,
                "`drop global temporary table` can only drop global temporary table",
            ));
        }
    }
    Ok(())
}

/// Error 1051 for what is not there, or a note.
fn report_missing(cx: &StatementContext, missing: &[String], if_exists: bool) -> Result<(), SqlError> {
    if missing.is_empty() {
        return Ok(());
    }
    let message = format!("Unknown table '{}'", missing.join(","));
    if !if_exists {
        return Err(sql_error(ErrorCode::BadTableError, message));
    }
    for name in missing {
        cx.warnings.push_note(ErrorCode::BadTableError.number(), format!("Unknown table '{name}'"));
    }
    Ok(())
}

pub(crate) async fn drop_view(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    drop: &ast::DropView,
    sql: &str,
) -> Result<Outcome, SqlError> {
    drop_objects(cx, host, &drop.views, drop.if_exists, true, sql).await
}

/// Before any of the tables is dropped: whether others refer to one of them.
fn check_references(cx: &StatementContext, names: &[ObjectName]) -> Result<(), SqlError> {
    let schema = cx.schema();
    let mut dropped = Vec::new();
    for name in names {
        let database = cx.database_name(name.schema.as_deref())?;
        let found = schema.database(&database).zip(schema.table(&database, &name.name));
        dropped.extend(found.filter(|(_, table)| !table.is_view()));
    }
    for (database, table) in &dropped {
        let goes = |_: &DbInfo, other: &TableInfo| dropped.iter().any(|(_, table)| table.id == other.id);
        foreign_keys::check_drop(&schema, database, table, goes).map_err(from_ddl)?;
    }
    Ok(())
}

/// Warns if a name is that of a built-in table or view that a dump may contain.
fn keeps_built_in(cx: &StatementContext, host: &dyn SchemaHost, name: &ObjectName) -> bool {
    let found = cx
        .known_table(&host.schema(), name)
        .ok()
        .filter(|(database, table)| table.is_virtual() && !is_virtual_database(database));
    found.inspect(|(database, table)| warn_kept(cx, &format!("{database}.{}", table.name))).is_some()
}

/// Finds a table or view and checks that the user may drop it.
fn object_to_drop(
    cx: &StatementContext,
    name: &ObjectName,
    views: bool,
) -> Result<Option<Located>, SqlError> {
    let schema = cx.schema();
    let home = cx.database_name(name.schema.as_deref())?;
    if is_virtual_database(&home) {
        return Err(cx.privileges.database_denied(&home));
    }
    // Before the lookup, so that the error does not reveal whether the table exists.
    cx.privileges.check_table(&home.to_lowercase(), &name.name.to_lowercase(), Rights::DROP, "DROP")?;
    let Some((database, table)) = schema.database(&home).zip(schema.table(&home, &name.name)) else {
        return Ok(None);
    };
    check_not_system(cx, database, table)?;
    if schema.materialized_view(table.id).is_some() {
        return Ok(Some((Arc::clone(database), Arc::clone(table))));
    }
    if views && !table.is_view() {
        return Err(wrong_object(format!("'{}.{}' is not VIEW", database.name, table.name)));
    }
    Ok((table.is_view() == views).then(|| (Arc::clone(database), Arc::clone(table))))
}

async fn drop_objects(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    names: &[ObjectName],
    if_exists: bool,
    views: bool,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let mut names = names.to_vec();
    names.retain(|name| !(if_exists && keeps_built_in(cx, host, name)));
    // MySQL drops all of the objects or none, so every name is checked first.
    let (mut missing, mut seen) = (Vec::new(), BTreeSet::new());
    let (mut temporary, mut stored) = (Vec::new(), Vec::new());
    for name in &names {
        let database = cx.database_name(name.schema.as_deref())?;
        if !seen.insert((database.to_lowercase(), name.name.lower())) && !if_exists {
            return Err(SqlError::with(ErrorCode::NonuniqTable, &[&name.name.as_str()]));
        }
        if !views && host.temporary_table(&database, &name.name).is_some() {
            temporary.push(name);
            continue;
        }
        if object_to_drop(cx, name, views)?.is_none() {
            missing.push(format!("{database}.{}", name.name.as_str()));
        }
        stored.push(name.clone());
    }
    // After the privileges, because the error names other tables.
    if cx.vars.hot.foreign_key_checks && !views {
        check_references(cx, &stored)?;
    }
    report_missing(cx, &missing, if_exists)?;
    drop_stored_objects(cx, host, &stored, if_exists, views, sql).await?;
    // These go last, because nothing could restore their rows if a job failed.
    for name in temporary {
        drop_temporary_table(cx, host, name)?;
    }
    Ok(Outcome::default())
}

async fn drop_stored_objects(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    names: &[ObjectName],
    if_exists: bool,
    views: bool,
    sql: &str,
) -> Result<(), SqlError> {
    let mut plans = Plans::default();
    // The first job waits for all tables, so that a timeout behind an open transaction drops none.
    let found = names.iter().filter_map(|name| object_to_drop(cx, name, views).ok().flatten());
    let mut later_tables: Vec<_> = found.map(|(_, table)| table.id).collect();
    let mut changes_remain = false;
    for name in names {
        let failed = move |error: SqlError| if changes_remain { partly_applied(error) } else { error };
        loop {
            let Some((database, table)) = object_to_drop(cx, name, views).map_err(failed)? else {
                // Without IF EXISTS, another session has dropped it since the check.
                if !if_exists {
                    let database = cx.database_name(name.schema.as_deref())?;
                    report_missing(cx, &[format!("{database}.{}", name.name.as_str())], false)
                        .map_err(failed)?;
                }
                break;
            };
            let kind = if table.is_view() { JobKind::DropView } else { JobKind::DropTable };
            let mut options = tidewater_ddl::JobOptions::default();
            (options.planned, options.later_tables) = (Some(table.update_ts), &later_tables[..]);
            options.continues_statement = changes_remain;
            let dropped = run_job_with(cx, host, kind, &database, Some(&table), options, sql).await;
            if dropped.is_ok() {
                later_tables.clear();
                // A transaction undoes a failed statement as a whole.
                changes_remain = cx.private_schema.is_none();
            } else if cx.vars.hot.foreign_key_checks && !views {
                // A foreign key may have been added while the job waited.
                check_references(cx, names).map_err(failed)?;
            }
            match dropped {
                Err(error) if plans.again(&error) => {}
                dropped => break dropped.map_err(failed)?,
            }
        }
    }
    Ok(())
}

pub(crate) async fn truncate_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    name: &ObjectName,
    sql: &str,
) -> Result<Outcome, SqlError> {
    if truncate_temporary_table(cx, host, name)? {
        return Ok(Outcome::default());
    }
    let schema = cx.schema();
    let home = cx.database_name(name.schema.as_deref())?;
    if !is_virtual_database(&home) {
        cx.privileges.check_table(&home.to_lowercase(), &name.name.to_lowercase(), Rights::DROP, "DROP")?;
        if !schema.table(&home, &name.name).is_some_and(|table| table.is_base_table()) {
            return Err(no_such_table(&home, &name.name));
        }
    }
    let database = writable_database(cx, &schema, name.schema.as_deref())?;
    let table = base_table(&schema, &database, name)?;
    check_not_system(cx, &database, &table)?;
    host.lock_definitions(std::slice::from_ref(&table), &[]).await?;
    if cx.vars.hot.foreign_key_checks {
        foreign_keys::check_truncate(&schema, &database, &table).map_err(from_ddl)?;
    }
    let kind = if table.id.is_temporary() { Temporary::Global } else { Temporary::No };
    let new_id = new_table_id(cx, kind).await?;
    run_planned_job(
        cx,
        host,
        JobKind::TruncateTable { new_id },
        &database,
        Some(&table),
        Some(table.update_ts),
        sql,
    )
    .await?;
    split_new_table(cx, host, new_id).await?;
    Ok(Outcome::default())
}
