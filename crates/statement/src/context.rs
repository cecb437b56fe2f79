//! A snapshot of the session for one statement.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use tidewater_catalog::InfoSchema;
use tidewater_ddl::internal::PrivateSchema;
use tidewater_expr::EvalContext;
use tidewater_sysvars::SessionVariables;
use tidewater_txn::Snapshot;
use tidewater_types::ConvertContext;

use crate::{Interrupt, Names, Services, WarningList};

/// What a utility statement may know of its session. It borrows nothing, so the statement can also call back into the
/// session. Queries and DML, for which a copy is too expensive, borrow the parts instead.
///
/// It dereferences to [`Names`], for `privileges`, `current_db` and name resolution.
#[derive(Clone)]
#[non_exhaustive]
pub struct StatementContext {
    /// The node.
    pub services: Arc<Services>,
    /// The account and the default database.
    pub names: Names,
    /// The session's variables when the statement began.
    pub vars: SessionVariables,
    /// The statement's warnings.
    pub warnings: WarningList,
    /// The context for expressions. Its `session` has `USER()` and `CURRENT_USER()`.
    pub eval: EvalContext,
    /// KILL and time limits.
    pub interrupt: Interrupt,
    /// Whether the server itself runs the statement.
    pub internal: bool,
    /// The uncommitted schema changes of the session's transaction, once it has begun any.
    #[doc(hidden)]
    pub private_schema: Option<Arc<PrivateSchema>>,
    /// The time that `tidb_snapshot` names and its schema, if the statement only describes tables.
    #[doc(hidden)]
    pub past: Option<(Snapshot, Arc<InfoSchema>)>,
}

impl StatementContext {
    /// Creates the context of a client's statement.
    pub fn new(
        services: Arc<Services>,
        names: Names,
        vars: SessionVariables,
        warnings: WarningList,
        eval: EvalContext,
        interrupt: Interrupt,
    ) -> Self {
        Self {
            services,
            names,
            vars,
            warnings,
            eval,
            interrupt,
            internal: false,
            private_schema: None,
            past: None,
        }
    }

    /// Returns the newest schema with the changes of the session's transaction, but without its temporary tables.
    /// That of [`Self::past`] takes precedence.
    #[doc(hidden)]
    pub fn schema(&self) -> Arc<InfoSchema> {
        match (&self.past, &self.private_schema) {
            (Some((_, schema)), _) => Arc::clone(schema),
            (None, Some(private)) => private.over(self.services.schema()),
            (None, None) => self.services.schema(),
        }
    }

    /// Returns `CONNECTION_ID()`.
    pub fn connection_id(&self) -> u64 {
        self.eval.session.connection_id
    }

    /// Returns how long the statement may wait for a metadata lock or table lock.
    pub fn lock_wait_timeout(&self) -> Duration {
        Duration::from_secs(self.vars.by_name("lock_wait_timeout").parse().unwrap_or(1))
    }
}

impl Deref for StatementContext {
    type Target = Names;

    fn deref(&self) -> &Names {
        &self.names
    }
}

/// Returns the context for storing values into columns.
pub fn convert_context(eval: &EvalContext) -> ConvertContext {
    ConvertContext {
        sql_mode: eval.sql_mode,
        strict: eval.sql_mode.is_strict() && !eval.ignore_errors,
        time_zone: eval.time_zone.clone(),
        now_micros: eval.now_micros,
        warnings: eval.warnings.clone(),
        column: Arc::default(),
        row: 1,
    }
}
