//! Files in `FROM`, and `INTO OUTFILE` with a format. It sits above `session`, `tabular` and `archive`.
//!
//! # Invariants
//! * **A value is read exactly, or the statement fails** with the file, row and column.
//! * **A statement reads the files that it was planned for.** A file that has changed since then is an error.
//! * **A written file appears only when it is complete**, and never replaces another.
//!
//! # Tour
//! A `location` is resolved to the objects of `storage`. `table` examines each as `text` or `parquet`, and combines
//! their `columns`. The workers of a `scan` take turns with the parts of the files. `output` writes a file.

mod columns;
mod convert;
mod distinct;
mod location;
mod output;
#[cfg(feature = "parquet")]
mod parquet;
mod scan;
mod storage;
mod table;
mod text;

use std::sync::Arc;

use async_trait::async_trait;
use tidewater_accounts::Rights;
use tidewater_session::Extensions;
use tidewater_session::internal::{FileAccess, FileSink, FileSource, OutputFormat};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, FieldType, SqlError};

/// Enables files in `FROM`, and the `FORMAT` clause of `INTO OUTFILE`.
pub fn register(extensions: &mut Extensions) {
    extensions.provide(Arc::<Box<dyn FileAccess>>::new(Box::new(Files)));
}

struct Files;

#[async_trait]
impl FileAccess for Files {
    async fn describe(&self, cx: &StatementContext, location: &str) -> Result<Arc<dyn FileSource>, SqlError> {
        cx.privileges.check_global(Rights::FILE, "FILE")?;
        Ok(Arc::new(table::Table::describe(cx, location).await?))
    }

    async fn create(
        &self,
        cx: &StatementContext,
        location: &str,
        format: &OutputFormat,
        columns: Vec<(String, FieldType)>,
    ) -> Result<Box<dyn FileSink>, SqlError> {
        cx.privileges.check_global(Rights::FILE, "FILE")?;
        Ok(Box::new(output::Output::create(cx, location, format, columns).await?))
    }
}

/// An error in the named file.
fn invalid(file: &str, reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(ErrorCode::UnknownError, format!("{file}: {reason}"))
}

fn wrong_option(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(ErrorCode::WrongArguments, format!("Incorrect file option: {reason}"))
}

/// Runs work that can read a whole file or directory tree.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, SqlError> + Send + 'static,
) -> Result<T, SqlError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| invalid("Cannot read the file", error))?
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
