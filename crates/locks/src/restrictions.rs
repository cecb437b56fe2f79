//! Under LOCK TABLES, a statement may use only the locked tables, each under the name it was locked with, and each name
//! once.

use tidewater_accounts::is_virtual_database;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{
    AlterAction, FlushTarget, Ident, ObjectName, ProgramKind, Statement, TableFactor, TableRef,
};
use tidewater_parser::visit::{self, Visitor};
use tidewater_statement::Names;
use tidewater_types::{ErrorCode, SqlError};

use crate::request::LockedName;
use crate::session::SessionLocks;
use crate::table_locks::{Mode, TableName};

/// Checks a statement against the session's LOCK TABLES. `stored` is the newest schema, `visible` the same with the
/// session's temporary tables, and `parts` the queries and DML that the statement contains.
pub fn check_locked_tables(
    locks: &SessionLocks,
    names: &Names,
    stored: &InfoSchema,
    visible: &InfoSchema,
    statement: &Statement,
    parts: impl FnOnce(&Statement) -> Vec<Statement>,
) -> Result<(), SqlError> {
    let locked = locks.names();
    if !is_exhaustive(stored, locked) {
        return Ok(());
    }
    if is_forbidden(statement) {
        return Err(SqlError::with(ErrorCode::LockOrActiveTransaction, &[]));
    }
    let by_name =
        |name: &ObjectName, mode| take(names, visible, &mut locked.iter().collect(), name, None, mode);
    redefined_tables(statement).into_iter().try_for_each(|name| by_name(name, Mode::Write))?;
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
    for mut part in parts(statement) {
        let mut mode = if writes_first_table(&part) { Mode::Write } else { Mode::Read };
        let (mut used, mut unused) = (UsedTables(Vec::new()), locked.iter().collect());
        visit::walk(&mut part, &mut used);
        for (name, alias) in &used.0 {
            take(names, visible, &mut unused, name, Some(alias), std::mem::replace(&mut mode, Mode::Read))?;
        }
    }
    Ok(())
}

/// Whether the list names every table that MySQL would let the session use. MySQL also locks the tables of triggers and
/// functions, and its locks follow RENAME and end with DROP. In those cases a table is refused only if using it would
/// mean waiting.
fn is_exhaustive(schema: &InfoSchema, locked: &[LockedName]) -> bool {
    let is_plain = |lock: &LockedName| {
        schema
            .table(&lock.table.0, &lock.table.1)
            .is_some_and(|table| lock.mode == Mode::Read || table.triggers.is_empty())
    };
    !locked.is_empty() && locked.iter().all(is_plain)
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
    names: &Names,
    schema: &InfoSchema,
    unused: &mut Vec<&LockedName>,
    name: &ObjectName,
    alias: Option<&Ident>,
    mode: Mode,
) -> Result<(), SqlError> {
    let database = Ident(names.database_name(name.schema.as_deref())?);
    let needs_no_lock = is_virtual_database(&database)
        || (database.as_str() == tidewater_parser::ast::FILE_DATABASE
            && schema.table(&database, &name.name).is_none())
        || schema.table(&database, &name.name).is_some_and(|table| table.id.is_temporary());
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

/// The tables that a statement creates, alters, renames, empties or drops.
fn redefined_tables(statement: &Statement) -> Vec<&ObjectName> {
    match statement {
        Statement::CreateTable(create) if statement.commits_implicitly() => vec![&create.name],
        Statement::DropTable(drop) if statement.commits_implicitly() => drop.tables.iter().collect(),
        Statement::AlterTable(alter) => {
            let exchanged = alter.actions.iter().filter_map(|action| match action {
                AlterAction::ExchangePartition { table, .. } => Some(table),
                _ => None,
            });
            std::iter::once(&alter.table).chain(exchanged).collect()
        }
        Statement::TruncateTable(name) => vec![name],
        Statement::CreateIndex(create) => vec![&create.table],
        Statement::DropIndex(drop) => vec![&drop.table],
        Statement::CreateProgram(create) => create.firing.iter().map(|firing| &firing.table).collect(),
        Statement::RenameTable(rename) => {
            // A name that an earlier pair introduces is not a table yet.
            let pairs = &rename.renames;
            let existing = pairs.iter().enumerate().filter(|(at, (from, _))| {
                pairs[..*at].iter().all(|(_, to)| !to.name.eq_ignore_case(&from.name))
            });
            existing.map(|(_, (from, _))| from).collect()
        }
        _ => Vec::new(),
    }
}
