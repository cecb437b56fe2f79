//! The planned changes of one statement become as few jobs as possible, in an order that lets a failure take all of
//! them back.

use tidewater_catalog::{JobKind, SubJob, TableInfo, TableSetting, TtlInfo};
use tidewater_codec::ColumnId;

use super::{AlterStep, Planned};
use crate::reorg::{is_lossy, rewrites};

/// Neighboring changes become one job. A look at the rows learns how to take back the changes before it, as far
/// as their values are still there.
pub(super) fn into_jobs(table: &TableInfo, planned: Vec<Planned>) -> Vec<AlterStep> {
    let (mut steps, mut changes, mut undos) = (Vec::new(), Vec::new(), Vec::new());
    for step in planned {
        match step {
            Planned::Change(change) => {
                undos.extend(change.undo.as_deref().map(|undo| SubJob::new(undo.clone(), None)));
                if destroys_values(table, &change.kind) {
                    undos.clear();
                }
                changes.push(change);
            }
            // A note is no work: it stands in nobody's way.
            Planned::Other(note @ AlterStep::Note { .. }) => steps.push(note),
            Planned::Other(mut step) => {
                steps.extend(job_of(std::mem::take(&mut changes)).map(AlterStep::Job));
                if let AlterStep::VerifyCheck { undo, .. } | AlterStep::VerifyForeignKey { undo, .. } =
                    &mut step
                    && let Some(all) = job_of(undos.iter().rev().cloned().collect())
                {
                    *undo = all;
                }
                steps.push(step);
            }
        }
    }
    steps.extend(job_of(changes).map(AlterStep::Job));
    steps
}

fn job_of(mut changes: Vec<SubJob>) -> Option<JobKind> {
    match changes.len() {
        0 | 1 => changes.pop().map(|change| change.kind),
        _ => Some(JobKind::MultiSchemaChange { changes }),
    }
}

/// Removals go behind what may fail, unless a later change needs the name that they free. So do a new value of the
/// counter, which has no undo, and a TTL, which deletes rows. A new name of the table comes at the very end: the job
/// finds the table by its database.
pub(super) fn removals_last(table: &TableInfo, steps: Vec<Planned>) -> Vec<Planned> {
    let mut order: Vec<(u8, Planned)> = Vec::with_capacity(steps.len());
    let renamed_ttls = renamed_ttls(table, &steps);
    for step in steps.into_iter().rev() {
        let rank = match (&step, step.change()) {
            (_, Some(JobKind::RenameTables { .. })) => 3,
            // In the job of the rename, so that a crash cannot leave the old name.
            (_, Some(JobKind::ChangeSetting { setting: TableSetting::Ttl(Some(ttl)) }))
                if renamed_ttls.contains(ttl) =>
            {
                0
            }
            (_, Some(kind)) if is_postponed(kind) => {
                let mut later =
                    order.iter().filter(|(rank, _)| *rank == 0).filter_map(|(_, step)| step.change());
                if later.any(|later| needs_first(table, later, kind)) { 0 } else { 2 }
            }
            (Planned::Other(AlterStep::VerifyForeignKey { .. }), _) => 1,
            _ => 0,
        };
        order.push((rank, step));
    }
    order.reverse();
    order.sort_by_key(|(rank, _)| *rank);
    order.into_iter().map(|(_, step)| step).collect()
}

/// Returns the table's TTL under each name that the steps give its column.
fn renamed_ttls(table: &TableInfo, steps: &[Planned]) -> Vec<TtlInfo> {
    let Some((ttl, id)) = ttl_column(table) else { return Vec::new() };
    let renamed = |step: &Planned| match step.change()? {
        JobKind::ModifyColumn { column, .. } if column.id == id => {
            Some(TtlInfo { column: column.name.clone(), ..ttl.clone() })
        }
        _ => None,
    };
    steps.iter().filter_map(renamed).collect()
}

pub(super) fn ttl_column(table: &TableInfo) -> Option<(&TtlInfo, ColumnId)> {
    let ttl = table.ttl.as_ref()?;
    Some((ttl, table.column(ttl.column.lower())?.id))
}

/// Whether the name in the old or new TTL passes from one column to another. Between two steps, rows could then expire
/// by the wrong column.
pub(super) fn moves_ttl_name(old: &TableInfo, new: &TableInfo) -> bool {
    [(old, new), (new, old)].into_iter().any(|(table, other)| {
        ttl_column(table)
            .is_some_and(|(ttl, id)| other.column(ttl.column.lower()).is_some_and(|column| column.id != id))
    })
}

/// The changes that [`removals_last`] moves.
pub(super) fn is_postponed(kind: &JobKind) -> bool {
    matches!(
        kind,
        JobKind::DropColumn { .. }
            | JobKind::DropIndex { .. }
            | JobKind::RebaseAutoIncrement { .. }
            | JobKind::RenameTables { .. }
            | JobKind::ChangeSetting { setting: TableSetting::Ttl(Some(_)) }
    )
}

