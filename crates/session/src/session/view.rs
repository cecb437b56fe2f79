//! What checks, planning and SHOW may read of a session.

use std::sync::Arc;

use tidewater_accounts::{Accounts, Privileges};
use tidewater_analyze::Statistics;
use tidewater_catalog::InfoSchema;
use tidewater_checks::SessionView;
use tidewater_codec::TableId;
use tidewater_parser::ast;
use tidewater_planner::{PlannerVars, PushdownTarget, VariableScope};
use tidewater_statement::{Names, ResultTable};
use tidewater_sysvars::{self as variables, GlobalVariables, Scope, SessionVariables, VariableId};
use tidewater_sysviews::ShowSession;
use tidewater_tuning::PlanView;
use tidewater_types::{Datum, FieldType};

use super::Session;
use crate::stale_read::StaleRead;

impl SessionView for Session {
    fn vars(&self) -> &SessionVariables {
        &self.env.vars
    }

    fn globals(&self) -> &GlobalVariables {
        &self.env.db.services.variables
    }

    fn has_variable(&self, name: &str) -> bool {
        variables::find(name).is_some() || self.env.db.extensions.variable(name).is_some()
    }

    fn is_internal(&self) -> bool {
        self.env.internal
    }

    fn names(&self) -> Names {
        self.env.names()
    }

    fn privileges(&self) -> Privileges {
        self.env.privileges()
    }

    fn accounts(&self) -> Arc<Accounts> {
        self.env.db.accounts()
    }

    fn schema(&self) -> Arc<InfoSchema> {
        self.transaction.schema(&self.env)
    }

    fn stored_schema(&self) -> Arc<InfoSchema> {
        self.env.db.schema()
    }

    fn has_temporary_table(&self, database: &str, table: &str) -> bool {
        self.transaction.temporary.find(database, table).is_some()
    }

    fn in_transaction(&self) -> bool {
        self.transaction.is_active(&self.env)
    }

    fn in_read_only_transaction(&self) -> bool {
        self.transaction.in_read_only_transaction(&self.env)
    }

    fn is_next_read_only(&self) -> bool {
        self.transaction.is_read_only(&self.env)
    }
}

impl PlanView for Session {
    fn current_db(&self) -> Option<&Arc<str>> {
        self.env.current_db.as_ref()
    }

    fn statistics(&self) -> &Statistics {
        &self.env.db.stats
    }

    fn has_own_rows(&self, table: TableId) -> bool {
        self.transaction.has_own_rows(&self.env, table)
    }

    fn file_tables(&self) -> Option<&tidewater_tuning::internal::FileTables> {
        crate::files::StatementFiles::of(&self.env).map(|files| &files.tables)
    }

    fn planner_vars(&self) -> PlannerVars {
        let (factors, cache_bytes) =
            (self.env.vars.hot.planner.cost_factors, self.env.db.column_cache_bytes.get());
        let mut vars = PlannerVars {
            // A SQL node of a cluster knows neither the caches of the stores nor the writes of other nodes.
            cost_factors: factors.with_column_cache(cache_bytes.copied().unwrap_or(0)),
            ignore_locks: !self.transaction.locks_reads(&self.env)
                && self.env.statement.stale_read.as_ref().is_some_and(|past| !past.is_optional()),
            share_reads: self.transaction.shares_reads(&self.env),
            reads_past: self.env.statement.stale_read.as_ref().is_some_and(StaleRead::is_as_of),
            select_limit: if self.programs.is_running() { u64::MAX } else { self.env.vars.hot.select_limit },
            pushdown: self.env.db.options.protocol.target,
            ..self.env.vars.hot.planner.clone()
        };
        vars.engines_mut().has_remote_stores = self.env.db.ddl().is_one_of_several();
        // A backup can bring the record of a replica to TiKV stores.
        vars.engines_mut().reads_columns &= self.env.db.options.protocol.target == PushdownTarget::Tidewater;
        vars
    }

    fn system_variable(&self, scope: Option<VariableScope>, name: &str) -> Option<(Datum, FieldType)> {
        let Some(id) = variables::find(name) else {
            let variable = self.env.db.extensions.variable(name)?;
            return (!matches!(scope, Some(VariableScope::Session))).then(|| variable.datum());
        };
        let definition = id.definition();
        let text = match (scope, definition.scope) {
            _ if !self.env.privileges().sees_variable(definition.name) => return None,
            // MySQL has a read-only session value of this one.
            _ if definition.name == "max_user_connections" => self.variable_text(id),
            (Some(VariableScope::Global), Scope::Session) | (Some(VariableScope::Session), Scope::Global)
                if self.env.is_strict() =>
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

impl ShowSession for Session {
    fn schema(&self) -> Arc<InfoSchema> {
        match self.env.statement.stale_read {
            Some(_) => self.transaction.schema(&self.env),
            None => self.transaction.newest_schema(&self.env),
        }
    }

    fn bindings(&self, scope: Option<ast::VariableScope>) -> ResultTable {
        self.plans.bindings().show(&self.env.privileges(), scope)
    }

    fn variable_text(&self, id: VariableId) -> String {
        let definition = id.definition();
        match definition.name {
            "warning_count" => self.env.statement.warnings.total().to_string(),
            "error_count" => self.env.statement.warnings.error_count().to_string(),
            "last_insert_id" | "identity" => self.env.statement.last_insert_id.to_string(),
            "last_plan_from_binding" => u8::from(self.plans.last_origin().from_binding).to_string(),
            "last_plan_from_cache" => u8::from(self.plans.last_origin().from_cache).to_string(),
            "tidewater_last_plan_cache_miss" => self.plans.last_origin().cache_miss.to_owned(),
            "tidb_last_txn_info" => {
                self.env.process.last_commit.lock().map(|commit| commit.to_json()).unwrap_or_default()
            }
            "pseudo_thread_id" => self.id().to_string(),
            "tidb_current_ts" => self.transaction.start_ts().to_string(),
            "timestamp" if self.env.vars.hot.timestamp_micros.is_none() => {
                format!("{:.6}", self.env.db.options.clock.now_micros() as f64 / 1e6)
            }
            // The server changes some read-only variables, so the session's copy may be stale.
            _ if matches!(definition.scope, Scope::Global | Scope::ReadOnly) => {
                self.env.db.services.variables.get(id).to_string()
            }
            _ => self.env.vars.get(id).to_string(),
        }
    }
}
