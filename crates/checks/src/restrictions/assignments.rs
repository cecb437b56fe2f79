//! The assignments that SET rejects although the variable exists and has the right scope.

use tidewater_parser::ast::{Expr, SetItem, SetValue, VariableScope};
use tidewater_sysvars::{Definition, Kind};
use tidewater_types::{Datum, ErrorCode, ErrorDefinition, SqlError};

use super::expressions::check_scalar;
use crate::SessionView;

const USER_VARIABLE_CHARS_MAX: usize = 64;

const SESSION_READ_ONLY: ErrorDefinition = ErrorDefinition::new(
    1621,
    b"HY000",
    "SESSION variable '%s' is read-only. Use SET GLOBAL to assign the value",
);
const UNKNOWN_LOCALE: ErrorDefinition = ErrorDefinition::new(1649, b"HY000", "Unknown locale: '%-.64s'");
const LOG_BIN_IN_TRANSACTION: ErrorDefinition =
    ErrorDefinition::new(1694, b"HY000", "Cannot modify @@session.sql_log_bin inside a transaction");
const ILLEGAL_USER_VARIABLE: ErrorDefinition =
    ErrorDefinition::new(3061, b"42000", "User variable name '%-.100s' is illegal");

/// Checks an assignment before its value is computed.
pub fn check_set_item(session: &dyn SessionView, item: &SetItem) -> Result<(), SqlError> {
    if let SetItem::System { name, .. } = item {
        session.privileges().check_variable(&name.to_lowercase())?;
    }
    match item {
        _ if !super::is_strict(session) => Ok(()),
        SetItem::User { name, .. }
            if name.is_empty() || name.ends_with(' ') || name.chars().count() > USER_VARIABLE_CHARS_MAX =>
        {
            Err(ILLEGAL_USER_VARIABLE.with(&[name]))
        }
        SetItem::User { value, .. } => check_scalar(value),
        SetItem::System { scope, name, value } => {
            let is_session = matches!(scope, None | Some(VariableScope::Session));
            match (name.as_str(), value) {
                (_, SetValue::Expr(Expr::Column(column))) if column.table.is_some() => {
                    Err(SqlError::with(ErrorCode::WrongTypeForVar, &[name]))
                }
                ("max_allowed_packet" | "net_buffer_length" | "max_user_connections", _) if is_session => {
                    Err(SESSION_READ_ONLY.with(&[name]))
                }
                ("sql_log_bin", _) if is_session && session.in_transaction() => {
                    Err(LOG_BIN_IN_TRANSACTION.with(&[]))
                }
                (
                    "last_insert_id" | "identity" | "insert_id" | "rand_seed1" | "rand_seed2",
                    SetValue::Default,
                ) if is_session => Err(SqlError::with(ErrorCode::NoDefault, &[name])),
                (_, SetValue::Expr(value)) => check_scalar(value),
                (_, SetValue::Default) => Ok(()),
            }
        }
        SetItem::Names { .. } | SetItem::Charset(_) => Ok(()),
    }
}

/// Checks the type of a value, and the values of text variables that have a fixed vocabulary.
pub fn check_set_value(
    session: &dyn SessionView,
    definition: &Definition,
    value: &Datum,
    text: &str,
) -> Result<(), SqlError> {
    let name = definition.name;
    // TiDB converts any value for its own variables to text.
    if value.is_null() || name.starts_with("tidb_") || !super::is_strict(session) {
        return Ok(());
    }
    let is_integer = matches!(value, Datum::Int(_) | Datum::UInt(_));
    let is_fraction = matches!(value, Datum::Decimal(_) | Datum::Float(_) | Datum::Double(_));
    let has_wrong_type = match definition.kind {
        Kind::TimeZone => is_integer || is_fraction,
        Kind::Bool
        | Kind::Enum(_)
        | Kind::Text
        | Kind::SqlMode
        | Kind::Charset
        | Kind::CharsetOrNull
        | Kind::Collation => is_fraction,
        _ => false,
    };
    if has_wrong_type {
        return Err(SqlError::with(ErrorCode::WrongTypeForVar, &[&name]));
    }
    let is_valid = match name {
        "lc_time_names" | "lc_messages" if tidewater_expr::internal::locale_name(text).is_none() => {
            return Err(UNKNOWN_LOCALE.with(&[&text]));
        }
        "block_encryption_mode" => tidewater_expr::is_encryption_mode(text),
        "optimizer_switch" | "optimizer_trace" | "optimizer_trace_features" => {
            is_integer || is_flag_list(text)
        }
        "timestamp" => !text
            .parse()
            .is_ok_and(|secs: f64| (secs > 0.0 && secs < 1.0) || secs >= f64::from(i32::MAX) + 1.0),
        _ => true,
    };
    if is_valid { Ok(()) } else { Err(SqlError::with(ErrorCode::WrongValueForVar, &[&name, &text])) }
}

/// Whether a text has the form `default,flag=on,flag=off`. The flags themselves differ between MySQL and MariaDB.
fn is_flag_list(text: &str) -> bool {
    text.to_lowercase().split_terminator(',').all(|item| match item.split_once('=') {
        Some((_, state)) => matches!(state.trim(), "on" | "off" | "default"),
        None => item.trim() == "default",
    })
}
