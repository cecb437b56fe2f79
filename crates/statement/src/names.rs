//! Resolving the names of databases and tables for an account.

use std::sync::Arc;

use tidewater_accounts::{Privileges, Rights};
use tidewater_catalog::{DbInfo, InfoSchema, TableInfo};
use tidewater_parser::ast::ObjectName;
use tidewater_types::SqlError;

use crate::error::{no_database, no_such_table, unknown_database};

/// Resolves names against the current database, and rejects objects that the account may not see.
#[derive(Clone)]
#[non_exhaustive]
pub struct Names {
    /// What the account may do.
    pub privileges: Privileges,
    /// The default database.
    pub current_db: Option<Arc<str>>,
}

impl Names {
    /// Creates a resolver.
    pub fn new(privileges: Privileges, current_db: Option<Arc<str>>) -> Self {
        Self { privileges, current_db }
    }

    /// Requires SUPER or the dynamic privilege `name`.
    pub fn require_admin(&self, name: &str) -> Result<(), SqlError> {
        self.privileges.check_global(Rights::SUPER, name)
    }

    /// Fails with error 1044 unless the account has a privilege in the database.
    pub fn require_database(&self, database: &str) -> Result<(), SqlError> {
        let privileges = &self.privileges;
        if privileges.sees_database(database) { Ok(()) } else { Err(privileges.database_denied(database)) }
    }

    /// The current database's name, or 1046.
    pub fn database_name(&self, schema: Option<&str>) -> Result<String, SqlError> {
        match schema {
            Some(schema) => Ok(schema.to_owned()),
            None => self.current_db.as_deref().map(str::to_owned).ok_or_else(no_database),
        }
    }

    /// A database, or 1049.
    pub fn known_database(&self, schema: &InfoSchema, name: Option<&str>) -> Result<Arc<DbInfo>, SqlError> {
        let name = self.database_name(name)?;
        let database = schema.database(&name).ok_or_else(|| unknown_database(&name))?;
        self.require_database(database.name.lower())?;
        Ok(Arc::clone(database))
    }

    /// A table or view with the name of its database, or 1146.
    pub fn known_table(
        &self,
        schema: &InfoSchema,
        name: &ObjectName,
    ) -> Result<(String, Arc<TableInfo>), SqlError> {
        let database = self.database_name(name.schema.as_deref())?;
        let Some(info) = schema.database(&database) else {
            return Err(unknown_database(&database));
        };
        let table =
            schema.table(&database, &name.name).ok_or_else(|| no_such_table(&database, &name.name))?;
        let privileges = &self.privileges;
        if table.id.is_of_session() {
            return Ok((info.name.to_string(), Arc::clone(table)));
        }
        if !privileges.sees_table(info.name.lower(), table.name.lower()) {
            privileges.check_table(info.name.lower(), table.name.lower(), Rights::SELECT, "SELECT")?;
        }
        Ok((info.name.to_string(), Arc::clone(table)))
    }
}
