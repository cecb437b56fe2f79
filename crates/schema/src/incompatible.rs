//! Warnings about definitions that a MySQL replica of the binary log cannot hold.

use tidewater_catalog::{InfoSchema, TableInfo};
use tidewater_parser::ast::{AlterAction, ObjectName, Statement};
use tidewater_portable::{Effect, Incompatibility, check_database, check_program, check_table};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorDefinition, SqlError, Warning, WarningLevel};

use crate::program::{find, kind_of};

const STOPS_REPLICA: ErrorDefinition =
    ErrorDefinition::new(8900, b"HY000", "A MySQL replica will stop because of '%s': %s");
const DIFFERS_ON_REPLICA: ErrorDefinition =
    ErrorDefinition::new(8901, b"HY000", "'%s' will differ on a MySQL replica: %s");

/// While the binary log is on, warns of each incompatibility that a successful statement has added to the schema.
pub(crate) fn warn_of_incompatibilities(cx: &StatementContext, before: &InfoSchema, statement: &Statement) {
    if !cx.services.variables.is_on("log_bin") {
        return;
    }
    let after = cx.schema();
    let home = |name: &ObjectName| cx.database_name(name.schema.as_deref()).unwrap_or_default();
    let table = |old: &ObjectName, new: &ObjectName| {
        let [known, found] = [(before, old), (&*after, new)].map(|(schema, name)| {
            let home = home(name);
            schema.table(&home, &name.name).map(|table| check_table(schema, &home, table))
        });
        warn(cx, &home(new), &new.name, known, found);
    };
    match statement {
        Statement::CreateDatabase(create) => {
            let [known, found] = [before, &*after]
                .map(|schema| schema.database(&create.name).map(|info| check_database(info)));
            warn(cx, &create.name, &create.name, known, found);
        }
        Statement::CreateTable(create) => table(&create.name, &create.name),
        Statement::CreateView(create) => table(&create.name, &create.name),
        Statement::CreateSequence(create) => table(&create.name, &create.name),
        Statement::CreateIndex(create) => table(&create.table, &create.table),
        Statement::DropIndex(drop) => table(&drop.table, &drop.table),
        Statement::RenameTable(rename) => rename.renames.iter().for_each(|(old, new)| table(old, new)),
        Statement::AlterTable(alter) => {
            let new_name = alter.actions.iter().rev().find_map(|action| match action {
                AlterAction::RenameTable(name) => Some(name),
                _ => None,
            });
            table(&alter.table, new_name.unwrap_or(&alter.table));
        }
        Statement::CreateProgram(program) | Statement::AlterProgram(program) => {
            let (home, name) = (home(&program.name), &program.name.name);
            let [known, found] = [before, &*after].map(|schema| {
                find(schema, &home, kind_of(program.kind), name).1.map(|info| check_program(info))
            });
            warn(cx, &home, name, known, found);
        }
        _ => {}
    }
}

/// Does the same for a table that a statement other than `CREATE TABLE` creates. `schema` must include it.
pub(crate) fn warn_of_new_table(
    cx: &StatementContext,
    schema: &InfoSchema,
    database: &str,
    table: &TableInfo,
) {
    if cx.services.variables.is_on("log_bin") {
        warn(cx, database, table.name.as_str(), None, Some(check_table(schema, database, table)));
    }
}

/// `known` and `found` are the incompatibilities before and after the statement, if the object existed.
fn warn(
    cx: &StatementContext,
    database: &str,
    name: &str,
    known: Option<Vec<Incompatibility>>,
    found: Option<Vec<Incompatibility>>,
) {
    if ["mysql", "sys"].iter().any(|unlogged| database.eq_ignore_ascii_case(unlogged)) {
        return;
    }
    let known = known.unwrap_or_default();
    for incompatibility in found.into_iter().flatten().filter(|found| !known.contains(found)) {
        let stops = incompatibility.effect == Effect::Stops;
        let definition = if stops { STOPS_REPLICA } else { DIFFERS_ON_REPLICA };
        let SqlError { code, message, .. } = definition.with(&[&name, &incompatibility.reason]);
        if stops {
            // Migration frameworks rarely show the warnings of their statements.
            let reason = incompatibility.reason.as_str();
            tracing::warn!(database, object = name, reason, "a definition will stop MySQL replicas");
        }
        cx.warnings.push(Warning { level: WarningLevel::Warning, code, message });
    }
}
