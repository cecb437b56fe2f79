//! Items shared between Tidewater's crates. They are not part of the public API.

use tidewater_ddl::DdlError;
use tidewater_ddl::internal::mark_not_rolled_back;
use tidewater_types::SqlError;
use tidewater_types::internal::outage::{UNDETERMINED, is_unavailable};

use crate::error::{from_ddl, tidb_error};

/// A statement, with a value for each `?`.
pub type BoundSql = (String, Vec<Option<String>>);

/// Converts an error of a statement that has already committed a change, so that it does not report a rollback.
#[cold]
pub fn after_commit(error: SqlError) -> SqlError {
    if !is_unavailable(error.code) {
        return error;
    }
    undetermined(&format!("failed after committing a change: {}", error.message))
}

/// Makes an error say that some changes of its statement remain.
#[cold]
pub fn partly_applied(mut error: SqlError) -> SqlError {
    mark_not_rolled_back(&mut error.message);
    error
}

/// Converts the error of a wait for a DDL job. A job that is in the queue outlives its node.
#[cold]
pub fn from_job_wait(error: DdlError) -> SqlError {
    match error {
        DdlError::Stopped => {
            undetermined("the server is shutting down, and the DDL job remains in the queue")
        }
        error => from_ddl(error),
    }
}

fn undetermined(cause: &str) -> SqlError {
    tidb_error(UNDETERMINED, format!("execution result undetermined: {cause}"))
}
