//! Triggers: the columns of a row become variables, and those of the new row go back.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_parser::ast::ProgramVariable;
use tidewater_types::{Datum, ErrorCode, SqlError, TypeFlags, on_heap};

use super::Host;
use crate::dml::DmlError;
use crate::session::Session;

pub(crate) fn has_trigger(table: &TableInfo, firing: &str) -> bool {
    table.triggers.iter().any(|trigger| trigger.firing == firing)
}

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

impl Session {
    /// Runs the triggers of a moment such as `BEFORE INSERT`, at which one of the rows may be empty. Gives the columns
    /// of `new` that they changed.
    pub(crate) async fn fire(
        &mut self,
        table: &TableInfo,
        firing: &str,
        old: &[Datum],
        new: &mut [Datum],
    ) -> Result<Vec<usize>, DmlError> {
        if table.triggers.is_empty() {
            return Ok(Vec::new());
        }
        on_heap(|| self.run_triggers(table, firing, old, new)).await
    }

    async fn run_triggers(
        &mut self,
        table: &TableInfo,
        firing: &str,
        old: &[Datum],
        new: &mut [Datum],
    ) -> Result<Vec<usize>, DmlError> {
        let mut changed = Vec::new();
        for trigger in table.triggers.iter().filter(|trigger| trigger.firing == firing) {
            let database = self
                .transaction
                .schema(&self.env)
                .located_table(table.id)
                .map(|(home, _)| home.clone())
                .unwrap_or_default();
            let mut invocation = self.invocation(database.as_str(), trigger, &[], Some(Host::Writer))?;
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
            let variables = self.run_hosted(invocation, &[table.id]).await?.variables;
            for (number, offset, before) in outputs {
                if variables[number].value != before {
                    new[offset] = variables[number].value.clone();
                    changed.push(offset);
                }
            }
        }
        Ok(changed)
    }
}
