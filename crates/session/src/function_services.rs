//! What built-in functions ask of their session.

use std::sync::Arc;
use std::time::Duration;

use tidewater_expr::{FunctionServices, ScalarFunction, Sleeper};
use tidewater_sysvars::SessionVariables;
use tidewater_types::clock::WallClock;
use tidewater_types::{Datum, SqlMode};

use crate::database::Database;
use crate::transaction::TransactionState;
use crate::variables::{self, Scope, Values};

/// The services that every evaluation context refers to. Contexts are cloned several times per statement, so each
/// session has reference counts of its own, for which processors do not contend.
pub(crate) struct Handles {
    pub(crate) clock: Arc<dyn WallClock>,
    pub(crate) sleeper: Option<Arc<dyn Sleeper>>,
    pub(crate) no_values: Arc<[Datum]>,
    db: Arc<Local<Database>>,
}

impl Handles {
    pub(crate) fn new(db: &Arc<Database>) -> Self {
        Self {
            clock: Arc::new(Local(Arc::clone(&db.options.clock))),
            sleeper: db.options.sleeper.clone().map(|sleeper| Arc::new(Local(sleeper)) as _),
            no_values: Arc::from([]),
            db: Arc::new(Local(Arc::clone(db))),
        }
    }

    /// For the functions of a statement.
    pub(crate) fn function_services(
        &self,
        vars: &SessionVariables,
        transaction: &TransactionState,
    ) -> Arc<dyn FunctionServices> {
        Arc::new(StatementServices {
            db: Arc::clone(&self.db),
            values: vars.values().clone(),
            sql_mode: vars.hot.sql_mode,
            start_ts: transaction.start_ts(),
        })
    }
}

/// A session's single reference to a service of the node.
struct Local<T: ?Sized>(Arc<T>);

impl WallClock for Local<dyn WallClock> {
    fn now_micros(&self) -> i64 {
        self.0.now_micros()
    }

    fn steady_micros(&self) -> i64 {
        self.0.steady_micros()
    }
}

impl Sleeper for Local<dyn Sleeper> {
    fn sleep(&self, slice: Duration) {
        self.0.sleep(slice);
    }
}

/// The session as it was when the statement began.
struct StatementServices {
    db: Arc<Local<Database>>,
    values: Values,
    sql_mode: SqlMode,
    start_ts: u64,
}

impl FunctionServices for StatementServices {
    fn variable(&self, name: &str) -> Option<Arc<str>> {
        let id = variables::find(name)?;
        Some(match id.definition().scope {
            Scope::Global | Scope::ReadOnly => Arc::clone(self.db.0.services.variables.values().get(id)),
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

    fn resource_group(&self, connection_id: u64) -> Option<String> {
        let groups = crate::extensions::resource_groups::of(&self.db.0);
        Some(self.db.0.processes.get(connection_id)?.group.current_group(&groups))
    }

    fn node_number(&self) -> u16 {
        self.db.0.ddl().number()
    }

    fn extension_function(&self, name: &str) -> Option<Arc<ScalarFunction>> {
        self.db.0.extensions.function(name)
    }

    fn runs_schema_changes(&self) -> bool {
        self.db.0.ddl().is_owner()
    }
}
