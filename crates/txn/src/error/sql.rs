//! Errors of transactions as SQL clients know them. No `_` arm: a new variant has to choose its number.

use tidewater_codec::TimeStamp;
use tidewater_types::{ErrorCode, Failure, Remedy, SqlError, TimeZone};

use super::TxnError;
use crate::backoff::Pause;

impl Failure for TxnError {
    fn remedy(&self) -> Remedy {
        TxnError::remedy(self)
    }

    fn to_sql_error(&self) -> SqlError {
        for_client(self)
    }
}

fn for_client(error: &TxnError) -> SqlError {
    match error {
        TxnError::WriteConflict { start, conflict_start, conflict_commit, key, .. } => tidb_error(
            9007,
            format!(
                "Write conflict, txnStartTS={start}, conflictStartTS={conflict_start}, \
                 conflictCommitTS={conflict_commit}, key={key} [try again later]"
            ),
        ),
        TxnError::KeyExists { key } => {
            SqlError::new(ErrorCode::DupEntry, format!("Duplicate entry '{key}' for key 'PRIMARY'"))
        }
        TxnError::Deadlock { .. } => SqlError::new(
            ErrorCode::LockDeadlock,
            "Deadlock found when trying to get lock; try restarting transaction",
        ),
        TxnError::LockWaitTimeout { .. } => SqlError::new(
            ErrorCode::LockWaitTimeout,
            "Lock wait timeout exceeded; try restarting transaction",
        ),
        TxnError::LockNotAvailable { .. } => SqlError::new(
            ErrorCode::LockNowait,
            "Statement aborted because lock(s) could not be acquired immediately and NOWAIT is set.",
        ),
        TxnError::LockNotResolved { .. } => tidb_error(9004, format!("Resolve lock timeout: {error}")),
        TxnError::AssertionFailed { .. } => tidb_error(8141, error.to_string()),
        TxnError::RolledBack { .. } => {
            tidb_error(8022, format!("Error: KV error safe to retry {error} [try again later]"))
        }
        TxnError::Undetermined { gave_up, .. } => {
            tidb_error(8501, format!("execution result undetermined: {}", gave_up.last_answer))
        }
        TxnError::CommitRefused { reason } => tidb_error(8028, reason.clone()),
        TxnError::CommitUnsure { reason } => tidb_error(8027, reason.clone()),
        TxnError::TooLarge { bytes, .. } => {
            tidb_error(8004, format!("Transaction is too large, size: {bytes}"))
        }
        TxnError::EntryTooLarge { bytes, limit: 0, .. } => tidb_error(
            8025,
            format!(
                "entry too large, the size of data is {bytes}, more than the store's raft-entry-max-size"
            ),
        ),
        TxnError::EntryTooLarge { bytes, limit, .. } => tidb_error(
            8025,
            format!("entry too large, the max entry size is {limit}, the size of data is {bytes}"),
        ),
        TxnError::Finished { .. } => SqlError::new(ErrorCode::UnknownError, error.to_string()),
        TxnError::Collected { start, safe_point } => {
            SqlError::with(ErrorCode::GcTooEarly, &[&time_of(start.0), &time_of(*safe_point)])
        }
        TxnError::Interrupted => {
            SqlError::new(ErrorCode::QueryInterrupted, "Query execution was interrupted")
        }
        TxnError::Unavailable { gave_up } if gave_up.last_pause == Pause::DiskFull => SqlError::new(
            ErrorCode::DiskFull,
            format!(
                "Disk full ({}); free some space or lower the reserve-space setting",
                gave_up.last_answer
            ),
        ),
        TxnError::Unavailable { gave_up } if gave_up.last_pause == Pause::Pd => {
            tidb_error(9001, format!("PD server timeout: {error}"))
        }
        TxnError::Unavailable { .. } => tidb_error(9005, format!("Region is unavailable: {error}")),
        TxnError::Pd(_) => tidb_error(9001, format!("PD server timeout: {error}")),
        // TiKV has no error field for this, and sends the name of its own error.
        TxnError::Store { reason, .. } if reason.contains("KeyTooLarge") => SqlError::new(
            ErrorCode::TooLongKey,
            format!("Specified key was too long for TiKV's storage.max-key-size: {reason}"),
        ),
        TxnError::Store { .. } | TxnError::Protocol { .. } => match crate::spill::file_failure(error) {
            Some(message) => tidb_error(1878, message),
            None => SqlError::new(ErrorCode::UnknownError, error.to_string()),
        },
    }
}

/// The time of a timestamp, in UTC.
fn time_of(ts: TimeStamp) -> String {
    let micros = i64::try_from(ts.physical_ms().saturating_mul(1000)).unwrap_or(i64::MAX);
    format!("{} UTC", TimeZone::utc().local_time(micros).format(3))
}

fn tidb_error(code: u16, message: impl Into<String>) -> SqlError {
    SqlError { code, ..SqlError::new(ErrorCode::UnknownError, message) }
}
