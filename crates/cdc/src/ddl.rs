//! Derives MySQL statements from the difference between two schema versions.
//!
//! The user's statement cannot be logged: its parts become public one at a time, between other transactions, may be
//! rolled back, and may use syntax that MySQL lacks.

mod alter;
mod checks;
pub(crate) mod journal;
mod partitions;
mod portable;
mod programs;
mod references;
mod views;

use std::sync::Arc;

use tidewater_catalog::{
    CiName, DbInfo, InfoSchema, Job, ShowCreateOptions, TableInfo, quote_identifier, show_create_table_of,
};
use tidewater_codec::{CommitTs, PhysicalTableId, TableId};
use tidewater_types::{Collation, ConvertContext, SqlMode, TimeZone};

use self::alter::Alteration;
use self::portable::{hide_introducers, portable};
use crate::functions::Functions;
use crate::schema::{captured, is_system};
use crate::sorter::Phase;
use crate::{SchemaChange, Table};

pub(crate) enum Step {
    Statement(SchemaChange),
    Copy(RowCopy),
}

/// Inserts or deletes all rows of a table or partition, which appeared or disappeared without being written.
pub(crate) struct RowCopy {
    pub commit_ts: CommitTs,
    pub table: Arc<Table>,
    pub physical: PhysicalTableId,
    pub phase: Phase,
}

type Located<'s> = (&'s CiName, &'s Arc<TableInfo>);

pub(crate) struct Difference<'s> {
    pub old: &'s InfoSchema,
    pub new: &'s InfoSchema,
    pub changed: &'s [TableId],
    /// The running jobs, if a table is being rebuilt or a view appears.
    pub jobs: &'s [Job],
    pub functions: &'s Functions,
    pub commit_ts: CommitTs,
    pub steps: Vec<Step>,
}

