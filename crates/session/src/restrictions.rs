//! Well-formed statements that MySQL rejects because of where they stand: under LOCK TABLES, in a read-only
//! transaction, in PREPARE, or in the definition of a stored program.

pub(crate) mod assignments;
pub(crate) mod expressions;
pub(crate) mod prepare;
pub(crate) mod programs;

use tidewater_parser::ast::{LockStrength, ObjectName, Statement, TableLockKind};
use tidewater_types::{ErrorCode, SqlError};

use crate::session::Session;

/// Whether the restrictions apply. Earlier releases ran these statements, so an upgraded database starts without them.
pub(crate) fn apply(session: &Session) -> bool {
    !session.env.internal && session.env.vars.by_name("tidewater_strict_queries") == "ON"
}

/// Rejects a statement that the session's state forbids. Runs before the statement's implicit commit.
pub(crate) fn check(session: &Session, statement: &Statement) -> Result<(), SqlError> {
    if violates_read_only(session, statement) && apply(session) {
        return Err(SqlError::with(ErrorCode::CantExecuteInReadOnlyTransaction, &[]));
    }
    session.transaction.check_locked_tables(&session.env, statement)
}

/// Row changes are not decided here, but when they run in their transaction.
fn violates_read_only(session: &Session, statement: &Statement) -> bool {
    let by_default = session.env.vars.hot.read_only;
    let currently = || {
        if session.transaction.is_active(&session.env) {
            session.transaction.in_read_only_transaction(&session.env)
        } else {
            by_default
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

fn is_temporary(session: &Session, name: &ObjectName) -> bool {
    session
        .env
        .names()
        .database_name(name.schema.as_deref())
        .is_ok_and(|database| session.transaction.temporary.find(&database, &name.name).is_some())
}
