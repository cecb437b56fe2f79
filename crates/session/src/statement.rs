//! The state of one statement.

use std::sync::Arc;

use tidewater_expr::SessionInfo;
use tidewater_rows::{Host, RowChanges, TableChanges};
use tidewater_statement::WarningList;
use tidewater_tuning::HintedVariables;

use crate::prepared::Parameter;
use crate::stale_read::StaleRead;

/// What belongs to the running statement, and what the next statement can ask about it. A function or trigger runs on
/// a state of its own, so that it leaves that of its host unchanged.
pub(crate) struct StatementState {
    pub(crate) warnings: WarningList,
    /// The values of `?` in a statement that has no plan of its own, such as SET or CREATE TABLE .. AS SELECT.
    pub(crate) arguments: Vec<Parameter>,
    /// The values that hints replaced.
    pub(crate) hinted: HintedVariables,
    /// The time that the statement reads at, if it does not read the present.
    pub(crate) stale_read: Option<StaleRead>,
    /// Planning has met an AS OF TIMESTAMP whose time is not chosen yet.
    pub(crate) wants_as_of: bool,
    /// `LAST_INSERT_ID()`.
    pub(crate) last_insert_id: u64,
    /// `ROW_COUNT()`.
    pub(crate) row_count: i64,
    /// The results of the information functions, cached until one changes.
    pub(crate) session_info: Option<Arc<SessionInfo>>,
    /// The kind of statement that called the function or trigger to which this one belongs.
    pub(crate) host: Option<Host>,
    /// The rows that the statement has changed, without those of attempts that were undone.
    pub(crate) writes: Vec<TableChanges>,
}

impl Default for StatementState {
    fn default() -> Self {
        Self {
            warnings: WarningList::default(),
            arguments: Vec::new(),
            hinted: HintedVariables::default(),
            stale_read: None,
            wants_as_of: false,
            last_insert_id: 0,
            row_count: -1,
            session_info: None,
            host: None,
            writes: Vec::new(),
        }
    }
}

impl StatementState {
    /// Begins the nesting level of a function or trigger, and returns the state to restore afterwards.
    pub(crate) fn nest(&mut self) -> Self {
        let Self { last_insert_id, row_count, host, .. } = *self;
        let inner =
            Self { warnings: self.warnings.clone(), last_insert_id, row_count, host, ..Self::default() };
        std::mem::replace(self, inner)
    }

    pub(crate) fn count_writes(&mut self, changes: &RowChanges) {
        for change in changes.tables() {
            match self.writes.iter_mut().find(|known| known.table == change.table) {
                Some(known) => {
                    known.inserted += change.inserted;
                    known.updated += change.updated;
                    known.deleted += change.deleted;
                }
                None => self.writes.push(*change),
            }
        }
    }

    pub(crate) fn is_within_writer(&self) -> bool {
        self.host == Some(Host::Writer)
    }
}