/// Whether a step goes through the rows, and so may fail or be cancelled, when an earlier one has destroyed values
/// or redirected writes. Only a copy of the table can then make all of the changes or none.
pub(super) fn may_fail_too_late(table: &TableInfo, steps: &[Planned]) -> bool {
    let is_final = |kind| destroys_values(table, kind) || reuses_name(table, kind);
    let first = steps.iter().position(|step| step.change().is_some_and(is_final));
    first.is_some_and(|first| steps[first + 1..].iter().any(|step| may_fail(table, step)))
}

/// Whether a column gets the name of another one. After an undo, what clients wrote under that name would be misplaced.
pub(super) fn reuses_name(table: &TableInfo, kind: &JobKind) -> bool {
    let (JobKind::AddColumn { column, .. } | JobKind::ModifyColumn { column, .. }) = kind else {
        return false;
    };
    table.column(column.name.lower()).is_some_and(|old| old.id != column.id)
}

/// Whether a planned job makes a lossy change of `table`.
pub fn destroys_values(table: &TableInfo, kind: &JobKind) -> bool {
    match kind {
        JobKind::MultiSchemaChange { changes } => {
            changes.iter().any(|change| destroys_values(table, &change.kind))
        }
        JobKind::ModifyColumn { column, .. } => is_lossy(kind, table.column_by_id(column.id)),
        _ => is_lossy(kind, None),
    }
}

pub(super) fn may_fail(table: &TableInfo, step: &Planned) -> bool {
    match (step, step.change()) {
        // An unknown column is one that the statement adds.
        (_, Some(JobKind::ModifyColumn { column, .. })) => {
            table.column_by_id(column.id).is_none_or(|old| rewrites(table, old, column))
        }
        (_, Some(JobKind::AddIndex { .. })) | (Planned::Other(AlterStep::VerifyCheck { .. }), _) => true,
        _ => false,
    }
}

/// Whether a change counts on a removal that was written before it.
pub(super) fn needs_first(table: &TableInfo, later: &JobKind, removal: &JobKind) -> bool {
    match (removal, later) {
        (JobKind::DropColumn { name }, JobKind::AddColumn { column, .. }) => column.name == *name,
        (JobKind::DropColumn { name }, JobKind::ModifyColumn { column, .. }) => {
            // A computed column may read the modified one.
            column.name == *name
                || table.column(name.lower()).is_none_or(|old| old.is_generated() || old.default_is_expr)
        }
        (JobKind::DropIndex { name, .. }, JobKind::AddIndex { index }) => index.name == *name,
        (JobKind::DropIndex { name, .. }, JobKind::RenameIndex { to, .. }) => to == name,
        // The index may be on that column, and not fit its new type.
        (JobKind::DropIndex { name, .. }, JobKind::ModifyColumn { column, .. }) => {
            table.index(name.lower()).is_none_or(|index| {
                let mut parts = index.columns.iter().map(|part| &table.columns[part.offset]);
                parts.any(|part| part.id == column.id || part.is_generated())
            })
        }
        // The conversion refuses a column that is still indexed.
        (JobKind::DropIndex { name, .. }, JobKind::AlterTableCharset { convert_columns: true, .. }) => {
            table.index(name.lower()).is_none_or(|index| {
                index.columns.iter().any(|part| table.columns[part.offset].field_type.is_text())
            })
        }
        (
            JobKind::ChangeSetting { setting: TableSetting::Ttl(Some(ttl)) },
            JobKind::ModifyColumn { old_name, column, .. },
        ) => *old_name == ttl.column && column.name != ttl.column,
        // A removal that has to stay where it is may be of what this one depends on.
        (JobKind::DropIndex { .. } | JobKind::DropColumn { .. }, JobKind::DropColumn { .. }) => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use tidewater_catalog::IndexInfo;
    use tidewater_codec::IndexId;

    use super::*;

    fn names(kinds: Vec<JobKind>) -> Vec<&'static str> {
        let changes = kinds.into_iter().map(|kind| Planned::Change(SubJob::new(kind, None))).collect();
        removals_last(&TableInfo::new(tidewater_codec::TableId(1), "t"), changes)
            .iter()
            .filter_map(|step| Some(step.change()?.name()))
            .collect()
    }

    #[test]
    fn removals_go_behind_what_may_fail() {
        let drop_column = || JobKind::DropColumn { name: "c".into() };
        let drop_index = || JobKind::DropIndex { name: "i".into(), index_id: None };
        let comment = || JobKind::AlterTableComment { comment: String::new() };
        let index =
            |name: &str| JobKind::AddIndex { index: Box::new(IndexInfo::new(IndexId(0), name, [("a", 0)])) };
        assert_eq!(names(vec![drop_column(), comment()]), ["modify table comment", "drop column"]);
        assert_eq!(names(vec![drop_index(), index("j")]), ["add index", "drop index"]);
        assert_eq!(names(vec![drop_index(), index("i")]), ["drop index", "add index"]);
    }
}
