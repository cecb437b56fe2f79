//! Which of the statements that commit implicitly can instead be part of a transaction.
//!
//! This judges what the syntax shows. `ddl` refuses the jobs and tables that it cannot change atomically.

use tidewater_accounts::is_virtual_database;
use tidewater_ddl::internal::not_transactional;
use tidewater_parser::ast::{AlterAction, ObjectName, ProgramKind, Statement};
use tidewater_statement::Names;
use tidewater_types::SqlError;

use crate::lookup::SYSTEM_DATABASE;

pub(crate) const RUN_OUTSIDE: &str = "run the statement outside the transaction";

/// Returns the error for a statement that would commit a transaction with `tidewater_transactional_ddl`.
pub fn commits_implicitly() -> SqlError {
    not_transactional(
        "A statement that commits implicitly",
        "run it after COMMIT or ROLLBACK, with autocommit on",
    )
}

/// Fails unless a statement that commits implicitly can run within a transaction. `is_temporary` returns whether the
/// session has a temporary table with a database and name.
pub fn check_transactional(
    names: &Names,
    statement: &Statement,
    is_temporary: &dyn Fn(&str, &str) -> bool,
) -> Result<(), SqlError> {
    let objects: Vec<&ObjectName> = match statement {
        Statement::CreateTable(create) => vec![&create.name],
        Statement::DropTable(drop) => drop.tables.iter().collect(),
        Statement::TruncateTable(name) => vec![name],
        Statement::RenameTable(rename) => rename.renames.iter().flat_map(|(from, to)| [from, to]).collect(),
        Statement::CreateIndex(create) => vec![&create.table],
        Statement::DropIndex(drop) => vec![&drop.table],
        Statement::CreateView(create) => vec![&create.name],
        Statement::DropView(drop) => drop.views.iter().collect(),
        Statement::CreateProgram(create) if create.kind == ProgramKind::Trigger => vec![&create.name],
        Statement::DropProgram(drop) if drop.kind == ProgramKind::Trigger => vec![&drop.name],
        Statement::AlterTable(alter) => {
            let mut objects = vec![&alter.table];
            for action in &alter.actions {
                match action {
                    AlterAction::RenameTable(name) => objects.push(name),
                    AlterAction::TiFlashReplica(_) => {
                        return Err(not_transactional("A change of a columnar replica", RUN_OUTSIDE));
                    }
                    AlterAction::MaintainPartitions { .. } => {
                        return Err(not_transactional("A partition operation", RUN_OUTSIDE));
                    }
                    _ => {}
                }
            }
            objects
        }
        _ => return Err(commits_implicitly()),
    };
    for object in objects {
        let database = names.database_name(object.schema.as_deref())?.to_lowercase();
        // The server reads these databases in other sessions, and some of their tables are not stored.
        if is_virtual_database(&database) || [SYSTEM_DATABASE, "sys", "metrics_schema"].contains(&&*database)
        {
            return Err(not_transactional(
                &format!("A change of the system database '{database}'"),
                RUN_OUTSIDE,
            ));
        }
        if is_temporary(&database, &object.name) {
            let what = format!("This change of the temporary table '{}'", object.name.as_str());
            return Err(not_transactional(&what, "use CREATE TEMPORARY TABLE and DROP TEMPORARY TABLE"));
        }
    }
    Ok(())
}
