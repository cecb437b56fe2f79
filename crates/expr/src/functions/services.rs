//! What functions may ask of the session that runs them.

use std::sync::Arc;

/// The session's side of functions that know more than their arguments. A store evaluates without one: what depends on
/// it is settled when a call is built, or is not sent there.
pub trait FunctionServices: Send + Sync {
    /// The value of a system variable for this session, as SHOW VARIABLES prints it; the global one's where there is no
    /// other.
    fn variable(&self, name: &str) -> Option<Arc<str>>;

    /// A statement with its constants replaced, and the digest of that text.
    fn normalize(&self, statement: &str) -> (String, String);

    /// The timestamp at which the open transaction reads; 0 without one.
    fn start_ts(&self) -> u64;

    /// Whether this node runs schema changes.
    fn runs_schema_changes(&self) -> bool;

    /// The number of this node in its cluster, below 2048; 0 for a standalone server.
    fn node_number(&self) -> u16 {
        0
    }

    /// Returns the function that an extension has registered under a name.
    fn extension_function(&self, _name: &str) -> Option<Arc<crate::ScalarFunction>> {
        None
    }

    /// The resource group of a connection's running statement.
    fn resource_group(&self, _connection_id: u64) -> Option<String> {
        None
    }
}

/// Whether a name is a valid value of `lc_time_names`.
pub fn is_locale(name: &str) -> bool {
    super::locale::find(name).is_some()
}
