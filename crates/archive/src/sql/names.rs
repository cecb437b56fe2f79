//! The constraints and triggers of a restored table, whose names must be unique in its database.

use tidewater_catalog::{CiName, DbInfo, TableInfo};
use tidewater_statement::StatementContext;

use super::statements::warn;

const NAME_CHARACTERS_MAX: usize = 64;

/// Keeps a copy under another name from acting on other tables, which its triggers and foreign keys would do.
pub(super) fn detach(cx: &StatementContext, database: &DbInfo, table: &mut TableInfo, copy: &str) {
    for trigger in std::mem::take(&mut table.triggers) {
        warn(cx, format!("Trigger '{}' was not restored for the copy '{copy}'", trigger.name));
    }
    table.foreign_keys.retain(|key| {
        let is_internal = key.ref_schema == database.name && key.ref_table == table.name;
        if !is_internal {
            warn(cx, format!("Foreign key '{}' was not restored for the copy '{copy}'", key.name));
        }
        is_internal
    });
}

/// Generates names for the constraints whose own names are taken. A `copy` leaves all names to its original.
pub(super) fn rename_constraints(
    cx: &StatementContext,
    database: &DbInfo,
    table: &mut TableInfo,
    copy: Option<&str>,
) {
    let (schema, owner) = (cx.services.schema(), copy.unwrap_or(table.name.as_str()).to_owned());
    let others = || schema.tables(database.name.lower());
    let rename = |kind: &str, infix: &str, names: Vec<&mut CiName>, taken: Vec<&CiName>| {
        let mut used: Vec<CiName> = names.iter().map(|name| CiName::clone(name)).collect();
        for name in names.into_iter().filter(|name| copy.is_some() || taken.contains(&&**name)) {
            let mut candidates = (1..).map(|number| generated_name(&owner, infix, number));
            let free = candidates.find(|it| !used.contains(it) && !taken.contains(&it));
            let free = free.expect("finitely many names are taken");
            if copy.is_none() {
                warn(cx, format!("{kind} '{name}' was restored as '{free}': another table uses that name"));
            }
            used.push(free.clone());
            *name = free;
        }
    };
    rename(
        "Check constraint",
        "chk",
        table.checks.iter_mut().map(|check| &mut check.name).collect(),
        others().flat_map(|other| &other.checks).map(|check| &check.name).collect(),
    );
    rename(
        "Foreign key",
        "ibfk",
        table.foreign_keys.iter_mut().map(|key| &mut key.name).collect(),
        others().flat_map(|other| &other.foreign_keys).map(|key| &key.name).collect(),
    );
}

fn generated_name(table: &str, infix: &str, number: u64) -> CiName {
    let suffix = format!("_{infix}_{number}");
    let length = NAME_CHARACTERS_MAX - suffix.len();
    format!("{table:.length$}{suffix}").into()
}
