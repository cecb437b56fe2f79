//! Items shared between Tidewater's crates. They are not part of the public API.

use tidewater_types::SqlError;

use crate::error::tidb_error;

/// The errors that report a loss of contact with the cluster. Clients take them to mean that nothing was committed.
const UNAVAILABLE: [u16; 6] = [8027, 9001, 9002, 9004, 9005, 9006];
const UNDETERMINED: u16 = 8501;

/// Whether an error is due to a loss of contact with the cluster, whatever became of the statement.
pub fn is_outage(error: &SqlError) -> bool {
    error.code == UNDETERMINED || UNAVAILABLE.contains(&error.code)
}

/// Converts an error of a statement that has already committed a change, so that it does not report a rollback.
#[cold]
pub fn after_commit(error: SqlError) -> SqlError {
    if !UNAVAILABLE.contains(&error.code) {
        return error;
    }
    let cause = error.message;
    tidb_error(
        UNDETERMINED,
        format!("execution result undetermined: failed after committing a change: {cause}"),
    )
}
