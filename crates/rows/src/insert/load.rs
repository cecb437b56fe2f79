//! The batches of LOAD DATA. The session parses the file, and decides where the transaction ends.

use std::sync::Arc;

use tidewater_parser::ast::LoadConflict;
use tidewater_planner::{Plan, WriteTable};
use tidewater_txn::TxnError;
use tidewater_txn::internal::{defer_intentions, intend_deferred};
use tidewater_types::{Datum, FieldType, on_heap};

use super::reservation::Demand;
use super::{InsertTarget, OnDuplicate};
use crate::counts::Counts;
use crate::error::DmlError;
use crate::session::{WriteContext, WriteSession};
use crate::transaction::{UndoPoint, WriteTransaction};
use crate::view_checks::ReplacedView;

/// Makes errors and warnings about the next row name this line of the file, counted from 1.
pub fn continue_at_line(target: &mut InsertTarget, line: u64) {
    target.next_row = line - 1;
}

/// Like [`InsertTarget::for_load`], for the table of `plan`, which may be reached through a view.
pub fn load_target(
    session: &mut dyn WriteSession,
    (plan, table): (&Plan, &WriteTable),
    context: &WriteContext<'_>,
    conflict: LoadConflict,
) -> Result<InsertTarget, DmlError> {
    let replaced_view = ReplacedView::of(session, table, plan, None, context)?;
    Ok(InsertTarget { replaced_view, ..InsertTarget::for_load(session, table, context, conflict)? })
}

/// The writes of all batches of one statement. Like an `INSERT ... SELECT`, it announces those that have no lock of
/// their own when it ends.
pub struct LoadStage(UndoPoint);

impl LoadStage {
    /// Begins work that [`Self::end`] must end.
    pub fn begin(open: &mut WriteTransaction) -> Self {
        defer_intentions(&mut open.txn, true);
        Self(open.undo_point())
    }

    /// Follows the last batch. It waits for the range locks that cover the new rows.
    pub async fn announce(&self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        Ok(open.interrupt.interruptible(intend_deferred(&mut open.txn, self.0.stage)).await??)
    }

    /// Keeps or undoes the writes.
    pub fn end(self, open: &mut WriteTransaction, keeps: bool) {
        defer_intentions(&mut open.txn, false);
        open.keep_if_ok(self.0, &keeps.then_some(()).ok_or(()));
    }
}

impl InsertTarget {
    /// Prepares a table for one batch of LOAD DATA.
    pub fn for_load(
        session: &mut dyn WriteSession,
        table: &WriteTable,
        context: &WriteContext<'_>,
        conflict: LoadConflict,
    ) -> Result<Self, DmlError> {
        let mode = match conflict {
            LoadConflict::Error => OnDuplicate::Fail,
            LoadConflict::Ignore => OnDuplicate::Skip,
            LoadConflict::Replace => OnDuplicate::Replace,
        };
        let checks_in_place = session.vars().hot.checks_in_place && !context.is_autocommit();
        Ok(Self { checks_in_place, ..Self::new(session, table, None, context, mode)? })
    }

    /// Sets the values of `?` for [`Self::row_of_exprs`].
    pub fn set_parameters(&mut self, values: Arc<[Datum]>) {
        self.maker.eval.params = values;
    }

    /// A row of a file's fields; messages speak of its line.
    pub fn row_of_fields(
        &mut self,
        columns: &[usize],
        values: &[Datum],
        line: u64,
    ) -> Result<Vec<Datum>, DmlError> {
        continue_at_line(self, line);
        let text = FieldType::string();
        self.row_of_values(columns, values.iter().map(|value| (value, &text)), true)
    }

    /// Writes and locks the rows that this target has made. A batch that fails undoes itself, and nothing before it.
    pub async fn load(
        mut self,
        session: &mut dyn WriteSession,
        rows: Vec<Vec<Datum>>,
    ) -> Result<Counts, DmlError> {
        session.check_writer()?;
        if matches!(self.mode, OnDuplicate::Skip) {
            // A reservation lets the next row take the value of one that is skipped.
            self.expect(Demand::Rows(rows.len() as u64));
        }
        let stage = session.writing()?.undo_point();
        // An interrupted function, such as SLEEP, may have returned a value that must not be stored.
        let mut result =
            self.insert_rows(session, rows).await.and_then(|()| Ok(session.interrupt().check()?));
        if result.is_ok() {
            result = self.lock_kept(session).await;
        }
        if let Some(open) = session.transaction() {
            if result.is_ok() && open.is_pessimistic() {
                result = open.lock_written_since(&stage).await;
            } else if result.is_ok() && self.checks_in_place {
                result = on_heap(|| open.check_inserted_since(&stage)).await;
            }
            // The message needs the row, which is about to be undone.
            result = result.map_err(|error| match error {
                DmlError::Txn(TxnError::KeyExists { .. }) => {
                    DmlError::Constraint(open.reported(error, &self.maker.eval.time_zone))
                }
                error => error,
            });
            open.keep_if_ok(stage, &result);
        }
        // The next batch continues the values of `SET insert_id`.
        if let Some(next) = self.numbering.next_forced().filter(|_| result.is_ok()) {
            session.set_insert_id(next);
        }
        result.map(|()| self.counts)
    }
}
