//! The surroundings of a statement: for expressions, operators and the planner.

use std::sync::Arc;

use tidewater_catalog::InfoSchema;
use tidewater_codec::TableId;
use tidewater_expr::EvalContext;
use tidewater_planner::{PlanContext, PlannerVars, VariableScope};
use tidewater_types::{Datum, FieldType};

use crate::plan_cache::StatementKey;
use crate::prepared::Parameter;
use crate::session::Session;
use crate::stale_read::StaleRead;
use crate::variables::{self, Scope};

/// What a statement is executed with.
#[derive(Default)]
pub(crate) struct Arguments {
    /// The values of `?`, in order.
    pub(crate) values: Vec<Parameter>,
    /// What the plan cache knows the statement by.
    pub(crate) key: Option<StatementKey>,
}

/// The surroundings of a statement: what it is planned and run with.
#[derive(Clone)]
pub(crate) struct Statement {
    pub(crate) eval: EvalContext,
    pub(crate) param_types: Arc<[FieldType]>,
    /// Whether kept answers of stores may serve it: not with SQL_NO_CACHE.
    pub(crate) uses_result_cache: bool,
    pub(crate) key: Option<StatementKey>,
}

impl Session {
    /// Plans with the session's settings.
    pub(crate) fn with_plan_context<T>(
        &self,
        schema: &InfoSchema,
        statement: &Statement,
        keep_parameters: bool,
        plan: impl FnOnce(&PlanContext<'_>) -> T,
    ) -> T {
        let stats = self.env.db.stats();
        let dirty = |table: TableId| self.transaction.has_own_rows(table);
        let system_variable = |scope: Option<VariableScope>, name: &str| self.system_variable(scope, name);
        plan(&PlanContext {
            info_schema: schema,
            stats: &*stats,
            current_db: self.env.current_db.as_deref(),
            eval: &statement.eval,
            param_types: &statement.param_types,
            vars: PlannerVars { keep_parameters, ..self.planner_vars() },
            dirty_tables: &dirty,
            system_variable: &system_variable,
        })
    }

    pub(crate) fn planner_vars(&self) -> PlannerVars {
        PlannerVars {
            ignore_locks: !self.transaction.locks_reads(&self.env) && self.env.statement.stale_read.is_some(),
            share_reads: self.transaction.shares_reads(&self.env),
            reads_past: self.env.statement.stale_read.as_ref().is_some_and(StaleRead::is_as_of),
            select_limit: if self.programs.is_running() { u64::MAX } else { self.env.vars.hot.select_limit },
            pushdown: self.env.db.options.protocol.target,
            ..self.env.vars.hot.planner.clone()
        }
    }

    /// The value of `@@scope.name` for expressions; `None` if the variable does not exist in that scope.
    pub(crate) fn system_variable(
        &self,
        scope: Option<VariableScope>,
        name: &str,
    ) -> Option<(Datum, FieldType)> {
        let id = variables::find(name)?;
        let definition = id.definition();
        let text = match (scope, definition.scope) {
            // MySQL has a read-only session value of this one.
            _ if definition.name == "max_user_connections" => self.variable_text(id),
            (Some(VariableScope::Global), Scope::Session) | (Some(VariableScope::Session), Scope::Global)
                if crate::restrictions::apply(self) =>
            {
                return None;
            }
            (Some(VariableScope::Global), own) if own != Scope::Session => {
                self.env.db.services.variables.get(id).to_string()
            }
            _ => self.variable_text(id),
        };
        Some(variables::datum(definition, &text))
    }
}
