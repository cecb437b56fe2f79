//! `IMPORT INTO`. It sits above `session` and `tabular`.
//!
//! ```text
//! files ─► convert ─► number ─► encode ─► sorter ─► merge ─► ingest ─► publish
//!         (parallel) (in order) (parallel) (disk)  (duplicates)       (foreign keys)
//!                                                      └─► append, in one transaction
//! ```
//!
//! # Invariants
//! * **No client sees a row before all are checked.** They go to a staged table, which one schema change publishes.
//!   An append commits them as one transaction.
//! * **Memory hardly grows with the files.** Keys are sorted in a temporary file that has no name.
//! * **Rows follow the rules of a strict INSERT**, and an error names the file and the line.
//!
//! # Tour
//! `job` coordinates. `pipeline` passes the batches of the `files` through `convert`, `numbering` and `encode` to the
//! `sorter`, and `ingest` writes its output to the regions that `borders` chooses. `append` writes it to a
//! table in use instead, after checking its `references`. Bad rows can go to `rejects`. `history` stores the records
//! that `show` lists.

mod append;
mod borders;
mod convert;
mod encode;
mod files;
mod history;
mod ingest;
mod job;
mod numbering;
mod pipeline;
mod preview;
mod references;
mod rejects;
mod settings;
mod show;
mod sorter;

use std::sync::Arc;

use tidewater_session::Extensions;
use tidewater_session::extensions::Importer;
use tidewater_types::{ErrorCode, SqlError};

/// Enables `IMPORT INTO` and `SHOW IMPORT JOBS`.
pub fn register(extensions: &mut Extensions) {
    let jobs = Arc::<history::RunningJobs>::default();
    extensions.provide(Arc::<Importer>::new(job::begin)).provide(Arc::clone(&jobs)).add_commands(jobs);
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

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
