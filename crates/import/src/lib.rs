//! `IMPORT INTO`. It sits above `session` and `tabular`.
//!
//! ```text
//! files ─► convert ─► number ─► encode ─► sorter ─► merge ─► ingest ─► publish
//!         (parallel) (in order) (parallel) (disk)  (duplicates)       (foreign keys)
//! ```
//!
//! # Invariants
//! * **No client sees a row before all are checked.** They go to a staged table, which one schema change publishes.
//! * **Memory hardly grows with the files.** Keys are sorted in a temporary file that has no name.
//! * **Rows follow the rules of a strict INSERT**, and an error names the file and the line.
//!
//! # Tour
//! `job` coordinates. `pipeline` passes the batches of the `files` through `convert`, `numbering` and `encode` to the
//! `sorter`, and `ingest` writes its output to the regions that `borders` chooses.

mod borders;
mod convert;
mod encode;
mod files;
mod ingest;
mod job;
mod numbering;
mod pipeline;
mod sorter;

use std::sync::Arc;

use tidewater_session::Extensions;
use tidewater_session::extensions::Importer;
use tidewater_types::{ErrorCode, SqlError};

/// Enables `IMPORT INTO`.
pub fn register(extensions: &mut Extensions) {
    extensions.provide(Arc::<Importer>::new(job::begin));
}

fn failure(message: impl ToString) -> SqlError {
    SqlError::new(ErrorCode::UnknownError, message.to_string())
}

/// Starts work that reads or writes files.
fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, SqlError> + Send + 'static) -> Task<T> {
    joined(tokio::task::spawn_blocking(work))
}

type Task<T> = futures::future::BoxFuture<'static, Result<T, SqlError>>;

fn joined<T: Send + 'static>(task: tokio::task::JoinHandle<Result<T, SqlError>>) -> Task<T> {
    Box::pin(async { task.await.map_err(|error| failure(format!("The import failed: {error}")))? })
}
