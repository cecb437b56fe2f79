//! CALL: arguments in; OUT parameters and result sets out.

use std::sync::Arc;

use tidewater_catalog::{ProgramInfo, ProgramKind};
use tidewater_parser::ast::{Call, Expr, ProgramVariable, Target};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use super::no_such_program;
use crate::context::Arguments;
use crate::plan_cache::StatementKey;
use crate::prepared::Parameter;
use crate::privileges::Rights;
use crate::result::{OkResult, StatementResult, StatusFlags};
use crate::session::Session;
use crate::show::Table;
use crate::statements::rows_of;

impl Session {
    pub(crate) async fn run_call(
        &mut self,
        call: &Call,
        arguments: &Arguments,
    ) -> Result<StatementResult, SqlError> {
        let outcome = self
            .call_procedure(call, arguments)
            .await
            .map_err(|error| self.env.process.why_interrupted(error));
        self.transaction.refresh_status(&self.env);
        let outcome = outcome.map(|()| OkResult {
            affected_rows: u64::try_from(self.env.statement.row_count).unwrap_or(0),
            ..self.env.ok()
        });
        if self.programs.is_running() {
            return outcome.map(StatementResult::Ok);
        }
        let mut results = std::mem::take(self.programs.results.get_mut()).into_iter();
        let Some(first) = results.next() else { return outcome.map(StatementResult::Ok) };
        self.after_statement(outcome.as_ref().err());
        Ok(StatementResult::Rows(first.followed_by(results, outcome, self.status_flags())))
    }

    async fn call_procedure(&mut self, call: &Call, arguments: &Arguments) -> Result<(), SqlError> {
        let (database, info) = called_procedure(self, call)?;
        let name = format!("{database}.{}", info.name);
        // Otherwise a parameter is a `?` of a prepared statement, and its value goes to the client.
        let is_in_body = matches!(arguments.key, Some(StatementKey::Program(..)));
        let (mut values, mut outputs) = (Vec::new(), Vec::new());
        for (position, (arg, parameter)) in call.args.iter().zip(&info.parameters).enumerate() {
            match arg {
                _ if parameter.mode == "IN" => {}
                Expr::UserVariable(name) => outputs.push((position, Some(Target::User(name.clone())))),
                Expr::Parameter(_) if !is_in_body => outputs.push((position, None)),
                Expr::Parameter(number) if self.is_assignable(*number) => {
                    outputs.push((position, Some(Target::Variable(*number))))
                }
                _ => return Err(SqlError::with(ErrorCode::SpNotVarArg, &[&(position + 1), &name])),
            }
            let (value, field_type) = if parameter.mode == "OUT" {
                (Datum::Null, FieldType::null())
            } else {
                self.evaluate(arg).await?
            };
            values.push(Parameter { value, field_type });
        }
        let invocation = self.invocation(&database, &info, &values, None)?;
        let variables = self.run_program(invocation).await?.variables;
        let (mut columns, mut row) = (Vec::new(), Vec::new());
        for (position, target) in outputs {
            let output = variables[position].clone();
            match target {
                Some(target) => self.assign(&target, output)?,
                None => {
                    columns.push((info.parameters[position].name.as_str(), output.field_type));
                    row.push(output.value);
                }
            }
        }
        if !row.is_empty() {
            let rows = rows_of(self, Table::new(&columns, vec![row]));
            self.programs.results.get_mut().push(rows.with_status(StatusFlags::PS_OUT_PARAMS));
        }
        Ok(())
    }

    fn is_assignable(&self, variable: usize) -> bool {
        self.programs.stack.last().is_some_and(|frame| match frame.program.body.variables[variable] {
            ProgramVariable::Declared(..) => true,
            ProgramVariable::New(_) => frame.program.info.firing.starts_with("BEFORE"),
            ProgramVariable::Old(_) | ProgramVariable::Operand => false,
        })
    }
}

/// Finds the procedure of a CALL and its database, and checks the privilege and the arguments.
pub(crate) fn called_procedure(
    session: &Session,
    call: &Call,
) -> Result<(String, Arc<ProgramInfo>), SqlError> {
    let (schema, kind) = (session.env.db.schema(), ProgramKind::Procedure);
    let database = session.env.names().database_name(call.name.schema.as_deref())?;
    let info = schema
        .program(&database, kind, &call.name.name)
        .ok_or_else(|| no_such_program(kind, &database, &call.name.name))?;
    session.env.privileges().check_routine(&database, info, Rights::EXECUTE)?;
    if call.args.len() != info.parameters.len() {
        return Err(SqlError::with(
            ErrorCode::SpWrongNoOfArgs,
            &[&kind, &format_args!("{database}.{}", info.name), &info.parameters.len(), &call.args.len()],
        ));
    }
    call.args.iter().try_for_each(crate::restrictions::expressions::check_scalar)?;
    Ok((database, Arc::clone(info)))
}
