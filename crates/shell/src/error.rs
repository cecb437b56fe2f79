//! Why a statement or the shell failed.

use std::io;

use mysql_async::{DriverError, LocalInfileError};

use crate::output::printable;

/// An error of the shell.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ShellError {
    /// The server cannot be reached, or refused the login.
    #[error("cannot connect to {address}: {reason}")]
    Connect {
        /// The host and port, or the socket.
        address: String,
        /// What failed.
        reason: Box<Self>,
    },
    /// The server returned an error.
    #[error("ERROR {code} ({state}): {}", printable(message.as_bytes()))]
    Server {
        /// The MySQL error number.
        code: u16,
        /// The SQLSTATE.
        state: String,
        /// The server's message.
        message: String,
    },
    /// The connection or the protocol failed.
    #[error("{0}")]
    Connection(String),
    /// A shell command is invalid.
    #[error("{0}")]
    Usage(String),
    /// A script cannot be read, or one of its statements failed.
    #[error("{place}: {reason}")]
    Script {
        /// The file and line.
        place: String,
        /// What failed.
        reason: Box<Self>,
    },
    /// Statements failed under `--force`.
    #[error("{0} of the statements failed")]
    Failures(usize),
    /// Input or output failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<mysql_async::Error> for ShellError {
    fn from(error: mysql_async::Error) -> Self {
        match error {
            mysql_async::Error::Server(error) => {
                Self::Server { code: error.code, state: error.state, message: error.message }
            }
            mysql_async::Error::Driver(DriverError::LocalInfile(
                LocalInfileError::PathIsNotInTheWhiteList(name),
            )) => Self::Usage(format!(
                "not sending {}: --local-infile is off, or the statement does not name this file",
                printable(name.as_bytes())
            )),
            // The driver's wrappers repeat "Input/output error" at every level.
            error => {
                Self::Connection(printable(error.to_string().replace("Input/output error: ", "").as_bytes()))
            }
        }
    }
}
