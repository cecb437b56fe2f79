//! The privileges that a clone requires, and the changes that keep it from acting on its parent or with the privileges
//! of other accounts.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_catalog::{CiName, Definer, ProgramInfo, ProgramKind, TableInfo};
use tidewater_ddl::internal::{DatabaseClone, Source};
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError, SqlMode, Warning};

use super::qualifiers::Qualifiers;
use crate::flashback::move_sequence_defaults;

/// The account must be able to read each definition in the parent, and to create it in the branch.
pub(super) fn check_rights(cx: &StatementContext, source: &Source, name: &str) -> Result<(), SqlError> {
    let (mut read, mut create) = (Rights::SELECT, Rights::CREATE);
    for table in source.tables() {
        if table.is_view() {
            (read, create) = (read | Rights::SHOW_VIEW, create | Rights::CREATE_VIEW);
        }
        if !table.triggers.is_empty() {
            (read, create) = (read | Rights::TRIGGER, create | Rights::TRIGGER);
        }
    }
    for program in &source.programs {
        if program.kind == ProgramKind::Event {
            (read, create) = (read | Rights::EVENT, create | Rights::EVENT);
            continue;
        }
        create |= Rights::CREATE_ROUTINE;
        if !cx.privileges.has_defined(program) && !cx.privileges.has_dynamic("SHOW_ROUTINE") {
            cx.privileges.check_global(Rights::SELECT, "SELECT or SHOW_ROUTINE")?;
        }
    }
    cx.privileges.check_database(source.database.name.lower(), read)?;
    cx.privileges.check_database(&name.to_lowercase(), create)
}

/// Adapts the definitions of a clone, with a warning for each difference in behavior.
pub(super) fn isolate(cx: &StatementContext, source: &Source, clone: &mut DatabaseClone) {
    let (parent, branch) = (&source.database.name, &clone.database.name);
    let objects = source.tables().map(|table| &table.name).chain(source.programs.iter().map(|own| &own.name));
    let columns = source.tables().flat_map(|table| &table.columns).map(|column| &column.name);
    let qualifiers = Qualifiers::new(parent, branch, objects.chain(&source.materialized_views), columns);
    let adapter = Adapter { cx, parent, branch, qualifiers };
    for name in &source.materialized_views {
        adapter.warn(format!("Materialized view '{name}' was not cloned"));
    }
    for cloned in &mut clone.tables {
        adapter.table(&mut cloned.table);
    }
    for program in &mut clone.programs {
        adapter.program(program);
    }
}

struct Adapter<'a> {
    cx: &'a StatementContext,
    parent: &'a CiName,
    branch: &'a CiName,
    qualifiers: Qualifiers,
}

impl Adapter<'_> {
    fn table(&self, table: &mut TableInfo) {
        let name = table.name.clone();
        table.foreign_keys.retain_mut(|key| {
            let is_internal = key.ref_schema == *self.parent;
            if is_internal {
                key.ref_schema = self.branch.clone();
            } else {
                // The rows of a branch must not prevent deletions elsewhere.
                self.warn(format!(
                    "Foreign key '{}' of table '{name}' was not cloned: it refers to another database",
                    key.name
                ));
            }
            is_internal
        });
        for (index, ..) in table.vector_indexes() {
            self.warn(format!("Vector index '{}' of table '{name}' was not cloned", index.name));
        }
        table.indices.retain(|index| index.vector_metric().is_none());
        table.refresh_key_flags();
        if let Some(ttl) = table.ttl.as_mut().filter(|ttl| ttl.enabled) {
            ttl.enabled = false;
            self.warn(format!("TTL of table '{name}' is disabled in the branch"));
        }
        move_sequence_defaults(table, self.parent, self.branch);
        if let Some(view) = &mut table.view {
            self.text(&name, &mut view.select, SqlMode::empty());
            self.definer(&name, &mut view.definer);
        }
        for trigger in &mut table.triggers {
            self.program(Arc::make_mut(trigger));
        }
    }

    fn program(&self, program: &mut ProgramInfo) {
        let mode = program.sql_mode.parse().unwrap_or(SqlMode::empty());
        self.text(&program.name, &mut program.body, mode);
        self.definer(&program.name, &mut program.definer);
        if let Some(schedule) = program.schedule.as_mut().filter(|schedule| !schedule.disabled) {
            schedule.disabled = true;
            self.warn(format!("Event '{}' is disabled in the branch", program.name));
        }
    }

    fn text(&self, owner: &CiName, sql: &mut String, mode: SqlMode) {
        if !self.qualifiers.replace(sql, mode) {
            self.warn(format!("The definition of '{owner}' may still refer to database '{}'", self.parent));
        }
    }

    /// An account with privileges on the branch can change the tables and routines that a definer's code uses.
    fn definer(&self, owner: &CiName, definer: &mut Definer) {
        let Some((user, host)) = &self.cx.privileges.account else { return };
        let is_own = definer.user == *user && definer.host == *host;
        if !is_own && self.cx.privileges.check_definer(&definer.user, &definer.host).is_err() {
            *definer = Definer { user: user.clone(), host: host.clone() };
            self.warn(format!("The definer of '{owner}' in the branch is the current user"));
        }
    }

    fn warn(&self, message: String) {
        self.cx.warnings.push(Warning::new(ErrorCode::UnknownError, message));
    }
}
