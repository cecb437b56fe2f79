//! Triggers: the columns of a row become variables, and those of the new row go back.

use tidewater_accounts::{Privileges, Rights};
use tidewater_catalog::{ColumnInfo, ProgramInfo, TableInfo};
use tidewater_parser::ast::ProgramVariable;
use tidewater_rows::{DmlError, Host};
use tidewater_types::{Datum, ErrorCode, SqlError, TypeFlags};

use super::ProgramSession;
use super::interpreter::run_hosted;
use crate::environment::Environment;

/// The column that a variable stands for, if it is of OLD or NEW.
pub(crate) fn row_column<'t>(
    table: &'t TableInfo,
    variable: &ProgramVariable,
) -> Result<Option<&'t ColumnInfo>, SqlError> {
    let (row, name) = match variable {
        ProgramVariable::Old(name) => ("OLD", name),
        ProgramVariable::New(name) => ("NEW", name),
        ProgramVariable::Declared(..) | ProgramVariable::Operand => return Ok(None),
    };
    table
        .public_column(name)
        .map(Some)
        .ok_or_else(|| SqlError::with(ErrorCode::BadFieldError, &[&name.0, &row]))
}

/// As in MySQL, the definer needs the TRIGGER privilege whenever a trigger fires. Its default roles count.
fn check_definer(
    env: &Environment,
    database: &str,
    table: &TableInfo,
    trigger: &ProgramInfo,
) -> Result<(), SqlError> {
    if env.internal {
        return Ok(());
    }
    let accounts = env.db.accounts();
    let definer = tidewater_checks::definer_account(&accounts, &trigger.definer)?;
    let roles = accounts.default_roles_of(&definer);
    let privileges = Privileges::new(accounts, Some(definer), &roles);
    privileges.check_table(database, table.name.lower(), Rights::TRIGGER, "TRIGGER")
}

/// Implements [`tidewater_rows::WriteSession::run_triggers`].
pub(crate) async fn run_triggers(
    session: &mut dyn ProgramSession,
    table: &TableInfo,
    firing: &str,
    old: &[Datum],
    new: &mut [Datum],
) -> Result<Vec<usize>, DmlError> {
    let mut changed = Vec::new();
    for trigger in table.triggers.iter().filter(|trigger| trigger.firing == firing) {
        let mut state = session.program_state();
        let database = state
            .transaction
            .schema(state.env)
            .located_table(table.id)
            .map(|(home, _)| home.clone())
            .unwrap_or_default();
        check_definer(state.env, database.lower(), table, trigger)?;
        let mut invocation = state.invocation(database.as_str(), trigger, &[], Some(Host::Writer))?;
        let mut outputs = Vec::new();
        for (number, (declared, variable)) in
            invocation.program.body.variables.iter().zip(&mut invocation.variables).enumerate()
        {
            let Some(column) = row_column(table, declared)? else { continue };
            let is_new = matches!(declared, ProgramVariable::New(_));
            variable.field_type = column.field_type.clone();
            variable.field_type.flags.remove(TypeFlags::NOT_NULL);
            variable.value = match if is_new { &new[column.offset] } else { &old[column.offset] } {
                // A number that is yet to be generated reads as 0.
                Datum::Null if column.is_auto_increment() => {
                    tidewater_table::implicit_default(&column.field_type)
                }
                value => value.clone(),
            };
            if is_new {
                outputs.push((number, column.offset, variable.value.clone()));
            }
        }
        let updated = state.env.statement.updated_tables.clone();
        let used = if updated.contains(&table.id) { &updated } else { std::slice::from_ref(&table.id) };
        let variables = run_hosted(session, invocation, used).await?.variables;
        for (number, offset, before) in outputs {
            if variables[number].value != before {
                new[offset] = variables[number].value.clone();
                changed.push(offset);
            }
        }
    }
    Ok(changed)
}
