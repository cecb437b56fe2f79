//! Gives the parameters of a routine the collation that they have on the source.

use tidewater_binlog_client::QueryEvent;
use tidewater_binlog_client::internal::collate_parameters;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{ProgramKind, Statement};
use tidewater_types::{Collation, SqlError};

use super::local::Local;
use crate::failure::fatal;
use crate::filter::Filter;

pub(super) fn make_explicit(
    filter: &Filter,
    schema: &InfoSchema,
    query: &QueryEvent,
    local: &mut Local,
) -> Result<(), SqlError> {
    let Statement::CreateProgram(routine) = &local.statement else { return Ok(()) };
    // Only MySQL 8 and later log this setting. Other servers use the routine's database, as this one does.
    let is_affected = query.utf8mb4_collation.is_some()
        && matches!(routine.kind, ProgramKind::Function | ProgramKind::Procedure);
    let Some(home) = schema.database(local.database_of(&routine.name)).filter(|_| is_affected) else {
        return Ok(());
    };
    let collation = match query.database_collation {
        Some(id) => Collation::from_id(id),
        None if query.database.is_empty() => query.server_collation.and_then(Collation::from_id),
        None => (schema.database(&local.database))
            .filter(|_| {
                filter.includes_database(&local.database) && !filter.is_system_database(&local.database)
            })
            .map(|default| default.default_collation()),
    };
    let mut is_needed = false;
    let sql = collate_parameters(&local.sql, local.sql_mode, home.default_collation(), &mut |_| {
        is_needed = true;
        collation
    });
    if is_needed && collation.is_none() {
        return Err(fatal(
            "a parameter has the collation of the source's default database, which is not known here; create the \
             routine on the replica with the collations in the source's information_schema.parameters, and skip the \
             transaction",
        ));
    }
    local.sql = sql;
    Ok(())
}
