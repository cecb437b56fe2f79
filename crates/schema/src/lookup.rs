//! Finding the objects that a statement changes, and checking that it may.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{DbInfo, InfoSchema, TableInfo};
use tidewater_ddl::define::DefineContext;
use tidewater_parser::ast::{ObjectName, TableConstraint};
use tidewater_statement::error::{no_such_table, unknown_database, wrong_object};
use tidewater_statement::{StatementContext, convert_context};
use tidewater_types::{ErrorCode, SqlError};

/// Where the server keeps what it needs itself.
pub(crate) const SYSTEM_DATABASE: &str = "mysql";

pub(crate) fn define_context<'a>(cx: &StatementContext, database: &'a DbInfo) -> DefineContext<'a> {
    DefineContext {
        convert: convert_context(&cx.eval),
        database,
        clustered: cx.vars.by_name("tidb_enable_clustered_index") != "OFF",
    }
}

/// The database a table is to be made in or changed in; computed ones are refused.
pub(crate) fn writable_database(
    cx: &StatementContext,
    schema: &InfoSchema,
    name: Option<&str>,
) -> Result<Arc<DbInfo>, SqlError> {
    let name = cx.database_name(name)?;
    let database = schema.database(&name).ok_or_else(|| unknown_database(&name))?;
    if database.is_virtual {
        return Err(cx.privileges.database_denied(&name));
    }
    Ok(Arc::clone(database))
}

pub(crate) fn base_table(
    schema: &InfoSchema,
    database: &DbInfo,
    name: &ObjectName,
) -> Result<Arc<TableInfo>, SqlError> {
    let table = schema
        .table(database.name.lower(), &name.name)
        .ok_or_else(|| no_such_table(database.name.as_str(), &name.name))?;
    if !table.is_base_table() {
        return Err(wrong_object(format!("'{}.{}' is not BASE TABLE", database.name, table.name)));
    }
    Ok(Arc::clone(table))
}

/// The existing tables to which the foreign keys among `constraints` refer.
pub(crate) fn parent_tables<'c>(
    schema: &InfoSchema,
    database: &DbInfo,
    constraints: impl IntoIterator<Item = &'c TableConstraint>,
) -> Vec<Arc<TableInfo>> {
    let parent = |constraint: &TableConstraint| {
        let TableConstraint::ForeignKey(key) = constraint else { return None };
        let name = &key.references.table;
        let home = name.schema.as_deref().unwrap_or(database.name.lower());
        schema.table(home, &name.name).filter(|table| table.is_base_table()).cloned()
    };
    constraints.into_iter().filter_map(parent).collect()
}

pub(crate) fn check_right(
    cx: &StatementContext,
    database: &DbInfo,
    table: &str,
    right: Rights,
    verb: &str,
) -> Result<(), SqlError> {
    cx.privileges.check_table(database.name.lower(), &table.to_lowercase(), right, verb)
}

pub(crate) fn check_rename_rights(
    cx: &StatementContext,
    from: (&DbInfo, &str),
    to: (&DbInfo, &str),
) -> Result<(), SqlError> {
    check_right(cx, from.0, from.1, Rights::ALTER | Rights::DROP, "ALTER")?;
    check_right(cx, to.0, to.1, Rights::CREATE | Rights::INSERT, "CREATE")
}

/// Error 3554 for the tables in which the server keeps accounts and statistics: without them nobody gets in.
pub(crate) fn check_not_system(
    cx: &StatementContext,
    database: &DbInfo,
    table: &TableInfo,
) -> Result<(), SqlError> {
    if table.is_virtual() && table.is_view() {
        return Err(cx.privileges.database_denied(database.name.as_str()));
    }
    if cx.internal || !is_system_table(database, table) {
        return Ok(());
    }
    Err(SqlError::with(ErrorCode::NoSystemTableAccess, &[&"system table", &database.name, &table.name]))
}

const GRANT_TABLES: [&str; 5] = ["user", "db", "tables_priv", "columns_priv", "procs_priv"];
pub(crate) const STATISTICS_TABLES: [&str; 4] =
    ["table_stats", "partition_stats", "stats_groups", "stats_table_locked"];

pub(crate) fn is_system_table(database: &DbInfo, table: &TableInfo) -> bool {
    let name = table.name.lower();
    database.name.matches(SYSTEM_DATABASE)
        && (GRANT_TABLES.contains(&name) || STATISTICS_TABLES.contains(&name))
}
