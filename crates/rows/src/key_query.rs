//! A query whose whole plan is the lookup of one row by a unique key.
//!
//! This is the most common statement of applications. Its row needs no operator, and creating the context of operators
//! costs more than reading the row.

use std::sync::Arc;

use tidewater_chunk::Chunk;
use tidewater_codec::{ColumnId, physical_key};
use tidewater_distsql::internal::read_point_with_own_rows;
use tidewater_distsql::{PointRow, read_point, unread_large_columns};
use tidewater_executor::ExecError;
use tidewater_expr::EvalContext;
use tidewater_planner::{LockWait, PhysicalPlan, PointAccess, PointGet};
use tidewater_statement::Planned;
use tidewater_txn::internal::has_writes;
use tidewater_txn::{Snapshot, WriteBuffer};
use tidewater_types::on_heap;

use crate::error::DmlError;
use crate::locked_row::LockedRow;
use crate::row_locks::LockKind;
use crate::session::WriteContext;
use crate::transaction::WriteTransaction;
use crate::written_rows::WrittenRows;

/// A plan that returns the columns of at most one row as they are stored.
pub struct KeyQuery<'p> {
    point: &'p PointGet,
    /// The columns whose large values are not read.
    omitted: &'p [ColumnId],
}

impl<'p> KeyQuery<'p> {
    /// Returns `None` if the query needs operators.
    pub fn of(planned: &'p Planned) -> Option<Self> {
        struct Omitted(Vec<ColumnId>);
        let rows = match &*planned.plan.root {
            // Object-relational mappers add a limit to such queries.
            PhysicalPlan::Limit(limit) if limit.offset == 0 && limit.count > 0 => &*limit.child,
            root => root,
        };
        let PhysicalPlan::PointGet(point) = rows else { return None };
        let table = &point.table.info;
        // Temporary and cached tables have other sources of rows.
        if table.id.is_temporary() || !table.caching.is_off() || point.lock == Some(LockWait::SkipLocked) {
            return None;
        }
        let omitted = planned.derived(|| Omitted(unread_large_columns(table, &point.columns)));
        Some(Self { point, omitted: &omitted.0 })
    }

    /// Reads the row from a transaction's writes or else from the snapshot, without a lock.
    pub async fn read(
        &self,
        eval: &EvalContext,
        written: Option<&WriteBuffer>,
        snapshot: Snapshot,
    ) -> Result<Option<Chunk>, ExecError> {
        let found = match written.filter(|written| self.may_meet_old_entries(written)) {
            Some(written) => {
                let dirty = Arc::new(WrittenRows::new(written.view()));
                let snapshot = snapshot.omitting_large_values(self.omitted);
                on_heap(|| read_point_with_own_rows(self.point, eval, dirty, &snapshot)).await?
            }
            None => self.look_up(eval, written, snapshot).await?,
        };
        found.to_chunk(self.point, eval)
    }

    /// Whether the snapshot's index entries may be older than rows that the transaction has written.
    fn may_meet_old_entries(&self, written: &WriteBuffer) -> bool {
        let is_written = |table| has_writes(written, &physical_key::row_range(table));
        matches!(self.point.access, PointAccess::Index(_))
            && !written.is_empty()
            && self.point.table.info.physical_tables().any(is_written)
    }

    /// Returns `None` without a locking clause.
    pub(crate) fn locked_row(&self) -> Option<LockedRow<'p>> {
        self.point.lock.map(|wait| LockedRow { point: self.point, omitted: self.omitted, wait })
    }

    /// Reads the newest row, and locks its keys or their absence.
    pub(crate) async fn read_locking(
        &self,
        open: &mut WriteTransaction,
        context: &WriteContext<'_>,
    ) -> Result<Option<Chunk>, DmlError> {
        let found = match self.locked_row() {
            Some(row) => row.read(open, context.eval).await?,
            None => self.look_up(context.eval, Some(open.txn.buffer()), open.writer_snapshot()).await?,
        };
        let row = found.to_chunk(self.point, context.eval)?;
        if let Some(wait) = self.point.lock {
            LockKind { shared: false, wait }.lock_lookup(open, context, found.keys, row.is_some()).await?;
        }
        Ok(row)
    }

    async fn look_up(
        &self,
        eval: &EvalContext,
        written: Option<&WriteBuffer>,
        snapshot: Snapshot,
    ) -> Result<PointRow, ExecError> {
        read_point(self.point, eval, written, &snapshot.omitting_large_values(self.omitted)).await
    }
}
