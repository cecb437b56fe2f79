//! Errors of a connection or of decoding.

/// Why a request failed or an event could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The connection could not be made, timed out or was lost.
    #[error("{0}")]
    Io(#[from] std::io::Error),
    /// The server returned an error.
    #[error("{message} (error {code})")]
    Server {
        /// MySQL's error number.
        code: u16,
        /// The server's text.
        message: String,
    },
    /// TLS could not be set up as requested.
    #[error("TLS: {0}")]
    Tls(String),
    /// The named part of the input is truncated or invalid.
    #[error("malformed {0}")]
    Malformed(&'static str),
    /// A logged value is not valid in the named local type.
    #[error("a value does not fit the column type {0}")]
    InvalidValue(String),
    /// An event does not match its checksum.
    #[error("event checksum mismatch")]
    Checksum,
    /// The input is valid, but this client cannot handle it.
    #[error("{0} is not supported")]
    Unsupported(String),
}

pub(crate) type Result<T, E = ClientError> = std::result::Result<T, E>;
