//! MySQL errors of accounts.

use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

const fn general(number: u16, template: &'static str) -> ErrorDefinition {
    ErrorDefinition::new(number, b"HY000", template)
}

pub(crate) const NAME_TOO_LONG: ErrorDefinition =
    general(1470, "String '%s' is too long for %s (should be no longer than %d)");
pub(crate) const WEAK_PASSWORD: ErrorDefinition =
    general(1819, "Your password does not satisfy the current policy requirements");
pub(crate) const EXPIRE_ANONYMOUS: ErrorDefinition =
    general(3016, "The password for anonymous user cannot be expired.");
pub(crate) const UNKNOWN_ID: ErrorDefinition = general(3523, "Unknown authorization ID `%s`@`%s`");
pub(crate) const ROLE_NOT_GRANTED: ErrorDefinition = general(3530, "`%s`@`%s` is not granted to %s@%s");
pub(crate) const RENAME_ROLE: ErrorDefinition = general(3532, "Renaming of a role identifier is forbidden");
pub(crate) const ILLEGAL_LEVEL: ErrorDefinition = general(3619, "Illegal privilege level specified for %s");
pub(crate) const PASSWORD_REUSED: ErrorDefinition = general(
    3638,
    "Cannot use these credentials for '%s@%s' because they contradict the password history policy.",
);
pub(crate) const RETAIN_EMPTY: ErrorDefinition =
    general(3878, "Empty password can not be retained as second password for user '%s'@'%s'.");
pub(crate) const WRONG_CURRENT_PASSWORD: ErrorDefinition =
    general(3891, "Incorrect current password. Specify the correct password which has to be replaced.");
pub(crate) const MISSING_CURRENT_PASSWORD: ErrorDefinition =
    general(3892, "Current password needs to be specified in the REPLACE clause in order to change it.");
pub(crate) const REPLACE_FOR_OTHER: ErrorDefinition =
    general(3893, "Do not specify the current password while changing it for other users.");
pub(crate) const RETAIN_WITH_NEW_PLUGIN: ErrorDefinition = general(
    3894,
    "Current password can not be retained for user '%s'@'%s' because authentication plugin is being changed.",
);
pub(crate) const RETAIN_WITH_EMPTY: ErrorDefinition =
    general(3895, "Current password can not be retained for user '%s'@'%s' because new password is empty.");
pub(crate) const UNREGISTERED: ErrorDefinition =
    general(3929, "Dynamic privilege '%s' is not registered with the server.");
pub(crate) const BLOCKED: ErrorDefinition = general(
    3955,
    "Access denied for user '%s'@'%s'. Account is blocked for %s day(s) (%s day(s) remaining) due to %d consecutive \
     failed logins.",
);
pub(crate) const INVALID_ATTRIBUTE: ErrorDefinition =
    general(3982, "The user attribute must be a valid JSON object");
pub(crate) const IS_DEFINER: ErrorDefinition =
    general(4005, "User %s is referenced as a definer account in %s.");
pub(crate) const CANNOT_CHANGE_DEFINER: ErrorDefinition =
    general(4006, "Operation %s failed for %s as it is referenced as a definer account in %s.");
pub(crate) const ROLE_LOOP: ErrorDefinition = general(
    4027,
    "User account `%s`@`%s` is directly or indirectly granted to the role `%s`@`%s`. The GRANT would create a loop",
);

/// 1227.
pub(crate) fn needs(privileges: &str) -> SqlError {
    SqlError::with(ErrorCode::SpecificAccessDeniedError, &[&privileges])
}

/// 1235.
pub(crate) fn unsupported(what: &str) -> SqlError {
    SqlError::new(
        ErrorCode::NotSupportedYet,
        format!("This version of Tidewater doesn't yet support '{what}'"),
    )
}

/// 1396.
pub(crate) fn operation_failed(operation: &str, names: &str) -> SqlError {
    SqlError::new(ErrorCode::CannotUser, format!("Operation {operation} failed for {names}"))
}
