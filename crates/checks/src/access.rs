//! Which rights a statement needs on its tables, and what it tells those that lack them.

use tidewater_accounts::{AccountName, Accounts, Privileges, Rights};
use tidewater_catalog::{Definer, InfoSchema};
use tidewater_codec::TableId;
use tidewater_parser::ast;
use tidewater_planner::{AccessedTable, Plan, PlanError, TableAccess};
use tidewater_statement::Planned;
use tidewater_statement::error::from_plan;
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError, deeper};

use crate::SessionView;

const VIEW_NOT_EXPLAINABLE: ErrorDefinition = ErrorDefinition::new(
    1345,
    b"HY000",
    "EXPLAIN/SHOW can not be issued; lacking privileges for underlying table",
);

/// The error of planning. Whether a table exists is told only to those who may use it.
pub fn plan_error(session: &dyn SessionView, statement: &ast::Statement, error: &PlanError) -> SqlError {
    let privileges = session.privileges();
    if let PlanError::NotInsertable { .. } | PlanError::NotUpdatable { .. } = error
        && named_table(statement, "information_schema").is_some()
    {
        return privileges.database_denied("information_schema");
    }
    if let PlanError::UnknownVariable(name) = error
        && let Err(denied) = privileges.check_variable(&name.to_lowercase())
    {
        return denied;
    }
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

/// Runs a check with the privileges that count: inside a view with SQL SECURITY DEFINER only those of its definer.
/// A failure there does not name the object, which is part of the view's definition.
pub fn check_within(
    session: &dyn SessionView,
    view: Option<TableId>,
    check: impl FnOnce(&Privileges) -> Result<(), SqlError>,
) -> Result<(), SqlError> {
    let Some(view) = view else { return check(&session.privileges()) };
    let account = view_definer(session, view)?;
    let roles = session.accounts().default_roles_of(&account);
    check(&Privileges::new(session.accounts(), Some(account), &roles))
        .map_err(|_| invalid_view(&session.schema(), view))
}

/// Returns the account that a DEFINER clause names, or error 1449.
pub fn definer_account(
    accounts: &Accounts,
    Definer { user, host }: &Definer,
) -> Result<AccountName, SqlError> {
    // As in MySQL, the definer's host is matched like a client's.
    let by_pattern = || accounts.matching(user, host).filter(|account| account.user == *user);
    let account = accounts
        .find(user, host)
        .or_else(by_pattern)
        .ok_or_else(|| SqlError::with(ErrorCode::NoSuchUser, &[user, host]))?;
    Ok((account.user.clone(), account.host.clone()))
}

/// Returns the account that defined a view.
pub fn view_definer(session: &dyn SessionView, id: TableId) -> Result<AccountName, SqlError> {
    let schema = session.schema();
    let view = schema.table_by_id(id).and_then(|table| table.view.as_ref());
    definer_account(&session.accounts(), &view.ok_or_else(|| invalid_view(&schema, id))?.definer)
}

/// The rights a plan needs.
pub fn check_access(session: &dyn SessionView, plan: &Plan) -> Result<(), SqlError> {
    let privileges = session.privileges();
    if !privileges.is_unlimited() {
        // The first missing privilege is reported, and those for writing come first.
        let own = plan.tables.iter().filter(|table| table.through.is_none());
        let (read, written): (Vec<_>, Vec<_>) = own.partition(|table| table.access == TableAccess::Select);
        for table in written.into_iter().chain(read) {
            if !session.has_temporary_table(&table.database, &table.table) {
                check_table_access(&privileges, plan, table)?;
            }
        }
    }
    // The right to lock the rows of a view is a right on the view alone.
    let mut in_views =
        plan.tables.iter().filter(|table| table.through.is_some() && table.access != TableAccess::Lock);
    in_views.try_for_each(|table| {
        check_within(session, table.through, |definer| check_table_access(definer, plan, table))
    })
}

/// A plan reveals the definitions of its views and the statistics of their tables.
pub fn check_explainable(privileges: &Privileges, planned: &Planned) -> Result<(), SqlError> {
    let is_hidden = |table: &AccessedTable| {
        let lacks = |right| !privileges.has_table(&table.database, &table.table, right);
        let is_view = planned.schema.table(&table.database, &table.table).is_some_and(|info| info.is_view());
        (is_view && lacks(Rights::SHOW_VIEW)) || (table.through.is_some() && lacks(Rights::SELECT))
    };
    if planned.plan.tables.iter().any(is_hidden) { Err(VIEW_NOT_EXPLAINABLE.with(&[])) } else { Ok(()) }
}

fn invalid_view(schema: &InfoSchema, view: TableId) -> SqlError {
    let names =
        schema.located_table(view).map(|(database, view)| (database.to_string(), view.name.to_string()));
    let (database, view) = names.unwrap_or_default();
    from_plan(&PlanError::InvalidView { database, view })
}

fn check_table_access(privileges: &Privileges, plan: &Plan, table: &AccessedTable) -> Result<(), SqlError> {
    let has = |right| privileges.has_table(&table.database, &table.table, right);
    let (right, verb) = match table.access {
        TableAccess::Select => (Rights::SELECT, "SELECT"),
        TableAccess::Insert => (Rights::INSERT, "INSERT"),
        TableAccess::Update => (Rights::UPDATE, "UPDATE"),
        TableAccess::Delete => (Rights::DELETE, "DELETE"),
        TableAccess::Lock if has(Rights::UPDATE) || has(Rights::DELETE) || has(Rights::LOCK_TABLES) => {
            return Ok(());
        }
        TableAccess::Lock => (Rights::UPDATE, "SELECT with locking clause"),
    };
    check_use(privileges, plan, table, right, verb)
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
    if on_columns.is_empty()
        && (right == Rights::SELECT || privileges.has_table(&table.database, &table.table, Rights::SELECT))
    {
        return Ok(());
    }
    // A table that is written needs SELECT for the columns that the statement reads.
    let is_own = |own: &AccessedTable| {
        (&own.database, &own.table, own.through) == (&table.database, &table.table, table.through)
            && (own.access == table.access || own.access == TableAccess::Select)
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
        ast::Statement::Insert(insert) => {
            insert.table.schema.as_ref()?.eq_ignore_case(database).then(|| insert.table.name.as_str())
        }
        _ => None,
    }
}
