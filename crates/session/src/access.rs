//! Which rights a statement needs on its tables, and what it tells those that lack them.

use tidewater_codec::TableId;
use tidewater_parser::ast;
use tidewater_planner::{AccessedTable, Plan, PlanError, TableAccess};
use tidewater_types::{SqlError, deeper};

use crate::error::from_plan;
use crate::privileges::{Privileges, Rights};
use crate::session::Session;

impl Session {
    /// The error of planning. Whether a table exists is told only to those who may use it.
    pub(crate) fn unless_told_too_much(&self, statement: &ast::Statement, error: &PlanError) -> SqlError {
        let privileges = self.privileges();
        let missing = match error {
            PlanError::NoSuchTable { database, table } => Some((database.as_str(), table.as_str())),
            PlanError::UnknownDatabase(database) => {
                named_table(statement, database).map(|table| (database.as_str(), table))
            }
            _ => None,
        };
        if privileges.is_unlimited() {
            return from_plan(error);
        }
        let (right, verb) = match statement {
            ast::Statement::Insert(_) => (Rights::INSERT, "INSERT"),
            ast::Statement::Update(_) => (Rights::UPDATE, "UPDATE"),
            ast::Statement::Delete(_) => (Rights::DELETE, "DELETE"),
            _ => (Rights::SELECT, "SELECT"),
        };
        let denied = missing.map(|(database, table)| privileges.check_table(database, table, right, verb));
        match denied {
            Some(Err(denied)) => denied,
            _ => from_plan(error),
        }
    }

    pub(crate) fn privileges_of_view(&self, view: TableId) -> Option<Privileges> {
        let account = self.definer_account(&self.schema().table_by_id(view)?.view.as_ref()?.definer).ok()?;
        let roles = self.db.accounts().default_roles_of(&account);
        Some(Privileges::new(self.db.accounts(), Some(account), &roles))
    }

    /// The rights a plan needs.
    pub(crate) fn check_access(&self, plan: &Plan) -> Result<(), SqlError> {
        let privileges = self.privileges();
        if privileges.is_unlimited() {
            return Ok(());
        }
        // What a statement does to a table comes before what it reads of it: the first right that is missing is told.
        let (read, written): (Vec<_>, Vec<_>) =
            plan.tables.iter().partition(|table| table.access == TableAccess::Select);
        for table in written.into_iter().chain(read) {
            let of_definer = table.through.and_then(|view| self.privileges_of_view(view));
            if self.temporary.find(&table.database, &table.table).is_some()
                || of_definer
                    .is_some_and(|definer| check_use(&definer, plan, table, Rights::SELECT, "SELECT").is_ok())
            {
                continue;
            }
            let (right, verb) = match table.access {
                TableAccess::Select => (Rights::SELECT, "SELECT"),
                TableAccess::Insert => (Rights::INSERT, "INSERT"),
                TableAccess::Update => (Rights::UPDATE, "UPDATE"),
                TableAccess::Delete => (Rights::DELETE, "DELETE"),
                TableAccess::Lock => {
                    let may_lock = |right| privileges.has_table(&table.database, &table.table, right);
                    if may_lock(Rights::UPDATE) || may_lock(Rights::DELETE) || may_lock(Rights::LOCK_TABLES) {
                        continue;
                    }
                    (Rights::UPDATE, "SELECT with locking clause")
                }
            };
            check_use(&privileges, plan, table, right, verb)?;
        }
        Ok(())
    }
}

/// A right on the table, or on each of its columns that the plan uses.
fn check_use(
    privileges: &Privileges,
    plan: &Plan,
    table: &AccessedTable,
    right: Rights,
    verb: &str,
) -> Result<(), SqlError> {
    let on_columns = privileges.on_columns(&[&table.database, &table.table]);
    if !on_columns.contains(right) {
        privileges.check_table(&table.database, &table.table, right, verb)?;
    }
    if on_columns.is_empty() {
        return Ok(());
    }
    // All uses, since ON DUPLICATE KEY UPDATE reads columns of a table that is only written.
    let is_own = |own: &AccessedTable| {
        (&own.database, &own.table, own.through) == (&table.database, &table.table, table.through)
    };
    plan.columns.iter().filter(|(own, _)| is_own(own)).try_for_each(|(own, column)| {
        let right = match own.access {
            TableAccess::Insert => Rights::INSERT,
            TableAccess::Update => Rights::UPDATE,
            _ => Rights::SELECT,
        };
        privileges.check_column([&table.database, &table.table, column], right)
    })
}

/// The first table of a statement that it names in this database.
fn named_table<'s>(statement: &'s ast::Statement, database: &str) -> Option<&'s str> {
    fn among<'s>(tables: &'s [ast::TableRef], database: &str) -> Option<&'s str> {
        tables.iter().find_map(|table| match table {
            ast::TableRef::Table(factor) => {
                let schema = factor.name.schema.as_ref()?;
                schema.eq_ignore_case(database).then(|| factor.name.name.as_str())
            }
            ast::TableRef::Derived(_) | ast::TableRef::Json(_) => None,
            ast::TableRef::Join(join) => [&join.left, &join.right]
                .into_iter()
                .find_map(|side| deeper(|| among(std::slice::from_ref(side), database))),
        })
    }
    match statement {
        ast::Statement::Query(query) => among(&query.as_select()?.from, database),
        ast::Statement::Delete(delete) => among(&delete.from, database),
        ast::Statement::Update(update) => among(&update.tables, database),
        ast::Statement::Insert(insert) => Some(insert.table.name.as_str()),
        _ => None,
    }
}
