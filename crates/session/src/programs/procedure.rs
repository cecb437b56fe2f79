//! CALL: arguments in; OUT parameters and result sets out.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{ProgramInfo, ProgramKind};
use tidewater_ddl::no_such_program;
use tidewater_parser::ast::{Call, Expr, Literal, ProgramVariable, StringLiteral, Target};
use tidewater_planner::template_parameter;
use tidewater_statement::ResultTable;
use tidewater_tuning::StatementKey;
use tidewater_types::internal::Shortcut;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use super::interpreter::run_program;
use super::{ProgramSession, Programs};
use crate::context::Arguments;
use crate::environment::Environment;
use crate::prepared::Parameter;
use crate::result::{OkResult, RecordSet, StatementResult, StatusFlags};

pub(crate) async fn run_call(
    session: &mut dyn ProgramSession,
    call: &Call,
    arguments: &Arguments,
) -> Result<StatementResult, SqlError> {
    let outcome = call_procedure(session, call, arguments).await;
    let state = session.program_state();
    let outcome = outcome.map_err(|error| state.env.process.why_interrupted(error));
    state.transaction.refresh_status(state.env);
    let outcome = outcome.map(|()| OkResult {
        affected_rows: u64::try_from(state.env.statement.row_count).unwrap_or(0),
        ..state.env.ok()
    });
    if state.programs.is_running() {
        return outcome.map(StatementResult::Ok);
    }
    state.programs.shelf = Default::default();
    let mut results = std::mem::take(state.programs.results.get_mut()).into_iter();
    let Some(first) = results.next() else { return outcome.map(StatementResult::Ok) };
    Ok(StatementResult::Rows(session.chain_results(first, results, outcome)))
}

async fn call_procedure(
    session: &mut dyn ProgramSession,
    call: &Call,
    arguments: &Arguments,
) -> Result<(), SqlError> {
    let (database, info) = called_procedure(session.program_state().env, call)?;
    let name = format!("{database}.{}", info.name);
    // Otherwise a parameter is a `?` of a prepared statement, and its value goes to the client.
    let is_in_body = matches!(arguments.key, Some(StatementKey::Program(..)));
    let (mut values, mut outputs) = (Vec::new(), Vec::new());
    let (env, transaction) = session.state();
    transaction.begin_calls(env);
    let invocation = async {
        for (position, (arg, parameter)) in call.args.iter().zip(&info.parameters).enumerate() {
            match arg {
                _ if parameter.mode == "IN" => {}
                Expr::UserVariable(name) => outputs.push((position, Some(Target::User(name.clone())))),
                Expr::Parameter(_) if !is_in_body => outputs.push((position, None)),
                Expr::Parameter(number) if is_assignable(session.program_state().programs, *number) => {
                    outputs.push((position, Some(Target::Variable(*number))))
                }
                _ => return Err(SqlError::with(ErrorCode::SpNotVarArg, &[&(position + 1), &name])),
            }
            let (value, field_type) = if parameter.mode == "OUT" {
                (Datum::Null, FieldType::null())
            } else if let Some(plain) = plain_value(session.state().0, arg) {
                plain
            } else {
                session.evaluate_expr(arg).await?
            };
            values.push(Parameter { value, field_type });
        }
        session.program_state().check_strict_value()?;
        session.program_state().invocation(&database, &info, &values, None)
    };
    let invocation = invocation.await;
    // As in MySQL, what the arguments have written stays if the body fails.
    let (env, transaction) = session.state();
    let invocation = transaction.end_calls(env, invocation).await?;
    let variables = run_program(session, invocation).await?.variables;
    let mut state = session.program_state();
    let (mut columns, mut row) = (Vec::new(), Vec::new());
    for (position, target) in outputs {
        let output = variables[position].clone();
        match target {
            Some(target) => state.assign(&target, output)?,
            None => {
                columns.push((info.parameters[position].name.as_str(), output.field_type));
                row.push(output.value);
            }
        }
    }
    if !row.is_empty() {
        let rows = RecordSet::from_table(ResultTable::new(&columns, vec![row]));
        state.programs.results.get_mut().push(rows.with_status(StatusFlags::PS_OUT_PARAMS));
    }
    Ok(())
}

/// The value of an argument that is a variable, a parameter or a simple literal, and therefore needs no plan.
fn plain_value(env: &Environment, arg: &Expr) -> Option<(Datum, FieldType)> {
    if !env.db.shortcuts.has(Shortcut::PlanCache) {
        return None;
    }
    let literal = match arg {
        Expr::Parameter(number) => {
            return env
                .statement
                .arguments
                .get(*number)
                .map(|own| (own.value.clone(), own.field_type.clone()));
        }
        Expr::Literal(number @ (Literal::Int(_) | Literal::Decimal(_))) => number,
        Expr::Literal(text @ Literal::String(StringLiteral { charset: None, value })) if value.is_ascii() => {
            text
        }
        _ => return None,
    };
    template_parameter(literal.clone(), env.literal_encoding().connection)
}

fn is_assignable(programs: &Programs, variable: usize) -> bool {
    programs.stack.last().is_some_and(|frame| match frame.program.body.variables[variable] {
        ProgramVariable::Declared(..) => true,
        ProgramVariable::New(_) => frame.program.info.firing.starts_with("BEFORE"),
        ProgramVariable::Old(_) | ProgramVariable::Operand => false,
    })
}

/// Finds the procedure of a CALL and its database, and checks the privilege and the arguments.
pub(crate) fn called_procedure(
    env: &Environment,
    call: &Call,
) -> Result<(String, Arc<ProgramInfo>), SqlError> {
    let (schema, kind) = (env.db.schema(), ProgramKind::Procedure);
    let database = env.names().database_name(call.name.schema.as_deref())?;
    let info = schema
        .program(&database, kind, &call.name.name)
        .ok_or_else(|| no_such_program(kind, &database, &call.name.name))?;
    env.privileges().check_routine(&database, info, Rights::EXECUTE)?;
    if call.args.len() != info.parameters.len() {
        return Err(SqlError::with(
            ErrorCode::SpWrongNoOfArgs,
            &[&kind, &format_args!("{database}.{}", info.name), &info.parameters.len(), &call.args.len()],
        ));
    }
    call.args.iter().try_for_each(tidewater_checks::check_scalar)?;
    Ok((database, Arc::clone(info)))
}
