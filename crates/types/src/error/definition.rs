//! Errors that are not listed in [`ErrorCode`](super::ErrorCode).

use std::fmt;

use super::{SqlError, format_template};

/// The number, SQLSTATE and message template of an error.
///
/// [`ErrorCode`](super::ErrorCode) is exhaustive, so a new variant would break programs that match on it. Further
/// errors are constants of this type in the crate that raises them.
///
/// ```
/// use tidewater_types::ErrorDefinition;
///
/// const UNKNOWN_UNIT: ErrorDefinition = ErrorDefinition::new(3902, b"SU001", "There's no unit of measure named '%s'.");
///
/// let error = UNKNOWN_UNIT.with(&[&"ell"]);
/// assert_eq!((error.code, error.sqlstate()), (3902, "SU001"));
/// assert_eq!(error.message, "There's no unit of measure named 'ell'.");
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ErrorDefinition {
    number: u16,
    sqlstate: [u8; 5],
    template: &'static str,
}

impl ErrorDefinition {
    /// Defines an error. The template has `printf` placeholders, such as `%s` and `%d`.
    pub const fn new(number: u16, sqlstate: &[u8; 5], template: &'static str) -> Self {
        Self { number, sqlstate: *sqlstate, template }
    }

    /// MySQL's error number.
    pub const fn number(self) -> u16 {
        self.number
    }

    /// Returns the error with its placeholders replaced in order.
    pub fn with(self, arguments: &[&dyn fmt::Display]) -> SqlError {
        let message = format_template(self.template, arguments);
        SqlError { code: self.number, sqlstate: self.sqlstate, message }
    }
}
