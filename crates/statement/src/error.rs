//! The one mapping from our errors to MySQL's numbers. No `_` arm: a new variant has to choose its number.

use tidewater_ddl::DdlError;
use tidewater_executor::ExecError;
use tidewater_expr::ExprError;
use tidewater_planner::PlanError;
use tidewater_table::TableError;
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, Failure, SqlError};

/// An error with MySQL's number.
#[cold]
pub fn sql_error(code: ErrorCode, message: impl Into<String>) -> SqlError {
    SqlError::new(code, message)
}

/// An error with one of TiDB's numbers, which MySQL does not have.
#[cold]
pub fn tidb_error(code: u16, message: impl Into<String>) -> SqlError {
    SqlError { code, sqlstate: *b"HY000", message: message.into() }
}

/// 1235.
#[cold]
pub fn unsupported(what: &str) -> SqlError {
    sql_error(ErrorCode::NotSupportedYet, format!("This version of Tidewater doesn't yet support '{what}'"))
}

/// 1347.
#[cold]
pub fn wrong_object(message: String) -> SqlError {
    SqlError::new(ErrorCode::WrongObject, message)
}

/// 1049.
#[cold]
pub fn unknown_database(name: &str) -> SqlError {
    sql_error(ErrorCode::BadDbError, format!("Unknown database '{name}'"))
}

/// 1046.
#[cold]
pub fn no_database() -> SqlError {
    sql_error(ErrorCode::NoDbError, "No database selected")
}

/// 1146.
#[cold]
pub fn no_such_table(database: &str, table: &str) -> SqlError {
    sql_error(ErrorCode::NoSuchTable, format!("Table '{database}.{table}' doesn't exist"))
}

/// Converts an error of an operator.
#[cold]
pub fn from_exec(error: ExecError) -> SqlError {
    error.to_sql_error().unwrap_or_else(|| sql_error(ErrorCode::UnknownError, error.to_string()))
}

/// Converts an error of an expression.
#[cold]
pub fn from_expr(error: &ExprError) -> SqlError {
    error.to_sql_error()
}

/// Converts an error of the planner.
#[cold]
pub fn from_plan(error: &PlanError) -> SqlError {
    // A variable that exists was asked for in the wrong scope.
    if let PlanError::UnknownVariable(name) = error
        && let Some(id) = tidewater_sysvars::find(name)
    {
        let scope =
            if id.definition().scope == tidewater_sysvars::Scope::Session { "SESSION" } else { "GLOBAL" };
        return SqlError::with(ErrorCode::IncorrectGlobalLocalVar, &[name, &scope]);
    }
    error.to_sql_error()
}

/// Converts an error of a transaction.
#[cold]
pub fn from_txn(error: &TxnError) -> SqlError {
    error.to_sql_error()
}

/// Converts an error of a row change.
#[cold]
pub fn from_table(error: TableError) -> SqlError {
    match error {
        TableError::Duplicate { .. } => sql_error(ErrorCode::DupEntry, error.to_string()),
        TableError::AutoIncrementExhausted => tidb_error(1467, error.to_string()),
        TableError::Conversion { .. } => sql_error(ErrorCode::WarnDataTruncated, error.to_string()),
        TableError::NullNotAllowed { .. } => sql_error(ErrorCode::BadNullError, error.to_string()),
        TableError::EntryTooLarge { .. } => tidb_error(8025, error.to_string()),
        TableError::InvalidLocalTime { .. } => sql_error(ErrorCode::TruncatedWrongValue, error.to_string()),
        TableError::BadElement { code, .. } => sql_error(code.to_owned(), error.to_string()),
        TableError::NoPartition { .. } => sql_error(ErrorCode::NoPartitionForGivenValue, error.to_string()),
        TableError::OutsideOfPartitions => {
            sql_error(ErrorCode::RowDoesNotMatchGivenPartitionSet, error.to_string())
        }
        TableError::PartitionFunction(error) => from_expr(&error),
        TableError::Corrupt { .. } => sql_error(ErrorCode::UnknownError, error.to_string()),
        TableError::Txn(error) => from_txn(&error),
    }
}

/// 8028.
pub const SCHEMA_CHANGED: &str = "Information schema is changed during the execution of the statement(for example, \
                                         table definition may be updated by other DDL ran in parallel). \
                                         Retry the transaction. [try again later]";

/// 8027.
pub const SCHEMA_OUT_OF_DATE: &str = "Information schema is out of date: schema failed to update in 1 lease, \
                                             please make sure Tidewater can connect to its stores";

/// Converts an error of a schema change.
#[cold]
pub fn from_ddl(error: DdlError) -> SqlError {
    match error {
        DdlError::Rejected(error) => error,
        DdlError::Txn(error) => from_txn(&error),
        DdlError::Table(error) => from_table(error),
        DdlError::Cancelled => sql_error(ErrorCode::QueryInterrupted, error.to_string()),
        DdlError::OutOfDate => tidb_error(8027, SCHEMA_OUT_OF_DATE),
        DdlError::Corrupt { .. } | DdlError::Stopped | DdlError::NotOwner | DdlError::TooManyNodes => {
            sql_error(ErrorCode::UnknownError, error.to_string())
        }
    }
}
