//! Triggers: the columns of a row become variables, and those of the new row go back.

use std::cell::LazyCell;

use tidewater_accounts::{Privileges, Rights};
use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_parser::ast::{Instruction, ProgramBody, ProgramVariable};
use tidewater_parser::internal::{Token, TokenKind, tokens};
use tidewater_rows::{DmlError, Host};
use tidewater_types::{Datum, ErrorCode, SqlError, SqlMode, TypeFlags};

use super::interpreter::run_hosted;
use super::{Compiled, ProgramSession};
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

/// The columns of OLD and NEW that a body names other than as the target of SET. The syntax tree has no walk over all
/// kinds of statements, so this counts the names in the text.
pub(super) fn read_columns(body: &ProgramBody, sql_mode: SqlMode) -> Vec<String> {
    let tokens = LazyCell::new(|| tokens(&body.text, sql_mode));
    let is_read = |number: usize, column: &str| {
        let is_target = |step: &&Instruction| match step {
            Instruction::Assign(targets, _) => targets.contains(&number),
            _ => false,
        };
        let is_named = |parts: &&[Token]| {
            parts[0].name.eq_ignore_ascii_case("new")
                && parts[1].kind == TokenKind::Period
                && parts[2].name.to_lowercase() == column
        };
        tokens.windows(3).filter(is_named).count() != body.code.iter().filter(is_target).count()
    };
    let read = body.variables.iter().enumerate().filter_map(|(number, variable)| match variable {
        ProgramVariable::Old(column) => Some(column.0.clone()),
        ProgramVariable::New(column) if is_read(number, column) => Some(column.0.clone()),
        _ => None,
    });
    read.collect()
}

/// As in MySQL, the definer needs the TRIGGER privilege whenever a trigger fires, and SELECT on the columns that the
/// trigger reads. Its default roles count.
fn check_definer(
    env: &Environment,
    database: &str,
    table: &TableInfo,
    trigger: &Compiled,
) -> Result<(), SqlError> {
    if env.internal {
        return Ok(());
    }
    let accounts = env.db.accounts();
    let definer = tidewater_checks::definer_account(&accounts, &trigger.info.definer)?;
    let roles = accounts.default_roles_of(&definer);
    let privileges = Privileges::new(accounts, Some(definer), &roles);
    privileges.check_table(database, table.name.lower(), Rights::TRIGGER, "TRIGGER")?;
    let check =
        |column: &String| privileges.check_column([database, table.name.lower(), column], Rights::SELECT);
    trigger.read_columns.iter().try_for_each(check)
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
        let mut invocation = state.invocation(database.as_str(), trigger, &[], Some(Host::Writer))?;
        check_definer(state.env, database.lower(), table, &invocation.program)?;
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
            if !tidewater_types::internal::is_identical(&variables[number].value, &before) {
                new[offset] = variables[number].value.clone();
                changed.push(offset);
            }
        }
    }
    Ok(changed)
}
