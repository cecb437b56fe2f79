//! Matches the names in a statement with local objects.
//!
//! Names are not case-sensitive here. On a source with `lower_case_table_names = 0` they are, so a local object whose
//! name differs in case is not the one that the statement means.

use std::collections::BTreeMap;

use tidewater_binlog_client::QueryEvent;
use tidewater_catalog::InfoSchema;
use tidewater_parser::ast::{AlterAction, ObjectName, ProgramKind, Statement, TableConstraint, TableFactor};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_types::SqlError;

use super::local::Local;
use crate::failure::fatal;
use crate::filter::Filter;

/// The local schema as the source would read it.
struct Objects<'a> {
    filter: &'a Filter,
    schema: &'a InfoSchema,
    database: String,
}

/// Fails if a database, or a table in it, exists here under a name that the source takes for another.
pub(crate) fn check_spelling(
    filter: &Filter,
    schema: &InfoSchema,
    database: &str,
    table: Option<&str>,
) -> Result<(), SqlError> {
    // The user chose the name of a rewritten database, and the last one is never case-sensitive.
    let is_exempt =
        filter.source_name(database) != database || database.eq_ignore_ascii_case("information_schema");
    match (schema.database(database), table.and_then(|table| Some((table, schema.table(database, table)?)))) {
        (Some(local), _) if !is_exempt && !filter.is_same(local.name.as_str(), database) => {
            Err(collision(database, local.name.as_str()))
        }
        (_, Some((table, local))) if !local.is_virtual() && !filter.is_same(local.name.as_str(), table) => {
            Err(collision(&format!("{database}.{table}"), &format!("{database}.{}", local.name)))
        }
        _ => Ok(()),
    }
}

/// Removes the names that the source did not find, and returns false if none is left. Fails on a collision.
pub(super) fn resolve(
    filter: &Filter,
    schema: &InfoSchema,
    query: &QueryEvent,
    local: &mut Local,
) -> Result<bool, SqlError> {
    let objects = Objects { filter, schema, database: local.database.clone() };
    let (is_left, has_changed) = match &mut local.statement {
        Statement::DropTable(drop) => objects.retain(&mut drop.tables, drop.if_exists || query.if_exists)?,
        Statement::DropView(drop) => objects.retain(&mut drop.views, drop.if_exists || query.if_exists)?,
        Statement::DropSequence(drop) => {
            objects.retain(&mut drop.names, drop.if_exists || query.if_exists)?
        }
        Statement::DropDatabase(drop) if drop.if_exists || query.if_exists => {
            (schema.database(&drop.name).is_some() && objects.check_database(&drop.name).is_ok(), false)
        }
        Statement::DropProgram(drop) => {
            let database = objects.home(&drop.name);
            // Only MariaDB's triggers have case-sensitive names.
            let is_other = schema.trigger(database, &drop.name.name).is_some_and(|(_, trigger)| {
                drop.kind == ProgramKind::Trigger
                    && query.is_mariadb
                    && !filter.is_same(trigger.name.as_str(), &drop.name.name)
            });
            (
                !is_other && schema.database(database).is_some() && objects.check_database(database).is_ok(),
                false,
            )
        }
        Statement::RenameTable(rename) => {
            let count = rename.renames.len();
            rename.renames = objects.renames(std::mem::take(&mut rename.renames), query)?;
            (!rename.renames.is_empty(), rename.renames.len() != count)
        }
        Statement::AlterTable(alter) if query.if_exists && !objects.exists(&alter.table) => (false, false),
        _ => objects.check_statement(local, query).map(|()| (true, false))?,
    };
    if is_left && has_changed {
        local.print();
    }
    Ok(is_left)
}

