//! What the SQL statement PREPARE rejects.
//!
//! The binary protocol is not restricted in this way, because the embedded API and some drivers prepare everything.

use tidewater_parser::ast::{MaintainVerb, Statement};
use tidewater_types::{ErrorCode, SqlError};

use crate::session::Session;

pub(crate) fn check(session: &Session, statement: &Statement) -> Result<(), SqlError> {
    if !is_preparable(statement) {
        return Err(SqlError::with(ErrorCode::UnsupportedPs, &[]));
    }
    match statement {
        Statement::Call(call) => crate::programs::called_procedure(&session.env, call).map(drop),
        _ if statement.is_plannable() => Ok(()),
        _ => super::expressions::check_deferred(statement),
    }
}

fn is_preparable(statement: &Statement) -> bool {
    match statement {
        Statement::CreateView(view) => !view.alter,
        Statement::MaintainTable(maintain) => maintain.verb != MaintainVerb::Check,
        Statement::Show(_) => !crate::dispatch::keeps_diagnostics(statement),
        Statement::Use(_)
        | Statement::AlterDatabase(_)
        | Statement::LockTables(_)
        | Statement::UnlockTables
        | Statement::LoadData(_)
        | Statement::CreateProgram(_)
        | Statement::AlterProgram(_)
        | Statement::DropProgram(_)
        | Statement::Handler(_)
        | Statement::Help(_)
        | Statement::Begin(_)
        | Statement::Savepoint(_)
        | Statement::RollbackToSavepoint(_)
        | Statement::ReleaseSavepoint(_)
        | Statement::Signal(_)
        | Statement::GetDiagnostics(_) => false,
        _ => true,
    }
}
