//! Reads the row of a statement that locks it by a unique key, with as few messages as possible.
//!
//! A fresh timestamp, a read and a lock are three round trips. A lock request that returns the row replaces all three:
//! the store reports any version above the transaction's previous timestamp as a conflict. The statement then runs
//! again at a new timestamp, with the row that came with the lock.

use bytes::Bytes;
use tidewater_codec::{ColumnId, Key};
use tidewater_distsql::internal::{point_row, row_of};
use tidewater_distsql::{PointRow, read_point};
use tidewater_expr::EvalContext;
use tidewater_planner::{LockWait, PointAccess, PointGet};
use tidewater_txn::LockOptions;
use tidewater_txn::internal::{
    check_conflict, is_read_directly, locked_value, lookup, needs_lock, prefers_values_with_locks,
    try_refresh_for_update_ts,
};
use tidewater_types::on_heap;

use crate::error::DmlError;
use crate::row_locks::lock_wait;
use crate::transaction::WriteTransaction;

/// A lookup whose keys the caller locks exclusively, unless [`Self::read`] has done so.
#[derive(Clone, Copy)]
pub(crate) struct LockedRow<'p> {
    pub(crate) point: &'p PointGet,
    /// The columns whose large values are not read.
    pub(crate) omitted: &'p [ColumnId],
    pub(crate) wait: LockWait,
}

/// Moves the time of a statement to the present, unless that needs a message and its only read is `row`.
pub(crate) async fn advance_time<'p>(
    open: &mut WriteTransaction,
    row: impl FnOnce() -> Option<LockedRow<'p>>,
) -> Result<(), DmlError> {
    let may_stay = prefers_values_with_locks(&open.txn)
        && check_conflict(&open.txn).is_ok()
        && row().is_some_and(|row| row.comes_with_lock());
    if may_stay {
        open.has_old_time = !try_refresh_for_update_ts(&mut open.txn);
    } else {
        open.has_old_time = false;
        open.txn.refresh_for_update_ts().await?;
    }
    Ok(())
}

impl LockedRow<'_> {
    /// A lock returns all large values. An index entry at an old timestamp could lead to the lock of another row.
    fn comes_with_lock(&self) -> bool {
        self.omitted.is_empty() && !matches!(self.point.access, PointAccess::Index(_))
    }

    /// Reads the row as the transaction has it. A missing row is not locked.
    pub(crate) async fn read(
        &self,
        open: &mut WriteTransaction,
        eval: &EvalContext,
    ) -> Result<PointRow, DmlError> {
        if self.comes_with_lock() && prefers_values_with_locks(&open.txn) {
            let warnings = eval.warnings.count();
            if let Some((place, key)) = row_of(self.point, eval)? {
                let value = self.value(open, &key).await?;
                return Ok(point_row(self.point, place, key, value));
            }
            eval.warnings.rewind(warnings);
        }
        let snapshot = open.writer_snapshot().omitting_large_values(self.omitted);
        Ok(read_point(self.point, eval, Some(open.txn.buffer()), &snapshot).await?)
    }

    async fn value(&self, open: &mut WriteTransaction, key: &Key) -> Result<Option<Bytes>, DmlError> {
        if let Some(write) = lookup(open.txn.buffer(), key.as_bytes())? {
            return Ok(write.value);
        }
        let mut value = locked_value(&open.txn, key);
        if value.is_none() {
            if !needs_lock(&open.txn, key) || (!open.has_old_time && is_read_directly(&open.txn, key)) {
                return Ok(open.writer_snapshot().get(key).await?);
            }
            let options =
                LockOptions { wait: lock_wait(self.wait), return_values: true, only_if_exists: true };
            value =
                on_heap(|| open.lock_keys(vec![key.clone()], options)).await?.values.remove(key).flatten();
        }
        tidewater_meter::record(|usage| usage.keys_read += u64::from(value.is_some()));
        Ok(value)
    }
}
