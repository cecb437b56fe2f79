//! Changes that admit more rows: a dropped constraint or unique key, and a wider or nullable column. Once a client has
//! written such a row, the change cannot be undone. It therefore waits for the steps that may fail; if they depend on
//! it, the table is copied. The same holds for a change whose undo would misplace or round the written values.

use tidewater_catalog::{CiName, ColumnInfo, ColumnPosition, JobKind, TableInfo};

use super::group::{is_postponed, may_fail, needs_first, reuses_name};
use super::new_keys::adds_key;
use super::{AlterStep, Planned, depends};
use crate::foreign_keys::key_before_changes;
use crate::reorg::{changes_values, rewrites};

/// Moves such changes behind the steps that do not depend on them, but not behind the removals at the end. The steps
/// turn `old` into `new`.
pub(super) fn postpone(old: &TableInfo, new: &TableInfo, mut steps: Vec<Planned>) -> Vec<Planned> {
    let last = steps.iter().rposition(|step| !step.change().is_some_and(is_postponed));
    let removals = steps.split_off(last.map_or(0, |last| last + 1));
    let (mut staying, mut postponed) = (Vec::new(), Vec::new());
    while let Some(step) = steps.pop() {
        let waits = step.change().is_some_and(|kind| {
            (admits_more_rows(old, kind) || moves_column(old, kind))
                && !may_fail(old, &step)
                && !steps.iter().filter_map(Planned::change).any(|earlier| modify_one_column(earlier, kind))
                && !staying.iter().filter_map(Planned::change).any(|later| relies_on(old, new, later, kind))
        });
        if waits {
            postponed.push(step);
        } else {
            staying.push(step);
        }
    }
    staying.into_iter().rev().chain(postponed.into_iter().rev()).chain(removals).collect()
}

/// Moves the removal of a foreign key next to the addition that reuses its name, if no change between them needs it.
pub(super) fn replace_keys_late(old: &TableInfo, new: &TableInfo, steps: &mut [Planned]) {
    for position in (0..steps.len()).rev() {
        let Some(removal) = steps[position].change() else { continue };
        let JobKind::DropForeignKey { name } = removal else { continue };
        let later = &steps[position + 1..];
        let needs_it = |step: &Planned| step.change().is_some_and(|kind| relies_on(old, new, kind, removal));
        let Some(distance) = later.iter().position(needs_it) else { continue };
        if later[distance].change().is_some_and(|kind| adds_key(kind, name)) {
            steps[position..=position + distance].rotate_left(1);
        }
    }
}

/// Whether such a change, or one whose undo would alter what clients have written, still precedes a step that may fail,
/// and a copy would avoid that. The steps turn `table` into `new`.
pub(super) fn needs_copy(table: &TableInfo, new: &TableInfo, steps: &[Planned]) -> bool {
    let changes: Vec<&JobKind> = steps.iter().filter_map(Planned::change).collect();
    let drops_key = changes.iter().any(|kind| matches!(kind, JobKind::DropForeignKey { .. }));
    // A foreign key is added after the copy, which cannot be undone. A failure must not be left to that step, nor leave
    // the table with neither the old key nor the new one.
    let must_stay_reversible = |step: &Planned| match step {
        Planned::Other(AlterStep::VerifyForeignKey { key, .. }) => {
            drops_key || key_before_changes(&changes, table, key).is_none()
        }
        _ => false,
    };
    let after_first = |test: fn(&TableInfo, &JobKind) -> bool| {
        steps.iter().skip_while(move |step| !step.change().is_some_and(|kind| test(table, kind))).skip(1)
    };
    let validates_key = |step: &Planned| matches!(step, Planned::Other(AlterStep::VerifyForeignKey { .. }));
    // A position after a renamed column looks like a move.
    let reorders = table.public_columns().zip(new.public_columns()).any(|(old, new)| old.id != new.id);
    (after_first(admits_more_rows).any(|step| may_fail(table, step))
        || after_first(undo_alters_values).any(validates_key)
        || (reorders && after_first(moves_column).any(|step| may_fail(table, step) || validates_key(step))))
        && !steps.iter().any(must_stay_reversible)
}

/// Whether values that were written meanwhile would be in another column after the undo, or be rounded.
fn undo_alters_values(table: &TableInfo, kind: &JobKind) -> bool {
    let JobKind::ModifyColumn { column, .. } = kind else { return reuses_name(table, kind) };
    let Some(old) = table.column_by_id(column.id) else { return false };
    let (from, to) = (&old.field_type, &column.field_type);
    let is_widened = !changes_values(from, to) && changes_values(to, from);
    (is_widened && !from.is_string() && !from.is_integer()) || reuses_name(table, kind)
}

/// Whether an INSERT without a column list assigns its values to other columns afterward.
fn moves_column(table: &TableInfo, kind: &JobKind) -> bool {
    let JobKind::ModifyColumn { column, position, .. } = kind else { return false };
    let previous = table.public_columns().take_while(|other| other.id != column.id).last();
    table.column_by_id(column.id).is_some()
        && match position {
            ColumnPosition::Unchanged => false,
            ColumnPosition::First => previous.is_some(),
            ColumnPosition::After(name) => previous.is_none_or(|previous| previous.name != *name),
        }
}

