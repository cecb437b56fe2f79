//! The same database for programs without `async`: each call waits for its result.
//!
//! ```
//! use tidewater_embedded::blocking::Database;
//!
//! # fn main() -> Result<(), tidewater_embedded::Error> {
//! let database = Database::open_in_memory()?;
//! let mut connection = database.connect()?;
//! connection.execute("CREATE TABLE test.t (n INT)", ())?;
//! connection.execute("INSERT INTO test.t VALUES (?), (?)", (1, 2))?;
//! let sum: i64 = connection.query_one("SELECT SUM(n) FROM test.t", ())?;
//! assert_eq!(sum, 3);
//! # Ok(())
//! # }
//! ```
//!
//! Calls from within an `async` function panic, as all blocking calls of tokio do: use [`crate::Database`] there.

use std::path::Path;
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use arrow::error::ArrowError;
use arrow::record_batch::{RecordBatch, RecordBatchReader};
use tidewater_session::{OkResult, ResultField};
use tokio::runtime::Runtime;

use crate::parameters::Parameters;
use crate::values::FromRow;
use crate::{Error, Extensions, NewDatabase, OpenOptions, Row};

/// An open database with a runtime of its own.
#[derive(Debug)]
pub struct Database {
    database: crate::Database,
    runtime: Arc<Runtime>,
}

impl Database {
    /// Opens or creates the database in a folder.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, Error> {
        Self::open_with(OpenOptions { path: Some(path.as_ref().to_owned()), ..OpenOptions::default() })
    }

    /// A database that is gone when it is dropped.
    pub fn open_in_memory() -> Result<Self, Error> {
        Self::open_with(OpenOptions::default())
    }

    /// Opens a database.
    pub fn open_with(options: OpenOptions) -> Result<Self, Error> {
        Self::open_with_extensions(options, Extensions::default())
    }

    /// Opens a database with the program's own functions, tables, authenticators and hooks.
    pub fn open_with_extensions(options: OpenOptions, extensions: Extensions) -> Result<Self, Error> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .thread_name("tidewater")
            .enable_all()
            .build()
            .map_err(Error::Threads)?;
        let database = runtime.block_on(crate::Database::open_with_extensions(
            options,
            &NewDatabase::default(),
            extensions,
        ))?;
        Ok(Self { database, runtime: Arc::new(runtime) })
    }

    /// A connection that may do everything. It may go to another thread.
    pub fn connect(&self) -> Result<Connection, Error> {
        let _context = self.runtime.enter();
        Ok(Connection { connection: self.database.connect()?, runtime: Arc::clone(&self.runtime) })
    }

    /// Ends all connections and background work.
    pub fn close(self) {
        self.runtime.block_on(self.database.close());
    }
}

/// One client of the database; see [`crate::Connection`].
#[derive(Debug)]
pub struct Connection {
    connection: crate::Connection,
    runtime: Arc<Runtime>,
}

impl Connection {
    /// Runs a statement to its end; see [`crate::Connection::execute`].
    pub fn execute(&mut self, sql: &str, parameters: impl Parameters) -> Result<OkResult, Error> {
        self.runtime.block_on(self.connection.execute(sql, parameters))
    }

    /// Runs a query; its rows are an iterator.
    pub fn query(&mut self, sql: &str, parameters: impl Parameters) -> Result<Rows, Error> {
        let rows = self.runtime.block_on(self.connection.query(sql, parameters))?;
        Ok(Rows { rows, runtime: Arc::clone(&self.runtime) })
    }

    /// The first row of a query; [`Error::NoRow`] if there is none.
    pub fn query_one<T: FromRow>(&mut self, sql: &str, parameters: impl Parameters) -> Result<T, Error> {
        self.runtime.block_on(self.connection.query_one(sql, parameters))
    }

    /// Runs `work` in a transaction, which is committed if it gives `Ok`, and else rolled back.
    pub fn transaction<T, E: From<Error>>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        self.execute("BEGIN", ())?;
        let result = work(self);
        let end = if result.is_ok() { "COMMIT" } else { "ROLLBACK" };
        let ended = self.execute(end, ());
        // The first error is the one that tells why.
        let value = result?;
        ended?;
        Ok(value)
    }
}

impl Drop for Connection {
    /// Locks are released by a task, which needs the runtime.
    fn drop(&mut self) {
        let _context = self.runtime.enter();
        self.connection.session().abandon_transaction();
    }
}

/// The rows of a query, as an iterator.
#[derive(Debug)]
pub struct Rows {
    rows: crate::Rows,
    runtime: Arc<Runtime>,
}

impl Rows {
    /// The columns.
    pub fn fields(&self) -> &Arc<[ResultField]> {
        self.rows.fields()
    }

    /// All rows that are left, as this type.
    pub fn collect_as<T: FromRow>(self) -> Result<Vec<T>, Error> {
        self.runtime.block_on(self.rows.collect())
    }

    /// The rows as Arrow record batches, for programs that take a [`RecordBatchReader`].
    pub fn into_batches(self) -> Batches {
        Batches { schema: self.rows.schema(), rows: self.rows, runtime: self.runtime }
    }
}

impl Iterator for Rows {
    type Item = Result<Row, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.runtime.block_on(self.rows.next()).transpose()
    }
}

/// The rows of a query in Arrow record batches.
#[derive(Debug)]
pub struct Batches {
    schema: SchemaRef,
    rows: crate::Rows,
    runtime: Arc<Runtime>,
}

impl Iterator for Batches {
    type Item = Result<RecordBatch, ArrowError>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.runtime.block_on(self.rows.next_batch()).transpose()?;
        Some(next.map_err(|error| match error {
            Error::Arrow(error) => error,
            error => ArrowError::ExternalError(Box::new(error)),
        }))
    }
}

impl RecordBatchReader for Batches {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}
