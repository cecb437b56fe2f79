//! The interface between a session and the implementation of `IMPORT INTO`.

use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_codec::PhysicalTableId;
use tidewater_expr::EvalContext;
use tidewater_parser::ast::{Import, Statement};
use tidewater_planner::Plan;
use tidewater_rows::WriteTransaction;
use tidewater_schema::{Outcome, SchemaHost};
use tidewater_types::SqlError;

use super::{ResultTable, StatementContext};
use crate::database::Database;
use crate::error::unsupported;

/// Checks the options and privileges of `IMPORT INTO`. Register it with [`Extensions::provide`](super::Extensions).
pub type Importer =
    fn(&StatementContext, &dyn ImportHost, &Import) -> Result<Box<dyn PendingImport>, SqlError>;

/// An import that has not read its files yet.
#[async_trait]
pub trait PendingImport: Send + Sync {
    /// Takes a piece of the client's file, for `FROM LOCAL`.
    fn receive(&mut self, data: &[u8]) -> Result<(), SqlError>;

    /// Imports the rows.
    async fn run(
        self: Box<Self>,
        cx: &StatementContext,
        host: &mut dyn ImportHost,
    ) -> Result<Outcome, SqlError>;
}

/// The session that runs an import.
pub trait ImportHost: SchemaHost {
    /// Plans an INSERT for any values of its text parameters, and checks its privileges.
    fn plan_insert(
        &mut self,
        schema: &Arc<InfoSchema>,
        insert: &Statement,
        parameters: usize,
    ) -> Result<(Plan, EvalContext), SqlError>;

    /// Sets the `State` column of the process list.
    fn report_progress(&self, state: String);

    /// Counts the new rows of a table or partition for the statistics.
    fn count_rows(&self, table: &TableInfo, partition: PhysicalTableId, rows: u64);

    /// Opens a pessimistic transaction that holds the table and metadata locks of an INSERT, and returns its schema.
    /// [`Self::end_append`] must follow, even after an error.
    #[doc(hidden)]
    fn begin_append<'a>(
        &'a mut self,
        _insert: &'a Statement,
    ) -> BoxFuture<'a, Result<Arc<InfoSchema>, SqlError>> {
        Box::pin(async { Err(unsupported("appending in this session")) })
    }

    /// Returns the transaction of [`Self::begin_append`].
    #[doc(hidden)]
    fn append_transaction(&mut self) -> Result<&mut WriteTransaction, SqlError> {
        Err(unsupported("appending in this session"))
    }

    /// Commits the transaction if the rows were written, and otherwise rolls it back.
    #[doc(hidden)]
    fn end_append(&mut self, written: Result<(), SqlError>) -> BoxFuture<'_, Result<(), SqlError>> {
        Box::pin(async { written })
    }

    /// Returns the session's database, for the state of the extension.
    #[doc(hidden)]
    fn database(&self) -> Option<&Database> {
        None
    }

    /// Keeps the result of `SHOW IMPORT PREVIEW`.
    #[doc(hidden)]
    fn keep_preview(&mut self, _preview: ResultTable) {}

    /// Keeps the result of `SHOW IMPORT ERRORS`.
    #[doc(hidden)]
    fn keep_errors(&mut self, _errors: ResultTable) {}
}
