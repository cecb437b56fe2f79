//! The error numbers that are due to the state of the cluster, and not to the statement.

/// The result of a statement is unknown, or it has failed after committing a change.
pub const UNDETERMINED: u16 = 8501;

/// Whether an error reports an expired lease or a timeout within the cluster. Clients take it to mean that nothing
/// was committed.
pub fn is_unavailable(code: u16) -> bool {
    matches!(code, 8027 | 9001..=9006)
}

/// Whether an error is due to a shutdown or a loss of contact with the cluster, whatever became of the statement.
pub fn is_outage(code: u16) -> bool {
    matches!(code, 1053 | UNDETERMINED) || is_unavailable(code)
}
