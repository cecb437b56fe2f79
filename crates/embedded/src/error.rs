//! What can go wrong between a program and its database.

use std::path::PathBuf;

use tidewater_types::{ErrorCode, SqlError};

use crate::OpenError;

/// Why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The database did not open.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The runtime of a blocking database did not start.
    #[error("cannot start threads: {0}")]
    Threads(std::io::Error),
    /// The statement was refused or failed, with MySQL's number and text.
    #[error(transparent)]
    Sql(#[from] SqlError),
    /// A value is not of the type that was asked for.
    #[error("column `{column}` holds {found}, which is not {wanted}")]
    Type {
        /// The column's name.
        column: String,
        /// The value, or the beginning of it.
        found: String,
        /// The type that was asked for.
        wanted: &'static str,
    },
    /// The result has no such column.
    #[error("the result has no column {0}")]
    NoColumn(String),
    /// The result has another number of columns than the type that was asked for.
    #[error("the result has {found} columns, expected {wanted}")]
    ColumnCount {
        /// Columns of the result.
        found: usize,
        /// Columns of the type.
        wanted: usize,
    },
    /// The query gave no row where one was asked for.
    #[error("the query returned no rows")]
    NoRow,
    /// The file of a `LOAD DATA LOCAL` cannot be read.
    #[error("cannot read {}: {source}", .path.display())]
    File {
        /// The name in the statement.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
    /// Rows that do not fit the Arrow type of their column.
    #[error(transparent)]
    Arrow(#[from] arrow::error::ArrowError),
}

impl Error {
    /// Whether the database refused with this error.
    ///
    /// ```
    /// use tidewater_embedded::{Error, ErrorCode, SqlError};
    ///
    /// let error = Error::from(SqlError::with(ErrorCode::DupEntry, &[&"1", &"t.PRIMARY"]));
    /// assert!(error.is(ErrorCode::DupEntry));
    /// ```
    pub fn is(&self, code: ErrorCode) -> bool {
        matches!(self, Self::Sql(error) if error.is(code))
    }
}
