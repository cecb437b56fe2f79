//! Files as the sources and results of queries. An extension reads and writes them.

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_chunk::Chunk;
use tidewater_executor::{BoxedOperator, ExecContext};
use tidewater_parser::ast::FILE_DATABASE;
use tidewater_planner::{PlanError, VirtualTableScan};
use tidewater_statement::StatementContext;
use tidewater_tuning::internal::FileTables;
use tidewater_types::{FieldType, SqlError};

use crate::environment::Environment;
use crate::error::{from_exec, unsupported};
use crate::transaction::TransactionState;

/// Opens files, and checks the privileges for them. Register a `Box` of it with
/// [`Extensions::provide`](crate::Extensions::provide).
#[async_trait]
pub trait FileAccess: Send + Sync {
    /// Examines the files at a location in `FROM`.
    async fn describe(&self, cx: &StatementContext, location: &str) -> Result<Arc<dyn FileSource>, SqlError>;

    /// Begins the file of `INTO OUTFILE`, for columns with these names and types.
    async fn create(
        &self,
        cx: &StatementContext,
        location: &str,
        format: &OutputFormat,
        columns: Vec<(String, FieldType)>,
    ) -> Result<Box<dyn FileSink>, SqlError>;
}

/// The files of one table.
pub trait FileSource: Send + Sync {
    /// Returns the names and types of the columns.
    fn columns(&self) -> &[(String, FieldType)];

    /// Returns the number of rows.
    fn rows(&self) -> u64;

    /// Estimates the distinct values of a column, if the files tell anything about them.
    fn distinct_values(&self, column: usize) -> Option<u64>;

    /// Builds the operator that reads them.
    fn scan(self: Arc<Self>, ctx: &ExecContext, plan: &VirtualTableScan) -> BoxedOperator;
}

/// A file that is being written. Dropping it leaves no file.
#[async_trait]
pub trait FileSink: Send {
    /// Appends rows.
    async fn write(&mut self, chunk: Chunk) -> Result<(), SqlError>;

    /// Completes the file and makes it visible.
    async fn finish(self: Box<Self>) -> Result<(), SqlError>;
}

/// The `FORMAT` clause of `INTO OUTFILE`.
#[derive(Clone)]
pub struct OutputFormat {
    /// In lower case.
    pub name: String,
    /// The options of `WITH`.
    pub options: Vec<(String, String)>,
}

/// The files of one statement. Few statements have any, so they keep this in an optional box.
#[derive(Clone, Default)]
pub(crate) struct StatementFiles {
    pub(crate) tables: FileTables,
    /// In step with `tables`.
    sources: Vec<Arc<dyn FileSource>>,
    /// The location at which planning stopped.
    wanted: Option<String>,
    pub(crate) output: Option<OutputFormat>,
}

impl StatementFiles {
    pub(crate) fn wants_file(&self) -> bool {
        self.wanted.is_some()
    }

    /// Returns the files that the current statement can read.
    pub(crate) fn of(env: &Environment) -> Option<&Self> {
        env.statement.execution.files.as_deref().or(env.registered_tables.files())
    }

    /// Returns the same, to be changed for the current statement.
    pub(crate) fn of_mut(env: &mut Environment) -> &mut Self {
        let registered = env.registered_tables.files();
        env.statement.execution.files.get_or_insert_with(|| Box::new(registered.cloned().unwrap_or_default()))
    }

    pub(crate) fn add(&mut self, location: &str, source: Arc<dyn FileSource>) {
        let rows = source.rows() as f64;
        self.tables.add(location, source.columns(), rows, &|column| source.distinct_values(column));
        self.sources.push(source);
    }

    /// Returns the operator of a scan, if its table is a file.
    pub(crate) fn scan(&self, ctx: &ExecContext, plan: &VirtualTableScan) -> Option<BoxedOperator> {
        let source = &self.sources[self.tables.position(plan.table.info.id)?];
        Some(Arc::clone(source).scan(ctx, plan))
    }
}

/// Returns the location of the file at which planning stopped, if that is the cause of the error.
pub(crate) fn missing_file(error: &PlanError) -> Option<&String> {
    match error {
        PlanError::NoSuchTable { database, table } if database == FILE_DATABASE => Some(table),
        _ => None,
    }
}

/// Records a file for [`examine_wanted`]. Returns the error of the statements that do not call it.
pub(crate) fn want(env: &mut Environment, location: &str) -> SqlError {
    StatementFiles::of_mut(env).wanted = Some(location.to_owned());
    unsupported("a file in this statement")
}

/// Examines the file at which planning stopped, and returns whether there was one. The caller then plans again.
pub(crate) async fn examine_wanted(
    env: &mut Environment,
    transaction: &TransactionState,
) -> Result<bool, SqlError> {
    let Some(location) = env.statement.execution.files.as_mut().and_then(|files| files.wanted.take()) else {
        return Ok(false);
    };
    let (access, cx) = (access(env)?, env.context_with(env.eval_context(transaction)));
    let source = cx.interrupt.interruptible(access.describe(&cx, &location)).await.map_err(from_exec)??;
    StatementFiles::of_mut(env).add(&location, source);
    Ok(true)
}

pub(crate) fn access(env: &Environment) -> Result<Arc<Box<dyn FileAccess>>, SqlError> {
    env.db.extension().ok_or_else(|| unsupported("file tables and formats without their extension"))
}
