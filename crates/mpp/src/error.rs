//! Why an MPP query failed, classified by what its SQL node may do next.

use std::fmt::Display;

use bytes::Bytes;
use tidewater_distsql::ReadError;
use tidewater_executor::ExecError;
use tidewater_expr::ExprError;
use tidewater_txn::TxnError;
use tidewater_types::{ErrorCode, ErrorDefinition, Failure, Remedy, SqlError};

use crate::wire;

/// The number is that of TiDB's "TiFlash server timeout".
const MPP_FAILED: ErrorDefinition =
    ErrorDefinition::new(9012, b"HY000", "MPP query failed: %s; retry the statement");

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum MppError {
    /// The statement itself is at fault.
    #[error("{0}")]
    Sql(SqlError),
    /// The query may be retried without this store.
    #[error("store {store_id} is unavailable ({reason})")]
    Lost { store_id: u64, reason: String },
    /// The SQL node may run the plan itself.
    #[error("{0}")]
    Refused(String),
}

impl MppError {
    pub(crate) fn lost(store_id: u64, reason: impl Display) -> Self {
        Self::Lost { store_id, reason: reason.to_string() }
    }

    /// The caller of this store fills in its id.
    pub(crate) fn lost_here(reason: &str) -> Self {
        Self::lost(0, reason)
    }

    pub(crate) fn invalid(reason: impl Display) -> Self {
        Self::Refused(format!("unsupported MPP request: {reason}"))
    }

    pub(crate) fn into_wire(self) -> wire::Error {
        match self {
            Self::Sql(SqlError { code, sqlstate, message }) => wire::Error {
                message,
                code: Some(code.into()),
                sqlstate: Bytes::copy_from_slice(&sqlstate),
                lost_store: None,
            },
            Self::Lost { store_id, reason } => {
                wire::Error { message: reason, lost_store: Some(store_id), ..Default::default() }
            }
            Self::Refused(message) => wire::Error { message, ..Default::default() },
        }
    }

    pub(crate) fn from_wire(error: wire::Error, responder: u64) -> Self {
        let wire::Error { message, lost_store, code, sqlstate } = error;
        match (lost_store, code, sqlstate[..].try_into()) {
            (Some(0), ..) => Self::lost(responder, message),
            (Some(store_id), ..) => Self::lost(store_id, message),
            (None, Some(code), Ok(sqlstate)) => Self::Sql(SqlError { code: code as u16, sqlstate, message }),
            _ => Self::Refused(message),
        }
    }
}

impl Failure for MppError {
    fn remedy(&self) -> Remedy {
        Remedy::ReportStatement
    }

    fn to_sql_error(&self) -> SqlError {
        match self {
            Self::Sql(error) => error.clone(),
            Self::Lost { .. } | Self::Refused(_) => MPP_FAILED.with(&[self]),
        }
    }
}

impl From<MppError> for ExecError {
    fn from(error: MppError) -> Self {
        Self::leaf(error)
    }
}

impl From<ExecError> for MppError {
    fn from(error: ExecError) -> Self {
        if let ExecError::Leaf(failure) = &error
            && let Some(own) = (&**failure as &dyn std::error::Error).downcast_ref::<Self>()
        {
            return own.clone();
        }
        // The SQL node may reach what a store cannot.
        if let Some(ReadError::Txn(TxnError::Unavailable { .. } | TxnError::Pd(_))) = ReadError::of(&error) {
            return Self::Refused(error.to_string());
        }
        Self::Sql(
            error.to_sql_error().unwrap_or_else(|| SqlError::new(ErrorCode::UnknownError, error.to_string())),
        )
    }
}

impl From<TxnError> for MppError {
    fn from(error: TxnError) -> Self {
        Self::Sql(error.to_sql_error())
    }
}

/// Expressions fail this way only while they are encoded or decoded, for example with a function of a newer release.
impl From<ExprError> for MppError {
    fn from(error: ExprError) -> Self {
        Self::invalid(error)
    }
}
