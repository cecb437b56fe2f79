//! What a statement is planned with.

use std::sync::Arc;

use tidewater_analyze::Statistics;
use tidewater_catalog::InfoSchema;
use tidewater_checks::{SessionView, check_access, plan_error};
use tidewater_codec::TableId;
use tidewater_expr::EvalContext;
use tidewater_parser::ast::Statement;
use tidewater_planner::{self as planner, PlanContext, PlannerVars, VariableScope};
use tidewater_statement::Planned;
use tidewater_stats::StatsProvider;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::file_tables::{FileTables, WithFiles};

/// Read-only access to the parts of a session that plans depend on.
pub trait PlanView: SessionView + Sync {
    /// The default database.
    fn current_db(&self) -> Option<&Arc<str>>;
    /// The node's statistics.
    fn statistics(&self) -> &Statistics;
    /// The planner's settings for the running statement.
    fn planner_vars(&self) -> PlannerVars;
    /// Whether the session has rows of the table that the stores do not have.
    fn has_own_rows(&self, table: TableId) -> bool;
    /// The value of `@@scope.name`.
    fn system_variable(&self, scope: Option<VariableScope>, name: &str) -> Option<(Datum, FieldType)>;
    /// The files of the running statement, if it has any.
    #[doc(hidden)]
    fn file_tables(&self) -> Option<&FileTables> {
        None
    }
}

/// A session with the values of one execution.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub struct PlanInput<'a> {
    /// The session.
    pub session: &'a dyn PlanView,
    /// Holds the parameters and receives the warnings.
    pub eval: &'a EvalContext,
    /// The types of the parameters.
    pub param_types: &'a [FieldType],
}

impl<'a> PlanInput<'a> {
    /// Borrows the inputs.
    pub fn new(session: &'a dyn PlanView, eval: &'a EvalContext, param_types: &'a [FieldType]) -> Self {
        Self { session, eval, param_types }
    }

    /// Calls `plan` with the session's planning context, which it may adjust first.
    pub fn with_context<T>(&self, schema: &InfoSchema, plan: impl FnOnce(PlanContext<'_>) -> T) -> T {
        let session = self.session;
        let files =
            session.file_tables().map(|files| (files.over(schema), WithFiles(files, session.statistics())));
        let (info_schema, stats): (_, &dyn StatsProvider) = match &files {
            Some((schema, stats)) => (schema, stats),
            None => (schema, session.statistics()),
        };
        plan(PlanContext {
            info_schema,
            stats,
            current_db: session.current_db().map(|name| &**name),
            eval: self.eval,
            param_types: self.param_types,
            vars: session.planner_vars(),
            dirty_tables: &|table| session.has_own_rows(table),
            system_variable: &|scope, name| session.system_variable(scope, name),
        })
    }

    /// Returns a copy of the evaluation context whose warnings do not reach the client.
    pub fn quiet_eval(&self) -> EvalContext {
        EvalContext { warnings: Default::default(), ..self.eval.clone() }
    }

    /// Plans without the cache, and checks privileges.
    pub(crate) fn plan_checked(&self, statement: &Statement) -> Result<Planned, SqlError> {
        let schema = self.session.schema();
        let plan = self.with_context(&schema, |cx| planner::plan(statement, &cx));
        let plan = plan.map_err(|error| plan_error(self.session, statement, &error))?;
        check_access(self.session, &plan)?;
        Ok(Planned::new(plan, schema))
    }
}