fn admits_more_rows(table: &TableInfo, kind: &JobKind) -> bool {
    let is_enforced = |name: &CiName| table.checks.iter().any(|check| check.name == *name && check.enforced);
    match kind {
        JobKind::DropIndex { name, .. } => table.index(name.lower()).is_some_and(|index| index.unique),
        JobKind::DropForeignKey { .. } => true,
        JobKind::DropCheck { name } => is_enforced(name),
        JobKind::PutCheck { check } => !check.enforced && is_enforced(&check.name),
        JobKind::ModifyColumn { column, .. } => {
            table.column_by_id(column.id).is_some_and(|old| rewrites(table, column, old))
        }
        _ => false,
    }
}

fn modify_one_column(first: &JobKind, second: &JobKind) -> bool {
    match (first, second) {
        (JobKind::ModifyColumn { column: first, .. }, JobKind::ModifyColumn { column: second, .. }) => {
            first.id == second.id
        }
        _ => false,
    }
}

/// Whether `later` must follow `change`. The table between them must also be valid on a MySQL replica.
fn relies_on(old: &TableInfo, new: &TableInfo, later: &JobKind, change: &JobKind) -> bool {
    match (change, later) {
        (JobKind::DropIndex { .. }, _) => needs_first(old, later, change),
        (_, JobKind::DropColumn { .. } | JobKind::AlterTableCharset { convert_columns: true, .. })
        | (JobKind::PutCheck { .. }, JobKind::PutCheck { .. }) => true,
        (JobKind::DropCheck { name }, _) => relies_on_check(old, later, name),
        (JobKind::PutCheck { check }, _) => relies_on_check(old, later, &check.name),
        (JobKind::DropForeignKey { name }, _) => relies_on_foreign_key(old, later, name),
        (JobKind::ModifyColumn { column, position, .. }, _) => {
            modify_one_column(change, later)
                || old
                    .column_by_id(column.id)
                    .is_none_or(|before| relies_on_column(new, later, before, column, position))
        }
        _ => true,
    }
}

fn relies_on_check(table: &TableInfo, later: &JobKind, name: &CiName) -> bool {
    let Some(dropped) = table.checks.iter().find(|check| check.name == *name) else { return true };
    let is_computed = |name: &CiName| table.column(name.lower()).is_none_or(ColumnInfo::is_generated);
    match later {
        JobKind::PutCheck { check } => check.name == *name,
        JobKind::ModifyColumn { old_name, .. } => {
            dropped.columns.iter().any(|read| read == old_name || is_computed(read))
        }
        JobKind::AddForeignKey { foreign_key } => {
            foreign_key.columns.iter().any(|column| dropped.columns.contains(column))
        }
        _ => false,
    }
}

fn relies_on_foreign_key(table: &TableInfo, later: &JobKind, name: &CiName) -> bool {
    let Some(key) = table.foreign_keys.iter().find(|key| key.name == *name) else { return true };
    let is_used = |column: &CiName| {
        key.columns.contains(column) || (key.ref_table == table.name && key.ref_columns.contains(column))
    };
    let reads_key = |column: &ColumnInfo| key.columns.iter().any(|name| depends(column, name));
    match later {
        JobKind::AddForeignKey { foreign_key } => foreign_key.name == *name,
        JobKind::AddColumn { column, .. } => reads_key(column),
        JobKind::ModifyColumn { old_name, column, .. } => is_used(old_name) || reads_key(column),
        JobKind::DropIndex { name, .. } => {
            table.index(name.lower()).is_none_or(|index| index.columns.iter().any(|part| is_used(&part.name)))
        }
        JobKind::PutCheck { check } => check.columns.iter().any(is_used),
        _ => false,
    }
}

/// `table` is the result of the statement. The stored values of the column, and so its index entries, stay as they are.
fn relies_on_column(
    table: &TableInfo,
    later: &JobKind,
    before: &ColumnInfo,
    column: &ColumnInfo,
    position: &ColumnPosition,
) -> bool {
    let name = &column.name;
    if column.is_generated() || table.columns.iter().any(|other| depends(other, name)) {
        return true;
    }
    let is_renamed = before.name != *name;
    match later {
        JobKind::AddIndex { index } => {
            let part = index.columns.iter().find(|part| part.name == *name);
            index.condition.is_some()
                || part.is_some_and(|part| {
                    is_renamed || part.is_prefix() || !index.is_ordered() || before.field_type.is_blob()
                })
        }
        _ if is_renamed => true,
        JobKind::AddForeignKey { foreign_key: key } => {
            key.columns.contains(name) || (key.ref_table == table.name && key.ref_columns.contains(name))
        }
        JobKind::PutCheck { check } => check.columns.contains(name),
        _ if *position != ColumnPosition::Unchanged => true,
        // A TEXT or BLOB column leaves more of the maximum row size to others.
        JobKind::AddColumn { .. } | JobKind::ModifyColumn { .. } => {
            column.field_type.is_blob() && !before.field_type.is_blob()
        }
        _ => false,
    }
}
