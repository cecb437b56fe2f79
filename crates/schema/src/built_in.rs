//! DDL on the built-in databases `sys` and `metrics_schema`.
//!
//! A dump of all databases drops and recreates their views, which has no effect. A dump may also contain a user
//! database with such a name: its first object creates a stored database, which replaces the built-in one.

use tidewater_accounts::{Rights, is_virtual_database};
use tidewater_catalog::DbInfo;
use tidewater_parser::ast::{self, ObjectName, Statement};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError, Warning, on_heap};

use crate::database::create_database;
use crate::host::SchemaHost;
use crate::lookup::check_right;

/// Whether a stored database may replace this one.
pub(crate) fn is_replaceable(database: &DbInfo) -> bool {
    database.is_virtual && !is_virtual_database(database.name.lower())
}

pub(crate) fn warn_kept(cx: &StatementContext, name: &str) {
    cx.warnings
        .push(Warning::new(ErrorCode::UnknownError, format!("'{name}' is built in and remains unchanged")));
}

/// Creates the stored databases that the new objects of a statement need. Returns `false` if the statement only
/// redefines a built-in view and is to be skipped.
pub(crate) async fn prepare_databases(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    statement: &Statement,
    sql: &str,
) -> Result<bool, SqlError> {
    for name in new_names(statement) {
        let schema = cx.services.schema();
        let home = name.schema.as_deref().or(cx.current_db.as_deref()).and_then(|home| schema.database(home));
        let Some(database) = home.filter(|home| is_replaceable(home)) else { continue };
        if matches!(statement, Statement::CreateView(_))
            && schema.table(database.name.lower(), &name.name).is_some()
        {
            check_right(cx, database, &name.name, Rights::CREATE_VIEW, "CREATE VIEW")?;
            warn_kept(cx, &format!("{}.{}", database.name, name.name.as_str()));
            return Ok(false);
        }
        let create = ast::CreateDatabase {
            name: database.name.as_str().into(),
            if_not_exists: false,
            options: Vec::new(),
        };
        // Another session may have created it first.
        if let Err(error) = on_heap(|| create_database(cx, host, &create, sql)).await
            && error.code != ErrorCode::DbCreateExists.number()
        {
            return Err(error);
        }
    }
    Ok(true)
}

fn new_names(statement: &Statement) -> Vec<&ObjectName> {
    match statement {
        Statement::CreateTable(create) if create.scope() != ast::Temporary::Local => vec![&create.name],
        Statement::CreateView(create) if !create.alter => vec![&create.name],
        Statement::CreateSequence(create) => vec![&create.name],
        Statement::CreateProgram(create) => vec![&create.name],
        Statement::RenameTable(rename) => rename.renames.iter().map(|(_, to)| to).collect(),
        _ => Vec::new(),
    }
}
