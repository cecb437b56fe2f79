//! Why a statement that writes or locks has stopped.

use tidewater_executor::ExecError;
use tidewater_statement::error::{from_exec, from_expr, from_table, from_txn};
use tidewater_table::TableError;
use tidewater_txn::{ConflictReason, Remedy, TxnError};
use tidewater_types::{ErrorCode, Failure, SqlError};

/// Why a statement stopped: errors of transactions are kept apart, because some of them mean "again".
#[derive(Debug)]
#[non_exhaustive]
pub enum DmlError {
    /// The statement has failed; its transaction is unaffected.
    Sql(SqlError),
    /// A row breaks a unique or foreign key.
    Constraint(SqlError),
    /// The transaction has reported an error.
    Txn(TxnError),
    /// What a leaf of the statement's operators failed with.
    Leaf(Box<dyn Failure>),
}

impl From<SqlError> for DmlError {
    #[cold]
    #[inline(never)]
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<TxnError> for DmlError {
    #[cold]
    #[inline(never)]
    fn from(error: TxnError) -> Self {
        Self::Txn(error)
    }
}

impl From<TableError> for DmlError {
    #[cold]
    #[inline(never)]
    fn from(error: TableError) -> Self {
        match error {
            TableError::Txn(error) => Self::Txn(error),
            error @ TableError::Duplicate { .. } => Self::Constraint(from_table(error)),
            error => Self::Sql(from_table(error)),
        }
    }
}

impl From<tidewater_expr::ExprError> for DmlError {
    #[cold]
    #[inline(never)]
    fn from(error: tidewater_expr::ExprError) -> Self {
        Self::Sql(from_expr(&error))
    }
}

impl From<ExecError> for DmlError {
    #[cold]
    #[inline(never)]
    fn from(error: ExecError) -> Self {
        match error {
            ExecError::Leaf(error) => Self::Leaf(error),
            error => Self::Sql(from_exec(error)),
        }
    }
}

impl From<DmlError> for SqlError {
    #[cold]
    #[inline(never)]
    fn from(error: DmlError) -> Self {
        match error {
            DmlError::Sql(error) | DmlError::Constraint(error) => error,
            DmlError::Leaf(error) => error.to_sql_error(),
            // The statement has used up its attempts. As after a timeout, its transaction goes on.
            DmlError::Txn(TxnError::WriteConflict { reason: ConflictReason::PessimisticRetry, .. }) => {
                SqlError::with(ErrorCode::LockWaitTimeout, &[])
            }
            DmlError::Txn(error) => from_txn(&error),
        }
    }
}

impl DmlError {
    /// Returns what the caller may do next.
    #[cold]
    pub fn remedy(&self) -> Remedy {
        match self {
            Self::Sql(_) | Self::Constraint(_) => Remedy::ReportStatement,
            Self::Txn(error) => error.remedy(),
            Self::Leaf(error) => error.remedy(),
        }
    }

    /// Whether the values of a row have caused it, as opposed to a limit or an interruption.
    #[cold]
    pub(crate) fn is_about_row(&self) -> bool {
        use ErrorCode::*;
        let general = [
            NoDefaultForField,
            TruncatedWrongValueForField,
            ViewCheckFailed,
            CheckConstraintViolated,
            NoPartitionForGivenValue,
        ];
        match self {
            Self::Constraint(_) => true,
            // The classes are warning, data exception, integrity constraint violation and user-defined exception.
            Self::Sql(error) => {
                matches!(&error.sqlstate[..2], b"01" | b"22" | b"23" | b"45")
                    || general.iter().any(|code| *code as u16 == error.code)
            }
            Self::Txn(_) | Self::Leaf(_) => false,
        }
    }

    /// Whether the statement, or under autocommit the transaction, may be run again.
    #[cold]
    pub fn may_retry(&self, whole: bool) -> bool {
        match self.remedy() {
            Remedy::RetryStatement => true,
            Remedy::RestartTransaction => whole,
            Remedy::ReportStatement
            | Remedy::ReportTransaction
            | Remedy::ReportUnknownOutcome
            | Remedy::RetryLater => false,
        }
    }
}
