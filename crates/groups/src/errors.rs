//! TiDB's errors of resource control.

use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

pub(crate) const GROUP_EXISTS: ErrorDefinition = general(8248, "Resource group '%-.192s' already exists");
pub(crate) const UNKNOWN_GROUP: ErrorDefinition = general(8249, "Unknown resource group '%-.192s'");
pub(crate) const DISABLED: ErrorDefinition = general(
    8250,
    "Resource control feature is disabled. Run `SET GLOBAL tidb_enable_resource_control='on'` to enable the feature",
);
pub(crate) const THROTTLED: ErrorDefinition = general(8252, "Exceeded resource group quota limitation");
pub(crate) const RUNAWAY: ErrorDefinition =
    general(8253, "Query execution was interrupted, identified as runaway query [%s]");
pub(crate) const QUARANTINED: ErrorDefinition =
    general(8254, "Quarantined and interrupted because of being in runaway watch list");

const fn general(number: u16, template: &'static str) -> ErrorDefinition {
    ErrorDefinition::new(number, b"HY000", template)
}

pub(crate) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(ErrorCode::UnknownError, message)
}
