//! Why a schema change fails.

use tidewater_catalog::{Job, JobError, ProgramKind};
use tidewater_table::TableError;
use tidewater_txn::TxnError;
use tidewater_types::internal::outage::UNDETERMINED;
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

/// Why a schema change fails.
#[derive(Debug, thiserror::Error)]
pub enum DdlError {
    /// The definition is wrong, or what it names exists or does not: MySQL's own words, which jobs keep in storage.
    #[error("{0}")]
    Rejected(SqlError),
    /// Storage failed; the step may be tried again.
    #[error(transparent)]
    Txn(#[from] TxnError),
    /// A row could not be rewritten.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The stored schema cannot be read.
    #[error("the stored schema is corrupt: {what}")]
    Corrupt {
        /// What was read.
        what: String,
    },
    /// Whoever wanted the change does not want it any more.
    #[error("Query execution was interrupted")]
    Cancelled,
    /// Another node carries out the jobs, or a job has moved on without its worker.
    #[error("another node is the DDL owner")]
    NotOwner,
    /// Other nodes may have changed the schema without our knowing.
    #[error("the node's schema lease was not renewed")]
    OutOfDate,
    /// Every number of a SQL node is taken.
    #[error("the cluster has reached the maximum number of SQL nodes")]
    TooManyNodes,
    /// The worker stopped before the job was done.
    #[error("the DDL worker has stopped")]
    Stopped,
}

/// A rejection with MySQL's number.
pub fn reject(code: ErrorCode, message: impl Into<String>) -> DdlError {
    DdlError::Rejected(SqlError::new(code, message))
}

/// A rejection with an error that this crate defines.
pub(crate) fn raise(error: ErrorDefinition, arguments: &[&dyn std::fmt::Display]) -> DdlError {
    DdlError::Rejected(error.with(arguments))
}

/// The number of [`is_outdated`] errors; TiDB's for a schema that changed under a statement.
const OUTDATED: u16 = 8028;

/// The rejection of a job whose table or database is not what it was when the job was planned.
pub(crate) fn outdated() -> DdlError {
    let message = "Information schema is changed during the execution of the statement. [try again later]";
    DdlError::Rejected(SqlError { code: OUTDATED, ..SqlError::new(ErrorCode::UnknownError, message) })
}

/// Whether a schema change was refused, before it did anything, because another one came first: it can be planned anew.
pub fn is_outdated(error: &DdlError) -> bool {
    matches!(error, DdlError::Rejected(error) if error.code == OUTDATED)
}

/// The error of a change that is committed, but that other nodes may not have loaded.
pub(crate) fn stopped_after_commit() -> DdlError {
    let message = "execution result undetermined: the server is shutting down after committing a change";
    DdlError::Rejected(SqlError { code: UNDETERMINED, ..SqlError::new(ErrorCode::UnknownError, message) })
}

/// The rejection of a DROP of what is not there.
pub(crate) fn cant_drop(name: impl std::fmt::Display) -> SqlError {
    let message = format!("Can't DROP '{name}'; check that column/key exists");
    SqlError::new(ErrorCode::CantDropFieldOrKey, message)
}

impl DdlError {
    /// What a job keeps of a failure that ends it; `None` when the step should be tried again.
    pub fn final_error(&self) -> Option<JobError> {
        match self {
            Self::Rejected(error) => Some(JobError { code: error.code, message: error.message.clone() }),
            Self::Table(TableError::Duplicate { .. }) => {
                Some(JobError { code: ErrorCode::DupEntry.number(), message: self.to_string() })
            }
            Self::Table(TableError::BadElement { code, .. }) => {
                Some(JobError { code: code.number(), message: self.to_string() })
            }
            Self::Table(TableError::NoPartition { .. }) => Some(JobError {
                code: ErrorCode::NoPartitionForGivenValue.number(),
                message: self.to_string(),
            }),
            Self::Cancelled => {
                Some(JobError { code: ErrorCode::QueryInterrupted.number(), message: self.to_string() })
            }
            Self::Table(TableError::Txn(_))
            | Self::Txn(_)
            | Self::Stopped
            | Self::NotOwner
            | Self::OutOfDate => None,
            Self::Table(_) | Self::Corrupt { .. } | Self::TooManyNodes => {
                Some(JobError { code: ErrorCode::UnknownError.number(), message: self.to_string() })
            }
        }
    }
}

/// Ends the message of a job whose rollback has failed. A state of its own could not be read by earlier releases.
pub const NOT_ROLLED_BACK: &str = "; the statement could not be rolled back, and some of its changes remain";

pub(crate) fn is_not_rolled_back(error: &JobError) -> bool {
    error.message.ends_with(NOT_ROLLED_BACK)
}

/// Makes an error message end with [`NOT_ROLLED_BACK`].
pub fn mark_not_rolled_back(message: &mut String) {
    if !message.ends_with(NOT_ROLLED_BACK) {
        message.push_str(NOT_ROLLED_BACK);
    }
}

/// Returns the state of a job as lists of jobs show it.
pub fn job_state_name(job: &Job) -> &'static str {
    match &job.error {
        Some(error) if job.state.is_final() && is_not_rolled_back(error) => "rollback failed",
        _ => job.state.name(),
    }
}

/// The error a finished job reports.
pub fn job_failure(error: &JobError) -> DdlError {
    let code = ErrorCode::from_number(error.code).unwrap_or(ErrorCode::UnknownError);
    let mut sql = SqlError::new(code, error.message.clone());
    sql.code = error.code;
    DdlError::Rejected(sql)
}

/// Returns the error for a stored program that does not exist.
pub fn no_such_program(kind: ProgramKind, database: &str, name: &str) -> SqlError {
    match kind {
        ProgramKind::Trigger => SqlError::with(ErrorCode::TrgDoesNotExist, &[]),
        ProgramKind::Event => SqlError::with(ErrorCode::EventDoesNotExist, &[&name]),
        ProgramKind::Procedure | ProgramKind::Function => {
            SqlError::with(ErrorCode::SpDoesNotExist, &[&kind, &format_args!("{database}.{name}")])
        }
    }
}
