//! Reloading the system tables from a dump, which drops, creates and fills each of them.
//!
//! DROP only hides the table from the session behind an empty temporary table, so nothing is lost if the definition
//! that follows is unusable. CREATE then replaces a grant table. A statistics table stays hidden and the dump's rows
//! are discarded with the session: they are keyed by table id, and the reloaded tables have new ids.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{ColumnInfo, DbInfo, JobKind, TableInfo};
use tidewater_codec::ColumnId;
use tidewater_ddl::define::build_table_like;
use tidewater_parser::ast::{self, ObjectName, Statement, Temporary};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError, SqlMode, Warning, on_heap};

use crate::create::define_table;
use crate::host::SchemaHost;
use crate::jobs::{new_table_id, number_table, run_job};
use crate::lookup::{STATISTICS_TABLES, check_right, is_system_table};
use crate::temporary::{add_temporary_table, drop_temporary_table};

/// Runs a dump's DROP TABLE or CREATE TABLE of a system table. Returns `false` for any other statement.
pub(crate) async fn reload_system_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    statement: &Statement,
    sql: &str,
) -> Result<bool, SqlError> {
    // Dumps begin with these settings. A statement that is typed by mistake still gets error 3554.
    if cx.vars.hot.foreign_key_checks || !cx.vars.hot.sql_mode.contains(SqlMode::NO_AUTO_VALUE_ON_ZERO) {
        return Ok(false);
    }
    let (name, create) = match statement {
        Statement::DropTable(drop)
            if drop.if_exists && drop.scope() == Temporary::No && drop.tables.len() == 1 =>
        {
            (&drop.tables[0], None)
        }
        Statement::CreateTable(create)
            if !create.temporary && create.like.is_none() && create.query.is_none() =>
        {
            (&create.name, Some(create))
        }
        _ => return Ok(false),
    };
    let Some((database, stored)) = system_table(cx, name) else { return Ok(false) };
    check_right(cx, &database, stored.name.lower(), Rights::DROP, "DROP")?;
    check_right(cx, &database, stored.name.lower(), Rights::CREATE, "CREATE")?;
    cx.privileges.check_global(Rights::SUPER, "SUPER")?;
    let is_hidden = host.temporary_table(database.name.lower(), stored.name.lower()).is_some();
    match create {
        None => {
            drop_temporary_table(cx, host, name)?;
            add_temporary_table(host, &database, build_table_like(&stored, stored.name.as_str()))?;
        }
        Some(_) if !is_hidden => return Ok(false),
        Some(_) if STATISTICS_TABLES.contains(&stored.name.lower()) => {
            let message = format!("The rows of 'mysql.{}' are not reloaded; run ANALYZE TABLE", stored.name);
            cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
        }
        Some(create) => on_heap(|| replace(cx, host, &database, &stored, create, sql)).await?,
    }
    Ok(true)
}

fn system_table(cx: &StatementContext, name: &ObjectName) -> Option<(Arc<DbInfo>, Arc<TableInfo>)> {
    let (schema, home) = (cx.services.schema(), cx.database_name(name.schema.as_deref()).ok()?);
    let (database, table) = (schema.database(&home)?, schema.table(&home, &name.name)?);
    is_system_table(database, table).then(|| (Arc::clone(database), Arc::clone(table)))
}

async fn replace(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    database: &DbInfo,
    stored: &TableInfo,
    create: &ast::CreateTable,
    sql: &str,
) -> Result<(), SqlError> {
    let mut dumped = define_table(cx, database, create, &[])?;
    check_columns(stored, &dumped)?;
    drop_temporary_table(cx, host, &create.name)?;
    let layout = |column: &ColumnInfo| (column.name.clone(), column.invisible);
    if stored.public_columns().map(layout).eq(dumped.public_columns().map(layout)) {
        let new_id = new_table_id(cx, Temporary::No).await?;
        return run_job(cx, host, JobKind::TruncateTable { new_id }, database, Some(stored), sql).await;
    }
    // The dump's INSERT names no columns. Those that its release lacked are invisible, so that they get defaults.
    for column in stored.public_columns() {
        if dumped.public_column(column.name.lower()).is_none() {
            dumped.max_column_id += 1;
            let (id, offset) = (ColumnId(dumped.max_column_id), dumped.columns.len());
            dumped.columns.push(ColumnInfo { id, offset, invisible: true, ..column.clone() });
        }
    }
    number_table(cx, &mut dumped, Temporary::No).await?;
    run_job(cx, host, JobKind::DropTable, database, Some(stored), sql).await?;
    let kind = JobKind::CreateTable { table: Box::new(dumped.clone()) };
    run_job(cx, host, kind, database, Some(&dumped), sql).await
}

fn check_columns(stored: &TableInfo, dumped: &TableInfo) -> Result<(), SqlError> {
    let is_known = |column: &ColumnInfo| {
        stored
            .public_column(column.name.lower())
            .is_some_and(|own| own.field_type.code == column.field_type.code)
    };
    let Some(column) = dumped.public_columns().find(|column| !is_known(column)) else { return Ok(()) };
    let message = format!(
        "Cannot reload system table 'mysql.{}': column '{}' is from another server or a newer release. \
         Dump the other databases with --databases, and copy accounts with CREATE USER and GRANT",
        stored.name, column.name
    );
    Err(SqlError::new(ErrorCode::NoSystemTableAccess, message))
}
