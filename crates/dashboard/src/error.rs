//! Reasons to refuse a request, and their HTTP form.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use tidewater_proto::PdError;
use tidewater_telemetry::ProfileError;
use tidewater_types::SqlError;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error(
        "The host name '{0}' is not allowed. Use an IP address, or allow the name with --dashboard-host."
    )]
    ForeignHost(String),
    #[error("Requests from the origin '{0}' are not allowed.")]
    ForeignOrigin(String),
    #[error("You are not logged in, or your login has ended.")]
    NotLoggedIn,
    #[error("{}", .0.message)]
    LoginRefused(SqlError),
    #[error("{}", .0.message)]
    Denied(SqlError),
    #[error("The request body exceeds the limit of {0} bytes.")]
    TooLarge(usize),
    #[error("Invalid request: {0}")]
    Invalid(String),
    #[error("There is no {kind} named '{name}'.")]
    NotFound { kind: &'static str, name: String },
    #[error("Too many {what}: the limit is {limit}.")]
    TooMany { what: &'static str, limit: usize },
    #[error("The editor is still running a statement.")]
    EditorBusy,
    #[error(
        "The editor session has ended. An open transaction was rolled back, and session variables were lost."
    )]
    EditorClosed,
    #[error("{}", .0.message)]
    Sql(#[from] SqlError),
    #[error("The store's state was not changed: {0}")]
    Placement(#[from] PdError),
    #[error("The status of the cluster is unknown: {0}")]
    Status(PdError),
    #[error("Profiling failed: {0}")]
    Profile(#[from] ProfileError),
    #[error("Internal error: {0}")]
    Internal(String),
}

impl ApiError {
    pub(crate) fn internal(cause: impl ToString) -> Self {
        Self::Internal(cause.to_string())
    }

    fn status(&self) -> StatusCode {
        match self {
            Self::ForeignHost(_) | Self::ForeignOrigin(_) | Self::Denied(_) => StatusCode::FORBIDDEN,
            Self::NotLoggedIn | Self::LoginRefused(_) => StatusCode::UNAUTHORIZED,
            Self::TooLarge(_) => StatusCode::PAYLOAD_TOO_LARGE,
            Self::Invalid(_) => StatusCode::BAD_REQUEST,
            Self::NotFound { .. } => StatusCode::NOT_FOUND,
            Self::TooMany { .. } => StatusCode::TOO_MANY_REQUESTS,
            Self::EditorBusy => StatusCode::CONFLICT,
            Self::EditorClosed => StatusCode::GONE,
            Self::Sql(_) | Self::Placement(_) | Self::Profile(_) => StatusCode::UNPROCESSABLE_ENTITY,
            Self::Status(_) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let code = match &self {
            Self::LoginRefused(error) | Self::Denied(error) | Self::Sql(error) => Some(error.code),
            _ => None,
        };
        (self.status(), Json(json!({ "message": self.to_string(), "code": code }))).into_response()
    }
}