impl Objects<'_> {
    fn check_statement(&self, local: &Local, query: &QueryEvent) -> Result<(), SqlError> {
        use Statement as S;
        let table = match &local.statement {
            S::CreateDatabase(create) => return self.check_database(&create.name),
            S::AlterDatabase(alter) => {
                return self.check_database(alter.name.as_deref().unwrap_or(&self.database));
            }
            S::DropDatabase(drop) => return self.check_database(&drop.name),
            S::CreateProgram(program) | S::AlterProgram(program) => match &program.firing {
                Some(firing) => &firing.table,
                None => return self.check_database(self.home(&program.name)),
            },
            S::CreateTable(create) => {
                create.like.iter().try_for_each(|model| self.check(model))?;
                &create.name
            }
            S::CreateView(view) => {
                let mut tables = TableNames(Vec::new());
                walk(&mut S::Query(view.query.clone()), &mut tables);
                tables.0.iter().try_for_each(|table| self.check(table))?;
                &view.name
            }
            S::AlterTable(alter) => &alter.table,
            S::TruncateTable(table) => table,
            S::CreateIndex(create) => &create.table,
            S::DropIndex(drop) => &drop.table,
            S::CreateSequence(sequence) | S::AlterSequence(sequence) => &sequence.name,
            _ => return Ok(()),
        };
        self.check(table)?;
        for action in local.actions() {
            match action {
                AlterAction::RenameTable(to) => drop(self.renames(vec![(table.clone(), to.clone())], query)?),
                AlterAction::ExchangePartition { table, .. } => self.check(table)?,
                _ => {}
            }
        }
        for constraint in local.constraints() {
            let TableConstraint::ForeignKey(key) = constraint else { continue };
            let parent = &key.references.table;
            let database = parent.schema.as_deref().unwrap_or(self.home(table));
            check_spelling(self.filter, self.schema, database, Some(&parent.name))?;
        }
        Ok(())
    }

    /// Returns whether a name is left, and whether one was removed.
    fn retain(&self, names: &mut Vec<ObjectName>, may_be_missing: bool) -> Result<(bool, bool), SqlError> {
        let count = names.len();
        names.retain(|name| !may_be_missing || self.exists(name));
        names.iter().try_for_each(|name| self.check(name))?;
        Ok((!names.is_empty(), names.len() != count))
    }

    /// Each rename sees the result of those before it.
    fn renames(
        &self,
        renames: Vec<(ObjectName, ObjectName)>,
        query: &QueryEvent,
    ) -> Result<Vec<(ObjectName, ObjectName)>, SqlError> {
        let key = |name: &ObjectName| (self.home(name).to_lowercase(), name.name.lower());
        // The spelling of each name that has been taken, and `None` for one that has been freed.
        let (mut changed, mut kept) = (BTreeMap::<_, Option<String>>::new(), Vec::new());
        for (from, to) in renames {
            let exists = match changed.get(&key(&from)) {
                Some(taken) => taken.as_ref().is_some_and(|taken| self.filter.is_same(taken, &from.name)),
                None => self.exists(&from),
            };
            if !exists && query.if_exists {
                continue;
            }
            if changed.insert(key(&from), None).is_none() {
                self.check(&from)?;
            }
            match changed.insert(key(&to), Some(to.name.0.clone())) {
                Some(_) => self.check_database(self.home(&to))?,
                None => self.check(&to)?,
            }
            kept.push((from, to));
        }
        Ok(kept)
    }

    fn home<'n>(&'n self, name: &'n ObjectName) -> &'n str {
        name.schema.as_deref().unwrap_or(&self.database)
    }

    fn exists(&self, name: &ObjectName) -> bool {
        self.schema.table(self.home(name), &name.name).is_some() && self.check(name).is_ok()
    }

    fn check(&self, name: &ObjectName) -> Result<(), SqlError> {
        check_spelling(self.filter, self.schema, self.home(name), Some(&name.name))
    }

    fn check_database(&self, name: &str) -> Result<(), SqlError> {
        check_spelling(self.filter, self.schema, name, None)
    }
}

struct TableNames(Vec<ObjectName>);

impl Visitor for TableNames {
    fn table(&mut self, table: &mut TableFactor) {
        self.0.push(table.name.clone());
    }
}

fn collision(logged: &str, local: &str) -> SqlError {
    fatal(format!(
        "the source's '{logged}' and the local '{local}' differ only in case, so they are two objects on the source \
         but one here; filter '{logged}' out, or rename the local one if they are meant to be the same"
    ))
}
