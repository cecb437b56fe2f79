//! Well-formed statements that MySQL rejects because of where they stand: in a read-only
//! transaction, in PREPARE, or in the definition of a stored program.

pub(crate) mod assignments;
pub(crate) mod expressions;
pub(crate) mod prepare;
pub(crate) mod programs;

use tidewater_parser::ast::{LockStrength, ObjectName, Statement, TableLockKind};
use tidewater_types::{ErrorCode, SqlError};

use crate::SessionView;

/// Whether the restrictions apply. Earlier releases ran these statements, so an upgraded database starts without them.
pub fn is_strict(session: &dyn SessionView) -> bool {
    !session.is_internal() && session.vars().by_name("tidewater_strict_queries") == "ON"
}

/// Rejects a statement that a read-only transaction forbids. Runs before the statement's implicit commit.
pub fn check_state(session: &dyn SessionView, statement: &Statement) -> Result<(), SqlError> {
    if violates_read_only(session, statement) && is_strict(session) {
        return Err(SqlError::with(ErrorCode::CantExecuteInReadOnlyTransaction, &[]));
    }
    Ok(())
}

/// Row changes are not decided here, but when they run in their transaction.
fn violates_read_only(session: &dyn SessionView, statement: &Statement) -> bool {
    let by_default = session.vars().hot.read_only;
    let currently = || {
        if session.in_transaction() {
            session.in_read_only_transaction()
        } else {
            session.is_next_read_only()
        }
    };
    match statement {
        Statement::Query(query)
            if query.locks.iter().any(|lock| lock.strength == LockStrength::Update) && currently() =>
        {
            let mut locks_rows = false;
            query.visit_tables(&mut |name, _| locks_rows |= !is_temporary(session, name));
            locks_rows
        }
        Statement::LockTables(lock) => {
            by_default
                && lock
                    .tables
                    .iter()
                    .any(|table| !matches!(table.kind, TableLockKind::Read | TableLockKind::ReadLocal))
        }
        Statement::CreateTable(_) | Statement::DropTable(_) if !statement.commits_implicitly() => currently(),
        // The implicit commit ends the current transaction, so the session's default applies.
        _ => by_default && statement.commits_implicitly() && crate::guards::writes(statement),
    }
}

pub(crate) fn is_temporary(session: &dyn SessionView, name: &ObjectName) -> bool {
    session
        .names()
        .database_name(name.schema.as_deref())
        .is_ok_and(|database| session.has_temporary_table(&database, &name.name))
}
