//! What built-in functions ask of their session.

use std::sync::Arc;

use tidewater_expr::FunctionServices;
use tidewater_types::SqlMode;

use crate::database::Database;
use crate::environment::Environment;
use crate::transaction::TransactionState;
use crate::variables::{self, Scope, Values};

/// The session as it was when the statement began.
struct StatementServices {
    db: Arc<Database>,
    values: Values,
    sql_mode: SqlMode,
    start_ts: u64,
}

impl Environment {
    /// For the functions of a statement.
    pub(crate) fn function_services(&self, transaction: &TransactionState) -> Arc<dyn FunctionServices> {
        Arc::new(StatementServices {
            db: Arc::clone(&self.db),
            values: self.vars.values().clone(),
            sql_mode: self.vars.hot.sql_mode,
            start_ts: transaction.start_ts(),
        })
    }
}

impl FunctionServices for StatementServices {
    fn variable(&self, name: &str) -> Option<Arc<str>> {
        let id = variables::find(name)?;
        Some(match id.definition().scope {
            Scope::Global => Arc::clone(self.db.services.variables.values().get(id)),
            _ => Arc::clone(self.values.get(id)),
        })
    }

    fn normalize(&self, statement: &str) -> (String, String) {
        let normalized = tidewater_parser::normalize(statement, self.sql_mode);
        (normalized.text, normalized.digest)
    }

    fn start_ts(&self) -> u64 {
        self.start_ts
    }

    fn node_number(&self) -> u16 {
        self.db.ddl().number()
    }

    fn runs_schema_changes(&self) -> bool {
        self.db.ddl().is_owner()
    }
}
