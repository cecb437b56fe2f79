//! Global system variables that extensions declare.
//!
//! They are stored with the built-in ones. A node ignores the stored values of variables that it does not have.

use std::ops::RangeInclusive;
use std::sync::Arc;

use arc_swap::ArcSwap;
use tidewater_statement::{Names, text};
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError};

use super::Extensions;

const VALUE_BYTES_MAX: usize = 64 << 10;

type Check = dyn Fn(&str) -> Result<(), String> + Send + Sync;

/// A variable that `SET GLOBAL` changes on all nodes and that keeps its value across restarts.
#[derive(Clone)]
pub struct Variable {
    name: String,
    default: String,
    kind: Kind,
    check: Option<Arc<Check>>,
    privilege: &'static str,
    value: Arc<ArcSwap<String>>,
}

#[derive(Clone, PartialEq)]
enum Kind {
    Text,
    Boolean,
    Integer(RangeInclusive<i64>),
    /// Shared state that SQL cannot read or set.
    Internal,
}

impl Variable {
    /// Declares a variable that holds up to 64 KiB of text.
    pub fn text(name: &str, default: &str) -> Self {
        let value = Arc::new(ArcSwap::from_pointee(default.to_owned()));
        Self {
            name: name.to_lowercase(),
            default: default.to_owned(),
            kind: Kind::Text,
            check: None,
            privilege: "SYSTEM_VARIABLES_ADMIN",
            value,
        }
    }

    /// Declares a variable whose value is `ON` or `OFF`.
    pub fn boolean(name: &str, default: bool) -> Self {
        Self { kind: Kind::Boolean, ..Self::text(name, if default { "ON" } else { "OFF" }) }
    }

    /// Declares a variable that accepts the integers of a range.
    pub fn integer(name: &str, default: i64, range: RangeInclusive<i64>) -> Self {
        Self { kind: Kind::Integer(range), ..Self::text(name, &default.to_string()) }
    }

    pub(super) fn internal(name: &str) -> Self {
        Self { kind: Kind::Internal, ..Self::text(name, "") }
    }

    /// Makes `SET GLOBAL` fail with the reason that `check` returns.
    pub fn checked_by(self, check: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static) -> Self {
        Self { check: Some(Arc::new(check)), ..self }
    }

    /// Sets the dynamic privilege that `SET GLOBAL` requires instead of `SYSTEM_VARIABLES_ADMIN`.
    pub fn requiring(self, privilege: &'static str) -> Self {
        Self { privilege, ..self }
    }

    /// Returns the name, in lower case.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the current value as `SHOW VARIABLES` prints it.
    pub fn value(&self) -> Arc<String> {
        self.value.load_full()
    }

    /// Returns the value of `@@name`.
    pub(crate) fn datum(&self) -> (Datum, FieldType) {
        let value = self.value();
        match self.kind {
            Kind::Boolean => (Datum::Int(i64::from(*value == "ON")), FieldType::int()),
            Kind::Integer(_) => (value.parse().map_or(Datum::Null, Datum::Int), FieldType::int()),
            Kind::Text | Kind::Internal => (text(value.as_str()), FieldType::string()),
        }
    }

    pub(crate) fn check_privileges(&self, names: &Names) -> Result<(), SqlError> {
        names.require_admin(&format!("SUPER or {}", self.privilege))?;
        names.privileges.check_restricted("RESTRICTED_VARIABLES_ADMIN")
    }

    /// Validates an assignment and returns the text to store. `None` stands for `DEFAULT`.
    pub(crate) fn validate(&self, value: Option<&Datum>) -> Result<String, SqlError> {
        let wrong = |value: &str| SqlError::with(ErrorCode::WrongValueForVar, &[&self.name, &value]);
        let given = match value {
            Some(Datum::Null) => return Err(wrong("NULL")),
            Some(value) => tidewater_statement::datum_text(value),
            None => self.default.clone(),
        };
        let check = |value: String| self.check.as_ref().map_or(Ok(()), |check| check(&value)).map(|()| value);
        self.normalize(&given).and_then(check).map_err(|reason| {
            let error = wrong(&format!("{given:.200}"));
            SqlError { message: format!("{}: {reason}", error.message), ..error }
        })
    }

    fn normalize(&self, value: &str) -> Result<String, String> {
        match &self.kind {
            _ if value.len() > VALUE_BYTES_MAX => Err(format!("expected at most {VALUE_BYTES_MAX} bytes")),
            Kind::Text | Kind::Internal => Ok(value.to_owned()),
            Kind::Boolean => match value.to_ascii_uppercase().as_str() {
                "ON" | "1" | "TRUE" => Ok("ON".to_owned()),
                "OFF" | "0" | "FALSE" => Ok("OFF".to_owned()),
                _ => Err("expected ON or OFF".to_owned()),
            },
            Kind::Integer(range) => match value.parse::<i64>() {
                Ok(number) if range.contains(&number) => Ok(number.to_string()),
                _ => Err(format!("expected an integer from {} to {}", range.start(), range.end())),
            },
        }
    }
}

impl Extensions {
    /// Returns the variables that SQL can see.
    pub(crate) fn variables(&self) -> impl Iterator<Item = &Variable> {
        self.variables.iter().filter(|variable| variable.kind != Kind::Internal)
    }

    pub(crate) fn variable(&self, name: &str) -> Option<&Variable> {
        self.variables().find(|variable| variable.name.eq_ignore_ascii_case(name))
    }

    /// Applies a stored value. It may have been set for another version of the extension.
    pub(crate) fn load_variable(&self, name: &str, stored: &str) {
        let Some(variable) = self.variables.iter().find(|variable| variable.name == name) else { return };
        match variable.normalize(stored) {
            Ok(value) => variable.value.store(Arc::new(value)),
            Err(reason) => tracing::warn!(name, reason, "ignoring the stored value of a variable"),
        }
    }
}
