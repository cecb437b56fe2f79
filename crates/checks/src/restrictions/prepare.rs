//! What the SQL statement PREPARE rejects.
//!
//! The binary protocol is not restricted in this way, because the embedded API and some drivers prepare everything.

use tidewater_parser::ast::{MaintainVerb, ShowKind, Statement};
use tidewater_types::{ErrorCode, SqlError};

use crate::SessionView;

/// Checks a statement for PREPARE. The caller resolves the procedure of a CALL.
pub fn check_preparable(session: &dyn SessionView, statement: &Statement) -> Result<(), SqlError> {
    if !is_preparable(statement) {
        return Err(SqlError::with(ErrorCode::UnsupportedPs, &[]));
    }
    match statement {
        Statement::Call(_) => Ok(()),
        _ if statement.is_plannable() => Ok(()),
        _ => super::expressions::check_deferred(session, statement),
    }
}

fn is_preparable(statement: &Statement) -> bool {
    match statement {
        Statement::CreateView(view) => !view.alter,
        Statement::MaintainTable(maintain) => maintain.verb != MaintainVerb::Check,
        Statement::Show(show) => !matches!(
            show.kind,
            ShowKind::Warnings { .. }
                | ShowKind::Errors { .. }
                | ShowKind::WarningCount
                | ShowKind::ErrorCount
        ),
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
