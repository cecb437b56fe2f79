//! From the list of LOCK TABLES to the tables to lock.

use std::sync::Arc;

use tidewater_accounts::{Rights, is_virtual_database};
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{Ident, LockTables, ObjectName, Query, QueryBody, Statement, TableLockKind};
use tidewater_statement::{Names, Planned, WarningList};
use tidewater_types::{ErrorCode, SqlError, Warning};

use crate::plan_tables::{TriggerTables, implied_tables, strongest};
use crate::table_locks::{Mode, TableName, Tables};

/// The tables that a session wants to lock.
pub struct LockRequest {
    pub(crate) tables: Tables,
    /// What triggers and foreign keys add. These locks block other sessions, but do not restrict the holder.
    implied: Tables,
    /// What statements may use; empty if they are not restricted.
    pub(crate) names: Vec<LockedName>,
}

/// A table as LOCK TABLES named it, or a table of a view that it named.
pub(crate) struct LockedName {
    pub(crate) table: TableName,
    pub(crate) alias: Ident,
    pub(crate) mode: Mode,
}

impl From<Tables> for LockRequest {
    /// Creates a request that does not restrict the session to the locked tables.
    fn from(tables: Tables) -> Self {
        Self { tables, implied: Tables::new(), names: Vec::new() }
    }
}

impl LockRequest {
    /// Checks the list of LOCK TABLES itself.
    pub fn check_list(names: &Names, lock: &LockTables) -> Result<(), SqlError> {
        let mut aliases = std::collections::BTreeSet::new();
        for named in &lock.tables {
            let alias = named.alias.as_ref().unwrap_or(&named.table.name);
            let database = names.database_name(named.table.schema.as_deref())?.to_lowercase();
            if database == "information_schema" {
                return Err(names.privileges.database_denied(&database));
            }
            if !aliases.insert((database, alias.0.clone())) {
                return Err(SqlError::with(ErrorCode::NonuniqTable, &[&alias.0]));
            }
        }
        Ok(())
    }

    /// Resolves the list in `schema`, which includes the session's temporary tables. `plan` plans a query on a view.
    pub fn resolve(
        names: &Names,
        warnings: &WarningList,
        schema: &InfoSchema,
        lock: &LockTables,
        mut plan: impl FnMut(&Statement) -> Result<Planned, SqlError>,
    ) -> Result<Self, SqlError> {
        let (mut locked, mut locks_all) = (Vec::new(), true);
        for named in &lock.tables {
            let mode = if matches!(named.kind, TableLockKind::Read | TableLockKind::ReadLocal) {
                Mode::Read
            } else {
                Mode::Write
            };
            let tables = tables_to_lock(names, warnings, schema, &named.table, &mut plan)?;
            let mut alias = named.alias.clone();
            locks_all &= !tables.is_empty();
            for table in tables {
                locked.push(LockedName {
                    alias: alias.take().unwrap_or_else(|| (&*table.1).into()),
                    table,
                    mode,
                });
            }
        }
        let is_shared = |name: &&LockedName| {
            schema.table(&name.table.0, &name.table.1).is_none_or(|table| !table.id.is_of_session())
        };
        let tables = strongest(locked.iter().filter(is_shared).map(|name| (name.table.clone(), name.mode)));
        // A table that was named but not locked must stay usable.
        Ok(Self { names: if locks_all { locked } else { Vec::new() }, ..Self::from(tables) })
    }

    /// Adds the tables that writes can reach through triggers and foreign keys, if the account may lock them.
    #[doc(hidden)]
    pub fn add_implied(&mut self, names: &Names, stored: &InfoSchema, of_triggers: &TriggerTables<'_>) {
        self.implied = implied_tables(stored, &self.tables, of_triggers);
        self.implied.retain(|(database, _), _| names.privileges.has_database(database, Rights::LOCK_TABLES));
    }

    /// The lock on a table of the list, which a trigger or foreign key may have made stronger.
    pub(crate) fn mode_of_named(&self, name: &TableName) -> Option<Mode> {
        self.tables.get(name).map(|named| *named.max(self.implied.get(name).unwrap_or(named)))
    }

    /// Returns the named and the implied tables.
    pub(crate) fn all(&self) -> Tables {
        strongest(self.tables.clone().into_iter().chain(self.implied.clone()))
    }
}

/// A table, or a view with the tables below it.
fn tables_to_lock(
    names: &Names,
    warnings: &WarningList,
    schema: &InfoSchema,
    name: &ObjectName,
    plan: impl FnOnce(&Statement) -> Result<Planned, SqlError>,
) -> Result<Vec<TableName>, SqlError> {
    let (database, table) = names.known_table(schema, name)?;
    if table.id.is_temporary() || table.is_virtual() {
        return Ok(Vec::new());
    }
    let mut tables = vec![(Arc::<str>::from(database), table.name.as_str().into())];
    if table.is_view() {
        let query = Statement::Query(Box::new(Query::of(QueryBody::Table(name.clone()))));
        // A view that has lost its tables has none to lock.
        let below = plan(&query).map(|planned| planned.plan.tables.clone()).unwrap_or_default();
        tables.extend(
            below
                .into_iter()
                .filter(|table| !is_virtual_database(&table.database))
                .map(|table| (table.database, table.table)),
        );
    }
    if let Some(denied) = tables
        .iter()
        .find_map(|(database, _)| names.privileges.check_database(database, Rights::LOCK_TABLES).err())
    {
        // Accounts that could dump and load before tables were locked still can.
        warnings.push(Warning::new(
            ErrorCode::DbaccessDeniedError,
            format!("'{}' is not locked: {}", table.name, denied.message),
        ));
        tables.clear();
    }
    Ok(tables)
}
