//! Under LOCK TABLES, a statement may use only the locked tables, each under the name it was locked with, and each name
//! once.

use tidewater_parser::ast::{
    FlushTarget, Ident, LockTables, ObjectName, ProgramKind, Statement, TableFactor, TableRef,
};
use tidewater_parser::visit::{self, Visitor};
use tidewater_types::{ErrorCode, SqlError};

use super::expressions::planned_parts;
use crate::session::Session;
use crate::table_locks::{Mode, TableName};

/// A table as LOCK TABLES named it, or a table of a view that it named.
pub(crate) struct LockedName {
    pub(crate) table: TableName,
    pub(crate) alias: Ident,
    pub(crate) mode: Mode,
}

/// Checks the list of LOCK TABLES itself.
pub(crate) fn check_list(session: &Session, lock: &LockTables) -> Result<(), SqlError> {
    if !super::apply(session) {
        return Ok(());
    }
    let mut aliases = std::collections::BTreeSet::new();
    for named in &lock.tables {
        let alias = named.alias.as_ref().unwrap_or(&named.table.name);
        let database = session.env.names().database_name(named.table.schema.as_deref())?.to_lowercase();
        if database == "information_schema" {
            return Err(session.env.privileges().database_denied(&database));
        }
        if !aliases.insert((database, alias.0.clone())) {
            return Err(SqlError::with(ErrorCode::NonuniqTable, &[&alias.0]));
        }
    }
    Ok(())
}

pub(super) fn check(session: &Session, locked: &[LockedName], statement: &Statement) -> Result<(), SqlError> {
    if !is_exhaustive(session, locked) {
        return Ok(());
    }
    if is_forbidden(statement) {
        return Err(SqlError::with(ErrorCode::LockOrActiveTransaction, &[]));
    }
    let by_name = |name: &ObjectName, mode| take(session, &mut locked.iter().collect(), name, None, mode);
    super::redefined_tables(statement).into_iter().try_for_each(|name| by_name(name, Mode::Write))?;
    match statement {
        Statement::LoadData(load) => by_name(&load.table, Mode::Write)?,
        Statement::CreateTable(create) => {
            create.like.iter().try_for_each(|name| by_name(name, Mode::Read))?
        }
        Statement::Flush(flush) => {
            for target in &flush.what {
                let FlushTarget::Tables { tables, read_lock: false } = target else { continue };
                tables.iter().try_for_each(|name| by_name(name, Mode::Write))?;
                let is_writable = |table: &TableName| {
                    locked.iter().any(|lock| lock.table == *table && lock.mode == Mode::Write)
                };
                if let Some(lock) = locked.iter().find(|lock| tables.is_empty() && !is_writable(&lock.table))
                {
                    return Err(SqlError::with(ErrorCode::TableNotLockedForWrite, &[&lock.table.1]));
                }
            }
        }
        _ => {}
    }
    for mut part in planned_parts(statement) {
        let mut mode = if writes_first_table(&part) { Mode::Write } else { Mode::Read };
        let (mut used, mut unused) = (UsedTables(Vec::new()), locked.iter().collect());
        visit::walk(&mut part, &mut used);
        for (name, alias) in &used.0 {
            take(session, &mut unused, name, Some(alias), std::mem::replace(&mut mode, Mode::Read))?;
        }
    }
    Ok(())
}

/// Whether the list names every table that MySQL would let the session use. MySQL also locks the tables of triggers and
/// functions, and its locks follow RENAME and end with DROP. In those cases a table is refused only if using it would
/// mean waiting.
fn is_exhaustive(session: &Session, locked: &[LockedName]) -> bool {
    let schema = session.env.db.schema();
    let is_plain = |lock: &LockedName| {
        schema
            .table(&lock.table.0, &lock.table.1)
            .is_some_and(|table| lock.mode == Mode::Read || table.triggers.is_empty())
    };
    session.env.statement.host.is_none() && !locked.is_empty() && locked.iter().all(is_plain)
}

fn is_forbidden(statement: &Statement) -> bool {
    match statement {
        Statement::CreateProgram(program) | Statement::AlterProgram(program) => {
            program.kind != ProgramKind::Trigger
        }
        Statement::DropProgram(drop) => drop.kind != ProgramKind::Trigger,
        Statement::CreateDatabase(_)
        | Statement::AlterDatabase(_)
        | Statement::DropDatabase(_)
        | Statement::CreateView(_)
        | Statement::DropView(_)
        | Statement::Handler(_) => true,
        _ => false,
    }
}

/// Which tables of a join are written is known only after planning, and checked then.
fn writes_first_table(statement: &Statement) -> bool {
    match statement {
        Statement::Insert(_) => true,
        Statement::Update(update) => {
            update.with.is_none() && matches!(update.tables[..], [TableRef::Table(_)])
        }
        Statement::Delete(delete) => delete.with.is_none() && matches!(delete.from[..], [TableRef::Table(_)]),
        _ => false,
    }
}

/// Removes from `unused` the weakest lock that permits one use of a table. Without an alias, any lock on it will do.
fn take(
    session: &Session,
    unused: &mut Vec<&LockedName>,
    name: &ObjectName,
    alias: Option<&Ident>,
    mode: Mode,
) -> Result<(), SqlError> {
    let database = Ident(session.env.names().database_name(name.schema.as_deref())?);
    let needs_no_lock = crate::infoschema::is_virtual_database(&database)
        || session
            .transaction
            .newest_schema(&session.env)
            .table(&database, &name.name)
            .is_some_and(|table| table.id.is_temporary());
    if needs_no_lock {
        return Ok(());
    }
    let matching = unused.iter().enumerate().filter(|(_, lock)| {
        (lock.table.0.to_lowercase(), lock.table.1.to_lowercase()) == (database.lower(), name.name.lower())
            && alias.is_none_or(|alias| lock.alias.eq_ignore_case(alias))
    });
    let shown = &alias.unwrap_or(&name.name).0;
    match matching.map(|(at, lock)| (lock.mode < mode, lock.mode, at)).min() {
        None => Err(SqlError::with(ErrorCode::TableNotLocked, &[shown])),
        Some((true, ..)) => Err(SqlError::with(ErrorCode::TableNotLockedForWrite, &[shown])),
        Some((false, _, at)) => {
            unused.swap_remove(at);
            Ok(())
        }
    }
}

/// Each table with its alias, in the order of the text.
struct UsedTables(Vec<(ObjectName, Ident)>);

impl Visitor for UsedTables {
    fn table(&mut self, table: &mut TableFactor) {
        self.0.push((table.name.clone(), table.alias.as_ref().unwrap_or(&table.name.name).clone()));
    }
}
