//! RENAME TABLE.

use std::sync::Arc;

use tidewater_catalog::{CiName, JobKind, TableRename};
use tidewater_parser::ast;
use tidewater_statement::StatementContext;
use tidewater_statement::error::no_such_table;
use tidewater_types::{ErrorCode, SqlError};

use crate::define::Outcome;
use crate::host::SchemaHost;
use crate::jobs::run_job;
use crate::lookup::{check_not_system, check_rename_rights, writable_database};
use crate::temporary::refuse_temporary_rename;

pub(crate) async fn rename_table(
    cx: &StatementContext,
    host: &mut dyn SchemaHost,
    rename: &ast::RenameTable,
    sql: &str,
) -> Result<Outcome, SqlError> {
    let schema = cx.schema();
    let mut renames: Vec<TableRename> = Vec::new();
    let mut first = None;
    for (from, to) in &rename.renames {
        refuse_temporary_rename(cx, host, from)?;
        let source = writable_database(cx, &schema, from.schema.as_deref())?;
        let target = writable_database(cx, &schema, to.schema.as_deref())?;
        check_rename_rights(cx, (&source, &from.name), (&target, &to.name))?;
        // A name that an earlier pair of the statement has made.
        let moved = renames
            .iter()
            .rev()
            .find(|earlier| earlier.new_schema_id == source.id && earlier.new_name.matches(&from.name))
            .map(|earlier| earlier.table_id);
        let id = match moved {
            Some(id) => id,
            None => {
                let table = schema
                    .table(source.name.lower(), &from.name)
                    .filter(|table| renames.iter().all(|earlier| earlier.table_id != table.id))
                    .ok_or_else(|| no_such_table(source.name.as_str(), &from.name))?;
                check_not_system(cx, &source, table)?;
                first.get_or_insert_with(|| (Arc::clone(&source), Arc::clone(table)));
                table.id
            }
        };
        if source.id == target.id && from.name.as_str() == to.name.as_str() {
            return Err(SqlError::with(ErrorCode::TableExistsError, &[&to.name.as_str()]));
        }
        renames.push(TableRename {
            table_id: id,
            old_schema_id: source.id,
            new_schema_id: target.id,
            old_name: CiName::new(from.name.as_str()),
            new_name: CiName::new(to.name.as_str()),
        });
    }
    let Some((database, table)) = first else { return Ok(Outcome::default()) };
    let renamed =
        Vec::from_iter(renames.iter().filter_map(|rename| schema.table_by_id(rename.table_id).cloned()));
    // Tools such as gh-ost swap a locked table, and would lose a write that reached the old one after UNLOCK TABLES.
    host.follow_table_locks(&renamed).await?;
    host.lock_definitions(&renamed, &[]).await?;
    run_job(cx, host, JobKind::RenameTables { renames }, &database, Some(&table), sql).await?;
    Ok(Outcome::default())
}
