//! Failures, and the Python exceptions that report them.

use std::any::Any;

use pyo3::prelude::*;
use tidewater_types::SqlError;

/// Error numbers of MySQL's client library.
const CR_UNKNOWN_ERROR: u16 = 2000;
const CR_CONNECTION_ERROR: u16 = 2002;
const CR_SERVER_LOST: u16 = 2013;
const CR_COMMANDS_OUT_OF_SYNC: u16 = 2014;

const FORKED: &str = "Tidewater cannot be used in a process that was forked after a database had been opened; \
    use the \"spawn\" start method, or connect to the socket of Database.serve() with a MySQL driver";

/// Why a call failed. It can be created without the interpreter lock.
pub(crate) enum Failure {
    Sql(SqlError),
    /// Raised by a signal handler.
    Python(PyErr),
    /// The named kind of object is closed.
    Closed(&'static str),
    /// The connection was killed or closed during the call.
    Lost,
    Busy,
    Forked,
    /// A database or socket could not be opened.
    Open(String),
    /// A defect of Tidewater.
    Internal(String),
}

impl Failure {
    pub(crate) fn panic(payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        Self::Internal(text.or(payload.downcast_ref::<&str>().copied()).unwrap_or("panic").to_owned())
    }

    /// Describes an error with all of its causes.
    pub(crate) fn open(error: &dyn std::error::Error) -> Self {
        let causes = std::iter::successors(Some(error), |error| error.source());
        Self::Open(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
    }

    fn exception(self, py: Python<'_>) -> PyResult<PyErr> {
        let errors = py.import("tidewater_db.errors")?;
        let (class, number, message) = match self {
            Self::Python(error) => return Ok(error),
            Self::Sql(error) => {
                let sqlstate = String::from_utf8_lossy(&error.sqlstate).into_owned();
                let exception = errors.call_method1("from_server", (error.code, error.message, sqlstate))?;
                return Ok(PyErr::from_value(exception));
            }
            Self::Closed(what) => ("InterfaceError", 0, format!("The {what} is closed")),
            Self::Lost => {
                ("OperationalError", CR_SERVER_LOST, "The connection was killed or closed".to_owned())
            }
            Self::Busy => (
                "ProgrammingError",
                CR_COMMANDS_OUT_OF_SYNC,
                "The connection is running another statement; use one connection per thread".to_owned(),
            ),
            Self::Forked => ("InterfaceError", 0, FORKED.to_owned()),
            Self::Open(message) => ("OperationalError", CR_CONNECTION_ERROR, message),
            Self::Internal(message) => {
                ("InternalError", CR_UNKNOWN_ERROR, format!("Internal error: {message}"))
            }
        };
        Ok(PyErr::from_value(errors.call_method1(class, (number, message))?))
    }
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<Failure> for PyErr {
    fn from(failure: Failure) -> Self {
        Python::attach(|py| failure.exception(py).unwrap_or_else(|error| error))
    }
}
