//! The rules for defining a stored program that the parser cannot check.

use tidewater_parser::ast::{
    Expr, Instruction, ProgramDefinition, ProgramKind, ProgramOption, SetItem, Statement,
};
use tidewater_statement::error::{unknown_database, unsupported};
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

use super::expressions::{calls_stored_function, check_deferred};
use crate::SessionView;

const SAME_EVENT_NAME: ErrorDefinition = ErrorDefinition::new(1551, b"HY000", "Same old and new event name");

/// Checks CREATE or ALTER of a procedure, function, trigger or event.
pub fn check_program(session: &dyn SessionView, program: &ProgramDefinition) -> Result<(), SqlError> {
    let database = session.names().database_name(program.name.schema.as_deref())?.to_lowercase();
    match program.firing.as_ref().and_then(|firing| firing.table.schema.as_ref()).map(|schema| schema.lower())
    {
        Some(schema) if schema == "mysql" => {
            return Err(SqlError::with(ErrorCode::NoTriggersOnSystemSchema, &[]));
        }
        Some(schema) if schema != database => return Err(SqlError::with(ErrorCode::TrgInWrongSchema, &[])),
        _ => {}
    }
    if !super::is_strict(session) {
        return Ok(());
    }
    for option in &program.options {
        match option {
            ProgramOption::Every(_, unit) if unit.name().to_uppercase().ends_with("MICROSECOND") => {
                return Err(unsupported("MICROSECOND"));
            }
            ProgramOption::At(value)
            | ProgramOption::Every(value, _)
            | ProgramOption::Starts(value)
            | ProgramOption::Ends(value) => check_schedule_value(session, value)?,
            ProgramOption::RenameTo(to) => {
                let target = session.names().database_name(to.schema.as_deref())?;
                if target.to_lowercase() == database && to.name == program.name.name {
                    return Err(SAME_EVENT_NAME.with(&[]));
                }
                session.names().require_database(&target.to_lowercase())?;
                session.stored_schema().database(&target).ok_or_else(|| unknown_database(&target))?;
            }
            _ => {}
        }
    }
    let Some(body) = &program.body else { return Ok(()) };
    for statement in body.code.iter().filter_map(statement_of).chain(&body.cursors) {
        check_deferred(session, statement)?;
        if matches!(program.kind, ProgramKind::Function | ProgramKind::Trigger) && sets_autocommit(statement)
        {
            return Err(SqlError::with(ErrorCode::SpCantSetAutocommit, &[]));
        }
    }
    Ok(())
}

fn check_schedule_value(session: &dyn SessionView, value: &Expr) -> Result<(), SqlError> {
    let mut reads_tables = false;
    value.visit_tables(&mut |_, _| reads_tables = true);
    if reads_tables || calls_stored_function(session, value) {
        return Err(unsupported("Usage of subqueries or stored function calls as part of this statement"));
    }
    Ok(())
}

fn statement_of(instruction: &Instruction) -> Option<&Statement> {
    match instruction {
        Instruction::Run(statement, _)
        | Instruction::Assign(_, statement)
        | Instruction::Return(statement)
        | Instruction::JumpUnless { condition: statement, .. } => Some(statement),
        _ => None,
    }
}

fn sets_autocommit(statement: &Statement) -> bool {
    let Statement::Set(items) = statement else { return false };
    items.iter().any(|item| matches!(item, SetItem::System { name, .. } if name == "autocommit"))
}
