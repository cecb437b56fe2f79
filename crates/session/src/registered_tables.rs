//! Read-only tables that the embedding program gives to one session, such as data frames. They are planned and read as
//! files are.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_types::{Collation, ErrorCode, SqlError};

use crate::Session;
use crate::files::{FileSource, StatementFiles};

/// MySQL's limit for the name of a table, in characters.
const NAME_MAX: usize = 64;

/// The registered tables of a session.
#[derive(Default)]
pub(crate) struct RegisteredTables {
    /// By name in lower case.
    sources: BTreeMap<String, Arc<dyn FileSource>>,
    /// The same tables, with which each statement begins.
    files: Option<Box<StatementFiles>>,
}

impl RegisteredTables {
    pub(crate) fn files(&self) -> Option<&StatementFiles> {
        self.files.as_deref()
    }

    fn rebuild(&mut self) {
        self.files = None;
        for (name, source) in &self.sources {
            self.files.get_or_insert_default().add(name, Arc::clone(source));
        }
    }
}

/// Registers or replaces a table. `source` receives the collation that its text should have.
///
/// An unqualified name refers to it unless the default database has a table of that name, which is therefore refused.
pub fn register_table(
    session: &mut Session,
    name: &str,
    source: impl FnOnce(Collation) -> Arc<dyn FileSource>,
) -> Result<(), SqlError> {
    // A period or a slash would make it the location of a file.
    if !(1..=NAME_MAX).contains(&name.chars().count()) || name.contains(['.', '/']) {
        return Err(SqlError::with(ErrorCode::WrongTableName, &[&name]));
    }
    let (env, transaction) = crate::statements::SessionState::state(session);
    let schema = transaction.schema(env);
    if env.current_db.as_ref().is_some_and(|database| schema.table(database, name).is_some()) {
        return Err(SqlError::with(ErrorCode::TableExistsError, &[&name]));
    }
    let source = source(env.eval_context(transaction).utf8mb4_collation);
    env.registered_tables.sources.insert(name.to_lowercase(), source);
    env.registered_tables.rebuild();
    Ok(())
}

/// Removes a table, and returns whether it was registered.
pub fn unregister_table(session: &mut Session, name: &str) -> bool {
    let tables = &mut crate::statements::SessionState::state(session).0.registered_tables;
    let was_registered = tables.sources.remove(&name.to_lowercase()).is_some();
    tables.rebuild();
    was_registered
}
