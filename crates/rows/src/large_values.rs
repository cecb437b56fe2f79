//! Finds the large columns of existing rows that a write need not read.
//!
//! The statement sees placeholders in them, so nothing may compute anything from these columns. An UPDATE writes the
//! placeholders back, and the store keeps the old values. Until the commit, such rows are in `incomplete_rows`.

use tidewater_catalog::{ColumnInfo, TableInfo};
use tidewater_codec::ColumnId;
use tidewater_codec::large_value::{LEN_MIN, may_be_omitted};
use tidewater_planner::{Assignment, Insert, InsertSource, PhysicalPlan, Update, WriteTable};
use tidewater_statement::Planned;

use crate::incomplete_rows::Omission;
use crate::plans::{has_relatives, runs_programs};
use crate::session::Scope;

/// The columns that the rows which a statement changes may omit.
pub(crate) fn unused_columns(planned: &Planned, scope: Scope) -> &[ColumnId] {
    struct Unused(Vec<ColumnId>);
    match &*planned.plan.root {
        // The calling statement may read the row afterwards.
        PhysicalPlan::Update(_) | PhysicalPlan::Insert(_) if scope == Scope::Nested => &[],
        PhysicalPlan::Insert(node) if !finds_rows(node) => &[],
        PhysicalPlan::Update(_) | PhysicalPlan::Delete(_) | PhysicalPlan::Insert(_) => {
            &planned.derived(|| Unused(find_unused(planned))).0
        }
        _ => &[],
    }
}

/// Whether an INSERT reads existing rows only to update or keep them.
fn finds_rows(node: &Insert) -> bool {
    (node.ignore || !node.on_duplicate.is_empty())
        && !node.replace
        && matches!(node.source, InsertSource::Values(_))
}

/// The tables that a statement changes, each with the assignments to its existing rows.
fn targets(root: &PhysicalPlan) -> Vec<(&WriteTable, Option<&[Assignment]>)> {
    match root {
        PhysicalPlan::Delete(node) => node.targets.iter().map(|own| (&own.table, None)).collect(),
        PhysicalPlan::Update(node) => {
            node.targets.iter().map(|own| (&own.table, Some(&own.assignments[..]))).collect()
        }
        PhysicalPlan::Insert(node) => vec![(&node.table, Some(&node.on_duplicate[..]))],
        _ => Vec::new(),
    }
}

fn find_unused(planned: &Planned) -> Vec<ColumnId> {
    let targets = targets(&planned.plan.root);
    let is_assigned = |id: ColumnId| {
        targets.iter().any(|(table, assignments)| {
            let mut columns =
                assignments.unwrap_or_default().iter().map(|own| &table.source.info.columns[own.column]);
            columns.any(|column| column.id == id && !is_always_small(column))
        })
    };
    // The hint of a snapshot names columns by their IDs, which repeat between tables.
    let is_unused = |id: &ColumnId| {
        !is_assigned(*id)
            && planned.tables().all(|other| {
                let twin = other.columns.iter().find(|own| own.id == *id);
                twin.is_none_or(|twin| is_always_small(twin) || is_ignored(planned, other, twin))
            })
    };
    let ignored = targets.iter().flat_map(|(table, _)| {
        let info = &*table.source.info;
        info.columns.iter().filter(|column| is_ignored(planned, info, column)).map(|column| column.id)
    });
    let mut unused: Vec<_> = ignored.filter(is_unused).collect();
    unused.sort_unstable();
    unused.dedup();
    let may_omit = !unused.is_empty()
        && planned.tables().all(|table| is_read_by_column(table))
        && !runs_programs(planned)
        && targets.iter().all(|(table, assignments)| {
            has_independent_columns(table)
                && assignments.is_none_or(|own| updates_in_place(&table.source.info, own, planned))
        });
    if may_omit { unused } else { Vec::new() }
}

/// Whether a column may hold a placeholder that neither the statement nor an index examines.
fn is_ignored(planned: &Planned, table: &TableInfo, column: &ColumnInfo) -> bool {
    may_be_omitted(&column.field_type) && !is_indexed(table, column.offset) && !is_named(planned, column)
}

fn is_always_small(column: &ColumnInfo) -> bool {
    let own = &column.field_type;
    // A character takes up to four bytes.
    let is_short = usize::try_from(own.length).is_ok_and(|length| length < LEN_MIN / 4 - 1);
    !may_be_omitted(own) && (!own.is_string() || is_short)
}

/// Returns a test of whether a top-level statement could observe the placeholders of a row, or store them as values.
pub(crate) fn needs_values(planned: &Planned) -> impl Fn(&Omission) -> bool {
    let in_place = |node: &Update| {
        node.targets.iter().all(|own| updates_in_place(&own.table.source.info, &own.assignments, planned))
    };
    // A statement that rewrites rows handles placeholders only in the columns that it does not read.
    let (omitted, may_cascade) = match &*planned.plan.root {
        PhysicalPlan::Update(node) => (Some(unused_columns(planned, Scope::Transaction)), !in_place(node)),
        PhysicalPlan::Delete(_) => (Some(unused_columns(planned, Scope::Transaction)), true),
        PhysicalPlan::Insert(node) if node.replace || !node.on_duplicate.is_empty() => {
            (Some(unused_columns(planned, Scope::Transaction)), true)
        }
        _ => (None, false),
    };
    let may_use_any = runs_programs(planned)
        || planned.tables().any(|table| table.is_view())
        || (may_cascade && has_relatives(planned));
    move |row| {
        let is_used = |id: &ColumnId| match &omitted {
            Some(omitted) => !omitted.contains(id),
            None => row.table.columns.iter().any(|column| column.id == *id && is_named(planned, column)),
        };
        may_use_any
            || (planned.tables().any(|table| table.id == row.table.id) && row.columns.iter().any(is_used))
    }
}

fn is_named(planned: &Planned, column: &ColumnInfo) -> bool {
    planned.plan.columns.iter().any(|(_, name)| column.name.matches(name))
}

/// Whether no expression or copy of a writer takes its values from whole rows.
fn has_independent_columns(table: &WriteTable) -> bool {
    let info = &table.source.info;
    table.checks.is_empty()
        && table.view_checks.is_empty()
        && table.default_exprs.is_empty()
        && !info.id.is_temporary()
        && info.partition.is_none()
        && info.partition_change.is_none()
        && is_read_by_column(info)
}

/// Whether a read uses only the columns that the statement names. The conditions of a view use others.
fn is_read_by_column(table: &TableInfo) -> bool {
    !table.is_view()
        && table.caching.is_off()
        && table.columns.iter().all(|column| column.state.is_public() && !column.is_generated())
}

/// Whether rows keep their keys, and no foreign key cascades.
fn updates_in_place(table: &TableInfo, assignments: &[Assignment], planned: &Planned) -> bool {
    let may_change = |column: &&ColumnInfo| {
        column.field_type.flags.contains(tidewater_types::TypeFlags::ON_UPDATE_NOW)
            || assignments.iter().any(|assignment| assignment.column == column.offset)
    };
    table.columns.iter().filter(may_change).all(|ColumnInfo { offset, .. }| {
        table.handle_column().is_none_or(|handle| handle.offset != *offset)
            && table.primary_index().is_none_or(|key| key.columns.iter().all(|part| part.offset != *offset))
            && !(is_indexed(table, *offset) && has_relatives(planned))
    })
}

fn is_indexed(table: &TableInfo, offset: usize) -> bool {
    table.indices.iter().flat_map(|index| &index.columns).any(|part| part.offset == offset)
}
