//! Objects that must be logged again because a table that they name has appeared or disappeared.
//!
//! A trigger may write to `audit` before the table `Audit` exists. A replica that distinguishes case then holds a
//! trigger with the wrong spelling, although nothing has changed the trigger here.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidewater_catalog::{CiName, ProgramInfo, TableInfo};

use super::Difference;
use super::programs::are_same;
use crate::schema::{captured, is_system};

impl Difference<'_> {
    pub(super) fn respell_references(&mut self) {
        let (old, new, names) = (self.old, self.new, self.respelled_tables());
        if names.is_empty() {
            return;
        }
        let mentions = |text: &str| {
            let text = text.to_lowercase();
            names.iter().any(|name| text.contains(name.as_str()))
        };
        let any_mentions =
            |programs: &[Arc<ProgramInfo>]| programs.iter().any(|program| mentions(&program.body));
        for database in new.databases().map(|database| &database.name).filter(|name| !is_system(name)) {
            let [before, after] =
                [old, new].map(|schema| schema.programs(database.lower()).cloned().collect::<Vec<_>>());
            if are_same(&before, &after) && any_mentions(&after) {
                self.compare_programs(database, "", &before, &after);
            }
            for table in new.tables(database.lower()) {
                let is_affected = any_mentions(&table.triggers)
                    || table.foreign_keys.iter().any(|key| names.contains(key.ref_table.lower()));
                if is_affected {
                    self.respell_table(database, table);
                }
            }
        }
    }

    fn respell_table(&mut self, database: &CiName, table: &Arc<TableInfo>) {
        let Some((_, before)) = captured(self.old, table.id) else { return };
        if are_same(&before.triggers, &table.triggers) {
            self.compare_programs(database, table.name.as_str(), &before.triggers, &table.triggers);
        }
        if !self.changed.contains(&table.id) {
            self.alter(database, before, table);
        }
    }

    /// Returns the lower-case names that lead to a differently spelled table than before, or to none.
    pub(super) fn respelled_tables(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for (schema, other) in [(self.old, self.new), (self.new, self.old)] {
            for (database, table) in self.changed.iter().filter_map(|id| captured(schema, *id)) {
                let counterpart = other.table(database.lower(), table.name.lower());
                if counterpart.is_none_or(|counterpart| counterpart.name.as_str() != table.name.as_str()) {
                    names.insert(table.name.lower().to_owned());
                }
            }
        }
        names
    }
}
