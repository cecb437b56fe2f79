//! The statements between two versions of a database's routines and events, or of a table's triggers.

use std::sync::Arc;

use tidewater_catalog::{CiName, ProgramInfo};
use tidewater_portable::printable_program;
use tidewater_types::Collation;

use super::{Difference, default_charset, quoted};

impl Difference<'_> {
    /// Logs the changes of stored programs. `table` is that of triggers, and otherwise empty.
    pub(super) fn programs(
        &mut self,
        database: &CiName,
        table: &str,
        before: &[Arc<ProgramInfo>],
        after: &[Arc<ProgramInfo>],
    ) {
        if !are_same(before, after) {
            self.compare_programs(database, table, before, after);
        }
    }

    /// Recreates each program whose printed text differs between the two schemas.
    pub(super) fn compare_programs(
        &mut self,
        database: &CiName,
        table: &str,
        before: &[Arc<ProgramInfo>],
        after: &[Arc<ProgramInfo>],
    ) {
        let [before, after] = [(self.old, before), (self.new, after)].map(|(schema, programs)| {
            programs
                .iter()
                .map(|program| printable_program(schema, database.as_str(), program))
                .collect::<Vec<_>>()
        });
        for program in before.iter().filter(|program| !after.contains(program)) {
            self.statement(database, format!("DROP {} IF EXISTS {}", program.kind, quoted(&program.name)));
        }
        for (position, program) in after.iter().enumerate().filter(|(_, program)| !before.contains(program)) {
            let mut program = program.clone();
            let next = after[position..]
                .iter()
                .find(|other| !table.is_empty() && other.firing == program.firing && before.contains(other));
            if let Some(next) = next {
                program.body = format!("PRECEDES {} {}", quoted(&next.name), program.body);
            }
            self.create_program(database, table, program);
        }
    }

    fn create_program(&mut self, database: &CiName, table: &str, program: ProgramInfo) {
        // Variables take the collation that the database has when MySQL creates the program.
        let current = self.new.database(database.lower()).map(|home| home.default_collation());
        let original = Collation::from_name(&program.database_collation);
        let differing = original.zip(current).filter(|(original, current)| original != current);
        if let Some((original, _)) = differing {
            self.set_database_collation(database, original);
        }
        let change = self.statement(database, program.create_statement(table));
        change.sql_mode = program.sql_mode.parse().unwrap_or(change.sql_mode);
        change.collation = Collation::from_name(&program.collation).unwrap_or(change.collation);
        if let Some(schedule) = program.schedule {
            change.time_zone = schedule.time_zone;
        }
        if let Some((_, current)) = differing {
            self.set_database_collation(database, current);
        }
    }

    fn set_database_collation(&mut self, database: &CiName, collation: Collation) {
        let sql = format!("ALTER DATABASE {} {}", quoted(database), default_charset(collation));
        self.statement(database, sql).uses_database = false;
    }
}

/// Whether two schema versions share these programs, so that none has changed.
pub(super) fn are_same(before: &[Arc<ProgramInfo>], after: &[Arc<ProgramInfo>]) -> bool {
    before.iter().map(Arc::as_ptr).eq(after.iter().map(Arc::as_ptr))
}
