//! What leads back from a change of a table.

use tidewater_catalog::{CiName, ColumnInfo, ColumnPosition, JobKind, SubJob, TableInfo};
use tidewater_types::SqlMode;

use super::{Planned, Planner};

impl Planner<'_> {
    /// What takes a change of the table back, which is yet to be made. `None` if what it removes is gone for good, or
    /// if it may stay.
    pub(super) fn undo_of(&self, kind: &JobKind) -> Option<JobKind> {
        match kind {
            JobKind::AddColumn { column, .. } => Some(JobKind::DropColumn { name: column.name.clone() }),
            JobKind::AddIndex { index } => {
                Some(JobKind::DropIndex { name: index.name.clone(), index_id: None })
            }
            JobKind::DropIndex { name, .. } => {
                let index = self.to_add_again(self.table.index(name.lower())?.clone());
                Some(JobKind::AddIndex { index: Box::new(index) })
            }
            JobKind::ModifyColumn { old_name, column, .. } => {
                let old = self.table.column(old_name.lower())?;
                // A value that was written meanwhile must fail the undo instead of being cut.
                let mut change = column.change.clone();
                change.iter_mut().for_each(|change| change.sql_mode |= SqlMode::STRICT_ALL_TABLES);
                Some(JobKind::ModifyColumn {
                    old_name: column.name.clone(),
                    column: Box::new(ColumnInfo { change, ..old.clone() }),
                    // Set by `place_undos`, once the order of the steps is known.
                    position: ColumnPosition::Unchanged,
                    changing_column: None,
                })
            }
            JobKind::RenameIndex { from, to } => {
                Some(JobKind::RenameIndex { from: to.clone(), to: from.clone() })
            }
            JobKind::AlterIndexVisibility { name, .. } => {
                let invisible = self.table.index(name.lower())?.invisible;
                Some(JobKind::AlterIndexVisibility { name: name.clone(), invisible })
            }
            JobKind::ChangeSetting { setting } => {
                Some(JobKind::ChangeSetting { setting: setting.clone().apply(&mut self.table.clone()) })
            }
            JobKind::AlterTableComment { .. } => {
                Some(JobKind::AlterTableComment { comment: self.table.comment.clone() })
            }
            JobKind::AlterTableCharset { .. } => Some(JobKind::AlterTableCharset {
                charset: self.table.charset.clone(),
                collation: self.table.collation.clone(),
                convert_columns: false,
            }),
            JobKind::AddForeignKey { foreign_key } => {
                Some(JobKind::DropForeignKey { name: foreign_key.name.clone() })
            }
            JobKind::DropForeignKey { name } => {
                let foreign_key = self.table.foreign_keys.iter().find(|key| key.name == *name)?.clone();
                Some(JobKind::AddForeignKey { foreign_key })
            }
            JobKind::PutCheck { check } => {
                let old = self.table.checks.iter().find(|other| other.name == check.name);
                Some(match old {
                    Some(old) => JobKind::PutCheck { check: old.clone() },
                    None => JobKind::DropCheck { name: check.name.clone() },
                })
            }
            JobKind::DropCheck { name } => {
                let check = self.table.checks.iter().find(|check| check.name == *name)?.clone();
                Some(JobKind::PutCheck { check })
            }
            JobKind::CreateDatabase { .. }
            | JobKind::DropDatabase
            | JobKind::AlterDatabase { .. }
            | JobKind::PlaceDatabase { .. }
            | JobKind::ChangePolicy { .. }
            | JobKind::CreateTable { .. }
            | JobKind::CreateView { .. }
            | JobKind::RebuildTable { .. }
            | JobKind::ChangeProgram { .. }
            | JobKind::DropTable
            | JobKind::DropView
            | JobKind::TruncateTable { .. }
            | JobKind::RenameTables { .. }
            | JobKind::DropColumn { .. }
            | JobKind::RebaseAutoIncrement { .. }
            | JobKind::AddPartitions { .. }
            | JobKind::DropPartitions { .. }
            | JobKind::TruncatePartitions { .. }
            | JobKind::MoveRows { .. }
            | JobKind::ExchangePartition { .. }
            | JobKind::MultiSchemaChange { .. } => None,
        }
    }
}

/// Makes the undo of each move return the column to where the preceding steps have left it.
pub(super) fn place_undos(table: &TableInfo, steps: &mut [Planned]) {
    let mut names: Vec<CiName> = table.public_columns().map(|column| column.name.clone()).collect();
    for step in steps {
        let Planned::Change(SubJob { kind, undo, .. }) = step else { continue };
        let (name, position, at) = match &*kind {
            JobKind::DropColumn { name } => {
                names.retain(|own| own != name);
                continue;
            }
            JobKind::AddColumn { column, position } => (&column.name, position, names.len()),
            JobKind::ModifyColumn { old_name, column, position, .. } => {
                let Some(at) = names.iter().position(|own| own == old_name) else { continue };
                names.remove(at);
                if *position != ColumnPosition::Unchanged
                    && let Some(JobKind::ModifyColumn { position: back, .. }) = undo.as_deref_mut()
                {
                    *back = names[..at].last().cloned().map_or(ColumnPosition::First, ColumnPosition::After);
                }
                (&column.name, position, at)
            }
            _ => continue,
        };
        let to = match position {
            ColumnPosition::Unchanged => at,
            ColumnPosition::First => 0,
            ColumnPosition::After(other) => {
                names.iter().position(|own| own == other).map_or(at, |found| found + 1)
            }
        };
        names.insert(to, name.clone());
    }
}
