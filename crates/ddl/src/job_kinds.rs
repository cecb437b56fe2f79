//! What the queue and transactions need to know about each kind of job, in one table.

use tidewater_catalog::{IndexInfo, JobKind, ProgramKind, TableSetting};

/// The properties of a job, including those of the changes that it combines.
#[derive(Clone, Copy, Default)]
pub(crate) struct JobTraits {
    /// Describes the change, if it cannot be part of a transaction.
    pub(crate) not_transactional: Option<&'static str>,
    /// Whether, in a transaction, it can succeed on some rows and fail on others. Replicas do not check foreign keys.
    pub(crate) examines_rows: bool,
    pub(crate) adds_vector_index: bool,
}

impl JobTraits {
    /// No `_` arm: a new kind has to choose.
    pub(crate) fn of(kind: &JobKind) -> Self {
        let plain = Self::default();
        let online_only = |what| Self { not_transactional: Some(what), ..plain };
        let is_vector = |index: &IndexInfo| index.vector_metric().is_some();
        match kind {
            JobKind::CreateDatabase { .. }
            | JobKind::DropDatabase
            | JobKind::AlterDatabase { .. }
            | JobKind::PlaceDatabase { .. } => online_only("A change of a database"),
            JobKind::ChangePolicy { .. } => online_only("A change of a placement policy"),
            JobKind::ChangeSetting { setting: TableSetting::Caching(_) } => online_only("A cached table"),
            JobKind::AddPartitions { .. }
            | JobKind::DropPartitions { .. }
            | JobKind::TruncatePartitions { .. }
            | JobKind::MoveRows { .. }
            | JobKind::ExchangePartition { .. } => online_only("A partition operation"),
            JobKind::ChangeProgram { old, new, .. } => {
                match old.as_ref().map(|old| old.0).or(new.as_ref().map(|new| new.kind)) {
                    Some(ProgramKind::Trigger) => plain,
                    _ => online_only("A change of a procedure, function or event"),
                }
            }
            JobKind::CreateTable { table } => {
                Self { adds_vector_index: table.indices.iter().any(is_vector), ..plain }
            }
            JobKind::AddIndex { index } => Self { adds_vector_index: is_vector(index), ..plain },
            JobKind::PutCheck { .. } => Self { examines_rows: true, ..plain },
            JobKind::RebuildTable { changes, .. } => {
                changes.iter().fold(Self { examines_rows: true, ..plain }, Self::with)
            }
            JobKind::MultiSchemaChange { changes } => {
                changes.iter().map(|change| &change.kind).fold(plain, Self::with)
            }
            JobKind::CreateView { .. }
            | JobKind::DropTable
            | JobKind::DropView
            | JobKind::TruncateTable { .. }
            | JobKind::RenameTables { .. }
            | JobKind::AddColumn { .. }
            | JobKind::DropColumn { .. }
            | JobKind::ModifyColumn { .. }
            | JobKind::DropIndex { .. }
            | JobKind::RenameIndex { .. }
            | JobKind::AlterIndexVisibility { .. }
            | JobKind::AlterTableComment { .. }
            | JobKind::ChangeSetting { .. }
            | JobKind::AlterTableCharset { .. }
            | JobKind::RebaseAutoIncrement { .. }
            | JobKind::AddForeignKey { .. }
            | JobKind::DropForeignKey { .. }
            | JobKind::DropCheck { .. } => plain,
        }
    }

    fn with(self, change: &JobKind) -> Self {
        let other = Self::of(change);
        Self {
            not_transactional: self.not_transactional.or(other.not_transactional),
            examines_rows: self.examines_rows || other.examines_rows,
            adds_vector_index: self.adds_vector_index || other.adds_vector_index,
        }
    }
}