impl Difference<'_> {
    pub(crate) fn steps(mut self) -> Vec<Step> {
        let (old, new) = (self.old, self.new);
        for database in old
            .databases()
            .filter(|database| new.database_by_id(database.id).is_none() && !is_system(&database.name))
        {
            self.statement(&database.name, format!("DROP DATABASE {}", quoted(&database.name)))
                .uses_database = false;
        }
        new.databases()
            .filter(|database| !is_system(&database.name))
            .for_each(|database| self.database(database));
        let (mut dropped, mut created, mut kept) = (Vec::new(), Vec::new(), Vec::new());
        // The reset of a branch drops a database and creates another of the same name.
        let is_kept = |name: &CiName| {
            old.database(name.lower()).is_some_and(|database| new.database_by_id(database.id).is_some())
        };
        for id in self.changed {
            match (captured(old, *id), captured(new, *id)) {
                // MySQL cannot rename a view into another database.
                (Some(before), Some(after)) if after.1.is_view() && before.0 != after.0 => {
                    dropped.push(before);
                    created.push(after);
                }
                (Some(before), Some(after)) => kept.push((before, after)),
                (Some(before), None) if is_kept(before.0) => dropped.push(before),
                (None, Some(after)) => created.push(after),
                _ => {}
            }
        }
        let mut emptied = Vec::new();
        for (database, table) in dropped {
            let successor = created.iter().position(|(home, other)| {
                *home == database && other.name == table.name && other.is_view() == table.is_view()
            });
            let verb = match (successor, table.is_view()) {
                (Some(_), true) => continue,
                (Some(successor), false) => {
                    emptied.push(created.remove(successor));
                    "TRUNCATE TABLE"
                }
                (None, true) => "DROP VIEW",
                (None, false) => "DROP TABLE",
            };
            self.statement(database, format!("{verb} {}", quoted(&table.name)));
        }
        // An import can replace a table with one that has rows.
        for (database, table) in emptied {
            table
                .physical_tables()
                .for_each(|physical| self.copy((database, table), physical, Phase::Insert));
        }
        self.rename(&kept);
        let (mut views, tables): (Vec<_>, Vec<_>) =
            created.into_iter().partition(|(_, table)| table.is_view());
        tables.into_iter().for_each(|table| self.create(table));
        for ((_, before), (database, after)) in kept {
            if !after.is_view() {
                self.alter(database, before, after);
            } else if before.view != after.view {
                views.push((database, after));
            }
        }
        self.views(views);
        self.respell_references();
        self.steps
    }

    fn database(&mut self, database: &DbInfo) {
        let (name, collation) = (&database.name, database.default_collation());
        let before = self.old.database_by_id(database.id);
        if before.is_none_or(|before| before.default_collation() != collation) {
            let verb = if before.is_some() { "ALTER" } else { "CREATE" };
            self.statement(
                name,
                format!("{verb} DATABASE {} {}", quoted(name), default_charset(collation)),
            )
            .uses_database = false;
        }
        let [old, new] =
            [self.old, self.new].map(|schema| schema.programs(name.lower()).cloned().collect::<Vec<_>>());
        self.programs(name, "", if before.is_some() { &old[..] } else { &[] }, &new);
    }

    /// Renames in one statement. A cycle is broken by a temporary name.
    fn rename(&mut self, kept: &[(Located<'_>, Located<'_>)]) {
        let qualified =
            |(database, table): Located<'_>| format!("{}.{}", quoted(database), quoted(&table.name));
        let mut pending: Vec<_> =
            kept.iter().map(|(before, after)| (qualified(*before), qualified(*after), *before)).collect();
        pending.retain(|(from, to, _)| from != to);
        let Some(&(.., (database, _))) = pending.first() else { return };
        let mut pairs = Vec::new();
        while !pending.is_empty() {
            let is_free =
                |name: &str| pending.iter().all(|(from, ..)| from.to_lowercase() != name.to_lowercase());
            if let Some(free) = pending.iter().position(|(_, to, _)| is_free(to)) {
                let (from, to, _) = pending.remove(free);
                pairs.push(format!("{from} TO {to}"));
            } else {
                let (from, _, (home, _)) = &mut pending[0];
                let temporary = format!("{}.`_tidewater_rename_{}`", quoted(home), pairs.len());
                pairs.push(format!("{from} TO {temporary}"));
                *from = temporary;
            }
        }
        self.statement(database, format!("RENAME TABLE {}", pairs.join(", ")));
    }

    fn create(&mut self, (database, table): Located<'_>) {
        let options =
            ShowCreateOptions { next_auto_increment: table.auto_inc_id.cast_unsigned(), ansi_quotes: false };
        let context = ConvertContext { time_zone: TimeZone::utc(), ..ConvertContext::new(SqlMode::empty()) };
        let sql =
            show_create_table_of(database.as_str(), &portable(self.new, database, table), options, &context);
        self.statement(database, hide_introducers(&sql));
        // CREATE TABLE .. SELECT and FLASHBACK publish tables that already have rows.
        table.physical_tables().for_each(|physical| self.copy((database, table), physical, Phase::Insert));
        self.programs(database, table.name.as_str(), &[], &table.triggers);
    }

    fn alter(&mut self, database: &CiName, before: &Arc<TableInfo>, after: &Arc<TableInfo>) {
        let (old, new) = (portable(self.old, database, before), portable(self.new, database, after));
        let jobs = if before.physical_tables().eq(after.physical_tables()) { &[] } else { self.jobs };
        let alteration = Alteration::new(&old, &new, jobs);
        let existed = |id| {
            let mut tables = self.changed.iter().filter_map(|id| self.old.table_by_id(*id));
            tables.any(|table| table.physical_tables().any(|own| own == id))
        };
        let partitions = partitions::compare([before, after], [&old, &new], &existed);
        let (name, reloads) = (quoted(&after.name), alteration.needs_reload([before, after]));
        if reloads {
            self.statement(database, format!("TRUNCATE TABLE {name}"));
        }
        for physical in partitions.removed {
            self.copy((database, before), physical, Phase::Delete);
        }
        let children = self.old.references_to(database, &before.name);
        let referenced: Vec<_> = children.iter().flat_map(|(.., key)| &key.ref_columns).collect();
        let [first, renames, main, last, visibility] =
            alteration.clauses(database.as_str(), &referenced).map(|clauses| clauses.join(", "));
        let main = format!("{main} {}", partitions.scheme);
        for clauses in partitions.operations.iter().chain(&[
            checks::rename_for_mariadb(&old, &new),
            first,
            renames,
            main,
            last,
            visibility,
        ]) {
            if !clauses.trim().is_empty() {
                self.statement(database, hide_introducers(&format!("ALTER TABLE {name} {}", clauses.trim())));
            }
        }
        for physical in if reloads { after.physical_tables().collect() } else { partitions.added } {
            self.copy((database, after), physical, Phase::Insert);
        }
        self.programs(database, after.name.as_str(), &before.triggers, &after.triggers);
    }

    fn copy(&mut self, (database, table): Located<'_>, physical: PhysicalTableId, phase: Phase) {
        let table = Arc::new(Table::new(database.as_str(), table));
        self.steps.push(Step::Copy(RowCopy { commit_ts: self.commit_ts, table, physical, phase }));
    }

    fn statement(&mut self, database: &CiName, sql: String) -> &mut SchemaChange {
        self.steps.push(Step::Statement(SchemaChange {
            commit_ts: self.commit_ts,
            database: database.to_string(),
            uses_database: true,
            sql,
            // The change has succeeded here, so a replica must not reject the data.
            sql_mode: SqlMode::NO_AUTO_VALUE_ON_ZERO | SqlMode::ALLOW_INVALID_DATES,
            collation: Collation::Utf8mb4Bin,
            time_zone: "+00:00".to_owned(),
        }));
        let Some(Step::Statement(change)) = self.steps.last_mut() else { unreachable!("it was just added") };
        change
    }
}

fn quoted(name: &CiName) -> String {
    quote_identifier(name.as_str(), '`')
}

fn default_charset(collation: Collation) -> String {
    format!("DEFAULT CHARACTER SET {} COLLATE {}", collation.charset().name(), collation.name())
}
