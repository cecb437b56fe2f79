//! What the checks may read of a session.

use std::sync::Arc;

use tidewater_accounts::{Accounts, Privileges};
use tidewater_catalog::InfoSchema;
use tidewater_statement::Names;
use tidewater_sysvars::{GlobalVariables, SessionVariables};

/// Read-only access to a session. A trait rather than a snapshot, because most statements need almost none of it.
pub trait SessionView {
    /// The session's variables.
    fn vars(&self) -> &SessionVariables;
    /// The global variables.
    fn globals(&self) -> &GlobalVariables;
    /// Whether a system variable exists.
    fn has_variable(&self, name: &str) -> bool {
        tidewater_sysvars::find(name).is_some()
    }
    /// Whether the server itself runs the statement.
    fn is_internal(&self) -> bool;
    /// The account and the default database.
    fn names(&self) -> Names;
    /// What the account may do.
    fn privileges(&self) -> Privileges {
        self.names().privileges
    }
    /// All accounts, for the definers of views.
    fn accounts(&self) -> Arc<Accounts>;
    /// The schema of the statement, with the session's temporary tables.
    fn schema(&self) -> Arc<InfoSchema>;
    /// The newest schema, without them.
    fn stored_schema(&self) -> Arc<InfoSchema>;
    /// Whether the session has a temporary table of this name.
    fn has_temporary_table(&self, database: &str, table: &str) -> bool;
    /// Whether a transaction of several statements is open.
    fn in_transaction(&self) -> bool;
    /// Whether that transaction is read-only.
    fn in_read_only_transaction(&self) -> bool;
    /// Outside a transaction, whether the next one will be read-only.
    #[doc(hidden)]
    fn is_next_read_only(&self) -> bool {
        self.vars().hot.read_only
    }
}
