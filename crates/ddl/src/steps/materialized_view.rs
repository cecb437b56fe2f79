//! The schema changes that the table of a materialized view accepts.

use tidewater_catalog::{ForeignKeyInfo, InfoSchema, Job, JobKind, TableSetting};
use tidewater_types::ErrorCode;

use crate::error::{DdlError, reject};

/// Refuses a job that would change the columns or rows of a view, or let a refresh violate a constraint.
pub(super) fn check(schema: &InfoSchema, job: &Job) -> Result<(), DdlError> {
    if !schema.has_materialized_views() {
        return Ok(());
    }
    let parts: Vec<&JobKind> = match &job.kind {
        JobKind::MultiSchemaChange { changes } => changes.iter().map(|change| &change.kind).collect(),
        kind => vec![kind],
    };
    let parent = |key: &ForeignKeyInfo| Some(schema.table(key.ref_schema.lower(), key.ref_table.lower())?.id);
    for kind in parts {
        let mut affected = match kind {
            JobKind::ExchangePartition { table_id, .. } => vec![*table_id],
            JobKind::AddForeignKey { foreign_key } => Vec::from_iter(parent(foreign_key)),
            JobKind::CreateTable { table } => table.foreign_keys.iter().filter_map(parent).collect(),
            _ => Vec::new(),
        };
        affected.extend((!is_harmless(kind)).then_some(job.table_id));
        let mut views = affected.into_iter().filter(|id| schema.materialized_view(*id).is_some());
        if let Some(view) = views.find_map(|id| schema.table_by_id(id)) {
            let message = format!(
                "'{}' is a materialized view: it can have non-unique indexes, but no constraints or triggers, and its \
                 columns and rows cannot be changed",
                view.name
            );
            return Err(reject(ErrorCode::NotSupportedYet, message));
        }
    }
    Ok(())
}

fn is_harmless(kind: &JobKind) -> bool {
    match kind {
        JobKind::AddIndex { index } => !index.unique,
        JobKind::DropIndex { name, .. } => !name.matches("primary"),
        JobKind::CreateTable { .. }
        | JobKind::DropTable
        | JobKind::RenameTables { .. }
        | JobKind::RenameIndex { .. }
        | JobKind::AlterIndexVisibility { .. }
        | JobKind::AlterTableComment { .. }
        | JobKind::ChangeSetting { setting: TableSetting::Placement(_) } => true,
        _ => false,
    }
}
