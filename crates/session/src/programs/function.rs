//! Stored functions, whose calls come from the operators of a statement.

use std::sync::Arc;

use tidewater_accounts::AccountName;
use tidewater_catalog::{InfoSchema, ProgramInfo, ProgramKind};
use tidewater_codec::TableId;
use tidewater_ddl::no_such_program;
use tidewater_expr::StoredFunction;
use tidewater_rows::{Call, DmlError, Host};
use tidewater_types::{Datum, SqlError};

use super::ProgramSession;
use super::interpreter::run_hosted;
use crate::prepared::Parameter;

pub(crate) fn called_function(schema: &InfoSchema, call: &Call) -> Result<Arc<ProgramInfo>, SqlError> {
    let StoredFunction { database, name, field_type, .. } = &*call.function;
    let info = schema.program(database, ProgramKind::Function, name).filter(|info| {
        // It may have been defined anew since the plan was made.
        info.parameters.len() == call.arguments.len()
            && info.returns.iter().all(|result| result.field_type == *field_type)
    });
    info.cloned().ok_or_else(|| no_such_program(ProgramKind::Function, database, name))
}

/// Runs a function. `invoker` is the definer of the view that calls it, if any.
pub(crate) async fn run_function(
    session: &mut dyn ProgramSession,
    info: &Arc<ProgramInfo>,
    call: Call,
    invoker: Option<AccountName>,
    host: Host,
    used: &[TableId],
) -> Result<Datum, DmlError> {
    let arguments: Vec<_> =
        call.arguments.into_iter().map(|(value, field_type)| Parameter { value, field_type }).collect();
    let mut invocation =
        session.program_state().invocation(&call.function.database, info, &arguments, Some(host))?;
    invocation.invoker = invoker;
    Ok(run_hosted(session, invocation, used).await?.value)
}
