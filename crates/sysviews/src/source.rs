//! What the rows of a table are computed from.

use std::borrow::Cow;
use std::sync::Arc;

use futures::TryStreamExt;
use tidewater_accounts::Privileges;
use tidewater_catalog::{DbInfo, InfoSchema, TableInfo};
use tidewater_ddl::DdlError;
use tidewater_expr::EvalContext;
use tidewater_schema::internal::with_current_columns;
use tidewater_statement::StatementContext;
use tidewater_statement::error::{from_ddl, no_such_table};
use tidewater_sysvars::Values;
use tidewater_types::{Datum, ErrorCode, SqlError, TimeZone, Warning, WarningLevel, Warnings};

use crate::{Filter, INFORMATION_SCHEMA, Node, Row};

/// A table with its database.
pub(crate) type Located<'s> = (&'s Arc<DbInfo>, &'s Arc<TableInfo>);

/// The node and the reader of one scan. It holds no lock.
#[derive(Clone)]
pub struct Source {
    /// The schema that the statement sees, without temporary tables.
    pub schema: Arc<InfoSchema>,
    /// What the reader may see.
    pub privileges: Privileges,
    /// The current time, in microseconds since the epoch.
    pub now_micros: i64,
    /// The reader's time zone.
    pub time_zone: TimeZone,
    /// The rows and columns that the reader needs.
    pub filter: Arc<Filter>,
    pub(crate) node: Arc<Node>,
    /// `None` if the reader is not a session of this node.
    pub(crate) connection: Option<u64>,
    /// The session's variables.
    pub(crate) session: Values,
    pub(crate) warnings: Warnings,
    /// For binding views.
    pub(crate) eval: EvalContext,
}

impl Source {
    /// Creates the source for a statement of this node.
    pub fn new(node: &Arc<Node>, cx: &StatementContext, schema: Arc<InfoSchema>) -> Self {
        Self {
            schema,
            connection: Some(cx.connection_id()),
            session: cx.vars.values().clone(),
            warnings: cx.warnings.shared(),
            eval: cx.eval.clone(),
            ..Self::without_session(node, cx.privileges.clone(), cx.vars.hot.time_zone.clone())
        }
    }

    pub(crate) fn without_session(node: &Arc<Node>, privileges: Privileges, time_zone: TimeZone) -> Self {
        Self {
            schema: node.services.schema(),
            privileges,
            now_micros: node.services.clock.now_micros(),
            time_zone,
            filter: Arc::default(),
            node: Arc::clone(node),
            connection: None,
            session: node.services.variables.values(),
            warnings: Warnings::default(),
            eval: EvalContext::default(),
        }
    }

    /// Converts microseconds since the epoch to a DATETIME in the reader's time zone, and 0 to NULL.
    pub fn time(&self, micros: i64) -> Datum {
        self.precise_time(micros / 1_000_000 * 1_000_000)
    }

    /// Like [`Self::time`], for a DATETIME(6).
    pub fn precise_time(&self, micros: i64) -> Datum {
        let is_valid = micros != 0 && tidewater_types::Time::from_micros_since_epoch(micros).is_some();
        if is_valid { Datum::Time(self.time_zone.local_time(micros)) } else { Datum::Null }
    }

    /// Adds warning 1105 to the statement.
    pub fn warn(&self, message: String) {
        self.warnings.push(Warning {
            level: WarningLevel::Warning,
            code: ErrorCode::UnknownError.number(),
            message,
        });
    }

    /// Waits for the node's lease, and fails if the schema has changed while there was none.
    pub(crate) async fn confirm_schema(&self) -> Result<(), SqlError> {
        let services = &self.node.services;
        services.ddl.await_lease().await.map_err(from_ddl)?;
        if services.schema().version() > self.schema.version() {
            return Err(from_ddl(DdlError::OutOfDate));
        }
        Ok(())
    }

    /// Returns the recorder of the reader's session.
    pub(crate) fn recorder(&self) -> Option<Arc<tidewater_observe::SessionRecorder>> {
        self.node.host.sessions().into_iter().find(|session| Some(session.id) == self.connection)?.recorder
    }

    /// Whether the global `tidb_redact_log` hides literals.
    pub(crate) fn redacts(&self) -> bool {
        self.node.services.variables.recording().redaction != tidewater_sysvars::Redaction::Off
    }

    /// Returns the microseconds that have passed since a time.
    pub(crate) fn micros_since(&self, micros: i64) -> u64 {
        u64::try_from(self.now_micros.saturating_sub(micros)).unwrap_or(0)
    }

    /// Returns the visible tables and views whose database and name the filter admits in these two columns.
    pub(crate) fn tables(&self, [schema_column, name_column]: [&str; 2]) -> Vec<Located<'_>> {
        self.schema
            .databases()
            .filter(|home| self.filter.admits_text(schema_column, home.name.as_str()))
            .flat_map(|home| self.schema.tables(home.name.lower()).map(move |table| (home, table)))
            .filter(|(_, table)| self.filter.admits_text(name_column, table.name.as_str()))
            .filter(|(home, table)| self.privileges.sees_table(home.name.lower(), table.name.lower()))
            .collect()
    }

    /// Returns a table with its current columns, or error 1356 for an invalid view.
    pub(crate) fn current<'t>(&self, (database, table): Located<'t>) -> Result<Cow<'t, TableInfo>, SqlError> {
        // A listing binds every view.
        tidewater_types::checkpoint();
        with_current_columns(&self.schema, database.name.as_str(), table, &self.eval)
    }

    /// Reads a whole table of `information_schema`.
    pub(crate) async fn read_all(&self, name: &str) -> Result<Vec<Row>, SqlError> {
        let table = self.node.registry.named(INFORMATION_SCHEMA, name);
        let table = table.ok_or_else(|| no_such_table(INFORMATION_SCHEMA, name))?;
        table.read(Self { filter: Arc::default(), ..self.clone() })?.try_concat().await
    }
}
