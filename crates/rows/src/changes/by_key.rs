//! The row of an UPDATE or DELETE that names a unique key.
//!
//! A writer works on the values of one row at a time. Operators would decode the row into one array per column, only
//! for the writer to take the values out again, which costs more than the rest of the statement.

use tidewater_codec::{ColumnId, Handle, RowPlace};
use tidewater_distsql::unread_large_columns;
use tidewater_expr::Expr;
use tidewater_planner::{Assignment, LockWait, PhysicalPlan, PointGet, ScanColumn, WriteTable};
use tidewater_statement::Planned;
use tidewater_types::{Datum, FieldType, on_heap};

use super::{FoundRow, OldRow, Target, is_changing, read_columns};
use crate::error::DmlError;
use crate::key_set::KeySet;
use crate::large_values::unused_columns;
use crate::locked_row::LockedRow;
use crate::plans::input_types;
use crate::row_locks::{LockKind, TentativeLocks};
use crate::session::{Scope, WriteContext};
use crate::transaction::WriteTransaction;

/// The input of a statement that consists of a point read and a filter.
pub(crate) struct KeyLookup<'p> {
    input: &'p PhysicalPlan,
    point: &'p PointGet,
    conditions: &'p [Expr],
    types: &'p [FieldType],
    columns: &'p Columns,
    /// The columns whose large values are not read.
    omitted: &'p [ColumnId],
}

/// Computed once for each plan.
struct Columns {
    /// For each column of the table, whether the plan reads it.
    is_decoded: Vec<bool>,
    /// For each column of the input, whether an expression reads it.
    is_read: Vec<bool>,
    /// The large columns that a DELETE does not need.
    omitted_by_delete: Vec<ColumnId>,
}

impl<'p> KeyLookup<'p> {
    /// Returns `None` if the statement needs operators.
    pub(crate) fn of(planned: &'p Planned, context: &WriteContext<'_>) -> Option<Self> {
        let (input, table, assignments) = match &*planned.plan.root {
            PhysicalPlan::Update(node) if node.targets.len() == 1 => {
                let target = &node.targets[0];
                (&*node.child, &target.table, Some(&target.assignments[..]))
            }
            PhysicalPlan::Delete(node) if node.targets.len() == 1 => {
                (&*node.child, &node.targets[0].table, None)
            }
            _ => return None,
        };
        let (read, conditions) = match input {
            PhysicalPlan::Selection(node) => (&*node.child, &node.conditions[..]),
            input => (input, &[][..]),
        };
        let PhysicalPlan::PointGet(point) = read else { return None };
        if point.lock.is_some() || !context.allows_key_lookups() {
            return None;
        }
        let columns = planned.derived(|| {
            let make = || Columns::new(planned, point, table, conditions, assignments);
            (!is_changing(&table.source.info)).then(make)
        });
        let columns = columns.as_ref()?;
        let omitted = match assignments {
            Some(_) => unused_columns(planned, context.scope),
            None => &columns.omitted_by_delete,
        };
        Some(Self { input, point, conditions, types: input_types(planned), columns, omitted })
    }

    pub(crate) fn row(&self) -> LockedRow<'p> {
        LockedRow { point: self.point, omitted: self.omitted, wait: LockWait::Default }
    }

    /// Reads the row. Like a point read of the executor, it locks the keys whether or not a row exists and passes
    /// the filter, but an optimistic autocommit statement leaves a row that passes to its commit. See also
    /// [`TentativeLocks`].
    pub(crate) async fn find(
        &self,
        open: &mut WriteTransaction,
        target: &Target<'_>,
        context: &WriteContext<'_>,
        tentative: &mut TentativeLocks,
    ) -> Result<Option<FoundRow>, DmlError> {
        tentative.note_input(open, context, self.input)?;
        let read = self.row().read(open, context.eval).await?;
        let exists = read.row.is_some();
        let mut found = read.row.map(|(place, stored)| self.decode(target, place, &stored)).transpose()?;
        for condition in self.conditions {
            if let Some(row) = &found
                && !condition.accepts_row(context.eval, &row.input, self.types)?
            {
                found = None;
            }
        }
        // Another transaction may be about to make the row match. The commit of this one would not wait for it.
        if exists && found.is_none() && context.is_autocommit() {
            open.txn.try_make_pessimistic();
        }
        if !self.conditions.is_empty() {
            tentative.note(open, context, &read.keys);
        }
        LockKind::EXCLUSIVE.lock_lookup(open, context, read.keys, exists).await?;
        if found.is_none() && !tentative.is_empty() {
            let accepted = KeySet::default();
            on_heap(|| tentative.release(open, &accepted)).await?;
        }
        Ok(found)
    }

    fn decode(&self, target: &Target<'_>, place: RowPlace, stored: &[u8]) -> Result<FoundRow, DmlError> {
        let is_wanted = |offset| self.columns.is_decoded[offset];
        let row = target.layout.decode_columns(&place.handle, stored, is_wanted)?;
        let value = |(column, is_read): (&ScanColumn, &bool)| match (column, &place.handle) {
            _ if !is_read => Datum::Null,
            (ScanColumn::Column(offset), _) => row[*offset].clone(),
            (ScanColumn::RowId, Handle::Int(id)) => Datum::Int(*id),
            (ScanColumn::RowId, Handle::Common(_)) => Datum::Null,
            (ScanColumn::Partition, _) => Datum::Int(place.table.0),
        };
        let input = self.point.columns.iter().zip(&self.columns.is_read).map(value).collect();
        Ok(FoundRow { old: OldRow { place, row }, input })
    }
}

impl Columns {
    fn new(
        planned: &Planned,
        point: &PointGet,
        table: &WriteTable,
        conditions: &[Expr],
        assignments: Option<&[Assignment]>,
    ) -> Self {
        let columns = &table.source.info.columns;
        let is_decoded: Vec<_> =
            (0..columns.len()).map(|offset| point.columns.contains(&ScanColumn::Column(offset))).collect();
        let is_read = read_columns(point.columns.len(), table, conditions, assignments.unwrap_or_default());
        let mut omitted_by_delete = unused_columns(planned, Scope::Transaction).to_vec();
        omitted_by_delete.extend(unread_large_columns(&table.source.info, &point.columns));
        omitted_by_delete.sort_unstable();
        omitted_by_delete.dedup();
        Self { is_decoded, is_read, omitted_by_delete }
    }
}
